//! Aggregates consecutive values of one metric and one slice.
//!
//! For the sum, each value is split into a multiple of a common unit and the rest. Both are integers with few bits in a
//! common unit, so plain additions of them are exact in any order, also to the sums of other runs.

#[cfg(target_arch = "x86_64")]
mod avx2;

use super::{
    exact::two_sum,
    slots::Slot,
    squares::{Halves, Squares, exponent},
};

/// Number of interleaved sums.
const LANES: usize = 4;
/// Maximum number of values in a run.
pub const RUN_MAX: usize = 32;
/// The greatest exponent at which values are split, and their greatest distance from it, which leaves bits for carries.
const SIZE_MAX: u32 = 1999;
const SPREAD_MAX: u32 = 26 - RUN_MAX.trailing_zeros();

/// The aggregates of up to [`RUN_MAX`] values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Run {
    pub slot: Slot,
    /// `None` when they are not wanted, or do not fit.
    pub squares: Option<Squares>,
}

impl Run {
    /// `None` when a value is not finite, or when the sum needs more than two doubles. It is only fast within
    /// [`vectorized`](crate::simd::vectorized).
    #[inline(always)]
    pub fn of(values: &[f64], wants_squares: bool) -> Option<Run> {
        // With short windows, most runs have one value.
        if let ([value], false) = (values, wants_squares) {
            let slot = Slot { high: *value, low: 0.0, min: *value, max: *value, count: 1 };
            return value.is_finite().then_some(Run { slot, squares: None });
        }
        // Most values are about as large as the first one. Guessing that saves a pass.
        let size = exponent(*values.first()?).clamp(1, SIZE_MAX);
        let halves = Halves::at(size - 1);
        let Pass { min, max, high, low, products } = pass(values, splitter(size), wants_squares.then_some(halves));
        let range = Range::of(min, max, values);
        let (high, low) = if range.fits(size) && !high.is_nan() { (high, low) } else { range.sum(values)? };
        let squares = match wants_squares {
            false => None,
            true if halves.fit(range.least, range.greatest) => Some(halves.squares(products)),
            true => Squares::of_range(values, range.least, range.greatest),
        };
        Some(Run { slot: Slot { high, low, min, max, count: values.len() as u64 }, squares })
    }
}

/// Sums and products are only right if the values fit the way in which they were split.
#[derive(Debug, PartialEq)]
struct Pass {
    min: f64,
    max: f64,
    high: f64,
    low: f64,
    products: [u128; 3],
}

#[inline(always)]
fn pass(values: &[f64], splitter: f64, halves: Option<Halves>) -> Pass {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has AVX2.
        return unsafe { avx2::pass(values, splitter, halves) };
    }
    portable_pass(values, splitter, halves)
}

#[inline(always)]
fn portable_pass(values: &[f64], splitter: f64, halves: Option<Halves>) -> Pass {
    let min = fold(values, f64::INFINITY, |value| value, lesser);
    let max = fold(values, f64::NEG_INFINITY, |value| value, greater);
    let (high, low) = split_sum(values, splitter);
    Pass { min, max, high, low, products: halves.map_or([0; 3], |halves| halves.products(values)) }
}

/// 1.5 × 2^(size + 28): adding it rounds a value to a multiple of 2^(size − 24).
#[inline(always)]
fn splitter(size: u32) -> f64 {
    f64::from_bits(u64::from(size + 28) << 52 | 1 << 51)
}

fn split_sum(values: &[f64], splitter: f64) -> (f64, f64) {
    let (upper, add) = (|value| (value + splitter) - splitter, |a, b| a + b);
    (fold(values, 0.0, upper, add), fold(values, 0.0, |value| value - upper(value), add))
}

#[inline(always)]
fn fold(values: &[f64], start: f64, map: impl Fn(f64) -> f64, join: impl Fn(f64, f64) -> f64) -> f64 {
    let (groups, tail) = values.as_chunks::<LANES>();
    let mut lanes = [start; LANES];
    for group in groups {
        (0..LANES).for_each(|lane| lanes[lane] = join(map(group[lane]), lanes[lane]));
    }
    let joined = join(join(lanes[0], lanes[2]), join(lanes[1], lanes[3]));
    tail.iter().fold(joined, |joined, value| join(map(*value), joined))
}

/// The exponents, as in their bits, of the values next to 0 and farthest from it. 0 itself does not count: with nothing
/// else, `least` is greater than `greatest`.
#[derive(Clone, Copy, Debug)]
struct Range {
    least: u32,
    greatest: u32,
}

