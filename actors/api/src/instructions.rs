//! What the users of a cloud ask of its sites, and what the sites say about themselves.
//!
//! The instructions for a site wait in the cloud's table of commands, under the name [`queue`]. So they are on disk, in
//! order and at every node. The site notes those that it has carried out in its own table, under the name [`ledger`].

use std::collections::BTreeMap;

use async_trait::async_trait;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    audit::Author,
    commands::{Command, CommandStatus, NewCommand},
    devices::Fields,
    twins::Twin,
};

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

#[async_trait]
pub trait InstructionApi: Send + Sync {
    /// The sites that have a device of this name.
    fn sites_of(&self, device: &str) -> Vec<String>;

    /// Returns when the instruction is on disk. Fails at once if the site does not permit it.
    async fn instruct(&self, site: &str, instruction: Instruction) -> Result<Instructed, ApiError>;

    /// The status of a command for a device of a site. `None` if the cloud has none with this id for that device.
    async fn command_status_at(&self, site: &str, device: &str, id: &str) -> Result<Option<CommandStatus>, ApiError>;

    /// Those that have no outcome yet, in order.
    async fn waiting(&self, site: &str) -> Result<Vec<(Command, Action)>, ApiError>;

    /// The state that the device has reported, beside the desired one as far as the cloud has set it.
    fn twin(&self, site: &str, device: &str, desired: Value) -> Twin;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Instruction {
    pub author: Author,
    pub action: Action,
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
}

impl Action {
    /// The word for it in `site trust --permit`.
    pub fn permit(&self) -> &'static str {
        match self {
            Action::Command { .. } => "commands",
            Action::Desire { .. } => "desired",
            Action::Register { .. } | Action::Quarantine { .. } => "registry",
            Action::Acknowledge { .. } | Action::Mute { .. } | Action::Unmute { .. } => "alerts",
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
            Action::Acknowledge { .. } => None,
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
    /// The version and the health of the member that reports.
    pub version: String,
    pub health: String,
    /// What the cloud may do.
    pub permits: Vec<String>,
    /// The seconds that a limit on bandwidth puts between its messages.
    pub pause_s: u32,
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
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Polled {
    /// Another node speaks for the site.
    StandBy,
    /// Each with its id and the seconds until its deadline. A site may not know the kind of an instruction.
    Instructions(Vec<(String, f64, Value)>),
}
