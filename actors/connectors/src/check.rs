//! Finds the problems in the configuration of sources and sinks.

use std::collections::{BTreeMap, BTreeSet};

use hyper::{
    Uri,
    header::{HeaderName, HeaderValue},
};
use millpond_core::{
    problem::{SpecProblem, is_name},
    record::Class,
    time::Span,
};

use crate::{
    Settings,
    address::{self, Address, Scheme},
    sinks::settings::{
        Acks, Compression, Format, Sasl,
        SinkKind::{self, *},
        SinkSettings,
    },
    sources::settings::{Login, Sources},
};

/// A feature, and whether the program has it.
macro_rules! feature {
    ($name:literal) => {
        ($name, cfg!(feature = $name))
    };
}

pub fn problems(settings: &Settings) -> Vec<SpecProblem> {
    let mut check = Check::default();
    check.sources(&settings.sources);
    for (section, sinks) in [("sinks", &settings.sinks), ("cloud.sinks", &settings.cloud_sinks)] {
        for (at, sink) in sinks.iter().enumerate() {
            check.begin(format!("{section}[{at}]"), "sink", &sink.name);
            check.sink_target(sink);
            check.sink(sink);
        }
    }
    for (at, model) in settings.models.iter().enumerate() {
        check.begin(format!("models[{at}]"), "model", &model.name);
        check.that(
            !model.inputs.is_empty(),
            "inputs",
            "the model has no inputs",
            "list them in the order of its training",
        );
        let are_aggregates = model.window.is_none() || model.inputs.iter().all(|input| input.contains('.'));
        check.that(are_aggregates, "inputs", "an input from a window needs an aggregate", "for example force.mean");
        let is_key = |key: &String| key.len() == 64 && key.bytes().all(|byte| byte.is_ascii_hexdigit());
        check.that(model.public_key.iter().all(is_key), "public_key", "it is not 64 hexadecimal digits", "");
        let is_in_range =
            model.timeout.is_none_or(|limit| (Span::from_millis(10)..=Span::from_secs(3600)).contains(&limit));
        check.that(is_in_range, "timeout", "it is not from 10ms to 1h", "");
    }
    if let Some(catalog) = &settings.iceberg.catalog {
        check.place = "cloud.iceberg".into();
        check.built("catalog", feature!("iceberg"));
        check.http("catalog", catalog);
        check.login(&settings.iceberg.login);
    }
    check.found
}

#[derive(Default)]
struct Check {
    found: Vec<SpecProblem>,
    /// The entry that is checked.
    place: String,
    names: BTreeSet<(&'static str, String)>,
}

impl Check {
    fn that(&mut self, holds: bool, key: &str, message: &str, hint: &str) {
        if !holds {
            let problem = SpecProblem::new(format!("{}.{key}", self.place), message);
            self.found.push(if hint.is_empty() { problem } else { problem.hint(hint) });
        }
    }

    fn begin(&mut self, place: String, what: &'static str, name: &str) {
        self.place = place;
        self.that(
            is_name(name),
            "name",
            &format!("\"{name}\" is not a valid name for a {what}"),
            "1 to 64 letters, digits, `-` and `_`",
        );
        let is_new = self.names.insert((what, name.to_owned()));
        self.that(is_new, "name", &format!("two {what}s are named `{name}`"), "");
    }

    fn built(&mut self, key: &str, (feature, is_built): (&str, bool)) {
        let hint = format!("use a package, or build millpond with --features {feature}");
        self.that(is_built, key, &format!("this program was built without `{feature}`"), &hint);
    }

    fn address(&mut self, key: &str, text: &str, scheme: Scheme, login: &Login) {
        match Address::parse(text, scheme) {
            Ok(address) => {
                let is_used = address.has_tls || (login.ca.is_none() && login.certificate.is_none());
                self.that(
                    is_used,
                    key,
                    "`login` has certificates, but the address has no TLS",
                    &format!("use {}+tls://", scheme.0),
                );
            }
            Err(error) => self.that(false, key, &error.to_string(), ""),
        }
    }

