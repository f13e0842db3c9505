//! The partial panes of one pane: the last one that each store published itself, and the last one that another node
//! published on its behalf.
//!
//! Each store's part is a join: partial panes can arrive in any order and repeatedly.
//!
//! A journal and its branches are one store, because a cloud can have other names for them than the site. The largest of their
//! panes counts, or their [total](super::branch_totals).
//!
//! A [whole pane](Role::Whole) takes the place of all partial panes of its site.
//!
//! For a cloud above, a cell is one store. Each of its nodes publishes the cell's total, and the one with the highest
//! [version](PaneShares::version) counts.

use std::collections::BTreeMap;

use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    window::{Pane, Published, Role, Whose, WindowSpec, merge_into_share, merge_shares},
};

/// The newest partial panes of one pane. `S` identifies a store: when a node loses its store, the partial pane of the
/// lost one still counts next to that of the new one.
#[derive(Debug)]
pub(crate) struct PaneShares<S> {
    stores: BTreeMap<S, Share>,
    /// The best one of each site, with the store that has published it.
    wholes: Vec<(S, Pane)>,
    /// The last total that sinks have got.
    total: Option<Box<Pane>>,
    is_withheld: bool,
}

/// Identifies a store.
pub(crate) trait Store: Ord {
    fn is_of_same_site(&self, other: &Self) -> bool;
}

/// An origin and its founding incarnation, within one site.
impl Store for (Origin, u16) {
    fn is_of_same_site(&self, _: &Self) -> bool {
        true
    }
}

/// The partial pane of one store: its own, and the one that holders of its replica have published.
#[derive(Debug, Default)]
struct Share {
    own: Option<Said>,
    adopted: Option<Said>,
    /// The last one of each branch, and the total with the branches.
    branches: Vec<Said>,
    /// Of a cell: the last total of each of its nodes.
    totals: Vec<(Origin, Said)>,
}

/// The last record that excludes events, in each journal of one store.
#[derive(Debug, Default)]
pub(crate) struct Exclusions(BTreeMap<Incarnation, (Seq, Option<Timeline>)>);

/// Numbers that are compared in their order.
type Version = [u64; 6];

#[derive(Debug)]
pub(crate) struct Said {
    pub incarnation: Incarnation,
    /// The node's own record, or the last of its records that the publisher had.
    pub at: Seq,
    pub pane: Pane,
}

impl Exclusions {
    /// Returns whether that is news.
    pub fn note(&mut self, journal: Incarnation, last: Seq) -> bool {
        let (known, _) = self.0.entry(journal).or_default();
        let is_news = last > *known;
        *known = last.max(*known);
        is_news
    }

    pub fn set_timeline(&mut self, timeline: Timeline) {
        let journal = timeline.incarnation;
        self.0.entry(journal).or_default().1 = Some(timeline);
    }

    /// The last one that can concern a pane which another node has published. After a restore, the path that has parted
    /// from the pane's has other records under the same numbers.
    fn last_for(&self, of: Whose) -> Seq {
        let has_pane = |timeline: &Timeline| of.epoch.is_none_or(|epoch| timeline.has(of.through, epoch));
        let on_path = self.0.values().filter(|(_, timeline)| timeline.as_ref().is_none_or(has_pane));
        on_path.map(|(last, _)| *last).max().unwrap_or_default()
    }
}

impl<S: Ord> Default for PaneShares<S> {
    fn default() -> PaneShares<S> {
        PaneShares { stores: BTreeMap::new(), wholes: Vec::new(), total: None, is_withheld: false }
    }
}

