//! Firmware: signed images, their rollouts, and what devices report and download.

pub mod signature;

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::time::Span;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, DEFAULT_TENANT};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::devices::Fields;

/// Changes return when they are on disk.
#[boxed_async]
pub trait FirmwareApi: Send + Sync {
    fn overview(&self) -> Firmware;
    async fn add_piece(&self, content: Bytes) -> Result<Piece, ApiError>;
    async fn add_image(&self, image: NewImage) -> Result<FirmwareImage, ApiError>;
    async fn remove_image(&self, device_type: &str, version: &str) -> Result<FirmwareImage, ApiError>;
    async fn roll_out(&self, rollout: NewFirmwareRollout) -> Result<FirmwareRollout, ApiError>;
    async fn roll_back(&self, id: &str, by: &str) -> Result<FirmwareRollout, ApiError>;
    /// Waits up to `wait` for an offer.
    async fn report(&self, device: &str, report: FirmwareReport, wait: Span) -> Result<Offered, ApiError>;
    /// The same for MQTT: this and later offers are published on the device's topic.
    async fn subscribe(&self, device: &str, report: FirmwareReport) -> Result<(), ApiError>;
    /// Rollouts no longer wait for the device. Returns whether it was known.
    async fn forget(&self, device: &str) -> Result<bool, ApiError>;
    /// The size of a file, and its bytes from `from` to the end of that piece.
    async fn read(&self, file: &str, from: u64) -> Result<(u64, Bytes), ApiError>;
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Piece {
    /// BLAKE3, in hexadecimal.
    pub hash: String,
}

/// What a device checks before it installs a file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Signed {
    #[serde(rename = "type")]
    pub device_type: String,
    pub version: String,
    pub size: u64,
    /// In hexadecimal.
    pub sha512: String,
    /// Ed25519, in hexadecimal, of five lines: `millpond-firmware-1`, type, version, size and `sha512`.
    pub signature: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewImage {
    pub signed: Signed,
    /// In hexadecimal.
    pub public_key: String,
    /// Hashes of the pieces. All but the last have 256 KiB.
    pub pieces: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FirmwareImage {
    #[serde(flatten)]
    pub signed: Signed,
    /// Epoch milliseconds.
    pub added: i64,
    /// Sizes of the deltas, by earlier version.
    pub deltas: BTreeMap<String, u64>,
    /// Number of devices that run it.
    pub devices: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewFirmwareRollout {
    pub firmware_version: String,
    /// Needed when several types have this version.
    #[serde(rename = "type")]
    pub device_type: Option<String>,
    #[serde(default)]
    pub policy: FirmwarePolicy,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct FirmwarePolicy {
    /// Percentage of the devices that have the firmware after each wave.
    pub waves: Vec<u8>,
    /// The rollout is rolled back when a higher percentage of the devices in its waves so far fails.
    pub failures_max: u8,
    /// How long a device must run the firmware to count as healthy.
    pub healthy_for: Span,
    /// How much longer a wave waits for its devices. A device that is silent for as long after the installation has failed.
    pub patience: Span,
    /// When devices may install, such as `Mon-Fri 22:00-05:00`. Default: always.
    pub hours: Option<String>,
    /// For `hours`. Default: `ingest.time_zone` of the device's node, or UTC.
    pub time_zone: Option<String>,
    /// The least value of `battery` in the state of a device.
    pub min_battery: Option<f64>,
    /// A condition in CEL on the state of a device: that of its report, its reported state and its registry entry.
    pub when: Option<String>,
    /// Patterns of names.
    pub devices: Vec<String>,
    /// On a cloud node: patterns of sites.
    pub sites: Vec<String>,
    /// On a cloud node: the tenant of the sites.
    pub tenant: String,
}

impl Default for FirmwarePolicy {
    fn default() -> FirmwarePolicy {
        FirmwarePolicy {
            waves: vec![5, 25, 100],
            failures_max: 5,
            healthy_for: Span::from_secs(600),
            patience: Span::from_secs(3600),
            hours: None,
            time_zone: None,
            min_battery: None,
            when: None,
            devices: vec!["*".into()],
            sites: vec!["*".into()],
            tenant: DEFAULT_TENANT.into(),
        }
    }
}

/// How far a device is. Devices report `downloaded`, `verified`, `installed` and `failed`; the node derives the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FirmwareStep {
    #[default]
    Waiting,
    Offered,
    Downloaded,
    Verified,
    Installed,
    Running,
    Healthy,
    Failed,
    RolledBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FirmwarePhase {
    Running,
    /// Devices that missed their wave still get the firmware.
    Done,
    RolledBack,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct FirmwareRollout {
    pub id: String,
    #[serde(rename = "type")]
    pub device_type: String,
    pub firmware_version: String,
    pub policy: FirmwarePolicy,
    /// Epoch milliseconds.
    pub begun: i64,
    pub phase: FirmwarePhase,
    /// From 1.
    pub wave: usize,
    /// Why it was rolled back.
    pub why: String,
    /// Numbers of devices, without those that a later rollout has.
    pub steps: BTreeMap<FirmwareStep, usize>,
    /// Healthy devices in percent of the healthy and the failed ones.
    pub success_rate: Option<f64>,
    /// Numbers of failed devices.
    pub reasons: BTreeMap<String, usize>,
    /// Up to 100 devices that have failed, or that the rollout waits for.
    pub stragglers: Vec<Straggler>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Straggler {
    /// Empty for the node's own site.
    pub site: String,
    pub device_id: String,
    pub version: String,
    pub step: FirmwareStep,
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Firmware {
    pub images: Vec<FirmwareImage>,
    /// The newest 50, newest first.
    pub rollouts: Vec<FirmwareRollout>,
    /// Numbers of devices, by type and version.
    pub versions: BTreeMap<String, BTreeMap<String, usize>>,
}

#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
pub struct FirmwareReport {
    #[serde(rename = "type")]
    pub device_type: String,
    /// The version that runs.
    pub version: String,
    pub step: Option<FirmwareStep>,
    /// Why it failed.
    #[serde(default)]
    pub reason: String,
    /// Values for the conditions of a rollout, such as `battery`.
    #[serde(default)]
    pub state: Fields,
}

/// Empty when the device should do nothing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Offered {
    /// Return to this version. A device that still has it needs no file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub roll_back_to: Option<String>,
    #[serde(flatten)]
    pub signed: Option<Signed>,
    /// Path of the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Path of a patch for the running version, as from `zstd --patch-from`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delta: Option<String>,
}
