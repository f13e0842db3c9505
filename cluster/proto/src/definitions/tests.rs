use millpond_core::{ids::Origin, time::Mono};

use super::*;
use crate::{
    documents::{Effect, Input},
    uplink::cloud_definitions::{Order, Text},
};

const RULE: &str = r#"when = { type = "threshold", metric = "temperature", op = ">", value = 90.0 }"#;

fn documents() -> Documents {
    Documents::new(Origin([1; 16]), 1, [])
}

/// Writes all edits to the disk.
fn save(documents: &mut Documents) {
    let (now, mut effects) = (Mono(1_000_000_000), Vec::new());
    documents.handle(now, Input::Tick, &mut effects);
    while let Some(effect) = effects.pop() {
        if let Effect::Save { id, .. } = effect {
            documents.handle(now, Input::Saved(id), &mut effects);
        }
    }
}

fn put(documents: &mut Documents, kind: Kind, name: &str, text: &str) {
    documents.put_text(Mono(0), 1, kind, name, text).expect("it is a text");
}

fn checked(kind: Kind, name: &str, text: &str) -> Result<(), String> {
    let definitions = Definitions::new(DefinitionSet::default());
    definitions.check(&documents(), kind, name, Some(text)).map_err(|rejected| rejected.to_string())
}

#[test]
fn a_text_is_checked_as_the_configuration_is() {
    assert_eq!(checked(Kind::Rules, "hot", RULE), Ok(()));
    let json = r#"{"when":{"type":"threshold","metric":"t","op":">","value":1.0}}"#;
    assert_eq!(checked(Kind::Rules, "hot", json), Ok(()));
    for (name, text, said) in [
        ("hot", "when = 5", "invalid type"),
        ("hot", "name = \"cold\"", "called `hot`"),
        ("hot", "when =", "not TOML"),
        ("hot", &format!("{RULE}\nwhne = 1"), "whne"),
        ("not a name!", RULE, "name"),
        ("hot", "when = { type = \"pane\", window = \"none\", value = \"t.mean\", op = \">\", level = 1.0 }", ""),
    ] {
        let refused = checked(Kind::Rules, name, text).expect_err(text);
        assert!(refused.contains(said), "{text}: {refused}");
    }
    assert_eq!(checked(Kind::Windows, "ten", "kind = \"tumbling\"\nsize = \"10s\""), Ok(()));
    assert!(checked(Kind::Windows, "ten", "kind = \"tumbling\"").is_err(), "without a size");
    assert!(
        checked(Kind::DeviceTypes, "press", "devices = [\"press-*\"]\nschema = \"none\"").is_err(),
        "no such schema"
    );
    assert!(checked(Kind::Configuration, "line-1", "").expect_err("not a site's").contains("config apply"));
    assert!(kind_of("rulse").expect_err("a typing error").to_string().ends_with("device_types, configuration"));
}

#[test]
fn definitions_are_applied_when_they_are_on_disk_one_set_at_a_time() {
    let (mut documents, mut definitions) = (documents(), Definitions::new(DefinitionSet::default()));
    let first = definitions.next(&documents).expect("at a start");
    assert_eq!(definitions.next(&documents), None, "the data plane is busy");
    put(&mut documents, Kind::Rules, "hot", RULE);
    definitions.changed(Kind::Rules);
    definitions.applied(first.heads, Vec::new());
    assert!(!definitions.is_settled() && !definitions.are_judged(&documents));
    assert_eq!(definitions.next(&documents), None, "the rule is not on disk yet");
    save(&mut documents);
    let second = definitions.next(&documents).expect("a new rule");
    assert_eq!(second.definitions.as_ref().map(|set| set.rules.len()), Ok(1));
    definitions.applied(second.heads.clone(), Vec::new());
    assert!(definitions.is_settled() && definitions.are_judged(&documents));
    assert_eq!(definitions.in_effect(), &second.heads);
}

#[test]
fn rejected_definitions_leave_the_earlier_ones_in_effect() {
    let (mut documents, mut definitions) = (documents(), Definitions::new(DefinitionSet::default()));
    let first = definitions.next(&documents).expect("at a start").heads;
    definitions.applied(first.clone(), Vec::new());
    // Another node of a later version has accepted it.
    put(&mut documents, Kind::Windows, "odd", "shape = \"round\"");
    definitions.changed(Kind::Windows);
    save(&mut documents);
    let candidate = definitions.next(&documents).expect("a new window");
    let problems = candidate.definitions.expect_err("this version cannot read it");
    assert!(problems[0].starts_with("windows odd: "), "{problems:?}");
    definitions.applied(candidate.heads, problems);
    assert!(definitions.is_settled() && definitions.are_judged(&documents));
    assert_eq!((definitions.in_effect(), definitions.problems().len()), (&first, 1));
}

fn order(rules: &[&str]) -> Order {
    let text = |name: &&str| Text { kind: "rules".into(), name: (*name).into(), text: RULE.into() };
    Order { texts: rules.iter().map(text).collect(), ..Order::default() }
}

fn write(documents: &mut Documents, changes: &cloud::Changes) {
    changes.put.iter().for_each(|((kind, name), text)| put(documents, (*kind).into(), name, text));
    for (kind, name) in &changes.remove {
        documents.remove_text(Mono(0), 1, (*kind).into(), name).expect("it is a text");
    }
}

#[test]
fn an_update_of_the_cloud_removes_what_it_gave_earlier_and_nothing_else() {
    let (configured, mut documents) = (DefinitionSet::default(), documents());
    put(&mut documents, Kind::Rules, "own", RULE);
    put(&mut documents, Kind::Rules, "hot", RULE);
    let first = cloud::changes(&configured, &documents, "hq", &order(&["hot", "cold"]));
    assert_eq!((first.put.len(), &first.remove[..], &first.replaced[..]), (2, &[][..], &["rules hot".to_owned()][..]));
    write(&mut documents, &first);
    assert!(cloud::changes(&configured, &documents, "hq", &order(&["hot", "cold"])).is_empty());
    let second = cloud::changes(&configured, &documents, "hq", &order(&["cold"]));
    assert_eq!((second.put.len(), &second.remove[..]), (0, &[(DefinitionKind::Rules, "hot".to_owned())][..]));
    write(&mut documents, &second);
    let names: Vec<String> = documents.texts(Kind::Rules).into_keys().collect();
    assert_eq!(names, ["cold", "own"]);
    assert!(cloud::changes(&configured, &documents, "other", &Order::default()).is_empty(), "another cloud's stay");
}

#[test]
fn a_cloud_that_gives_impossible_definitions_is_told_all_problems() {
    let (configured, documents) = (DefinitionSet::default(), documents());
    assert_eq!(cloud::problems(&configured, &documents, "hq", &order(&["hot"])), [] as [String; 0]);
    let mut wrong = order(&["hot", "cold"]);
    wrong.texts.iter_mut().for_each(|text| text.text = "when = 5".into());
    assert_eq!(cloud::problems(&configured, &documents, "hq", &wrong).len(), 2);
}
