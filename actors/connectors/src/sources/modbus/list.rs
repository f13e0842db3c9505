//! Reads a manufacturer's list of registers. A row whose values would depend on a guess is left out.

mod limits;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use millpond_payload::tables::{Cell, Form, Numbers, Problem, Row, Table, Titled, is_total, plain};
use toml::Value;

pub use self::{
    limits::open,
    words::{Column, Numbering},
};
use super::RegisterTable;

/// The maximum number of characters of a title in a message. Each row can have such a message.
const TITLE_CHARS_MAX: usize = 100;
/// The maximum number of rows with the same name and address. A value has up to so many bits.
const NAMESAKES_MAX: usize = 64;

/// What the list does not say.
pub struct Options {
    pub numbering: Numbering,
    pub table: RegisterTable,
    pub value_type: Option<String>,
    pub column: Vec<(Column, String)>,
}

/// The keys of an entry of `registers`.
pub type Register = Vec<(&'static str, Value)>;

#[derive(Default)]
pub struct Found {
    pub registers: Vec<Register>,
    /// Lines, and why they are left out.
    pub unreadable: Vec<(u64, String)>,
    pub notes: Vec<String>,
}

/// Reads `MEANING=TITLE`.
///
/// # Errors
/// When it has another form, or an unknown meaning.
pub fn meaning(text: &str) -> Result<(Column, String), String> {
    let (column, title) = text.split_once('=').ok_or("for example divisor=Gain")?;
    Ok((serde_json::from_value(column.to_lowercase().into()).map_err(|error| error.to_string())?, plain(title)))
}

/// `None` when no row has the titles of a name and an address.
///
/// # Errors
/// When the file is damaged, or has too many rows or cells.
pub fn read(mut table: Table, form: &Form, options: &Options) -> Result<Option<Found>, Problem> {
    let mut numbers = table.numbers(form);
    let mut found = Found::default();
    let is_titles = |row: &Row| Header::of(options, row, &mut Vec::new()).is_some();
    let Some(Titled { titles, mut rows }) = limits::titled(&mut table, is_titles)? else { return Ok(None) };
    let Some(header) = Header::of(options, &titles, &mut found.notes) else { return Ok(None) };
    // A row with one cell is the title of a group of registers.
    rows.retain(|row| row.filled() > 1);
    for total in rows.extract_if(.., |row| header.is_total(row)) {
        found.notes.push(format!("line {} is a total, and no register", total.line));
    }
    let (list, mut names) = (List::new(options, header, &rows, &mut numbers), BTreeSet::new());
    if list.has_only_point_zero {
        found.notes.push("addresses that end in .0 are whole registers, unless their type is a bit".to_owned());
    }
    for row in &rows {
        match list.register(row, &mut numbers, &mut names) {
            Ok(register) => found.registers.push(register),
            Err(why) => found.unreadable.push((row.line, why)),
        }
    }
    Ok(Some(found))
}

/// Whether a row has titles for names and addresses that need no option.
fn has_usual_titles(row: &Row) -> bool {
    let has = |wanted: Column| {
        let mut known =
            words::TITLES.iter().filter(|(column, _)| *column == wanted).flat_map(|(_, words)| words.split(' '));
        known.any(|word| row.cells.iter().any(|cell| Title::new(&cell.to_string()).without_remark == word))
    };
    has(Column::Name) && has(Column::Address)
}

struct Header {
    /// The titles as messages show them.
    labels: Vec<String>,
    columns: BTreeMap<Column, usize>,
    /// Columns that seem to change the values in an unknown way.
    unclear: Vec<usize>,
}

impl Header {
    fn of(options: &Options, row: &Row, notes: &mut Vec<String>) -> Option<Header> {
        let titles = Vec::from_iter(row.cells.iter().map(ToString::to_string));
        let mut free = BTreeMap::from_iter(titles.iter().map(|title| Title::new(title)).enumerate());
        let mut take = |known: &str, has_remark: bool| {
            let fits = |title: &Title| known == if has_remark { &title.without_remark } else { &title.whole };
            let at = *free.iter().find(|(_, title)| fits(title))?.0;
            free.remove(&at).map(|_| at)
        };
        let given = options.column.iter().map(|(column, title)| Some((*column, take(title, false)?)));
        let mut columns = given.collect::<Option<BTreeMap<_, _>>>()?;
        for has_remark in [false, true] {
            for (column, known) in words::TITLES {
                if !columns.contains_key(&column) {
                    columns.extend(known.split(' ').find_map(|known| Some((column, take(known, has_remark)?))));
                }
            }
        }
        columns.get(&Column::Name).and(columns.get(&Column::Address))?;
        let labels = Vec::from_iter(titles.iter().map(|title| String::from_iter(title.chars().take(TITLE_CHARS_MAX))));
        for at in free.keys().filter(|at| !labels[**at].is_empty()) {
            notes.push(format!("the column {:?} is ignored", labels[*at]));
        }
        free.retain(|_, title| words::changes_values(&title.whole));
        Some(Header { labels, columns, unclear: free.into_keys().collect() })
    }

    /// A register may be called `Total` too, but then has a type or a unit.
    fn is_total(&self, row: &Row) -> bool {
        let is_bare = [Column::Type, Column::Unit].iter().all(|column| self.cell(row, *column).is_none());
        let can_tell = [Column::Type, Column::Unit].iter().any(|column| self.columns.contains_key(column));
        let first = row.cells.iter().find(|cell| is_filled(cell)).map(|cell| plain(&cell.to_string()));
        let names = [first.unwrap_or_default(), plain(&self.text(row, Column::Name))];
        is_bare && names.iter().any(|name| words::is_count(name) || can_tell && is_total(name))
    }

    fn title(&self, column: Column) -> String {
        self.columns.get(&column).map(|at| self.labels[*at].clone()).unwrap_or_default()
    }

    fn cell<'r>(&self, row: &'r Row, column: Column) -> Option<&'r Cell> {
        Some(row.cell(*self.columns.get(&column)?)).filter(|cell| is_filled(cell))
    }

    fn text(&self, row: &Row, column: Column) -> String {
        self.cell(row, column).map(ToString::to_string).unwrap_or_default()
    }

    fn number(&self, row: &Row, column: Column, numbers: &mut Numbers) -> Result<Option<f64>, String> {
        let Some(cell) = self.cell(row, column) else { return Ok(None) };
        let number = match numbers.read(cell) {
            Err(problem) if problem.undecided => return Err(format!("{}; {}", problem.message, problem.hint)),
            Ok(Some(number)) => Some(number.as_f64()),
            _ => words::step(&cell.to_string())
                .filter(|(_, rest)| !rest.contains(char::is_numeric))
                .and_then(|(step, _)| step),
        };
        number.map(Some).ok_or(format!("{:?} in `{}` is not a number", cell.to_string(), self.title(column)))
    }
}

