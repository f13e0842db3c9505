//! The actors between the listeners and the journal, which fail together. Their state is a function of the journal's
//! records, so when one of them fails, all are rebuilt from the last checkpoint and the records after it.

pub(crate) mod alert;
pub(crate) mod alerted;
pub(crate) mod dead_letters;
pub(crate) mod definition_version;
pub mod failover;
pub(crate) mod firing;
pub mod recalled;
pub(crate) mod recovery;
pub(crate) mod shard;
mod site_window;
pub(crate) mod window;

use self::{alert::AlertMsg, shard::ShardMsg, window::WindowMsg};
use crate::journal::Verdict;
use crate::supervision::Address;

/// The sender of work for the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    Shard(usize),
    Window(usize),
    Alerts,
    Checkpoint,
    /// All others. They get the result through the unit's own channel, if at all.
    Other,
}

impl Party {
    pub fn hears_verdicts(self) -> bool {
        matches!(self, Party::Shard(_) | Party::Window(_) | Party::Alerts)
    }
}

/// The actors of one generation of the data plane.
#[derive(Debug)]
pub struct Pipeline {
    /// Identifies the generation, so that messages from an earlier one can be recognized.
    pub generation: u64,
    pub shards: Vec<Address<ShardMsg>>,
    pub windows: Vec<Address<WindowMsg>>,
    pub window_names: Vec<String>,
    pub alerts: Address<AlertMsg>,
}

impl Pipeline {
    pub fn tell(&self, party: Party, verdict: Verdict) {
        // A party that has stopped is being replaced, so the error can be ignored.
        let _ = match party {
            Party::Shard(index) => self.shards[index].cast(ShardMsg::Verdict(verdict)).is_ok(),
            Party::Window(index) => self.windows[index].cast(WindowMsg::Verdict(verdict)).is_ok(),
            Party::Alerts => self.alerts.cast(AlertMsg::Verdict(verdict)).is_ok(),
            Party::Checkpoint | Party::Other => false,
        };
    }

    /// Starts a checkpoint. The barrier travels from the shards through the windows to the alerts.
    pub fn barrier(&self, checkpoint: u64) {
        for shard in &self.shards {
            let _ = shard.cast(ShardMsg::Barrier(checkpoint));
        }
    }

    /// The names of all parts of a checkpoint.
    pub fn part_names(&self) -> Vec<String> {
        let shards = (0..self.shards.len()).map(shard_part);
        let windows = self.window_names.iter().map(|name| window_part(name));
        shards.chain(windows).chain([ALERTS_PART.to_string()]).collect()
    }
}

pub const ALERTS_PART: &str = "alerts";

pub fn shard_part(index: usize) -> String {
    format!("shard/{index}")
}

pub fn window_part(name: &str) -> String {
    format!("window/{name}")
}

/// Holds messages back from senders that have passed a barrier until all senders have passed it (aligned checkpoints,
/// as in Flink).
#[derive(Debug)]
pub struct Alignment<M> {
    senders: usize,
    /// The barrier in progress, and which senders have passed it.
    waiting: Option<(u64, Vec<bool>)>,
    held: Vec<M>,
}

impl<M> Alignment<M> {
    pub fn new(senders: usize) -> Alignment<M> {
        Alignment { senders, waiting: None, held: Vec::new() }
    }

    /// Returns the message if it may be handled now, and otherwise holds it back.
    pub fn admit(&mut self, sender: usize, message: M) -> Option<M> {
        match &self.waiting {
            Some((_, passed)) if passed[sender] => {
                self.held.push(message);
                None
            }
            _ => Some(message),
        }
    }

    /// A sender has passed a barrier. If it was the last one, returns the messages that were held back. Handle them
    /// after saving the state.
    pub fn barrier(&mut self, sender: usize, id: u64) -> Option<Vec<M>> {
        let (current, passed) = self.waiting.get_or_insert_with(|| (id, vec![false; self.senders]));
        if *current != id {
            // The earlier checkpoint was abandoned, and this one replaces it.
            *current = id;
            passed.fill(false);
        }
        passed[sender] = true;
        if !passed.iter().all(|passed| *passed) {
            return None;
        }
        self.waiting = None;
        Some(std::mem::take(&mut self.held))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_behind_a_barrier_wait_for_the_other_senders() {
        let mut alignment = Alignment::new(2);
        assert_eq!(alignment.admit(0, "a"), Some("a"));
        assert_eq!(alignment.barrier(0, 7), None);
        assert_eq!(alignment.admit(0, "b"), None);
        assert_eq!(alignment.admit(1, "c"), Some("c"));
        assert_eq!(alignment.barrier(1, 7), Some(vec!["b"]));
        assert_eq!(alignment.admit(0, "d"), Some("d"));
    }

    #[test]
    fn a_newer_barrier_replaces_one_that_was_given_up() {
        let mut alignment: Alignment<()> = Alignment::new(2);
        assert_eq!(alignment.barrier(0, 1), None);
        assert_eq!(alignment.barrier(0, 2), None);
        assert_eq!(alignment.barrier(1, 2), Some(vec![]));
    }
}
