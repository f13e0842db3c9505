//! The handover of a device that comes from another node of the site.
//!
//! When an acknowledgement is lost, a device resends events that a node has already stored, possibly to another node:
//! the first one may have failed. So before a node accepts the first events of such a device, it asks the device's
//! former home nodes (or, when they are down, the holders of their records) which events they have. Until the response
//! arrives, these events wait, and so do later events of the same devices; others pass.
//!
//! A record of kind [`Homes`](millpond_core::record::RecordKind::Homes) announces which devices have this node as their
//! home node. It precedes their first events in the journal, so that no other node can see the events before the
//! announcement. It also has the state of the devices' rules, which the former home node reports with their events.
//!
//! Invariants
//! 1. Submissions with a common device are passed on in the order in which they arrived.
//! 2. What other nodes report about a device is journaled before the first event of the device.
//! 3. A device is not counted as this node's own after the mesh has released it, even during its arrival. Its next event
//!    then records the move again, so a home that was recorded with too few moves does not last.
//!
//! If a node does not respond within [`TIMEOUT`], its devices count as unverified, and their events are looked up in the
//! journals and replicas. Those that have no copy yet may be stored twice. To avoid this, a waiting submission is
//! dropped when its sender has disconnected in the meantime and will resend it to another node: it was not acknowledged.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use millpond_api::ingest::Submission;
use millpond_core::{
    admission::{Doubts, Known},
    ids::device_hash,
    map::{FixedMap, FixedSet},
    record::{self, Class, Home, Homecoming, RecordKind},
    rule::RuleBook,
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use millpond_store::{Append, Put, ReadError, Reader, RowKind, Rows};
use parking_lot::Mutex;

use super::ingress::Ingress;
use crate::site::names::{Polled, Reservation};
use crate::{
    journal::{JournalMsg, Unit, Work},
    pipeline::shard::ShardMsg,
    site::Site,
    supervision::Address,
};

/// How long a device's events wait for the responses of other nodes.
pub const TIMEOUT: Span = Span::from_secs(5);
/// Additional time for the mesh to return the responses that have arrived.
const GRACE: Span = Span::from_secs(1);
/// Assumed number of moves when no node responded: the device has moved at least once.
const UNKNOWN_MOVES: u64 = 2;
/// How often a handover checks whether the data plane is running.
const POLL: Span = Span::from_millis(20);
/// Reports about a device. The key is its name, and from the second row on a zero byte and a number.
const LEARNT: Rows<Known> = Rows::new(RowKind::Learnt);

/// The other nodes of the site, as the way of events uses them.
#[boxed_async]
pub trait Homes: Send + Sync {
    /// Requests what the former home nodes of these devices know about them. Waits at most `timeout` for a node that
    /// cannot be reached or does not know yet.
    async fn arrive(&self, devices: &[String], timeout: Span) -> Arrived;

    /// Those of these events that replicas and peers have, by their [`identity`](millpond_core::admission::identity).
    async fn find_stored(&self, doubts: &Doubts) -> Vec<u64>;

    /// The names of the metrics of which the site has values for a device.
    async fn metrics_of(&self, device: &str) -> Result<BTreeSet<String>, ApiError>;

    /// Sends proposals for names to all peers, once.
    async fn propose_names(&self, proposals: &[Reservation]) -> Result<Polled, ApiError>;

    /// A client of this device subscribed to, or unsubscribed from, the messages for the device.
    fn listens(&self, device: &str, on: bool);
}

/// Tracks the devices whose home node this is.
pub struct Handover {
    state: Mutex<State>,
    journal: Address<JournalMsg>,
    site: Arc<Site>,
    unverified: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// Hashes of the devices whose home node this is.
    ours: FixedSet<u64>,
    /// Devices that other nodes are being asked about.
    asking: BTreeSet<String>,
    /// Those of them that were released meanwhile.
    released: BTreeSet<String>,
    waiting: VecDeque<Submission>,
    /// Hashes of the devices in waiting submissions, with the number of submissions.
    held: FixedMap<u64, u32>,
}

/// What happens to a submission.
enum Way {
    /// All its devices have their home here: it is passed on.
    Open(Submission),
    /// It waits until other nodes have reported about these devices.
    Ask(Vec<String>),
}

impl Handover {
    /// At first no device has its home here: each may have been at another node since the last run.
    pub(crate) fn new(journal: Address<JournalMsg>, site: Arc<Site>) -> Handover {
        Handover { state: Mutex::default(), journal, site, unverified: AtomicU64::new(0) }
    }

    /// Number of devices whose events were accepted before other nodes had reported which events they have.
    pub fn unverified(&self) -> u64 {
        self.unverified.load(Ordering::Relaxed)
    }

    /// Passes a submission on, immediately or later.
    pub(crate) fn submit(
        self: &Arc<Self>,
        env: &Env,
        site: &Arc<dyn Homes>,
        ingress: &Arc<Ingress>,
        submission: Submission,
    ) {
        match self.state.lock().admit(submission) {
            Way::Open(submission) => ingress.submit(submission),
            Way::Ask(devices) if devices.is_empty() => {}
            Way::Ask(devices) => {
                let (this, env, site, ingress) = (self.clone(), env.clone(), site.clone(), ingress.clone());
                env.clone().spawn(async move { this.ask(&env, &*site, &ingress, devices).await });
            }
        }
    }

    /// These devices now have another home node.
    pub fn release<'a>(&self, devices: impl Iterator<Item = &'a str>) {
        let mut state = self.state.lock();
        devices.for_each(|device| state.release(device));
    }

    async fn ask(&self, env: &Env, site: &dyn Homes, ingress: &Ingress, devices: Vec<String>) {
        let arrived = env.timeout(TIMEOUT + GRACE, site.arrive(&devices, TIMEOUT)).await;
        let Arrived { known, homes, unverified, mut to_look_up } = arrived.unwrap_or_else(|_| Arrived {
            homes: devices.iter().map(|device| Home { device: device.clone(), moves: UNKNOWN_MOVES }).collect(),
            unverified: devices.iter().cloned().collect(),
            ..Arrived::default()
        });
        if !unverified.is_empty() {
            tracing::warn!(
                devices = unverified.len(),
                "other nodes did not report in time which events of these devices they have"
            );
            self.unverified.fetch_add(unverified.len() as u64, Ordering::Relaxed);
        }
        to_look_up.extend(unverified);
        // The reports are one unit and precede the devices' events, because the journal writes units in order.
        let mut arrivals = by_device(homes, known);
        // The stages from an earlier stay of a device are outdated, even if no node has told the present ones.
        for (home, _) in arrivals.iter_mut().filter(|(home, _)| home.rules.is_none() && self.site.is_away(&home.device))
        {
            home.rules = Some((Timestamp::MAX, RuleBook::no_stages()));
        }
        let rows = arrivals.iter().flat_map(|(_, known)| known.iter().enumerate());
        let puts = rows.map(|(number, known)| learnt_put(known, number as u16)).collect();
        let homes: Vec<&Homecoming> = arrivals.iter().map(|(home, _)| home).collect();
        let work = Work { records: Append::split(&homes, homes_record), puts, ..Work::default() };
        let _ = self.journal.cast(JournalMsg::Append(Unit::other(Class::State, work)));
        // While the data plane is being rebuilt it cannot receive them.
        while ingress.plane().is_none() && !ingress.is_closed() {
            env.sleep(POLL).await;
        }
        if let Some(plane) = ingress.plane() {
            let mut by_shard = vec![Vec::new(); plane.shards.len()];
            for arrival in arrivals {
                by_shard[super::ingress::shard_of(&arrival.0.device, plane.shards.len())].push(arrival);
            }
            for (shard, arrivals) in plane.shards.iter().zip(by_shard).filter(|(_, arrivals)| !arrivals.is_empty()) {
                let devices = arrivals.iter().map(|(home, _)| &home.device);
                let unverified = Vec::from_iter(devices.filter(|device| to_look_up.contains(*device)).cloned());
                let _ = shard.cast(ShardMsg::Arrive(arrivals));
                if !unverified.is_empty() {
                    let _ = shard.cast(ShardMsg::Unverified(unverified));
                }
            }
        }
        let mut state = self.state.lock();
        devices
            .iter()
            .filter(|device| !state.released.contains(*device))
            .for_each(|device| self.site.set_away(device, false));
        state.settle(&devices, |submission| ingress.submit(submission));
    }
}

