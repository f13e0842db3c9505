use super::*;
use crate::{Manifest, manifest::SPANS_MAX};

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

fn rows(manifest: &Manifest, tenant: &str) -> u64 {
    manifest.files.iter().filter(|file| *file.tenant == *tenant).map(|file| file.rows).sum()
}

#[test]
fn the_events_of_a_site_follow_it_to_its_tenant() {
    for sites in [2, 2 * SPANS_MAX] {
        block_on(async {
            let lake = lake_of(sites).await;
            let before = lake.manifest().misplaced(&tenant_of);
            assert!(before.is_certain && before.tenants.len() == 2, "{before:?}");
            while lake.rehome(&tenant_of, T0).await.unwrap() {}
            let manifest = lake.manifest();
            assert_eq!([rows(&manifest, "other"), rows(&manifest, TENANT)], [12, 12 * (sites as u64 - 1)]);
            assert_eq!(manifest.misplaced(&tenant_of), Default::default());
        });
    }
}

#[test]
fn a_file_that_lists_no_sites_is_in_doubt_only_with_several_tenants() {
    let mut manifest = (*block_on(lake_of(2 * SPANS_MAX)).manifest()).clone();
    manifest.files.iter_mut().for_each(|file| file.sites = None);
    assert_eq!(manifest.misplaced(&|_| TENANT.into()), Default::default());
    let in_doubt = manifest.misplaced(&tenant_of);
    assert_eq!((in_doubt.files.len(), in_doubt.is_certain), (manifest.files.len(), false));
}
