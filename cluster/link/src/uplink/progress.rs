//! Estimates how many records a cloud lacks, and when it will have them.

use millpond_core::{
    planted::{self, Bug},
    record::Track,
    time::Mono,
};

/// The state of the deliveries to one cloud. All arrays are by track.
#[derive(Debug, Default)]
pub struct Progress {
    /// The number of own records that the cloud does not have.
    left: [u64; 2],
    /// The same of all journals that this node delivers.
    undelivered: [u64; 2],
    /// When these were measured, and the last record of the journal then.
    at: Mono,
    head: u64,
    /// Records delivered per second, as a moving average.
    rate: [f64; 2],
}

impl Progress {
    /// Notes the numbers of undelivered records: of the own journal, whose last record is `head`, and of all.
    pub fn measured(&mut self, now: Mono, head: u64, own: [u64; 2], all: [u64; 2]) {
        let seconds = now.since(self.at).as_secs_f64();
        for track in (0..Track::ALL.len()).filter(|_| seconds > 0.0) {
            let (rate, known) = (self.left[track].saturating_sub(own[track]) as f64 / seconds, &mut self.rate[track]);
            *known = if *known == 0.0 { rate } else { *known * 0.7 + rate * 0.3 };
        }
        (self.left, self.undelivered, self.at, self.head) = (own, all, now, head);
    }

    /// The own records that were undelivered at the last contact.
    pub fn left(&self) -> [u64; 2] {
        self.left
    }

    /// The same, with the records since then up to `head`.
    pub fn left_at(&self, head: u64) -> [u64; 2] {
        self.left.map(|left| left + self.since(head))
    }

    /// The same of all journals that this node delivers.
    pub fn undelivered_at(&self, head: u64) -> [u64; 2] {
        self.undelivered.map(|left| left + self.since(head))
    }

    /// Seconds until everything is delivered at the present rate. `None` when the number of records does not decrease.
    pub fn eta(&self) -> Option<f64> {
        let of_track = |track: usize| match (self.left[track], self.rate[track]) {
            (0, _) => Some(0.0),
            (left, rate) if rate > 0.0 => Some(left as f64 / rate),
            _ => None,
        };
        Some(of_track(0)?.max(of_track(1)?))
    }

    fn since(&self, head: u64) -> u64 {
        if planted::is(Bug::TellTimeAsOfLastContact) { 0 } else { head.saturating_sub(self.head) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_slower_track_and_counts_new_records() {
        let mut progress = Progress::default();
        progress.measured(Mono(1_000_000_000), 1000, [100, 900], [100, 950]);
        assert_eq!(progress.eta(), None);
        progress.measured(Mono(3_000_000_000), 1000, [20, 700], [20, 750]);
        assert_eq!(progress.eta(), Some(7.0));
        assert_eq!((progress.left_at(1005), progress.undelivered_at(1005)), ([25, 705], [25, 755]));
    }
}
