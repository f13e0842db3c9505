use super::*;
use crate::edit::Edit;

fn tenant_of(site: &str) -> Arc<str> {
    if site == "plant-1" { "other" } else { TENANT }.into()
}

/// A lake in which each of so many sites has 12 events.
async fn lake_of(sites: usize) -> Lake {
    let lake = open(&memory()).await;
    let names = Vec::from_iter((0..sites).map(|number| Arc::<str>::from(format!("plant-{number}"))));
    let pieces = Vec::from_iter(names.iter().map(|site| Piece { site: site.clone(), ..records(1, 1).remove(0) }));
    let all = Vec::from_iter(names.iter().map(|site| Taken { site: site.clone(), ..taken(1, 1) }));
    lake.append(&pieces, &all, T0).await.unwrap();
    lake
}

async fn rows(lake: &Lake, tenant: &str) -> u64 {
    lake.all_files(&lake.newest(), Some(tenant)).await.unwrap().iter().map(|file| file.rows).sum()
}

#[test]
fn the_events_of_a_site_follow_it_to_its_tenant() {
    for sites in [2, 128] {
        block_on(async {
            let lake = lake_of(sites).await;
            let before = lake.newest().misplaced(&tenant_of);
            assert!(before.is_certain && before.tenants.len() == 2, "{before:?}");
            while lake.rehome(&tenant_of, T0).await.unwrap() {}
            assert_eq!([rows(&lake, "other").await, rows(&lake, TENANT).await], [12, 12 * (sites as u64 - 1)]);
            assert!(lake.newest().misplaced(&tenant_of).tenants.is_empty());
        });
    }
}

#[test]
fn a_file_that_lists_no_sites_is_in_doubt_only_with_several_tenants_and_until_it_is_read() {
    block_on(async {
        let lake = lake_of(1).await;
        let listed = files(&lake).await;
        let amend = listed.iter().map(|file| Arc::new(File { spans: None, ..File::clone(file) })).collect();
        assert!(lake.commit(&lake.known(), &Edit { amend, ..Edit::default() }, T0).await.unwrap());
        assert!(lake.newest().misplaced(&tenant_of).tenants.is_empty());

        lake.append(&[], &[Taken { site: "plant-1".into(), ..taken(1, 1) }], T0).await.unwrap();
        let in_doubt = lake.newest().misplaced(&tenant_of);
        assert_eq!((in_doubt.tenants.len(), in_doubt.is_certain), (2, false));
        while lake.rehome(&tenant_of, T0).await.unwrap() {}
        assert_eq!(files(&lake).await, listed);
    });
}
