//! Each node of a site and of its cloud has the acknowledged corrections, and returns what a model makes of them.
//!
//! The model takes one reading after the other through all corrections. It shares no code with the nodes.

use std::collections::BTreeMap;

use millpond_api::corrections::Correction;

use super::{Site, converges};
use crate::{
    checks::{
        faults,
        tally::{Findings, Tally, at},
    },
    witness::{CorrectedSeries, CorrectionLook, Point, Witness},
};

/// A reading on its way through the corrections.
struct Reading<'a> {
    stored_as: &'a str,
    name: &'a str,
    point: Point,
}

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let witness = &site.evidence.witness;
    let is_of_site = |look: &&CorrectionLook| {
        let operator = site.evidence.scenario.operators.iter().find(|spec| spec.name == look.operator);
        operator.is_some_and(|spec| site.has(&spec.nodes[0]))
    };
    let is_settled = |look: &&CorrectionLook| {
        let member = site.members.iter().find(|member| member.node.name == look.node);
        member.map_or(!site.has(&look.node), |member| converges::is_settled(site, member))
    };
    let [mut lost, mut wrong] = <[Tally; 2]>::default();
    for look in witness.correction_looks.iter().filter(is_of_site).filter(is_settled) {
        for acked in witness.corrections.iter().filter(|acked| acked.operator == look.operator) {
            said.compared(1);
            let listed = look.corrections.iter().find(|listed| listed.id == acked.id);
            if listed.is_none_or(|listed| acked.is_undoing && listed.undone.is_none()) {
                // An undoing is lost with its correction.
                let mut own = witness.corrections.iter().filter(|other| other.id == acked.id);
                let excused = own.find_map(|of| faults::edit_lost_with_disk(site.evidence, &of.node, of.acked));
                lost.add_unless(excused, || {
                    let what = if acked.is_undoing { "undone" } else { "made" };
                    format!("{}, {what} by {} at {}, is not at {}", acked.id, acked.node, at(acked.acked), look.node)
                });
            }
        }
        for (metric, as_sent, corrected) in &look.series {
            let expected = model(witness, &look.corrections, metric, as_sent);
            // Two nodes may still have the same event, which only a list shows once.
            let has_sums = as_sent.values().all(|series| is_near(series.sum, sum(&series.points)));
            for (name, found) in corrected {
                said.compared(1);
                let expected = expected.get(&**name).map_or(&[][..], Vec::as_slice);
                if let Some(why) = difference(expected, found, has_sums) {
                    wrong.add(|| format!("`{metric}` of {name} at {}: {why}", look.node));
                }
            }
        }
    }
    said.tell(&lost, "corrections that were acknowledged are missing");
    said.tell(&wrong, "series are not corrected as the listed corrections say");
}

/// The readings by name, in order.
fn model<'a>(
    witness: &Witness,
    corrections: &'a [Correction],
    metric: &str,
    as_sent: &'a BTreeMap<String, CorrectedSeries>,
) -> BTreeMap<&'a str, Vec<Point>> {
    let mut in_force = Vec::from_iter(corrections.iter().filter(|of| of.undone.is_none()));
    in_force.sort_by_key(|of| (of.order, &of.id));
    let mut readings = Vec::new();
    for (name, series) in as_sent {
        readings.extend(series.points.iter().map(|point| Reading { stored_as: name, name, point: *point }));
    }
    // The values of a replacement are renamed like the readings whose place they take, also by earlier renames.
    in_force.sort_by_key(|of| of.to.is_some());
    for of in in_force.into_iter().filter(|of| of.metric.as_deref().is_none_or(|own| own == metric)) {
        for (number, range) in of.stored.iter().enumerate() {
            let has = |ms: f64| (range.start as f64..range.end as f64).contains(&ms);
            let is_hit = |reading: &Reading<'_>| reading.stored_as == range.device_id && has(reading.point.ms);
            if of.action == "replace" {
                readings.retain(|reading| !is_hit(reading));
                let first_range = |ms: &i64| of.stored.iter().position(|range| (range.start..range.end).contains(ms));
                for (ms, value) in witness.replacements[&of.id].iter().filter(|(ms, _)| first_range(ms) == Some(number))
                {
                    let point = Point { ms: *ms as f64, value: *value, is_bad: false };
                    readings.push(Reading { stored_as: &range.device_id, name: &range.device_id, point });
                }
                continue;
            }
            for Reading { name, point, .. } in readings.iter_mut().filter(|reading| is_hit(reading)) {
                *name = of.to.as_deref().unwrap_or(name);
                point.value = point.value * of.factor.unwrap_or(1.0) + of.offset.unwrap_or(0.0);
                point.is_bad |= of.action == "void";
            }
        }
    }
    let mut by_name = BTreeMap::<&str, Vec<Point>>::new();
    readings.into_iter().for_each(|reading| by_name.entry(reading.name).or_default().push(reading.point));
    by_name
}

fn difference(expected: &[Point], found: &CorrectedSeries, has_sums: bool) -> Option<String> {
    let is_same =
        |a: &Point, b: &Point| a.ms == b.ms && a.is_bad == b.is_bad && (a.is_bad || is_near(a.value, b.value));
    let lacking =
        |some: &[Point], all: &[Point]| some.iter().find(|one| !all.iter().any(|of| is_same(one, of))).copied();
    if let Some(point) = lacking(expected, &found.points) {
        Some(format!("{point:?} is missing"))
    } else if let Some(point) = lacking(&found.points, expected) {
        Some(format!("{point:?} should not be there"))
    } else if found.points.len() > expected.len() {
        Some(format!("it has {} readings instead of {}", found.points.len(), expected.len()))
    } else {
        (has_sums && !is_near(found.sum, sum(expected)))
            .then(|| format!("its sum is {}, not {}", found.sum, sum(expected)))
    }
}

fn sum(points: &[Point]) -> f64 {
    points.iter().filter(|point| !point.is_bad).map(|point| point.value).sum()
}

fn is_near(a: f64, b: f64) -> bool {
    (a - b).abs() <= 1e-6 * a.abs().max(1.0)
}
