//! Sealing changes no answer, and deletions leave what the limits allow.

use millpond_core::record::{self, LeftOut};

use super::*;

const PARTS: [Part; 6] = [Part::Count, Part::Sum, Part::Min, Part::Max, Part::First, Part::Last];

fn assert_same(sealed: &Reader, plain: &Reader) {
    for (range, without) in
        [(ALWAYS, RangeSet::default()), (START + 77..START + HOUR, [(40, 300)].into_iter().collect())]
    {
        let both = |find: &dyn Fn(Search<'_>, &mut Found)| {
            [sealed, plain].map(|of| Found::of(of, range.clone(), &without, find).in_order())
        };
        for metric in ["force", "state", "on", "recipe"] {
            let [found, expected] = both(&|search, to| search.metric(metric, None, to).unwrap());
            assert!(found == expected && !found.is_empty(), "{metric}");
        }
        let [found, expected] = both(&|search, to| search.events(to).unwrap());
        assert!(found == expected, "events");
        let [found, expected] = both(&|search, to| search.newest(to).unwrap()).map(BTreeMap::from_iter);
        assert_eq!(found, expected);
    }
    for range in [START..START + 9 * HOUR, START + 1..START + 3 * HOUR + 1, START + 700 * SECOND..START + 9000 * SECOND]
    {
        for (length, part) in
            [HOUR, HOUR / 4, 77 * SECOND, 2 * HOUR + 7 * SECOND].into_iter().flat_map(|of| PARTS.map(|part| (of, part)))
        {
            let [found, expected] = [sealed, plain].map(|of| steps(of, range.clone(), length, part).0);
            assert_eq!(found, expected, "{part:?} of {length} in {range:?}");
        }
    }
}

#[test]
fn segments_and_rollups_give_the_answers_of_the_records() {
    let ((disk, store), (_, expected)) = (sealed(300), plain(300));
    assert_same(&store.reader(), &expected.reader());
    for length in [HOUR, HOUR / 4] {
        assert!(steps(&store.reader(), ALWAYS, length, Part::Sum).1 > 0, "rollups serve steps of {length}");
    }
    let mut names = std::collections::BTreeSet::new();
    let see = &mut |metric: &Metric| _ = names.insert(format!("{} {}", metric.name, metric.unit));
    store.reader().search(None, &RangeSet::default()).unwrap().metrics(see).unwrap();
    assert_eq!(Vec::from_iter(names), ["force kN", "on ", "recipe ", "state "]);
    drop(store);
    assert_sound(&disk);
}

#[test]
fn an_exclusion_reaches_sealed_events_and_outlives_its_record() {
    let ((_, mut store), (_, mut expected)) = (sealed(120), plain(120));
    let count = |store: &Store| steps(&store.reader(), ALWAYS, HOUR, Part::Count).0.values().sum::<f64>();
    let before = count(&store);
    let left = LeftOut { record: 7, device: "press-0".into(), seqs: vec![6], ..LeftOut::default() };
    let records = vec![Append::new(RecordKind::LeftOut, record::encode(&[left]))];
    let mut retain = Retention::default();
    retain.rules[Class::State as usize].max_age_ms = 1;
    for store in [&mut store, &mut expected] {
        store.commit(&Commit { records: records.clone(), ..Commit::default() }).unwrap();
    }
    assert_eq!(
        store.commit(&Commit { retain: Some(retain), now_ms: 9, ..Commit::default() }).unwrap().dropped.len(),
        1
    );
    assert!(count(&store) < before);
    assert_eq!(count(&store), count(&expected));
    seal(&mut store, policy());
    assert_same(&store.reader(), &expected.reader());
}

