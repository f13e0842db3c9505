//! A sum that is rounded once.

use millpond_core::window::ExactSum;

/// The memory of an exact sum that two doubles cannot represent.
const WIDE_BYTES: usize = 600;

/// Unlike an [`ExactSum`], it accepts terms that have overflowed.
#[derive(Default)]
pub struct Total {
    finite: ExactSum,
    others: f64,
}

impl Total {
    pub fn add(&mut self, term: f64) {
        if term.is_finite() { self.finite.add(term) } else { self.others += term }
    }

    pub fn value(&self) -> f64 {
        self.finite.value() + self.others
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        if self.finite.plain().is_some() { 0 } else { WIDE_BYTES }
    }
}
