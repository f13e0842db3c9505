//! Damaged state files, in the data directory of a real node.

use std::{fs, process::Command};

use serde_json::json;

use crate::support::{MILLPOND, Node, arguments_as, folder, run, write};

const RULES: &str =
    "[[rules]]\nname = \"cold\"\nwhen = { type = \"threshold\", metric = \"heat\", op = \"<\", value = 5.0 }\n";

fn assert_degraded(node: &Node, reason: &str) {
    let health = node.get("/healthz");
    assert!(health["status"] == "degraded" && health["reasons"].to_string().contains(reason), "{health}");
}

#[test]
fn damaged_definitions_are_kept_and_reported_until_the_operator_deletes_them() {
    let (data, files) = (folder(), folder());
    let damaged = &include_str!("golden/state/definitions.json")[..100];
    write(data.path(), "definitions.json", damaged);
    let node = Node::start(data.path(), None, &[]);
    assert_degraded(&node, "definitions.json is damaged");
    let rules = write(files.path(), "rules.toml", RULES);
    run(Command::new(MILLPOND).args(["rules", "apply"]).arg(rules).arg(format!("--url=http://{}", node.http)));
    node.terminate();

    let (node, moved) = (Node::start(data.path(), None, &[]), data.path().join("damaged/definitions.json.1"));
    assert_degraded(&node, "damaged/definitions.json.1");
    assert_eq!(node.get("/v1/site/definitions/rules")["texts"][0]["name"], "cold");
    assert_eq!(fs::read_to_string(&moved).expect("it is kept"), damaged);
    fs::remove_file(moved).expect("it exists");
    assert_eq!(node.get("/healthz")["reasons"], json!([]));
}

#[test]
fn a_cloud_with_damaged_rollouts_runs_but_does_not_replace_them() {
    let data = folder();
    fs::create_dir(data.path().join("control")).expect("a folder");
    write(data.path(), "control/rollouts.json", "{");
    for _ in 0..2 {
        let mut command = Command::new(MILLPOND);
        arguments_as(&mut command, "cloud", data.path(), None, &["site.listen=127.0.0.1:0"]);
        let cloud = Node::launch(command);
        assert_degraded(&cloud, "control/rollouts.json is damaged");
        let listed = Command::new(MILLPOND).args(["rollout", "list", &format!("--url=http://{}", cloud.http)]).output();
        let listed = listed.expect("it runs");
        assert!(
            !listed.status.success() && String::from_utf8_lossy(&listed.stderr).contains("is damaged"),
            "{listed:?}"
        );
        cloud.terminate();
        assert!(!data.path().join("control/rollouts.json").exists());
    }
}
