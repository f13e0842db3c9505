//! Starts and ends faults.

use millpond_actors::journal::repair::{self, Repair};
use millpond_core::{schema::Pattern, time::Span};
use std::net::SocketAddr;

use super::{Rehearsal, SITE_PORT, TOKEN, Todo, calm, damage};
use crate::{
    scenario::{Fault, Way},
    site::Phase,
    world::{
        bucket::{Bucket, StoreSpec},
        clock::epoch,
        core::HostId,
        mishap::known_trip,
        net::LinkSpec,
    },
};

/// A panic hits one of this many next message handlers of actors.
const PANIC_WITHIN: u64 = 40;

impl Rehearsal {
    pub(super) fn inject(&mut self, number: usize) {
        let injection = self.injections[number].clone();
        let fault = &injection.fault;
        let at = fault.node().and_then(|name| self.nodes.iter().position(|node| node.name == name));
        let host = at.map_or(self.floor_host, |at| self.nodes[at].host);
        self.world.core().note(host, "fault", fault.name().as_bytes());
        let mut fault = injection.fault;
        if fault.is_state()
            && let Some(lasts) = fault.lasts_mut()
        {
            self.agenda.add(self.world.now().after(lasts.0.0.max(0) as u64), Todo::Undo(number));
            *self.under_way.entry((host.0, fault.name())).or_default() += 1;
        }
        match fault {
            Fault::PowerLoss { down, .. } => {
                let Some(at) = at.filter(|at| self.world.is_up(self.nodes[*at].host)) else { return };
                self.downtime.insert(at, down.0);
                match (injection.operations, self.world.disk(host)) {
                    (Some(operations), Some(disk)) => disk.die_in(operations),
                    _ => self.power_off(at),
                }
            }
            Fault::Wipe { down, cuts_to: Some(share), .. } => {
                let Some(at) = at else { return };
                self.downtime.insert(at, down.0);
                self.power_off(at);
                self.with_disk(host, |disk| {
                    let cut = damage::cut_journal(&*disk.power_on(), share);
                    disk.close();
                    self.world.core().note(host, "cut the journal", format!("{cut:?}").as_bytes());
                });
                let specs = &self.plan.scenario.nodes;
                if specs.iter().filter(|spec| spec.site.is_some() && spec.site == specs[at].site).count() < 2 {
                    self.repair(at);
                }
            }
            Fault::Forget { node, .. } => self.floor.forget_at(&node),
            Fault::Wipe { down, .. } => {
                let Some(at) = at else { return };
                self.downtime.insert(at, down.0);
                self.power_off(at);
                let backup = self.backups.remove(&number);
                self.nodes[at].lost_disks += u32::from(backup.is_none());
                // A scenario begins with its sites formed, so even a backup of its first moment is that of a member.
                if backup.is_some() {
                    self.admit(at);
                }
                if let Some(disk) = self.world.disk(host) {
                    disk.wipe();
                    backup.into_iter().for_each(|backup| disk.restore(backup));
                }
            }
            Fault::Destroy { removed, .. } => {
                let Some(at) = at else { return };
                self.nodes[at].is_destroyed = true;
                self.power_off(at);
                if let Some(after) = removed {
                    self.remove(at, after.0);
                }
            }
            Fault::Join { .. } => at.into_iter().for_each(|at| self.join(at)),
            Fault::Pause { .. } => self.world.pause(host),
            // The timeline has replaced these by faults of nodes.
            Fault::Blackout { .. } | Fault::Restore { .. } | Fault::NewAddresses { .. } => {}
            Fault::NewAddress { .. } => self.world.network().move_to_next_subnet(host),
            Fault::Clone { lasts, .. } => at.into_iter().for_each(|at| self.start_clone(at, lasts.0)),
            Fault::DeleteFiles { files, .. } => self.with_disk(host, |disk| disk.delete(&Pattern::new(&files))),
            Fault::Damage { share, down, .. } => {
                if let Some(at) = at.filter(|at| self.nodes[*at].phase() == Phase::Up) {
                    self.downtime.insert(at, down.0);
                    self.damage.insert(at, share);
                    self.nodes[at].stop(&mut self.world);
                }
            }
            Fault::Kill { down, .. } => {
                if let Some(at) = at.filter(|at| self.world.is_up(self.nodes[*at].host)) {
                    self.kill(at, down.0);
                }
            }
            Fault::Restart { down, .. } => {
                if let Some(at) = at.filter(|at| self.nodes[*at].phase() == Phase::Up) {
                    // A paused node runs again now, and may end by itself before it gets the signal.
                    self.world.resume(self.nodes[at].host);
                    if matches!(self.nodes[at].phase(), Phase::Ended(_)) {
                        self.look_at(self.nodes[at].host);
                    } else {
                        self.downtime.insert(at, down.0);
                        self.nodes[at].stop(&mut self.world);
                    }
                }
            }
            Fault::Partition { whom, only, .. } => {
                for (from, to) in self.parted(host, whom.as_deref(), only) {
                    self.world.network().cut(from, to);
                }
            }
            Fault::Link { loss, duplicate, reorder, latency, bytes_per_second, .. } => {
                let spec = LinkSpec { latency: (latency.0, latency.1), loss, duplicate, reorder, bytes_per_second };
                for other in self.others(host) {
                    self.world.network().set_both(host, other, spec);
                }
            }
            Fault::ClockStep { ahead, back, .. } => {
                self.world.clock(host).step(self.world.now(), Span(ahead.0.0 - back.0.0));
                self.note_clock(host);
            }
            Fault::ClockSetRight { .. } => {
                self.world.clock(host).set_right(self.world.now());
                self.note_clock(host);
            }
            Fault::ClockDrift { ppm, .. } => {
                self.world.clock(host).drift(self.world.now(), ppm);
                self.note_clock(host);
            }
            Fault::SlowDisk { sync, bytes_per_second, .. } => self.with_disk(host, |disk| {
                disk.set_sync_time((sync.0, sync.1));
                if let Some(bytes) = bytes_per_second {
                    disk.set_bytes_per_second(bytes);
                }
            }),
            Fault::FullDisk { leave_bytes, .. } => self.with_disk(host, |disk| disk.free_leave(leave_bytes)),
            Fault::LyingDisk { .. } => self.with_disk(host, |disk| disk.set_lies(true)),
            Fault::FlipBits { bits, .. } => self.with_disk(host, |disk| {
                disk.flip_bits(bits);
            }),
            Fault::FailingSyncs { syncs, .. } => self.with_disk(host, |disk| disk.fail_syncs(syncs)),
            Fault::PoorStore { refused, lied, duplicate, latency, .. } => {
                if let Some(store) = at.and_then(|at| self.nodes[at].store.as_ref()) {
                    store.set(StoreSpec { refused, lied, duplicate, latency: (latency.0, latency.1) });
                }
            }
            Fault::Rot { files, others, .. } => {
                if let Some(store) = at.and_then(|at| self.nodes[at].store.as_ref()) {
                    store.rot(files, |path| path.ends_with(".parquet"));
                    store.rot(others, |path| !path.ends_with(".parquet") && !path.contains("copies/"));
                }
            }
            Fault::Repair { .. } => {
                let Some(at) = at else { return };
                self.kill(at, Span::from_secs(1));
                self.repair(at);
            }
            Fault::Panic { actor, .. } => {
                let handlers = 1 + injection.at_ns % PANIC_WITHIN;
                self.world.mishaps(host).panic_in(handlers, actor);
            }
            Fault::Poison { device, place, .. } => {
                if let Some(place) = known_trip(&place) {
                    self.world.mishaps(host).poison(place, &device);
                }
            }
            Fault::Silence { fleet, share, .. } => {
                let floor = self.floor.clone();
                self.world.enter(self.floor_host, || floor.silence(&fleet, share));
            }
            Fault::ReconnectStorm { fleet } => {
                let floor = self.floor.clone();
                self.world.enter(self.floor_host, || floor.storm(&fleet));
            }
            Fault::FailingReceiver { receiver, .. } => self.floor.fail_receiver(&receiver, true),
        }
    }

