//! Copies what sites have delivered to the other nodes of the receiver, so that each node has all sites.
//!
//! One actor for each peer asks which journals have changed, and fetches what this node lacks of them. The site actors store
//! that like a delivery. What a peer could not pass on before it failed is missing in the ledger, so its site sends it again.

use std::collections::{BTreeMap, BTreeSet};

use millpond_actors::{
    journal::feed::{Cursors, Forwarded},
    supervision::{Branch, Inbox, Subject},
};
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    record::Track,
    time::Span,
};
use millpond_env::Mono;
use millpond_link::uplink::{Sent, intake::Holding};
use millpond_macros::boxed_async;
use millpond_mesh::{
    identity::is_file_name,
    timelines::{Extent, Told},
};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{
    Intake, Place, Shared,
    site::{Sender, SiteMsg},
};
use crate::link::read_copy;

const EVERY: Span = Span::from_millis(500);
/// Each copy is a commit, and the disks of a site wear out.
const EVERY_AT_SITE: Span = Span::from_secs(2);
/// The limits of one response.
const JOURNALS_MAX: usize = 256;
const BYTES_MAX: usize = 1 << 20;
/// A node is behind a peer when it may lack records that the peer had this long ago.
const LAG_MAX: Span = Span::from_secs(20);
/// After its start, a node needs this long to hear of its peers.
const MEETING: Span = Span::from_secs(4);

/// The name of the calls by which the nodes of a receiver copy from each other.
pub const COPIES: &str = "cloud-copies";
pub const TIMEOUT: Span = Span::from_secs(10);

pub(crate) const CHANGES: Call<Cursor, Changes> = Call::message_pack(COPIES).variant("changes").within(TIMEOUT).bulk();
/// The response has the beginnings of the first ranges, `None` for one that cannot be read.
pub(crate) const READ: Call<Vec<Range>, Vec<Option<Sent>>> =
    Call::message_pack(COPIES).variant("read").within(TIMEOUT).bulk();

/// For a node that lacks the earlier epochs of a journal.
pub(crate) const TIMELINE: Call<Place, Option<Timeline>> =
    Call::message_pack(COPIES).variant("timeline").within(TIMEOUT).bulk();

type Range = (Place, Track, (u64, u64));

/// By the name of a sink and the variant of its duty, which a sink that only one node has lacks.
pub type SinkKey = (String, Option<u64>);
pub type SinksOfPeer = BTreeMap<SinkKey, SinkProgress>;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SinkProgress {
    pub saved: Cursors,
    pub forwarded: Forwarded,
}

pub(super) fn handlers() -> Handlers<Intake> {
    Handlers::<Intake>::default()
        .on(TIMELINE, async |intake, _, (site, journal_id)| {
            Ok(intake.shared.replicas.reader(&site, journal_id).and_then(|reader| reader.timeline()))
        })
        .on(CHANGES, async |intake, _, cursor| Ok(intake.shared.changes(cursor)))
        .on(READ, async |intake, _, ranges| {
            let shared = intake.shared.clone();
            intake.shared.threads.unblock(move || shared.read(ranges)).await.ok_or(ApiError::Unavailable)
        })
}

/// How far a node has followed a run of its peer.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Cursor {
    run: i64,
    journals: u64,
    sinks: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Changes {
    cursor: Cursor,
    region: String,
    journals: BTreeMap<Place, Holding>,
    /// Only version 0.5 sends any. They are shared rows.
    sinks: SinksOfPeer,
    /// The number of the last [announcement of windows](super::windows). Earlier releases have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    windows: Option<u64>,
}

#[derive(Default)]
pub(super) struct Following {
    /// Those that are up.
    peers: Vec<Origin>,
    with_actor: BTreeSet<Origin>,
    /// By peer that has responded: when this node last had all of its records.
    caught_up: BTreeMap<Origin, Option<Mono>>,
}

