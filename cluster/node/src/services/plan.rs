//! The one way in which a node reads: plan, scan, merge.
//!
//! The plan lists the sources of a scope. A [`Reader`] scans each of them. The merge joins the results, and adds the notices
//! that concern the answer. So a reader cannot forget a source, nor what that source lacks.
//!
//! | source | its records | what they lack |
//! |---|---|---|
//! | the node's own site | the journals and replicas that a survey finds; a lone node has one | the gaps of the survey, and the notices of each node |
//! | the sites of a cloud | the archive and the replicas | the cloud's ledger, and the notices that the sites report |
//! | a site that is fetched | the replicas at the node that fetches it | the gaps of the replicas, and the notices that the site reports |

use std::sync::Arc;

use millpond_api::{
    calls::{Call, Handlers},
    other_sites::OtherSiteApi,
};
use millpond_cloud::Cloud;
use millpond_cluster::{mesh::other_sites::unknown_site, sites::fetched::Fetched};
use millpond_core::{notice::Subject, time::Span};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    budget::Meter,
    scope::Scope,
    warnings::{Listed, Warnings},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Combined, is_of_another};

/// How long the node that has the records of another site may read.
const TIMEOUT: Span = Span::from_secs(20);

/// One kind of request, and how it reads each kind of source.
#[boxed_async]
pub(super) trait Reader: Clone + Send + Sync + Serialize + DeserializeOwned + 'static {
    type Item: Send + Serialize + DeserializeOwned + 'static;

    /// Of its call to the node that has the records of another site.
    const NAME: &'static str;
    /// The journals of a cloud's own site have results about all tenants.
    const HAS_ALL_TENANTS: bool = false;

    /// What an answer with these items is about.
    fn subject(&self, found: &[Self::Item]) -> Subject;

    /// The meter that is charged, if the request has one.
    fn meter(&mut self) -> Option<&mut Meter> {
        None
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<Self::Item>, ApiError>;

    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<Self::Item>, ApiError>;

    /// Blocks.
    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<Self::Item>, ApiError>;
}

/// Where the records of a scope are.
#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The node's own site. It belongs to the default tenant.
    pub has_own: bool,
    pub cloud: Option<&'a Cloud>,
    /// A site whose records some node of this one may have.
    pub other: Option<&'a str>,
}

/// A request about another site, for the node that has its records.
#[derive(Serialize, Deserialize)]
struct Forwarded<R> {
    site: String,
    reader: R,
    /// Whose share of the budget for queries is used.
    login: Option<Arc<str>>,
}

fn call<R: Reader>() -> Call<Forwarded<R>, Listed<R::Item>> {
    Call::message_pack("other_sites").variant(R::NAME).within(TIMEOUT)
}

pub(super) fn handlers<R: Reader>() -> Handlers<Arc<Combined>> {
    Handlers::default().on(call::<R>(), async |node: Arc<Combined>, _, Forwarded { site, mut reader, login }| {
        if let Some((meter, login)) = reader.meter().zip(login) {
            *meter = node.site.meter(&login)?;
        }
        node.read_received(&site, reader).await.unwrap_or_else(|| Err(unknown_site(&site)))
    })
}

impl Combined {
    pub(super) fn plan<'a>(&'a self, scope: &'a Scope) -> Result<Plan<'a>, ApiError> {
        let has_own = !is_of_another(scope.tenant.as_deref());
        Ok(match (scope.site.as_deref(), &self.cloud) {
            (None, cloud) => Plan { has_own, cloud: cloud.as_ref(), other: None },
            (Some(site), _) if self.site.is_own_site(site) => Plan { has_own, ..Plan::default() },
            (Some(site), Some(cloud)) if cloud.knows(site)? => Plan { cloud: Some(cloud), ..Plan::default() },
            (other, _) => Plan { other, ..Plan::default() },
        })
    }

    /// The items of all sources of a scope, those of the own site first. A scope without a tenant has all tenants.
    pub(super) async fn read<R: Reader>(&self, scope: &Scope, mut reader: R) -> Result<Listed<R::Item>, ApiError> {
        let plan = self.plan(scope)?;
        if let Some(site) = plan.other {
            let login = reader.meter().map(|meter| meter.login());
            let request = Forwarded { site: site.to_owned(), reader: reader.clone(), login };
            return self.site.ask_keeper(site, call::<R>(), &request, self.read_received(site, reader)).await;
        }
        let mut all = Listed::complete(Vec::new());
        if plan.has_own || R::HAS_ALL_TENANTS && scope.site.is_none() {
            all = reader.of_own_site(self).await?;
        }
        if let Some(cloud) = plan.cloud {
            all.items.extend(reader.of_cloud(cloud, scope).await?.noting(&mut all.warnings));
        }
        // A search can find damage, so the notices come last.
        let subject = reader.subject(&all.items);
        if plan.has_own {
            all.warnings.add(self.own_warnings(&subject));
        }
        all.warnings.add(plan.cloud.into_iter().flat_map(|cloud| cloud.warnings(scope, &subject)));
        Ok(all)
    }

    /// This node's notices about the records of its own site.
    pub(super) fn own_warnings(&self, subject: &Subject) -> Warnings {
        let mut notices = self.plane.notices_for(subject.missing);
        notices.retain(|notice| notice.site.is_none());
        Warnings::of_notices(&notices, subject)
    }

    /// Reads what this node has received of another site. `None` if it has nothing.
    async fn read_received<R: Reader>(&self, site: &str, reader: R) -> Option<Result<Listed<R::Item>, ApiError>> {
        if let Some(cloud) = self.cloud.as_ref().filter(|cloud| cloud.knows(site).unwrap_or(true)) {
            let scope = Scope { tenant: None, site: Some(site.to_owned()) };
            return Some(reader.of_cloud(cloud, &scope).await.map(|mut found| {
                found.warnings.add(cloud.warnings(&scope, &reader.subject(&found.items)));
                found
            }));
        }
        let fetched = self.site.fetched(site)?;
        let plane = self.plane.clone();
        let read = self.plane.env.unblock(move || {
            let mut found = reader.of_fetched(&fetched)?;
            let subject = reader.subject(&found.items);
            let mut notices = fetched.notices(subject.missing)?;
            let of_node = plane.notices_for(subject.missing).into_iter();
            notices.extend(of_node.filter(|notice| notice.site.as_ref() == Some(&fetched.site)));
            found.warnings.add(Warnings::of_notices(&notices, &subject));
            Ok(found)
        });
        Some(read.await.unwrap_or(Err(ApiError::Unavailable)))
    }
}
