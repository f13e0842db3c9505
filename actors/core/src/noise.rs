//! Finds devices that send far more events than they usually do.

use crate::time::Span;

/// Time between two calls of [`Noise::look`].
pub const LOOK_EVERY: Span = Span::from_secs(5);
/// A noisy device sends at least so many times its usual number of events, and at least so many per second.
const FACTOR: f32 = 100.0;
const PER_SECOND_MIN: f32 = 100.0;
/// The usual rate is the mean of about so many looks, and needs at least so many.
const MEMORY: u16 = 120;
const LOOKS_MIN: u16 = 2;
/// After so many looks in a row (an hour), a high rate is the usual one.
const NOISY_MAX: u16 = 720;

/// The usual rates of a shard's devices, by their index.
#[derive(Debug, Default)]
pub struct Noise(Vec<Usual>);

#[derive(Clone, Copy, Debug)]
struct Usual {
    /// The device's count of events at the last look, truncated.
    events: u32,
    per_second: f32,
    looks: u16,
    noisy: u16,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Noisy {
    pub index: u32,
    pub per_second: f32,
    pub usual_per_second: f32,
}

impl Noise {
    /// Takes each device's count of events, `elapsed` after the last look. Returns the noisy ones, the noisiest first.
    pub fn look(&mut self, counts: impl Iterator<Item = u64>, elapsed: Span) -> Vec<Noisy> {
        let (mut found, seconds) = (Vec::new(), elapsed.as_secs_f64() as f32);
        for (index, events) in (0..).zip(counts.map(|count| count as u32)) {
            let Some(usual) = self.0.get_mut(index as usize) else {
                self.0.push(Usual { events, per_second: 0.0, looks: 0, noisy: 0 });
                continue;
            };
            // A count decreases when a commit fails.
            let more = (events.wrapping_sub(std::mem::replace(&mut usual.events, events)) as i32).max(0);
            let per_second = more as f32 / seconds;
            let is_high = usual.looks >= LOOKS_MIN && per_second >= PER_SECOND_MIN.max(FACTOR * usual.per_second);
            if is_high && usual.noisy < NOISY_MAX {
                usual.noisy += 1;
                found.push(Noisy { index, per_second, usual_per_second: usual.per_second });
                continue;
            }
            (usual.looks, usual.noisy) = (if is_high { 1 } else { MEMORY.min(usual.looks + 1) }, 0);
            usual.per_second += (per_second - usual.per_second) / f32::from(usual.looks);
        }
        found.sort_by(|a, b| b.per_second.total_cmp(&a.per_second));
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_is_noisy_by_its_own_usual_rate_and_for_an_hour_at_most() {
        let (mut noise, mut counts) = (Noise::default(), [0, 0, 0]);
        let mut look = |per_second: [u64; 3]| {
            counts.iter_mut().zip(per_second).for_each(|(count, more)| *count += more * 5);
            noise.look(counts.into_iter(), LOOK_EVERY)
        };
        (0..3).for_each(|_| assert_eq!(look([1, 5000, 0]), []));
        let noisy = Noisy { index: 0, per_second: 1000.0, usual_per_second: 1.0 };
        assert_eq!(look([1000, 9000, 50]), [noisy]);
        assert_eq!(look([1, 5000, 0]), []);
        (0..NOISY_MAX).for_each(|_| assert_eq!(look([1000, 5000, 0]), [noisy]));
        (0..5).for_each(|_| assert_eq!(look([1000, 5000, 0]), []));
    }
}
