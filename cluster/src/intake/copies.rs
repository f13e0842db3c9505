//! Copies what sites have delivered to the other nodes of the cloud, so that each node has all sites.
//!
//! A node asks each peer which journals have changed, and fetches what it lacks of them. The site actors store that like
//! a delivery. What a peer could not pass on before it failed is missing in the ledger, so its site sends it again.

use std::collections::BTreeMap;

use millpond_api::calls::{Call, Handlers};
use millpond_cluster::sites::read_copy;
use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    record::Track,
    time::Span,
};
use millpond_env::Mono;
use millpond_proto::{
    identity::is_file_name,
    timelines::{Extent, Told},
    uplink::{Sent, intake::Holding},
};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning},
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::{
    Cloud, Inner,
    board::Place,
    sinks,
    site::{Sender, SiteMsg},
    site_windows,
};

const EVERY: Span = Span::from_millis(500);
/// The limits of one response.
const JOURNALS_MAX: usize = 256;
const BYTES_MAX: usize = 1 << 20;
/// A node is behind a peer when it may lack records that the peer had this long ago.
const LAG_MAX: Span = Span::from_secs(20);
/// After its start, a node needs this long to hear of its peers.
const MEETING: Span = Span::from_secs(4);

/// The name of the calls by which the nodes of a cloud copy from each other.
pub(crate) const COPIES: &str = "cloud-copies";
pub(crate) const TIMEOUT: Span = Span::from_secs(10);

pub(crate) const CHANGES: Call<Cursor, Changes> = Call::message_pack(COPIES).variant("changes").within(TIMEOUT).bulk();
/// The response has the beginnings of the first ranges, `None` for one that cannot be read.
pub(crate) const READ: Call<Vec<Range>, Vec<Option<Sent>>> =
    Call::message_pack(COPIES).variant("read").within(TIMEOUT).bulk();

/// For a node that lacks the earlier epochs of a journal.
pub(crate) const TIMELINE: Call<Place, Option<Timeline>> =
    Call::message_pack(COPIES).variant("timeline").within(TIMEOUT).bulk();

type Range = (Place, Track, (u64, u64));

