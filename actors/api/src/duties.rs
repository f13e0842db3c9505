//! Work that one node does for its site.

use millpond_core::time::Timestamp;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[boxed_async]
pub trait DutyApi: Send + Sync {
    async fn duties(&self) -> Result<Duties, ApiError>;

    /// Returns when this `attempt` is the only one that will ever carry out a command for a source's equipment.
    ///
    /// # Errors
    /// [`ApiError::Invalid`] when another attempt has begun. After any other error the same attempt can ask again.
    async fn begin_write(&self, source: &str, command: &str, attempt: u64, deadline: Timestamp)
    -> Result<(), ApiError>;
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Duties {
    pub duties: Vec<Duty>,
    /// Always empty.
    pub outdated: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Duty {
    /// `source`: polls it. `sink`: forwards the records of a node that is down. `firmware`: opens the waves of a rollout.
    /// `fetch`: fetches the records of another site. `address`: holds the site's address.
    pub kind: String,
    pub name: String,
    /// The node that does it; `null` while none does.
    pub holder: Option<String>,
    /// The nodes that can do it.
    pub candidates: Vec<String>,
}
