//! The journal of alerts: all that have fired within a time, and those of them that a review should look at.

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use millpond_core::{alert::AlertState, plant::clock::Date, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    budget::Meter,
    tables::{Cell, Row, Table},
    warnings::{Listed, Warnings},
};
use schemars::JsonSchema;
use serde::Serialize;

use crate::alerts::{Alert, AlertQuery};

/// An alarm chatters if it begins so often within so long. Both figures, and the next one, are customary with ISA-18.2.
const CHATTER_COUNT: usize = 3;
const CHATTER_MS: i64 = 60_000;
/// An alarm that is active for longer is a standing one.
const STANDING_MS: i64 = 86_400_000;
/// Each ranking has so many places.
const RANKED_MAX: usize = 100;

#[derive(Clone, Debug)]
pub struct JournalQuery {
    /// Only its id, rule, keys, search, `about` and tenant count.
    pub of: AlertQuery,
    /// In a cloud: only this site.
    pub site: Option<String>,
    /// Of their beginnings.
    pub range: Range<Timestamp>,
    pub meter: Meter,
}

#[boxed_async]
pub trait AlertJournalApi: Send + Sync {
    /// The name of the node's own site.
    fn own_site(&self) -> String;

    /// The newest alerts of one site, by their `state`, `rule` and `limit`.
    async fn alerts_of_site(&self, site: &str, asked: AlertQuery) -> Result<Listed<Alert>, ApiError>;

    /// In no particular order.
    async fn alerts_within(&self, asked: JournalQuery) -> Result<Listed<Alert>, ApiError>;

    /// Puts an alert of the node's own site back into the list, if only the journal has it. Then it can be acknowledged.
    async fn recall_alert(&self, id: &str) -> Result<(), ApiError>;
}

/// The alerts that began within a time. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct AlertJournal {
    /// The newest first, up to the limit.
    pub alerts: Vec<Alert>,
    /// How many there are, whatever the limit.
    pub total: usize,
    /// By the number of alerts.
    pub frequent: Ranking,
    /// Those that began three times within a minute, by the number of such alerts.
    pub chattering: Ranking,
    /// Those that were active for over a day, by the longest one. It also has older alerts that still fire.
    pub standing: Ranking,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "AlertRanking")]
pub struct Ranking {
    /// The first 100.
    pub ranks: Vec<Rank>,
    /// How many there are.
    pub total: usize,
}

/// The alerts of one rule about one device.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "AlertRank")]
pub struct Rank {
    pub rule: String,
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    pub count: usize,
    /// How many of them were among three or more within a minute.
    pub chattering: usize,
    /// How long the longest one was active.
    pub longest_ms: i64,
}

impl AlertJournal {
    /// `earlier` are alerts that began before the time, and still fire.
    pub fn of(found: Listed<Alert>, earlier: &[Alert], now: Timestamp, limit: usize) -> AlertJournal {
        let Listed { items: mut alerts, warnings } = found;
        alerts.sort_by(|a, b| (b.since, &b.id).cmp(&(a.since, &a.id)));
        let within = ranks(alerts.iter(), now);
        let all = ranks(alerts.iter().chain(earlier), now);
        let frequent = Ranking::of(within.iter(), |rank| rank.count as i64);
        let chattering = Ranking::of(within.iter().filter(|rank| rank.chattering > 0), |rank| rank.chattering as i64);
        let standing = Ranking::of(all.iter().filter(|rank| rank.longest_ms > STANDING_MS), |rank| rank.longest_ms);
        let total = alerts.len();
        alerts.truncate(limit);
        AlertJournal { alerts, total, frequent, chattering, standing, warnings }
    }
}

impl Ranking {
    fn of<'a>(ranks: impl Iterator<Item = &'a Rank>, score: fn(&Rank) -> i64) -> Ranking {
        let mut ranks = Vec::from_iter(ranks);
        ranks.sort_by_key(|rank| Reverse(score(rank)));
        Ranking { total: ranks.len(), ranks: ranks.into_iter().take(RANKED_MAX).cloned().collect() }
    }
}

fn ranks<'a>(alerts: impl Iterator<Item = &'a Alert>, now: Timestamp) -> Vec<Rank> {
    let mut groups = BTreeMap::<_, Vec<&Alert>>::new();
    for alert in alerts {
        groups.entry((&alert.rule, &alert.key, &alert.site)).or_default().push(alert);
    }
    let lasted = |alert: &&Alert| match alert.state {
        AlertState::Resolved => alert.resolved.map_or(0, |end| end.saturating_sub(alert.since)),
        _ => now.as_millis().saturating_sub(alert.since),
    };
    let mut ranks = Vec::new();
    for ((rule, key, site), alerts) in groups {
        ranks.push(Rank {
            rule: rule.clone(),
            key: key.clone(),
            site: site.clone(),
            count: alerts.len(),
            chattering: chattering(alerts.iter().map(|alert| alert.since).collect()),
            longest_ms: alerts.iter().map(lasted).max().unwrap_or_default(),
        });
    }
    ranks
}

fn chattering(mut beginnings: Vec<i64>) -> usize {
    beginnings.sort_unstable();
    // An alert that was resolved by hand and opened again has the beginning of the first one.
    beginnings.dedup();
    let mut count = 0;
    let mut counted_to = 0;
    for (first, run) in beginnings.windows(CHATTER_COUNT).enumerate() {
        if run[CHATTER_COUNT - 1].saturating_sub(run[0]) <= CHATTER_MS {
            count += first + CHATTER_COUNT - counted_to.max(first);
            counted_to = first + CHATTER_COUNT;
        }
    }
    count
}

impl Alert {
    /// Its row in the table `alerts`.
    pub fn into_row(self, site: &str, clock: &millpond_core::plant::clock::Clock) -> Row {
        let time = |ms: Option<i64>| ms.map(Timestamp::from_millis).into();
        let text = |text: String| Cell::from(Some(text).filter(|text| !text.is_empty()));
        let severity = serde_json::json!(self.severity);
        let plant_date = clock.date(Timestamp::from_millis(self.since));
        Table::Alerts.definition().row([
            ("site", site.into()),
            ("id", self.id.into()),
            ("start_time", time(Some(self.since))),
            ("month", Date::in_utc(Timestamp::from_millis(self.since)).month().into()),
            ("plant_date", plant_date.into()),
            ("plant_month", plant_date.month().into()),
            ("device", self.key.into()),
            ("rule", self.rule.into()),
            ("severity", severity.as_str().into()),
            ("state", self.state.name().into()),
            ("metric", text(self.metric)),
            ("message", text(self.message)),
            ("value", self.value.into()),
            ("peak", self.peak.into()),
            ("fired_time", time(self.fired)),
            ("resolved_time", time(self.resolved)),
            ("seconds", self.resolved.map(|end| (end - self.since) as f64 / 1e3).into()),
            ("acknowledged_time", time(self.acknowledged_at)),
            ("acknowledged_by", self.acknowledged_by.into()),
            ("resolved_by", self.resolved_by.into()),
            ("note", self.note.into()),
        ])
    }
}