pub(crate) fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default()
        .on(TIMELINE, async |cloud, _, (site, journal_id)| {
            Ok(cloud.inner.replicas.reader(&site, journal_id).and_then(|reader| reader.timeline()))
        })
        .on(CHANGES, async |cloud, _, cursor| Ok(cloud.inner.changes(cursor)))
        .on(READ, async |cloud, _, ranges| {
            let inner = cloud.inner.clone();
            cloud.inner.unblock(move || inner.read(ranges)).await.ok_or(ApiError::Unavailable)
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
    sinks: sinks::Shared,
    /// The number of the last [announcement of windows](site_windows). Earlier releases have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    windows: Option<u64>,
}

/// By peer that has responded: when this node last had all of its records.
pub(crate) type CaughtUp = BTreeMap<Origin, Option<Mono>>;

impl Inner {
    /// Waits until this node has heard the peers that are up.
    pub async fn meet_peers(&self) {
        while self.is_meeting() {
            self.env.sleep(EVERY).await;
        }
    }

    fn is_meeting(&self) -> bool {
        let (age, peers) = (self.env.now().since(self.started), self.presence.lock().peers.clone());
        let awaits = || peers.iter().any(|peer| !self.caught_up.lock().contains_key(peer));
        !self.progress.is_alone() && (age < MEETING || age < LAG_MAX && awaits())
    }

    /// Whether a peer that is up may have much that this node lacks.
    pub fn is_behind(&self) -> bool {
        let peers = self.presence.lock().peers.clone();
        let is_old = |at: &Option<Mono>| at.is_none_or(|at| self.env.now().since(at) > LAG_MAX);
        peers.iter().any(|peer| self.caught_up.lock().get(peer).is_some_and(is_old))
    }

    fn changes(&self, known: Cursor) -> Changes {
        let mut cursor = if known.run == self.run { known } else { Cursor { run: self.run, ..Cursor::default() } };
        let mut journals = BTreeMap::new();
        for (number, place, holding) in self.board.lock().after(cursor.journals).take(JOURNALS_MAX) {
            cursor.journals = number;
            journals.insert(place.clone(), holding.clone());
        }
        let sinks = self.sinks.lock().share(&mut cursor.sinks);
        Changes {
            cursor,
            region: self.settings.region.clone(),
            journals,
            sinks,
            windows: self.site_windows.lock().last(),
        }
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
        let own = self.board.lock().rows.get(place).map(|row| row.holding.covered.clone()).unwrap_or_default();
        [0, 1].map(|track| theirs.covered[track].iter().flat_map(|(first, last)| own[track].gaps(first, last)).next())
    }
}

impl Cloud {
    /// For queries, while this node is behind.
    pub fn warning(&self) -> Option<Warning> {
        if let Some(message) = self.inner.conflict() {
            return Some(Warning::new(self.peers().me().name, Missing::Events, message));
        }
        let name = self.inner.is_behind().then(|| self.peers().me().name)?;
        let message =
            format!("events of sites may be missing: {name} is still copying them from the other nodes of the cloud");
        Some(Warning::new(name, Missing::Events, message))
    }
}

/// Follows one peer.
pub(crate) struct Follower {
    pub cloud: Cloud,
    pub peer: Origin,
}

impl Follower {
    pub async fn run(self) {
        let (inner, mut cursor, mut failed) = (&self.cloud.inner, Cursor::default(), BTreeMap::new());
        let mut last_windows = 0;
        loop {
            let begun = inner.env.now();
            if let Ok(changes) = inner.links.ask_peer(self.peer, CHANGES, &cursor).await {
                let Changes { cursor: next, region, mut journals, sinks, windows } = changes;
                let has_more = journals.len() == JOURNALS_MAX;
                if std::mem::replace(&mut cursor, next).run != next.run {
                    failed.clear();
                    last_windows = 0;
                }
                // Records may be bound to a region, so that the replicas of two regions are not the same.
                if region == inner.settings.region {
                    inner.sinks.lock().merge(sinks);
                    journals.retain(|(site, _), _| is_file_name(site));
                    failed.extend(journals);
                    if windows > Some(last_windows) {
                        site_windows::copy(inner, self.peer, &mut last_windows).await;
                    }
                }
                inner.caught_up.lock().entry(self.peer).or_default();
                failed = self.copy(failed).await;
                if has_more {
                    continue;
                } else if failed.is_empty() {
                    inner.caught_up.lock().insert(self.peer, Some(begun));
                }
            }
            inner.env.sleep(EVERY).await;
        }
    }

    /// Adds the epochs that this node lacks. If that fails, the site's actor refuses the copy.
    async fn complete(&self, place: &Place, told: &mut Told) {
        let inner = &self.cloud.inner;
        let known = inner.replicas.reader(&place.0, place.1).and_then(|reader| reader.timeline());
        if told.complete(&known).is_none()
            && let Ok(theirs) = inner.links.ask_peer(self.peer, TIMELINE, place).await
            && let Some(whole) = told.complete(&theirs)
        {
            *told = Told::new(&whole, Extent::Whole);
        }
    }

    /// Returns the journals that could not be read or stored. They do not hold up the others.
    async fn copy(&self, mut due: BTreeMap<Place, Holding>) -> BTreeMap<Place, Holding> {
        let (inner, mut failed) = (&self.cloud.inner, BTreeMap::new());
        while !due.is_empty() {
            let (mut ranges, mut runs) = (Vec::new(), BTreeMap::<Place, Vec<Sent>>::new());
            for (place, holding) in due.iter().take(JOURNALS_MAX) {
                let gaps = inner.lacks(place, holding);
                ranges.extend(
                    Track::ALL.into_iter().zip(gaps).filter_map(|(track, gap)| Some((place.clone(), track, gap?))),
                );
                runs.extend((gaps == [None; 2]).then(|| (place.clone(), Vec::new())));
            }
            if !ranges.is_empty() {
                let read = inner.links.ask_peer(self.peer, READ, &ranges).await.ok();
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
                    && let Err(why) = inner.inherit(self.peer, &place).await
                {
                    tracing::warn!(site = place.0, why, "the saved state of a site could not be copied; retrying");
                    failed.insert(place, holding);
                    continue;
                }
                let (receipts, refusals) = mpsc::unbounded_channel();
                let copied =
                    SiteMsg::Copied(place.1, Box::new(holding.clone()), runs, Sender { credit: None, receipts });
                let is_sent = self.cloud.site(&place.0).await.is_some_and(|actor| actor.cast(copied).is_ok());
                storing.push((place, holding, is_sent, refusals));
            }
            for (place, holding, is_sent, mut refusals) in storing {
                if !is_sent || refusals.recv().await.is_some() {
                    failed.insert(place, holding);
                } else if inner.lacks(&place, &holding) != [None; 2] {
                    due.insert(place, holding);
                }
            }
        }
        failed.extend(due);
        failed
    }
}
