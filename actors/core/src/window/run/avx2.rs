//! The pass over a run, four values at a time.
//!
//! The functions are `unsafe` and have no `target_feature`, because only then they can be `inline(always)`. A call would
//! cost as much as the pass. All of them need a processor with AVX2, and nothing else.
#![expect(unsafe_op_in_unsafe_fn, reason = "every operation has the same condition as its function")]

use std::arch::x86_64::*;

use super::{LANES, Pass, RUN_MAX};
use crate::window::squares::Halves;

// Two lanes are added in 64 bits.
const _: () = assert!(2 * RUN_MAX / LANES <= Halves::TOGETHER_MAX);

/// `values` must not be empty.
#[inline(always)]
pub unsafe fn pass(values: &[f64], splitter: f64, halves: Option<Halves>) -> Pass {
    // The values of the next devices follow. A prefetch of any address is harmless.
    _mm_prefetch::<_MM_HINT_T0>(values.as_ptr().wrapping_add(2 * RUN_MAX).cast());
    _mm_prefetch::<_MM_HINT_T0>(values.as_ptr().wrapping_add(2 * RUN_MAX + 8).cast());
    // The last group has one to four values. In `repeated` the last value fills it, in `padded` 0.
    let last = values.len() - 1;
    let (groups, _) = values[..last].as_chunks::<LANES>();
    let end = |lane: usize| values[last.min(groups.len() * LANES + lane)];
    let repeated = _mm256_setr_pd(end(0), end(1), end(2), end(3));
    let beyond = _mm256_cmpgt_epi64(_mm256_setr_epi64x(0, 1, 2, 3), _mm256_set1_epi64x((last % LANES) as i64));
    let padded = _mm256_andnot_pd(_mm256_castsi256_pd(beyond), repeated);

    let (mut min, mut max) = (repeated, repeated);
    let (mut high, mut low) = split(padded, splitter);
    for group in groups {
        let (four, (upper, rest)) = (load(group), split(load(group), splitter));
        (min, max) = (_mm256_min_pd(min, four), _mm256_max_pd(max, four));
        (high, low) = (_mm256_add_pd(high, upper), _mm256_add_pd(low, rest));
    }
    let mut totals = [0; 3];
    if let Some(halves) = halves {
        let mut sums = products(padded, halves);
        for group in groups {
            let more = products(load(group), halves);
            for at in 0..3 {
                sums[at] = _mm256_add_epi64(sums[at], more[at]);
            }
        }
        totals = [total(sums[0]), total(sums[1]), total(sums[2])];
    }

    // Two results share each vector from here on: high and low, and the minimum and the negated maximum.
    let sums = _mm256_hadd_pd(high, low);
    let (high, low) = both(_mm_add_pd(_mm256_castpd256_pd128(sums), _mm256_extractf128_pd::<1>(sums)));
    let negated = _mm256_xor_pd(max, _mm256_set1_pd(-0.0));
    let ends = _mm256_min_pd(_mm256_unpacklo_pd(min, negated), _mm256_unpackhi_pd(min, negated));
    let (min, negated) = both(_mm_min_pd(_mm256_castpd256_pd128(ends), _mm256_extractf128_pd::<1>(ends)));
    Pass { min, max: -negated, high, low, products: totals }
}

#[inline(always)]
unsafe fn load(group: &[f64; LANES]) -> __m256d {
    _mm256_setr_pd(group[0], group[1], group[2], group[3])
}

#[inline(always)]
unsafe fn split(four: __m256d, splitter: f64) -> (__m256d, __m256d) {
    let splitter = _mm256_set1_pd(splitter);
    let upper = _mm256_sub_pd(_mm256_add_pd(four, splitter), splitter);
    (upper, _mm256_sub_pd(four, upper))
}

/// See [`Halves::products`].
#[inline(always)]
unsafe fn products(four: __m256d, halves: Halves) -> [__m256i; 3] {
    let four = _mm256_andnot_pd(_mm256_set1_pd(-0.0), four);
    let start = _mm256_and_pd(four, _mm256_set1_pd(f64::from_bits(Halves::UPPER_BITS)));
    let upper = _mm256_castpd_si256(_mm256_add_pd(start, _mm256_set1_pd(halves.upper_one())));
    let lower = _mm256_castpd_si256(_mm256_add_pd(_mm256_sub_pd(four, start), _mm256_set1_pd(halves.lower_one())));
    [_mm256_mul_epu32(upper, upper), _mm256_mul_epu32(upper, lower), _mm256_mul_epu32(lower, lower)]
}

#[inline(always)]
unsafe fn total(four: __m256i) -> u128 {
    let two = _mm_add_epi64(_mm256_castsi256_si128(four), _mm256_extracti128_si256::<1>(four));
    u128::from(_mm_cvtsi128_si64(two) as u64) + u128::from(_mm_extract_epi64::<1>(two) as u64)
}

#[inline(always)]
unsafe fn both(two: __m128d) -> (f64, f64) {
    (_mm_cvtsd_f64(two), _mm_cvtsd_f64(_mm_unpackhi_pd(two, two)))
}
