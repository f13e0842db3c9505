//! Keeps the nodes of a cloud alike: each fetches from the others what they know of sites and rollouts. The one with the
//! lowest origin advances the rollouts and raises the alerts for silent sites.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

use millpond_api::{
    alerts::AlertApi,
    built_in_alerts,
    calls::{Call, Handlers},
    peers::{Answers, PeerApi},
};
use millpond_core::time::Span;
use millpond_env::{Encoding, Env, StateFile};
use millpond_proto::uplink::buckets::Buckets;
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use crate::{
    Cloud,
    api::Ledgers,
    copies::{self, Follower},
    diagnostics,
    forget::{Forget, forget_here},
    presence::{self, Reports, SILENT_RULE},
    rollouts::peers::{Has, Shared},
    saved::inherit,
    sinks, site_windows,
};

const CLOUD: &str = "question/cloud";
/// How often a node with peers fetches, and how often one without looks for silent sites.
const EVERY: [Span; 2] = [Span::from_secs(1), Span::from_secs(5)];

/// By peer: the run of it that has responded last.
pub(crate) type Cursors = BTreeMap<String, i64>;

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
    /// The digest of the tenants. Version 0.3 has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenants: Option<u64>,
    /// It can read an archive whose catalog is its tables. Version 0.3 cannot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    tables: bool,
}

pub(crate) fn reports_file(env: &Env) -> StateFile<Reports> {
    StateFile::new(env, "control/sites.json", Encoding::Json)
}

fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default()
        .on(NEWS, async |cloud, _, known| Ok(cloud.news(&known)))
        .on(FETCH, async |cloud, _, ()| cloud.fetch().await.map(drop))
        .on(AWAIT, async |cloud, _, new| cloud.await_instruction(&new.site, &new.id).await)
        .on(LEDGERS, async |cloud, _, site| Ok(cloud.ledgers_here(site.as_deref()).await))
        .on(FORGET, async |cloud, _, forget| forget_here(&cloud, &forget).await.map(drop))
        .and(copies::handlers())
        .and(diagnostics::handlers())
        .and(site_windows::handlers())
        .and(inherit::handlers())
}

