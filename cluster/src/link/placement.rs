//! Agrees with a receiver on the [journal in which it keeps each record](millpond_proto::timelines::cloud).

use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Seq},
    planted::{self, Bug},
    record::{Class, Track},
    time::{Mono, Span},
};
use millpond_proto::{
    RangeSet,
    lineage::Fork,
    mesh::InCloud,
    replication::JournalId,
    sites::{Answer, Question},
    timelines::{Extent, Part, Told, cloud::Offer, parts},
    uplink::Brought,
    wire,
};

use super::journals::TIMEOUT;
use crate::{
    lineage::{self, Difference},
    mesh::{MeshMsg, OnOffer},
    sites::{HeldBack, Inner},
    transport::SiteLink,
};

/// After this time a question is repeated that has left records without a journal, or that the cloud did not know.
const AGAIN: Span = Span::from_secs(10);
const UNKNOWN_AGAIN: Span = Span::from_secs(60);
const STOPPING: &str = "the node is stopping";
const RESTORED: &str = "this node was restored from an earlier state of its disk";
/// A connection that can deliver nothing stays open for so long, so that the report of the site reaches the cloud.
const REPORTING: Span = Span::from_secs(3);

pub(crate) struct Placement<'a> {
    sites: &'a Inner,
    receiver: &'a str,
    link: &'a SiteLink,
    /// `None` while the site or the cloud has no epochs.
    kept: Option<Vec<InCloud>>,
    asked_at: Option<Mono>,
    /// The cloud's journal for new records that was compared with this node's, and whether by epochs.
    compared: Option<(JournalId, bool)>,
    /// The records of a branch wait for the receiver's next format level.
    pub is_held_back: bool,
}

/// Records on this node that go to one journal of the cloud.
pub(crate) struct Placed {
    pub offer: OnOffer,
    pub part: Part,
}

impl Placed {
    pub fn numbers(&self) -> RangeSet {
        RangeSet::from_iter([(self.part.first.0, self.part.last.0)])
    }
}

