//! The size of a list of registers. A list is held in memory, and a small file can unpack to a huge one.

use millpond_payload::tables::{Form, Input, Problem, Row, Size, Table, Titled};

const TEXT_BYTES_MAX: u64 = 4 << 20;
/// Unless the form has its own limit.
const WORKBOOK_BYTES_MAX: u64 = 32 << 20;
const ROWS_MAX: usize = 20_000;
/// Empty cells count, except at the end of a row.
const CELLS_MAX: usize = 500_000;
/// A name and an address.
const COLUMNS_MIN: usize = 2;

/// Opens a file as a list of registers.
///
/// # Errors
/// When it is not a table, or too large when it is unpacked.
pub fn open(input: Input, form: &Form) -> Result<Table, Problem> {
    let workbook_bytes_max = form.workbook_bytes_max.unwrap_or(WORKBOOK_BYTES_MAX);
    let form = Form {
        text_bytes_max: Some(TEXT_BYTES_MAX),
        workbook_bytes_max: Some(workbook_bytes_max),
        marks_sheet: Some(super::has_usual_titles),
        ..form.clone()
    };
    Table::open(input, &form, COLUMNS_MIN).map_err(with_kind_of_file)
}

/// `None` when no row near the top is one of titles.
pub(super) fn titled(table: &mut Table, is_titles: impl Fn(&Row) -> bool) -> Result<Option<Titled>, Problem> {
    let titled = table.titled(|row| is_titles(row).into(), Size { rows: ROWS_MAX, cells: CELLS_MAX });
    titled.map_err(with_kind_of_file)
}

fn with_kind_of_file(problem: Problem) -> Problem {
    if problem.is_too_large { too_large(&problem.message) } else { problem }
}

fn too_large(reason: &str) -> Problem {
    Problem::new(
        format!("the file is too large for a list of registers: {reason}"),
        "is this the right file? Save only the registers that you need, as CSV",
    )
}
