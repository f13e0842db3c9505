//! Requests an address regularly.

use std::{convert::Infallible, sync::Arc};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use hyper::Uri;
use millpond_client::http::Call;
use millpond_core::{dead_letter::Reason, schema::Pattern, secrets};
use millpond_env::Env;
use millpond_gateway::mqtt::Address;
use millpond_macros::boxed_async;
use millpond_payload::Reading;

use super::{Settings, exposition};
use crate::{
    Node, login,
    sources::{intake::Intake, rhythm::Rhythm},
    supervisor::{Connector, Status},
};

const REDIRECTS_MAX: usize = 10;

pub struct Poller {
    pub node: Arc<Node>,
    pub settings: Settings,
    pub is_prometheus: bool,
}

#[boxed_async]
impl Connector for Poller {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (env, settings) = (&self.node.env, &self.settings);
        let mut intake =
            Intake::new(&self.node, if self.is_prometheus { "prometheus" } else { "http" }, &settings.name).polling();
        intake.watch(&settings.name, !settings.many_devices);
        let device = (!settings.many_devices).then(|| settings.name.as_str().into());
        let address = Arc::new(Address { device, ..Address::default() });
        let mut rhythm = Rhythm::new(&self.node, [settings.every]);
        let mut due = rhythm.first().await;
        loop {
            intake.slot = rhythm.slot(due);
            if self.is_prometheus {
                add_samples(&mut intake, settings, &get(env, settings, "text/plain;version=0.0.4").await?)?;
            } else {
                let body = get(env, settings, "application/json, */*;q=0.1").await?;
                if (!body.is_empty() || !settings.many_devices)
                    && let Some(problem) = intake.payload(&body, &address).await?
                {
                    intake.store().await?;
                    bail!("the response has no values: {problem}");
                }
            }
            intake.store().await?;
            status.up().await;
            due = rhythm.next(due, settings.every);
            env.clock.timer(due.at).await;
        }
    }
}

pub async fn get(env: &Env, settings: &Settings, accept: &str) -> Result<Bytes> {
    let mut headers = vec![("Accept".to_owned(), accept.to_owned())];
    headers.extend(settings.headers.clone());
    headers.extend(login::authorization(env, &settings.login, "Bearer").await?);
    let mut call = Call { method: "GET", url: settings.url.clone(), headers, body: Bytes::new() };
    for _ in 0..=REDIRECTS_MAX {
        let client = login::http_client(env, &settings.login, &call.url, settings.timeout).await?;
        let response = client.fetch(&call, login::RESPONSE_BYTES_MAX).await?;
        let location = response.headers.get("location").filter(|_| response.status.is_redirection());
        let Some(location) = location.and_then(|text| text.to_str().ok()) else { return Ok(response.ok()?) };
        let next = resolved(&call.url, location);
        let (from, to) = (call.url.parse::<Uri>()?, next.parse::<Uri>()?);
        // A device must not make the node read from other hosts, or send its login there.
        ensure!(
            from.host() == to.host() && (to.scheme() == from.scheme() || next.starts_with("https")),
            "the server redirects to {}; if that is right, set it as `url`",
            shown(&next)
        );
        call.url = next;
    }
    bail!("more than {REDIRECTS_MAX} redirects, the last one to {}", shown(&call.url))
}

/// A redirect can repeat the query of the request, which can have a key.
fn shown(url: &str) -> String {
    secrets::without_login(url).split('?').next().unwrap_or_default().to_owned()
}

fn resolved(base: &str, location: &str) -> String {
    let (scheme, rest) = base.split('?').next().and_then(|base| base.split_once("://")).unwrap_or_default();
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    match location.as_bytes() {
        _ if location.starts_with("http://") || location.starts_with("https://") => location.to_owned(),
        [b'/', b'/', ..] => format!("{scheme}:{location}"),
        [b'/', ..] => format!("{scheme}://{host}{location}"),
        [b'?', ..] => format!("{scheme}://{host}/{path}{location}"),
        _ => format!("{scheme}://{host}/{}{location}", path.trim_end_matches(|c| c != '/')),
    }
}

fn add_samples(intake: &mut Intake, settings: &Settings, body: &[u8]) -> Result<()> {
    let (text, mut malformed) = (String::from_utf8_lossy(body), Vec::new());
    let samples = exposition::samples(&text).filter_map(|sample| sample.map_err(|line| malformed.push(line)).ok());
    let mut readings: Vec<Reading> = samples.collect();
    if !malformed.is_empty() {
        if readings.is_empty() {
            bail!("the response is not in the text format of Prometheus; such addresses mostly end in /metrics");
        }
        let detail = format!("{} lines are not samples in the text format of Prometheus", malformed.len());
        intake.reject(&settings.name, Reason::Malformed, detail, malformed.join("\n").as_bytes());
    }
    let patterns: Vec<Pattern> = settings.metrics.iter().map(|text| Pattern::new(text)).collect();
    readings.retain(|reading| patterns.iter().any(|of| of.matches(reading.name.split('{').next().unwrap_or_default())));
    ensure!(!readings.is_empty(), "the response has none of the `metrics`");
    intake.readings(&settings.name, &readings);
    Ok(())
}
