//! Decides when something that is wrong in the site shows in a node's health, and when it raises an alert.
//!
//! Every node shows what it sees. One node raises the alert: the one that has the trouble, or for a node that is down
//! the first of its holders. So the site raises each alert once, except that both sides of a partition do.
//!
//! Time is monotonic.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Origin, Seq},
    time::{Mono, Span},
};

/// Records need copies only when they are this old. Newer ones are on their way.
const COPIED_WITHIN: Span = Span::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "snake_case")]
pub enum Kind {
    /// Acknowledgements wait for more peers than are connected.
    TooFewPeers,
    /// Enough are connected, but they store nothing.
    StalledPeers,
    /// The node acknowledges without some copies, until its peers store them again.
    Alone,
    NodeDown,
    /// A node that is up has no link to this one.
    NoLink,
    /// One of the redundant networks brings nothing from a peer.
    NetworkDown,
    TooFewCopies,
    /// Old events have too few copies, and will not get more.
    AtCapacity,
    /// Events do not become final.
    HeldBack,
    Certificate,
    Damage,
    /// Two running nodes have one identity.
    Cloned,
}

impl Kind {
    pub const ALL: &[Kind] = <Kind as strum::VariantArray>::VARIANTS;

    pub fn name(self) -> &'static str {
        self.into()
    }

    /// The rule of its alert, and how long it must last for one. A restart of a node raises none.
    pub fn alert(self) -> Option<(&'static str, Span)> {
        match self {
            Kind::NodeDown => Some(("millpond-node-down", Span::from_secs(30))),
            Kind::TooFewCopies => Some(("millpond-too-few-copies", Span::from_secs(60))),
            Kind::Alone => Some(("millpond-acknowledging-alone", Span::from_secs(30))),
            Kind::NetworkDown => Some(("millpond-network-down", Span::from_secs(30))),
            Kind::AtCapacity => Some(("millpond-replica-at-capacity", Span::from_secs(60))),
            Kind::Cloned => Some(("millpond-node-cloned", Span::ZERO)),
            Kind::Certificate => Some(("millpond-certificate", Span::ZERO)),
            Kind::Damage => Some(("millpond-data-damaged", Span::from_secs(30))),
            Kind::TooFewPeers | Kind::StalledPeers | Kind::NoLink | Kind::HeldBack => None,
        }
    }

    /// Whether the node acknowledges nothing.
    pub fn stops_acknowledgements(self) -> bool {
        matches!(self, Kind::TooFewPeers | Kind::StalledPeers)
    }

    fn shown_after(self) -> Span {
        match self {
            Kind::TooFewCopies | Kind::AtCapacity => Span::from_secs(2),
            Kind::StalledPeers | Kind::NoLink | Kind::NetworkDown => Span::from_secs(5),
            Kind::TooFewPeers
            | Kind::Alone
            | Kind::NodeDown
            | Kind::HeldBack
            | Kind::Certificate
            | Kind::Damage
            | Kind::Cloned => Span::ZERO,
        }
    }
}

/// Something that is wrong now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: Kind,
    /// The node that it is about, and its name.
    pub origin: Origin,
    pub name: String,
    /// For operators. `None` when it is too early to tell: then an alert from before the start does not end yet.
    pub text: Option<String>,
    /// This node raises the alert.
    pub is_mine: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trouble {
    pub kind: Kind,
    pub name: String,
    pub text: String,
    pub level: Level,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// It is not reported yet.
    Pending,
    Health,
    Alert,
}

#[derive(Debug)]
pub struct Troubles {
    /// Since when each has been found, and since when it has been for this node to raise.
    since: BTreeMap<(Kind, Origin), (Mono, Option<Mono>)>,
    /// The last event that must have its copies, and the one that follows it with its time.
    copied: Seq,
    copied_next: (Mono, Seq),
    /// An event that is not final, and since when it has been known.
    held_back: Option<(Mono, Seq)>,
}

