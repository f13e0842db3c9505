//! Uses the wide vector instructions of a processor that has them. Results are the same on every processor.

/// Runs `work`, compiled for AVX2 if the processor has it. This only affects code that is inlined into `work`, so the
/// closure and the functions that it calls need `#[inline(always)]`.
#[inline(always)]
pub fn vectorized<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        #[target_feature(enable = "avx2")]
        fn with_avx2<T>(work: impl FnOnce() -> T) -> T {
            work()
        }
        // SAFETY: the processor has AVX2.
        return unsafe { with_avx2(work) };
    }
    work()
}

/// The least and the greatest key; `(i64::MAX, i64::MIN)` without items.
pub fn bounds<T>(items: &[T], key: impl Fn(&T) -> i64) -> (i64, i64) {
    vectorized(
        #[inline(always)]
        || items.iter().map(key).fold((i64::MAX, i64::MIN), |(min, max), key| (min.min(key), max.max(key))),
    )
}

/// Appends the result of `convert` for each item.
pub fn extend<T: Copy, U>(out: &mut Vec<U>, items: &[T], convert: impl Fn(T) -> U) {
    vectorized(
        #[inline(always)]
        move || out.extend(items.iter().copied().map(convert)),
    );
}

/// Starts to load `items` into the processor's cache.
#[inline(always)]
pub fn prefetch<T: Copy>(items: &[T]) {
    for item in items {
        #[cfg(target_arch = "x86_64")]
        // SAFETY: every processor of this architecture has the instruction.
        unsafe {
            use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
            _mm_prefetch::<_MM_HINT_T0>(std::ptr::from_ref(item).cast());
        }
        #[cfg(not(target_arch = "x86_64"))]
        std::hint::black_box(*item);
    }
}
