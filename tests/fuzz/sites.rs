//! Messages from another site's node, and records filtered by a sharing policy with names that it may have chosen.
//! Nothing panics, decoded messages can be re-encoded, and no filter adds anything.
//!
//! The first two bytes select the kind of record and the sharing policy.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use libfuzzer_sys::fuzz_target;
use millpond_core::{
    correction::{Book, Scope},
    ids::Seq,
    record::{Class, Hlc, RecordKind},
    time::Timestamp,
    window::WindowSpec,
};
use millpond_link::sites::{
    Answer, Question,
    rows::{Compare, Comparison, Days, Differing, Row, Settled},
};
use millpond_mesh::{
    sharing::policy::{ByDevice, Filter, SharingPolicy},
    timelines::{Teller, Timelines, Told, steps},
    wire,
    wire::Record,
};
use serde::{Serialize, de::DeserializeOwned};

fuzz_target!(|data: &[u8]| {
    let Some(([kind, choice], bytes)) = data.split_first_chunk::<2>() else { return };
    let (kind, choice) = (RecordKind::ALL[usize::from(*kind) % RecordKind::ALL.len()], *choice);
    stays_the_same::<Question>(bytes);
    compare_rows(bytes);
    assert!(millpond_cluster::transport::datagrams_in(data).0.concat().len() < data.len());
    if let Some(terms) = stays_the_same::<SharingPolicy>(bytes) {
        left_of(record(kind, b"rubbish"), &terms, &[]);
    }
    let mut windows = serde_json::from_str("[{\"name\": \"each\", \"size\": \"10s\"}]").expect("they are windows");
    match stays_the_same::<Answer>(bytes) {
        Some(Answer::Report(report)) => windows = report.windows.unwrap_or(windows),
        Some(Answer::Run(run)) => {
            let sound = run.is_sound();
            let terms = SharingPolicy {
                paths: None,
                classes: Class::ALL.to_vec(),
                devices: vec!["press-*".to_owned(), "*7".to_owned()],
                ..SharingPolicy::default()
            };
            let left = filter(&terms, &windows).run(run.clone());
            assert!(left.records.len() <= run.records.len() && (left.first, left.last) == (run.first, run.last));
            assert!(!sound || left.is_sound());
        }
        Some(Answer::Nodes(nodes)) => {
            let kept = nodes.replacing(&Default::default());
            assert!(kept.further("mill", &[]).iter().all(|address| millpond_mesh::identity::is_address(address)));
        }
        Some(Answer::Timelines(kept)) => learn(kept.into_iter().flatten().map(|kept| kept.timeline).collect()),
        Some(
            Answer::Busy { .. }
            | Answer::Called { .. }
            | Answer::Lacks(_)
            | Answer::Ledger(_)
            | Answer::Stamps(_)
            | Answer::Firmware(_)
            | Answer::Audit(_)
            | Answer::Taken
            | Answer::Instructions(_)
            | Answer::Unknown,
        )
        | None => {}
    }
    let devices = [vec!["press-*".to_owned()], vec!["*".to_owned()], vec!["*e*s*-*".to_owned()], Vec::new()];
    let classes = if choice & 0x80 == 0 { Class::ALL.to_vec() } else { vec![Class::Pane] };
    let terms =
        SharingPolicy { classes, devices: devices[usize::from(choice) % 4].clone(), ..SharingPolicy::default() };
    left_of(record(kind, bytes), &terms, &windows);
});

/// The decoded value, if the bytes are valid. NaN is not equal to itself, so the encodings are compared.
fn stays_the_same<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let read = wire::decode::<T>(bytes).ok()?;
    let written = wire::encode(&read);
    let again = wire::decode::<T>(&written).unwrap_or_else(|error| panic!("what was written cannot be read: {error}"));
    assert_eq!(wire::encode(&again), written);
    Some(read)
}

/// Requests and responses of a comparison, with a shelf that has no rows.
fn compare_rows(bytes: &[u8]) {
    let stamps = Default::default();
    let shelf = Days { stamps: &stamps, filter: None };
    if let Some(request) = stays_the_same::<Compare>(bytes) {
        let _ = request.with(&shelf);
    }
    if let Some(response) = stays_the_same::<Vec<Differing>>(bytes) {
        let differences = Comparison::new(&shelf, &Settled::default()).responded(&shelf, response);
        assert!(differences.iter().flatten().all(|difference| difference.own.is_none()));
    }
    let mut book = Book::default();
    for row in stays_the_same::<Vec<Row>>(bytes).into_iter().flatten() {
        match row {
            Row::Correction(entry) if entry.problem().is_none() => book.add(entry),
            Row::Day(packed) if packed.stops().is_none() => {
                let Some(day) = packed.day() else { continue };
                assert!(day.shifts.iter().all(|worked| worked.standing < day.standings.len()));
            }
            _ => {}
        }
    }
    let range = i64::MIN..i64::MAX;
    let selected = book.select(&Scope { devices: None, wants: &|_| true, metric: None, range, trial: None });
    assert!(selected.overlay.uneven().is_sorted_by_key(|range| range.start));
}

fn record(kind: RecordKind, payload: &[u8]) -> Record {
    let (min_time, max_time) = (Timestamp(0), Timestamp(1));
    let payload = bytes::Bytes::copy_from_slice(payload);
    Record { seq: Seq(1), kind, hlc: Hlc(1), rows: 1, min_time, max_time, payload }
}

fn filter(terms: &SharingPolicy, windows: &[WindowSpec]) -> Filter {
    Filter::new(terms, &Class::ALL, ByDevice::of(windows, &[]))
}

/// Filtering a record a second time does not change it.
fn left_of(record: Record, terms: &SharingPolicy, windows: &[WindowSpec]) {
    let Some(left) = filter(terms, windows).record(record.clone()) else { return };
    assert_eq!((left.seq, left.kind), (record.seq, record.kind));
    assert_eq!(filter(terms, windows).record(left.clone()).map(|again| again.rows), Some(left.rows));
}

/// Whatever is told, each journal has one timeline, and a trunk.
fn learn(told: Vec<Told>) {
    let mut timelines = Timelines::default();
    for one in told {
        let Some(timeline) = one.complete(timelines.iter()) else { continue };
        for (trunk, before) in timelines.learn(vec![timeline], Teller::Holder) {
            assert!(timelines.get(trunk).is_some());
            assert!(!steps(&before, &timelines.family(trunk)).is_empty());
        }
    }
}
