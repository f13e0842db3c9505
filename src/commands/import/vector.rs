//! `millpond import vector`.

use std::{io::Read, path::PathBuf, process::ExitCode};

use millpond_client::http::escape;
use toml::{Table, Value};

use crate::{
    commands::{out, table_file},
    exit::{self, Failure, UserError},
};

/// Print the sources and sinks that correspond to a configuration of Vector, in TOML
///
/// The guide on connecting servers lists the components that it translates. Everything else is listed on stderr.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:
  millpond import vector vector.toml >> edge.toml")]
pub struct Args {
    /// Vector's configuration; `-` reads stdin
    file: PathBuf,
}

pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let bad = |what: &str| UserError::new(format!("{} {what}", args.file.display())).failure(Failure::BadInput);
    let mut text = String::new();
    table_file::input(&args.file)?
        .read_to_string(&mut text)
        .map_err(|error| bad("is not text in UTF-8").because(error))?;
    let hint = "`vector convert-config` turns YAML and JSON into TOML";
    let vector = millpond_core::toml_text::parse(text.trim_start_matches('\u{feff}'))
        .map_err(|error| bad("is not TOML").hint(hint).because(error))?;
    let Translation { text, notes } = translate(vector);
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
}

/// The keys of a component that are not translated yet, with dots for those in tables.
struct Keys(Table);

impl Keys {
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
    for section in ["sources", "transforms", "sinks"] {
        let Some(Value::Table(components)) = vector.remove(section) else { continue };
        for (name, component) in components {
            let (mut keys, place) = (Keys(Table::new()), format!("{section}.{name}"));
            keys.add("", component.try_into().unwrap_or_default());
            let (kind, name) = (
                keys.text(&["type"]).unwrap_or_default(),
                name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_"),
            );
            let translated = match section {
                "sources" => out.source(&name, &kind, &mut keys),
                "sinks" => out.sink(&name, &kind, &mut keys),
                _ => None,
            };
            match translated {
                Some(()) => out.notes.extend(keys.0.keys().map(|key| format!("{place}.{key} is not translated"))),
                None if kind == "remap" => out.notes.push(format!("{place} (remap) is not translated; the node parses JSON, and times such as 2026-05-04 12:00:00, by itself")),
                None => out.notes.push(format!("{place} ({kind}) is not translated")),
            }
        }
    }
    out.notes.extend(vector.keys().map(|key| format!("{key} is not translated")));
    out
}

impl Translation {
    fn entry(&mut self, section: &str, name: &str, keys: &[(&str, Option<Value>)]) {
        self.text += &format!("\n[[{section}]]\nname = {}\n", Value::from(name));
        self.text.extend(keys.iter().filter_map(|(key, value)| Some(format!("{key} = {}\n", value.as_ref()?))));
    }

    fn source(&mut self, name: &str, kind: &str, keys: &mut Keys) -> Option<()> {
        let (section, urls) = match kind {
            "prometheus_scrape" => ("sources.prometheus", keys.0.remove("endpoints")?.try_into().ok()?),
            "mqtt" => return self.subscription(name, keys),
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
    fn subscription(&mut self, name: &str, keys: &mut Keys) -> Option<()> {
        let filters: Vec<String> = match keys.0.remove("topic").unwrap_or_else(|| "vector".into()) {
            Value::String(one) => vec![one],
            many => many.try_into().ok()?,
        };
        let topic = |filter: String| {
            let (mut pattern, mut device) = (Vec::new(), Vec::new());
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
        };
        let (tls, topics) = (keys.tls(), Vec::from_iter(filters.into_iter().map(topic)));
        let ours = vec![("url", Some(keys.broker(tls)?.into())), ("topics", Some(topics.into()))];
        keys.text_if(&["decoding.codec"], |codec| matches!(codec, "json" | "influxdb" | "bytes"));
        self.notes.push(format!("the source {name} names its devices after their topics; `device` changes that"));
        self.entry("sources.mqtt", name, &[ours, keys.login()].concat());
        Some(())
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
                keys.0.remove("sasl.enabled");
                let sasl = keys.text(&["sasl.mechanism"]).map(|name| name.to_lowercase());
                more.extend([("sasl", sasl), ("compression", keys.text_if(&["compression"], |name| name != "lz4"))]);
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
        keys.0.remove("inputs");
        self.notes.push(format!(
            "the sink {name} gets the events of all devices, in Millpond's form; `devices` selects some"
        ));
        let texts =
            [("kind", Some(kind.to_owned())), ("target", Some(target)), ("topic", keys.text(&["topic", "subject"]))];
        let mut ours = Vec::from_iter(texts.into_iter().chain(more).map(|(key, text)| (key, text.map(Value::from))));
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
