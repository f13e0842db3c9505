//! Rows of a table as events.
//!
//! A file is read twice. [`Survey`] reads every row to find the formats of dates and numbers, each metric's type, and
//! the unusable rows. Then [`Events`] rereads the rows, and gives each metric the same type in all of them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    limits::{DEVICE_NAME_BYTES_MAX, METRIC_NAME_BYTES_MAX},
    signal,
    time::{Span, Timestamp},
    value::{Quality, Value, ValueType},
};
use millpond_payload::tables::{Cell, Form, Looks, Number, Numbers, Problem, Row, Small, Table, Times};

use super::{
    columns::{Asked, Columns, Role},
    repeats::Repeats,
};
use crate::commands::table_file::count;

/// One event, with its position in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub line: u64,
    pub device: String,
    pub time: Timestamp,
    pub quality: Quality,
    /// By number of the metric in [`Metrics`].
    pub values: Vec<(usize, Datum)>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Datum {
    F64(f64),
    I64(i64),
    Bool(bool),
    Text(String),
}

impl Datum {
    /// The value of a bad reading.
    fn placeholder(value_type: ValueType) -> Datum {
        match value_type {
            ValueType::I64 => Datum::I64(0),
            ValueType::Bool => Datum::Bool(false),
            _ => Datum::F64(0.0),
        }
    }

    pub fn value(&self) -> Value<'_> {
        match self {
            Datum::F64(x) => Value::F64(*x),
            Datum::I64(n) => Value::I64(*n),
            Datum::Bool(on) => Value::Bool(*on),
            Datum::Text(text) => Value::Text(text),
        }
    }
}

/// Names and types of a file's metrics. In a long table, a metric with several units occurs once per unit.
#[derive(Clone, Debug, Default)]
pub struct Metrics {
    pub all: Vec<(String, ValueType)>,
    /// Parallel to `all`; empty without a unit.
    pub units: Vec<String>,
    /// By [name and unit](with_unit).
    numbers: BTreeMap<String, usize>,
}

/// The name of a metric with the unit in its row. No name contains a line break.
fn with_unit(metric: &str, unit: Option<&Cell>) -> String {
    match unit {
        Some(unit) if *unit != Cell::Empty => format!("{metric}\n{unit}"),
        _ => metric.to_owned(),
    }
}

fn without_unit(name: &str) -> (&str, &str) {
    name.split_once('\n').unwrap_or((name, ""))
}

/// The positions of unusable content in a file. Only the first ones are kept.
#[derive(Clone, Debug, Default)]
pub struct Places {
    pub count: u64,
    pub first: Vec<Problem>,
}

const PLACES_SHOWN: usize = 10;

impl Places {
    pub fn add(&mut self, problem: Problem) {
        self.count += 1;
        if self.first.len() < PLACES_SHOWN {
            self.first.push(problem);
        }
    }
}

/// The maximum number of device names that are kept for counting.
const DEVICES_MAX: usize = 100_000;
/// The maximum number of metrics in a long table. A column with more values does not hold metric names.
const METRICS_MAX: usize = 10_000;

/// What a file holds.
pub struct Survey {
    pub columns: Columns,
    pub metrics: Metrics,
    /// The rows that are events.
    pub rows: Rows,
    /// The rows whose events depend on the types of their metrics.
    wordy: BTreeMap<Wordy, Rows>,
    pub unreadable: Places,
    /// Rows without any value.
    pub empty: u64,
    /// No row has a time of day.
    pub has_only_dates: bool,
    /// Cells that say that there is no reading.
    outages: u64,
    /// See [`Reading::at_end_of_day`].
    day_ends: u64,
    /// The header has another zone than the user has named.
    has_other_zone: bool,
    reading: Reading,
}

/// The metrics that have words in a row.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Wordy {
    /// Another metric has a value there.
    has_value: bool,
    words: Vec<String>,
    outages: Vec<String>,
}

/// A number of rows, with their devices.
pub struct Rows {
    pub count: u64,
    pub devices: BTreeSet<String>,
    /// The first and the last time.
    pub range: (Timestamp, Timestamp),
}

/// The kind of a cell's content, before the metric has a type.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CellKind {
    Nothing,
    Value,
    /// It can only be used if the metric is text.
    Word,
    /// The same, or it is a bad reading.
    Outage,
}

