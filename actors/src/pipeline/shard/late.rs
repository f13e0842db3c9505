//! Marks the days for which machines send late events, in the commit of these events. So a stored shift that lacks an
//! acknowledged event is always known to be out of date.

use std::collections::BTreeSet;

use millpond_core::ids::device_hash;
use millpond_plant::ledger::{Change, Row, late_days};
use millpond_store::Put;

use super::{Arguments, gather::Piece};
use crate::site::rows::put_plant;

#[derive(Default)]
pub struct LateMarks {
    /// The greatest count so far. The ledger does not have those of units that wait for their commit.
    count: u64,
}

impl LateMarks {
    pub fn of(&mut self, pieces: &[Piece], args: &Arguments) -> Vec<Put> {
        let plant = args.settings.plant.now();
        if plant.spec.machines.is_empty() {
            return Vec::new();
        }
        let now = args.env.wall();
        let mut days = BTreeSet::new();
        for piece in pieces {
            late_days(&plant, &piece.batch, now, |machine, date| _ = days.insert((machine, date)));
        }
        let mut puts = Vec::new();
        for (machine, date) in days {
            let count_min = self.count.saturating_add(1).max(now.0.unsigned_abs());
            let node = device_hash(&args.settings.name);
            let mark = args.site.rows.ledger().mark(machine, Change::LateEvents, date, node, count_min);
            self.count = mark.count;
            puts.push(put_plant(&Row::Mark(mark)));
        }
        puts
    }
}
