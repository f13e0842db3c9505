//! Tells the nodes of a cloud which of them are up, and which sites each one hears. The one with the lowest origin advances
//! the rollouts and raises the alerts for silent sites. What lasts is in shared rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_actors::{
    DataPlaneHandle,
    site::of_cloud::ReportRow,
    supervision::{Inbox, Subject},
};
use millpond_api::{
    alerts::AlertApi,
    built_in_alerts,
    calls::{Call, Handlers},
    peers::Answers,
};
use millpond_cluster::intake::SinksOfPeer;
use millpond_core::{ids::Origin, record, time::Span};
use millpond_link::uplink::rollout::{Rollout, Seen};
use millpond_macros::boxed_async;
use millpond_mesh::{definitions::order::Text, joined::Kind};
use millpond_query::ApiError;
use millpond_store::RowKind;
use serde::{Deserialize, Serialize};

use crate::{
    Cloud, Context,
    api::Ledgers,
    diagnostics, fleet,
    forget::{Forget, forget_here},
    instructions, migrate,
    presence::{self, Presence, Reports, SILENT_RULE},
    saved::inherit,
    sinks,
};

const CLOUD: &str = "question/cloud";
/// How often a node with peers feels their pulses, and how often one without looks for silent sites.
const EVERY: [Span; 2] = [Span::from_secs(1), Span::from_secs(5)];

const PULSE: Call<Asker, Pulse> = Call::json(CLOUD).variant("news");
pub(crate) const IS_UP: Call<(), ()> = Call::json(CLOUD).variant("fetch");
/// A site has a new instruction.
pub(crate) const AWAIT: Call<NewInstruction, ()> = Call::json(CLOUD).variant("await");
/// Of one site, or of all.
pub(crate) const LEDGERS: Call<Option<String>, Ledgers> = Call::json(CLOUD).variant("ledgers");
pub(crate) const FORGET: Call<Forget, ()> = Call::json(CLOUD).variant("forget").within(Span::from_secs(600));

/// Version 0.5 needs the last three fields. With their defaults it sends all that it has.
#[derive(Default, Serialize, Deserialize)]
struct Asker {
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_rows: bool,
    cursors: BTreeMap<String, i64>,
    reports: i64,
    rollouts: KnownRollouts,
}

#[derive(Default, Serialize, Deserialize)]
struct KnownRollouts {
    digest: u64,
    heads: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct NewInstruction {
    pub id: String,
    pub site: String,
}

/// What a node knows only while it runs.
#[derive(Serialize, Deserialize)]
struct Pulse {
    /// It is false for version 0.5, whose rollouts and reports are no shared rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_rows: bool,
    run: i64,
    presence: presence::Shared,
    rollouts: OfRollouts,
    /// The digest of the tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenants: Option<u64>,
    /// Always true. Version 0.5 begins no archive beside a peer without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tables: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct OfRollouts {
    seen: Vec<Seen>,
    can_lead: bool,
    /// Only version 0.5 sends these two.
    rollouts: Vec<Rollout>,
    heads: BTreeMap<String, Arc<Vec<Text>>>,
}

/// What this node concludes from the responses of its peers.
#[derive(Default)]
pub(crate) struct Council {
    /// The digest of the tenants, if all peers that respond have the same.
    pub agreed_tenants: Option<u64>,
    /// Whether this node leads the peers that respond.
    pub leads: bool,
    /// The name of a peer of version 0.5. Such a node leads, because it would not learn what this one does.
    pub earlier_peer: Option<String>,
}

struct Vote {
    peer: Origin,
    tenants: Option<u64>,
    can_lead: bool,
}

impl Council {
    /// Returns whether the agreement on the tenants has changed.
    fn count(&mut self, me: Origin, tenants: u64, votes: &[Vote]) -> bool {
        self.leads = self.earlier_peer.is_none() && votes.iter().all(|vote| vote.peer > me || !vote.can_lead);
        let agreed = votes.iter().all(|vote| vote.tenants == Some(tenants)).then_some(tenants);
        std::mem::replace(&mut self.agreed_tenants, agreed) != agreed
    }
}

fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default()
        .on(PULSE, async |cloud, _, asker| Ok(pulse(&cloud.context, &asker)))
        .on(IS_UP, async |_, _, ()| Ok(()))
        .on(AWAIT, async |cloud, _, new| instructions::await_instruction(&cloud.context, &new.site, &new.id).await)
        .on(LEDGERS, async |cloud, _, site| Ok(cloud.ledgers_here(site.as_deref()).await))
        .on(FORGET, async |cloud, _, forget| forget_here(&cloud, &forget).await.map(drop))
        .and(diagnostics::handlers())
        .and(inherit::handlers())
}

pub(crate) fn join(cloud: &Cloud, alerts: Arc<dyn AlertApi>) {
    let context = &cloud.context;
    context.peers().serve(handlers().with(cloud.clone()));
    let watch = Watch {
        cloud: cloud.clone(),
        alerts,
        raised: BTreeSet::new(),
        written_reports: BTreeMap::new(),
        written_sinks: SinksOfPeer::new(),
        has_deleted_files: false,
    };
    context.actors.start("peers", Inbox::default(), watch);
}

fn pulse(cloud: &Context, asker: &Asker) -> Pulse {
    let can_lead = asker.has_rows && cloud.control.can_lead();
    Pulse {
        has_rows: true,
        run: cloud.run,
        presence: cloud.presence.read().share(cloud.env.now()),
        rollouts: OfRollouts { seen: cloud.control.seen(), can_lead, ..OfRollouts::default() },
        tenants: Some(cloud.settings.tenants.digest()),
        tables: true,
    }
}

