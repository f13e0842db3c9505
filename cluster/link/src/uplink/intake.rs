//! What a receiving node decides about the deliveries of one journal: which node may deliver it, what a commit contains, and
//! which deliveries are acknowledged.
//!
//! Deliveries wait while a commit runs. The next commit takes all of them, together with the account of the journal.
//!
//! Invariants
//! 1. A delivery is acknowledged only when its whole range is on disk.
//! 2. A sequence number counts once in the account, however often it is delivered.
//! 3. At most one commit runs.
//!
//! Clock: monotonic.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::{Class, Track},
    summary::Summary,
    time::{Mono, Span},
};
use millpond_mesh::{
    replication::{JournalId, RunKey},
    sharing::policy::class_of,
    timelines::Told,
    wire::{Run, Stored},
};

use super::{
    Brought, Delivery, Lane, RANGES_MAX, Receipt, Sent, account::Account, causal_order::Applied, takeover::TAKE_OVER,
};

/// How often archived records that are old enough are deleted from a replica.
const RETAIN_EVERY: Span = Span::from_secs(60);
/// When a node has not delivered its records itself for this long, the archive treats its events as final.
const ABSENCE: Span = Span::from_secs(86_400);

/// Maximum number of separate ranges for which one summary is stored.
const PARTS_MAX: usize = 4;

/// The deliveries of one journal. `S` is the sender of a delivery, which waits for the result.
#[derive(Debug)]
pub struct Intake<S> {
    journal_id: JournalId,
    account: Account,
    /// The ranges on disk, by track.
    covered: [RangeSet; 2],
    queue: Vec<(Delivery, S)>,
    /// The same for what comes from other nodes of the cloud.
    copies: Vec<(Holding, Vec<Sent>, S)>,
    /// The account differs from the one on disk.
    unsaved: bool,
    committing: Option<Committing<S>>,
    /// The number of open streams of each node.
    streams: BTreeMap<Origin, usize>,
    /// The node that has taken over from a silent one. The streams of a dead node stay open for minutes.
    successor: Option<Origin>,
    /// The last delivery, or when the last stream closed.
    idle_since: Mono,
    /// The archive has all events up to here, so retention may delete them.
    archived: Seq,
    /// Events up to here were deleted since the start because a device was forgotten.
    purged: Seq,
    retained_at: Mono,
}

#[derive(Debug)]
struct Committing<S> {
    waiting: Vec<Waiting<S>>,
    before: Account,
}

/// What a node of the cloud tells its peers about a journal.
#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Holding {
    /// The ranges on disk, by track.
    pub covered: [RangeSet; 2],
    /// The number of records that these have had.
    pub delivered: u64,
    pub name: String,
    pub head: Seq,
    settled: Seq,
    /// By node of the cloud.
    passed: BTreeMap<Origin, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    dropped: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<Told>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    filtered: Option<[Seq; 2]>,
}

/// The sender of a delivery, and its acknowledgement. Only deliveries with a run get one.
pub type Waiting<S> = (Option<Stored>, S);

/// What to do with the waiting deliveries.
#[derive(Debug, PartialEq)]
pub enum Next<S> {
    Wait,
    /// They are already on disk.
    Acknowledge(Vec<Waiting<S>>),
    /// Write the runs, the summaries and the [account](Intake::account) together. `retains`: also delete old events that are archived.
    Commit {
        runs: Vec<Run>,
        summaries: Vec<Summary>,
        retains: bool,
    },
}

impl<S> Intake<S> {
    pub fn new(journal_id: JournalId, now: Mono) -> Intake<S> {
        Intake {
            journal_id,
            account: Account::default(),
            covered: Default::default(),
            queue: Vec::new(),
            copies: Vec::new(),
            unsaved: false,
            committing: None,
            streams: BTreeMap::new(),
            successor: None,
            idle_since: now,
            archived: Seq(0),
            purged: Seq(0),
            retained_at: now,
        }
    }

    /// Takes the state of the replica. Call it before [`next`](Self::next).
    pub fn opened(&mut self, account: Account, covered: [RangeSet; 2]) {
        // The name from the first request is newer than the one in the file.
        let name = std::mem::replace(&mut self.account, account).name;
        self.rename(name);
        self.covered = covered;
    }

    /// The senders of deliveries that cannot be stored, because the replica could not be opened.
    pub fn abandon(self) -> impl Iterator<Item = S> {
        self.queue.into_iter().map(|(_, sender)| sender).chain(self.copies.into_iter().map(|(.., sender)| sender))
    }

