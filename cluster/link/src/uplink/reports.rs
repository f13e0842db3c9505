//! Decides when the lane of results sends a delivery without records: the head of the journal, or an empty run.

use millpond_core::time::{Mono, Span};

use super::Head;

/// The intervals are longer when the bandwidth is limited.
#[derive(Debug)]
pub struct Reports {
    head_every: Span,
    empty_every: Span,
    /// A new head is reported only at its interval.
    is_limited: bool,
    head: Option<(Head, Mono)>,
    /// When the last run was sent, if it was empty.
    empty_at: Option<Mono>,
}

impl Reports {
    pub fn new(head_every: Span, empty_every: Span, is_limited: bool) -> Reports {
        Reports { head_every, empty_every, is_limited, head: None, empty_at: None }
    }

    /// Whether to send this head now.
    pub fn sends_head(&mut self, now: Mono, head: Head) -> bool {
        let is_due = self.head.is_none_or(|(last, at)| {
            let has_changed = (last.head, last.settled) != (head.head, head.settled);
            now.since(at) >= self.head_every || has_changed && !self.is_limited
        });
        if is_due {
            self.head = Some((head, now));
        }
        is_due
    }

    /// How long a run must wait; `None` when it is sent now. An empty run only reports that there are no records. That can
    /// wait, so that one message covers more numbers.
    pub fn delay(&mut self, now: Mono, is_empty: bool) -> Option<Span> {
        let due = self.empty_at.map(|at| at.after(self.empty_every)).filter(|due| is_empty && now < *due);
        if due.is_none() {
            self.empty_at = is_empty.then_some(now);
        }
        due.map(|due| due.since(now))
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Seq;

    use super::*;

    #[test]
    fn a_limited_uplink_reports_heads_only_at_their_interval() {
        let check = |is_limited| {
            let mut reports = Reports::new(Span(10), Span(10), is_limited);
            [(0, 1), (1, 1), (2, 2), (12, 2)]
                .map(|(now, head)| reports.sends_head(Mono(now), Head { head: Seq(head), ..Head::default() }))
        };
        assert_eq!(check(false), [true, false, true, true]);
        assert_eq!(check(true), [true, false, false, true]);
    }

    #[test]
    fn only_an_empty_run_after_an_empty_one_waits() {
        let mut reports = Reports::new(Span(10), Span(10), false);
        let delays =
            [(0, true), (4, true), (5, false), (6, true)].map(|(now, is_empty)| reports.delay(Mono(now), is_empty));
        assert_eq!(delays, [None, Some(Span(6)), None, None]);
    }
}