/// The [`plain`] forms of a column's title.
struct Title {
    whole: String,
    /// Up to the first bracket.
    without_remark: String,
}

impl Title {
    fn new(text: &str) -> Title {
        Title { whole: plain(text), without_remark: plain(text.split(['(', '[']).next().unwrap_or(text)) }
    }
}

/// Adds the address to a name until it is not among the `taken` ones.
fn unique_name(mut name: String, address: u16, taken: &mut BTreeSet<String>) -> Result<String, String> {
    for _ in 0..NAMESAKES_MAX {
        if !name.is_empty() && taken.insert(name.clone()) {
            return Ok(name);
        }
        name = format!("{name}_{address}");
    }
    Err("too many rows have this name and this address".to_owned())
}

fn is_filled(cell: &Cell) -> bool {
    let text = cell.to_string();
    text.contains(['%', '°', '℃']) || text == "nA" || !matches!(plain(&text).as_str(), "" | "na" | "none")
}

/// What the whole list says about each of its rows.
struct List<'a> {
    options: &'a Options,
    header: Header,
    names: BTreeSet<String>,
    is_hex: bool,
    /// No address has another bit than `.0`, which is how some programs write whole numbers.
    has_only_point_zero: bool,
    /// Columns of factors that are not known to be multipliers.
    open: Vec<Column>,
}

