//! Brokers that are linked in memory, with `ack = "site"` and one replica.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use millpond_api::broker::{BrokerLink, BrokerPeers, SiteBroker};
use millpond_core::ids::Origin;
use millpond_env::{Entropy, Env, testing};
use millpond_macros::boxed_async;
use parking_lot::Mutex;

use super::{node::FakeBackend, *};
use crate::broker::{Broker, testing::MemoryStore};

const REVIEW_EVERY: Duration = Duration::from_millis(200);

struct Link {
    from: usize,
    to: usize,
    broker: Arc<Broker>,
    is_closed: AtomicBool,
    /// Frames get no answer, but the mesh has not noticed.
    is_stalled: AtomicBool,
    frames: Mutex<Vec<Bytes>>,
}

#[boxed_async]
impl BrokerLink for Link {
    async fn send(&self, frame: Bytes, patience: Span) -> bool {
        self.frames.lock().push(frame.clone());
        let answer = async {
            while self.is_stalled.load(Ordering::Relaxed) {
                millpond_env::testing::time::sleep(REVIEW_EVERY).await;
            }
            tokio::task::yield_now().await;
            !self.is_closed.load(Ordering::Relaxed) && self.broker.receive(origin(self.from), &frame)
        };
        millpond_env::testing::time::timeout(Duration::from_secs_f64(patience.as_secs_f64()), answer).await == Ok(true)
    }
}

/// Each start of a node has its own.
#[derive(Debug)]
struct OfNode(usize);

impl Entropy for OfNode {
    fn seed(&self, _: &str) -> [u8; 32] {
        [self.0 as u8; 32]
    }
}

pub(super) fn origin(node: usize) -> Origin {
    Origin([node as u8 + 1; _])
}

pub(super) struct Site {
    pub nodes: Vec<Served>,
    links: Arc<Mutex<Vec<Arc<Link>>>>,
}

impl Site {
    pub(super) fn start(count: usize, settings: &MqttSettings, users: &[UserSettings]) -> Site {
        Site::on((0..count).map(|_| MemoryStore::default()).collect(), settings, users)
    }

    pub(super) fn on(stores: Vec<MemoryStore>, settings: &MqttSettings, users: &[UserSettings]) -> Site {
        let env = testing::blank_env();
        let backend = FakeBackend::new();
        let start = |(node, store): (usize, MemoryStore)| {
            let env = Env { entropy: Arc::new(OfNode(node + 8 * store.0.lock().writes)), ..env.clone() };
            store.0.lock().has_peers = true;
            Served::of(env, backend.clone(), (origin(node), Broker::new(), store), settings.clone(), users.to_vec())
        };
        let site = Site { nodes: stores.into_iter().enumerate().map(start).collect(), links: Arc::default() };
        site.heal();
        let (brokers, links) = (site.brokers(), site.links.clone());
        tokio::spawn(async move {
            loop {
                millpond_env::testing::time::sleep(REVIEW_EVERY).await;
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
                let (is_closed, is_stalled, frames) = Default::default();
                let link = Arc::new(Link { from, to, broker: brokers[to].clone(), is_closed, is_stalled, frames });
                brokers[from].linked(origin(to), link.clone());
                links.push(link);
            }
        }
        review(&brokers, &links);
    }

    /// Closes the links between two nodes.
    pub(super) fn cut(&self, one: usize, other: usize) {
        let mut links = self.links.lock();
        let between = links.extract_if(.., |link| [(one, other), (other, one)].contains(&(link.from, link.to)));
        between.for_each(|link| link.is_closed.store(true, Ordering::Relaxed));
        review(&self.brokers(), &links);
    }

    /// Those that the present links have carried.
    pub(super) fn frames(&self, from: usize) -> Vec<Bytes> {
        self.links.lock().iter().filter(|link| link.from == from).flat_map(|link| link.frames.lock().clone()).collect()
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

/// A node without peers continues alone.
fn review(brokers: &[Arc<Broker>], links: &[Arc<Link>]) {
    for (node, broker) in brokers.iter().enumerate() {
        let members = (0..brokers.len()).filter(|peer| *peer != node).map(origin).collect();
        let up: BTreeSet<Origin> = links.iter().filter(|link| link.from == node).map(|link| origin(link.to)).collect();
        let copies = up.len().min(1);
        broker.review(BrokerPeers { members, up, copies, always_waits: copies > 0, absent: BTreeSet::new() });
    }
}