    /// Opens a stream of a node. The node that wrote the journal has priority over other nodes, unless it is
    /// silent.
    ///
    /// # Errors
    /// When another node delivers the journal.
    pub fn begin(&mut self, now: Mono, from: Origin, name: String) -> Result<(), Receipt> {
        if from == self.journal_id.origin {
            self.successor = None;
        } else if self.delivered_by().is_some_and(|by| by != from) {
            if now.since(self.idle_since) < TAKE_OVER {
                return Err(Receipt::Taken { retry_ms: 2_000 });
            }
            self.successor = Some(from);
        }
        self.idle_since = now;
        self.rename(name);
        *self.streams.entry(from).or_default() += 1;
        Ok(())
    }

    /// Closes a stream of a node.
    pub fn end(&mut self, now: Mono, from: Origin) {
        self.streams.entry(from).and_modify(|streams| *streams -= 1);
        self.streams.retain(|_, streams| *streams > 0);
        if self.streams.is_empty() {
            self.idle_since = now;
        }
    }

    /// Whether a delivery is valid, and belongs to this journal and its lane.
    pub fn accepts(&self, lane: Lane, delivery: &Delivery) -> bool {
        let Delivery::Sent(sent) = delivery else { return true };
        sent.run.track == lane.track() && self.accepts_run(sent)
    }

    pub fn accepts_run(&self, sent: &Sent) -> bool {
        RunKey::of(&sent.run).journal_id == self.journal_id && sent.is_sound()
    }

    /// Adds an accepted delivery, which must be unpacked. Records of the classes `kept_out` must not be stored in this
    /// region, and count as kept at the site.
    pub fn push(&mut self, mut delivery: Delivery, kept_out: &[Class], sender: S) {
        if let Delivery::Sent(sent) = &mut delivery
            && !kept_out.is_empty()
        {
            let removed = sent.run.records.extract_if(.., |record| kept_out.contains(&class_of(record.kind)));
            let passed: RangeSet =
                removed.map(|record| (record.seq.0, record.seq.0)).chain(sent.passed.iter().copied()).collect();
            sent.passed = passed.iter().collect();
            sent.summary.take_if(|_| kept_out.contains(&Class::Raw));
        }
        self.queue.push((delivery, sender));
    }

    /// Adds accepted runs that a peer has. Their sender gets no acknowledgement.
    pub fn push_copy(&mut self, me: Origin, mut theirs: Holding, runs: Vec<Sent>, sender: S) {
        theirs.passed.remove(&me);
        self.copies.push((theirs, runs, sender));
    }

    /// Call it while no commit runs. `stored` counts the records that the replica has had.
    pub fn holding(&self, me: Origin, stored: u64) -> Holding {
        let Account { name, head, settled, passed, passed_at_peers: mut all, inherited, .. } = self.account.clone();
        all.extend((passed > 0).then_some((me, passed)));
        Holding {
            covered: self.covered.clone(),
            delivered: stored + inherited,
            name,
            head: head.head,
            settled,
            passed: all,
            dropped: self.account.all_dropped(),
            timeline: None,
            filtered: Some(self.account.filtered).filter(|filtered| *filtered != [Seq(0); 2]),
        }
    }

    /// When a peer counts more records in the same ranges, it had deleted them before they were copied.
    pub fn compare(&mut self, theirs: &Holding, stored: u64) {
        if theirs.covered == self.covered && theirs.delivered > stored + self.account.inherited {
            (self.account.inherited, self.unsaved) = (theirs.delivered - stored, true);
        }
    }

    fn learn(&mut self, theirs: Holding) {
        let account = &mut self.account;
        if account.name.is_empty() {
            account.name = theirs.name;
        }
        account.head.head = account.head.head.max(theirs.head);
        if theirs.settled > account.settled {
            account.settles = Some((theirs.settled, Seq(theirs.covered[Track::Results as usize].prefix_end())));
        }
        for (own, theirs) in account.filtered.iter_mut().zip(theirs.filtered.into_iter().flatten()) {
            *own = theirs.max(*own);
        }
        for (reason, records) in theirs.dropped {
            let known = account.dropped_at_peers.entry(reason).or_default();
            *known = records.max(*known);
        }
        for (node, passed) in theirs.passed {
            let known = account.passed_at_peers.entry(node).or_default();
            *known = passed.max(*known);
        }
    }

