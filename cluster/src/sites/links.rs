//! The connections to the nodes of a site that is invited to deliver, whichever side has opened them.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{backoff::Backoff, ids::Origin, time::Span};
use millpond_env::Env;
use millpond_link::sites::Question;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Inner;
use crate::{
    identity::Trusted,
    link::{
        self,
        journals::{INVITED_JOURNALS_MAX, TIMEOUT},
    },
    transport::{ReplyFrames, SiteLink},
    uplink::choice,
};

const LOOK_EVERY: Span = Span::from_secs(5);
/// The lanes of all journals of an invited node, and its requests.
const STREAMS_MAX: u32 = 2 * INVITED_JOURNALS_MAX as u32 + 16;

#[derive(Default)]
pub(crate) struct Links {
    by_node: Mutex<BTreeMap<(Dialer, Origin), Arc<SiteLink>>>,
    /// Those over which the other site may deliver.
    invited: Mutex<Vec<Arc<SiteLink>>>,
    /// End the deliveries to the nodes that have invited this one.
    visits: Mutex<BTreeMap<Origin, DropGuard>>,
    /// For one waiter.
    pub changed: Notify,
    /// The same when the site may have other addresses.
    pub moved: Notify,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Dialer {
    OtherSite,
    ThisNode,
}

/// The other site may deliver over a connection until this is dropped.
pub(crate) struct Invited<'a> {
    links: &'a Links,
    link: Arc<SiteLink>,
}

impl Links {
    /// A node that has dialed this one lets it send invitations.
    pub fn add_reversed(&self, node: Origin, request: &ReplyFrames) {
        self.add(Dialer::OtherSite, Arc::new(SiteLink::back_to(node, request)));
    }

    pub fn invite(&self, link: Arc<SiteLink>) -> Invited<'_> {
        link.allow_streams(STREAMS_MAX);
        self.invited.lock().push(link.clone());
        Invited { links: self, link }
    }

    pub fn is_invited(&self, node: Origin, request: &ReplyFrames) -> bool {
        self.invited.lock().iter().any(|link| link.peer == node && link.has_brought(request))
    }

    /// Cancels the earlier visit to a node.
    pub fn replace_visit(&self, node: Origin, visit: CancellationToken) {
        self.visits.lock().insert(node, visit.drop_guard());
    }

    /// It replaces an earlier one, whose node may have restarted.
    fn add(&self, dialer: Dialer, link: Arc<SiteLink>) {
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

impl Drop for Invited<'_> {
    fn drop(&mut self) {
        let mut invited = self.links.invited.lock();
        if let Some(at) = invited.iter().position(|link| Arc::ptr_eq(link, &self.link)) {
            invited.remove(at);
        }
    }
}

/// Runs `work` in a task of its own, until the result is dropped.
pub(crate) fn spawn(env: &Env, work: impl Future<Output = ()> + Send + 'static) -> DropGuard {
    let ended = CancellationToken::new();
    let work = ended.clone().run_until_cancelled_owned(work);
    env.spawn(async { _ = work.await });
    ended.drop_guard()
}

/// Stays connected to the addresses of the trust file, and to those that the site has told.
pub(crate) async fn dial_all(sites: Arc<Inner>, trusted: Arc<Trusted>, links: Arc<Links>) {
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
    let mut retries = env.retries(Backoff::PATIENT);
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
        if env.now().since(begun) > Backoff::PATIENT.first {
            retries.reset();
        }
        retries.pause().await;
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
    let reversed = async {
        if trusted.is_mutual && link::ask(&sites.env, link, &Question::Reverse, TIMEOUT).await.is_err() {
            link.close();
        }
    };
    futures_util::future::join(sites.transport.serve_back(link, STREAMS_MAX), reversed).await;
    link.closed().await
}
