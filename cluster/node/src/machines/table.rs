//! Reads a table of machines. A row adds one, or changes those of its keys whose cells are filled.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Cursor,
};

use bytes::Bytes;
use millpond_api::{configuration::Change, machines::Import};
use millpond_core::{problem::is_name, time::Span};
use millpond_payload::tables::{Cell, Decimal, Form, Number, Numbers, Problem, Row, Size, Table, Title, Titled, plain};
use serde_json::{Value, json};

use crate::configuration::{
    Site,
    read::{DEVICE_TYPES, MACHINES},
};

const ROWS_MAX: usize = 10_000;
const COLUMNS_MAX: usize = 100;
const SIZE_MAX: Size = Size { rows: ROWS_MAX, cells: (ROWS_MAX + 1) * COLUMNS_MAX };
const WORKBOOK_BYTES_MAX: u64 = 32 << 20;
const PLACES: &str = "places";

#[derive(Clone, Debug, PartialEq)]
enum Column {
    Name,
    Type,
    Place,
    Contacts,
    Label,
    /// With the seconds of the unit of its numbers.
    Cycle(f64),
    Target,
    /// With its key.
    Degrees(&'static str),
    /// A parameter of the row's type, or else an attribute.
    Other(String),
    Untitled,
}

struct Reader<'a> {
    entries: &'a Site,
    default_type: Option<&'a str>,
    columns: Vec<Column>,
    numbers: Numbers,
    /// The names of the places by their [`folded`] names and labels.
    places: BTreeMap<String, BTreeSet<String>>,
    /// The places that the site lacks, by name.
    new_places: BTreeMap<String, Value>,
}

/// `entries` are those that apply at the node. Blocks.
pub fn changes(file: Bytes, options: &Import, entries: &Site) -> Result<Vec<Change>, String> {
    let form = Form {
        sheet: options.sheet.clone(),
        marks_sheet: Some(|row| Title::count_in(row) > 0),
        workbook_bytes_max: Some(WORKBOOK_BYTES_MAX),
        ..Form::default()
    };
    let mut table = Table::open(Box::new(Cursor::new(file)), &form, 1).map_err(in_words)?;
    let titled = table.titled(Title::count_in, SIZE_MAX).map_err(in_words)?;
    let Some(Titled { titles, rows }) = titled.filter(|titled| titled.titles.cells.len() <= COLUMNS_MAX) else {
        return Err(format!("the first row must have the titles of at most {COLUMNS_MAX} columns, among them `name`"));
    };
    let mut reader = Reader {
        entries,
        default_type: options.device_type.as_deref(),
        columns: Column::all_of(&titles)?,
        numbers: table.numbers(&form),
        places: places_of(entries),
        new_places: BTreeMap::new(),
    };
    reader.learn_decimal_mark(&rows);
    let mut changes = Vec::new();
    for row in &rows {
        changes.extend(reader.machine(row).map_err(|problem| format!("line {}: {problem}", row.line))?);
    }
    if changes.is_empty() {
        return Err("the table has no machine below its titles".to_owned());
    }
    changes.extend(reader.new_places.into_iter().map(|(name, keys)| Change::new(PLACES, name, Some(keys))));
    Ok(changes)
}

fn in_words(Problem { message, hint, .. }: Problem) -> String {
    format!("{message} ({hint})")
}

fn places_of(entries: &Site) -> BTreeMap<String, BTreeSet<String>> {
    let mut places = BTreeMap::<_, BTreeSet<_>>::new();
    for place in entries.values().filter(|entry| entry.kind() == PLACES) {
        for text in [Some(place.name()), place.entry().value["label"].as_str()].into_iter().flatten() {
            places.entry(folded(text)).or_default().insert(place.name().to_owned());
        }
    }
    places
}

impl Column {
    fn all_of(titles: &Row) -> Result<Vec<Column>, String> {
        titles.cells.iter().map(|title| Column::of(&title.to_string())).collect()
    }

