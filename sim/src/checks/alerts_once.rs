//! Alerts go from pending to firing to resolved, never back. Each is notified once; each broken machine raises one.
//!
//! Delivery is at least once, so an identical notification may be repeated. A notification may still wait if its
//! receiver was unreachable shortly before the end.
//!
//! The nodes of a site share their alerts, and each journals only the changes that it makes. So an alert can fire in one
//! journal and end in another, and any node may notify.

mod peers;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    alert::{Alert, AlertState},
    record::Class,
    rule::{Condition, Operator, RuleSpec, Severity},
    schema::Pattern,
    time::{Span, Timestamp},
};

use self::peers::Peers;
pub use self::peers::were_apart;
use super::{
    faults,
    journal::Journal,
    modelled,
    tally::{Findings, Tally, at, stamp, true_time},
};
use crate::{
    evidence::{Evidence, NodeEvidence},
    excuse::Excuse,
    scenario::{Break, Fault},
    witness::{Device, Handling, Notified},
    world::core::Instant,
};

/// A webhook is retried after at most five minutes, plus the time of an attempt.
const RETRIED_WITHIN_NS: u64 = 360_000_000_000;
/// An alert belongs to a machine fault that it overlaps, within this margin.
const AROUND: Span = Span::from_secs(60);

/// Returns how many notifications came more than once.
pub fn check(node: &NodeEvidence, journal: &Journal, evidence: &Evidence, said: &mut Findings) -> u64 {
    let peers = Peers::of(node, evidence);
    said.compared(journal.alerts.len() as u64);
    life_cycles(journal, peers.as_ref(), said);
    table(journal, &Peers::before(node), peers.as_ref(), said);
    let repeated = deliveries(node, journal, evidence, said);
    breaks(node, journal, peers.as_ref(), evidence, said);
    repeated
}

/// The metrics of machines with planned faults, which [`Journal`] must collect.
pub fn asked(node: &NodeEvidence, evidence: &Evidence) -> BTreeSet<(u32, String)> {
    let watched = watched(node, evidence);
    watched.into_iter().map(|watched| (watched.device, watched.metric)).collect()
}

fn life_cycles(journal: &Journal, peers: Option<&Peers>, said: &mut Findings) {
    let (mut back, mut shared, mut two_open) = (Tally::default(), Tally::default(), Tally::default());
    let mut known: BTreeMap<&str, &Alert> = BTreeMap::new();
    let mut open: BTreeMap<(&str, &str), &Alert> = BTreeMap::new();
    for alert in &journal.alerts {
        if let Some(before) = known.insert(&alert.id, alert) {
            if before.state > alert.state {
                back.add(|| format!("{} was {}, then {}", name(alert), before.state.name(), alert.state.name()));
            }
            if (&before.rule, &before.key, before.since) != (&alert.rule, &alert.key, alert.since) {
                shared.add(|| format!("{} and {} are both {}", name(before), name(alert), alert.id));
            }
        }
        let subject = (&*alert.rule, &*alert.key);
        if alert.state == AlertState::Resolved {
            if open.get(&subject).is_some_and(|other| other.id == alert.id) {
                open.remove(&subject);
            }
        } else if let Some(other) = open.insert(subject, alert).filter(|other| other.id != alert.id)
            && !peers.is_some_and(|peers| peers.may_have_ended(other, journal))
        {
            two_open.add(|| format!("{} while {} was", name(alert), name(other)));
        }
    }
    said.tell(&back, "alerts went back to an earlier state");
    said.tell(&shared, "alerts share their id");
    said.tell(&two_open, "alerts began while another of the same rule and device was open");
}

fn table(journal: &Journal, earlier: &Peers, peers: Option<&Peers>, said: &mut Findings) {
    let known: BTreeMap<&str, &Alert> = journal.alerts.iter().map(|alert| (&*alert.id, alert)).collect();
    let (mut otherwise, mut two_open, mut open) = (Tally::default(), Tally::default(), BTreeMap::new());
    for alert in &journal.alert_table {
        if alert.state != AlertState::Resolved
            && let Some(other) = open.insert((&alert.rule, &alert.key), alert).filter(|_| peers.is_some())
        {
            two_open.add(|| format!("{} and {}", name(other), name(alert)));
        }
        let is_of_peer = || peers.into_iter().chain([earlier]).any(|others| others.may_have_journaled(alert));
        match known.get(&*alert.id) {
            Some(journaled) if journaled.state == alert.state => {}
            // An alert that was withdrawn here may have fired at a node that had other events.
            Some(journaled) if (journaled.state < alert.state || journaled.fired.is_none()) && is_of_peer() => {}
            None if is_of_peer() => {}
            Some(journaled) => {
                otherwise.add(|| format!("{} is {}, but {}", name(alert), journaled.state.name(), alert.state.name()));
            }
            None if journal.gave_up(Class::Alert) => {}
            None => otherwise.add(|| format!("{} is not there", name(alert))),
        }
    }
    said.tell(&otherwise, "alerts are not in the journal as the table has them");
    said.tell(&two_open, "pairs of alerts of the same rule and device are open in the table");
}

