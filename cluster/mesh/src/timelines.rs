//! Decides in which journal a record is kept, when a restore or a clone has given its number to another one.
//!
//! The [epochs](millpond_core::epoch) of a journal form a tree. The *trunk* is the path on which its node writes. Every
//! other path with records is a *branch*: a journal of its own that has ended, like that of a removed node. Holders tell
//! each other their timelines before any record. That shows where they part, also when the records have long been deleted.
//!
//! | the node has | a holder has | meaning |
//! |---|---|---|
//! | A to 300, then B | A to 280 | the holder is behind |
//! | A to 300, then B | A to 500 | a restore: the holder moves A from 301 to a branch, and the node fetches it |
//! | A to 300, then B | A or C, growing | a clone: the same, and the branch grows |
//!
//! Rules, each with a planted bug that the checker finds
//! 1. Each start begins a random epoch.
//! 2. Records travel with the epoch of their last number. A journal takes them only if its timeline [has](Timeline::has) it.
//! 3. A node writes to the trunk. A holder that it has not told takes the timeline with the highest term.
//! 4. Every other path stays known as a branch, with how far it has come, even where none of its records are.
//! 5. The names and the extents of branches follow from the tables alone, so all holders agree.
//! 6. A holder copies records to their journal before it deletes them in another ([`steps`]).
//! 7. A cloud never moves a record, because its archive and its sinks have the name ([`cloud`]).
//!
//! No clock takes part. A snapshot with memory has no start, so [`lineage`](crate::lineage) finds it.

#[cfg(test)]
mod checker;
pub mod cloud;
mod planted;
#[cfg(test)]
mod tests;
mod told;

use std::{cmp::Reverse, collections::BTreeMap};

use millpond_core::{
    epoch::{EpochId, Epochs, Timeline},
    ids::{Incarnation, Seq, device_hash},
};

use self::planted::Bug;
pub use self::told::{Extent, Told};
use crate::replication::{JournalId, limits::JOURNALS_MAX};

/// The timelines that a node knows of one site.
#[derive(Clone, Debug, Default)]
pub struct Timelines {
    /// The journal to which this node writes.
    own: Option<JournalId>,
    all: BTreeMap<JournalId, Timeline>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Teller {
    /// The node that writes to this journal.
    Writer(JournalId),
    Holder,
    /// Its trunks are only those that it has met first.
    Cloud,
}

/// The records of a path that are in one journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    pub journal_id: JournalId,
    pub first: Seq,
    pub last: Seq,
}

/// A change of a holder's files. After a crash, the files show which are left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Copy {
        from: JournalId,
        to: Part,
    },
    /// Creates the file or deletes its records after `last`, and sets its timeline.
    Turn {
        timeline: Timeline,
        last: Seq,
    },
    Remove(JournalId),
}

impl JournalId {
    pub fn of(timeline: &Timeline) -> JournalId {
        JournalId { origin: timeline.origin, incarnation: timeline.incarnation }
    }

    pub fn trunk_of(timeline: &Timeline) -> JournalId {
        JournalId { origin: timeline.origin, incarnation: timeline.trunk }
    }
}

impl Timelines {
    pub fn of_writer(own: Timeline) -> Timelines {
        Timelines { own: Some(JournalId::of(&own)), all: BTreeMap::from([(JournalId::of(&own), own)]) }
    }

