//! Applies the entries of a cloud's order that are no definitions, such as users, sources and sinks.
//!
//! The site notes in an entry of its own which ones the cloud has given, and what they have replaced. So any node can
//! remove them, and a rollback brings the site's own ones back.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::{
    Services,
    audit::Author,
    configuration::{Change, Changes, Purpose},
};
use millpond_core::{
    definitions::{self, DefinitionKind},
    description::placeholders,
    ids::device_hash,
    schema::Pattern,
};
use millpond_mesh::{
    definitions::order::{ENTRY_KINDS, Order, Text, head_of},
    shared::{Entries, QUARANTINE, TRUST, USERS, withdrawn},
    sharing::policy::{ALL_DEVICES, SharingPolicy},
};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{identity::Trusted, sites::Inner};

/// The kind of the entry, whose name is that of the cloud.
const GIVEN: &str = "given";

#[derive(Default, Serialize, Deserialize)]
struct Given {
    /// Kind and name, with the site's own text from before.
    entries: Vec<((String, String), Option<String>)>,
    /// The hashes of the order's entries, and of the texts that they became. `None` while they are written.
    written: Option<(String, u64)>,
    /// By name, the users of a node's file that the cloud covers, with the withdrawals that this has caused.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    users_of_files: BTreeMap<String, Vec<(String, String)>>,
}

