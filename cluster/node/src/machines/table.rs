//! Reads a table of machines. A row adds one, or changes those of its keys whose cells are filled.

use std::{collections::BTreeMap, io::Cursor};

use bytes::Bytes;
use millpond_api::{configuration::Change, machines::Import};
use millpond_core::{problem::is_name, time::Span};
use millpond_payload::tables::{Cell, Form, Problem, Row, Table};
use serde_json::{Value, json};

use crate::configuration::{
    Site,
    read::{DEVICE_TYPES, MACHINES},
};

const ROWS_MAX: usize = 10_000;
const COLUMNS_MAX: usize = 100;
const WORKBOOK_BYTES_MAX: u64 = 32 << 20;
const PLACES: &str = "places";

#[derive(Clone, Debug, PartialEq)]
enum Column {
    Name,
    Type,
    Place,
    Contacts,
    /// These have the name of their key.
    Text(&'static str),
    Length(&'static str),
    Target,
    Degrees(&'static str),
    /// A parameter of the row's type, or else an attribute.
    Other(String),
    Untitled,
}

struct Reader<'a> {
    entries: &'a Site,
    default_type: Option<&'a str>,
    columns: Vec<Column>,
    /// The places that the site lacks, by name.
    new_places: BTreeMap<String, Value>,
}

/// `entries` are those that apply at the node. Blocks.
pub fn changes(file: Bytes, options: &Import, entries: &Site) -> Result<Vec<Change>, String> {
    let in_words = |Problem { message, hint, .. }| format!("{message} ({hint})");
    let form = Form { sheet: options.sheet.clone(), workbook_bytes_max: Some(WORKBOOK_BYTES_MAX), ..Form::default() };
    let mut table = Table::open(Box::new(Cursor::new(file)), &form, 1).map_err(in_words)?;
    let header = table.next_row().map_err(in_words)?.unwrap_or_default();
    let columns = Vec::from_iter(header.cells[..header.width()].iter().map(|title| Column::of(&title.to_string())));
    if !columns.contains(&Column::Name) || columns.len() > COLUMNS_MAX {
        return Err(format!("the first row must have the titles of at most {COLUMNS_MAX} columns, among them `name`"));
    }
    let mut reader =
        Reader { entries, default_type: options.device_type.as_deref(), columns, new_places: BTreeMap::new() };
    let mut changes = Vec::new();
    while let Some(row) = table.next_row().map_err(in_words)? {
        if changes.len() == ROWS_MAX {
            return Err(format!("the table has more than {ROWS_MAX} machines"));
        }
        changes.push(reader.machine(&row).map_err(|problem| format!("line {}: {problem}", row.line))?);
    }
    if changes.is_empty() {
        return Err("the table has no machine below its titles".to_owned());
    }
    changes.extend(reader.new_places.into_iter().map(|(name, keys)| Change::new(PLACES, name, Some(keys))));
    Ok(changes)
}

impl Column {
    fn of(title: &str) -> Column {
        let name = as_name(title);
        match &name.to_lowercase()[..] {
            "" => Column::Untitled,
            "name" | "machine" | "device" | "device_id" => Column::Name,
            "type" => Column::Type,
            "place" | "line" => Column::Place,
            "contacts" => Column::Contacts,
            "label" | "display_name" => Column::Text("label"),
            "cycle" => Column::Length("cycle"),
            "target" => Column::Target,
            "latitude" | "lat" => Column::Degrees("latitude"),
            "longitude" | "lon" | "lng" => Column::Degrees("longitude"),
            _ => Column::Other(name),
        }
    }
}

impl Reader<'_> {
    fn machine(&mut self, row: &Row) -> Result<Change, String> {
        if row.width() > self.columns.len() {
            return Err("it has more cells than the table has titles".to_owned());
        }
        let text_of = |wanted: Column| {
            let cell = row.cell(self.columns.iter().position(|column| *column == wanted)?);
            (*cell != Cell::Empty).then(|| cell.to_string())
        };
        let name = text_of(Column::Name).ok_or("the name is missing")?;
        let stored = self.entries.get(&(MACHINES.to_owned(), name.clone())).map(|entry| entry.entry().named_value());
        let mut keys = stored.clone().unwrap_or_else(|| json!({}));
        if let Some(of_type) = text_of(Column::Type).or(self.default_type.map(str::to_owned)) {
            keys["type"] = of_type.into();
        }
        let of_type =
            keys["type"].as_str().and_then(|name| self.entries.get(&(DEVICE_TYPES.to_owned(), name.to_owned())));
        let parameters =
            of_type.and_then(|entry| entry.device_type()).map(|spec| spec.parameter_names()).unwrap_or_default();
        for (column, cell) in self.columns.clone().into_iter().zip(&row.cells).filter(|(_, cell)| **cell != Cell::Empty)
        {
            let text = cell.to_string();
            let number = || text.replace(',', ".").parse::<f64>().ok().filter(|number| number.is_finite());
            let not_a_number = || format!("`{text}` is not a number");
            match column {
                Column::Name | Column::Type => {}
                Column::Untitled => return Err(format!("`{text}` is in a column without a title")),
                Column::Place => keys["place"] = self.place(&text)?.into(),
                Column::Contacts => keys["contacts"] = text.split([',', ';']).map(str::trim).collect(),
                Column::Text(key) => keys[key] = text.into(),
                Column::Length(key) => {
                    keys[key] = number().map_or(json!(text), |seconds| json!(Span((seconds * 1e9).round() as i64)))
                }
                Column::Target => keys["target"] = number().ok_or_else(not_a_number)?.into(),
                Column::Degrees(key) => keys["location"][key] = number().ok_or_else(not_a_number)?.into(),
                Column::Other(title) => match parameters.iter().find(|name| name.eq_ignore_ascii_case(&title)) {
                    Some(name) => keys["parameters"][name] = whole_number(&text).map_or(json!(text), Value::from),
                    None => keys["attributes"][title] = text.into(),
                },
            }
        }
        Ok(Change { base: Some(stored.unwrap_or_else(|| json!({}))), ..Change::new(MACHINES, name, Some(keys)) })
    }

    /// The name of the place that a cell names, or else labels. A new one becomes a line.
    fn place(&mut self, text: &str) -> Result<String, String> {
        let mut places = self.entries.values().filter(|entry| entry.kind() == PLACES);
        let name = as_name(text);
        let known = places.clone().find(|place| place.name() == text || place.name() == name);
        if let Some(known) = known.or_else(|| places.find(|place| place.entry().value["label"] == text)) {
            return Ok(known.name().to_owned());
        }
        if !is_name(&name) {
            return Err(format!("`{text}` cannot be the name of a place"));
        }
        let keys = if name == text { json!({}) } else { json!({ "label": text }) };
        if *self.new_places.entry(name.clone()).or_insert(keys.clone()) != keys {
            return Err(format!("`{text}` and another place would both be named `{name}`"));
        }
        Ok(name)
    }
}

/// `Hall 2` becomes `Hall_2`.
fn as_name(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter));
    Vec::from_iter(words.filter(|word| !word.is_empty())).join("_")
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
        assert_eq!(read(long.as_bytes()), Err("the table has more than 10000 machines".to_owned()));
    }
}
