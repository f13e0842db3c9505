//! Says in the plant's words what a change set does, by comparing what holds before and after it.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::configuration::{Affected, Consequence, Renaming, Subject};
use millpond_core::{
    plant::{MachineSpec, Plant},
    schema::Pattern,
};
use millpond_gateway::auth::{AuthSettings, Role, UserSettings};
use millpond_mesh::shared::{ROLES, USERS};
use millpond_plant::history::essence_of;
use serde_json::Value;

use super::{
    affected::Side,
    belonging::RenamedMetric,
    change::Site,
    merged::Merged,
    read::{Key, MACHINES, Read},
    references::{self, LISTS_OF_SOURCE},
};
use crate::config::entries::{RECEIVERS, SOURCES};

/// A message names so many machines, and counts the others.
const NAMED_MAX: usize = 8;

/// Each pair is that before the change set, and that after it.
pub struct Comparison<'a> {
    pub sides: &'a [Side<'a>; 2],
    pub sites: [&'a Site; 2],
    pub edited: &'a BTreeSet<&'a Key>,
    pub affected: &'a [Affected],
    pub renamed_metrics: &'a [RenamedMetric],
    pub renaming: Option<&'a Renaming>,
    pub login: Option<&'a str>,
}

/// The names that each message is about. `{}` stands for them.
#[derive(Default)]
struct Found(Vec<(Consequence, Vec<String>)>);

impl Found {
    fn add(&mut self, about: Subject, is_question: bool, message: String, name: &str) {
        let at = self.0.iter().position(|(known, _)| known.message == message).unwrap_or_else(|| {
            self.0.push((Consequence { about, message, is_question }, Vec::new()));
            self.0.len() - 1
        });
        self.0[at].0.is_question |= is_question;
        self.0[at].1.push(name.to_owned());
    }

    fn finish(self) -> Vec<Consequence> {
        let filled = |(of, names): (Consequence, Vec<String>)| Consequence {
            message: of.message.replacen("{}", &listed(&names), 1),
            ..of
        };
        self.0.into_iter().map(filled).collect()
    }
}

pub fn listed(names: &[String]) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((named, others @ [_, ..])) => format!("{} and {} more", named.join(", "), others.len()),
        _ => names.join(", "),
    }
}

