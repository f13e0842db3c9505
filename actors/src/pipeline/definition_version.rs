//! Counts the alerts that started to fire under the present definitions. The count is stored with the alerts, so that a
//! restart loses none. Rollouts use it to measure the effect of definitions.

use millpond_core::record;
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};
use serde::{Deserialize, Serialize};

use crate::settings::Settings;

const DEFINED: Rows<Defined> = Rows::new(RowKind::Definitions);

/// The version of the windows, rules, schemas and device types that the site agreed on last. While a node starts with
/// only the definitions of its configuration, these do not count as a new version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Defined {
    hash: String,
    /// Increases when the definitions change.
    pub number: u32,
    /// Alerts that started to fire since then.
    pub fired: u64,
}

impl Defined {
    /// # Errors
    /// When the store cannot be read.
    pub fn read(reader: &Reader) -> Result<Defined, ReadError> {
        Ok(DEFINED.get(reader, b"")?.unwrap_or_default())
    }

    pub fn put(&self) -> Put {
        DEFINED.put(b"", self)
    }

    /// Applies these definitions. Returns whether they differ from those before.
    pub fn agree(&mut self, settings: &Settings) -> bool {
        let Settings { device_types, schemas, windows, rules, .. } = settings;
        let hash = blake3::hash(&record::encode(&(device_types, schemas, windows, rules)));
        let hash = hash.to_hex()[..16].to_owned();
        let are_others = hash != self.hash;
        if are_others {
            *self = Defined { hash, number: self.number.wrapping_add(1), fired: 0 };
        }
        are_others
    }
}
