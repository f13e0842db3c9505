//! Whether the records that a node has of another site are current. Time is monotonic.

use std::collections::BTreeMap;

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};
use millpond_mesh::replication::JournalId;

use super::invitation::Standing;

pub const UNHEARD: &str = "this node does not hear that site";
const STALE_AFTER: Span = Span::from_secs(15);
/// A restart of the other node takes less.
const LOST_AFTER: Span = Span::from_secs(45);

#[derive(Clone, Debug)]
pub struct Contact {
    begun: Mono,
    /// What each node of the site has last reported.
    nodes: BTreeMap<Origin, Heard>,
}

#[derive(Clone, Debug)]
struct Heard {
    at: Mono,
    standing: Standing,
}

impl Contact {
    /// This node begins to invite the site.
    pub fn new(now: Mono) -> Contact {
        Contact { begun: now, nodes: BTreeMap::new() }
    }

    /// The nodes that are still heard speak for those that have fallen silent.
    pub fn hear(&mut self, now: Mono, node: Origin, standing: Standing) {
        self.nodes.retain(|_, other| now.since(other.at) < STALE_AFTER);
        self.nodes.insert(node, Heard { at: now, standing });
    }

    /// Why answers about the site may lack records.
    pub fn lack(&self, now: Mono) -> Option<&'static str> {
        let is_behind = |heard: &Heard| {
            let age = heard.standing.caught_up_ms.map(|ms| now.since(heard.at) + Span::from_millis(ms.into()));
            age.is_none_or(|age| age >= STALE_AFTER)
        };
        if self.recent(now).next().is_none() {
            Some(UNHEARD)
        } else if self.recent(now).any(is_behind) {
            Some("this node is still fetching them")
        } else {
            None
        }
    }

    /// Whether the newest corrections of the site have yet to arrive.
    pub fn lacks_corrections(&self) -> bool {
        self.nodes.values().max_by_key(|heard| heard.at).is_some_and(|last| !last.standing.has_corrections)
    }

    /// The numbers that are not stored here yet.
    pub fn lag(&self) -> u64 {
        self.nodes.values().map(|heard| heard.standing.lag).fold(0, u64::saturating_add)
    }

    /// Whether a node of the site writes to a journal.
    pub fn is_live(&self, journal_id: JournalId) -> bool {
        self.nodes.values().any(|heard| heard.standing.live.contains(&journal_id))
    }

    /// Whether the site may still have the events of a journal up to a record.
    pub fn may_keep(&self, journal_id: JournalId, last: u64) -> bool {
        let firsts = self.nodes.values().flat_map(|heard| &heard.standing.kept_from);
        firsts.filter(|(of, _)| *of == journal_id).map(|(_, first)| *first).min().is_none_or(|first| first <= last)
    }

    pub fn silence(&self, now: Mono) -> Span {
        now.since(self.nodes.values().map(|heard| heard.at).max().unwrap_or(self.begun))
    }

    /// Whether a person should look after it.
    pub fn is_lost(&self, now: Mono) -> bool {
        self.silence(now) >= LOST_AFTER
    }

    fn recent(&self, now: Mono) -> impl Iterator<Item = &Heard> {
        self.nodes.values().filter(move |heard| now.since(heard.at) < STALE_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FETCHING: Option<&str> = Some("this node is still fetching them");
    const OVEN: Origin = Origin([1; 16]);
    const SHOP: Origin = Origin([2; 16]);

    fn caught_up(ms: Option<u32>) -> Standing {
        Standing { caught_up_ms: ms, has_corrections: true, ..Standing::default() }
    }

    #[test]
    fn records_are_current_only_soon_after_a_report() {
        let mut contact = Contact::new(Mono(0));
        assert_eq!(contact.lack(Mono(0)), Some(UNHEARD));
        contact.hear(Mono(0), OVEN, caught_up(Some(0)));
        assert_eq!(
            [Span::from_secs(5), STALE_AFTER].map(|span| contact.lack(Mono(0).after(span))),
            [None, Some(UNHEARD)]
        );
    }

    #[test]
    fn a_site_that_has_never_responded_is_lost_after_a_while() {
        let contact = Contact::new(Mono(0));
        assert_eq!([STALE_AFTER, LOST_AFTER].map(|span| contact.is_lost(Mono(0).after(span))), [false, true]);
    }

    #[test]
    fn answers_warn_while_the_backlog_of_any_node_arrives() {
        let lack = |of_shop| {
            let mut contact = Contact::new(Mono(0));
            contact.hear(Mono(0), OVEN, caught_up(Some(0)));
            contact.hear(Mono(0), SHOP, caught_up(of_shop));
            contact.lack(Mono(0))
        };
        assert_eq!([None, Some(20_000), Some(2000)].map(lack), [FETCHING, FETCHING, None]);
    }
}