fn deliveries(node: &NodeEvidence, journal: &Journal, evidence: &Evidence, said: &mut Findings) -> u64 {
    let told = own_notifications(node, journal, evidence);
    let mates = evidence.mates(node);
    let (mut changed, mut repeated) = (Tally::default(), 0);
    // The first node of a site compares them for all.
    for ((receiver, key), all) in told.iter().filter(|_| mates[0].name == node.name) {
        repeated += all.len() as u64 - 1;
        for other in all.iter().filter(|other| other.body != all[0].body) {
            let between = (all[0].at, other.at);
            let is_wipe =
                |fault: &Fault| matches!(fault, Fault::Wipe { .. }) && faults::is_in_site(evidence, &node.name, fault);
            let wipe = faults::during(evidence, between, is_wipe).map(|wipe| wipe.fault.name());
            let excused = were_apart(node, evidence, between).or(wipe).map(|fault| Excuse::NotifiedAgain.by(fault));
            changed.add_unless(excused, || {
                format!("{key} to {receiver} at {} and, otherwise, at {}", at(all[0].at), at(other.at))
            });
        }
    }
    said.tell(&changed, "notifications came again with another content");
    let latest: BTreeMap<&str, &Alert> = journal.alerts.iter().map(|alert| (&*alert.id, alert)).collect();
    let (mut untold, mut stuck) = (Tally::default(), Tally::default());
    for hook in node.config.webhooks.iter().filter(|hook| modelled::gets_all(hook, &node.config, &evidence.scenario)) {
        let Some(receiver) =
            host(&hook.url).filter(|host| evidence.scenario.receivers.iter().any(|known| known == host))
        else {
            continue;
        };
        let digests: BTreeSet<(&str, i64)> =
            told.iter().filter(|((to, _), _)| *to == receiver).filter_map(digest).collect();
        let least = hook.selection.min_severity.unwrap_or(Severity::Info);
        let reachable = was_reachable(node, receiver, evidence);
        let mut expect = |key: String, waits: bool, alert: &Alert, is_told: bool| {
            if !is_told && !waits {
                untold.add(|| format!("{key} to {receiver}: {}", name(alert)));
            } else if !is_told && reachable {
                stuck.add(|| format!("{key} to {receiver}: {}", name(alert)));
            }
        };
        // The alert about a receiver that is down goes only to the other receivers.
        let is_about_it = |alert: &Alert| *alert.rule == *"millpond-receiver-down" && *alert.key == *hook.name;
        for alert in latest.values().filter(|alert| alert.severity >= least && !is_about_it(alert)) {
            let Some(notified) = alert.notified.filter(|_| !may_be_shelved(alert, evidence)) else { continue };
            if alert.digested {
                let is_told = digests.contains(&(&*alert.rule, notified.as_millis()));
                let waits = journal.outbox.iter().any(|(to, waiting)| *to == hook.name && waiting.rule == alert.rule);
                expect(format!("the digest of {}", alert.rule), waits, alert, is_told);
                continue;
            }
            let resolved = (alert.state == AlertState::Resolved && alert.end_due.is_none()).then_some("resolved");
            for what in ["firing"].into_iter().chain(resolved) {
                let key = format!("{}-{what}", alert.id);
                let waits = journal.outbox.iter().any(|(to, waiting)| *to == hook.name && waiting.id == key);
                let is_told = told.contains_key(&(receiver, &*key));
                expect(key, waits, alert, is_told);
            }
        }
    }
    said.tell(&untold, "notifications were never taken by their receiver, and wait no more");
    said.tell(&stuck, "notifications still wait though their receiver was there");
    repeated
}

/// A shelf holds notifications back, and drops those of alerts that end or are acknowledged meanwhile.
fn may_be_shelved(alert: &Alert, evidence: &Evidence) -> bool {
    evidence.witness.handled.iter().any(|handled| {
        matches!(handled.handling, Handling::Shelve | Handling::ShelveBriefly)
            && *handled.rule == *alert.rule
            && *handled.device == *alert.key
    })
}

