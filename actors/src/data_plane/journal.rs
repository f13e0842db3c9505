//! The size of the journal, and what it deletes.

use std::ops::ControlFlow;

use millpond_api::journal::{
    Budget, BudgetChange, ClassUsage, DroppedRecords, Journal, JournalApi, Reach, ResolutionBudget, Restart, Sealed,
};
use millpond_core::{
    content,
    ids::Seq,
    record::Class,
    schema::Importance,
    summary::{Head, Limits, Resolution, forecast},
};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use millpond_store::{Dropped, ReadError, Reader, Usage, history};

use crate::{
    DataPlaneHandle,
    journal::read::{newest_items, unreadable},
    settings::RetentionSettings,
};

const DAY_MS: f64 = 86_400_000.0;
/// Number of the newest summaries from which their size is estimated.
const SAMPLE: usize = 32;

#[boxed_async]
impl JournalApi for DataPlaneHandle {
    async fn drop_ranges(&self, limit: usize) -> Result<Vec<DroppedRecords>, ApiError> {
        self.read(move |reader| {
            let mut found = Vec::new();
            newest_items(reader, &content::DROP_RANGES, |row, ranges| {
                for range in ranges {
                    found.push(DroppedRecords { at: row.hlc.wall_ms(), range: range.into(), seq: row.seq.0 });
                }
                found.len() < limit
            })?;
            Ok(found)
        })
        .await
    }

    async fn restarts(&self) -> Result<Vec<Restart>, ApiError> {
        self.read(|reader| {
            let epochs = reader.timeline().unwrap_or_default().epochs;
            let found = epochs.as_slice().iter().filter_map(|epoch| restart_before(reader, epoch.first).transpose());
            found.collect::<Result<_, _>>().map_err(unreadable)
        })
        .await
    }

    async fn seal(&self) -> Result<(), ApiError> {
        self.sealing.seal_all().await
    }

    async fn budget(&self, change: BudgetChange) -> Result<Budget, ApiError> {
        let (_, heads, usage) = self.read(crate::journal::summarizer::load).await?;
        let sealed = self.read(|reader| reader.sealed().map_err(unreadable)).await?;
        Ok(estimate(&self.settings.now().retention, change, &usage, &sealed, &heads))
    }

    async fn journal(&self) -> Result<Journal, ApiError> {
        let (usage, sealed) =
            self.read(|reader| Ok((reader.stats().map_err(unreadable)?, reader.sealed().map_err(unreadable)?))).await?;
        let raw = sealed.earliest.map(|since| ("raw".to_owned(), usage.class(Class::Raw).bytes, since));
        let coarse =
            sealed.minutes.iter().chain(&sealed.hours).map(|of| (of.resolution.to_string(), of.bytes, of.earliest));
        let history = raw.into_iter().chain(coarse).map(|(resolution, bytes, since)| Reach {
            bytes,
            resolution,
            since: since.as_millis(),
        });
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
            classes: Class::ALL.iter().map(class).map(|(name, usage)| (name.to_owned(), usage)).collect(),
            dead_letters: usage.dead_letters.count,
            dead_letters_dropped: usage.dead_letters.dropped,
            file_bytes: usage.file_bytes,
            history: history.collect(),
            in_flight_bytes: self.ingress.in_flight_bytes(),
            incarnation: self.opened.incarnation.0,
            origin: self.opened.origin.to_string(),
            raw_max_bytes: self.settings.now().retention.raw.max_bytes,
            sealed: Sealed { bytes: sealed.bytes, events: sealed.events, segments: sealed.segments },
        })
    }
}

/// Each start begins an epoch. `first` is the number of its first record.
fn restart_before(reader: &Reader, first: Seq) -> Result<Option<Restart>, ReadError> {
    let (mut earlier, mut later) = (Vec::new(), Vec::new());
    for class in Class::ALL {
        reader.scan_newest(class, first, |record| {
            earlier.push(record.hlc.wall_ms());
            ControlFlow::Break(())
        })?;
        later.extend(reader.stamp_from(class, first)?.map(|(_, hlc)| hlc.wall_ms()));
    }
    Ok(earlier.into_iter().max().zip(later.into_iter().min()).map(|(after, before)| Restart { after, before }))
}

