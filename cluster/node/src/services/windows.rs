//! The panes of the site, and late events.

use millpond_actors::journal::read::newest_items;
use millpond_api::{
    self as api,
    windows::{LateEvent, PaneQuery, WindowApi},
};
use millpond_cloud::Cloud;
use millpond_cluster::sites::fetched::Fetched;
use millpond_core::{
    content,
    notice::{ALWAYS, Subject},
    problem::did_you_mean,
    time::Timestamp,
    window::{GroupBy, Pane, WindowSpec},
};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    budget::Meter,
    scope::Scope,
    warnings::{Listed, Missing, Warning},
};
use millpond_store::Reader as JournalReader;
use serde::{Deserialize, Serialize};

use super::{Combined, plan::Reader};

/// Lists the panes of a window.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Panes {
    asked: PaneQuery,
    /// The window, if it is one of the node's own site.
    #[serde(skip)]
    own: Option<WindowSpec>,
}

#[boxed_async]
impl Reader for Panes {
    type Item = Pane;

    const NAME: &'static str = "panes";
    const HAS_ALL_TENANTS: bool = true;

    /// A list that is full lacks nothing before its oldest pane.
    fn subject(&self, found: &[Pane]) -> Subject {
        let PaneQuery { key, start, end, limit, .. } = &self.asked;
        let oldest = found.iter().map(|pane| pane.start).min().filter(|_| found.len() >= *limit);
        let times = [oldest.or(*start).unwrap_or(Timestamp::MIN), end.unwrap_or(Timestamp::MAX)];
        let device = key.clone().filter(|_| self.own.as_ref().is_some_and(|spec| spec.by == GroupBy::Device));
        Subject { missing: Missing::Panes, times, device, window: Some(self.asked.window.clone()) }
    }

    fn meter(&mut self) -> Option<&mut Meter> {
        Some(&mut self.asked.meter)
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<Pane>, ApiError> {
        let spec = node.known_window(&self.asked.window)?;
        let part = PaneQuery { meter: self.asked.meter.part(), ..self.asked.clone() };
        let mut listed = node.site.list_panes(spec.clone(), part, self.subject(&[])).await?;
        if let Some(cloud) = &node.cloud {
            cloud.complete_totals(&spec, &self.asked, &mut listed).await?;
        }
        Ok(listed)
    }

    /// The totals over all sites are in the cloud's own journal.
    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<Pane>, ApiError> {
        match &scope.site {
            Some(site) => cloud.panes_of_site(site, &self.asked).await,
            None => Ok(Listed::complete(Vec::new())),
        }
    }

    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<Pane>, ApiError> {
        fetched.panes(&self.asked)
    }
}

#[boxed_async]
impl WindowApi for Combined {
    async fn window(&self, site: Option<&str>, asked: PaneQuery) -> Result<Listed<api::windows::Pane>, ApiError> {
        let scope = Scope { tenant: asked.tenant.clone(), site: site.map(str::to_owned) };
        let is_own = site.is_none() || self.plan(&scope)?.has_own;
        let own = is_own.then(|| self.known_window(&asked.window)).transpose()?;
        let Listed { items, warnings } = self.read(&scope, Panes { asked: asked.clone(), own: own.clone() }).await?;
        let first = asked.start.or(items.iter().map(|pane| pane.start).min()).unwrap_or(Timestamp::MIN);
        let last = asked.end.or(items.iter().map(|pane| pane.end).max()).unwrap_or(Timestamp::MAX);
        let matters = |warning: &Warning| !warning.is_of_clock() || warning.touches([first, last]);
        asked.meter.add(items.iter().map(api::windows::Pane::memory_bytes).sum())?;
        let shown = |pane: Pane| match &own {
            Some(spec) => self.plane.site.lacks.shown(spec, &pane),
            None => api::windows::Pane::from(&pane),
        };
        Ok(Listed {
            items: items.into_iter().map(shown).collect(),
            warnings: warnings.into_iter().filter(matters).collect(),
        })
    }

    async fn late(&self, name: &str, limit: usize) -> Result<Listed<LateEvent>, ApiError> {
        self.known_window(name)?;
        let Listed { items: replicas, warnings } = self.results_of_site(Subject::of(Missing::Panes, ALWAYS)).await?;
        let name = name.to_owned();
        let read = self.plane.read(move |own| late_events(replicas.iter().chain([own]), &name, limit));
        Ok(Listed { items: read.await?, warnings })
    }
}

/// The newest ones of all journals. One that a device has resent to another node is listed once.
fn late_events<'a>(
    journals: impl Iterator<Item = &'a JournalReader>,
    window: &str,
    limit: usize,
) -> Result<Vec<LateEvent>, ApiError> {
    let mut all: Vec<(i64, LateEvent)> = Vec::new();
    for journal in journals {
        let mut own = Vec::new();
        newest_items(journal, &content::LATE, |record, late| {
            let events = late.iter().rev().filter(|event| *event.window == *window);
            own.extend(events.map(|event| (record.hlc.wall_ms(), LateEvent::from(event))));
            own.len() < limit
        })?;
        own.retain(|(_, event)| all.iter().all(|(_, known)| known.ts != event.ts || known != event));
        all.extend(own);
    }
    all.sort_by_key(|(accepted_ms, _)| std::cmp::Reverse(*accepted_ms));
    Ok(all.into_iter().map(|(_, event)| event).take(limit).collect())
}

impl Combined {
    /// The panes of one of the node's own windows, the newest ends first.
    pub(super) async fn panes(&self, spec: &WindowSpec, asked: PaneQuery) -> Result<Listed<Pane>, ApiError> {
        self.read(&Scope::default(), Panes { asked, own: Some(spec.clone()) }).await
    }

    /// The replicas that have the results of the node's peers, and what they and the node's own journal lack.
    pub(super) async fn results_of_site(&self, subject: Subject) -> Result<Listed<JournalReader>, ApiError> {
        let mut replicas = self.site.replicas_of_results(subject.clone()).await?;
        replicas.warnings.add(self.own_warnings(&subject));
        Ok(replicas)
    }

    pub(super) fn known_window(&self, name: &str) -> Result<WindowSpec, ApiError> {
        let settings = self.plane.settings.now();
        let known = settings.windows.iter().find(|spec| spec.name == name).cloned();
        known.ok_or_else(|| {
            let names: Vec<&str> = settings.windows.iter().map(|spec| spec.name.as_str()).collect();
            let hint = did_you_mean(name, names.iter().copied()).unwrap_or_else(|| match names.is_empty() {
                true => "none is defined".to_owned(),
                false => format!("the windows are {}", names.join(", ")),
            });
            ApiError::NotFound(format!("there is no window `{name}`: {hint}"))
        })
    }
}
