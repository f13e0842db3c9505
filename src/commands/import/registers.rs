//! `millpond import registers`.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode};

use millpond_connectors::sources::modbus::RegisterTable;
use millpond_payload::tables::{Numbers, Row};
use toml::Value;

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
/// The header shows which columns have name, address, type, scale or divisor, offset, unit, length and table. Rows that cannot be read are listed,
/// and the exit code is 65.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  millpond import registers meter.csv --numbering prefixed >> edge.toml")]
pub struct Args {
    /// The list; `-` reads stdin
    file: PathBuf,
    /// How the list numbers registers. A wrong choice gives the values of their neighbors: compare with `millpond browse`
    #[arg(long, value_enum)]
    numbering: Numbering,
    /// The table, if the list does not name it: holding, input, coil or discrete
    #[arg(long, default_value = "holding", value_parser = word::<RegisterTable>)]
    table: RegisterTable,
    #[command(flatten)]
    form: FileForm,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Numbering {
    /// From 0, as in the requests; usual for hexadecimal addresses
    Zero,
    /// From 1
    One,
    /// 40001 is the first holding register, and 30001 the first input register
    Prefixed,
}

#[derive(Clone, Copy)]
enum Column {
    Name,
    Address,
    Type,
    Scale,
    Divisor,
    Offset,
    Unit,
    Length,
    Table,
}

/// For each column, the most specific first.
const TITLES: [&[&str]; 9] = [
    &[
        "name",
        "registername",
        "signalname",
        "parametername",
        "parameter",
        "tag",
        "variable",
        "bezeichnung",
        "description",
    ],
    &[
        "address",
        "registeraddress",
        "modbusaddress",
        "startaddress",
        "addressdec",
        "addr",
        "adresse",
        "register",
        "registernumber",
    ],
    &["datatype", "datentyp", "format", "dataformat", "type", "typ"],
    &["scale", "scalefactor", "scaling", "factor", "faktor", "multiplier", "resolution"],
    &["divisor", "divider", "teiler"],
    &["offset"],
    &["unit", "units", "einheit"],
    &["length", "size", "words", "registers", "quantity"],
    &["table", "registertype", "function", "functioncode", "fc"],
];
const TYPES: [&[&str]; 9] = [
    &["u16", "uint16", "uint", "int16u", "word", "ushort", "bool", "boolean", "bit", "enum16", "bitfield16", ""],
    &["i16", "int16", "s16", "sint16", "int", "short"],
    &["u32", "uint32", "int32u", "udint", "dword", "ulong", "acc32", "bitfield32"],
    &["i32", "int32", "s32", "sint32", "dint", "long"],
    &["u64", "uint64", "int64u", "ulint", "acc64"],
    &["i64", "int64", "s64", "lint"],
    &["f32", "float32", "float", "real"],
    &["f64", "float64", "double", "lreal"],
    &["text", "string", "str", "ascii", "utf8"],
];

type Header = [Option<usize>; TITLES.len()];

pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let (name, form) = (args.file.display().to_string(), args.form.form());
    let mut table = table_file::open(&name, table_file::input(&args.file)?, &form, 2)?;
    let (mut numbers, mut header, mut names) = (table.numbers(&form), None, BTreeSet::new());
    let (mut lines, mut unreadable) = (String::new(), 0u64);
    while let Some(row) = table.next_row().map_err(|problem| table_file::told(&name, problem))? {
        match &header {
            None => header = header_of(&name, &row),
            // The title of a group of registers.
            Some(_) if row.filled() == 1 => {}
            Some(header) => match register(args, header, &row, &mut numbers, &mut names) {
                Ok(keys) => lines += &format!("  {{ {keys} }},\n"),
                Err(why) => {
                    eprintln!("{name}:{}: {why}", row.line);
                    unreadable += 1;
                }
            },
        }
    }
    let bad = |message: String| UserError::new(message).failure(Failure::BadInput);
    header.ok_or_else(|| bad(format!("{name} has no header")).hint("call two of its columns `name` and `address`"))?;
    out(format!("registers = [\n{lines}]\n"))?;
    if unreadable > 0 { Err(bad(format!("{} cannot be read", count(unreadable, "row"))).into()) } else { Ok(exit::OK) }
}

fn plain(text: &str) -> String {
    text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}

