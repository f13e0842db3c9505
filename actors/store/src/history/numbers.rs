//! Compresses the numbers or texts of one column of a page. Varints are LEB128, signed ones zigzag.
//!
//! ```text
//! integers  count, the first one, and a form:
//!           0 step           they rise evenly
//!           1 unit, varints  differences in that unit
//!           2 unit, Pco      distances from the first one in that unit
//!           3 unit, blocks   differences in that unit; for each 128: the least, a width, and what each has more in
//!                            so many bits, the lowest first
//! floats    0 digits, integers     divided by 10^digits
//!           1 exponent, integers   multiplied by 2^exponent
//!           2 Pco
//! texts     count, bytes, LZ4 block of that many bytes: length and content of each
//! ```

use pco::{ChunkConfig, DeltaSpec, ModeSpec, data_types::Number, standalone};

/// Fewer numbers do not pay for the tables of Pco.
const PCO_FROM: usize = 48;
const BLOCK: usize = 128;
const WIDTH_MAX: u32 = 56;
/// Blocks decode several times as fast as Pco, which is worth up to this size, in percent of Pco's.
const BLOCKS_PERCENT_MAX: usize = 140;
/// How many numbers are looked at to decide between values and their differences.
const SAMPLE: usize = 64;
pub(super) const POWERS: [f64; 10] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];
/// No block of LZ4 expands more.
const LZ4_FACTOR_MAX: usize = 255;

pub(super) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn put_signed(out: &mut Vec<u8>, number: i64) {
    put(out, ((number << 1) ^ (number >> 63)) as u64);
}

pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The bytes that are left to read. Methods return `None` when they are malformed.
pub(super) struct Input<'a>(pub &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for (at, byte) in self.0.iter().take(10).enumerate() {
            number |= u64::from(byte & 0x7f) << (7 * at);
            if *byte < 0x80 {
                self.0 = &self.0[at + 1..];
                return Some(number);
            }
        }
        None
    }

    #[inline]
    pub fn signed(&mut self) -> Option<i64> {
        self.number().map(|number| (number >> 1) as i64 ^ -((number & 1) as i64))
    }

    #[inline]
    pub fn size(&mut self) -> Option<usize> {
        i32::try_from(self.number()?).ok().map(|size| size as usize)
    }

    #[inline]
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let size = self.size()?;
        self.0.split_off(..size)
    }
}

pub(super) fn encode_integers(numbers: &[i64]) -> Vec<u8> {
    let (mut out, first) = (Vec::new(), numbers.first().copied().unwrap_or(0));
    put(&mut out, numbers.len() as u64);
    put_signed(&mut out, first);
    let step = differences(numbers).next().unwrap_or(0);
    if differences(numbers).all(|other| other == step) {
        out.push(0);
        put_signed(&mut out, step);
        return out;
    }
    let mut distances: Vec<i64> = numbers.iter().map(|number| number.wrapping_sub(first)).collect();
    let unit = common_divisor(&distances);
    if unit > 1 {
        distances.iter_mut().for_each(|distance| *distance /= unit);
    }
    let (form, content) = if numbers.len() < PCO_FROM {
        let mut varints = Vec::new();
        differences(&distances).for_each(|difference| put_signed(&mut varints, difference));
        (1, varints)
    } else {
        let delta = if is_smooth(&distances) { DeltaSpec::TryConsecutive(1) } else { DeltaSpec::NoOp };
        let pco =
            compress(&distances, &ChunkConfig::default().with_mode_spec(ModeSpec::Classic).with_delta_spec(delta));
        pack(&distances, pco.len() * BLOCKS_PERCENT_MAX / 100).map_or((2, pco), |blocks| (3, blocks))
    };
    out.push(form);
    put_signed(&mut out, unit);
    out.extend(content);
    out
}