/// Those of the node's site, by receiver and key, in order of time.
fn own_notifications<'a>(
    node: &NodeEvidence,
    journal: &Journal,
    evidence: &'a Evidence,
) -> BTreeMap<(&'a str, &'a str), Vec<&'a Notified>> {
    let alone = evidence.nodes.len() == 1;
    let site = evidence.site_of(node);
    let of_site = evidence.scenario.nodes.iter().filter(|spec| site.is_some() && spec.site.as_deref() == site);
    let nodes: BTreeSet<&String> = of_site.map(|spec| &spec.name).chain([&node.name]).collect();
    let ids: BTreeSet<&str> = journal.alerts.iter().chain(&journal.alert_table).map(|alert| &*alert.id).collect();
    let is_own = |told: &&Notified| {
        let alerts = || told.body["alerts"].as_array().into_iter().flatten();
        let mut devices = alerts().filter_map(|alert| evidence.witness.by_name.get(alert["key"].as_str()?));
        alone
            || devices.any(|device| nodes.contains(&evidence.witness.devices[*device as usize].node))
            || alerts().any(|alert| alert["id"].as_str().is_some_and(|id| ids.contains(id)))
    };
    let mut told: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for notified in evidence.witness.notifications.iter().filter(is_own) {
        told.entry((&*notified.receiver, &*notified.key)).or_default().push(notified);
    }
    told
}

fn digest<'a>((_, all): (&(&str, &str), &Vec<&'a Notified>)) -> Option<(&'a str, i64)> {
    let body = &all.first()?.body;
    (body["kind"] == "digest").then_some((body["rule"].as_str()?, body["at"].as_i64()?))
}

/// Whether the node and its peers could reach the receiver for long enough to retry every delivery.
pub fn was_reachable(node: &NodeEvidence, receiver: &str, evidence: &Evidence) -> bool {
    evidence.mates(node).iter().all(|mate| reaches(mate, receiver, evidence))
}

fn reaches(node: &NodeEvidence, receiver: &str, evidence: &Evidence) -> bool {
    let since = evidence.ended.1.0.saturating_sub(RETRIED_WITHIN_NS);
    let concerns = |fault: &Fault| match fault {
        Fault::FailingReceiver { receiver: of, .. } => of == receiver,
        other => other.node() == Some(&*node.name),
    };
    let until = |at: u64, fault: &Fault| at + fault.clone().lasts_mut().map_or(0, |lasts| lasts.1.0.max(0) as u64);
    let up = node.up.last().is_none_or(|(begin, _)| begin.0 <= since);
    up && !evidence.injections.iter().any(|one| concerns(&one.fault) && until(one.at_ns, &one.fault) >= since)
}

/// A machine that breaks, and a rule that detects it.
struct Watched<'a> {
    device: u32,
    metric: String,
    above: f64,
    rule: &'a RuleSpec,
    begin: Timestamp,
    end: Timestamp,
    every: Span,
    /// Other nodes may have some of its readings.
    moves: bool,
}

fn watched<'a>(node: &'a NodeEvidence, evidence: &Evidence) -> Vec<Watched<'a>> {
    let mut found = Vec::new();
    let plant = millpond_core::plant::Plant::new(node.config.plant.clone(), None);
    for fleet in evidence.scenario.fleets.iter().filter(|fleet| fleet.node == node.name) {
        for broken in fleet.breaks.iter().filter(|broken| broken.fault == "bearing_wear") {
            for rule in node.config.rules.iter().filter(|rule| modelled::is_plain_rule(rule)) {
                let (Some(above), Some((device, name))) =
                    (vibration_above(&rule.when), device_of(broken, &fleet.name, evidence))
                else {
                    continue;
                };
                if !rule.device_types.is_empty()
                    && !type_of(name, node).is_some_and(|of| rule.device_types.contains(of))
                    || !plant.selects(name, &rule.places)
                {
                    continue;
                }
                let time = |span: Span| true_time(Instant(span.0.max(0) as u64));
                let (begin, end) = (time(broken.at), time(broken.repaired));
                found.push(Watched {
                    device,
                    metric: "vibration".to_owned(),
                    above,
                    rule,
                    begin,
                    end,
                    every: fleet.every,
                    moves: !fleet.others.is_empty(),
                });
            }
        }
    }
    found
}

fn device_of<'a>(broken: &Break, fleet: &str, evidence: &'a Evidence) -> Option<(u32, &'a str)> {
    let is = |device: &Device| {
        device.fleet == fleet && (device.name == broken.device || device.name == format!("{fleet}-{}", broken.device))
    };
    let at = evidence.witness.devices.iter().position(is)?;
    Some((at as u32, &evidence.witness.devices[at].name))
}

pub fn type_of<'a>(device: &str, node: &'a NodeEvidence) -> Option<&'a String> {
    let is = |patterns: &[String]| patterns.iter().any(|pattern| Pattern::new(pattern).matches(device));
    node.config.device_types.iter().find(|spec| is(&spec.devices)).map(|spec| &spec.name)
}

