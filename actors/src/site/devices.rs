//! What a site has set for a device, as its clouds and other sites get it. They learn of all other devices from events.

use millpond_core::{record, time::Timestamp};
use millpond_link::sites::rows::Kind as ShelfKind;
use millpond_mesh::joined::{Join, Kind};
use millpond_query::Json;
use millpond_store::ReadError;
use serde::{Deserialize, Serialize};

use super::mirrors::MirrorKey;
use crate::DataPlaneHandle;

/// Its key is the name of the device.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DeviceRow {
    /// One more than that of the version that its writer knew.
    pub revision: u64,
    pub is_registered: bool,
    pub desired: serde_json::Map<String, Json>,
    /// When it last got a content. A tombstone of that time covers it.
    pub at: Timestamp,
}

impl Join for DeviceRow {
    fn join(&self, other: &DeviceRow) -> DeviceRow {
        let rank = |row: &DeviceRow| (row.revision, record::encode(row));
        if rank(other) > rank(self) { other } else { self }.clone()
    }
}

impl DataPlaneHandle {
    /// The node's own site has an empty name.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn device_row(&self, site: &str, device: &str) -> Result<Option<DeviceRow>, ReadError> {
        let stored = MirrorKey { site, kind: Kind::Device, key: device.as_bytes() }.read(&self.reader)?;
        Ok(stored.and_then(|bytes| record::decode(&bytes).ok()))
    }

    /// The devices that another site has registered. Those that have sent events may be missing.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn registered_at(&self, site: &str, only: Option<&[String]>) -> Result<Vec<String>, ReadError> {
        let names = match (only, self.site.rows.mirrors().of(ShelfKind::Devices, site)) {
            (_, None) => Vec::new(),
            (Some(only), Some(_)) => only.to_vec(),
            (None, Some(marks)) => marks.iter().map(|(name, _)| name.to_owned()).collect(),
        };
        let mut registered = Vec::new();
        for name in names {
            if self.device_row(site, &name)?.is_some_and(|row| row.is_registered) {
                registered.push(name);
            }
        }
        Ok(registered)
    }
}
