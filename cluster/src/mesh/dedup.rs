//! Runs rounds of deduplication: queries peers, reads events from the journal, and excludes those that count at other
//! nodes. See [`millpond_mesh::dedup`] for what is decided.

mod overdue;
mod scan;

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{
    DataPlaneHandle,
    journal::{progress::JournalProgress, saved::Saved},
    panes::skipped,
    supervision::Address,
};
use millpond_core::{
    admission::Known,
    ids::{Incarnation, Origin, Seq},
    planted::{self, Bug},
    record::{self, Class, LeftOut, RecordKind, Track},
    time::Span,
};
use millpond_env::Env;
use millpond_mesh::{
    dedup::{
        HomesQuery, Next, Outcome, Reported, Shared,
        events::{self, Arrivals},
        finality::Finality,
        round::{self, REPLICAS, Round, Step},
    },
    mesh::Input,
    replication::JournalId,
    wire::{Claim, Reply, Request},
};
use millpond_store::{Append, FirstNumbers, ReadError, Reader, RowKind, Rows};

use super::{
    MeshMsg,
    actor::{Mesh, call},
    peer_requests::{ask, respond},
    record_reader::heads,
};
use crate::transport::{Link, Replies};

const ANSWER: Span = Span::from_secs(5);
/// The last record that became final while a peer was away. After a restart, the node
/// would otherwise give way to that peer for events that its sinks already have.
const SETTLED: Rows<(Incarnation, Seq)> = Rows::new(RowKind::Settled);

/// A round of deduplication, with what it needs of the node.
struct Task {
    as_sent: scan::AsSent,
    env: Env,
    actor: Address<MeshMsg>,
    reader: Reader,
    me: Origin,
    /// From the first record that was not compared with all of `peers` to the end of the journal.
    records: (Seq, Seq),
    peers: Vec<(Link, HomesQuery)>,
    finality: BTreeMap<Origin, Finality>,
    arrivals: Arc<Arrivals>,
    absent: Absent,
    /// The replicas of the ended journals that the round compares with each other.
    yielding: BTreeMap<(Origin, Incarnation), Reader>,
    node: DataPlaneHandle,
}

/// The journals that no peer of a round has as its own, with their replicas on this node.
struct Absent {
    journals: Vec<JournalId>,
    readers: Vec<Reader>,
    /// The branches of this node's journal to which it yields, and the events of each.
    branches: Vec<Reader>,
    in_branches: Vec<Vec<Known>>,
    /// The devices that have left this node, in the order of their names.
    devices: Vec<String>,
}

