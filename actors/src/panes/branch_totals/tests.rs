use std::sync::Arc;

use millpond_core::{
    batch::{BatchBuilder, DeviceRef},
    record::{self, LeftOut, RecordKind},
    value::Value,
    window::{self, Slicer, WindowEffect},
};
use millpond_env::testing::Memory;
use millpond_store::{Append, Commit, Options, Store};

use super::*;
use crate::{panes::site_windows::Shares, pipeline::failover};

const NODE: Origin = Origin([1; 16]);
const TRUNK: Incarnation = Incarnation(1);

fn spec() -> WindowSpec {
    toml::from_str("name = 'total'\nsize = '1s'\nby = 'site'\nbound = '0s'\naggregates = ['sum']").expect("a window")
}

/// The closed partial pane of a node that has seen these values in a second.
pub(crate) fn pane(second: i64, values: &[f64]) -> Pane {
    let mut builder = BatchBuilder::default();
    for (at, value) in values.iter().map(|value| (second, *value)).chain([(second + 1, 0.0)]) {
        builder.begin("press");
        builder.time(Timestamp::from_millis(at * 1000));
        builder.cell("power", Value::F64(value));
        builder.end();
    }
    let now = Timestamp::from_millis(9_000_000);
    let device = DeviceRef { index: 0, device_type: DeviceRef::UNTYPED };
    let mut slicer = Slicer::new(Arc::new(spec()), &[]).expect("a window");
    let mut deltas = Vec::new();
    slicer.apply(&builder.finish()[0], &[device], None, now, &mut deltas);
    slicer.tick(now, &mut deltas);
    let mut effects = Vec::new();
    window::Panes::new(Arc::new(spec()), 1).with_shares(true).apply(0, deltas, &mut effects);
    let mut fired = effects.into_iter().flat_map(|effect| match effect {
        WindowEffect::Fire(pane) => vec![pane],
        WindowEffect::Complete { windows, shares } => windows.panes(&spec(), shares).collect(),
        _ => Vec::new(),
    });
    fired.find(|pane| !pane.open).expect("a closed pane")
}

fn journal(panes: &[Pane]) -> Store {
    let memory = Memory::default();
    let options = Options { ballast_bytes: 0, ..Options::default() };
    let (mut store, _) = Store::open(Box::new(move || Ok(memory.device("journal"))), options, NODE).expect("it opens");
    publish(&mut store, panes);
    store
}

fn publish(store: &mut Store, panes: &[Pane]) {
    store.commit(&Commit { records: failover::records(panes), ..Commit::default() }).expect("it is stored");
}

/// 1 was stored before the backup, 10 and 20 after it, and 100 after the restore.
struct Restored {
    trunk: Store,
    branch: Store,
}

impl Restored {
    fn new() -> Restored {
        Restored { trunk: journal(&[pane(0, &[1.0, 100.0])]), branch: journal(&[pane(0, &[1.0, 10.0, 20.0])]) }
    }

    /// Returns the number of new totals.
    fn total(&mut self, recovered: Vec<Pane>, is_whole: bool) -> usize {
        let trunk = Path { reader: self.trunk.reader(), recovered: Vec::new(), is_whole };
        let branch = Path { reader: self.branch.reader(), recovered, is_whole };
        let news = BranchTotals::new(NODE, TRUNK, trunk, vec![branch]).news(&[spec()]).expect("they are readable");
        if !news.is_empty() {
            publish(&mut self.trunk, &news);
        }
        news.len()
    }

    /// `None` when the list warns.
    fn sum(&self) -> Option<f64> {
        let mut shares = Shares::new(&spec());
        for (store, incarnation) in [(&self.trunk, TRUNK), (&self.branch, TRUNK.branch(5))] {
            shares.read(&store.reader(), (NODE, incarnation), 10, |_| true).expect("it is readable");
        }
        shares.merged(1)[0].aggregate("power", "sum").filter(|_| shares.warning(1).is_none())
    }
}

#[test]
fn a_pane_that_continues_on_two_paths_has_a_warning_until_it_has_each_event_once() {
    let mut node = Restored::new();
    assert_eq!(node.total(Vec::new(), false), 0);
    assert_eq!(node.sum(), None);
    assert_eq!(node.total(vec![pane(0, &[10.0, 20.0])], true), 1);
    assert_eq!(node.sum(), Some(131.0));
    assert_eq!(node.total(vec![pane(0, &[10.0, 20.0])], true), 0, "a start publishes nothing again");
}

#[test]
fn a_total_shrinks_by_an_exclusion_but_not_by_retention() {
    let mut node = Restored::new();
    node.total(vec![pane(0, &[10.0, 20.0])], true);
    node.total(vec![pane(0, &[20.0])], false);
    assert_eq!(node.sum(), Some(131.0));
    node.total(vec![pane(0, &[20.0])], true);
    assert_eq!(node.sum(), Some(121.0));
}

#[test]
fn a_total_shrinks_when_a_clone_has_excluded_all_its_events_of_the_pane() {
    let mut node = Restored { branch: journal(&[]), ..Restored::new() };
    node.total(vec![pane(0, &[100.0])], true);
    assert_eq!(node.sum(), Some(201.0));
    let events =
        Append { rows: 1, min_time: Timestamp(0), max_time: Timestamp(0), ..Append::new(RecordKind::Events, vec![0]) };
    let excluded = vec![LeftOut { record: 1, device: "press".to_owned(), seqs: vec![1], ..LeftOut::default() }];
    let records = vec![events, Append::new(RecordKind::LeftOut, record::encode(&excluded))];
    node.branch.commit(&Commit { records, ..Commit::default() }).expect("they are stored");
    node.total(Vec::new(), true);
    assert_eq!(node.sum(), Some(101.0));
}
