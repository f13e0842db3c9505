use millpond_core::{record::Class, time::Timestamp};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::{sealing::Secret, *};
use crate::{
    identity::{Authority, Key, Trusted, pem},
    sharing::mask::{How, Mask},
};

fn ring(own: u8, others: &[u8]) -> Keyring {
    Keyring { own: Secret([own; 32]), others: others.iter().map(|key| Secret([*key; 32])).collect() }
}

#[test]
fn only_a_node_with_the_key_reads_an_entry_and_only_in_its_place() {
    let sealed = ring(1, &[]).seal("entry/sinks/db", "hunter2");
    assert!(!sealed.contains("hunter2"));
    assert_eq!(ring(2, &[1]).open("entry/sinks/db", &sealed).as_deref(), Some("hunter2"));
    assert_eq!(ring(2, &[3]).open("entry/sinks/db", &sealed), None);
    assert_eq!(ring(2, &[1]).open("entry/users/db", &sealed), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_changed_sealed_text_is_not_opened(text in "\\PC{0,40}", at: prop::sample::Index, new in "[ -~]{0,3}") {
        let (keys, place) = (ring(1, &[]), "entry/users/anna");
        let sealed = keys.seal(place, &text);
        prop_assert_eq!(keys.open(place, &sealed), Some(text));
        let (mut changed, at) = (sealed.clone(), at.index(sealed.len()));
        changed.replace_range(at..=at, &new);
        prop_assert!(changed == sealed || keys.open(place, &changed).is_none());
    }
}

fn check(kind: &str, later: Json, earlier: Json, expected: Json) {
    let text = |value: &Json| (!value.is_null()).then(|| value.to_string());
    let merged = stricter::of(kind, "anna", text(&later), text(&earlier));
    assert_eq!(merged.map_or(Json::Null, |text| serde_json::from_str(&text).unwrap()), expected);
}

#[test]
fn of_concurrent_edits_of_permissions_the_stricter_one_applies() {
    let (admin, viewer) =
        (json!({"role": "admin", "token_hash": "new"}), json!({"role": "viewer", "token_hash": "old"}));
    check(USERS, admin.clone(), Json::Null, Json::Null);
    check(USERS, admin, viewer, json!({"role": "viewer", "token_hash": "new"}));
    check(
        USERS,
        json!({"publish": ["hall/#", "yard/#"]}),
        json!({"publish": ["hall/1/#"]}),
        json!({"publish": ["hall/1/#"]}),
    );
    check(USERS, json!({"publish": ["#"]}), json!({}), json!({"publish": ["devices/{user}/#"]}));
    let only_queries = json!({"like": "viewer", "routes": ["GET /v1/query"]});
    check(ROLES, json!({"like": "viewer"}), only_queries.clone(), only_queries);
    check(QUARANTINE, Json::Null, json!({}), json!({}));
    check("sinks", json!({"target": "new"}), Json::Null, json!({"target": "new"}));
}

#[test]
fn a_mask_outlasts_a_concurrent_edit_of_the_same_trust() {
    let authority = Authority::found("cloud", &Key::new([1; 32]), Timestamp(0));
    let certificate = pem::encode(pem::CERTIFICATE, authority.certificate());
    let trusted = |uplink: &str| Trusted::with_defaults(&certificate, vec![uplink.to_owned()]).unwrap();
    let mut masked = trusted("a:1");
    let mask =
        Mask { devices: vec!["*".into()], metrics: vec!["badge".into()], how: How::Drop, digits: None, device: false };
    (masked.terms.masks.masks, masked.terms.classes, masked.terms.devices) =
        (vec![mask], vec![Class::Raw], vec!["door-*".into()]);
    let merged = stricter::of(TRUST, "cloud", Some(trusted("b:1").to_json()), Some(masked.to_json())).unwrap();
    assert_eq!(
        Trusted::from_json("cloud", &merged),
        Ok(Trusted { uplink: vec!["b:1".into(), "a:1".into()], ..masked })
    );
}
