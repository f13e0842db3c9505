//! The alerts of the site within a time: from the records of all its nodes, and from the table, which knows the newest.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use millpond_api::{
    self as api,
    alert_journal::JournalQuery,
    alerts::{AlertQuery, is_passed_on},
};
use millpond_core::{
    alert::{Alert, AlertState},
    content,
    ids::Seq,
    plant::clock::Date,
    record::{Class, RecordKind},
    time::{Span, Timestamp},
};
use millpond_query::{
    ApiError,
    budget::Meter,
    warnings::{Listed, Missing, Warning, Warnings},
};
use millpond_store::{Reader, RecordRef};

use super::alerts::{shown, tenant_of_alert};
use crate::{DataPlaneHandle, journal::read::unreadable, settings::Settings};

/// The record of a peer's alert can arrive before its row.
const ROW_FOLLOWS_WITHIN: Span = Span::from_secs(600);

impl DataPlaneHandle {
    /// `replicas` have the results of the other nodes.
    ///
    /// # Errors
    /// When a journal cannot be read, or the alerts need too much memory.
    pub fn journaled_alerts(
        &self,
        replicas: Vec<Reader>,
        asked: JournalQuery,
    ) -> millpond_env::Boxed<'_, Result<Listed<api::alerts::Alert>, ApiError>> {
        Box::pin(async move {
            let settings = self.settings.now();
            let (all, warnings) = self.alerts_by_id(replicas, asked).await?;
            let shelves = self.shelves("")?;
            let shown = |alert| shown(&settings, &shelves, &shelves.matched(None, alert));
            Ok(Listed { items: all.values().map(shown).collect(), warnings })
        })
    }

    /// Puts an ended alert that only the journal has back into the list, where it can be acknowledged.
    ///
    /// # Errors
    /// When a journal cannot be read.
    pub async fn recall_alert(&self, replicas: Vec<Reader>, id: &str) -> Result<(), ApiError> {
        let of = AlertQuery { id: Some(id.to_owned()), ..AlertQuery::default() };
        let asked = JournalQuery { of, site: None, range: Timestamp::MIN..Timestamp::MAX, meter: Meter::default() };
        let (found, _) = self.alerts_by_id(replicas, asked).await?;
        self.ask_alerts(move |alerts, _, _| found.into_values().for_each(|alert| alerts.recall(alert))).await
    }

    async fn alerts_by_id(
        &self,
        replicas: Vec<Reader>,
        asked: JournalQuery,
    ) -> Result<(BTreeMap<String, Alert>, Warnings), ApiError> {
        let wanted = Arc::new(Wanted { asked, settings: self.settings.now() });
        let of_records = wanted.clone();
        let (mut all, warnings) = self.read(move |own| of_records.read(replicas.iter().chain([own]))).await?;
        let listed = self.ask_alerts(move |alerts, _, _| {
            let is_wanted = wanted.filter();
            Vec::from_iter(alerts.all().filter(|alert| is_wanted(alert)).cloned())
        });
        let listed = listed.await?;
        end_unlisted(&mut all, &listed, self.env.wall());
        for alert in listed {
            let mut joined = all.get(&alert.id).map_or_else(|| alert.clone(), |recorded| recorded.joined(&alert));
            // The values of an alert that fires change without a record.
            if joined.state == AlertState::Firing {
                (joined.value, joined.peak) = (alert.value, alert.peak);
            }
            all.insert(alert.id, joined);
        }
        let forgotten = self.site.rows.corrections().own().forgotten().clone();
        all.retain(|_, alert| !forgotten.by_time().covers_alert(alert));
        Ok((all, warnings))
    }

    /// What receivers of this site's alerts cannot read from their records.
    ///
    /// # Errors
    /// When the node is starting or stopping.
    pub async fn alert_details(&self) -> Result<millpond_core::alert::Details, ApiError> {
        let settings = self.settings.now();
        self.ask_alerts(move |alerts, _, _| millpond_core::alert::Details::of(alerts.all(), &settings.rules)).await
    }

    /// The first days of the months of UTC in which journaled alerts have begun.
    ///
    /// # Errors
    /// When a journal cannot be read.
    pub async fn months_of_alerts(&self, replicas: Vec<Reader>) -> Result<BTreeSet<Date>, ApiError> {
        self.read(move |own| {
            let mut months = BTreeSet::new();
            for reader in replicas.iter().chain([own]) {
                scan(reader, |record| {
                    months.extend([record.min_time, record.max_time].map(|time| Date::in_utc(time).first_of_month()));
                    Ok(())
                })?;
            }
            Ok(months)
        })
        .await
    }
}

