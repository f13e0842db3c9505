//! Makes up for comparisons, a few pages in each round. See [`millpond_mesh::dedup::overdue`] for which ones.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{FutureExt, future::BoxFuture};
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    planted::{self, Bug},
    record::{EndedExclusion, LeftOut},
};
use millpond_mesh::{
    dedup::{
        events,
        finality::Finality,
        overdue::{Positions, With},
        pairs::Pair,
        round::{self, REPLICAS, Round},
    },
    mesh::InEnded,
    replication::JournalId,
    wire::{Reply, Request},
};
use millpond_store::{FirstNumbers, Put, ReadError, Reader, RowKind, Rows};

use super::{ANSWER, Task, scan};
use crate::mesh::{
    actor::{Mesh, call},
    peer_requests::ask,
};

/// With the incarnation to whose records the numbers refer.
const POSITIONS: Rows<(Incarnation, Positions)> = Rows::new(RowKind::Overdue);

/// New events wait to become final while a round compares so many pages with one journal.
const PAGES_MAX: usize = 10;
const BUSY: Reply = Reply::Busy { retry_ms: 1000 };

/// A journal that has ended, and keeps the events that it has too.
#[derive(Clone, Copy)]
pub(super) struct Keeping {
    journal_id: JournalId,
    /// Otherwise only this node's replica speaks for it.
    asks_peers: bool,
}

impl Mesh {
    pub(super) fn resume_overdue(&mut self) -> Result<(), ReadError> {
        let node = &self.context.node;
        let Some((of, mut positions)) = POSITIONS.get(&node.reader, b"")? else { return Ok(()) };
        if of != node.opened.incarnation {
            let numbers = FirstNumbers::read(&node.reader)?;
            positions = positions.renumbered(|record| numbers.last_until(record));
        }
        self.core.resume_comparisons(positions);
        Ok(())
    }

    pub(super) fn yielding_replicas(&self, due: &[(With, Seq)]) -> BTreeMap<(Origin, Incarnation), Reader> {
        let replica = |(with, _): &(With, Seq)| {
            let With::EachOther(Pair { yielding, .. }) = with else { return None };
            Some(((yielding.origin, yielding.incarnation), self.replicas.reader(*yielding)?.clone()))
        };
        due.iter().filter_map(replica).collect()
    }

    /// Gives the replicas of ended journals the exclusions that other journals have for them.
    pub(super) fn adopt_exclusions(&mut self) {
        for (journal_id, exclusions) in self.core.dedup().exclusions_in_ended() {
            self.replicas.adopt(*journal_id, exclusions);
        }
    }

    /// The reply to [`Request::InEnded`].
    pub(in crate::mesh) fn compare_in_ended(
        &self,
        journal_id: JournalId,
        request: Request,
    ) -> BoxFuture<'static, Reply> {
        let claims = if let Request::Known { claims } = &request { claims.as_slice() } else { &[] };
        let devices = Vec::from_iter(claims.iter().map(|claim| claim.device.clone()));
        let reply = match (self.core.known_in_ended(self.context.time(), journal_id, &devices), &request) {
            (InEnded::Elsewhere, _) => Reply::Unknown,
            (InEnded::NotReadYet, _) => BUSY,
            (InEnded::Known(known), Request::Known { claims }) => Reply::Known(events::known_claims(&known, claims)),
            (InEnded::Known(_), _) => {
                let (env, as_sent) = (self.context.env.clone(), self.as_sent());
                let reader = self.replicas.reader(journal_id).cloned();
                let compare = move || scan::compare_replica(&reader?, &as_sent, Finality::through(Seq::END), &request);
                return async move { env.unblock(compare).await.flatten().unwrap_or(BUSY) }.boxed();
            }
        };
        std::future::ready(reply).boxed()
    }
}

