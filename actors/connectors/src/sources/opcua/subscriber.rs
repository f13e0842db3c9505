//! Follows the variables of an OPC UA server.
//!
//! Each connection has a new session. It subscribes first, then reads the history since the last stored value of each
//! variable, and then takes the changes that the history did not have. It keeps looking for variables that come later.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
};

use anyhow::{Result, bail, ensure};
use millpond_core::{
    batch::UNTIMED,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_payload::Reading;
use opcua_types::{DataValue, StatusCode, Variant, custom::DataTypeTree};

use super::{
    OpcuaSecurity, Settings, certificate, commands,
    discovery::{self, Discovery, Problems, Variable},
    history::History,
    requests::Server,
    session,
    subscriptions::{News, Subscriptions},
    values,
};
use crate::{
    Node,
    sources::{
        changes::{Arrival, Changes, Intervals, Now},
        commands::Commands,
        intake::Intake,
        stored,
    },
    supervisor::{Connector, Status},
    within,
};

/// The shortest pause between two searches for variables, and that pause as a multiple of a search's duration.
const SEARCH_PAUSE: (Span, i64) = (Span::from_secs(15), 100);
const HISTORY_PATIENCE: Span = Span::from_secs(8);
const SECOND: Span = Span::from_secs(1);
/// After so many connections that a publish has ended although each value can be read, the node polls.
const UNDECODABLE_MAX: u32 = 2;

pub(crate) struct Opcua {
    node: Arc<Node>,
    settings: Settings,
    discovery: Discovery,
    undecodable: u32,
    /// Set while the history is read. A server that hangs over it is not asked again at the next connection.
    skips_history: bool,
}

impl Opcua {
    pub fn new(node: Arc<Node>, settings: Settings) -> Opcua {
        Opcua { node, settings, discovery: Discovery::default(), undecodable: 0, skips_history: false }
    }
}

#[boxed_async]
impl Connector for Opcua {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let (node, settings, source) = (&self.node.clone(), &self.settings.clone(), &mut *self);
        let intake = Intake::of_device(node, "opcua", &settings.name);
        let work = |session: Arc<opcua_client::Session>, certificate_end| async move {
            session::until_trust_is_shared(&node.env, &node.settings.data, &session).await?;
            let subscriptions =
                Subscriptions::new(&node.env, settings.every, settings.poll || source.undecodable >= UNDECODABLE_MAX);
            let (server, mut changes) =
                (Server::of(session).await?, Changes::new(stored::newest_if_known(node, &settings.name).await));
            changes.deadband = settings.deadband.unwrap_or(0.0);
            let (variables, positions, problems, types) = Default::default();
            Connected { source, server, subscriptions, variables, positions, problems, types, changes, intake }
                .follow(certificate_end, status)
                .await
        };
        let Err(error) = session::with(&node.env, settings, &node.settings.data, work).await;
        let is_undecodable = session::is_undecodable(&error);
        self.undecodable = match self.discovery.blame(is_undecodable, node.env.now()) {
            true => 0,
            false => self.undecodable + u32::from(is_undecodable),
        };
        Err(error)
    }
}

struct Connected<'a> {
    source: &'a mut Opcua,
    server: Server,
    subscriptions: Subscriptions,
    variables: Vec<Variable>,
    positions: BTreeMap<String, usize>,
    /// Those of the last search.
    problems: Problems,
    types: Option<Arc<DataTypeTree>>,
    changes: Changes,
    intake: Intake,
}

