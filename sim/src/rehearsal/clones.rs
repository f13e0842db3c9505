//! A spare box that runs with a copy of a node's disk, beside that node.

use millpond_core::time::Span;

use super::{Rehearsal, TOKEN, host};
use crate::world::disk::DiskSpec;

/// Its machine leaves it so long before it is switched off, so that it can pass on what it has.
const IDLE_NS: u64 = 10_000_000_000;

impl Rehearsal {
    pub(super) fn start_clone(&mut self, of: usize, lasts: Span) {
        let original = &self.nodes[of];
        let name = format!("clone-{}-of-{}", self.nodes.len(), original.name);
        let id = self.world.add(host(&name, self.nodes.len() as u8 + 1, Some(DiskSpec::default())));
        if let Some((from, to)) = self.world.disk(original.host).zip(self.world.disk(id)) {
            to.restore(from.back_up());
        }
        let clone = original.cloned(name, id);
        let until = self.world.now().after((lasts.0.max(0) as u64).saturating_sub(IDLE_NS));
        self.floor.use_clone(&original.name, clone.addresses(TOKEN), until);
        self.nodes.push(clone);
        self.start(self.nodes.len() - 1);
    }

    /// They are the nodes after those of the scenario.
    pub(super) fn end_clones(&mut self) {
        self.floor.leave_clones();
        for at in self.plan.scenario.nodes.len()..self.nodes.len() {
            if !std::mem::replace(&mut self.nodes[at].is_destroyed, true) {
                self.power_off(at);
            }
        }
    }
}