/// Estimates how long the node keeps its events at each resolution.
fn estimate(
    retention: &RetentionSettings,
    change: BudgetChange,
    usage: &Usage,
    sealed: &history::Sealed,
    heads: &[Head],
) -> Budget {
    let raw = usage.class(Class::Raw);
    let raw_bytes = change.raw_bytes.unwrap_or(retention.raw.max_bytes);
    let limits = retention.of_summaries();
    let limits = Limits { max_bytes: change.summary_bytes.unwrap_or(limits.max_bytes), ..limits };
    let events_per_day =
        (raw.newest_ms > raw.oldest_ms).then(|| raw.events as f64 * DAY_MS / (raw.newest_ms - raw.oldest_ms) as f64);
    let rate = |bytes: u64, events: u64| events_per_day.map(|per_day| per_day * bytes as f64 / events.max(1) as f64);
    // The newest events take more space only until they are sealed.
    let raw_per_day =
        if 2 * sealed.events > raw.events { rate(sealed.bytes, sealed.events) } else { rate(raw.bytes, raw.events) };
    let tiers = [sealed.minutes, sealed.hours];
    let [minutes, hours] = tiers.map(|tier| tier.and_then(|tier| rate(tier.bytes, tier.events)).unwrap_or(0.0));
    let days_max = retention.raw_max_age().as_millis() as f64 / DAY_MS;
    let days = raw_per_day.map(|raw| reach([raw, minutes, hours], raw_bytes as f64, days_max, limits.max_bytes == 0));
    let aggregates = tiers.into_iter().zip(1..).filter_map(|(tier, at)| {
        tier.map(|tier| ResolutionBudget {
            bytes: tier.bytes,
            bytes_per_day: rate(tier.bytes, tier.events).map(|bytes| bytes as u64),
            days: days.map(|days| days[at]),
            importance: None,
            resolution: tier.resolution.to_string(),
            since: Some(tier.earliest.as_millis()),
        })
    });
    let newest = &heads[heads.len().saturating_sub(SAMPLE)..];
    let summarized = newest.first().zip(newest.last()).map_or(0, |(first, last)| last.last() + 1 - first.first());
    let numbers_per_day = rate(raw.last_seq.0 + 1 - raw.first_seq.0, raw.events);
    let per_day = numbers_per_day.filter(|_| summarized > 0).map(|numbers_per_day| {
        Importance::ALL.map(|importance| {
            let bytes = |of| newest.iter().map(|head| head.parts[importance as usize].bytes_of(of)).sum::<u64>();
            Resolution::ALL.map(|resolution| numbers_per_day * bytes(resolution) as f64 / summarized as f64)
        })
    });
    let mut resolutions = vec![ResolutionBudget {
        bytes: raw.bytes,
        bytes_per_day: raw_per_day.map(|bytes| bytes as u64),
        days: days.map(|days| days[0]),
        importance: None,
        resolution: "raw".into(),
        since: sealed.earliest.map(|time| time.as_millis()),
    }];
    let used: Vec<Importance> = heads.iter().flat_map(Head::parts).map(|(importance, _)| importance).collect();
    let is_shown =
        |importance: &Importance| used.contains(importance) || used.is_empty() && *importance == Importance::Normal;
    for importance in Importance::ALL.into_iter().rev().filter(is_shown) {
        let at = importance as usize;
        resolutions.extend(Resolution::ALL.map(|resolution| {
            ResolutionBudget {
                bytes: heads.iter().map(|head| head.parts[at].kept_bytes_of(resolution)).sum(),
                bytes_per_day: per_day.map(|per_day| per_day[at][resolution as usize] as u64),
                days: per_day.map(|per_day| forecast(per_day, limits)[at][resolution as usize]),
                importance: Some(importance.name().into()),
                resolution: resolution.name().into(),
                since: heads
                    .iter()
                    .filter(|head| head.parts[at].kept_bytes_of(resolution) > 0)
                    .map(|head| head.times_of((head.first(), head.last())).0.as_millis())
                    .min(),
            }
        }));
    }
    Budget { aggregates: aggregates.collect(), raw_bytes, resolutions, summary_bytes: limits.max_bytes }
}

/// How many days events, minutes and hours last with these bytes a day. Aggregates that outlive their events get up to
/// half of the space, the hours first.
fn reach([raw, minutes, hours]: [f64; 3], bytes: f64, days_max: f64, outlive: bool) -> [f64; 3] {
    let lasts = |bytes: f64, per_day: f64| (bytes / per_day).min(days_max);
    if !outlive {
        return [lasts(bytes, raw + minutes + hours); 3];
    }
    let of_hours = lasts(bytes / 2.0, hours);
    let of_minutes = lasts((bytes / 2.0 - of_hours * hours).max(0.0), minutes);
    [lasts(bytes - of_hours * hours - of_minutes * minutes, raw), of_minutes, of_hours]
}
