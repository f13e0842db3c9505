//! `millpond import registers`.

use std::{path::PathBuf, process::ExitCode};

use millpond_connectors::sources::modbus::{
    RegisterTable,
    list::{self, Column, Numbering, Options, Register, meaning},
};

use crate::{
    commands::{
        browse::word,
        out,
        table_file::{self, FileForm, count},
    },
    exit::{self, Failure, UserError},
};

/// Print the `registers` of a Modbus source, from the manufacturer's list as CSV or xlsx
///
/// The header shows which columns have name, address, type, scale, unit and so on. Rows that cannot be read, or whose values would depend on
/// a guess, are listed with the option that decides it, and the exit code is 65. A list may have 20,000 rows and 500,000 cells, and 4 MiB as
/// unpacked text.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond import registers meter.csv --numbering prefixed >> edge.toml
  millpond import registers inverter.xlsx --numbering zero --column divisor=Gain")]
pub struct Args {
    /// The list; `-` reads stdin
    file: PathBuf,
    /// How the list numbers registers: from `zero` as in the requests, from `one`, or `prefixed` (40001 is the first holding register).
    /// A wrong choice gives the values of their neighbors: compare with `millpond browse`
    #[arg(long, value_parser = word::<Numbering>)]
    numbering: Numbering,
    /// The table, if the list does not name it: holding, input, coil or discrete
    #[arg(long, default_value = "holding", value_parser = word::<RegisterTable>)]
    table: RegisterTable,
    /// The type, where the list does not name it: uint, int or float
    #[arg(long = "type", value_name = "TYPE")]
    value_type: Option<String>,
    /// What a column means: name, address, type, scale, divisor, exponent, decimals, offset, unit, length, bytes, bit, order, signed, table or
    /// ignore. Can be repeated
    #[arg(long, value_name = "MEANING=TITLE", value_parser = meaning)]
    column: Vec<(Column, String)>,
    #[command(flatten)]
    form: FileForm,
}

pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let (name, form) = (args.file.display().to_string(), args.form.form());
    let table =
        list::open(table_file::input(&args.file)?, &form).map_err(|problem| table_file::told(&name, problem))?;
    if let Some(note) = table.note() {
        table_file::note_on(&name, note);
    }
    let options = Options {
        numbering: args.numbering,
        table: args.table,
        value_type: args.value_type.clone(),
        column: args.column.clone(),
    };
    let bad = |message: String| UserError::new(message).failure(Failure::BadInput);
    let hint = "name two of its columns: --column name=TITLE --column address=TITLE";
    let found = list::read(table, &form, &options).map_err(|problem| table_file::told(&name, problem))?;
    let found = found.ok_or_else(|| bad(format!("{name} has no header with these titles")).hint(hint))?;
    found.notes.iter().for_each(|note| table_file::note_on(&name, note));
    found.unreadable.iter().for_each(|(line, why)| eprintln!("{name}:{line}: {why}"));
    let line = |keys: &Register| {
        format!("  {{ {} }},\n", Vec::from_iter(keys.iter().map(|(key, value)| format!("{key} = {value}"))).join(", "))
    };
    out(format!("registers = [\n{}]\n", found.registers.iter().map(line).collect::<String>()))?;
    match found.unreadable.len() as u64 {
        0 => Ok(exit::OK),
        rows => Err(bad(format!("{} cannot be read", count(rows, "row"))).into()),
    }
}
