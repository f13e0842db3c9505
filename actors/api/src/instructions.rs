//! What the users of a cloud ask of its sites, and what the sites say about themselves.
//!
//! The instructions for a site wait in the cloud's table of commands, under the name [`queue`]. So they are on disk, in
//! order and at every node. The site notes those that it has carried out in its own table, under the name [`ledger`].

use std::collections::BTreeMap;

use millpond_core::schema::Pattern;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    alerts::WaitingAction,
    audit::Author,
    commands::{Command, CommandStatus, NewCommand},
    devices::Fields,
    fleet::{FleetApi, NewDiagnostics},
    overview::NodeHealth,
    twins::Twin,
};

/// The key in the outcome of a resolution by which a site says that it does not have the alert.
pub const UNKNOWN_ALERT: &str = "unknown_alert";

pub fn queue(site: &str) -> String {
    format!("$site:{site}")
}

pub fn ledger(cloud: &str) -> String {
    format!("$cloud:{cloud}")
}

/// Whether the name is that of a queue or a ledger, to which no user may send commands.
pub fn is_reserved(device: &str) -> bool {
    [queue(""), ledger("")].iter().any(|prefix| device.starts_with(prefix))
}

#[boxed_async]
pub trait InstructionApi: FleetApi + Send + Sync {
    /// The sites that have a device of this name.
    fn sites_of(&self, device: &str) -> Vec<String>;

    /// Returns when the instruction is on disk. Fails at once if the site does not permit it.
    async fn instruct(&self, site: &str, instruction: Instruction) -> Result<Instructed, ApiError>;

    /// The status of a command for a device of a site. `None` if the cloud has none with this id for that device.
    async fn command_status_at(&self, site: &str, device: &str, id: &str) -> Result<Option<CommandStatus>, ApiError>;

    /// Those that have no outcome yet, in order.
    async fn waiting(&self, site: &str) -> Result<Vec<(Command, Action)>, ApiError>;

    /// The state that the device has reported, beside the desired one as far as the cloud has set it.
    fn twin(&self, site: &str, device: &str) -> Twin;

    fn wanted(&self, site: &str, device: &str) -> Wanted;

    /// Leaves the desired state and the registry entry of a device to its site. A new box no longer gets them.
    async fn withdraw(&self, site: &str, device: &str, by: &str) -> Result<(), ApiError>;
}

/// What a cloud keeps for a device of a site, and gives to whichever box the site has.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "WantedForDevice")]
pub struct Wanted {
    pub desired: Fields,
    pub registry: Option<Fields>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Instruction {
    pub author: Author,
    pub action: Action,
    /// The cloud also keeps the action as a wish with this stamp.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Command {
        device: String,
        command: NewCommand,
    },
    Desire {
        device: String,
        patch: Fields,
    },
    Register {
        device: String,
        fields: Fields,
    },
    Quarantine {
        device: String,
        is_on: bool,
    },
    Acknowledge {
        alert: String,
        note: Option<String>,
        resolves: bool,
    },
    /// It ends with the deadline of the instruction.
    Mute {
        rule: Option<String>,
        device: Option<String>,
        note: Option<String>,
        seconds: f64,
    },
    Unmute {
        rule: Option<String>,
        device: Option<String>,
    },
    Diagnose(NewDiagnostics),
}

impl Action {
    /// The word for it in `site trust --permit`.
    pub fn permit(&self) -> &'static str {
        match self {
            Action::Command { .. } => "commands",
            Action::Desire { .. } => "desired",
            Action::Register { .. } | Action::Quarantine { .. } => "registry",
            Action::Acknowledge { .. } | Action::Mute { .. } | Action::Unmute { .. } => "alerts",
            Action::Diagnose(_) => "diagnostics",
        }
    }

    /// What it does to an alert of its site.
    pub fn for_alert(&self, id: &str, rule: &str, key: &str) -> Option<WaitingAction> {
        let matches =
            |pattern: &Option<String>, name| pattern.as_ref().is_none_or(|pattern| Pattern::new(pattern).matches(name));
        match self {
            Action::Acknowledge { alert, resolves: true, .. } if alert == id => Some(WaitingAction::Resolve),
            Action::Acknowledge { alert, .. } if alert == id => Some(WaitingAction::Acknowledge),
            Action::Mute { rule: rules, device, .. } if matches(rules, rule) && matches(device, key) => {
                Some(WaitingAction::Shelve)
            }
            Action::Unmute { rule: rules, device } if matches(rules, rule) && matches(device, key) => {
                Some(WaitingAction::Unshelve)
            }
            _ => None,
        }
    }

    /// The device or the pattern of devices. An acknowledgement concerns that of its alert.
    pub fn device(&self) -> Option<&str> {
        match self {
            Action::Command { device, .. }
            | Action::Desire { device, .. }
            | Action::Register { device, .. }
            | Action::Quarantine { device, .. } => Some(device),
            Action::Mute { device, .. } | Action::Unmute { device, .. } => Some(device.as_deref().unwrap_or("*")),
            Action::Acknowledge { .. } | Action::Diagnose(_) => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Instructed {
    pub site: String,
    #[serde(flatten)]
    pub status: CommandStatus,
}

/// A response, with what a cloud has asked of a site for it.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[schemars(rename = "Instructed{T}")]
pub struct WithInstruction<T> {
    #[serde(flatten)]
    pub response: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instruction: Option<Instructed>,
}

/// A site, as it has last described itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SiteReport {
    /// The state of each member, by name.
    pub members: BTreeMap<String, String>,
    /// The version of the member that reports.
    pub version: String,
    /// The worst health of a member.
    pub health: String,
    /// The members that respond, by name. Sites of version 0.3 report none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub nodes: BTreeMap<String, NodeHealth>,
    /// The answers of the cloud have these, and its list of sites does not.
    #[serde(skip_serializing_if = "millpond_core::alert::Details::is_empty")]
    #[schemars(skip)]
    pub alerts: millpond_core::alert::Details,
    /// Whether the cloud gets its mutes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_mutes: bool,
    /// The number of devices whose desired state or registry entry in the cloud the site does not permit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unmet: Option<usize>,
    /// What the cloud may do.
    pub permits: Vec<String>,
    /// What the cloud gets: `classes`, `devices` and `masks`. A new box of the site begins with it. Missing for sites before
    /// version 0.6, and if it exceeds 6,000 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sharing: Option<serde_json::Value>,
    /// The seconds that a limit on bandwidth puts between its messages.
    pub pause_s: u32,
    /// Only a cell has this: the sites that its totals may lack.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lacks: Option<Vec<crate::windows::Lack>>,
}

impl SiteReport {
    /// Whether its version compares what the cloud wants with what it has.
    pub fn keeps_wishes(&self) -> bool {
        self.unmet.is_some()
    }
}

/// From a node of a site. The cloud responds when it has instructions, or after a while.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Poll {
    /// If it has changed.
    pub report: Option<SiteReport>,
    /// By id, in the form of a device's response.
    pub outcomes: BTreeMap<String, Value>,
    /// The commands that wait for their devices.
    pub running: Vec<String>,
    /// The digests of the cloud's wishes with which the site has nothing to do. Version 0.3 keeps no wishes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wishes: Vec<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Polled {
    /// Another node speaks for the site.
    StandBy,
    /// Each with its id and the seconds until its deadline. A site may not know the kind of an instruction.
    Instructions(Vec<(String, f64, Value)>),
    /// No instruction is due, but the cloud's wishes have another digest.
    Wishes(u64),
}
