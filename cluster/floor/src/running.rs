//! Keeps the sums of each machine's running shift, so that a report reads only the samples since the last one.
//!
//! A sum is a *fold*: a state that takes samples in order of time. A copy of it is kept at a moment just behind the present.
//! The next report continues from there, if the journals confirm that no sample has arrived for the time before.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::queries::QueryApi;
use millpond_core::{
    plant::states::Setting,
    readings::Tail,
    time::{Span, Timestamp},
};
use millpond_plant::{
    calendar::Shift,
    figures::Sheet,
    history::{History, Machine},
    schedule::Values,
};
use millpond_query::{ApiError, Query, budget::Meter, present::Wish};
use parking_lot::Mutex;

use super::readings::{Counting, Following, Stroking};

/// Newer samples are folded again each time, because others may still arrive between them.
pub const LAG: Span = Span::from_secs(5);
/// The sums of a machine are dropped when no report has needed them for so long.
const UNUSED_MAX: Span = Span::from_secs(600);
/// A shift with more changes of its state is computed each time.
const STAYS_MAX: usize = 4096;
/// Readings that are missing so long before a shift may matter to it.
const CONTEXT: Span = Span::from_secs(86_400);

/// By machine.
#[derive(Default)]
pub struct RunningShifts(Mutex<BTreeMap<String, Arc<Running>>>);

/// The sums of one machine.
#[derive(Clone)]
pub struct Running {
    /// It changes with the model and with corrections.
    history: Arc<History>,
    start: Timestamp,
    now: Timestamp,
    /// Those of operators, by setting.
    choices: [Values; 3],
    products: Values,
    /// A time, and the digest of the course up to it, by which the counters have been divided.
    course_until: Option<(Timestamp, u64)>,
    /// By setting.
    pub sent: [Option<Kept<Values>>; 3],
    pub state: Option<Kept<Following>>,
    pub strokes: Option<Kept<Stroking>>,
    /// Pieces, scrap and energy.
    pub counters: [Option<Kept<Counting>>; 3],
}

/// A fold that has taken the samples up to a time.
#[derive(Clone)]
pub struct Kept<F> {
    pub fold: F,
    pub metric: String,
    pub until: Timestamp,
    /// See [`Tail::digest_at`].
    pub digest: u64,
}

/// What a report has for one machine before it begins.
pub struct Resumed {
    pub running: Arc<Running>,
    /// By metric.
    pub tails: BTreeMap<String, Tail>,
}

impl RunningShifts {
    /// Asks the site once for the new samples of machines, each with the shift that is running.
    pub async fn resume(
        &self,
        queries: &dyn QueryApi,
        history: &Arc<History>,
        machines: &[(&Machine<'_>, &Shift)],
        now: Timestamp,
        meter: Meter,
    ) -> Result<BTreeMap<String, Resumed>, ApiError> {
        let Some(start) = machines.iter().map(|(_, shift)| shift.start).min() else { return Ok(BTreeMap::new()) };
        let sums =
            Vec::from_iter(machines.iter().map(|(machine, shift)| self.of(machine.name, history, shift.start, now)));
        let wish = |((machine, _), running): (&(&Machine<'_>, &Shift), &Arc<Running>)| {
            let followed = machine.inputs().into_iter().map(|metric| (metric.to_owned(), running.until(metric)));
            Wish { device: machine.name.to_owned(), metrics: Some(Vec::new()), followed: followed.collect() }
        };
        let wishes = Vec::from_iter(machines.iter().zip(&sums).map(wish));
        let query = Query { meter, ..Query::of_present(wishes.clone(), start.saturating_sub(CONTEXT)) };
        let present = queries.present(query).await?;
        let mut all = BTreeMap::new();
        // Ordinary queries say for which metrics a warning holds.
        let found = present.items.into_iter().filter(|_| present.warnings.is_empty());
        for ((wish, running), seen) in wishes.into_iter().zip(sums).zip(found) {
            let Some(seen) = seen else { continue };
            let tails = wish.followed.into_iter().map(|(metric, _)| metric).zip(seen.tails).collect();
            all.insert(wish.device, Resumed { running, tails });
        }
        Ok(all)
    }

    fn of(&self, machine: &str, history: &Arc<History>, start: Timestamp, now: Timestamp) -> Arc<Running> {
        // Reports that run at once end in any order.
        let fits = |known: &Arc<Running>| {
            Arc::ptr_eq(&known.history, history) && known.start == start && known.now <= now.saturating_add(LAG)
        };
        self.0.lock().get(machine).cloned().filter(fits).unwrap_or_else(|| {
            Arc::new(Running {
                history: history.clone(),
                start,
                now,
                choices: Default::default(),
                products: Vec::new(),
                course_until: None,
                sent: [None, None, None],
                state: None,
                strokes: None,
                counters: [None, None, None],
            })
        })
    }

    pub fn keep(&self, machine: &str, running: Running, now: Timestamp) {
        let of_state = running.state.as_ref().map(|kept| &kept.fold.course);
        let of_strokes = running.strokes.as_ref().map(|kept| &kept.fold.strokes.course);
        if of_state.or(of_strokes).is_none_or(|course| course.stays.len() + course.assumed.len() <= STAYS_MAX) {
            self.0.lock().insert(machine.to_owned(), Arc::new(Running { now, ..running }));
        } else {
            self.0.lock().remove(machine);
        }
    }

    pub fn forget_unused(&self, now: Timestamp) {
        self.0.lock().retain(|_, running| now.since(running.now) < UNUSED_MAX);
    }
}

impl Running {
    /// Whether these are the sums of a range.
    pub fn is_for(&self, start: Timestamp) -> bool {
        self.start == start
    }

    /// Takes the values that operators have chosen.
    pub fn choose(&mut self, setting: Setting, choices: &[(Timestamp, String)]) {
        if self.choices[setting as usize] != choices {
            self.choices[setting as usize] = choices.to_vec();
            self.sent[setting as usize] = None;
        }
    }

    /// Takes the products that the machine has made.
    pub fn make(&mut self, products: &[(Timestamp, String)]) {
        if self.products != products {
            self.products = products.to_vec();
            self.strokes = None;
            self.counters = [None, None, None];
        }
    }

    /// Takes a sheet that has its course. Returns the time up to which its counters may be divided by that course.
    pub fn settle(&mut self, sheet: &Sheet<'_>, mut time: Timestamp) -> Timestamp {
        match self.course_until {
            Some((known, digest)) if sheet.course_until(known) == digest => time = time.max(known),
            _ => self.counters = [None, None, None],
        }
        self.course_until = Some((time, sheet.course_until(time)));
        time
    }

    /// The time after which its folds need the samples of a metric.
    fn until(&self, metric: &str) -> Timestamp {
        fn of<F>(kept: &Option<Kept<F>>, metric: &str) -> Option<Timestamp> {
            kept.as_ref().filter(|kept| kept.metric == metric).map(|kept| kept.until)
        }
        let all = [of(&self.state, metric), of(&self.strokes, metric)];
        let counters = self.counters.iter().map(|kept| of(kept, metric));
        let sent = self.sent.iter().map(|kept| of(kept, metric));
        all.into_iter().chain(counters).chain(sent).flatten().min().unwrap_or(Timestamp::MIN)
    }
}

#[cfg(test)]
mod tests;