impl Intake {
    /// These peers are up. The node copies from each of them from now on.
    pub fn follow(&self, peers: Vec<Origin>) {
        let shared = &self.shared;
        let mut following = shared.following.lock();
        for &peer in peers.iter().filter(|peer| following.with_actor.insert(**peer)) {
            let follower = Follower {
                intake: self.clone(),
                peer,
                cursor: Cursor::default(),
                failed: BTreeMap::new(),
                last_windows: 0,
            };
            let name = format!("copies from {}", peer.short());
            shared.plane.supervisor.spawn_subject(Branch::Intake, &name, &shared.stop, Inbox::default(), follower);
        }
        following.peers = peers;
    }

    /// Waits until this node has heard the peers that are up.
    pub async fn meet_peers(&self) {
        while self.shared.is_meeting() {
            self.shared.env.sleep(EVERY).await;
        }
    }

    /// Whether a peer that is up may have much that this node lacks.
    pub fn is_behind(&self) -> bool {
        let following = self.shared.following.lock();
        let is_old = |at: &Option<Mono>| at.is_none_or(|at| self.shared.env.now().since(at) > LAG_MAX);
        following.peers.iter().any(|peer| following.caught_up.get(peer).is_some_and(is_old))
    }
}

impl Shared {
    fn is_meeting(&self) -> bool {
        let age = self.env.now().since(self.started);
        let following = self.following.lock();
        let awaits = following.peers.iter().any(|peer| !following.caught_up.contains_key(peer));
        !self.plane.progress.is_alone() && (age < MEETING || age < LAG_MAX && awaits)
    }

    fn changes(&self, known: Cursor) -> Changes {
        let mut cursor = if known.run == self.run { known } else { Cursor { run: self.run, ..Cursor::default() } };
        let mut journals = BTreeMap::new();
        for (number, place, holding) in self.board.lock().after(cursor.journals).take(JOURNALS_MAX) {
            cursor.journals = number;
            journals.insert(place.clone(), holding.clone());
        }
        let sinks = SinksOfPeer::new();
        Changes { cursor, region: self.receiver.region().to_owned(), journals, sinks, windows: self.windows.last() }
    }

    /// Blocks.
    fn read(&self, ranges: Vec<Range>) -> Vec<Option<Sent>> {
        let (mut all, mut bytes) = (Vec::new(), 0);
        for ((site, journal_id), track, (first, last)) in ranges {
            let sent = self.replicas.reader(&site, journal_id).and_then(|reader| {
                read_copy(&reader, journal_id, track, (Seq(first), Seq(last)), BYTES_MAX / 2)
                    .inspect_err(|error| tracing::warn!(site, %error, "a replica could not be read for a peer"))
                    .ok()
            });
            bytes += sent.as_ref().map_or(0, |sent| sent.bytes() + 128 * sent.run.records.len());
            if bytes > BYTES_MAX && !all.is_empty() {
                break;
            }
            all.push(sent);
        }
        all
    }

    /// The first range of each track that this node lacks.
    fn lacks(&self, place: &Place, theirs: &Holding) -> [Option<(u64, u64)>; 2] {
        let own = self.board.lock().rows().get(place).map(|row| row.holding.covered.clone()).unwrap_or_default();
        [0, 1].map(|track| theirs.covered[track].iter().flat_map(|(first, last)| own[track].gaps(first, last)).next())
    }
}

/// Follows one peer.
struct Follower {
    intake: Intake,
    peer: Origin,
    cursor: Cursor,
    /// The journals that could not be read or stored.
    failed: BTreeMap<Place, Holding>,
    last_windows: u64,
}