    fn of(title: &str) -> Result<Column, String> {
        let (bare, remark) = title.split_once(['(', '[']).unwrap_or((title, ""));
        let with_unit = Title::of(bare).filter(|title| matches!(title, Title::Cycle | Title::Target));
        Ok(match with_unit.or_else(|| Title::of(title)) {
            Some(Title::Name | Title::Device) => Column::Name,
            Some(Title::Type) => Column::Type,
            Some(Title::Place) => Column::Place,
            Some(Title::Contacts) => Column::Contacts,
            Some(Title::Label) => Column::Label,
            Some(Title::Cycle) => Column::Cycle(match plain(remark).as_str() {
                "" | "s" | "sec" | "sek" | "seconds" | "sekunden" | "segundos" => 1.0,
                "ms" => 0.001,
                "min" | "minutes" | "minuten" | "minutos" => 60.0,
                "h" => 3600.0,
                _ => return Err(format!("the unit in the title `{title}` must be ms, s, min or h")),
            }),
            Some(Title::Target) => Column::Target,
            Some(Title::Latitude) => Column::Degrees("latitude"),
            Some(Title::Longitude) => Column::Degrees("longitude"),
            None if plain(title).is_empty() => Column::Untitled,
            None => Column::Other(as_name(title)),
        })
    }
}

impl Reader<'_> {
    /// One number of the table can tell what `1,200` is in another row.
    fn learn_decimal_mark(&mut self, rows: &[Row]) {
        let has_numbers = |column: &Column| matches!(column, Column::Cycle(_) | Column::Target | Column::Degrees(_));
        for (_, cell) in
            rows.iter().flat_map(|row| self.columns.iter().zip(&row.cells)).filter(|(of, _)| has_numbers(of))
        {
            let _ = self.numbers.read(cell);
        }
    }

    /// The filled cells of a row. Two columns with one meaning must agree.
    fn cells<'r>(&self, row: &'r Row) -> Result<Vec<(Column, &'r Cell)>, String> {
        let mut cells: Vec<(Column, &Cell)> = Vec::new();
        for (column, cell) in self.columns.iter().zip(&row.cells).filter(|(_, cell)| **cell != Cell::Empty) {
            match cells.iter().find(|(earlier, _)| earlier == column) {
                None => cells.push((column.clone(), cell)),
                // A table may have a column for the machine and another one for its device. The first one counts.
                Some((_, earlier)) if *earlier == cell || *column == Column::Name => {}
                Some((_, earlier)) => {
                    return Err(format!("`{earlier}` and `{cell}` are in columns with the same meaning"));
                }
            }
        }
        Ok(cells)
    }

    /// `None` for a row of sums.
    fn machine(&mut self, row: &Row) -> Result<Option<Change>, String> {
        if row.width() > self.columns.len() {
            return Err("it has more cells than the table has titles".to_owned());
        }
        let cells = self.cells(row)?;
        let text_of =
            |wanted: Column| cells.iter().find(|(column, _)| *column == wanted).map(|(_, cell)| cell.to_string());
        let name = text_of(Column::Name);
        let stored = name.clone().and_then(|name| self.entries.get(&(MACHINES.to_owned(), name)));
        let stored = stored.map(|entry| entry.entry().named_value());
        let of_names = self.columns.iter().position(|column| *column == Column::Name).unwrap_or(0);
        if stored.is_none() && row.is_no_item(of_names) {
            return match (&name, text_of(Column::Place).or(text_of(Column::Type))) {
                (Some(name), Some(_)) => {
                    Err(format!("`{name}` may be a machine or a sum; remove the row, or rename it"))
                }
                _ => Ok(None),
            };
        }
        let name = name.ok_or("the name is missing")?;
        let mut keys = stored.clone().unwrap_or_else(|| json!({}));
        if let Some(of_type) = text_of(Column::Type).or(self.default_type.map(str::to_owned)) {
            keys["type"] = of_type.into();
        }
        let of_type =
            keys["type"].as_str().and_then(|name| self.entries.get(&(DEVICE_TYPES.to_owned(), name.to_owned())));
        let parameters =
            of_type.and_then(|entry| entry.device_type()).map(|spec| spec.parameter_names()).unwrap_or_default();
        for (column, cell) in cells {
            let text = cell.to_string();
            match column {
                Column::Name | Column::Type => {}
                Column::Untitled => return Err(format!("`{text}` is in a column without a title")),
                Column::Place => keys["place"] = self.place(&text)?.into(),
                Column::Contacts => keys["contacts"] = text.split([',', ';']).map(str::trim).collect(),
                Column::Label => keys["label"] = text.into(),
                Column::Cycle(unit_s) => {
                    let seconds = self.numbers.seconds(cell, unit_s).map_err(in_words)?;
                    let span = seconds.map(|seconds| json!(Span((seconds * 1e9).round() as i64)));
                    keys["cycle"] = span.unwrap_or_else(|| text.replace(' ', "").into());
                }
                Column::Target => keys["target"] = percent(cell)?.into(),
                Column::Degrees(key) => keys["location"][key] = small_number(cell)?.into(),
                Column::Other(title) => match parameters.iter().find(|name| name.eq_ignore_ascii_case(&title)) {
                    Some(name) => keys["parameters"][name] = whole_number(&text).map_or(json!(text), Value::from),
                    None => keys["attributes"][title] = text.into(),
                },
            }
        }
        Ok(Some(Change { base: Some(stored.unwrap_or_else(|| json!({}))), ..Change::new(MACHINES, name, Some(keys)) }))
    }

    /// The name of the place that a cell names or labels, in any letter case. A new one becomes a line.
    fn place(&mut self, text: &str) -> Result<String, String> {
        let name = as_name(text);
        let known = self.places.entry(folded(text)).or_default();
        if let Some(exact) = known.get(text).or(known.get(&name)).or(known.first().filter(|_| known.len() == 1)) {
            return Ok(exact.clone());
        }
        if !known.is_empty() {
            return Err(format!(
                "`{text}` may be any of the places {}",
                Vec::from_iter(known.iter().cloned()).join(", ")
            ));
        }
        if !is_name(&name) {
            return Err(format!("`{text}` cannot be the name of a place"));
        }
        let keys = if name == text { json!({}) } else { json!({ "label": text }) };
        let is_taken = self.entries.contains_key(&(PLACES.to_owned(), name.clone()));
        if is_taken || self.new_places.insert(name.clone(), keys).is_some() {
            return Err(format!("`{text}` and another place would both be named `{name}`"));
        }
        known.insert(name.clone());
        Ok(name)
    }
}