impl Troubles {
    /// `last` is the last record of events in the node's journal.
    pub fn new(now: Mono, last: Seq) -> Troubles {
        Troubles { since: BTreeMap::new(), copied: last, copied_next: (now, last), held_back: None }
    }

    /// The record up to which this node's events should have all their copies by now.
    pub fn due_for_copies(&mut self, now: Mono, last: Seq) -> Seq {
        if now.since(self.copied_next.0) >= COPIED_WITHIN {
            (self.copied, self.copied_next) = (self.copied_next.1, (now, last));
        }
        self.copied
    }

    /// How long events have been waiting to become final, which they are up to `settled`.
    pub fn held_back(&mut self, now: Mono, last: Seq, settled: Seq) -> Span {
        let waiting = self.held_back.filter(|(_, event)| *event > settled);
        self.held_back = waiting.or((last > settled).then_some((now, last)));
        self.held_back.map_or(Span::ZERO, |(since, _)| now.since(since))
    }

    /// `findings` are all that is wrong now.
    pub fn review(&mut self, now: Mono, findings: Vec<Finding>) -> Vec<Trouble> {
        let before = std::mem::take(&mut self.since);
        let trouble = |Finding { kind, origin, name, text, is_mine }| {
            let Some(text) = text else { return Trouble { kind, name, text: String::new(), level: Level::Pending } };
            let (found, mine) = before.get(&(kind, origin)).copied().unwrap_or((now, None));
            let mine = is_mine.then(|| mine.unwrap_or(now));
            self.since.insert((kind, origin), (found, mine));
            let level = match kind.alert().zip(mine) {
                Some(((_, after), mine)) if now.since(mine) >= after => Level::Alert,
                _ if now.since(found) >= kind.shown_after() => Level::Health,
                _ => Level::Pending,
            };
            Trouble { kind, name, text, level }
        };
        findings.into_iter().map(trouble).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    fn level(troubles: &mut Troubles, second: i64, kind: Kind, is_mine: bool) -> Level {
        let finding =
            Finding { kind, origin: Origin([1; 16]), name: "south".into(), text: Some("…".into()), is_mine };
        troubles.review(at(second), vec![finding])[0].level
    }

    #[test]
    fn a_trouble_shows_in_health_first_and_starts_over_when_it_has_ended() {
        let mut troubles = Troubles::new(at(0), Seq(0));
        let levels = [0, 2, 59, 60].map(|second| level(&mut troubles, second, Kind::TooFewCopies, true));
        assert_eq!(levels, [Level::Pending, Level::Health, Level::Health, Level::Alert]);
        troubles.review(at(61), Vec::new());
        assert_eq!(level(&mut troubles, 62, Kind::TooFewCopies, true), Level::Pending);
    }

    #[test]
    fn a_node_raises_no_second_alert_while_the_one_that_raised_it_restarts() {
        let mut troubles = Troubles::new(at(0), Seq(0));
        let times = [(0, false), (100, false), (101, true), (110, false), (200, true), (229, true)];
        assert_eq!(times.map(|(second, mine)| level(&mut troubles, second, Kind::NodeDown, mine)), [Level::Health; 6]);
        assert_eq!(level(&mut troubles, 230, Kind::NodeDown, true), Level::Alert);
    }

    #[test]
    fn new_events_have_time_to_be_copied_and_to_become_final() {
        let mut troubles = Troubles::new(at(0), Seq(7));
        let due = [(1, 10), (5, 50), (9, 90), (10, 100)]
            .map(|(second, last)| troubles.due_for_copies(at(second), Seq(last)).0);
        assert_eq!(due, [7, 7, 7, 50]);
        let states = [(1, 10, 10), (2, 20, 10), (9, 90, 19), (10, 100, 20), (12, 100, 100)];
        let waits = states.map(|(second, last, settled)| troubles.held_back(at(second), Seq(last), Seq(settled)));
        assert_eq!(waits, [0, 0, 7, 0, 0].map(Span::from_secs));
    }
}
