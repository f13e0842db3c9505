//! Checks that need the whole configuration: names that are used twice or not at all, numbers that contradict
//! each other. Events, windows, rules and users are checked by the modules that use them.

use std::{collections::BTreeMap, net::Ipv4Addr};

use millpond_actors::settings::{Ack, ClassRetention};
use millpond_cluster::settings::SiteSettings;
use millpond_core::{
    definitions::DefinitionSet,
    plant::Plant,
    problem::{SpecProblem, did_you_mean, is_name},
    rule::RuleSpec,
    schema::TypeIndex,
    secrets, stream,
    time::Span,
    window::WindowSpec,
};
use millpond_gateway::auth::Auth;
use millpond_mesh::identity::is_reachable_address;

use super::Config;

impl Config {
    /// All problems, each with its place. The same checks apply to a file and to the entries of a site.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let mut found = self.problems_with(&self.connectors());
        found.extend(self.definitions().problems());
        found.extend(self.problems_of_streams_with(&self.windows, &self.rules));
        if found.is_empty() {
            found = crate::configuration::problems_of_made(self);
        }
        found
    }

    /// Without those of the definitions, and those that each source has alone. They can be large, and are checked when they
    /// change.
    pub(crate) fn problems_between_entries(&self) -> Vec<SpecProblem> {
        let mut connectors = self.connectors();
        let sources = std::mem::take(&mut connectors.sources);
        let mut found = self.problems_with(&connectors);
        found.extend(sources.conflicts());
        found.extend(DefinitionSet { ingest: self.ingest.clone(), ..DefinitionSet::default() }.problems());
        found
    }

    /// What its streams and these windows and rules lack of each other.
    pub(crate) fn problems_of_streams_with(&self, windows: &[WindowSpec], rules: &[RuleSpec]) -> Vec<SpecProblem> {
        let has_streams = !self.streams.is_empty() || self.device_types.iter().any(|of| !of.streams.is_empty());
        if !has_streams
            && windows.iter().all(|window| window.streams.is_empty())
            && rules.iter().all(|rule| rule.streams.is_empty())
        {
            return Vec::new();
        }
        let plant = Plant::with_types(self.whole_plant(), None, &self.device_types, &[]);
        [stream::problems_with_windows(&plant, windows), stream::problems_with_rules(&plant, rules)].concat()
    }

    /// Whether a listener has `tls = true`, as those of a new node have.
    pub fn has_site_tls(&self) -> bool {
        self.mqtt.listeners.iter().chain(&self.http.listeners).any(|listener| listener.tls)
    }

    /// The CoAP sources whose tokens would cross the network in the clear.
    pub fn exposed_tokens(&self) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        for (at, source) in self.sources.coap.iter().enumerate().filter(|(_, source)| source.exposes_tokens()) {
            let message = format!("devices would send their tokens to {} without encryption", source.listen);
            let hint = "set `dtls_keys`, or `plain_tokens = true` for devices that have no DTLS";
            found.push(SpecProblem::new(format!("sources.coap[{at}].listen"), message).hint(hint));
        }
        found
    }

    /// That of the entry at `place`, if no format has the name that it gives.
    pub(crate) fn problem_of_format(&self, place: &str, name: &str) -> Option<SpecProblem> {
        let known = || self.formats.iter().map(|format| format.name.as_str());
        let problem = SpecProblem::new(format!("{place}.format"), format!("there is no format `{name}`"));
        known().all(|other| other != name).then(|| SpecProblem { hint: did_you_mean(name, known()), ..problem })
    }

    fn problems_with(&self, connectors: &millpond_connectors::Settings) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        for check in [node, trusted_servers, store, retention, webhooks, mails, contacts, formats, coap, site, cloud] {
            check(self, &mut found);
        }
        found.extend(millpond_connectors::problems(connectors));
        let proxy = self.node.proxy.as_deref().filter(|url| !url.is_empty()).map(millpond_client::proxy::Proxy::parse);
        found.extend(proxy.and_then(Result::err).map(|error| SpecProblem::new("node.proxy", error.to_string())));
        found.extend(self.backup.problems());
        found.extend(self.update.problems());
        found.extend(
            self.whole_plant()
                .problems(&Vec::from_iter(self.mails.iter().map(|mail| mail.name.as_str())), &self.device_types),
        );
        found.extend(self.traces.problems());
        found.extend(self.mqtt.problems());
        found.extend(self.http.problems());
        found.extend(self.alerts.problems());
        found.extend(Auth::problems(&self.auth));
        found
    }
}

fn type_names(config: &Config) -> Vec<String> {
    config.device_types.iter().map(|device_type| device_type.name.clone()).collect()
}

