//! Computes panes from stored events, with fresh copies of the live evaluators.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use super::{Assignments, Change, Pane, Panes, WindowEffect, WindowSpec, Windowing, of_site};
use crate::{
    batch::{Batch, DeviceRefs},
    plant::Plant,
    problem::SpecProblem,
    time::Timestamp,
};

/// No watermark is ahead of the clock. So with this one no event is late, in whichever order they come.
const CLOCK: Timestamp = Timestamp::MIN;

/// One window over some events.
#[derive(Debug)]
pub struct Rerun {
    spec: Arc<WindowSpec>,
    /// By the time from which the devices had these keys. The first one also has all earlier events.
    eras: Vec<(Timestamp, Windowing)>,
    plant: Arc<Plant>,
    devices: DeviceRefs,
    /// What the slicers have sent so far.
    changes: Vec<Change>,
}

impl Rerun {
    /// `assigned` has the changes of the devices' keys, by time. `names` are the devices that they may be about.
    ///
    /// # Errors
    /// All problems of the definition.
    pub fn new(
        spec: &Arc<WindowSpec>,
        plant: &Arc<Plant>,
        assigned: &BTreeMap<Timestamp, Assignments>,
        names: &[String],
    ) -> Result<Rerun, Vec<SpecProblem>> {
        let devices = DeviceRefs::new(plant.clone());
        let mut eras = Vec::new();
        let mut so_far = Assignments::new();
        for (since, changes) in assigned {
            so_far.extend(changes.clone());
            let roster = spec.roster.as_ref().map(|roster| Arc::new(roster.with_assignments(&so_far, names)));
            let of_era = Arc::new(WindowSpec { roster, ..(**spec).clone() });
            eras.push((*since, Windowing::new(of_era, devices.types())?));
        }
        if eras.is_empty() {
            eras.push((Timestamp::MIN, Windowing::new(spec.clone(), devices.types())?));
        }
        Ok(Rerun { spec: spec.clone(), eras, plant: plant.clone(), devices, changes: Vec::new() })
    }

    pub fn events(&mut self, batch: &Batch) {
        if self.eras.len() == 1 {
            return self.apply(0, batch);
        }
        let mut by_era = BTreeMap::new();
        for run in batch.runs() {
            for row in run.rows() {
                let era = self.eras.partition_point(|(since, _)| *since <= batch.times[row]).saturating_sub(1);
                let part = by_era.entry(era).or_insert_with(|| Batch::empty(batch.shape.clone()));
                part.push_row_of(batch, batch.device(run), row);
            }
        }
        for (era, part) in by_era {
            self.apply(era, &part);
        }
    }

    /// The number of aggregates in memory: one for each key, slice and metric.
    pub fn cells(&self) -> usize {
        self.eras.iter().map(|(_, windowing)| windowing.slicer.cells()).sum::<usize>() + self.changes.len()
    }

    /// All panes that have some of the events, closed.
    pub fn finish(self) -> Vec<Pane> {
        let shares = of_site(&self.spec);
        let mut changes = self.changes;
        for (_, mut windowing) in self.eras {
            windowing.slicer.flush(&mut changes);
        }
        let mut panes = Panes::new(self.spec.clone(), 1).with_shares(shares);
        let mut effects = Vec::new();
        panes.apply(0, changes, &mut effects);
        let mut all = panes.open();
        // A key with too many slices has fired its oldest panes.
        for effect in effects {
            match effect {
                WindowEffect::Fire(pane) => all.push(pane),
                WindowEffect::Complete { windows, .. } => all.extend(windows.panes(&self.spec, shares)),
                WindowEffect::Late(_) | WindowEffect::Watermark { .. } => {}
            }
        }
        all.into_iter().map(|pane| Pane { open: false, revision: 0, ..pane }).collect()
    }

    fn apply(&mut self, era: usize, batch: &Batch) {
        self.eras[era].1.apply(&self.plant, batch, &self.devices.of(batch), CLOCK, &mut self.changes);
    }
}
