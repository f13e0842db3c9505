//! A configuration as entries, each with a kind and a name, which is how a site shares it.

use millpond_api::configuration::SECRET;
use millpond_core::{
    definitions::{self, DefinitionKind},
    erased::Erased,
};
use millpond_env::SharedFiles;
use millpond_gateway::mqtt::TopicSettings;
use millpond_mesh::shared::{BLOCKED, QUARANTINE, ROLES, TRUST, TRUSTED_SERVERS, USERS};
use serde_json::{Value, json};

pub const FORMATS: &str = "formats";
pub const TOPICS: &str = "topics";
pub const SOURCES: &str = "sources";
pub const SINKS: &str = "sinks";
pub const RECEIVERS: &str = "receivers";
pub const MODELS: &str = "models";
pub const SETTINGS: &str = "settings";

/// The lists of a configuration: the kind of their entries, the key `kind` that those have, and the place in a file.
pub(crate) const LISTS: [(&str, &str, &str); 35] = [
    (ROLES, "", "auth.roles"),
    (USERS, "", "auth.users"),
    (BLOCKED, "", "auth.blocked"),
    (FORMATS, "", "formats"),
    (TOPICS, "", "mqtt.topics"),
    ("schemas", "", "schemas"),
    ("device_types", "", "device_types"),
    ("streams", "", "streams"),
    ("windows", "", "windows"),
    ("rules", "", "rules"),
    (SOURCES, "modbus", "sources.modbus"),
    (SOURCES, "opcua", "sources.opcua"),
    (SOURCES, "s7", "sources.s7"),
    (SOURCES, "ethernet_ip", "sources.ethernet_ip"),
    (SOURCES, "sparkplug", "sources.sparkplug"),
    (SOURCES, "mqtt", "sources.mqtt"),
    (SOURCES, "kafka", "sources.kafka"),
    (SOURCES, "prometheus", "sources.prometheus"),
    (SOURCES, "http", "sources.http"),
    (SOURCES, "coap", "sources.coap"),
    (TRUSTED_SERVERS, "", "trusted_servers"),
    (SINKS, "", "sinks"),
    (MODELS, "", "models"),
    (RECEIVERS, "webhook", "webhooks"),
    (RECEIVERS, "mail", "mails"),
    ("places", "", "plant.places"),
    ("machines", "", "plant.machines"),
    ("computed", "", "plant.computed"),
    ("shifts", "", "plant.shifts"),
    ("holidays", "", "plant.holidays"),
    ("reasons", "", "plant.reasons"),
    ("dashboards", "", "plant.dashboards"),
    ("reports", "", "plant.reports"),
    (TRUST, "", "trust"),
    (QUARANTINE, "", "quarantine"),
];
/// The single values that a site shares.
const VALUES: [&str; 3] = ["ingest.time_zone", "site.address", "site.authorities"];
/// The keys of sources, sinks, receivers, models and formats that name a file for the node to read.
const FILES: [&str; 13] = [
    "ca",
    "dtls_keys",
    "file",
    "password_file",
    "token_file",
    "login.ca",
    "login.certificate",
    "login.key",
    "login.password_file",
    "schema_registry.login.ca",
    "schema_registry.login.certificate",
    "schema_registry.login.key",
    "schema_registry.login.password_file",
];
/// The keys that decide which server gets the secrets of an entry, and who can read them on the way.
const DESTINATION: [&str; 6] = ["url", "target", "server", "port", "tls", "security"];
/// Tables within an entry whose secrets go to a server of their own.
const OTHER_SERVERS: [&str; 1] = ["schema_registry"];
/// Secrets that the node sends to no server.
const NEVER_SENT: [&str; 1] = ["mask_key"];

#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    pub kind: String,
    pub name: String,
    pub value: Value,
}

/// The places of entries in a file.
pub fn lists() -> impl Iterator<Item = &'static str> {
    LISTS.iter().map(|(.., place)| *place)
}

pub fn kinds() -> Vec<&'static str> {
    let mut kinds: Vec<&str> = LISTS.iter().map(|(kind, ..)| *kind).chain([SETTINGS]).collect();
    kinds.dedup();
    kinds
}

