//! The size of a list of registers. A list is held in memory, and a small file can unpack to a huge one.

use millpond_payload::tables::{Form, Input, Problem, Row, Table};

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
    let form =
        Form { text_bytes_max: Some(TEXT_BYTES_MAX), workbook_bytes_max: Some(workbook_bytes_max), ..form.clone() };
    Table::open(input, &form, COLUMNS_MIN)
        .map_err(|problem| if problem.is_too_large { too_large(&problem.message) } else { problem })
}

/// The rows without the empty cells at their ends.
pub(super) fn all_rows(table: &mut Table) -> Result<Vec<Row>, Problem> {
    let mut rows = Vec::new();
    let mut cells = 0;
    while let Some(mut row) = table.next_row()? {
        row.cells.truncate(row.width());
        row.cells.shrink_to_fit();
        cells += row.cells.len();
        if cells > CELLS_MAX {
            return Err(too_large(&format!("it has more than {CELLS_MAX} cells")));
        }
        if rows.len() == ROWS_MAX {
            return Err(too_large(&format!("it has more than {ROWS_MAX} rows")));
        }
        rows.push(row);
    }
    Ok(rows)
}

fn too_large(reason: &str) -> Problem {
    Problem::new(
        format!("the file is too large for a list of registers: {reason}"),
        "is this the right file? Save only the registers that you need, as CSV",
    )
}
