//! The connections to the nodes of a site whose records are fetched, whichever side has opened them.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{ids::Origin, time::Span};
use millpond_env::Env;
use millpond_proto::{
    sites::{
        Answer, Question,
        pull::{LOOK_EVERY, RETRY},
    },
    wire,
};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Inner;
use crate::{identity::Trusted, transport::SiteLink, uplink::choice};

/// Timeout for the responses of a node, after which its connection is closed.
pub(super) const TIMEOUT: Span = Span::from_secs(20);

#[derive(Default)]
pub(super) struct Links {
    by_node: Mutex<BTreeMap<(Dialer, Origin), Arc<SiteLink>>>,
    /// For one waiter.
    pub changed: Notify,
    /// The same when the site may have other addresses.
    pub moved: Notify,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dialer {
    OtherSite,
    ThisNode,
}

impl Links {
    /// It replaces an earlier one, whose node may have restarted.
    pub fn add(&self, dialer: Dialer, link: Arc<SiteLink>) {
        if let Some(earlier) = self.by_node.lock().insert((dialer, link.peer), link) {
            earlier.close();
        }
        self.changed.notify_one();
    }

    /// One for each node.
    pub fn open(&self) -> BTreeMap<Origin, Arc<SiteLink>> {
        let mut all = self.by_node.lock();
        all.retain(|_, link| !link.is_over());
        all.values().map(|link| (link.peer, link.clone())).collect()
    }

    fn dialed(&self, node: Origin) -> Option<Arc<SiteLink>> {
        self.by_node.lock().get(&(Dialer::ThisNode, node)).filter(|link| !link.is_over()).cloned()
    }
}

/// Runs `work` in a task of its own, until the result is dropped.
pub(super) fn spawn(env: &Env, work: impl Future<Output = ()> + Send + 'static) -> DropGuard {
    let ended = CancellationToken::new();
    let work = ended.clone().run_until_cancelled_owned(work);
    env.spawn(async { _ = work.await });
    ended.drop_guard()
}

/// Stays connected to the addresses of the trust file, and to those that the site has told.
pub(super) async fn dial_all(sites: Arc<Inner>, trusted: Arc<Trusted>, links: Arc<Links>) {
    let mut dialers = BTreeMap::new();
    loop {
        let addresses = choice::addresses(&sites, &trusted, &trusted.addresses).await;
        dialers.retain(|address, _| addresses.contains(address));
        for address in addresses {
            let work = dial(sites.clone(), trusted.clone(), links.clone(), address.clone());
            dialers.entry(address).or_insert_with(|| spawn(&sites.env, work));
        }
        let _ = sites.env.timeout(LOOK_EVERY, links.moved.notified()).await;
    }
}

async fn dial(sites: Arc<Inner>, trusted: Arc<Trusted>, links: Arc<Links>, address: String) {
    let env = &sites.env;
    let mut jitter = env.rng(&format!("dial/{}/{address}", trusted.site));
    let mut failures = 0;
    loop {
        // Only a site that has made a ticket listens on TCP.
        let connected = match trusted.is_mutual {
            true => choice::connect(&sites, &trusted, &address).await,
            false => choice::connect_over_udp(&sites, &trusted, &address).await,
        };
        let begun = env.now();
        // A node refuses a certificate after the handshake, by closing the connection.
        let why = match connected {
            Ok(link) => hold(&sites, &trusted, &links, link).await,
            Err(why) => why,
        };
        tracing::debug!(site = trusted.site, address, why, "a node of another site was not reached");
        if env.now().since(begun) > RETRY.first {
            failures = 0;
        }
        env.sleep(RETRY.pause(failures, jitter.random())).await;
        failures += 1;
    }
}

/// Returns why the node is no longer connected.
async fn hold(sites: &Inner, trusted: &Trusted, links: &Links, link: SiteLink) -> String {
    struct Closing(Arc<SiteLink>);
    impl Drop for Closing {
        fn drop(&mut self) {
            self.0.close();
        }
    }
    // Two addresses can lead to one node.
    if let Some(earlier) = links.dialed(link.peer) {
        drop(link);
        return earlier.closed().await;
    }
    tracing::info!(site = trusted.site, peer = %link.peer.short(), link.is_over_tcp, "connected to another site");
    let Closing(link) = &Closing(Arc::new(link));
    links.add(Dialer::ThisNode, link.clone());
    if trusted.is_mutual {
        if let Err(why) = ask(&sites.env, link, &Question::Reverse).await {
            return why;
        }
        sites.transport.serve_back(link).await;
    }
    link.closed().await
}

/// For a request with one response.
pub(super) async fn ask(env: &Env, link: &SiteLink, question: &Question) -> Result<Answer, String> {
    let frame = env.timeout(TIMEOUT, async { link.ask(wire::encode(question)).await?.next().await });
    let frame = frame.await.map_err(|_| "no response in time")?.map_err(|error| error.to_string())?;
    wire::decode(&frame.ok_or("the stream ended without a response")?).map_err(|error| error.to_string())
}