async fn ask_for_pulses(cloud: &Context) -> Result<Answers<Pulse>, ApiError> {
    cloud.peers().ask(PULSE, &Asker { has_rows: true, ..Asker::default() }).await
}

/// The names of the peers that do not respond. `None` when this node is stopping.
pub(crate) async fn silent(cloud: &Cloud) -> Option<Vec<String>> {
    cloud.intake.meet_peers().await;
    let missing = ask_for_pulses(&cloud.context).await.ok()?.missing;
    Some(missing.into_iter().map(|(peer, _)| peer.name).collect())
}

/// The reports of sites whose rows have changed since the last time.
pub(crate) fn changed_reports(plane: &DataPlaneHandle) -> Reports {
    let report = |(site, row): (Bytes, ReportRow)| {
        Some((String::from_utf8_lossy(&site).into_owned(), (row.arrived_ms, serde_json::from_slice(&row.json).ok()?)))
    };
    plane.changed_rows(Kind::SiteReport).into_iter().filter_map(report).collect()
}

/// Learns what the peers hear, and what they have stored. It runs in the task of its caller, so that two nodes can wait for
/// each other.
pub(crate) async fn feel_pulses(Cloud { context: cloud, intake }: &Cloud) -> Result<(), ApiError> {
    let given = ask_for_pulses(cloud).await?.given;
    let arrived = cloud.env.now();
    let mut votes = Vec::new();
    let mut of_presence = Vec::new();
    let mut seen = Vec::new();
    let mut earlier_peer = None;
    for (peer, Pulse { has_rows, presence, rollouts, tenants, .. }) in given {
        votes.push(Vote { peer: peer.origin, tenants, can_lead: rollouts.can_lead });
        of_presence.push((peer.origin, presence));
        seen.extend(rollouts.seen);
        if !has_rows {
            cloud.control.add(rollouts.rollouts, rollouts.heads);
            earlier_peer = Some(peer.name);
        }
    }
    let peers = Vec::from_iter(votes.iter().map(|vote| vote.peer));
    intake.follow(peers.clone());

    let me = cloud.me;
    let tenants = cloud.settings.tenants.digest();
    let count = move |council: &mut Council| {
        council.earlier_peer = earlier_peer;
        council.count(me, tenants, &votes)
    };
    if cloud.council.ask(count).await? {
        cloud.archives.iter().for_each(|archive| archive.look_for_moves());
    }
    let plane = cloud.plane.clone();
    let merge = move |presence: &mut Presence| {
        presence.peers = peers;
        presence.add_reports(changed_reports(&plane));
        of_presence.into_iter().for_each(|(peer, theirs)| presence.merge(peer, theirs, arrived));
    };
    cloud.presence.ask(merge).await?;
    sinks::follow_rows(cloud).await?;
    // The rows first, so that a node which begins to lead knows what its predecessor has done.
    cloud.control.follow_rows(&cloud.mesh).await?;
    cloud.control.see(seen, cloud.council.read().leads);
    Ok(())
}

/// The actor that feels the pulses regularly, stores what has changed, and raises the alerts for silent sites.
struct Watch {
    cloud: Cloud,
    alerts: Arc<dyn AlertApi>,
    /// An alert is raised once for each silence, so that a person can resolve it.
    raised: BTreeSet<String>,
    /// By site, when the report arrived that this start has last stored.
    written_reports: BTreeMap<String, i64>,
    written_sinks: SinksOfPeer,
    has_deleted_files: bool,
}

#[boxed_async]
impl Subject for Watch {
    async fn tick(&mut self) -> Option<Span> {
        let cloud = self.cloud.context.clone();
        if feel_pulses(&self.cloud).await.is_ok() {
            if let Ok(Err(error)) = cloud.env.timeout(EVERY[1], self.save(&cloud)).await {
                tracing::warn!(%error, "the reports of the sites and the progress of sinks could not be saved");
            }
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
    async fn save(&mut self, cloud: &Context) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let sinks = cloud.sinks.read().all(!cloud.plane.progress.is_alone());
        let mut puts = sinks::puts(&cloud.settings.region, &self.written_sinks, &sinks);
        let has_other_sinks = !puts.is_empty();
        let mut reports = Vec::new();
        for (site, (arrived_ms, report)) in &cloud.presence.read().reports {
            if self.written_reports.get(site) != Some(arrived_ms) {
                let row = ReportRow { arrived_ms: *arrived_ms, json: serde_json::to_vec(report)?.into() };
                puts.push(RowKind::CloudReport.put(site.as_bytes(), record::encode(&row).into()));
                reports.push((site.clone(), *arrived_ms));
            }
        }
        if !puts.is_empty() {
            cloud.plane.store_rows(puts).await?;
        }
        if migrate::are_needed(&cloud.plane) {
            if has_other_sinks {
                migrate::sinks_file(&cloud.env).save(sinks.clone()).await?;
            }
            if !reports.is_empty() {
                let all = cloud.presence.read().reports.clone();
                migrate::reports_file(&cloud.env).save(all).await?;
            }
        } else if !self.has_deleted_files && cloud.control.has_rows() {
            migrate::delete(&cloud.env).await?;
            self.has_deleted_files = true;
        }
        self.written_sinks = sinks;
        self.written_reports.extend(reports);
        Ok(())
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
        let vote = |peer, tenants, can_lead| Vote { peer, tenants, can_lead };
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
        golden.check(PULSE);
        golden.check(IS_UP);
        golden.check(AWAIT);
        golden.check(LEDGERS);
        golden.check(FORGET);
        golden.check(diagnostics::DIAGNOSTICS);
        golden.check(inherit::STATE);
        assert_eq!(golden.problems(&handlers().names()), [""; 0]);
    }
}
