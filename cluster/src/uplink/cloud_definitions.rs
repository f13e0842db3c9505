//! Applies a cloud's definitions, over the connection that also carries the deliveries.
//! [`Applying`] decides.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::{Services, other_sites::CloudDefinitions};
use millpond_core::{record::Class, time::Span};
use millpond_env::{Encoding, Env, StateFile, StateFileError};
use millpond_link::{
    sites::{Question, VERSION},
    uplink::cloud_definitions::{
        Action, Applying, CloudStatus, OWN_MAX, Outcome, PROBLEMS_MAX, Shadow, State, name_hash,
    },
};
use millpond_mesh::{
    definitions::order::{Knowledge, Order},
    wire,
};
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::bandwidth;
use crate::{
    identity::Trusted,
    sites::{Inner, Own},
    transport::{Replies, ReplyFrames, SiteLink},
};

const TIMEOUT: Span = Span::from_secs(20);
/// How often the node checks that the site has the cloud's definitions.
const LOOK_EVERY: Span = Span::from_millis(500);
/// How often the result is reported while nothing changes.
const SAY_EVERY: Span = Span::from_secs(5);
/// An order takes three steps, unless people edit its definitions meanwhile.
const STEPS_MAX: usize = 8;

pub(crate) async fn obey(
    sites: Arc<Inner>,
    services: Arc<Services>,
    trusted: Arc<Trusted>,
    link: Arc<SiteLink>,
    ended: CancellationToken,
) {
    let own = &sites.own;
    let mut applying = Applying::default();
    loop {
        let question = Question::Obey { version: VERSION, node: own.journal_id.origin.to_string() };
        let opened = sites.env.timeout(TIMEOUT, link.open(Class::State, wire::encode(&question))).await;
        let Ok(Ok((out, orders))) = opened else { return };
        let heard = Heard::default();
        let why = tokio::select! {
            biased;
            () = ended.cancelled() => Why::Over,
            why = hear(&sites.env, &trusted, orders, &heard) => why,
            why = say(&sites, &services, &trusted, out, &heard, &mut applying) => why,
        };
        if why == Why::Over {
            return;
        }
    }
}

/// Why reporting has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Why {
    Over,
    /// The definitions were in place and have been changed, or those of the cloud's node are outdated.
    Changed,
}

/// The definitions received last.
#[derive(Default)]
struct Heard {
    order: Mutex<Option<Arc<Order>>>,
    news: Notify,
}

/// The most that a node of the cloud has known of the site's rollouts. The first file is also that of version 0.3.
struct KnowledgeFiles {
    as_of: StateFile<i64>,
    latest_begun: StateFile<Option<i64>>,
}

impl KnowledgeFiles {
    fn new(env: &Env, cloud: &str) -> KnowledgeFiles {
        KnowledgeFiles {
            as_of: StateFile::new(env, format!("control/as-of-{cloud}"), Encoding::Json),
            latest_begun: StateFile::new(env, format!("control/latest-begun-{cloud}"), Encoding::Json),
        }
    }

    async fn load(&self) -> Knowledge {
        let as_of = self.as_of.load().await.ok().flatten().unwrap_or(0);
        let latest_begun = self.latest_begun.load().await.ok().flatten().flatten();
        Knowledge { as_of, latest_begun }
    }

    async fn save(&self, knowledge: Knowledge) -> Result<(), StateFileError> {
        self.as_of.save(knowledge.as_of).await?;
        self.latest_begun.save(knowledge.latest_begun).await
    }
}

async fn hear(env: &Env, trusted: &Trusted, mut orders: ReplyFrames, heard: &Heard) -> Why {
    let files = KnowledgeFiles::new(env, &trusted.site);
    let mut newest = files.load().await;
    while let Ok(Some(frame)) = orders.next().await {
        // A cloud without definitions for sites sends another message and ends the stream.
        let Ok(order) = wire::decode::<Order>(&frame) else { break };
        match order.knowledge() {
            Some(knowledge) if knowledge.is_behind(newest) => {
                tracing::warn!(
                    cloud = trusted.site,
                    "this node of the cloud has missed a rollout; keeping the definitions"
                );
                env.sleep(bandwidth::unhurried(trusted, TIMEOUT)).await;
                return Why::Changed;
            }
            // A cloud without rollouts for the site causes no write.
            Some(knowledge) if knowledge.as_of > 0 && knowledge != newest && files.save(knowledge).await.is_ok() => {
                newest = knowledge;
            }
            _ => {}
        }
        if !order.is_sound() {
            tracing::warn!(head = order.head, "ignoring malformed definitions from the cloud");
            continue;
        }
        *heard.order.lock() = Some(Arc::new(order));
        heard.news.notify_one();
    }
    Why::Over
}

