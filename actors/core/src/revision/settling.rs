//! When something that keeps changing is revised.

use crate::time::{Mono, Span};

/// Waits for the end of an import or a buffer, so that it causes one revision. Shifts, panes and episodes all wait so.
#[derive(Clone, Copy, Debug, Default)]
pub struct Settling {
    /// The first and the last change since the last revision.
    changes: Option<(Mono, Mono)>,
}

impl Settling {
    pub fn changed(&mut self, now: Mono) {
        self.changes = Some((self.changes.map_or(now, |(first, _)| first), now));
    }

    /// Whether nothing has changed for `quiet`, or changes have gone on for `patience`. Then it begins anew.
    pub fn has_settled(&mut self, now: Mono, quiet: Span, patience: Span) -> bool {
        self.changes.take_if(|(first, last)| now.since(*last) >= quiet || now.since(*first) >= patience);
        self.changes.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_without_end_are_revised_at_intervals() {
        let mut settling = Settling::default();
        let mut revised = Vec::new();
        for second in 0..70 {
            let now = Mono(0).after(Span::from_secs(second));
            settling.changed(now);
            if settling.has_settled(now, Span::from_secs(4), Span::from_secs(30)) {
                revised.push(second);
            }
        }
        assert_eq!(revised, [30, 61]);
    }
}
