//! The home node of each device: the node to which it publishes.
//!
//! When a device starts to publish to a node, that node writes a [`Home`] record with the number of moves of the device.
//! Each node applies the records of all journals, and the highest number wins, so all nodes with the same records know
//! the same homes. This module also knows which devices have clients that are subscribed here, and which devices are
//! not registered yet.
//!
//! Invariants
//! 1. The order in which records are applied does not matter.
//! 2. A device that another node has asked for may already publish there, although no record says so yet. This node
//!    then asks that node when the device returns ([`Devices::bound_for`]).
//!
//! There is no clock. The memory grows with the number of devices of the site.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{ids::Origin, limits::DEVICE_NAME_BYTES_MAX, record::Home, schema::Pattern};

use crate::documents::{Kind, Slot};

/// A name that a device of a command or of a desired state cannot have, because it could not subscribe to its topics.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid device name for commands and desired state")]
pub struct InvalidName(pub String);

/// # Errors
/// When the name is empty, too long, or contains control characters or characters with a meaning in topics.
pub fn check_name(device: &str) -> Result<(), InvalidName> {
    let is_bad = device.is_empty()
        || device.len() > DEVICE_NAME_BYTES_MAX
        || device.contains(|c: char| c.is_control() || matches!(c, '+' | '#' | '/'));
    if is_bad { Err(InvalidName(device.to_owned())) } else { Ok(()) }
}

/// A device type and the patterns of its devices' names.
pub type DeviceType = (String, Vec<Pattern>);

#[derive(Debug)]
pub struct Devices {
    me: Origin,
    /// The number of moves of each device, and its home.
    homes: BTreeMap<String, (u64, Origin)>,
    /// The same for the last other home of the devices that have moved.
    former: BTreeMap<String, (u64, Origin)>,
    /// Devices of this node that another node has asked for.
    leaving: BTreeMap<String, Origin>,
    /// Devices whose home this node is only according to a journal that it has lost.
    inherited: BTreeSet<String>,
    /// The number of clients that are subscribed to this node as each device.
    subscribers: BTreeMap<String, u32>,
    /// Devices to be entered into the registry, by its documents: one large change costs far less than many small ones.
    newcomers: BTreeSet<(Slot, String)>,
    types: Vec<DeviceType>,
}

impl Devices {
    pub fn new(me: Origin, types: Vec<DeviceType>) -> Devices {
        Devices {
            me,
            homes: BTreeMap::new(),
            former: BTreeMap::new(),
            leaving: BTreeMap::new(),
            inherited: BTreeSet::new(),
            subscribers: BTreeMap::new(),
            newcomers: BTreeSet::new(),
            types,
        }
    }

    /// Applies a record that `origin` wrote. Returns whether the device has moved to `origin`.
    pub fn learn(&mut self, origin: Origin, home: &Home) -> bool {
        let rank = (home.moves, origin);
        let known = self.homes.get(&home.device).copied();
        if let Some(earlier) = known.filter(|(_, at)| *at != origin).map(|known| known.min(rank)) {
            let former = self.former.entry(home.device.clone()).or_insert(earlier);
            *former = earlier.max(*former);
        }
        if known >= Some(rank) {
            return false;
        }
        self.leaving.remove(&home.device);
        self.inherited.remove(&home.device);
        self.homes.insert(home.device.clone(), rank);
        true
    }

    /// `is_inherited`: the record that makes this node the device's home is not in its present journal.
    pub fn set_inherited(&mut self, device: &str, is_inherited: bool) {
        let _ = if is_inherited { self.inherited.insert(device.to_owned()) } else { self.inherited.remove(device) };
    }

    pub fn is_inherited(&self, device: &str) -> bool {
        self.inherited.contains(device)
    }

    pub fn is_subscribed(&self, device: &str) -> bool {
        self.subscribers.contains_key(device)
    }

    pub fn home(&self, device: &str) -> Option<Origin> {
        self.homes.get(device).map(|(_, origin)| *origin)
    }

    /// All devices that have published, each with its home.
    pub fn homes(&self) -> impl Iterator<Item = (&str, Origin)> {
        self.homes.iter().map(|(device, (_, home))| (device.as_str(), *home))
    }

    /// The number of devices whose home this node is.
    pub fn count_at(&self, origin: Origin) -> usize {
        self.homes.values().filter(|(_, home)| *home == origin).count()
    }

    /// The device moves to `to`, which has asked this node what it knows of the device.
    pub fn leave(&mut self, device: &str, to: Origin) {
        if self.home(device) == Some(self.me) {
            self.leaving.insert(device.to_owned(), to);
        }
    }

    /// The node that may have events of the device that are not known here: the one it is moving to, otherwise its home.
    pub fn bound_for(&self, device: &str) -> Option<Origin> {
        self.leaving.get(device).copied().or_else(|| self.home(device))
    }

    /// The home before the present one.
    pub fn former_home(&self, device: &str) -> Option<Origin> {
        self.former.get(device).map(|(_, origin)| *origin)
    }

    /// Whether the device has arrived at two nodes at once, so that its home may not know the events of the other.
    pub fn is_contested(&self, device: &str) -> bool {
        self.homes.get(device).zip(self.former.get(device)).is_some_and(|(home, former)| home.0 == former.0)
    }

    /// The home to record when the device publishes to this node. The number of moves increases only if its home was
    /// another node.
    pub fn arrive(&self, device: &str) -> Home {
        let moves = match self.homes.get(device) {
            Some((moves, at)) if *at == self.me => *moves,
            Some((moves, _)) => moves.saturating_add(1),
            None => 1,
        };
        Home { device: device.to_owned(), moves }
    }

