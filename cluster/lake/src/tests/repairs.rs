//! Damaged objects are replaced, and what cannot be replaced is named.

use super::*;
use crate::{LakeError, names};

/// The records 1 to 12 in three commits.
async fn filled() -> (Arc<dyn ObjectStore>, Lake) {
    let store = memory();
    let lake = open(&store).await;
    for first in [1, 5, 9] {
        lake.append(&records(first, first + 3), &[taken(first, first + 3)], T0).await.unwrap();
    }
    lake.publish().await.unwrap();
    (store, lake)
}

/// Returns the file that has rotted.
async fn lose_a_file(lake: &Lake) -> Arc<File> {
    let file = files(lake).await.remove(1);
    rot(&lake.inner().store, &file.path).await;
    lake.scrub().await.unwrap();
    assert_eq!(lake.remove_damaged(T0).await.unwrap().len(), 1);
    file
}

#[test]
fn a_scrub_writes_each_damaged_object_of_the_catalog_again() {
    block_on(async {
        let (store, lake) = filled().await;
        let commit = lake.newest();
        let mut paths =
            vec![commit.path(), commit.lists[TENANT].clone(), commit.tables[TENANT].manifests[0].path.clone()];
        paths.extend(Vec::from_iter(paths.iter().map(|path| names::copy_of(path))));
        paths.extend([names::metadata_path(TENANT, 3), names::hint_path(TENANT)]);
        for path in paths {
            let bytes = lake.get(&path).await.unwrap();
            store.delete(&Path::parse(&path).unwrap()).await.unwrap();
            assert_rows(&open(&store).await, &records(1, 12)).await;
            store.put(&Path::parse(&path).unwrap(), "{".into()).await.unwrap();
            lake.scrub().await.unwrap();
            lake.publish().await.unwrap();
            assert_eq!(lake.get(&path).await.unwrap(), bytes, "{path}");
        }
    });
}

#[test]
fn the_rows_of_a_damaged_file_come_back_once_wherever_that_fails() {
    let restore = |lake: Lake| async move {
        lake.restore(&records(1, 6), &[taken(1, 6)], T0).await?;
        lake.restore(&records(1, 12), &[taken(1, 12)], T0).await?;
        Ok(lake.newest())
    };
    let lose = async |lake: &Lake| {
        lake.append(&records(1, 12), &[taken(1, 12)], T0).await.unwrap();
        let file = lose_a_file(lake).await;
        assert_eq!(lake.newest().losses[0].rows, Some(file.rows));
        assert_eq!(lake.newest().rows() + file.rows, 12 * 12);
    };
    let is_whole = async |lake: &Lake| {
        assert_rows(lake, &records(1, 12)).await;
        assert_eq!(lake.newest().losses, []);
        assert_eq!(lake.newest().tables[TENANT].snapshot.operation, "overwrite");
    };
    crash::check(lose, restore, is_whole);
}

#[test]
fn what_no_one_has_stays_named_until_its_file_is_put_back() {
    block_on(async {
        let (store, lake) = filled().await;
        let bytes = lake.get(&files(&lake).await[1].path).await.unwrap();
        let file = lose_a_file(&lake).await;
        let (first, last) = file.spans.as_ref().map(|spans| (spans[0].first, spans[0].last)).unwrap();
        lake.restore(&records(last, last), &[taken(first, last)], T0).await.unwrap();
        let loss = lake.newest().losses[0].clone();
        assert!(loss.wanted.is_empty() && loss.rows == Some(12 * 12 - lake.newest().rows()), "{loss:?}");

        pass_commits(&lake, T0).await;
        lake.sweep(T0 + DAY_MS).await.unwrap();
        assert!(lake.find(&file.path).await.unwrap().is_some());
        assert_eq!(lake.repair(T0).await.unwrap(), [""; 0]);
        store.put(&Path::parse(&file.path).unwrap(), bytes.into()).await.unwrap();
        assert_eq!(lake.repair(T0).await.unwrap().len(), 1);
        assert_rows(&lake, &records(1, 12)).await;
        assert_eq!(lake.newest().losses, []);
    });
}

#[test]
fn a_damaged_file_does_not_hold_up_the_merging_of_other_days() {
    block_on(async {
        let (store, _) = filled().await;
        let lake = open(&store).await;
        let file = files(&lake).await.remove(0);
        store.put(&Path::parse(&file.path).unwrap(), vec![0; file.bytes as usize].into()).await.unwrap();
        assert!(matches!(lake.compact(T0 + 9 * DAY_MS).await, Err(LakeError::Damaged { .. })));
        assert_eq!(files_by_day(&lake).await[&(file.day + 1)], 1);
        lake.remove_damaged(T0).await.unwrap();
        lake.compact(T0 + 9 * DAY_MS).await.unwrap();
        assert_eq!(files(&lake).await.len(), 2);
    });
}

#[test]
fn a_commit_survives_its_rot_wherever_its_writer_has_died() {
    block_on(async {
        for step in 0.. {
            let (store, _) = filled().await;
            let dying = Arc::new(faulty::Faulty::new(store.clone(), step, faulty::Fault::DiedAfter));
            if let Ok(lake) = Lake::open(dying.clone(), small()).await {
                let _ = lake.append(&records(13, 14), &[taken(13, 14)], T0).await;
            }
            let before = open(&store).await;
            rot(&store, &before.newest().path()).await;
            assert_rows(&open(&store).await, &records(1, if before.newest().number == 3 { 12 } else { 14 })).await;
            if dying.operations() < step {
                return assert_eq!(objects(&store, names::PROPOSALS).await, [""; 0]);
            }
        }
    });
}

#[test]
fn a_repair_returns_to_the_last_intact_commit() {
    block_on(async {
        let (store, lake) = filled().await;
        for path in objects(&store, &lake.newest().path()).await {
            rot(&store, &path).await;
        }
        let lake = Lake::unread(store.clone(), small());
        assert!(matches!(lake.refresh().await, Err(LakeError::Damaged { .. })));
        assert!(lake.repair(T0).await.unwrap()[0].contains("back at commit 2"));
        assert_rows(&open(&store).await, &records(1, 8)).await;
        lake.append(&records(1, 12), &[taken(1, 12)], T0).await.unwrap();
        assert_rows(&lake, &records(1, 12)).await;
    });
}

#[test]
fn a_repair_names_the_rows_of_a_lost_manifest_unless_it_remembers_them() {
    for remembers in [true, false] {
        block_on(async {
            let (store, writer) = filled().await;
            let listed = writer.newest().tables[TENANT].manifests[0].clone();
            for path in objects(&store, &listed.path).await {
                rot(&store, &path).await;
            }
            let lake = if remembers { writer } else { open(&store).await };
            lake.scrub().await.unwrap();
            assert_eq!(lake.unreadable_manifests(), std::slice::from_ref(&listed.path));
            assert_eq!(lake.repair(T0).await.unwrap().len(), 1);
            assert_eq!(lake.unreadable_manifests(), [""; 0]);
            let lost = lake.newest().losses.first().and_then(|loss| loss.rows);
            assert_eq!(lost, (!remembers).then_some(listed.live().rows));
            assert_eq!(rows(&open(&store).await).await.len() as u64 + lost.unwrap_or(0), 12 * 12);
        });
    }
}
