//! Creates a definition set from an operator's definitions. Definitions with the same meaning get the same text. Shadow
//! rules and streams are added beside those that they may replace. Everything is checked together.

use millpond_core::{
    definitions::{DefinitionKind, DefinitionSet, Named},
    rule::SHADOW,
};
use millpond_mesh::definitions::order::{KINDS, Order, TEXTS_BYTES_MAX, TEXTS_MAX, Text};
use serde_json::Value as Json;

/// Returns the definitions of the set, or all problems. `base` is the current set of the same sites.
///
/// # Errors
/// When a definition is invalid, alone or together with the others.
pub fn definition_set(texts: Vec<Text>, base: &[Text]) -> Result<Vec<Text>, Vec<String>> {
    let mut problems = Vec::new();
    let mut head: Vec<Text> = Vec::new();
    for text in texts {
        match plain(&text) {
            Ok(text) => head.push(text),
            Err(problem) => problems.push(format!("{} {}: {problem}", text.kind, text.name)),
        }
    }
    let mut kept = Vec::new();
    for text in head.iter().filter(|text| has_shadows(text)) {
        let Some(old) = text.name.strip_suffix(SHADOW) else { continue };
        let is_old = |other: &&Text| other.kind == text.kind && other.name == old;
        if !head.iter().any(|other| is_old(&other)) {
            kept.extend(base.iter().filter(is_old).cloned());
        }
    }
    head.extend(kept);
    head.sort();
    let order = Order { texts: head, ..Order::default() };
    if problems.is_empty() && !order.is_sound() {
        problems.push(format!(
            "at most {TEXTS_MAX} definitions with {TEXTS_BYTES_MAX} bytes in total, of the kinds {}, each name once",
            [&KINDS[..], millpond_mesh::definitions::order::ENTRY_KINDS].concat().join(", ")
        ));
    }
    if problems.is_empty() {
        let kind = |text: &Text| DefinitionKind::named(&text.kind);
        let mut named: Vec<Named<'_>> =
            order.texts.iter().filter_map(|text| Some((kind(text)?, text.name.as_str(), text.text.as_str()))).collect();
        named.sort();
        problems.extend(DefinitionSet::default().together(&named));
    }
    if problems.is_empty() { Ok(order.texts) } else { Err(problems) }
}

fn has_shadows(text: &Text) -> bool {
    ["rules", "streams"].contains(&text.kind.as_str())
}

/// The normalized text of a definition: sorted keys, no comments. A shadow gets its name.
fn plain(text: &Text) -> Result<Text, String> {
    let mut value: Json = millpond_core::definitions::parse(&text.text)?;
    let mut name = text.name.clone();
    if has_shadows(text) && value["shadow"] == true && !name.ends_with(SHADOW) {
        if value.get("name").is_some_and(|said| *said != *name) {
            return Err(format!("the definition is called `{name}`, but its text has the name {}", value["name"]));
        }
        name.push_str(SHADOW);
        value["name"] = name.as_str().into();
    }
    let table = toml::Table::try_from(&value).map_err(|error| format!("the definition is not a table: {error}"))?;
    let text =
        Text { kind: text.kind.clone(), name, text: toml::to_string(&table).map_err(|error| error.to_string())? };
    Ok(text)
}

#[cfg(test)]
mod tests {
    use millpond_mesh::definitions::order::head_of;

    use super::*;

    fn rule(name: &str, text: &str) -> Text {
        let when = "when = { type = \"threshold\", metric = \"t\", op = \">\", value = 1.0 }\n";
        Text { kind: "rules".into(), name: name.into(), text: format!("{when}{text}") }
    }

    #[test]
    fn texts_that_say_the_same_have_the_same_head() {
        let one = definition_set(vec![rule("hot", "name = \"hot\" # a comment\nfor = \"5s\"")], &[]).expect("good");
        let json = r#"{"for":"5s","name":"hot","when":{"value":1.0,"op":">","metric":"t","type":"threshold"}}"#;
        let other = definition_set(vec![Text { text: json.into(), ..rule("hot", "") }], &[]).expect("good");
        assert_eq!(head_of(&one), head_of(&other));
    }

    #[test]
    fn a_rule_in_the_shadow_stands_beside_the_one_that_was_there() {
        let base = definition_set(vec![rule("hot", "name = \"hot\"")], &[]).expect("good");
        let with =
            definition_set(vec![rule("hot", "name = \"hot\"\nshadow = true\nfor = \"1m\"")], &base).expect("good");
        assert_eq!(with.iter().map(|text| text.name.as_str()).collect::<Vec<_>>(), ["hot", "hot--shadow"]);
        assert_eq!(with[0], base[0]);
        assert!(with[1].text.contains("name = \"hot--shadow\""), "{}", with[1].text);
        // The same definitions again change nothing.
        let again =
            definition_set(vec![rule("hot", "name = \"hot\"\nshadow = true\nfor = \"1m\"")], &with).expect("good");
        assert_eq!(again, with);
    }

    #[test]
    fn everything_is_judged_together() {
        let on = "name = \"slow\"\nwhen = { type = \"window\", window = \"ten\", metric = \"t\", aggregate = \"mean\", op = \">\", value = 1.0 }";
        let on = Text { kind: "rules".into(), name: "slow".into(), text: on.into() };
        let problems =
            definition_set(vec![on.clone(), rule("bad", "nmae = 1")], &[]).expect_err("no such window, no such key");
        assert!(problems[0].contains("rules bad") && problems[0].contains("nmae"), "{problems:?}");
        let problems = definition_set(vec![on.clone()], &[]).expect_err("no such window");
        assert_eq!(problems, ["rules slow, when.window: there is no window `ten`"]);
        let window = Text { kind: "windows".into(), name: "ten".into(), text: "size = \"10s\"".into() };
        assert!(definition_set(vec![on.clone(), window.clone()], &[]).is_ok());
        assert!(definition_set(vec![window.clone(), window], &[]).is_err(), "twice");
        assert!(definition_set(vec![Text { kind: "recipes".into(), ..on }], &[]).is_err(), "no such kind");
    }
}
