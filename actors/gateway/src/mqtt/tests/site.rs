//! Brokers that are linked in memory, with `ack = "site"` and one replica.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use millpond_api::broker::{BrokerLink, BrokerPeers, SiteBroker};
use millpond_core::ids::Origin;
use millpond_env::{Entropy, Env, testing};
use parking_lot::Mutex;

use super::{node::FakeBackend, *};
use crate::broker::Broker;

const REVIEW_EVERY: Duration = Duration::from_millis(200);

struct Link {
    from: usize,
    to: usize,
    broker: Arc<Broker>,
    is_closed: AtomicBool,
    /// Requests get no answer, but the mesh has not noticed.
    is_stalled: AtomicBool,
    requests: Mutex<Vec<Bytes>>,
}

#[async_trait]
impl BrokerLink for Link {
    async fn ask(&self, request: Bytes, patience: Span) -> Option<Bytes> {
        self.requests.lock().push(request.clone());
        let answer = async {
            if self.is_stalled.load(Ordering::Relaxed) || self.is_closed() {
                return std::future::pending().await;
            }
            tokio::spawn(self.broker.clone().answer(origin(self.from), request)).await.expect("it does not panic")
        };
        tokio::time::timeout(Duration::from_secs_f64(patience.as_secs_f64()), answer).await.ok()?
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

#[derive(Debug)]
struct OfNode(usize);

impl Entropy for OfNode {
    fn seed(&self, _: &str) -> [u8; 32] {
        [self.0 as u8; 32]
    }
}

fn origin(node: usize) -> Origin {
    Origin([node as u8 + 1; _])
}

pub(super) struct Site {
    pub nodes: Vec<Served>,
    links: Arc<Mutex<Vec<Arc<Link>>>>,
}

impl Site {
    pub(super) fn start(count: usize, settings: &MqttSettings, users: &[UserSettings]) -> Site {
        let (env, backend) = (testing::blank_env(), FakeBackend::new());
        let start = |node| {
            let (env, mut broker) = (Env { entropy: Arc::new(OfNode(node)), ..env.clone() }, Broker::new());
            broker.share(&env, origin(node), &settings.local_topics);
            Served::of(env, backend.clone(), broker, settings.clone(), users.to_vec())
        };
        let site = Site { nodes: (0..count).map(start).collect(), links: Arc::default() };
        site.heal();
        let (brokers, links) = (site.brokers(), site.links.clone());
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(REVIEW_EVERY).await;
                review(&brokers, &links.lock());
            }
        });
        site
    }

    fn brokers(&self) -> Vec<Arc<Broker>> {
        self.nodes.iter().map(|node| node.broker.clone()).collect()
    }

    /// Links all nodes that have no link.
    pub(super) fn heal(&self) {
        let (brokers, mut links) = (self.brokers(), self.links.lock());
        for (from, to) in (0..brokers.len()).flat_map(|from| (0..brokers.len()).map(move |to| (from, to))) {
            if from != to && !links.iter().any(|link| (link.from, link.to) == (from, to)) {
                let (is_closed, is_stalled, requests) = Default::default();
                let link = Arc::new(Link { from, to, broker: brokers[to].clone(), is_closed, is_stalled, requests });
                brokers[from].clone().linked(origin(to), link.clone());
                links.push(link);
            }
        }
        review(&brokers, &links);
    }

    /// Closes the links between two nodes.
    fn cut(&self, one: usize, other: usize) {
        let mut links = self.links.lock();
        let between = links.extract_if(.., |link| [(one, other), (other, one)].contains(&(link.from, link.to)));
        between.for_each(|link| link.is_closed.store(true, Ordering::Relaxed));
        review(&self.brokers(), &links);
    }

    /// Those that the present links have carried.
    pub(super) fn requests(&self) -> Vec<Bytes> {
        self.links.lock().iter().flat_map(|link| link.requests.lock().clone()).collect()
    }

    pub(super) fn cut_off(&self, node: usize) {
        (0..self.nodes.len()).for_each(|other| self.cut(node, other));
    }

    pub(super) fn stall(&self, node: usize, is_stalled: bool) {
        let links = self.links.lock();
        links
            .iter()
            .filter(|link| link.to == node)
            .for_each(|link| link.is_stalled.store(is_stalled, Ordering::Relaxed));
    }
}

/// As the mesh does it: a node is live while a peer reaches it, and only the larger side knows who is not.
fn review(brokers: &[Arc<Broker>], links: &[Arc<Link>]) {
    let peers_of = |node: usize| links.iter().filter(move |link| link.from == node).map(|link| link.to);
    for (node, broker) in brokers.iter().enumerate() {
        let reachable: BTreeSet<Origin> = peers_of(node).map(origin).collect();
        let live: BTreeSet<Origin> = peers_of(node).flat_map(peers_of).chain(peers_of(node)).map(origin).collect();
        let (copies, live) = (reachable.len().min(1), (2 * live.len() > brokers.len()).then_some(live));
        broker.clone().review(BrokerPeers { reachable, live, replicas: 1, copies, continues_alone: false });
    }
}