async fn say(
    sites: &Inner,
    services: &Services,
    trusted: &Trusted,
    mut out: Replies,
    heard: &Heard,
    applying: &mut Applying,
) -> Why {
    let (cloud, say_every) = (trusted.site.as_str(), bandwidth::unhurried(trusted, SAY_EVERY));
    applying.requested();
    let mut told_own = None;
    loop {
        let order = heard.order.lock().clone();
        if let Some(order) = order {
            // Receipt is reported before the definitions can do harm. From here on, the cloud counts the restarts of
            // the node.
            if applying.received(&order) && out.send(wire::encode(&outcome(sites, applying))).await.is_err() {
                return Why::Over;
            }
            if let Err(why) = look(sites, services, trusted, &order, applying).await {
                return why;
            }
            let Some(own) = own(sites, trusted).await else { return Why::Over };
            let mut outcome = outcome(sites, applying);
            let is_due = applying.reports(sites.env.now(), say_every, &outcome);
            if told_own.as_ref() != Some(&own) {
                told_own = Some(own.clone());
                outcome.own = Some(own);
            }
            if is_due || outcome.own.is_some() {
                let is_applied = outcome.state == State::Applied;
                sites.metrics.order_applied.with_label_values(&[cloud]).set(i64::from(is_applied));
                sites.show_upward(cloud, |upward| upward.order = Some(outcome.clone()));
                if out.send(wire::encode(&outcome)).await.is_err() {
                    return Why::Over;
                }
            }
        }
        tokio::select! {
            biased;
            () = heard.news.notified() => {}
            () = sites.env.sleep(LOOK_EVERY) => {}
        }
    }
}

/// Writes the definitions if necessary.
async fn look(
    sites: &Inner,
    services: &Services,
    trusted: &Trusted,
    order: &Arc<Order>,
    applying: &mut Applying,
) -> Result<(), Why> {
    let cloud = trusted.site.as_str();
    let mut status = ordered(sites, cloud, order).await?;
    let now = sites.env.now();
    match applying.action(now, order, &status) {
        None => {}
        Some(Action::Request) => return Err(Why::Changed),
        Some(Action::Write) if !trusted.may("rollouts") => {
            applying.written(now, Err(vec!["it, because it does not permit `rollouts`".to_owned()]))
        }
        Some(Action::Write) => {
            let answer =
                super::cloud_entries::apply(sites, services, trusted, order, define(sites, cloud, order)).await;
            let problems = |error| match error {
                ApiError::Invalid(why) => why.lines().map(str::to_owned).collect(),
                error => {
                    tracing::warn!(cloud, %error, "the cloud's definitions could not be written");
                    Vec::new()
                }
            };
            applying.written(now, answer.map_err(problems));
            status = ordered(sites, cloud, order).await?;
        }
    }
    applying.checked(status);
    Ok(())
}

/// Writes the definitions of an order. Returns those of the site that they cover.
async fn define(sites: &Inner, cloud: &str, order: &Arc<Order>) -> Result<Vec<String>, ApiError> {
    for _ in 0..STEPS_MAX {
        let cloud = cloud.to_owned();
        let order = order.clone();
        let edit = sites.ask_mesh(move |mesh, reply| mesh.apply_cloud_definitions(&cloud, &order, reply)).await;
        let edit = edit.ok_or(ApiError::Unavailable)??;
        if edit.edited.is_empty() {
            return Ok(edit.replaced);
        }
    }
    Err(ApiError::Unavailable)
}

/// What a rollout of this cloud could cover, for its previews. `None` when the node is stopping.
async fn own(sites: &Inner, trusted: &Trusted) -> Option<BTreeSet<u32>> {
    if !trusted.may("rollouts") {
        return Some(BTreeSet::new());
    }
    let (definitions, entries) =
        sites.ask_mesh(|mesh, reply| drop(reply.send((mesh.own_definitions(), mesh.entries())))).await?;
    let all = definitions.into_iter().chain(super::cloud_entries::own(&entries, trusted));
    Some(all.take(OWN_MAX).map(|(kind, name)| name_hash(&kind, &name)).collect())
}

async fn ordered(sites: &Inner, cloud: &str, order: &Arc<Order>) -> Result<CloudStatus, Why> {
    let (cloud, order) = (cloud.to_owned(), order.clone());
    let answer = sites.ask_mesh(move |mesh, reply| drop(reply.send(mesh.cloud_status(&cloud, &order)))).await;
    // The node is stopping.
    answer.ok_or(Why::Over)
}

fn outcome(sites: &Inner, applying: &Applying) -> Outcome {
    let Own { journal_id, node } = &sites.own;
    let boot = (u64::from(journal_id.incarnation.0) << 32) | u64::from(node.opened.boots);
    let tally = node.tally.lock();
    let (definitions, alerts) = tally.under();
    let of_rules = tally.compared().map(|(rule, compared)| Shadow::new(rule, false, compared));
    let of_streams = tally.streams.iter().map(|(stream, compared)| Shadow::new(stream, true, *compared));
    let shadow = of_rules.chain(of_streams).take(PROBLEMS_MAX).collect();
    drop(tally);
    Outcome {
        alerts,
        boot,
        shadow,
        definitions: (u64::from(journal_id.incarnation.0) << 32) | u64::from(definitions),
        ..applying.outcome()
    }
}

pub(crate) fn shown(outcome: &Outcome) -> CloudDefinitions {
    CloudDefinitions {
        number: outcome.number,
        head: outcome.head.clone(),
        state: outcome.state.name().into(),
        problems: outcome.problems.clone(),
        replaced: outcome.replaced.clone(),
    }
}
