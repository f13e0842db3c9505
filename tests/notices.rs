//! A notice that one node raises is in each answer that it concerns, wherever that is asked for.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

use millpond_actors::{STORE_FILE, panes::skipped::Skipped};
use millpond_cluster::identity::files::INVENTORY;
use millpond_core::{
    disk::BlockDevice,
    losses::{LossKind, Losses},
    record::{self, Class, RecordKind},
    time::{Span, Timestamp},
};
use millpond_store::{Append, Commit, Options, RowKind, Store};
use serde_json::{Value, json};

use crate::{
    cloud::{cloud, connect, trust},
    support::{
        Node, folder,
        site::{Place, has_members},
        write,
    },
};

const CONFIG: &str = r#"
site.ack = "local"

[[windows]]
name = "ten"
size = "10s"
idle_after = "1s"
"#;

#[derive(Clone, Copy, PartialEq)]
enum Reads {
    Events,
    Panes,
    Alerts,
}

use Reads::{Alerts, Events, Panes};

/// A part of the text of each kind of notice, and the answers that it concerns.
type Kind = (&'static str, &'static [Reads]);

const STORED: [Kind; 5] = [
    ("may have been wrong", &[Events, Panes]),
    ("a clone of it has run", &[Events, Panes, Alerts]),
    ("its commit log was lost", &[Events, Panes, Alerts]),
    ("cannot be read (MP0402)", &[Events, Panes]),
    ("may lack events of", &[Panes]),
];
const UNREACHABLE: Kind = ("it does not respond", &[Events, Panes, Alerts]);
const UNKNOWN_END: Kind = ("may be lost with its disk", &[Events, Panes, Alerts]);

/// A node that is asked about the mill.
struct Asked<'a> {
    place: &'a str,
    node: &'a Node,
    is_of_mill: bool,
}

#[derive(Debug)]
struct JournalFile(File);

impl BlockDevice for JournalFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

/// Leaves in a stopped node's folder what a wrong clock, a clone, a lost log, damage and a failed window leave there.
fn store_troubles(data: &Path, first: Timestamp, last: Timestamp) {
    let mut losses = Losses::default();
    let clone = losses.note(last, LossKind::Clones.of("south", "they are only on its disk"), 1).expect("it is new");
    let misdated = json!({ "doubted": [{ "first": first, "last": last }], "dated_since": null, "is_wrong": false });
    let skipped = Skipped { device: "press".into(), first, last, count_twice: false };
    let commit = Commit {
        records: vec![Append::new(RecordKind::LeftOut, vec![0xc1])],
        puts: vec![
            RowKind::Loss.put(&99_u16.to_be_bytes(), record::encode(clone).into()),
            RowKind::Misdated.put(b"", record::encode(&misdated).into()),
            RowKind::Poison.put(b"\0\0\0\0\0\0\0\0press", record::encode(&skipped).into()),
        ],
        now_ms: last.as_millis(),
        ..Commit::default()
    };
    let path = data.join(STORE_FILE);
    let open = move || Ok(Box::new(JournalFile(File::options().read(true).write(true).open(&path)?)) as _);
    let (mut store, _) = Store::open(Box::new(open), Options::default(), Default::default()).expect("it opens");
    store.commit(&commit).expect("it commits");

    let path = data.join(INVENTORY);
    let mut inventory: Value = serde_json::from_slice(&std::fs::read(&path).expect("it exists")).expect("JSON");
    inventory["losses"] = json!([{ "after": first.as_millis(), "before": last.as_millis() }]);
    std::fs::write(path, inventory.to_string()).expect("it is written");
}

