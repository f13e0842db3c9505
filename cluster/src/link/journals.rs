//! Decides with each ledger of the receiver which journals this node delivers over a line.
//!
//! ```text
//!   own journal ──► feed ────────────────┬─ results ─┐
//!   replicas ─────► feed of a journal    ├─ live     ├─► connection ──► receiver
//!                   that no node         └─ backlog ─┘ acknowledgements ──┘
//!                   delivers
//! ```
//!
//! [`takeover`] says when a node delivers for another one.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{ids::Seq, level::Level, packing::Reach, ranges::RangeSet, record::Track, time::Span};
use millpond_env::Env;
use millpond_link::{
    sites::{Answer, Question, VERSION},
    uplink::{
        Brought, Lane,
        beat::Beat,
        feed::Feed,
        takeover,
        takeover::{Finished, TAKEN_OVER_MAX},
    },
};
use millpond_mesh::replication::JournalId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{
    Line, Recipient,
    feeding::Feeding,
    latency::UplinkLatency,
    placement::{Placed, Placement},
};
use crate::{
    mesh::OnOffer,
    sites::Inner,
    transport::SiteLink,
    uplink::bandwidth::{self, Meter},
};

/// Timeout for the receiver's responses, after which the node reconnects.
pub(crate) const TIMEOUT: Span = Span::from_secs(20);
/// How often the node queries which records of the site the receiver has.
pub(crate) const LOOK_EVERY: Span = Span::from_secs(2);
/// The pause after such a query is at least this many times as long as the response took.
const LOOK_SHARE: i64 = 20;
/// The journals that a node delivers to one that has invited it. That may reach no other node of the site.
pub(crate) const INVITED_JOURNALS_MAX: usize = 64;
const STOPPING: &str = "the node is stopping";

/// A journal of the site, and one of the receiver that gets some of its records.
type Route = (JournalId, JournalId);

pub(crate) struct Deliveries<'a> {
    line: &'a Line,
    session: &'a CancellationToken,
    pub placement: Placement<'a>,
    meter: Arc<Meter>,
    beat: Arc<Mutex<Beat>>,
    reach: Arc<Mutex<Option<Reach>>>,
    level: Arc<Mutex<Level>>,
    broken: Arc<Mutex<Option<String>>>,
    feeding: BTreeMap<Route, Arc<Feeding>>,
    dry: BTreeMap<Route, Finished>,
    /// The receiver's last ledger, and how long it took.
    known: Option<Vec<Brought>>,
    took: Span,
}

/// The numbers on this node that the receiver lacks, by track.
pub(crate) struct Left {
    pub own: [u64; 2],
    pub all: [u64; 2],
}

