//! Answers queries about other sites, at the node that has their records.

use std::collections::BTreeSet;

use millpond_api::{
    calls::{Call, CallError, Handlers},
    other_sites::{OtherSiteApi, Question, Uplinks},
};
use millpond_core::duty::Duty;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, Json};
use serde::{Deserialize, Serialize};

use super::{Mesh, MeshApi, calls, outdated::no_newest_first, query_plan::TIMEOUT};
use crate::{sites::answer::NEWEST_FIRST, transport::Link};

/// The response has the form that the same request to the own site has.
pub(super) const OTHER_SITE: Call<AboutSite, Json> = Call::json("other_site").within(TIMEOUT);

#[derive(Serialize, Deserialize)]
pub(super) struct AboutSite {
    question: Question,
    site: String,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(OTHER_SITE, async |api, _, about| {
        let unknown = || Err(ApiError::NotFound(format!("there are no records of a site `{}` here", about.site)));
        api.answer_here(&about).await.unwrap_or_else(unknown)
    })
}

impl MeshApi {
    /// `None` if this node has nothing of the site.
    async fn answer_here(&self, about: &AboutSite) -> Option<Result<Json, ApiError>> {
        self.sites.answer(self.intake.as_deref(), &about.site, about.question.clone()).await
    }
}

#[boxed_async]
impl OtherSiteApi for MeshApi {
    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Ok(self.sites.uplinks())
    }

    /// Handled by the node that fetches records from the other site, or else by the first one that has some.
    async fn query_other_site(&self, site: &str, question: Question) -> Result<Json, ApiError> {
        let is_reversed = matches!(&question, Question::Query { query } if query.newest_first);
        let about = AboutSite { question, site: site.to_owned() };
        let duty = Duty::new(Duty::FETCH, site);
        let (holder, links) = self.read(move |mesh| (mesh.other_holder(&duty), mesh.reachable())).await?;
        let (first, rest): (Vec<Link>, Vec<Link>) = links.into_iter().partition(|link| Some(link.peer()) == holder);
        let mut responded = BTreeSet::new();
        // A node that has records of the site may still lack the definition of a window.
        let mut not_found_here = None;
        // `None` stands for this node.
        for link in first.into_iter().map(Some).chain([None]).chain(rest.into_iter().map(Some)) {
            let Some(link) = link else {
                match self.answer_here(&about).await {
                    Some(Err(error @ ApiError::NotFound(_))) => not_found_here = Some(error),
                    Some(answer) => return answer,
                    None => {}
                }
                continue;
            };
            match calls::ask(&self.env, &link, OTHER_SITE, &about).await {
                Ok(answer) if is_reversed && answer[NEWEST_FIRST] != true => return Err(no_newest_first()),
                Ok(answer) => return Ok(answer),
                Err(CallError::Refused(error @ ApiError::Invalid(_))) => return Err(error),
                Err(CallError::Refused(ApiError::NotFound(_))) => _ = responded.insert(link.peer()),
                Err(_) => {}
            }
        }
        if let Some(error) = not_found_here {
            return Err(error);
        }
        let absent =
            move |mesh: &Mesh| mesh.core.absent_nodes(&responded).first().map(|(node, _)| mesh.core.name_of(*node));
        if let Some(node) = self.read(absent).await? {
            return Err(ApiError::Failed(format!(
                "{node} does not respond, and no other node has records of `{site}`"
            )));
        }
        Err(ApiError::NotFound(format!(
            "there are no records of a site `{site}` here: `millpond site trusts` lists the sites that are fetched"
        )))
    }
}
