use millpond_core::{ids::Origin, time::Mono};

use super::{
    cloud::{Layers, Step},
    *,
};
use crate::{
    definitions::order::{Order, Text},
    documents::{Effect, Input},
    shared::Entries,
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

/// The definitions and entries of a site.
struct Site {
    documents: Documents,
    entries: Entries,
}

impl Site {
    fn with(rules: &[(&str, &str)]) -> Site {
        let mut site = Site { documents: documents(), entries: Entries::new() };
        rules.iter().for_each(|(name, text)| put(&mut site.documents, Kind::Rules, name, text));
        site
    }

    /// Returns whether there was a step to take.
    fn step(&mut self, cloud: &str, order: &Order) -> bool {
        match Layers::new(&DefinitionSet::default(), &self.documents, &self.entries).next_step(cloud, order) {
            None => return false,
            Some(Step::Entries(entries)) => self.entries.extend(entries),
            Some(Step::Definitions { put: texts, remove }) => {
                texts.iter().for_each(|((kind, name), text)| put(&mut self.documents, (*kind).into(), name, text));
                for (kind, name) in &remove {
                    self.documents.remove_text(Mono(0), 1, (*kind).into(), name).expect("it is a text");
                }
            }
        }
        true
    }

    fn follow(&mut self, cloud: &str, rules: &[&str]) {
        assert!((0..4).any(|_| !self.step(cloud, &order(rules))), "the steps do not end");
    }

    fn rule(&self, name: &str) -> Option<String> {
        self.documents.text(Kind::Rules, name)
    }
}

const OWN: &str = r#"when = { type = "threshold", metric = "temperature", op = ">", value = 190.0 }"#;

#[test]
fn an_update_of_the_cloud_removes_what_it_gave_earlier_and_nothing_else() {
    let mut site = Site::with(&[("own", RULE)]);
    site.follow("hq", &["hot", "cold"]);
    site.follow("hq", &["cold"]);
    assert_eq!(Vec::from_iter(site.documents.texts(Kind::Rules).into_keys()), ["cold", "own"]);
    assert!(!site.step("other", &Order::default()), "another cloud's stay");
}

#[test]
fn an_undoing_after_any_step_uncovers_the_sites_definition() {
    for steps in 0..4 {
        let mut site = Site::with(&[("hot", OWN)]);
        (0..steps).for_each(|_| _ = site.step("hq", &order(&["hot"])));
        assert_eq!(site.rule("hot").is_some_and(|text| text.ends_with(RULE)), steps > 1);
        site.follow("hq", &[]);
        assert_eq!(site.rule("hot").as_deref(), Some(OWN));
        assert!(site.entries.values().all(Option::is_none));
    }
}

#[test]
fn a_definition_that_the_site_writes_under_a_rollout_is_uncovered_too() {
    let mut site = Site::with(&[("hot", RULE)]);
    site.follow("hq", &["hot"]);
    put(&mut site.documents, Kind::Rules, "hot", OWN);
    site.follow("hq", &["hot"]);
    site.follow("hq", &["hot", "cold"]);
    site.follow("hq", &[]);
    assert_eq!(site.rule("hot").as_deref(), Some(OWN));
}

#[test]
fn a_definition_outlasts_two_clouds_that_cover_it() {
    let mut site = Site::with(&[("hot", OWN)]);
    site.follow("hq", &["hot"]);
    site.follow("region", &["hot"]);
    site.follow("hq", &[]);
    site.follow("region", &[]);
    assert_eq!(site.rule("hot").as_deref(), Some(OWN));
}

#[test]
fn each_rollout_names_what_it_covers() {
    let mut site = Site::with(&[("hot", OWN), ("own", OWN)]);
    site.follow("hq", &["hot", "cold"]);
    let configured = DefinitionSet::default();
    let layers = Layers::new(&configured, &site.documents, &site.entries);
    assert_eq!(layers.covered_by("hq", &order(&["hot", "cold"])), ["rules hot"]);
}

#[test]
fn a_cloud_that_gives_impossible_definitions_is_told_all_problems() {
    let configured = DefinitionSet::default();
    let layers = Layers::new(&configured, &documents(), &Entries::new());
    assert_eq!(layers.problems("hq", &order(&["hot"])), [] as [String; 0]);
    let mut wrong = order(&["hot", "cold"]);
    wrong.texts.iter_mut().for_each(|text| text.text = "when = 5".into());
    assert_eq!(layers.problems("hq", &wrong).len(), 2);
}