impl Mesh {
    /// Starts a round when it is due.
    pub(super) fn deduplicate(&mut self) {
        let time = self.context.time();
        if !self.core.dedup().is_due(time.now) {
            return;
        }
        let Ok((head, last)) = heads(&self.context.node.reader) else { return };
        if self.read_own(last[Track::Results as usize]).is_err() {
            return;
        }
        if self.core.review_own_past(time, self.context.sites.has_unmet_cloud())
            && let Ok(saved) = Saved::read(&self.context.node.reader)
        {
            self.context.node.progress.compare_again_after(saved.settled());
        }
        if let Some(fork) = self.core.take_new_fork() {
            self.context.node.progress.compare_again_after(fork);
        }
        self.adopt_exclusions();
        let before = finality_of(&self.context.node.progress);
        self.core.review_ended(time, before.compared);
        let plan = match self.core.deduplicate(time, (last[Track::Raw as usize], head), before) {
            Next::Wait => return,
            Next::AllFinal => return self.context.node.progress.set_compared(head),
            Next::Round(plan) => plan,
        };
        let node = &self.context.node;
        let with_link =
            |(query, _): &(HomesQuery, Finality)| Some((self.connections.link(query.peer)?.clone(), *query));
        let peers: Vec<_> = plan.peers.iter().filter_map(with_link).collect();
        let finality = plan.peers.iter().map(|(query, finality)| (query.peer, *finality));
        let task = Task {
            as_sent: self.as_sent(),
            env: self.context.env.clone(),
            actor: self.context.actor.clone(),
            reader: node.reader.clone(),
            me: self.context.me.origin,
            records: plan.records,
            finality: finality.chain([(REPLICAS, before)]).collect(),
            absent: self.absent(&peers),
            yielding: self.yielding_replicas(&plan.overdue),
            node: node.clone(),
            peers,
            arrivals: self.core.dedup().arrivals(),
        };
        let (excluded_events, twice) =
            (self.context.metrics.left_out.clone(), self.context.metrics.forwarded_twice.clone());
        let (node, writer, progress) = (node.clone(), node.writer.clone(), node.progress.clone());
        let incarnation = node.opened.incarnation;
        self.context.env.spawn(async move {
            let round = async {
                let mut excluded = task.run().await?;
                let pages = task.make_up(&plan.overdue, &mut excluded).await;
                if !excluded.is_empty() {
                    tracing::info!(records = excluded.len(), "excluding events that count at other nodes");
                    // Until the mesh knows, it could allow checkpoints again.
                    let forwarded_by_peers = call(&task.actor, |mesh, reply| {
                        mesh.input(Input::Excluding);
                        let _ = reply.send(mesh.core.forwarding().forwarded_by_peers());
                    });
                    let forwarded = before.settled.max(forwarded_by_peers.await.unwrap_or_default());
                    exclude(&node, &excluded, task.yielding.clone()).await.then_some(()).ok_or(Outcome::Failed)?;
                    excluded_events.inc_by(excluded.iter().map(LeftOut::events).sum::<usize>() as u64);
                    twice.inc_by(report_forwarded(&excluded, forwarded));
                }
                let mut rows = Vec::new();
                if plan.must_store || !pages.is_empty() {
                    rows.push(task.positions_after(pages).await.ok_or(Outcome::Failed)?);
                }
                let has_positions = !rows.is_empty();
                if !plan.is_complete && plan.has_peers {
                    rows.push(SETTLED.put(b"", &(incarnation, head)));
                }
                let is_stored = rows.is_empty() || writer.write(Class::State, Vec::new(), rows).await;
                // A full disk is no reason to hold the events back.
                progress.settle(head);
                if has_positions && !is_stored {
                    return Err(Outcome::Failed);
                }
                if plan.is_complete {
                    progress.set_compared(head);
                }
                Ok(())
            };
            let outcome = round.await.err().unwrap_or(Outcome::Done);
            let _ = task.actor.cast(MeshMsg::Input(Input::Deduplicated(outcome)));
        });
    }

    /// Events that were final before the start are final again, and overdue comparisons continue.
    pub(super) fn resume_finality(&mut self) -> Result<(), ReadError> {
        self.resume_overdue()?;
        let node = &self.context.node;
        match SETTLED.get(&node.reader, b"")? {
            Some((of, settled)) if of == node.opened.incarnation => node.progress.settle(settled),
            // Records that were written after a restore continue in this journal, under other numbers.
            Some((_, settled)) => node.progress.settle(FirstNumbers::read(&node.reader)?.last_until(settled)),
            None => {}
        }
        Ok(())
    }

    /// Queries a newly linked peer for its device homes.
    pub(super) fn query_homes(&self, query: HomesQuery) {
        let Some(link) = self.connections.link(query.peer).cloned() else { return };
        let (env, actor) = (self.context.env.clone(), self.context.actor.clone());
        self.context.env.spawn(async move {
            let _ = homes_of(&env, &actor, &link, query).await;
        });
    }

    fn homes_reported(&mut self, reported: &Reported) -> Shared {
        let mut effects = Vec::new();
        let shared = self.core.homes_reported(reported, &mut effects);
        self.carry_out(effects);
        shared
    }

    /// Responds with the devices that have published here.
    pub(super) fn report_homes(&mut self, after: Seq, replies: Replies) {
        let reply = match heads(&self.context.node.reader) {
            Ok((head, last)) if self.read_own(last[Track::Results as usize]).is_ok() => {
                let (homes, through) = self.core.dedup().report(after, head);
                Reply::Homes { homes, through, head }
            }
            _ => Reply::Unknown,
        };
        self.context.env.spawn(respond(replies, reply));
    }

    /// Responds with those of the peer's events that this node knows.
    pub(super) fn report_known_claims(&self, claims: Vec<Claim>, replies: Replies) {
        let devices = claims.iter().map(|claim| claim.device.clone()).collect();
        let known = self.context.node.known(devices);
        self.context.env.spawn(async move {
            // An empty list would let the peer keep events that also count here.
            let reply = known.await.map_or(Reply::Unknown, |known| Reply::Known(events::known_claims(&known, &claims)));
            respond(replies, reply).await;
        });
    }

    /// Responds with those of the peer's events of a device that this journal also has.
    pub(super) fn report_doubles(&self, from: Origin, request: Request, replies: Replies) {
        // Read before the exclusions, so that an event which is excluded meanwhile is not reported as final.
        let finality = self.core.dedup().finality_with(from, finality_of(&self.context.node.progress));
        let (reader, arrivals) = (self.context.node.reader.clone(), self.core.dedup().arrivals());
        let as_sent = self.as_sent();
        self.respond_with(replies, move || scan::compare(&reader, &arrivals, &as_sent, finality, &request));
    }

