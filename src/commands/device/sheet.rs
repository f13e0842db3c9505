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
use millpond_payload::tables::{Form, Problem};
use serde_json::{Value, json};

use crate::commands::{out, remote::Remote, table, table_file};

const USUAL: [&str; 5] = ["type", "place", "groups", "tags", "notes"];
/// The columns whose cells are comma-separated lists.
const LISTS: [&str; 2] = ["groups", "tags"];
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

/// The cells of each device, by column.
fn read(name: &str, file: &Path, form: &Form) -> Result<BTreeMap<String, Vec<(String, String)>>> {
    let (mut table, told) =
        (table_file::open(name, table_file::input(file)?, form, 1)?, |problem| table_file::told(name, problem));
    let (mut header, mut devices) = (None::<(usize, Vec<String>)>, BTreeMap::new());
    while let Some(row) = table.next_row().map_err(told)? {
        // An export escapes text that a spreadsheet would read as a formula.
        let text = |at: usize| {
            let text = row.cell(at).to_string();
            text.strip_prefix('\'').filter(|rest| rest.starts_with(['=', '+', '-', '@'])).unwrap_or(&text).to_owned()
        };
        let Some((of_names, columns)) = &header else {
            let title = |at| {
                USUAL
                    .iter()
                    .find(|usual| usual.eq_ignore_ascii_case(&text(at)))
                    .map_or_else(|| text(at), |usual| (*usual).into())
            };
            let of_names = (0..row.width()).find(|at| ["device", "device_id"].contains(&&*text(*at).to_lowercase()));
            header = of_names.map(|at| (at, (0..row.width()).map(title).collect()));
            continue;
        };
        let cells = columns.iter().enumerate().filter(|(at, column)| at != of_names && !column.is_empty());
        let device = text(*of_names);
        if device.starts_with("```") || ["Total", "TOTAL", "Sum", "Summe"].contains(&&*device) {
            eprintln!("{name}: skipped line {}, because {device} does not look like a device", row.line);
            continue;
        }
        if device.is_empty()
            || devices.insert(device, cells.map(|(at, column)| (column.clone(), text(at))).collect()).is_some()
        {
            return Err(
                told(Problem::new("the name is empty or repeated", "each device needs one row").at(row.line)).into()
            );
        }
    }
    header.ok_or_else(|| {
        told(Problem::new("no column has the title `device`", "`millpond device export` prints an example"))
    })?;
    Ok(devices)
}

pub async fn import(remote: &Remote, file: &Path, form: &Form) -> Result<()> {
    let (devices, known) = (read(&file.display().to_string(), file, form)?, registry(remote).await?);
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
