//! One window's way from events to slices. Shards and runs use the same one.

use std::sync::Arc;

use super::{Change, Slicer, WindowSpec};
use crate::{
    batch::{Batch, DeviceRef, Run},
    expr::Expr,
    plant::Plant,
    problem::SpecProblem,
    quality::Qualities,
    time::Timestamp,
};

/// Selects the events that count in a window, and gives them to its slicer.
#[derive(Debug)]
pub struct Windowing {
    pub slicer: Slicer,
    spec: Arc<WindowSpec>,
    filter: Option<Expr>,
    qualities: Qualities,
    types: Arc<[String]>,
    mask: Vec<bool>,
}

impl Windowing {
    /// `types` are the names of the device types.
    ///
    /// # Errors
    /// All problems of the definition.
    pub fn new(spec: Arc<WindowSpec>, types: Arc<[String]>) -> Result<Windowing, Vec<SpecProblem>> {
        let problem = |error| vec![SpecProblem::new(format!("windows.{}.filter", spec.name), format!("{error}"))];
        let filter = spec.filter.as_deref().map(Expr::compile).transpose().map_err(problem)?;
        let qualities = Qualities::of(spec.quality.as_deref(), filter.as_ref());
        Ok(Windowing { slicer: Slicer::new(spec.clone(), &types)?, spec, filter, qualities, types, mask: Vec::new() })
    }

    /// Whether the window reads the kind of events that a device has.
    pub fn takes(&self, plant: &Plant, device: &str) -> bool {
        self.spec.takes(plant, device)
    }

    /// See [`Slicer::apply`].
    pub fn apply(
        &mut self,
        plant: &Plant,
        batch: &Batch,
        devices: &[DeviceRef],
        received: Timestamp,
        out: &mut Vec<Change>,
    ) {
        let takes = |run: &Run| self.takes(plant, batch.device(run));
        if !plant.streams.has_result_devices() && self.spec.streams.is_empty() || batch.runs().iter().all(takes) {
            return self.apply_all(batch, devices, received, out);
        }
        let mut part = Batch::empty(batch.shape.clone());
        let mut its_devices = Vec::new();
        for (run, device) in batch.runs().iter().zip(devices).filter(|(run, _)| takes(run)) {
            run.rows().for_each(|row| part.push_row_of(batch, batch.device(run), row));
            its_devices.resize(part.runs().len(), *device);
        }
        if part.rows() > 0 {
            self.apply_all(&part, &its_devices, received, out);
        }
    }

    fn apply_all(&mut self, batch: &Batch, devices: &[DeviceRef], received: Timestamp, out: &mut Vec<Change>) {
        self.mask.clear();
        let mut is_partial = self.qualities.mask(batch, &mut self.mask);
        if let Some(filter) = &self.filter {
            filter.mask(batch, devices, &self.types, &mut self.mask);
            is_partial = true;
        }
        self.slicer.set_clock(received, out);
        self.slicer.apply(batch, devices, is_partial.then_some(&self.mask[..]), received, out);
    }
}