impl<S: Store> PaneShares<S> {
    /// Adds a partial pane. Returns whether it is newer than the known one.
    pub fn take(&mut self, store: S, said: Said) -> bool {
        match said.pane.basis.role {
            Role::Whole { .. } => return self.take_whole(store, said.pane),
            Role::Total => {
                if self.total.as_ref().is_none_or(|known| known.revision < said.pane.revision) {
                    self.total = Some(Box::new(said.pane));
                }
                return false;
            }
            Role::Withheld => self.is_withheld = true,
            Role::First => {}
        }
        let share = self.stores.entry(store).or_default();
        if said.incarnation.is_branch() || said.has_branches() {
            return share.take_of_branch(said);
        }
        let (known, rank): (_, fn(&Said) -> Version) =
            if said.pane.of.is_some() { (&mut share.adopted, adopted_rank) } else { (&mut share.own, own_rank) };
        let newer = known.as_ref().is_none_or(|known| rank(&said) > rank(known));
        if newer {
            *known = Some(said);
        }
        newer
    }

    /// Adds the total that a node of a cell has published. Returns whether it is newer than that node's known one.
    pub fn take_total(&mut self, cell: S, node: Origin, said: Said) -> bool {
        let totals = &mut self.stores.entry(cell).or_default().totals;
        match totals.iter_mut().find(|(of, known)| (*of, known.incarnation) == (node, said.incarnation)) {
            Some((_, known)) if known.at >= said.at => return false,
            Some((_, known)) => *known = said,
            None => totals.push((node, said)),
        }
        true
    }

    pub fn stores(&self) -> usize {
        self.stores.len() + self.wholes.len()
    }

    /// Like [`merged`](Self::merged), with the partial aggregates.
    pub fn total(&self, spec: &WindowSpec, exclusions: &BTreeMap<S, Exclusions>) -> Option<Pane> {
        merge_into_share(spec, &self.counted(exclusions))
    }

    /// The sum of the ranks by which the stores choose their partial panes. Each record that changes a choice raises a
    /// rank, and so the sum. A node that has all records of another one therefore has a higher version, or the same pane.
    pub fn version(&self, exclusions: &BTreeMap<S, Exclusions>) -> Vec<u64> {
        let mut sum = Version::default();
        for (store, share) in &self.stores {
            share.add_ranks(share.left_out(exclusions.get(store)), &mut sum);
        }
        for (_, whole) in &self.wholes {
            sum.iter_mut().zip(whole_rank(whole)).for_each(|(sum, more)| *sum = sum.saturating_add(more));
        }
        sum.to_vec()
    }

    /// The merged pane.
    pub fn merged(&self, spec: &WindowSpec, exclusions: &BTreeMap<S, Exclusions>) -> Option<Pane> {
        merge_shares(spec, &self.counted(exclusions))
    }

    /// What one site has published.
    pub fn published(&self, spec: &WindowSpec, exclusions: &BTreeMap<S, Exclusions>) -> Published {
        let parts =
            Vec::from_iter(self.stores.iter().filter_map(|(store, share)| share.newest_in(exclusions.get(store))));
        Published {
            first: merge_shares(spec, &parts),
            parts: parts.len(),
            is_withheld: self.is_withheld,
            definitions: parts.iter().map(|part| part.basis.definition).filter(|known| *known != 0).collect(),
            total: self.total.as_deref().cloned(),
            whole: self.wholes.first().map(|(_, whole)| Pane { share: None, ..whole.clone() }),
        }
    }

    fn counted(&self, exclusions: &BTreeMap<S, Exclusions>) -> Vec<&Pane> {
        let is_replaced = |store: &S| self.wholes.iter().any(|(of, _)| of.is_of_same_site(store));
        let stores = self.stores.iter().filter(|(store, share)| !share.totals.is_empty() || !is_replaced(store));
        let parts = stores.filter_map(|(store, share)| share.newest_in(exclusions.get(store)));
        parts.chain(self.wholes.iter().map(|(_, whole)| whole)).collect()
    }

    fn take_whole(&mut self, store: S, pane: Pane) -> bool {
        let rank = |pane: &Pane| (whole_rank(pane), pane.digest());
        let known = self.wholes.iter().position(|(of, _)| of.is_of_same_site(&store));
        if known.is_some_and(|at| rank(&self.wholes[at].1) >= rank(&pane)) {
            return false;
        }
        if let Some(at) = known {
            self.wholes.remove(at);
        }
        // Among the panes of several sites it is one part.
        self.wholes.push((store, Pane { merged: false, ..pane }));
        true
    }