impl<'a> Placement<'a> {
    pub fn new(sites: &'a Inner, receiver: &'a str, link: &'a SiteLink) -> Placement<'a> {
        Placement { sites, receiver, link, kept: None, asked_at: None, compared: None, is_held_back: false }
    }

    pub fn kept(&self) -> Option<&[InCloud]> {
        self.kept.as_deref()
    }

    /// Call it with each ledger. Returns whether deliveries have to restart.
    pub async fn review(&mut self, on_offer: &[OnOffer], brought: &[Brought]) -> Result<bool, String> {
        let has_epochs = on_offer.iter().any(|offer| offer.timeline.is_some());
        if has_epochs && self.is_outdated(on_offer, brought) {
            self.exchange(None).await?;
            self.place_earlier_records(on_offer).await?;
        }
        for InCloud { timeline, .. } in self.kept.iter_mut().flatten() {
            if let Some(brought) = brought.iter().find(|brought| is_of(timeline, brought)) {
                timeline.raise(ends_of(brought));
            }
        }
        let live = self.live().ok_or("the cloud has no journal for the records of this node")?;
        let is_new = self.compared != Some((live, self.kept.is_some()));
        if is_new {
            self.compare(live, on_offer, brought).await?;
            self.compared = Some((live, self.kept.is_some()));
            self.sites.own.node.progress.begin_sharing();
        }
        // Answers warn of this until the mesh has compared the receiver's timelines, and knows the gap itself.
        if self.kept.is_none() && brought.iter().any(|brought| self.is_lost_here(brought, on_offer)) {
            self.sites.state.lock().ahead.insert(self.receiver.to_owned());
        }
        self.is_held_back = self.kept.is_none() && on_offer.iter().any(OnOffer::is_branch);
        self.sites.set_held_back(self.receiver, self.is_held_back.then_some(HeldBack::Branch));
        if let Some(brought) = brought.iter().find(|brought| brought.journal_id() == live) {
            let last = ends_of(brought).into_iter().fold(Seq(0), Seq::max);
            self.sites.state.lock().confirmed.insert(self.receiver.to_owned(), last);
        }
        Ok(is_new)
    }

    pub fn place(&self, on_offer: &[OnOffer]) -> Vec<Placed> {
        let mut all = Vec::new();
        for offer in on_offer {
            let is_own = offer.journal_id == self.sites.own.journal_id;
            if self.kept.is_none() && !is_own && offer.has_branch_among(on_offer) {
                continue;
            }
            for part in self.parts_of(offer.journal_id, offer.timeline.as_ref()) {
                let mut placed = Placed { offer: offer.clone(), part };
                placed.offer.ranges = offer.ranges.each_ref().map(|ranges| ranges.intersection(&placed.numbers()));
                all.push(placed);
            }
        }
        all
    }

    /// Whether the cloud has more of an earlier journal than its node, which has no peer that could know of that.
    fn is_lost_here(&self, brought: &Brought, on_offer: &[OnOffer]) -> bool {
        let own = &self.sites.own;
        let is_earlier = brought.origin == own.journal_id.origin && brought.incarnation < own.journal_id.incarnation;
        let here = on_offer.iter().filter(|offer| offer.journal_id == brought.journal_id());
        let last = here.flat_map(|offer| &offer.ranges).map(RangeSet::last).max().unwrap_or(0);
        is_earlier && !own.node.site.view().has_peers && brought.held(Track::Raw).last() > last
    }

    fn timelines(&self) -> impl Iterator<Item = &Timeline> + Clone {
        self.kept.iter().flatten().map(|of| &of.timeline)
    }

    fn parts_of(&self, journal_id: JournalId, timeline: Option<&Timeline>) -> Vec<Part> {
        match timeline.filter(|timeline| self.kept.is_some() && !timeline.is_blank()) {
            Some(timeline) => parts(timeline, self.timelines()),
            None if self.timelines().any(|other| other.is_branch() && JournalId::trunk_of(other) == journal_id) => {
                Vec::new()
            }
            None => vec![Part { journal_id, first: Seq(1), last: Seq::END }],
        }
    }

    /// The cloud's journal for this node's next records.
    fn live(&self) -> Option<JournalId> {
        let own = &self.sites.own;
        let last = self.parts_of(own.journal_id, own.node.reader.timeline().as_ref()).pop()?;
        (last.last == Seq::END).then_some(last.journal_id)
    }

    fn is_outdated(&self, on_offer: &[OnOffer], brought: &[Brought]) -> bool {
        let Some(waited) = self.asked_at.map(|at| self.sites.env.now().since(at)) else { return true };
        if self.kept.is_none() {
            return waited >= UNKNOWN_AGAIN;
        }
        let is_unplaced = |offer: &OnOffer| {
            let after = offer.timeline.as_ref().map_or(Seq(0), |timeline| timeline.after);
            let placed = self.parts_of(offer.journal_id, offer.timeline.as_ref()).pop().map_or(after, |part| part.last);
            offer.ranges.iter().any(|ranges| ranges.last() > placed.0)
        };
        brought.iter().any(|brought| !self.timelines().any(|timeline| is_of(timeline, brought)))
            || waited >= AGAIN && on_offer.iter().any(is_unplaced)
    }

    async fn exchange(&mut self, earlier: Option<Incarnation>) -> Result<(), String> {
        let here =
            self.sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.timelines()))).await.flatten().ok_or(STOPPING)?;
        self.asked_at = Some(self.sites.env.now());
        for extent in [Extent::Recent, Extent::Whole] {
            let incarnation = self.sites.own.journal_id.incarnation;
            let kept =
                match self.send(&Offer { incarnation, timelines: Told::all(&here, extent), extent, earlier }).await {
                    Some(Answer::Timelines(Some(kept))) => kept,
                    Some(Answer::Timelines(None)) => continue,
                    Some(Answer::Unknown) => {
                        self.kept = None;
                        return Ok(());
                    }
                    _ => break,
                };
            let completed = kept.iter().map(|kept| {
                let timeline = kept.timeline.complete(here.iter().chain(self.timelines()))?;
                Some(InCloud { timeline, offered: Default::default(), heard_ms: kept.heard_ms })
            });
            if let Some(completed) = completed.collect() {
                self.kept = Some(completed);
                return Ok(());
            }
        }
        Err("the cloud has not told which records it has".to_owned())
    }

    async fn send(&self, offer: &Offer) -> Option<Answer> {
        let answered = async {
            let (mut out, mut answers) = self.link.open(Class::State, wire::encode(&Question::Timelines)).await.ok()?;
            // A cloud that does not know the question responds without reading this.
            if out.send(wire::encode(offer)).await.is_ok() {
                out.finish();
            }
            wire::decode(&answers.next().await.ok()??).ok()
        };
        self.sites.env.timeout(TIMEOUT, answered).await.ok()?
    }

    /// Tells a cloud on which path the records lie that it got before it had epochs.
    async fn place_earlier_records(&mut self, on_offer: &[OnOffer]) -> Result<(), String> {
        let me = self.sites.own.journal_id;
        if !self.timelines().any(|timeline| JournalId::of(timeline) == me && timeline.is_blank()) {
            return Ok(());
        }
        let fork = self.difference(me).await?.map(|difference| difference.fork);
        let mut branches = on_offer.iter().filter_map(|offer| offer.timeline.as_ref()).filter(|of| of.is_branch());
        let path = branches.find(|of| {
            JournalId::trunk_of(of) == me && fork.is_some_and(|fork| (fork.same..fork.other).contains(&of.after))
        });
        self.exchange(Some(path.map_or(me.incarnation, |branch| branch.incarnation))).await
    }

    async fn difference(&self, JournalId { origin, incarnation }: JournalId) -> Result<Option<Difference>, String> {
        let ask = async |at: Vec<Seq>| {
            let count = at.len();
            let question = wire::encode(&Question::Stamps { origin, incarnation, at });
            let answered = async { self.link.ask(question).await.ok()?.next().await.ok()? };
            let frame = self.sites.env.timeout(TIMEOUT, answered).await.ok().flatten()?;
            match wire::decode::<Answer>(&frame).ok()? {
                Answer::Stamps(stamps) => Some(stamps),
                // The cloud's version does not support this request.
                Answer::Unknown => Some(vec![None; count]),
                _ => None,
            }
        };
        // A cloud covers records that it does not have: the sharing policy omits some, and others move to the archive.
        let covered = async || Some(lineage::Covered::default());
        let found = lineage::compare(&self.sites.own.node, ask, covered).await;
        found.ok_or_else(|| {
            "the cloud's replica of this node's journal could not be compared with the journal".to_owned()
        })
    }

    /// Checks that the cloud's journal has no other records than this node's, which the epochs cannot always show.
    async fn compare(&mut self, live: JournalId, on_offer: &[OnOffer], brought: &[Brought]) -> Result<(), String> {
        let me = self.sites.own.journal_id;
        let node = &self.sites.own.node;
        let of_me = || {
            brought.iter().filter(|of| of.origin == me.origin && !of.incarnation.is_branch()).map(|of| of.incarnation)
        };
        let Some(newest) = of_me().max().filter(|_| !planted::is(Bug::NumbersAgainAfterRestore)) else { return Ok(()) };
        let last = brought.iter().filter(|brought| brought.journal_id() == live).flat_map(ends_of).max();
        let started_with = node.progress.started_with();
        let unshared = (last > Some(node.progress.shared()))
            .then(|| Difference::at(node, Fork { same: started_with, other: started_with.next() }));
        let difference = self.difference(live).await?.or(unshared);
        // Readers take a number from the last repair of a store.
        let is_outdone = of_me()
            .any(|other| other > me.incarnation && (self.kept.is_none() || other.store() == me.incarnation.store()));
        if difference.is_none() && !is_outdone {
            return Ok(());
        }
        let has_epochs = on_offer.iter().any(|offer| offer.timeline.is_some());
        match difference {
            Some(difference) if self.kept.is_some() => {
                // A clone may have taken the journal meanwhile.
                self.exchange(None).await?;
                if self.live() == Some(live) {
                    let confirmed =
                        Some(self.sites.state.lock().confirmed.get(self.receiver).copied().unwrap_or_default());
                    lineage::declare_epoch(node, &self.sites.mesh, difference, confirmed).await;
                }
            }
            // Peers that were restored too have its new records, so these must keep their numbers.
            Some(_) if node.site.view().has_peers => {
                self.sites.set_held_back(self.receiver, Some(HeldBack::Parted { has_epochs }));
                self.sites.env.sleep(REPORTING).await;
            }
            _ => {
                let common = lineage::earlier::last_common(node, difference).await.ok_or(STOPPING)?;
                let _ = self.sites.mesh.cast(MeshMsg::Call(Box::new(move |mesh| mesh.succeed(common, newest))));
            }
        }
        Err(RESTORED.to_owned())
    }
}

/// Whether a row of the ledger is about the journal as it was told.
fn is_of(timeline: &Timeline, brought: &Brought) -> bool {
    JournalId::of(timeline) == brought.journal_id() && timeline.epoch_of(Seq::END) == brought.tip
}

fn ends_of(brought: &Brought) -> [Seq; 2] {
    Track::ALL.map(|track| Seq(brought.held(track).last()))
}
