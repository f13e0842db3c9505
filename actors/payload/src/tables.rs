//! Reads the tables that spreadsheets, loggers and databases write, as rows of cells.
//!
//! ```text
//! bytes ─ unpack (gzip; what is not a table is refused) ─┬─ text (encoding, line ends) ─ csv (separator, quotes) ─┬─ Table ─ rows
//!                                                        └─ sheet (xlsx) ────────────────────────────────────────┘
//! rows ─ titled (the row of titles, totals)
//! cells ─ number (decimal comma or point), time (date order, time zone) ─ values
//! ```
//!
//! What a file does not declare is inferred from its first rows, which [`Table`] buffers. Nothing is guessed: an
//! ambiguity is an error that names the option to resolve it. Text files are streamed, a workbook is read whole.
//!
//! The module has no clock, no files and no output: the caller passes a reader, and shows [`Table::note`].

mod csv;
mod number;
mod sheet;
#[cfg(test)]
mod tests;
mod text;
mod time;
mod titled;
mod unpack;

use std::{collections::VecDeque, io::Read};

pub use csv::Separator;
pub use millpond_core::zone::Zone;
pub use number::{Decimal, Number, Numbers};
pub use text::{NotUtf8, utf8};
pub use time::{DateOrder, Looks, Small, Times};
pub use titled::{Size, Title, Titled, is_total, plain};

/// Where a table comes from.
pub type Input = Box<dyn Read + Send>;

/// The user's options for a file. Those that are `None` are inferred from the file.
#[derive(Clone, Debug, Default)]
pub struct Form {
    /// A name of the Encoding Standard, such as `windows-1250`.
    pub encoding: Option<String>,
    pub separator: Option<Separator>,
    pub decimal: Option<Decimal>,
    pub date_order: Option<DateOrder>,
    /// For times without an offset.
    pub zone: Option<Zone>,
    /// Name of a sheet of a workbook.
    pub sheet: Option<String>,
    /// Without a name, the sheet is the only one that has such a row near its top.
    pub marks_sheet: Option<fn(&Row) -> bool>,
    /// Maximum size of a workbook: packed, unpacked, and as cells in memory.
    pub workbook_bytes_max: Option<u64>,
    /// Maximum size of a text file when it is unpacked. With a limit the file is read whole, and without one it is streamed.
    pub text_bytes_max: Option<u64>,
}

/// Text has no blanks around it, and is never empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Cell {
    #[default]
    Empty,
    Text(String),
    /// A number, boolean or date of a workbook. In text files all cells are text.
    Number(f64),
    Bool(bool),
    /// Days since 1899-12-30, as Excel counts them.
    Date(f64),
}

impl Cell {
    fn text(text: &str) -> Cell {
        if text.is_empty() { Cell::Empty } else { Cell::Text(narrow(text).unwrap_or_else(|| text.to_owned())) }
    }
}

/// Converts a number, date or time from the full-width characters of an East Asian keyboard to ASCII.
fn narrow(text: &str) -> Option<String> {
    let is_wide = |c: char| matches!(c, '０'..='９' | '．' | '，' | '－' | '＋' | '：' | '／');
    let plain = |c: char| char::from_u32(c as u32 - 0xFEE0);
    text.chars().all(is_wide).then(|| text.chars().filter_map(plain).collect())
}

/// As the file shows it.
impl std::fmt::Display for Cell {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Cell::Empty => Ok(()),
            Cell::Text(text) => f.write_str(text),
            Cell::Number(number) | Cell::Date(number) => write!(f, "{number}"),
            Cell::Bool(value) => write!(f, "{value}"),
        }
    }
}

/// A row that is not empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Row {
    /// The line on which it starts, or the row of the sheet, from 1.
    pub line: u64,
    pub cells: Vec<Cell>,
}

impl Row {
    pub fn cell(&self, at: usize) -> &Cell {
        self.cells.get(at).unwrap_or(&Cell::Empty)
    }

    /// Columns up to the last one that is not empty.
    pub fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| *cell != Cell::Empty).map_or(0, |last| last + 1)
    }

    pub fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| **cell != Cell::Empty).count()
    }
}

/// Why a table, or a cell of it, cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Problem {
    /// From 1; `None` when it is about the whole file.
    pub line: Option<u64>,
    pub message: String,
    /// What to do about it.
    pub hint: String,
    /// The file is ambiguous, and an option would resolve that for all rows.
    pub undecided: bool,
    /// The file exceeds a limit of the [`Form`].
    pub is_too_large: bool,
}

impl Problem {
    pub fn new(message: impl Into<String>, hint: impl Into<String>) -> Problem {
        Problem { line: None, message: message.into(), hint: hint.into(), undecided: false, is_too_large: false }
    }

    fn undecided(message: impl Into<String>, hint: impl Into<String>) -> Problem {
        Problem { undecided: true, ..Problem::new(message, hint) }
    }