impl Cloud {
    pub(crate) fn join_peers(&self, alerts: Arc<dyn AlertApi>) {
        self.peers().serve(handlers().with(self.clone()));
        self.spawn(self.clone().watch(alerts));
    }

    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let stop = self.inner.stop.clone();
        self.inner.env.spawn(async move { _ = stop.run_until_cancelled(work).await });
    }

    pub(crate) fn peers(&self) -> &(dyn PeerApi + 'static) {
        &*self.inner.mesh
    }

    fn news(&self, known: &Known) -> News {
        let inner = &self.inner;
        let is_new_run = known.cursors.get(&inner.me.to_string()) != Some(&inner.run);
        let presence = inner.presence.lock().share(known.reports, &known.report_buckets, inner.env.now());
        let rollouts = inner.control.share(&known.rollouts, is_new_run);
        News { run: inner.run, presence, rollouts, tenants: Some(inner.settings.tenants.digest()), tables: true }
    }

    async fn ask_for_news(&self) -> Result<Answers<News>, ApiError> {
        let inner = &self.inner;
        let cursors = inner.cursors.lock().clone();
        let reports = inner.presence.lock().digest();
        let report_buckets = inner.presence.lock().buckets();
        self.peers().ask(NEWS, &Known { cursors, reports, report_buckets, rollouts: inner.control.has() }).await
    }

    /// The names of the peers that cannot read the tables of the archive, and `with_silent` of those that do not respond.
    /// `None` when this node is stopping.
    pub(crate) async fn peers_without_tables(&self, with_silent: bool) -> Option<Vec<String>> {
        self.inner.meet_peers().await;
        let Answers { given, missing } = self.ask_for_news().await.ok()?;
        let outdated = given.into_iter().filter(|(_, news)| !news.tables).map(|(peer, _)| peer.name);
        Some(outdated.chain(missing.into_iter().filter(|_| with_silent).map(|(peer, _)| peer.name)).collect())
    }

    /// Returns whether this node leads those that respond.
    pub(crate) async fn fetch(&self) -> Result<bool, ApiError> {
        let inner = &self.inner;
        let given = self.ask_for_news().await?.given;
        let tenants = Some(inner.settings.tenants.digest());
        let agreed = tenants.filter(|_| given.iter().all(|(_, news)| news.tenants == tenants));
        if std::mem::replace(&mut *inner.agreed_tenants.lock(), agreed) != agreed {
            inner.archives.iter().for_each(|archive| archive.look_for_moves());
        }
        let leads = given.iter().all(|(peer, news)| peer.origin > inner.me || !news.rollouts.can_lead);
        inner.leads.store(leads, Ordering::Relaxed);
        inner.presence.lock().peers = given.iter().map(|(peer, _)| peer.origin).collect();
        let mut all = Vec::new();
        for (peer, News { run, presence, rollouts, .. }) in given {
            inner.cursors.lock().insert(peer.origin.to_string(), run);
            inner.presence.lock().merge(peer.origin, presence, inner.env.now());
            all.push(rollouts);
        }
        inner.control.merge(all, leads).await;
        Ok(leads)
    }

    async fn watch(self, alerts: Arc<dyn AlertApi>) {
        let (inner, mut raised) = (&self.inner, BTreeSet::new());
        let mut saved = inner.presence.lock().digest();
        let (mut followed, mut saved_sinks) = (BTreeSet::new(), inner.sinks.lock().of_peers.clone());
        while let Ok(leads) = self.fetch().await {
            for peer in inner.presence.lock().peers.iter().copied().filter(|peer| followed.insert(*peer)) {
                self.spawn(Follower { cloud: self.clone(), peer }.run());
            }
            let of_peers = inner.sinks.lock().of_peers.clone();
            if of_peers != saved_sinks && sinks::file(&inner.env).save(of_peers.clone()).await.is_ok() {
                saved_sinks = of_peers;
            }

            let digest = inner.presence.lock().digest();
            if digest != saved {
                let reports = inner.presence.lock().reports.clone();
                match reports_file(&inner.env).save(reports).await {
                    Ok(()) => saved = digest,
                    Err(error) => tracing::warn!(%error, "the reports of the sites could not be saved"),
                }
            }
            self.follow_tenants();
            inner.diagnostics.lock().forget_old(inner.env.now());
            let _ = self.tell_of_silence(leads, &mut raised, &*alerts).await;
            inner.env.sleep(EVERY[usize::from(inner.progress.is_alone())]).await;
        }
    }

    /// An alert is raised once for each silence, so that a person can resolve it.
    async fn tell_of_silence(
        &self,
        leads: bool,
        raised: &mut BTreeSet<String>,
        alerts: &dyn AlertApi,
    ) -> Result<(), ApiError> {
        let now = self.inner.env.now();
        let is_silent = |site: &str| {
            let known = self.inner.presence.lock().is_silent(site, now);
            known.map(|is_silent| is_silent && self.inner.links.trusts(site))
        };
        raised.retain(|site| is_silent(site) != Some(false));
        for site in self.inner.control.sites() {
            if leads && is_silent(&site) == Some(true) && !raised.contains(&site) {
                built_in_alerts::raise(
                    alerts,
                    SILENT_RULE,
                    &site,
                    &format!("the cloud no longer hears the site {site}"),
                )
                .await?;
                raised.insert(site);
            }
        }
        built_in_alerts::end(alerts, SILENT_RULE, &|site| is_silent(site) == Some(false)).await
    }
}

#[cfg(test)]
mod tests {
    use millpond_api::calls::golden::Golden;

    use super::*;

    #[test]
    fn every_call_has_its_released_bytes() {
        let mut golden = Golden::new(include_str!("../../../tests/golden/calls/cloud.tsv"));
        golden.check(NEWS);
        golden.check(FETCH);
        golden.check(AWAIT);
        golden.check(LEDGERS);
        golden.check(FORGET);
        golden.check(copies::CHANGES);
        golden.check(copies::TIMELINE);
        golden.check(copies::READ);
        golden.check(diagnostics::DIAGNOSTICS);
        golden.check(site_windows::WINDOWS);
        golden.check(inherit::STATE);
        assert_eq!(golden.problems(&handlers().names()), [""; 0]);
    }
}