impl Comparison<'_> {
    pub fn consequences(&self) -> Vec<Consequence> {
        let mut found = Found::default();
        let reaches_all = self.edited.iter().any(|(kind, _)| [RECEIVERS, USERS, ROLES].contains(&kind.as_str()));
        let mut names = BTreeSet::from_iter(self.affected.iter().map(|one| one.machine.as_str()));
        names.extend(self.edited.iter().filter(|(kind, _)| kind == SOURCES).map(|(_, name)| name.as_str()));
        let changed = names.clone();
        if reaches_all {
            names.extend(self.sides[1].machines.keys());
        }
        let plants = self.sides.each_ref().map(|side| side.plant_of(&names));
        let machines = Vec::from_iter(names.iter().copied().filter(|name| plants[1].machine(name).is_some()));
        self.of_alarms(&plants, &machines, &mut found);
        self.of_logins(&plants, &machines, &mut found);
        self.of_own_login(&mut found);
        for name in &changed {
            self.of_metrics(&plants, name, &mut found);
            self.of_figures(&plants, name, &mut found);
        }
        self.of_addresses(&changed, &mut found);
        self.of_renames(&mut found);
        found.finish()
    }

    fn is_edited(&self, kind: &str, name: &str) -> bool {
        self.edited.iter().any(|key| key.0 == kind && key.1 == name)
    }

    /// The name that a machine has had before.
    fn earlier<'n>(&'n self, name: &'n str) -> &'n str {
        self.renaming.filter(|of| of.kind == MACHINES && of.to == name).map_or(name, |of| &of.from)
    }

    fn of_alarms(&self, plants: &[Plant; 2], machines: &[&str], found: &mut Found) {
        let receivers = self.sides.each_ref().map(|side| side.merged.config.receivers());
        let of = |side: usize, name: &str| {
            let own = receivers[side].iter().filter(|one| one.is_for(name, &plants[side], &receivers[side]));
            BTreeSet::from_iter(own.map(|receiver| receiver.name.as_str()))
        };
        for name in machines {
            let is_new = plants[0].machine(self.earlier(name)).is_none();
            let before = if is_new { BTreeSet::new() } else { of(0, self.earlier(name)) };
            let after = of(1, name);
            let is_question = |receiver: &str| !is_new && !self.is_edited(RECEIVERS, receiver);
            for receiver in after.difference(&before) {
                found.add(Subject::Alarms, is_question(receiver), format!("{receiver} gets the alarms of {{}}"), name);
            }
            for receiver in before.difference(&after) {
                let message = format!("{receiver} no longer gets the alarms of {{}}");
                found.add(Subject::Alarms, is_question(receiver), message, name);
            }
            if after.is_empty() && (!before.is_empty() || is_new && !receivers[1].is_empty()) {
                found.add(Subject::Alarms, !is_new, "nobody gets the alarms of {}".to_owned(), name);
            }
        }
    }

    fn of_logins(&self, plants: &[Plant; 2], machines: &[&str], found: &mut Found) {
        let [before, after] = self.sides.each_ref().map(|side| &side.merged.config.auth);
        let earlier = BTreeMap::from_iter(before.users.iter().map(|user| (&user.name, places_of(user, before))));
        for user in &after.users {
            let was = earlier.get(&user.name);
            let is = places_of(user, after);
            if is.is_none() && was.is_none_or(Option::is_none) {
                continue;
            }
            let sees = |places: Option<&[String]>, plant: &Plant, name: &str| {
                plant.machine(name).is_some() && places.is_none_or(|places| plant.is_in(name, places))
            };
            for name in machines {
                let saw = was.is_some_and(|places| sees(*places, &plants[0], self.earlier(name)));
                if saw != sees(is, &plants[1], name) {
                    let verb = if saw { "no longer sees" } else { "sees" };
                    let is_question = plants[0].machine(name).is_some() && !self.is_edited(USERS, &user.name);
                    found.add(Subject::Logins, is_question, format!("the login {} {verb} {{}}", user.name), name);
                }
            }
        }
    }

    fn of_own_login(&self, found: &mut Found) {
        let Some(login) = self.login else { return };
        let is_admin = |side: &Side<'_>| {
            let auth = &side.merged.config.auth;
            let role = auth.users.iter().find(|user| user.name == login).and_then(|user| auth.role(&user.role));
            role.is_some_and(|(role, _)| role == Role::Admin)
        };
        if is_admin(&self.sides[0]) && !is_admin(&self.sides[1]) {
            let message = "you, {}, are no administrator afterwards, and cannot undo this yourself";
            found.add(Subject::Logins, true, message.to_owned(), login);
        }
    }

    fn of_metrics(&self, plants: &[Plant; 2], device: &str, found: &mut Found) {
        let [before, after] =
            [0, 1].map(|side| metrics_of(source_of(self.sites[side], self.sides[side].merged, device)));
        let is_gone = plants[0].machine(device).is_some() && plants[1].machine(device).is_none();
        if self.renaming.is_some() || is_gone && after.is_none() {
            if self.renaming.is_none() && before.is_some() {
                found.add(Subject::Metrics, false, "the polling of {} ends".to_owned(), device);
            }
            return;
        }
        let is_renamed = |metric: &str| self.renamed_metrics.iter().any(|of| of.from == metric);
        for metric in before.iter().flatten().filter(|metric| after.as_ref().is_none_or(|all| !all.contains(*metric))) {
            let readers = self.readers(&plants[1], device, metric);
            if !readers.is_empty() {
                let message = format!("`{metric}` of {{}} ends, but is read by: {}", listed(&readers));
                found.add(Subject::Metrics, true, message, device);
            } else if !is_renamed(metric) {
                found.add(Subject::Metrics, false, format!("`{metric}` of {{}} ends"), device);
            }
        }
        // A machine can also get events that its source does not poll, so this is only a question.
        let Some((machine, polled)) = plants[1].machine(device).zip(after.filter(|all| !all.is_empty())) else {
            return;
        };
        let was_named = |metric: &str| plants[0].machine(device).is_some_and(|was| was.inputs().any(|of| of == metric));
        let computed = plants[1].type_of(device).into_iter().flat_map(|of| &of.computed).map(|of| of.metric.as_str());
        let of_site = self.sides[1].merged.config.plant.computed.iter().map(|of| of.metric());
        let computed = BTreeSet::from_iter(computed.chain(of_site));
        for (job, metric) in jobs_of(machine) {
            if !polled.contains(metric) && !computed.contains(metric) && !was_named(metric) {
                let message = format!("the source of {{}} does not poll `{metric}`, which is its {job}");
                found.add(Subject::Metrics, false, message, device);
            }
        }
    }

    /// What still reads a metric of a device.
    fn readers(&self, plant: &Plant, device: &str, metric: &str) -> Vec<String> {
        let jobs = plant.machine(device).into_iter().flat_map(jobs_of).filter(|(_, name)| *name == metric);
        let mut readers = Vec::from_iter(jobs.map(|(job, _)| format!("its {job}")));
        let of_type = plant.type_of(device).map(|of| of.name.as_str());
        let all = self.sites[1].values().chain(&self.sides[1].merged.file().entries);
        for entry in all.filter(|entry| entry.kind() != MACHINES && entry.text.contains(metric)) {
            let mut value = entry.entry().named_value();
            if entry.kind() == "device_types" {
                // Its machines have said so.
                value["machine"] = Value::Null;
            }
            let mut renamed = value.clone();
            references::rename_metric(entry.kind(), &mut renamed, (metric, "another"), &[device.to_owned()]);
            let lists_it = ["metrics", "inputs"].iter().any(|key| names_in(&value[key]).iter().any(|of| of == metric));
            let selection = if entry.kind() == "streams" { &value["from"] } else { &value };
            let is_selected = match entry.kind() {
                "device_types" => Some(entry.name()) == of_type,
                _ => selects(selection, plant, device),
            };
            if is_selected && (renamed != value || lists_it) {
                readers.push(format!("{} {}", entry.kind(), entry.name()));
            }
        }
        readers
    }

    fn of_figures(&self, plants: &[Plant; 2], name: &str, found: &mut Found) {
        let [before, after] = plants.each_ref().map(|plant| plant.machine(name).filter(|of| of.has_figures()));
        let message = match (before.map(essence_of), after.map(essence_of)) {
            _ if self.renaming.is_some() => return,
            (Some(_), None) => "the figures of {} end with the running shift; those until then stay".to_owned(),
            (Some(before), Some(after)) if before != after => {
                let since = after.from.as_ref().filter(|_| after.from != before.from);
                let since = since.map_or("from the running shift on".to_owned(), |from| format!("since {from}"));
                let place = |of: &MachineSpec| of.place.clone().unwrap_or_else(|| "no line".to_owned());
                match before.place == after.place {
                    true => format!("the figures of {{}} change {since}"),
                    false => {
                        format!("the figures of {{}} count for {} instead of {} {since}", place(&after), place(&before))
                    }
                }
            }
            _ => return,
        };
        found.add(Subject::Figures, false, message, name);
    }

    fn of_addresses(&self, changed: &BTreeSet<&str>, found: &mut Found) {
        let address = |side: usize, name: &str| address_of(source_of(self.sites[side], self.sides[side].merged, name)?);
        let moved = changed.iter().filter_map(|name| Some((*name, address(1, name)?)));
        let moved = Vec::from_iter(moved.filter(|(name, now)| address(0, self.earlier(name)).as_ref() != Some(now)));
        if moved.is_empty() {
            return;
        }
        let mut devices = BTreeMap::<String, Vec<&str>>::new();
        for name in self.sides[1].machines.keys() {
            if let Some(address) = address(1, name) {
                devices.entry(address).or_default().push(name);
            }
        }
        for address in BTreeSet::from_iter(moved.iter().map(|(_, address)| address)) {
            for name in devices.get(address).filter(|names| names.len() > 1).into_iter().flatten() {
                found.add(Subject::Addresses, true, format!("{{}} poll the same address, {address}"), name);
            }
        }
    }

    fn of_renames(&self, found: &mut Found) {
        for RenamedMetric { devices, from, to } in self.renamed_metrics {
            let message = format!(
                "`{from}` of {{}} becomes `{to}`. Its readings until now stay under `{from}`, so what the running shift counts \
                 of it begins anew. A `label` would change only what people see"
            );
            devices.iter().for_each(|device| found.add(Subject::Metrics, true, message.clone(), device));
        }
        if let Some(Renaming { from, to, .. }) = self.renaming.filter(|of| of.kind == MACHINES)
            && source_of(self.sites[1], self.sides[1].merged, to).is_none()
        {
            let message = format!("{{}} has the past of {from}. What the device still sends as {from} is not its own");
            found.add(Subject::Metrics, true, message, to);
        }
    }
}

