//! What is wrong with the description of a plant.

use std::collections::{BTreeMap, BTreeSet};

use super::{DEPTH_MAX, MachineSpec, PlaceKind, Plant, PlantSpec, StateKind, TileKind, TileSpec, clock::Clock, shifts};
use crate::{
    description::{Location, Scalar},
    expr::Expr,
    limits::{DEVICE_NAME_BYTES_MAX, METRIC_NAME_BYTES_MAX},
    problem::{SpecProblem, did_you_mean, is_name},
    schema::DeviceTypeSpec,
    signal::Kind,
    stream::{self, Streams},
    time::Span,
};

const TILES_MAX: usize = 100;
const MORE_SERIES_MAX: usize = 7;
const SHORT_STOP_MAX: Span = Span::from_secs(3600);
const UNIT_BYTES_MAX: usize = 32;
const ATTRIBUTES_MAX: usize = 64;
const ATTRIBUTE_BYTES_MAX: usize = 128;
/// Enrichment has facts of these names.
const NO_ATTRIBUTES: [&str; 4] = ["type", "place", "latitude", "longitude"];
const DAY: i64 = 86_400;

#[derive(Default)]
pub(super) struct Check {
    entry: String,
    names: BTreeSet<(&'static str, String)>,
    found: Vec<SpecProblem>,
}

impl Check {
    /// Begins with the next entry.
    pub fn entry(&mut self, list: &'static str, at: usize, name: &str) {
        self.entry = format!("plant.{list}[{at}]");
        let is_new = self.names.insert((list, name.to_owned()));
        self.that(is_new, "name", "another entry has this name");
        if ["machines", "dashboards"].contains(&list) {
            let is_valid = is_text(name, DEVICE_NAME_BYTES_MAX) && !name.contains(['*', '/', '+', '#']);
            self.that(is_valid, "name", "it must be like the name of a device, without * / + #");
        } else {
            self.that(is_name(name), "name", "use 1 to 64 letters, digits, `-` and `_`");
        }
    }

    pub fn dated(&mut self, from: Option<&str>) {
        let is_time = from.is_none_or(|from| Clock::default().parse(from).is_some());
        self.that(is_time, "from", "write a day like 2027-03-01, or a time like 2027-03-01T06:00");
    }

    pub fn places(&mut self, plant: &Plant, places: &[String]) {
        for unknown in places.iter().filter_map(|place| plant.knows(place).err()) {
            self.that(false, "places", &unknown);
        }
    }

    fn limits(&mut self, key: &str, low: Option<f64>, high: Option<f64>) {
        self.that(low.zip(high).is_none_or(|(low, high)| low <= high), key, "must not be above `high`");
    }

    fn facts(&mut self, location: Option<Location>, attributes: &BTreeMap<String, Scalar>) {
        let range = "needs a latitude from -90 to 90, and a longitude from -180 to 180";
        self.that(location.is_none_or(Location::is_valid), "location", range);
        self.that(attributes.len() <= ATTRIBUTES_MAX, "attributes", "there can be at most 64");
        for (name, value) in attributes {
            let key = format!("attributes.{name}");
            self.that(is_name(name), &key, "use 1 to 64 letters, digits, `-` and `_` for its name");
            self.that(!NO_ATTRIBUTES.contains(&&**name), &key, "use the key `type`, `place` or `location` instead");
            self.that(is_text(&value.to_string(), ATTRIBUTE_BYTES_MAX), &key, "must be one line of 1 to 128 bytes");
        }
    }

    fn tiles(&mut self, list: &str, tiles: &[TileSpec]) {
        self.that(tiles.len() <= TILES_MAX, list, "a dashboard has at most 100");
        for (at, tile) in tiles.iter().enumerate() {
            let key = |key| format!("{list}[{at}].{key}");
            self.that(tile.device.is_some() || tile.kind != TileKind::Chart, &key("device"), "a chart needs one");
            self.that(tile.device.is_some() == tile.metric.is_some(), &key("metric"), "it belongs to a `device`");
            self.that(tile.range.is_none_or(|range| range > Span::ZERO), &key("range"), "must be longer than 0s");
            let more_max = if tile.kind == TileKind::Chart { MORE_SERIES_MAX } else { 0 };
            self.that(tile.more.len() <= more_max, &key("more"), "only a chart has further metrics, at most 7");
            self.limits(&key("low"), tile.low, tile.high);
        }
    }

