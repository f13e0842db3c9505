//! Decides what is published when a run has computed panes, or when the parts of a pane have arrived.

use std::collections::BTreeMap;

use super::{Basis, Pane, Role, WindowSpec};
use crate::time::Timestamp;

/// What the journals of a site have of one pane.
#[derive(Clone, Debug, Default)]
pub struct Published {
    /// The first answers of all nodes, merged.
    pub first: Option<Pane>,
    /// The number of these answers.
    pub parts: usize,
    /// Whether sinks have not got one of them.
    pub is_withheld: bool,
    /// The definitions of the first answers, as far as they name one.
    pub definitions: Vec<u32>,
    pub total: Option<Pane>,
    pub whole: Option<Pane>,
}

/// The outcome of a run.
#[derive(Debug, Default)]
pub struct Revised {
    /// Whole panes and totals.
    pub panes: Vec<Pane>,
    /// These would differ, but were computed by another definition.
    pub redefined: Vec<Pane>,
}

impl Published {
    /// The pane as answers have it.
    pub fn shown(&self) -> Option<&Pane> {
        self.whole.as_ref().or(self.first.as_ref())
    }

    /// The total that sinks lack, if they do.
    pub fn next_total(&self) -> Option<Pane> {
        let first = self.first.as_ref().filter(|_| self.whole.is_none())?;
        let revision = match &self.total {
            Some(total) if total.digest() == first.digest() => return None,
            Some(total) => first.revision.max(total.revision.saturating_add(1)),
            None if self.is_withheld || self.parts > 1 => first.revision,
            None => return None,
        };
        Some(Pane { revision, share: None, ..of_site(first.clone(), Basis { role: Role::Total, ..first.basis }) })
    }

    fn next_revision(&self) -> u32 {
        let all = [&self.first, &self.total, &self.whole].into_iter().flatten();
        all.map(|pane| pane.revision.saturating_add(1)).max().unwrap_or(0)
    }

    fn is_of_another(&self, spec: &WindowSpec, definition: u32) -> bool {
        let of_whole = self.whole.as_ref().map(|whole| whole.basis.definition);
        let has_other_times = self.shown().is_some_and(|pane| !spec.has_times_of(pane));
        has_other_times || self.definitions.iter().chain(&of_whole).any(|known| *known != definition)
    }
}

/// Compares the panes of a run with those that are published for the same keys and times. A published pane that the run
/// lacks is retracted.
pub fn revise(spec: &WindowSpec, computed: Vec<Pane>, published: &[Published], read_at: Timestamp) -> Revised {
    let name = |pane: &Pane| (pane.end, pane.start, pane.key.clone());
    let basis = Basis { definition: spec.fingerprint(), role: Role::Whole { read_at } };
    let mut computed = BTreeMap::from_iter(computed.into_iter().map(|pane| (name(&pane), pane)));
    let mut revised = Revised::default();
    // By key, the latest end of a pane of another definition. No pane may overlap it.
    let mut defined_since: BTreeMap<&str, Timestamp> = BTreeMap::new();
    for known in published {
        let Some(shown) = known.shown() else { continue };
        let nothing = || Pane { metrics: Vec::new(), share: None, open: false, ..shown.clone() };
        let right = computed.remove(&name(shown)).unwrap_or_else(nothing);
        if right.digest() == shown.digest() {
            revised.panes.extend(known.next_total());
        } else if known.is_of_another(spec, basis.definition) {
            let since = defined_since.entry(&shown.key).or_insert(shown.end);
            *since = shown.end.max(*since);
            revised.panes.extend(known.next_total());
            revised.redefined.push(right);
        } else {
            revised.panes.push(Pane { revision: known.next_revision(), ..of_site(right, basis) });
        }
    }
    for new in computed.into_values() {
        if defined_since.get(new.key.as_str()).is_some_and(|since| new.start < *since) {
            revised.redefined.push(new);
        } else {
            revised.panes.push(of_site(new, basis));
        }
    }
    revised.panes.sort_by_key(|pane| (pane.basis.role == Role::Total, pane.end));
    revised
}

fn of_site(pane: Pane, basis: Basis) -> Pane {
    Pane { merged: true, of: None, version: Vec::new(), basis, ..pane }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::window::{PaneMetric, testing::tumbling};

    fn pane(second: i64, count: u64) -> Pane {
        Pane {
            window: "w".into(),
            key: "scale".into(),
            start: Timestamp::from_millis(second * 1000),
            end: Timestamp::from_millis(second * 1000 + 1000),
            revision: 0,
            open: false,
            metrics: vec![PaneMetric { name: "kg".into(), count, ..PaneMetric::default() }],
            share: None,
            of: None,
            merged: false,
            version: Vec::new(),
            basis: Basis::default(),
        }
    }

    fn first(pane: Pane) -> Published {
        Published { first: Some(pane), parts: 1, ..Published::default() }
    }

    fn revised(computed: Vec<Pane>, published: &[Published]) -> Revised {
        revise(&tumbling(1000), computed, published, Timestamp(7))
    }

    #[test]
    fn only_panes_that_differ_get_a_revision() {
        let published = [first(pane(0, 60)), first(pane(1, 20)), first(pane(3, 5))];
        let panes = revised(vec![pane(0, 60), pane(1, 60), pane(2, 60)], &published).panes;
        let found = Vec::from_iter(panes.iter().map(|of| (of.start.as_millis(), of.revision, of.is_retraction())));
        assert_eq!(found, [(1000, 1, false), (2000, 0, false), (3000, 1, true)]);
        assert!(panes.iter().all(|pane| pane.merged && matches!(pane.basis.role, Role::Whole { .. })));
    }

    #[test]
    fn a_pane_of_another_definition_stays() {
        let outcome = revised(vec![pane(0, 60)], &[Published { definitions: vec![1], ..first(pane(0, 20)) }]);
        assert_eq!((outcome.panes.len(), outcome.redefined.len()), (0, 1));
    }

    #[test]
    fn sinks_get_one_total_for_each_content() {
        assert_eq!(first(pane(0, 3)).next_total(), None);
        let withheld = Published { is_withheld: true, ..first(pane(0, 3)) };
        let total = withheld.next_total();
        assert_eq!(total.as_ref().map(|total| total.basis.role), Some(Role::Total));
        assert_eq!(Published { total: total.clone(), ..withheld }.next_total(), None);
        let grown = Published { total, ..first(pane(0, 5)) };
        assert_eq!(grown.next_total().map(|total| total.revision), Some(1));
    }
}
