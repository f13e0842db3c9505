//! The entries of the catalog of firmware: images, rollouts, and what devices and nodes run. They are shared rows.

use std::collections::BTreeMap;

use millpond_api::firmware::{FirmwarePhase as Phase, FirmwarePolicy, FirmwareStep as Step, Signed};
use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    record,
    schema::Pattern,
};
use millpond_mesh::joined::Join;
use serde::{Deserialize, Serialize};

pub const PIECE_BYTES: usize = 256 << 10;
pub const FILE_BYTES_MAX: u64 = 2 << 30;
/// The type of the rollouts of the program. Images and nodes have their architecture after it.
pub const PROGRAM_TYPE: &str = "millpond.program";
/// Among the devices, the name of a node begins with this. That of a device cannot.
pub const NODE_MARK: char = '#';

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct File {
    pub name: String,
    pub size: u64,
    pub pieces: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Image {
    pub signed: Signed,
    pub file: File,
    /// By earlier version.
    pub deltas: BTreeMap<String, File>,
    pub added: i64,
    pub is_removed: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    pub id: String,
    pub owner: Origin,
    pub begun: i64,
    pub device_type: String,
    pub version: String,
    pub policy: FirmwarePolicy,
    pub phase: Phase,
    pub why: String,
    /// From 1.
    pub wave: usize,
    /// The waves so far have the devices up to this rank, and `size` is their number in all sites.
    pub through: u64,
    pub size: usize,
    /// Only rollouts of the program have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steering: Option<Steering>,
}

/// It merges apart from the rest of its rollout. The order of the fields decides which of two counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Steering {
    /// Counts pausing and resuming, so it is odd during a pause.
    pub switches: u32,
    pub why: String,
    /// An operator has resumed the rollout in spite of this number of failed nodes.
    pub excused: usize,
    /// The salt of the site that is the first wave.
    pub canary: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Device {
    /// Both are empty for the node's own site.
    pub site: String,
    pub tenant: String,
    pub name: String,
    /// Distinguishes devices with the same name in different sites.
    pub salt: u64,
    pub device_type: String,
    pub version: String,
    /// The rollout to which `previous`, `step` and `reason` belong.
    pub rollout: String,
    pub previous: String,
    pub step: Step,
    pub reason: String,
    /// Epoch milliseconds, but later than the entry that this one replaces.
    pub changed: i64,
    pub changed_by: Option<Origin>,
    /// A node that cannot update itself. `reason` says why.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuses: bool,
    /// The `update.keys` of a node. Empty if its version does not report them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    Image(Box<Image>),
    Rollout(Box<Rollout>),
    Device(Box<Device>),
}

impl Entry {
    pub fn key(&self) -> String {
        match self {
            Entry::Image(image) => format!("i/{}/{}", image.signed.device_type, image.signed.version),
            Entry::Rollout(rollout) => format!("r/{}", rollout.id),
            Entry::Device(device) => format!("d/{}/{}", device.site, device.name),
        }
    }
}

/// The encoding decides between versions that are equal otherwise.
impl Join for Entry {
    fn join(&self, other: &Entry) -> Entry {
        match (self, other) {
            (Entry::Image(own), Entry::Image(theirs)) => {
                let rank =
                    |image: &Image| (image.added, image.is_removed, image.file.name.clone(), record::encode(image));
                Entry::Image(if rank(theirs) > rank(own) { theirs } else { own }.clone())
            }
            (Entry::Device(own), Entry::Device(theirs)) => {
                let rank = |device: &Device| (device.changed, device.changed_by, record::encode(device));
                Entry::Device(if rank(theirs) > rank(own) { theirs } else { own }.clone())
            }
            (Entry::Rollout(own), Entry::Rollout(theirs)) => {
                let rank = |rollout: &Rollout| {
                    let unsteered = Rollout { steering: None, ..rollout.clone() };
                    (rollout.phase, rollout.wave, rollout.why.clone(), record::encode(&unsteered))
                };
                let mut joined = if rank(theirs) > rank(own) { theirs } else { own }.clone();
                joined.steering = own.steering.clone().max(theirs.steering.clone());
                Entry::Rollout(joined)
            }
            // Entries of different sorts never have one key.
            _ => self.clone(),
        }
    }
}

impl File {
    pub fn new(size: u64, pieces: Vec<String>) -> File {
        File { name: format!("{}.bin", &hash(pieces.concat().as_bytes())[..32]), size, pieces }
    }

    pub fn is_valid(&self) -> bool {
        (1..=FILE_BYTES_MAX).contains(&self.size) && self.pieces.len() as u64 == self.size.div_ceil(PIECE_BYTES as u64)
    }

    /// The hash and the size of each piece.
    pub fn parts(&self) -> impl Iterator<Item = (&String, usize)> {
        self.pieces.iter().enumerate().map(|(at, hash)| (hash, PIECE_BYTES.min(self.size as usize - at * PIECE_BYTES)))
    }
}

impl Image {
    pub fn files(&self) -> impl Iterator<Item = &File> {
        self.deltas.values().chain([&self.file])
    }
}

impl Rollout {
    pub fn is_for(&self, site: &str, tenant: &str) -> bool {
        site.is_empty() || self.policy.tenant == tenant && matches(&self.policy.sites, site)
    }

    pub fn is_of_program(&self) -> bool {
        is_program(&self.device_type)
    }

    pub fn includes(&self, device: &Device) -> bool {
        let is_of_type = match self.is_of_program() {
            true => device.is_node() && !device.refuses,
            false => self.device_type == device.device_type,
        };
        is_of_type && self.is_for(&device.site, &device.tenant) && matches(&self.policy.devices, &device.name)
    }

    /// Whether its sites must know the image.
    pub fn needs(&self, Image { signed, .. }: &Image) -> bool {
        match self.is_of_program() {
            true => is_program(&signed.device_type) && signed.version == self.version,
            false => signed.device_type == self.device_type,
        }
    }

    /// Every node computes the same order of devices, and each rollout has another. The nodes of a site have one rank.
    pub fn rank(&self, device: &Device) -> u64 {
        if self.steering.as_ref().is_some_and(|steering| steering.canary == device.salt) {
            return 0;
        }
        let name = if self.is_of_program() { "" } else { &device.name };
        let hash = blake3::hash(format!("{}/{}/{name}", self.id, device.salt).as_bytes());
        u64::from_le_bytes(std::array::from_fn(|at| hash.as_bytes()[at]))
    }

    pub fn has_reached(&self, device: &Device) -> bool {
        self.rank(device) <= self.through || planted::is(Bug::IgnoreWaves)
    }

    pub fn step_of(&self, device: &Device) -> Step {
        if device.rollout == self.id { device.step } else { Step::Waiting }
    }

    #[must_use]
    pub fn next_wave(&self, members: &[&Device]) -> Rollout {
        let canaries = usize::from(self.is_of_program());
        let Some(&percent) = self.policy.waves.get(self.wave.saturating_sub(canaries)) else {
            return Rollout { phase: Phase::Done, ..self.clone() };
        };
        let mut ranks = Vec::from_iter(members.iter().map(|device| self.rank(device)));
        ranks.sort_unstable();
        let size = (ranks.len() * usize::from(percent)).div_ceil(100);
        let through = if percent == 100 { u64::MAX } else { ranks[..size].last().map_or(0, |rank| *rank) };
        Rollout { wave: self.wave + 1, through: through.max(self.through), size, ..self.clone() }
    }

    /// The steps of those of the members that the waves so far have reached.
    pub fn steps_in_wave(&self, members: &[&Device]) -> impl Iterator<Item = Step> {
        members.iter().filter(|member| self.has_reached(member)).map(|member| self.step_of(member))
    }

    pub fn is_paused(&self) -> bool {
        self.steering.as_ref().is_some_and(|steering| steering.switches % 2 == 1)
    }

    /// Pauses it, or resumes it.
    #[must_use]
    pub fn switched(&self, why: String, excused: usize) -> Rollout {
        let before = self.steering.clone().unwrap_or_default();
        let steering = Steering { switches: before.switches.saturating_add(1), why, excused, ..before };
        Rollout { steering: Some(steering), ..self.clone() }
    }

    pub fn excused(&self) -> usize {
        self.steering.as_ref().map_or(0, |steering| steering.excused)
    }
}

impl Device {
    pub fn is_node(&self) -> bool {
        is_program(&self.device_type)
    }

    pub fn node(&self) -> &str {
        self.name.trim_start_matches(NODE_MARK)
    }
}

pub fn matches(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| pattern == "*" || Pattern::new(pattern).matches(name))
}

pub fn hash(content: &[u8]) -> String {
    blake3::hash(content).to_string()
}

pub fn is_program(device_type: &str) -> bool {
    device_type.starts_with(PROGRAM_TYPE)
}
