//! The model of a plant: its places and machines, computed metrics, shifts, dashboards and reports.

pub mod calendar;
mod check;
pub mod clock;
pub mod computed;
pub mod day;
pub mod figures;
pub mod history;
pub mod ledger;
pub mod screen;
mod shifts;
mod spans;
mod spec;
pub mod states;
pub mod stops;
#[cfg(test)]
mod tests;
pub mod totals;
pub mod week;
pub mod worked;

use std::collections::BTreeMap;

pub use spec::*;

use self::{clock::Clock, computed::Formula};
use crate::{problem::did_you_mean, signal::Meaning};

/// Also ends a walk through places that are within each other.
const DEPTH_MAX: usize = 8;

/// A [`PlantSpec`] for looking things up. Entries with problems are ignored.
#[derive(Debug, Default)]
pub struct Plant {
    pub spec: PlantSpec,
    pub clock: Clock,
    pub time_zone: Option<String>,
    machines: BTreeMap<String, usize>,
    places: BTreeMap<String, usize>,
    /// Each after those that it reads.
    formulas: Vec<Formula>,
}

impl Plant {
    pub fn new(spec: PlantSpec, time_zone: Option<String>) -> Plant {
        Plant {
            clock: Clock::new(time_zone.as_deref()),
            machines: spec.machines.iter().map(|machine| machine.name.clone()).zip(0..).collect(),
            places: spec.places.iter().map(|place| place.name.clone()).zip(0..).collect(),
            formulas: computed::in_order(&spec.computed),
            time_zone,
            spec,
        }
    }

    pub fn machine(&self, device: &str) -> Option<&MachineSpec> {
        Some(&self.spec.machines[*self.machines.get(device)?])
    }

    pub fn meaning(&self, device: &str, metric: &str) -> Meaning {
        self.machine(device).map(|machine| machine.meaning_of(metric)).unwrap_or_default()
    }

    pub fn place(&self, name: &str) -> Option<&PlaceSpec> {
        Some(&self.spec.places[*self.places.get(name)?])
    }

    /// The places around a machine or a place, the nearest first.
    pub fn around<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a PlaceSpec> + use<'a> {
        let nearest = self.machine(name).map(|of| &of.place).or(self.place(name).map(|of| &of.place));
        let first = nearest.and_then(|name| self.place(name.as_ref()?));
        std::iter::successors(first, |place| self.place(place.place.as_ref()?)).take(DEPTH_MAX)
    }

    /// Whether a device or a place is one of `places`, or in one.
    pub fn is_in(&self, name: &str, places: &[String]) -> bool {
        places.iter().any(|place| place == name) || self.around(name).any(|place| places.contains(&place.name))
    }

    /// The same, but no places select all devices.
    pub fn selects(&self, device: &str, places: &[String]) -> bool {
        places.is_empty() || self.is_in(device, places)
    }

    pub fn machines_in<'a>(&'a self, places: &'a [String]) -> impl Iterator<Item = &'a MachineSpec> {
        self.spec.machines.iter().filter(|machine| self.is_in(&machine.name, places))
    }

    /// What people call a machine or a place.
    pub fn label<'a>(&'a self, name: &'a str) -> &'a str {
        let label = self.machine(name).map(|of| &of.label).or(self.place(name).map(|of| &of.label));
        label.and_then(Option::as_deref).unwrap_or(name)
    }

    /// The labels of a machine and of its places: `Filler, Line 1, Bottling`.
    pub fn address(&self, device: &str) -> String {
        let names = std::iter::once(device).chain(self.around(device).map(|place| &*place.name));
        Vec::from_iter(names.map(|name| self.label(name))).join(", ")
    }

    /// # Errors
    /// When no place or machine has this name.
    pub fn knows(&self, name: &str) -> Result<(), String> {
        if self.places.contains_key(name) || self.machines.contains_key(name) {
            return Ok(());
        }
        let meant = did_you_mean(name, self.places.keys().chain(self.machines.keys()).map(String::as_str));
        Err(format!(
            "the plant has no place or machine `{name}`{}",
            meant.map(|it| format!(": {it}")).unwrap_or_default()
        ))
    }

    /// What a login sees that is limited to `places`.
    pub fn part(&self, places: &[String]) -> PlantSpec {
        let has = |name: &String| self.is_in(name, places);
        let mut part = PlantSpec { reports: Vec::new(), computed: Vec::new(), ..self.spec.clone() };
        part.machines.retain(|machine| has(&machine.name));
        part.places.retain(|place| has(&place.name));
        let is_visible = |tile: &TileSpec| {
            tile.device.iter().chain(&tile.place).chain(tile.more.iter().map(|series| &series.device)).all(has)
        };
        part.dashboards.retain(|board| board.tiles.iter().all(is_visible));
        // What is meant for a place around the visible ones holds for these.
        let narrow = |of: &mut Vec<String>| {
            let within = Vec::from_iter(places.iter().filter(|place| self.is_in(place, of)).cloned());
            let is_for_all = of.is_empty();
            of.retain(|name| has(name) && !within.contains(name));
            of.extend(within);
            is_for_all || !of.is_empty()
        };
        part.shifts.retain_mut(|shift| narrow(&mut shift.places));
        part.holidays.retain_mut(|holiday| narrow(&mut holiday.places));
        part.reasons.retain_mut(|reason| narrow(&mut reason.places));
        part
    }
}
