//! What a shard learns about checked events: which metrics are text, what a schema on trial would reject, and which
//! devices and rules keep failing.

use millpond_api::ingest::Source;
use millpond_core::{
    admission::{Admitted, RowVerdict},
    batch::Batch,
    dead_letter::Reason,
    time::Timestamp,
    value::Value,
};
use millpond_payload::{
    guesses::{TextFinder, is_placeholder},
    streaks::Subject,
};
use millpond_store::Put;

use super::Arguments;
use crate::site::rows::DESCRIPTIONS;

#[derive(Default)]
pub struct Observer {
    texts: TextFinder,
}

impl Observer {
    pub fn look_at(
        &mut self,
        batch: &Batch,
        admitted: &Admitted,
        source: &Source,
        received: Timestamp,
        args: &mut Arguments,
    ) {
        // A rejected text must not change how the next numbers are read.
        if admitted.rejected == 0 {
            self.texts.look_at(batch, &admitted.devices, &args.site.rows.guesses);
            note_rules_on_text(batch, admitted, received, args);
        }
        if admitted.rejected > 0 || !args.site.rows.streaks.is_empty() {
            note_rejected_devices(batch, admitted, source, received, args);
        }
        if args.core.gate.has_trials() {
            for (position, counts) in args.core.gate.try_schemas(batch, admitted) {
                args.site.trials.add(&args.settings, position, counts, received);
            }
        }
    }
}

fn note_rejected_devices(batch: &Batch, admitted: &Admitted, source: &Source, received: Timestamp, args: &Arguments) {
    let streaks = &args.site.rows.streaks;
    for (run, device) in batch.runs().iter().zip(&admitted.devices) {
        let subject = Subject::Device(batch.device(run));
        if run.rows().any(|row| admitted.is_accepted(row)) {
            streaks.succeeded(subject);
            continue;
        }
        let RowVerdict::Reject(reason, detail) = admitted.verdict(run.start as usize) else { continue };
        // A sender over HTTP reads the rejection in its response, and a quarantine is wanted.
        let is_unnoticed = source.listener != "http" && *reason != Reason::Quarantined;
        let was_accepted = device.index < args.core.gate.len() && args.core.gate.device(device.index).accepted > 0;
        if is_unnoticed && was_accepted {
            streaks.failed(subject, detail, run.end - run.start, received);
        }
    }
}

fn note_rules_on_text(batch: &Batch, admitted: &Admitted, received: Timestamp, args: &mut Arguments) {
    const WHY: &str =
        "the rule needs numbers (hint: for digits in quotes, declare `type = \"number\"` in the machine's `metrics`)";
    let streaks = &args.site.rows.streaks;
    args.core.rules.each_compared(batch, &admitted.devices, !streaks.is_empty(), |rule, run, column| {
        let subject = Subject::Rule { rule, device: batch.device(run), metric: &batch.shape.metrics()[column].name };
        match run.rows().rev().find_map(|row| batch.columns[column].value(row)) {
            Some(Value::Text(text)) if !is_placeholder(text) => {
                streaks.failed(subject, WHY, run.end - run.start, received)
            }
            Some(Value::Text(_)) | None => {}
            Some(_) => streaks.succeeded(subject),
        }
    });
}

/// The guesses that the next commit stores with its events.
pub fn guesses(args: &Arguments) -> impl Iterator<Item = Put> {
    args.site.rows.guesses.unsaved(args.site.level()).into_iter().map(|row| DESCRIPTIONS.put(&row.key(), &row))
}
