//! Runs a rule over the journal.

use std::ops::ControlFlow;

use millpond_api::rules::{Preview, PreviewedAlert};
use millpond_core::{
    block::Decoder,
    definitions::{DefinitionKind, DefinitionSet},
    record::{Class, RecordKind, Track},
    rule::{Condition, RuleSpec, Trial},
    time::Timestamp,
    window::decode_panes,
};
use millpond_query::{ApiError, unreadable, warnings::Warnings};
use millpond_store::Reader;

use super::Combined;

/// Maximum number of events that are read, which takes some seconds.
const EVENTS_MAX: u64 = 50_000_000;
/// The name of a rule without one.
const UNNAMED: &str = "preview";

impl Combined {
    pub(super) async fn preview(&self, text: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        let rule = self.rule_of(text)?;
        let track = if matches!(rule.when, Condition::Window { .. }) { Track::Results } else { Track::Raw };
        let (warnings, journals) = match &self.site {
            Some(site) => (site.lacking_here(track, start).await?, site.copies()),
            None => (Warnings::default(), Vec::new()),
        };
        let types = self.plane.settings.now().device_types.clone();
        self.plane
            .read(move |reader| {
                let mut preview = Preview {
                    alerts: Vec::new(),
                    events: 0,
                    start: start.as_millis(),
                    end: end.as_millis(),
                    truncated: false,
                    warnings: warnings.clone(),
                };
                for journal in [reader].into_iter().chain(journals.iter().map(|copy| &copy.reader)) {
                    // A device's events are in order within a journal, and rules need that order.
                    let mut trial = Trial::new(rule.clone(), types.clone()).map_err(|problems| {
                        ApiError::Invalid(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
                    })?;
                    let read = match &rule.when {
                        Condition::Window { window, .. } => panes(journal, window, (start, end), &mut trial),
                        _ => events(journal, (start, end), &mut trial),
                    }?;
                    preview.events += read;
                    preview.truncated |= trial.is_cut || read >= EVENTS_MAX;
                    preview.alerts.extend(trial.finish(end).into_iter().map(|found| PreviewedAlert {
                        key: found.key.to_string(),
                        since: found.since.as_millis(),
                        fired: found.fired.as_millis(),
                        resolved: found.cleared.map(Timestamp::as_millis),
                        peak: found.peak,
                    }));
                }
                preview.alerts.sort_by_key(|alert| alert.since);
                Ok(preview)
            })
            .await
    }

    /// Reads a rule and checks it with the definitions of this node.
    fn rule_of(&self, text: &str) -> Result<RuleSpec, ApiError> {
        let settings = self.plane.settings.now();
        let mut set = DefinitionSet {
            device_types: settings.device_types.clone(),
            windows: settings.windows.clone(),
            ..DefinitionSet::default()
        };
        let name =
            toml::from_str::<toml::Table>(text).ok().and_then(|rule| Some(rule.get("name")?.as_str()?.to_owned()));
        let name = name.as_deref().unwrap_or(UNNAMED);
        set.add(DefinitionKind::Rules, name, text).map_err(ApiError::Invalid)?;
        let problems = set.problems(DefinitionKind::Rules, name);
        if !problems.is_empty() {
            return Err(ApiError::Invalid(problems.join("; ")));
        }
        set.rules.pop().ok_or(ApiError::Unavailable)
    }
}

/// Returns the number of events.
fn events(journal: &Reader, (start, end): (Timestamp, Timestamp), trial: &mut Trial) -> Result<u64, ApiError> {
    let (mut decoder, mut read) = (Decoder::new(), 0);
    let scanned = journal.scan_events(start, end, None, |record| {
        if record.kind == RecordKind::Events
            && let Ok(batch) = decoder.decode(record.payload)
        {
            trial.events(&batch, Timestamp::from_millis(record.hlc.wall_ms()));
            read += batch.rows() as u64;
        }
        if read < EVENTS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(unreadable)?;
    Ok(read)
}

/// Returns the number of panes.
fn panes(
    journal: &Reader,
    window: &str,
    (start, end): (Timestamp, Timestamp),
    trial: &mut Trial,
) -> Result<u64, ApiError> {
    let mut read = 0;
    let scanned = journal.scan(Class::Pane, millpond_core::ids::Seq(0), |record| {
        let is_in = record.kind == RecordKind::Panes && record.max_time >= start && record.min_time < end;
        let panes = if is_in { decode_panes(record.payload).unwrap_or_default() } else { Vec::new() };
        for pane in panes.iter().filter(|pane| *pane.window == *window && pane.end > start && pane.end <= end) {
            trial.pane(pane);
            read += 1;
        }
        if read < EVENTS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(unreadable)?;
    Ok(read)
}
