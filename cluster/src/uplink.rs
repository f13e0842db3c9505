//! Keeps this site's [link](crate::link) to a cloud. There is one actor for each trust file with an uplink.
//!
//! Beside journals and rows, the link brings the cloud's definitions and instructions, and what the site has lost.

pub(crate) mod bandwidth;
pub(crate) mod choice;
pub(crate) mod cloud_definitions;
pub(crate) mod cloud_entries;
mod instructions;
mod progress;
mod recovery;
mod refill;
mod revocations;

use std::sync::Arc;

use millpond_actors::supervision::Work;
use millpond_api::Services;
use millpond_core::{
    backoff::Backoff,
    clock::judge::Witness,
    ids::Seq,
    ranges::RangeSet,
    record::{Class, Track},
    time::Span,
};
use millpond_env::Env;
use millpond_link::{
    sites::{Answer, rows::Kind as ShelfKind},
    uplink::{
        Brought,
        nodes::CloudNodes,
        offline_time::{Endurance, Stock},
    },
};
use millpond_macros::boxed_async;
use tokio_util::sync::CancellationToken;

use self::refill::Refiller;
use crate::{
    identity::Trusted,
    link::{
        Line, Recipient,
        journals::{Deliveries, LOOK_EVERY, TIMEOUT, ask_for_ledger},
        placement::Placed,
        rows,
    },
    sites::{Inner, Own},
};

/// How often the remaining time without the cloud is estimated.
const WATCH_EVERY: Span = Span::from_secs(10);

/// Connects to a cloud, again after each failure, and owns the tasks of the connection.
pub(crate) struct UplinkActor {
    pub sites: Arc<Inner>,
    /// Carry out what the cloud asks for.
    pub services: Arc<Services>,
    pub trusted: Arc<Trusted>,
}

#[boxed_async]
impl Work for UplinkActor {
    async fn run(&mut self, env: Env) {
        let UplinkActor { sites, trusted, .. } = &*self;
        env.spawn(watch(sites.clone(), trusted.clone()));
        let pause_max = bandwidth::unhurried(trusted, Backoff::STANDARD.max);
        let mut retries = env.retries(Backoff { max: pause_max, ..Backoff::STANDARD });
        let failed = sites.metrics.failures.with_label_values(&[&trusted.site]);
        let mut uplink = 0;
        loop {
            let (begun, session) = (env.now(), CancellationToken::new());
            let addresses = choice::addresses(sites, trusted, &trusted.uplink).await;
            if uplink >= addresses.len() {
                uplink = 0;
            }
            let Some(address) = addresses.get(uplink) else { return };
            let outcome = tokio::select! {
                biased;
                outcome = deliver_to(&env, self, address, &session) => outcome.map(|()| uplink),
                earlier = choice::earlier_is_up(sites, trusted, &addresses[..uplink]) => Ok(earlier),
            };
            session.cancel();
            let next = *outcome.as_ref().unwrap_or(&(uplink + 1));
            self.show_disconnected();
            // A better way has just responded, so earlier failures are no reason to wait.
            if outcome.is_ok() || env.now().since(begun) > Backoff::STANDARD.max {
                retries.reset();
            }
            if let Err(why) = outcome {
                tracing::debug!(cloud = trusted.site, address, why, "the cloud cannot be reached; retrying");
                failed.inc();
                sites.show_upward(&trusted.site, |upward| upward.why = why);
            }
            uplink = next;
            retries.pause().await;
        }
    }

    async fn panicked(&mut self) {
        self.show_disconnected();
    }
}

impl UplinkActor {
    fn show_disconnected(&self) {
        self.sites.show_upward(&self.trusted.site, |upward| upward.connected = None);
        self.sites.show_unreached(&self.trusted.site);
    }
}

impl Drop for UplinkActor {
    fn drop(&mut self) {
        self.sites.own.node.site.rows.forget_refusals(&self.trusted.site);
        // A cloud that is no longer trusted must not reappear in the list.
        if self.sites.state.lock().upward.contains_key(&self.trusted.site) {
            self.show_disconnected();
        }
    }
}

/// Estimates how long the node can work without the cloud.
async fn watch(sites: Arc<Inner>, trusted: Arc<Trusted>) {
    let mut endurance = Endurance::default();
    sites.restore_budget(&trusted).await;
    loop {
        sites.env.sleep(WATCH_EVERY).await;
        sites.save_budget(&trusted).await;
        let own = &sites.own;
        let reader = own.node.reader.clone();
        let Some((Ok(usage), Ok(sealed))) = sites.env.unblock(move || (reader.stats(), reader.sealed())).await else {
            continue;
        };
        sites.show_unreached(&trusted.site);
        let head = own.node.progress.head().0;
        let left =
            sites.state.lock().upward.get(&trusted.site).filter(|up| up.known).map(|up| up.progress.left_at(head));
        let retention = millpond_actors::retention_of(&sites.settings.now().retention);
        // Rollups share the quota of the events, and the newest events take more space than the others.
        let unsealed = usage.class(Class::Raw).bytes.saturating_sub(sealed.bytes).min(sealed.bytes);
        let taken = unsealed + sealed.minutes.iter().chain(&sealed.hours).map(|tier| tier.bytes).sum::<u64>();
        let stock = |class: Class| {
            let (held, rule) = (usage.class(class), retention.rules[class as usize]);
            let deleted = held.dropped.iter().map(|dropped| dropped.records).sum();
            Stock {
                records: held.records,
                bytes: held.bytes,
                deleted,
                max_bytes: rule.max_bytes.saturating_sub(if class == Class::Raw { taken } else { 0 }),
                max_age: Span::from_millis(rule.max_age_ms),
            }
        };
        let hours = endurance.look(sites.env.now(), Class::ALL.map(stock), head, left);
        for class in Class::ALL {
            let labels = [trusted.site.as_str(), class.name()];
            sites.metrics.endurance.with_label_values(&labels).set(hours[class as usize]);
        }
    }
}

