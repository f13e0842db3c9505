//! Lists the panes of the site. Every node has the results of all nodes, so it reads its own replicas. When they are
//! behind or damaged, a peer lists the panes instead.

use std::collections::BTreeSet;

use millpond_actors::panes::site_windows::{self, Selected};
use millpond_api::{
    calls::{Call, Handlers},
    windows::PaneQuery,
};
use millpond_core::{
    ids::Origin,
    notice::{ALWAYS, Subject},
    record::{RecordKind, Track},
    time::Span,
    window::{Pane, WindowSpec},
};
use millpond_env::Boxed;
use millpond_mesh::{mesh::query_plan::Needed, wire::Run};
use millpond_query::{
    ApiError,
    warnings::{Listed, Missing, Warning, Warnings},
};
use millpond_store::Reader;
use serde::{Deserialize, Serialize};

use super::{
    actor::Mesh,
    api::MeshApi,
    calls,
    query_plan::{CATCH_UP, TIMEOUT},
};
use crate::transport::Link;

/// A peer lists the panes of a window, if it has and can read all results.
pub(super) const PANES: Call<Elsewhere, Vec<Pane>> = Call::message_pack("panes").within(TIMEOUT);
/// Older panes of peers, which a node gets when it catches up, go to no rule and no subscriber.
const MERGED_AGE_MAX: Span = Span::from_secs(300);
const POLL: Span = Span::from_millis(10);

#[derive(Serialize, Deserialize)]
pub(super) struct Elsewhere {
    asked: PaneQuery,
    /// The peer refuses unless it has these results.
    needed: Needed,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(PANES, async |api, _, Elsewhere { asked, needed }| {
        let spec = api.node.settings.now().windows.iter().find(|spec| spec.name == asked.window).cloned();
        let select = move |mesh: &Mesh| {
            let spec = spec.filter(|_| mesh.core.lagging_behind(Track::Results, &needed).is_empty())?;
            Some(mesh.select_panes(spec, asked))
        };
        let here = api.read(select).await?.ok_or(ApiError::Unavailable)?.await?;
        here.unreadable.is_empty().then_some(here.panes).ok_or(ApiError::Unavailable)
    })
}

/// How the replicas on this node compare with the site.
struct Compared {
    /// What no node that responds has.
    warnings: Warnings,
    /// What they have, and the nodes of whose records this node lacks some.
    needed: Needed,
    lagging: BTreeSet<Origin>,
    peers: Vec<Link>,
}

impl MeshApi {
    pub fn list_panes(
        &self,
        spec: WindowSpec,
        asked: PaneQuery,
        subject: Subject,
    ) -> Boxed<'_, Result<Listed<Pane>, ApiError>> {
        Box::pin(async move {
            let Compared { mut warnings, needed, lagging, peers } = self.compare(subject).await?;
            let question = asked.clone();
            let here = self.read(move |mesh| mesh.select_panes(spec, question)).await?.await;
            if let Err(refusal @ (ApiError::Busy(_) | ApiError::TooLarge(_))) = here {
                return Err(refusal);
            }
            if !lagging.is_empty() || !here.as_ref().is_ok_and(|here| here.unreadable.is_empty()) {
                let request = Elsewhere { asked, needed };
                for link in peers {
                    if let Ok(items) = calls::ask(&self.env, &link, PANES, &request).await {
                        return Ok(Listed { items, warnings });
                    }
                }
            }
            let Selected { panes, unreadable, warning } = here?;
            warnings.add(warning);
            warnings.add(self.lacking(lagging, Missing::Panes, "they have not reached this node yet").await?);
            warnings.add(self.lacking(unreadable, Missing::Panes, "this node cannot read its replica").await?);
            Ok(Listed { items: panes, warnings })
        })
    }

    /// Whether this node has all results that its peers have, after a short wait for them.
    pub fn has_all_results(&self) -> Boxed<'_, Result<bool, ApiError>> {
        let subject = Subject::of(Missing::Panes, ALWAYS);
        Box::pin(async move { Ok(self.compare(subject).await?.lagging.is_empty()) })
    }

    /// The replicas on this node, for reading the results of its peers, and what they lack.
    pub fn replicas_of_results(&self, subject: Subject) -> Boxed<'_, Result<Listed<Reader>, ApiError>> {
        Box::pin(async move {
            let missing = subject.missing;
            let Compared { mut warnings, lagging, .. } = self.compare(subject).await?;
            warnings.add(self.lacking(lagging, missing, "they have not reached this node yet").await?);
            let items = self.read(|mesh| mesh.replicas.readers().map(|(_, reader)| reader.clone()).collect()).await?;
            Ok(Listed { items, warnings })
        })
    }

    async fn compare(&self, subject: Subject) -> Result<Compared, ApiError> {
        let (survey, _) = self.survey(&BTreeSet::new(), &mut BTreeSet::new(), None).await?;
        let needed = survey.needed(Track::Results);
        let (warnings, peers) = self
            .read(move |mesh| {
                let warnings = mesh.warnings(&survey, &mesh.core.plan_query(&survey).gaps, &subject);
                let peers = survey.responses.keys().copied();
                (warnings, mesh.connections.links_to(&peers.collect::<Vec<_>>()))
            })
            .await?;
        let begun = self.env.now();
        loop {
            let wanted = needed.clone();
            let lagging = self.read(move |mesh| mesh.core.lagging_behind(Track::Results, &wanted)).await?;
            if lagging.is_empty() || self.env.now().since(begun) >= CATCH_UP {
                return Ok(Compared { warnings, needed, lagging, peers });
            }
            self.env.sleep(POLL).await;
        }
    }

    async fn lacking(
        &self,
        nodes: impl IntoIterator<Item = Origin> + Send + 'static,
        missing: Missing,
        why: &'static str,
    ) -> Result<Warnings, ApiError> {
        self.read(move |mesh| {
            let warning = |node: String| {
                let message = format!("{} of {node} may be missing: {why}", missing.noun());
                Warning::new(node, missing, message)
            };
            nodes.into_iter().map(|node| warning(mesh.core.name_of(node))).collect()
        })
        .await
    }
}

impl Mesh {
    /// Passes the panes in a run of a peer to the windows, for rules and subscribers.
    pub(super) fn merge_panes(&self, run: &Run) {
        let time = self.context.time();
        let oldest =
            self.core.links().clock_of(time.now, run.origin).unwrap_or(time.wall).saturating_sub(MERGED_AGE_MAX);
        for record in run
            .records
            .iter()
            .filter(|record| record.kind == RecordKind::Panes && record.hlc.wall_ms() >= oldest.as_millis())
        {
            self.context.node.merge_panes((run.origin, run.incarnation), record.seq, &record.payload);
        }
    }

    /// Reads the journal and the replicas of this node.
    fn select_panes(
        &self,
        spec: WindowSpec,
        asked: PaneQuery,
    ) -> impl Future<Output = Result<Selected, ApiError>> + Send + use<> {
        let (env, node) = (self.context.env.clone(), &self.context.node);
        let mut own = self.copy_of(self.context.me, &node.reader);
        own.left_out = node.progress.left_out();
        let replicas = self.replicas.readers().map(|(journal_id, reader)| self.copy_of(journal_id, reader)).collect();
        async move { site_windows::list(&env, spec, asked, own, replicas).await }
    }
}
