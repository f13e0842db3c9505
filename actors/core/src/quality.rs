//! Selects events by quality for windows and rules.

use crate::{batch::Batch, expr::Expr, value::Quality};

/// The selected qualities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Qualities([bool; 3]);

impl Qualities {
    /// The named qualities. By default bad events are excluded, unless the condition uses the quality itself.
    pub fn of(named: Option<&[Quality]>, condition: Option<&Expr>) -> Qualities {
        let condition_decides = condition.is_some_and(Expr::reads_quality);
        let is_in = |quality| match named {
            Some(named) => named.contains(&quality),
            None => condition_decides || quality != Quality::Bad,
        };
        Qualities([Quality::Good, Quality::Uncertain, Quality::Bad].map(is_in))
    }

    pub fn has(self, quality: Quality) -> bool {
        self.0[quality as usize]
    }

    /// Marks the selected rows in `mask`. Returns false and marks nothing when all are selected.
    pub fn mask(self, batch: &Batch, mask: &mut Vec<bool>) -> bool {
        let all_good = batch.marks.is_empty() && self.has(Quality::Good);
        let is_in = (0..batch.rows()).map(|row| self.has(batch.quality_of(row)));
        if all_good || is_in.clone().all(|is_in| is_in) {
            return false;
        }
        mask.extend(is_in);
        true
    }
}