/// Whether a run may have found an alert in corrected values. The models know only those that were sent.
pub fn is_from_correction(evidence: &Evidence, alert: &Alert) -> bool {
    let Some(ended) = alert.resolved.filter(|_| alert.notified.is_none()) else { return false };
    let mut corrections = evidence.witness.correction_looks.iter().flat_map(|look| &look.corrections);
    corrections.any(|made| {
        let overlaps = made.start.is_some_and(|start| start <= ended.as_millis()) && alert.since.as_millis() < made.end;
        overlaps && made.metric.as_deref() == Some(&*alert.metric)
    })
}

/// `vibration > x`, as a threshold or as an expression.
fn vibration_above(condition: &Condition) -> Option<f64> {
    match condition {
        Condition::Threshold { metric, op: Operator::Above, value, .. } if metric == "vibration" => Some(*value),
        Condition::Expression { expr } => {
            expr.strip_prefix("vibration")?.trim_start().strip_prefix('>')?.trim().parse().ok()
        }
        _ => None,
    }
}

fn breaks(node: &NodeEvidence, journal: &Journal, peers: Option<&Peers>, evidence: &Evidence, said: &mut Findings) {
    if journal.gave_up(Class::Alert) {
        return;
    }
    let has_peers = peers.is_some();
    let (mut missing, mut many) = (Tally::default(), Tally::default());
    for watched in watched(node, evidence) {
        let Some(series) = journal.series.get(&(watched.device, watched.metric.clone())) else { continue };
        let device = &evidence.witness.devices[watched.device as usize].name;
        let around = watched.begin.saturating_sub(AROUND)..=watched.end.saturating_add(AROUND);
        // Retention or a lost disk may have taken the readings that explain an alert.
        let is_shortened = journal.gave_up(Class::Raw) || !faults::disk_losses(evidence, &node.name).is_empty();
        if is_shortened && series.first().is_none_or(|(first, _)| *first > watched.begin) {
            continue;
        }
        said.compared(1);
        let within: Vec<_> = series.iter().filter(|(time, _)| around.contains(time)).copied().collect();
        let overlaps = |alert: &&Alert| {
            let end = alert.cleared.or(alert.resolved).unwrap_or(Timestamp::MAX);
            alert.fired.is_some() && alert.since <= *around.end() && end >= *around.start()
        };
        let all = journal.alerts.iter().chain(journal.alert_table.iter().filter(|_| has_peers));
        let is_own = |alert: &&Alert| *alert.rule == *watched.rule.name && *alert.key == **device;
        // The table forgets an old alert that a peer has raised.
        let is_raised_by_peer = peers.into_iter().flat_map(Peers::alerts).filter(is_own).any(|alert| overlaps(&alert));
        let latest: BTreeMap<&str, &Alert> = all.filter(is_own).map(|alert| (&*alert.id, alert)).collect();
        let fired = latest.values().copied().filter(overlaps).count();
        let corrected =
            latest.values().copied().filter(overlaps).filter(|alert| is_from_correction(evidence, alert)).count();
        let (stretches, longest) = stretches(&within, watched.above);
        let where_ = || {
            let (from, to) = (stamp(watched.begin), stamp(watched.end));
            format!("{device} broke from {from} to {to}; rule {} fired {fired} times", watched.rule.name)
        };
        if fired == 0 && !is_raised_by_peer && longest > watched.rule.hold.0 + 2 * watched.every.0 {
            missing.add(|| format!("{}, though it held for {}", where_(), Span(longest)));
        } else if fired - corrected > stretches.max(1) && !(has_peers && watched.moves) {
            many.add(|| format!("{}, and it began to hold {stretches} times", where_()));
        }
    }
    said.tell(&missing, "machines broke and no alert fired");
    said.tell(&many, "machines raised more alerts than they broke");
}

/// How often the values rise above the limit, in journal order, and the longest time that they stay above it. That time
/// counts only while timestamps increase.
fn stretches(series: &[(Timestamp, f64)], above: f64) -> (usize, i64) {
    let (mut count, mut longest, mut begin) = (0, 0, None::<Timestamp>);
    let mut last = Timestamp::MIN;
    for (time, value) in series {
        if *value <= above {
            begin = None;
            continue;
        }
        if begin.is_none() {
            count += 1;
        }
        let from = *begin.filter(|_| *time >= last).get_or_insert(*time);
        begin = Some(from);
        longest = longest.max(time.since(from).0);
        last = *time;
    }
    (count, longest)
}

/// `http://host:port/path`
pub fn host(url: &str) -> Option<&str> {
    url.split_once("://")?.1.split(['/', ':', '?']).next()
}

pub fn name(alert: &Alert) -> String {
    format!("{} of {} since {}", alert.rule, alert.key, stamp(alert.since))
}
