//! A node in memory: it stores submissions and returns what the tests set.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::{
    Services,
    actors::ActorState,
    alerts::{Alert, AlertAction, AlertApi, AlertOrder, AlertQuery, Alerts},
    audit::Author,
    configuration::{Applied, Changes, ConfigurationApi, Entries, Entry, Reloaded},
    dead_letters::{DeadLetter, DeadLetterApi, DeadLetterQuery, Replay, Replayed},
    devices::{Deleted, Device, DeviceApi, DeviceQuery},
    ingest::{Claimant, IngestApi, Receipt, Refusal, Submission},
    journal::{Budget, BudgetChange, DroppedRecords, Journal, JournalApi, Restart},
    notifications::NewAlert,
    overview::{Activity, Health, StatusApi, Topic},
    queries::QueryApi,
    rules::Preview,
    streams::StreamPreview,
    windows::{LateEvent, Pane, PaneQuery, WindowApi},
};
use millpond_core::{alert, dead_letter, description::Description, rule::Severity, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_payload::Conventions;
use millpond_query::{
    ApiError, MetricUnits, Query, QueryAggregate, QueryAnswer,
    read::{Pages, Source},
    scope::{Catalogue, Catalogued, DeviceId, Directory, Scope},
    series::{Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Warnings},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::site_node::MemorySite;

pub(super) const CREDIT: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct MemoryBackend {
    credit: Arc<Semaphore>,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Debug, Default)]
pub(super) struct Seen {
    /// (device, rows) of each run.
    pub runs: Vec<(String, usize)>,
    /// Number of batches that came with their original block.
    pub blocks: usize,
    /// Of the last submission.
    pub credit: usize,
    pub logins: Vec<String>,
    pub dead_letters: Vec<dead_letter::DeadLetter>,
    pub queries: Vec<Query>,
    /// The received queries and actions.
    pub calls: Vec<String>,
    /// Sent instead of the real result.
    pub receipt: Option<Receipt>,
    /// Submissions get no result, and are kept here.
    pub held: Option<Vec<Submission>>,
    pub not_ready: bool,
}

impl MemoryBackend {
    pub fn new() -> Arc<MemoryBackend> {
        Arc::new(MemoryBackend { credit: Arc::new(Semaphore::new(CREDIT)), seen: Arc::default() })
    }

    pub fn seen(&self) -> parking_lot::MutexGuard<'_, Seen> {
        self.seen.lock()
    }

    pub fn services(self: &Arc<Self>) -> Arc<Services> {
        let site = Arc::new(MemorySite(self.seen.clone()));
        Arc::new(Services {
            queries: self.clone(),
            devices: self.clone(),
            windows: self.clone(),
            alerts: self.clone(),
            dead_letters: self.clone(),
            journal: self.clone(),
            status: self.clone(),
            configuration: self.clone(),
            definitions: site.clone(),
            site: site.clone(),
            cloud: Some(site),
            ..millpond_gateway::testing::services(self.clone())
        })
    }

    pub fn credit_left(&self) -> usize {
        self.credit.available_permits()
    }

    fn called(&self, call: impl Into<String>) {
        self.seen().calls.push(call.into());
    }
}

fn alert(id: &str) -> alert::Alert {
    alert::Alert {
        id: id.to_owned(),
        rule: "hot".into(),
        key: "press".into(),
        severity: Severity::Warning,
        state: alert::AlertState::Firing,
        since: Timestamp(0),
        fired: None,
        resolved: None,
        resolved_by: None,
        cleared: None,
        acknowledged: None,
        metric: "t".into(),
        value: 1.0,
        peak: 1.0,
        message: String::new(),
        facts: BTreeMap::new(),
        repeats: 0,
        notified: None,
        digested: false,
        end_due: None,
        is_of_device: false,
        node: None,
        changed: Timestamp(0),
    }
}

/// The receipt of a test that refuses submissions.
pub(super) fn refused(refusal: Refusal) -> Option<Receipt> {
    Some(Receipt::Refused(refusal))
}

pub(super) fn stored(accepted: u64, duplicates: u64, rejected: u64) -> Option<Receipt> {
    Some(Receipt::Stored { accepted, duplicates, rejected })
}

pub(super) fn field<'a>(document: &'a Value, key: &str) -> &'a str {
    document[key].as_str().unwrap_or_default()
}