fn header_of(name: &str, row: &Row) -> Option<Header> {
    let titles = Vec::from_iter(row.cells.iter().map(|cell| plain(&cell.to_string())));
    let header = TITLES.map(|known| known.iter().find_map(|known| titles.iter().position(|title| title == known)));
    header[Column::Name as usize].and(header[Column::Address as usize])?;
    for at in (0..titles.len()).filter(|at| !header.contains(&Some(*at)) && !titles[*at].is_empty()) {
        // Manufacturers use this word for both.
        let hint = if titles[at] == "gain" { "; call it `scale` or `divisor`" } else { "" };
        table_file::note_on(name, &format!("the column {:?} is ignored{hint}", row.cell(at).to_string()));
    }
    Some(header)
}

/// The keys of one register.
fn register(
    args: &Args,
    header: &Header,
    row: &Row,
    numbers: &mut Numbers,
    names: &mut BTreeSet<String>,
) -> Result<String, String> {
    let cell = |column: Column| {
        header[column as usize]
            .map(|at| row.cell(at))
            .filter(|cell| !plain(&cell.to_string()).is_empty() || cell.to_string().contains(['%', '°']))
    };
    let text = |column| cell(column).map(ToString::to_string).unwrap_or_default();
    let mut number = |column| {
        let read = |cell| {
            numbers
                .read(cell)
                .map_err(|problem| format!("{}; {}", problem.message, problem.hint))?
                .map(|n| n.as_f64())
                .ok_or(format!("{:?} is not a number", text(column)))
        };
        cell(column).map(read).transpose()
    };
    let place = address(&text(Column::Address).to_lowercase(), args.numbering);
    let (prefixed, address) =
        place.ok_or(format!("{:?} is not an address in this numbering", text(Column::Address)))?;
    let table = match plain(&text(Column::Table)).trim_start_matches(['0', 'x']).trim_end_matches('s') {
        "" => prefixed.unwrap_or(args.table),
        "3" | "holding" | "holdingregister" => RegisterTable::Holding,
        "4" | "input" | "inputregister" => RegisterTable::Input,
        "1" | "coil" => RegisterTable::Coil,
        "2" | "discrete" | "discreteinput" => RegisterTable::Discrete,
        _ => return Err(format!("{:?} is not a table or a function that reads one", text(Column::Table))),
    };
    let kind = TYPES.iter().find(|words| words.contains(&&*plain(&text(Column::Type))));
    let kind = kind.ok_or(format!("{:?} is not a known type", text(Column::Type)))?[0];
    let title = text(Column::Name).to_lowercase();
    let mut name =
        Vec::from_iter(title.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty())).join("_");
    while name.is_empty() || !names.insert(name.clone()) {
        name = format!("{name}_{address}");
    }
    let scale = number(Column::Scale)?.unwrap_or(1.0) / number(Column::Divisor)?.unwrap_or(1.0);
    let keys: [(&str, Option<Value>); 8] = [
        ("name", Some(name.into())),
        ("address", Some(i64::from(address).into())),
        ("table", Value::try_from(table).ok().filter(|_| table != RegisterTable::Holding)),
        ("type", (kind != "u16").then(|| kind.into())),
        ("length", if kind == "text" { number(Column::Length)?.map(|length| (length as i64).into()) } else { None }),
        ("scale", (scale != 1.0).then(|| scale.into())),
        ("offset", number(Column::Offset)?.filter(|offset| *offset != 0.0).map(Into::into)),
        ("unit", cell(Column::Unit).map(|unit| unit.to_string().into())),
    ];
    Ok(Vec::from_iter(keys.into_iter().filter_map(|(key, value)| Some(format!("{key} = {}", value?)))).join(", "))
}

fn address(text: &str, numbering: Numbering) -> Option<(Option<RegisterTable>, u16)> {
    let hex = text.strip_prefix("0x").or(text.strip_suffix('h'));
    let number = hex.map_or(text.parse(), |digits| u32::from_str_radix(digits, 16)).ok()?;
    let (table, address) = match numbering {
        Numbering::Zero => (None, number),
        Numbering::One => (None, number.checked_sub(1)?),
        Numbering::Prefixed => {
            use RegisterTable::*;
            let size = if text.len() == 6 { 100_000 } else { 10_000 };
            let table =
                *[Some(Coil), Some(Discrete), None, Some(Input), Some(Holding)].get((number / size) as usize)?;
            (Some(table.filter(|_| hex.is_none())?), (number % size).checked_sub(1)?)
        }
    };
    Some((table, address.try_into().ok()?))
}