    /// Ends a fault, unless another of its kind is still active.
    pub(super) fn undo(&mut self, number: usize) {
        let fault = self.injections[number].fault.clone();
        let at = fault.node().and_then(|name| self.nodes.iter().position(|node| node.name == name));
        let host = at.map_or(self.floor_host, |at| self.nodes[at].host);
        if let Fault::Partition { whom, only, .. } = &fault {
            // The network counts the faults that cut each link.
            for (from, to) in self.parted(host, whom.as_deref(), *only) {
                self.world.network().heal(from, to);
            }
        }
        let left = self.under_way.entry((host.0, fault.name())).or_default();
        *left = left.saturating_sub(1);
        if *left > 0 {
            return;
        }
        self.world.core().note(host, "fault over", fault.name().as_bytes());
        match fault {
            Fault::Link { .. } => {
                for other in self.others(host) {
                    self.world.network().set_both(host, other, calm());
                }
            }
            Fault::ClockDrift { .. } => {
                let ppm = at.map_or(0.0, |at| self.plan.scenario.nodes[at].clock.drift_ppm);
                self.world.clock(host).drift(self.world.now(), ppm);
                self.note_clock(host);
            }
            Fault::Pause { .. } => self.resume(host),
            Fault::Clone { .. } => self.end_clones(),
            Fault::SlowDisk { .. } => self.reset_disk_speed(host),
            Fault::FullDisk { .. } => self.with_disk(host, |disk| disk.set_fill(0)),
            Fault::LyingDisk { .. } => self.with_disk(host, |disk| disk.set_lies(false)),
            Fault::PoorStore { .. } => {
                if let Some(store) = at.and_then(|at| self.nodes[at].store.as_ref()) {
                    store.set(StoreSpec::CALM);
                }
            }
            Fault::Silence { fleet, .. } => {
                let floor = self.floor.clone();
                self.world.enter(self.floor_host, || floor.silence(&fleet, 0.0));
            }
            Fault::FailingReceiver { receiver, .. } => self.floor.fail_receiver(&receiver, false),
            _ => {}
        }
    }

