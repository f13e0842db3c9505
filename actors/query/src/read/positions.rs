//! Where the series of a truncated response have ended.

use millpond_core::time::Timestamp;

use crate::historian::time_of;

pub type Word = [u8; 8];

/// A place in a series: after `count` points of a time.
#[derive(Clone, Copy)]
pub struct Position {
    pub ms: f64,
    pub count: u64,
}

/// The unfinished series, each by a [`hash`] of its name and metric.
#[derive(Clone, Default)]
pub struct Positions(pub Vec<(Word, Position)>);

impl Positions {
    pub fn add(&mut self, series: &str, metric: &str, position: Position) {
        self.0.push((hash(series.as_bytes(), metric), position));
    }

    pub fn of(&self, series: &str, metric: &str) -> Option<Position> {
        let wanted = hash(series.as_bytes(), metric);
        self.0.iter().find(|(series, _)| *series == wanted).map(|(_, position)| *position)
    }

    /// The time of the last point of each series.
    pub fn times(&self) -> impl Iterator<Item = Timestamp> {
        self.0.iter().map(|(_, position)| time_of(position.ms))
    }
}

pub fn hash(bytes: &[u8], text: &str) -> Word {
    let mut hasher = blake3::Hasher::new();
    let hash = hasher.update(&(bytes.len() as u64).to_le_bytes()).update(bytes).update(text.as_bytes()).finalize();
    std::array::from_fn(|at| hash.as_bytes()[at])
}
