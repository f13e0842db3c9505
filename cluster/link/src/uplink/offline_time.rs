//! Estimates how long the node can work without its cloud before it deletes records that the cloud does not have.

use millpond_core::{
    record::Class,
    time::{Mono, Span},
};

/// Time constant of the estimate, in seconds.
const MEMORY_S: f64 = 600.0;
/// Upper limit of the result.
const HOURS_MAX: f64 = 24.0 * 400.0;

/// The rate of new records and the available space, by class.
#[derive(Debug, Default)]
pub struct Endurance {
    last: Option<(Mono, [u64; 4])>,
    /// Bytes per second; `None` until the second call of `look`.
    rates: [Option<f64>; 4],
}

/// The records of one class in the journal, and their limits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stock {
    pub records: u64,
    pub bytes: u64,
    /// Number of records that were deleted so far.
    pub deleted: u64,
    pub max_bytes: u64,
    pub max_age: Span,
}

impl Endurance {
    /// Updates the estimate, and returns the hours left by class. `head` is the last record of the journal, and `left`
    /// the number of undelivered ones by track; `None` before the first contact with the cloud.
    pub fn look(&mut self, now: Mono, stocks: [Stock; 4], head: u64, left: Option<[u64; 2]>) -> [f64; 4] {
        let came = stocks.map(|stock| stock.records + stock.deleted);
        let last = self.last.replace((now, came));
        Class::ALL.map(|class| {
            let (n, stock) = (class as usize, stocks[class as usize]);
            let per_record = stock.bytes as f64 / stock.records.max(1) as f64;
            if let Some((at, before)) = last.filter(|(at, _)| *at < now) {
                let seconds = now.since(at).as_secs_f64();
                let rate = came[n].saturating_sub(before[n]) as f64 * per_record / seconds;
                let weight = (seconds / MEMORY_S).min(1.0);
                self.rates[n] = Some(self.rates[n].map_or(rate, |known| known + (rate - known) * weight));
            }
            // Record numbers are shared by all classes.
            let left = left.map_or(head, |left| left[class.track() as usize]) as f64;
            let undelivered = (left * came[n] as f64 / head.max(1) as f64).min(stock.records as f64) * per_record;
            hours(stock.max_bytes as f64 - undelivered, self.rates[n].unwrap_or(0.0), stock.max_age)
        })
    }
}

fn hours(room: f64, rate: f64, max_age: Span) -> f64 {
    let by_room = if rate > 0.0 { room.max(0.0) / rate / 3600.0 } else { HOURS_MAX };
    by_room.min(max_age.as_secs_f64() / 3600.0).min(HOURS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH: Span = Span::from_secs(30 * 86_400);
    const RAW: usize = Class::Raw as usize;

    fn stocks(records: u64) -> [Stock; 4] {
        [Stock { records, bytes: records * 100, deleted: 0, max_bytes: 3_600_000_000, max_age: MONTH }; 4]
    }

    #[test]
    fn the_hours_are_the_free_space_divided_by_the_rate() {
        let check = |left| {
            let mut endurance = Endurance::default();
            endurance.look(Mono(0), stocks(100), 100, None);
            // 1,000 records of 100 bytes a second.
            endurance.look(Mono(600_000_000_000), stocks(600_100), 600_100, left)[RAW]
        };
        assert!((check(None) - (3_600_000_000.0 - 60_010_000.0) / 100_000.0 / 3600.0).abs() < 0.01);
        assert_eq!(check(Some([0, 0])), 10.0, "delivered records can be deleted");
    }

    #[test]
    fn nothing_is_kept_longer_than_its_age() {
        assert_eq!(Endurance::default().look(Mono(0), stocks(0), 0, None)[RAW], 720.0);
    }
}
