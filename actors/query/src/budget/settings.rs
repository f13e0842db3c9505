//! The budgets in the configuration.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Limits on the memory that clients make the node use. Sizes include the node's overhead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MemorySettings {
    /// Maximum size in bytes of what all running queries and exports hold, also those in PromQL and those of peers. From
    /// 16 MiB to 1 TiB. Default: 134217728 (128 MiB).
    #[schemars(range(min = 16_777_216, max = 1_099_511_627_776_u64))]
    pub queries_bytes_max: u64,
    /// Maximum size in bytes of the compiled regular expressions of one request in PromQL. From 1 MiB to 1 TiB. Default:
    /// 16777216 (16 MiB).
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub regex_bytes_max: u64,
    /// Maximum size in bytes of all MQTT subscriptions. One of four levels takes about 900 bytes. From 1 MiB to 1 TiB.
    /// Default: 83886080 (80 MiB).
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub subscriptions_bytes_max: u64,
    /// Maximum size in bytes of all retained MQTT messages. Each takes 384 bytes more than its topic and payload. From
    /// 1 MiB to 1 TiB. Default: 83886080 (80 MiB).
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub retained_bytes_max: u64,
    /// Maximum size in bytes of the twins of all devices of the site. Each value takes 160 bytes more than its name and
    /// its JSON. From 1 MiB to 1 TiB. Default: 67108864 (64 MiB).
    #[schemars(range(min = 1_048_576, max = 1_099_511_627_776_u64))]
    pub twins_bytes_max: u64,
    /// Maximum size in bytes of the reported state of one device, and of its desired state. From 4 KiB to 1 TiB.
    /// Default: 1048576 (1 MiB).
    #[schemars(range(min = 4096, max = 1_099_511_627_776_u64))]
    pub device_twin_bytes_max: u64,
    /// The share of one login in the limits for queries, subscriptions, retained messages and twins, as a percentage of
    /// what the other logins leave. An eighth of each limit is reserved for logins that use at most 1/512 of it. From 1
    /// to 100. Default: 75.
    #[schemars(range(min = 1, max = 100))]
    pub login_percent_max: u8,
}

impl Default for MemorySettings {
    fn default() -> MemorySettings {
        MemorySettings {
            queries_bytes_max: 128 << 20,
            regex_bytes_max: 16 << 20,
            subscriptions_bytes_max: 80 << 20,
            retained_bytes_max: 80 << 20,
            twins_bytes_max: 64 << 20,
            device_twin_bytes_max: 1 << 20,
            login_percent_max: 75,
        }
    }
}
