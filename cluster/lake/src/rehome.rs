//! Moves the events of sites into the files of the tenants to which they belong now.
//!
//! Nothing notes that a site has moved. The manifest lists the sites of each file, so what is misplaced can be found at any
//! time: after a crash, and after a node that did not know of the move has added files.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    cursor::Cursor,
    error::Result,
    lake::{Lake, hash_of},
    manifest::{Edit, File, Manifest, Tier},
    merge::Plan,
    rows::Head,
};

/// The files that one commit replaces.
const FILES_AT_ONCE: usize = 16;

/// Gives the tenant of a site.
pub type TenantOf<'a> = &'a (dyn Fn(&str) -> Arc<str> + Sync);

/// What is left to move.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Misplaced {
    /// The files that have events of another tenant, or may have.
    pub files: Vec<String>,
    /// The tenants that have too many or too few events, or may have.
    pub tenants: BTreeSet<Arc<str>>,
    /// Otherwise all these files are of an earlier version, which has not listed their sites.
    pub is_certain: bool,
}

impl Manifest {
    pub fn misplaced(&self, tenant_of: TenantOf<'_>) -> Misplaced {
        let of_listed = Vec::from_iter(self.sites.iter().map(|site| tenant_of(site)));
        let of_all = BTreeSet::from_iter(self.ledger.iter().map(|(source, _)| tenant_of(&source.site)));
        let mut misplaced = Misplaced::default();
        for file in self.files.iter().filter(|file| of_all.iter().any(|tenant| *tenant != file.tenant)) {
            let mut tenants: BTreeSet<Arc<str>> = match (&file.spans, &file.sites) {
                (Some(spans), _) => spans.iter().map(|span| tenant_of(&span.source.site)).collect(),
                (None, Some(ranges)) => {
                    let of_range = |(first, last): &(u64, u64)| of_listed.get(*first as usize..=*last as usize);
                    ranges.iter().filter_map(of_range).flatten().cloned().collect()
                }
                (None, None) => of_all.clone(),
            };
            tenants.insert(file.tenant.clone());
            if tenants.len() > 1 {
                misplaced.is_certain |= file.spans.is_some() || file.sites.is_some();
                misplaced.files.push(file.path.clone());
                misplaced.tenants.append(&mut tenants);
            }
        }
        misplaced
    }
}

impl Lake {
    /// Rewrites some of the [misplaced](Manifest::misplaced) files. Returns whether there were any.
    ///
    /// # Errors
    /// Either all of these files were replaced, or none. Repeat the call.
    pub async fn rehome(&self, tenant_of: TenantOf<'_>, now_ms: i64) -> Result<bool> {
        let manifest = self.manifest();
        let number = manifest.number + 1;
        let due = BTreeSet::from_iter(manifest.misplaced(tenant_of).files.into_iter().take(FILES_AT_ONCE));
        let mut edit = Edit::default();
        for file in manifest.files.iter().filter(|file| due.contains(&file.path)) {
            // A site may move again in the meantime, and each row must get into exactly one file.
            let mut by_tenant = BTreeMap::<Arc<str>, BTreeSet<Arc<str>>>::new();
            for site in self.sites_in(file).await? {
                by_tenant.entry(tenant_of(&site)).or_default().insert(site);
            }
            if by_tenant.keys().all(|tenant| *tenant == file.tenant) {
                edit.found.insert(file.path.clone(), by_tenant.into_values().flatten().collect());
                continue;
            }
            for (tenant, own) in by_tenant {
                let options = &self.inner().options;
                let plan = Plan {
                    sources: vec![file],
                    tenant,
                    tier: file.tier,
                    zstd: if file.tier == Tier::Cold { options.zstd_cold } else { options.zstd_warm },
                    number,
                    salt: hash_of(format!("{own:?}").as_bytes()),
                };
                edit.add.extend(self.merge(&plan, &|head: &Head<'_>| own.contains(&head.source.site)).await?);
            }
            edit.remove.insert(file.path.clone());
        }
        if !edit.is_empty() {
            self.commit_while_there(&edit, number, now_ms).await?;
        }
        Ok(!due.is_empty())
    }

    async fn sites_in(&self, file: &File) -> Result<BTreeSet<Arc<str>>> {
        let mut cursor = Cursor::open(self, file).await?;
        let mut sites = BTreeSet::new();
        while let Some(head) = cursor.head() {
            if !sites.contains(&head.source.site) {
                sites.insert(head.source.site.clone());
            }
            cursor.step();
            if cursor.is_dry() {
                cursor.fill().await?;
            }
        }
        Ok(sites)
    }
}
