//! Simulated nodes with documents, slow disks, and a network that loses messages and has partitions.

use std::collections::{BTreeMap, BTreeSet};

use automerge::{Automerge, Change, ChangeHash, sync::Message};
use millpond_core::{ids::Origin, time::Mono};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    documents::{Documents, Effect, Input, Kind, OPS_MAX, SaveId, Slot, doc::Rows, message::Said, value::Stamped},
    testing::Network,
};

pub const MS: u64 = 1_000_000;

pub fn origin(node: usize) -> Origin {
    Origin([node as u8 + 1; 16])
}

enum Due {
    Heard { from: usize, to: usize, link: u64, bytes: Vec<u8> },
    Saved { node: usize, life: u64, id: SaveId, rows: Rows, changes: BTreeSet<ChangeHash> },
    Tick { node: usize, life: u64 },
}

pub struct Machine {
    pub life: u64,
    pub docs: Option<Documents>,
    pub disk: BTreeMap<Vec<u8>, Vec<u8>>,
    on_disk: BTreeSet<ChangeHash>,
    disk_free_at: u64,
    /// The error of its wall clock.
    pub skew_ms: i64,
    pub changed: Vec<(u64, Kind, String)>,
}

pub struct Site {
    /// Its time is in nanoseconds.
    network: Network<Due>,
    pub machines: Vec<Machine>,
    pub rng: StdRng,
    pub loss: f64,
    /// The number of operations after which a document starts its next epoch.
    pub ops_max: u64,
    pub bytes_sent: u64,
    /// Own changes that were sent before they were on disk.
    pub early: u64,
    /// The best value of each key that any node had on disk.
    ever: BTreeMap<(Slot, String), Stamped>,
}

impl Site {
    pub fn new(seed: u64, count: usize) -> Site {
        let mut rng = StdRng::seed_from_u64(seed);
        let machines = (0..count).map(|_| Machine {
            life: 0,
            docs: None,
            disk: BTreeMap::new(),
            on_disk: BTreeSet::new(),
            disk_free_at: 0,
            skew_ms: rng.random_range(-3_000..3_000),
            changed: Vec::new(),
        });
        let machines = machines.collect();
        let mut site = Site {
            network: Network::default(),
            machines,
            rng,
            loss: 0.0,
            ops_max: OPS_MAX,
            bytes_sent: 0,
            early: 0,
            ever: BTreeMap::new(),
        };
        (0..count).for_each(|node| site.start(node));
        site.heal();
        site
    }

    /// Sets the number of operations that starts a new epoch.
    pub fn limit_operations(&mut self, ops_max: u64) {
        self.ops_max = ops_max;
        for node in 0..self.machines.len() {
            self.edit(node, |docs, _, _| docs.ops_max = ops_max);
        }
    }

    pub fn now(&self) -> u64 {
        self.network.now
    }

    pub fn start(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        if machine.docs.is_some() {
            return;
        }
        machine.life += 1;
        let life = machine.life;
        let mut docs = Documents::new(origin(node), life, machine.disk.clone());
        docs.ops_max = self.ops_max;
        machine.docs = Some(docs);
        assert_eq!(machine.docs.as_ref().map(|docs| docs.counts().unreadable), Some(0));
        self.network.after(1, Due::Tick { node, life });
    }

    /// Data that was being written is lost.
    pub fn crash(&mut self, node: usize) {
        self.machines[node].docs = None;
        for other in 0..self.machines.len() {
            self.cut(node, other);
        }
    }

    pub fn lose_disk(&mut self, node: usize) {
        self.crash(node);
        self.machines[node].disk.clear();
        self.machines[node].on_disk.clear();
    }

    pub fn cut(&mut self, a: usize, b: usize) {
        if self.network.disconnect(a, b) {
            self.give(a, Input::PeerDown(origin(b)));
            self.give(b, Input::PeerDown(origin(a)));
        }
    }

    pub fn connect(&mut self, a: usize, b: usize) {
        let up = |node: usize| self.machines[node].docs.is_some();
        if !up(a) || !up(b) || self.network.connect(a, b).is_none() {
            return;
        }
        self.give(a, Input::PeerUp(origin(b)));
        self.give(b, Input::PeerUp(origin(a)));
    }

    pub fn heal(&mut self) {
        let count = self.machines.len();
        (0..count).flat_map(|a| (0..a).map(move |b| (a, b))).for_each(|(a, b)| self.connect(a, b));
    }

    pub fn docs(&self, node: usize) -> &Documents {
        self.machines[node].docs.as_ref().expect("it runs")
    }

    /// Edits documents on a running node.
    pub fn edit<T>(&mut self, node: usize, edit: impl FnOnce(&mut Documents, Mono, i64) -> T) -> Option<T> {
        let wall_ms = 1_790_000_000_000 + (self.network.now / MS) as i64 + self.machines[node].skew_ms;
        let now = Mono(self.network.now);
        self.machines[node].docs.as_mut().map(|docs| edit(docs, now, wall_ms))
    }

