//! The simulated world: one heap of future events, one executor per host, and simulated time, network and disks.
//!
//! The world pops the next event from its heap, passes it to its host, and runs that host's tasks until all are
//! blocked. Nothing else advances the time. Everything runs on one thread. Each choice (the latency of a datagram, the
//! order of two events in the same nanosecond, the sectors that a failing disk has written) is drawn from random
//! streams derived from the seed. So a run is a function of the seed and of the calls to the world.
//!
//! Invariants:
//! 1. Time never goes backwards, and does not advance while tasks run.
//! 2. An event for one boot of a host never reaches another boot.
//! 3. When a host loses power, its tasks are dropped, its streams are cut, and its unsynced writes are torn.
//! 4. Hosts share nothing but the network.

pub mod bucket;
pub mod clock;
pub mod core;
pub mod disk;
pub mod mishap;
pub mod net;
mod runtime;
mod task;
pub mod trace;

use std::{
    cell::Cell,
    net::IpAddr,
    sync::{Arc, atomic::AtomicU64},
};

use millpond_core::time::Span;
use millpond_env::Env;

use self::{
    clock::{Drifting, HostClock},
    core::{Act, Core, Due, HostId, Instant, Place},
    disk::{Disk, DiskSpec},
    mishap::InjectedPanics,
    net::Network,
    runtime::HostRuntime,
    task::{HostBlocking, HostTrace, RuntimeSpawner, SeededEntropy},
};

thread_local! {
    static RUNNING: Cell<Option<(HostId, Instant)>> = const { Cell::new(None) };
}

/// The host whose code this thread is running, and the true time. It tells whose a line of the log is.
pub fn running() -> Option<(HostId, Instant)> {
    RUNNING.get()
}

/// The specification of a host.
#[derive(Clone, Debug)]
pub struct HostSpec {
    /// The name by which other hosts reach it.
    pub name: String,
    pub address: IpAddr,
    pub clock_offset: Span,
    pub clock_ppm: f64,
    /// None: a host without a disk, such as the floor with its devices.
    pub disk: Option<DiskSpec>,
}

pub struct World {
    core: Arc<Core>,
    network: Network,
    hosts: Vec<Host>,
}

/// A machine that may be on or off.
struct Host {
    name: String,
    boots: u32,
    up: Option<Up>,
    drifting: Arc<Drifting>,
    disk: Option<Disk>,
    mishaps: Arc<InjectedPanics>,
}

struct Up {
    place: Place,
    runtime: HostRuntime,
    /// While it is paused: the events that wait for it.
    held: Option<Vec<Due>>,
}

impl World {
    /// `yield_share` is the probability that an actor's handler yields to other tasks.
    pub fn new(seed: u64, yield_share: f64) -> World {
        let core = Core::new(seed, yield_share);
        World { network: Network::new(core.clone()), core, hosts: Vec::new() }
    }

    pub fn core(&self) -> &Arc<Core> {
        &self.core
    }

    pub fn network(&self) -> &Network {
        &self.network
    }

    pub fn now(&self) -> Instant {
        self.core.now()
    }

    /// Adds a host; its power is off.
    pub fn add(&mut self, spec: HostSpec) -> HostId {
        let id = HostId(self.hosts.len() as u32);
        self.network.add_host(id, &spec.name, spec.address);
        self.hosts.push(Host {
            disk: spec.disk.map(|disk| Disk::new(self.core.clone(), id, &spec.name, disk)),
            name: spec.name,
            boots: 0,
            up: None,
            drifting: Drifting::new(spec.clock_offset, spec.clock_ppm),
            mishaps: Arc::new(InjectedPanics::default()),
        });
        id
    }

    pub fn name(&self, host: HostId) -> &str {
        &self.hosts[host.0 as usize].name
    }

    /// In the order of their ids.
    pub fn names(&self) -> Vec<String> {
        self.hosts.iter().map(|host| host.name.clone()).collect()
    }

    pub fn is_up(&self, host: HostId) -> bool {
        self.hosts[host.0 as usize].up.is_some()
    }

    pub fn boots(&self, host: HostId) -> u32 {
        self.hosts[host.0 as usize].boots
    }

    pub fn clock(&self, host: HostId) -> &Drifting {
        &self.hosts[host.0 as usize].drifting
    }

    pub fn disk(&self, host: HostId) -> Option<&Disk> {
        self.hosts[host.0 as usize].disk.as_ref()
    }

    pub fn mishaps(&self, host: HostId) -> &InjectedPanics {
        &self.hosts[host.0 as usize].mishaps
    }

