//! Each place that has the events of a device also knows the device.

use std::process::Command;

use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect},
    support::{
        MILLPOND, Node, folder,
        site::{Place, has_members},
        write,
    },
};

const PRESSES: &str = "[[device_types]]\nname = \"press\"\ndevices = [\"press-*\"]\n";
const TENANTS: &str = r#"
[[cloud.sites]]
site = "mill"
tenant = "acme"

[[cloud.sites]]
site = "forge"
tenant = "zenith"
"#;

fn send(node: &Node, device: &str, force: i64) {
    let event = json!({ "device": device, "force": force }).to_string();
    assert_eq!(node.post("/v1/telemetry", "application/json", &event), Some(200));
}

/// The values of a query, or nothing if it fails.
fn forces(node: &Node, parameters: &str) -> Vec<f64> {
    let response = node.try_get(&format!("/v1/query?metric=force&{parameters}")).unwrap_or_default();
    response["points"].as_array().into_iter().flatten().filter_map(|point| point[1].as_f64()).collect()
}

#[test]
fn a_survivor_knows_the_devices_of_a_node_that_was_alone() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", "");
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    send(&north, "press-1", 10);
    let joined = Place::join(&mill, "south");
    let south = joined.start(&config, &[]);
    has_members(&south, 2);
    south.wait_for("the copy", |south| {
        let has_begun = south.metric("millpond_site_copied_records_total") > 0.0;
        (has_begun && north.metric("millpond_site_records_lacking_copies") == 0.0).then_some(())
    });
    north.kill();
    let url = format!("http://{}", south.http);
    south.wait_for("the removal", |_| {
        let mut remove = Command::new(MILLPOND);
        remove.args(["node", "remove", "north", "--force", "--url", &url, "--data"]).arg(joined.data());
        remove.output().expect("it runs").status.success().then_some(())
    });
    assert_eq!(forces(&south, "device_id=press-1"), [10.0]);
    let value = south
        .wait_for("the values", |south| south.try_get("/v1/devices/press-1/values")?["values"][0]["value"].as_f64());
    assert_eq!(value, 10.0);
}

#[test]
fn promql_in_a_cloud_has_the_types_of_its_sites() {
    let folder = folder();
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &["site.listen=127.0.0.1:0"]);
    let (mill, north) = Place::found("mill", "north", &write(folder.path(), "edge.toml", PRESSES), &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    send(&north, "press-1", 10);
    send(&north, "saw-1", 20);
    let labels = |node: &Node, path: &str| -> Vec<Value> {
        let response = node.get(&format!("/prometheus/api/v1/query?query={path}"));
        response["data"]["result"].as_array().into_iter().flatten().map(|series| series["metric"].clone()).collect()
    };
    let of_presses = "force%7Btype%3D%22press%22%7D";
    let at_site = labels(&north, of_presses);
    assert_eq!(at_site, [json!({ "__name__": "force", "device": "press-1", "type": "press" })]);
    above.wait_for("the press", |above| (labels(above, of_presses) == at_site).then_some(()));
    assert_eq!(above.get("/prometheus/api/v1/label/type/values")["data"], json!(["press"]));
}

#[test]
fn a_login_with_all_tenants_finds_the_device_of_one() {
    let folder = folder();
    let cloud_data = folder.path().join("cloud");
    let above = cloud(&cloud_data, &write(folder.path(), "cloud.toml", TENANTS), &["site.listen=127.0.0.1:0"]);
    let config = write(folder.path(), "edge.toml", "");
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    let (forge, anvil) = Place::found("forge", "anvil", &config, &[]);
    for place in [&mill, &forge] {
        connect(std::slice::from_ref(place), &above, &cloud_data);
    }
    for (node, device, force) in [(&north, "saw", 1), (&anvil, "saw", 2), (&north, "oven", 3), (&north, "press", 4)] {
        send(node, device, force);
    }
    above.wait_for("the press", |above| (forces(above, "device_id=press") == [4.0]).then_some(()));
    above.wait_for("the saw", |above| (forces(above, "device_id=saw&tenant=zenith") == [2.0]).then_some(()));
    assert_eq!(forces(&above, "device_id=press&tenant=zenith"), [0.0; 0]);

    above.wait_for("the refusal", |above| {
        let (status, body) = above.respond("/v1/query?device_id=saw&metric=force");
        (status == 400 && body.contains("add ?tenant=acme")).then_some(())
    });
    send(&above, "oven", 5);
    assert_eq!(forces(&above, "device_id=oven"), [5.0]);
}