impl<'a> List<'a> {
    fn new(options: &'a Options, header: Header, rows: &[Row], numbers: &mut Numbers) -> List<'a> {
        let names = rows.iter().map(|row| words::metric(&header.text(row, Column::Name))).collect();
        let is_bare_hex =
            |text: String| text.len() == 4 && text.parse::<u16>().is_err() && u16::from_str_radix(&text, 16).is_ok();
        let is_hex = plain(&header.title(Column::Address)).contains("hex")
            || rows.iter().any(|row| is_bare_hex(header.text(row, Column::Address)));
        let mut open = vec![Column::Factor];
        if plain(&header.title(Column::Scale)) == "scale"
            && options.column.iter().all(|(column, _)| *column != Column::Scale)
        {
            open.push(Column::Scale);
        }
        // Steps are mostly fractions, so a column with fractions alone has multipliers.
        open.retain(|column| {
            let all = Vec::from_iter(rows.iter().filter_map(|row| header.number(row, *column, numbers).ok()?));
            let has_fraction = all.iter().any(|factor| 0.0 < *factor && *factor < 1.0);
            !has_fraction || *column == Column::Factor && all.iter().any(|factor| *factor > 1.0)
        });
        let addresses = rows.iter().map(|row| header.text(row, Column::Address));
        let with_bits = Vec::from_iter(
            addresses
                .filter(|text| words::place(text, options.numbering, is_hex).is_some_and(|place| place.bit.is_some())),
        );
        let has_only_point_zero = !with_bits.is_empty() && with_bits.iter().all(|text| text.ends_with(".0"));
        List { options, header, names, is_hex, has_only_point_zero, open }
    }

    /// The keys of one register.
    fn register(&self, row: &Row, numbers: &mut Numbers, names: &mut BTreeSet<String>) -> Result<Register, String> {
        let (List { options, header, .. }, text) = (self, |column| self.header.text(row, column));
        let unknown = |column, what: &str| format!("{:?} is not {what}", text(column));
        let place = words::place(&text(Column::Address), options.numbering, self.is_hex);
        let place = place.ok_or_else(|| unknown(Column::Address, "an address in this numbering"))?;
        let table = match text(Column::Table).as_str() {
            "" => place.table.unwrap_or(options.table),
            name => words::table(name).ok_or_else(|| unknown(Column::Table, "a table or a function that reads one"))?,
        };
        let mut number = |column| header.number(row, column, numbers);
        let width = number(Column::Length)?.or(number(Column::Bytes)?.map(|bytes| (bytes / 2.0).ceil()));
        let kind = self.value_type(row, place.width.or(width.map(|width| width as u16)))?;
        let order = match text(Column::Order).as_str() {
            "" => kind.order,
            name => Some(words::order(name).ok_or_else(|| unknown(Column::Order, "abcd, cdab, badc or dcba"))?),
        };
        let is_bit = matches!(plain(&text(Column::Type)).as_str(), "bool" | "boolean" | "bit");
        let in_address = place.bit.filter(|_| is_bit || !self.has_only_point_zero);
        let bit = in_address.or(number(Column::Bit)?.map(|bit| bit as u16));
        let offset = number(Column::Offset)?;
        if bit.is_some_and(|bit| bit / 16 >= kind.width) {
            return Err("the type does not have this bit".to_owned());
        }
        let (scale, exponent, unit) = self.scaling(row, numbers)?;
        let name = unique_name(words::metric(&text(Column::Name)), place.address, names)?;
        let keys: [(&str, Option<Value>); 11] = [
            ("name", Some(name.into())),
            ("address", Some(i64::from(place.address).into())),
            ("table", Value::try_from(table).ok().filter(|_| table != RegisterTable::Holding)),
            ("type", (kind.name != "u16").then(|| kind.name.into())),
            ("length", (kind.name == "text").then(|| i64::from(kind.width).into())),
            ("bit", bit.map(|bit| i64::from(bit).into())),
            ("order", order.map(Into::into)),
            ("scale", (scale != 1.0).then(|| scale.into())),
            ("exponent", exponent.map(Into::into)),
            ("offset", offset.filter(|offset| *offset != 0.0).map(Into::into)),
            ("unit", (!unit.is_empty()).then(|| unit.into())),
        ];
        Ok(keys.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
    }

    fn value_type(&self, row: &Row, width: Option<u16>) -> Result<words::Type, String> {
        let by_sign = match plain(&self.header.text(row, Column::Signed)).as_str() {
            "" => None,
            "no" | "n" | "false" | "0" | "u" | "unsigned" => Some("uint"),
            _ => Some("int"),
        };
        let own = self.header.text(row, Column::Type);
        let name = match plain(&own).as_str() {
            "" => by_sign.or(self.options.value_type.as_deref()),
            "int" | "integer" => by_sign.or(Some("int")),
            _ => Some(own.as_str()),
        };
        if name.is_none() && width > Some(1) {
            return Err("a value of several registers has no type; choose --type uint, int or float".to_owned());
        }
        words::value_type(name.unwrap_or_default(), width)
    }

    /// The scale, the register with the power of ten, and the unit.
    fn scaling(&self, row: &Row, numbers: &mut Numbers) -> Result<(f64, Option<String>, String), String> {
        let header = &self.header;
        let undecided = |title: String| {
            format!(
                "`{title}` has several meanings; choose --column 'scale={title}' to multiply by it, or divisor=, exponent= or ignore="
            )
        };
        let mut unclear = header.unclear.iter().take_while(|at| **at < row.cells.len());
        if let Some(at) = unclear.find(|at| is_filled(row.cell(**at)) && row.cell(**at).to_string() != "1") {
            return Err(undecided(header.labels[*at].clone()));
        }
        let (mut scale, mut exponent, power) = (1.0, None, |n: f64| format!("1e{n}").parse().unwrap_or(f64::NAN));
        for column in [Column::Scale, Column::Factor, Column::Divisor, Column::Exponent, Column::Decimals] {
            let name = words::metric(&header.text(row, column));
            if name.starts_with(char::is_alphabetic)
                && self.names.contains(&name)
                && (column == Column::Exponent || name.ends_with("sf"))
            {
                exponent = Some(name);
            } else if let Some(number) = header.number(row, column, numbers)? {
                scale *= match column {
                    _ if number != 1.0 && self.open.contains(&column) => return Err(undecided(header.title(column))),
                    Column::Divisor => 1.0 / number,
                    Column::Exponent => power(number),
                    Column::Decimals => power(-number),
                    _ => number,
                };
            }
        }
        // SMA's formats name the decimal places.
        let places = row.cells.iter().find_map(|cell| cell.to_string().strip_prefix("FIX")?.parse::<u8>().ok());
        let unit = header.text(row, Column::Unit);
        let (step, bare) =
            words::step(&unit).ok_or(format!("the unit {unit:?} has two meanings; write one step, such as 0.1 V"))?;
        match step.or(places.map(|places| power(-f64::from(places)))) {
            Some(step) if scale != 1.0 && scale != step => {
                Err(format!("the unit {unit:?} and the scale {scale} differ; use --column ignore=TITLE"))
            }
            _ if !step.unwrap_or(scale).is_normal() => Err("the scale is 0, or not a number".to_owned()),
            step => Ok((step.unwrap_or(scale), exponent, bare.to_owned())),
        }
    }
}