fn node(config: &Config, found: &mut Vec<SpecProblem>) {
    if !is_name(&config.node.name) {
        let message = format!("\"{}\" is not a valid name for a node", config.node.name);
        found.push(SpecProblem::new("node.name", message).hint("1 to 64 letters, digits, `-` and `_`"));
    }
    if config.node.data.as_os_str().is_empty() {
        found.push(SpecProblem::new("node.data", "a directory is required").hint("for example \"/var/lib/millpond\""));
    }
    for name in config.node.host_names.iter().filter(|name| !millpond_cluster::identity::tls::is_host(name)) {
        let message = format!("{name:?} is neither a host name nor an IP address");
        found.push(SpecProblem::new("node.host_names", message).hint("for example plant-1.example or 10.0.0.5"));
    }
    if let Some(url) = &config.node.url {
        address("node.url", url, found);
    }
    if config.node.report_every.is_some_and(|every| every < Span::from_secs(1)) {
        found.push(SpecProblem::new("node.report_every", "must be at least 1s").hint("for example \"1m\""));
    }
    if config.mqtt.listen == config.http.listen && config.http.listen.port() != 0 {
        let message = "MQTT and HTTP cannot share an address";
        found.push(SpecProblem::new("http.listen", message).hint("change the port of one of them"));
    }
}

/// A device sends its token with its first datagram, so only a port that is closed protects it. The files of earlier
/// versions have no `tls = true`, and keep their devices.
fn coap(config: &Config, found: &mut Vec<SpecProblem>) {
    if config.has_site_tls() {
        found.extend(config.exposed_tokens());
    }
}

fn trusted_servers(config: &Config, found: &mut Vec<SpecProblem>) {
    for (at, _) in config.trusted_servers.iter().enumerate().filter(|(_, server)| !server.is_well_formed()) {
        let message = "must be 64 hexadecimal digits of SHA-256, or 40 of SHA-1";
        found.push(SpecProblem::new(format!("trusted_servers[{at}].fingerprint"), message));
    }
}

fn store(config: &Config, found: &mut Vec<SpecProblem>) {
    let store = &config.store;
    let (mib, gib) = (1 << 20, 1 << 30);
    if !(mib..=gib).contains(&store.cache_bytes) {
        found.push(SpecProblem::new("store.cache_bytes", "must be from 1048576 (1 MiB) to 1073741824 (1 GiB)"));
    }
    span("store.linger", store.linger.unwrap_or_default(), Span::ZERO, Span::from_secs(1), found);
    let least = millpond_actors::journal::pace::BYTES_PER_DAY_MIN;
    if store.write_bytes_per_day.is_some_and(|bytes| bytes < least) {
        found.push(SpecProblem::new(
            "store.write_bytes_per_day",
            format!("must be at least {least}, which allows a commit per second"),
        ));
    } else if store.write_bytes_per_day.is_some() && store.linger.is_some() {
        found.push(
            SpecProblem::new("store.write_bytes_per_day", "has no effect beside `store.linger`")
                .hint("remove one of them"),
        );
    }
    span("checkpoint.every", config.checkpoint.every, Span::from_secs(1), Span::from_secs(3600), found);
    if config.checkpoint.after_bytes < mib {
        found.push(SpecProblem::new("checkpoint.after_bytes", "must be at least 1048576 (1 MiB)"));
    }
}

fn span(place: &str, value: Span, least: Span, most: Span, found: &mut Vec<SpecProblem>) {
    if value < least || value > most {
        found.push(
            SpecProblem::new(place, format!("{value} is out of range"))
                .hint(format!("use a value from {least} to {most}")),
        );
    }
}

fn retention(config: &Config, found: &mut Vec<SpecProblem>) {
    let all = &config.retention;
    for (name, class) in [("alert", all.alert), ("state", all.state), ("pane", all.pane), ("raw", all.raw)] {
        let ClassRetention { max_bytes, max_age, floor_bytes } = class;
        let place = |field: &str| format!("retention.{name}.{field}");
        if max_bytes < 1 << 20 {
            found.push(SpecProblem::new(place("max_bytes"), "must be at least 1048576 (1 MiB)"));
        }
        if floor_bytes > max_bytes {
            let message = format!("the floor of {floor_bytes} bytes is above max_bytes, {max_bytes}");
            found.push(SpecProblem::new(place("floor_bytes"), message));
        }
        if max_age < Span::from_secs(60) {
            found.push(SpecProblem::new(place("max_age"), format!("{max_age} is too short")).hint("use 1m or more"));
        }
    }
    if all.audit.max_bytes < 1 << 20 {
        found.push(SpecProblem::new("retention.audit.max_bytes", "must be at least 1048576 (1 MiB)"));
    }
    if all.audit.max_age < Span::from_secs(60) {
        found.push(SpecProblem::new("retention.audit.max_age", "must be at least 1m"));
    }
    if (1..1 << 20).contains(&all.summaries.max_bytes) {
        found.push(SpecProblem::new("retention.summaries.max_bytes", "must be 0, or at least 1048576 (1 MiB)"));
    }
    if all.summaries.max_age.is_some_and(|age| age < Span::from_secs(60)) {
        found.push(SpecProblem::new("retention.summaries.max_age", "must be at least 1m"));
    } else if all.of_summaries().max_age < all.raw_max_age() {
        let message =
            format!("must be at least `retention.raw.max_age` ({}): summaries replace deleted events", all.raw.max_age);
        found.push(SpecProblem::new("retention.summaries.max_age", message));
    }
}

