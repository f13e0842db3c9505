//! Rows of a table as keys, times and values, with columns known by their position.

use millpond_core::time::Timestamp;
use millpond_payload::tables::{self, Cell, Form, Numbers, Problem, Separator, Small, Table, Times, Zone};

use crate::{commands::table_file::count, exit::UserError};

/// The key of all rows of a file without keys.
const KEY_OF_ALL: &str = "all";

/// The positions of the required columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Columns {
    names: Vec<String>,
    key: Option<usize>,
    time: usize,
    value: usize,
}

impl Columns {
    /// Reads `key,event_time_ms,value`.
    pub fn parse(names: &str) -> anyhow::Result<Columns> {
        let hint = "for example --columns key,event_time_ms,value or --columns time,-,value";
        let names: Vec<String> = names.split(',').map(|name| name.trim().to_owned()).collect();
        let (mut key, mut time, mut value) = (None, None, None);
        for (at, name) in names.iter().enumerate() {
            let place = match name.as_str() {
                "key" => &mut key,
                "event_time_ms" | "time" => &mut time,
                "value" => &mut value,
                "-" | "" => continue,
                other => {
                    return Err(UserError::new(format!("`{other}` is not a name for --columns")).hint(hint).into());
                }
            };
            if place.replace(at).is_some() {
                return Err(UserError::new(format!("--columns names `{name}` twice")).hint(hint).into());
            }
        }
        match (time, value) {
            (Some(time), Some(value)) => Ok(Columns { names, key, time, value }),
            _ => Err(UserError::new("--columns needs a time and a value").hint(hint).into()),
        }
    }

    pub fn needed(&self) -> usize {
        self.key.unwrap_or(0).max(self.time).max(self.value) + 1
    }

    /// Adopts the order of a header that has the same names in a different order.
    fn follow(&mut self, header: &tables::Row) -> bool {
        let found = |name: &String| header.cells.iter().position(|cell| cell.to_string().eq_ignore_ascii_case(name));
        let places: Option<Vec<usize>> = self.names.iter().map(found).collect();
        let Some(places) = places.filter(|places| header.width() == self.names.len() && !places.is_sorted()) else {
            return false;
        };
        (self.key, self.time, self.value) = (self.key.map(|at| places[at]), places[self.time], places[self.value]);
        true
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    pub key: String,
    pub time: Timestamp,
    pub value: f64,
}

/// Reads row after row.
pub struct Rows {
    table: Table,
    columns: Columns,
    times: Times,
    numbers: Numbers,
    /// The maximum number of columns in a row; `None` if the file has no header that defines it.
    width: Option<usize>,
    notes: Vec<String>,
    read: u64,
    /// Rows without a value, and the line of the first one.
    empty: (u64, u64),
}

impl Rows {
    /// Infers the format from the first rows, and skips the rows above the first time.
    pub fn new(mut table: Table, mut columns: Columns, form: &Form) -> Result<Rows, Problem> {
        let mut notes = Vec::new();
        if table.ahead().iter().take(HEADERS_MAX).any(|row| columns.follow(row)) {
            notes.push("the columns are read in the order of the header".to_owned());
        }
        let small = match columns.names.iter().any(|name| name == "event_time_ms") {
            true => Small::AlwaysMillis,
            false => Small::Millis,
        };
        let mut times = Times::new(form, Some(Zone::UTC), small);
        let mut numbers = table.numbers(form);
        table.learn(|row| {
            times.learn(None, row.cell(columns.time));
            let _ = numbers.read(row.cell(columns.value));
            times.is_open() || numbers.is_open()
        });
        // A row with a value is not a header, even when its time cannot be read.
        let mut is_above = |row: &tables::Row| {
            times.clone().read("", None, row.cell(columns.time)).is_err()
                && !matches!(numbers.read(row.cell(columns.value)), Ok(Some(_)))
                && Times::looks(row.cell(columns.time)).is_none()
        };
        let above = table.ahead().iter().take_while(|row| is_above(row)).count();
        let mut headers =
            table.ahead().iter().take(above).map(tables::Row::width).filter(|width| *width >= columns.needed());
        let width =
            headers.next_back().map(|width| width.max(columns.names.len())).filter(|_| table.separator().is_some());
        if let Some(first) = table.ahead().get(above).filter(|_| width.is_none()) {
            notes.extend(split_decimals(first, &columns).filter(|_| table.separator() == Some(Separator::COMMA)));
        }
        if above == table.ahead().len() && table.failure().is_none() {
            return Err(nothing(&table, &columns));
        }
        for _ in 0..above {
            table.next_row()?;
        }
        Ok(Rows { table, columns, times, numbers, width, notes, read: 0, empty: (0, 0) })
    }

    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// The next row that has a value; `None` at the end.
    pub fn next(&mut self) -> Result<Option<Row>, Problem> {
        while let Some(row) = self.table.next_row()? {
            if let Some(row) = self.row(&row).map_err(|problem| problem.at(row.line))? {
                self.read += 1;
                return Ok(Some(row));
            }
            self.empty = (self.empty.0 + 1, if self.empty.0 == 0 { row.line } else { self.empty.1 });
        }
        if self.read == 0 {
            return Err(Problem::new(
                "no row has a value",
                "name the columns in the order of the file: --columns time,-,value",
            ));
        }
        Ok(None)
    }

