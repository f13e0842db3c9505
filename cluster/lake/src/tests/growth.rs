//! What a commit, a start and a query cost does not depend on the number of files.

use super::{
    faulty::{Fault, Faulty},
    *,
};
use crate::{edit::Edit, names};

const FILES_A_DAY: i32 = 400;

/// The requests and bytes of a start, of a commit, and of a query of the last day, after so many days.
async fn costs(days: i32) -> [[u64; 2]; 3] {
    let store = memory();
    let lake = open(&store).await;
    lake.append(&records(1, 1), &[taken(1, 1)], T0).await.unwrap();
    let model = files(&lake).await.remove(0);
    // No one reads these files, so they need not exist.
    let file = |day: i32, number: i32| {
        let path =
            names::data_path(names::EVENTS, TENANT, day, &model.shape, 2, &names::hashed(&format!("{day} {number}")));
        let time = Timestamp(names::bounds_of(day).0);
        Arc::new(File { path, day, bytes: 128 << 20, min_time: time, max_time: time, ..File::clone(&model) })
    };
    let earlier = (1..=days).flat_map(|back| (0..FILES_A_DAY).map(move |number| (back, number)));
    let add = earlier.map(|(back, number)| file(model.day - back, number)).collect();
    assert!(lake.commit(&lake.known(), &Edit { add, ..Edit::default() }, T0).await.unwrap());
    // An hour of rounds, with the maintenance of every tenth.
    for number in 2..65 {
        lake.append(&records(number, number), &[taken(number, number)], T0).await.unwrap();
        if number % 10 == 0 {
            lake.compact(T0).await.unwrap();
        }
    }
    lake.publish().await.unwrap();

    let counted = Faulty::new(store, u64::MAX, Fault::Refused);
    let mut before = [0; 2];
    let mut cost = || {
        let now = [counted.operations(), counted.bytes()];
        let [operations, bytes] = std::mem::replace(&mut before, now);
        [now[0] - operations, now[1] - bytes]
    };
    let lake = Lake::open(Arc::new(counted.clone()), small()).await.unwrap();
    let start = cost();
    lake.append(&records(500, 500), &[taken(500, 500)], T0).await.unwrap();
    lake.publish().await.unwrap();
    let commit = cost();
    let today = Query { start: Timestamp::from_millis(T0), end: Timestamp::from_millis(T0 + DAY_MS), ..temperatures() };
    assert!(!values(&lake, &today).await.unwrap().is_empty());
    [start, commit, cost()]
}

#[test]
fn ten_times_the_files_cost_hardly_more() {
    let [few, many] = [5, 50].map(|days| block_on(costs(days)));
    println!("requests and bytes with 2,000 files: {few:?}, and with 20,000: {many:?}");
    assert_eq!(few.map(|[requests, _]| requests), many.map(|[requests, _]| requests));
    let [[_, start], [_, commit], [_, query]] = few;
    // A start reads the manifest list, which has a line for each of the 45 further days.
    let limits = [start + 45 * 150, commit * 3 / 2, query * 3 / 2];
    assert!(many.iter().zip(limits).all(|([_, bytes], limit)| *bytes <= limit));
}

#[test]
fn closed_days_share_manifests_and_are_left_alone() {
    block_on(async {
        let store = memory();
        let lake = open(&store).await;
        let mut pieces = Vec::new();
        for day in 1..=40 {
            let now = T0 + day as i64 * DAY_MS;
            pieces.push(piece(day, &[event("press-1", now, day, 1.0)]));
            lake.append(&pieces[pieces.len() - 1..], &[taken(day, day)], now).await.unwrap();
            lake.compact(now + DAY_MS / 2).await.unwrap();
        }
        assert_eq!(lake.newest().tables[TENANT].manifests.len(), 2);
        assert_rows(&lake, &pieces).await;

        let counted = Faulty::new(store, u64::MAX, Fault::Refused);
        let lake = Lake::open(Arc::new(counted.clone()), small()).await.unwrap();
        let before = counted.operations();
        let now = T0 + 40 * DAY_MS;
        lake.compact(now).await.unwrap();
        let year = Span::from_secs(365 * 86_400);
        lake.age(now, crate::Lifecycle { warm: year, cold: year }).await.unwrap();
        assert_eq!(counted.operations(), before);
    });
}
