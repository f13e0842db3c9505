//! Lines as rows of cells: RFC 4180 with any separator.

use std::{collections::VecDeque, fmt, str::FromStr};

use csv_core::{ReadFieldResult, ReaderBuilder, Terminator};
use icu_normalizer::ComposingNormalizerBorrowed;

use super::{Cell, Form, Problem, Row, number, text::Lines};

/// The column separator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Separator(char);

impl Separator {
    pub const COMMA: Separator = Separator(',');
    const TAB: Separator = Separator('\t');
    /// In order of preference when several fit. The comma is last, because it also occurs in numbers.
    const ALL: [Separator; 4] = [Separator::TAB, Separator(';'), Separator('|'), Separator::COMMA];
}

impl FromStr for Separator {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Separator, &'static str> {
        let mut chars = text.chars();
        match (text, chars.next(), chars.next()) {
            ("tab" | "\\t", ..) => Ok(Separator::TAB),
            (_, Some(c), None) if c != '"' && !c.is_alphanumeric() => Ok(Separator(c)),
            _ => Err("one character, such as ; or |, or the word tab"),
        }
    }
}

impl fmt::Display for Separator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Separator::TAB { f.write_str("tab") } else { write!(f, "{}", self.0) }
    }
}

/// The number of lines from which the separator is inferred.
const LINES_SEEN: usize = 200;
/// No further line is read for that after so many bytes, because each byte can become a cell.
const BYTES_SEEN: usize = 512 << 10;
/// The maximum number of lines in one row. A quoted cell may have several.
const ROW_LINES_MAX: usize = 1000;
const ROW_BYTES_MAX: usize = 1 << 20;

pub(super) struct Rows {
    lines: Lines,
    ahead: VecDeque<(u64, String)>,
    /// Ends the rows when `ahead` is used up.
    failed: Option<Problem>,
    pub separator: Separator,
    splitter: Splitter,
}

impl Rows {
    pub fn open(mut lines: Lines, form: &Form, columns: usize) -> Result<Rows, Problem> {
        let (mut ahead, mut failed) = (VecDeque::new(), None);
        let mut bytes = 0;
        while ahead.len() < LINES_SEEN && bytes < BYTES_SEEN && failed.is_none() {
            match lines.next() {
                Ok(Some((number, line))) => {
                    bytes += line.len();
                    ahead.push_back((number, line));
                }
                Ok(None) => break,
                Err(problem) => failed = Some(problem),
            }
        }
        // Spreadsheets declare the separator in such a line.
        let told = ahead.front().and_then(|(_, line)| line.trim_matches('"').strip_prefix("sep=")?.chars().next());
        if told.is_some() {
            ahead.pop_front();
        }
        let inferred = || infer(ahead.iter().map(|(_, line)| line.as_str()), columns);
        let separator = form.separator.or(told.map(Separator)).unwrap_or_else(inferred);
        Ok(Rows { lines, ahead, failed, separator, splitter: Splitter::new(separator) })
    }

    /// The next row that is not empty.
    pub fn next_row(&mut self) -> Result<Option<Row>, Problem> {
        while let Some((line, mut text)) = self.next_line()? {
            let (mut cells, mut lines) = (self.splitter.split(&text), 1);
            while cells.is_none() {
                let more = if lines < ROW_LINES_MAX && text.len() < ROW_BYTES_MAX { self.next_line()? } else { None };
                let Some((_, more)) = more else {
                    let hint = "close it, or write a quote inside a text twice";
                    return Err(Problem::new("a quote is not closed", hint).at(line));
                };
                lines += 1;
                text = text + "\n" + &more;
                // Only a line with a quote can end the cell.
                if more.contains('"') {
                    cells = self.splitter.split(&text);
                }
            }
            let row = Row { line, cells: cells.unwrap_or_default() };
            if row.width() > 0 {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }

    /// What was inferred of the encoding and may be wrong.
    pub fn note(&self) -> Option<&str> {
        self.lines.note.as_deref()
    }

    fn next_line(&mut self) -> Result<Option<(u64, String)>, Problem> {
        match (self.ahead.pop_front(), self.failed.take()) {
            (Some(line), failed) => {
                self.failed = failed;
                Ok(Some(line))
            }
            (None, Some(problem)) => Err(problem),
            (None, None) => self.lines.next(),
        }
    }
}

/// Splits rows at one separator.
struct Splitter {
    separator: char,
    reader: Box<csv_core::Reader>,
}

impl Splitter {
    /// Takes the place of the separator, because the reader needs a single byte. No UTF-8 text has this one.
    const DELIMITER: u8 = 0xff;
    /// Never occurs either, so that line ends within a row are text.
    const END: u8 = 0xfe;

    fn new(Separator(separator): Separator) -> Splitter {
        let reader = ReaderBuilder::new().delimiter(Self::DELIMITER).terminator(Terminator::Any(Self::END)).build();
        Splitter { separator, reader: Box::new(reader) }
    }

    /// The cells of a row; `None` when a quote is not closed.
    fn split(&mut self, row: &str) -> Option<Vec<Cell>> {
        self.reader.reset();
        let mut cells = Vec::new();
        let mut field = vec![0; row.len() + self.separator.len_utf8()];
        let mut length = 0;
        for piece in row.split(self.separator) {
            // People type a blank before a quote.
            let piece = if length == 0 { piece.trim_start() } else { piece };
            if !piece.is_empty() {
                length += self.reader.read_field(piece.as_bytes(), &mut field[length..]).2;
            }
            match self.reader.read_field(&[Self::DELIMITER], &mut field[length..]).0 {
                ReadFieldResult::Field { .. } => {
                    cells.push(cell(&String::from_utf8_lossy(&field[..length])));
                    length = 0;
                }
                // Within quotes, the separator is text.
                _ => length += self.separator.encode_utf8(&mut field[length..]).len(),
            }
        }
        (length == 0).then_some(cells)
    }
}

/// Removes padding around a text. Accents are composed, as keyboards write them, so that equal names compare equal.
pub(super) fn cell(text: &str) -> Cell {
    let text = text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\0' | '\u{feff}'));
    if text.is_ascii() { Cell::text(text) } else { Cell::text(&ComposingNormalizerBorrowed::new_nfc().normalize(text)) }
}

/// The separator that gives most rows the same columns, and leaves no other separator in the cells.
fn infer<'a>(lines: impl Iterator<Item = &'a str> + Clone, columns: usize) -> Separator {
    let score = |separator: Separator| {
        let mut splitter = Splitter::new(separator);
        let rows: Vec<Vec<Cell>> =
            lines.clone().filter(|line| !line.trim().is_empty()).filter_map(|line| splitter.split(line)).collect();
        let width = |wanted: usize| rows.iter().filter(|row| row.len() == wanted).count();
        let usual = rows.iter().map(Vec::len).max_by_key(|wanted| (width(*wanted), *wanted)).unwrap_or(0);
        if usual < 2 {
            return 0;
        }
        let clean = |cell: &&Cell| match cell {
            Cell::Text(text) => {
                let has = |other: &Separator| *other != separator && text.contains(other.0);
                !Separator::ALL.iter().any(has) || number::is_number(text)
            }
            _ => true,
        };
        let cells = rows.iter().filter(|row| row.len() == usual).flatten().filter(clean).count();
        if usual < columns { cells / 2 } else { cells }
    };
    let scored = Separator::ALL.iter().map(|separator| (score(*separator), *separator));
    // On a tie, the first wins.
    let best = scored.rev().max_by_key(|(score, _)| *score);
    best.filter(|(score, _)| *score > 0).map_or(Separator::COMMA, |(_, separator)| separator)
}
