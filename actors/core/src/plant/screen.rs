//! What the tiles of one dashboard show, and so what the login of its screen may read.

use std::collections::{BTreeMap, BTreeSet};

use super::{MachineSpec, Plant, PlantSpec, TileKind, TileSpec};
use crate::time::Span;

/// The name of the dashboard of the whole site.
const SITE: &str = "site";
/// Stands for all metrics of a device.
const ALL: &str = "*";
/// How far tiles look back by default.
const OF_CHART: Span = Span::from_secs(3600);
const OF_TIMELINE: Span = Span::from_secs(8 * 3600);
const OF_BARS: Span = Span::from_secs(7 * 86_400);
/// A page moves its ranges only now and then.
const SLACK: Span = Span::from_secs(600);

/// An empty place is the site.
#[derive(Debug, Default)]
pub struct Screen {
    name: String,
    /// By device and metric: how far back. `None` for only the last value.
    series: BTreeMap<String, BTreeMap<String, Option<Span>>>,
    /// By place: how far back.
    figures: BTreeMap<String, Span>,
    /// The machines whose states it shows.
    states: BTreeSet<String>,
    tables: BTreeSet<String>,
    alerts: BTreeSet<String>,
}

impl Plant {
    /// That of a saved dashboard, or of the one that the site, a place or a machine has by default.
    pub fn screen(&self, name: &str) -> Screen {
        let mut screen = Screen { name: name.to_owned(), ..Screen::default() };
        if let Some(board) = self.spec.dashboards.iter().find(|board| board.name == name) {
            board.tiles.iter().for_each(|tile| screen.add_tile(self, tile));
        } else if self.knows(name).is_ok() {
            screen.add_default(self, name);
        } else if name == SITE {
            screen.add_default(self, "");
        }
        screen
    }

    fn machines_of<'a>(&'a self, place: &str) -> impl Iterator<Item = &'a MachineSpec> + use<'a> {
        let places = Vec::from_iter(Some(place.to_owned()).filter(|place| !place.is_empty()));
        self.spec.machines.iter().filter(move |machine| self.selects(&machine.name, &places))
    }
}

impl Screen {
    fn add_tile(&mut self, plant: &Plant, tile: &TileSpec) {
        let place = tile.place.as_deref().unwrap_or_default();
        match (tile.kind, tile.device.as_deref().zip(tile.metric.as_deref())) {
            (TileKind::Value, Some((device, metric))) => self.add_series(device, metric, None),
            (TileKind::Chart, own) => {
                for (device, metric) in own.into_iter().chain(tile.more.iter().map(|of| (&*of.device, &*of.metric))) {
                    self.add_series(device, metric, Some(tile.range.unwrap_or(OF_CHART)));
                }
            }
            (TileKind::Timeline, Some((device, metric))) => {
                self.add_series(device, metric, Some(tile.range.unwrap_or(OF_TIMELINE)));
                if plant.machine(device).and_then(MachineSpec::course_metric) == Some(metric) {
                    self.states.insert(device.to_owned());
                }
            }
            (TileKind::Timeline, None) => self.add_states(plant, place, tile.range.unwrap_or(OF_TIMELINE)),
            (TileKind::Value, None) => self.add_figures(place, Span::ZERO),
            (TileKind::Bars, _) => self.add_figures(place, tile.range.unwrap_or(OF_BARS)),
            (TileKind::Table, _) => {
                self.add_figures(place, Span::ZERO);
                self.tables.insert(place.to_owned());
            }
            (TileKind::Alerts, _) => _ = self.alerts.insert(place.to_owned()),
        }
    }

    /// As in `src/console/plant/boards.ts`.
    fn add_default(&mut self, plant: &Plant, place: &str) {
        self.add_figures(place, Span::from_secs(2 * 86_400));
        self.add_states(plant, place, OF_TIMELINE);
        self.alerts.insert(place.to_owned());
        for machine in plant.machines_of(place).filter(|_| !place.is_empty()) {
            let range = (machine.name == place).then_some(OF_CHART);
            machine.metrics.keys().for_each(|metric| self.add_series(&machine.name, metric, range));
            if range.is_some() && machine.metrics.is_empty() {
                self.add_series(&machine.name, ALL, range);
            }
        }
    }

    fn add_series(&mut self, device: &str, metric: &str, range: Option<Span>) {
        let known = self.series.entry(device.to_owned()).or_default().entry(metric.to_owned()).or_default();
        *known = range.max(*known);
    }