#[boxed_async]
impl IngestApi for MemoryBackend {
    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.credit.clone().acquire_many_owned(bytes as u32).await.ok()
    }

    async fn credit_for(&self, _: Claimant<'_>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.credit(bytes).await
    }

    fn is_critical(&self, _: &str) -> bool {
        false
    }

    fn conventions(&self) -> Arc<Conventions> {
        Arc::default()
    }

    fn submit(&self, submission: Submission) {
        let mut seen = self.seen();
        if let Some(held) = &mut seen.held {
            return held.push(submission);
        }
        seen.credit = submission.credit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let receipt = seen.receipt.clone();
        let rejected = submission.dead_letters.len() as u64;
        if !matches!(receipt, Some(Receipt::Refused(_))) {
            for inbound in &submission.batches {
                let batch = &inbound.batch;
                let runs = batch.runs().iter().map(|run| (batch.device(run).to_owned(), run.rows().len()));
                seen.runs.extend(runs);
                seen.blocks += usize::from(inbound.block.is_some());
            }
            seen.dead_letters.extend(submission.dead_letters);
        }
        seen.logins.push(submission.source.login.to_string());
        let accepted = submission.batches.iter().map(|inbound| inbound.batch.rows() as u64).sum();
        let stored = Receipt::Stored { accepted, duplicates: 0, rejected };
        let _ = submission.receipt.send(receipt.unwrap_or(stored));
    }

    fn presence(&self, _: &str, _: bool) {}

    fn listens(&self, _: &str, _: bool) {}
}

#[boxed_async]
impl Pages for MemoryBackend {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
        let (device_id, metric) = (query.device().to_owned(), query.metric().to_owned());
        let truncated = query.limit < 2;
        self.seen().queries.push(query);
        match device_id.as_str() {
            "nobody" => Err(ApiError::NotFound("no device is named `nobody`".into())),
            "steady" => {
                let query = self.seen().queries.last().cloned().ok_or(ApiError::Unavailable)?;
                let step = query.step().map_or(i64::MAX, |step| step.0);
                let times = (0..)
                    .map(|n| query.start.0.saturating_add(step.saturating_mul(n)))
                    .take_while(|at| *at < query.end.0);
                let value = if query.aggregate() == Some(QueryAggregate::Count) { 2.0 } else { 3.0 };
                let points = times.take(1000).map(|at| (at as f64 / 1e6, json!(value))).collect();
                Ok(QueryAnswer { device_id, metric, points, truncated, next: None, ..QueryAnswer::default() })
            }
            "long" => {
                let points =
                    (0..1000).map(|at| (f64::from(at), if at == 400 { json!(9.0) } else { json!(1.0) })).collect();
                Ok(QueryAnswer { device_id, metric, points, truncated, next: None, ..QueryAnswer::default() })
            }
            "broken" => Err(ApiError::Failed("the store is gone".into())),
            _ => {
                let points = vec![(1_000.0, json!(20.5)), (1_000.5, json!("x"))];
                Ok(QueryAnswer { device_id, metric, points, truncated, next: None, ..QueryAnswer::default() })
            }
        }
    }
}

#[boxed_async]
impl Catalogue for MemoryBackend {
    async fn descriptions(&self, _: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError> {
        Ok(vec![Arc::default(); devices.len()])
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        Vec::new()
    }

    async fn directory(&self, _: &Scope, _: Option<&[String]>) -> Result<(Directory, Warnings), ApiError> {
        Ok(Default::default())
    }

    async fn device_names(&self, scope: &Scope) -> Result<Listed<String>, ApiError> {
        self.called(format!("device names of {:?}", scope.tenant));
        Ok(Listed::complete(vec!["a".into()]))
    }
}

#[boxed_async]
impl Source for MemoryBackend {
    async fn series(&self, asked: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        let mut all = Vec::new();
        for name in asked.selection.devices.into_iter().filter(|name| name != "nobody") {
            let answer = self.query(asked.query.clone().with_device(&name)).await?;
            let points = answer.points.iter().filter_map(|(ms, value)| Some((*ms as i64 * 1_000_000, value.as_f64()?)));
            all.push(Series { name, site: None, points: points.collect(), truncated: false });
        }
        if all.is_empty() { Err(ApiError::Unavailable) } else { Ok(Listed::complete(all)) }
    }

    async fn scan(&self, _: Query) -> Result<millpond_query::scan::Page, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn sleep(&self, _: millpond_core::time::Span) {}
}

#[boxed_async]
impl QueryApi for MemoryBackend {
    async fn metric_units(&self, _: &Scope) -> Result<(MetricUnits, Warnings), ApiError> {
        Ok((BTreeMap::from([("temperature".into(), ["Cel".into()].into())]), Warnings::default()))
    }

    async fn preview_stream(&self, _: &str, _: Timestamp, _: Timestamp) -> Result<StreamPreview, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn preview_rule(&self, _: &str, _: Timestamp, _: Timestamp) -> Result<Preview, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl DeviceApi for MemoryBackend {
    async fn senders(&self, _: &Scope, _: Option<&[String]>) -> Result<Listed<Catalogued>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        let DeviceQuery { after, scope: Scope { tenant, .. }, limit, .. } = asked;
        self.called(match tenant {
            None => format!("devices {after:?} {limit}"),
            Some(tenant) => format!("devices {after:?} {limit} of {tenant}"),
        });
        Ok(Listed::complete(vec![Device::named("a")]))
    }

