//! All nodes of a site have the same alerts, and those of rules on thresholds and on silence are the ones that a single
//! node would have raised.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::{
    alert::Alert,
    record,
    rule::{Condition, RuleSpec},
    time::{Span, Timestamp},
};
use millpond_store::{Store, Table};

use super::{episodes, notifications, silence};
use crate::{
    checks::{
        alerts_once::{name, type_of},
        modelled,
        site::{Member, Site, is_settled},
        tally::{Findings, Tally, true_time},
    },
    scenario::MischiefSettings,
    witness::Device,
};

/// A change that is this old has reached all nodes.
const SHARED_WITHIN: Span = Span::from_secs(10);

/// A rule and a device that it judges.
pub struct Subject<'a> {
    pub rule: &'a RuleSpec,
    /// The witness's device number.
    pub number: u32,
    pub device: &'a Device,
    /// Its alerts that have fired, the oldest first.
    pub alerts: Vec<&'a Alert>,
}

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let settled: Vec<&Member<'_>> = site.members.iter().filter(|member| is_settled(site, member)).collect();
    let tables: Vec<BTreeMap<String, Alert>> = settled.iter().map(|member| fired(member)).collect();
    let Some(table) = tables.first() else { return };
    agree(site, &settled, &tables, said);
    let subjects = subjects(site, table);
    episodes::check(site, &subjects, said);
    silence::check(site, &subjects, said);
    notifications::check(site, &subjects, said);
}

/// By id.
fn fired(member: &Member<'_>) -> BTreeMap<String, Alert> {
    let mut all = BTreeMap::new();
    let before_leap = member.node.before_leap.as_ref().map(Store::reader);
    for reader in before_leap.iter().chain([&member.reader]) {
        // What cannot be read was reported elsewhere.
        let _ = reader.range(Table::Alerts, b"", |_, row| {
            let alert = record::decode::<Alert>(&row).ok().filter(|alert| alert.fired.is_some());
            all.extend(alert.map(|alert| (alert.id.clone(), alert)));
            ControlFlow::Continue(())
        });
    }
    all
}

fn agree(site: &Site<'_>, members: &[&Member<'_>], tables: &[BTreeMap<String, Alert>], said: &mut Findings) {
    let due = true_time(site.evidence.stopped()).saturating_sub(SHARED_WITHIN);
    let course = |alert: &Alert| (alert.state, alert.fired, alert.resolved);
    let all: BTreeMap<&String, &Alert> = tables.iter().flatten().collect();
    let mut different = Tally::default();
    said.compared(all.len() as u64);
    for (id, alert) in all {
        let rows = || tables.iter().map(|table| table.get(id));
        let changed = rows().flatten().map(|row| row.changed).max().unwrap_or(Timestamp::MIN);
        if changed < due && rows().any(|row| row.map(course) != Some(course(alert))) {
            let state = |(member, row): (&&Member<'_>, Option<&Alert>)| {
                format!("{} at {}", row.map_or("unknown", |row| row.state.name()), member.node.name)
            };
            let states: Vec<String> = members.iter().zip(rows()).map(state).collect();
            different.add(|| format!("{} is {}", name(alert), states.join(", ")));
        }
    }
    said.tell(&different, "alerts are not the same at all nodes");
}

/// The rules that all nodes have, with the devices that send their readings in order.
fn subjects<'a>(site: &'a Site<'_>, table: &'a BTreeMap<String, Alert>) -> Vec<Subject<'a>> {
    let (evidence, mut subjects) = (site.evidence, Vec::new());
    let Some(first) = site.members.first() else { return subjects };
    let is_modelled = |rule: &&RuleSpec| {
        matches!(rule.when, Condition::Threshold { .. } | Condition::Silence { .. })
            && modelled::is_plain_rule(rule)
            && rule.places.is_empty()
            && site.members.iter().all(|member| member.node.config.rules.contains(rule))
    };
    let is_orderly = |device: &Device| {
        let mut fleets = evidence.scenario.fleets.iter().filter(|fleet| fleet.name == device.fleet);
        site.has(&device.node) && fleets.all(|fleet| fleet.mischief == MischiefSettings::default())
    };
    for rule in first.node.config.rules.iter().filter(is_modelled) {
        for (number, device) in (0..).zip(&evidence.witness.devices).filter(|(_, device)| is_orderly(device)) {
            let is_of_type = || type_of(&device.name, first.node).is_some_and(|of| rule.device_types.contains(of));
            if rule.device_types.is_empty() || is_of_type() {
                let own = table.values().filter(|alert| *alert.rule == *rule.name && *alert.key == *device.name);
                let mut alerts: Vec<&Alert> = own.collect();
                alerts.sort_by_key(|alert| alert.since);
                subjects.push(Subject { rule, number, device, alerts });
            }
        }
    }
    subjects
}