impl Range {
    #[inline(always)]
    fn of(min: f64, max: f64, values: &[f64]) -> Range {
        let (mut near, far) = (greater(min, -max), greater(max, -min));
        if near <= 0.0 {
            near = fold(values, f64::INFINITY, |value| if value == 0.0 { f64::INFINITY } else { value.abs() }, lesser);
        }
        Range { least: exponent(near), greatest: exponent(far) }
    }

    /// Whether the sum is exact when the values are split at this exponent.
    #[inline(always)]
    fn fits(self, size: u32) -> bool {
        size <= self.least + SPREAD_MAX && self.greatest <= size + SPREAD_MAX
    }

    #[inline(never)]
    fn sum(self, values: &[f64]) -> Option<(f64, f64)> {
        let size = self.greatest.min(SIZE_MAX);
        if self.fits(size) {
            Some(split_sum(values, splitter(size))).filter(|sum| !sum.0.is_nan())
        } else {
            sum_of_any(values)
        }
    }
}

/// `a` if it is less; otherwise `b`, also if `a` is NaN. One instruction, unlike `f64::min`.
#[inline(always)]
pub fn lesser(a: f64, b: f64) -> f64 {
    if a < b { a } else { b }
}

#[inline(always)]
pub fn greater(a: f64, b: f64) -> f64 {
    if a > b { a } else { b }
}

/// The exact sum of any values. `None` when one is not finite, or when the sum needs more than two doubles.
fn sum_of_any(values: &[f64]) -> Option<(f64, f64)> {
    let (mut high, mut low, mut lost) = (0.0, 0.0, 0);
    for value in values {
        let (sum, rest) = two_sum(high, *value);
        let (rest, cut) = two_sum(low, rest);
        (high, low) = (sum, rest);
        lost |= cut.to_bits();
    }
    // The rounding error is ±0 when the addition was exact, and NaN when the sum or a value is not finite.
    (lost << 1 == 0).then(|| two_sum(high, low))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::window::{exact::two_square, wide::Wide};

    /// Values whose exponents differ by up to a number that is drawn for each run, and some odd ones.
    fn values() -> impl Strategy<Value = Vec<f64>> {
        let least = prop_oneof![8 => 1000u64..1040, 1 => 0u64..2010];
        (least, prop_oneof![0u64..5, 0u64..30], 0u64..2).prop_flat_map(|(least, spread, signs)| {
            let fraction = prop_oneof![0u64..1 << 52, Just((1 << 52) - 1)];
            let usual = (0..=signs, least..=least + spread, fraction)
                .prop_map(|(sign, exponent, fraction)| f64::from_bits(sign << 63 | exponent << 52 | fraction));
            let odd = prop::sample::select(vec![0.0, 0.0, 0.0, -0.0, f64::NAN, f64::INFINITY]);
            prop::collection::vec(prop_oneof![50 => usual, 1 => odd], 1..=RUN_MAX)
        })
    }

    fn check(values: &[f64]) {
        let run = Run::of(values, true);
        assert_eq!(run.is_some(), values.iter().all(|value| value.is_finite()));
        let Some(Run { slot, squares }) = run else { return };
        let Range { least, greatest } = Range::of(slot.min, slot.max, values);
        if least <= greatest && Halves::at(least).fit(least, greatest) {
            let (splitter, halves) = (splitter(least), Some(Halves::at(least)));
            assert_eq!(pass(values, splitter, halves), portable_pass(values, splitter, halves), "all processors agree");
        }
        let plain = Run::of(values, false).expect("finite").slot;
        assert_eq!((plain.sum(), plain.min, plain.max), (slot.sum(), slot.min, slot.max));
        let (mut sum, mut exact) = (Wide::default(), Wide::default());
        for value in values {
            sum.add(*value);
            <[f64; 2]>::from(two_square(*value)).into_iter().for_each(|part| exact.add(part));
        }
        assert_eq!(slot.sum(), sum.pair());
        assert_eq!(Some(slot.min), values.iter().copied().reduce(f64::min));
        assert_eq!(Some(slot.max), values.iter().copied().reduce(f64::max));
        assert!(squares.is_none_or(|squares| squares.pair() == exact.pair()));
    }

    #[test]
    fn the_greatest_values_of_each_spread_do_not_overflow() {
        for spread in 0..30 {
            let mut values = [2f64.powi(spread + 1).next_down(); RUN_MAX];
            values[0] = 1f64.next_up();
            check(&values);
            values.reverse();
            check(&values);
        }
        check(&[0.0, -0.0]);
        check(&[0.0, f64::NAN]);
        check(&[f64::NAN]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]
        #[test]
        fn a_run_is_exact(values in values()) {
            check(&values);
        }
    }
}
