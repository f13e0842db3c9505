//! Queries over all tiers. The manifest determines for each record whether it is read from the lake or from a replica.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    planted::{self, Bug},
    time::{Span, Timestamp},
};
use millpond_lake::{Lake, LakeError, Manifest, Partial, Series};
use millpond_query::{
    self as query, ApiError, DEFAULT_TENANT, Journal, NEWEST_VALUES, PartialResult, Query, Step, WHOLE_EVENTS,
    budget::Meter,
};

use crate::{Cloud, archive::source_of};

/// The memory of a number or a step while it is read from the lake.
const POINT_BYTES: usize = 200;

/// The events of a tenant at one moment, each in exactly one place.
#[derive(Clone)]
pub(super) struct Tiers {
    /// Snapshots of the replicas without their archived records, each with the name of its site.
    pub journals: Vec<(String, Journal)>,
    pub archived: Option<(Lake, Arc<Manifest>)>,
}

impl Cloud {
    /// Finds the values of a series, in all sites of a tenant or in one site.
    ///
    /// # Errors
    /// When the query is contradictory or something cannot be read. As long as the manifest could not be read, every
    /// query fails.
    pub async fn find(&self, asked: &Query) -> Result<PartialResult, ApiError> {
        if [WHOLE_EVENTS, NEWEST_VALUES].contains(&asked.metric.as_str()) {
            return Err(ApiError::Invalid("only nodes of the device's site support `metric=*`".into()));
        }
        let tenant = asked.tenant.clone().unwrap_or_else(|| DEFAULT_TENANT.to_owned());
        let Tiers { journals, archived } = self.tiers(&tenant).await?;
        let journals: Vec<Journal> = journals.into_iter().map(|(_, journal)| journal).collect();
        let question = asked.clone();
        let hot = self.inner.env.unblock(move || query::find_in(&journals, &question)).await;
        let mut found = hot.unwrap_or(Err(ApiError::Unavailable))?;
        if let Some((lake, manifest)) = archived {
            // The archive reports no sizes while it reads, so a page is reserved.
            let page = asked.meter.part();
            page.add(asked.page_bytes.unwrap_or(0).min(asked.limit.saturating_mul(POINT_BYTES)))?;
            let more = self.archived(&lake, &manifest, asked, tenant).await?;
            drop(page);
            asked.meter.add(more.bytes())?;
            query::join(&mut found, more);
        }
        Ok(found)
    }

    /// The lake, and the manifest that says which records are archived.
    pub(super) fn border(&self) -> Result<Option<(Lake, Arc<Manifest>)>, ApiError> {
        let Some(archive) = &self.inner.archive else { return Ok(None) };
        let lake = archive.lake();
        if lake.is_read() { Ok(Some((lake.clone(), lake.manifest()))) } else { Err(ApiError::Unavailable) }
    }

    /// Takes the snapshots before the manifest. A replica deletes a record only when a manifest lists it, so this
    /// manifest lists all archived records that the snapshots lack.
    pub(super) async fn tiers(&self, tenant: &str) -> Result<Tiers, ApiError> {
        let mut replicas = Vec::new();
        for (site, journal_ids) in self.inner.replicas.all() {
            if self.inner.settings.site(&site).tenant == tenant {
                replicas.extend(
                    journal_ids.into_iter().map(|(id, open)| (site.clone(), id, Journal::whole(open.reader.clone()))),
                );
            }
        }
        let snapshots = self.inner.env.unblock(move || {
            let snapshot = |(site, id, journal): (_, _, Journal)| Ok((site, id, journal.snapshot()?));
            replicas.into_iter().map(snapshot).collect::<Result<Vec<_>, _>>()
        });
        let snapshots = snapshots.await.unwrap_or(Err(ApiError::Unavailable))?;
        let archived = self.border()?;
        let journals = snapshots.into_iter().map(|(site, id, journal)| {
            let listed = archived.as_ref().and_then(|(_, manifest)| manifest.ledger.of(&source_of(&site, id)));
            let without = listed.filter(|_| !planted::is(Bug::ServeBorderTwice)).cloned().unwrap_or_default();
            (site, Journal { without, ..journal })
        });
        Ok(Tiers { journals: journals.collect(), archived })
    }
}

/// Caches results of archive queries with steps. A later manifest may contain late events or lack excluded ones, so
/// results for an earlier manifest are not used any more.
#[derive(Default)]
pub(super) struct Cache {
    manifest: u64,
    answers: Vec<(Query, PartialResult)>,
}

