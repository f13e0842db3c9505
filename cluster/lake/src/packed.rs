//! JSON that is compressed by zstd, with a checksum.

use std::io::{self, Read, Write};

use serde::{Serialize, de::DeserializeOwned};

use crate::error::{LakeError, Result};

/// Maximum size of the JSON.
const BYTES_MAX: u64 = 1 << 30;

pub fn pack(value: &impl Serialize) -> Vec<u8> {
    let packed = || -> io::Result<Vec<u8>> {
        let json = serde_json::to_vec(value)?;
        let mut encoder = zstd::Encoder::new(Vec::new(), 3)?;
        encoder.include_checksum(true)?;
        encoder.set_pledged_src_size(Some(json.len() as u64))?;
        encoder.write_all(&json)?;
        encoder.finish()
    };
    packed().expect("all keys are texts, and memory does not fail")
}

/// Returns the JSON.
pub fn unpack(path: &str, bytes: &[u8]) -> Result<Vec<u8>> {
    // The third bit of the frame's descriptor says whether a checksum follows. This program always writes one.
    if bytes.get(4).is_none_or(|descriptor| descriptor & 4 == 0) {
        return Err(LakeError::damaged(path, "the checksum is missing"));
    }
    let mut json = Vec::new();
    let read = zstd::Decoder::new(bytes).and_then(|of| of.single_frame().take(BYTES_MAX).read_to_end(&mut json));
    read.map_err(|error| LakeError::damaged(path, error))?;
    Ok(json)
}

pub fn parse<T: DeserializeOwned>(path: &str, json: &[u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| LakeError::damaged(path, error))
}