    /// The keys that a type can have too.
    fn machine(&mut self, machine: &MachineSpec) {
        self.dated(machine.from.as_deref());
        self.facts(machine.location, &machine.attributes);
        let gaps = Span::from_secs(1)..=Span::from_secs(7 * DAY);
        self.that(machine.max_gap.is_none_or(|gap| gaps.contains(&gap)), "max_gap", "must be from 1s to 7d");
        self.that(machine.cycle.is_none_or(|cycle| cycle > Span::ZERO), "cycle", "must be longer than 0s");
        let is_counted = machine.pieces.is_some();
        self.that(machine.cycle.is_none() || is_counted, "cycle", "needs `pieces`");
        self.that(machine.cycles.is_empty() || is_counted, "cycles", "needs `pieces`");
        self.that(machine.per_stroke.is_none() || is_counted, "per_stroke", "needs `pieces`");
        self.that(machine.per_stroke != Some(0), "per_stroke", "must be at least 1");
        self.that(machine.per_stroke_of.is_empty() || is_counted, "per_stroke_of", "needs `pieces`");
        self.that(machine.per_stroke_of.values().all(|count| *count > 0), "per_stroke_of", "must be at least 1");
        if let Some(length) = machine.stopped_after {
            self.that(machine.runs_by_pieces(), "stopped_after", "is for a machine with a cycle and without a `state`");
            self.that(
                (Span::from_secs(1)..=SHORT_STOP_MAX).contains(&length),
                "stopped_after",
                "must be from 1s to 1h",
            );
        }
        if let Some(kind) = machine.silence {
            self.that(machine.course_metric().is_some(), "silence", "needs `state`, or `pieces` and a cycle");
            self.that(kind != StateKind::Running, "silence", "a machine that sends nothing cannot count as running");
        }
        self.that(machine.cycles.values().all(|cycle| *cycle > Span::ZERO), "cycles", "must be longer than 0s");
        let is_short = |length: Span| (Span::ZERO..=SHORT_STOP_MAX).contains(&length);
        self.that(machine.short_stop.is_none_or(is_short), "short_stop", "must be from 0s to 1h");
        let is_percent = |target: f64| target > 1.0 && target <= 100.0;
        self.that(machine.target.is_none_or(is_percent), "target", "write it in percent, such as 85");
        self.that(machine.scrap.is_none() || is_counted, "scrap", "needs `pieces`");
        let has_unit = machine.energy.is_none() || machine.energy_unit.is_some();
        self.that(has_unit, "energy", "needs `energy_unit`: Wh, kWh or MWh");
        if let Some(meter) = &machine.energy {
            let is_own = machine.inputs().filter(|input| input == meter).count() == 1;
            self.that(is_own, "energy", "this metric has another job at the machine");
            let counts = machine.meaning_of(meter).kind.is_some_and(Kind::counts);
            self.that(counts, "energy", "must be a counter or an amount, not a power");
        }
        self.that(machine.scrap_reasons.is_empty() || is_counted, "scrap_reasons", "needs `pieces`");
        self.that(machine.order_quantity.is_none() || machine.order.is_some(), "order_quantity", "needs `order`");
        for (name, metric) in &machine.metrics {
            let gaps = Span::from_secs(1)..=Span::from_secs(400 * DAY);
            let key = |key| format!("metrics.{name}.{key}");
            self.that(metric.max_gap.is_none_or(|gap| gaps.contains(&gap)), &key("max_gap"), "must be from 1s to 400d");
            let is_rate = |rate: f64| rate.is_finite() && rate > 0.0;
            self.that(metric.max_rate.is_none_or(is_rate), &key("max_rate"), "must be above 0");
            let can_change = machine.meaning_of(name).kind.is_some_and(Kind::counts);
            self.that(metric.from.is_none() || can_change, &key("from"), "needs the kind of a counter or an amount");
            self.limits(&key("low"), metric.low, metric.high);
        }
        self.that(machine.states.is_empty() || machine.state.is_some(), "states", "needs `state`");
    }

    /// `has_turn` says whether it can be computed after the metrics that it reads.
    fn formula(&mut self, metric: &str, unit: Option<&str>, expr: &str, has_turn: bool) {
        self.that(is_text(metric, METRIC_NAME_BYTES_MAX), "metric", "must have 1 to 128 bytes");
        self.that(unit.is_none_or(|unit| is_text(unit, UNIT_BYTES_MAX)), "unit", "must have 1 to 32 bytes");
        match Expr::compile(expr) {
            Err(error) => self.that(false, "expr", &error.message),
            Ok(expr) => {
                self.that(expr.metrics().next().is_some(), "expr", "it reads no metric");
                self.that(has_turn, "expr", "it needs its own result: give the new metric another name");
            }
        }
    }

    pub fn that(&mut self, holds: bool, key: &str, otherwise: &str) {
        self.found.extend((!holds).then(|| SpecProblem::new(format!("{}.{key}", self.entry), otherwise)));
    }
}

fn is_text(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len()) && !text.contains(char::is_control)
}

impl PlantSpec {
    /// `mails` are the names of the receivers of mails.
    pub fn problems(&self, mails: &[&str], types: &[DeviceTypeSpec]) -> Vec<SpecProblem> {
        let plant = Plant::with_types(self.clone(), None, types, &[]);
        let mut check = Check::default();
        plant.check_places(&mut check);
        plant.check_machines(&mut check);
        plant.check_computed(&mut check);
        check.found.extend(plant.problems_of_streams());
        shifts::check(&plant, &mut check);
        for (at, reason) in self.reasons.iter().enumerate() {
            check.entry("reasons", at, &reason.name);
            check.dated(reason.from.as_deref());
            check.places(&plant, &reason.places);
        }
        for (at, board) in self.dashboards.iter().enumerate() {
            check.entry("dashboards", at, &board.name);
            check.tiles("tiles", &board.tiles);
        }
        for (at, report) in self.reports.iter().enumerate() {
            check.entry("reports", at, &report.name);
            let unknown = format!("no receiver of mails is named `{}`", report.receiver);
            check.that(mails.contains(&&*report.receiver), "receiver", &unknown);
            check.that((Span::ZERO..=Span::from_secs(DAY)).contains(&report.after), "after", "must be from 0s to 1d");
            if let Some(Err(unknown)) = report.place.as_ref().map(|place| plant.knows(place)) {
                check.that(false, "place", &unknown);
            }
        }
        check.found
    }
}

