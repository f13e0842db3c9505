//! Whether the records that a node has of another site are current. Time is monotonic.

use millpond_core::time::{Mono, Span};

use super::pull::LOOK_EVERY;

pub const UNHEARD: &str = "this node does not hear that site";
const STALE_AFTER: Span = Span(3 * LOOK_EVERY.0);
/// A restart of the other node takes less.
const LOST_AFTER: Span = Span::from_secs(45);

#[derive(Clone, Copy, Debug)]
pub struct Contact {
    begun: Mono,
    heard_at: Option<Mono>,
    /// When this node last had all that was offered.
    caught_up_at: Option<Mono>,
    pub corrections: Corrections,
    /// The site has a restored node, whose records this node cannot store at its format level.
    pub awaits_upgrade: bool,
}

/// What this node has of the other site's corrections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Corrections {
    Current,
    Behind,
    /// The site runs an earlier version.
    NotShared,
}

impl Contact {
    /// This node begins to fetch.
    pub fn new(now: Mono) -> Contact {
        Contact {
            begun: now,
            heard_at: None,
            caught_up_at: None,
            corrections: Corrections::Current,
            awaits_upgrade: false,
        }
    }

    pub fn hear(&mut self, now: Mono) {
        self.heard_at = Some(now);
    }

    pub fn catch_up(&mut self) {
        self.caught_up_at = self.heard_at;
    }

    /// Why answers about the site may lack records.
    pub fn lack(&self, now: Mono) -> Option<&'static str> {
        if self.awaits_upgrade {
            Some("those of a restored node wait for `millpond upgrade --confirm` at this site")
        } else if !self.is_current(now) {
            Some(UNHEARD)
        } else if self.caught_up_at.is_none_or(|at| now.since(at) >= STALE_AFTER) {
            Some("this node is still fetching them")
        } else {
            None
        }
    }

    pub fn silence(&self, now: Mono) -> Span {
        now.since(self.heard_at.unwrap_or(self.begun))
    }

    fn is_current(&self, now: Mono) -> bool {
        self.heard_at.is_some() && self.silence(now) < STALE_AFTER && !self.awaits_upgrade
    }

    /// Whether a person should look after it.
    pub fn is_lost(&self, now: Mono) -> bool {
        self.silence(now) >= LOST_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_current_only_soon_after_a_response() {
        let mut contact = Contact::new(Mono(0));
        assert!(!contact.is_current(Mono(0)));
        contact.hear(Mono(0));
        assert!(contact.is_current(Mono(0).after(LOOK_EVERY)));
        assert!(!contact.is_current(Mono(0).after(STALE_AFTER)));
    }

    #[test]
    fn a_site_that_has_never_responded_is_lost_after_a_while() {
        let contact = Contact::new(Mono(0));
        assert_eq!([STALE_AFTER, LOST_AFTER].map(|span| contact.is_lost(Mono(0).after(span))), [false, true]);
    }

    #[test]
    fn answers_warn_while_a_backlog_arrives() {
        let mut contact = Contact::new(Mono(0));
        contact.hear(Mono(0));
        assert_eq!(contact.lack(Mono(0)), Some("this node is still fetching them"));
        contact.catch_up();
        assert_eq!(contact.lack(Mono(0)), None);
        let later = Mono(0).after(STALE_AFTER);
        assert_eq!(contact.lack(later), Some(UNHEARD));
        contact.hear(later);
        assert_eq!(contact.lack(later), Some("this node is still fetching them"));
    }
}
