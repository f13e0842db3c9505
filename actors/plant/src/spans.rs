//! Ranges of time that can be measured quickly.

use millpond_core::time::Timestamp;

use super::history::mix;

/// Ranges that do not overlap, in order of time.
#[derive(Clone, Debug, Default)]
pub(super) struct Spans(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    start: Timestamp,
    end: Timestamp,
    /// The length of the earlier ranges.
    before_ns: i128,
}

impl Spans {
    /// Of ranges in any order.
    pub fn of(ranges: impl Iterator<Item = (Timestamp, Timestamp)>) -> Spans {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_unstable();
        let mut spans = Spans::default();
        ranges.into_iter().for_each(|(start, end)| spans.push(start, end));
        spans
    }

    /// The part before the end of the last range is ignored.
    pub fn push(&mut self, start: Timestamp, end: Timestamp) {
        match self.0.last_mut() {
            _ if start >= end => {}
            Some(last) if start <= last.end => last.end = last.end.max(end),
            _ => self.0.push(Entry { start, end, before_ns: self.ns_until(start) }),
        }
    }

    pub fn seconds_within(&self, start: Timestamp, end: Timestamp) -> f64 {
        (self.ns_until(end) - self.ns_until(start)).max(0) as f64 / 1e9
    }

    /// The parts of a range that it does not have.
    pub fn holes(&self, start: Timestamp, end: Timestamp) -> Vec<(Timestamp, Timestamp)> {
        let mut holes = Vec::new();
        let mut from = start;
        let first = self.0.partition_point(|entry| entry.end <= start);
        for entry in self.0[first..].iter().take_while(|entry| entry.start < end) {
            if from < entry.start {
                holes.push((from, entry.start));
            }
            from = entry.end;
        }
        if from < end {
            holes.push((from, end));
        }
        holes
    }

    pub fn digest_until(&self, time: Timestamp) -> u64 {
        let begun = self.0.iter().take_while(|entry| entry.start < time);
        begun.fold(0, |digest, entry| mix(mix(digest, entry.start.0 as u64), entry.end.min(time).0 as u64))
    }

    fn ns_until(&self, time: Timestamp) -> i128 {
        let begun = self.0[..self.0.partition_point(|entry| entry.start < time)].last();
        begun.map_or(0, |entry| entry.before_ns + i128::from(entry.end.min(time).0) - i128::from(entry.start.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_their_holes_add_up() {
        let second = |number: i64| Timestamp::from_millis(number * 1000);
        let mut spans = Spans::default();
        for (start, end) in [(0, 10), (10, 12), (20, 30)] {
            spans.push(second(start), second(end));
        }
        assert_eq!(spans.seconds_within(second(5), second(35)), 17.0);
        assert_eq!(spans.holes(second(5), second(35)), [(second(12), second(20)), (second(30), second(35))]);
    }
}
