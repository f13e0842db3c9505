//! Which answer the oracle takes for the right one.

use serde_json::{Value, json};

use super::site::Pair;
use crate::{
    asking::{Question, Response},
    oracle::{
        Answer, Place,
        input::UnknownInput,
        questions::{Asked, TABLE},
    },
};

fn asked(device: Option<&str>) -> Asked {
    let entry = TABLE.entries.iter().find(|entry| entry.question().route() == "GET /v1/mutes").unwrap();
    Asked { entry, question: entry.question(), device: device.map(str::to_owned) }
}

fn answer(node: &str, response: Value) -> Answer {
    let response = Response::Given(response);
    Answer { node: node.to_owned(), about: "edge".to_owned(), place: Place::Own, asked: asked(None), response }
}

/// The last lines of the violations, which name the right answer.
fn blamed(edge: Value, west: Value, unfailing: Option<Value>) -> Vec<String> {
    let mut stage = Pair::honest().stage();
    stage.evidence.scenario.promises.clear();
    stage.evidence.scenario.oracle = true;
    stage.evidence.witness.oracle.answers = vec![answer("west", west), answer("edge", edge)];
    if let Some(right) = unfailing {
        stage.evidence.unfailing.insert("edge".to_owned(), vec![answer("edge", right)]);
    }
    let broken = crate::checks::check(&stage.evidence).0.broken;
    broken.iter().map(|broken| broken.detail.lines().last().unwrap().trim().to_owned()).collect()
}

#[test]
fn places_must_agree_also_when_their_input_is_unknown() {
    assert_eq!(blamed(json!({ "count": 1 }), json!({ "count": 1 }), None), [""; 0]);
    assert_eq!(blamed(json!({ "count": 1 }), json!({ "count": 2 }), None), ["edge answers 1"]);
}

#[test]
fn places_that_agree_must_answer_as_the_unfailing_node() {
    let found = blamed(json!({ "count": 1 }), json!({ "count": 1 }), Some(json!({ "count": 2 })));
    assert_eq!(found, ["one unfailing node answers 2"]);
}

#[test]
fn an_answer_that_warns_is_neither_blamed_nor_taken_for_the_right_one() {
    let warning = json!({ "count": 1, "warnings": [{ "message": "mutes of west may be missing" }] });
    assert_eq!(blamed(warning.clone(), json!({ "count": 2 }), Some(json!({ "count": 2 }))), [""; 0]);
    assert_eq!(blamed(warning, json!({ "count": 3 }), Some(json!({ "count": 2 }))), ["one unfailing node answers 2"]);
}

/// Whether the input is unknown after a request without a response: of `d1`, of `d2`, and of the whole site.
fn unknown_after(path: &str) -> [bool; 3] {
    let mut evidence = Pair::honest().stage().evidence;
    evidence.witness.oracle.note_uncertain("west", &Question::new("POST", path, None));
    let unknown = UnknownInput::of(&evidence, &evidence.scenario.nodes[0]);
    [Some("d1"), Some("d2"), None].map(|device| unknown.concerns(&asked(device)))
}

#[test]
fn a_request_without_a_response_leaves_the_input_of_other_devices_known() {
    assert_eq!(unknown_after("/v1/devices/d1/corrections"), [true, false, true]);
    assert_eq!(unknown_after("/v1/devices/d1/rename"), [true; 3]);
    assert_eq!(unknown_after("/v1/mutes"), [true; 3]);
}
