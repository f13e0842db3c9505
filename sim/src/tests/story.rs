//! Scenarios that consist of requests and assertions.

use std::fmt::Write;

use serde_json::{Value, json};

use super::run;

/// The beginning of each run, in epoch seconds. It is a whole hour.
const START: i64 = 1_795_161_600;

const NODES: [&str; 3] = ["north", "south", "west"];

/// A scenario of requests and assertions.
pub struct Story {
    pub text: String,
    pub nodes: usize,
}

impl Story {
    pub fn new(nodes: usize, config: &str) -> Story {
        let mut text = "name = 'derived'\nabout = 'Results follow their inputs.'\nstart = '2026-11-20T08:00:00Z'\n\
                        duration = '90s'\nsettle = '120s'\npromises = ['assertions_hold']\n"
            .to_owned();
        for name in &NODES[..nodes] {
            writeln!(text, "[[node]]\nname = '{name}'\nsite = 'mill'\n[node.config]\n{config}").unwrap();
        }
        Story { text, nodes }
    }

    pub fn request(&mut self, second: usize, node: usize, send: &str, body: &str) {
        let mut nodes = NODES[..self.nodes].to_vec();
        nodes.rotate_left(node % self.nodes);
        writeln!(
            self.text,
            "[[request]]\nat = '{second}s'\nnodes = {nodes:?}\nsend = '{send}'\nbody = {}",
            json!(body)
        )
        .unwrap();
    }

    /// Each event has its device, its second after the start, and its metrics.
    pub fn send(&mut self, second: usize, node: usize, events: impl IntoIterator<Item = (&'static str, i64, Value)>) {
        let lines = events.into_iter().map(|(device, second, mut event)| {
            event["device"] = device.into();
            event["ts"] = ms(second).into();
            format!("{event}\n")
        });
        self.request(second, node, "POST /v1/telemetry", &String::from_iter(lines));
    }

    pub fn expect(&mut self, path: &str, pick: &str, condition: &str) {
        writeln!(self.text, "[[assert]]\nget = '{path}'\npick = '{pick}'\n{condition}").unwrap();
    }

    /// A metric has exactly these readings, each at its second after the start.
    pub fn expect_points(&mut self, device: &str, metric: &str, points: &[(i64, f64)]) {
        let path = format!("/v1/query?device_id={device}&metric={metric}&start={}&end={}", ms(-3600), ms(3600));
        let points = Vec::from_iter(points.iter().map(|(second, value)| (ms(*second), value)));
        self.expect(&path, "/points", &format!("equals = {}", json!(points)));
    }

    pub fn kill(&mut self, second: usize, node: usize, down: &str) {
        let name = NODES[node];
        writeln!(self.text, "[[fault]]\nat = '{second}s'\nkind = 'kill'\nnode = '{name}'\ndown = '{down}'").unwrap();
    }

    pub fn expect_pane(&mut self, window: &str, key: &str, [start, end]: [i64; 2], values: &[f64]) {
        let path = format!("/v1/windows/{window}?key={key}&start={}&end={}", ms(start), ms(end));
        let sum: f64 = values.iter().sum();
        self.expect(&path, "/panes/0/metrics/v", &format!("equals = {{ count = {}, sum = {sum:?} }}", values.len()));
    }

    pub fn check(&self, seed: u64) {
        let report = run(&self.text, seed).report;
        assert_eq!(
            report.holds(crate::promise::Promise::AssertionsHold),
            Some(true),
            "seed {seed}: {:#?}",
            report.broken
        );
    }
}

pub fn ms(second: i64) -> i64 {
    (START + second) * 1000
}
