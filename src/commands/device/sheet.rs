//! The registry as a table.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::Result;
use futures_util::{StreamExt, stream};
use indicatif::ProgressBar;
use millpond_api::devices::{Devices, Fields};
use millpond_client::http::query_string;
use millpond_http::put_csv_text;
use millpond_payload::tables::{Cell, Form, Problem, Size, Title, Titled, plain};
use serde_json::{Value, json};

use crate::commands::{out, remote::Remote, table, table_file};

const USUAL: [&str; 5] = ["type", "place", "groups", "tags", "notes"];
/// The columns whose cells are comma-separated lists.
const LISTS: [&str; 2] = ["groups", "tags"];
const SIZE_MAX: Size = Size { rows: 1_000_000, cells: 20_000_000 };
const PAGE: usize = 5000;

async fn registry(remote: &Remote) -> Result<BTreeMap<String, Fields>> {
    let mut all = BTreeMap::<String, Fields>::new();
    loop {
        let query = query_string(&[("after", all.keys().next_back().cloned()), ("limit", Some(PAGE.to_string()))]);
        let page: Devices = remote.get_typed(&format!("/v1/devices{query}")).await?;
        let before = all.len();
        all.extend(page.devices.into_iter().map(|device| (device.device_id, device.registry.unwrap_or_default())));
        if all.len() == before {
            return Ok(all);
        }
    }
}

fn cell(column: &str, value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) if LISTS.contains(&column) => {
            Vec::from_iter(items.iter().map(|item| cell("", item))).join(", ")
        }
        other => other.to_string(),
    }
}

fn value(column: &str, text: &str) -> Value {
    if LISTS.contains(&column) {
        return text.split([',', ';']).map(str::trim).filter(|item| !item.is_empty()).collect();
    }
    // A serial number such as 1e5 or 0070 stays as it is written.
    let typed = text.parse().ok().filter(|value| cell("", value) == text && !USUAL.contains(&column));
    typed.unwrap_or_else(|| text.into())
}

pub async fn export(remote: &Remote, only: &Value) -> Result<()> {
    let mut all = registry(remote).await?;
    for (key, wanted) in only.as_object().into_iter().flatten() {
        let has =
            |value: &Value| table::items(value).iter().chain([value]).any(|item| cell("", item) == cell("", wanted));
        all.retain(|_, fields| has(fields.get(key).unwrap_or_default()));
    }
    if remote.json {
        return all
            .iter()
            .try_for_each(|(name, fields)| out(format!("{}\n", json!({ "device_id": name, "registry": fields }))));
    }
    let others = all
        .values()
        .flat_map(Fields::keys)
        .map(String::as_str)
        .filter(|key| !USUAL.contains(key) && *key != "first_seen");
    let columns = Vec::from_iter(USUAL.into_iter().chain(BTreeSet::from_iter(others)));
    let line = |first: &str, of: &dyn Fn(&str) -> String| {
        let mut line = String::new();
        put_csv_text(&mut line, first);
        for column in &columns {
            line.push(',');
            put_csv_text(&mut line, &of(column));
        }
        out(line + "\r\n")
    };
    // With the byte order mark, Excel reads UTF-8.
    line("\u{feff}device", &str::to_owned)?;
    all.iter().try_for_each(|(name, fields)| line(name, &|column| cell(column, fields.get(column).unwrap_or_default())))
}

/// The cells of each device, by column. A name or a title that the registry has means just that.
fn read(
    name: &str,
    file: &Path,
    form: &Form,
    known: &BTreeMap<String, Fields>,
) -> Result<BTreeMap<String, Vec<(String, String)>>> {
    let told = |problem| table_file::told(name, problem);
    let form = Form { marks_sheet: Some(|row| Title::count_in(row) > 0), ..form.clone() };
    let mut table = table_file::open(name, table_file::input(file)?, &form, 1)?;
    let untitled =
        || told(Problem::new("no column has the title `device`", "`millpond device export` prints an example"));
    let Titled { titles, rows } = table.titled(Title::count_in, SIZE_MAX).map_err(told)?.ok_or_else(untitled)?;
    let position = |wanted| titles.cells.iter().position(|cell| Title::of(&cell.to_string()) == Some(wanted));
    let of_names = position(Title::Device).or(position(Title::Name)).ok_or_else(untitled)?;
    let columns = Vec::from_iter(titles.cells.iter().map(|title| field_of(unescaped(title), known)));
    let mut fields = BTreeSet::new();
    if let Some(twice) = columns.iter().find(|column| !column.is_empty() && !fields.insert(*column)) {
        return Err(told(Problem::new(format!("two columns are for `{twice}`"), "remove one").at(titles.line)).into());
    }
    let mut devices = BTreeMap::new();
    for row in rows {
        let device = unescaped(row.cell(of_names));
        if row.is_no_item(of_names) && !known.contains_key(&device) {
            eprintln!("{name}: skipped line {}, because it does not look like a device", row.line);
            continue;
        }
        let cells = columns.iter().enumerate().filter(|(at, column)| *at != of_names && !column.is_empty());
        let cells = cells.map(|(at, column)| (column.clone(), unescaped(row.cell(at)))).collect();
        if device.is_empty() || devices.insert(device, cells).is_some() {
            let problem = Problem::new("the name is empty or repeated", "each device needs one row");
            return Err(told(problem.at(row.line)).into());
        }
    }
    Ok(devices)
}

/// An export escapes text that a spreadsheet would read as a formula.
fn unescaped(cell: &Cell) -> String {
    let text = cell.to_string();
    text.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@'])).unwrap_or(&text).to_owned()
}

fn field_of(title: String, known: &BTreeMap<String, Fields>) -> String {
    let usual = USUAL.into_iter().find(|usual| usual.eq_ignore_ascii_case(&title));
    let of_console = || match plain(&title).as_str() {
        "typ" | "tipo" => Some("type"),
        "ort" | "lugar" => Some("place"),
        _ => None,
    };
    let field = usual.or_else(|| of_console().filter(|_| !known.values().any(|fields| fields.contains_key(&title))));
    field.map_or(title, str::to_owned)
}

pub async fn import(remote: &Remote, file: &Path, form: &Form) -> Result<()> {
    let known = registry(remote).await?;
    let devices = read(&file.display().to_string(), file, form, &known)?;
    let mut changed = Vec::new();
    for (device, cells) in &devices {
        let mut fields = known.get(device).cloned().unwrap_or_default();
        for (column, text) in cells {
            if text.is_empty() {
                fields.remove(column);
            } else if fields.get(column).is_none_or(|old| cell(column, old) != *text) {
                fields.insert(column.clone(), value(column, text));
            }
        }
        changed
            .extend((known.get(device) != Some(&fields)).then(|| (super::path(device, ""), json!(fields).to_string())));
    }
    let progress = ProgressBar::new(changed.len() as u64);
    let mut requests =
        stream::iter(&changed).map(|(path, fields)| remote.ask("PUT", path, Some(fields.clone()))).buffer_unordered(64);
    while requests.next().await.transpose()?.is_some() {
        progress.inc(1);
    }
    progress.finish_and_clear();
    eprintln!("{} of {} changed", changed.len(), table_file::count(devices.len() as u64, "device"));
    Ok(())
}