    fn http(&mut self, key: &str, url: &str) {
        let is_http = url
            .parse::<Uri>()
            .is_ok_and(|url| url.host().is_some() && matches!(url.scheme_str(), Some("http" | "https")));
        self.that(
            is_http,
            key,
            &format!("\"{url}\" is not an HTTP address"),
            "for example \"http://10.0.0.5:9000/path\"",
        );
    }

    fn headers(&mut self, headers: &BTreeMap<String, String>) {
        for (name, value) in headers {
            let is_valid = HeaderName::try_from(name).is_ok() && HeaderValue::try_from(value).is_ok();
            self.that(is_valid, &format!("headers.{name}"), "not a valid HTTP header", "");
        }
    }

    fn login(&mut self, login: &Login) {
        self.that(
            login.password.is_none() || login.password_file.is_none(),
            "login.password",
            "`password_file` is set, too",
            "remove one of them",
        );
        self.that(login.key.is_none() || login.certificate.is_some(), "login.key", "a key needs a `certificate`", "");
    }

    fn interval(&mut self, key: &str, span: Span) {
        let is_valid = (Span::from_millis(10)..=Span::from_secs(86_400)).contains(&span);
        self.that(is_valid, key, &format!("{span} is out of range"), "use a value from 10ms to 1d");
    }

    fn source(&mut self, section: &str, at: usize, name: &str, feature: (&str, bool), login: &Login) {
        self.begin(format!("sources.{section}[{at}]"), "source", name);
        self.built("name", feature);
        self.login(login);
    }

    fn sources(&mut self, sources: &Sources) {
        for (at, of) in sources.modbus.iter().enumerate() {
            self.source("modbus", at, &of.name, feature!("modbus"), &Login::default());
            let agrees = sources.modbus[..at].iter().all(|other| other.url != of.url || other.serial == of.serial);
            self.that(agrees, "serial", "another device at this port has another `serial`", "");
            #[cfg(feature = "modbus")]
            self.modbus(of);
        }
        for (at, of) in sources.opcua.iter().enumerate() {
            self.source("opcua", at, &of.name, feature!("opcua"), &of.login);
            self.that(of.url.starts_with("opc.tcp://"), "url", "the address must start with opc.tcp://", "");
            self.that(
                !of.folders.is_empty() || !of.variables.is_empty(),
                "name",
                "needs `folders` or `variables`",
                "`millpond browse` lists them",
            );
            self.that(
                of.login.ca.is_none() && of.login.certificate.is_none(),
                "login",
                "certificates of OPC UA are in the folder `opcua` of the data directory",
                "",
            );
            self.interval("every", of.every);
        }
        for (at, of) in sources.sparkplug.iter().enumerate() {
            self.source("sparkplug", at, &of.name, feature!("sparkplug"), &of.login);
            self.address("url", &of.url, address::MQTT, &of.login);
            self.that(
                !of.groups.concat().contains(['/', '+', '#']),
                "groups",
                "a group cannot contain `/`, `+` or `#`",
                "",
            );
        }
        for (at, of) in sources.mqtt.iter().enumerate() {
            self.source("mqtt", at, &of.name, feature!("mqtt"), &of.login);
            self.address("url", &of.url, address::MQTT, &of.login);
            self.that(
                !of.topics.is_empty(),
                "topics",
                "needs at least one topic",
                "for example [{ pattern = \"plant/{device}\" }]",
            );
            for (at, topic) in of.topics.iter().enumerate() {
                self.found.extend(topic.problems(&format!("{}.topics[{at}]", self.place)));
            }
        }
        for (section, all) in [("prometheus", &sources.prometheus), ("http", &sources.http)] {
            for (at, of) in all.iter().enumerate() {
                self.source(section, at, &of.name, feature!("http-sources"), &of.login);
                self.http("url", &of.url);
                self.headers(&of.headers);
                self.interval("every", of.every);
                self.interval("timeout", of.timeout);
                self.that(
                    section == "prometheus" || of.metrics == ["*"],
                    "metrics",
                    "only applies to `sources.prometheus`",
                    "",
                );
                self.that(section == "http" || !of.many_devices, "many_devices", "only applies to `sources.http`", "");
            }
        }
        for (at, of) in sources.coap.iter().enumerate() {
            self.source("coap", at, &of.name, feature!("coap"), &Login::default());
            if of.dtls_keys.is_some() {
                self.built("dtls_keys", feature!("dtls"));
            }
        }
    }