/// `None` for a login that sees all machines.
fn places_of<'a>(user: &'a UserSettings, auth: &'a AuthSettings) -> Option<&'a [String]> {
    user.places.as_deref().or_else(|| auth.role(&user.role)?.1?.places.as_deref())
}

fn jobs_of(machine: &MachineSpec) -> impl Iterator<Item = (&'static str, &str)> {
    let jobs = [
        ("state", &machine.state),
        ("counter of pieces", &machine.pieces),
        ("counter of scrap", &machine.scrap),
        ("energy meter", &machine.energy),
        ("product", &machine.product),
        ("order", &machine.order),
        ("quantity of an order", &machine.order_quantity),
    ];
    jobs.into_iter().filter_map(|(job, metric)| Some((job, metric.as_deref()?)))
}

/// The source with the name of a device: one that is written, or else that of its type.
fn source_of<'a>(site: &'a Site, merged: &'a Merged, device: &str) -> Option<&'a Read> {
    let key = (SOURCES.to_owned(), device.to_owned());
    let made = || merged.made.get(device)?.entries.iter().find(|entry| entry.key == key);
    site.get(&key).or_else(|| merged.file().get(&key)).or_else(made).map(|entry| &**entry)
}

/// The metrics that a source lists.
fn metrics_of(source: Option<&Read>) -> Option<BTreeSet<String>> {
    let source = source?.entry();
    let items = LISTS_OF_SOURCE.iter().flat_map(|list| source.value[list].as_array().into_iter().flatten());
    Some(items.filter_map(|item| Some(item["name"].as_str()?.to_owned())).collect())
}

