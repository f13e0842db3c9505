//! A node as a child process, and the smallest clients that can talk to it.

pub mod crowd;
pub mod mqtt;
mod ports;
pub mod relay;
pub mod site;
pub mod tls;

use std::{
    io::{BufRead, BufReader, Read},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, ChildStdout, Command, Stdio},
    time::{Duration, Instant},
};

use serde_json::Value;

pub use self::ports::free;

pub const MILLPOND: &str = env!("CARGO_BIN_EXE_millpond");

/// A running `millpond edge`, killed when dropped.
pub struct Node {
    child: Child,
    /// Stays open: a node that restarts itself prints another line.
    _out: BufReader<ChildStdout>,
    pub mqtt: SocketAddr,
    pub http: SocketAddr,
    /// The address on which it listens for its peers, unless it was alone at its start.
    pub site: Option<SocketAddr>,
}

impl Node {
    /// Starts a node on free loopback ports without logins, and waits until its listeners are open.
    pub fn start(data: &Path, config: Option<&Path>, set: &[&str]) -> Node {
        let mut command = Command::new(MILLPOND);
        arguments(&mut command, data, config, set);
        Node::launch(command)
    }

    /// Starts any command that runs a node.
    pub fn launch(mut command: Command) -> Node {
        let mut child = command.stdout(Stdio::piped()).spawn().expect("the node starts");
        let mut out = BufReader::new(child.stdout.take().expect("piped"));
        let mut lines = out.by_ref().lines();
        let line = lines.find_map(|line| line.ok().filter(|line| line.starts_with("ready"))).expect("a `ready` line");
        let word = |key: &str| line.split_whitespace().find_map(|word| word.strip_prefix(key));
        let address = |key: &str| word(key).map(|word| word.parse().expect("an address"));
        let (mqtt, http) = (address("mqtt=").expect("a door"), address("http=").expect("a door"));
        Node { mqtt, http, site: address("site="), child, _out: out }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// `kill -9`.
    pub fn kill(mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Asks the node to end, and waits for it.
    pub fn terminate(mut self) {
        let status = Command::new("kill").args(["-TERM", &self.pid().to_string()]).status().expect("kill runs");
        assert!(status.success());
        let ended = self.child.wait().expect("the node ends");
        assert!(ended.success(), "the node ended with {ended}");
    }

    /// The status and the body of a GET.
    pub fn respond(&self, path: &str) -> (u16, String) {
        let mut response = agent().get(format!("http://{}{path}", self.http)).call().expect("an answer");
        let body = response.body_mut().with_config().limit(1 << 30).read_to_string().expect("a body");
        (response.status().as_u16(), body)
    }

    /// GET as JSON.
    pub fn get(&self, path: &str) -> Value {
        let (status, body) = self.respond(path);
        assert_eq!(status, 200, "GET {path}: {body}");
        serde_json::from_str(&body).expect("JSON")
    }

    /// `None` unless the status is 200.
    pub fn try_get(&self, path: &str) -> Option<Value> {
        let (status, body) = self.respond(path);
        (status == 200).then(|| serde_json::from_str(&body).expect("JSON"))
    }

    /// The sum of a metric over its labels; 0 when it was never counted.
    pub fn metric(&self, name: &str) -> f64 {
        let mut response = agent().get(format!("http://{}/metrics", self.http)).call().expect("an answer");
        let text = response.body_mut().read_to_string().expect("a body");
        let values = text.lines().filter_map(|line| line.strip_prefix(name));
        values
            .filter(|rest| rest.starts_with([' ', '{']))
            .filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok())
            .sum()
    }

    /// Sends a POST request. Returns the status, or `None` if the connection broke.
    pub fn post(&self, path: &str, content_type: &str, body: &str) -> Option<u16> {
        post(self.http, path, content_type, body)
    }

    /// Polls until `f` returns a value. A costly question, such as a report, is asked less often, so that the node has
    /// time for the work that is awaited.
    pub fn wait_for<T>(&self, what: &str, mut f: impl FnMut(&Node) -> Option<T>) -> T {
        let started = Instant::now();
        loop {
            let asked = Instant::now();
            if let Some(found) = f(self) {
                return found;
            }
            assert!(started.elapsed() < Duration::from_secs(60), "waited a minute for {what}");
            std::thread::sleep((4 * asked.elapsed()).clamp(Duration::from_millis(20), Duration::from_secs(1)));
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn arguments(command: &mut Command, data: &Path, config: Option<&Path>, set: &[&str]) {
    arguments_as(command, "edge", data, config, set);
}

/// The same for another role.
pub fn arguments_as(command: &mut Command, role: &str, data: &Path, config: Option<&Path>, set: &[&str]) {
    command.arg(role);
    if let Some(config) = config {
        command.arg("--config").arg(config);
    }
    let data = format!("node.data={}", data.display());
    let (mqtt, http) = (format!("mqtt.listen={}", free()), format!("http.listen={}", free()));
    let common = [mqtt.as_str(), http.as_str(), "mqtt.anonymous=true", "http.anonymous=true", "log.level=warn"];
    for set in common.iter().copied().chain([data.as_str()]).chain(set.iter().copied()) {
        command.args(["--set", set]);
    }
}

fn agent() -> ureq::Agent {
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .timeout_global(Some(Duration::from_secs(60)))
        .build()
        .into()
}

pub fn post(http: SocketAddr, path: &str, content_type: &str, body: &str) -> Option<u16> {
    let response = agent().post(format!("http://{http}{path}")).header("content-type", content_type).send(body);
    response.ok().map(|response| response.status().as_u16())
}

/// A folder of its own for a test, removed when dropped.
pub fn folder() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary folder")
}

pub fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
    let path = folder.join(name);
    std::fs::write(&path, text).expect("a file");
    path
}

/// Runs a program to its end; its output on success.
pub fn run(command: &mut Command) -> String {
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let mut out = String::new();
    child.stdout.take().expect("piped").read_to_string(&mut out).expect("text");
    let status = child.wait().expect("it ends");
    assert!(status.success(), "{command:?} ended with {status}: {out}");
    out
}

/// Calls `f` with each file below a folder, except for what was built or installed there.
pub fn files(folder: &Path, f: &mut impl FnMut(&Path)) {
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if !path.is_dir() {
            f(&path);
        } else if !path.ends_with("target") && !path.ends_with("node_modules") {
            files(&path, f);
        }
    }
}

/// Calls `f` with each Rust file below a folder.
pub fn sources(folder: &Path, f: &mut impl FnMut(&Path, &str)) {
    files(folder, &mut |path| {
        if path.extension().is_some_and(|extension| extension == "rs") {
            f(path, &std::fs::read_to_string(path).expect("a text"));
        }
    });
}
