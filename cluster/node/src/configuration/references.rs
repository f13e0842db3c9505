//! Where entries name other entries, and metrics.
//!
//! A path has keys with dots between them, and `*` for each item of a list or each value of a table. It ends at a text, or at a list
//! of texts.

use millpond_core::expr::Expr;
use serde_json::Value;

/// By the kind of the entry that has the name.
pub type References = &'static [(&'static str, &'static [&'static str])];

/// These can name machines too.
pub const PLACES: References = &[
    ("users", &["places"]),
    ("roles", &["places"]),
    ("receivers", &["places"]),
    ("rules", &["places"]),
    ("windows", &["places"]),
    ("sinks", &["places"]),
    ("streams", &["from.places"]),
    ("shifts", &["places"]),
    ("holidays", &["places"]),
    ("reasons", &["places"]),
    ("reports", &["place"]),
    ("places", &["place", "lead", "main_meter"]),
    ("machines", &["place"]),
    ("dashboards", &["tiles.*.place"]),
    ("device_types", &["rules.*.places", "streams.*.from.places", "dashboard.*.place"]),
];

pub const DEVICES: References = &[
    ("receivers", &["devices"]),
    ("sinks", &["devices"]),
    ("computed", &["devices"]),
    ("models", &["devices"]),
    ("trust", &["devices"]),
    ("topics", &["device"]),
    ("rules", &["command.device"]),
    ("streams", &["from.devices", "join.*"]),
    ("dashboards", &["tiles.*.device", "tiles.*.more.*.device"]),
    ("device_types", &["devices", "dashboard.*.device", "dashboard.*.more.*.device", "streams.*.join.*"]),
];

pub const DEVICE_TYPES: References = &[
    ("machines", &["type"]),
    ("rules", &["device_types"]),
    ("windows", &["device_types"]),
    ("receivers", &["device_types"]),
    ("sinks", &["device_types"]),
    ("streams", &["from.device_types"]),
];

pub const ROLES: References = &[("users", &["role"])];

pub const FORMATS: References = &[
    ("topics", &["format"]),
    ("sources", &["format", "topics.*.format"]),
    ("device_types", &["format", "topic.format"]),
];

/// The keys of a machine, and of `machine` in a type, that name a metric.
const OF_MACHINE: [&str; 7] = ["state", "pieces", "scrap", "energy", "product", "order", "order_quantity"];

/// The lists in which a source names the metrics that it reads.
pub const LISTS_OF_SOURCE: [&str; 3] = ["registers", "variables", "tags"];

const EXPRESSIONS_OF_RULE: [&str; 4] = ["when.expr", "when.first", "when.then", "when.then_no"];

/// The names that an entry of a kind has.
pub fn names(references: References, kind: &str, value: &Value) -> Vec<String> {
    let mut names = Vec::new();
    let mut value = value.clone();
    for path in paths(references, kind) {
        each_text(&mut value, path, &mut |name| names.push(name.clone()));
    }
    names
}

pub fn rename(references: References, kind: &str, value: &mut Value, (from, to): (&str, &str)) {
    paths(references, kind).iter().for_each(|path| rename_at(value, path, (from, to)));
}

fn paths(references: References, kind: &str) -> &'static [&'static str] {
    references.iter().find(|(of, _)| *of == kind).map_or(&[], |(_, paths)| paths)
}

/// Renames a metric wherever an entry names it. Of a dashboard of the site, only the tiles of `devices` change.
pub fn rename_metric(kind: &str, value: &mut Value, names: (&str, &str), devices: &[String]) {
    match kind {
        "machines" => {
            in_machine(value, names);
            LISTS_OF_SOURCE.iter().for_each(|list| rename_at(value, &format!("source.{list}.*.name"), names));
        }
        "rules" => {
            rename_at(value, "when.metric", names);
            EXPRESSIONS_OF_RULE.iter().for_each(|path| in_expressions(value, path, names));
        }
        "computed" => in_expressions(value, "expr", names),
        "streams" => ["where", "set.*"].iter().for_each(|path| in_expressions(value, path, names)),
        "dashboards" => {
            for path in ["tiles.*", "tiles.*.more.*"] {
                each(value, path, &mut |series| {
                    if devices.iter().any(|device| series["device"] == **device) {
                        rename_at(series, "metric", names);
                    }
                });
            }
        }
        "device_types" => {
            each(value, "machine", &mut |machine| in_machine(machine, names));
            for list in ["rules", "computed", "streams"] {
                each(value, &format!("{list}.*"), &mut |item| rename_metric(list, item, names, devices));
            }
            for path in ["dashboard.*.metric", "dashboard.*.more.*.metric", "sampling.*.metrics"] {
                rename_at(value, path, names);
            }
        }
        _ => {}
    }
}