impl State {
    fn release(&mut self, device: &str) {
        self.ours.remove(&device_hash(device));
        self.released.extend(self.asking.get(device).cloned());
    }

    fn admit(&mut self, submission: Submission) -> Way {
        let (mut unknown, mut is_held): (BTreeSet<&str>, bool) = (BTreeSet::new(), false);
        for device in devices(&submission) {
            let hash = device_hash(device);
            is_held |= !self.held.is_empty() && self.held.contains_key(&hash);
            if !self.ours.contains(&hash) {
                unknown.insert(device);
            }
        }
        if unknown.is_empty() && !is_held {
            return Way::Open(submission);
        }
        let new: Vec<String> =
            unknown.into_iter().filter(|device| !self.asking.contains(*device)).map(str::to_owned).collect();
        self.asking.extend(new.iter().cloned());
        self.hold(submission);
        Way::Ask(new)
    }

    fn hold(&mut self, submission: Submission) {
        for device in devices(&submission) {
            *self.held.entry(device_hash(device)).or_default() += 1;
        }
        self.waiting.push_back(submission);
    }

    /// Marks the devices as ours, and calls `go` for the submissions that wait for no other device.
    fn settle(&mut self, done: &[String], mut go: impl FnMut(Submission)) {
        for device in done {
            self.asking.remove(device);
            if !self.released.remove(device) {
                self.ours.insert(device_hash(device));
            }
        }
        self.held.clear();
        for submission in std::mem::take(&mut self.waiting) {
            if submission.comes_again() {
                tracing::debug!(
                    listener = submission.source.listener,
                    "dropped events whose sender disconnected during the handover and will resend them"
                );
                continue;
            }
            // A submission must not overtake an earlier one that has one of its devices and still waits (invariant 1).
            let waits = |device: &str| self.asking.contains(device) || self.held.contains_key(&device_hash(device));
            if devices(&submission).any(waits) {
                self.hold(submission);
            } else {
                go(submission);
            }
        }
    }
}