/// The entries of a tree in the layout of a configuration file.
pub fn of_tree(tree: &Value) -> Vec<Entry> {
    let at = |place: &str| place.split('.').fold(tree, |tree, key| &tree[key]);
    let mut entries = Vec::new();
    for (kind, variant, place) in LISTS {
        for mut value in at(place).as_array().into_iter().flatten().cloned() {
            let name = name_keys(kind).iter().find_map(|key| value[key].as_str()).unwrap_or_default().to_owned();
            if let Some(fields) = value.as_object_mut().filter(|_| !variant.is_empty()) {
                fields.insert("kind".into(), variant.into());
            }
            entries.push(Entry { kind: kind.to_owned(), name, value });
        }
    }
    let values = VALUES.into_iter().filter(|name| !at(name).is_null());
    entries.extend(values.map(|name| Entry {
        kind: SETTINGS.into(),
        name: name.into(),
        value: json!({ "value": at(name) }),
    }));
    entries
}

/// The reverse. Entries without a [place](Entry::place) are omitted.
pub fn tree_of<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Value {
    let mut tree = json!({});
    for (entry, place) in entries.into_iter().filter_map(|entry| Some((entry, entry.place().ok()?))) {
        let at = place.split('.').fold(&mut tree, |tree, key| &mut tree[key]);
        let mut value = entry.named_value();
        if let Some(fields) = value.as_object_mut().filter(|_| [SOURCES, RECEIVERS].contains(&entry.kind.as_str())) {
            fields.remove("kind");
        }
        match at {
            _ if entry.kind == SETTINGS => *at = value["value"].clone(),
            Value::Array(list) => list.push(value),
            _ => *at = json!([value]),
        }
    }
    tree
}

/// The keys of a tree that are no entries.
pub fn rest_of(tree: &Value) -> Vec<String> {
    let places = || lists().chain(VALUES);
    let mut rest = Vec::new();
    for (section, value) in tree.as_object().into_iter().flatten() {
        match value.as_object().filter(|_| places().any(|place| place.starts_with(&format!("{section}.")))) {
            Some(keys) => rest.extend(keys.keys().map(|key| format!("{section}.{key}"))),
            None => rest.push(section.clone()),
        }
    }
    // A table in the place of a list would be ignored.
    let is_list = |key: &str| key.split('.').fold(tree, |tree, key| &tree[key]).is_array();
    rest.retain(|key| !(VALUES.contains(&&**key) || places().any(|place| place == key) && is_list(key)));
    rest
}

/// The keys of which the first one that an entry has is its name.
fn name_keys(kind: &str) -> &'static [&'static str] {
    match kind {
        TOPICS => &["pattern", "preset"],
        TRUST => &["site"],
        TRUSTED_SERVERS => &["fingerprint"],
        SETTINGS => &[],
        _ => &["name"],
    }
}

impl Entry {
    pub fn key(&self) -> (String, String) {
        (self.kind.clone(), self.name.clone())
    }

