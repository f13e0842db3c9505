//! Commands to devices. They are stored on disk until the device has responded or the deadline has passed.

use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[boxed_async]
pub trait CommandApi: Send + Sync {
    /// Returns when the command is on disk.
    async fn send_command(&self, device: &str, command: NewCommand) -> Result<CommandStatus, ApiError>;

    /// The unfinished commands of a device, in order.
    async fn commands(&self, device: &str, limit: usize) -> Result<Commands, ApiError>;

    async fn command_status(&self, device: &str, id: &str) -> Result<CommandStatus, ApiError>;

    /// Stores the response of a device to a command. An object with the key `error` means that the command failed.
    async fn answer_command(&self, device: &str, id: &str, answer: Value) -> Result<CommandStatus, ApiError>;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCommand {
    /// A second command with the same id changes nothing, and the response describes the first one. Default: a new id.
    pub id: Option<String>,
    pub name: String,
    /// Any JSON.
    #[serde(default)]
    pub body: Value,
    /// Seconds until the command expires. Default: 3600.
    pub deadline_s: Option<f64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct CommandStatus {
    pub id: String,
    #[serde(flatten)]
    pub status: Status,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "status", rename_all = "snake_case")]
pub enum Status {
    /// Waiting for the device.
    Queued,
    /// Sent to the device, which has not responded yet.
    Sent,
    Delivered {
        /// The response of the device.
        #[serde(default)]
        answer: Value,
    },
    Failed {
        error: String,
    },
    Expired,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Commands {
    pub device_id: String,
    pub commands: Vec<Command>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Command {
    pub id: String,
    pub name: String,
    #[serde(default)]
    pub body: Value,
    /// Epoch milliseconds.
    pub created: i64,
    /// Epoch milliseconds.
    pub deadline: i64,
    #[serde(flatten)]
    pub status: Status,
}
