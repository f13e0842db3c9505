//! `millpond support`.

mod mask;

use std::{
    fmt::Write as _,
    io::Write as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use flate2::{Compression, write::GzEncoder};
use millpond_node::admin;
use serde_json::Value;

pub use self::mask::Masked;
use crate::{
    commands::{doctor, out, sim::words},
    exit,
    world::{World, os},
};

/// Responses of a running node that are part of the file, and their names in it.
const ROUTES: [(&str, &str); 12] = [
    ("/v1/actors", "actors.json"),
    ("/v1/overview", "overview.json"),
    ("/v1/journal", "journal.json"),
    ("/v1/drops", "drops.json"),
    ("/v1/backup", "backup.json"),
    ("/v1/topics", "topics.json"),
    ("/v1/notifications", "notifications.json"),
    ("/v1/site/members", "members.json"),
    ("/v1/site/ledger", "ledger.json"),
    ("/v1/uplinks", "uplinks.json"),
    ("/v1/cloud/sites", "cloud-sites.json"),
    ("/v1/alerts?state=firing", "alerts.json"),
];
/// Keys of responses with parts of what devices and users sent.
const CONTENT: [&str; 2] = ["payload", "last_value"];
const LOG_LINES: &str = "20000";
const LOG_BYTES_MAX: usize = 32 << 20;

/// Pack everything that helps to find a problem into one file, without secrets
///
/// The file contains logs, metrics, health, the masked configuration, versions, sizes and what `millpond doctor` finds. It contains no events.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond support
  millpond support --config edge.toml --log /var/log/millpond.log --output report.tar.gz")]
pub struct Args {
    /// File to write. Default: millpond-support-HOST-TIME.tar.gz in the working directory
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Log file of the node; may be repeated. Default: the systemd journal of the unit `millpond`
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
    /// For the node itself: read its recent log from standard input, and write the file to standard output
    #[arg(long, hide = true, conflicts_with = "output")]
    piped: bool,
    #[command(flatten)]
    node: doctor::Args,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let now = World::client().wall().to_string();
    let time = now.split('.').next().unwrap_or_default().replace(':', "-");
    let folder = format!("millpond-support-{}-{time}", os::host_name());
    let mut bundle = Bundle::default();
    if args.piped {
        bundle.add(
            "recent-log.txt",
            "the last lines of the running node's log",
            std::io::read_to_string(std::io::stdin())?,
        );
    }
    bundle.add("versions.txt", "versions of the program and the system", versions());
    match doctor::examine(&args.node).await {
        Ok(report) => bundle.add("doctor.txt", "what `millpond doctor` found", report.text(false)),
        Err(error) => bundle.add("doctor.txt", "why `millpond doctor` failed", format!("{error:#}\n")),
    }
    let (config_file, data, remote) = doctor::places(&args.node);
    bundle.masked = secrets(config_file.as_deref(), data.as_deref(), &args.node.set);
    if let Some(file) = &config_file {
        bundle.add(
            "configuration.toml",
            "the configuration, with secrets masked",
            mask::configuration(&text_of(file)).0,
        );
    }
    if let Some(data) = &data {
        bundle.add("sizes.txt", "names and sizes of the files in the data directory", sizes(data));
    }
    for (route, name) in ROUTES {
        if let Ok(mut found) = remote.get(route).await {
            without_content(&mut found);
            let text = serde_json::to_string_pretty(&found)? + "\n";
            bundle.add(name, &format!("response of {}", route.split('?').next().unwrap_or(route)), text);
        }
    }
    if let Ok(mut lines) = remote.client()?.lines("/metrics").await {
        let mut text = String::new();
        while let Ok(Some(line)) = lines.next().await {
            text.push_str(&line);
            text.push('\n');
        }
        bundle.add("metrics.txt", "all metrics", text);
    }
    for (at, log) in args.log.iter().enumerate() {
        match os::read(log) {
            Ok(bytes) => {
                let text = String::from_utf8_lossy(&bytes[bytes.len().saturating_sub(LOG_BYTES_MAX)..]).into_owned();
                bundle.add(&format!("log-{}.txt", at + 1), &format!("the end of {}", log.display()), text);
            }
            Err(error) => eprintln!("warning: cannot read {}: {error}", log.display()),
        }
    }
    if args.log.is_empty()
        && let Some(log) =
            os::output("journalctl", &["-u", "millpond", "-n", LOG_LINES, "--no-pager", "-o", "short-iso"])
    {
        bundle.add("log.txt", "the systemd journal of the unit `millpond`", log);
    }
    let path = args.output.unwrap_or_else(|| format!("{folder}.tar.gz").into());
    let packed = bundle.pack(&folder)?;
    if args.piped {
        return out(packed).map(|()| exit::OK);
    }
    os::write_secret(&path, &packed)?;
    eprintln!("{}, {}, contains:", path.display(), words::bytes(packed.len() as u64));
    for (name, about, _) in &bundle.files {
        eprintln!("  {name:<20} {about}");
    }
    eprintln!("Secrets are masked. Names of devices, users and hosts are not: look through it before you send it.");
    out(format!("{}\n", path.display()))?;
    Ok(exit::OK)
}

/// The secrets of a node's configuration, of its overrides and of its data directory.
pub fn secrets(config_file: Option<&Path>, data: Option<&Path>, sets: &[String]) -> Masked {
    let mut masked = config_file.map(|file| mask::configuration(&text_of(file)).1).unwrap_or_default();
    for (key, value) in sets.iter().filter_map(|set| set.split_once('=')) {
        for value in [value.to_owned(), toml::Value::from(value).to_string()] {
            masked.extend(mask::configuration(&format!("{key} = {value}")).1);
        }
    }
    for file in data.into_iter().flat_map(|data| [admin::TOKEN_FILE, "session.key"].map(|file| data.join(file))) {
        masked.add(text_of(&file).trim());
    }
    masked
}

/// Empty if the file cannot be read.
fn text_of(file: &Path) -> String {
    os::read(file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
}

#[derive(Default)]
struct Bundle {
    /// Name, description and content.
    files: Vec<(String, String, String)>,
    /// Secrets that must not appear in the file.
    masked: Masked,
}

impl Bundle {
    fn add(&mut self, name: &str, about: &str, text: String) {
        self.files.push((name.to_owned(), about.to_owned(), text));
    }

    fn pack(&self, folder: &str) -> anyhow::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (name, _, text) in &self.files {
            let text = self.masked.clean(text);
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_cksum();
            archive.append_data(&mut header, format!("{folder}/{name}"), text.as_bytes())?;
        }
        let mut packed = archive.into_inner()?;
        packed.flush()?;
        Ok(packed.finish()?)
    }
}

fn versions() -> String {
    let mut text = format!("{}\ncores {}\n", super::version::line(), os::cores());
    for file in ["/proc/version", "/etc/os-release", "/proc/uptime", "/proc/meminfo", "/proc/loadavg", "/proc/mounts"] {
        if let Ok(content) = os::read(Path::new(file)) {
            let _ = write!(text, "\n{file}\n{}", String::from_utf8_lossy(&content));
        }
    }
    text
}

fn sizes(data: &Path) -> String {
    let mut text = String::new();
    for path in os::files_below(data).unwrap_or_default() {
        // Names of invitations are hashes of secrets.
        let name = path.strip_prefix(data).unwrap_or(&path);
        if !name.starts_with("identity/invites") {
            let _ = writeln!(text, "{:>14}  {}", os::size_of(&path).unwrap_or(0), name.display());
        }
    }
    text
}

/// Removes what devices sent.
fn without_content(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(without_content),
        Value::Object(map) => {
            map.retain(|key, _| !CONTENT.contains(&key.as_str()));
            map.values_mut().for_each(without_content);
        }
        _ => {}
    }
}