    #[cfg(feature = "modbus")]
    fn modbus(&mut self, source: &crate::sources::settings::ModbusSource) {
        use crate::sources::{
            modbus::{
                bus::Port,
                registers::{end, width},
            },
            settings::RegisterTable::{Coil, Holding},
        };
        if let Err(error) = Port::of(source) {
            self.that(false, "url", &error.to_string(), "");
        }
        self.interval("every", source.every);
        self.interval("timeout", source.timeout);
        self.that(
            !source.registers.is_empty(),
            "registers",
            "needs at least one register",
            "`millpond import registers` reads a list of them",
        );
        let (place, mut names) = (self.place.clone(), BTreeSet::new());
        for (at, of) in source.registers.iter().enumerate() {
            self.place = format!("{place}.registers[{at}]");
            self.that(!of.name.is_empty() && names.insert(&of.name), "name", "each register needs its own name", "");
            self.that(end(of) <= 1 << 16, "address", "the value ends after the last address", "");
            self.that(
                of.bit.is_none_or(|bit| u16::from(bit) < 16 * width(of)),
                "bit",
                "the type does not have this bit",
                "",
            );
            self.that(
                of.scale.is_none_or(f64::is_normal) && of.offset.is_none_or(f64::is_finite),
                "scale",
                "scale and offset must be finite, and the scale not 0",
                "",
            );
            let can_write = matches!(of.table, Holding | Coil) && of.bit.is_none();
            self.that(
                can_write || !of.writable,
                "writable",
                "only coils and whole holding registers can be written",
                "",
            );
            of.every.inspect(|every| self.interval("every", *every));
        }
    }

    fn sink_target(&mut self, SinkSettings { kind, target, login, .. }: &SinkSettings) {
        let (feature, scheme) = match kind {
            File => {
                // No other file of the node has such a name.
                let is_below = target.split('/').all(|part| !part.is_empty() && !part.starts_with('.'));
                let message = format!("\"{target}\" is not a .ndjson or .jsonl file below the data directory");
                return self.that(
                    is_below && (target.ends_with(".ndjson") || target.ends_with(".jsonl")),
                    "target",
                    &message,
                    "for example \"panes.ndjson\"",
                );
            }
            Webhook => return self.http("target", target),
            Kafka => (feature!("kafka"), Some(address::KAFKA)),
            Nats => (feature!("nats"), Some(address::NATS)),
            Postgres => (feature!("postgres"), Some(address::POSTGRES)),
            Mqtt => (feature!("mqtt"), Some(address::MQTT)),
            Sparkplug => (feature!("sparkplug"), Some(address::MQTT)),
            Influxdb | Prometheus => (feature!("time-series"), None),
            S3 => (feature!("s3-sink"), None),
        };
        self.built("kind", feature);
        match scheme {
            Some(scheme) => self.address("target", target, scheme, login),
            None => self.http("target", target),
        }
        let path = match kind {
            Postgres => "DATABASE",
            S3 => "BUCKET",
            Influxdb => "api/v2/write?org=ORG&bucket=BUCKET",
            Prometheus => "api/v1/write",
            _ => return,
        };
        self.that(
            target.split('/').nth(3).is_some_and(|path| !path.is_empty()),
            "target",
            "the address has no path",
            &format!("append /{path}"),
        );
    }

