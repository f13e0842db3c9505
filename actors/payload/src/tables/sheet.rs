//! Sheets of an Excel workbook (xlsx).

use std::io::Cursor;

use calamine::{DataRef, Reader, SheetType, SheetVisible, Xlsx, XlsxError};

use super::{Cell, Form, Problem, Row, titled::ABOVE_MAX, unpack::too_large};

/// Days between Excel's two epochs: 1899-12-30, and 1904-01-01 on old Macintoshes.
const DAYS_TO_1904: f64 = 1462.0;
/// The maximum number of columns of a sheet in Excel.
const COLUMNS_MAX: u32 = 16_384;
/// The approximate overhead of an allocation.
const ALLOCATION_BYTES: usize = 24;

/// The rows of one sheet, read as a whole.
pub(super) struct Sheet {
    pub rows: std::vec::IntoIter<Row>,
    /// Which one of several was chosen.
    pub note: Option<String>,
}

type Workbook = Xlsx<Cursor<Vec<u8>>>;

impl Sheet {
    /// Unless the form names the sheet, just one may have rows, or else the mark of the form.
    pub fn open(bytes: Vec<u8>, form: &Form, bytes_max: u64) -> Result<Sheet, Problem> {
        let mut workbook = Workbook::new(Cursor::new(bytes)).map_err(|error| match error {
            XlsxError::Password => Problem::new("the workbook is protected by a password", "save it without one"),
            error => {
                Problem::new(format!("this is a ZIP archive, but not an xlsx workbook: {error}"), "unpack it first")
            }
        })?;
        let sheets = workbook.sheets_metadata().iter();
        let visible =
            sheets.filter(|sheet| sheet.typ == SheetType::WorkSheet && sheet.visible == SheetVisible::Visible);
        let names: Vec<String> = visible.map(|sheet| sheet.name.clone()).collect();
        if let Some(name) = &form.sheet {
            let all = workbook.sheet_names();
            let Some(known) = all.iter().find(|known| known.to_lowercase() == name.to_lowercase()) else {
                let message = format!("the workbook has no sheet `{name}`");
                return Err(Problem::new(message, format!("it has {}", quoted(&all))));
            };
            return Ok(Sheet { rows: read(&mut workbook, known, usize::MAX, bytes_max)?.into_iter(), note: None });
        }
        let mut filled = Vec::new();
        let mut marked = Vec::new();
        // All sheets together may not hold more than one.
        let share = bytes_max / names.len().max(1) as u64;
        for name in names {
            let top = read(&mut workbook, &name, ABOVE_MAX, share);
            if top.as_ref().is_ok_and(Vec::is_empty) {
                continue;
            }
            let has_mark = |marks| top.as_ref().map_or(true, |rows| rows.iter().any(marks));
            if form.marks_sheet.is_none_or(has_mark) {
                marked.push(name.clone());
            }
            filled.push(name);
        }
        let (name, note) = match (&filled[..], &marked[..]) {
            ([], _) => return Ok(Sheet { rows: Vec::new().into_iter(), note: None }),
            ([only], _) => (only, None),
            (_, [only]) => (only, Some(format!("of the sheets {}, only `{only}` is read", quoted(&filled)))),
            _ => {
                let message = format!("the workbook has several sheets: {}", quoted(&filled));
                let example = marked.first().unwrap_or(&filled[0]);
                return Err(Problem::new(message, format!("choose one: --sheet '{example}'")));
            }
        };
        Ok(Sheet { rows: read(&mut workbook, name, usize::MAX, bytes_max)?.into_iter(), note })
    }
}

fn quoted(names: &[String]) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// The rows that are not empty. A small file can have huge ones: texts are shared, and empty cells are omitted.
fn read(workbook: &mut Workbook, sheet: &str, rows_max: usize, bytes_max: u64) -> Result<Vec<Row>, Problem> {
    let damaged = |error: XlsxError| {
        Problem::new(
            format!("the sheet `{sheet}` cannot be read: {error}"),
            "open it in a spreadsheet, and save it again",
        )
    };
    let days_before = if workbook.has_1904_epoch() { DAYS_TO_1904 } else { 0.0 };
    let mut cells = workbook.worksheet_cells_reader(sheet).map_err(damaged)?;
    let (mut rows, mut bytes) = (Vec::<Row>::new(), 0);
    while let Some(found) = cells.next_cell().map_err(damaged)? {
        let ((row, column), value) = (found.get_position(), cell(found.get_value(), days_before));
        if value == Cell::Empty || column >= COLUMNS_MAX {
            continue;
        }
        let line = u64::from(row) + 1;
        if rows.last().is_none_or(|last| last.line != line) {
            if rows.len() == rows_max {
                break;
            }
            rows.last_mut().into_iter().for_each(|last| last.cells.shrink_to_fit());
            rows.push(Row { line, cells: Vec::new() });
            bytes += size_of::<Row>() + ALLOCATION_BYTES;
        }
        if let Some(last) = rows.last_mut() {
            bytes += (column as usize + 1).saturating_sub(last.cells.len()) * size_of::<Cell>();
            bytes += if let Cell::Text(text) = &value { text.len() + ALLOCATION_BYTES } else { 0 };
            if bytes as u64 > bytes_max {
                return Err(too_large(bytes_max));
            }
            last.cells.resize(last.cells.len().max(column as usize + 1), Cell::Empty);
            last.cells[column as usize] = value;
        }
    }
    Ok(rows)
}

fn cell(value: &DataRef<'_>, days_before: f64) -> Cell {
    match value {
        DataRef::Empty => Cell::Empty,
        DataRef::Int(n) => Cell::Number(*n as f64),
        DataRef::Float(x) => Cell::Number(*x),
        DataRef::Bool(on) => Cell::Bool(*on),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => super::csv::cell(text),
        DataRef::SharedString(text) => super::csv::cell(text),
        DataRef::Error(error) => Cell::text(&error.to_string()),
        // A time of day has no date that could be counted differently.
        DataRef::DateTime(time) if time.as_f64() < 1.0 => Cell::Date(time.as_f64()),
        DataRef::DateTime(time) => Cell::Date(time.as_f64() + days_before),
    }
}
