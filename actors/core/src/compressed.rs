//! Large states: MessagePack in an LZ4 frame. The state is compressed while it is encoded, so that its MessagePack is
//! never in memory as a whole.

use std::io::BufWriter;

use lz4_flex::frame::{FrameDecoder, FrameEncoder};
use serde::{Serialize, Serializer, de::DeserializeOwned};

use crate::erased::Erased;

/// The first bytes of a frame. No MessagePack of a map starts with them.
const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
/// Collects small writes before they are compressed.
const BUFFER_BYTES: usize = 16 << 10;

/// Appends `state` to `bytes`.
pub fn append<S: Serialize>(bytes: Vec<u8>, state: &S) -> Vec<u8> {
    let mut frame = BufWriter::with_capacity(BUFFER_BYTES, FrameEncoder::new(bytes));
    let encoded = rmp_serde::encode::write(&mut frame, state);
    // Writing plain structs to memory cannot fail.
    assert!(encoded.is_ok(), "a state could not be encoded: {encoded:?}");
    let frame = frame.into_inner().expect("memory can be written to");
    frame.finish().expect("memory can be written to")
}

/// # Errors
/// When the bytes do not come from [`append`], or hold another type.
pub fn read<S: DeserializeOwned>(bytes: &[u8]) -> Result<S, rmp_serde::decode::Error> {
    rmp_serde::decode::from_read(FrameDecoder::new(bytes)).map(Erased::into_inner)
}

/// Whether the bytes start with a compressed state.
pub fn is_compressed(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// A sequence whose items are created one by one while it is encoded.
pub struct Each<F>(pub F);

impl<I: IntoIterator<Item: Serialize>, F: Fn() -> I> Serialize for Each<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((self.0)())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_small_and_comes_back() {
        let state: Vec<(String, f64)> = (0..20_000).map(|n| (format!("press-{n}"), f64::from(n) / 8.0)).collect();
        let bytes = append(vec![7], &Each(|| state.iter()));
        assert!(bytes.len() * 2 < rmp_serde::to_vec(&state).expect("written").len());
        assert!(bytes[0] == 7 && is_compressed(&bytes[1..]));
        assert_eq!(read::<Vec<(String, f64)>>(&bytes[1..]).expect("readable"), state);
        assert!(read::<Vec<(String, f64)>>(&bytes[1..bytes.len() / 2]).is_err());
    }
}
