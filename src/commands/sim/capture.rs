//! `millpond sim capture`.

mod configuration;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context;
use indicatif::ProgressBar;
use millpond_api::{
    devices::Device,
    journal::{Restart, Restarts},
    queries::response::QueryResponse,
};
use millpond_client::http::query_string;
use millpond_core::{
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
    value::Quality,
};
use millpond_query::{WHOLE_EVENTS, warnings::Warnings};
use millpond_sim::recording::RecordedEvent;
use serde_json::Value;
use toml::{Table, toml};

use crate::{
    commands::{
        entries::fetch,
        out,
        remote::{Remote, typed, warn},
        table,
        table_file::count,
    },
    exit::{self, Failure, UserError},
    world::{World, os},
};

const SCENARIO_FILE: &str = "scenario.toml";
const CONFIG_FILE: &str = "node.toml";
/// The nodes of a scenario have started by this time.
const LEAD: Span = Span::from_secs(10);

/// Make a scenario of what has happened at a running site
///
/// Writes a folder with the site's definitions and plant, the events of a range, and a scenario that sends them again. The scenario has the restarts of this
/// node and the times in which a peer was down. It has no logins, sources or sinks, and its receivers of notifications are simulated, so it contains no secrets.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim capture tuesday --start 2026-11-17T06:00:00Z --end 2026-11-17T14:00:00Z
  millpond sim run tuesday/scenario.toml")]
pub struct Args {
    /// The folder to write; it must not have these files yet
    folder: PathBuf,
    /// Start of the range, in RFC 3339
    #[arg(long, value_name = "TIME")]
    start: Timestamp,
    /// End of the range, exclusive. Default: now
    #[arg(long, value_name = "TIME")]
    end: Option<Timestamp>,
    /// Only devices whose names match; `*` stands for any characters
    #[arg(long, value_name = "PATTERN", default_value = "*")]
    device: String,
    #[command(flatten)]
    remote: Remote,
}

/// What is known of a site's past.
struct Past {
    start: Timestamp,
    end: Timestamp,
    site: String,
    ack: Option<String>,
    /// The node that was asked is the first.
    nodes: Vec<String>,
    /// By node: the lines of the devices that send to it.
    recordings: BTreeMap<String, String>,
    outages: Vec<Outage>,
}

#[derive(Debug, PartialEq)]
struct Outage {
    node: String,
    from: Timestamp,
    to: Timestamp,
    /// Otherwise its peers could not reach it.
    is_restart: bool,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let end = args.end.unwrap_or_else(|| World::client().wall());
    if os::size_of(&args.folder.join(SCENARIO_FILE)).is_some() {
        let told = UserError::new(format!("{} has a scenario already", args.folder.display()));
        return Err(told.hint("name another folder").into());
    }
    let members = args.remote.get("/v1/site/members").await?;
    let mut nodes = Vec::from_iter(members["members"].as_array().into_iter().flatten());
    nodes.sort_by_key(|member| member["self"] != true);
    let mut past = Past {
        start: args.start,
        end,
        site: table::show(&members["site"]),
        ack: members["ack"].as_str().map(str::to_owned),
        nodes: nodes.iter().map(|member| table::show(&member["name"])).collect(),
        recordings: BTreeMap::new(),
        outages: Vec::new(),
    };
    let events = past.fetch_events(&args).await?;
    if events == 0 {
        let told = UserError::new(format!("there are no events from {} to {end}", args.start));
        return Err(told
            .failure(Failure::NoInput)
            .hint("`millpond device list` shows when each device has sent")
            .into());
    }
    past.fetch_outages(&args.remote).await?;
    let (config, left_out) = configuration::without_secrets(fetch(&args.remote, None).await?);
    os::create_private_dir(&args.folder).with_context(|| format!("cannot create {}", args.folder.display()))?;
    write(&args.folder, CONFIG_FILE, &crate::commands::entries::toml_of(config)?)?;
    for (node, lines) in &past.recordings {
        write(&args.folder, &recording_of(node), lines)?;
    }
    write(&args.folder, SCENARIO_FILE, &past.scenario(&args.folder))?;
    if !left_out.is_empty() {
        eprintln!("Left out: {}.", left_out.join(", "));
    }
    let (events, outages) = (count(events, "event"), count(past.outages.len() as u64, "outage"));
    let scenario = args.folder.join(SCENARIO_FILE);
    eprintln!("{events}, {outages}. Next: millpond sim run {}", scenario.display());
    out(format!("{}\n", scenario.display()))?;
    Ok(exit::OK)
}

fn write(folder: &Path, name: &str, text: &str) -> anyhow::Result<()> {
    let path = folder.join(name);
    os::write(&path, text.as_bytes()).with_context(|| format!("cannot write {}", path.display()))
}

fn recording_of(node: &str) -> String {
    format!("{}.jsonl", super::stage::file_name(node))
}