fn in_machine(machine: &mut Value, (from, to): (&str, &str)) {
    OF_MACHINE.iter().for_each(|key| rename_at(machine, key, (from, to)));
    if let Some(looks) = machine.get_mut("metrics").and_then(Value::as_object_mut)
        && let Some(look) = looks.remove(from)
    {
        looks.entry(to).or_insert(look);
    }
}

fn in_expressions(value: &mut Value, path: &str, names: (&str, &str)) {
    each_text(value, path, &mut |source| {
        if let Some(renamed) = in_expression(source, names) {
            *source = renamed;
        }
    });
}

/// The compiler tells which occurrences of a name are the metric. `None` when it has none, or they cannot be replaced.
fn in_expression(source: &str, (from, to): (&str, &str)) -> Option<String> {
    let reads =
        |source: &str, metric: &str| Expr::compile(source).is_ok_and(|expr| expr.metrics().any(|name| name == metric));
    reads(source, from).then_some(())?;
    let mut renamed = source.to_owned();
    for (at, _) in source.rmatch_indices(from) {
        let with = |name: &str| format!("{}{name}{}", &renamed[..at], &renamed[at + from.len()..]);
        const PROBE: &str = "millpond_probe";
        if reads(&with(PROBE), PROBE) {
            renamed = [with(to), with(&format!("`{to}`"))].into_iter().find(|changed| reads(changed, to))?;
        }
    }
    Some(renamed).filter(|renamed| !reads(renamed, from))
}

fn rename_at(value: &mut Value, path: &str, (from, to): (&str, &str)) {
    each_text(value, path, &mut |name| {
        if name == from {
            to.clone_into(name);
        }
    });
}

fn each_text(value: &mut Value, path: &str, see: &mut dyn FnMut(&mut String)) {
    each(value, path, &mut |found| {
        let items = match found {
            Value::Array(items) => &mut items[..],
            one => std::slice::from_mut(one),
        };
        for item in items {
            if let Value::String(text) = item {
                see(text);
            }
        }
    });
}

fn each(value: &mut Value, path: &str, see: &mut dyn FnMut(&mut Value)) {
    if path.is_empty() {
        return see(value);
    }
    let (key, rest) = path.split_once('.').unwrap_or((path, ""));
    match (key, value) {
        ("*", Value::Array(items)) => items.iter_mut().for_each(|item| each(item, rest, see)),
        ("*", Value::Object(fields)) => fields.values_mut().for_each(|field| each(field, rest, see)),
        (_, value) => value.get_mut(key).into_iter().for_each(|field| each(field, rest, see)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_metric_changes_in_an_expression() {
        let renamed = |source, to| in_expression(source, ("oil", to));
        let source = "oil > oil_max && mode == 'oil' && metrics[\"oil\"] < 9.0 && tank.oil > 0.0";
        let expected = "fat > oil_max && mode == 'oil' && metrics[\"fat\"] < 9.0 && tank.oil > 0.0";
        assert_eq!(renamed(source, "fat").as_deref(), Some(expected));
        assert_eq!(renamed("oil * 2.0", "oil level").as_deref(), Some("`oil level` * 2.0"));
        assert_eq!(renamed("boil > 1.0", "fat"), None);
    }

    #[test]
    fn a_name_changes_in_lists_and_in_tiles() {
        let mut board = json!({"tiles": [{"device": "a", "more": [{"device": "b"}, {"device": "a"}]}]});
        rename(DEVICES, "dashboards", &mut board, ("a", "c"));
        assert_eq!(names(DEVICES, "dashboards", &board), ["c", "b", "c"]);
    }

    /// A new key that names places or types needs its row.
    #[test]
    fn each_list_of_places_or_types_is_a_reference() {
        let schema = schemars::schema_for!(crate::config::Config).to_value();
        for (kind, _, place) in crate::config::entries::LISTS {
            let resolved = |of: &'_ Value| {
                let target = of["$ref"].as_str().and_then(|target| schema.pointer(&target[1..]));
                target.unwrap_or(of).clone()
            };
            let list = place.split('.').fold(schema.clone(), |table, key| resolved(&table)["properties"][key].clone());
            let keys = &resolved(&list["items"])["properties"];
            for (key, references) in [("places", PLACES), ("place", PLACES), ("device_types", DEVICE_TYPES)] {
                assert!(keys.get(key).is_none() || paths(references, kind).contains(&key), "{kind}: {key}");
            }
        }
    }
}
