//! Checks the description of a site without a node, as a site without other entries would.

use millpond_api::configuration::{Change, Changes, SECRET};
use millpond_core::{level::Level, plant::Plant, time::Timestamp};
use millpond_query::ApiError;
use serde_json::Value;

use super::{
    change::{self, Present, Site},
    merged::Merged,
};
use crate::config::{Config, entries::Entry};

/// # Errors
/// All problems of the entries. What only a node knows is not checked: its secrets and its files.
pub fn check_description(entries: Vec<Entry>) -> Result<(), ApiError> {
    let mut file = Config::default();
    file.node.shared_files = vec!["/".into()];
    let site = Site::new();
    let applied = Merged::for_node(&file, &site, None);
    let plant = Plant::default();
    let present =
        Present { file: &file, applied: &applied, site: &site, plant: &plant, level: Level::TOP, now: Timestamp(0) };
    let change = |(number, Entry { kind, name, mut value })| {
        let scheme = scheme_of(value["kind"].as_str().unwrap_or_default());
        fill_secrets(&mut value, scheme, number);
        Change::new(kind, name, Some(value))
    };
    let changes = entries.into_iter().enumerate().map(change).collect();
    change::checked(&present, Changes { changes, ..Changes::default() }).map(drop)
}

/// That of an address which a source or a sink of this kind takes.
fn scheme_of(kind: &str) -> &'static str {
    match kind {
        "mqtt" | "sparkplug" => "mqtt",
        "opcua" => "opc.tcp",
        "nats" => "nats",
        "postgres" => "postgres",
        _ => "https",
    }
}

/// Puts a valid value into the place of each secret that the site has. The `number` of the entry keeps tokens apart.
fn fill_secrets(value: &mut Value, scheme: &str, number: usize) {
    let Some(fields) = value.as_object_mut() else { return };
    if fields.get("password_hash").is_some_and(|hash| hash == SECRET) {
        fields.remove("password_hash");
        fields.insert("token_hash".to_owned(), SECRET.into());
    }
    for (key, field) in fields {
        match key.as_str() {
            _ if *field != SECRET => fill_secrets(field, scheme, number),
            "url" | "target" => *field = format!("{scheme}://secret.invalid:443/secret").into(),
            "body" => *field = "{}".into(),
            _ => *field = format!("{number:064x}").into(),
        }
    }
}
