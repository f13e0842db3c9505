//! `millpond bench sink`: how many events a destination accepts.

use anyhow::Context;

use super::node::DataDir;
use crate::{commands::edge::Role, config::Config, exit::UserError, roles::edge};

/// Returns events per second.
pub async fn run(config: &Config, name: &str, events: u32) -> anyhow::Result<f64> {
    let sinks = || config.sinks.iter().chain(&config.cloud.sinks);
    let sink = sinks().find(|sink| sink.name == name).ok_or_else(|| {
        let names: Vec<&str> = sinks().map(|sink| sink.name.as_str()).collect();
        UserError::new(format!("the configuration has no sink `{name}`"))
            .hint(format!("its sinks: [{}]", names.join(", ")))
    })?;
    // A node with its own name, ports and data leaves a running one undisturbed.
    let (data, mut idle) = (DataDir::new(None)?, Config::default());
    (idle.node.name, idle.node.data) = ("bench".into(), data.path.clone());
    (idle.mqtt.listen, idle.http.listen) = (([127, 0, 0, 1], 0).into(), ([127, 0, 0, 1], 0).into());
    let node = edge::open(&idle, Role::Edge, None).await?;
    eprintln!("sending {events} events to the sink {name}");
    let took = node.connectors().context("the connectors have not started")?.produce(sink, events as usize).await;
    node.close().await;
    Ok(f64::from(events) / took.with_context(|| format!("delivery to the sink {name} failed"))?.as_secs_f64())
}
