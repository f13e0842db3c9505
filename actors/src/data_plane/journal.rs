//! The size of the journal, and what it deletes.

use async_trait::async_trait;
use millpond_api::journal::{Budget, BudgetChange, ClassUsage, DroppedRecords, Journal, JournalApi, ResolutionBudget};
use millpond_core::{
    record::{self, Class, DropRange, RecordKind},
    schema::Importance,
    summary::{Head, Limits, Resolution, forecast},
};
use millpond_query::{ApiError, newest, unreadable};
use millpond_store::{Dropped, Usage};

use crate::{DataPlaneHandle, settings::RetentionSettings};

const DAY_MS: f64 = 86_400_000.0;
/// Number of the newest summaries from which their size is estimated.
const SAMPLE: usize = 32;

#[async_trait]
impl JournalApi for DataPlaneHandle {
    async fn drop_ranges(&self, limit: usize) -> Result<Vec<DroppedRecords>, ApiError> {
        self.read(move |reader| {
            let mut found = Vec::new();
            newest(reader, Class::State, |row| {
                if row.kind == RecordKind::DropRange
                    && let Ok(range) = record::decode::<DropRange>(row.payload)
                {
                    found.push(DroppedRecords { at: row.hlc.wall_ms(), range: range.into(), seq: row.seq.0 });
                }
                found.len() < limit
            })?;
            Ok(found)
        })
        .await
    }

    async fn budget(&self, change: BudgetChange) -> Result<Budget, ApiError> {
        let (_, heads, usage) = self.read(crate::journal::summarizer::load).await?;
        Ok(estimate(&self.settings.now().retention, change, &usage, &heads))
    }

    async fn journal(&self) -> Result<Journal, ApiError> {
        let usage = self.read(|reader| reader.stats().map_err(unreadable)).await?;
        let class = |class: &Class| {
            let of = usage.class(*class);
            let dropped = |part: fn(&Dropped) -> u64| of.dropped.iter().map(part).sum();
            let usage = ClassUsage {
                bytes: of.bytes,
                dropped_events: dropped(|dropped| dropped.events),
                dropped_records: dropped(|dropped| dropped.records),
                events: of.events,
                first_seq: of.first_seq.0,
                last_seq: of.last_seq.0,
                records: of.records,
            };
            (class.name(), usage)
        };
        Ok(Journal {
            classes: Class::ALL.iter().map(class).collect(),
            dead_letters: usage.dead_letters.count,
            dead_letters_dropped: usage.dead_letters.dropped,
            file_bytes: usage.file_bytes,
            in_flight_bytes: self.ingress.in_flight_bytes(),
            incarnation: self.opened.incarnation.0,
            origin: self.opened.origin.to_string(),
        })
    }
}

/// Estimates how long the node keeps its events at each resolution.
fn estimate(retention: &RetentionSettings, change: BudgetChange, usage: &Usage, heads: &[Head]) -> Budget {
    let raw = usage.class(Class::Raw);
    let raw_bytes = change.raw_bytes.unwrap_or(retention.raw.max_bytes);
    let limits = retention.of_summaries();
    let limits = Limits { max_bytes: change.summary_bytes.unwrap_or(limits.max_bytes), ..limits };
    let raw_per_day =
        (raw.newest_ms > raw.oldest_ms).then(|| raw.bytes as f64 * DAY_MS / (raw.newest_ms - raw.oldest_ms) as f64);
    let newest = &heads[heads.len().saturating_sub(SAMPLE)..];
    let summarized: u64 = newest.iter().map(|head| head.raw_bytes).sum();
    let per_day = raw_per_day.filter(|_| summarized > 0).map(|raw_per_day| {
        Importance::ALL.map(|importance| {
            let bytes = |of| newest.iter().map(|head| head.parts[importance as usize].bytes_of(of)).sum::<u64>();
            Resolution::ALL.map(|resolution| raw_per_day * bytes(resolution) as f64 / summarized as f64)
        })
    });
    let mut resolutions = vec![ResolutionBudget {
        bytes: raw.bytes,
        bytes_per_day: raw_per_day.map(|bytes| bytes as u64),
        days: raw_per_day
            .map(|per_day| (raw_bytes as f64 / per_day).min(retention.raw.max_age.as_millis() as f64 / DAY_MS)),
        importance: None,
        resolution: "raw".into(),
    }];
    let used: Vec<Importance> = heads.iter().flat_map(Head::parts).map(|(importance, _)| importance).collect();
    let is_shown =
        |importance: &Importance| used.contains(importance) || used.is_empty() && *importance == Importance::Normal;
    for importance in Importance::ALL.into_iter().rev().filter(is_shown) {
        let at = importance as usize;
        resolutions.extend(Resolution::ALL.map(|resolution| ResolutionBudget {
            bytes: heads.iter().map(|head| head.parts[at].kept_bytes_of(resolution)).sum(),
            bytes_per_day: per_day.map(|per_day| per_day[at][resolution as usize] as u64),
            days: per_day.map(|per_day| forecast(per_day, limits)[at][resolution as usize]),
            importance: Some(importance.name().into()),
            resolution: resolution.name().into(),
        }));
    }
    Budget { raw_bytes, resolutions, summary_bytes: limits.max_bytes }
}