    fn too_large(message: impl Into<String>, hint: impl Into<String>) -> Problem {
        Problem { is_too_large: true, ..Problem::new(message, hint) }
    }

    pub fn at(mut self, line: u64) -> Problem {
        self.line.get_or_insert(line);
        self
    }
}

/// Rows that are read before the first one is passed on.
const ROWS_AHEAD: usize = 1000;
/// The maximum number of cells that are buffered while [`Table::learn`] searches for a row that resolves an ambiguity.
const CELLS_AHEAD_MAX: usize = 1_000_000;

/// The rows of a file, in their order.
pub struct Table {
    rows: Rows,
    ahead: VecDeque<Row>,
    cells_ahead: usize,
    /// Ends the table when `ahead` is used up.
    failed: Option<Problem>,
    ended: bool,
}

enum Rows {
    Text(Box<csv::Rows>),
    Sheet(sheet::Sheet),
}

impl Rows {
    fn next(&mut self) -> Result<Option<Row>, Problem> {
        match self {
            Rows::Text(rows) => rows.next_row(),
            Rows::Sheet(sheet) => Ok(sheet.rows.next()),
        }
    }
}

impl Table {
    /// Reads the first rows. `columns` is the minimum number that the caller needs, if known.
    ///
    /// # Errors
    /// When the input is not a table, or does not match `form`. [`Table::next_row`] returns problems in later rows.
    pub fn open(input: Input, form: &Form, columns: usize) -> Result<Table, Problem> {
        let bytes_max = form.workbook_bytes_max.unwrap_or(unpack::WORKBOOK_BYTES_MAX);
        let rows = match unpack::unpack(input, bytes_max)? {
            unpack::Unpacked::Text(mut input) => {
                if let Some(bytes_max) = form.text_bytes_max {
                    input = unpack::whole_text(input, bytes_max)?;
                }
                Rows::Text(Box::new(csv::Rows::open(text::Lines::new(input, form)?, form, columns)?))
            }
            unpack::Unpacked::Workbook(bytes) => Rows::Sheet(sheet::Sheet::open(bytes, form, bytes_max)?),
        };
        let mut table = Table { rows, ahead: VecDeque::new(), cells_ahead: 0, failed: None, ended: false };
        table.look_further();
        Ok(table)
    }

    /// The rows that were read already and come next.
    pub fn ahead(&self) -> &VecDeque<Row> {
        &self.ahead
    }

    /// Passes the next rows to `learn`: the first ones, and more as long as it returns that something is ambiguous.
    pub fn learn(&mut self, mut learn: impl FnMut(&Row) -> bool) {
        let mut learned = 0;
        loop {
            let is_open = self.ahead.iter().skip(learned).fold(false, |_, row| learn(row));
            learned = self.ahead.len();
            if !is_open || !self.look_further() {
                return;
            }
        }
    }

    /// Reads more rows ahead; `false` when the file has no more, or the buffer is full.
    fn look_further(&mut self) -> bool {
        let before = self.ahead.len();
        while !self.ended && self.ahead.len() < before + ROWS_AHEAD && self.cells_ahead < CELLS_AHEAD_MAX {
            match self.rows.next() {
                Ok(Some(row)) => {
                    self.cells_ahead += row.cells.len();
                    self.ahead.push_back(row);
                }
                Ok(None) => self.ended = true,
                Err(problem) => (self.ended, self.failed) = (true, Some(problem)),
            }
        }
        self.ahead.len() > before
    }

    /// The next row; `None` at the end.
    ///
    /// # Errors
    /// When the file cannot be read any further. The table is at its end then.
    pub fn next_row(&mut self) -> Result<Option<Row>, Problem> {
        if let Some(row) = self.ahead.pop_front() {
            self.cells_ahead -= row.cells.len();
            return Ok(Some(row));
        }
        if let Some(problem) = self.failed.take() {
            return Err(problem);
        }
        if self.ended {
            return Ok(None);
        }
        let next = self.rows.next();
        self.ended = !matches!(next, Ok(Some(_)));
        next
    }

    /// The problem that ends the table, if it is among the rows read ahead.
    pub fn failure(&self) -> Option<&Problem> {
        self.failed.as_ref()
    }

    /// The column separator; `None` in a workbook. In a text file, an extra cell means that others are shifted.
    pub fn separator(&self) -> Option<Separator> {
        match &self.rows {
            Rows::Text(rows) => Some(rows.separator),
            Rows::Sheet(_) => None,
        }
    }

    /// A reader for the numbers of this table.
    pub fn numbers(&self, form: &Form) -> Numbers {
        Numbers::new(form.decimal, self.separator() == Some(Separator::COMMA))
    }

    /// What was inferred and may be wrong, for the user.
    pub fn note(&self) -> Option<&str> {
        match &self.rows {
            Rows::Text(rows) => rows.note(),
            Rows::Sheet(sheet) => sheet.note.as_deref(),
        }
    }
}