fn devices(submission: &Submission) -> impl Iterator<Item = &str> {
    submission.batches.iter().flat_map(|inbound| inbound.batch.runs().iter().map(|run| inbound.batch.device(run)))
}

/// The row for a report about a device. When several nodes report different things, each report gets its own number.
fn learnt_put(known: &Known, number: u16) -> Put {
    let suffix = if number == 0 { Vec::new() } else { [&[0], &number.to_be_bytes()[..]].concat() };
    LEARNT.put(&[known.device.as_bytes(), &suffix].concat(), known)
}

/// Reports about devices from before the restart.
pub fn learnt(reader: &Reader) -> Result<Vec<Known>, ReadError> {
    LEARNT.values(reader)
}

/// The rules continue from the node that has seen the latest event.
fn by_device(homes: Vec<Home>, known: Vec<Known>) -> Vec<(Homecoming, Vec<Known>)> {
    let mut reports: BTreeMap<String, Vec<Known>> = BTreeMap::new();
    known.into_iter().for_each(|known| reports.entry(known.device.clone()).or_default().push(known));
    let arrival = |Home { device, moves }| {
        let (mut rules, mut known) = (Vec::new(), Vec::new());
        for mut report in reports.remove(&device).unwrap_or_default() {
            rules.extend(report.rules.take().map(|rules| (Timestamp(report.last_time), rules)));
            if !known.contains(&report) {
                known.push(report);
            }
        }
        (Homecoming { device, moves, rules: rules.into_iter().max_by_key(|(newest, _)| *newest) }, known)
    };
    homes.into_iter().map(arrival).collect()
}

fn homes_record(homes: &[&Homecoming]) -> Append {
    Append::new(RecordKind::Homes, record::encode(&homes))
}

