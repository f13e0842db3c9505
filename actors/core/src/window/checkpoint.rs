//! The checkpoint format that slicers and panes share.
//!
//! ```text
//! version, definition: MessagePack | state: compressed (version 1: MessagePack)
//! ```

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{GroupBy, WindowKind, WindowSpec, stats::Wants};
use crate::{calendar::Period, compressed, erased::Erased, identity, time::Span, value::Quality};

/// Increased when the layout of a checkpoint changes.
const VERSION: u32 = 2;

/// Why a checkpoint could not be loaded. The state is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    #[error("cannot read the checkpoint: {0}")]
    Unreadable(#[from] rmp_serde::decode::Error),
    #[error("the checkpoint has version {0}, which this program does not support")]
    Version(u32),
    #[error("the checkpoint belongs to another definition of the window")]
    Definition,
}

/// The parts of a window definition on which the state depends. The others (bound, lateness, when to emit, which of the
/// computed aggregates to report) may change between a checkpoint and its use.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Definition {
    kind: WindowKind,
    size: Option<Span>,
    slide: Option<Span>,
    gap: Option<Span>,
    by: GroupBy,
    wants: Wants,
    metrics: Vec<String>,
    device_types: Vec<String>,
    filter: Option<String>,
    #[serde(default)]
    quality: Option<Vec<Quality>>,
    #[serde(default)]
    calendar: Option<Period>,
    #[serde(default)]
    time_zone: Option<String>,
    /// Which devices count and for which key. Earlier versions read a definition without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    described: Option<String>,
}

impl Definition {
    fn of(spec: &WindowSpec) -> Definition {
        Definition {
            kind: spec.kind,
            size: spec.size,
            slide: spec.slide,
            gap: spec.gap,
            by: spec.by,
            wants: Wants::of(spec),
            metrics: spec.metrics.clone(),
            device_types: spec.device_types.clone(),
            filter: spec.filter.clone(),
            quality: spec.quality.clone(),
            calendar: spec.calendar,
            time_zone: spec.time_zone.clone(),
            described: identity::of_selection(spec),
        }
    }
}

/// The definition comes before the state, so that a state of another definition is not read.
pub fn encode<S: Serialize>(spec: &WindowSpec, state: &S) -> Vec<u8> {
    let mut bytes = Vec::new();
    let encoded = rmp_serde::encode::write(&mut bytes, &VERSION)
        .and_then(|()| rmp_serde::encode::write(&mut bytes, &Definition::of(spec)));
    // Writing plain structs to memory cannot fail.
    assert!(encoded.is_ok(), "a window's definition could not be encoded: {encoded:?}");
    compressed::append(bytes, state)
}

pub fn decode<S: DeserializeOwned>(spec: &WindowSpec, bytes: &[u8]) -> Result<S, CheckpointError> {
    let mut rest = bytes;
    let version: u32 = rmp_serde::decode::from_read(&mut rest)?;
    if !(1..=VERSION).contains(&version) {
        return Err(CheckpointError::Version(version));
    }
    let definition: Definition = rmp_serde::decode::from_read(&mut rest).map(Erased::into_inner)?;
    if definition != Definition::of(spec) {
        return Err(CheckpointError::Definition);
    }
    Ok(match version {
        1 => rmp_serde::from_slice(rest).map(Erased::into_inner)?,
        _ => compressed::read(rest)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::window::testing;

    #[test]
    fn a_state_of_version_1_is_read() {
        let spec = testing::tumbling(1000);
        let state = vec![("press-1".to_owned(), 1.5), ("press-2".to_owned(), -1.0)];
        let mut old = Vec::new();
        rmp_serde::encode::write(&mut old, &1u32).expect("written");
        rmp_serde::encode::write(&mut old, &Definition::of(&spec)).expect("written");
        rmp_serde::encode::write(&mut old, &state).expect("written");
        for bytes in [old, encode(&spec, &state)] {
            assert_eq!(decode::<Vec<(String, f64)>>(&spec, &bytes).expect("readable"), state);
        }
        assert!(matches!(decode::<u8>(&spec, &[3]), Err(CheckpointError::Version(3))));
    }
}
