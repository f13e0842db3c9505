//! `millpond import vector`.

mod files;
mod remap;

use std::{collections::BTreeMap, io::Read, path::PathBuf, process::ExitCode};

use millpond_client::http::escape;
use toml::{Table, Value};

use self::remap::Remap;
use crate::{
    commands::{out, table_file},
    exit::{self, Failure, UserError},
};

/// Print the sources, streams and sinks that correspond to a configuration of Vector, in TOML
///
/// The guide on connecting servers lists the components that it translates. Everything else is listed on stderr.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond import vector vector.toml >> edge.toml
  kubectl get configmap vector -o yaml | millpond import vector -")]
pub struct Args {
    /// Vector's configuration as TOML, YAML or JSON, or a Kubernetes ConfigMap with it; `-` reads stdin
    file: PathBuf,
}

pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let bad = |what: &str| UserError::new(format!("{} {what}", args.file.display())).failure(Failure::BadInput);
    let mut text = String::new();
    table_file::input(&args.file)?
        .read_to_string(&mut text)
        .map_err(|error| bad("is not text in UTF-8").because(error))?;
    let text = text.trim_start_matches('\u{feff}');
    let is_toml = args.file.extension().map_or_else(|| text.parse::<Table>().is_ok(), |ending| ending == "toml");
    let vector = files::read(text, is_toml).map_err(|error| bad("cannot be read").because(error))?;
    let Translation { text, notes, .. } = translate(vector);
    notes.iter().for_each(|note| eprintln!("note: {note}"));
    if text.is_empty() {
        return Err(bad("has nothing that can be translated").into());
    }
    out(text)?;
    Ok(exit::OK)
}

#[derive(Default)]
struct Translation {
    text: String,
    notes: Vec<String>,
    /// By the last `remap` after a source: the stream that does their work.
    streams: BTreeMap<String, String>,
}

/// The keys of a component that are not translated yet, with dots for those in tables.
struct Keys(Table);

impl Keys {
    fn of(component: Table) -> Keys {
        let mut keys = Keys(Table::new());
        keys.add("", component);
        keys
    }

    fn inputs(&self) -> Vec<String> {
        self.0.get("inputs").and_then(|inputs| inputs.clone().try_into().ok()).unwrap_or_default()
    }

    fn is_remap_of(&self, input: &str) -> bool {
        self.0.get("type") == Some(&"remap".into()) && self.0.contains_key("source") && self.inputs() == [input]
    }

    fn sasl(&mut self) -> Option<String> {
        self.0.remove("sasl.enabled");
        self.text(&["sasl.mechanism"]).map(|name| name.to_lowercase())
    }

    fn add(&mut self, prefix: &str, table: Table) {
        for (key, value) in table {
            match value {
                Value::Table(inner) if key != "headers" => self.add(&format!("{prefix}{key}."), inner),
                value => drop(self.0.insert(format!("{prefix}{key}"), value)),
            }
        }
    }

    /// Removes and returns the first of some keys, unless it has a template or a variable of Vector.
    fn text(&mut self, keys: &[&str]) -> Option<String> {
        self.text_if(keys, |text| !text.contains(['{', '$']))
    }

    fn text_if(&mut self, keys: &[&str], fits: fn(&str) -> bool) -> Option<String> {
        let key = keys.iter().find(|key| self.0.get(**key).and_then(Value::as_str).is_some_and(fits))?;
        self.0.remove(*key)?.as_str().map(Into::into)
    }

    fn seconds(&mut self, key: &str) -> Option<Value> {
        let seconds: f64 = self.0.remove(key)?.try_into().ok()?;
        Some(millpond_core::time::Span::from_millis((seconds * 1000.0) as i64).to_string().into())
    }

    fn broker(&mut self, tls: &str) -> Option<String> {
        let port = self.0.remove("port").and_then(|port| port.as_integer()).unwrap_or(1883);
        Some(format!("mqtt{tls}://{}:{port}", self.text(&["host"])?))
    }

