//! Reading the configuration file again.

use async_trait::async_trait;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::Author;

/// The keys that differ from the configuration in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reloaded {
    /// These are in force now.
    pub applied: Vec<String>,
    /// These apply after a restart of the node.
    pub needs_restart: Vec<String>,
}

/// The node's configuration.
#[async_trait]
pub trait ConfigurationApi: Send + Sync {
    /// Reads the configuration file again.
    async fn reload(&self, by: Author) -> Result<Reloaded, ApiError>;

    /// Everything that keeps a text from being a definition of this kind and name.
    fn definition_problems(&self, kind: &str, name: &str, text: &str) -> Vec<String>;
}