impl<'a> Deliveries<'a> {
    /// The lanes end with the session.
    pub fn new(line: &'a Line, session: &'a CancellationToken) -> Deliveries<'a> {
        let Line { sites, trusted, link, .. } = line;
        Deliveries {
            line,
            session,
            placement: Placement::new(sites, &trusted.site, link),
            meter: Arc::new(Meter::new(sites.clone(), trusted.clone(), link.clone())),
            beat: Arc::new(Mutex::new(Beat { since: sites.env.now(), pause_ms: 0 })),
            reach: Arc::default(),
            level: Arc::new(Mutex::new(Level::LOWEST)),
            broken: Arc::default(),
            feeding: BTreeMap::new(),
            dry: BTreeMap::new(),
            known: None,
            took: Span::ZERO,
        }
    }

    /// Waits for the ledger. When the bandwidth is low, acknowledgements can arrive instead. They also show that the receiver is
    /// up, and then the last ledger counts.
    pub async fn ledger(
        &mut self,
        asked: impl Future<Output = Result<Vec<Brought>, String>>,
    ) -> Result<Vec<Brought>, String> {
        let Line { sites, link, .. } = self.line;
        let begun = sites.env.now();
        let heard = link.received();
        let asked = asked.await;
        // The first response may have waited for the start of the receiver, which says nothing about the link.
        self.took = if self.known.is_some() { sites.env.now().since(begun) } else { Span::ZERO };
        self.meter.count();
        let is_alive = link.received() > heard;
        asked.or_else(|why| self.known.clone().filter(|_| is_alive).ok_or(why))
    }

    /// Starts and ends feeds. Returns where the records of this node go.
    pub async fn follow(&mut self, env: &Env, ledger: &[Brought]) -> Result<Vec<Placed>, String> {
        let mut on_offer = self.line.sites.on_offer().await.ok_or(STOPPING)?;
        if self.placement.review(&on_offer, ledger).await? {
            self.feeding.values().for_each(|feed| feed.ended.cancel());
        }
        if self.line.recipient == Recipient::Site {
            on_offer = self.only_stored(on_offer).await.ok_or(STOPPING)?;
        }
        let placed = self.placement.place(&on_offer);
        self.known = Some(ledger.to_vec());
        let linger = if self.line.recipient == Recipient::Cloud { self.line.sites.uplink_linger } else { Span::ZERO };
        let pause_ms = ledger.iter().find_map(|brought| brought.pause_ms).unwrap_or(0);
        self.beat.lock().pause_ms = pause_ms.max(u32::try_from(linger.as_millis()).unwrap_or(0));
        *self.reach.lock() = ledger.iter().find_map(|brought| brought.unpacks);
        *self.level.lock() = self.placement.level;
        self.review_feeds(&placed, ledger);
        for one in &placed {
            self.feed(env, one, row_of(ledger, one.part.journal_id));
        }
        self.dry.retain(|route, _| self.feeding.contains_key(route));
        for (route, feed) in self.feeding.iter().filter(|(_, feed)| !feed.is_live) {
            if self.dry.entry(*route).or_default().is_over(env.now(), feed.left()) {
                feed.ended.cancel();
            }
        }
        Ok(placed)
    }

    pub fn left(&self) -> Left {
        let own = self.feeding.values().find(|feed| feed.is_live).map_or([0, 0], |feed| feed.left());
        let all = self.feeding.values().map(|feed| feed.left()).fold([0, 0], |a, b| [a[0] + b[0], a[1] + b[1]]);
        Left { own, all }
    }

    /// Waits until the next ledger is due. The pause keeps the queries a small part of the traffic.
    pub async fn pause(&self, least: Span) -> Result<(), String> {
        let Line { sites, trusted, link, .. } = self.line;
        let of_beat = Span(2 * self.beat.lock().pause().0);
        let pause = Span(self.took.0 * LOOK_SHARE).min(TIMEOUT).max(bandwidth::unhurried(trusted, least)).max(of_beat);
        tokio::select! {
            biased;
            closed = link.closed() => return Err(closed),
            () = sites.env.sleep(pause) => {}
        }
        self.broken.lock().take().map_or(Ok(()), Err)
    }

    /// Without the tracks that stay here, and without the numbers of deleted events.
    async fn only_stored(&self, mut on_offer: Vec<OnOffer>) -> Option<Vec<OnOffer>> {
        let is_shared = Track::ALL.map(|track| self.line.trusted.terms.has_any_of(track));
        let reduce = move || {
            for OnOffer { ranges, reader, .. } in &mut on_offer {
                for track in Track::ALL.into_iter().filter(|track| !is_shared[*track as usize]) {
                    ranges[track as usize] = RangeSet::default();
                }
                let raw = &mut ranges[Track::Raw as usize];
                // The lane reports a journal that cannot be read.
                if !raw.is_empty()
                    && let Ok(deleted) = reader.deleted_events()
                {
                    *raw = raw.without(&deleted);
                }
            }
            on_offer
        };
        self.line.sites.env.unblock(reduce).await
    }

    fn review_feeds(&mut self, placed: &[Placed], ledger: &[Brought]) {
        for feed in self.feeding.values() {
            let is_placed = placed.iter().any(|now| now.offer.journal_id == feed.source && now.part == feed.part);
            let brought = row_of(ledger, feed.part.journal_id);
            let is_outdated = brought.is_some_and(|brought| feed.book.lock().is_outdated(brought));
            if !is_placed || is_outdated {
                feed.ended.cancel();
            }
        }
        self.feeding.retain(|_, feed| !feed.ended.is_cancelled());
        let me = self.line.sites.own.journal_id.origin;
        for feed in self.feeding.values() {
            match row_of(ledger, feed.part.journal_id) {
                // The receiver has chosen another node to deliver this journal.
                Some(brought) if !feed.is_live && brought.by.is_some_and(|by| by != me) => feed.ended.cancel(),
                Some(brought) => {
                    Track::ALL.into_iter().for_each(|track| feed.book.lock().has(track, &brought.held(track)))
                }
                None => {}
            }
        }
    }

    /// Starts the feed of a journal, if that is up to this node.
    fn feed(&mut self, env: &Env, Placed { offer, part }: &Placed, brought: Option<&Brought>) {
        let Line { sites, trusted, recipient, .. } = self.line;
        let route = (offer.journal_id, part.journal_id);
        if let Some(feed) = self.feeding.get(&route) {
            feed.here.lock().clone_from(&offer.ranges);
            return;
        }
        let is_own = offer.journal_id == sites.own.journal_id;
        let is_live = is_own && part.last == Seq::END;
        let is_invited = *recipient != Recipient::Cloud;
        let has_room = self.feeding.len() <= if is_invited { INVITED_JOURNALS_MAX } else { TAKEN_OVER_MAX };
        // A node that is up cannot connect again to one that has dialed it.
        let is_abandoned = offer.is_abandoned || is_own || is_invited;
        if !(is_live || has_room && takeover::is_orphan(&offer.ranges, brought, is_abandoned)) {
            return;
        }
        let head = if is_live { sites.own.node.progress.head() } else { Seq(u64::MAX - 2) };
        let feed = Arc::new(Feeding {
            line: self.line.clone(),
            meter: self.meter.clone(),
            source: offer.journal_id,
            part: *part,
            is_live,
            name: offer.name.clone(),
            reader: offer.reader.clone(),
            paces: Mutex::default(),
            latency: (is_own && !is_invited).then(|| UplinkLatency::new(&sites.own.node.latencies, &trusted.site)),
            beat: self.beat.clone(),
            reach: self.reach.clone(),
            level: self.level.clone(),
            book: Mutex::new(Feed::from_ledger(brought, head)),
            here: Mutex::new(offer.ranges.clone()),
            ended: self.session.child_token(),
            broken: self.broken.clone(),
        });
        for lane in Lane::ALL {
            let is_shared = *recipient != Recipient::Site || trusted.terms.has_any_of(lane.track());
            if is_shared && (lane != Lane::Live || is_live) {
                env.spawn(feed.clone().run(lane));
            }
        }
        self.feeding.insert(route, feed);
    }
}

fn row_of(ledger: &[Brought], journal_id: JournalId) -> Option<&Brought> {
    ledger.iter().find(|brought| brought.journal_id() == journal_id)
}

/// Returns the ledger, or the cloud's nodes if they differ from those with the digest `nodes`.
pub(crate) async fn ask_for_ledger(sites: &Inner, link: &SiteLink, nodes: Option<u64>) -> Result<Answer, String> {
    let question = Question::Ledger { version: VERSION, nodes, boot: Some(sites.transport.boot()) };
    match super::ask(&sites.env, link, &question, TIMEOUT).await {
        Ok(answer @ (Answer::Ledger(_) | Answer::Nodes(_))) => Ok(answer),
        Ok(Answer::Busy { .. }) => Err("the cloud is busy".to_owned()),
        Ok(_) => Err("the node is not a cloud node, or does not accept records of this site".to_owned()),
        // A node refuses a certificate after the handshake, by closing the connection.
        Err(_) if link.is_over() => Err(link.closed().await),
        Err(_) => Err("no response in time".to_owned()),
    }
}