impl Task {
    /// Compares pages from these records on, and adds their duplicates to `excluded`. Returns the last record of
    /// each page that could be compared. The others do not hold back the round, and are tried again in the next one.
    pub(super) async fn make_up(&self, due: &[(With, Seq)], excluded: &mut Vec<LeftOut>) -> Vec<(With, Seq)> {
        let mut pages = Vec::new();
        for (with, first) in due {
            let mut first = *first;
            for _ in 0..PAGES_MAX {
                let Some((last, found)) = self.compare_page(*with, first).await else { break };
                pages.push((*with, last));
                excluded.extend(found);
                if last >= self.end_of(*with) {
                    break;
                }
                first = last.next();
            }
        }
        pages
    }

    /// A comparison that has come to this record is complete.
    fn end_of(&self, with: With) -> Seq {
        match with {
            With::Peer(_) | With::Ended(_) => self.records.1,
            With::EachOther(_) => Seq::END,
        }
    }

    async fn compare_page(&self, with: With, first: Seq) -> Option<(Seq, Vec<LeftOut>)> {
        let last = match with {
            // The round itself has compared the later records with the peer.
            With::Peer(_) => Seq(self.records.0.0.saturating_sub(1)),
            With::Ended(_) | With::EachOther(_) => self.end_of(with),
        };
        // However final an event is, it yields to a journal that has ended.
        let (peer, finality, ended) = match with {
            With::Peer(peer) => (peer, *self.finality.get(&peer)?, None),
            With::Ended(journal_id) => (REPLICAS, Finality::default(), Some(Keeping { journal_id, asks_peers: true })),
            With::EachOther(pair) => {
                let keeping = Keeping { journal_id: pair.keeping, asks_peers: !pair.is_of_one_store() };
                (REPLICAS, Finality::default(), Some(keeping))
            }
        };
        let journal = match with {
            With::Peer(_) | With::Ended(_) => &self.reader,
            With::EachOther(Pair { yielding, .. }) => self.yielding.get(&(yielding.origin, yielding.incarnation))?,
        };
        let reader = journal.clone();
        let (end, devices) = self.env.unblock(move || scan::page(&reader, (first, last))).await?.ok()?;
        let is_ignored = ended.is_some() && planted::is(Bug::IgnoreAbsentJournals);
        let shared = devices.into_iter().filter(|_| !is_ignored).map(|device| (device, BTreeSet::from([peer])));
        let round = Round::new(self.me, BTreeMap::from([(peer, finality)]), shared.collect());
        let mut found = self.compare(round, journal, (first, end), ended).await.ok()?;
        if let With::EachOther(Pair { yielding: JournalId { origin, incarnation }, .. }) = with {
            found = found.into_iter().map(|left| EndedExclusion { origin, incarnation, left }.into()).collect();
        }
        Some((if end < last { end } else { self.end_of(with) }, found))
    }

    /// Joins the replies of the nodes that speak for a journal. `None` unless there is one, and all could say theirs.
    pub(super) async fn ask_ended(&self, keeping: Keeping, request: Request) -> Option<Reply> {
        let Keeping { journal_id, asks_peers } = keeping;
        let own_request = request.clone();
        let here =
            call(&self.actor, move |mesh, reply| drop(reply.send(mesh.compare_in_ended(journal_id, own_request))));
        let mut replies = vec![here.await?.await];
        let request = Request::InEnded { journal_id, request: Box::new(request) };
        for (link, _) in self.peers.iter().filter(|_| asks_peers) {
            replies.push(ask(&self.env, link, ANSWER, &request).await?);
        }
        if replies.iter().any(|reply| matches!(reply, Reply::Busy { .. })) {
            return None;
        }
        replies.into_iter().filter(|reply| *reply != Reply::Unknown).reduce(round::joined)
    }

    /// The row with the positions after these pages.
    pub(super) async fn positions_after(&self, pages: Vec<(With, Seq)>) -> Option<Put> {
        let positions = call(&self.actor, move |mesh, reply| {
            let _ = reply.send(mesh.core.made_up(mesh.context.time(), &pages));
        });
        Some(POSITIONS.put(b"", &(self.node.opened.incarnation, positions.await?)))
    }
}
