//! The corrections of the sites. They are shared rows of the cloud's own site, so all its nodes have them. Each applies
//! only to the events of the site that has made it.

use std::collections::BTreeSet;

use millpond_api::corrections::Correction;
use millpond_core::{
    correction::{Added, Book, Entry, Row, Selected},
    record,
    time::Timestamp,
};
use millpond_proto::{
    sites::Answer,
    uplink::corrections::{Request, Response, compare, first_batch, problem_of},
};
use millpond_query::{ApiError, DEFAULT_TENANT, Query, corrected, corrected::View};

use crate::{Cloud, forget::Forget};

impl Cloud {
    /// The corrections of the sites of a tenant, or of all.
    pub fn corrections(&self, tenant: Option<&str>) -> Vec<Correction> {
        let mut all = Vec::new();
        self.each_book(tenant, |site, book| {
            all.extend(book.all().map(|(made, undone)| Correction::of(book, site, made, undone)));
        });
        all
    }

    /// What the sites of the query's tenant have added to its metric of a device.
    pub fn added(&self, device: &str, query: &Query) -> Vec<Added> {
        let mut all = Vec::new();
        self.each_book(Some(query.tenant.as_deref().unwrap_or(DEFAULT_TENANT)), |site, book| {
            if book.concerns(device) {
                all.extend(corrected::added(book, site, device, query));
            }
        });
        all
    }

    /// By site, the corrections that a query needs.
    pub(crate) fn select(&self, tenant: &str, only: Option<&str>, query: &Query) -> Vec<(String, Selected)> {
        let mut all = Vec::new();
        self.each_book(Some(tenant), |site, book| {
            if only.is_none_or(|only| only == site) && book.has_any() {
                all.push((site.to_owned(), corrected::select(book, site, query)));
            }
        });
        all
    }

    pub(crate) fn each_book(&self, tenant: Option<&str>, mut see: impl FnMut(&str, &Book)) {
        let books = self.inner.plane.site.rows.corrections();
        books.of_sites().filter(|(site, _)| self.is_of(tenant, site)).for_each(|(site, book)| see(site, book));
    }

    pub(crate) async fn take_corrections(&self, site: &str, request: &[u8]) -> Answer {
        let plane = &self.inner.plane;
        let refused = |why: &str| Answer::Corrections(Response::Refused(why.to_owned()));
        let entries = match record::decode(request) {
            Err(_) => return refused("it cannot read them"),
            Ok(Request::Compare(theirs)) => {
                return Answer::Corrections(compare(plane.site.rows.corrections().of(site).entries(), theirs));
            }
            Ok(Request::Fetch(wanted)) => {
                let books = plane.site.rows.corrections();
                return Answer::Corrections(Response::Entries(first_batch(
                    books.of(site).entries().filter(|entry| wanted.contains(&entry.fingerprint())),
                )));
            }
            Ok(Request::Store(entries)) => entries,
        };
        // The events of such a site are not stored here either.
        if self.inner.settings.kept_out(site).contains(&record::Class::Raw) {
            return Answer::Corrections(Response::Has);
        }
        if let Some(problem) = problem_of(plane.site.rows.corrections().of(site), &entries) {
            return refused(&problem);
        }
        let forgotten = self.inner.forgotten(site);
        let row = |entry: Entry| {
            // A later device of the same name may be renamed with all its past.
            let is_forgotten = |made: &millpond_core::correction::Correction| {
                let is_before = |until: &Timestamp| {
                    made.made.at <= until.as_millis() || made.new_name().is_none() && made.start <= *until
                };
                made.targets.iter().any(|target| forgotten.get(&*target.device).is_some_and(is_before))
            };
            let entry = match entry {
                Entry::Made(made) if is_forgotten(&made) => Entry::Erased { id: made.id.clone() },
                other => other,
            };
            Row { site: site.to_owned(), entry }
        };
        match plane.store_corrections(entries.into_iter().map(row).collect()).await {
            Ok(()) => Answer::Corrections(Response::Has),
            Err(_) => Answer::Busy { retry_ms: 1000 },
        }
    }

    /// The names under which the events of a device are stored.
    ///
    /// # Errors
    /// When another device has used a former name since. Events are forgotten by name, so its events would be too.
    pub(crate) async fn stored_names(&self, forget: &Forget) -> Result<BTreeSet<String>, ApiError> {
        let Forget { tenant, site, device } = forget;
        let mut names = BTreeSet::new();
        self.each_book(Some(tenant), |site, book| {
            if forget.holds_at(site) {
                names.extend(
                    book.targets(device, Timestamp::MIN..Timestamp::MAX).into_iter().map(|target| target.device),
                );
            }
        });
        names.remove(device);
        for name in &names {
            if self.has_events(tenant, site.as_deref(), name, Timestamp::MIN, View::default()).await? {
                return Err(ApiError::Invalid(format!(
                    "{device} was called {name}, and another device has events under that name: forgetting {name} \
                     deletes those of both"
                )));
            }
        }
        names.insert(device.to_owned());
        Ok(names)
    }

    /// Erases the corrections of forgotten devices, because they have values and names.
    pub(crate) async fn erase_corrections(&self, forget: &Forget, names: &BTreeSet<String>) -> Result<(), ApiError> {
        let mut rows = Vec::new();
        self.each_book(Some(&forget.tenant), |site, book| {
            if !forget.holds_at(site) {
                return;
            }
            let own = book.all().filter(|(made, _)| made.targets.iter().any(|target| names.contains(&target.device)));
            rows.extend(
                own.map(|(made, _)| Row { site: site.to_owned(), entry: Entry::Erased { id: made.id.clone() } }),
            );
        });
        self.inner.plane.store_corrections(rows).await
    }
}