    /// Its list in a file, or its key.
    ///
    /// # Errors
    /// What is missing to tell.
    pub fn place(&self) -> Result<&'static str, String> {
        if self.kind == SETTINGS {
            return VALUES
                .into_iter()
                .find(|name| *name == self.name)
                .ok_or_else(|| format!("a site shares only {}", VALUES.join(", ")));
        }
        let lists = LISTS.iter().filter(|(kind, ..)| *kind == self.kind);
        let found = lists.clone().find(|(_, variant, _)| variant.is_empty() || self.value["kind"] == *variant);
        let variants = || lists.map(|(_, variant, _)| *variant).collect::<Vec<_>>().join(", ");
        found.map(|(.., place)| *place).ok_or_else(|| format!("`kind` must be one of {}", variants()))
    }

    /// The value, which may omit the name, with it.
    pub fn named_value(&self) -> Value {
        let (mut value, keys) = (self.value.clone(), name_keys(&self.kind));
        if let Some(fields) = value.as_object_mut().filter(|fields| keys.iter().all(|key| !fields.contains_key(*key))) {
            let is_preset = self.kind == TOPICS
                && serde_json::from_value::<Erased<TopicSettings>>(json!({ "preset": self.name })).is_ok();
            fields.extend(keys.get(usize::from(is_preset)).map(|key| ((*key).to_owned(), self.name.clone().into())));
        }
        value
    }

    /// As the site stores it: a definition in TOML, everything else in JSON.
    pub fn text(&self) -> String {
        let as_toml = DefinitionKind::named(&self.kind).and_then(|_| toml::to_string(&self.value).ok());
        as_toml.unwrap_or_else(|| self.named_value().to_string())
    }

    /// `None` for what is no entry of a configuration, such as the notes of nodes.
    pub(crate) fn of_text((kind, name): (String, String), text: &str) -> Option<Entry> {
        let value = definitions::parse(text).ok().filter(|_| kinds().contains(&kind.as_str()))?;
        Some(Entry { kind, name, value })
    }

    /// The name in the value, if it is another one.
    pub fn other_name(&self) -> Option<&Value> {
        name_keys(&self.kind).iter().find_map(|key| self.value.get(key)).filter(|name| **name != self.name)
    }

    /// The files that it names, and that an entry of the site may not name at this node.
    pub fn problems_of_files(&self, shared: &SharedFiles) -> Vec<String> {
        if ![SOURCES, SINKS, RECEIVERS, MODELS, FORMATS].contains(&self.kind.as_str()) {
            return Vec::new();
        }
        let mut problems = Vec::new();
        for key in FILES {
            let Some(path) = key.split('.').fold(&self.value, |value, key| &value[key]).as_str() else { continue };
            // The node sends a model nowhere, and no secret has such a name.
            let is_model = self.kind == MODELS && path.ends_with(".onnx");
            if !is_model && !shared.allows(path) {
                problems.push(format!(
                    "{} {}, {key}: this node does not let entries of the site read {path} (hint: the file must be \
                    outside of the data directory, in a folder that `node.shared_files` lists in the node's own file)",
                    self.kind, self.name
                ));
            }
        }
        problems
    }

    /// The value with [`SECRET`] in place of its secrets.
    pub fn shown(&self) -> Value {
        let mut value = self.named_value();
        if DefinitionKind::named(&self.kind).is_none() && self.kind != "machines" {
            millpond_api::configuration::hide_secrets(&mut value, &self.kind);
        }
        value
    }
}

/// Replaces each [`SECRET`] by what `stored` has in its place. Returns the key of one that it does not have, or has only
/// for another destination.
pub(crate) fn restore_secrets(value: &mut Value, stored: &Value) -> Option<String> {
    let is_moved = has_other_destination(value, stored);
    restore_within(value, stored, is_moved)
}

fn restore_within(value: &mut Value, stored: &Value, is_moved: bool) -> Option<String> {
    for (key, field) in value.as_object_mut().into_iter().flatten() {
        if *field == SECRET {
            let may_stay = !is_moved || NEVER_SENT.contains(&key.as_str());
            let Some(secret) = stored.get(key).filter(|_| may_stay) else { return Some(key.clone()) };
            field.clone_from(secret);
            continue;
        }
        let missing = if OTHER_SERVERS.contains(&key.as_str()) {
            restore_secrets(field, &stored[key])
        } else {
            restore_within(field, &stored[key], is_moved)
        };
        if let Some(within) = missing {
            return Some(format!("{key}.{within}"));
        }
    }
    None
}

