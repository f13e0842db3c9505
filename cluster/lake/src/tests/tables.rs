//! The metadata files that other programs open.

use serde_json::Value;

use super::*;
use crate::{Lifecycle, names};

/// The metadata that a reader finds by the hint.
pub async fn published(lake: &Lake) -> Value {
    let hint = lake.get(&names::hint_path(TENANT)).await.unwrap();
    let number = std::str::from_utf8(&hint).unwrap().parse().unwrap();
    serde_json::from_slice(&lake.get(&names::metadata_path(TENANT, number)).await.unwrap()).unwrap()
}

fn of_snapshots(metadata: &Value, part: impl Fn(&Value) -> &Value) -> Value {
    metadata["snapshots"].as_array().unwrap().iter().map(part).cloned().collect()
}

#[test]
fn each_commit_is_a_snapshot_whichever_node_publishes_it_and_whenever() {
    block_on(async {
        let store = memory();
        let lake = open(&store).await;
        let of_day = |number: u64| [piece(number, &[event("press-1", T0 + number as i64, number, 1.0)])];
        lake.append(&of_day(1), &[taken(1, 1)], T0).await.unwrap();
        lake.publish().await.unwrap();
        lake.append(&of_day(2), &[taken(2, 2)], T0 + 5).await.unwrap();
        lake.compact(T0 + 2 * DAY_MS).await.unwrap();
        // The clock goes back.
        lake.append(&of_day(3), &[taken(3, 3)], T0 - 5).await.unwrap();
        lake.age(T0 + 9 * DAY_MS, Lifecycle { warm: Span::ZERO, cold: Span::ZERO }).await.unwrap();
        open(&store).await.publish().await.unwrap();

        let metadata = published(&lake).await;
        let operations = of_snapshots(&metadata, |of| &of["summary"]["operation"]);
        assert_eq!(operations, serde_json::json!(["append", "append", "replace", "append", "delete"]));
        assert_eq!(of_snapshots(&metadata, |of| &of["parent-snapshot-id"]), serde_json::json!([null, 1, 2, 3, 4]));
        assert_eq!(
            of_snapshots(&metadata, |of| &of["summary"]["total-records"]),
            serde_json::json!(["1", "2", "2", "3", "0"])
        );
        assert!(metadata["snapshots"].as_array().unwrap().is_sorted_by_key(|of| of["timestamp-ms"].as_i64()));
        lake.publish().await.unwrap();
        assert_eq!(published(&lake).await, metadata);
    });
}

#[test]
fn snapshots_and_their_objects_expire_together() {
    block_on(async {
        let store = memory();
        let lake = open(&store).await;
        for number in 1..=20 {
            lake.append(&records(number, number), &[taken(number, number)], T0).await.unwrap();
            lake.publish().await.unwrap();
        }
        assert_eq!(objects(&store, ".metadata.json").await.len(), 9);
        lake.compact(T0 + 9 * DAY_MS).await.unwrap();
        pass_commits(&lake, T0 + 9 * DAY_MS).await;
        lake.sweep(T0 + 10 * DAY_MS).await.unwrap();
        assert_eq!(published(&lake).await["snapshots"].as_array().unwrap().len(), 1);
        // A list and a manifest with their copies, the metadata and the hint.
        assert_eq!(objects(&store, "iceberg/").await.len(), 6);
        assert_eq!(objects(&store, ".parquet").await.len(), 2);
        assert_rows(&open(&store).await, &records(1, 20)).await;
    });
}

#[test]
fn a_table_that_has_moved_gets_its_new_address() {
    block_on(async {
        let store = memory();
        open(&store).await.append(&records(1, 9), &[taken(1, 9)], T0).await.unwrap();
        let moved = Lake::open(store.clone(), Options { location: "s3://new/".into(), ..small() }).await.unwrap();
        moved.renew(T0).await.unwrap();
        moved.publish().await.unwrap();
        let metadata = published(&moved).await;
        assert_eq!(metadata["location"], "s3://new/iceberg/acme");
        assert_eq!(of_snapshots(&metadata, |of| &of["summary"]["operation"]), serde_json::json!(["overwrite"]));
        assert!(!moved.needs_renewal());
        assert_rows(&moved, &records(1, 9)).await;
    });
}
