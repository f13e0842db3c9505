//! Damaged bytes are detected.

use object_store::PutPayload;
use proptest::prelude::*;

use super::*;

/// Reads everything in every way.
async fn read_all(store: &Arc<dyn ObjectStore>) -> Result<(usize, Vec<Json>, Vec<Json>), ApiError> {
    let lake = Lake::open(store.clone(), small()).await?;
    let hourly =
        Query { form: millpond_query::Form::steps(QueryAggregate::Sum, Some(Span::from_secs(3600))), ..temperatures() };
    let (points, steps, mut seen) = (values(&lake, &temperatures()).await?, values(&lake, &hourly).await?, 0);
    lake.scan(&lake.newest(), &Filter::default(), &mut |_| seen += 1).await?;
    Ok((seen, points, steps))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(millpond_features::cases(300)))]
    #[test]
    fn a_damaged_object_is_an_error_that_names_it(
        object in any::<prop::sample::Index>(), at in any::<prop::sample::Index>(), flip in 0u8.., cut in any::<bool>(),
    ) {
        block_on(async {
            let store = memory();
            let lake = open(&store).await;
            lake.append(&records(1, 20), &[taken(1, 20)], T0).await.unwrap();
            let whole = read_all(&store).await.unwrap();
            lake.publish().await.unwrap();
            let paths = objects(&store, "").await;
            let path = &paths[object.index(paths.len())];
            let place = Path::parse(path).unwrap();
            let mut bytes = store.get(&place).await.unwrap().bytes().await.unwrap().to_vec();
            let at = at.index(bytes.len());
            match (flip, cut) {
                (0, false) => bytes.insert(at, 0),
                (_, false) => bytes[at] ^= flip,
                (_, true) => bytes.truncate(at),
            }
            store.put(&place, PutPayload::from(bytes)).await.unwrap();
            match read_all(&store).await {
                // All other objects have a copy.
                Err(error) => assert!(error.to_string().contains(path) && path.ends_with(".parquet"), "{error}"),
                // Damage in bytes that are not needed may remain undetected.
                Ok(read) => assert_eq!(read, whole),
            }
        });
    }
}

#[test]
fn a_file_that_is_gone_is_an_error() {
    block_on(async {
        let store = memory();
        let lake = open(&store).await;
        lake.append(&records(1, 20), &[taken(1, 20)], T0).await.unwrap();
        let path = files(&lake).await[0].path.clone();
        store.delete(&Path::parse(&path).unwrap()).await.unwrap();
        assert!(matches!(read_all(&store).await, Err(ApiError::Failed(why)) if why.contains(&path)));
    });
}