    /// The same for the replicas of these journals.
    pub(super) fn report_doubles_in(&self, journals: &[JournalId], request: Request, replies: Replies) {
        let readers: Vec<Reader> = journals.iter().filter_map(|id| self.replicas.reader(*id)).cloned().collect();
        let as_sent = self.as_sent();
        self.respond_with(replies, move || scan::compare_replicas(&readers, &as_sent, Finality::default(), &request));
    }

    fn as_sent(&self) -> scan::AsSent {
        let node = &self.context.node;
        scan::AsSent { plant: node.settings.now().plant.now(), level: node.site.level() }
    }

    fn respond_with(&self, replies: Replies, read: impl FnOnce() -> Option<Reply> + Send + 'static) {
        let env = self.context.env.clone();
        self.context.env.spawn(async move {
            respond(replies, env.unblock(read).await.flatten().unwrap_or(Reply::Unknown)).await;
        });
    }

    /// What a round with these peers compares with replicas.
    fn absent(&self, peers: &[(Link, HomesQuery)]) -> Absent {
        let me = self.context.me.origin;
        let takes_part = |id: &JournalId| {
            let is_its_store = |query: &HomesQuery| query.incarnation.store() == id.incarnation.store();
            id.origin == me || peers.iter().any(|(_, query)| query.peer == id.origin && is_its_store(query))
        };
        let replicas =
            self.replicas.readers().filter(|(id, _)| !takes_part(id) && !planted::is(Bug::IgnoreAbsentJournals));
        let (journals, readers): (Vec<_>, Vec<_>) = replicas.map(|(id, reader)| (id, reader.clone())).unzip();
        let arrivals = self.core.dedup().arrivals();
        let has_left = |device: &&String| self.core.devices().home(device) != Some(me);
        let devices = arrivals.keys().take_while(|_| !journals.is_empty()).filter(has_left).cloned().collect();
        let prevailing = self.replicas.readers().filter(|(id, _)| self.core.dedup().compares_with(*id));
        let (branches, in_branches) =
            prevailing.map(|(id, reader)| (reader.clone(), self.core.events_of_branch(id))).unzip();
        Absent { journals, readers, branches, in_branches, devices }
    }
}

impl Task {
    /// The events of the round's records that count at other nodes.
    async fn run(&self) -> Result<Vec<LeftOut>, Outcome> {
        let mut shared = Shared::new();
        for (link, query) in &self.peers {
            shared = homes_of(&self.env, &self.actor, link, *query).await.ok_or(Outcome::Unanswered(link.peer()))?;
        }
        let in_branches = self.absent.in_branches.iter().flatten().map(|known| &known.device);
        for device in self.absent.devices.iter().chain(in_branches) {
            shared.entry(device.clone()).or_default().insert(REPLICAS);
        }
        let round = Round::new(self.me, self.finality.clone(), shared);
        self.compare(round, &self.reader, self.records, None).await
    }

    /// Takes a round over some records of a journal to its end. [`REPLICAS`] stands for `ended`, if there is one.
    async fn compare(
        &self,
        mut round: Round,
        journal: &Reader,
        records: (Seq, Seq),
        ended: Option<overdue::Keeping>,
    ) -> Result<Vec<LeftOut>, Outcome> {
        loop {
            let reader = journal.clone();
            match round.step() {
                Step::ReadNumbers(shared) => {
                    let read = move || scan::numbers(&reader, records, |device| shared.contains_key(device));
                    round.numbers(&self.env.unblock(read).await.and_then(Result::ok).ok_or(Outcome::Failed)?);
                }
                Step::ReadEvents(wanted) => {
                    let (arrivals, as_sent) = (self.arrivals.clone(), self.as_sent.clone());
                    let read = move || scan::events(&reader, records, &wanted, &arrivals, &as_sent);
                    round.events(&self.env.unblock(read).await.and_then(Result::ok).ok_or(Outcome::Failed)?);
                }
                Step::Ask { peer: REPLICAS, request } => {
                    let reply = match ended {
                        Some(keeping) => self.ask_ended(keeping, request).await.ok_or(Outcome::Failed)?,
                        None => self.ask_replicas(request).await?,
                    };
                    round.answered(reply).ok_or(Outcome::Failed)?;
                }
                Step::Ask { peer, request } => {
                    let (link, _) = self.peers.iter().find(|(link, _)| link.peer() == peer).ok_or(Outcome::Failed)?;
                    let reply = ask(&self.env, link, ANSWER, &request).await;
                    reply.and_then(|reply| round.answered(reply)).ok_or(Outcome::Unanswered(peer))?;
                }
                Step::Done(excluded) => return Ok(excluded),
            }
        }
    }