fn pack(numbers: &[i64], bytes_max: usize) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    for block in differences(numbers).collect::<Vec<_>>().chunks(BLOCK) {
        let least = *block.iter().min()?;
        let width = 64 - block.iter().max()?.abs_diff(least).leading_zeros();
        if width > WIDTH_MAX || out.len() + block.len() * width as usize / 8 > bytes_max {
            return None;
        }
        put_signed(&mut out, least);
        out.push(width as u8);
        let (mut word, mut bits) = (0, 0);
        for number in block {
            (word, bits) = (word | number.abs_diff(least) << bits, bits + width);
            while bits >= 8 {
                out.push(word as u8);
                (word, bits) = (word >> 8, bits - 8);
            }
        }
        out.extend((bits > 0).then_some(word as u8));
    }
    Some(out)
}

fn unpack(mut input: Input<'_>, mut number: i64, unit: i64, count: usize) -> Option<Vec<i64>> {
    // The bits of a block fit into 1,024 bytes, so the loop needs no check of its index.
    let (mut numbers, mut bytes) = (Vec::with_capacity(count), [0; 1024 + 8]);
    numbers.extend((count > 0).then_some(number));
    while numbers.len() < count {
        let (least, width) = (input.signed()?, input.size().filter(|width| *width <= WIDTH_MAX as usize)?);
        let (rows, mask) = (BLOCK.min(count - numbers.len()), (1u64 << width) - 1);
        let packed = input.0.split_off(..(rows * width).div_ceil(8))?;
        bytes[..packed.len()].copy_from_slice(packed);
        let bytes = &bytes;
        numbers.extend((0..rows).map(move |row| {
            let word = bytes[row * width / 8 % 1024..].first_chunk().map_or(0, |word| u64::from_le_bytes(*word));
            let difference = least.wrapping_add((word >> (row * width % 8) & mask) as i64);
            number = number.wrapping_add(difference.wrapping_mul(unit));
            number
        }));
        number = *numbers.last()?;
    }
    Some(numbers)
}

pub(super) fn decode_integers(bytes: &[u8], count: usize) -> Option<Vec<i64>> {
    let mut input = Input(bytes);
    input.size().filter(|size| *size == count)?;
    let (first, form, unit) = (input.signed()?, input.number()?, input.signed()?);
    let mut numbers: Vec<i64> = match form {
        0 => (0..count as i64).collect(),
        1 => {
            let mut sum = 0i64;
            let mut next = |at| {
                sum = sum.wrapping_add(if at == 0 { 0 } else { input.signed()? });
                Some(sum)
            };
            (0..count).map(&mut next).collect::<Option<_>>()?
        }
        2 => decompress(input.0, count)?,
        3 => return unpack(input, first, unit, count),
        _ => return None,
    };
    match unit {
        1 => numbers.iter_mut().for_each(|number| *number = first.wrapping_add(*number)),
        _ => numbers.iter_mut().for_each(|number| *number = first.wrapping_add(number.wrapping_mul(unit))),
    }
    Some(numbers)
}

pub(super) fn encode_floats(numbers: &[f64]) -> Vec<u8> {
    let exactly = |to: &dyn Fn(f64) -> f64, back: &dyn Fn(f64) -> f64| -> Option<Vec<i64>> {
        let integer = |number: &f64| {
            let integer = (to(*number) + 0.5f64.copysign(*number)) as i64;
            (integer.unsigned_abs() < 1 << 48 && back(integer as f64).to_bits() == number.to_bits()).then_some(integer)
        };
        numbers.iter().map(integer).collect()
    };
    let decimal = (0..).zip(POWERS).find_map(|(digits, by)| Some((0, digits, exactly(&|x| x * by, &|x| x / by)?)));
    let binary = || {
        let lowest_bit = |bits: u64| (bits >> 52 & 0x7ff) as i64 - 1075 + i64::from(bits.trailing_zeros().min(52));
        let exponent = numbers.iter().filter(|x| **x != 0.0).map(|x| lowest_bit(x.to_bits())).min()?;
        let by = power_of_two(exponent)?;
        Some((1, exponent, exactly(&|x| x / by, &|x| x * by)?))
    };
    let Some((form, scale, integers)) = decimal.or_else(binary) else {
        return [vec![2], compress(numbers, &ChunkConfig::default())].concat();
    };
    let mut out = vec![form];
    put_signed(&mut out, scale);
    out.extend(encode_integers(&integers));
    out
}