fn site(config: &Config, found: &mut Vec<SpecProblem>) {
    let site = &config.site;
    if let Some(advertise) = site.advertise.as_ref().filter(|address| !is_reachable_address(address)) {
        let message = format!("other nodes cannot reach this node at \"{advertise}\"");
        let hint = "a host and a port, for example \"10.0.0.5:7800\" or \"cloud.example.com:7800\"";
        found.push(SpecProblem::new("site.advertise", message).hint(hint));
    }
    let is_special = |ip: &Ipv4Addr| ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast();
    if let Some(address) = site.address.filter(is_special) {
        let problem =
            SpecProblem::new("site.address", format!("{address} is not the address of a machine in a network"));
        found.push(problem.hint("a free address in the network of the nodes, outside the range of DHCP"));
    }
    for (at, seed) in site.seeds.iter().enumerate().filter(|(_, seed)| *seed != SiteSettings::MDNS) {
        let parts = seed.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        if parts.is_none_or(|(_, port)| port.parse::<u16>().map_or(true, |port| port == 0)) {
            let message = format!("\"{seed}\" is not a host and a port");
            let hint = "for example \"press-hall:7800\", or \"mdns\"";
            found.push(SpecProblem::new(format!("site.seeds[{at}]"), message).hint(hint));
        }
    }
    match millpond_mesh::paths::Paths::parse(&site.paths) {
        Err(why) => {
            found.push(SpecProblem::new("site.paths", why).hint("for example [\"10.1.0.5/24\", \"10.2.0.5/24\"]"))
        }
        Ok(paths) if paths.own().any(|own| own.is_ipv4() != site.listen.is_ipv4()) => {
            found.push(SpecProblem::new("site.paths", "must have the same IP version as `site.listen`"));
        }
        Ok(_) => {}
    }
    if site.replicas == 0 && site.ack == Some(Ack::Site) {
        let message = "`ack = \"site\"` needs at least one replica";
        found.push(SpecProblem::new("site.replicas", message).hint("use 1 or more, or `ack = \"local\"`"));
    }
    if site.uplink_linger > Span::from_millis(millpond_link::uplink::beat::PAUSE_MS_MAX.into()) {
        found.push(SpecProblem::new("site.uplink_linger", "must be at most 5s"));
    }
    if site.replica_max_bytes.is_some_and(|bytes| bytes < 16 << 10) {
        found.push(SpecProblem::new("site.replica_max_bytes", "must be at least 16384"));
    }
}

fn webhooks(config: &Config, found: &mut Vec<SpecProblem>) {
    for (at, webhook) in config.webhooks.iter().enumerate() {
        let place = |field: &str| format!("webhooks[{at}].{field}");
        let is_taken = config.webhooks[..at].iter().any(|other| other.name == webhook.name);
        named(&place("name"), &webhook.name, "webhook", is_taken, found);
        if !webhook.url.is_empty() {
            address(&place("url"), &webhook.url, found);
        }
        found.extend(webhook.problems(&format!("webhooks[{at}]")));
        found.extend(webhook.selection.problems(&format!("webhooks[{at}]"), &type_names(config)));
        span(&place("timeout"), webhook.timeout, Span::from_millis(100), Span::from_secs(300), found);
        span(&place("keep"), webhook.keep, Span::from_secs(60), Span::from_secs(400 * 86_400), found);
        headers(&place("headers"), &webhook.headers, found);
    }
}

fn mails(config: &Config, found: &mut Vec<SpecProblem>) {
    for (at, mail) in config.mails.iter().enumerate() {
        let place = |field: &str| format!("mails[{at}].{field}");
        let is_taken = config.mails[..at].iter().any(|other| other.name == mail.name);
        named(&place("name"), &mail.name, "mail", is_taken, found);
        if config.webhooks.iter().any(|other| other.name == mail.name) {
            found.push(SpecProblem::new(place("name"), format!("a webhook is named `{}`, too", mail.name)));
        }
        found.extend(mail.problems(&format!("mails[{at}]")));
        found.extend(mail.selection.problems(&format!("mails[{at}]"), &type_names(config)));
        span(&place("timeout"), mail.timeout, Span::from_millis(100), Span::from_secs(300), found);
        span(&place("keep"), mail.keep, Span::from_secs(60), Span::from_secs(400 * 86_400), found);
    }
}