    /// Whether the pane has continued on several paths of a store, and their total is missing. `fork` returns the last record
    /// that all paths of a store share.
    pub fn lacks_total(&self, fork: impl Fn(&S) -> Seq) -> bool {
        self.wholes.is_empty()
            && self.stores.iter().any(|(store, share)| !share.branches.is_empty() && share.lacks_total(fork(store)))
    }

    /// Whether a branch of a store has closed the pane, or is in its total.
    pub fn has_branch_of(&self, store: &S) -> bool {
        self.stores
            .get(store)
            .is_some_and(|share| share.branches.iter().any(|said| said.has_branches() || !said.pane.open))
    }

    /// Whether a store has closed the pane, or another node has continued it.
    pub fn has_end_of(&self, store: &S) -> bool {
        let is_closed = |said: &Said| !said.pane.open;
        self.stores.get(store).is_some_and(|share| share.adopted.is_some() || share.own.as_ref().is_some_and(is_closed))
    }

    /// Stores on whose behalf other nodes have published.
    pub fn spoken_for(&self) -> impl Iterator<Item = &S> {
        self.stores.iter().filter(|(_, share)| share.adopted.is_some()).map(|(store, _)| store)
    }
}

impl Said {
    fn has_branches(&self) -> bool {
        self.pane.of.is_some_and(|of| of.has_branches)
    }

    fn branch_rank(&self) -> Version {
        if self.has_branches() { total_rank(&self.pane) } else { own_rank(self) }
    }
}

impl Share {
    /// The last record that excludes events from the path of the adopted pane; 0 for none.
    fn left_out(&self, exclusions: Option<&Exclusions>) -> Seq {
        let of = self.adopted.as_ref().and_then(|adopted| adopted.pane.of);
        of.zip(exclusions).map_or(Seq(0), |(of, exclusions)| exclusions.last_for(of))
    }

    fn newest_in(&self, exclusions: Option<&Exclusions>) -> Option<&Pane> {
        self.newest(self.left_out(exclusions))
    }

    fn take_of_branch(&mut self, said: Said) -> bool {
        match self.branches.iter_mut().find(|known| known.incarnation == said.incarnation) {
            Some(known) if known.branch_rank() >= said.branch_rank() => return false,
            Some(known) => *known = said,
            None => self.branches.push(said),
        }
        true
    }

    fn lacks_total(&self, fork: Seq) -> bool {
        let own = self.own.iter().filter(|own| own.at > fork);
        let paths = own.chain(&self.branches).filter(|said| !said.pane.is_retraction());
        paths.count() > 1 && !self.branches.iter().any(Said::has_branches)
    }

    fn add_ranks(&self, left_out: Seq, sum: &mut Version) {
        let mut add = |rank: &[u64]| sum.iter_mut().zip(rank).for_each(|(sum, more)| *sum = sum.saturating_add(*more));
        if let Some(total) = self.best_total() {
            add(&total.version);
        }
        self.branches.iter().for_each(|said| add(&said.branch_rank()));
        if let Some(own) = &self.own {
            add(&own_rank(own));
        }
        if let Some(adopted) = &self.adopted {
            let void = self.own.iter().chain([adopted]).filter(|said| said.at < left_out).count();
            add(&adopted_rank(adopted));
            add(&[0, 0, 0, 0, 0, void as u64]);
        }
    }

    fn best_total(&self) -> Option<&Pane> {
        let best = self.totals.iter().max_by_key(|(node, said)| (&said.pane.version, *node, said.incarnation));
        best.map(|(_, said)| &said.pane)
    }