    pub fn get(&self, journal_id: JournalId) -> Option<&Timeline> {
        self.all.get(&journal_id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Timeline> + Clone {
        self.all.values()
    }

    /// A trunk and its branches.
    pub fn family(&self, trunk: JournalId) -> Vec<Timeline> {
        self.iter().filter(|timeline| JournalId::trunk_of(timeline) == trunk).cloned().collect()
    }

    pub fn epoch_of(&self, journal_id: JournalId, seq: Seq) -> Option<EpochId> {
        self.get(journal_id)?.epoch_of(seq)
    }

    /// Whether a journal may take the records up to `last`, which the sender has in this epoch (rule 2).
    pub fn takes(&self, journal_id: JournalId, last: Seq, epoch: Option<EpochId>) -> bool {
        let Some(timeline) = self.get(journal_id) else { return !journal_id.incarnation.is_branch() };
        epoch.is_none_or(|epoch| timeline.has(last, epoch)) || planted::is(Bug::TakeAnyEpoch)
    }

    /// Notes how far a file here has come. Call it for all before [`learn`](Self::learn), and before telling others.
    pub fn raise(&mut self, journal_id: JournalId, ends: [Seq; 2]) {
        self.all.entry(journal_id).and_modify(|timeline| timeline.raise(ends));
    }

    /// The records of a journal turn out to be those of another table, because it has one of its witnesses.
    pub fn relabel(&mut self, journal_id: JournalId, like: &Timeline) {
        let Some(timeline) = self.all.get_mut(&journal_id) else { return };
        timeline.epochs = like.epochs.clone();
        timeline.witnesses.clone_from(&like.witnesses);
        timeline.term = timeline.term.max(like.term);
        timeline.ends = Default::default();
    }

    /// Returns the trunks whose families have changed, each with the family as it was.
    pub fn learn(&mut self, told: Vec<Timeline>, teller: Teller) -> Vec<(JournalId, Vec<Timeline>)> {
        let mut families: BTreeMap<JournalId, Vec<Timeline>> = BTreeMap::new();
        for timeline in told.into_iter().filter(Timeline::is_sound).take(JOURNALS_MAX) {
            families.entry(JournalId::trunk_of(&timeline)).or_default().push(timeline);
        }
        let mut changed = Vec::new();
        for (trunk, told) in families {
            let before = self.family(trunk);
            if before.is_empty() && self.all.len() >= JOURNALS_MAX {
                continue;
            }
            let after = arrange(self.choose_trunk(trunk, &told, teller), [&before[..], &told[..]].concat());
            let is_same = before.len() == after.len()
                && before.iter().all(|known| kept(known, &after) == Seq::END && !known.is_blank());
            let is_still_blank = !before.is_empty() && after.iter().all(Timeline::is_blank);
            self.all.retain(|_, timeline| JournalId::trunk_of(timeline) != trunk);
            for mut timeline in after {
                let known = before.iter().find(|known| known.incarnation == timeline.incarnation);
                timeline.is_refilled =
                    known.map_or(timeline.is_refilled || teller == Teller::Cloud, |known| known.is_refilled);
                self.all.insert(JournalId::of(&timeline), timeline);
            }
            if !is_same && !is_still_blank {
                changed.push((trunk, before));
            }
        }
        changed
    }

    /// Rule 3. The result has a term with which it wins over the other one everywhere.
    fn choose_trunk(&self, trunk: JournalId, told: &[Timeline], teller: Teller) -> Timeline {
        let rank = |timeline: &Timeline| (!timeline.is_blank(), timeline.term, timeline.epochs.tip());
        let (known, new) = match (self.get(trunk), told.iter().find(|timeline| !timeline.is_branch())) {
            (Some(known), Some(new)) => (known, new),
            (Some(only), None) | (None, Some(only)) => return only.clone(),
            // Its file is lost.
            (None, None) => {
                return Timeline { epochs: told[0].epochs.clone(), ..Timeline::new(trunk.origin, trunk.incarnation) };
            }
        };
        let takes_new = match teller {
            _ if self.own == Some(trunk) => false,
            Teller::Writer(writer) if writer == trunk && !planted::is(Bug::TermBeforeWriter) => true,
            Teller::Cloud => known.is_blank(),
            Teller::Writer(_) | Teller::Holder => rank(new) > rank(known),
        };
        let (winner, loser) = if takes_new { (new, known) } else { (known, new) };
        if teller == Teller::Cloud || planted::is(Bug::TermBeforeWriter) {
            return winner.clone();
        }
        let is_contested = winner.epochs.tip() != loser.epochs.tip() && rank(loser) > rank(winner);
        Timeline { term: winner.term.max(loser.term.saturating_add(is_contested.into())), ..winner.clone() }
    }
}

/// The trunk, and a branch for all that the paths have besides (rules 4 and 5).
fn arrange(mut trunk: Timeline, mut paths: Vec<Timeline>) -> Vec<Timeline> {
    // Nothing tells on which path its records lie.
    let blank = Vec::from_iter(paths.extract_if(.., |path| path.is_blank()));
    if trunk.is_blank() {
        blank.iter().for_each(|path| trunk.raise(path.ends));
    }
    for path in &mut paths {
        path.epochs = path.epochs.until(path.last());
    }
    if !planted::is(Bug::NameByArrival) {
        // So a path comes before those that it continues.
        let key = |path: &Timeline| {
            Vec::from_iter(path.epochs.as_slice().iter().map(|epoch| (Reverse(epoch.first), epoch.id)))
        };
        let is_off_trunk = |path: &Timeline| path.epochs.common(&trunk.epochs) < path.last();
        paths.sort_by_cached_key(|path| is_off_trunk(path).then(|| Reverse(key(path))));
    }
    let mut family = vec![trunk];
    for path in paths {
        let mut after = Seq(0);
        for placed in &mut family {
            let common = placed.epochs.common(&path.epochs);
            if common > placed.after {
                placed.raise(path.ends.map(|end| end.min(common)));
            }
            after = after.max(common);
        }
        if after < path.last() && !planted::is(Bug::ForgetOtherPaths) {
            family.push(Timeline {
                ends: path.ends,
                is_refilled: path.is_refilled,
                ..branch(&family, &path.epochs, after)
            });
        }
    }
    family
}

/// A new branch of a family, for the records of a path after a number.
fn branch(family: &[Timeline], path: &Epochs, after: Seq) -> Timeline {
    let Timeline { origin, trunk, .. } = family[0];
    let mut hash = device_hash(&format!("{}/{}/{}", trunk.0, path.at(after.next()).id.0, after.0));
    let is_taken = |name: Incarnation| family.iter().any(|other| other.incarnation == name);
    while is_taken(trunk.branch(hash)) {
        hash = hash.wrapping_add(1);
    }
    Timeline { incarnation: trunk.branch(hash), after, epochs: path.clone(), ..Timeline::new(origin, trunk) }
}

/// The last number that stays in a file, when its family becomes this one.
pub fn kept(file: &Timeline, family: &[Timeline]) -> Seq {
    if file.is_blank() {
        return family.iter().filter(|other| other.is_branch()).map(|other| other.after).min().unwrap_or(Seq::END);
    }
    successor(file, family).map_or(Seq(0), |now| now.epochs.common(&file.epochs))
}

fn successor<'a>(file: &Timeline, family: &'a [Timeline]) -> Option<&'a Timeline> {
    family.iter().find(|now| now.incarnation == file.incarnation && now.after == file.after)
}