    /// An operator repairs the journal of a node that is down.
    fn repair(&mut self, at: usize) {
        let host = self.nodes[at].host;
        let now = self.world.now();
        let Some(disk) = self.world.disk(host) else { return };
        let now_ms = epoch().as_millis() + (now.0 / 1_000_000) as i64;
        let outcome = match repair::repair_journal(&disk.power_on(), now_ms) {
            Ok(Repair::NotNeeded) => "the journal was sound".to_owned(),
            Ok(Repair::Done { repaired, .. }) => format!(
                "the journal was repaired: incarnation {}, {} receipts for what is lost, {} damaged places",
                repaired.incarnation.0,
                repaired.lost.len(),
                repaired.damage.len()
            ),
            Err(error) => format!("the journal could not be repaired: {error}"),
        };
        disk.close();
        self.world.core().note(host, "repair", outcome.as_bytes());
        self.repairs[at].push((now, outcome));
    }

    fn resume(&mut self, host: HostId) {
        if self.world.resume(host) {
            self.look_at(host);
        }
    }

    fn join(&mut self, at: usize) {
        self.admit(at);
        self.start(at);
    }

    /// The first node of the site admits another one.
    fn admit(&mut self, at: usize) {
        let specs = &self.plan.scenario.nodes;
        let first = specs.iter().position(|spec| spec.site == specs[at].site && spec.name != specs[at].name);
        self.nodes[at].admitted_by =
            first.map(|first| SocketAddr::new(self.world.network().address(self.nodes[first].host), SITE_PORT));
    }

    /// An operator removes a destroyed node from its site.
    fn remove(&self, at: usize, after: Span) {
        let specs = &self.plan.scenario.nodes;
        let peers =
            self.nodes.iter().zip(specs).filter(|(node, spec)| !node.is_destroyed && spec.site == specs[at].site);
        let peers = peers.map(|(node, _)| node.addresses(TOKEN)).collect();
        if let Some(env) = &self.floor_env {
            self.world.enter(self.floor_host, || self.floor.remove(env, &specs[at].name, after, peers));
        }
    }

    /// The pairs of source and destination that a partition of a node blocks.
    fn parted(&self, host: HostId, whom: Option<&str>, only: Option<Way>) -> Vec<(HostId, HostId)> {
        let others =
            self.others(host).into_iter().filter(|other| whom.is_none_or(|name| self.world.name(*other) == name));
        let ways = others.flat_map(|other| [(Way::In, (other, host)), (Way::Out, (host, other))]);
        ways.filter(|(way, _)| only.is_none_or(|only| only == *way)).map(|(_, way)| way).collect()
    }