    /// Takes the waiting deliveries, unless a commit runs.
    pub fn next(&mut self, now: Mono, wall_ms: i64) -> Next<S> {
        if !self.queue.is_empty() {
            self.idle_since = now;
        }
        if self.committing.is_some() || (self.queue.is_empty() && self.copies.is_empty() && !self.unsaved) {
            return Next::Wait;
        }
        let before = self.account.clone();
        let (mut waiting, mut gathered) =
            (Vec::new(), Gathered { covered: self.covered.clone(), ..Gathered::default() });
        for (delivery, sender) in std::mem::take(&mut self.queue) {
            match delivery {
                Delivery::Packed(_) => {}
                Delivery::Head(head) => {
                    self.account.heard(head, wall_ms);
                    waiting.push((None, sender));
                }
                Delivery::Sent(sent) => {
                    waiting.push((Some(sent.stored()), sender));
                    self.account.passed += gathered.add(sent);
                }
            }
        }
        for (theirs, runs, sender) in std::mem::take(&mut self.copies) {
            for sent in runs {
                gathered.add(sent);
                self.idle_since = now;
            }
            self.learn(theirs);
            waiting.push((None, sender));
        }
        let Gathered { covered, runs, summaries } = gathered;
        self.account.settle(covered[Track::Results as usize].prefix_end());
        if runs.is_empty() && self.account == before && !self.unsaved {
            return Next::Acknowledge(waiting);
        }
        self.unsaved = false;
        self.committing = Some(Committing { waiting, before });
        let retains = self.archived > Seq(0) && now.since(self.retained_at) >= RETAIN_EVERY;
        if retains {
            self.retained_at = now;
        }
        Next::Commit { runs, summaries, retains }
    }

    /// The commit is on disk, and the replica now covers these ranges. Returns the deliveries to acknowledge.
    pub fn committed(&mut self, covered: [RangeSet; 2]) -> Vec<Waiting<S>> {
        self.covered = covered;
        self.committing.take().map(|commit| commit.waiting).unwrap_or_default()
    }

    /// The journal is a branch, whose records follow this number.
    pub fn begin_after(&mut self, after: Seq) {
        self.account.after = after;
    }

    /// The reports of the site on later numbers were about other records.
    pub fn cut(&mut self, last: Seq) {
        let account = &mut self.account;
        account.head.head = account.head.head.min(last);
        account.head.settled = account.head.settled.min(last);
        account.settled = account.settled.min(last);
        account.settles.take_if(|(_, needs)| *needs > last);
    }

    /// Its node continues in a branch, and will exclude none of these events any more.
    pub fn close(&mut self) {
        let [results, raw] = self.covered.each_ref().map(|covered| Seq(covered.last()));
        if raw > self.account.settled {
            self.account.settles = Some((raw, results));
            self.unsaved = true;
        }
    }

    /// Causes a commit, even if nothing is delivered.
    pub fn save(&mut self) {
        self.unsaved = true;
    }

    /// The commit has failed. Returns the deliveries to refuse. The next delivery causes another commit.
    pub fn failed(&mut self) -> Vec<Waiting<S>> {
        let Some(Committing { waiting, before }) = self.committing.take() else { return Vec::new() };
        (self.account, self.unsaved) = (before, true);
        waiting
    }

    /// Notes results that were applied. After a crash, those since the last commit are applied again.
    pub fn applied(&mut self, applied: &Applied) {
        self.account.applied = self.account.applied.max(applied.through);
        applied.dropped.iter().for_each(|range| self.account.dropped(range));
        self.account.quarantined += applied.unreadable;
        self.unsaved = true;
    }

    /// Notes how many records will never arrive. Returns the site's time before which they were accepted, if there are any.
    pub fn note_undelivered(&mut self, records: u64) -> Option<i64> {
        if records > self.account.undelivered.map_or(0, |(known, _)| known) {
            self.account.undelivered = Some((records, self.account.head.wall_ms));
        }
        self.account.undelivered.filter(|_| records > 0).map(|(_, before_ms)| before_ms)
    }

    /// The first and last result that have arrived without gaps and are not applied.
    pub fn unapplied(&self) -> Option<(Seq, Seq)> {
        let through = Seq(self.covered[Track::Results as usize].prefix_end());
        (self.account.applied < through).then(|| (self.account.applied.next(), through))
    }

