//! A site delivers to a cloud under load while its nodes are replaced one after another: by a new version, from a backup,
//! and from their peers.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    cloud::{cloud, connect},
    support::{
        MILLPOND, Node,
        crowd::{Crowd, DEVICES, EVENTS, event, expected, series},
        folder, run,
        site::{Place, has_members, three_of},
        write,
    },
};

const CONFIG: &str = "[site]\nreplicas = 1\nack = \"site\"\n";

/// Removes the data of a node, as a new disk would; `stays` is what was kept elsewhere.
fn lose_disk(data: &Path, stays: &[&str]) {
    for entry in std::fs::read_dir(data).expect("a folder") {
        let path = entry.expect("an entry").path();
        if !stays.iter().any(|name| path.ends_with(name)) {
            if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }.expect("removed");
        }
    }
}

#[test]
#[ignore = "slow: its load needs optimized code"]
fn a_site_loses_nothing_while_its_nodes_are_replaced() {
    replace_the_nodes_of(Path::new(MILLPOND));
}

#[test]
#[ignore = "needs the program of the last release in MILLPOND_EARLIER"]
fn a_site_of_the_last_release_loses_nothing_while_it_is_upgraded() {
    replace_the_nodes_of(&last_release());
}

/// A node of the last release stays below the lowest level as long as it meets no peer that has reached that.
#[test]
#[ignore = "needs the program of the last release in MILLPOND_EARLIER"]
fn a_peer_below_the_lowest_level_is_named_and_not_raised_until_it_is_upgraded() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let (north, founder) = Place::found("mill", "north", &config, &[]);
    let mut south = Place::join(&north, "south");
    let west = Place::join(&north, "west");
    founder.terminate();
    south.program = last_release();
    let old = south.start(&config, &[]);
    let new = west.start(&config, &[&format!("site.seeds=[\"{}\"]", south.listen)]);
    new.wait_for("the reason", |new| new.get("/healthz").to_string().contains("south is not linked").then_some(()));
    assert_eq!(old.get("/v1/site/upgrade")["level"], 4);

    old.terminate();
    let data = format!("--set=node.data={}", south.data().display());
    let validated =
        Command::new(MILLPOND).args(["validate", "--strict", &data]).arg(&config).output().expect("it runs");
    assert!(!validated.status.success() && String::from_utf8_lossy(&validated.stderr).contains("MP0409"));
    south.program = MILLPOND.into();
    let upgraded = south.start(&config, &[]);
    has_members(&new, 2);
    [new, upgraded].into_iter().for_each(Node::terminate);
}

fn last_release() -> PathBuf {
    let earlier = std::env::var("MILLPOND_EARLIER").expect("MILLPOND_EARLIER names the program of a release");
    let version = |program: &str| run(Command::new(program).arg("--version"));
    assert_ne!(version(&earlier), version(MILLPOND), "MILLPOND_EARLIER is this version");
    earlier.into()
}

/// The site starts with the program `earlier`, and ends with this one.
fn replace_the_nodes_of(earlier: &Path) {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (mut places, nodes) = three_of(earlier, &config, &[]);
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    connect(&places, &above, &cloud_data);
    for node in &nodes {
        node.wait_for("the uplink", |node| (node.metric("millpond_uplink_connected") == 1.0).then_some(()));
    }
    let crowd = Crowd::begin(&nodes);
    let mut nodes = nodes.map(Some);
    let back = |crowd: &Crowd, nodes: &mut [Option<Node>; 3], at: usize, place: &Place, members| {
        let node = place.start(&config, &[]);
        crowd.address(at, Some(node.mqtt));
        nodes[at] = Some(node);
        nodes.iter().flatten().for_each(|node| has_members(node, members));
    };

    // An upgrade: each node stops when its peers are healthy.
    for (at, place) in places.iter_mut().enumerate() {
        crowd.reaches(10 + 15 * at);
        crowd.address(at, None);
        nodes[at].take().expect("it runs").terminate();
        place.program = MILLPOND.into();
        back(&crowd, &mut nodes, at, place, 3);
    }

    // A node with the earlier program joins, and learns the level of the site.
    let mut east = Place::join(&places[0], "east");
    east.program = earlier.into();
    let joined = east.start(&config, &[]);
    has_members(&joined, 4);
    joined.wait_for("the level", |node| (node.get("/v1/site/upgrade")["level"].as_u64() >= Some(5)).then_some(()));

    // A machine is lost and replaced from its backup.
    let (target, data) = (folder.path().join("backup"), places[1].data());
    let node = nodes[1].as_ref().expect("it runs");
    let url = format!("http://{}", node.http);
    run(Command::new(MILLPOND).arg("backup").arg(&target).args(["--url", &url, "--data"]).arg(&data));
    crowd.reaches(60);
    crowd.address(1, None);
    nodes[1].take().expect("it runs").kill();
    lose_disk(&data, &[]);
    run(Command::new(MILLPOND).arg("restore").arg(&target).arg("--data").arg(&data));
    back(&crowd, &mut nodes, 1, &places[1], 4);

    // Another one returns with an empty disk and its identity.
    crowd.reaches(80);
    crowd.address(2, None);
    nodes[2].take().expect("it runs").kill();
    lose_disk(&places[2].data(), &["identity"]);
    back(&crowd, &mut nodes, 2, &places[2], 4);

    crowd.reaches(100);
    let nodes = nodes.map(|node| node.expect("it runs"));
    for (place, node) in places.iter().zip(&nodes) {
        for device in 0..DEVICES {
            let found = series(node, device);
            assert_eq!(found, expected(device, EVENTS), "dev-{device} at {}: lost or doubled", place.name);
        }
    }
    for device in 0..DEVICES {
        let expected = expected(device, EVENTS);
        above.wait_for("each event once in the cloud", |above| (series(above, device) == expected).then_some(()));
    }
    assert_eq!(nodes[0].post("/v1/telemetry", "application/json", &event(0, EVENTS)), Some(200));
    nodes.into_iter().chain([joined, above]).for_each(Node::terminate);
}
