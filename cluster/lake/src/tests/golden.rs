//! Files of a released version are read, merged, moved and rewritten together with new ones.
#![expect(clippy::disallowed_methods, reason = "the files are those of the repository")]

use std::{collections::BTreeSet, path::Path};

use object_store::path::Path as Place;

use super::*;
use crate::{Lifecycle, Tier, Unit};

/// The content of `tests/golden/lake`, which never changes. The times of the first two records are whole milliseconds,
/// those of the next two whole microseconds, and those of the last two nanoseconds. The files use these units, and an
/// encoding of numbers that is no longer written.
fn released() -> Vec<Piece> {
    let mut pieces = records(1, 6);
    for (piece, beside) in pieces.iter_mut().zip([0, 0, 5_000, 5_000, 5, 5]) {
        piece.batch.times.iter_mut().for_each(|time| time.0 += beside);
        piece.batch.change_marks(|_, marks| marks.only_quality());
    }
    pieces
}

async fn golden_store() -> Arc<dyn ObjectStore> {
    with_folder(memory(), "lake").await
}

/// Adds the files of a folder in `tests/golden`.
async fn with_folder(store: Arc<dyn ObjectStore>, name: &str) -> Arc<dyn ObjectStore> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden").join(name);
    let mut folders = vec![root.clone()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let place = Place::parse(path.strip_prefix(&root).unwrap().to_str().unwrap()).unwrap();
            store.put(&place, std::fs::read(&path).unwrap().into()).await.unwrap();
        }
    }
    store
}

async fn golden() -> Lake {
    let lake = open(&golden_store().await).await;
    lake.renew(T0).await.unwrap();
    lake
}

async fn units(lake: &Lake) -> BTreeSet<Unit> {
    files(lake).await.iter().map(|file| file.unit).collect()
}

#[test]
fn a_released_archive_is_read_as_it_was_written() {
    block_on(async {
        for lake in [open(&golden_store().await).await, golden().await] {
            assert_eq!(units(&lake).await, BTreeSet::from([Unit::Ms, Unit::Us, Unit::Ns]));
            assert_rows(&lake, &released()).await;
            for query in queries::kinds(&temperatures(), Some(Span::from_secs(3600))) {
                queries::check(&lake, &released(), None, &query).await;
            }
        }
    });
}

/// `lake-2` has the objects that the conversion of `lake` to format 2 has added, without their copies.
#[test]
fn a_catalog_of_format_2_is_read_as_it_was_written() {
    block_on(async {
        let lake = open(&with_folder(golden_store().await, "lake-2").await).await;
        assert_eq!((lake.newest().number, lake.newest().format), (4, 2));
        assert_rows(&lake, &released()).await;
        let spans =
            |file: &Arc<File>| (file.path.clone(), file.spans.clone(), file.devices.clone(), file.metrics.clone());
        assert!(files(&lake).await.iter().map(spans).eq(files(&golden().await).await.iter().map(spans)));
    });
}

#[test]
fn a_released_archive_is_not_changed_before_it_is_converted() {
    block_on(async {
        let lake = open(&golden_store().await).await;
        let refused = lake.append(&records(7, 7), &[taken(7, 7)], T0).await;
        assert!(matches!(refused, Err(crate::LakeError::Earlier)), "{refused:?}");
        assert!(lake.refresh().await.unwrap().is_earlier());
    });
}

async fn convert(lake: Lake) -> crate::Result<Arc<Commit>> {
    lake.renew(T0).await?;
    lake.publish().await?;
    Ok(lake.newest())
}

#[test]
fn a_conversion_that_fails_anywhere_is_done_once_and_copies_nothing() {
    let is_converted = async |lake: &Lake| {
        assert_eq!((lake.newest().number, lake.newest().is_earlier()), (4, false));
        assert_rows(lake, &released()).await;
        assert_eq!(objects(&lake.inner().store, ".parquet").await.len(), 6);
        assert_eq!(tables::published(lake).await["current-snapshot-id"], 4);
    };
    crash::check_in(golden_store, async |_| {}, convert, is_converted);
}

