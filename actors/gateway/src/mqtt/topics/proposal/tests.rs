use millpond_core::time::Timestamp;

use super::*;
use crate::{mqtt::Topics, untaken::Untaken};

#[test]
fn an_entry_is_proposed_for_a_topic_that_has_none() {
    let check = |topic: &str, payload: &str, expected: &str| {
        let setting = setting_for(topic, payload.as_bytes());
        assert_eq!(setting, expected);
        let entry: TopicSettings = toml::from_str(&setting).expect("settings");
        assert_eq!(entry.problems("topics[0]"), []);
        let topics = Topics::new(&[entry]);
        assert!(topics.address(topic, "u", "c").is_some(), "{setting} does not take {topic}");
    };
    check("factory/saw-4/readings", "{}", "pattern = \"factory/{device}/readings\"");
    check("hall/press/data", "{}", "pattern = \"hall/{device}/data\"");
    check("plant/hall2/press-1/data", "{}", "pattern = \"plant/hall2/{device}/data\"");
    check("plant/hall2/press", "{}", "pattern = \"plant/hall2/{device}\"");
    check(
        "radio/up",
        r#"{"mac":"a4","at":1772439300}"#,
        "pattern = \"radio/up\"\ndevice = \"{payload.mac}\"\ntime = \"at\"",
    );
    check("oven", "{}", "pattern = \"{device}\"");
    check("oven", "21.5", "pattern = \"{device}\"");
    check("hall/press/temperature", "21.5", "pattern = \"hall/{device}/{metric}\"");
    check("line-3/press/temperature-2", "21.5", "pattern = \"line-3/{device}/{metric}\"");
    check("a/\"{x}\"/b", "{}", "pattern = \"a/{device}/b\"");
    check("tele/plug-7/SENSOR", "{}", "preset = \"tasmota\"");
}

/// `expected` has each topic with the device that its proposed entry makes of it. Returns the different entries.
fn check(payload: &str, expected: &[(&str, &str)]) -> BTreeSet<String> {
    let untaken = Untaken::default();
    for (topic, _) in expected {
        untaken.add(topic, payload.as_bytes(), Timestamp::from_millis(0));
    }
    let mut seen = untaken.list(usize::MAX);
    tell_devices_apart(&mut seen);
    for (topic, device) in expected {
        let text = &seen.iter().find(|seen| seen.topic == *topic).expect("the topic").entry;
        let entry: TopicSettings = toml::from_str(&text[HEADING.len()..]).expect("settings");
        assert_eq!(entry.problems("topics[0]"), []);
        let address = Topics::new(&[entry]).address(topic, "u", "c").expect("a match");
        assert_eq!(address.device.as_deref(), Some(*device), "{text}");
    }
    seen.into_iter().map(|seen| seen.entry).collect()
}

#[test]
fn the_level_that_differs_is_the_device() {
    let entries = check("{}", &[("plant/hall2/press-1/data", "press-1"), ("plant/hall2/press-2/data", "press-2")]);
    assert_eq!(entries.len(), 1);
    check("{}", &[("acme/press/plc/data", "press"), ("acme/oven/plc/data", "oven")]);
    check("{}", &[("home/kitchen", "kitchen"), ("home/garage", "garage")]);
    check("{}", &[("/acme/press/plc/data", "press"), ("/acme/oven/plc/data", "oven")]);
}

#[test]
fn several_levels_that_differ_all_name_the_device() {
    let entries = check(
        "{}",
        &[
            ("hall1/press-1/data", "hall1-press-1"),
            ("hall2/press-1/data", "hall2-press-1"),
            ("hall2/press-2/data", "hall2-press-2"),
        ],
    );
    let expected = "[[mqtt.topics]]\npattern = \"{level1}/{level2}/data\"\ndevice = \"{level1}-{level2}\"\n";
    assert_eq!(Vec::from_iter(entries), [expected]);
}

#[test]
fn the_machine_stays_in_the_name_when_only_its_place_differs() {
    check("{}", &[("line-1/press/data", "line-1-press"), ("line-2/press/data", "line-2-press")]);
    check("{}", &[("north/press-1/data", "north-press-1"), ("south/press-1/data", "south-press-1")]);
}

#[test]
fn kinds_of_messages_and_metrics_are_not_devices() {
    check("{}", &[("acme/press/data", "press"), ("acme/press/status", "press")]);
    check("{}", &[("acme/press-1/energy", "press-1"), ("acme/press-1/vibration", "press-1")]);
    check("21.5", &[("acme/press/heat", "press"), ("acme/press/power", "press"), ("acme/oven/heat", "oven")]);
}

#[test]
fn topics_with_nothing_in_common_keep_their_own_entries() {
    let entries = check("{}", &[("factory/saw-4/readings", "saw-4"), ("office/printer-1/readings", "printer-1")]);
    assert_eq!(entries.len(), 2);
}

#[test]
fn the_paths_of_the_payload_stay_in_the_entry() {
    let entries =
        check(r#"{"at":1772439300,"n":1}"#, &[("a/press-1/data", "a-press-1"), ("b/press-1/data", "b-press-1")]);
    assert!(entries.iter().all(|entry| entry.ends_with("time = \"at\"\n")), "{entries:?}");
}

#[test]
fn the_last_level_of_a_binary_message_is_no_metric() {
    assert_eq!(setting_for("hall/press-1/data", b"\x08\x96\x01"), r#"pattern = "hall/{device}/data""#);
}
