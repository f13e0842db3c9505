//! Whether the records that a node has of another site are current. Time is monotonic.

use millpond_core::time::{Mono, Span};

use super::pull::LOOK_EVERY;

const STALE_AFTER: Span = Span(3 * LOOK_EVERY.0);
/// A restart of the other node takes less.
const LOST_AFTER: Span = Span::from_secs(45);

#[derive(Clone, Copy, Debug)]
pub struct Contact {
    begun: Mono,
    heard_at: Option<Mono>,
    /// The site has a restored node, whose records this node cannot store at its format level.
    pub awaits_upgrade: bool,
}

impl Contact {
    /// This node begins to fetch.
    pub fn new(now: Mono) -> Contact {
        Contact { begun: now, heard_at: None, awaits_upgrade: false }
    }

    pub fn hear(&mut self, now: Mono) {
        self.heard_at = Some(now);
    }

    pub fn silence(&self, now: Mono) -> Span {
        now.since(self.heard_at.unwrap_or(self.begun))
    }

    /// Whether answers about the site need no warning.
    pub fn is_current(&self, now: Mono) -> bool {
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
}
