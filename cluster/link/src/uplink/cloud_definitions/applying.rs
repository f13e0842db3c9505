//! Decides when a node writes a cloud's definitions, and what it reports.
//!
//! Each node of the site receives the definitions and reports the result of applying them. Only the node that the cloud
//! selects writes them, and the other nodes get them like all definitions of the site. Definitions that differ from the
//! cloud's are written again, so a node that has missed an update does no harm. If they were in place and an operator has
//! changed them, the node first requests them from the cloud again. Its own version may be outdated, because it arrived
//! before the connection broke, and another node may have written the current one.
//!
//! Clock: monotonic.

use millpond_core::time::{Mono, Span};
use millpond_mesh::definitions::order::Order;

use super::{Outcome, PROBLEMS_MAX, State};

/// Delay before definitions that could not be written, or that have been changed, are written again.
const AGAIN: Span = Span::from_secs(15);

/// How far the site has applied a cloud's definitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloudStatus {
    /// The site has exactly the definitions of the cloud.
    pub in_place: bool,
    /// The data plane has applied the definitions of the site, or has rejected them.
    pub settled: bool,
    pub problems: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Write,
    /// Request the definitions from the cloud again.
    Request,
}

/// The state of one connection to a cloud.
#[derive(Debug, Default)]
pub struct Applying {
    /// The number and head of the definitions written last, and when.
    written: Option<(u64, String, Mono)>,
    /// The result so far of the definitions received last.
    outcome: Option<Outcome>,
    /// They have been in place.
    were_in_place: bool,
    reported: Option<(Outcome, Mono)>,
}

impl Applying {
    /// Starts with a new request to the cloud.
    pub fn requested(&mut self) {
        *self = Applying { written: self.written.take(), ..Applying::default() };
    }

    /// Notes the cloud's present definitions, and returns whether they are new.
    pub fn received(&mut self, order: &Order) -> bool {
        let is_new = self.outcome.as_ref().is_none_or(|known| known.head != order.head || known.number != order.number);
        if is_new {
            self.requested();
            self.outcome = Some(Outcome { number: order.number, head: order.head.clone(), ..Outcome::default() });
        }
        is_new
    }

    pub fn action(&self, now: Mono, order: &Order, status: &CloudStatus) -> Option<Action> {
        let is_recent = |(number, head, at): &(u64, String, Mono)| {
            (*number, head) == (order.number, &order.head) && now.since(*at) < AGAIN
        };
        let is_due = !status.in_place && order.write && !self.written.as_ref().is_some_and(is_recent);
        is_due.then_some(if self.were_in_place { Action::Request } else { Action::Write })
    }

    /// Notes an attempt to write: the site's own definitions that it replaced, or the problems that prevented it.
    pub fn written(&mut self, now: Mono, result: Result<Vec<String>, Vec<String>>) {
        let Some(outcome) = &mut self.outcome else { return };
        self.written = Some((outcome.number, outcome.head.clone(), now));
        outcome.problems.clear();
        match result {
            Ok(replaced) => outcome.replaced = replaced.into_iter().take(PROBLEMS_MAX).collect(),
            Err(problems) => outcome.problems = problems.into_iter().take(PROBLEMS_MAX).collect(),
        }
    }

    /// Notes how far the site is.
    pub fn checked(&mut self, status: CloudStatus) {
        let Some(outcome) = &mut self.outcome else { return };
        if status.in_place {
            (outcome.problems, self.were_in_place) = (status.problems, true);
        }
        outcome.state = match (status.in_place && status.settled, outcome.problems.is_empty()) {
            (_, false) => State::Rejected,
            (true, true) => State::Applied,
            (false, true) => State::Received,
        };
    }

    /// The result so far, without the counts of the data plane.
    pub fn outcome(&self) -> Outcome {
        self.outcome.clone().unwrap_or_default()
    }

    /// Whether to report an outcome now: when it has changed, and otherwise once in `every`.
    pub fn reports(&mut self, now: Mono, every: Span, outcome: &Outcome) -> bool {
        let is_due = self.reported.as_ref().is_none_or(|(before, at)| before != outcome || now.since(*at) >= every);
        if is_due {
            self.reported = Some((outcome.clone(), now));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order() -> Order {
        Order { head: "ab".to_owned(), number: 1, write: true, ..Order::default() }
    }

    #[test]
    fn changed_definitions_are_requested_again_before_they_are_written() {
        let (mut applying, missing, later) = (Applying::default(), CloudStatus::default(), Mono(0).after(AGAIN));
        assert!(applying.received(&order()) && !applying.received(&order()));
        assert_eq!(applying.action(Mono(0), &Order { write: false, ..order() }, &missing), None);
        assert_eq!(applying.action(Mono(0), &order(), &missing), Some(Action::Write));
        applying.written(Mono(0), Ok(Vec::new()));
        applying.checked(CloudStatus { in_place: true, settled: true, problems: Vec::new() });
        assert_eq!(applying.outcome().state, State::Applied);
        assert_eq!(applying.action(Mono(1), &order(), &missing), None);
        assert_eq!(applying.action(later, &order(), &missing), Some(Action::Request));
        applying.requested();
        assert!(applying.received(&order()));
        assert_eq!(applying.action(later, &order(), &missing), Some(Action::Write));
    }

    #[test]
    fn a_rejection_is_reported_at_once_and_then_periodically() {
        let (mut applying, every) = (Applying::default(), Span(5));
        applying.received(&order());
        assert!(applying.reports(Mono(0), every, &applying.outcome()));
        applying.written(Mono(0), Err(vec!["no such window".to_owned()]));
        applying.checked(CloudStatus::default());
        let outcome = applying.outcome();
        assert_eq!((outcome.state, outcome.problems.len()), (State::Rejected, 1));
        assert_eq!([1, 2, 6].map(|now| applying.reports(Mono(now), every, &outcome)), [true, false, true]);
    }
}
