//! Bit packing: runs of 128 numbers of one width.
//!
//! A whole run interleaves lanes so that one shift serves several numbers (Lemire and Boytsov, "Decoding billions of
//! integers per second through vectorization", 2015). Up to 32 bits: 4 lanes of u32, number `i` in lane `i % 4`, word
//! `w` of lane `l` at bytes `(4 w + l) * 4`. Above: 2 lanes of u64, number `i` in lane `i % 2`, word `w` of lane `l` at
//! bytes `(2 w + l) * 8`. Within a lane numbers follow one another from the low bits up. A shorter run has no lanes:
//! its bits follow one another from the low bit of the first byte, and the last byte is filled with zeros. All words
//! are little-endian.

/// Numbers of a whole run.
pub(super) const RUN: usize = 128;

/// Bytes of `len` packed numbers of `width` bits.
pub(super) fn packed_len(len: usize, width: u8) -> usize {
    (len * usize::from(width)).div_ceil(8)
}

/// Appends `value - base` of each value, which fits `width` bits.
pub(super) fn pack(values: &[i64], base: i64, width: u8, out: &mut Vec<u8>) {
    if width == 0 {
        return;
    }
    match <&[i64; RUN]>::try_from(values) {
        Ok(run) if width <= 32 => pack_lanes_u32(run, base, u32::from(width), out),
        Ok(run) => pack_lanes_u64(run, base, u32::from(width), out),
        Err(_) => pack_tail(values, base, u32::from(width), out),
    }
}

/// Fills `out` from `packed`, which must have [`packed_len`] bytes.
#[inline(always)]
pub(super) fn unpack(packed: &[u8], base: i64, width: u8, out: &mut [i64]) {
    if width == 0 {
        out.fill(base);
        return;
    }
    match <&mut [i64; RUN]>::try_from(&mut *out) {
        Ok(run) if width <= 32 => unpack_lanes_u32(packed, base, u32::from(width), run),
        Ok(run) => unpack_lanes_u64(packed, base, u32::from(width), run),
        Err(_) => unpack_tail(packed, base, u32::from(width), out),
    }
}

fn pack_lanes_u32(run: &[i64; RUN], base: i64, width: u32, out: &mut Vec<u8>) {
    let mut filled = 0u32;
    let mut words = [0u32; 4];
    let mut packed = [0u8; 16 * 32];
    let mut chunks = packed.as_chunks_mut::<16>().0.iter_mut();
    let mut flush = |words: [u32; 4]| {
        if let Some(chunk) = chunks.next() {
            for (to, word) in chunk.as_chunks_mut().0.iter_mut().zip(words) {
                *to = word.to_le_bytes();
            }
        }
    };
    for four in run.as_chunks::<4>().0 {
        let numbers: [u32; 4] = std::array::from_fn(|lane| four[lane].wrapping_sub(base) as u32);
        words = std::array::from_fn(|lane| words[lane] | numbers[lane] << filled);
        filled += width;
        if filled >= 32 {
            flush(words);
            filled -= 32;
            let carried = width - filled;
            words = std::array::from_fn(|lane| if carried < 32 { numbers[lane] >> carried } else { 0 });
        }
    }
    out.extend_from_slice(&packed[..packed_len(RUN, width as u8)]);
}

fn pack_lanes_u64(run: &[i64; RUN], base: i64, width: u32, out: &mut Vec<u8>) {
    let mut filled = 0u32;
    let mut words = [0u64; 2];
    for two in run.as_chunks::<2>().0 {
        let numbers: [u64; 2] = std::array::from_fn(|lane| two[lane].wrapping_sub(base) as u64);
        words = std::array::from_fn(|lane| words[lane] | numbers[lane] << filled);
        filled += width;
        if filled >= 64 {
            words.iter().for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
            filled -= 64;
            let carried = width - filled;
            words = std::array::from_fn(|lane| if carried < 64 { numbers[lane] >> carried } else { 0 });
        }
    }
}

fn pack_tail(values: &[i64], base: i64, width: u32, out: &mut Vec<u8>) {
    let mut filled = 0u32;
    let mut word = 0u128;
    for value in values {
        word |= u128::from(value.wrapping_sub(base) as u64) << filled;
        filled += width;
        while filled >= 8 {
            out.push(word as u8);
            word >>= 8;
            filled -= 8;
        }
    }
    if filled > 0 {
        out.push(word as u8);
    }
}

#[inline(always)]
fn unpack_lanes_u32(packed: &[u8], base: i64, width: u32, out: &mut [i64; RUN]) {
    let (words, _) = packed.as_chunks::<4>().0.as_chunks::<4>();
    let mask = u32::MAX >> (32 - width);
    let mut bit = 0;
    for four in out.as_chunks_mut::<4>().0 {
        // A number is in one word or in two. In the first case `mask` removes what the second one adds.
        let (first, second, shift) = (words[bit as usize / 32], words[(bit + width - 1) as usize / 32], bit % 32);
        for lane in 0..4 {
            let (low, high) = (u32::from_le_bytes(first[lane]), u32::from_le_bytes(second[lane]));
            four[lane] = base.wrapping_add(i64::from((low >> shift | high << 1 << (31 - shift)) & mask));
        }
        bit += width;
    }
}

#[inline(always)]
fn unpack_lanes_u64(packed: &[u8], base: i64, width: u32, out: &mut [i64; RUN]) {
    let (words, _) = packed.as_chunks::<8>().0.as_chunks::<2>();
    let mask = u64::MAX >> (64 - width);
    let mut bit = 0;
    for two in out.as_chunks_mut::<2>().0 {
        let (first, second, shift) = (words[bit as usize / 64], words[(bit + width - 1) as usize / 64], bit % 64);
        for lane in 0..2 {
            let (low, high) = (u64::from_le_bytes(first[lane]), u64::from_le_bytes(second[lane]));
            two[lane] = base.wrapping_add(((low >> shift | high << 1 << (63 - shift)) & mask) as i64);
        }
        bit += width;
    }
}

fn unpack_tail(packed: &[u8], base: i64, width: u32, out: &mut [i64]) {
    // Zeros after the bytes, so that each number can be read with one wide load.
    let mut padded = [0u8; RUN * 8 + 16];
    padded[..packed.len()].copy_from_slice(packed);
    let mask = u64::MAX >> (64 - width);
    let mut bit = 0usize;
    for to in out {
        let word = padded[bit / 8..].first_chunk().map_or(0, |bytes| u128::from_le_bytes(*bytes));
        *to = base.wrapping_add(((word >> (bit % 8)) as u64 & mask) as i64);
        bit += width as usize;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn numbers_of_every_width_are_read_back(width in 0u8..=64, len in 0usize..=RUN, whole: bool, base: i64, seed: u64) {
            let len = if whole { RUN } else { len };
            let mask = if width == 0 { 0 } else { u64::MAX >> (64 - width) };
            let number = |i: u64| seed.wrapping_mul(i.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1).rotate_left(17) & mask;
            let values: Vec<i64> = (0..len as u64).map(|i| base.wrapping_add(number(i) as i64)).collect();
            let mut packed = Vec::new();
            pack(&values, base, width, &mut packed);
            prop_assert_eq!(packed.len(), packed_len(len, width));
            let mut out = vec![0; len];
            unpack(&packed, base, width, &mut out);
            prop_assert_eq!(out, values);
        }
    }
}
