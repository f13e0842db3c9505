use std::{collections::BTreeMap, sync::Arc};

use proptest::{collection::vec, prelude::*};

use super::Rerun;
use crate::{
    batch::{Batch, BatchBuilder, DeviceRefs},
    plant::Plant,
    revision::{Marks, Times, Work},
    time::Timestamp,
    value::Value,
    window::{Pane, Panes, Published, Role, WindowEffect, WindowSpec, Windowing, revise},
};

/// A device, a second and a value.
type Event = (u8, i64, i32);

type Name = (String, Timestamp, Timestamp);

const WINDOWS: [&str; 5] = [
    "size = '10s'\naggregates = ['count', 'sum', 'min', 'first', 'last', 'stddev']",
    "kind = 'sliding'\nsize = '30s'\nslide = '10s'\nfilter = 'v > 2.0'",
    "kind = 'session'\ngap = '7s'",
    "size = '20s'\nby = 'site'\nquantiles = [0.5]",
    "kind = 'session'\ngap = '4s'\nby = 'site'",
];

const END: Timestamp = Timestamp::from_millis(9_000_000);

fn batch_of(events: &[Event]) -> Batch {
    let mut builder = BatchBuilder::default();
    for (device, second, value) in events {
        builder.begin(&format!("d{device}"));
        builder.time(Timestamp::from_millis(second * 1000));
        builder.cell("v", Value::F64(f64::from(*value)));
        builder.end();
    }
    builder.finish().remove(0)
}

fn name(pane: &Pane) -> Name {
    (pane.key.clone(), pane.start, pane.end)
}

/// The first answers for events in this order, one by one, and their marks.
fn live(spec: &Arc<WindowSpec>, events: &[Event]) -> (BTreeMap<Name, Pane>, Marks) {
    let mut devices = DeviceRefs::new(Arc::default());
    let mut windowing = Windowing::new(spec.clone(), devices.types()).expect("a window");
    let mut panes = Panes::new(spec.clone(), 1);
    let mut fired = BTreeMap::new();
    for event in events.iter().chain(&[(0, 5000, 9), (1, 5000, 9), (2, 5000, 9)]) {
        let batch = batch_of(&[*event]);
        let (mut changes, mut effects) = (Vec::new(), Vec::new());
        windowing.apply(&Plant::default(), &batch, &devices.of(&batch), END, &mut changes);
        windowing.slicer.tick(END, &mut changes);
        panes.apply(0, changes, &mut effects);
        for effect in effects {
            match effect {
                WindowEffect::Fire(pane) => _ = fired.insert(name(&pane), pane),
                WindowEffect::Complete { windows, .. } => {
                    fired.extend(windows.panes(spec, false).map(|pane| (name(&pane), pane)));
                }
                WindowEffect::Watermark { key, at } => windowing.slicer.learn(&key, at),
                WindowEffect::Late(_) => {}
            }
        }
    }
    let mut marks = Marks::default();
    windowing.slicer.take_marks(&mut marks);
    (fired, marks)
}

fn contents(panes: BTreeMap<Name, Pane>) -> BTreeMap<Name, u64> {
    panes.into_iter().filter(|(_, pane)| !pane.is_retraction()).map(|(name, pane)| (name, pane.digest())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(113), ..ProptestConfig::default() })]

    #[test]
    fn marks_and_runs_give_the_panes_of_one_pass_in_order(
        window in 0..WINDOWS.len(),
        events in vec((0..3u8, 0..900i64, 0..9i32), 1..120),
    ) {
        let text = format!("name = 'w'\n{}", WINDOWS[window]);
        let spec: Arc<WindowSpec> = Arc::new(toml::from_str(&text).expect("a window"));
        let mut seen = std::collections::BTreeSet::new();
        let events = Vec::from_iter(events.into_iter().filter(|(device, second, _)| seen.insert((*device, *second))));
        let mut in_order = events.clone();
        in_order.sort_by_key(|(_, second, _)| *second);
        let (right, unmarked) = live(&spec, &in_order);
        prop_assert!(unmarked.is_empty());

        let (mut panes, marks) = live(&spec, &events);
        let mut rerun = Rerun::new(&spec, &Arc::<Plant>::default(), &BTreeMap::new(), &[]).expect("a window");
        rerun.events(&batch_of(&events));
        let mut computed = rerun.finish();
        let is_marked = |pane: &Pane| {
            let mut ranges = marks.iter().filter(|(task, _)| task.work == Work::Events).flat_map(|(_, of)| of.iter());
            ranges.any(|(key, times)| (key.is_empty() || key == pane.key) && spec.ends_of(times).overlaps(spec.times_of(pane)))
        };
        computed.retain(is_marked);
        // A session that a run has found replaces all that it touches.
        let is_within = |pane: &Pane| {
            let times = Times::new(pane.start, pane.end);
            spec.is_session() && computed.iter().any(|new| new.key == pane.key && spec.times_of(new).overlaps(times))
        };
        let concerned = panes.values().filter(|pane| is_marked(pane) || is_within(pane));
        let published = Vec::from_iter(concerned.map(|pane| Published { first: Some(pane.clone()), ..Published::default() }));
        for pane in revise(&spec, computed, &published, END).panes {
            prop_assert!(pane.basis.role == Role::Whole { read_at: END }, "a whole pane");
            panes.insert(name(&pane), pane);
        }
        prop_assert_eq!(contents(panes), contents(right));
    }
}
