//! Traces from a device with OpenTelemetry's SDK, through a node, to a cloud.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    sync::mpsc,
};

use serde_json::Value;

use crate::{
    cloud::{cloud, connect},
    support::{Node, folder, run, site::Place, write},
};

fn python(script: &str) -> Command {
    let mut command = Command::new("python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/").to_owned() + script);
    command
}

struct Collector {
    child: Child,
    url: String,
    lines: mpsc::Receiver<String>,
}

impl Collector {
    fn start() -> Collector {
        let mut child = python("collector.py").stdout(Stdio::piped()).spawn().expect("the collector starts");
        let (out, (sender, lines)) = (BufReader::new(child.stdout.take().expect("piped")), mpsc::channel());
        std::thread::spawn(move || out.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Collector { child, url: lines.recv().expect("its address"), lines }
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The span of this name and its successful descendants.
fn chain(spans: &[Value], name: &str) -> Vec<Value> {
    let child = |parent: &&Value| {
        spans
            .iter()
            .find(|span| span["parent"] == parent["id"] && span["trace"] == parent["trace"] && span["error"] == "")
    };
    std::iter::successors(spans.iter().find(|span| span["name"] == name), child).cloned().collect()
}

#[test]
#[ignore = "needs Python with tests/requirements.txt"]
fn one_trace_spans_device_node_uplink_and_cloud() {
    let (folder, collector) = (folder(), Collector::start());
    let config = format!("[traces]\nurl = \"{}\"\nsample = 0.0\nheaders = {{ X-Team = \"mill\" }}\n", collector.url);
    let (config, cloud_data) = (write(folder.path(), "edge.toml", &config), folder.path().join("cloud"));
    let above = cloud(&cloud_data, &config, &["site.listen=127.0.0.1:0", "node.name=above"]);
    let (mill, north) = Place::found("mill", "north", &config, &[]);
    connect(std::slice::from_ref(&mill), &above, &cloud_data);
    run(python("traced_device.py").arg(&collector.url).args([north.mqtt, north.http].map(|at| at.port().to_string())));
    let mut spans: Vec<Value> = Vec::new();
    for protocol in ["mqtt", "http"] {
        let trace = north.wait_for("the whole trace", |_| {
            spans.extend(collector.lines.try_iter().map(|line| line.parse::<Value>().expect("JSON")));
            Some(chain(&spans, protocol)).filter(|trace| trace.len() == 4)
        });
        let all = |key: &str| trace.iter().map(|span| span[key].clone()).collect::<Vec<_>>();
        assert_eq!(all("name"), [protocol, "receive", "deliver", "store"]);
        assert_eq!(all("sender"), ["press-1", "north", "north", "above"]);
        assert_eq!(all("millpond.peer")[2..], ["cloud", "mill"]);
        assert!(all("took").iter().all(|took| took.as_i64() > Some(0)));
        assert_eq!(trace[1]["network.protocol.name"], protocol);
        assert_eq!(trace[1]["millpond.device"], "press-1");
        assert_eq!(trace[1]["millpond.events.accepted"], 1);
    }
    [north, above].into_iter().for_each(Node::terminate);
}