    /// The node's own partial pane counts, unless another node's is based on more records. A replica may lack the
    /// node's last records, so the revisions of the two cannot be compared. But windows only grow with the records,
    /// until events are excluded.
    fn newest(&self, left_out: Seq) -> Option<&Pane> {
        if let Some(total) = self.best_total() {
            return Some(total);
        }
        let adopted = self.adopted.as_ref().filter(|adopted| adopted.at >= left_out);
        let paths = self.own.iter().chain(self.branches.iter().filter(|said| !said.has_branches()));
        let largest = |said: &&Said| (size(&said.pane), !said.pane.open, said.pane.revision, said.pane.digest());
        let own = if self.branches.is_empty() { self.own.as_ref() } else { paths.max_by_key(largest) };
        let single = match (own, adopted) {
            (Some(own), Some(adopted)) if own.at < left_out => Some(&adopted.pane),
            (Some(own), Some(adopted)) if !own.pane.is_retraction() && knows_more(adopted, own) => Some(&adopted.pane),
            (Some(own), _) => Some(&own.pane),
            (None, adopted) => adopted.map(|adopted| &adopted.pane),
        };
        let total = self.branches.iter().filter(|said| said.has_branches()).max_by_key(largest).map(|said| &said.pane);
        total.filter(|total| single.is_none_or(|single| size(total) >= size(single))).or(single)
    }
}

/// Two holders of the duty can give the same revision. Then the one that has read later counts.
fn whole_rank(pane: &Pane) -> Version {
    let read_at = if let Role::Whole { read_at } = pane.basis.role { read_at.as_millis().max(0) } else { 0 };
    [1, pane.revision.into(), read_at.unsigned_abs(), 0, 0, 0]
}

/// Of two with the same revision, the one from the later record counts.
fn own_rank(said: &Said) -> Version {
    [u64::from(said.incarnation.0) + 1, said.pane.revision.into(), (!said.pane.open).into(), said.at.0, 0, 0]
}

/// Two nodes can publish the same content with different revisions. Every node must choose the same one.
fn adopted_rank(said: &Said) -> Version {
    let [incarnation, values, is_closed] = knowledge(said);
    [said.at.0.saturating_add(1), incarnation, values, is_closed, said.pane.revision.into(), 0]
}

fn knows_more(one: &Said, other: &Said) -> bool {
    // The incarnation of a branch is only a name.
    let from = usize::from(other.incarnation.is_branch());
    knowledge(one)[from..] > knowledge(other)[from..]
}

fn knowledge(said: &Said) -> [u64; 3] {
    [said.incarnation.0.into(), size(&said.pane), (!said.pane.open).into()]
}

/// The number of its values.
pub(crate) fn size(pane: &Pane) -> u64 {
    pane.metrics.iter().flat_map(|metric| [metric.count, metric.skipped]).fold(0, u64::saturating_add)
}

/// Orders the totals of a journal with its branches.
pub(super) fn total_rank(pane: &Pane) -> Version {
    [1, pane.revision.into(), size(pane), (!pane.open).into(), 0, 0]
}

#[cfg(test)]
mod tests {
    use millpond_core::epoch::{EpochId, Epochs};

    use super::*;

    #[test]
    fn an_exclusion_concerns_only_the_panes_of_its_path() {
        let trunk = Timeline::new(Origin([1; 16]), Incarnation(1));
        let before = Epochs::default().begin(EpochId(1), Seq(0));
        let restored = before.begin(EpochId(2), Seq(300));
        let branch = trunk.incarnation.branch(7);
        let mut exclusions = Exclusions::default();
        exclusions.note(branch, Seq(413));
        exclusions.set_timeline(Timeline { incarnation: branch, after: Seq(300), epochs: before, ..trunk.clone() });
        exclusions.set_timeline(Timeline { epochs: restored.clone(), ..trunk.clone() });
        let last_for = |through: u64| {
            let Timeline { origin, incarnation, .. } = trunk;
            let epoch = Some(restored.at(Seq(through)).id);
            exclusions.last_for(Whose { origin, incarnation, through: Seq(through), epoch, has_branches: false })
        };
        assert_eq!([last_for(290), last_for(312)], [Seq(413), Seq(0)]);
    }
}
