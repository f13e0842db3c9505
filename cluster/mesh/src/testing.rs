//! A simulated network for tests with several nodes. The tests decide what is sent, delayed and lost.

use std::collections::BTreeMap;

/// Events in the order of time, and the links between nodes. The unit of time is that of the test.
#[derive(Debug)]
pub struct Network<E> {
    pub now: u64,
    events: BTreeMap<(u64, u64), E>,
    counter: u64,
    /// The number of the link between two nodes while it is up.
    links: BTreeMap<(usize, usize), u64>,
}

impl<E> Default for Network<E> {
    fn default() -> Network<E> {
        Network { now: 0, events: BTreeMap::new(), counter: 0, links: BTreeMap::new() }
    }
}

impl<E> Network<E> {
    pub fn after(&mut self, delay: u64, event: E) {
        self.counter += 1;
        self.events.insert((self.now + delay, self.counter), event);
    }

    /// The next event. Time passes until it happens, but at most until `end`.
    pub fn next(&mut self, end: u64) -> Option<E> {
        match self.events.first_entry() {
            Some(next) if next.key().0 <= end => {
                self.now = next.key().0;
                Some(next.remove())
            }
            _ => {
                self.now = end;
                None
            }
        }
    }

    /// Connects two nodes. Returns the number of the new link, or `None` if they have one.
    pub fn connect(&mut self, a: usize, b: usize) -> Option<u64> {
        if a == b || self.link(a, b).is_some() {
            return None;
        }
        self.counter += 1;
        self.links.insert(pair(a, b), self.counter);
        Some(self.counter)
    }

    /// Returns whether there was a link. What is on its way is lost: compare the number of the link on arrival.
    pub fn disconnect(&mut self, a: usize, b: usize) -> bool {
        self.links.remove(&pair(a, b)).is_some()
    }

    pub fn link(&self, a: usize, b: usize) -> Option<u64> {
        self.links.get(&pair(a, b)).copied()
    }
}

/// Two nodes, in whatever order they are named.
pub fn pair(a: usize, b: usize) -> (usize, usize) {
    (a.min(b), a.max(b))
}
