//! Completes a list of totals from the journals of the cloud's nodes: with older ones, and with what they may lack.

use std::{cmp::Reverse, sync::Arc};

use millpond_actors::{
    journal::read::unreadable,
    panes::cross_site_windows::{Late, source_of},
};
use millpond_api::windows::PaneQuery;
use millpond_core::{
    record::Class,
    time::Timestamp,
    window::{Pane, WindowSpec},
};
use millpond_env::Boxed;
use millpond_query::{ApiError, warnings::Listed};
use parking_lot::Mutex;

use super::{late::kept_since, reading::Reading, tenants_of};
use crate::{
    Cloud, Context,
    results::{warning, warning_unless},
};

impl Cloud {
    /// # Errors
    /// When the journal cannot be read, or the partial panes exceed the memory of the query.
    pub fn complete_totals<'a>(
        &'a self,
        spec: &'a WindowSpec,
        asked: &'a PaneQuery,
        listed: &'a mut Listed<Pane>,
    ) -> Boxed<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let cloud = &self.context;
            let last = asked.end.unwrap_or(Timestamp::MAX);
            let unlisted = unlisted_until(cloud).await?.map(|until| until.saturating_add(spec.length()).min(last));
            let mut tenants = tenants_of(cloud);
            tenants.retain(|tenant| asked.tenant.as_ref().is_none_or(|asked| asked == tenant));
            for tenant in tenants {
                let first = first_needed(asked, &listed.items).max(kept_since(cloud, &tenant));
                if let Some(last) = unlisted.filter(|last| first <= *last) {
                    let panes = Late { window: spec.name.clone(), tenant: tenant.clone(), first, last };
                    let read = add_older(cloud, &panes, asked, &mut listed.items);
                    listed.warnings.add(warning_unless(cloud, Class::Pane, read).await?);
                }
            }
            listed.warnings.add(cloud.plane.site.lacks.warnings(asked, listed.items.first().map(|pane| pane.end)));
            let sites = cloud.replicas.sites();
            let has_source = |site: &String| source_of(spec, &cloud.replicas.windows(site)).is_some();
            if listed.items.is_empty() && !sites.is_empty() && !sites.iter().any(has_source) {
                let message = "no site delivers a window with this name or definition, and a cloud computes none from their \
                               events (hint: roll it out with `millpond apply`)";
                listed.warnings.add([warning(Class::Pane, message.to_owned())]);
            }
            let first = first_needed(asked, &listed.items);
            let concerns = |late: &Late| {
                let is_of_tenant = asked.tenant.as_ref().is_none_or(|tenant| *tenant == late.tenant);
                late.window == spec.name && is_of_tenant && late.first <= last && first <= late.last
            };
            let late = cloud.windows.late.panes();
            let is_late =
                late.iter().filter_map(|late| cloud.windows.merged.lock().dropped(late)).any(|late| concerns(&late));
            if is_late || cloud.windows.is_behind(&spec.name) || self.intake.is_behind() {
                let message = "panes may lack results of sites that this node is still adding".to_owned();
                listed.warnings.add([warning(Class::Pane, message)]);
            }
            Ok(())
        })
    }
}

/// The earliest end with which a further pane would be in the list.
fn first_needed(asked: &PaneQuery, panes: &[Pane]) -> Timestamp {
    let oldest = panes.last().filter(|_| panes.len() >= asked.limit).map(|pane| pane.end);
    oldest.or(asked.start).unwrap_or(Timestamp::MIN)
}

/// The journal may lack the totals that were published before this time: it has deleted them, or the archive is older.
async fn unlisted_until(cloud: &Context) -> Result<Option<Timestamp>, ApiError> {
    let panes = *cloud.plane.read(|journal| journal.stats().map_err(unreadable)).await?.class(Class::Pane);
    let oldest = if panes.values > 0 { Timestamp::from_millis(panes.oldest_ms) } else { cloud.env.wall() };
    let periods = cloud.archive(Class::Pane).map(|archive| archive.lake().newest().periods(None)).unwrap_or_default();
    // A new node merges the totals of these days by itself.
    let is_older = periods.iter().any(|period| period.times().0 < oldest.saturating_sub(super::KEEP).0);
    Ok((is_older || panes.dropped.iter().any(|dropped| dropped.records > 0)).then_some(oldest))
}

async fn add_older(
    cloud: &Arc<Context>,
    panes: &Late,
    asked: &PaneQuery,
    listed: &mut Vec<Pane>,
) -> Result<(), ApiError> {
    let merged = Arc::new(Mutex::new(cloud.windows.merged.lock().newest_of(panes, asked.limit)));
    Reading::all(cloud, &merged, panes, PaneQuery { meter: asked.meter.part(), ..asked.clone() }).await?;
    listed.extend(merged.lock().news());
    // Of two with one name, the one from the journal stays.
    listed.sort_by_cached_key(|pane| Reverse((pane.end, pane.start, pane.key.clone())));
    listed.dedup_by(|later, known| {
        later.merged && (later.end, later.start, &later.key) == (known.end, known.start, &known.key)
    });
    listed.truncate(asked.limit);
    Ok(())
}