impl Given {
    fn read(site: &Entries, cloud: &str) -> Given {
        let text = site.get(&(GIVEN.to_owned(), cloud.to_owned())).and_then(Option::as_ref);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    fn hashes(&self, site: &Entries, order: &Order) -> Option<(String, u64)> {
        let texts: String = self.entries.iter().filter_map(|(key, _)| site.get(key)?.as_deref()).collect();
        Some((head_of(&Vec::from_iter(order.entries().cloned())), device_hash(&texts)))
    }

    /// A user of a node's file loses its login when an entry covers it. Returns the withdrawals that end because a change
    /// of the site's entries has uncovered such a user.
    fn follow_users_of_files(&mut self, before: &Entries, after: &Entries) -> Entries {
        let has = |entries: &Entries, key: &(String, String)| entries.get(key).is_some_and(Option::is_some);
        let mut ended = Entries::new();
        for (key @ (_, name), _) in self.entries.iter().filter(|((kind, _), own)| kind == USERS && own.is_none()) {
            if !has(after, key) {
                let Some(withdrawals) = self.users_of_files.remove(name) else { continue };
                ended.extend(withdrawals.into_iter().chain([withdrawn::removal_of(name)]).map(|key| (key, None)));
            } else if !has(before, key) && !withdrawn::is_removed(before, name) {
                let caused = Vec::from_iter(withdrawn::of_user(after, name).filter(|key| !has(before, key)).cloned());
                if !caused.is_empty() {
                    self.users_of_files.insert(name.clone(), caused);
                }
            }
        }
        ended
    }

    async fn save(&self, sites: &Inner, cloud: &str, mut entries: Entries) -> Result<(), ApiError> {
        entries.insert((GIVEN.to_owned(), cloud.to_owned()), serde_json::to_string(self).ok());
        let saved = sites.ask_mesh(|mesh, reply| mesh.share(entries, Default::default(), reply)).await;
        saved.unwrap_or(Err(ApiError::Unavailable))
    }
}

pub(crate) fn are_in_place(site: &Entries, cloud: &str, order: &Order) -> bool {
    let given = Given::read(site, cloud);
    given.entries.is_empty() && order.entries().next().is_none() || given.written == given.hashes(site, order)
}

/// Kind and name of the site's own entries that this cloud may cover. A name can be that of a device, so the sharing policy
/// applies to it.
pub(super) fn own(site: &Entries, cloud: &Trusted) -> Vec<(String, String)> {
    let permits = BTreeSet::from_iter(ENTRY_KINDS.iter().copied().filter(|kind| cloud.may(kind)));
    if permits.is_empty() || cloud.terms.masks.masks.iter().any(|mask| mask.device) {
        return Vec::new();
    }
    let given = BTreeMap::from_iter(Given::read(site, &cloud.site).entries);
    let mut own = Vec::new();
    for (key @ (kind, name), text) in site {
        if permits.contains(kind.as_str()) && given.get(key).unwrap_or(text).is_some() && cloud.terms.has_device(name) {
            own.push(key.clone());
        }
    }
    own
}

/// Writes the entries, and `define`s in between, once they are known to be valid. Returns what both have replaced.
pub(super) async fn apply(
    sites: &Inner,
    node: &Services,
    cloud: &Trusted,
    order: &Order,
    define: impl Future<Output = Result<Vec<String>, ApiError>>,
) -> Result<Vec<String>, ApiError> {
    let site = entries(sites).await?;
    check_commands(cloud, order)?;
    let has_descriptions = has_descriptions(cloud, order)?;
    if are_in_place(&site, &cloud.site, order) && !has_descriptions {
        return define.await;
    }
    let wanted: Vec<Change> = order.entries().map(change_of).collect::<Result<_, _>>()?;
    let Given { entries: before, users_of_files, .. } = Given::read(&site, &cloud.site);
    let mut before = BTreeMap::from_iter(before);
    for key in wanted.iter().map(|change| (change.kind.clone(), change.name.clone())) {
        before.entry(key).or_insert_with_key(|key| site.get(key).cloned().flatten());
    }
    if let Some((kind, _)) =
        before.keys().find(|(kind, _)| !cloud.may(kind) && wanted.iter().any(|of| of.kind == *kind))
    {
        return Err(ApiError::Invalid(format!("it, because it does not permit `{kind}`")));
    } else if before.contains_key(&(TRUST.to_owned(), cloud.site.clone())) {
        return Err(ApiError::Invalid("it, because a cloud cannot change the trust in itself".into()));
    }
    for Change { kind, name, value, .. } in &wanted {
        // The site's own entry ends when the cloud replaces it.
        let own = before[&(kind.clone(), name.clone())].as_ref().and_then(|text| definitions::parse(text).ok());
        if !value.iter().chain(&own).all(|value| keeps_to(&cloud.terms, kind, name, value)) {
            return Err(ApiError::Invalid(format!(
                "it, because {kind} {name} can affect devices that it does not share (`millpond site trust --devices`)"
            )));
        }
    }
    let is_wanted = |(kind, name): &(String, String)| wanted.iter().any(|of| (&of.kind, &of.name) == (kind, name));
    let mut changes = wanted.clone();
    // When a permit is withdrawn, its entries stay, and are the site's own.
    for (key, own) in before.iter().filter(|(key, _)| !is_wanted(key) && cloud.may(&key.0)) {
        let ((kind, name), value) = (key.clone(), own.as_ref().and_then(|text| definitions::parse(text).ok()));
        changes.extend((site.get(key).unwrap_or(&None) != own).then(|| Change::new(kind, name, value)));
    }
    // Entries can name the order's device types, which can name its schemas.
    let is_new = async |text: &Text| node.definitions.definition(&text.kind, &text.name).await.is_err();
    let of_rollout = Changes { purpose: Purpose::Rollout, ..Changes::default() };
    let mut trial = Changes { changes: changes.clone(), dry_run: true, ..of_rollout.clone() };
    for text in order.texts.iter().filter(|text| DefinitionKind::named(&text.kind).is_some()) {
        let may_be_named = ["schemas", "device_types"].contains(&&*text.kind);
        if has_descriptions || may_be_named && is_new(text).await {
            trial.changes.push(change_of(text)?);
        }
    }
    node.configuration.change(trial, None).await?;

    let mut replaced = define.await?;
    let mut given = Given { entries: before.into_iter().collect(), written: None, users_of_files };
    given.save(sites, &cloud.site, Entries::new()).await?;
    let author = Author { login: cloud.site.clone(), via: "cloud".into(), ..Author::default() };
    node.configuration.change(Changes { changes, ..of_rollout }, Some(author)).await?;
    let after = entries(sites).await?;
    let ended_withdrawals = given.follow_users_of_files(&site, &after);
    given.entries.retain(|(key, _)| is_wanted(key));
    given.written = given.hashes(&after, order);
    given.save(sites, &cloud.site, ended_withdrawals).await?;
    replaced.extend(
        given.entries.iter().filter(|(_, own)| own.is_some()).map(|((kind, name), _)| format!("{kind} {name}")),
    );
    Ok(replaced)
}

/// A cloud may roll out a rule with a command only if it may send that command itself.
fn check_commands(cloud: &Trusted, order: &Order) -> Result<(), ApiError> {
    for text in &order.texts {
        let Ok(value) = definitions::parse(&text.text) else { continue };
        let name = &text.name;
        for pattern in commanded_devices(&text.kind, &value) {
            if !cloud.may("commands") {
                return Err(ApiError::Invalid(format!("it, because it does not permit `commands` for {name}")));
            }
            if !cloud.terms.has_device(&pattern) {
                return Err(ApiError::Invalid(format!(
                    "it, because {name} can command devices that it does not share (`millpond site trust --devices`)"
                )));
            }
        }
    }
    Ok(())
}

/// Patterns of the devices to which the rules of a definition can send commands.
fn commanded_devices(kind: &str, value: &Value) -> Vec<String> {
    let rules = match kind {
        "rules" => std::slice::from_ref(value),
        "device_types" => value["rules"].as_array().map_or(&[][..], Vec::as_slice),
        _ => &[],
    };
    let commands = rules.iter().filter_map(|rule| rule.get("command"));
    commands
        .map(|command| command["device"].as_str().map_or(ALL_DEVICES.to_owned(), placeholders::pattern_of))
        .collect()
}

/// Whether the order's definitions have keys of descriptions. Then they must fit the site's machines.
///
/// # Errors
/// When a device type makes entries that the cloud may not write itself.
fn has_descriptions(cloud: &Trusted, order: &Order) -> Result<bool, ApiError> {
    const MADE: [(&str, &str); 6] = [
        ("source", "sources"),
        ("topic", "topics"),
        ("machine", "machines"),
        ("computed", "computed"),
        ("streams", "streams"),
        ("dashboard", "dashboards"),
    ];
    let mut has_any = false;
    for text in order.texts.iter().filter(|text| DefinitionKind::named(&text.kind).is_some()) {
        let Ok(value) = definitions::parse(&text.text) else { continue };
        if !definitions::concerns_machines(&text.kind, &value) {
            continue;
        }
        for (key, kind) in MADE.iter().filter(|(key, _)| text.kind == "device_types" && value.get(key).is_some()) {
            let name = &text.name;
            if !cloud.may(kind) {
                return Err(ApiError::Invalid(format!(
                    "it, because it does not permit `{kind}` for `{key}` of the type {name}"
                )));
            }
            // Any machine can name the type.
            if !cloud.terms.has_all_devices() {
                return Err(ApiError::Invalid(format!(
                    "it, because the type {name} can affect devices that it does not share (`millpond site trust --devices`)"
                )));
            }
        }
        has_any = true;
    }
    Ok(has_any)
}

/// Whether an entry reads and changes only devices that the site shares. Entries that concern no device do, and so do
/// users, roles and trust, whose permits are full access.
fn keeps_to(policy: &SharingPolicy, kind: &str, name: &str, value: &Value) -> bool {
    // Only a star matches a star, so a pattern that matches another one also matches all of its devices.
    let is_shared = |device: &str| policy.devices.iter().any(|of| Pattern::new(of).matches(device));
    let names_one_device = || {
        ["modbus", "opcua", "s7", "ethernet_ip", "http", "prometheus"].iter().any(|of| value["kind"] == *of)
            && value["many_devices"] != true
    };
    match kind {
        QUARANTINE | "machines" => is_shared(name),
        "sources" if names_one_device() => is_shared(name),
        "sinks" | "receivers" | "models" | "computed" => match value["devices"].as_array() {
            Some(devices) if !devices.is_empty() => devices.iter().all(|device| device.as_str().is_some_and(is_shared)),
            _ => is_shared(ALL_DEVICES),
        },
        "sources" | "formats" | "topics" | "reports" | "streams" => is_shared(ALL_DEVICES),
        _ => true,
    }
}

async fn entries(sites: &Inner) -> Result<std::sync::Arc<Entries>, ApiError> {
    sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.entries()))).await.ok_or(ApiError::Unavailable)
}