impl Connected<'_> {
    async fn follow(&mut self, certificate_end: Timestamp, status: &mut Status) -> Result<Infallible> {
        let (node, settings) = (self.source.node.clone(), self.source.settings.clone());
        let (env, mut intervals) = (&node.env, Intervals::new(settings.repeat));
        let pause = self.search().await?;
        self.catch_up().await?;
        let mut commands = Commands::open(&node, &settings.name);
        let mut search_at = env.now().after(pause);
        let (mut poll_at, mut repeat_at) = (env.now(), env.now());
        loop {
            let mut news = self.subscriptions.take()?;
            if env.now() >= poll_at {
                poll_at = poll_at.after(settings.every).max(env.now());
                self.poll(&mut news).await?;
            }
            let now = Now::of(&node);
            news.ahead.inspect(|ahead| self.changes.clock(now.wall.saturating_add(*ahead), &now));
            let mut readings = self.readings(news.changes, false, &now);
            if news.ahead.is_some() && now.mono >= repeat_at {
                repeat_at = now.mono.after(Span(SECOND.0 / 2));
                intervals.follow(node.definitions.now());
                self.changes.repeat(&intervals, &now, &mut readings);
                self.intake.condition("the server's clock", self.changes.clock_problem(&now));
                let warning = certificate::warning(certificate_end, now.wall)
                    .filter(|_| settings.security != OpcuaSecurity::None);
                self.intake.condition("the node's certificate", warning);
            }
            self.intake.readings(&settings.name, &readings);
            self.intake.store().await?;
            if news.ahead.is_some() {
                status.up().await;
            }
            if env.now() >= search_at {
                let pause = self.search().await?;
                search_at = env.now().after(pause);
            }
            tokio::select! {
                biased;
                () = commands.due() => if let Some(command) = commands.next().await {
                    let result = match command.name == "write" && !settings.methods.contains_key("write") {
                        true => commands::write(&self.server, &settings, &self.variables, &command.body).await,
                        false => commands::call(&self.server, &settings, &self.source.discovery, &command).await,
                    };
                    commands.finish(command, result).await;
                },
                () = self.subscriptions.ready() => {}
                () = env.clock.timer(poll_at.min(env.now().after(SECOND))) => {}
            }
        }
    }

    /// Subscribes to the variables that are new. Returns the time until the next search.
    async fn search(&mut self) -> Result<Span> {
        let Opcua { node, settings, discovery, .. } = &mut *self.source;
        let (began, mut problems) = (node.env.now(), Problems::new());
        self.server.read_namespaces().await?;
        let mut all = discovery.variables(&node.env, &self.server, settings, &mut problems).await?;
        let pause = SEARCH_PAUSE.0.max(Span(node.env.now().since(began).0 * SEARCH_PAUSE.1));
        let known = |variable: &Variable| self.positions.get(&variable.name).map(|at| &self.variables[*at]);
        all.retain(|variable| known(variable).is_none_or(|known| known.is_gone || known.id != variable.id));
        let (first, mut new) = (self.variables.len(), Vec::new());
        for (variable, value) in discovery.try_out(&self.server, all, began, &mut problems).await? {
            ensure!(
                self.positions.insert(variable.name.clone(), self.variables.len()).is_none(),
                "the server has replaced `{}`",
                variable.name
            );
            new.push(value.value.as_ref().is_none_or(values::may_be_structure));
            self.variables.push(variable);
        }
        if new.contains(&true) {
            self.types = discovery::load_types(&self.server).await;
        }
        let new = (first..self.variables.len()).map(|at| (at, self.variables[at].id.clone())).collect();
        for at in self.subscriptions.add(&self.server, new).await {
            self.variables[at].polled = Some(DataValue::null());
        }
        if self.variables.is_empty() {
            let (item, why) = problems.pop_first().unwrap_or_default();
            bail!("the server has none of the variables; `millpond browse` lists them: `{item}` {why}");
        }
        let (now, mut marks) = (Now::of(node), Vec::new());
        self.problems.keys().filter(|item| !problems.contains_key(*item)).for_each(|item| self.intake.works(item));
        for (item, why) in &problems {
            self.intake.fails(item, why);
            self.changes.lose(item, UNTIMED, &now, &mut marks);
        }
        self.intake.readings(&settings.name, &marks);
        self.problems = problems;
        Ok(pause)
    }

    /// A history that fails leaves a gap, and does not hold up live values.
    async fn catch_up(&mut self) -> Result<()> {
        let (node, name) = (self.source.node.clone(), self.source.settings.name.clone());
        let gap = |(at, of): (usize, &Variable)| Some((self.changes.stored_until(&of.name)?, at, of.id.clone()));
        let mut history =
            History::of(&self.server, self.variables.iter().enumerate().filter_map(gap).collect()).await?;
        let failure = loop {
            if std::mem::replace(&mut self.source.skips_history, true) {
                break Some("the connection has ended over it".to_owned());
            }
            match within(&node.env, HISTORY_PATIENCE, history.next(&self.server)).await {
                Ok(Some(changes)) => {
                    self.source.skips_history = false;
                    for some in self.readings(changes, true, &Now::of(&node)).chunks(16_384) {
                        self.intake.readings(&name, some);
                        self.intake.store().await?;
                    }
                }
                end => break end.err().map(|error| error.to_string()),
            }
        };
        self.source.skips_history = false;
        if let Some(why) = failure {
            tracing::warn!(name, why, "cannot read the server's history");
            self.intake.reject(
                &name,
                millpond_core::dead_letter::Reason::Malformed,
                format!("the history of an outage cannot be read: {why}"),
                &[],
            );
        }
        Ok(())
    }

    /// Adds the changes of the variables without a subscription.
    async fn poll(&mut self, news: &mut News) -> Result<()> {
        let polled = Vec::from_iter((0..self.variables.len()).filter(|at| self.variables[*at].polled.is_some()));
        let values = self.server.read(polled.iter().map(|at| self.variables[*at].id.clone().into()).collect()).await?;
        for (at, value) in polled.into_iter().zip(values) {
            news.ahead.get_or_insert_default();
            let last = self.variables[at].polled.replace(value.clone());
            if last.is_none_or(|last| (&last.value, last.status()) != (&value.value, value.status())) {
                news.changes.push((at, value));
            }
        }
        Ok(())
    }

    fn readings(&mut self, changes: Vec<(usize, DataValue)>, are_past: bool, now: &Now) -> Vec<Reading> {
        let (mut out, mut leaves) = (Vec::new(), Vec::new());
        for (at, value) in changes {
            let Some(variable) = self.variables.get_mut(at) else { continue };
            let (time, status) = (values::time(&value).unwrap_or(UNTIMED), value.status());
            // The first change that is not stored ends the comparison, because the server's clock may be set back later.
            if are_past && !now.accepts(time)
                || time != UNTIMED && variable.stored >= Some(time)
                || status == StatusCode::BadWaitingForInitialData
            {
                continue;
            }
            (variable.stored, variable.is_gone) = (are_past.then_some(time), discovery::is_gone(status));
            let arrival = match std::mem::replace(&mut variable.has_reported, true) {
                _ if are_past => Arrival::Past,
                true => Arrival::Change,
                false => Arrival::First,
            };
            let (name, value) = (&variable.name, value.value.unwrap_or_default());
            // The server may also have variables for the members of a structure.
            let has_members = || self.positions.range(format!("{name}.")..format!("{name}/")).next().is_some();
            match values::leaves(name.clone(), &value, self.types.as_deref(), &mut leaves) {
                _ if status.is_bad() => _ = self.intake.warns(name, &format!("has the status {status}")),
                Err(why) if !has_members() => self.intake.fails(name, why),
                _ => self.intake.works(name),
            }
            if value == Variant::Empty && !has_members() {
                self.changes.lose(name, time, now, &mut out);
            } else if matches!(value, Variant::Array(_) | Variant::ExtensionObject(_)) {
                let present = BTreeSet::from_iter(leaves.iter().map(|(leaf, _)| leaf.as_str()));
                let is_of_another = |member: &str| {
                    let ends = member.match_indices('.').map(|(end, _)| end).chain([member.len()]);
                    ends.filter(|end| *end > name.len()).any(|end| self.positions.contains_key(&member[..end]))
                };
                for member in self.changes.with_values(name) {
                    if !present.contains(member.as_str()) && !is_of_another(&member) {
                        self.changes.end(&member, time, now, &mut out);
                    }
                }
            }
            for (leaf, value) in leaves.drain(..).filter(|(leaf, _)| leaf == name || !self.positions.contains_key(leaf))
            {
                let reading = Reading {
                    unit: variable.unit.clone(),
                    time,
                    quality: values::quality(status),
                    ..Reading::new(leaf, value)
                };
                self.changes.take(reading, arrival, now, &mut out);
            }
        }
        out
    }
}
