//! Queries over all tiers. The ledger of the lake determines for each record whether it is read from the lake or from a replica.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use millpond_actors::journal::search::{Journal, find_in};
use millpond_api::instructions::InstructionApi;
use millpond_core::{
    planted::{self, Bug},
    record::Class,
    time::{Span, Timestamp},
};
use millpond_lake::{Commit, Found, Lake, Source};
use millpond_query::{
    self as query, ApiError, PartialResult, Query,
    warnings::{Listed, Warnings},
};

use crate::{Cloud, Context, archive::source_of, corrections, fleet, recent, results};

/// The events of a tenant or a site at one moment, each in exactly one place.
pub(super) struct Tiers {
    /// Snapshots of the replicas without their archived records, in order.
    pub journals: Vec<(Source, Journal)>,
    pub archived: Option<(Lake, Arc<Commit>)>,
    /// From this time on, the replicas have the archived events too.
    pub whole_since: Timestamp,
}

/// A query that the replicas can answer alone waits so long for the archive.
const PATIENCE: Span = Span::from_secs(3);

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
    /// When the query is contradictory, or something cannot be read. While the archive's store is down, a query that
    /// reaches into the time of the replicas gets what these have.
    pub async fn find(&self, asked: &Query) -> Result<Listed<(String, PartialResult)>, ApiError> {
        let tenant = &self.context.tenant_in(&asked.scope);
        let site = asked.scope.site.as_deref();
        let mut asked = asked.clone();
        if site.is_some() {
            fleet::check_not_moving(&self.context, tenant)?;
        } else if asked.sought().is_none() {
            asked.is_by_site |= self.sites_of(asked.device()).len() != 1;
        }
        search(&self.context, tenant, site, &asked).await
    }
}

/// The results by site. An empty name stands for all sites whose results need not be apart. Stores are joined in the
/// order that their site uses. In each, archived records come before the others.
pub(super) async fn search(
    cloud: &Arc<Context>,
    tenant: &str,
    site: Option<&str>,
    asked: &Query,
) -> Result<Listed<(String, PartialResult)>, ApiError> {
    let mut asked = Query { overlay: Default::default(), ..asked.clone() };
    let mut selected = corrections::select(cloud, tenant, site, &asked);
    selected.retain(|_| !planted::is(Bug::CloudIgnoresCorrections));
    selected.iter().for_each(|(site, of_site)| asked.overlay.add_site(site, &of_site.overlay));
    let asked = &asked;
    let (stores, warnings) = search_stores(cloud, tenant, site, asked).await?;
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
    Ok(Listed { items: all.into_iter().collect(), warnings })
}

/// Reads each record from the archive if the ledger has it. If the store fails, it reads all that the replicas have.
async fn search_stores(
    cloud: &Arc<Context>,
    tenant: &str,
    site: Option<&str>,
    asked: &Query,
) -> Result<(Found, Warnings), ApiError> {
    let archive = cloud.archive(Class::Raw);
    let mut is_recent = false;
    let mut why = "the archive cannot be read".to_owned();
    if archive.is_none_or(|archive| archive.lake().is_read()) {
        let question = asked.clone();
        let hot = read_tiers(cloud, tenant, site, move |Tiers { journals, archived, whole_since }| {
            Ok((find_in_each(journals, &question)?, archived, whole_since))
        });
        let (hot, archived, whole_since) = hot.await?;
        let (Some(archive), Some((lake, commit))) = (archive, archived) else {
            return Ok((joined(Found::new(), hot), Warnings::default()));
        };
        is_recent = asked.start >= whole_since;
        if !is_recent || !archive.is_down() {
            let search = lake.search(&commit, tenant, site, asked);
            let found = if is_recent { cloud.env.timeout(PATIENCE, search).await.ok() } else { Some(search.await) };
            match found {
                Some(Ok(found)) => return Ok((joined(found, hot), Warnings::default())),
                Some(Err(ApiError::Failed(cause))) if archive.note_failure() => why = cause,
                Some(Err(error)) => return Err(error),
                None => _ = archive.note_failure(),
            }
        }
    }
    if !is_recent && asked.end <= cloud.env.wall().saturating_sub(cloud.settings.hot) {
        return Err(ApiError::Failed(why));
    }
    let context = cloud.clone();
    let tenant = tenant.to_owned();
    let site = site.map(str::to_owned);
    let question = asked.clone();
    let hot = cloud.env.unblock(move || find_in_each(snapshots(&context, &tenant, site.as_deref())?, &question));
    let found = joined(Found::new(), hot.await.ok_or(ApiError::Unavailable)??);
    let message = format!("archived events that this node no longer has may be missing: {why}");
    Ok((found, (!is_recent).then(|| results::warning(Class::Raw, message)).into_iter().collect()))
}

fn find_in_each(journals: Vec<(Source, Journal)>, asked: &Query) -> Result<Vec<(Source, PartialResult)>, ApiError> {
    let find = |(source, journal): (Source, _)| {
        let of_site = Query { overlay: asked.overlay.of_site(&source.site), ..asked.clone() };
        Ok((source.store(), find_in(&[journal], &of_site)?))
    };
    journals.into_iter().map(find).collect()
}

fn joined(mut stores: Found, hot: Vec<(Source, PartialResult)>) -> Found {
    for (store, later) in hot {
        match stores.entry(Some(store)) {
            Entry::Occupied(found) => query::append(found.into_mut(), later),
            Entry::Vacant(place) => drop(place.insert(later)),
        }
    }
    stores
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
    let mut journals = snapshots(cloud, tenant, only)?;
    let archived = cloud.border()?;
    for (source, journal) in &mut journals {
        let listed = archived.as_ref().and_then(|(_, commit)| commit.ledger.of(source));
        journal.without = listed.filter(|_| !planted::is(Bug::ServeBorderTwice)).cloned().unwrap_or_default();
    }
    let whole_since = match &archived {
        Some((_, commit)) => recent::whole_since(cloud, commit, tenant, only)?,
        None => Timestamp::MIN,
    };
    Ok(Tiers { journals, archived, whole_since })
}

/// With their archived records. Blocks.
fn snapshots(cloud: &Context, tenant: &str, only: Option<&str>) -> Result<Vec<(Source, Journal)>, ApiError> {
    let mut journals = Vec::new();
    let sites = only.map_or_else(|| cloud.replicas.sites(), |site| vec![site.to_owned()]);
    for site in sites.iter().filter(|site| cloud.settings.tenants.belongs_to(site, tenant)) {
        for (journal_id, open) in cloud.replicas.of(site) {
            journals.push((source_of(site, journal_id), Journal::whole(open.reader).snapshot()?));
        }
    }
    Ok(journals)
}
