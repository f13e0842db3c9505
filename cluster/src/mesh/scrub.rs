//! Checks the node's journal and its replicas slowly in the background, and repairs them from peers.
//!
//! | damage | repair |
//! |---|---|
//! | a value of records, or its row in the index | the value is replaced in place by the records of a peer |
//! | anything else in a replica | the replica is copied again, if peers have all of it |
//! | anything else in the journal | the node restarts with a new journal ([`rescue`](crate::rescue)) |
//!
//! What cannot be repaired is reported, and retried.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::{Fill, site::Site, supervision::Address};
use millpond_core::{
    ids::Seq,
    planted::{self, Bug},
    time::Span,
};
use millpond_env::Env;
use millpond_mesh::{
    replication::{JournalId, RunKey},
    wire::RUN_BYTES_MAX,
};
use millpond_store::{Append, Checked, Hole, Position, ReadError, Reader};
use prometheus::IntCounter;
use ractor::ActorStatus;

use super::{
    MeshMsg,
    actor::{Context, Mesh, call},
    replicas::replica_run,
    replication::fetch,
};
use crate::{rescue, transport::Link};

/// The first pass begins when the peers are connected.
const FIRST_PASS_AFTER: Span = Span::from_secs(5);
const PASS_EVERY: Span = Span::from_secs(24 * 3600);
/// About 2 MB a second.
const STEP_BYTES: usize = 256 << 10;
const STEP_PAUSE: Span = Span::from_millis(125);
/// Between passes, how often to look for reads that have failed.
const IDLE_PAUSE: Span = Span::from_secs(1);
const RETRY_EVERY: Span = Span::from_secs(10);
/// A file with more holes that cannot be filled counts as broken.
const HOLES_MAX: usize = 1000;

struct Scrub {
    env: Env,
    actor: Address<MeshMsg>,
    own: (JournalId, Reader),
    site: Arc<Site>,
    repaired: IntCounter,
    /// The files that this pass has not finished.
    unchecked: BTreeMap<JournalId, Option<Position>>,
    holes: BTreeSet<(JournalId, Hole)>,
    /// Files with other damage, and what it is.
    broken: BTreeMap<JournalId, String>,
}

pub(super) fn start(context: &Context) {
    let scrub = Scrub {
        env: context.env.clone(),
        actor: context.actor.clone(),
        own: (context.me, context.node.reader.clone()),
        site: context.node.site.clone(),
        repaired: context.metrics.repaired.clone(),
        unchecked: BTreeMap::new(),
        holes: BTreeSet::new(),
        broken: BTreeMap::new(),
    };
    if !planted::is(Bug::NeverScrub) {
        context.env.spawn(scrub.run());
    }
}

impl Scrub {
    async fn run(mut self) {
        let (mut pass_at, mut retry_at) = (self.env.now().after(FIRST_PASS_AFTER), self.env.now());
        let mut reported = Vec::new();
        while self.actor.get_status() < ActorStatus::Stopping {
            let (now, files) = (self.env.now(), self.files());
            if now >= pass_at && self.unchecked.is_empty() {
                (pass_at, self.unchecked) = (now.after(PASS_EVERY), files.keys().map(|id| (*id, None)).collect());
            }
            for (journal_id, reader) in files.iter().filter(|(_, reader)| reader.has_suspect()) {
                let checked = |hole: Option<Hole>| Checked { holes: hole.into_iter().collect(), next: None };
                self.check(*journal_id, reader, move |reader| reader.check_suspect().map(checked)).await;
            }
            if let Some((journal_id, from)) = self.unchecked.pop_first()
                && let Some(reader) = files.get(&journal_id)
                && let Some(next) = self.check(journal_id, reader, |reader| reader.check(from, STEP_BYTES)).await
            {
                self.unchecked.insert(journal_id, Some(next));
            }
            if now >= retry_at && !(self.holes.is_empty() && self.broken.is_empty()) {
                self.repair_all().await;
                retry_at = self.env.now().after(RETRY_EVERY);
            }
            let damage = self.damage();
            if damage != reported {
                reported.clone_from(&damage);
                let _ = self.actor.cast(MeshMsg::Call(Box::new(move |mesh| mesh.reports.damage = damage)));
            }
            self.env.sleep(if self.unchecked.is_empty() { IDLE_PAUSE } else { STEP_PAUSE }).await;
        }
    }

    fn files(&self) -> BTreeMap<JournalId, Reader> {
        let replicas = self.site.replicas().unwrap_or_default();
        let replicas = replicas
            .iter()
            .map(|copy| (JournalId { origin: copy.origin, incarnation: copy.incarnation }, copy.reader.clone()));
        replicas.chain([self.own.clone()]).collect()
    }

    /// Checks a part of a file, and fills its holes. Returns where the check continues.
    async fn check(
        &mut self,
        journal_id: JournalId,
        reader: &Reader,
        check: impl FnOnce(Reader) -> Result<Checked, ReadError> + Send + 'static,
    ) -> Option<Position> {
        let reader = reader.clone();
        match self.env.unblock(move || check(reader)).await? {
            Ok(Checked { holes, next }) => {
                for hole in holes {
                    self.found(journal_id, hole).await;
                }
                next
            }
            Err(ReadError::Corrupt { detail }) => {
                tracing::error!(origin = %journal_id.origin.short(), detail, "a stored file is damaged (MP0402)");
                self.broken.insert(journal_id, detail);
                None
            }
            // The file was reopened or replaced, or the disk has failed. The next pass checks it again.
            Err(error) => {
                tracing::warn!(origin = %journal_id.origin.short(), %error, "a stored file could not be checked");
                None
            }
        }
    }

