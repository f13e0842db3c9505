//! Keeps the nodes of a cloud alike: each fetches from the others what they know of sites and rollouts. The one with the
//! lowest origin advances the rollouts and raises the alerts for silent sites.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::supervision::{Inbox, Subject};
use millpond_api::{
    alerts::AlertApi,
    built_in_alerts,
    calls::{Call, Handlers},
    peers::Answers,
};
use millpond_cluster::intake::SinksOfPeer;
use millpond_core::{ids::Origin, time::Span};
use millpond_env::{Encoding, Env, StateFile};
use millpond_link::uplink::buckets::Buckets;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use crate::{
    Cloud, Context,
    api::Ledgers,
    diagnostics, fleet,
    forget::{Forget, forget_here},
    instructions,
    presence::{self, Presence, Reports, SILENT_RULE},
    rollouts::peers::{Has, Shared},
    saved::inherit,
    sinks,
};

const CLOUD: &str = "question/cloud";
/// How often a node with peers fetches, and how often one without looks for silent sites.
const EVERY: [Span; 2] = [Span::from_secs(1), Span::from_secs(5)];

/// By peer: the run of it that has responded last.
type Cursors = BTreeMap<String, i64>;

const NEWS: Call<Known, News> = Call::json(CLOUD).variant("news");
/// The rollouts have changed.
pub(crate) const FETCH: Call<(), ()> = Call::json(CLOUD).variant("fetch");
/// A site has a new instruction.
pub(crate) const AWAIT: Call<NewInstruction, ()> = Call::json(CLOUD).variant("await");
/// Of one site, or of all.
pub(crate) const LEDGERS: Call<Option<String>, Ledgers> = Call::json(CLOUD).variant("ledgers");
pub(crate) const FORGET: Call<Forget, ()> = Call::json(CLOUD).variant("forget").within(Span::from_secs(600));

#[derive(Serialize, Deserialize)]
struct Known {
    cursors: Cursors,
    reports: i64,
    #[serde(default, skip_serializing_if = "Buckets::is_empty")]
    report_buckets: Buckets,
    rollouts: Has,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct NewInstruction {
    pub id: String,
    pub site: String,
}

#[derive(Serialize, Deserialize)]
struct News {
    run: i64,
    presence: presence::Shared,
    rollouts: Shared,
    /// The digest of the tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenants: Option<u64>,
    /// Always true. Version 0.5 begins no archive beside a peer without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tables: bool,
}

/// What this node concludes from the responses of its peers.
#[derive(Default)]
pub(crate) struct Council {
    cursors: Cursors,
    /// The digest of the tenants, if all peers that respond have the same.
    pub agreed_tenants: Option<u64>,
    /// Whether this node leads the peers that respond.
    pub leads: bool,
}

struct Vote {
    peer: Origin,
    run: i64,
    tenants: Option<u64>,
    can_lead: bool,
}

impl Council {
    /// Returns whether the agreement on the tenants has changed.
    fn count(&mut self, me: Origin, tenants: u64, votes: &[Vote]) -> bool {
        self.cursors.extend(votes.iter().map(|vote| (vote.peer.to_string(), vote.run)));
        self.leads = votes.iter().all(|vote| vote.peer > me || !vote.can_lead);
        let agreed = votes.iter().all(|vote| vote.tenants == Some(tenants)).then_some(tenants);
        std::mem::replace(&mut self.agreed_tenants, agreed) != agreed
    }
}

/// What the sites have last reported, in the data directory.
pub const REPORTS_FILE: &str = "control/sites.json";

pub(crate) fn reports_file(env: &Env) -> StateFile<Reports> {
    StateFile::new(env, REPORTS_FILE, Encoding::Json)
}

fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default()
        .on(NEWS, async |cloud, _, known| news(&cloud.context, known).await)
        .on(FETCH, async |cloud, _, ()| fetch(&cloud).await)
        .on(AWAIT, async |cloud, _, new| instructions::await_instruction(&cloud.context, &new.site, &new.id).await)
        .on(LEDGERS, async |cloud, _, site| Ok(cloud.ledgers_here(site.as_deref()).await))
        .on(FORGET, async |cloud, _, forget| forget_here(&cloud, &forget).await.map(drop))
        .and(diagnostics::handlers())
        .and(inherit::handlers())
}

pub(crate) fn join(cloud: &Cloud, alerts: Arc<dyn AlertApi>) {
    let context = &cloud.context;
    context.peers().serve(handlers().with(cloud.clone()));
    let saved_reports = context.presence.read().digest();
    let saved_sinks = context.sinks.read().of_peers.clone();
    let watch = Watch { cloud: cloud.clone(), alerts, raised: BTreeSet::new(), saved_reports, saved_sinks };
    context.actors.start("peers", Inbox::default(), watch);
}

async fn news(cloud: &Context, known: Known) -> Result<News, ApiError> {
    let is_new_run = known.cursors.get(&cloud.me.to_string()) != Some(&cloud.run);
    let rollouts = cloud.control.share(known.rollouts, is_new_run).await?;
    let presence = cloud.presence.read().share(known.reports, &known.report_buckets, cloud.env.now());
    Ok(News { run: cloud.run, presence, rollouts, tenants: Some(cloud.settings.tenants.digest()), tables: true })
}

async fn ask_for_news(cloud: &Context) -> Result<Answers<News>, ApiError> {
    let rollouts = cloud.control.has().await?;
    let cursors = cloud.council.read().cursors.clone();
    let reports = cloud.presence.read().digest();
    let report_buckets = cloud.presence.read().buckets();
    cloud.peers().ask(NEWS, &Known { cursors, reports, report_buckets, rollouts }).await
}

