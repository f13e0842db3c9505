//! The actions that a rehearsal has scheduled, in time order.

use std::collections::BTreeMap;

use crate::world::core::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Todo {
    /// The fault with this number happens.
    Inject(usize),
    /// The fault with this number ends.
    Undo(usize),
    /// A backup is made of the disk that this fault will destroy.
    BackUp(usize),
    /// A node is switched on.
    Start(usize),
    Sample,
    /// Devices stop measuring, and all faults end.
    Heal,
    /// Checks whether everything works again.
    Recover,
    /// Sites that are steered lose their clouds until after the leap.
    GoAway,
    /// The time leaps.
    Leap,
    /// Nodes begin a clean shutdown.
    Stop,
    /// Nodes that have not stopped are killed.
    GiveUp,
}

#[derive(Debug, Default)]
pub(super) struct Agenda {
    items: BTreeMap<(Instant, u64), Todo>,
    added: u64,
}

impl Agenda {
    pub fn add(&mut self, at: Instant, todo: Todo) {
        self.items.insert((at, self.added), todo);
        self.added += 1;
    }

    pub fn next(&self) -> Option<Instant> {
        self.items.first_key_value().map(|((at, _), _)| *at)
    }

    pub fn pop(&mut self) -> Option<Todo> {
        self.items.pop_first().map(|(_, todo)| todo)
    }
}