/// Connects, and delivers until the connection closes or there is a better way.
async fn deliver_to(env: &Env, actor: &UplinkActor, address: &str, session: &CancellationToken) -> Result<(), String> {
    let UplinkActor { sites, trusted, .. } = actor;
    let link = Arc::new(choice::connect(sites, trusted, address).await?);
    let is_over_tcp = link.is_over_tcp;
    if is_over_tcp {
        tracing::info!(cloud = trusted.site, address, "the cloud does not respond over UDP; delivering over TCP");
    }
    let line = Line { sites: sites.clone(), trusted: trusted.clone(), link, recipient: Recipient::Cloud };
    tokio::select! {
        biased;
        outcome = deliver_over(env, actor, address, line, session) => outcome,
        () = choice::udp_works(sites, trusted, address), if is_over_tcp => Ok(()),
    }
}

async fn deliver_over(
    env: &Env,
    actor: &UplinkActor,
    address: &str,
    line: Line,
    session: &CancellationToken,
) -> Result<(), String> {
    let Line { sites, trusted, link, .. } = &line;
    let cloud = &trusted.site;
    sites.show_upward(cloud, |upward| upward.link = Arc::downgrade(link));
    let mut deliveries = Deliveries::new(&line, session);
    let refiller = Refiller::new(line.clone());
    let services = &actor.services;
    env.spawn(cloud_definitions::obey(
        sites.clone(),
        services.clone(),
        trusted.clone(),
        link.clone(),
        session.child_token(),
    ));
    let following =
        session.clone().run_until_cancelled_owned(instructions::Follower::new(line.clone(), services.clone()).run());
    env.spawn(async { _ = following.await });
    let exchanging = session.clone().run_until_cancelled_owned(revocations::exchange(line.clone()));
    env.spawn(async { _ = exchanging.await });
    let delivered = rows::deliver(env, &line, session, ShelfKind::Recovery);
    let copying = session.clone().run_until_cancelled_owned(recovery::keep_copy(line.clone(), delivered));
    env.spawn(async { _ = copying.await });
    let mut nodes = CloudNodes::default();
    loop {
        let ledger = deliveries.ledger(ask_and_follow(&line, &mut nodes)).await?;
        let placed = deliveries.follow(env, &ledger).await?;
        refiller.review(env, session, deliveries.placement.kept(), &ledger).await;
        note_delivered(&sites.own, trusted, &placed, &ledger);
        sites.show_upward(cloud, |upward| {
            upward.connected = Some(address.to_owned());
            upward.known = true;
        });
        sites.show_journals(cloud, &placed, &ledger);
        sites.show_progress(cloud, deliveries.left());
        deliveries.pause(LOOK_EVERY).await?;
    }
}

/// Reports to retention which records exist in the cloud.
fn note_delivered(own: &Own, trusted: &Trusted, placed: &[Placed], brought: &[Brought]) {
    for track in Track::ALL.into_iter().filter(|track| !trusted.terms.filters()[*track as usize]) {
        let mut delivered = RangeSet::default();
        for placed in placed.iter().filter(|placed| placed.offer.journal_id == own.journal_id) {
            let Some(brought) = brought.iter().find(|brought| brought.journal_id() == placed.part.journal_id) else {
                continue;
            };
            delivered.merge(&brought.held(track).intersection(&placed.numbers()));
        }
        own.node.progress.set_delivered(track, Seq(delivered.prefix_end()));
    }
}

/// Requests the ledger. Saves the cloud's nodes if they differ from the `known` ones, and takes the cloud as a witness of the time.
async fn ask_and_follow(
    Line { sites, trusted, link, .. }: &Line,
    known: &mut CloudNodes,
) -> Result<Vec<Brought>, String> {
    let begun = sites.env.now();
    let mut answer = ask_for_ledger(sites, link, Some(known.digest())).await?;
    if let Answer::Nodes(nodes) = answer {
        match sites.env.timeout(TIMEOUT, choice::keep(sites, trusted, &trusted.uplink, &nodes)).await {
            Ok(Ok(())) => *known = nodes,
            failed => tracing::debug!(cloud = trusted.site, ?failed, "the cloud's addresses are not saved yet"),
        }
        answer = ask_for_ledger(sites, link, None).await?;
    }
    let Answer::Ledger(ledger) = answer else { return Err("the cloud has sent no ledger".to_owned()) };
    if let Some(reading) = ledger.iter().find_map(|brought| brought.clock) {
        sites.env.judge.lock().hear(sites.env.now(), Witness::Cloud(trusted.site.clone()), begun, reading);
    }
    Ok(ledger)
}