/// Where the records of a journal are among other ones, in their order.
pub fn parts<'a>(of: &Timeline, among: impl IntoIterator<Item = &'a Timeline>) -> Vec<Part> {
    let part = |other: &Timeline| Part {
        journal_id: JournalId::of(other),
        first: other.after.max(of.after).next(),
        last: other.epochs.common(&of.epochs),
    };
    let mut parts = Vec::from_iter(among.into_iter().filter(|other| other.is_akin(of)).map(part));
    parts.retain(|part| part.first <= part.last);
    parts.sort_by_key(|part| part.first);
    parts
}

/// A file whose name another branch has now. Names are hashes of 22 bits, so that befalls one in four million pairs.
pub fn displaced<'a>(files: &'a [Timeline], family: &[Timeline]) -> Option<&'a Timeline> {
    let fork = |branch: &Timeline| (branch.after, branch.epochs.at(branch.after.next()));
    let mut branches = files.iter().filter(|file| file.is_branch());
    branches.find(|file| family.iter().any(|now| now.incarnation == file.incarnation && fork(now) != fork(file)))
}

/// What brings the files of a family into its new order (rule 6). None of them may be [`displaced`].
pub fn steps(files: &[Timeline], family: &[Timeline]) -> Vec<Step> {
    let copies = |file: &Timeline| {
        let from = JournalId::of(file);
        let mut others = parts(file, family);
        others.retain(|part| part.journal_id != from && !file.is_blank());
        others.into_iter().map(move |to| Step::Copy { from, to })
    };
    // A file hands records only to branches that begin later.
    let mut order = Vec::from_iter(family);
    order.sort_by_key(|timeline| Reverse((timeline.after, timeline.is_branch())));
    let mut steps = Vec::new();
    for timeline in order {
        let file = files.iter().find(|file| successor(file, family) == Some(timeline));
        let at = steps.len();
        steps.extend(file.into_iter().flat_map(copies));
        steps.push(Step::Turn { timeline: timeline.clone(), last: file.map_or(Seq::END, |file| kept(file, family)) });
        if planted::is(Bug::DeleteBeforeCopying) {
            steps[at..].rotate_right(1);
        }
    }
    for file in files.iter().filter(|file| successor(file, family).is_none()) {
        steps.extend(copies(file));
        steps.push(Step::Remove(JournalId::of(file)));
    }
    steps
}
