//! Finds the column that tells apart the rows of one device, metric and time. Without it, two series would become one.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{ids::device_hash, time::Timestamp};
use millpond_payload::tables::{Cell, Problem, Row};

use super::columns::{Columns, Role};

/// With more times than this in memory, half of them are dropped. Series that mix do so at many times.
const TIMES_MAX: usize = 20_000;
/// So many columns are compared, and one with more different cells names no series.
const COLUMNS_MAX: usize = 64;
const SERIES_MAX: usize = 1000;
/// Series mix if one of so many rows repeats. Fewer are readings that a coarse clock has given the same time.
const ROWS_PER_REPEAT: u64 = 10;

pub struct Repeats {
    /// The columns that could tell series apart.
    candidates: Vec<Candidate>,
    /// By device, series and time: the hashes of the first row's values, and of its cells in these columns.
    first: BTreeMap<u64, (u64, Vec<u64>)>,
    /// Only times whose hash ends in so many zero bits are compared.
    bits: u32,
    rows: u64,
    repeats: u64,
}

struct Candidate {
    at: usize,
    cells: BTreeSet<u64>,
    /// In so many repeats it differs from the first row.
    differences: u64,
    first_line: u64,
}

impl Repeats {
    pub fn new(columns: &Columns) -> Repeats {
        let metrics = columns.roles.iter().filter(|role| matches!(role, Role::Named(_) | Role::Value)).count();
        let is_candidate = |at: &usize| match &columns.roles[*at] {
            _ if columns.splits.contains(at) => false,
            Role::Named(_) => metrics > 1,
            role => *role == Role::Unit || matches!(role, Role::Out(_)) && *role != Role::IGNORED,
        };
        let candidate = |at| Candidate { at, cells: BTreeSet::new(), differences: 0, first_line: 0 };
        let candidates = (0..columns.roles.len()).filter(is_candidate).take(COLUMNS_MAX).map(candidate).collect();
        Repeats { candidates, first: BTreeMap::new(), bits: 0, rows: 0, repeats: 0 }
    }

    pub fn add(&mut self, columns: &Columns, row: &Row, device: &str, time: Timestamp) {
        if self.candidates.is_empty() {
            return;
        }
        let key = device_hash(&format!("{device}\n{}\n{}", columns.series(row), time.0));
        if key.trailing_zeros() < self.bits {
            return;
        }
        // Rows with different metrics complete each other.
        let filled = columns.metrics(row).filter(|(_, cell)| **cell != Cell::Empty);
        let metrics =
            filled.fold(0u64, |sum, (name, _)| sum.wrapping_add(device_hash(name.lines().next().unwrap_or(""))));
        let cells = Vec::from_iter(self.candidates.iter().map(|of| device_hash(&row.cell(of.at).to_string())));
        self.rows += 1;
        for (candidate, cell) in self.candidates.iter_mut().zip(&cells).filter(|(of, _)| of.cells.len() <= SERIES_MAX) {
            candidate.cells.insert(*cell);
        }
        let (first_metrics, first) = self.first.entry(key).or_insert_with(|| (metrics, cells.clone()));
        if *first_metrics == metrics && *first != cells {
            self.repeats += 1;
            for ((candidate, _), _) in self.candidates.iter_mut().zip(&*first).zip(&cells).filter(|((_, a), b)| a != b)
            {
                candidate.first_line = if candidate.differences == 0 { row.line } else { candidate.first_line };
                candidate.differences += 1;
            }
        }
        if self.first.len() > TIMES_MAX {
            self.bits += 1;
            self.first.retain(|key, _| key.trailing_zeros() >= self.bits);
        }
    }

    /// # Errors
    /// When series would mix.
    pub fn check(&self, columns: &Columns) -> Result<(), Problem> {
        let tells = |of: &&Candidate| {
            // Each series has several times, unless the file has only one.
            let has_few =
                of.cells.len() <= SERIES_MAX && (2 * of.cells.len() as u64 <= self.rows || self.first.len() == 1);
            has_few && 2 * of.differences >= self.repeats && ROWS_PER_REPEAT * of.differences >= self.rows.max(1)
        };
        let rank = |of: &&Candidate| (std::cmp::Reverse(of.differences), of.cells.len());
        let Some(found) = self.candidates.iter().filter(tells).min_by_key(rank) else { return Ok(()) };
        let title = columns.header.get(found.at).filter(|title| !title.is_empty());
        let title = title.cloned().unwrap_or_else(|| (found.at + 1).to_string());
        let message =
            format!("rows of one device and time differ in {}, so two series would mix", columns.name(found.at));
        let hint = format!(
            "--split-by '{title}' gives each its own metrics; --columns 'device={title}' its own device; \
             --columns '-={title}' stores all as one"
        );
        Err(Problem::new(message, hint).at(found.first_line))
    }
}
