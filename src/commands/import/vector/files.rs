//! The forms in which a configuration of Vector is kept: TOML, YAML, JSON, and Kubernetes ConfigMaps with such files.

use millpond_core::toml_text;
use serde_json::Value as Json;
use toml::{Table, Value};

const SECTIONS: [&str; 3] = ["sources", "transforms", "sinks"];

/// All files in a text, as one configuration. JSON is YAML too.
pub fn read(text: &str, is_toml: bool) -> anyhow::Result<Table> {
    if is_toml {
        return Ok(toml_text::parse(text)?);
    }
    let mut all = Table::new();
    for document in serde_saphyr::from_multiple::<Json>(text)? {
        match document["kind"].as_str() {
            Some("ConfigMap") => read_config_map(&document, &mut all)?,
            Some("List") => {
                let mut items = document["items"].as_array().into_iter().flatten();
                items.try_for_each(|item| read_config_map(item, &mut all))?;
            }
            Some(_) => {}
            None => merge(Table::try_from(without_nulls(document))?, &mut all),
        }
    }
    Ok(all)
}

/// A ConfigMap can also have the files of other programs.
fn read_config_map(map: &Json, all: &mut Table) -> anyhow::Result<()> {
    for (name, text) in map["data"].as_object().into_iter().flatten() {
        let (Some((_, ending @ ("toml" | "yaml" | "yml" | "json"))), Some(text)) =
            (name.rsplit_once('.'), text.as_str())
        else {
            continue;
        };
        let file = read(text, ending == "toml").map_err(|error| error.context(format!("in its file {name}")))?;
        if SECTIONS.iter().any(|section| file.contains_key(*section)) {
            merge(file, all);
        }
    }
    Ok(())
}

fn merge(file: Table, all: &mut Table) {
    for (key, value) in file {
        match (all.get_mut(&key), value) {
            (Some(Value::Table(known)), Value::Table(more)) => known.extend(more),
            (_, value) => drop(all.insert(key, value)),
        }
    }
}

fn without_nulls(value: Json) -> Json {
    match value {
        Json::Object(members) => {
            members.into_iter().filter(|(_, of)| !of.is_null()).map(|(key, of)| (key, without_nulls(of))).collect()
        }
        other => other,
    }
}
