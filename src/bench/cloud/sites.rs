//! Thousands of small sites at one cloud node: its cost, a crash, and a rollout.

use std::sync::{Arc, atomic::Ordering};

use anyhow::{Context, Result, ensure};
use millpond_core::time::Span;
use millpond_env::Env;
use serde_json::{Value, json};

use super::{
    CloudPlan, Name, TIMEOUT, cloud,
    light_site::{Content, DEVICES, LightSite},
    report::Sites,
};
use crate::bench::process;

/// # Errors
/// When a site does not get through a step in five minutes.
pub async fn run(env: &Env, plan: &CloudPlan) -> Result<Sites> {
    let (count, duration) = (plan.sites.unwrap_or(3000), plan.duration.unwrap_or(Span::from_secs(120)));
    eprintln!("creating {count} sites");
    let mut rng = env.rng("bench/sites");
    let names: Vec<Name> = (0..count).map(|n| Name::found(env, &mut rng, &format!("site-{n}"))).collect();
    let (cloud_name, mut node, _) = cloud(env, &mut rng, "", &[], &Vec::from_iter(&names)).await?;
    let (address, rows) = (node.site().context("the cloud has no address")?, if plan.is_single { 1 } else { DEVICES });
    let (mut sites, stop) = (Vec::new(), tokio_util::sync::CancellationToken::new());
    let _stop = stop.clone().drop_guard();
    for name in &names {
        let socket = name.transport(env, &mut rng, &cloud_name).await?;
        sites.push(LightSite::new(env, &name.site, socket, Content::Events(rows)).start(address, &stop));
    }
    all_deliver(env, &sites).await?;

    eprintln!("measuring for {duration}");
    let events = || sites.iter().map(|site| site.acknowledged.load(Ordering::Relaxed) * rows).sum::<u64>();
    let (events_before, before) = (events(), process::usage(node.pid())?);
    env.sleep(duration).await;
    let (events, after) = (events() - events_before, process::usage(node.pid())?);
    let (threads, open_files) = (process::count(node.pid(), "task")?, process::count(node.pid(), "fd")?);

    eprintln!("killing the node");
    let killed = env.now();
    node.restart(env).await?;
    all_deliver(env, &sites).await?;
    let restart_s = env.now().since(killed).as_secs_f64();

    let client = node.client(env, None)?;
    let having = async |is_so: &dyn Fn(&Value) -> bool| {
        Ok(client.get("/v1/cloud/sites").await?["sites"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|row| is_so(row))
            .count())
    };
    let text = r#"when = { type = "threshold", metric = "temperature", op = ">", value = 90.0 }"#;
    let rollout = json!({"sites": ["*"], "watch": "1s", "texts": [{"kind": "rules", "name": "hot", "text": text}]});
    client.ask("PUT", "/v1/cloud/heads", Some(rollout.to_string().into())).await?;
    let applied = async || having(&|row| row["state"] == "applied").await;
    let rollout_s = all(env, sites.len(), "have applied a rollout", applied).await?.as_secs_f64();

    sites.iter().for_each(|site| site.end.store(site.head() + 1, Ordering::Relaxed));
    let ends =
        std::collections::BTreeMap::from_iter(sites.iter().map(|site| (&*site.name, site.end.load(Ordering::Relaxed))));
    let is_closed = |row: &Value| {
        let end = ends.get(row["site"].as_str().unwrap_or_default()).copied();
        row["at_site"] == 0 && row["missing"] == 0 && row["delivered"].as_u64() == end
    };
    all(env, sites.len(), "have a closed ledger", async || having(&is_closed).await).await?;
    Ok(Sites {
        sites: count,
        events_per_s: events as f64 / duration.as_secs_f64(),
        cpu_ns_per_event: (after.cpu_ns - before.cpu_ns) as f64 / events.max(1) as f64,
        rss_peak_bytes: after.rss_peak_bytes.max(process::usage(node.pid())?.rss_peak_bytes),
        threads,
        open_files,
        restart_s,
        rollout_s,
    })
}

/// Waits until the cloud has acknowledged a record of each site that does not exist yet.
pub(super) async fn all_deliver(env: &Env, sites: &[Arc<LightSite>]) -> Result<Span> {
    let heads = Vec::from_iter(sites.iter().map(|site| (site, site.head())));
    let count =
        async || Ok(heads.iter().filter(|(site, head)| site.acknowledged.load(Ordering::Relaxed) > *head).count());
    all(env, sites.len(), "deliver", count).await
}

async fn all(env: &Env, sites: usize, what: &str, count: impl AsyncFn() -> Result<usize>) -> Result<Span> {
    let (begun, mut told) = (env.now(), env.now());
    loop {
        let (done, took) = (count().await?, env.now().since(begun));
        if done == sites || env.now().since(told) >= Span::from_secs(10) {
            eprintln!("{done} of {sites} sites {what}");
            told = env.now();
        }
        if done == sites {
            return Ok(took);
        }
        ensure!(took < TIMEOUT, "only {done} of {sites} sites {what} after {TIMEOUT}");
        env.sleep(Span::from_secs(1)).await;
    }
}
