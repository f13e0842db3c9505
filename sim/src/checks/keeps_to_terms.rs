//! A node that fetches another site's records has all permitted records, once, and no others.
//!
//! The permitted records are derived from the other site's journals, part by part. A part is a row of a block, a pane,
//! an alert or any other item of a record. It is permitted if its class and its device are. A part for a group of
//! devices is permitted only if all devices are.
//!
//! One node of a site fetches at a time, so one must have all of them. None may have others.
//!
//! Not required: records written in the last minute, and archived records in a cloud's replicas. Records deleted at the
//! other site are not compared, but must be permitted. All serving nodes of a site have the same sharing policy.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, Hash},
};

use foldhash::fast::FixedState;
use millpond_core::{
    alert::Alert,
    block,
    record::{self, Class, Home, LeftOut, RecordKind},
    rule::{Condition, RuleSpec},
    schema::Pattern,
    window::{GroupBy, LateEvent, decode_panes},
};
use millpond_mesh::{sharing::policy::class_of, twins::Reported};
use millpond_store::{Reader, RecordRef};

use super::{
    cloud,
    names::Names,
    site::book::each,
    tally::{Findings, Tally},
};
use crate::{
    evidence::{Evidence, JournalId, NodeEvidence},
    promise::Promise,
    scenario::TrustSpec,
    verdict::Verdicts,
    world::clock::epoch,
};

/// A record arrives within this time.
const ARRIVES_MS: i64 = 60_000;

/// Counts by record and digest.
type Parts = BTreeMap<(u64, u64), u64>;

/// Checks each node's records of other sites, part by part. Returns how many parts were compared.
pub fn check(evidence: &Evidence, verdicts: &mut Verdicts) -> u64 {
    let mut compared = 0;
    let (mut findings, mut missing) = (Vec::new(), BTreeMap::new());
    for node in &evidence.nodes {
        let mut said = Findings::new(Promise::KeepsToTerms, &node.name);
        compared += of_node(node, evidence, missing.entry(&node.name).or_default(), &mut said);
        findings.push(said);
    }
    for (node, mut said) in evidence.nodes.iter().zip(findings) {
        for (site, parts) in &missing[&node.name] {
            let has_all = |mate: &&NodeEvidence| missing[&mate.name].get(site).is_some_and(|parts| parts.count == 0);
            if !evidence.mates(node).iter().any(has_all) {
                said.tell(parts, "parts of records that the box may have are not there");
            }
        }
        said.finish(verdicts);
    }
    compared
}

