//! The stops that a report lists, of the node's own site or of another one.

use std::{cmp::Reverse, collections::VecDeque};

use millpond_api::plant::{self as api, StopList};
use millpond_plant::worked::{STOPS_MAX, Stop};
use millpond_query::{
    ApiError,
    budget::Meter,
    warnings::{Missing, Warning},
};

/// The memory for one stop, in the report and in its response.
const STOP_BYTES: usize = 512;

/// Those of one machine, in order. A stop that lasts over several shifts is one.
#[derive(Default)]
pub struct OfMachine(VecDeque<Stop>);

pub struct Listing {
    which: StopList,
    /// In the order of the report, unless it lists all.
    stops: Vec<api::Stop>,
}

impl OfMachine {
    /// The stops are in order, and earlier than the known ones.
    pub fn prepend(&mut self, stops: Vec<Stop>) {
        for stop in stops.into_iter().rev() {
            match self.0.front_mut() {
                Some(next) if next.is_continued && next.start == stop.end && next.reason == stop.reason => {
                    *next = Stop { end: next.end, seconds: stop.seconds + next.seconds, ..stop };
                }
                _ => self.0.push_front(stop),
            }
        }
    }
}

impl Listing {
    pub fn new(which: StopList) -> Listing {
        Listing { which, stops: Vec::new() }
    }

    /// Whether earlier stops of a machine can change the list. They end at `end_ms`, if that is known.
    pub fn needs_earlier(&self, own: &OfMachine, end_ms: Option<i64>) -> bool {
        match self.which {
            StopList::None => return false,
            StopList::Longest | StopList::All => return true,
            StopList::Newest => {}
        }
        let oldest = self.stops.get(STOPS_MAX - 1);
        let are_too_old = end_ms.zip(oldest).is_some_and(|(end_ms, oldest)| end_ms < oldest.start);
        let has_enough = own.0.iter().filter(|stop| stop.seconds > 0.0).count() >= STOPS_MAX;
        own.0.front().is_some_and(|stop| stop.is_continued) || !(are_too_old || has_enough)
    }

    /// `label_of` says what people call a given reason.
    pub fn add(
        &mut self,
        site: Option<&str>,
        machine: &str,
        own: OfMachine,
        label_of: impl Fn(&str) -> String,
        meter: &Meter,
    ) -> Result<(), ApiError> {
        let known = self.stops.len();
        self.stops.extend(own.0.into_iter().filter(|stop| stop.seconds > 0.0).map(|stop| api::Stop {
            site: site.map(str::to_owned),
            device_id: machine.to_owned(),
            start: stop.start.as_millis(),
            end: stop.end.as_millis(),
            seconds: stop.seconds,
            state: stop.state,
            kind: stop.kind,
            reason: stop.reason.as_deref().map(&label_of),
            by: stop.by,
            is_short: stop.is_short,
        }));
        match self.which {
            StopList::None | StopList::Newest => self.stops.sort_by_key(|stop| Reverse(stop.start)),
            StopList::Longest => self.stops.sort_by(|a, b| b.seconds.total_cmp(&a.seconds)),
            StopList::All => return Ok(meter.add((self.stops.len() - known) * STOP_BYTES)?),
        }
        self.stops.truncate(STOPS_MAX);
        Ok(())
    }

    pub fn finish(mut self) -> Vec<api::Stop> {
        if self.which == StopList::All {
            self.stops.sort_by_key(|stop| Reverse(stop.start));
        }
        self.stops
    }
}

/// The stops are in order. `shift_of` numbers the shifts.
pub fn warning_of_full_shift(machine: &str, stops: &[Stop], shift_of: impl Fn(&Stop) -> usize) -> Option<Warning> {
    let has_full = stops.chunk_by(|a, b| shift_of(a) == shift_of(b)).any(|of_shift| of_shift.len() >= STOPS_MAX);
    let message = || format!("the list lacks stops of {machine}: a shift keeps only its last {STOPS_MAX}");
    has_full.then(|| Warning::new(String::new(), Missing::Events, message()))
}
