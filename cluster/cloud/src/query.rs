//! Queries over all tiers. The ledger of the lake determines for each record whether it is read from the lake or from a replica.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::journal::search::{Journal, find_in};
use millpond_api::instructions::InstructionApi;
use millpond_core::{
    planted::{self, Bug},
    record::Class,
};
use millpond_lake::{Commit, Found, Lake, Source};
use millpond_query::{
    self as query, ApiError, PartialResult, Query,
    warnings::{Listed, Missing, Warning, Warnings},
};

use crate::{Cloud, Context, archive::source_of, corrections, fleet, results};

/// The events of a tenant or a site at one moment, each in exactly one place.
pub(super) struct Tiers {
    /// Snapshots of the replicas without their archived records, in order.
    pub journals: Vec<(Source, Journal)>,
    pub archived: Option<(Lake, Arc<Commit>)>,
}

impl Cloud {
    /// Whether it has records of a site.
    ///
    /// # Errors
    /// As long as the commit could not be read.
    pub fn knows(&self, site: &str) -> Result<bool, ApiError> {
        Ok(self.context.replicas.copies(site).is_some() || self.context.known_sites()?.contains(site))
    }

    /// Searches the query's site, or all sites of its tenant.
    ///
    /// # Errors
    /// When the query is contradictory or something cannot be read. As long as the commit could not be read, every
    /// query fails.
    pub async fn find(&self, asked: &Query) -> Result<Listed<(String, PartialResult)>, ApiError> {
        let tenant = &self.context.tenant_in(&asked.scope());
        let site = asked.site.as_deref();
        let mut asked = asked.clone();
        if site.is_some() {
            fleet::check_not_moving(&self.context, tenant)?;
        } else if asked.many.is_none() {
            asked.is_by_site |= self.sites_of(&asked.device_id).len() != 1;
        }
        let items = search(&self.context, tenant, site, &asked).await?;
        let mut warnings = Warnings::from_iter(self.warning());
        warnings.add(results::losses(&self.context, Class::Raw, tenant, site, [asked.start, asked.end]));
        warnings.add(fleet::warning_of_move(&self.context, tenant));
        Ok(Listed { items, warnings })
    }

    /// What this node is still copying from its peers, or cannot reconcile with them.
    fn warning(&self) -> Option<Warning> {
        let name = || self.context.peers().me().name;
        let copying = || {
            format!(
                "events of sites may be missing: {} is still copying them from the other nodes of the cloud",
                name()
            )
        };
        let message = self.intake.conflict().or_else(|| self.intake.is_behind().then(copying))?;
        Some(Warning::new(name(), Missing::Events, message))
    }
}

/// The results by site. An empty name stands for all sites whose results need not be apart. Stores are joined in the
/// order that their site uses. In each, archived records come before the others.
pub(super) async fn search(
    cloud: &Arc<Context>,
    tenant: &str,
    site: Option<&str>,
    asked: &Query,
) -> Result<Vec<(String, PartialResult)>, ApiError> {
    // The result is answered on this node, whichever node has asked.
    let mut asked = Query { is_outdated: false, overlay: Default::default(), ..asked.clone() };
    let mut selected = corrections::select(cloud, tenant, site, &asked);
    selected.retain(|_| !planted::is(Bug::CloudIgnoresCorrections));
    selected.iter().for_each(|(site, of_site)| asked.overlay.add_site(site, &of_site.overlay));
    let asked = &asked;
    let question = asked.clone();
    let hot = read_tiers(cloud, tenant, site, move |Tiers { journals, archived }| {
        let find = |(source, journal): (Source, _)| {
            let of_site = Query { overlay: question.overlay.of_site(&source.site), ..question.clone() };
            Ok((Some(source.store()), find_in(&[journal], &of_site)?))
        };
        Ok((journals.into_iter().map(find).collect::<Result<Vec<_>, ApiError>>()?, archived))
    });
    let (hot, archived) = hot.await?;
    let mut stores = match archived {
        Some((lake, commit)) => {
            let found = lake.search(&commit, tenant, site, asked).await;
            found.inspect_err(|_| cloud.archive(Class::Raw).iter().for_each(|archive| archive.look_for_damage()))?
        }
        None => Found::new(),
    };
    for (store, later) in hot {
        match stores.get_mut(&store) {
            Some(found) => query::append(found, later),
            None => drop(stores.insert(store, later)),
        }
    }
    let name =
        |store: Option<Source>| store.map_or(site.unwrap_or_default().to_owned(), |store| store.site.to_string());
    let mut parts = Vec::from_iter(stores.into_iter().map(|(store, found)| (name(store), found)));
    for (site, of_site) in selected {
        if let Some(values) = query::corrected::own_values(&of_site, asked)? {
            parts.push((site, values));
        }
    }
    let mut all = BTreeMap::new();
    for (site, more) in parts {
        match all.get_mut(&site) {
            Some(found) => query::join(found, more),
            None => drop(all.insert(site, more)),
        }
    }
    Ok(all.into_iter().collect())
}

/// Calls `read` off the executor.
pub(super) async fn read_tiers<T: Send + 'static>(
    cloud: &Arc<Context>,
    tenant: &str,
    site: Option<&str>,
    read: impl FnOnce(Tiers) -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let context = cloud.clone();
    let tenant = tenant.to_owned();
    let site = site.map(str::to_owned);
    let done = cloud.env.unblock(move || read(tiers(&context, &tenant, site.as_deref())?));
    done.await.unwrap_or(Err(ApiError::Unavailable))
}

/// Takes the snapshots before the commit. A replica deletes a record only when a ledger has it, so this
/// ledger has all archived records that the snapshots lack. Blocks.
fn tiers(cloud: &Context, tenant: &str, only: Option<&str>) -> Result<Tiers, ApiError> {
    let mut journals = Vec::new();
    let sites = only.map_or_else(|| cloud.replicas.sites(), |site| vec![site.to_owned()]);
    for site in sites.iter().filter(|site| cloud.settings.tenants.belongs_to(site, tenant)) {
        for (journal_id, open) in cloud.replicas.of(site) {
            journals.push((source_of(site, journal_id), Journal::whole(open.reader).snapshot()?));
        }
    }
    let archived = cloud.border()?;
    for (source, journal) in &mut journals {
        let listed = archived.as_ref().and_then(|(_, commit)| commit.ledger.of(source));
        journal.without = listed.filter(|_| !planted::is(Bug::ServeBorderTwice)).cloned().unwrap_or_default();
    }
    Ok(Tiers { journals, archived })
}