/// `missing` gets the parts that the node lacks, by the sites that it may fetch from.
fn of_node(
    node: &NodeEvidence,
    evidence: &Evidence,
    missing: &mut BTreeMap<String, Tally>,
    said: &mut Findings,
) -> u64 {
    let (mut more, mut unasked, mut unreadable) = (Tally::default(), Tally::default(), Tally::default());
    let own_site = evidence.site_of(node).unwrap_or_default();
    let is_cloud = evidence.scenario.cloud_of(own_site).any(|cloud| cloud.name == node.name);
    let brings = |giver: &&NodeEvidence| is_cloud && cloud::uplink_of(evidence, &giver.name, own_site).is_some();
    let is_brought = |site: &str| {
        let of_site = evidence.nodes.iter().filter(|giver| evidence.site_of(giver) == Some(site));
        of_site.into_iter().any(|giver| brings(&giver))
    };
    let taken: Vec<&TrustSpec> = evidence
        .scenario
        .trusts_of(&node.name)
        .into_iter()
        .filter(|trust| !trust.from.is_empty() || is_brought(&trust.site))
        .collect();
    let rolled_out = rolled_out(evidence);
    let mut compared = 0;
    for copy in &node.others {
        if let Err(why) = &copy.replica {
            unreadable.add(|| why.clone());
        }
        // The scenario does not show the terms of sites that a request has connected.
        let may_have_joined =
            |site: &str| evidence.scenario.has_request("POST /v1/site/join") && is_loose(evidence, site);
        if !taken.iter().any(|trust| trust.site == copy.site)
            && !may_have_joined(&copy.site)
            && !may_have_joined(own_site)
        {
            unasked.add(|| copy.site.clone());
        }
    }
    for trust in taken {
        let missing = missing.entry(trust.site.clone()).or_default();
        let givers: Vec<&NodeEvidence> =
            evidence.nodes.iter().filter(|other| evidence.site_of(other) == Some(&trust.site)).collect();
        let asked = trust.from.iter().map(|name| &**name);
        let mut asked = asked.chain(givers.iter().filter(|giver| brings(giver)).map(|giver| &*giver.name));
        let terms =
            asked.find_map(|name| evidence.scenario.trusts_of(name).into_iter().find(|trust| trust.site == own_site));
        for giver in givers {
            let Ok(journal) = giver.reader() else { continue };
            let gate = Gate::new(terms, giver, &rolled_out);
            let is_akin = |of: JournalId| of == giver.journal_id || of.0 == giver.journal_id.0 && of.1.is_branch();
            let copies = node.others.iter().filter(|copy| copy.site == trust.site && is_akin(copy.journal_id));
            let readers: BTreeMap<JournalId, Reader> =
                copies.filter_map(|copy| Some((copy.journal_id, copy.replica.as_ref().ok()?.reader()))).collect();
            let names = Names::of([&journal]);
            let names_here = Names::of(readers.values());
            // Archived records may have been deleted from a cloud's replicas.
            let early = epoch().as_millis() + (evidence.stopped().0 / 1_000_000) as i64 - ARRIVES_MS;
            let archived_of = |of: &JournalId| (*of, Class::ALL.map(|class| node.archived(class, &trust.site, *of)));
            let archived = BTreeMap::from_iter(readers.keys().chain([&giver.journal_id]).map(archived_of));
            let is_excused = |row: &RecordRef<'_>| {
                let is_aged =
                    !is_cloud && row.kind.class() == Class::Raw && row.committed_at() <= evidence.aged_until(node);
                let archived = names.at(&names_here, giver.journal_id, row.seq.0).and_then(|here| archived.get(&here));
                is_aged
                    || row.hlc.wall_ms() > early
                    || archived.is_some_and(|of| of[row.kind.class() as usize].contains(row.seq.0))
            };
            let counted = compare(giver.journal_id, &journal, &readers, &gate, is_excused, missing, &mut more);
            compared += counted.unwrap_or_else(|why| {
                unreadable.add(|| why);
                0
            });
        }
    }
    said.compared(compared);
    said.tell(&unreadable, "copies of another site's records cannot be read");
    said.tell(&unasked, "copies are of a site of which nothing is fetched");
    said.tell(&more, "parts of records are there that the box may not have, or are there twice");
    compared
}

/// Whether a site begins without trust in any other.
fn is_loose(evidence: &Evidence, site: &str) -> bool {
    evidence.scenario.nodes_of(site).all(|node| node.trusts.is_empty())
}

/// The rules that a cloud gives its sites.
fn rolled_out(evidence: &Evidence) -> Vec<RuleSpec> {
    let rules = evidence.scenario.rollouts.iter().flat_map(|rollout| &rollout.rules);
    rules.filter_map(|(name, rule)| toml::from_str(&format!("name = {name:?}\n{rule}")).ok()).collect()
}

/// The sharing policy of a site.
struct Gate {
    classes: Vec<Class>,
    devices: Vec<String>,
    /// Windows and rules whose keys are devices.
    by_device: BTreeSet<String>,
}

impl Gate {
    fn new(terms: Option<&TrustSpec>, giver: &NodeEvidence, rolled_out: &[RuleSpec]) -> Gate {
        let windows = giver.config.windows.iter().filter(|window| window.by == GroupBy::Device);
        let windows: Vec<String> = windows.map(|window| format!("window {}", window.name)).collect();
        let of_device = |rule: &&RuleSpec| match &rule.when {
            Condition::Window { window, .. } => windows.contains(&format!("window {window}")),
            _ => true,
        };
        let rules =
            giver.config.rules.iter().chain(rolled_out).filter(of_device).map(|rule| format!("rule {}", rule.name));
        let rules: Vec<String> = rules.collect();
        Gate {
            classes: terms.map(|terms| terms.classes.clone()).unwrap_or_default(),
            devices: terms.map(|terms| terms.devices.clone()).unwrap_or_default(),
            by_device: windows.into_iter().chain(rules).collect(),
        }
    }

    fn allows(&self, class: Class, device: Option<&str>) -> bool {
        let all = self.devices.iter().any(|pattern| pattern == "*");
        let device = || match device {
            Some(device) => self.devices.iter().any(|pattern| Pattern::new(pattern).matches(device)),
            None => false,
        };
        self.classes.contains(&class) && (all || device())
    }
}