pub(super) fn decode_floats(bytes: &[u8], count: usize) -> Option<Vec<f64>> {
    let mut input = Input(bytes);
    let form = input.number()?;
    if form == 2 {
        return decompress(input.0, count);
    }
    let (scale, integers) = (input.signed()?, decode_integers(input.0, count)?.into_iter());
    match form {
        0 => POWERS.get(usize::try_from(scale).ok()?).map(|&by| integers.map(|n| float(n) / by).collect()),
        1 => power_of_two(scale).map(|by| integers.map(|n| float(n) * by).collect()),
        _ => None,
    }
}

pub(super) fn encode_texts<'a>(texts: impl ExactSizeIterator<Item = &'a [u8]>) -> Vec<u8> {
    let (mut out, mut plain) = (Vec::new(), Vec::new());
    put(&mut out, texts.len() as u64);
    texts.for_each(|text| put_bytes(&mut plain, text));
    put(&mut out, plain.len() as u64);
    out.extend(lz4_flex::block::compress(&plain));
    out
}

pub(super) fn decode_texts(bytes: &[u8]) -> Option<millpond_core::batch::Arena> {
    let mut input = Input(bytes);
    let (count, size) = (input.size()?, input.size().filter(|size| size / LZ4_FACTOR_MAX <= bytes.len())?);
    let plain = lz4_flex::block::decompress(input.0, size).ok()?;
    let (mut input, mut texts) = (Input(&plain), millpond_core::batch::Arena::default());
    texts.bytes.reserve(size);
    for _ in 0..count {
        texts.push(input.bytes()?);
    }
    Some(texts)
}

fn differences(numbers: &[i64]) -> impl Iterator<Item = i64> {
    numbers.windows(2).map(|pair| pair[1].wrapping_sub(pair[0]))
}

fn common_divisor(numbers: &[i64]) -> i64 {
    let mut divisor = 0;
    for number in numbers {
        let mut other = number.unsigned_abs();
        while divisor != 0 {
            (other, divisor) = (divisor, other % divisor);
        }
        divisor = other;
        if divisor == 1 {
            break;
        }
    }
    i64::try_from(divisor).unwrap_or(1).max(1)
}

/// Whether the differences scatter less than the numbers. Pco's own trial costs as much as compressing.
fn is_smooth(numbers: &[i64]) -> bool {
    let bits = |of: fn(&[i64]) -> i64| -> u32 {
        let mut sample: Vec<i64> = numbers.windows(2).step_by((numbers.len() / SAMPLE) | 1).map(of).collect();
        let middle = sample.len() / 2;
        let median = *sample.select_nth_unstable(middle).1;
        sample.iter().map(|number| 64 - number.abs_diff(median).leading_zeros()).sum()
    };
    bits(|pair| pair[1].wrapping_sub(pair[0])) < bits(|pair| pair[1])
}

/// Converts an integer of at most 51 bits in a way that every processor can do for several at once.
#[inline(always)]
fn float(integer: i64) -> f64 {
    const OFFSET: f64 = (3u64 << 51) as f64;
    f64::from_bits(OFFSET.to_bits().wrapping_add(integer as u64)) - OFFSET
}

fn power_of_two(exponent: i64) -> Option<f64> {
    (-1022..=1023).contains(&exponent).then(|| f64::from_bits(((exponent + 1023) as u64) << 52))
}

fn compress<T: Number>(numbers: &[T], config: &ChunkConfig) -> Vec<u8> {
    standalone::simple_compress(numbers, config).expect("the configuration is valid for all numbers")
}

fn decompress<T: Number>(bytes: &[u8], count: usize) -> Option<Vec<T>> {
    let mut numbers = vec![T::default(); count];
    let progress = standalone::simple_decompress_into(bytes, &mut numbers).ok()?;
    (progress.n_processed == count).then_some(numbers)
}
