//! The state machine of all rollouts: of definitions, of firmware, and of the program.
//!
//! ```text
//!            its members have passed            the last wave has passed
//! wave ─────────────────────────────► next wave ────────────────────────► done
//!   ├─ too many have failed ─► rolled back
//!   └─ a further one has failed ─► paused ─ an operator resumes it ─► wave
//! ```
//!
//! A canary is a first wave that must pass whole. Each kind of rollout chooses its members, and tells how they fare.

/// How a member of the open wave fares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fare {
    /// It has not reported on the rollout, perhaps because it is switched off.
    Waiting,
    /// It has the new version, and is being watched.
    OnTrial,
    Healthy,
    Failed,
}

/// What failed members do to a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnFailure {
    Continue,
    /// When more than this share of the wave has failed. `planned` is the size of the wave in all sites.
    RollBack {
        above_percent: u8,
        planned: usize,
    },
    /// When a member has failed that no operator has excused.
    Pause {
        is_due: bool,
    },
}

/// The open wave, with the members of all waves before it.
#[derive(Clone, Debug)]
pub struct Wave {
    pub members: Vec<Fare>,
    pub on_failure: OnFailure,
    pub is_canary: bool,
    /// It cannot pass without a report, even if it has no member.
    pub needs_report: bool,
    /// It has had its time, so it may leave members behind.
    pub is_overdue: bool,
    /// This node opens the waves. Every node may roll back.
    pub is_steered: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Move {
    Wait,
    /// The next wave opens, or the rollout is done.
    Advance,
    Pause,
    RollBack {
        failed: usize,
        of: usize,
    },
}

impl Wave {
    pub fn next_move(&self) -> Move {
        let failed = self.count(Fare::Failed);
        let is_over = self.is_steered && self.is_over();
        match self.on_failure {
            OnFailure::Pause { is_due: true } if self.is_steered => return Move::Pause,
            OnFailure::RollBack { above_percent, planned } => {
                // A site knows only its own failures, so it never rolls back earlier than the node that steers would.
                let of = if is_over { self.count(Fare::Healthy) + failed } else { planned.max(self.members.len()) };
                if failed * 100 > of.saturating_mul(above_percent.into()) {
                    return Move::RollBack { failed, of };
                }
            }
            OnFailure::Pause { .. } | OnFailure::Continue => {}
        }
        if is_over { Move::Advance } else { Move::Wait }
    }

    /// Members that are switched off or cut off do not hold up the rest, as long as they are the smaller part.
    fn is_over(&self) -> bool {
        let healthy = self.count(Fare::Healthy);
        let reported = healthy + self.count(Fare::Failed);
        let may_leave_behind = self.is_overdue && !self.is_canary && self.count(Fare::OnTrial) == 0;
        let has_enough = reported == self.members.len() || may_leave_behind && 2 * healthy >= self.members.len();
        has_enough && (reported > 0 || !self.needs_report)
    }

    fn count(&self, wanted: Fare) -> usize {
        self.members.iter().filter(|fare| **fare == wanted).count()
    }
}

#[cfg(test)]
mod tests {
    use super::{Fare::*, *};

    fn wave(members: &[Fare]) -> Wave {
        Wave {
            members: members.to_vec(),
            on_failure: OnFailure::Continue,
            is_canary: false,
            needs_report: true,
            is_overdue: false,
            is_steered: true,
        }
    }

    #[test]
    fn a_wave_passes_when_all_have_reported_and_only_where_it_is_steered() {
        assert_eq!(wave(&[Healthy, Failed]).next_move(), Move::Advance);
        assert_eq!(wave(&[Healthy, Waiting]).next_move(), Move::Wait);
        assert_eq!(wave(&[]).next_move(), Move::Wait);
        assert_eq!(Wave { needs_report: false, ..wave(&[]) }.next_move(), Move::Advance);
        assert_eq!(Wave { is_steered: false, ..wave(&[Healthy]) }.next_move(), Move::Wait);
    }

    #[test]
    fn an_overdue_wave_leaves_the_smaller_part_behind_unless_it_is_the_canary() {
        let overdue = |members| Wave { is_overdue: true, ..wave(members) };
        assert_eq!(overdue(&[Healthy, Waiting]).next_move(), Move::Advance);
        assert_eq!(overdue(&[Healthy, Waiting, Waiting]).next_move(), Move::Wait);
        assert_eq!(overdue(&[Healthy, OnTrial]).next_move(), Move::Wait);
        assert_eq!(Wave { is_canary: true, ..overdue(&[Healthy, Waiting]) }.next_move(), Move::Wait);
    }

    #[test]
    fn failures_roll_back_or_pause() {
        let on_failure = OnFailure::RollBack { above_percent: 10, planned: 20 };
        let at_site = |members| Wave { on_failure, is_steered: false, ..wave(members) };
        assert_eq!(at_site(&[Failed; 2]).next_move(), Move::Wait);
        assert_eq!(at_site(&[Failed; 3]).next_move(), Move::RollBack { failed: 3, of: 20 });
        assert_eq!(Wave { on_failure, ..wave(&[Healthy, Failed]) }.next_move(), Move::RollBack { failed: 1, of: 2 });
        let pausing = |is_due| Wave { on_failure: OnFailure::Pause { is_due }, ..wave(&[Healthy, Failed]) };
        assert_eq!([true, false].map(|is_due| pausing(is_due).next_move()), [Move::Pause, Move::Advance]);
    }
}
