//! The section `retention.audit`.

use millpond_core::time::Span;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Share;

/// Limits for the audit trail. A full disk deletes nothing of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AuditRetention {
    /// Size in bytes beyond which the oldest records are deleted; on a cloud node for each site. Changes get three
    /// quarters of it. At least 1048576 (1 MiB). Default: 67108864 (64 MiB).
    pub max_bytes: u64,
    /// Age beyond which records are deleted. At least 1m. Default: 400d.
    pub max_age: Span,
}

impl Default for AuditRetention {
    fn default() -> AuditRetention {
        AuditRetention { max_bytes: 64 << 20, max_age: Span::from_secs(400 * 86_400) }
    }
}

impl AuditRetention {
    pub(super) fn bytes_of(&self, share: Share) -> u64 {
        self.max_bytes / 8 * if share == Share::Changes { 6 } else { 1 }
    }
}
