//! Lines as rows of cells: RFC 4180 with any separator.

use std::{collections::VecDeque, fmt, str::FromStr};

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
        Ok(Rows { lines, ahead, failed, separator })
    }

    /// The next row that is not empty.
    pub fn next_row(&mut self) -> Result<Option<Row>, Problem> {
        while let Some((line, mut text)) = self.next_line()? {
            let (mut cells, mut lines) = (split(&text, self.separator), 1);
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
                    cells = split(&text, self.separator);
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

/// The cells of a row; `None` when a quote is not closed.
fn split(line: &str, separator: Separator) -> Option<Vec<Cell>> {
    if !line.contains('"') {
        return Some(line.split(separator.0).map(cell).collect());
    }
    let (mut cells, mut field, mut quoted) = (Vec::new(), String::new(), false);
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, quoted) {
            ('"', true) if chars.peek() == Some(&'"') => {
                field.push('"');
                chars.next();
            }
            ('"', true) => quoted = false,
            ('"', false) if field.trim().is_empty() => {
                field.clear();
                quoted = true;
            }
            (c, false) if c == separator.0 => cells.push(cell(&std::mem::take(&mut field))),
            (c, _) => field.push(c),
        }
    }
    cells.push(cell(&field));
    (!quoted).then_some(cells)
}

/// Removes padding around a text. Accents are composed, as keyboards write them, so that equal names compare equal.
pub(super) fn cell(text: &str) -> Cell {
    let text = text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\0' | '\u{feff}'));
    if text.is_ascii() { Cell::text(text) } else { Cell::text(&ComposingNormalizerBorrowed::new_nfc().normalize(text)) }
}

/// The separator that gives most rows the same columns, and leaves no other separator in the cells.
fn infer<'a>(lines: impl Iterator<Item = &'a str> + Clone, columns: usize) -> Separator {
    let score = |separator: Separator| {
        let rows: Vec<Vec<Cell>> =
            lines.clone().filter(|line| !line.trim().is_empty()).filter_map(|line| split(line, separator)).collect();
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
