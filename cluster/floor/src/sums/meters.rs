//! Adds up the energy of a report. A machine counts for all its places that have no main meter, whichever leads them.

use std::collections::BTreeMap;

use millpond_api::plant::By;
use millpond_plant::{
    energy::{Energy, EnergyFigures},
    worked::{Standing, Worked},
};
use millpond_query::ApiError;

use super::{Key, ROW_BYTES, Sums, TOP, Table, Tally};

/// The memory for the energy of a row, in the report and in its response.
const ENERGY_BYTES: usize = 512;

/// The energy of one row in one period.
#[derive(Default)]
pub(super) struct Used {
    within: Energy,
    outside: Energy,
    meters: usize,
    without_meter: usize,
}

impl Used {
    fn add(&mut self, more: &Used) {
        self.within.add(&more.within);
        self.outside.add(&more.outside);
    }

    pub(super) fn figures(&self, pieces: Option<f64>) -> EnergyFigures {
        let without_meter = Some(self.without_meter).filter(|machines| *machines > 0 && self.meters > 0);
        EnergyFigures { without_meter, ..EnergyFigures::of(&self.within, &self.outside, pieces) }
    }
}

impl Table {
    /// `None` for a machine without a meter. Returns the memory that it takes besides.
    fn add_energy(&mut self, rows: &[usize], more: Option<&Used>) -> usize {
        let known = self.energy.len();
        let cells = self.cells.len();
        for row in rows {
            let used = self.energy.entry(*row).or_default();
            let Some(more) = more else {
                used.without_meter += 1;
                continue;
            };
            used.add(more);
            used.meters += 1;
            self.cells.entry(*row).or_default();
        }
        (self.energy.len() - known) * ENERGY_BYTES + (self.cells.len() - cells) * ROW_BYTES
    }
}

impl Sums<'_> {
    /// Whether the time outside the shifts belongs to a period.
    fn has_whole_days(&self) -> bool {
        matches!(self.asked.by, By::Day | By::Week | By::Month)
    }

    pub(super) fn add_energy(
        &mut self,
        tally: &mut Tally<'_>,
        key: (Key, usize),
        worked: &Worked,
        energy: &Energy,
        is_stored: bool,
    ) -> Result<(), ApiError> {
        let is_final = is_stored || energy.kwh.is_none();
        self.whole.is_stored &= is_final;
        if worked.label.is_some() || self.has_whole_days() {
            let table = self.periods.entry(key.0.clone()).or_default();
            table.start = table.start.min(worked.start);
            table.end = table.end.max(worked.end);
            table.is_stored &= is_final;
        }
        if !tally.energy.contains_key(&key) {
            self.asked.meter.add(2 * size_of::<Used>())?;
        }
        let used = tally.energy.entry(key).or_default();
        if worked.label.is_some() { &mut used.within } else { &mut used.outside }.add(energy);
        Ok(())
    }

    /// A machine has no more shifts. `own` is its row.
    pub(super) fn end_energy(&mut self, tally: &mut Tally<'_>, own: Option<usize>) -> Result<(), ApiError> {
        let rows = Vec::from_iter(tally.standings.iter().map(|standing| self.energy_rows(tally, standing, own)));
        let mut periods = std::mem::take(&mut tally.energy);
        let has_meter = !periods.is_empty();
        // Shifts from before it got its meter lack their energy.
        for ((_, key, standing), totals) in tally.totals.iter().filter(|((is_outside, ..), _)| !is_outside) {
            periods.entry((key.clone(), *standing)).or_default().within.length_s = totals.length_s();
        }
        let mut whole = BTreeMap::<usize, Used>::new();
        for ((key, standing), used) in &periods {
            whole.entry(*standing).or_default().add(used);
            // Otherwise the key is that of a day, which is no period here.
            let is_period = self.has_whole_days() || used.outside.length_s == 0.0;
            if let Some(table) = self.periods.get_mut(key).filter(|_| is_period) {
                self.asked.meter.add(table.add_energy(&rows[*standing], has_meter.then_some(used)))?;
            }
        }
        for (standing, used) in &whole {
            self.asked.meter.add(self.whole.add_energy(&rows[*standing], has_meter.then_some(used)))?;
        }
        Ok(())
    }

    fn energy_rows(&mut self, tally: &Tally<'_>, standing: &Standing, own: Option<usize>) -> Vec<usize> {
        if own == Some(TOP) {
            return vec![TOP];
        }
        let depth = self.depth_of(standing);
        let counts = standing.energy_counts(tally.name, depth);
        let mut rows = Vec::from_iter(own.into_iter().chain(counts.then_some(TOP)));
        let line = standing.0.first().filter(|place| place.is_line && place.name != self.rows[TOP].name);
        let line = line.filter(|_| tally.site.is_none() && standing.energy_counts(tally.name, depth.min(1)));
        if let Some(site) = tally.site.filter(|_| counts) {
            rows.push(self.group(site, site));
        } else if let Some(line) = line {
            rows.push(self.group(&line.name, line.label.as_ref().unwrap_or(&line.name)));
        }
        rows
    }
}
