//! The plant's tables: flat rows without totals, for spreadsheets and query engines.
//!
//! Each is defined here once. CSV, SQL, Iceberg and PostgreSQL all get their rows from [`Tables`], part by part.

mod columns;

use std::ops::Range;

use millpond_core::{
    ids::device_hash,
    plant::clock::Date,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ApiError, budget::Meter, scope::Scope, warnings::Listed};

pub const HOUR: Span = Span::from_secs(3600);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Table {
    Shifts,
    Stops,
    Alerts,
    Devices,
    Corrections,
    Hours,
    Gaps,
}

pub struct Definition {
    pub name: &'static str,
    /// New ones come last, because a column's position is its identifier in Iceberg.
    pub columns: &'static [Column],
    /// The first so many columns tell the rows apart. They are never null.
    pub key: usize,
    /// The column by which a range of time selects rows.
    pub time: Option<&'static str>,
    /// The column that has the [`Part::period`] of each row.
    pub period: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub struct Column {
    pub name: &'static str,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Number,
    Whole,
    Flag,
    /// Readers get it to the microsecond.
    Time,
    Date,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    Null,
    Text(String),
    Number(f64),
    Whole(i64),
    Flag(bool),
    Time(Timestamp),
    Date(Date),
}

pub type Row = Vec<Cell>;

#[derive(Clone, Debug)]
pub struct PartQuery {
    pub table: Table,
    pub scope: Scope,
    /// Parts without rows of this time are left out.
    pub range: Range<Timestamp>,
    pub purpose: Purpose,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// All rows are read. The parts have no versions.
    Read,
    /// A copy is kept up to date. A part that changes all the time gets a new version once an hour.
    Follow,
    /// The same, but versions show all that has changed so far.
    CatchUp,
}

/// The rows of one site and period.
#[derive(Clone, Debug, PartialEq)]
pub struct Part {
    pub site: String,
    /// A month such as `2027-03`, a day, or nothing for a table that is not divided.
    pub period: String,
    /// Its first day.
    pub date: Date,
    /// It changes when the rows may have, and is the same at all nodes that know the same.
    pub version: u64,
    /// A row that it lacks no longer counts. Otherwise the node may just have deleted it because of its age.
    pub is_whole: bool,
}

#[boxed_async]
pub trait Tables: Send + Sync {
    /// By site, and in order of time.
    async fn parts(&self, asked: PartQuery) -> Result<Listed<Part>, ApiError>;

    /// All of a part. [`Definition::is_within`] selects those of a range.
    async fn rows(&self, table: Table, part: &Part, meter: Meter) -> Result<Listed<Row>, ApiError>;
}

impl Table {
    pub const ALL: [Table; 7] =
        [Table::Shifts, Table::Stops, Table::Alerts, Table::Devices, Table::Corrections, Table::Hours, Table::Gaps];

    pub fn named(name: &str) -> Option<Table> {
        Table::ALL.into_iter().find(|table| table.name() == name)
    }

    pub fn name(self) -> &'static str {
        self.definition().name
    }

    pub fn definition(self) -> &'static Definition {
        match self {
            Table::Shifts => &columns::SHIFTS,
            Table::Stops => &columns::STOPS,
            Table::Alerts => &columns::ALERTS,
            Table::Devices => &columns::DEVICES,
            Table::Corrections => &columns::CORRECTIONS,
            Table::Hours => &columns::HOURS,
            Table::Gaps => &columns::GAPS,
        }
    }
}

impl Definition {
    /// Makes a row of cells by the names of their columns. The others are null.
    ///
    /// # Panics
    /// When a name or the kind of a cell is not that of a column.
    pub fn row(&self, cells: impl IntoIterator<Item = (&'static str, Cell)>) -> Row {
        let mut row = vec![Cell::Null; self.columns.len()];
        for (name, cell) in cells {
            let fits = |column: &Column| column.name == name && cell.kind().is_none_or(|kind| kind == column.kind);
            let place = self.columns.iter().position(fits);
            let place = place.unwrap_or_else(|| panic!("{} has no column `{name}` for {cell:?}", self.name));
            row[place] = cell;
        }
        row
    }

    pub fn is_within(&self, row: &Row, range: &Range<Timestamp>) -> bool {
        let place = self.columns.iter().position(|column| Some(column.name) == self.time);
        place.is_none_or(|place| matches!(&row[place], Cell::Time(time) if range.contains(time)))
    }
}

impl Part {
    /// What a copy notes as its version. One with warnings is fetched again in the next hour.
    pub fn noted_version(&self, has_warnings: bool, now: Timestamp) -> u64 {
        if has_warnings { mix(self.version, now.0.div_euclid(HOUR.0) as u64) } else { self.version }
    }

    pub fn is_current(&self, noted: u64, now: Timestamp) -> bool {
        [false, true].into_iter().any(|has_warnings| noted == self.noted_version(has_warnings, now))
    }
}

/// Adds a number to a version.
pub fn mix(version: u64, number: u64) -> u64 {
    device_hash(&format!("{version:x} {number:x}"))
}

impl Cell {
    /// `None` for null.
    pub fn kind(&self) -> Option<Kind> {
        Some(match self {
            Cell::Null => return None,
            Cell::Text(_) => Kind::Text,
            Cell::Number(_) => Kind::Number,
            Cell::Whole(_) => Kind::Whole,
            Cell::Flag(_) => Kind::Flag,
            Cell::Time(_) => Kind::Time,
            Cell::Date(_) => Kind::Date,
        })
    }
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Cell {
        value.map_or(Cell::Null, Into::into)
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Cell {
        Cell::Text(text)
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Cell {
        Cell::Text(text.to_owned())
    }
}

impl From<f64> for Cell {
    /// Not all readers have infinities and NaN.
    fn from(number: f64) -> Cell {
        if number.is_finite() { Cell::Number(number) } else { Cell::Null }
    }
}

impl From<i64> for Cell {
    fn from(number: i64) -> Cell {
        Cell::Whole(number)
    }
}

impl From<bool> for Cell {
    fn from(flag: bool) -> Cell {
        Cell::Flag(flag)
    }
}

impl From<Timestamp> for Cell {
    fn from(time: Timestamp) -> Cell {
        Cell::Time(time)
    }
}

impl From<Date> for Cell {
    fn from(date: Date) -> Cell {
        Cell::Date(date)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guide_has_every_column() {
        let guide = include_str!("../../../docs/guides/tables.md");
        for Definition { name, columns, .. } in Table::ALL.map(Table::definition) {
            let section = guide.split(&format!("### `{name}`")).nth(1).and_then(|rest| rest.split("\n#").next());
            let section = section.unwrap_or_else(|| panic!("the guide lacks {name}"));
            columns.iter().for_each(|of| assert!(section.contains(&format!("`{}`", of.name)), "{name}.{}", of.name));
        }
    }

    #[test]
    fn a_part_with_warnings_is_due_again_in_the_next_hour() {
        let part = Part { site: "mill".into(), period: String::new(), date: Date(0), version: 7, is_whole: true };
        let later = Timestamp(HOUR.0);
        let [whole, lacking] = [false, true].map(|has_warnings| part.noted_version(has_warnings, Timestamp(0)));
        assert!(part.is_current(whole, later) && part.is_current(lacking, Timestamp(1)));
        assert!(!part.is_current(lacking, later));
    }
}