/// One server of the other kinds often has several machines.
fn address_of(source: &Read) -> Option<String> {
    let keys = source.outline()?.shown();
    let url =
        keys["url"].as_str().filter(|_| ["modbus", "s7", "ethernet_ip"].iter().any(|kind| keys["kind"] == *kind))?;
    let unit = (keys["kind"] == "modbus").then(|| format!(" unit {}", keys["unit_id"].as_u64().unwrap_or(1)));
    let others = ["rack", "slot"].into_iter().filter_map(|key| Some(format!(" {key} {}", keys.get(key)?)));
    Some([url.to_owned()].into_iter().chain(unit).chain(others).collect())
}

fn names_in(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(|name| Some(name.as_str()?.to_owned())).collect()
}

/// Whether a device fits the keys `devices`, `device_types` and `places`, as far as they are there.
fn selects(keys: &Value, plant: &Plant, device: &str) -> bool {
    let [devices, types, places] = ["devices", "device_types", "places"].map(|key| names_in(&keys[key]));
    let of_type = plant.type_of(device).map_or("", |of| &of.name);
    let fits =
        |patterns: &[String], name| patterns.is_empty() || patterns.iter().any(|of| Pattern::new(of).matches(name));
    fits(&devices, device) && fits(&types, of_type) && plant.selects(device, &places)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::{affected, change, merged::tests::site},
        *,
    };
    use crate::config::Config;

    fn source(url: &str, registers: &[&str]) -> Value {
        let registers = Vec::from_iter(registers.iter().map(|name| json!({"name": name, "address": 1})));
        json!({"kind": "modbus", "url": url, "registers": registers})
    }

    /// The messages for some edits of a small plant. Questions end with `?`.
    fn told(edits: &[(&str, &str, Value)]) -> Vec<String> {
        let user = |role: &str, places: Value, token: &str| json!({"role": role, "places": places, "token_hash": token.repeat(32)});
        let hook = |place: &str| json!({"kind": "webhook", "url": "http://127.0.0.1:9/", "places": [place]});
        let before = site(&[
            ("places", "line-1", json!({})),
            ("places", "line-2", json!({})),
            (MACHINES, "press", json!({"place": "line-1", "pieces": "strokes"})),
            (SOURCES, "press", source("tcp://10.0.0.1:502", &["strokes", "oil", "spare"])),
            (RECEIVERS, "lead-1", hook("line-1")),
            (RECEIVERS, "lead-2", hook("line-2")),
            (USERS, "tablet", user("viewer", json!(["line-1"]), "cd")),
            (USERS, "anna", user("admin", Value::Null, "ab")),
            ("rules", "dry", json!({"when": {"type": "expression", "expr": "oil < 1.0"}})),
        ]);
        let mut after = before.clone();
        after.extend(site(edits));
        let old = Merged::for_node(&Config::default(), &before, None);
        let new = Merged::for_site(&Config::default(), &after, &old);
        assert_eq!(new.problems, BTreeMap::new());
        let sides = [&old, &new].map(Side::new);
        let comparison = Comparison {
            sides: &sides,
            sites: [&before, &after],
            edited: &change::differences(&before, &after),
            affected: &affected::between(&sides),
            renamed_metrics: &[],
            renaming: None,
            login: Some("anna"),
        };
        let all = comparison.consequences().into_iter();
        all.map(|of| of.message + if of.is_question { "?" } else { "" }).collect()
    }

    #[test]
    fn a_machine_that_moves_has_other_receivers_viewers_and_totals() {
        let expected = [
            "lead-2 gets the alarms of press?",
            "lead-1 no longer gets the alarms of press?",
            "the login tablet no longer sees press?",
            "the figures of press count for line-2 instead of line-1 from the running shift on",
        ];
        assert_eq!(told(&[(MACHINES, "press", json!({"place": "line-2", "pieces": "strokes"}))]), expected);
    }

    #[test]
    fn a_metric_that_ends_names_its_readers() {
        let expected = [
            "`oil` of press ends, but is read by: rules dry?",
            "`spare` of press ends",
            "`strokes` of press ends, but is read by: its counter of pieces?",
        ];
        assert_eq!(told(&[(SOURCES, "press", source("tcp://10.0.0.1:502", &["other"]))]), expected);
    }

    #[test]
    fn two_machines_with_one_address_are_questioned() {
        let found = told(&[(MACHINES, "twin", json!({})), (SOURCES, "twin", source("tcp://10.0.0.1:502", &["oil"]))]);
        let expected =
            ["nobody gets the alarms of twin", "press, twin poll the same address, tcp://10.0.0.1:502 unit 1?"];
        assert_eq!(found, expected);
    }

    #[test]
    fn an_administrator_is_asked_before_losing_the_role() {
        let found = told(&[(USERS, "anna", json!({"role": "viewer", "token_hash": "ab".repeat(32)}))]);
        assert_eq!(found, ["you, anna, are no administrator afterwards, and cannot undo this yourself?"]);
    }
}
