//! Tables with disks in memory. The value of a row is a number, and the greater one counts.

use millpond_core::time::{Mono, Span};
use proptest::prelude::*;

use super::*;

const NODES: usize = 3;

#[derive(Clone, Default)]
struct Disk {
    rows: BTreeMap<Key, Bytes>,
    births: BTreeMap<Key, Births>,
}

struct Node {
    origin: Origin,
    table: Table,
    disk: Disk,
    backup: Disk,
}

impl Node {
    fn new(number: u8) -> Node {
        let table = Table::new(u64::from(number) << 32);
        Node { origin: Origin([number; 16]), table, disk: Disk::default(), backup: Disk::default() }
    }

    fn restart(&mut self, run: u64) {
        self.table = Table::new(run << 8 | 1 << 60);
        let rows = self.disk.rows.iter().map(|(key, value)| Change::Row(key.clone(), Some(value.clone())));
        let births = self.disk.births.iter().map(|(key, births)| Change::Births(key.clone(), births.clone()));
        self.table.committed(&Vec::from_iter(rows.chain(births)));
        self.close_ended();
    }

    fn commit(&mut self, mut changes: Vec<Change>) {
        changes.extend(self.table.stage(&changes));
        for change in changes.clone() {
            match change {
                Change::Row(key, Some(value)) => _ = self.disk.rows.insert(key, value),
                Change::Row(key, None) => _ = self.disk.rows.remove(&key),
                Change::Births(key, births) if births.is_empty() => _ = self.disk.births.remove(&key),
                Change::Births(key, births) => _ = self.disk.births.insert(key, births),
            }
        }
        self.table.committed(&changes);
    }

    fn write(&mut self, key: &Key, value: Bytes) {
        if key.kind == Kind::Ended || self.disk.rows.get(key) < Some(&value) {
            self.commit(vec![Change::Row(key.clone(), Some(value))]);
        }
    }

    fn delete(&mut self, key: &Key) {
        let mut changes = self.table.ending(key);
        if key.kind.ends_when_deleted() {
            changes.clear();
        }
        changes.push(Change::Row(key.clone(), None));
        self.commit(changes);
    }

    fn close_ended(&mut self) {
        let keys = self.table.ended_rows();
        self.commit(keys.iter().map(|key| Change::Row(key.clone(), None)).collect());
        self.table.closed(&keys);
    }

    fn receive(&mut self, from: Origin, rows: Vec<Row>) {
        for (key, value) in self.table.admit(from, rows).expect("no other rows are being stored") {
            self.write(&key, value);
        }
        self.commit(self.table.missing_births(from));
        self.table.received(from);
        self.close_ended();
    }

    /// Compares and sends. Only the rows for which `arrives` holds reach the peer.
    fn send_to(&mut self, peer: &mut Node, mut arrives: impl FnMut() -> bool) {
        let link = self.table.link(peer.origin);
        let buckets = self.table.differing(Mono(0), link, peer.table.sums());
        for buckets in buckets.chunks(BUCKETS_AT_ONCE) {
            self.table.offer(link, buckets, &peer.table.hashes(buckets).into_iter().collect());
        }
        while self.table.has_unsent(link) {
            let batch = self.table.next_batch(link).expect("it is linked");
            let row = |(key, births): (Key, Births)| Row::new(key.clone(), self.disk.rows[&key].clone(), births);
            peer.receive(self.origin, batch.rows.into_iter().filter(|_| arrives()).map(row).collect());
        }
    }

    fn has(&self, key: &Key) -> bool {
        self.disk.rows.contains_key(key)
    }
}

fn key(kind: Kind, number: usize) -> Key {
    Key { kind, bytes: number.to_string().into() }
}

fn value(number: u8) -> Bytes {
    vec![number].into()
}

fn exchange(one: &mut Node, other: &mut Node) {
    one.send_to(other, || true);
    other.send_to(one, || true);
}

#[derive(Clone, Debug)]
enum Step {
    Create(Kind),
    Change(prop::sample::Index, u8),
    Delete(prop::sample::Index),
    /// To the node so many places on. Each bit says whether a row arrives.
    Send(usize, u64),
    Restart,
    BackUp,
    Restore,
    LoseDisk,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => prop::sample::select(vec![Kind::Alert, Kind::Command, Kind::Reported]).prop_map(Step::Create),
        2 => any::<(prop::sample::Index, u8)>().prop_map(|(row, value)| Step::Change(row, value)),
        2 => any::<prop::sample::Index>().prop_map(Step::Delete),
        6 => (1..NODES, prop_oneof![Just(u64::MAX), any::<u64>()]).prop_map(|(to, arrive)| Step::Send(to, arrive)),
        1 => Just(Step::Restart),
        1 => Just(Step::BackUp),
        1 => Just(Step::Restore),
        1 => Just(Step::LoseDisk),
    ]
}