    /// Responds in place of the absent journals, from their replicas on this node and on the peers.
    async fn ask_replicas(&self, request: Request) -> Result<Reply, Outcome> {
        if let Request::Known { claims } = &request {
            // They may have any event that this node's gate would recognize.
            let devices = claims.iter().map(|claim| claim.device.clone());
            let left = devices.filter(|device| self.absent.devices.binary_search(device).is_ok());
            let known = self.node.known(left.collect()).await.map_err(|_| Outcome::Failed)?;
            let all = self.absent.in_branches.iter().chain([&known]);
            return Ok(Reply::Known(all.flat_map(|known| events::known_claims(known, claims)).collect()));
        }
        let (as_sent, readers, here) = (self.as_sent.clone(), self.absent.readers.clone(), request.clone());
        let branches = self.absent.branches.clone();
        let compare = move || {
            // These do not exclude anything in favor of this node.
            let in_branches = scan::compare_replicas(&branches, &as_sent, Finality::through(Seq::END), &here)?;
            Some(round::joined(in_branches, scan::compare_replicas(&readers, &as_sent, Finality::default(), &here)?))
        };
        let mut found = self.env.unblock(compare).await.flatten().ok_or(Outcome::Failed)?;
        let request = Request::InReplicas { journals: self.absent.journals.clone(), request: Box::new(request) };
        for (link, _) in &self.peers {
            found = round::joined(
                found,
                ask(&self.env, link, ANSWER, &request).await.ok_or(Outcome::Unanswered(link.peer()))?,
            );
        }
        Ok(found)
    }
}

fn finality_of(progress: &JournalProgress) -> Finality {
    // In this order, so that `settled` is never the lower one.
    let compared = progress.compared();
    Finality { settled: progress.settled(), compared }
}

/// Logs the excluded events that sinks may have already, by device. Returns their number.
fn report_forwarded(excluded: &[LeftOut], forwarded: Seq) -> u64 {
    let mut by_device: BTreeMap<&str, u64> = BTreeMap::new();
    for left in excluded.iter().filter(|left| left.record <= forwarded.0) {
        *by_device.entry(&left.device).or_default() += left.events() as u64;
    }
    for (device, events) in &by_device {
        tracing::warn!(device, events, "another node has these events too, and sinks may have them twice");
    }
    by_device.values().sum()
}

/// Queries a node for the devices that have published to it, up to the end of its journal, and passes them to the mesh.
async fn homes_of(env: &Env, actor: &Address<MeshMsg>, link: &Link, query: HomesQuery) -> Option<Shared> {
    let mut after = query.after;
    loop {
        let answer = ask(env, link, ANSWER, &Request::Homes { after }).await;
        let Some(Reply::Homes { homes, through, head }) = answer else { return None };
        let is_all = through >= head;
        if !is_all && through <= after {
            return None;
        }
        after = through;
        let reported = Reported { from: link.peer(), link: link.id(), incarnation: query.incarnation, homes, through };
        let shared = call(actor, move |mesh, reply| drop(reply.send(mesh.homes_reported(&reported)))).await?;
        if is_all {
            return Some(shared);
        }
    }
}

/// Writes the exclusions and rebuilds the windows without these events. No checkpoint may be kept in between, because
/// it would still contain them.
async fn exclude(node: &DataPlaneHandle, excluded: &[LeftOut], ended: BTreeMap<(Origin, Incarnation), Reader>) -> bool {
    node.checkpoints.suspend();
    let all = excluded.to_vec();
    let site = node.site.clone();
    let marks = node.read(move |reader| match site.revises() {
        true => skipped::marks_of_excluded(reader, &all, &ended).map(|marks| site.puts_of_marks(marks)),
        false => skipped::marks_of_late(reader, &all, &ended),
    });
    let Ok(marks) = marks.await else { return false };
    let record = |excluded: &[LeftOut]| Append::new(RecordKind::LeftOut, record::encode(&excluded));
    if !node.writer.write(Class::State, Append::split(excluded, record), marks).await {
        return false;
    }
    let _ = node.rebuild().await;
    true
}
