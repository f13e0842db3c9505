//! The descriptions of devices, and the machines of a type.

use bytes::Bytes;
use millpond_core::{
    admission::trial::TrialCounts,
    description::{
        Description,
        rows::{ClockGuess, Guess},
    },
};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, scope::Scope, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{audit::Author, configuration::Applied};

#[boxed_async]
pub trait MachineApi: Send + Sync {
    async fn describe(&self, scope: &Scope, device: &str) -> Result<Described, ApiError>;

    /// Adds or changes a machine for each row of a table.
    async fn import(&self, table: Bytes, options: Import, by: Author) -> Result<Applied, ApiError>;

    async fn make_type(&self, wanted: NewType, by: Author) -> Result<Applied, ApiError>;

    async fn trials(&self) -> Result<Trials, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "DescribedDevice")]
pub struct Described {
    pub device_id: String,
    pub description: Description,
    /// How the site reads digits in quotes where nothing is declared. `type` in a machine's `metrics` overrides that.
    pub guesses: Vec<Guess>,
    /// Which values the site takes for the time of an event, or no longer does, although their names do not say so.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clock_guesses: Vec<ClockGuess>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Import {
    /// Of the rows that name none.
    #[serde(rename = "type")]
    pub device_type: Option<String>,
    pub sheet: Option<String>,
    pub dry_run: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewMachineType")]
pub struct NewType {
    /// The machine or source whose keys the type gets. It becomes the type's first machine.
    pub machine: String,
    /// A new name, or that of a device type that describes no machines yet.
    pub name: String,
    /// Only checks the changes. Default: false.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SchemaTrials")]
pub struct Trials {
    pub trials: Vec<Trial>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// What a schema on trial has found at all nodes, since it was changed or they have started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SchemaTrial")]
pub struct Trial {
    #[serde(rename = "type")]
    pub device_type: String,
    pub schema: String,
    /// From this time on, all nodes that respond have counted. In epoch milliseconds, and `null` before the first event.
    pub since: Option<i64>,
    #[serde(flatten)]
    pub counts: TrialCounts,
}
