//! What is wrong with the description of a plant.

use std::collections::BTreeSet;

use super::{DEPTH_MAX, PlaceKind, Plant, PlantSpec, TileKind, clock::Clock, shifts};
use crate::{
    expr::Expr,
    limits::{DEVICE_NAME_BYTES_MAX, METRIC_NAME_BYTES_MAX},
    problem::{SpecProblem, is_name},
    time::Span,
};

const TILES_MAX: usize = 100;
const MORE_SERIES_MAX: usize = 7;
const SHORT_STOP_MAX: Span = Span::from_secs(3600);
const UNIT_BYTES_MAX: usize = 32;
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

    pub fn that(&mut self, holds: bool, key: &str, otherwise: &str) {
        self.found.extend((!holds).then(|| SpecProblem::new(format!("{}.{key}", self.entry), otherwise)));
    }
}

fn is_text(text: &str, bytes_max: usize) -> bool {
    (1..=bytes_max).contains(&text.len()) && !text.contains(char::is_control)
}

impl PlantSpec {
    /// `mails` are the names of the receivers of mails.
    pub fn problems(&self, mails: &[&str]) -> Vec<SpecProblem> {
        let (plant, mut check) = (Plant::new(self.clone(), None), Check::default());
        plant.check_places(&mut check);
        plant.check_machines(&mut check);
        plant.check_computed(&mut check);
        shifts::check(&plant, &mut check);
        for (at, reason) in self.reasons.iter().enumerate() {
            check.entry("reasons", at, &reason.name);
            check.dated(reason.from.as_deref());
            check.places(&plant, &reason.places);
        }
        for (at, board) in self.dashboards.iter().enumerate() {
            check.entry("dashboards", at, &board.name);
            check.that(board.tiles.len() <= TILES_MAX, "tiles", "a dashboard has at most 100");
            for (at, tile) in board.tiles.iter().enumerate() {
                let key = |key| format!("tiles[{at}].{key}");
                check.that(tile.device.is_some() || tile.kind != TileKind::Chart, &key("device"), "a chart needs one");
                check.that(tile.device.is_some() == tile.metric.is_some(), &key("metric"), "it belongs to a `device`");
                check.that(tile.range.is_none_or(|range| range > Span::ZERO), &key("range"), "must be longer than 0s");
                let more_max = if tile.kind == TileKind::Chart { MORE_SERIES_MAX } else { 0 };
                check.that(tile.more.len() <= more_max, &key("more"), "only a chart has further metrics, at most 7");
                check.limits(&key("low"), tile.low, tile.high);
            }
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

impl Plant {
    fn check_places(&self, check: &mut Check) {
        for (at, place) in self.spec.places.iter().enumerate() {
            check.entry("places", at, &place.name);
            check.dated(place.from.as_deref());
            check.that(self.machine(&place.name).is_none(), "name", "a machine has this name");
            if let Some(area) = &place.place {
                let is_area = self.place(area).is_some_and(|of| of.kind == PlaceKind::Area);
                check.that(is_area, "place", &format!("there is no area `{area}`"));
            }
            check.that(self.around(&place.name).count() < DEPTH_MAX, "place", "it is within itself, or too deep");
            let has = |lead: &String| self.is_in(lead, std::slice::from_ref(&place.name));
            check.that(place.lead.iter().all(has), "lead", "it must be one of the place's machines or lines");
        }
    }

    fn check_machines(&self, check: &mut Check) {
        for (at, machine) in self.spec.machines.iter().enumerate() {
            check.entry("machines", at, &machine.name);
            check.dated(machine.from.as_deref());
            if let Some(place) = &machine.place {
                check.that(self.place(place).is_some(), "place", &format!("there is no line or area `{place}`"));
            }
            let gaps = Span::from_secs(1)..=Span::from_secs(7 * DAY);
            check.that(machine.max_gap.is_none_or(|gap| gaps.contains(&gap)), "max_gap", "must be from 1s to 7d");
            check.that(machine.cycle.is_none_or(|cycle| cycle > Span::ZERO), "cycle", "must be longer than 0s");
            let is_counted = machine.pieces.is_some();
            let can_be_rated = is_counted && machine.state.is_some();
            check.that(machine.cycle.is_none() || can_be_rated, "cycle", "needs `pieces` and `state`");
            check.that(machine.cycles.is_empty() || can_be_rated, "cycles", "needs `pieces` and `state`");
            check.that(machine.cycles.values().all(|cycle| *cycle > Span::ZERO), "cycles", "must be longer than 0s");
            let is_short = |length: Span| (Span::ZERO..=SHORT_STOP_MAX).contains(&length);
            check.that(machine.short_stop.is_none_or(is_short), "short_stop", "must be from 0s to 1h");
            let is_percent = |target: f64| target > 1.0 && target <= 100.0;
            check.that(machine.target.is_none_or(is_percent), "target", "write it in percent, such as 85");
            check.that(machine.scrap.is_none() || is_counted, "scrap", "needs `pieces`");
            for (name, metric) in &machine.metrics {
                let gaps = Span::from_secs(1)..=Span::from_secs(400 * DAY);
                let key = |key| format!("metrics.{name}.{key}");
                check.that(
                    metric.max_gap.is_none_or(|gap| gaps.contains(&gap)),
                    &key("max_gap"),
                    "must be from 1s to 400d",
                );
                let is_rate = |rate: f64| rate.is_finite() && rate > 0.0;
                check.that(metric.max_rate.is_none_or(is_rate), &key("max_rate"), "must be above 0");
                check.limits(&key("low"), metric.low, metric.high);
            }
            check.that(machine.states.is_empty() || machine.state.is_some(), "states", "needs `state`");
        }
    }

    fn check_computed(&self, check: &mut Check) {
        for (at, computed) in self.spec.computed.iter().enumerate() {
            check.entry("computed", at, &computed.name);
            check.that(!computed.devices.is_empty(), "devices", "name at least one, or `*` for all");
            check.that(is_text(computed.metric(), METRIC_NAME_BYTES_MAX), "metric", "must have 1 to 128 bytes");
            check.that(
                computed.unit.iter().all(|unit| is_text(unit, UNIT_BYTES_MAX)),
                "unit",
                "must have 1 to 32 bytes",
            );
            match Expr::compile(&computed.expr) {
                Err(error) => check.that(false, "expr", &error.message),
                Ok(expr) => {
                    check.that(expr.metrics().next().is_some(), "expr", "it reads no metric");
                    let has_turn = self.formulas.iter().any(|formula| formula.name == computed.name);
                    check.that(has_turn, "expr", "it needs its own result: give the new metric another name");
                }
            }
        }
    }
}
