//! The system's rules of time zones.
#![expect(clippy::disallowed_methods, reason = "the folder of time zones is outside the disk of Env")]

use std::path::Path;

use super::os;

/// A file in the folder that `TZDIR` names, or else in the usual one.
pub fn read(name: &str) -> Option<Vec<u8>> {
    let folder = os::var("TZDIR").unwrap_or_else(|| "/usr/share/zoneinfo".to_owned());
    std::fs::read(Path::new(&folder).join(name)).ok()
}
