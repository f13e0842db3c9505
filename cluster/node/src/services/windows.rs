//! The panes of the site, and late events.

use millpond_actors::{
    journal::read::newest_items,
    panes::{site_windows, skipped},
};
use millpond_api::{
    self as api,
    windows::{PaneQuery, WindowApi},
};
use millpond_core::{content, problem::did_you_mean, time::Timestamp, window::WindowSpec};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, DEFAULT_TENANT,
    warnings::{Listed, Missing, Warnings},
};

use crate::services::Combined;

#[boxed_async]
impl WindowApi for Combined {
    async fn window(&self, asked: PaneQuery) -> Result<Listed<api::windows::Pane>, ApiError> {
        let spec = self.known_window(&asked.window)?;
        let meter = asked.meter.clone();
        let part = PaneQuery { meter: meter.part(), ..asked.clone() };
        let mut listed = match self.with_peers() {
            Some(site) => site.list_panes(spec.clone(), part).await?,
            None => {
                let own = self.plane.own_journal();
                let items = site_windows::list(&self.plane.env, spec.clone(), part, own, Vec::new()).await?.panes;
                Listed {
                    items,
                    warnings: self
                        .own_cautions(Missing::Panes, [asked.start.unwrap_or(Timestamp::MIN), Timestamp::MAX]),
                }
            }
        };
        if let Some(cloud) = &self.cloud {
            cloud.complete_totals(&spec, &asked, &mut listed).await?;
        }
        let Listed { items, warnings } = listed;
        let first = asked.start.or(items.iter().map(|pane| pane.start).min()).unwrap_or(Timestamp::MIN);
        let last = asked.end.or(items.iter().map(|pane| pane.end).max()).unwrap_or(Timestamp::MAX);
        let mut warnings =
            Warnings::from_iter(warnings.into_iter().filter(|of| !of.is_of_clock() || of.touches([first, last])));
        let start = asked.start.unwrap_or(Timestamp::MIN);
        warnings.add(
            self.inventory.iter().flat_map(|files| {
                files.warnings(&self.plane.settings.now().name, Missing::Panes, start, Timestamp::MAX)
            }),
        );
        warnings.add(self.undecodable.warnings(Missing::Panes, asked.tenant.as_deref()));
        if asked.tenant.as_deref().is_none_or(|tenant| tenant == DEFAULT_TENANT) {
            warnings.add(skipped::warnings(&self.plane.read(skipped::read).await?, spec.by, &asked, &items));
        }
        meter.add(items.iter().map(api::windows::Pane::memory_bytes).sum())?;
        Ok(Listed {
            items: items.into_iter().map(|pane| self.plane.site.lacks.shown(&spec, &pane)).collect(),
            warnings,
        })
    }

    async fn late(&self, name: &str, limit: usize) -> Result<Vec<api::windows::LateEvent>, ApiError> {
        self.known_window(name)?;
        let name = name.to_string();
        self.plane
            .read(move |reader| {
                let mut found = Vec::new();
                newest_items(reader, &content::LATE, |_, late| {
                    found.extend(late.iter().rev().filter(|event| *event.window == *name).map(Into::into));
                    found.len() < limit
                })?;
                found.truncate(limit);
                Ok(found)
            })
            .await
    }
}

impl Combined {
    fn known_window(&self, name: &str) -> Result<WindowSpec, ApiError> {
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