    async fn device(&self, device: &str) -> Result<Device, ApiError> {
        Ok(Device::named(device))
    }

    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError> {
        self.called(format!("delete {device}"));
        Ok(Deleted { device_id: device.into(), deleted: true })
    }

    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, ApiError> {
        self.called(format!("quarantine {device} {on}"));
        Ok(Device::named(device))
    }
}

#[boxed_async]
impl WindowApi for MemoryBackend {
    async fn window(&self, _: Option<&str>, asked: PaneQuery) -> Result<Listed<Pane>, ApiError> {
        let PaneQuery { window, key, tenant, start, end, limit, .. } = asked;
        let tenant = tenant.map_or(String::new(), |tenant| format!(" of {tenant}"));
        let (start, end) = (start.map(|at| at.0), end.map(|at| at.0));
        self.called(format!("window {window} {key:?} {start:?} {end:?} {limit}{tenant}"));
        Ok(Listed::complete(vec![]))
    }

    async fn late(&self, name: &str, limit: usize) -> Result<Listed<LateEvent>, ApiError> {
        self.called(format!("late {name} {limit}"));
        Ok(Listed::complete(vec![]))
    }
}

#[boxed_async]
impl AlertApi for MemoryBackend {
    async fn counted_alerts(&self, asked: AlertQuery) -> Result<Alerts, ApiError> {
        let AlertQuery { state, rule, tenant, search, is_acknowledged, order, limit, .. } = asked;
        let tenant = tenant.map_or(String::new(), |tenant| format!(" of {tenant}"));
        let search = search.map_or(String::new(), |search| format!(" with {search}"));
        let acknowledged = is_acknowledged.map_or(String::new(), |is| format!(" acknowledged {is}"));
        let order = if order == AlertOrder::Urgent { " urgent" } else { "" };
        self.called(format!("alerts {state:?} {rule:?} {limit}{tenant}{search}{acknowledged}{order}"));
        Ok(Alerts { total: Some(0), unacknowledged: Some(0), ..Alerts::default() })
    }

    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<Alert, ApiError> {
        self.called(format!("{action:?} {id} by {by}"));
        Ok(Alert::from(&alert(id)))
    }

    async fn note_alert(&self, _: &str, _: &str, _: &str) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report_alert(&self, _: NewAlert, _: &str) -> Result<Alert, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl DeadLetterApi for MemoryBackend {
    async fn dead_letters(&self, asked: DeadLetterQuery) -> Result<Vec<DeadLetter>, ApiError> {
        let DeadLetterQuery { reason, device, after, limit, .. } = asked;
        self.called(format!("dead letters {reason:?} {device:?} {after:?} {limit}"));
        Ok(vec![])
    }

    async fn replay_dead_letters(
        &self,
        wanted: Replay,
        _: millpond_api::dead_letters::MaySend<'_>,
        _: Option<&dyn ConfigurationApi>,
    ) -> Result<Replayed, ApiError> {
        let Replay { ids, reason, .. } = wanted;
        self.called(format!("replay {ids:?} {reason:?}"));
        Ok(Replayed { events: 0, remaining: 0, replayed: 0, tried: 0 })
    }
}

#[boxed_async]
impl JournalApi for MemoryBackend {
    async fn seal(&self) -> Result<(), ApiError> {
        Ok(())
    }

    async fn journal(&self) -> Result<Journal, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn restarts(&self) -> Result<Vec<Restart>, ApiError> {
        Ok(Vec::new())
    }

    async fn drop_ranges(&self, limit: usize) -> Result<Vec<DroppedRecords>, ApiError> {
        self.called(format!("drops {limit}"));
        Ok(vec![])
    }

    async fn budget(&self, _: BudgetChange) -> Result<Budget, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl StatusApi for MemoryBackend {
    async fn health(&self) -> Health {
        let ready = !self.seen().not_ready;
        let reasons = if ready { Vec::new() } else { vec![Topic::Work.notice("the source oven is stuck")] };
        Health { status: if ready { "ok" } else { "failing" }, ready, reasons, upgrade: None }
    }

    fn name(&self) -> String {
        String::new()
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        Ok(Activity::default())
    }

    fn actors(&self) -> Vec<ActorState> {
        Vec::new()
    }

    fn metrics(&self) -> String {
        "# none\n".into()
    }
}

#[boxed_async]
impl ConfigurationApi for MemoryBackend {
    async fn entries(&self, _: Option<&str>) -> Result<Entries, ApiError> {
        Ok(Entries::default())
    }

    async fn entry(&self, _: &str, _: &str) -> Result<Entry, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn change(&self, _: Changes, _: Option<Author>) -> Result<Applied, ApiError> {
        Ok(Applied::default())
    }

    async fn reload(&self, _: Author) -> Result<Reloaded, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn check_definition(&self, _: &str, _: &str, _: Option<&str>) -> Result<(), ApiError> {
        Ok(())
    }

    fn definition_problems(&self, kind: &str, name: &str, text: &str) -> Vec<String> {
        vec![format!("the first problem of {kind} {name}"), format!("the second one of {text:?}")]
    }
}