    fn tls(&mut self) -> &'static str {
        if self.0.remove("tls.enabled") == Some(true.into()) { "+tls" } else { "" }
    }

    fn login(&mut self) -> Vec<(&'static str, Option<Value>)> {
        self.text_if(&["auth.strategy"], |strategy| matches!(strategy, "basic" | "bearer"));
        let keys: [(&str, &[&str]); 5] = [
            ("login.user", &["auth.user", "auth.access_key_id", "sasl.username", "user", "username"]),
            (
                "login.password",
                &["auth.password", "auth.token", "auth.secret_access_key", "sasl.password", "password", "token"],
            ),
            ("login.ca", &["tls.ca_file"]),
            ("login.certificate", &["tls.crt_file"]),
            ("login.key", &["tls.key_file"]),
        ];
        keys.map(|(ours, theirs)| (ours, self.text(theirs).map(Into::into))).into()
    }
}

fn translate(mut vector: Table) -> Translation {
    let mut out = Translation::default();
    let [sources, mut transforms, sinks] = ["sources", "transforms", "sinks"].map(|section| {
        let components: BTreeMap<String, Table> =
            vector.remove(section).and_then(|all| all.try_into().ok()).unwrap_or_default();
        BTreeMap::from_iter(components.into_iter().map(|(name, component)| (name, Keys::of(component))))
    });
    for (name, mut keys) in sources {
        let kind = keys.text(&["type"]).unwrap_or_default();
        let translated = match &*kind {
            "mqtt" | "kafka" => out.subscription(&name, &kind, &mut keys, &mut transforms),
            _ => out.source(&name_of(&name), &kind, &mut keys),
        };
        out.note_rest(&format!("sources.{name}"), &kind, translated.map(|()| keys));
    }
    for (name, mut keys) in transforms {
        out.note_rest(&format!("transforms.{name}"), &keys.text(&["type"]).unwrap_or_default(), None);
    }
    for (name, mut keys) in sinks {
        let kind = keys.text(&["type"]).unwrap_or_default();
        let translated = out.sink(&name_of(&name), &kind, &mut keys);
        out.note_rest(&format!("sinks.{name}"), &kind, translated.map(|()| keys));
    }
    out.notes.extend(vector.keys().map(|key| format!("{key} is not translated")));
    out
}

