//! What the checkers get after a run: the journals on disk, the observations of clients, and the injected faults.

use std::collections::BTreeMap;

use millpond_cluster::rehearsal::Dialect;
use millpond_core::{
    epoch::EpochId,
    ids::{Incarnation, Origin},
    ranges::RangeSet,
    record::Class,
    time::{Span, Timestamp},
};
use millpond_lake::{Lakes, Source};
use millpond_node::config::Config;
use millpond_store::{Reader, ReplicaStore, Store};

use crate::{
    asking::Response,
    oracle::Answer,
    rehearsal::authority,
    scenario::{Fault, Injection, Scenario},
    witness::Witness,
    world::{bucket::StoreStats, clock::epoch, core::Instant, disk::DiskStats, net::NetStats, trace::Divergence},
};

/// One sequence of records: that of a node between two losses of its data.
pub type JournalId = (Origin, Incarnation);

/// Everything known after a run.
pub struct Evidence {
    pub scenario: Scenario,
    pub seed: u64,
    pub witness: Witness,
    /// Without those that were destroyed.
    pub nodes: Vec<NodeEvidence>,
    /// In the order of time.
    pub injections: Vec<Injection>,
    pub net: NetStats,
    /// When devices stopped measuring, and when the run was over.
    pub ended: (Instant, Instant),
    pub divergence: Option<Divergence>,
    /// `None`: the scenario has no `recovers_within`.
    pub recovery: Option<Recovery>,
    /// The answers to the assertions in the same run without faults, if these are needed.
    pub without_faults: Option<BTreeMap<(usize, String), Response>>,
    /// The answers of the oracle's unfailing node, by the first node of each site.
    pub unfailing: BTreeMap<String, Vec<Answer>>,
}

/// The state of the nodes when everything worked again after the faults, or when the time for that was over.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    pub at: Instant,
    /// The number of things that must work.
    pub compared: u64,
    /// Those that did not.
    pub pending: Vec<String>,
}

/// One node, after a clean shutdown.
pub struct NodeEvidence {
    pub name: String,
    pub config: Config,
    /// Its journal; `Err`: why it could not be opened at the end.
    pub journal: Result<Store, String>,
    /// Its journal as it was when the time leapt. Ended alerts do not outlast a leap.
    pub before_leap: Option<Store>,
    /// The identity of its journal.
    pub journal_id: JournalId,
    /// Its replicas of other nodes' journals.
    pub copies: Vec<ReplicaEvidence>,
    /// Its replicas of other sites' records.
    pub others: Vec<OtherSiteReplica>,
    /// By sink.
    pub undelivered: BTreeMap<String, Undelivered>,
    /// The results of sites that it published, if it is a cloud node.
    pub given: Vec<PublishedResults>,
    /// Its archive, if it is a cloud node.
    pub lake: Option<LakeEvidence>,
    pub disk: DiskStats,
    pub boots: u32,
    /// Times at which the wall clock was changed, and by how many ns it was wrong from then on.
    pub clock_errors: Vec<(Instant, i64)>,
    /// When an operator repaired the journal, and the result.
    pub repairs: Vec<(Instant, String)>,
    /// The periods in which its process was up. The last one ends with the run.
    pub up: Vec<(Instant, Instant)>,
    pub samples: Vec<Sample>,
    /// Its metrics whenever its process ended. The next sample is too late for these.
    pub last_metrics: Vec<(Instant, BTreeMap<String, f64>)>,
    /// The reasons for failed starts, with their counts.
    pub failed_starts: BTreeMap<String, u64>,
    /// Empty without a launcher.
    pub programs: crate::site::ProgramHistory,
}

/// A node that was lost permanently.
pub struct Destroyed<'a> {
    pub name: &'a str,
    pub origin: Origin,
    pub at: Instant,
}

/// A replica of another node's journal.
pub struct ReplicaEvidence {
    pub journal_id: JournalId,
    /// `Err`: why it could not be opened at the end.
    pub replica: Result<ReplicaStore, String>,
}

/// A replica of another site's records.
pub struct OtherSiteReplica {
    pub site: String,
    pub journal_id: JournalId,
    /// `Err`: why it could not be opened at the end.
    pub replica: Result<ReplicaStore, String>,
}

/// The archive of a cloud node, as it is in the object store.
pub struct LakeEvidence {
    /// `Err`: why it could not be opened at the end.
    pub lakes: Result<Lakes, String>,
    pub store: StoreStats,
}