/// What both passes need to know of a row.
#[derive(Clone)]
struct Reading {
    columns: Columns,
    times: Times,
    numbers: Numbers,
    device: Option<String>,
    /// The maximum number of columns in a row.
    width: usize,
    /// The last two different times.
    last: [Timestamp; 2],
    day_ends: u64,
}

/// Statistics of a metric's cells.
#[derive(Default)]
struct Tally {
    integers: u64,
    /// Whole numbers that a floating-point number cannot hold.
    large: u64,
    fractions: u64,
    bools: u64,
    /// Cells with other words, and the first of them.
    texts: u64,
    first_text: Option<Problem>,
    /// Cells that only say that there is no reading.
    outages: u64,
    /// A number whose format is still ambiguous.
    open: Option<(Cell, u64)>,
    /// Cells such as `0012`, which are names and not numbers.
    codes: u64,
}

impl Survey {
    /// Reads the whole table.
    ///
    /// # Errors
    /// When the table cannot be read to its end, has no events, or has an ambiguity that the user must resolve.
    pub fn of(mut table: Table, asked: Asked<'_>, form: &Form) -> Result<Survey, Problem> {
        let columns = match Columns::find(&table.ahead().iter().collect::<Vec<_>>(), asked) {
            Ok(columns) => columns,
            Err(problem) => return Err(table.failure().cloned().unwrap_or(problem)),
        };
        let mut repeats = Repeats::new(&columns);
        let has_other_zone = columns.zone().zip(form.zone.as_ref()).is_some_and(|(own, named)| own != *named);
        let mut reading = Reading::new(&mut table, columns, asked.device, form);
        let mut survey = Survey {
            columns: reading.columns.clone(),
            metrics: Metrics::default(),
            rows: Rows::default(),
            wordy: BTreeMap::new(),
            unreadable: Places::default(),
            empty: 0,
            has_only_dates: reading.columns.position(&Role::Date).is_none(),
            outages: 0,
            day_ends: 0,
            has_other_zone,
            reading: reading.clone(),
        };
        let mut tallies = BTreeMap::new();
        skip(&mut table, reading.columns.above)?;
        while let Some(row) = table.next_row()? {
            survey.row(&mut reading, &row, &mut tallies, &mut repeats).map_err(|problem| problem.at(row.line))?;
        }
        repeats.check(&survey.columns)?;
        survey.day_ends = reading.day_ends;
        survey.decide(reading, tallies)?;
        if survey.rows.count == 0 {
            return Err(survey.unreadable.first.into_iter().next().unwrap_or_else(|| {
                Problem::new("no row has a value", "is it the right file? --dry-run shows how it is read")
            }));
        }
        Ok(survey)
    }

    /// What is read otherwise than it is written.
    pub fn notes(&self) -> Vec<String> {
        let notes = [
            (self.has_other_zone, "the zone in the header applies, and --time-zone does not".to_owned()),
            (
                self.outages > 0,
                format!("{} stored as bad, for words such as `unavailable`", count(self.outages, "reading")),
            ),
            (
                self.day_ends > 0,
                format!("00:00 is the end of its day in {}, which follow its last hour", count(self.day_ends, "row")),
            ),
        ];
        notes.into_iter().filter(|(holds, _)| *holds).map(|(_, note)| note).collect()
    }