    fn give(&mut self, node: usize, input: Input<'_>) {
        let Some(docs) = self.machines[node].docs.as_mut() else { return };
        let mut effects = Vec::new();
        docs.handle(Mono(self.network.now), input, &mut effects);
        for effect in effects {
            match effect {
                Effect::Save { id, rows } => {
                    let docs = self.machines[node].docs.as_ref().expect("it runs");
                    let slot = docs.saves.get(&id).expect("a save of ours").0;
                    let changes = docs.docs[&slot].history.get_changes(&[]).iter().map(Change::hash).collect();
                    let free =
                        self.machines[node].disk_free_at.max(self.network.now) + self.rng.random_range(MS..30 * MS);
                    self.machines[node].disk_free_at = free;
                    let life = self.machines[node].life;
                    self.network.after(free - self.network.now, Due::Saved { node, life, id, rows, changes });
                }
                Effect::Send { to, bytes } => {
                    self.bytes_sent += bytes.len() as u64;
                    self.early += u64::from(!self.is_durable(node, &bytes));
                    let to = usize::from(to.0[0]) - 1;
                    let Some(link) = self.network.link(node, to) else { continue };
                    if !self.rng.random_bool(self.loss) {
                        let travel = self.rng.random_range(MS / 5..8 * MS);
                        self.network.after(travel, Due::Heard { from: node, to, link, bytes });
                    }
                }
                Effect::Changed(kind, name) => self.machines[node].changed.push((self.network.now, kind, name)),
            }
        }
    }

    /// Whether all changes of the sender in a message are on its disk.
    fn is_durable(&self, node: usize, bytes: &[u8]) -> bool {
        let docs = self.machines[node].docs.as_ref().expect("it runs");
        let changes = match Said::decode(bytes).expect("what is sent can be read") {
            Said::Changes { changes, .. } => {
                changes.iter().map(|bytes| Change::from_bytes(bytes.to_vec()).expect("a change")).collect()
            }
            Said::Sync { parts: 1, bytes, .. } => {
                let message = Message::decode(&bytes).expect("a message");
                let mut all = Automerge::new();
                let mut changes = Vec::new();
                for chunk in message.changes.iter() {
                    match Change::from_bytes(chunk.to_vec()) {
                        Ok(change) => changes.push(change),
                        Err(_) => drop(all.load_incremental(chunk)),
                    }
                }
                changes.extend(all.get_changes(&[]));
                changes
            }
            _ => Vec::new(),
        };
        let mut own = changes.iter().filter(|change| *change.actor_id() == docs.actor);
        own.all(|change| self.machines[node].on_disk.contains(&change.hash()))
    }

    pub fn run(&mut self, ms: u64) {
        let until = self.network.now + ms * MS;
        while let Some(due) = self.network.next(until) {
            match due {
                Due::Heard { from, to, link, bytes } => {
                    if self.network.link(from, to) == Some(link) {
                        self.give(to, Input::Heard { from: origin(from), bytes: &bytes });
                    }
                }
                Due::Saved { node, life, id, rows, changes } => {
                    if self.machines[node].life == life && self.machines[node].docs.is_some() {
                        self.write(node, rows, changes);
                        self.give(node, Input::Saved(id));
                        self.remember(node);
                    }
                }
                Due::Tick { node, life } => {
                    if self.machines[node].life == life && self.machines[node].docs.is_some() {
                        self.give(node, Input::Tick);
                        let next =
                            self.docs(node).next_due().0.clamp(self.network.now + MS, self.network.now + 50 * MS);
                        self.network.after(next - self.network.now, Due::Tick { node, life });
                    }
                }
            }
        }
    }

    fn write(&mut self, node: usize, rows: Rows, changes: BTreeSet<ChangeHash>) {
        let machine = &mut self.machines[node];
        machine.on_disk.extend(changes);
        for (key, value) in rows {
            match value {
                Some(value) => drop(machine.disk.insert(key, value)),
                None => drop(machine.disk.remove(&key)),
            }
        }
    }

    fn remember(&mut self, node: usize) {
        let docs = self.machines[node].docs.as_ref().expect("it runs");
        for doc in docs.docs.values().filter(|doc| doc.is_durable()) {
            for (key, value) in doc.view.iter().filter(|(key, _)| !doc.pending.contains_key(*key)) {
                let is_life = doc.slot.kind == Kind::Registry && !key.contains('/');
                let best = self.ever.entry((doc.slot, key.clone())).or_insert_with(|| value.clone());
                if value.beats(best, is_life) {
                    *best = value.clone();
                }
            }
        }
    }

    pub fn agrees(&self) -> bool {
        let state = |docs: &Documents| {
            let pending = docs.docs.values().any(|doc| doc.pending_since.is_some() || !doc.is_durable());
            (pending, docs.sum(), Vec::from_iter(Kind::ALL.iter().map(|kind| docs.head(*kind))))
        };
        let mut states = self.machines.iter().filter_map(|machine| machine.docs.as_ref()).map(state);
        let first = states.next().expect("somebody runs");
        !first.0 && states.all(|state| state == first)
    }

    /// Starts and connects all nodes. Returns the milliseconds until they agree, or `None` when that takes too long.
    pub fn settles_within(&mut self, ms: u64) -> Option<u64> {
        let start = self.network.now;
        self.loss = 0.0;
        (0..self.machines.len()).for_each(|node| self.start(node));
        self.heal();
        while !self.agrees() {
            if self.network.now - start > ms * MS {
                return None;
            }
            self.run(50);
        }
        Some((self.network.now - start) / MS)
    }

    /// Keys with a value that was on a node's disk and does not win now, although no other value beats it.
    pub fn lost(&self) -> Vec<String> {
        let docs = self.docs(0);
        let is_lost = |slot: &Slot, key: &String, best: &Stamped| {
            let Some(doc) = docs.docs.get(slot) else { return true };
            let is_life = slot.kind == Kind::Registry && !key.contains('/');
            !docs.is_gone(doc.slot.kind, key)
                && doc.view.get(key).is_none_or(|value| best.beats(value, is_life) && best.says() != value.says())
        };
        let lost = self.ever.iter().filter(|((slot, key), best)| is_lost(slot, key, best));
        lost.map(|((slot, key), _)| format!("{slot} {key}")).collect()
    }
}
