//! Reads the panes and alerts of sites from both places: the replicas, and the archive for what those lack.
//!
//! Results merge in any order and repeatedly, so one that is read from both places does no harm.

use std::{cmp::Reverse, collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use millpond_actors::journal::{read::unreadable, replica::Replica};
use millpond_api::windows::PaneQuery;
use millpond_cluster::sites::fetched::{self, AlertChoice};
use millpond_core::{
    alert::Alert,
    ids::Seq,
    record::{self, Class},
    time::{Span, Timestamp},
    window::Pane,
};
use millpond_lake::{File, Filter, Lake, Row, Source, SpanOf, results::noun};
use millpond_query::{
    ApiError,
    warnings::{Listed, Missing, Warning, Warnings},
};
use millpond_store::ReadError;
use serde::de::DeserializeOwned;

use crate::{Cloud, Context, archive::source_of, saved::Head};

/// A query waits so long for the archive.
const TIMEOUT: Span = Span::from_secs(30);

/// The results of one class, of a tenant or of one of its sites.
pub(crate) struct Places {
    class: Class,
    pub tenant: Arc<str>,
    site: Option<String>,
    pub journals: BTreeMap<Source, Journal>,
}

pub(crate) struct Journal {
    /// A snapshot.
    pub replica: Replica,
    /// No pane that it has deleted ends later.
    pub deleted_until: Option<Timestamp>,
    floor: u64,
    /// It has the records of the class with these numbers.
    stored: RangeInclusive<u64>,
}

/// A pane or an alert from the archive.
pub(crate) struct Archived<T> {
    pub source: Source,
    pub record: Seq,
    pub result: T,
}

/// Takes some results, and returns the earliest time of which it needs further ones.
type Take<'a, T> = &'a mut (dyn FnMut(Vec<Archived<T>>) -> Result<Timestamp, ApiError> + Send);

impl Places {
    fn replicas(&self) -> Vec<Replica> {
        self.journals.values().map(|journal| journal.replica.clone()).collect()
    }
}

/// Takes snapshots of the replicas. The archive has what they lack from then on.
pub(crate) async fn snapshots(
    cloud: &Arc<Context>,
    class: Class,
    tenant: &str,
    site: Option<&str>,
) -> Result<Arc<Places>, ApiError> {
    let mut places = Places { class, tenant: tenant.into(), site: site.map(str::to_owned), journals: BTreeMap::new() };
    let context = cloud.clone();
    let read = cloud.threads.unblock(move || {
        let cloud = &*context;
        for site in cloud.replicas.sites() {
            if !has_site(cloud, &places, &site) {
                continue;
            }
            for journal_id in cloud.replicas.journals_of(&site) {
                let Some(reader) = cloud.replicas.reader(&site, journal_id) else { continue };
                let reader = reader.snapshot()?;
                let Head { left_out, deleted_until, .. } = Head::current(&reader)?;
                let Seq(floor) = reader.floors()?[class as usize];
                let held = *reader.stats()?.class(class);
                let stored = held.first_seq.0.max(floor + 1)..=held.last_seq.0;
                let replica =
                    Replica { origin: journal_id.origin, incarnation: journal_id.incarnation, reader, left_out };
                places.journals.insert(source_of(&site, journal_id), Journal { replica, deleted_until, floor, stored });
            }
        }
        Ok::<_, ReadError>(Arc::new(places))
    });
    read.await.ok_or(ApiError::Unavailable)?.map_err(unreadable)
}

fn has_site(cloud: &Context, places: &Places, site: &str) -> bool {
    places.site.as_deref().is_none_or(|only| only == site) && cloud.settings.tenants.belongs_to(site, &places.tenant)
}

/// Reads the archived results up to `last` that the replicas lack, the newest files first.
pub(crate) async fn read_archived<T: DeserializeOwned + Send>(
    cloud: &Context,
    places: &Places,
    key: Option<&str>,
    last: Timestamp,
    take: Take<'_, T>,
) -> Result<(), ApiError> {
    let Some(archive) = cloud.archive(places.class) else { return Ok(()) };
    let floors = Vec::from_iter(places.journals.iter().map(|(source, journal)| (source.clone(), journal.floor)));
    let commit = archive.commit_for(floors).await?;
    let is_needed = |source: &Source, first: u64, last: u64| match places.journals.get(source) {
        Some(Journal { stored, .. }) => !stored.contains(&first) || !stored.contains(&last),
        None => has_site(cloud, places, &source.site),
    };
    let has_needed = |spans: &Arc<[SpanOf]>| spans.iter().any(|span| is_needed(&span.source, span.first, span.last));
    // The results of a site that has moved may still be in the table of another tenant.
    let mut periods = commit.periods(archive.misplaced().periods.is_empty().then_some(&*places.tenant));
    periods.sort_by_key(|period| Reverse(period.times()));
    let mut first = take(Vec::new())?;
    for period in periods {
        let has_site = places.site.as_deref().is_none_or(|site| period.may_have_site(site));
        if period.times().1 < first.0 || period.times().0 > last.0 || !has_site {
            continue;
        }
        let mut files = archive.lake().files(&period).await?;
        files.retain(|file| file.spans.as_ref().is_none_or(has_needed));
        files.sort_by_key(|file| Reverse(file.max_time));
        for file in files {
            let end = Some(last.saturating_add(Span(1)));
            let devices = key.map(|key| [key.to_owned()].into());
            let filter = Filter { devices, start: Some(first), end, ..Filter::default() };
            let read = read_file(archive.lake(), &file, filter, &is_needed, take).await;
            first = read.inspect_err(|_| archive.look_for_damage())?;
        }
    }
    Ok(())
}

/// Waits for a read of the archive. What the replicas have is an answer too, so a failure becomes a warning.
pub(crate) async fn warning_unless(
    cloud: &Context,
    class: Class,
    read: impl Future<Output = Result<(), ApiError>>,
) -> Result<Warnings, ApiError> {
    let why = match cloud.env.timeout(TIMEOUT, read).await {
        Ok(Ok(())) => return Ok(Warnings::default()),
        Ok(Err(refusal @ (ApiError::Busy(_) | ApiError::TooLarge(_)))) => return Err(refusal),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("the archive was not read within {TIMEOUT}; select a shorter time"),
    };
    Ok(Warnings::from_iter([warning(class, format!("older {} may be missing: {why}", noun(class)))]))
}

impl Cloud {
    /// # Errors
    /// When the site has no such window, or a replica cannot be read.
    pub async fn panes_of_site(&self, site: &str, asked: &PaneQuery) -> Result<Listed<Pane>, ApiError> {
        let cloud = &self.context;
        let places = snapshots(cloud, Class::Pane, &cloud.settings.site(site).tenant, Some(site)).await?;
        let replicas = places.replicas();
        let windows = cloud.replicas.windows(site);
        let question = asked.clone();
        let shares = cloud.threads.unblock(move || fetched::shares(&replicas, &windows, &question)).await;
        let mut shares = shares.ok_or(ApiError::Unavailable)??;
        let mut first = asked.start.unwrap_or(Timestamp::MIN);
        let last = asked.end.unwrap_or(Timestamp::MAX);
        let mut take = |panes: Vec<Archived<Pane>>| {
            for Archived { source, record, result } in panes.into_iter().filter(|of| asked.selects(&of.result)) {
                shares.take((source.origin, source.incarnation), record, result);
            }
            first = first.max(shares.keep_newest(asked.limit));
            Ok(first)
        };
        let read = read_archived(cloud, &places, asked.key.as_deref(), last, &mut take);
        let mut warnings = warning_unless(cloud, Class::Pane, read).await?;
        warnings.add(shares.warning(asked.limit));
        Ok(Listed { items: shares.merged(asked.limit), warnings })
    }

    /// The newest state of each alert, newest first.
    ///
    /// # Errors
    /// When a replica cannot be read, or the archive for a list without a limit.
    pub async fn alerts_of_site(&self, site: &str, asked: AlertChoice) -> Result<Listed<Alert>, ApiError> {
        let cloud = &self.context;
        let places = snapshots(cloud, Class::Alert, &cloud.settings.site(site).tenant, Some(site)).await?;
        let mut known = cloud.facts.read().sites.get(site).map(|known| known.alerts.clone()).unwrap_or_default();
        let mut first = asked.range.start;
        let mut take = |alerts: Vec<Archived<Alert>>| {
            let is_of_rule = |alert: &Alert| asked.rule.as_ref().is_none_or(|rule| **rule == *alert.rule);
            alerts.into_iter().map(|of| of.result).filter(is_of_rule).for_each(|alert| _ = alert.join_into(&mut known));
            if known.len() >= asked.limit {
                let mut times = Vec::from_iter(known.values().filter(|of| asked.selects(of)).map(|alert| alert.since));
                times.sort_unstable_by_key(|time| Reverse(*time));
                first = times.get(asked.limit.saturating_sub(1)).copied().unwrap_or(first);
                known.retain(|_, alert| alert.since >= first);
            }
            Ok(first)
        };
        let last = asked.range.end;
        let warnings = match asked.state.as_deref() {
            // The saved state has all that have not ended.
            Some(state) if state != "resolved" => Warnings::default(),
            // A copy of a table must not replace its rows by fewer.
            _ if asked.limit == usize::MAX => {
                read_archived(cloud, &places, None, last, &mut take).await?;
                Warnings::default()
            }
            _ => warning_unless(cloud, Class::Alert, read_archived(cloud, &places, None, last, &mut take)).await?,
        };
        let ends = cloud.plane.site.rows.wishes().ends(site).cloned().unwrap_or_default();
        let alerts = cloud.threads.unblock(move || fetched::alerts(&places.replicas(), &known, &ends, &asked)).await;
        Ok(Listed { items: alerts.ok_or(ApiError::Unavailable)??, warnings })
    }
}

pub(crate) fn warning(class: Class, message: String) -> Warning {
    let missing = match class {
        Class::Alert => Missing::Alerts,
        Class::State => Missing::DeviceState,
        Class::Pane => Missing::Panes,
        Class::Raw => Missing::Events,
    };
    Warning::new(String::new(), missing, message)
}

/// Returns the earliest time of which further results are needed.
async fn read_file<T: DeserializeOwned + Send>(
    lake: &Lake,
    file: &Arc<File>,
    filter: Filter,
    is_needed: &(dyn Fn(&Source, u64, u64) -> bool + Sync),
    take: Take<'_, T>,
) -> Result<Timestamp, ApiError> {
    let mut first = filter.start.unwrap_or(Timestamp::MIN);
    let mut rows = lake.rows_of(file, filter);
    loop {
        let mut found = Vec::new();
        let mut decode = |row: &Row<'_>| {
            if let Some(encoded) = row.encoded().filter(|_| is_needed(row.source, row.record, row.record)) {
                let source = row.source.clone();
                found.push(record::decode(encoded).map(|result| Archived { source, record: Seq(row.record), result }));
            }
        };
        if !rows.some(&mut decode).await? {
            return Ok(first);
        }
        // Of two equal ranks in a record the later one counts, so it comes first.
        let found = found.into_iter().rev().collect::<Result<_, _>>();
        first =
            take(found.map_err(|error| ApiError::Failed(format!("{} has an unreadable row: {error}", file.path)))?)?;
        millpond_env::yield_now().await;
    }
}