impl DeviceTypeSpec {
    /// The problems of what it says about its machines. `place` is that of the type.
    pub(crate) fn problems_of_machines(&self, place: &str) -> Vec<SpecProblem> {
        let mut check = Check { entry: format!("{place}.machine"), ..Check::default() };
        if let Some(common) = &self.machine {
            check
                .machine(&self.completed(&MachineSpec { attributes: common.attributes.clone(), ..Default::default() }));
        }
        check.entry = place.to_owned();
        check.tiles("dashboard", &self.dashboard);
        let streams = Streams::new(&PlantSpec::default(), std::slice::from_ref(self));
        for (at, computed) in self.computed.iter().enumerate() {
            check.entry = format!("{place}.computed[{at}]");
            let is_first = self.computed[..at].iter().all(|other| other.metric != computed.metric);
            check.that(is_first, "metric", "the type computes it twice");
            let has_turn = streams.named(&format!("computed/{}/{}", self.name, computed.metric)).is_some();
            check.formula(&computed.metric, computed.unit.as_deref(), &computed.expr, has_turn);
        }
        check.found.extend(stream::problems_of_type(self, place));
        check.found
    }
}

impl Plant {
    fn check_places(&self, check: &mut Check) {
        for (at, place) in self.spec.places.iter().enumerate() {
            check.entry("places", at, &place.name);
            check.dated(place.from.as_deref());
            check.facts(place.location, &place.attributes);
            check.that(self.machine(&place.name).is_none(), "name", "a machine has this name");
            if let Some(area) = &place.place {
                let is_area = self.place(area).is_some_and(|of| of.kind == PlaceKind::Area);
                check.that(is_area, "place", &format!("there is no area `{area}`"));
            }
            check.that(self.around(&place.name).count() < DEPTH_MAX, "place", "it is within itself, or too deep");
            let has = |lead: &String| self.is_in(lead, std::slice::from_ref(&place.name));
            check.that(place.lead.iter().all(has), "lead", "it must be one of the place's machines or lines");
            let has_meter = |name: &String| self.machine(name).is_some_and(|machine| machine.energy.is_some());
            let is_meter = place.main_meter.iter().all(|name| has(name) && has_meter(name));
            check.that(is_meter, "main_meter", "it must be one of the place's machines, and have `energy`");
        }
    }

    /// `parameters` are those of each type.
    fn check_type(&self, machine: &MachineSpec, parameters: &[BTreeSet<String>], check: &mut Check) {
        let Some(name) = &machine.device_type else {
            check.that(machine.parameters.is_empty(), "parameters", "needs `type`");
            return check.that(machine.source.is_none(), "source", "needs `type`");
        };
        let Some(at) = self.types.iter().position(|spec| spec.name == *name) else {
            let meant = did_you_mean(name, self.types.iter().map(|spec| spec.name.as_str()));
            let meant = meant.map(|meant| format!(": {meant}")).unwrap_or_default();
            return check.that(false, "type", &format!("there is no device type `{name}`{meant}"));
        };
        check.that(machine.source.is_none() || self.types[at].source.is_some(), "source", "its type has none");
        let own = machine.source.as_ref().map(|source| source.parameters()).unwrap_or_default();
        for unknown in
            machine.parameters.keys().filter(|given| !parameters[at].contains(*given) && !own.contains(*given))
        {
            check.that(false, &format!("parameters.{unknown}"), &format!("the type `{name}` has no `${{{unknown}}}`"));
        }
    }

    fn check_machines(&self, check: &mut Check) {
        let parameters = Vec::from_iter(self.types.iter().map(DeviceTypeSpec::parameter_names));
        for (at, machine) in self.spec.machines.iter().enumerate() {
            check.entry("machines", at, &machine.name);
            if let Some(place) = &machine.place {
                check.that(self.place(place).is_some(), "place", &format!("there is no line or area `{place}`"));
            }
            self.check_type(machine, &parameters, check);
            check.machine(machine);
        }
    }

    fn check_computed(&self, check: &mut Check) {
        for (at, computed) in self.spec.computed.iter().enumerate() {
            check.entry("computed", at, &computed.name);
            check.that(!computed.devices.is_empty(), "devices", "name at least one, or `*` for all");
            let has_turn =
                computed.devices.is_empty() || self.streams.named(&format!("computed/{}", computed.name)).is_some();
            check.formula(computed.metric(), computed.unit.as_deref(), &computed.expr, has_turn);
        }
    }
}
