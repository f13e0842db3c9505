//! The checkpoints that released versions have written. `golden/checkpoints` has the journal of each, without the space
//! that it reserves for a full disk.

use std::{fs::File, path::Path};

use flate2::read::GzDecoder;
use serde_json::{Value, json};

use crate::support::{Node, folder};

const START_MS: i64 = 1_760_000_010_000;

fn event(second: i64) -> String {
    json!({ "device": "press-1", "ts": START_MS + second * 1000, "seq": second + 1, "heat": 90 }).to_string()
}

/// The first of the items that is wanted.
fn wait_for_item(node: &Node, path: &str, list: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    node.wait_for(path, |node| node.get(path)[list].as_array()?.iter().find(|item| is_wanted(item)).cloned())
}

#[test]
fn open_windows_and_pending_rules_of_every_release_continue() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/checkpoints");
    for release in ["v0.1", "v0.2", "v0.3"] {
        let data = folder();
        let packed = File::open(golden.join(format!("{release}.redb.gz"))).expect("a golden journal");
        let mut journal = File::create(data.path().join("millpond.redb")).expect("a file");
        std::io::copy(&mut GzDecoder::new(packed), &mut journal).expect("it unpacks");
        drop(journal);

        let node = Node::start(data.path(), Some(&golden.join("node.toml")), &["node.name=north"]);
        let events = Vec::from_iter((15..30).chain([100]).map(event)).join("\n");
        assert_eq!(node.post("/v1/telemetry", "application/x-ndjson", &events), Some(200));
        for window in ["tumbling", "sliding", "session"] {
            // The pane is listed as open until the window has read the last event.
            let is_first_and_closed = |pane: &Value| pane["start"] == START_MS && pane["open"] != true;
            let pane = wait_for_item(&node, &format!("/v1/windows/{window}"), "panes", is_first_and_closed);
            assert_eq!(pane["metrics"]["heat"]["count"], 30, "{release}: {pane}");
        }
        let alert = wait_for_item(&node, "/v1/alerts", "alerts", |alert| alert["state"] == "firing");
        assert_eq!(alert["fired"], START_MS + 20_000, "{release}: {alert}");
        node.terminate();
    }
}