/// Maximum number of cached results. The oldest are removed first.
const ANSWERS_MAX: usize = 64;
/// Maximum number of steps of a cached result.
const STEPS_MAX: usize = 20_000;
/// Maximum memory of all cached results.
const CACHE_BYTES_MAX: usize = 16 << 20;

impl Cloud {
    async fn archived(
        &self,
        lake: &Lake,
        manifest: &Manifest,
        asked: &Query,
        tenant: String,
    ) -> Result<PartialResult, ApiError> {
        let cache = || self.inner.cache.lock();
        {
            let mut cache = cache();
            if cache.manifest != manifest.number {
                *cache = Cache { manifest: manifest.number, answers: Vec::new() };
            }
            if let Some((_, found)) = cache.answers.iter().find(|(query, _)| query == asked) {
                return Ok(found.clone());
            }
        }
        let found = archived(lake, manifest, asked, tenant).await;
        let found = found.map_err(|error| ApiError::Failed(format!("the archive cannot be read: {error}")))?;
        if matches!(&found, PartialResult::Steps(steps) if steps.len() <= STEPS_MAX) {
            let mut cache = cache();
            if cache.manifest == manifest.number {
                cache.answers.push((Query { meter: Meter::default(), ..asked.clone() }, found.clone()));
                let bytes = |cache: &Cache| cache.answers.iter().map(|(_, found)| found.bytes()).sum::<usize>();
                while cache.answers.len() > ANSWERS_MAX || bytes(&cache) > CACHE_BYTES_MAX {
                    cache.answers.remove(0);
                }
            }
        }
        Ok(found)
    }
}

async fn archived(lake: &Lake, manifest: &Manifest, asked: &Query, tenant: String) -> Result<PartialResult, LakeError> {
    let (device, metric) = (asked.device_id.clone(), asked.metric.clone());
    let series = Series { tenant: Some(tenant), device, metric, start: asked.start, end: asked.end };
    if asked.aggregate.is_none() {
        let bytes_max = asked.page_bytes.unwrap_or(usize::MAX);
        let page = lake.page(manifest, &series, asked.limit.saturating_add(1), bytes_max).await?;
        let points = page.points.iter().map(|(time, cell)| (time.0, query::json_of(cell.as_value()))).collect();
        return Ok(PartialResult::of_points(vec![points], page.next.map(|next| next.0)));
    }
    let length = query::step_length(asked);
    let mut steps: BTreeMap<i64, Step> = BTreeMap::new();
    let mut take = |number: i64, partial: &Partial| {
        if let Some(step) = step_of(partial) {
            steps.insert(number, step);
        }
    };
    let (start, delay) = (asked.start.0.saturating_sub(asked.step_delay()), asked.step_delay());
    let number = start.div_euclid(length);
    if asked.step.is_none() {
        let found = lake.aggregate(manifest, &series, None, 1).await?;
        found.steps.iter().for_each(|(_, partial)| take(number, partial));
        return Ok(PartialResult::Steps(steps));
    }
    // Steps are aligned to the epoch. A partial first step is queried separately.
    let aligned = if start.rem_euclid(length) == 0 {
        asked.start.0
    } else {
        number.saturating_add(1).saturating_mul(length).saturating_add(delay)
    };
    let aligned = Timestamp(aligned).min(asked.end);
    if asked.start < aligned {
        let first = Series { end: aligned, ..series.clone() };
        let found = lake.aggregate(manifest, &first, None, 1).await?;
        found.steps.iter().for_each(|(_, partial)| take(number, partial));
    }
    if aligned < asked.end {
        let rest = Series { start: aligned, ..series };
        let found =
            lake.aggregate(manifest, &rest, Some(Span(length)), query::steps_max(asked).saturating_add(1)).await?;
        found.steps.iter().for_each(|(start, partial)| take((start.0 - delay).div_euclid(length), partial));
    }
    Ok(PartialResult::Steps(steps))
}

fn step_of(partial: &Partial) -> Option<Step> {
    let (first, last) = (partial.first()?, partial.last()?);
    Some(Step {
        count: partial.count,
        sum: partial.sum.value(),
        min: partial.min()?,
        max: partial.max()?,
        first: (first.0.0, first.1),
        last: (last.0.0, last.1),
    })
}
