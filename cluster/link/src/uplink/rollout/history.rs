//! Forgets the oldest of the rollouts that are only history.

use std::collections::BTreeMap;

use millpond_core::planted::{self, Bug};

use super::{Index, OUTLIVED_MAX, Rollouts, Step, report::Floor};

/// The rollout in force, and the one that a rollback brings back.
const KEPT_FOR_SAME_SITES: usize = 2;

impl Rollouts {
    /// Must be called when rollouts have been added.
    pub(super) fn forget_outlived(&mut self) {
        self.index = Index::default();
        for number in self.outlived().into_iter().skip(OUTLIVED_MAX).rev() {
            self.forget(number);
        }
    }

    /// The newest first.
    fn outlived(&self) -> Vec<u64> {
        let mut newer = BTreeMap::<_, usize>::new();
        let mut outlived = Vec::new();
        for rollout in self.rollouts.values().rev() {
            let newer = newer.entry((&rollout.plan.tenant, &rollout.plan.sites)).or_default();
            if rollout.step.is_over() || *newer >= KEPT_FOR_SAME_SITES || planted::is(Bug::RolloutInForceForgotten) {
                outlived.push(rollout.number);
            } else if matches!(rollout.step, Step::Everywhere | Step::Done) {
                *newer += 1;
            }
        }
        outlived
    }

    fn forget(&mut self, number: u64) {
        let Some(forgotten) = self.rollouts.remove(&number) else { return };
        let floor = Floor { as_of: forgotten.since_ms, begun_ms: forgotten.begun_ms };
        for site in Vec::from_iter(self.meant(&forgotten.plan).map(str::to_owned)) {
            self.sites.entry(site).and_modify(|known| known.floor.raise(floor));
        }
        let mut later = self.rollouts.range_mut(number..).map(|(_, rollout)| rollout);
        let next = later.find(|next| !next.step.is_over() && next.plan.is_for_the_same(&forgotten.plan));
        if let Some(next) = next.filter(|_| !forgotten.step.is_over()) {
            next.is_oldest_kept = true;
        }
    }
}
