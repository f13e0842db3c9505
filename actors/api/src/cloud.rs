//! What a cloud node has received from the sites that deliver to it.

use std::collections::BTreeMap;

use millpond_macros::boxed_async;
use millpond_query::{ApiError, budget::Meter, scope::Scope, sql::SqlAnswer, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rollouts::RolloutApi;

/// With a `tenant`, only the sites of that tenant are visible.
#[boxed_async]
pub trait CloudApi: RolloutApi + Send + Sync {
    /// An unknown site has the default tenant.
    fn tenant_of(&self, site: &str) -> String;

    /// Whether a site belongs to another tenant than the default one.
    fn has_tenants(&self) -> bool;

    async fn sites(&self, tenant: Option<&str>) -> Result<Sites, ApiError>;

    async fn site_ledger(&self, tenant: Option<&str>, site: &str) -> Result<SiteLedger, ApiError>;

    async fn archive(&self, tenant: Option<&str>) -> Result<Archive, ApiError>;

    /// Archives all events for which deduplication is final, and merges and deletes files that are due.
    async fn archive_now(&self) -> Result<Archive, ApiError>;

    async fn repair_archive(&self, repair: Repair) -> Result<Repaired, ApiError>;

    /// Takes over the archive of another cloud, with the tenants of its sites.
    async fn adopt_archive(&self) -> Result<Adopted, ApiError>;

    /// Deletes the events of a device. A name that several sites have needs its site.
    async fn forget_device(&self, scope: &Scope, device: &str) -> Result<Forgotten, ApiError>;

    async fn sql(&self, query: SqlQuery, meter: Meter) -> Result<SqlAnswer, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Sites {
    pub sites: Vec<SiteOfCloud>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SiteOfCloud {
    pub site: String,
    pub tenant: String,
    pub region: String,
    pub place: String,
    /// Journals of the site.
    pub nodes: usize,
    /// Journals that are being delivered now.
    pub connected: usize,
    /// Known records, and where they are.
    pub records: u64,
    pub delivered: u64,
    pub at_site: u64,
    pub missing: u64,
    /// When a node of the cloud last heard it since its own start, in ms since 1970.
    pub heard_at: Option<i64>,
    /// The number of its alerts that fire.
    pub firing: usize,
    /// `null` for a site of an earlier version.
    pub report: Option<crate::instructions::SiteReport>,
    #[serde(flatten)]
    pub definitions: AppliedDefinitions,
}

/// The definitions that a site has applied.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppliedDefinitions {
    pub head: Option<String>,
    /// Epoch milliseconds.
    pub head_since: Option<i64>,
    /// The head that the site should apply, and the rollout that requires it.
    pub wanted: Option<String>,
    pub rollout: Option<u64>,
    /// `none`, `away`, `ordered`, `received`, `applied` or `rejected`.
    pub state: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SiteLedger {
    pub site: String,
    pub rows: Vec<JournalLedger>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// Where the records of one journal are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct JournalLedger {
    pub name: String,
    pub origin: String,
    pub incarnation: u32,
    pub records: u64,
    pub delivered: u64,
    /// Excluded from delivery by the site's sharing policy. The results that were computed from them are delivered.
    pub aggregated: u64,
    /// Deleted at the site before they were delivered, by reason.
    pub expired: BTreeMap<String, u64>,
    /// Delivered, but malformed.
    pub quarantined: u64,
    pub missing: u64,
    pub at_site: u64,
    /// Neither `missing` nor `at_site`.
    pub closed: bool,
    /// Results up to this record are part of the cloud's state.
    pub applied: u64,
    pub delivered_by: Option<String>,
    pub clock_ahead_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Repair {
    /// Stop waiting for the events that are still missing. Health no longer names them, but queries do.
    pub accept_loss: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Repaired {
    /// What the repair has done.
    pub changes: Vec<String>,
    /// What is still wrong.
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Adopted {
    /// The archive belonged to this cloud already.
    pub was_own: bool,
    /// The name of the cloud that can only read it from now on, if the archive has named one.
    pub former_owner: Option<String>,
    /// The tenant of each site in the archive.
    pub tenants: BTreeMap<String, String>,
}

/// The newest commit of the archive.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Archive {
    /// The number of the commit.
    pub manifest: u64,
    pub rows: u64,
    pub bytes: u64,
    pub files: Vec<ArchiveFile>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveFile {
    pub path: String,
    pub tenant: String,
    pub day: String,
    /// `warm` or `cold`.
    pub tier: String,
    pub rows: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Forgotten {
    pub device: String,
    pub tenant: String,
    /// Absent when it holds for all sites of the tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Rows that no query returns any more. They are deleted when their files are rewritten.
    pub rows_in_files_to_be_swept: u64,
    /// What may still have data of the device.
    pub not_reached: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlQuery {
    /// For example `SELECT device, avg(value) FROM readings WHERE metric = 'temperature' GROUP BY device`.
    pub sql: String,
    /// Maximum number of rows to return. Default 10000, at most 100000.
    pub limit: Option<u64>,
    /// The tenant whose sites are queried. Default: `default`.
    pub tenant: Option<String>,
}
