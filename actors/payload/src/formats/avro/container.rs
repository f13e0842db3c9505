//! Avro's files. They begin with their schema, so they need no format.
//!
//! ```text
//! Obj 1 │ map with avro.schema and avro.codec │ marker │ (number of records │ their bytes │ marker) …
//! ```

use std::borrow::Cow;

use millpond_core::limits::PAYLOAD_BYTES_MAX;

use super::{
    Avro,
    read::{Walk, block, bytes, long},
};
use crate::{
    Declared,
    formats::{
        Translation,
        walk::{Limited, Misfit, take_array, text},
    },
    unpack,
};

const MAGIC: &[u8] = b"Obj\x01";

#[inline]
pub fn is_one(payload: &[u8]) -> bool {
    payload.starts_with(MAGIC)
}

/// Gives each record of a payload for which [`is_one`] holds to `outlet`.
pub fn walk(payload: &[u8], outlet: &mut Translation) -> Result<Declared, Misfit> {
    let mut rest = &payload[MAGIC.len()..];
    let mut schema = "";
    let mut codec = "null";
    while let count @ 1.. = block(&mut rest)? {
        for _ in 0..count {
            match (bytes(&mut rest)?, bytes(&mut rest)?) {
                (b"avro.schema", value) => schema = text(value)?,
                (b"avro.codec", value) => codec = text(value)?,
                _ => {}
            }
        }
    }
    let avro = Avro::parse(schema, std::iter::empty()).map_err(Misfit::new)?;
    let marker: [u8; 16] = take_array(&mut rest)?;
    let mut blocks = Vec::new();
    let mut unpacked_bytes = 0;
    while !rest.is_empty() {
        let count = long(&mut rest)?;
        let records = unpacked(codec, bytes(&mut rest)?, PAYLOAD_BYTES_MAX.saturating_sub(unpacked_bytes))?;
        if take_array(&mut rest)? != marker {
            return Err(Misfit::new("a block does not end with the marker of the file"));
        }
        unpacked_bytes += records.len();
        blocks.push((count, records));
    }
    let mut out = Limited::new(outlet, unpacked_bytes);
    for (count, records) in &blocks {
        let mut walk = Walk { avro: &avro, rest: records, out: &mut out };
        for _ in 0..*count {
            walk.value(None, avro.root)?;
        }
        if !walk.rest.is_empty() {
            return Err(Misfit::new("a block has more bytes than its records"));
        }
    }
    Ok(avro.declared())
}

fn unpacked<'p>(codec: &str, packed: &'p [u8], bytes_max: usize) -> Result<Cow<'p, [u8]>, Misfit> {
    let compression = match codec {
        "null" => return Ok(Cow::Borrowed(packed)),
        "deflate" => unpack::Compression::Deflate,
        "zstandard" => unpack::Compression::Zstd,
        other => {
            let misfit = Misfit::new(format!("the codec {:?} is not supported", crate::name::shown(other)));
            return Err(misfit.hint("use null, deflate or zstandard"));
        }
    };
    compression.unpack(packed, bytes_max).map(Cow::Owned).map_err(|error| Misfit::new(error.detail))
}
