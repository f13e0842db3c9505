//! Runs connectors under the node's supervisor, measures their outages, and raises one alert for each.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    convert::Infallible,
    sync::Arc,
};

use anyhow::Result;
use millpond_actors::{
    duties::Offer,
    supervision::{Branch, Work},
};
use millpond_api::{built_in_alerts, sources::SourceState};
use millpond_core::{
    duty::Duty,
    planted::{self, Bug},
    time::Span,
};
use millpond_env::{Env, Mono};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, Json};
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::{
    Node,
    sources::{board::Account, intake::Intake, reach::Probe},
};

/// Shorter outages raise no alert.
const ALERT_AFTER: Span = Span::from_secs(5);

/// Nor do shorter ones make the values of a source stale.
const STALE_AFTER: Span = Span::from_secs(12);
const FAILING_RULE: &str = "millpond-source-failing";

/// A node that fails again within this time raises the alert before it passes the duty on.
const TRIED_FOR: Span = Span::from_secs(900);

/// How often a connector that works looks for an alert about it that a peer has left.
const LOOK_EVERY: Span = Span::from_secs(30);

#[boxed_async]
pub(crate) trait Connector: Send + 'static {
    /// Works until something fails, and calls [`Status::up`] whenever it has worked.
    async fn run(&mut self, status: &mut Status) -> Result<Infallible>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

    /// Whether connectors work, and how often they have failed.
    fn metrics(self, node: &Node) -> (&IntGaugeVec, &IntCounterVec) {
        match self {
            Role::Source => (&node.metrics.source_up, &node.metrics.source_failures),
            Role::Sink => (&node.metrics.sink_up, &node.metrics.sink_failures),
        }
    }

    fn rule(self) -> String {
        format!("millpond-{}-down", self.name())
    }
}

/// A connector that the node should have.
pub(crate) struct Plan {
    pub role: Role,
    pub name: String,
    /// A connector is replaced when its settings change.
    pub settings: blake3::Hash,
    /// With a duty, it runs only while this node holds that.
    pub duty: Option<Duty>,
    /// Runs while another node holds the duty.
    pub probe: Option<Probe>,
    pub open: Box<dyn Fn() -> Box<dyn Connector> + Send + Sync>,
}

impl Plan {
    pub fn new<C: Connector>(
        role: Role,
        name: &str,
        settings: Json,
        open: impl Fn() -> C + Send + Sync + 'static,
    ) -> Plan {
        Plan {
            role,
            name: name.to_owned(),
            settings: blake3::hash(settings.to_string().as_bytes()),
            duty: None,
            probe: None,
            open: Box::new(move || Box::new(open())),
        }
    }
}

/// The connectors that have started.
pub(crate) struct Started {
    node: Arc<Node>,
    stop: CancellationToken,
    all: BTreeMap<(Role, String), Running>,
}

struct Running {
    settings: blake3::Hash,
    stop: CancellationToken,
    ended: oneshot::Receiver<()>,
}

impl Started {
    /// All connectors end with `stop`.
    pub fn new(node: Arc<Node>, stop: CancellationToken) -> Started {
        Started { node, stop, all: BTreeMap::new() }
    }

    /// Stops the connectors that the plans do not have in this form.
    pub async fn keep_only(&mut self, plans: &[Plan]) {
        let wanted: BTreeMap<_, _> =
            plans.iter().map(|plan| ((plan.role, plan.name.clone()), &plan.settings)).collect();
        let all = std::mem::take(&mut self.all).into_iter();
        let (kept, ending): (BTreeMap<_, _>, _) =
            all.partition(|(key, running)| wanted.get(key) == Some(&&running.settings));
        self.all = kept;
        ending.values().for_each(|running| running.stop.cancel());
        for ((role, name), running) in ending {
            let _ = running.ended.await;
            if !self.stop.is_cancelled() {
                tracing::info!(name, "the {} has stopped, because it was changed or removed", role.name());
                let _ = role.metrics(&self.node).0.remove_label_values(&[&name]);
                let _ = self.node.metrics.sink_waiting.remove_label_values(&[&name]);
            }
        }
    }

    /// Starts those that do not run yet, and ends the alerts of connectors that are no longer configured.
    pub fn start(&mut self, plans: Vec<Plan>) {
        for Plan { role, name, settings, duty, probe, open } in plans {
            if let Entry::Vacant(place) = self.all.entry((role, name.clone())) {
                let offer = duty.map(|duty| Arc::new(self.node.duties.offer(duty)));
                let child = Supervised { open, probe, status: Status::new(&self.node, role, &name, offer) };
                let stop = self.stop.child_token();
                let ended = self.node.supervisor.spawn_work(role.branch(), &name, &stop, child);
                place.insert(Running { settings, stop, ended });
            }
        }
        let (node, known): (_, BTreeSet<_>) = (self.node.clone(), self.all.keys().cloned().collect());
        self.node.env.spawn(async move {
            let refusing = (Role::Sink, crate::sinks::REFUSING_RULE.to_owned());
            for (role, rule) in [Role::Source, Role::Sink]
                .map(|role| (role, role.rule()))
                .into_iter()
                .chain([refusing, (Role::Source, FAILING_RULE.to_owned())])
            {
                let is_removed = |name: &str| !known.contains(&(role, name.to_owned()));
                let _ = built_in_alerts::end(&*node.services.alerts, &rule, &is_removed).await;
            }
        });
    }
}

