//! Code shared by the commands that read a table from a file.

use std::path::Path;

use millpond_payload::tables::{DateOrder, Decimal, Form, Input, Problem, Row, Separator, Table, Times, Zone};

use crate::{
    exit::{Failure, UserError},
    world::os,
};

/// How to read a file, where its content does not show it.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "File")]
pub struct FileForm {
    /// Time zone of times without an offset, such as Europe/Berlin or +01:00
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    pub time_zone: Option<Zone>,
    /// Order of day, month and year in dates such as 03/04/2026: dmy, mdy or ymd
    #[arg(long, value_name = "ORDER")]
    pub date_order: Option<DateOrder>,
    /// Decimal mark: point or comma
    #[arg(long, value_name = "MARK")]
    pub decimal: Option<Decimal>,
    /// Separator between the columns: one character, or tab
    #[arg(long, value_name = "CHARACTER")]
    pub separator: Option<Separator>,
    /// Encoding of the text, such as windows-1250
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<String>,
    /// Sheet to read from a workbook
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// Maximum size of a workbook when it is unpacked. Default: 268435456 (256 MiB), and 32 MiB for a list of registers
    #[arg(long, value_name = "BYTES")]
    pub workbook_bytes_max: Option<u64>,
}

impl FileForm {
    pub fn form(&self) -> Form {
        Form {
            encoding: self.encoding.clone(),
            separator: self.separator,
            decimal: self.decimal,
            date_order: self.date_order,
            zone: self.time_zone.clone(),
            sheet: self.sheet.clone(),
            workbook_bytes_max: self.workbook_bytes_max,
            text_bytes_max: None,
            marks_sheet: Some(is_event),
        }
    }
}

/// Whether a row has a time and a value.
fn is_event(row: &Row) -> bool {
    row.filled() > 1 && row.cells.iter().any(|cell| Times::looks(cell).is_some())
}

/// Opens a file that the user named; `-` is stdin.
pub fn input(path: &Path) -> anyhow::Result<Input> {
    if path.as_os_str() == "-" {
        return Ok(Box::new(std::io::stdin()));
    }
    let told = || UserError::new(format!("cannot open {}", path.display())).failure(Failure::NoInput);
    if path.is_dir() {
        return Err(told().hint("this is a directory; name the files in it").into());
    }
    Ok(Box::new(os::open(path).map_err(|error| told().because(error))?))
}

/// Opens the table in `input`, which is called `name` in messages, and prints what was inferred.
pub fn open(name: &str, input: Input, form: &Form, columns: usize) -> anyhow::Result<Table> {
    let table = Table::open(input, form, columns).map_err(|problem| told(name, problem))?;
    table.note().iter().for_each(|note| note_on(name, note));
    Ok(table)
}

/// Prints a note for the user on stderr.
pub fn note_on(name: &str, note: &str) {
    eprintln!("note: {name}: {note}");
}

pub fn told(name: &str, problem: Problem) -> UserError {
    let place = problem.line.map_or(String::new(), |line| format!(":{line}"));
    UserError::new(format!("{name}{place}: {}", problem.message)).failure(Failure::BadInput).hint(problem.hint)
}

/// `1 row`, `2 rows`.
pub fn count(number: impl Into<u64>, what: &str) -> String {
    let number = number.into();
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}