fn contacts(config: &Config, found: &mut Vec<SpecProblem>) {
    let receivers =
        config.webhooks.iter().map(|hook| &hook.name[..]).chain(config.mails.iter().map(|mail| &mail.name[..]));
    let receivers = Vec::from_iter(receivers);
    let index = TypeIndex::new(&config.plant.with_members(&config.device_types));
    for (at, machine) in config.plant.machines.iter().enumerate() {
        let of_type = index.position(&machine.name).and_then(|of| config.device_types[of].machine.as_ref());
        let contacts =
            of_type.filter(|_| machine.contacts.is_empty()).map_or(&machine.contacts, |common| &common.contacts);
        for unknown in contacts.iter().filter(|name| !receivers.contains(&name.as_str())) {
            let problem =
                SpecProblem::new(format!("plant.machines[{at}].contacts"), format!("there is no receiver `{unknown}`"));
            found.push(SpecProblem { hint: did_you_mean(unknown, receivers.iter().copied()), ..problem });
        }
    }
}

fn formats(config: &Config, found: &mut Vec<SpecProblem>) {
    found.extend(millpond_connectors::formats::problems(&config.formats));
    let mut named = Vec::new();
    let mut topics = |place: String, topics: &'_ [millpond_gateway::mqtt::TopicSettings]| {
        named.extend(topics.iter().enumerate().map(|(at, topic)| (format!("{place}[{at}]"), topic.format.clone())));
    };
    topics("mqtt.topics".to_owned(), &config.mqtt.topics);
    for (at, source) in config.sources.mqtt.iter().enumerate() {
        topics(format!("sources.mqtt[{at}].topics"), &source.topics);
    }
    for (at, source) in config.sources.kafka.iter().enumerate() {
        topics(format!("sources.kafka[{at}].topics"), &source.topics);
    }
    for (at, spec) in config.device_types.iter().enumerate() {
        named.push((format!("device_types[{at}]"), spec.format.clone()));
    }
    for (place, name) in named {
        found.extend(name.and_then(|name| config.problem_of_format(&place, &name)));
    }
}

fn cloud(config: &Config, found: &mut Vec<SpecProblem>) {
    let cloud = &config.cloud;
    let day = Span::from_secs(86_400);
    span("cloud.archive_every", cloud.archive_every, Span::from_secs(1), day, found);
    if cloud.cold <= cloud.warm {
        let message = format!(
            "files would be deleted after {}, before they reach the cold tier after {}",
            cloud.cold, cloud.warm
        );
        found.push(SpecProblem::new("cloud.cold", message).hint("use a value longer than `cloud.warm`"));
    }
    let mut firsts = BTreeMap::new();
    for (at, site) in cloud.sites.iter().enumerate() {
        if !is_name(&site.tenant) {
            let message = format!("\"{}\" is not a valid name for a tenant", site.tenant);
            let problem = SpecProblem::new(format!("cloud.sites[{at}].tenant"), message);
            found.push(problem.hint("1 to 64 letters, digits, `-` and `_`"));
        }
        let first = *firsts.entry(&site.site).or_insert(at);
        if first != at {
            let message = format!("cloud.sites[{first}] already describes `{}`", site.site);
            found.push(SpecProblem::new(format!("cloud.sites[{at}].site"), message));
        }
    }
}

fn named(place: &str, name: &str, what: &str, is_taken: bool, found: &mut Vec<SpecProblem>) {
    if !is_name(name) {
        let message = format!("\"{name}\" is not a valid name for a {what}");
        found.push(SpecProblem::new(place, message).hint("1 to 64 letters, digits, `-` and `_`"));
    }
    if is_taken {
        found.push(SpecProblem::new(place, format!("two {what}s are named `{name}`")));
    }
}

fn address(place: &str, url: &str, found: &mut Vec<SpecProblem>) {
    match url.parse::<hyper::Uri>() {
        Ok(url) if url.host().is_some() && matches!(url.scheme_str(), Some("http" | "https")) => {}
        _ => {
            let message = format!("\"{}\" is not an HTTP address", secrets::address(url));
            found.push(SpecProblem::new(place, message).hint("for example \"http://10.0.0.5:9000/alerts\""));
        }
    }
}

fn headers(place: &str, headers: &BTreeMap<String, String>, found: &mut Vec<SpecProblem>) {
    for (name, value) in headers {
        let name_ok = hyper::header::HeaderName::try_from(name.as_str()).is_ok();
        if !name_ok || hyper::header::HeaderValue::try_from(value.as_str()).is_err() {
            found.push(SpecProblem::new(format!("{place}.{name}"), "not a valid HTTP header"));
        }
    }
}