impl Asked<'_> {
    /// The response of each reader that this place has, with what it reads.
    fn responses(&self, first: Timestamp, last: Timestamp) -> Vec<(Reads, String, String)> {
        let [start, end] = [first, last].map(Timestamp::as_millis);
        let site = if self.is_of_mill { "" } else { "&site=mill" };
        let range = format!("start={start}&end={end}{site}");
        let selector = if self.is_of_mill { "force" } else { "force%7Bsite%3D%22mill%22%7D" };
        let mut paths = vec![
            (Events, format!("/v1/query?device_id=press&metric=force&{range}")),
            (Events, format!("/v1/query?metric=force&aggregate=sum&step=1m&{range}")),
            (Events, format!("/prometheus/api/v1/query?query=sum_over_time({selector}%5B1m%5D)&time={}", end / 1000)),
            (Events, format!("/v1/tables/gaps.csv?{}", site.trim_start_matches('&'))),
            (Panes, format!("/v1/windows/ten?{range}")),
        ];
        if self.is_of_mill {
            paths.push((Panes, "/v1/windows/ten/late".to_owned()));
            paths.push((Alerts, format!("/v1/alerts/journal?{range}")));
        } else {
            paths.push((Alerts, "/v1/alerts?site=mill".to_owned()));
        }
        let ask = |(reads, path): (Reads, String)| {
            let (_, body) = self.node.respond(&path);
            (reads, path, body)
        };
        let mut responses = Vec::from_iter(paths.into_iter().map(ask));
        let path = format!("/v1/scan?{}", site.trim_start_matches('&'));
        let scan = json!({ "metrics": ["force"], "start": start, "end": end }).to_string();
        let request = ureq::post(format!("http://{}{path}", self.node.http)).content_type("application/json");
        let body = request.send(scan).and_then(|mut response| response.body_mut().read_to_string());
        responses.push((Events, path, body.unwrap_or_default()));
        responses
    }

    fn finds(&self, kinds: &[Kind], first: Timestamp, last: Timestamp) {
        let mut shown = Vec::new();
        self.node.wait_for(&format!("the notices at {}", self.place), |_| {
            let mut silent = Vec::new();
            for (reads, path, body) in self.responses(first, last) {
                let lacks = |(words, concerned): &&Kind| concerned.contains(&reads) && !body.contains(words);
                silent.extend(kinds.iter().filter(lacks).map(|(words, _)| format!("{path} lacks `{words}`")));
            }
            if silent != shown {
                eprintln!("at {}: {silent:#?}", self.place);
                shown.clone_from(&silent);
            }
            silent.is_empty().then_some(())
        });
    }
}

#[test]
fn each_kind_of_notice_is_found_by_each_reader_at_each_place() {
    let folder = folder();
    let config = write(folder.path(), "edge.toml", CONFIG);
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    let places = [Place::join(&mill, "south"), mill];
    let [of_south, of_north] = &places;
    let south = of_south.start(&config, &[]);
    has_members(&north, 2);
    let cloud_data = folder.path().join("cloud");
    let center = cloud(&cloud_data, &write(folder.path(), "cloud.toml", ""), &[]);
    connect(&places, &center, &cloud_data);
    let (bakery, oven) = Place::found("bakery", "oven", &config, &[]);
    let certificate = |place: &Place| place.data().join("identity/site.crt").display().to_string();
    let classes = Class::ALL.map(Class::name).join(",");
    let address = north.site.expect("it is in a site").to_string();
    trust(&[&certificate(of_north), "--classes", "pane", "--address", &address], &bakery.data());
    places.iter().for_each(|place| drop(trust(&[&certificate(&bakery), "--classes", &classes], &place.data())));

    assert_eq!(north.post("/v1/telemetry", "application/json", r#"{"device":"clock","v":1}"#), Some(200));
    let now_ms = north.get("/v1/devices/clock")["last_seen"].as_i64().expect("the node tells its time");
    let last = Timestamp::from_millis(now_ms / 60_000 * 60_000);
    let first = last.saturating_sub(Span::from_secs(60));
    let event = |second: i64| json!({ "device": "press", "ts": first.as_millis() + second * 1000, "force": 1 });
    assert_eq!(
        north.post("/v1/telemetry", "application/json", &Value::from_iter((1..60).map(event)).to_string()),
        Some(200)
    );
    let query = format!("/v1/query?device_id=press&metric=force&site=mill&start={first}&end={last}");
    for node in [&south, &oven, &center] {
        let is_whole = |answer: &Value| answer["points"][58].is_array() && answer["warnings"].is_null();
        node.wait_for("all events, without a warning", |node| node.try_get(&query).filter(is_whole));
    }

    north.terminate();
    store_troubles(&of_north.data(), first, last);
    let north = of_north.start(&config, &[]);
    let at_node = Asked { place: "the node", node: &north, is_of_mill: true };
    let at_other_site = Asked { place: "another site", node: &oven, is_of_mill: false };
    let in_cloud = Asked { place: "the cloud", node: &center, is_of_mill: false };
    for asked in [&at_node, &Asked { place: "a peer", node: &south, is_of_mill: true }, &at_other_site, &in_cloud] {
        asked.finds(&STORED, first, last);
    }
    let reasons = north.get("/v1/overview")["reasons"].to_string();
    assert!(reasons.contains("a clone of south") && reasons.contains("MP0402"), "{reasons}");

    south.kill();
    [&at_node, &at_other_site, &in_cloud].iter().for_each(|asked| asked.finds(&[UNREACHABLE], first, last));
    let remove = |north: &Node| ureq::delete(format!("http://{}/v1/site/members/south", north.http)).call().ok();
    north.wait_for("the removal", remove);
    [&at_node, &at_other_site, &in_cloud].iter().for_each(|asked| asked.finds(&[UNKNOWN_END], first, last));
}
