//! What goes wrong with nodes, disks and links.

use rand::RngExt;

use super::{
    plan::{Ack, CALM, Ms, pick},
    world::{Disk, Event, World},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub enum Fault {
    Crash,
    Wipe,
    /// The first one makes a backup, the next one restores it.
    Restore,
    /// For good. The node may be removed later.
    Destroy,
    Isolate,
    /// In both directions, or in one.
    CutLink,
    LossyLink,
    SlowDisk,
    FullDisk,
}

impl World {
    pub(super) fn inject(&mut self) {
        self.after_up_to(2 * self.plan.fault_every, Event::Fault);
        let node = self.rng.random_range(0..self.plan.nodes);
        if self.plan.faults.is_empty() || self.nodes[node].broker.is_none() {
            return;
        }
        let fault = pick(&mut self.rng, &self.plan.faults);
        let other = self.rng.random_range(0..self.plan.nodes);
        let until = (self.now + pick(&mut self.rng, &[200, 1500, 5000, 14_000])).min(CALM);
        self.trace(|_| format!("FAULT {fault:?} N{node} other N{other} until {until}"));
        self.model.fault_until(until);
        match fault {
            Fault::Crash => self.stop_until(node, until),
            Fault::Wipe => self.replace_disk(node, Disk::default(), until),
            Fault::Restore if self.nodes[node].backup.facts.is_empty() => {
                self.nodes[node].backup = self.nodes[node].disk.clone();
            }
            Fault::Restore => self.replace_disk(node, self.nodes[node].backup.clone(), until),
            Fault::Destroy => self.destroy(node, until),
            Fault::Isolate => {
                for peer in 0..self.plan.nodes {
                    self.cut(node, peer, until);
                    self.cut(peer, node, until);
                }
            }
            Fault::CutLink => {
                self.cut(node, other, until);
                if self.rng.random_bool(0.7) {
                    self.cut(other, node, until);
                }
            }
            Fault::LossyLink => {
                self.links[node][other].lossy_until = until;
                self.links[other][node].lossy_until = until;
            }
            Fault::SlowDisk => self.nodes[node].slow_until = until,
            Fault::FullDisk => self.nodes[node].full_until = until,
        }
    }

    fn cut(&mut self, from: usize, to: usize, until: Ms) {
        self.links[from][to].cut_until = self.links[from][to].cut_until.max(until);
    }

    fn stop_until(&mut self, node: usize, until: Ms) {
        self.crash(node);
        self.after(until - self.now, Event::Start(node));
    }

    fn replace_disk(&mut self, node: usize, disk: Disk, until: Ms) {
        self.stop_until(node, until);
        self.nodes[node].disk = disk;
        self.model.disk_lost(self.now, node);
    }

    fn destroy(&mut self, node: usize, until: Ms) {
        if self.plan.nodes == 1 || self.nodes.iter().any(|node| node.is_destroyed) {
            return;
        }
        self.crash(node);
        self.nodes[node].is_destroyed = true;
        self.model.disk_lost(self.now, node);
        let is_needed = self.plan.ack == Ack::Site && self.plan.nodes - 2 < self.plan.replicas;
        if is_needed || self.rng.random_bool(0.3) {
            self.after(until - self.now, Event::Remove(node));
        }
    }
}
