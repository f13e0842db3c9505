//! Decides which first answers are not the result of their site. Sinks do not get these, and each leaves a mark.

use super::{ALL_KEYS, Marks, Ranges, Task, Times, Work};
use crate::window::{GroupBy, Pane, Role, WindowSpec, of_site};

/// What is claimed and marked of one window.
#[derive(Debug)]
pub struct Withholding<'a> {
    spec: &'a WindowSpec,
    has_peers: bool,
    claim: Option<Times>,
    /// The panes that wait for a run, and those that wait for their parts.
    runs: Ranges,
    totals: Ranges,
}

impl<'a> Withholding<'a> {
    pub fn new<'m>(
        spec: &'a WindowSpec,
        has_peers: bool,
        claim: Option<Times>,
        marks: impl Iterator<Item = (&'m Task, &'m Ranges)>,
    ) -> Withholding<'a> {
        let mut new = Withholding { spec, has_peers, claim, runs: Ranges::default(), totals: Ranges::default() };
        for (task, ranges) in marks.filter(|(task, _)| task.is_of_window(&spec.name)) {
            match task.work {
                Work::Panes => new.runs.extend(ranges),
                Work::Parts | Work::OverdueParts => new.totals.extend(ranges),
                _ => {}
            }
        }
        new
    }

    /// Whether it withholds no pane of a device that is at this node.
    pub fn is_idle(&self) -> bool {
        self.claim.is_none() && self.runs.is_empty() && self.totals.is_empty()
    }

    /// The work that a pane of a key needs. `is_elsewhere`: another node has the device, or has published the pane.
    pub fn work(&self, key: &str, times: Times, is_elsewhere: bool) -> Option<Work> {
        let is_by_device = self.spec.by == GroupBy::Device;
        let has_parts = of_site(self.spec) && (self.has_peers && !is_by_device || is_elsewhere);
        if self.claim.is_some_and(|claim| claim.overlaps(times)) || self.runs.overlaps(key, times) {
            Some(Work::Panes)
        } else if has_parts || self.totals.overlaps(key, times) {
            Some(if self.spec.is_session() { Work::Panes } else { Work::Parts })
        } else {
            None
        }
    }

    /// The pane as it is journaled.
    pub fn judge(&self, pane: Pane, is_elsewhere: bool, marks: &mut Marks) -> Pane {
        let times = self.spec.times_of(&pane);
        let Some(work) = self.work(&pane.key, times, is_elsewhere) else { return pane };
        let key = if self.spec.by == GroupBy::Device { &pane.key } else { ALL_KEYS };
        marks.add(Task::of_window(&self.spec.name, work), key, times);
        pane.with_role(Role::Withheld)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Timestamp;

    fn work(window: &str, has_peers: bool, claim: Option<i64>, marks: &Marks) -> Option<Work> {
        let spec: WindowSpec = toml::from_str(&format!("name = 'w'\n{window}")).expect("a window");
        let claim = claim.map(|last| Times::new(Timestamp(0), Timestamp(last)));
        Withholding::new(&spec, has_peers, claim, marks.iter()).work("scale", Times::at(Timestamp(50)), false)
    }

    #[test]
    fn a_claimed_pane_needs_a_run() {
        assert_eq!(work("size = '1s'", false, Some(50), &Marks::default()), Some(Work::Panes));
        assert_eq!(work("size = '1s'", false, Some(49), &Marks::default()), None);
    }

    #[test]
    fn a_part_needs_a_total() {
        assert_eq!(work("size = '1s'\nby = 'site'", true, None, &Marks::default()), Some(Work::Parts));
        assert_eq!(work("size = '1s'\nby = 'site'", false, None, &Marks::default()), None);
        assert_eq!(work("size = '1s'\nby = 'node'", true, None, &Marks::default()), None);
        let moved = Marks::of(Task::of_window("w", Work::Parts), "scale", Times::at(Timestamp(50)));
        assert_eq!(work("size = '1s'", true, None, &moved), Some(Work::Parts));
    }
}
