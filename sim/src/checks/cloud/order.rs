//! A cloud node publishes the results of sites in causal order: each journal in sequence order, without gaps. A result
//! on behalf of another journal follows the records of that journal that its writer knew.
//!
//! After a restart the node may repeat results from any earlier point, but it never skips any. A cloud that has lost
//! its disk starts from the beginning.

use std::collections::BTreeMap;

use millpond_core::{epoch::EpochId, ids::Seq, record::Track};
use millpond_store::ReplicaStore;

use crate::{
    checks::{
        site::{each, sequence_of, short},
        tally::{Findings, Tally},
    },
    evidence::{JournalId, NodeEvidence, PublishedResults},
    world::{clock::epoch, core::Instant},
};

type Name<'a> = (&'a str, JournalId);

/// The sequence numbers of the results that the cloud has, by journal.
struct StoredResults<'a>(BTreeMap<Name<'a>, Vec<u64>>);

/// Returns how many results were published for the first time.
pub fn check(cloud: &NodeEvidence, stopped: Instant, said: &mut Findings) -> u64 {
    let stored = match StoredResults::read(cloud) {
        Ok(stored) => stored,
        Err(why) => {
            said.say(why);
            return 0;
        }
    };
    let mut tallies = Tallies::default();
    // How far each journal was published: by this boot, and by all boots with this disk.
    let (mut now, mut ever): (BTreeMap<Name<'_>, u64>, BTreeMap<Name<'_>, u64>) = Default::default();
    let mut boot = None;
    let mut first_told = 0;
    for given in &cloud.given {
        if boot != Some(given.boot) {
            if boot.is_some_and(|(_, disks): (u32, u32)| disks != given.boot.1) {
                ever.clear();
                first_told = 0;
            }
            boot = Some(given.boot);
            now.clear();
        }
        let name: Name<'_> = (&given.site, given.journal_id);
        for record in &given.records {
            let known = ever.get(&name).copied().unwrap_or_default();
            match now.get(&name).copied() {
                Some(last) if record.seq <= last => tallies.again.add(|| words(given, record.seq)),
                Some(last) => stored.left_out(name, last, record.seq, &mut tallies.left_out),
                None => stored.left_out(name, known.min(record.seq), record.seq, &mut tallies.left_out),
            }
            for (of, through, epoch) in &record.of {
                let of_name = (name.0, keeper(cloud, (name.0, *of), Seq(*through), *epoch).unwrap_or(*of));
                let told = ever.get(&of_name).copied().unwrap_or_default();
                if *of != given.journal_id && stored.last(of_name, *through) > told {
                    tallies.early.add(|| format!("{}, of {} through {through}", words(given, record.seq), short(*of)));
                }
            }
            now.insert(name, record.seq);
            if record.seq > known {
                first_told += 1;
                ever.insert(name, record.seq);
            }
        }
    }
    for (name, results) in &stored.0 {
        let told = ever.get(name).copied().unwrap_or_default();
        let untold =
            results.iter().filter(|seq| **seq > told && !is_from_shutdown(cloud, *name, Seq(**seq), stopped)).count();
        if untold > 0 {
            tallies.untold.add(|| format!("{untold} of {} of {}, told up to {told}", short(name.1), name.0));
        }
    }
    said.compared(first_told);
    said.tell(&tallies.again, "results were told twice or out of order by one program");
    said.tell(&tallies.left_out, "results were passed over");
    said.tell(&tallies.early, "results were told before what they were computed from");
    said.tell(&tallies.untold, "journals have results that were never told");
    first_told
}

/// Whether the cloud has stored a result as it was stopping. It tells that after its next start.
fn is_from_shutdown(cloud: &NodeEvidence, name: Name<'_>, seq: Seq, stopped: Instant) -> bool {
    let copy = cloud.others.iter().find(|copy| (&*copy.site, copy.journal_id) == name);
    let Some(reader) = copy.and_then(|copy| Some(copy.replica.as_ref().ok()?.reader())) else { return false };
    let stopped_ms = epoch().as_millis() + (stopped.0 / 1_000_000) as i64;
    let mut is_late = false;
    each(&reader, |row| is_late |= row.seq == seq && cloud.true_ms(row.written_ms) >= stopped_ms).is_ok() && is_late
}

/// The cloud's journal that has a record. After a restore, it can differ from that of the site.
fn keeper(cloud: &NodeEvidence, (site, of): Name<'_>, seq: Seq, epoch: Option<EpochId>) -> Option<JournalId> {
    let epoch = epoch?;
    let copies = cloud.others.iter().filter(|copy| copy.site == site && copy.journal_id.0 == of.0);
    let timelines = copies.filter_map(|copy| copy.replica.as_ref().ok()?.reader().timeline());
    let on_path = timelines.filter(|timeline| timeline.after < seq && timeline.epoch_of(seq) == Some(epoch));
    let keeper = on_path.filter(|timeline| timeline.trunk.founding() == of.1.founding()).max_by_key(|of| of.after)?;
    Some((keeper.origin, keeper.incarnation))
}

#[derive(Default)]
struct Tallies {
    again: Tally,
    left_out: Tally,
    early: Tally,
    untold: Tally,
}

fn words(given: &PublishedResults, seq: u64) -> String {
    format!("record {seq} of {} of {}, boot {}", short(given.journal_id), given.site, given.boot.0)
}

impl<'a> StoredResults<'a> {
    fn read(cloud: &'a NodeEvidence) -> Result<StoredResults<'a>, String> {
        let mut all = BTreeMap::new();
        for copy in &cloud.others {
            let replica =
                copy.replica.as_ref().map_err(|why| format!("the copy of {}: {why}", short(copy.journal_id)))?;
            all.insert((&*copy.site, copy.journal_id), results(replica)?);
        }
        Ok(StoredResults(all))
    }

    fn of<'s>(&'s self, name: Name<'s>) -> &'s [u64] {
        self.0.get(&name).map_or(&[], Vec::as_slice)
    }

    /// The last result up to a number.
    fn last(&self, name: Name<'_>, through: u64) -> u64 {
        let results = self.of(name);
        results[..results.partition_point(|seq| *seq <= through)].last().copied().unwrap_or_default()
    }

    /// Counts results that were skipped between two consecutively published ones.
    fn left_out(&self, name: Name<'_>, after: u64, before: u64, tally: &mut Tally) {
        let results = self.of(name);
        let from = results.partition_point(|seq| *seq <= after);
        for seq in results[from..].iter().take_while(|seq| **seq < before) {
            tally.add(|| format!("record {seq} of {} of {}", short(name.1), name.0));
        }
    }
}

/// The sequence numbers up to the first gap. Later results wait until it is filled.
fn results(replica: &ReplicaStore) -> Result<Vec<u64>, String> {
    let through = replica.held().track(Track::Results).prefix_end();
    let mut results = sequence_of(&replica.reader(), Track::Results)?;
    results.retain(|seq| *seq <= through);
    Ok(results)
}