#[test]
fn aggregates_outlive_a_quota_but_not_the_age() {
    let (disk, mut store) = sealed(1200);
    let Sealed { minutes, hours, .. } = store.reader().sealed().unwrap();
    let rule =
        RetentionRule { max_bytes: 2 * hours.unwrap().bytes + minutes.unwrap().bytes * 3 / 2, ..Default::default() };
    store.commit(&Commit { retain: retention(rule), ..Commit::default() }).unwrap();
    let ((_, expected), reader) = (plain(1200), store.reader());
    let Sealed { earliest: Some(earliest), minutes: Some(minutes), hours: Some(hours), .. } = reader.sealed().unwrap()
    else {
        panic!("all tiers have something")
    };
    assert!(hours.earliest.0 <= START && hours.earliest < minutes.earliest && minutes.earliest < earliest);
    assert!(store.usage().class(Class::Raw).bytes + minutes.bytes + hours.bytes <= rule.max_bytes);
    for part in PARTS {
        assert_eq!(steps(&reader, ALWAYS, HOUR, part).0, steps(&expected.reader(), ALWAYS, HOUR, part).0);
    }
    let count = |reader: &Reader, length| steps(reader, ALWAYS, length, Part::Count).0.values().sum::<f64>();
    for length in [7 * SECOND, HOUR / 4] {
        assert_eq!(count(&reader, length), count(&expected.reader(), HOUR), "each reading counts once");
    }
    assert_eq!(reader.search(None, &RangeSet::default()).unwrap().coarse(ALWAYS)[0].0, Span(HOUR));
    let newest = Found::of(&reader, ALWAYS, &RangeSet::default(), |search, to| search.newest(to).unwrap());
    assert!(newest.readings.iter().any(|(key, _)| key.1 == "recipe"));

    let retain = retention(RetentionRule { max_age_ms: 1, ..rule });
    store.commit(&Commit { retain, now_ms: 1 << 40, ..Commit::default() }).unwrap();
    assert_eq!(reader.sealed().unwrap(), Sealed::default());
    drop(store);
    assert_sound(&disk);
}

#[test]
fn aggregates_go_with_their_events_when_summaries_replace_these() {
    let (_, mut store) = sealed(300);
    seal(&mut store, Policy { keeps_aggregates: false, ..policy() });
    let retain = retention(RetentionRule { max_bytes: store.usage().class(Class::Raw).bytes, ..Default::default() });
    assert!(!store.commit(&Commit { retain, ..Commit::default() }).unwrap().dropped.is_empty());
    let single =
        Found::of(&store.reader(), ALWAYS, &RangeSet::default(), |of, to| of.metric("force", None, to).unwrap());
    let counted: f64 = single.numbers.iter().map(|(_, one)| one.count as f64).sum();
    assert_eq!(steps(&store.reader(), ALWAYS, HOUR, Part::Count).0.values().sum::<f64>(), counted);
}

#[test]
fn a_full_disk_deletes_segments_and_leaves_their_aggregates() {
    let (disk, mut store) = sealed(300);
    disk.limit(Some(disk.allocated_bytes()));
    let committed = store.commit(&Commit { shed: Some(crate::Shed::new(20_000)), ..Commit::default() }).unwrap();
    assert!(committed.dropped[0].records > 500);
    let [found, expected] = [&store, &plain(300).1].map(|of| steps(&of.reader(), ALWAYS, HOUR, Part::Sum).0);
    assert_eq!(found, expected);
    drop(store);
    assert_sound(&disk);
}

#[test]
fn long_steps_that_fit_no_rollup_read_single_values_only_at_their_edges() {
    let (_, store) = sealed(1200);
    let (_, expected) = plain(1200);
    for length in [2 * HOUR + 1, 3 * HOUR + 7 * SECOND, 5 * HOUR - SECOND] {
        for (range, part) in
            [ALWAYS, START + 700 * SECOND..START + 5 * HOUR + 3].into_iter().zip([Part::Sum, Part::Last])
        {
            let (found, aggregates) = steps(&store.reader(), range.clone(), length, part);
            assert_eq!(found, steps(&expected.reader(), range, length, part).0, "{length}");
            assert!(aggregates > 0, "{length}");
        }
    }
}