    fn row(
        &mut self,
        reading: &mut Reading,
        row: &Row,
        tallies: &mut BTreeMap<String, Tally>,
        repeats: &mut Repeats,
    ) -> Result<(), Problem> {
        let is_total = reading.columns.position(&Role::Time).is_some_and(|at| row.is_no_item(at));
        if is_total || reading.columns.is_note(row) {
            self.empty += 1;
            return Ok(());
        }
        let (device, time, _) = match reading.head(row) {
            Ok(head) => head,
            Err(problem) if problem.undecided => return Err(problem),
            Err(problem) => {
                self.unreadable.add(problem.at(row.line));
                return Ok(());
            }
        };
        repeats.add(&reading.columns, row, &device, time);
        let is_date = |at: usize| Times::looks(row.cell(at)) == Some(Looks::Date);
        self.has_only_dates = self.has_only_dates && reading.columns.position(&Role::Time).is_some_and(is_date);
        let mut has_value = false;
        let mut words = Vec::new();
        let mut outages = Vec::new();
        for (name, cell) in reading.columns.metrics(row) {
            if *cell == Cell::Empty {
                continue;
            }
            if !tallies.contains_key(&*name) {
                if let Err(problem) = check_name("metric", without_unit(&name).0, METRIC_NAME_BYTES_MAX) {
                    self.unreadable.add(problem.at(row.line));
                    continue;
                }
                if tallies.len() == METRICS_MAX {
                    let message = format!("there are more than {METRICS_MAX} different metrics");
                    return Err(Problem::new(message, "is the right column the one with their names? See --columns"));
                }
                tallies.insert(name.to_string(), Tally::default());
            }
            if let Some(tally) = tallies.get_mut(&*name) {
                match tally.add(cell, row.line, &mut reading.numbers) {
                    CellKind::Nothing => {}
                    CellKind::Value => has_value = true,
                    CellKind::Word => words.push(name.into_owned()),
                    CellKind::Outage => outages.push(name.into_owned()),
                }
            }
        }
        if has_value {
            words.clear();
        }
        if words.is_empty() && outages.is_empty() {
            if has_value { self.rows.add(device, time) } else { self.empty += 1 }
        } else {
            self.wordy.entry(Wordy { has_value, words, outages }).or_default().add(device, time);
        }
        Ok(())
    }

    /// Gives each metric its type.
    fn decide(&mut self, mut reading: Reading, tallies: BTreeMap<String, Tally>) -> Result<(), Problem> {
        for (name, tally) in tallies {
            let value_type = tally.value_type();
            if let (ValueType::F64, Some((cell, line))) = (value_type, &tally.open) {
                reading.numbers.read(cell).map_err(|problem| problem.at(*line))?;
            }
            self.outages += if value_type == ValueType::Text { 0 } else { tally.outages };
            if matches!(value_type, ValueType::F64 | ValueType::I64)
                && let Some(problem) = tally.first_text
            {
                self.unreadable.count += tally.texts - 1;
                let message = format!("{} in `{}`", problem.message, without_unit(&name).0);
                self.unreadable.add(Problem { message, ..problem });
            }
            let (metric, unit) = without_unit(&name);
            self.metrics.all.push((metric.to_owned(), value_type));
            self.metrics.units.push(unit.to_owned());
            self.metrics.numbers.insert(name, self.metrics.all.len() - 1);
        }
        for (Wordy { has_value, words, outages }, rows) in std::mem::take(&mut self.wordy) {
            let is_text = |name: &String| {
                self.metrics.numbers.get(name).is_some_and(|at| self.metrics.all[*at].1 == ValueType::Text)
            };
            let has_good = has_value || words.iter().chain(&outages).any(is_text);
            let events = u64::from(has_good) + u64::from(!outages.iter().all(is_text));
            if events > 0 {
                self.rows.merge(Rows { count: events * rows.count, ..rows });
            }
        }
        // Times are read again from the start.
        self.reading.numbers = reading.numbers;
        Ok(())
    }

    /// The events of the same file, which is opened again.
    pub fn events(&self, mut table: Table) -> Result<Events<'_>, Problem> {
        skip(&mut table, self.columns.above)?;
        Ok(Events { table, reading: self.reading.clone(), metrics: &self.metrics, bad: None })
    }
}

impl Default for Rows {
    fn default() -> Rows {
        Rows { count: 0, devices: BTreeSet::new(), range: (Timestamp::MAX, Timestamp::MIN) }
    }
}

impl Rows {
    fn add(&mut self, device: String, time: Timestamp) {
        self.count += 1;
        self.range = (self.range.0.min(time), self.range.1.max(time));
        if self.devices.len() < DEVICES_MAX && !self.devices.contains(&device) {
            self.devices.insert(device);
        }
    }

    fn merge(&mut self, more: Rows) {
        self.count += more.count;
        self.range = (self.range.0.min(more.range.0), self.range.1.max(more.range.1));
        if self.devices.len() < DEVICES_MAX {
            self.devices.extend(more.devices);
        }
    }
}

fn skip(table: &mut Table, rows: usize) -> Result<(), Problem> {
    (0..rows).try_for_each(|_| table.next_row().map(drop))
}