#[boxed_async]
impl Subject for Follower {
    async fn tick(&mut self) -> Option<Span> {
        let shared = self.intake.shared.clone();
        let pause = if shared.replicas.is_of_cloud() { EVERY } else { EVERY_AT_SITE };
        let begun = shared.env.now();
        let Ok(changes) = shared.links.ask_peer(self.peer, CHANGES, &self.cursor).await else { return Some(pause) };
        let Changes { cursor, region, mut journals, sinks, windows } = changes;
        let has_more = journals.len() == JOURNALS_MAX;
        if std::mem::replace(&mut self.cursor, cursor).run != cursor.run {
            self.failed.clear();
            self.last_windows = 0;
        }
        if region == shared.receiver.region() {
            shared.receiver.merge_sinks(sinks);
            journals.retain(|(site, _), _| is_file_name(site));
            self.failed.extend(journals);
            if windows > Some(self.last_windows) {
                self.intake.copy_windows(self.peer, &mut self.last_windows).await;
            }
        }
        shared.following.lock().caught_up.entry(self.peer).or_default();
        self.failed = self.copy(self.failed.clone()).await;
        if has_more {
            return Some(Span::ZERO);
        }
        if self.failed.is_empty() {
            shared.following.lock().caught_up.insert(self.peer, Some(begun));
        }
        Some(pause)
    }
}

impl Follower {
    /// Adds the epochs that this node lacks. If that fails, the site's actor refuses the copy.
    async fn complete(&self, place: &Place, told: &mut Told) {
        let shared = &self.intake.shared;
        let known = shared.replicas.reader(&place.0, place.1).and_then(|reader| reader.timeline());
        if told.complete(&known).is_none()
            && let Ok(theirs) = shared.links.ask_peer(self.peer, TIMELINE, place).await
            && let Some(whole) = told.complete(&theirs)
        {
            *told = Told::new(&whole, Extent::Whole);
        }
    }

    /// Returns the journals that could not be read or stored. They do not hold up the others.
    async fn copy(&self, mut due: BTreeMap<Place, Holding>) -> BTreeMap<Place, Holding> {
        let shared = &self.intake.shared;
        let mut failed = BTreeMap::new();
        while !due.is_empty() {
            let (mut ranges, mut runs) = (Vec::new(), BTreeMap::<Place, Vec<Sent>>::new());
            for (place, holding) in due.iter().take(JOURNALS_MAX) {
                let gaps = shared.lacks(place, holding);
                ranges.extend(
                    Track::ALL.into_iter().zip(gaps).filter_map(|(track, gap)| Some((place.clone(), track, gap?))),
                );
                runs.extend((gaps == [None; 2]).then(|| (place.clone(), Vec::new())));
            }
            if !ranges.is_empty() {
                let read = shared.links.ask_peer(self.peer, READ, &ranges).await.ok();
                let Some(read) = read.filter(|read| !read.is_empty()) else { break };
                for ((place, track, (first, _)), sent) in ranges.into_iter().zip(read) {
                    match sent.filter(|sent| (sent.run.track, sent.run.first.0) == (track, first)) {
                        Some(sent) => runs.entry(place).or_default().push(sent),
                        None => failed.extend(due.remove_entry(&place)),
                    }
                }
            }
            let mut storing = Vec::new();
            for (place, runs) in runs {
                let Some(mut holding) = due.remove(&place) else { continue };
                if let Some(told) = &mut holding.timeline {
                    self.complete(&place, told).await;
                }
                if runs.iter().any(|sent| sent.is_partial)
                    && let Err(why) = shared.receiver.inherit(self.peer, &place).await
                {
                    tracing::warn!(site = place.0, why, "the saved state of a site could not be copied; retrying");
                    failed.insert(place, holding);
                    continue;
                }
                let (receipts, refusals) = mpsc::unbounded_channel();
                let copied = SiteMsg::Copied(
                    place.1,
                    Box::new(holding.clone()),
                    runs,
                    Sender { credit: None, receipts, taken: None },
                );
                let is_sent = self.intake.tell(&place.0, copied).await;
                storing.push((place, holding, is_sent, refusals));
            }
            for (place, holding, is_sent, mut refusals) in storing {
                if !is_sent || refusals.recv().await.is_some() {
                    failed.insert(place, holding);
                } else if shared.lacks(&place, &holding) != [None; 2] {
                    due.insert(place, holding);
                }
            }
        }
        failed.extend(due);
        failed
    }
}