    /// The events that the archive may take: none of them will be excluded any more.
    pub fn final_events(&self, now: Mono) -> RangeSet {
        let is_absent = self.delivered_by() != Some(self.journal_id.origin) && now.since(self.idle_since) >= ABSENCE;
        let through = if is_absent { u64::MAX - 1 } else { self.account.settled.0 };
        let all: RangeSet = [(1, through)].into_iter().filter(|(first, last)| first <= last).collect();
        self.covered[Track::Raw as usize].intersection(&all)
    }

    /// Events up to here are final and have no gaps, so that sinks can forward them.
    pub fn forwardable(&self) -> Seq {
        Seq(self.covered[Track::Raw as usize].prefix_end().min(self.account.settled.0))
    }

    /// Notes that the archive has all events up to a record.
    pub fn set_archived(&mut self, through: Seq) {
        self.archived = self.archived.max(through);
    }

    pub fn archived(&self) -> Seq {
        self.archived
    }

    /// A device is forgotten, so the archived events must leave the replica early.
    pub fn forget(&mut self) {
        self.account.purge_through = self.account.purge_through.max(self.archived);
        (self.unsaved, self.purged) = (true, Seq(0));
    }

    /// The record up to which events are to be deleted now because a device was forgotten. No sink waits for the events
    /// up to `forwarded`.
    pub fn next_purge(&mut self, forwarded: Seq) -> Option<Seq> {
        let through = self.archived.min(forwarded);
        let is_due = self.purged < self.account.purge_through.min(through);
        is_due.then(|| {
            self.purged = through;
            through
        })
    }

    pub fn account(&self) -> &Account {
        &self.account
    }

    pub fn covered(&self) -> [&RangeSet; 2] {
        self.covered.each_ref()
    }

    pub fn delivered_by(&self) -> Option<Origin> {
        let mut preferred = self.successor.into_iter().chain([self.journal_id.origin]);
        preferred.find(|node| self.streams.contains_key(node)).or_else(|| self.streams.keys().next().copied())
    }

    /// What the nodes of the site get to know.
    pub fn brought(&self, now: Mono) -> Brought {
        let newest = |covered: &RangeSet| covered.iter().skip(covered.len().saturating_sub(RANGES_MAX)).collect();
        let (JournalId { origin, incarnation }, by) = (self.journal_id, self.delivered_by());
        let idle_ms = now.since(self.idle_since).as_millis() as u64;
        Brought {
            origin,
            incarnation,
            ranges: self.covered.each_ref().map(newest),
            by,
            idle_ms,
            pause_ms: None,
            unpacks: None,
            clock: None,
            level: None,
            tip: None,
            last_loss: None,
        }
    }

    /// Takes the display name of the journal's node, unless it is empty.
    fn rename(&mut self, name: String) {
        if !name.is_empty() && self.account.name != name {
            (self.account.name, self.unsaved) = (name, true);
        }
    }
}

/// The content of a commit, and the ranges after it.
#[derive(Default)]
struct Gathered {
    covered: [RangeSet; 2],
    runs: Vec<Run>,
    summaries: Vec<Summary>,
}

impl Gathered {
    /// Returns how many further records stay at the site, or are replaced by a summary.
    fn add(&mut self, sent: Sent) -> u64 {
        let (covered, first, last) = (&mut self.covered[sent.run.track as usize], sent.run.first.0, sent.run.last.0);
        let fresh: RangeSet = covered.gaps(first, last).into_iter().collect();
        let mut passed = fresh.intersection(&sent.passed.iter().copied().collect()).count();
        covered.insert(first, last);
        // It replaces only records that no other delivery has brought.
        for (summary, numbers) in
            sent.summary.iter().flat_map(|one| fresh.iter().take(PARTS_MAX).map(move |part| (one, part)))
        {
            let mut summary = (**summary).clone();
            summary.head.replaces = Some(numbers);
            passed += summary.head.records_within(numbers);
            self.summaries.push(summary);
        }
        if !fresh.is_empty() || !sent.run.records.is_empty() {
            self.runs.push(sent.run);
        }
        passed
    }
}

impl Sent {
    /// The acknowledgement of this delivery.
    pub fn stored(&self) -> Stored {
        let Run { origin, incarnation, track, first, last, .. } = self.run;
        Stored { origin, incarnation, track, first, last }
    }
}

#[cfg(test)]
mod tests;