impl Tally {
    fn add(&mut self, cell: &Cell, line: u64, numbers: &mut Numbers) -> CellKind {
        if boolean(cell).is_some() {
            self.bools += 1;
            return CellKind::Value;
        }
        match numbers.read(cell) {
            Ok(None) => return CellKind::Nothing,
            Ok(Some(Number::Integer(n))) => {
                self.integers += 1;
                self.large += u64::from(n.unsigned_abs() > 1 << 53);
                self.codes += u64::from(matches!(cell, Cell::Text(text) if text.len() > 1 && text.starts_with('0')));
            }
            Ok(Some(Number::Float(_))) => self.fractions += 1,
            Err(problem) if problem.undecided => {
                self.fractions += 1;
                self.open.get_or_insert_with(|| (cell.clone(), line));
            }
            Err(_) if is_outage(cell) => {
                self.outages += 1;
                return CellKind::Outage;
            }
            Err(problem) => {
                self.texts += 1;
                self.first_text.get_or_insert_with(|| problem.at(line));
                return CellKind::Word;
            }
        }
        CellKind::Value
    }

    fn value_type(&self) -> ValueType {
        let numbers = self.integers + self.fractions;
        // A few words among numbers are sensor faults. Names have no fractions, so fractions allow more words.
        let faults_max = if self.fractions > 0 { numbers / 2 } else { numbers / 20 };
        let is_number = numbers > 0 && self.codes == 0 && self.bools == 0 && self.texts <= faults_max;
        match self {
            _ if is_number && self.large > 0 && self.fractions == 0 => ValueType::I64,
            _ if is_number => ValueType::F64,
            Tally { bools: 1.., texts: 0, .. } if numbers == 0 => ValueType::Bool,
            _ => ValueType::Text,
        }
    }
}

impl Reading {
    fn new(table: &mut Table, columns: Columns, device: Option<&str>, form: &Form) -> Reading {
        let zone = columns.zone().or_else(|| form.zone.clone());
        let mut times = Times::new(&Form { zone, ..form.clone() }, None, Small::Refused);
        let (date, time) = (columns.position(&Role::Date), columns.position(&Role::Time).unwrap_or(0));
        table.learn(|row| {
            times.learn(date.map(|at| row.cell(at)), row.cell(time));
            times.is_open()
        });
        let (numbers, device) = (table.numbers(form), device.map(str::to_owned));
        let width = columns.width.filter(|_| table.separator().is_some()).unwrap_or(usize::MAX);
        Reading { columns, times, numbers, device, width, last: [Timestamp::MAX; 2], day_ends: 0 }
    }

    /// Some loggers write the end of a day as 00:00 of that same day. The rows before it show that.
    fn at_end_of_day(&mut self, time: Timestamp, next_day: impl FnOnce(&Times) -> Option<Timestamp>) -> Timestamp {
        let [earlier, last] = self.last;
        let is_next = |end: &Timestamp| *end == last || end.since(last) == last.since(earlier);
        let end = (earlier < last && time < earlier).then(|| next_day(&self.times)).flatten().filter(is_next);
        self.day_ends += u64::from(end.is_some());
        let time = end.unwrap_or(time);
        if time != last {
            self.last = [last, time];
        }
        time
    }

    /// Device, time and quality.
    fn head(&mut self, row: &Row) -> Result<(String, Timestamp, Quality), Problem> {
        if row.width() > self.width {
            let message = format!("the row has {} columns, but the header has {}", row.width(), self.width);
            return Err(Problem::new(message, "is this a decimal comma? Save the file with semicolons"));
        }
        let cell = |role: Role| self.columns.position(&role).map(|at| row.cell(at));
        let device = match (&self.device, cell(Role::Device)) {
            (Some(device), _) => device.clone(),
            (None, device) => device.map(ToString::to_string).unwrap_or_default(),
        };
        let (date, time) = (cell(Role::Date), cell(Role::Time).unwrap_or(&Cell::Empty));
        let millis = cell(Role::Millis).filter(|cell| **cell != Cell::Empty);
        let written = self.times.read(&format!("{device}\n{}", self.columns.series(row)), date, time)?;
        let time = self.at_end_of_day(written, |times| times.end_of_day(date, time));
        check_name("device", &device, DEVICE_NAME_BYTES_MAX)?;
        let millis = millis.map_or(Ok(0), |cell| cell.to_string().parse::<u16>());
        let millis = millis.map_err(|_| Problem::new("the milliseconds are not a whole number", "correct the cell"))?;
        Ok((device, time.saturating_add(Span::from_millis(millis.into())), self.columns.quality(row)))
    }
}