impl Past {
    fn range(&self) -> [(&'static str, Option<String>); 2] {
        [("start", Some(self.start.to_string())), ("end", Some(self.end.to_string()))]
    }

    /// Returns their number.
    async fn fetch_events(&mut self, args: &Args) -> anyhow::Result<u64> {
        let (mut warnings, mut events) = (Warnings::default(), 0);
        let pattern = millpond_core::schema::Pattern::new(&args.device);
        let mut devices = crate::commands::export::devices(&args.remote, None, &mut warnings).await?;
        devices.retain(|device| pattern.matches(&device.device_id));
        let progress = ProgressBar::new(devices.len() as u64);
        for Device { device_id, home, .. } in devices {
            let node = home.filter(|home| self.nodes.contains(home)).unwrap_or_else(|| self.nodes[0].clone());
            let mut cursor = None;
            loop {
                let mut parameters = self.range().to_vec();
                let fixed = [("device_id", &*device_id), ("metric", WHOLE_EVENTS), ("corrected", "false")];
                parameters.extend(fixed.map(|(key, value)| (key, Some(value.to_owned()))));
                parameters.extend([("limit", Some(QUERY_POINTS_MAX.to_string())), ("cursor", cursor)]);
                let (page, more) =
                    args.remote.get_with_warnings(&format!("/v1/query{}", query_string(&parameters))).await?;
                warnings.add(more);
                let page: QueryResponse = typed(&page)?;
                for event in page.points.iter().filter_map(|(_, event)| recorded(&device_id, event)) {
                    self.recordings.entry(node.clone()).or_default().push_str(&event.line());
                    events += 1;
                }
                anyhow::ensure!(page.cursor.is_some() || !page.truncated, "the events of {device_id} cannot be paged");
                cursor = page.cursor.filter(|_| page.truncated);
                if cursor.is_none() {
                    break;
                }
            }
            progress.inc(1);
        }
        progress.finish_and_clear();
        warnings.iter().for_each(|warning| warn(&warning.message));
        Ok(events)
    }

    async fn fetch_outages(&mut self, remote: &Remote) -> anyhow::Result<()> {
        let Restarts { restarts } = remote.get_typed("/v1/journal/restarts").await?;
        for Restart { after, before } in restarts {
            let (from, to) = (Timestamp::from_millis(after), Timestamp::from_millis(before));
            self.outages.push(Outage { node: self.nodes[0].clone(), from, to, is_restart: true });
        }
        let mut parameters = self.range().to_vec();
        parameters.extend([("rule", Some("millpond-node-down".to_owned())), ("limit", Some("10000".to_owned()))]);
        let journal = remote.get(&format!("/v1/alerts/journal{}", query_string(&parameters))).await?;
        for alert in journal["alerts"].as_array().into_iter().flatten() {
            let time = |key: &str| alert[key].as_i64().map(Timestamp::from_millis);
            let (from, to) = (time("since").unwrap_or(self.start), time("resolved").unwrap_or(self.end));
            let outage = Outage { node: table::show(&alert["key"]), from, to, is_restart: false };
            let is_known = |known: &Outage| known.node == outage.node && known.from < to && from < known.to;
            if self.nodes.contains(&outage.node) && !self.outages.iter().any(is_known) {
                self.outages.push(outage);
            }
        }
        let (start, end) = (self.start, self.end);
        self.outages.retain(|outage| outage.from < end && outage.to > start);
        self.outages.sort_by_key(|outage| outage.from);
        Ok(())
    }

    fn scenario(&self, folder: &Path) -> String {
        let start = self.start.saturating_sub(LEAD);
        let name = super::stage::file_name(&folder.file_name().unwrap_or_default().to_string_lossy());
        let mut text = toml! {
            name = name
            about = (format!("The site {} from {} to {}.", self.site, self.start, self.end))
            start = (start.to_string())
            duration = (Span::from_secs(self.end.since(start).as_millis() / 1000 + 1).to_string())
            receivers = [(configuration::RECEIVER)]
        }
        .to_string();
        let mut add = |list: &str, entry: Table| {
            text.push_str(&format!("\n[[{list}]]\n"));
            entry.iter().for_each(|(key, value)| text.push_str(&format!("{key} = {value}\n")));
        };
        for node in &self.nodes {
            let mut entry = toml! { name = (node.as_str()) site = (self.site.as_str()) config_file = CONFIG_FILE };
            entry.insert("founder".into(), (*node == self.nodes[0]).into());
            entry.extend(self.ack.iter().flat_map(|ack| toml! { config = { site = { ack = (ack.as_str()) } } }));
            add("node", entry);
        }
        for node in self.recordings.keys() {
            let others = Vec::from_iter(self.nodes.iter().filter(|other| *other != node).cloned());
            let (name, file) = (node.as_str(), recording_of(node));
            add("fleet", toml! { name = name node = name others = others keep_alive = true recording = file });
        }
        for Outage { node, from, to, is_restart } in &self.outages {
            let from = *from.max(&self.start);
            let (kind, length) = if *is_restart { ("power_loss", "down") } else { ("partition", "lasts") };
            let at = Span::from_millis(from.since(start).as_millis()).to_string();
            let mut entry = toml! { at = at kind = kind node = (node.as_str()) };
            entry.insert(length.into(), Span::from_millis(to.since(from).as_millis().max(1)).to_string().into());
            add("fault", entry);
        }
        text
    }
}

/// `None` for the repeat of a value, which its device has not sent.
fn recorded(device: &str, event: &Value) -> Option<RecordedEvent> {
    let quality = event["quality"].as_str().and_then(millpond_payload::quality_of_text).unwrap_or(Quality::Good);
    let metrics = Vec::from_iter(event["metrics"].as_object()?.iter().map(|(name, value)| (&**name, value.clone())));
    let time = Timestamp(event["time_ns"].as_i64()?);
    (event["repeated"] != true).then(|| RecordedEvent::new(device.into(), time, quality, &metrics))
}