fn name_of(component: &str) -> String {
    component.replace(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-', "_")
}

/// The entry for an MQTT filter. Its device is named after the levels that vary.
fn topic_of(filter: &str) -> Table {
    let mut pattern = Vec::new();
    let mut device = Vec::new();
    for (level, number) in filter.split('/').zip(1..) {
        pattern.push(if level == "+" { format!("{{level{number}}}") } else { level.to_owned() });
        device.extend(match level {
            "+" => pattern.last().cloned(),
            "#" => Some("{rest}".to_owned()),
            _ => None,
        });
    }
    let device = if device.is_empty() { &pattern } else { &device }.join(".");
    Table::from_iter([("pattern".to_owned(), pattern.join("/").into()), ("device".to_owned(), device.into())])
}

impl Translation {
    /// `left` is `None` if nothing of the component is translated.
    fn note_rest(&mut self, place: &str, kind: &str, left: Option<Keys>) {
        match left {
            Some(keys) => self.notes.extend(keys.0.keys().map(|key| format!("{place}.{key} is not translated"))),
            None => self.notes.push(format!("{place} ({kind}) is not translated")),
        }
    }

    fn entry(&mut self, section: &str, name: &str, keys: &[(&str, Option<Value>)]) {
        self.text += &format!("\n[[{section}]]\nname = {}\n", Value::from(name));
        self.text.extend(keys.iter().filter_map(|(key, value)| Some(format!("{key} = {}\n", value.as_ref()?))));
    }

    fn source(&mut self, name: &str, kind: &str, keys: &mut Keys) -> Option<()> {
        let (section, urls) = match kind {
            "prometheus_scrape" => ("sources.prometheus", keys.0.remove("endpoints")?.try_into().ok()?),

            "http_client" => ("sources.http", vec![keys.text(&["endpoint"])?]),
            _ => return None,
        };
        let mut ours = vec![
            ("url", None),
            ("every", keys.seconds("scrape_interval_secs")),
            ("timeout", keys.seconds("scrape_timeout_secs")),
        ];
        ours.extend(keys.login());
        for (url, number) in urls.iter().zip(1..) {
            ours[0].1 = Some(url.as_str().into());
            self.entry(section, &if urls.len() > 1 { format!("{name}-{number}") } else { name.to_owned() }, &ours);
        }
        Some(())
    }

    /// The client identifier is left out, because two clients with the same one would displace each other.
    fn subscription(
        &mut self,
        component: &str,
        kind: &str,
        keys: &mut Keys,
        transforms: &mut BTreeMap<String, Keys>,
    ) -> Option<()> {
        let name = name_of(component);
        let tls = keys.tls();
        let (mut ours, mut topics) = if kind == "mqtt" { mqtt(keys, tls)? } else { kafka(keys, tls)? };
        let codec = keys.text_if(&["decoding.codec"], |codec| matches!(codec, "json" | "influxdb" | "bytes"));
        let (remap, last) = self.remaps_after(component, codec.is_some_and(|codec| codec == "json"), transforms);
        let device = remap.device.as_ref().map(|path| format!("{{payload.{path}}}"));
        for (key, value) in [("device", &device), ("time", &remap.time), ("time_zone", &remap.time_zone)] {
            topics.iter_mut().for_each(|topic| topic.extend(value.clone().map(|value| (key.to_owned(), value.into()))));
        }
        match (kind, device) {
            (_, Some(_)) => {}
            ("mqtt", None) => {
                self.notes
                    .push(format!("the source {name} names its devices after their topics; `device` changes that"));
            }
            _ => self
                .notes
                .push(format!("each record for the source {name} must name its device; `device` changes that")),
        }
        ours.push(("topics", Some(topics.into())));
        self.entry(&format!("sources.{kind}"), &name, &[ours, keys.login()].concat());
        self.stream(&last, remap);
        Some(())
    }

    /// Removes the chain of remaps that read a source. Also returns the name of the last component.
    fn remaps_after(
        &mut self,
        source: &str,
        is_parsed: bool,
        transforms: &mut BTreeMap<String, Keys>,
    ) -> (Remap, String) {
        let mut remap = Remap::new(is_parsed);
        let mut last = source.to_owned();
        loop {
            let Some((name, mut keys)) = transforms.extract_if(.., |_, keys| keys.is_remap_of(&last)).next() else {
                return (remap, last);
            };
            let program = keys.text_if(&["source"], |_| true).unwrap_or_default();
            for (number, line) in remap.add(&program) {
                self.notes.push(format!("transforms.{name}, line {number}, is not translated: {line}"));
            }
            keys.0.retain(|key, _| !matches!(key, "type" | "inputs"));
            self.note_rest(&format!("transforms.{name}"), "remap", Some(keys));
            last = name;
        }
    }

    fn stream(&mut self, component: &str, mut remap: Remap) {
        remap.dropped.retain(|path| ![&remap.time, &remap.device].into_iter().flatten().any(|used| used == path));
        if remap.set.is_empty() && remap.dropped.is_empty() {
            return;
        }
        let name = name_of(component);
        // A stream passes on the other metrics only with `drop`.
        let dropped = if remap.dropped.is_empty() { remap.set.keys().cloned().collect() } else { remap.dropped };
        let set = Table::from_iter(remap.set.into_iter().map(|(metric, expression)| (metric, expression.into())));
        let keys = [
            ("set", (!set.is_empty()).then(|| set.into())),
            ("drop", Some(Vec::from_iter(dropped).into())),
            ("into", Some(format!("{name}.{{device}}").into())),
        ];
        self.entry("streams", &name, &keys);
        self.notes.push(format!(
            "the node also stores the events as they were sent, and the stream {name} reads all devices; `from.devices` selects some"
        ));
        self.streams.insert(component.to_owned(), name);
    }

    fn sink(&mut self, name: &str, kind: &str, keys: &mut Keys) -> Option<()> {
        let tls = keys.tls();
        let mut more = Vec::new();
        let (kind, target) = match kind {
            "aws_s3" => {
                let region = keys.text(&["region"]).unwrap_or_else(|| "us-east-1".to_owned());
                let host = keys.text(&["endpoint"]).unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
                let prefix = keys.text_if(&["key_prefix"], |prefix| !prefix.contains(['%', '{'])).unwrap_or_default();
                more.extend([
                    ("region", Some(region)),
                    ("compression", keys.text_if(&["compression"], |name| matches!(name, "gzip" | "none"))),
                ]);
                if !keys.0.contains_key("auth.access_key_id") {
                    self.notes
                        .push(format!("the sink {name} needs an access key in `login.user` and `login.password`"));
                }
                ("s3", format!("{}/{}/{prefix}", host.trim_end_matches('/'), keys.text(&["bucket"])?))
            }
            "kafka" => {
                more.extend([
                    ("sasl", keys.sasl()),
                    ("compression", keys.text_if(&["compression"], |name| name != "lz4")),
                ]);
                ("kafka", format!("kafka{tls}://{}", keys.text(&["bootstrap_servers"])?))
            }
            "prometheus_remote_write" => ("prometheus", keys.text(&["endpoint"])?),
            "mqtt" => ("mqtt", keys.broker(tls)?),
            "influxdb_metrics" | "influxdb_logs" => {
                let mut value = |key| keys.text(&[key]).map(|text| escape(&text));
                let path = match value("bucket") {
                    Some(bucket) => format!("api/v2/write?org={}&bucket={bucket}", value("org")?),
                    None => format!(
                        "write?db={}{}",
                        value("database")?,
                        value("retention_policy_name").map(|name| format!("&rp={name}")).unwrap_or_default()
                    ),
                };
                ("influxdb", format!("{}/{path}", keys.text(&["endpoint"])?.trim_end_matches('/')))
            }
            "http" => ("webhook", keys.text(&["uri"])?),
            // A system that both programs call the same, and whose name is the scheme of its addresses.
            _ if millpond_connectors::sinks::is_kind(kind) => {
                (kind, format!("{kind}{tls}://{}", keys.text(&["url"])?.replace(&format!("{kind}://"), "")))
            }
            _ => return None,
        };
        keys.text_if(&["encoding.codec"], |codec| codec == "json");
        let results = |input: &String| Some(format!("{}.*", self.streams.get(input)?));
        let devices: Option<Vec<String>> = keys.inputs().iter().map(results).collect();
        let devices = devices.filter(|devices| !devices.is_empty());
        keys.0.remove("inputs");
        self.notes.push(match devices {
            Some(_) => format!("the sink {name} gets its events in Millpond's form"),
            None => {
                format!("the sink {name} gets the events of all devices, in Millpond's form; `devices` selects some")
            }
        });
        let texts =
            [("kind", Some(kind.to_owned())), ("target", Some(target)), ("topic", keys.text(&["topic", "subject"]))];
        let mut ours = Vec::from_iter(texts.into_iter().chain(more).map(|(key, text)| (key, text.map(Value::from))));
        ours.push(("devices", devices.map(Value::from)));
        ours.extend([("classes", Some(vec!["raw"].into())), ("headers", keys.0.remove("request.headers"))]);
        ours.extend([
            ("batch_wait", keys.seconds("batch.timeout_secs")),
            ("batch_bytes", keys.0.remove("batch.max_bytes")),
        ]);
        ours.extend(keys.login());
        self.entry("sinks", name, &ours);
        Some(())
    }
}

/// The keys of a source, and its topics.
type Subscription = (Vec<(&'static str, Option<Value>)>, Vec<Table>);

fn mqtt(keys: &mut Keys, tls: &str) -> Option<Subscription> {
    let filters: Vec<String> = match keys.0.remove("topic").unwrap_or_else(|| "vector".into()) {
        Value::String(one) => vec![one],
        many => many.try_into().ok()?,
    };
    Some((vec![("url", Some(keys.broker(tls)?.into()))], filters.iter().map(|filter| topic_of(filter)).collect()))
}

/// A topic that begins with `^` is a regular expression, and is left in the keys.
fn kafka(keys: &mut Keys, tls: &str) -> Option<Subscription> {
    let all: Vec<String> = keys.0.remove("topics")?.try_into().ok()?;
    let (expressions, names): (Vec<_>, Vec<_>) = all.into_iter().partition(|topic| topic.starts_with('^'));
    keys.0.extend(expressions.into_iter().map(|topic| (format!("topics: {topic}"), true.into())));
    let reset = keys.text(&["auto_offset_reset"]).unwrap_or_default();
    let start = if matches!(&*reset, "smallest" | "earliest" | "beginning") { "oldest" } else { "now" };
    let ours = vec![
        ("url", Some(format!("kafka{tls}://{}", keys.text(&["bootstrap_servers"])?).into())),
        ("start", Some(start.into())),
        ("sasl", keys.sasl().map(Value::from)),
    ];
    let topics = Vec::from_iter(names.into_iter().map(|name| Table::from_iter([("pattern".to_owned(), name.into())])));
    (!topics.is_empty()).then_some((ours, topics))
}