fn change_of(Text { kind, name, text }: &Text) -> Result<Change, ApiError> {
    let value = definitions::parse(text).map_err(|_| ApiError::Invalid(format!("{kind} {name}: it is not TOML")))?;
    Ok(Change::new(kind, name, Some(value)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_commands_of_rules_are_found_also_in_types() {
        let rule = json!({ "command": { "name": "stop", "device": "robot-{line}" } });
        assert_eq!(commanded_devices("rules", &rule), ["robot-*"]);
        let of_type = json!({ "rules": [{}, { "command": { "name": "stop" } }] });
        assert_eq!(commanded_devices("device_types", &of_type), ["*"]);
    }

    #[test]
    fn the_user_of_a_file_has_its_login_again_when_the_cloud_removes_its_own() {
        let key = (USERS.to_owned(), "anna".to_owned());
        let of_file = json!({ "token_hash": "aa" });
        let of_cloud = json!({ "token_hash": "bb" });
        let mut given = Given { entries: vec![(key.clone(), None)], ..Given::default() };
        let mut site = Entries::new();
        for (old, new) in [(None, Some(&of_cloud)), (Some(&of_cloud), None)] {
            let before = site.clone();
            let replaced = old.into_iter().chain([&of_file]).collect();
            let edit = withdrawn::Edit { name: "anna", before: replaced, after: new, names_secret: true };
            site.extend(withdrawn::of_edit(&before, &edit).unwrap());
            site.insert(key.clone(), new.map(Value::to_string));
            let ended = given.follow_users_of_files(&before, &site);
            site.extend(ended);
        }
        assert!(!withdrawn::is_withdrawn(&site, "anna", &of_file) && !withdrawn::is_removed(&site, "anna"));
        assert!(withdrawn::is_withdrawn(&site, "anna", &of_cloud));
    }

    #[test]
    fn entries_of_a_cloud_keep_to_the_devices_that_the_site_shares() {
        let presses = SharingPolicy { devices: vec!["press-*".into()], ..SharingPolicy::default() };
        for (kind, name, value, is_permitted) in [
            (QUARANTINE, "press-1", json!({}), true),
            (QUARANTINE, "oven-1", json!({}), false),
            ("sources", "press-1", json!({"kind": "modbus"}), true),
            ("sources", "oven-1", json!({"kind": "modbus"}), false),
            ("sources", "press-1", json!({"kind": "http", "many_devices": true}), false),
            ("sources", "press-1", json!({"kind": "mqtt"}), false),
            ("sinks", "out", json!({"devices": ["press-1*"]}), true),
            ("sinks", "out", json!({"devices": ["press-1", "press*"]}), false),
            ("receivers", "chat", json!({"devices": []}), false),
            ("topics", "press-1", json!({}), false),
            ("shifts", "early", json!({}), true),
        ] {
            assert_eq!(keeps_to(&presses, kind, name, &value), is_permitted, "{kind} {name} {value}");
            assert!(keeps_to(&SharingPolicy::default(), kind, name, &value));
        }
    }
}