fn has_other_destination(value: &Value, stored: &Value) -> bool {
    let is_unset = |field: &Value| field.is_null() || *field == "";
    let differs = |key: &str| {
        let is_same = value[key] == stored[key] || is_unset(&value[key]) && is_unset(&stored[key]);
        !is_same && value[key] != SECRET
    };
    // A webhook without an address goes to the service of its format.
    let has_address = DESTINATION.iter().any(|key| !is_unset(&stored[*key]));
    DESTINATION.into_iter().any(differs) || !has_address && differs("format")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_entries_and_the_keys_of_its_box() {
        let shared = json!({"mqtt": {"topics": [{"preset": "tasmota"}]}, "ingest": {"time_zone": "UTC"}, "mails": [{"name": "lead"}]});
        let mut file = shared.clone();
        (file["mqtt"]["listen"], file["node"]) = ("0.0.0.0:1883".into(), json!({}));
        let entries = of_tree(&file);
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| &entry.name)), ["tasmota", "lead", "ingest.time_zone"]);
        assert_eq!((tree_of(&entries), rest_of(&file)), (shared, vec!["mqtt.listen".to_owned(), "node".to_owned()]));
    }

    #[test]
    fn what_is_shown_has_no_secret_and_can_be_written_back() {
        let value = json!({"name": "db", "target": "postgres://me:hunter2@db/plant", "login": {"password": "hunter2"}, "headers": {"Key": "hunter2"}});
        let mut shown = Entry { kind: SINKS.into(), name: "db".into(), value: value.clone() }.shown();
        assert!(!shown.to_string().contains("hunter2"));
        assert_eq!(restore_secrets(&mut shown.clone(), &json!({})).as_deref(), Some("headers.Key"));
        assert_eq!((restore_secrets(&mut shown, &value), shown), (None, value));
    }

    /// The secret that is needed again after an edit of what the site shows.
    fn needed_after(kind: &str, stored: Value, key: &str, edited: Value) -> Option<String> {
        let mut shown = Entry { kind: kind.into(), name: "one".into(), value: stored.clone() }.shown();
        *key.split('.').fold(&mut shown, |value, key| &mut value[key]) = edited;
        restore_secrets(&mut shown, &stored)
    }

    #[test]
    fn a_changed_destination_needs_the_secret_again() {
        let source = json!({"url": "opc.tcp://press", "login": {"password": "hunter2"}});
        let mail = json!({"server": "mail", "password": "hunter2"});
        let pager = json!({"format": "pagerduty", "token": "hunter2"});
        let hook = json!({"url": "http://chat/hunter2", "headers": {"Key": "hunter2"}});
        for (kind, stored, key, edited, needed) in [
            (SOURCES, &source, "url", json!("opc.tcp://other"), "login.password"),
            (SOURCES, &source, "security", json!("none"), "login.password"),
            (RECEIVERS, &mail, "server", json!("other"), "password"),
            (RECEIVERS, &mail, "port", json!(25), "password"),
            (RECEIVERS, &pager, "url", json!("http://other"), "token"),
            (RECEIVERS, &pager, "format", json!("telegram"), "token"),
            (RECEIVERS, &hook, "url", json!("http://other"), "headers.Key"),
        ] {
            assert_eq!(needed_after(kind, stored.clone(), key, edited).as_deref(), Some(needed), "{key}");
            assert_eq!(needed_after(kind, stored.clone(), "timeout", json!("5s")), None);
        }
    }

    #[test]
    fn each_server_of_a_sink_has_its_own_secrets() {
        let registry = json!({"url": "http://registry", "login": {"password": "hunter2"}});
        let sink = json!({"target": "kafka://one", "mask_key": "hunter2", "schema_registry": registry});
        assert_eq!(needed_after(SINKS, sink.clone(), "target", json!("kafka://two")), None);
        let needed = needed_after(SINKS, sink, "schema_registry.url", json!("http://other"));
        assert_eq!(needed.as_deref(), Some("schema_registry.login.password"));
    }

    #[test]
    fn an_entry_names_only_files_that_the_node_shares() {
        let shared = SharedFiles { folders: vec!["/shared".into()], data: "/data".into() };
        let problems =
            |kind: &str, value| Entry { kind: kind.into(), name: "one".into(), value }.problems_of_files(&shared).len();
        assert_eq!(problems(SOURCES, json!({"login": {"password_file": "/data/admin.token", "ca": "/shared/ca"}})), 1);
        assert_eq!(problems(RECEIVERS, json!({"token_file": "/home/a.onnx", "headers": {"ca": "/x"}})), 1);
        assert_eq!(problems(MODELS, json!({"file": "/data/admin.token"})), 1);
        assert_eq!(problems(MODELS, json!({"file": "/home/faults.onnx"})), 0);
    }
}