impl Columns {
    /// Names and cells of a row's metrics.
    pub(super) fn metrics<'a>(&'a self, row: &'a Row) -> impl Iterator<Item = (std::borrow::Cow<'a, str>, &'a Cell)> {
        let unit = self.position(&Role::Unit).map(|at| row.cell(at));
        let series = self.series(row);
        let metric = self.position(&Role::Metric).map(|_| with_unit(&series, unit));
        self.roles.iter().zip(&row.cells).filter_map(move |(role, cell)| match (role, &metric) {
            (Role::Named(name), None) if !series.is_empty() => Some((format!("{name}{series}").into(), cell)),
            (Role::Named(name), _) => Some((name.as_str().into(), cell)),
            (Role::Value, Some(metric)) => Some((metric.clone().into(), cell)),
            (Role::Value, None) => Some(("value".into(), cell)),
            _ => None,
        })
    }
}

/// The events of a file, in its order. Rows that the survey found unreadable are skipped.
pub struct Events<'a> {
    table: Table,
    reading: Reading,
    metrics: &'a Metrics,
    /// The bad readings of the last row.
    bad: Option<Event>,
}

impl Events<'_> {
    pub fn next(&mut self) -> Result<Option<Event>, Problem> {
        if let Some(bad) = self.bad.take() {
            return Ok(Some(bad));
        }
        while let Some(row) = self.table.next_row()? {
            let Ok((device, time, quality)) = self.reading.head(&row) else { continue };
            let mut values = Vec::new();
            let mut bad = Vec::new();
            for (name, cell) in self.reading.columns.metrics(&row) {
                let Some(at) = self.metrics.numbers.get(&*name).copied() else { continue };
                let value_type = self.metrics.all[at].1;
                match datum(cell, value_type, &mut self.reading.numbers) {
                    Some(datum) => values.push((at, datum)),
                    None if is_outage(cell) => bad.push((at, Datum::placeholder(value_type))),
                    None => {}
                }
            }
            let event = |quality, values: Vec<(usize, Datum)>| {
                (!values.is_empty()).then(|| Event { line: row.line, device: device.clone(), time, quality, values })
            };
            self.bad = event(Quality::Bad, bad);
            if let Some(event) = event(quality, values).or_else(|| self.bad.take()) {
                return Ok(Some(event));
            }
        }
        Ok(None)
    }
}

fn datum(cell: &Cell, value_type: ValueType, numbers: &mut Numbers) -> Option<Datum> {
    match value_type {
        ValueType::F64 => numbers.read(cell).ok()?.map(|number| Datum::F64(number.as_f64())),
        ValueType::I64 => match numbers.read(cell).ok()?? {
            Number::Integer(n) => Some(Datum::I64(n)),
            Number::Float(_) => None,
        },
        ValueType::Bool => boolean(cell).map(Datum::Bool),
        ValueType::Text | ValueType::Bytes => (*cell != Cell::Empty).then(|| Datum::Text(cell.to_string())),
    }
}

/// However many of these a column has, its numbers stay numbers.
fn is_outage(cell: &Cell) -> bool {
    matches!(cell, Cell::Text(text) if signal::is_outage(text))
}

/// As spreadsheets write them, in English, German, French, Spanish and Italian.
fn boolean(cell: &Cell) -> Option<bool> {
    match cell {
        Cell::Bool(on) => Some(*on),
        Cell::Text(text) if text.len() <= 9 => match text.to_lowercase().as_str() {
            "true" | "wahr" | "vrai" | "verdadero" | "vero" => Some(true),
            "false" | "falsch" | "faux" | "falso" => Some(false),
            _ => None,
        },
        _ => None,
    }
}

fn check_name(what: &str, name: &str, bytes_max: usize) -> Result<(), Problem> {
    if name.is_empty() {
        return Err(Problem::new(format!("the row has no {what}"), "fill in the cell, or remove the row"));
    }
    if name.len() > bytes_max || name.contains(char::is_control) {
        let message = format!("the name of the {what} has control characters, or more than {bytes_max} bytes");
        return Err(Problem::new(message, "is the right column the one with the names? See --columns"));
    }
    Ok(())
}