    /// How many rows had no value.
    pub fn left_out(&self) -> Option<String> {
        let (rows, first) = self.empty;
        (rows > 0).then(|| format!("skipped {} without a value, the first in line {first}", count(rows, "row")))
    }

    fn row(&mut self, row: &tables::Row) -> Result<Option<Row>, Problem> {
        let (width, needed) = (row.width(), self.columns.needed());
        if row.cells.len() < needed {
            return Err(too_narrow(row.cells.len(), needed));
        }
        if let Some(most) = self.width.filter(|most| width > *most) {
            let message = format!("the row has {width} columns, but the header has {most}");
            let hint = "is this a decimal comma? Save the file with semicolons. Ignore additional columns with -: --columns key,time,value,-";
            return Err(Problem::new(message, hint));
        }
        let key = match self.columns.key.map(|at| row.cell(at)) {
            None => KEY_OF_ALL.to_owned(),
            Some(key) => key.to_string(),
        };
        let time = self.times.read(&key, None, row.cell(self.columns.time))?;
        let value = self.numbers.read(row.cell(self.columns.value))?;
        Ok(value.map(|value| Row { key, time, value: value.as_f64() }))
    }
}

/// Rows among which a header is searched.
const HEADERS_MAX: usize = 100;

fn nothing(table: &Table, columns: &Columns) -> Problem {
    let Some(last) = table.ahead().back() else {
        return Problem::new("the file has no rows", "is it the right file? A failed export leaves an empty one");
    };
    if last.width() < columns.needed() {
        return too_narrow(last.width(), columns.needed()).at(last.line);
    }
    let message = match last.cell(columns.time) {
        Cell::Empty => "no row has a time".to_owned(),
        time => format!("no row has a time: the last one has `{time}` in column {}", columns.time + 1),
    };
    Problem::new(message, "name the columns in the order of the file: --columns time,-,value").at(last.line)
}

fn too_narrow(columns: usize, needed: usize) -> Problem {
    let message = format!("the row has {}, but --columns needs {needed}", count(columns as u64, "column"));
    Problem::new(
        message,
        "name the columns in the order of the file; if they are separated by another character, set --separator",
    )
}

/// Without a header, `861,5` may be one number or two columns.
fn split_decimals(row: &tables::Row, columns: &Columns) -> Option<String> {
    let is_whole = |cell: &Cell| matches!(cell, Cell::Text(text) if text.trim_start_matches('-').bytes().all(|b| b.is_ascii_digit()));
    let (value, next) = (row.cell(columns.value), row.cell(columns.value + 1));
    let is_likely = columns.names.len() == columns.value + 1 && is_whole(value) && is_whole(next);
    is_likely.then(|| {
        format!(
            "column {} is ignored. If `{value},{next}` is one number, save the file with semicolons",
            columns.value + 2
        )
    })
}