    fn add_states(&mut self, plant: &Plant, place: &str, range: Span) {
        for machine in plant.machines_of(place) {
            if let Some(metric) = machine.course_metric() {
                self.add_series(&machine.name, metric, Some(range));
                self.states.insert(machine.name.clone());
            }
        }
    }

    fn add_figures(&mut self, place: &str, range: Span) {
        let known = self.figures.entry(place.to_owned()).or_default();
        *known = range.max(*known);
    }

    pub fn devices(&self) -> impl Iterator<Item = &str> {
        self.series.keys().map(String::as_str)
    }

    fn ranges(&self, device: &str, metric: &str) -> impl Iterator<Item = Option<Span>> {
        let metrics = self.series.get(device);
        [metric, ALL].map(|name| metrics?.get(name).copied()).into_iter().flatten()
    }

    /// The metrics of a device that it shows, sorted. `None` for all.
    pub fn metrics(&self, device: &str) -> Option<Vec<String>> {
        let metrics = self.series.get(device).into_iter().flat_map(BTreeMap::keys);
        metrics.map(|metric| (metric != ALL).then(|| metric.clone())).collect()
    }

    pub fn has_value(&self, device: &str, metric: &str) -> bool {
        self.ranges(device, metric).next().is_some()
    }

    /// Whether a tile shows a metric for so far back.
    pub fn has_history(&self, device: &str, metric: &str, age: Span) -> bool {
        self.ranges(device, metric).flatten().any(|range| age.0 <= range.0.saturating_add(SLACK.0))
    }

    /// Whether a tile shows when a machine ran and stood. The screen then also shows its present stop, with the reason.
    pub fn has_state(&self, machine: &MachineSpec) -> bool {
        self.states.contains(&machine.name)
    }

    pub fn has_figures(&self, place: &str, age: Span) -> bool {
        self.figures.get(place).is_some_and(|range| age <= *range)
    }

    /// Whether it also shows the figures of each machine of a place.
    pub fn has_table(&self, place: &str) -> bool {
        self.tables.contains(place)
    }

    pub fn has_alerts(&self, place: &str) -> bool {
        self.alerts.contains(place)
    }

    /// The part of the model that the page needs: the dashboard, and the machines and places of its tiles.
    pub fn model(&self, plant: &Plant) -> PlantSpec {
        let places = self.figures.keys().chain(&self.alerts).chain(self.series.keys());
        let mut names = BTreeSet::from_iter(places.clone().chain([&self.name]));
        for place in places {
            names.extend(plant.machines_of(place).map(|machine| &machine.name));
        }
        let around = Vec::from_iter(names.iter().flat_map(|name| plant.around(name)).map(|place| &place.name));
        names.extend(around);
        let spec = &plant.spec;
        PlantSpec {
            places: spec.places.iter().filter(|place| names.contains(&place.name)).cloned().collect(),
            machines: spec.machines.iter().filter(|machine| names.contains(&machine.name)).cloned().collect(),
            dashboards: spec.dashboards.iter().filter(|board| board.name == self.name).cloned().collect(),
            ..PlantSpec::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Span = Span::from_secs(3600);

    fn plant() -> Plant {
        let text = r#"places = [{ name = "line" }]
            machines = [{ name = "press", place = "line", state = "mode", metrics = { heat = {} } }, { name = "oven", state = "mode" }]
            dashboards = [{ name = "door", tiles = [{ kind = "value", device = "press", metric = "count" }, { kind = "value" }] }]"#;
        Plant::new(toml::from_str(text).unwrap(), None)
    }

    #[test]
    fn a_value_gives_no_history_and_no_other_metric() {
        let screen = plant().screen("door");
        assert!(screen.has_value("press", "count") && screen.has_figures("", Span::ZERO));
        assert!(!screen.has_value("press", "heat") && !screen.has_history("press", "count", Span::ZERO));
        assert!(!screen.has_figures("", HOUR) && !screen.has_figures("line", Span::ZERO) && !screen.has_alerts(""));
    }

    #[test]
    fn the_default_dashboard_of_a_line_has_only_its_machines() {
        let screen = plant().screen("line");
        assert!(
            screen.has_value("press", "heat") && screen.has_history("press", "mode", HOUR) && screen.has_alerts("line")
        );
        assert!(!screen.has_value("oven", "mode") && !screen.has_history("press", "mode", Span::from_secs(86_400)));
        assert_eq!((screen.model(&plant()).machines.len(), screen.model(&plant()).dashboards.len()), (1, 0));
    }

    #[test]
    fn a_dashboard_that_is_deleted_shows_nothing() {
        assert_eq!(plant().screen("hall").model(&plant()), PlantSpec::default());
    }
}