fn compare(
    journal_id: JournalId,
    journal: &Reader,
    copies: &BTreeMap<JournalId, Reader>,
    gate: &Gate,
    is_excused: impl Fn(&RecordRef<'_>) -> bool,
    missing: &mut Tally,
    more: &mut Tally,
) -> Result<u64, String> {
    let (mut allowed, mut excused, mut known) = (Parts::new(), BTreeSet::new(), BTreeSet::new());
    each(journal, |row| {
        known.insert(row.seq.0);
        if is_excused(row) {
            excused.insert(row.seq.0);
        }
        parts(row, gate, |device, digest| {
            let may = gate.allows(class_of(row.kind), device) || row.kind == RecordKind::DropRange;
            if may && gate.classes.contains(&class_of(row.kind)) {
                *allowed.entry((row.seq.0, digest)).or_default() += 1;
            }
        });
    })?;
    let mut found = Parts::new();
    let names = Names::of([journal]);
    let names_here = Names::of(copies.values());
    for (here, copy) in copies {
        each(copy, |row| {
            // The other site may have lost it in a restore.
            let is_of_journal = names_here.at(&names, *here, row.seq.0) == Some(journal_id);
            parts(row, gate, |device, digest| {
                *found.entry((row.seq.0, digest)).or_default() += u64::from(is_of_journal);
                let may = gate.allows(class_of(row.kind), device) || row.kind == RecordKind::DropRange;
                if !(may || is_of_journal && known.contains(&row.seq.0)) {
                    more.add(|| format!("record {} of {}", row.seq.0, journal_id.0.short()));
                }
            });
        })?;
    }
    for (part, times) in &allowed {
        if found.get(part).unwrap_or(&0) < times && !excused.contains(&part.0) {
            missing.add(|| format!("record {} of {}", part.0, journal_id.0.short()));
        }
    }
    for (part, times) in found.iter().filter(|(part, _)| known.contains(&part.0)) {
        if *times > *allowed.get(part).unwrap_or(&0) {
            more.add(|| format!("record {} of {}", part.0, journal_id.0.short()));
        }
    }
    Ok(found.values().sum())
}

/// Calls `part` for each part of a record, with its device (if it has only one) and its digest.
fn parts(row: &RecordRef<'_>, gate: &Gate, mut part: impl FnMut(Option<&str>, u64)) {
    match row.kind {
        RecordKind::Events => {
            let Ok(batch) = block::Decoder::new().decode(row.payload) else { return };
            for run in batch.runs() {
                for at in run.rows() {
                    let cells: Vec<String> =
                        batch.columns.iter().map(|column| format!("{:?}", column.value(at))).collect();
                    let told = (batch.device(run), batch.times[at].0, batch.seq(at), cells);
                    part(Some(batch.device(run)), digest(&told));
                }
            }
        }
        RecordKind::Panes => decode_panes(row.payload).unwrap_or_default().iter().for_each(|pane| {
            let device = gate.by_device.contains(&format!("window {}", pane.window)).then_some(&*pane.key);
            part(device, digest(&record::encode(pane)));
        }),
        RecordKind::Alerts => list(row, |alert: &Alert| {
            let device = gate.by_device.contains(&format!("rule {}", alert.rule)).then_some(&*alert.key);
            part(device, digest(&record::encode(alert)));
        }),
        RecordKind::Late => list(row, |late: &LateEvent| part(Some(&late.device), digest(&record::encode(late)))),
        RecordKind::Homes => list(row, |home: &Home| part(Some(&home.device), digest(&record::encode(home)))),
        RecordKind::Twin => list(row, |twin: &(String, Reported)| part(Some(&twin.0), digest(&record::encode(twin)))),
        RecordKind::LeftOut => list(row, |left: &LeftOut| part(Some(&left.device), digest(&record::encode(left)))),
        RecordKind::DropRange => part(None, digest(&row.payload)),
        // It has only an identifier.
        RecordKind::Corrected => {}
    }
}

fn list<T: serde::de::DeserializeOwned>(row: &RecordRef<'_>, f: impl FnMut(&T)) {
    record::decode::<Vec<T>>(row.payload).unwrap_or_default().iter().for_each(f);
}

fn digest(told: &impl Hash) -> u64 {
    FixedState::with_seed(5).hash_one(told)
}