struct Supervised {
    open: Box<dyn Fn() -> Box<dyn Connector> + Send + Sync>,
    probe: Option<Probe>,
    status: Status,
}

#[boxed_async]
impl Work for Supervised {
    async fn run(&mut self, _: Env) {
        let Some(offer) = self.status.offer.clone() else { return self.work().await };
        loop {
            if !offer.is_held() {
                self.status.stand_by().await;
                self.wait_for_duty(&offer).await;
            }
            offer.work(self.work()).await;
        }
    }

    async fn panicked(&mut self) {
        self.status.report("internal error").await;
    }
}

impl Supervised {
    async fn wait_for_duty(&mut self, offer: &Offer) {
        let Some(probe) = &mut self.probe else { return };
        tokio::select! {
            biased;
            () = offer.until_held(true) => {}
            never = probe.watch(&self.status.node, &self.status.name, offer) => match never {},
        }
        // From now on the connector shows that.
        offer.set_able(true);
    }

    /// When it is dropped, so is the connector with its connections.
    async fn work(&mut self) {
        let (mut connector, status) = ((self.open)(), &mut self.status);
        status.account = (status.role == Role::Source)
            .then(|| status.node.sources.account(&status.node.settings.node, &status.name));
        status.up = status.role.metrics(&status.node).0.with_label_values(&[&status.name]);
        loop {
            let Err(error) = connector.run(status).await;
            status.failed(&format!("{error:#}")).await;
            if planted::is(Bug::NeverRestartConnector) {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// Whether a connector works.
pub(crate) struct Status {
    node: Arc<Node>,
    role: Role,
    name: String,
    up: IntGauge,
    failures: IntCounter,
    offer: Option<Arc<Offer>>,
    outage: Option<Outage>,
    /// An alert may fire, possibly since before the node started.
    may_fire: bool,
    /// The same for the alert about failing items.
    may_fire_for_items: bool,
    /// That of a source, while it runs here.
    account: Option<Arc<parking_lot::Mutex<Account>>>,
    looked: Mono,
    /// When this node last asked another one to try the duty, unless the connector has worked here since.
    passed_at: Option<Mono>,
}

struct Outage {
    alert_at: Mono,
    /// `None` once the values are stale.
    stale_at: Option<Mono>,
    why: String,
    is_reported: bool,
    /// Another node was asked to try the duty.
    is_passed: bool,
}

impl Status {
    fn new(node: &Arc<Node>, role: Role, name: &str, offer: Option<Arc<Offer>>) -> Status {
        let (up, failures) = role.metrics(node);
        let (up, failures) = (up.with_label_values(&[name]), failures.with_label_values(&[name]));
        Status {
            node: node.clone(),
            role,
            name: name.to_owned(),
            up,
            failures,
            offer,
            outage: None,
            may_fire: true,
            may_fire_for_items: role == Role::Source,
            account: None,
            looked: node.env.now(),
            passed_at: None,
        }
    }

    /// The connection works. A source must also store something of what it gets.
    pub async fn up(&mut self) {
        if let (Some(account), now) = (self.account.clone(), self.node.env.now()) {
            if !account.lock().is_up(now) {
                return self.is_down("all that it receives is rejected; the dead letters say why").await;
            }
            let news = account.lock().news(now);
            if let Some(news) = news
                && built_in_alerts::raise(&*self.node.services.alerts, FAILING_RULE, &self.name, &news).await.is_ok()
            {
                self.may_fire_for_items = true;
                account.lock().told(now);
            }
        }
        self.up.set(1);
        self.passed_at = None;
        if self.outage.take().is_some() {
            self.node.supervisor.works(self.role.branch(), &self.name);
            tracing::info!(name = self.name, "the {} works again", self.role.name());
        }
        self.end_alert().await;
    }

    /// Another node has the duty. This one shows no state of the connector.
    async fn stand_by(&mut self) {
        let _ = self.role.metrics(&self.node).0.remove_label_values(&[&self.name]);
        self.account = None;
        self.node.supervisor.works(self.role.branch(), &self.name);
        // The alert stays until the connector works at the next holder, which then ends it.
        if self.outage.take().is_some_and(|outage| outage.is_passed) {
            self.may_fire = false;
            self.looked = self.node.env.now();
        }
        self.end_alert().await;
        self.may_fire = true;
    }

    /// Ends the alerts that the other candidates of this node's duty have raised.
    async fn end_alerts_of_peers(&self) -> Result<(), ApiError> {
        if !self.offer.as_ref().is_some_and(|offer| offer.is_held()) || self.node.progress.is_alone() {
            return Ok(());
        }
        let services = &self.node.services;
        let mut left = built_in_alerts::firing_in_site(&*services.alerts, &self.role.rule()).await?;
        left.retain(|alert| alert.key == self.name);
        if left.is_empty() {
            return Ok(());
        }
        let mut held = services.duties.duties().await?.duties;
        held.retain(|duty| duty.kind == self.role.name() && duty.name == self.name);
        held.retain(|duty| duty.holder.as_ref() == Some(&self.node.settings.node));
        for alert in &left {
            if alert.node.as_ref().is_some_and(|node| held.iter().any(|duty| duty.candidates.contains(node))) {
                built_in_alerts::resolve(&*services.alerts, alert).await?;
            }
        }
        Ok(())
    }

    async fn end_alert(&mut self) {
        if self.may_fire || self.node.env.now().since(self.looked) >= LOOK_EVERY {
            self.looked = self.node.env.now();
            self.may_fire_for_items = self.role == Role::Source;
            let (rule, own) = (self.role.rule(), self.name.as_str());
            let ended = built_in_alerts::end(&*self.node.services.alerts, &rule, &|name| name == own).await;
            self.may_fire = ended.is_err() || self.end_alerts_of_peers().await.is_err();
        }
        if self.may_fire_for_items && self.account.as_ref().is_none_or(|of| of.lock().shown.state == SourceState::Up) {
            self.may_fire_for_items =
                built_in_alerts::end(&*self.node.services.alerts, FAILING_RULE, &|name| name == self.name)
                    .await
                    .is_err();
        }
    }

    /// Reports a failure, and waits until the next attempt is due.
    pub async fn failed(&mut self, why: &str) {
        self.report(why).await;
        let (node, name) = (&self.node, &self.name);
        let mut pause = std::pin::pin!(node.supervisor.back_off(self.role.branch(), name));
        self.account.iter().for_each(|account| account.lock().forget_items());
        if let (Some(_), Some(outage)) = (&self.account, &mut self.outage)
            && let Some(at) = outage.stale_at
        {
            if at > node.env.now() && node.env.timeout(at.since(node.env.now()), &mut pause).await.is_ok() {
                return;
            }
            match Intake::all_are_stale(node, name).await {
                Ok(()) => outage.stale_at = None,
                Err(error) => tracing::warn!(name, %error, "cannot mark the values of the source as stale"),
            }
        }
        pause.await;
    }

    /// Reports a failure of a connector that times its attempts itself.
    pub async fn is_down(&mut self, why: &str) {
        self.node.supervisor.is_down(self.role.branch(), &self.name);
        self.report(why).await;
    }

    async fn report(&mut self, why: &str) {
        self.up.set(0);
        self.failures.inc();
        self.account.iter().for_each(|account| account.lock().is_down(&self.node.env, why));
        let (now, role, name) = (self.node.env.now(), self.role.name(), &self.name);
        let outage = self.outage.get_or_insert(Outage {
            alert_at: now.after(ALERT_AFTER),
            stale_at: Some(now.after(STALE_AFTER)),
            why: String::new(),
            is_reported: false,
            is_passed: false,
        });
        if outage.why != why {
            tracing::warn!(name, why, "the {role} failed; retrying");
            why.clone_into(&mut outage.why);
        }
        self.alert_if_due().await;
    }

    /// Raises the alert of an outage that has lasted long enough, and lets another node try the duty.
    pub async fn alert_if_due(&mut self) {
        let now = self.node.env.now();
        let Some(outage) = self.outage.as_mut().filter(|outage| now >= outage.alert_at) else { return };
        outage.alert_at = now.after(Span::from_secs(1));
        let role = self.role.name();
        let name = &self.name;
        // The cause may be this node, or its network. So each candidate tries once before the alert.
        let passing = self.offer.as_ref().filter(|offer| offer.can_pass());
        let has_tried = self.passed_at.is_some_and(|at| now.since(at) < TRIED_FOR);
        if !outage.is_reported && (passing.is_none() || has_tried) {
            let message = format!("the {role} {name} is down: {}", outage.why);
            self.may_fire = true;
            let raised = built_in_alerts::raise(&*self.node.services.alerts, &self.role.rule(), name, &message).await;
            outage.is_reported = raised.unwrap_or(false);
        }
        if let Some(offer) = passing {
            tracing::info!(name, "another node tries the {role}");
            offer.pass();
            outage.is_passed = true;
            self.passed_at = Some(now);
        }
    }
}