    async fn found(&mut self, journal_id: JournalId, hole: Hole) {
        if self.holes.contains(&(journal_id, hole)) || self.fill(journal_id, hole).await.is_some() {
            return;
        }
        let (origin, first, last) = (journal_id.origin.short(), hole.first.0, hole.last.0);
        tracing::error!(%origin, first, last, "stored records are damaged, and no peer has sent them (MP0402); retrying");
        if self.holes.len() < HOLES_MAX {
            self.holes.insert((journal_id, hole));
        } else {
            self.broken.insert(journal_id, format!("more than {HOLES_MAX} values cannot be read"));
        }
    }

    async fn repair_all(&mut self) {
        for (journal_id, hole) in self.holes.clone() {
            if self.fill(journal_id, hole).await.is_some() {
                self.holes.remove(&(journal_id, hole));
            }
        }
        for journal_id in Vec::from_iter(self.broken.keys().copied()) {
            if call(&self.actor, move |mesh, reply| _ = reply.send(mesh.replace(journal_id))).await == Some(true) {
                self.repaired.inc();
                self.broken.remove(&journal_id);
                self.holes.retain(|(of, _)| *of != journal_id);
            }
        }
    }

    /// `None` when the hole is still there.
    async fn fill(&self, journal_id: JournalId, hole: Hole) -> Option<()> {
        let (links, fill) = call(&self.actor, move |mesh, reply| drop(reply.send(mesh.means(journal_id)))).await??;
        let records = if hole.needs_records { self.records(journal_id, hole, &links).await } else { Vec::new() };
        // Also without all records: retention may have deleted the value.
        self.env.unblock(move || fill(hole, &records)).await?.ok()?;
        let (origin, first, last) = (journal_id.origin.short(), hole.first.0, hole.last.0);
        tracing::warn!(%origin, first, last, "damaged records were repaired; the disk may be failing");
        self.repaired.inc();
        Some(())
    }

    /// The records of a hole, as far as the peers have them.
    async fn records(&self, journal_id: JournalId, hole: Hole, links: &[Link]) -> Vec<(Seq, Append)> {
        let (mut records, mut first, mut at) = (Vec::new(), hole.first, 0);
        while first <= hole.last && at < links.len() {
            let wanted = RunKey { journal_id, track: hole.class.track(), first, last: hole.last };
            fetch(&self.env, &links[at], wanted, RUN_BYTES_MAX as u64, |run| {
                if run.first == first {
                    first = run.last.next();
                    records.extend(replica_run(run).records);
                }
            })
            .await;
            at = if first == wanted.first { at + 1 } else { 0 };
        }
        records.retain(|(_, record)| record.kind.class() == hole.class);
        records
    }

    fn damage(&self) -> Vec<String> {
        let file = |journal_id: &JournalId| match *journal_id == self.own.0 {
            true => "the journal".to_owned(),
            false => format!("the replica of {}", journal_id.origin.short()),
        };
        let holes =
            self.holes.iter().map(|(of, hole)| format!("records {} to {} in {}", hole.first.0, hole.last.0, file(of)));
        self.broken.iter().map(|(of, what)| format!("{}: {what}", file(of))).chain(holes).collect()
    }
}

impl Mesh {
    /// The peers to ask for records of a journal, and what writes them to its file.
    fn means(&self, journal_id: JournalId) -> Option<(Vec<Link>, Fill)> {
        let fill = match journal_id == self.context.me {
            true => self.context.node.fill(),
            false => self.replicas.fill(journal_id)?,
        };
        Some((self.connections.links_to(&self.core.replication().compared_peers()), fill))
    }

    /// Begins to replace a broken file, if that loses nothing. Returns whether it does.
    fn replace(&mut self, journal_id: JournalId) -> bool {
        let replication = self.core.replication();
        if journal_id != self.context.me {
            return replication.is_elsewhere(journal_id) && self.replicas.discard(journal_id);
        }
        if self.context.config.replicas == 0 || replication.compared_peers().is_empty() || self.restart.has_begun {
            return false;
        }
        let (env, actor) = (self.context.env.clone(), self.context.actor.clone());
        let (node, bytes) = (self.context.node.clone(), self.context.node.reader.stats().map(|usage| usage.file_bytes));
        self.context.env.spawn(async move {
            let disk = env.disk.clone();
            match env.unblock(move || rescue::begin(disk.as_ref(), bytes.unwrap_or(0))).await {
                Some(Ok(())) => {
                    let _ = actor.cast(MeshMsg::Call(Box::new(|mesh| mesh.restart.has_begun = true)));
                    node.end("its journal is damaged");
                }
                Some(Err(error)) => tracing::error!(%error, "the damaged journal cannot be replaced; retrying"),
                None => {}
            }
        });
        // The journal stays damaged until the restart.
        false
    }
}