proptest! {
    /// Node 0 keeps its disk. So the rows that it has deleted stay deleted, and those that it has had and no node has
    /// deleted stay too.
    #[test]
    fn tables_converge_under_loss_and_nothing_deleted_returns(steps in prop::collection::vec((0..NODES, step()), 0..80)) {
        let mut nodes = [0, 1, 2].map(Node::new);
        let mut deleted = BTreeSet::new();
        let mut deleted_at_first = BTreeSet::new();
        let mut seen_at_first = BTreeSet::new();
        for (number, (at, step)) in steps.into_iter().enumerate() {
            let node = &mut nodes[at];
            let keys = Vec::from_iter(node.disk.rows.keys().filter(|key| key.kind != Kind::Ended).cloned());
            match step {
                Step::Create(kind) => node.write(&key(kind, number), value(0)),
                Step::Change(row, to) if !keys.is_empty() => node.write(row.get(&keys), value(to)),
                Step::Delete(row) if !keys.is_empty() => {
                    let key = row.get(&keys);
                    node.delete(key);
                    deleted.insert(key.clone());
                    if at == 0 {
                        deleted_at_first.insert(key.clone());
                    }
                }
                Step::Send(on, mut arrive) => {
                    let [from, to] = nodes.get_disjoint_mut([at, (at + on) % NODES]).expect("two nodes");
                    from.send_to(to, || {
                        arrive = arrive.rotate_right(1);
                        arrive & 1 == 1
                    });
                }
                Step::BackUp => node.backup = node.disk.clone(),
                Step::Restore | Step::LoseDisk if at > 0 => {
                    node.disk = if matches!(step, Step::Restore) { node.backup.clone() } else { Disk::default() };
                    node.restart(number as u64);
                }
                _ => node.restart(number as u64),
            }
            prop_assert!(!deleted_at_first.iter().any(|key| nodes[0].has(key)));
            seen_at_first.extend(nodes[0].disk.rows.keys().cloned());
        }
        let [first, second, third] = &mut nodes;
        for _ in 0..2 {
            exchange(first, second);
            exchange(second, third);
        }
        for node in [second, third] {
            prop_assert_eq!(&node.disk.rows, &first.disk.rows);
            prop_assert_eq!(node.table.sums(), first.table.sums());
        }
        prop_assert!(!deleted_at_first.iter().any(|key| first.has(key)));
        prop_assert!(seen_at_first.difference(&deleted).all(|key| first.has(key)));
    }
}

#[test]
fn ended_births_take_a_range_for_each_row_that_lives() {
    let mut node = Node::new(1);
    for number in 0..1000 {
        node.write(&key(Kind::Alert, number), value(0));
        if number != 500 {
            node.delete(&key(Kind::Alert, number));
        }
    }
    assert_eq!(Vec::from_iter(node.table.ended.values().flat_map(RangeSet::iter)), [(1, 500), (502, 1000)]);
    assert_eq!(node.disk.births.len(), 1);
}

#[test]
fn a_row_from_the_backup_of_an_earlier_release_does_not_return() {
    let [mut north, mut west] = [1, 2].map(Node::new);
    let alert = key(Kind::Alert, 1);
    for (run, node) in [(1, &mut north), (2, &mut west)] {
        node.disk.rows.insert(alert.clone(), value(0));
        node.restart(run);
    }
    north.delete(&alert);
    west.send_to(&mut north, || true);
    assert!(!north.has(&alert));
    north.send_to(&mut west, || true);
    assert!(!west.has(&alert));
}

#[test]
fn a_key_that_is_used_again_begins_a_new_life() {
    let [mut north, mut west] = [1, 2].map(Node::new);
    let state = key(Kind::Reported, 1);
    north.write(&state, value(9));
    exchange(&mut north, &mut west);
    north.delete(&state);
    north.write(&state, value(1));
    exchange(&mut west, &mut north);
    assert_eq!([&north.disk.rows[&state], &west.disk.rows[&state]], [&value(1); 2]);
}

#[test]
fn rows_that_a_peer_does_not_want_are_offered_again_only_later() {
    let mut node = Node::new(1);
    node.write(&key(Kind::Note, 1), value(0));
    let link = node.table.link(Origin([2; 16]));
    let offers = [0, 2, 299, 300].map(|second| {
        let now = Mono(0).after(Span::from_secs(second));
        node.table.differing(now, link, &[0; BUCKETS]).len()
    });
    assert_eq!(offers, [1, 0, 0, 1]);
}

#[test]
fn a_peer_has_a_version_when_only_reported_states_are_left() {
    let mut node = Node::new(1);
    let link = node.table.link(Origin([2; 16]));
    let keys = [key(Kind::Alert, 1), key(Kind::Reported, 1)];
    for key in &keys {
        node.write(key, value(0));
        node.table.offer(link, &[key.bucket() as u8], &BTreeSet::new());
    }
    let batch = node.table.next_batch(link).expect("it is linked");
    assert_eq!(Vec::from_iter(batch.rows.iter().map(|(key, _)| key)), [&keys[0]]);
    node.table.confirm(link, batch.completes.expect("no alert is left"));
    assert_eq!(node.table.peers_with(node.table.version()), 1);
    assert!(node.table.has_unsent(link));
}