struct Wanted {
    asked: JournalQuery,
    settings: Arc<Settings>,
}

impl Wanted {
    fn filter(&self) -> impl Fn(&Alert) -> bool {
        let JournalQuery { of, range, .. } = &self.asked;
        let matches = of.filter();
        move |alert| {
            alert.fired.is_some()
                && range.contains(&alert.since)
                && !is_passed_on(alert)
                && matches("", alert)
                && of.id.as_ref().is_none_or(|id| *id == alert.id)
                && of.tenant.as_ref().is_none_or(|tenant| tenant_of_alert(&self.settings, alert) == Some(tenant))
        }
    }

    fn read<'a>(
        &self,
        readers: impl Iterator<Item = &'a Reader>,
    ) -> Result<(BTreeMap<String, Alert>, Warnings), ApiError> {
        let JournalQuery { range, meter, .. } = &self.asked;
        let is_wanted = self.filter();
        let mut all = BTreeMap::new();
        let mut deleted_before = Timestamp::MIN;
        for reader in readers {
            let mut oldest = Timestamp::MAX;
            scan(reader, |record| {
                oldest = Timestamp::from_millis(record.hlc.wall_ms());
                if record.max_time < range.start || record.min_time >= range.end {
                    return Ok(());
                }
                for alert in reader.decode(&content::ALERTS, record).map_err(unreadable)?.into_iter().filter(&is_wanted)
                {
                    if !all.contains_key(&alert.id) {
                        meter.add(size_of::<Alert>() + size_of::<api::alerts::Alert>() + 2 * alert.message.len())?;
                    }
                    alert.join_into(&mut all);
                }
                Ok(())
            })?;
            if reader.stats().map_err(unreadable)?.class(Class::Alert).dropped.iter().any(|of| of.records > 0) {
                deleted_before = deleted_before.max(oldest);
            }
        }
        let mut warnings = Warnings::default();
        if range.start < deleted_before {
            let before = Some(deleted_before).filter(|time| *time < Timestamp::MAX);
            let which = before.map_or("older alerts".to_owned(), |time| format!("alerts before {time}"));
            let message = format!("{which} may be missing: they were deleted by `retention.alert`, or on a full disk");
            let warning = Warning::new(String::new(), Missing::Alerts, message);
            warnings.add([Warning { before: before.map(Timestamp::as_millis), ..warning }]);
        }
        Ok((all, warnings))
    }
}

/// Visits the records of alerts, newest first.
fn scan(reader: &Reader, mut visit: impl FnMut(&RecordRef<'_>) -> Result<(), ApiError>) -> Result<(), ApiError> {
    let mut outcome = Ok(());
    let scanned = reader.scan_newest(Class::Alert, Seq(u64::MAX), |record| {
        if record.kind == RecordKind::Alerts {
            outcome = visit(&record);
        }
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    scanned.map_err(unreadable)?;
    outcome
}

/// The table has all that fire. So one that it lacks has ended, although the record of its end is lost.
fn end_unlisted(recorded: &mut BTreeMap<String, Alert>, listed: &[Alert], now: Timestamp) {
    let listed = BTreeSet::from_iter(listed.iter().map(|alert| &alert.id));
    for alert in recorded.values_mut().filter(|alert| alert.state == AlertState::Firing) {
        if !listed.contains(&alert.id) && now.since(alert.changed) > ROW_FOLLOWS_WITHIN {
            *alert = alert.ended_by(alert.changed.max(alert.since));
        }
    }
}