/// These versions have written a table beside their catalog, and have files in both tiers.
#[test]
fn the_archives_of_later_releases_are_converted_once_wherever_that_fails() {
    for folder in ["lake-0.2", "lake-0.3"] {
        let store = async || with_folder(memory(), folder).await;
        let before = block_on(async { open(&store().await).await });
        let rows_before = block_on(rows(&before));
        let files_before = block_on(objects(&before.inner().store, ".parquet"));
        assert!(before.newest().is_earlier() && !rows_before.is_empty());
        let number = before.newest().number + 1;
        let is_converted = async |lake: &Lake| {
            assert_eq!((lake.newest().number, lake.newest().is_earlier()), (number, false));
            assert_eq!(lake.newest().ledger, before.newest().ledger);
            assert_eq!(rows(lake).await, rows_before);
            assert_eq!(objects(&lake.inner().store, ".parquet").await, files_before);
            assert_eq!(lake.get(&crate::names::hint_path("default")).await.unwrap(), number.to_string());
        };
        crash::check_in(store, async |_| {}, convert, is_converted);
    }
}

#[test]
fn the_old_catalog_is_swept_and_its_files_stay() {
    block_on(async {
        let lake = golden().await;
        pass_commits(&lake, T0).await;
        assert!(lake.sweep(T0 + 10_000 * DAY_MS).await.unwrap().commits >= 3);
        assert_rows(&open(&lake.inner().store).await, &released()).await;
    });
}

#[test]
fn a_released_archive_goes_on_with_new_files() {
    block_on(async {
        let lake = golden().await;
        let mut pieces = released();
        pieces.extend(records(7, 10));
        pieces[8].batch.times.iter_mut().for_each(|time| time.0 += 999);
        lake.append(&pieces[6..], &[taken(7, 10)], T0).await.unwrap();
        assert_rows(&lake, &pieces).await;
        lake.compact(T0 + 10 * DAY_MS).await.unwrap();
        assert_rows(&lake, &pieces).await;
        assert!(files_by_day(&lake).await.values().all(|files| *files == 1));
        assert_eq!(units(&lake).await, BTreeSet::from([Unit::Us]));
        let lifecycle = Lifecycle { warm: Span::from_secs(86_400), cold: Span::from_secs(1000 * 86_400) };
        lake.age(T0 + 10 * DAY_MS, lifecycle).await.unwrap();
        assert!(files(&lake).await.iter().all(|file| file.tier == Tier::Cold));
        assert_rows(&lake, &pieces).await;
    });
}

#[test]
fn a_device_is_forgotten_in_a_released_archive() {
    block_on(async {
        let lake = golden().await;
        lake.forget(TENANT, None, "press-1", T0 + 10 * DAY_MS).await.unwrap();
        let mut expected = said(&released());
        expected.retain(|said| said.1 != "press-1");
        assert_eq!(rows(&lake).await, expected);
    });
}

/// The limits of a query can be within a microsecond.
#[test]
fn a_time_is_exact_to_the_nanosecond() {
    block_on(async {
        let lake = open(&memory()).await;
        let mut piece =
            piece(1, &(0..40).map(|at| event("press-1", T0 + at, at as u64, at as f64)).collect::<Vec<_>>());
        piece.batch.marks.clear();
        let first = T0 * 1_000_000 - 1_500;
        piece.batch.times.iter_mut().zip(0..).for_each(|(time, at)| time.0 = first + at * 100);
        lake.append(std::slice::from_ref(&piece), &[taken(1, 1)], T0).await.unwrap();
        assert_rows(&lake, std::slice::from_ref(&piece)).await;
        for (from, to) in [(0, 40), (3, 4), (7, 23), (14, 15), (15, 16), (39, 40)] {
            let at = |row: i64| Timestamp(first + row * 100);
            let query = Query { start: at(from), end: at(to), ..temperatures() };
            assert_eq!(values(&lake, &query).await.unwrap(), Vec::from_iter((from..to).map(|row| row as f64)));
            let count = Query { form: millpond_query::Form::steps(QueryAggregate::Count, None), ..query };
            assert_eq!(values(&lake, &count).await.unwrap(), [(to - from) as f64]);
        }
    });
}
