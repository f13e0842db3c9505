//! Runs a rule over the journals of the site.

use std::ops::ControlFlow;

use millpond_actors::journal::{read::unreadable, replica::Replica};
use millpond_api::{
    queries::QueryApi,
    rules::{Preview, PreviewedAlert},
};
use millpond_core::{
    block::Decoder,
    content,
    definitions::{DefinitionKind, DefinitionSet},
    notice::Subject,
    record::{Class, RecordKind, Track},
    rule::{Condition, RuleSpec, Trial},
    time::Timestamp,
};
use millpond_mesh::replication::JournalId;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use millpond_store::Reader;
use serde::{Deserialize, Serialize};

use super::{Combined, PREVIEW};

/// Maximum number of events that are read, which takes some seconds.
const EVENTS_MAX: u64 = 50_000_000;
/// The name of a rule without one.
const UNNAMED: &str = "preview";

/// A rule, and the range of time in which it is tried.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Trying {
    text: String,
    start: Timestamp,
    end: Timestamp,
    /// The nodes that are asked. Their journals need not be read from replicas.
    writers: Vec<JournalId>,
}

impl Combined {
    /// Each node reads its own journal. Of those whose node is down, the most complete replica counts.
    pub(super) async fn preview(&self, text: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        let rule = self.rule_of(text)?;
        let track = if matches!(rule.when, Condition::Window { .. }) { Track::Results } else { Track::Raw };
        let (mut warnings, writers) = self.site.preview_plan(track, start).await?;
        let missing = if track == Track::Raw { Missing::Events } else { Missing::Panes };
        warnings.add(self.own_warnings(&Subject::of(missing, [start, end])));
        let trying = Trying { text: text.to_owned(), start, end, writers };
        let (here, answers) = tokio::join!(self.preview_here(trying.clone()), self.peers().ask(PREVIEW, &trying));
        let mut answers = answers?;
        answers.missing.retain(|(peer, _)| trying.writers.iter().any(|writer| writer.origin == peer.origin));
        warnings.add(answers.warnings("the events"));
        let mut parts: Vec<(JournalId, Preview)> =
            here?.into_iter().chain(answers.given.into_iter().flat_map(|(_, parts)| parts)).collect();
        parts.sort_by_key(|(journal_id, part)| (*journal_id, std::cmp::Reverse(part.events)));
        parts.dedup_by_key(|(journal_id, _)| *journal_id);
        let (events, truncated) =
            (parts.iter().map(|(_, part)| part.events).sum(), parts.iter().any(|(_, part)| part.truncated));
        let mut alerts: Vec<PreviewedAlert> = parts.into_iter().flat_map(|(_, part)| part.alerts).collect();
        alerts.sort_by_key(|alert| alert.since);
        let (arrived, lacking) = self.metric_units(&Default::default()).await?;
        for metric in rule.when.metrics().iter().filter(|metric| lacking.is_empty() && !arrived.contains_key(*metric)) {
            let message = crate::unheard::notice(metric, None, arrived.keys().map(String::as_str));
            warnings.add([Warning::new(String::new(), Missing::Events, message)]);
        }
        if let Some(message) = crate::unheard::without_machines(&rule, &self.plane.settings.now().plant.now()) {
            warnings.add([Warning::new(String::new(), Missing::Events, message.to_owned())]);
        }
        Ok(Preview { alerts, events, start: start.as_millis(), end: end.as_millis(), truncated, warnings })
    }

    /// The result for each journal on this node.
    pub(super) async fn preview_here(
        &self,
        Trying { text, start, end, writers }: Trying,
    ) -> Result<Vec<(JournalId, Preview)>, ApiError> {
        let (rule, types) = (self.rule_of(&text)?, self.plane.settings.now().device_types.clone());
        let id = |journal: &Replica| JournalId { origin: journal.origin, incarnation: journal.incarnation };
        let replicas = self.site.copies().into_iter().filter(|copy| !writers.contains(&id(copy)));
        let journals: Vec<Replica> = replicas.chain([self.plane.own_journal()]).collect();
        let plant = self.plane.settings.now().plant.now();
        let of_journal = move |journal: &Replica| {
            // A device's events are in order within a journal, and rules need that order.
            let mut trial = Trial::new(rule.clone(), types.clone()).map_err(|problems| {
                ApiError::Invalid(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
            })?;
            trial.in_plant(plant.clone());
            let events = match &rule.when {
                Condition::Window { window, .. } => panes(&journal.reader, window, (start, end), &mut trial),
                _ => events(&journal.reader, (start, end), &mut trial),
            }?;
            let truncated = trial.is_cut || events >= EVENTS_MAX;
            let alerts = trial.finish(end).into_iter().map(|found| PreviewedAlert {
                key: found.key.to_string(),
                since: found.since.as_millis(),
                fired: found.fired.as_millis(),
                resolved: found.cleared.map(Timestamp::as_millis),
                peak: found.peak,
            });
            let (start, end, warnings) = (start.as_millis(), end.as_millis(), Warnings::default());
            Ok((id(journal), Preview { alerts: alerts.collect(), events, start, end, truncated, warnings }))
        };
        self.plane.read(move |_| journals.iter().map(&of_journal).collect()).await
    }

    /// Reads a rule and checks it with the definitions of this node.
    fn rule_of(&self, text: &str) -> Result<RuleSpec, ApiError> {
        let settings = self.plane.settings.now();
        let before = DefinitionSet {
            schemas: settings.schemas.clone(),
            device_types: settings.device_types.clone(),
            windows: settings.windows.clone(),
            ..DefinitionSet::default()
        };
        let mut set = before.clone();
        let rule = millpond_core::toml_text::parse::<toml::Table>(text).ok();
        let name = rule.and_then(|rule| Some(rule.get("name")?.as_str()?.to_owned()));
        let name = name.as_deref().unwrap_or(UNNAMED);
        set.add(DefinitionKind::Rules, name, text).map_err(ApiError::Invalid)?;
        let problems = set.problems_after(&before);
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
            && let Ok(batch) = decoder.decode(record.payload).map(millpond_core::forgotten::without_blanks)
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
    let mut decoded = Ok(Vec::new());
    let scanned = journal.scan(Class::Pane, millpond_core::ids::Seq(0), |record| {
        let is_in = record.kind == RecordKind::Panes && record.max_time >= start && record.min_time < end;
        decoded = if is_in { journal.decode(&content::PANES, &record) } else { Ok(Vec::new()) };
        let Ok(panes) = &decoded else { return ControlFlow::Break(()) };
        for pane in panes.iter().filter(|pane| *pane.window == *window && pane.end > start && pane.end <= end) {
            trial.pane(pane);
            read += 1;
        }
        if read < EVENTS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.and(decoded).map_err(unreadable)?;
    Ok(read)
}
