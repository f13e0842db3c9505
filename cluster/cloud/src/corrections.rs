//! The corrections of the sites. They are shared rows of the cloud's own site, so all its nodes have them. Each applies
//! only to the events of the site that has made it.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::corrections::Correction;
use millpond_core::{
    correction::{Adjustments, Entry, Row, Selected},
    time::Timestamp,
};
use millpond_query::{ApiError, DEFAULT_TENANT, Query, corrected, corrected::View};

use crate::{Cloud, Context, devices::has_events, forget::Forget};

impl Cloud {
    /// The corrections of the sites of a tenant, or of all.
    pub fn corrections(&self, tenant: Option<&str>) -> Vec<Correction> {
        let mut all = Vec::new();
        self.context.each_book(tenant, |site, book| {
            all.extend(book.all().map(|(made, undone)| Correction::of(book, site, made, undone)));
        });
        all
    }

    /// What the sites of the query's tenant have added to and scaled in its metric of a device.
    pub fn adjustments(&self, device: &str, query: &Query) -> Adjustments {
        let mut all = Adjustments::default();
        self.context.each_book(Some(query.scope.tenant.as_deref().unwrap_or(DEFAULT_TENANT)), |site, book| {
            if book.concerns(device) {
                all.extend(corrected::adjustments(book, site, device, query));
            }
        });
        all
    }
}

/// By site, the corrections that a query needs.
pub(crate) fn select(cloud: &Context, tenant: &str, only: Option<&str>, query: &Query) -> Vec<(String, Selected)> {
    let mut all = Vec::new();
    cloud.each_book(Some(tenant), |site, book| {
        if only.is_none_or(|only| only == site) && book.has_any() {
            all.push((site.to_owned(), corrected::select(book, site, query)));
        }
    });
    all
}

/// The names under which the events of a device are stored.
///
/// # Errors
/// When another device has used a former name since. Events are forgotten by name, so its events would be too.
pub(crate) async fn stored_names(cloud: &Arc<Context>, forget: &Forget) -> Result<BTreeSet<String>, ApiError> {
    let Forget { tenant, site, device } = forget;
    let mut names = BTreeSet::new();
    cloud.each_book(Some(tenant), |site, book| {
        if forget.holds_at(site) {
            names.extend(book.targets(device, Timestamp::MIN..Timestamp::MAX).into_iter().map(|target| target.device));
        }
    });
    names.remove(device);
    for name in &names {
        if has_events(cloud, tenant, site.as_deref(), name, Timestamp::MIN, View::default()).await? {
            return Err(ApiError::Invalid(format!(
                "{device} was called {name}, and another device has events under that name: forgetting {name} \
                 deletes those of both"
            )));
        }
    }
    names.insert(device.to_owned());
    let mut revised = BTreeSet::new();
    cloud.each_book(Some(tenant), |site, book| {
        if forget.holds_at(site) {
            revised.extend(names.iter().flat_map(|name| book.revisions().stored_names(name)));
        }
    });
    names.append(&mut revised);
    Ok(names)
}

/// Erases the corrections of forgotten devices, because they have values and names.
pub(crate) async fn erase(cloud: &Context, forget: &Forget, names: &BTreeSet<String>) -> Result<(), ApiError> {
    let mut rows = Vec::new();
    cloud.each_book(Some(&forget.tenant), |site, book| {
        if !forget.holds_at(site) {
            return;
        }
        let own = book.all().filter(|(made, _)| made.targets.iter().any(|target| names.contains(&target.device)));
        rows.extend(own.map(|(made, _)| Row { site: site.to_owned(), entry: Entry::Erased { id: made.id.clone() } }));
        let revised = book.revisions().all().filter(|row| names.contains(&row.device));
        rows.extend(revised.map(|row| Row { site: site.to_owned(), entry: Entry::Erased { id: row.id.clone() } }));
    });
    cloud.plane.store_corrections(rows).await
}