    fn sink(&mut self, sink: &SinkSettings) {
        self.login(&sink.login);
        self.headers(&sink.headers);
        sink.batch_wait.inspect(|wait| self.interval("batch_wait", *wait));
        let has_key = sink.mask_key.as_ref().is_some_and(|key| key.len() >= 16);
        self.that(has_key || sink.mask.is_empty(), "mask", "needs a `mask_key` of at least 16 characters", "");
        let is_json = sink.format == Format::Json;
        self.that(is_json || sink.items_per_message.is_none(), "items_per_message", "needs the format `json`", "");
        let only: [(&str, bool, &[SinkKind]); 9] = [
            ("format", sink.format != Format::Json, &[Kafka, Nats, Mqtt, S3]),
            ("topic", sink.topic.is_some(), &[Kafka, Nats, Mqtt, Sparkplug]),
            ("table", sink.table.is_some(), &[Postgres]),
            ("region", sink.region.is_some(), &[S3]),
            ("preset", sink.preset.is_some(), &[Mqtt]),
            ("items_per_message", sink.items_per_message.is_some(), &[Mqtt, Nats]),
            ("acks", sink.acks != Acks::All, &[Kafka]),
            ("sasl", sink.sasl != Sasl::Plain, &[Kafka]),
            (
                "compression",
                sink.compression.is_some(),
                if matches!(sink.compression, Some(Compression::Snappy | Compression::Zstd)) {
                    &[Kafka]
                } else {
                    &[Kafka, S3]
                },
            ),
        ];
        for (key, is_set, kinds) in only {
            self.that(
                !is_set || kinds.contains(&sink.kind),
                key,
                &format!("only applies to the kinds {}", serde_json::json!(kinds)),
                "",
            );
        }
        if matches!(sink.kind, Influxdb | Prometheus | Sparkplug) || sink.format == Format::LineProtocol {
            self.that(
                sink.classes.iter().flatten().all(|class| *class == Class::Raw),
                "classes",
                "this format only has events",
                "use [\"raw\"]",
            );
        }
        let Some(topic) = &sink.topic else { return };
        let filled =
            ["{site}", "{class}", "{device}"].iter().fold(topic.clone(), |topic, name| topic.replace(name, "x"));
        let is_valid = match sink.kind {
            Kafka => filled.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-')),
            Nats => !filled.contains(['*', '>', ' ']) && !filled.split('.').any(str::is_empty),
            Sparkplug => {
                filled == *topic && topic.split('/').map(str::is_empty).eq([false; 2]) && !topic.contains(['+', '#'])
            }
            _ => !filled.contains(['+', '#']),
        };
        let hint = if sink.kind == Sparkplug {
            "use GROUP/EDGE_NODE"
        } else {
            "the placeholders are {site}, {class} and {device}"
        };
        let is_plain = !filled.is_empty() && !filled.contains(['{', '}']) && !filled.contains(char::is_control);
        self.that(is_valid && is_plain, "topic", &format!("\"{topic}\" is not a valid topic for this kind"), hint);
    }
}

#[cfg(all(test, feature = "kafka", feature = "modbus"))]
mod tests {
    #[test]
    fn all_problems_are_found_at_once() {
        let config = r#"
            sinks = [{ name = "a", kind = "kafka", target = "broker:9092", mask = ["device"], table = "t", topic = "{line}" }]
            cloud_sinks = [{ name = "a", kind = "file", target = "../a.jsonl" }]
            [[sources.modbus]]
            name = "a"
            url = "rtu:///dev/ttyS0"
            serial = "9600"
            registers = [{ name = "t", address = 65535, type = "f32", table = "input", writable = true }]
        "#;
        let found = super::problems(&toml::from_str(config).unwrap());
        let keys = Vec::from_iter(found.iter().filter_map(|problem| problem.place.rsplit('.').next()));
        assert_eq!(keys, ["url", "address", "writable", "target", "mask", "table", "topic", "name", "target"]);
    }
}