    /// A client has subscribed as the device, or has unsubscribed. Returns whether any client is subscribed.
    pub fn subscribed(&mut self, device: &str, on: bool) -> bool {
        let count = self.subscribers.entry(device.to_owned()).or_default();
        *count = if on { *count + 1 } else { count.saturating_sub(1) };
        let any = *count > 0;
        if !any {
            self.subscribers.remove(device);
        }
        any
    }

    /// Whether the device publishes or subscribes to this node.
    pub fn is_here(&self, device: &str) -> bool {
        self.home(device) == Some(self.me) || self.subscribers.contains_key(device)
    }

    /// The other node where the device is, unless it is subscribed to this one.
    pub fn elsewhere(&self, device: &str) -> Option<Origin> {
        if self.subscribers.contains_key(device) {
            return None;
        }
        self.home(device).filter(|home| *home != self.me)
    }

    /// Whether this node is the first home of the device, and still its home.
    pub fn is_first_here(&self, device: &str) -> bool {
        self.homes.get(device) == Some(&(1, self.me))
    }

    /// The device is to be entered into the registry.
    pub fn expect(&mut self, device: &str) {
        self.newcomers.insert((Slot::of(Kind::Registry, device), device.to_owned()));
    }

    pub fn expect_no_more(&mut self, device: &str) {
        self.newcomers.remove(&(Slot::of(Kind::Registry, device), device.to_owned()));
    }

    /// The next device to be entered into the registry.
    pub fn next_newcomer(&mut self) -> Option<String> {
        self.newcomers.pop_first().map(|(_, device)| device)
    }

    /// The first device type with a pattern for this name.
    pub fn type_of(&self, device: &str) -> Option<&str> {
        let matches = |(_, patterns): &&DeviceType| patterns.iter().any(|pattern| pattern.matches(device));
        self.types.iter().find(matches).map(|(name, _)| name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u8) -> Origin {
        Origin([number; 16])
    }

    fn devices(me: u8) -> Devices {
        Devices::new(node(me), Vec::new())
    }

    #[test]
    fn the_last_move_wins_in_whatever_order_it_is_learned() {
        let (mut a, mut b) = (devices(1), devices(2));
        let first = a.arrive("d");
        assert!(a.learn(node(1), &first) && b.learn(node(1), &first));
        assert_eq!(a.arrive("d").moves, 1, "a device that stays has not moved");
        let second = b.arrive("d");
        assert_eq!(second.moves, 2);
        assert!(a.learn(node(2), &second));
        let mut c = devices(3);
        assert!(c.learn(node(2), &second) && !c.learn(node(1), &first));
        assert_eq!((a.home("d"), c.home("d")), (Some(node(2)), Some(node(2))));
        assert_eq!((c.count_at(node(1)), c.count_at(node(2))), (0, 1));
    }

    #[test]
    fn of_two_nodes_to_which_a_device_moved_concurrently_all_choose_the_same() {
        let home = Home { device: "d".to_owned(), moves: 4 };
        let (mut a, mut b) = (devices(1), devices(2));
        a.learn(node(1), &home);
        a.learn(node(2), &home);
        b.learn(node(2), &home);
        b.learn(node(1), &home);
        assert_eq!((a.home("d"), b.home("d")), (Some(node(2)), Some(node(2))));
    }

    #[test]
    fn a_node_that_asked_for_a_device_has_it_before_a_record_says_so() {
        let mut a = devices(1);
        a.leave("d", node(2));
        assert_eq!(a.bound_for("d"), None, "its home was not here");
        a.learn(node(1), &a.arrive("d"));
        a.leave("d", node(2));
        assert_eq!((a.home("d"), a.bound_for("d")), (Some(node(1)), Some(node(2))));
        a.learn(node(1), &a.arrive("d"));
        assert_eq!(a.bound_for("d"), Some(node(2)), "late events at the old home are not a move");
        a.learn(node(2), &Home { device: "d".to_owned(), moves: 2 });
        a.learn(node(3), &Home { device: "d".to_owned(), moves: 3 });
        assert_eq!(a.bound_for("d"), Some(node(3)));
    }

    #[test]
    fn a_device_is_where_it_subscribes_even_if_it_publishes_elsewhere() {
        let mut a = devices(1);
        a.learn(node(2), &Home { device: "d".to_owned(), moves: 1 });
        assert_eq!((a.is_here("d"), a.elsewhere("d")), (false, Some(node(2))));
        assert!(a.subscribed("d", true) && a.subscribed("d", true) && a.subscribed("d", false));
        assert_eq!((a.is_here("d"), a.elsewhere("d")), (true, None));
        assert!(!a.subscribed("d", false) && !a.subscribed("d", false));
        assert_eq!((a.is_here("d"), a.elsewhere("d")), (false, Some(node(2))));
    }

    #[test]
    fn a_device_that_has_arrived_at_two_nodes_at_once_is_contested_until_it_moves() {
        for (first, second) in [(2, 3), (3, 2)] {
            let mut a = devices(1);
            let mut is_contested_after = |at, moves| {
                a.learn(node(at), &Home { device: "d".to_owned(), moves });
                a.is_contested("d")
            };
            let found = [(1, 1), (first, 2), (second, 2), (1, 3)].map(|(at, moves)| is_contested_after(at, moves));
            assert_eq!(found, [false, false, true, false]);
        }
    }

    #[test]
    fn the_first_type_whose_pattern_matches_is_that_of_a_new_device() {
        let types = [("press", "press-*"), ("any", "*")];
        let types = types.map(|(name, pattern)| (name.to_owned(), vec![Pattern::new(pattern)]));
        let devices = Devices::new(node(1), types.to_vec());
        assert_eq!((devices.type_of("press-1"), devices.type_of("oven-1")), (Some("press"), Some("any")));
        assert_eq!(super::tests::devices(1).type_of("press-1"), None);
    }
}