    /// Powers on a host and returns its `Env`. Nothing runs there yet.
    ///
    /// # Panics
    /// When it is on already.
    pub fn boot(&mut self, id: HostId) -> Env {
        let host = &mut self.hosts[id.0 as usize];
        assert!(host.up.is_none(), "{} is on already", host.name);
        let place = Place { host: id, boot: host.boots };
        host.boots += 1;
        self.core.set_live(id, Some(place.boot));
        self.core.note(id, "boot", &place.boot.to_le_bytes());
        self.network.attach(place);
        let runtime = HostRuntime::new();
        let behind = Arc::new(AtomicU64::new(0));
        let disk = host.disk.clone();
        let env = Env {
            clock: Arc::new(HostClock::new(self.core.clone(), place, host.drifting.clone(), behind.clone())),
            net: self.network.net(place),
            disk: disk.as_ref().map_or_else(disk::none, Disk::power_on),
            entropy: Arc::new(SeededEntropy { core: self.core.clone(), place, calls: Default::default() }),
            spawner: Arc::new(RuntimeSpawner(runtime.handle())),
            blocking: Arc::new(HostBlocking::new(self.core.clone(), place, disk, behind)),
            trace: Arc::new(HostTrace { core: self.core.clone(), place, mishaps: host.mishaps.clone() }),
            state_files: Default::default(),
            proxies: Default::default(),
            judge: Arc::default(),
            losses: Arc::default(),
            shared_files: Default::default(),
        };
        host.up = Some(Up { place, runtime, held: None });
        env
    }

    /// Runs `f` on a host that is on, and then its tasks.
    pub fn enter(&self, host: HostId, f: impl FnOnce()) {
        if let Some(up) = &self.hosts[host.0 as usize].up {
            self.drive(up, f);
        }
    }

    /// Nothing runs on the host until it resumes. Its clocks go on.
    pub fn pause(&mut self, host: HostId) {
        if let Some(up) = &mut self.hosts[host.0 as usize].up {
            up.held.get_or_insert_default();
        }
    }

    /// Gives a paused host the events that have waited for it, in their order. Returns whether it was paused.
    pub fn resume(&mut self, host: HostId) -> bool {
        let held = self.hosts[host.0 as usize].up.as_mut().and_then(|up| up.held.take());
        let Some((up, held)) = self.hosts[host.0 as usize].up.as_ref().zip(held) else { return false };
        for due in held {
            self.deliver(up, due);
        }
        true
    }

    fn drive(&self, up: &Up, first: impl FnOnce()) {
        RUNNING.set(Some((up.place.host, self.now())));
        up.runtime.drive(first);
        RUNNING.set(None);
    }

    /// Returns `false` for a timer that was canceled.
    fn deliver(&self, up: &Up, due: Due) -> bool {
        if matches!(&due.act, Act::Ring(alarm) if alarm.is_over()) {
            return false;
        }
        self.core.note(up.place.host, due.kind, &[]);
        match due.act {
            Act::Ring(alarm) => self.drive(up, || alarm.ring()),
            Act::Run(act) => self.drive(up, act),
        }
        true
    }

    /// Cuts the power: tasks end immediately, streams break, and unsynced writes may or may not survive.
    pub fn power_off(&mut self, id: HostId) {
        if self.end(id, "power off")
            && let Some(disk) = &self.hosts[id.0 as usize].disk
        {
            disk.power_off();
        }
    }

    /// Ends the host's process. Its writes survive, as they do in an operating system's page cache.
    pub fn kill(&mut self, id: HostId) {
        if self.end(id, "kill")
            && let Some(disk) = &self.hosts[id.0 as usize].disk
        {
            disk.close();
        }
    }

    fn end(&mut self, id: HostId, how: &'static str) -> bool {
        let Some(up) = self.hosts[id.0 as usize].up.take() else { return false };
        self.core.set_live(id, None);
        self.core.note(id, how, &up.place.boot.to_le_bytes());
        if let Some(disk) = &self.hosts[id.0 as usize].disk {
            disk.freeze();
        }
        self.network.detach(id, how == "kill");
        up.runtime.drop_all();
        true
    }

    /// Processes the next event, if it is due by `until`, and returns its host. Without such an event, it advances the
    /// time to `until` and returns `None`.
    pub fn step(&mut self, until: Instant) -> Option<Option<HostId>> {
        loop {
            let Some(due) = self.core.pop(until) else {
                self.core.skip_to(until);
                return None;
            };
            let Some(place) = due.to else {
                if let Act::Run(act) = due.act {
                    act();
                }
                return Some(None);
            };
            let host = place.host.0 as usize;
            let Some(up) = self.hosts[host].up.as_mut().filter(|up| up.place == place) else { continue };
            if let Some(held) = &mut up.held {
                held.push(due);
            } else if self.hosts[host].up.as_ref().is_some_and(|up| self.deliver(up, due)) {
                return Some(Some(place.host));
            }
        }
    }
}

impl Drop for World {
    /// Hosts are dropped one by one, so that none runs while another is half dropped. Memory in a program's reference
    /// cycles leaks until the process ends, but the contents of its disk must not.
    fn drop(&mut self) {
        for id in 0..self.hosts.len() {
            self.end(HostId(id as u32), "end");
        }
        self.hosts.iter().filter_map(|host| host.disk.as_ref()).for_each(Disk::wipe);
        self.core.end();
    }
}
