//! The duty that stores finished shifts and their revisions. It keeps nothing but what to look at next, so any node can
//! continue it.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use millpond_core::{
    duty::Duty,
    plant::clock::Date,
    revision::Settling,
    time::{Mono, Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_plant::{
    history::History,
    ledger::{Packed, REACH},
};
use millpond_query::{ApiError, budget::Meter, corrected::View};

use super::{Floor, days::Days, survey::Survey};

const EVERY: Span = Span::from_secs(3);
/// How often it looks for the readings and the nodes that stored days wait for, and retries after an error.
const LOOK_EVERY: Span = Span::from_secs(20);
/// It waits for the end of an import, so that this causes one revision, but no longer than this.
const CHANGING_MAX: Span = Span::from_secs(300);
/// So many days are stored in one commit. They are whole weeks.
const WINDOW_DAYS: i32 = 28;

#[derive(Default)]
struct Storer {
    machines: BTreeMap<String, Agenda>,
    /// The model had edits without a version at the last round.
    had_undated_edits: bool,
}

/// When the days of a machine need a visit.
#[derive(Default)]
struct Agenda {
    /// The fingerprint of the model and the changes: at the last visit, and at the last round.
    visited: Option<(u64, u64)>,
    seen: (u64, u64),
    settling: Settling,
    /// The times from the last visit until the next shift is due. The clock may also be set back.
    quiet: Range<Timestamp>,
    /// By metric, the earliest last reading of a day that waits for the next one.
    waits: BTreeMap<String, Timestamp>,
    blocked: Option<Range<Timestamp>>,
    next_look: Mono,
    has_failed: bool,
}

/// The site's configuration, whose edits need a date before shifts are computed with them.
#[boxed_async]
pub trait ModelEdits: Send + Sync {
    fn has_undated_edits(&self) -> bool;

    /// Dates the edits that no node has dated: concurrent ones, and those at a node that failed in between.
    async fn date_edits(&self) -> Result<(), ApiError>;

    /// Shares the descriptions of machines that the site's rows lack.
    async fn share_descriptions(&self) -> Result<(), ApiError>;
}

pub async fn store_shifts(floor: Arc<Floor>, configuration: Arc<dyn ModelEdits>) {
    let env = &floor.plane.env;
    let mut offer = None;
    let mut storer = Storer::default();
    loop {
        if offer.is_none() && !floor.plane.site.rows.ledger().versions.is_empty() {
            offer = Some(floor.plane.duties.offer(Duty::new(Duty::SHIFTS, "all")));
        }
        match offer.as_ref().filter(|offer| offer.is_held()) {
            Some(offer) => {
                offer.work(storer.round(&floor, &*configuration)).await;
                if !floor.unstored.lock().is_empty() {
                    offer.pass();
                }
            }
            None => {
                storer = Storer::default();
                floor.unstored.lock().clear();
            }
        }
        env.sleep(EVERY).await;
    }
}

impl Storer {
    async fn round(&mut self, floor: &Floor, configuration: &dyn ModelEdits) {
        if !self.is_ready(floor, configuration).await.unwrap_or(false) {
            return;
        }
        let history = floor.history();
        for machine in Vec::from_iter(history.machines()) {
            // An edit has come, which the next round takes into account.
            if floor.history().fingerprint != history.fingerprint {
                return;
            }
            let now = floor.plane.env.time().earliest;
            let survey = Survey {
                floor,
                history: &history,
                machine: &machine,
                now,
                view: View::default(),
                meter: Meter::default(),
                resumed: None,
            };
            let agenda = self.machines.entry(machine.name.to_owned()).or_default();
            if let Err(error) = agenda.follow(&mut Days::new(survey)).await {
                tracing::warn!(machine = machine.name, %error, "finished shifts could not be stored");
                floor.unstored.lock().insert(machine.name.to_owned(), error.to_string());
                agenda.has_failed = true;
                agenda.next_look = floor.plane.env.now().after(LOOK_EVERY);
            } else if !agenda.has_failed {
                floor.unstored.lock().remove(machine.name);
            }
        }
    }

    async fn is_ready(&mut self, floor: &Floor, configuration: &dyn ModelEdits) -> Result<bool, ApiError> {
        if !floor.plane.site.view().trusts_absence() {
            return Ok(false);
        }
        let has_undated_edits = configuration.has_undated_edits();
        if std::mem::replace(&mut self.had_undated_edits, has_undated_edits) {
            configuration.date_edits().await?;
        }
        configuration.share_descriptions().await?;
        Ok(!has_undated_edits)
    }
}

impl Agenda {
    async fn follow(&mut self, days: &mut Days<'_>) -> Result<(), ApiError> {
        let now = days.survey.floor.plane.env.now();
        let fingerprint = (days.survey.history.fingerprint, days.changes.fingerprint());
        if std::mem::replace(&mut self.seen, fingerprint) != fingerprint {
            self.settling.changed(now);
        }
        if !self.settling.has_settled(now, EVERY, CHANGING_MAX) {
            return Ok(());
        }
        let mut is_due = self.visited != Some(fingerprint) || !self.quiet.contains(&days.survey.now);
        if now >= self.next_look {
            self.next_look = now.after(LOOK_EVERY);
            is_due = is_due || self.has_failed || self.has_news(days).await?;
        } else if self.has_failed {
            return Ok(());
        }
        if is_due {
            self.visit(days).await?;
            self.visited = Some(fingerprint);
            self.has_failed = false;
        }
        Ok(())
    }

    async fn has_news(&self, days: &mut Days<'_>) -> Result<bool, ApiError> {
        for (metric, last) in &self.waits {
            if days.has_news(metric, *last).await? {
                return Ok(true);
            }
        }
        match self.blocked.clone() {
            Some(range) => days.is_complete(range).await,
            None => Ok(false),
        }
    }

    async fn visit(&mut self, days: &mut Days<'_>) -> Result<(), ApiError> {
        let Survey { floor, history, machine, now, .. } = days.survey;
        let today = history.clock.date(now);
        self.waits.clear();
        let mut first = first_date(days, history).await?.unwrap_or(today).monday();
        while first <= today {
            let shifts = history.shifts(&machine.calendar, first..=first.plus(WINDOW_DAYS - 1).min(today));
            let mut rows = Vec::new();
            let all = days.current(&shifts, true).await?;
            for (date, current) in &all {
                for input in &current.day.inputs {
                    if let Some(last) = input.waits_after {
                        let earliest = self.waits.entry(input.metric.clone()).or_insert(last);
                        *earliest = last.min(*earliest);
                    }
                }
                if current.stored_as.as_deref() != Some(machine.name) {
                    let stops = current.day.has_stops.then_some(days.stops(*date, &current.stops).await?);
                    let ledger = floor.plane.site.rows.ledger();
                    let names = days.changes.sources().chain([machine.name]);
                    let known = names.filter_map(|name| ledger.stamps("").get(name)?.get(date)).max();
                    let known = known.copied().unwrap_or_default();
                    rows.extend(Packed::rows(machine.name, &current.day, stops.as_deref(), known, now));
                }
            }
            floor.plane.store_plant(rows).await?;
            floor.plane.store_plant(days.week_rows(&shifts, &all).await?).await?;
            first = first.plus(WINDOW_DAYS);
        }
        self.blocked = days.blocked.take();
        if self.blocked.is_some() {
            // A day that waits for a node is not brought up to date by further readings.
            self.waits.clear();
        }
        let shifts = history.shifts(&machine.calendar, today.plus(-1)..=today.plus(1));
        let next = shifts.iter().map(|shift| days.due(shift)).find(|due| *due > now);
        self.quiet = now..next.unwrap_or(now);
        Ok(())
    }
}

/// The first day that is stored, or has readings.
async fn first_date(days: &Days<'_>, history: &History) -> Result<Option<Date>, ApiError> {
    let Survey { floor, machine, now, .. } = days.survey;
    let earliest = now.saturating_sub(REACH);
    let (first_reading, _) = days.survey.first(earliest..now).await?;
    let ledger = floor.plane.site.rows.ledger();
    let names = days.changes.sources().chain([machine.name]);
    let stored = names.filter_map(|name| ledger.stamps("").get(name)?.keys().next().copied());
    let first = stored.chain(first_reading.map(|time| history.clock.date(time).plus(-1))).min();
    Ok(first.map(|first| first.max(history.clock.date(earliest))))
}