/// Results of one journal that a cloud node published together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedResults {
    /// Boots of the node, and disks that it had lost.
    pub boot: (u32, u32),
    pub site: String,
    pub journal_id: JournalId,
    /// In the order in which they were published.
    pub records: Vec<PublishedRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedRecord {
    pub seq: u64,
    /// The journals on whose behalf it holds results, and the last record that was known of each, with its epoch.
    pub of: Vec<(JournalId, u64, Option<EpochId>)>,
}

/// Sizes at a point in time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    pub at: Instant,
    pub up: bool,
    pub disk_used: u64,
    pub disk_free: u64,
    /// Bytes in the network towards the node's programs.
    pub buffered: u64,
    /// Bytes on its uplinks in both directions, by the cloud's site name.
    pub carried: BTreeMap<String, u64>,
    /// The node's own metrics, by name with labels, as `/metrics` shows them; counters of one boot.
    pub metrics: BTreeMap<String, f64>,
}

#[derive(Debug, Default)]
pub struct Undelivered {
    /// The keys of its dead letters.
    pub refused: std::collections::BTreeSet<String>,
    pub lost: u64,
}

impl NodeEvidence {
    /// # Errors
    /// Why the journal could not be opened.
    pub fn reader(&self) -> Result<Reader, &str> {
        self.journal.as_ref().map(Store::reader).map_err(String::as_str)
    }

    /// Sequence numbers of another site's records of a class that count in its archive.
    pub fn archived(&self, class: Class, site: &str, (origin, incarnation): JournalId) -> RangeSet {
        let lake = self.lake.as_ref().and_then(|archive| archive.lakes.as_ref().ok()).map(|lakes| lakes.of(class));
        let source = Source { site: site.into(), origin, incarnation };
        lake.and_then(|lake| lake.newest().ledger.of(&source).cloned()).unwrap_or_default()
    }

    /// Converts a reading of its wall clock to true ms since 1970. Drift is ignored.
    pub fn true_ms(&self, wall_ms: i64) -> i64 {
        let began = |at: Instant| epoch().as_millis() + (at.0 / 1_000_000) as i64;
        let mut said = self.clock_errors.iter().rev().map(|(at, error)| (*at, wall_ms - error / 1_000_000));
        said.clone().find(|(at, ms)| *ms >= began(*at)).or_else(|| said.next_back()).map_or(wall_ms, |(_, ms)| ms)
    }
}

impl Evidence {
    /// The site that a node belongs to, if it uses the same protocol as its peers.
    pub fn site_of(&self, node: &NodeEvidence) -> Option<&str> {
        let spec = self.scenario.nodes.iter().find(|spec| spec.name == node.name)?;
        spec.site.as_deref().filter(|_| spec.wire != Dialect::Alien)
    }

    /// A node and its peers. A node without a site has none.
    pub fn mates<'a>(&'a self, node: &'a NodeEvidence) -> Vec<&'a NodeEvidence> {
        match self.site_of(node) {
            Some(site) => self.nodes.iter().filter(|other| self.site_of(other) == Some(site)).collect(),
            None => vec![node],
        }
    }

    /// Whether two nodes are the same one, or of one site. They may have been destroyed.
    pub fn are_mates(&self, one: &str, other: &str) -> bool {
        let site = |name: &str| self.scenario.nodes.iter().find(|spec| spec.name == name)?.site.as_deref();
        one == other || site(one).is_some() && site(one) == site(other)
    }

    /// The nodes that a site has lost permanently.
    pub fn destroyed(&self, site: &str) -> Vec<Destroyed<'_>> {
        let of_site = self.scenario.nodes.iter().filter(|spec| spec.site.as_deref() == Some(site));
        let destroyed = of_site.filter_map(|spec| {
            let is_end = |fault: &Fault| matches!(fault, Fault::Destroy { node, .. } if *node == spec.name);
            let at = Instant(self.injections.iter().find(|injection| is_end(&injection.fault))?.at_ns);
            Some(Destroyed { name: &spec.name, origin: authority(self.seed, site).origin(&spec.name), at })
        });
        destroyed.collect()
    }

    /// When the shutdown of the nodes began.
    pub fn stopped(&self) -> Instant {
        self.ended.0.after(self.scenario.settle.0.max(0) as u64)
    }

    /// The node may have deleted events up to this time for their age.
    pub fn aged_until(&self, node: &NodeEvidence) -> Timestamp {
        let end = epoch().saturating_add(Span(self.ended.1.0 as i64));
        end.saturating_sub(node.config.retention.raw_max_age())
    }

    pub fn node(&self, name: &str) -> Option<&NodeEvidence> {
        self.nodes.iter().find(|node| node.name == name)
    }
}