/// A number below a thousand, so that a point or a comma in it is its decimal mark.
fn small_number(cell: &Cell) -> Result<f64, String> {
    let decimal = if cell.to_string().contains(',') { Decimal::Comma } else { Decimal::Point };
    let number = Numbers::new(Some(decimal), false).read(cell).ok().flatten();
    number.map(Number::as_f64).ok_or_else(|| format!("`{cell}` is not a number"))
}

/// A workbook stores a cell that shows `85%` as 0.85.
fn percent(cell: &Cell) -> Result<f64, String> {
    match cell {
        Cell::Number(share) if *share <= 1.0 => Ok((share * 1e6).round() / 1e4),
        _ => small_number(cell),
    }
}

/// `Hall 2` becomes `Hall_2`, and `Línea 1` becomes `Linea_1`.
fn as_name(text: &str) -> String {
    let text = deunicode::deunicode(text);
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter));
    Vec::from_iter(words.filter(|word| !word.is_empty())).join("_")
}

/// What `Line 1`, `line-1` and `LINE_1` have in common.
fn folded(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    Vec::from_iter(words).join(" ").to_lowercase()
}

/// `None` if it would lose a digit, as `007` would.
fn whole_number(text: &str) -> Option<i64> {
    text.parse().ok().filter(|number: &i64| number.to_string() == text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configuration::site_of;

    fn read(table: &[u8]) -> Result<Vec<Value>, String> {
        let site = site_of(&[
            (DEVICE_TYPES, "press", json!({"source": {"url": "tcp://${address}", "unit_id": "${unit}"}})),
            (PLACES, "line-1", json!({"label": "Line 1"})),
            (MACHINES, "old", json!({"label": "Old", "cycle": "9s"})),
        ]);
        let options = Import { device_type: Some("press".into()), ..Import::default() };
        let changes = changes(Bytes::copy_from_slice(table), &options, &site)?;
        Ok(changes.into_iter().filter_map(|change| change.value).collect())
    }

    #[test]
    fn columns_are_keys_parameters_or_attributes() {
        let found = read(
            b"Name\tAddress\tunit\tPlace\tcycle\tlat\tlon\tBuilt in\np1\t10.0.0.5\t3\tLine 1\t2.5\t52.5\t13.4\t2019\n",
        );
        let expected = json!({
            "type": "press",
            "parameters": {"address": "10.0.0.5", "unit": 3},
            "place": "line-1",
            "cycle": json!(Span::from_millis(2500)),
            "location": {"latitude": 52.5, "longitude": 13.4},
            "attributes": {"Built_in": "2019"},
        });
        assert_eq!(found, Ok(vec![expected]));
    }

    #[test]
    fn a_german_spreadsheet_gives_the_same() {
        let clean = read("name,label,target\np1,Größe,85.5\n".as_bytes()).unwrap();
        assert_eq!(read(b"name;label;target\r\n;;\r\np1;Gr\xf6\xdfe;85,5\r\n"), Ok(clean));
    }

    #[test]
    fn a_known_machine_keeps_its_other_keys_and_a_new_place_is_added() {
        let old = json!({"name": "old", "label": "Old", "cycle": "9s", "type": "press", "place": "Hall_2"});
        assert_eq!(read(b"device,label,place\nold,,Hall 2\n"), Ok(vec![old, json!({"label": "Hall 2"})]));
    }

    #[test]
    fn a_problem_names_its_line() {
        assert_eq!(read(b"name,lat\np1,52\np2,north\n"), Err("line 3: `north` is not a number".to_owned()));
        assert!(read(b"p1,10.0.0.5\np2,10.0.0.6\n").unwrap_err().contains("among them `name`"));
        let long = format!("name\n{}", "p\n".repeat(ROWS_MAX + 1));
        assert!(read(long.as_bytes()).unwrap_err().contains("more than 10000 rows"));
    }

    #[test]
    fn the_titles_of_the_console_count_in_each_language() {
        let clean = read(b"name,label,place,cycle,target\np1,One,Line 1,2.5,85\n");
        assert!(clean.is_ok());
        for titles in [
            "Device;Display name;Place;Ideal cycle time;Target OEE in percent",
            "Name;Anzeigename;Ort;Ideale Taktzeit (s);Soll-OEE [%]",
            "Nombre;Nombre para mostrar;Lugar;Tiempo de ciclo ideal;Meta de OEE en porcentaje",
        ] {
            assert_eq!(read(format!("{titles}\np1;One;LINE 1;2,5;85 %\n").as_bytes()), clean, "{titles}");
        }
    }

    #[test]
    fn headings_repeated_titles_and_totals_are_no_machines() {
        let printed = b"Machine;;\n;;\nname;label;cycle\np1;One;2\nname;label;cycle\np2;Two;3\nTotal;;5\n";
        assert_eq!(read(printed), read(b"name,label,cycle\np1,One,2\np2,Two,3\n"));
        assert!(read(b"name,place\nTotal,Line 1\n").unwrap_err().contains("a machine or a sum"));
    }

    #[test]
    fn a_cycle_is_read_as_it_was_meant_or_refused() {
        let cycle = |table: &str| read(table.as_bytes()).map(|machines| machines[0]["cycle"].clone());
        let seconds = |seconds| Ok(json!(Span::from_secs(seconds)));
        assert_eq!(cycle("name,cycle\na,\"1,200\"\nb,2.5\n"), seconds(1200));
        assert_eq!(cycle("name;cycle\na;1.200\nb;2,5\n"), seconds(1200));
        assert_eq!(cycle("name;cycle\na;0:01:30\n"), seconds(90));
        assert_eq!(cycle("name;cycle (min)\na;1,5\n"), seconds(90));
        assert!(cycle("name;cycle\na;1.200\n").unwrap_err().contains("may be 1.2 or 1200"));
        assert!(cycle("name;cycle\na;1:30\n").unwrap_err().contains("minutes and seconds"));
    }

    #[test]
    fn a_place_is_one_in_any_letter_case_and_script() {
        let found = read("name,place\na,Линия 1\nb,линия 1\n".as_bytes()).unwrap();
        let machine = json!({"type": "press", "place": "Liniia_1"});
        assert_eq!(found, [machine.clone(), machine, json!({"label": "Линия 1"})]);
    }
}