/// The names of the peers that do not respond. `None` when this node is stopping.
pub(crate) async fn silent(cloud: &Cloud) -> Option<Vec<String>> {
    cloud.intake.meet_peers().await;
    let missing = ask_for_news(&cloud.context).await.ok()?.missing;
    Some(missing.into_iter().map(|(peer, _)| peer.name).collect())
}

/// Runs in the task of its caller, so that two nodes can wait for each other's news.
pub(crate) async fn fetch(Cloud { context: cloud, intake }: &Cloud) -> Result<(), ApiError> {
    let given = ask_for_news(cloud).await?.given;
    let arrived = cloud.env.now();
    let mut votes = Vec::new();
    let mut of_presence = Vec::new();
    let mut of_rollouts = Vec::new();
    for (peer, News { run, presence, rollouts, tenants, .. }) in given {
        votes.push(Vote { peer: peer.origin, run, tenants, can_lead: rollouts.can_lead });
        of_presence.push((peer.origin, presence));
        of_rollouts.push(rollouts);
    }
    let peers = Vec::from_iter(votes.iter().map(|vote| vote.peer));
    intake.follow(peers.clone());

    let me = cloud.me;
    let tenants = cloud.settings.tenants.digest();
    if cloud.council.ask(move |council| council.count(me, tenants, &votes)).await? {
        cloud.archives.iter().for_each(|archive| archive.look_for_moves());
    }
    let merge = move |presence: &mut Presence| {
        presence.peers = peers;
        of_presence.into_iter().for_each(|(peer, theirs)| presence.merge(peer, theirs, arrived));
    };
    cloud.presence.ask(merge).await?;
    let leads = cloud.council.read().leads;
    cloud.control.merge(of_rollouts, leads).await
}

/// The actor that fetches regularly, saves what has changed, and raises the alerts for silent sites.
struct Watch {
    cloud: Cloud,
    alerts: Arc<dyn AlertApi>,
    /// An alert is raised once for each silence, so that a person can resolve it.
    raised: BTreeSet<String>,
    /// The digest of those on disk.
    saved_reports: i64,
    saved_sinks: SinksOfPeer,
}

#[boxed_async]
impl Subject for Watch {
    async fn tick(&mut self) -> Option<Span> {
        let cloud = self.cloud.context.clone();
        if fetch(&self.cloud).await.is_ok() {
            self.save(&cloud).await;
            let now = cloud.env.now();
            cloud.diagnostics.tell(move |received| received.forget_old(now));
            // The next round tries these again.
            let _ = fleet::follow_tenants(&cloud).await;
            let _ = self.tell_of_silence(&cloud).await;
        }
        Some(EVERY[usize::from(cloud.plane.progress.is_alone())])
    }
}

impl Watch {
    async fn save(&mut self, cloud: &Context) {
        let of_peers = cloud.sinks.read().of_peers.clone();
        if of_peers != self.saved_sinks && sinks::file(&cloud.env).save(of_peers.clone()).await.is_ok() {
            self.saved_sinks = of_peers;
        }
        let digest = cloud.presence.read().digest();
        if digest != self.saved_reports {
            let reports = cloud.presence.read().reports.clone();
            match reports_file(&cloud.env).save(reports).await {
                Ok(()) => self.saved_reports = digest,
                Err(error) => tracing::warn!(%error, "the reports of the sites could not be saved"),
            }
        }
    }

    async fn tell_of_silence(&mut self, cloud: &Context) -> Result<(), ApiError> {
        let now = cloud.env.now();
        let leads = cloud.council.read().leads;
        let is_silent = |site: &str| {
            let known = cloud.presence.read().is_silent(site, now);
            known.map(|is_silent| is_silent && cloud.links.trusts(site))
        };
        self.raised.retain(|site| is_silent(site) != Some(false));
        for site in cloud.control.sites() {
            if leads && is_silent(&site) == Some(true) && !self.raised.contains(&site) {
                let message = format!("the cloud no longer hears the site {site}");
                built_in_alerts::raise(&*self.alerts, SILENT_RULE, &site, &message).await?;
                self.raised.insert(site);
            }
        }
        built_in_alerts::end(&*self.alerts, SILENT_RULE, &|site| is_silent(site) == Some(false)).await
    }
}

#[cfg(test)]
mod tests {
    use millpond_api::calls::golden::Golden;

    use super::*;

    #[test]
    fn the_lowest_node_that_can_leads_and_tenants_need_all_votes() {
        let [low, me, high] = [1, 2, 3].map(|byte| Origin([byte; 16]));
        let vote = |peer, tenants, can_lead| Vote { peer, run: 1, tenants, can_lead };
        let mut council = Council::default();
        assert!(council.count(me, 7, &[vote(low, Some(7), false), vote(high, Some(7), true)]));
        assert_eq!((council.leads, council.agreed_tenants), (true, Some(7)));
        assert!(council.count(me, 7, &[vote(low, None, true)]));
        assert_eq!((council.leads, council.agreed_tenants), (false, None));
        assert!(!council.count(me, 7, &[vote(low, Some(8), true)]));
    }

    #[test]
    fn every_call_has_its_released_bytes() {
        let mut golden = Golden::new(include_str!("../../../tests/golden/calls/cloud.tsv"));
        golden.check(NEWS);
        golden.check(FETCH);
        golden.check(AWAIT);
        golden.check(LEDGERS);
        golden.check(FORGET);
        golden.check(diagnostics::DIAGNOSTICS);
        golden.check(inherit::STATE);
        assert_eq!(golden.problems(&handlers().names()), [""; 0]);
    }
}