/// Reports of other nodes about devices that move to this node.
#[derive(Clone, Debug, Default)]
pub struct Arrived {
    pub known: Vec<Known>,
    /// How often each device has moved, in the order of the request.
    pub homes: Vec<Home>,
    /// The devices for which a node that may know more did not respond in time.
    pub unverified: BTreeSet<String>,
    /// The devices that may have more events than the nodes have reported. These are looked up one by one.
    pub to_look_up: BTreeSet<String>,
}

#[cfg(test)]
mod tests {
    use millpond_api::ingest::{ConnectionGuard, Receipt, Source};
    use millpond_core::{batch::BatchBuilder, value::Value};
    use millpond_payload::Inbound;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn what_two_nodes_know_of_a_device_has_two_rows() {
        let known = |seq| Known { device: "press-1".into(), seen: vec![(1, seq)], ..Known::default() };
        let keys = [learnt_put(&known(1), 0).key, learnt_put(&known(2), 1).key, learnt_put(&known(3), 2).key];
        assert_eq!(keys.iter().collect::<BTreeSet<_>>().len(), 3);
        assert!(keys.iter().all(|key| key.starts_with(b"learnt/press-1")));
    }

    fn submission(device: &str, line: Option<&ConnectionGuard>) -> (Submission, oneshot::Receiver<Receipt>) {
        let mut rows = BatchBuilder::default();
        rows.begin(device);
        rows.cell("v", Value::F64(1.0));
        rows.end();
        let (receipt, told) = oneshot::channel();
        let submission = Submission {
            batches: rows.finish().into_iter().map(|batch| Inbound { batch, block: None }).collect(),
            dead_letters: Vec::new(),
            source: Source { login: device.into(), listener: "test", sender: None },
            received: millpond_core::time::Timestamp::MIN,
            credit: None,
            receipt,
            keeper: line.map(ConnectionGuard::keeper),
            is_polled: false,
            traces: Vec::new(),
        };
        (submission, told)
    }

    /// Returns the senders of the submissions that are passed on when the devices have arrived.
    fn handed_on(state: &mut State, devices: &[&str]) -> Vec<String> {
        let devices: Vec<String> = devices.iter().map(|device| (*device).to_owned()).collect();
        let mut all = Vec::new();
        state.settle(&devices, |submission| all.push(submission.source.login.to_string()));
        all
    }

    #[test]
    fn what_waited_is_left_to_its_sender_when_that_one_has_gone_and_keeps_it() {
        let (stays, goes, mut state) = (ConnectionGuard::default(), ConnectionGuard::default(), State::default());
        let (lines, mut told) = ([("stays", Some(&stays)), ("goes", Some(&goes)), ("keeps-nothing", None)], Vec::new());
        for (device, line) in lines {
            let (submission, receipt) = submission(device, line);
            assert!(matches!(state.admit(submission), Way::Ask(devices) if devices == [device]));
            told.push(receipt);
        }
        drop(goes);
        assert_eq!(handed_on(&mut state, &["stays", "goes", "keeps-nothing"]), ["stays", "keeps-nothing"]);
        assert!(told[1].try_recv().is_err(), "it is not acknowledged");
    }

    #[test]
    fn a_device_that_is_released_during_its_arrival_arrives_again() {
        let mut state = State::default();
        state.admit(submission("a", None).0);
        state.release("a");
        assert_eq!(handed_on(&mut state, &["a"]), ["a"]);
        assert!(matches!(state.admit(submission("a", None).0), Way::Ask(devices) if devices == ["a"]));
        assert_eq!(handed_on(&mut state, &["a"]), ["a"]);
        assert!(matches!(state.admit(submission("a", None).0), Way::Open(_)));
    }

    #[test]
    fn submissions_with_a_common_device_keep_their_order() {
        let mut state = State::default();
        for _ in 0..2 {
            let (submission, _) = submission("a", None);
            assert!(matches!(state.admit(submission), Way::Ask(_)));
        }
        let (submission, _) = submission("b", None);
        assert!(matches!(state.admit(submission), Way::Ask(devices) if devices == ["b"]));
        assert_eq!(handed_on(&mut state, &["a"]), ["a", "a"]);
        assert_eq!(handed_on(&mut state, &["b"]), ["b"]);
    }
}
