//! Runs connectors under the node's supervisor, measures their outages, and raises one alert for each.

use std::{convert::Infallible, sync::Arc};

use anyhow::Result;
use async_trait::async_trait;
use millpond_actors::supervision::{Branch, Child};
use millpond_api::built_in_alerts;
use millpond_core::{
    planted::{self, Bug},
    time::Span,
};
use millpond_env::{Env, Mono};
use prometheus::{IntCounter, IntGauge};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::Node;

/// Shorter outages raise no alert.
const ALERT_AFTER: Span = Span::from_secs(5);

#[async_trait]
pub(crate) trait Connector: Send + 'static {
    /// Works until something fails, and calls [`Status::up`] whenever it has worked.
    async fn run(&mut self, status: &mut Status) -> Result<Infallible>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Source,
    Sink,
}

impl Role {
    fn branch(self) -> Branch {
        [Branch::Source, Branch::Sink][self as usize]
    }

    fn name(self) -> &'static str {
        self.branch().name()
    }

    fn rule(self) -> String {
        format!("millpond-{}-down", self.name())
    }
}

/// The running connectors of a node. They end when this is dropped.
pub struct Connectors {
    pub(crate) node: Arc<Node>,
    stop: CancellationToken,
    started: Vec<(Role, String, oneshot::Receiver<()>)>,
}

impl Connectors {
    pub(crate) fn new(node: Arc<Node>) -> Connectors {
        Connectors { node, stop: CancellationToken::new(), started: Vec::new() }
    }

    pub(crate) fn start(&mut self, role: Role, name: &str, connector: Box<dyn Connector>) {
        let child = Supervised { connector, status: Status::new(&self.node, role, name) };
        let ended = self.node.supervisor.spawn(role.branch(), name, &self.stop, child);
        self.started.push((role, name.to_owned(), ended));
    }

    /// Ends the alerts of connectors that are no longer configured.
    pub(crate) fn end_alerts_of_removed(&self) {
        let known: Vec<(Role, String)> = self.started.iter().map(|(role, name, _)| (*role, name.clone())).collect();
        let node = self.node.clone();
        self.node.env.spawn(async move {
            for role in [Role::Source, Role::Sink] {
                let is_removed = |name: &str| !known.contains(&(role, name.to_owned()));
                let _ = built_in_alerts::end(&*node.services.alerts, &role.rule(), &is_removed).await;
            }
        });
    }

    /// Sinks repeat an unfinished delivery after the next start.
    pub async fn stop(mut self) {
        self.stop.cancel();
        for (.., ended) in self.started.drain(..) {
            let _ = ended.await;
        }
    }
}

impl Drop for Connectors {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

struct Supervised {
    connector: Box<dyn Connector>,
    status: Status,
}

#[async_trait]
impl Child for Supervised {
    async fn run(&mut self, _: Env) {
        loop {
            let Err(error) = self.connector.run(&mut self.status).await;
            self.status.failed(&format!("{error:#}")).await;
            if planted::is(Bug::NeverRestartConnector) {
                return;
            }
        }
    }

    async fn panicked(&mut self) {
        self.status.report("internal error").await;
    }
}

/// Whether a connector works.
pub(crate) struct Status {
    node: Arc<Node>,
    role: Role,
    name: String,
    up: IntGauge,
    failures: IntCounter,
    outage: Option<Outage>,
    /// An alert may fire, possibly since before the node started.
    may_fire: bool,
}

struct Outage {
    since: Mono,

    why: String,
    is_reported: bool,
}

impl Status {
    fn new(node: &Arc<Node>, role: Role, name: &str) -> Status {
        let (up, failures) = match role {
            Role::Source => (&node.metrics.source_up, &node.metrics.source_failures),
            Role::Sink => (&node.metrics.sink_up, &node.metrics.sink_failures),
        };
        let (up, failures) = (up.with_label_values(&[name]), failures.with_label_values(&[name]));
        Status { node: node.clone(), role, name: name.to_owned(), up, failures, outage: None, may_fire: true }
    }

    pub async fn up(&mut self) {
        self.up.set(1);
        if self.outage.take().is_some() {
            self.node.supervisor.works(self.role.branch(), &self.name);
            tracing::info!(name = self.name, "the {} works again", self.role.name());
        }
        if self.may_fire {
            let (rule, own) = (self.role.rule(), self.name.as_str());
            self.may_fire =
                built_in_alerts::end(&*self.node.services.alerts, &rule, &|name| name == own).await.is_err();
        }
    }

    /// Reports a failure, and waits until the next attempt is due.
    pub async fn failed(&mut self, why: &str) {
        self.report(why).await;
        self.node.supervisor.back_off(self.role.branch(), &self.name).await;
    }

    async fn report(&mut self, why: &str) {
        self.up.set(0);
        self.failures.inc();
        let (now, role, name) = (self.node.env.now(), self.role.name(), &self.name);
        let outage = self.outage.get_or_insert(Outage { since: now, why: String::new(), is_reported: false });
        if outage.why != why {
            tracing::warn!(name, why, "the {role} failed; retrying");
            why.clone_into(&mut outage.why);
        }
        if !outage.is_reported && now.since(outage.since) >= ALERT_AFTER {
            let (rule, message) = (self.role.rule(), format!("the {role} {name} is down: {why}"));
            self.may_fire = true;
            outage.is_reported =
                built_in_alerts::raise(&*self.node.services.alerts, &rule, name, &message).await.is_ok();
        }
    }
}
