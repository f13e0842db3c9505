//! Agrees with a receiver on the [journal in which it keeps each record](millpond_mesh::timelines::cloud).

use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Seq},
    level::Level,
    planted::{self, Bug},
    ranges::RangeSet,
    record::{Class, Track},
    time::{Mono, Span},
};
use millpond_link::{
    sites::{Answer, Question},
    uplink::Brought,
};
use millpond_mesh::{
    lineage::Fork,
    mesh::InCloud,
    replication::JournalId,
    timelines::{Extent, Part, Told, cloud::Offer, parts},
    wire,
};

use super::journals::TIMEOUT;
use crate::{
    lineage::{self, Difference},
    mesh::{MeshMsg, OnOffer},
    sites::Inner,
    transport::SiteLink,
};

/// After this time a question is repeated that has left records without a journal.
const AGAIN: Span = Span::from_secs(10);
const STOPPING: &str = "the node is stopping";
const RESTORED: &str = "this node was restored from an earlier state of its disk";
/// A connection that can deliver nothing stays open for so long, so that the report of the site reaches the cloud.
const REPORTING: Span = Span::from_secs(3);

pub(crate) struct Placement<'a> {
    sites: &'a Inner,
    receiver: &'a str,
    link: &'a SiteLink,
    kept: Vec<InCloud>,
    asked_at: Option<Mono>,
    /// The cloud's journal for new records that was compared with this node's.
    compared: Option<JournalId>,
    /// The format level of the receiver.
    pub level: Level,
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
        Placement { sites, receiver, link, kept: Vec::new(), asked_at: None, compared: None, level: Level::LOWEST }
    }

    pub fn kept(&self) -> &[InCloud] {
        &self.kept
    }

    /// Call it with each ledger. Returns whether deliveries have to restart.
    pub async fn review(&mut self, on_offer: &[OnOffer], brought: &[Brought]) -> Result<bool, String> {
        if self.is_outdated(on_offer, brought) {
            self.exchange(None).await?;
            self.place_earlier_records(on_offer).await?;
        }
        self.level = brought.iter().filter_map(|brought| brought.level).fold(self.level, Level::max);
        for InCloud { timeline, .. } in &mut self.kept {
            if let Some(brought) = brought.iter().find(|brought| is_of(timeline, brought)) {
                timeline.raise(ends_of(brought));
            }
        }
        let live = self.live().ok_or("the cloud has no journal for the records of this node")?;
        let is_new = self.compared != Some(live);
        if is_new {
            self.compare(live, brought).await?;
            self.compared = Some(live);
            self.sites.own.node.progress.begin_sharing();
        }
        if let Some(brought) = brought.iter().find(|brought| brought.journal_id() == live) {
            let last = ends_of(brought).into_iter().fold(Seq(0), Seq::max);
            self.sites.state.lock().confirmed.insert(self.receiver.to_owned(), last);
        }
        Ok(is_new)
    }

    pub fn place(&self, on_offer: &[OnOffer]) -> Vec<Placed> {
        let mut all = Vec::new();
        for offer in on_offer {
            for part in self.parts_of(offer.journal_id, offer.timeline.as_ref()) {
                let mut placed = Placed { offer: offer.clone(), part };
                placed.offer.ranges = offer.ranges.each_ref().map(|ranges| ranges.intersection(&placed.numbers()));
                all.push(placed);
            }
        }
        all
    }

    fn timelines(&self) -> impl Iterator<Item = &Timeline> + Clone {
        self.kept.iter().map(|of| &of.timeline)
    }

    fn parts_of(&self, journal_id: JournalId, timeline: Option<&Timeline>) -> Vec<Part> {
        match timeline.filter(|timeline| !timeline.is_blank()) {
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
        let is_unplaced = |offer: &OnOffer| {
            let after = offer.timeline.as_ref().map_or(Seq(0), |timeline| timeline.after);
            let placed = self.parts_of(offer.journal_id, offer.timeline.as_ref()).pop().map_or(after, |part| part.last);
            offer.ranges.iter().any(|ranges| ranges.last() > placed.0)
        };
        brought.iter().any(|brought| !self.timelines().any(|timeline| is_of(timeline, brought)))
            || waited >= AGAIN && on_offer.iter().any(is_unplaced)
    }

    async fn exchange(&mut self, earlier: Option<Incarnation>) -> Result<(), String> {
        let here = self.sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.timelines()))).await.ok_or(STOPPING)?;
        self.asked_at = Some(self.sites.env.now());
        for extent in [Extent::Recent, Extent::Whole] {
            let incarnation = self.sites.own.journal_id.incarnation;
            let kept =
                match self.send(&Offer { incarnation, timelines: Told::all(&here, extent), extent, earlier }).await {
                    Some(Answer::Timelines(Some(kept))) => kept,
                    Some(Answer::Timelines(None)) => continue,
                    Some(Answer::Unknown) => {
                        self.sites.state.lock().too_old.insert(self.receiver.to_owned());
                        self.sites.env.sleep(REPORTING).await;
                        return Err("it works below format level 5 (MP0409)".to_owned());
                    }
                    _ => break,
                };
            self.level = kept.iter().filter_map(|kept| kept.level).fold(self.level, Level::max);
            let completed = kept.iter().map(|kept| {
                let timeline = kept.timeline.complete(here.iter().chain(self.timelines()))?;
                Some(InCloud { timeline, offered: Default::default(), heard_ms: kept.heard_ms })
            });
            if let Some(completed) = completed.collect() {
                self.kept = completed;
                self.sites.state.lock().too_old.remove(self.receiver);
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
            let question = wire::encode(&Question::Stamps { origin, incarnation, at });
            let answered = async { self.link.ask(question).await.ok()?.next().await.ok()? };
            let frame = self.sites.env.timeout(TIMEOUT, answered).await.ok().flatten()?;
            match wire::decode::<Answer>(&frame).ok()? {
                Answer::Stamps(stamps) => Some(stamps),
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
    async fn compare(&mut self, live: JournalId, brought: &[Brought]) -> Result<(), String> {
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
        let is_outdone = of_me().any(|other| other > me.incarnation && other.store() == me.incarnation.store());
        if difference.is_none() && !is_outdone {
            return Ok(());
        }
        match difference {
            Some(difference) => {
                // A clone may have taken the journal meanwhile.
                self.exchange(None).await?;
                if self.live() == Some(live) {
                    let confirmed =
                        Some(self.sites.state.lock().confirmed.get(self.receiver).copied().unwrap_or_default());
                    lineage::declare_epoch(node, &self.sites.mesh, difference, confirmed).await;
                }
            }
            None => _ = self.sites.mesh.cast(MeshMsg::Call(Box::new(move |mesh| mesh.succeed(newest)))),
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