    /// Starts a node that is down.
    pub(super) fn start(&mut self, at: usize) {
        let host = self.nodes[at].host;
        if self.world.is_up(host) || self.nodes[at].is_destroyed {
            return;
        }
        if let Some((share, disk)) = self.damage.remove(&at).zip(self.world.disk(host)) {
            let mut rng = self.world.core().rng(&format!("damage/{}", self.world.now().0));
            let flipped = damage::flip_values(&*disk.power_on(), share, &mut rng).unwrap_or(0);
            disk.close();
            self.world.core().note(host, "damaged values", &flipped.to_le_bytes());
        }
        self.nodes[at].start(&mut self.world);
        // It may have failed at once.
        if matches!(self.nodes[at].phase(), Phase::Ended(_)) {
            self.look_at(host);
        }
    }

    pub(super) fn back_up(&mut self, number: usize) {
        let node =
            self.injections[number].fault.node().and_then(|name| self.nodes.iter().find(|node| node.name == name));
        let disk = node.and_then(|node| self.world.disk(node.host));
        self.backups.extend(disk.map(|disk| (number, disk.back_up())));
    }

    /// The end of all faults: devices stop measuring, and nodes that are down come up.
    pub(super) fn heal(&mut self) {
        self.world.core().note(self.floor_host, "heal", &[]);
        self.world.network().heal_all();
        self.end_clones();
        for host in self.nodes.iter().map(|node| node.host).collect::<Vec<_>>() {
            for other in self.others(host) {
                self.world.network().set_both(host, other, calm());
            }
            self.with_disk(host, |disk| {
                disk.die_in(u64::MAX);
                disk.set_fill(0);
                disk.set_lies(false);
                disk.fail_syncs(0);
            });
            self.reset_disk_speed(host);
            self.world.mishaps(host).panic_in(0, None);
        }
        for at in 0..self.nodes.len() {
            self.resume(self.nodes[at].host);
        }
        self.stores().for_each(|store| store.set(StoreSpec::CALM));
        self.under_way.clear();
        for name in self.receivers.keys() {
            self.floor.fail_receiver(name, false);
        }
        let floor = self.floor.clone();
        self.world.enter(self.floor_host, || floor.stop_measuring());
        // Cancels power losses that have not happened yet. Nodes that are not already stopping stay up.
        let nodes = &self.nodes;
        self.downtime.retain(|at, _| nodes[*at].phase() == Phase::Stopping);
        for at in 0..self.nodes.len() {
            if !self.world.is_up(self.nodes[at].host) && !self.awaited.contains(&at) {
                self.start_after(at, Span::ZERO);
            }
        }
    }

    pub(super) fn power_off(&mut self, at: usize) {
        let host = self.nodes[at].host;
        self.world.power_off(host);
        self.nodes[at].gone(self.world.now());
        let pause = self.downtime.remove(&at).unwrap_or(self.nodes[at].restart);
        self.start_after(at, pause);
    }

    pub(super) fn kill(&mut self, at: usize, pause: Span) {
        self.world.kill(self.nodes[at].host);
        self.nodes[at].gone(self.world.now());
        self.start_after(at, pause);
    }

    pub(super) fn start_after(&mut self, at: usize, pause: Span) {
        self.awaited.insert(at);
        self.agenda.add(self.world.now().after(pause.0.max(0) as u64), Todo::Start(at));
    }

    fn others(&self, host: HostId) -> Vec<HostId> {
        let all = [self.floor_host]
            .into_iter()
            .chain(self.nodes.iter().map(|node| node.host))
            .chain(self.receivers.values().copied())
            .chain(self.stores().map(Bucket::host));
        all.filter(|other| *other != host).collect()
    }

    fn stores(&self) -> impl Iterator<Item = &Bucket> {
        self.nodes.iter().filter_map(|node| node.store.as_ref())
    }

    fn with_disk(&self, host: HostId, f: impl FnOnce(&crate::world::disk::Disk)) {
        if let Some(disk) = self.world.disk(host) {
            f(disk);
        }
    }

    fn reset_disk_speed(&self, host: HostId) {
        let Some(at) = self.nodes().iter().position(|node| node.host == host) else { return };
        let settings = &self.plan.scenario.nodes[at].disk;
        self.with_disk(host, |disk| {
            disk.set_sync_time((settings.sync.0, settings.sync.1));
            disk.set_bytes_per_second(settings.bytes_per_second);
        });
    }

    fn note_clock(&mut self, host: HostId) {
        let now = self.world.now();
        if let Some(at) = self.nodes.iter().position(|node| node.host == host) {
            self.clock_errors[at].push((now, self.world.clock(host).error(now).0));
        }
    }
}
