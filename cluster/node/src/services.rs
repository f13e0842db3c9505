//! The node as its listeners see it.

mod preview;
mod series;
#[cfg(test)]
mod tests;


use std::{collections::BTreeSet, pin::Pin, sync::{Arc, OnceLock}};

use async_trait::async_trait;
use millpond_api::{self as api, SiteApi, alerts::{AlertAction, AlertQuery}, audit::{AuditApi, Author}, backend::Backend, backup::BackupApi, cloud::CloudApi, configuration::Reloaded, dead_letters::{DeadLetterQuery, MaySend, Replay, Replayed}, definitions::DefinitionApi, devices::{Deleted, Device, DeviceQuery}, firmware::FirmwareApi, ingest::{Claimant, Submission}, overview::{Activity, Health}, rules::Preview, windows::PaneQuery};
use millpond_core::{age::EARLIEST, alert::{Alert, AlertEffect, AlertFilter, AlertState, Alerts}, problem::did_you_mean, record::{self, Class, RecordKind}, time::{Span, Timestamp}, window::{LateEvent, WindowSpec}};
use millpond_env::Env;
use millpond_payload::Conventions;
use millpond_query::{self as query, ApiError, Found, Journal, MetricUnits, Query, QueryAnswer, newest, warnings::{Listed, Warnings}};
use millpond_store::{Opened, Reader};
use prometheus::{Registry, TextEncoder};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use millpond_actors::{data_plane::{dead_letters::each_dead_letter, devices::of_json, alerts::{is_of_another, tenant_of_alert}, root::Refs}, audit::Trail, device::{DeviceMsg, DirectoryMsg}, ingest::{handover::Handover, ingress::{Ingress, shard_of}}, journal::{JournalMsg, Unit, Work, read::{read, search}, replica::Replica}, monitoring::{health::HealthState, metrics::Metrics}, panes::site_windows, pipeline::{alert::AlertMsg, shard::{ShardMsg, core::ShardCore}}, settings::Current, site::{ClusterPort, Site}};

use crate::{backup::{self, Backups}, config::schema::problems_of_definition, local_definitions::LocalDefinitions};

const ASK_TIMEOUT: Span = Span::from_secs(10);

pub struct Api {
    pub env: Env,
    pub settings: Current,
    pub reader: Reader,
    pub ingress: Arc<Ingress>,
    pub site: Arc<Site>,
    /// Set on a node of a site.
    pub handover: Option<Arc<Handover>>,
    pub refs: Refs,
    pub metrics: Arc<Metrics>,
    pub health: Arc<HealthState>,
    pub registry: Registry,
    pub opened: Opened,
    /// The definitions of a node without a site.
    pub definitions: OnceLock<Arc<LocalDefinitions>>,
    /// Reads the configuration file again.
    pub reload: OnceLock<Box<dyn Fn(Author) -> Reloading + Send + Sync>>,
    pub backups: OnceLock<Arc<Backups>>,
    pub audit: OnceLock<Trail>,
    pub firmware: OnceLock<std::sync::Weak<dyn FirmwareApi>>,
}

pub type Reloading = Pin<Box<dyn Future<Output = Result<Reloaded, ApiError>> + Send>>;

#[async_trait]
impl Backend for Api {
    fn conventions(&self) -> Arc<Conventions> {
        self.settings.conventions()
    }

    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.ingress.listeners().take(bytes).await
    }

    async fn credit_for(&self, claimant: Claimant<'_>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let is_critical = || self.is_critical(claimant.device.unwrap_or(claimant.client));
        self.ingress.listeners().take_for(self.env.now(), claimant, is_critical, bytes).await
    }

    fn is_critical(&self, device: &str) -> bool {
        self.settings.importances().is_critical(device)
    }

    fn submit(&self, mut submission: Submission) {
        if let Some(tracer) = self.site.tracer() {
            tracer.receive(&mut submission);
        }
        match &self.handover {
            Some(handover) => handover.submit(&self.env, &self.site, &self.ingress, submission),
            None => self.ingress.submit(submission),
        }
    }

    fn presence(&self, device: &str, connected: bool) {
        self.refs.directory.cast(DirectoryMsg::To(device.into(), DeviceMsg::Presence { connected }));
    }

    async fn reload(&self, by: Author) -> Result<Reloaded, ApiError> {
        match self.reload.get() {
            Some(reload) => reload(by).await,
            None => Err(ApiError::Invalid("the node has no configuration file".into())),
        }
    }

    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError> {
        let deleted = match self.site.others() {
            Some(others) => others.delete_device(device).await,
            None => self.delete_here(device).await,
        };
        match deleted {
            Err(ApiError::NotFound(_)) => Err(self.unknown_device(device).await),
            deleted => deleted,
        }
    }

    fn definitions(&self) -> Result<Arc<dyn DefinitionApi>, ApiError> {
        match (self.site.others(), self.definitions.get()) {
            (Some(others), _) => Ok(others.clone()),
            (None, Some(local)) => Ok(local.clone()),
            (None, None) => Err(self.no_site()),
        }
    }

    fn audit(&self) -> Option<Arc<dyn AuditApi>> {
        Some(Arc::new(self.audit.get()?.clone()))
    }

    fn backups(&self) -> Result<Arc<dyn BackupApi>, ApiError> {
        let backups = self.backups.get().ok_or(ApiError::Unavailable)?;
        Ok(Arc::new(backup::schedule_api(backups)))
    }

    fn firmware(&self) -> Result<Arc<dyn FirmwareApi>, ApiError> {
        self.firmware.get().and_then(|firmware| firmware.upgrade()).ok_or(ApiError::Unavailable)
    }

    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        self.preview(rule, start, end).await
    }

    fn site(&self) -> Result<Arc<dyn SiteApi>, ApiError> {
        self.site.others().map(|others| others.clone() as Arc<dyn SiteApi>).ok_or_else(|| self.no_site())
    }

    fn definition_problems(&self, kind: &str, name: &str, text: &str) -> Vec<String> {
        problems_of_definition(kind, name, text)
    }

    fn cloud(&self) -> Result<Arc<dyn CloudApi>, ApiError> {
        self.site.others().ok_or_else(|| self.no_site())?.cloud()
    }

    fn listens(&self, device: &str, on: bool) {
        if self.settings.now().membership.is_some() {
            self.site.listens(device, on);
        }
    }

    async fn query(&self, question: Query) -> Result<QueryAnswer, ApiError> {
        let (mut found, warnings) = self.search(&question).await?;
        if let Some(others) = self.site.others()
            && let Some(more) = others.find(&question).await
        {
            query::join(&mut found, more?);
        }
        Ok(QueryAnswer { warnings, ..query::answer(&question, found) })
    }

    async fn devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        let here = match is_of_another(asked.tenant.as_deref()) {
            true => Vec::new(),
            false => self.devices_here(asked.clone()).await?,
        };
        let Some(others) = self.others()? else { return Ok(Listed::complete(here)) };
        let here = here.into_iter().map(|device| device.0.into()).collect();
        let Listed { items, warnings } = others.merge_devices(asked, here).await?;
        Ok(Listed { items: items.into_iter().filter_map(of_json).collect(), warnings })
    }

    async fn device(&self, device: &str) -> Result<Device, ApiError> {
        let here = match self.device_here(device).await {
            Err(ApiError::NotFound(_)) => None,
            here => Some(here?),
        };
        let found = match self.others()? {
            Some(others) => others.merge_device(device, here.map(|device| device.0.into())).await.map(of_json),
            None => Ok(here),
        };
        match found {
            Ok(Some(found)) => Ok(found),
            Ok(None) | Err(ApiError::NotFound(_)) => Err(self.unknown_device(device).await),
            Err(error) => Err(error),
        }
    }

    /// Names from the schemas, from the newest records, and from the sites of a cloud.
    async fn metric_names(&self, tenant: Option<&str>) -> Result<Vec<String>, ApiError> {
        let mut names: BTreeSet<String> = self.metric_units(tenant).await?.into_keys().collect();
        if let Some(others) = self.site.others() {
            names.extend(others.metric_names(tenant).await?);
        }
        Ok(names.into_iter().collect())
    }

    async fn metric_units(&self, tenant: Option<&str>) -> Result<MetricUnits, ApiError> {
        if is_of_another(tenant) {
            return Ok(MetricUnits::new());
        }
        let mut units = self.read(query::metric_units).await?;
        if let Some(others) = self.others()? {
            query::join_units(&mut units, others.metric_units().await?);
        }
        for (name, metric) in self.settings.now().schemas.iter().flat_map(|schema| &schema.metrics) {
            units.entry(name.clone()).or_default().extend(metric.unit.clone());
        }
        Ok(units)
    }

    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let name = device.to_string();
        if !self.ask_shard(shard_of(device, shards), move |core| core.gate.quarantine(&name, on)).await? {
            return Err(self.unknown_device(device).await);
        }
        let reason = on.then(|| "by an operator".to_string());
        self.refs.directory.cast(DirectoryMsg::To(device.into(), DeviceMsg::Quarantine(reason)));
        self.device_here(device).await
    }

    async fn window(&self, asked: PaneQuery) -> Result<Listed<api::windows::Pane>, ApiError> {
        let spec = self.known_window(&asked.window)?;
        let meter = asked.meter.clone();
        let asked = PaneQuery { meter: meter.part(), ..asked };
        let Listed { items, warnings } = match self.others()? {
            Some(others) => others.panes(spec, asked).await?,
            None => {
                let Opened { origin, incarnation, .. } = self.opened;
                let own = Replica { origin, incarnation, reader: self.reader.clone(), left_out: self.site.left_out() };
                Listed::complete(site_windows::list(&self.env, spec, asked, own, Vec::new()).await?.panes)
            }
        };
        meter.add(items.iter().map(api::windows::Pane::memory_bytes).sum())?;
        Ok(Listed { items: items.into_iter().map(|pane| api::windows::Pane::from(&pane)).collect(), warnings })
    }

    async fn late(&self, name: &str, limit: usize) -> Result<Vec<api::windows::LateEvent>, ApiError> {
        self.known_window(name)?;
        let name = name.to_string();
        self.read(move |reader| {
            let mut found = Vec::new();
            newest(reader, Class::Pane, |row| {
                let late = if row.kind == RecordKind::Late {
                    record::decode::<Vec<LateEvent>>(row.payload).unwrap_or_default()
                } else {
                    Vec::new()
                };
                found.extend(late.iter().rev().filter(|event| *event.window == *name).map(Into::into));
                found.len() < limit
            })?;
            found.truncate(limit);
            Ok(found)
        })
        .await
    }

    async fn alerts(&self, asked: AlertQuery) -> Result<Vec<api::alerts::Alert>, ApiError> {
        let AlertQuery { state, rule, key, id, tenant, limit } = asked;
        let state = match &state {
            Some(name) => Some(
                AlertState::from_name(name)
                    .ok_or_else(|| ApiError::Invalid("`state` must be pending, firing or resolved".into()))?,
            ),
            None => None,
        };
        let settings = self.settings.now();
        let found = self.ask_alerts(move |alerts, _, _| {
            let is_wanted =
                |alert: &&Alert| tenant.as_ref().is_none_or(|tenant| tenant_of_alert(&settings, alert) == Some(tenant));
            if let Some(id) = id {
                return alerts.get(&id).filter(is_wanted).cloned().into_iter().collect::<Vec<Alert>>();
            }
            // With a tenant, the limit applies to its own alerts.
            let limit_all = if tenant.is_some() { usize::MAX } else { limit };
            let filter = AlertFilter { state, rule, key, limit: limit_all };
            alerts.list(&filter).into_iter().filter(is_wanted).take(limit).cloned().collect()
        });
        let mut found = found.await?;
        found.sort_by_key(|alert| std::cmp::Reverse(alert.since));
        Ok(found.iter().take(limit).map(Into::into).collect())
    }

    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<api::alerts::Alert, ApiError> {
        let (id, by) = (id.to_string(), by.to_string());
        let done = self.ask_alerts(move |alerts, now, effects| {
            match action {
                AlertAction::Acknowledge => alerts.acknowledge(now, &id, &by, effects),
                AlertAction::Resolve => alerts.resolve(now, &id, &by, effects),
            }
            .map_err(|error| ApiError::NotFound(error.to_string()))?;
            alerts.get(&id).map(Into::into).ok_or(ApiError::Unavailable)
        });
        done.await?
    }

    async fn dead_letters(&self, asked: DeadLetterQuery) -> Result<Vec<api::dead_letters::DeadLetter>, ApiError> {
        let DeadLetterQuery { reason, device, after, limit, meter } = asked;
        self.read(move |reader| {
            let (mut found, mut charged) = (Vec::new(), Ok(()));
            each_dead_letter(reader, after.map_or(0, |after| after.saturating_add(1)), |id, letter| {
                let is_wanted = reason.is_none_or(|reason| reason == letter.reason)
                    && device.as_ref().is_none_or(|device| *device == letter.device);
                if is_wanted {
                    let shown = api::dead_letters::DeadLetter::new(id, &letter);
                    charged = meter.add(shown.memory_bytes());
                    found.push(shown);
                }
                charged.is_ok() && found.len() < limit
            })?;
            Ok(charged.map(|()| found)?)
        })
        .await
    }

    async fn replay_dead_letters(&self, wanted: Replay, may_send: MaySend<'_>) -> Result<Replayed, ApiError> {
        let Replay { ids, reason } = wanted;
        let wanted = self.read(move |reader| {
            let mut found = Vec::new();
            each_dead_letter(reader, 0, |id, letter| {
                let named = ids.as_ref().is_none_or(|ids| ids.contains(&id));
                if named && reason.is_none_or(|reason| reason == letter.reason) {
                    found.push(id);
                }
                true
            })?;
            Ok(found)
        });
        let wanted = wanted.await?;
        let (tried, mut replayed, mut events) = (wanted.len() as u64, 0, 0);
        for id in wanted {
            if let Some(accepted) = self.replay(id, may_send).await? {
                replayed += 1;
                events += accepted;
            }
        }
        Ok(Replayed { events, remaining: tried - replayed, replayed, tried })
    }

    fn name(&self) -> String {
        self.settings.now().name.clone()
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        let retention = &self.settings.now().retention;
        Ok(Activity {
            events: self.metrics.shards.accepted.get(),
            devices: self.count_devices().await?,
            quota_bytes: retention.max_bytes(),
            clock: self.env.clock.synchronization(),
        })
    }

    async fn health(&self) -> Health {
        let (mut health, wall) = (self.health.health(self.env.now()), self.env.wall());
        if wall < EARLIEST {
            health.reasons.push(format!("the clock shows {wall}: events without a time get this one"));
        }
        if let Some(clock) = self.env.clock.synchronization().filter(|clock| clock.ignored != Span::ZERO) {
            let by = Span::from_millis(clock.ignored.as_millis());
            health
                .reasons
                .push(format!("the system's clock was set by {by} without a time server: the node ignores that"));
        }
        health.reasons.extend(self.backups.get().and_then(|backups| backups.problem()));
        health.reasons.extend(self.audit.get().and_then(Trail::problem));
        health.reasons.extend(self.env.state_file_problems().await);
        if health.status == "ok" && !health.reasons.is_empty() {
            health.status = "degraded";
        }
        health
    }

    fn metrics(&self) -> String {
        self.metrics.in_flight_bytes.set(self.ingress.in_flight_bytes() as i64);
        self.metrics.windows_in_flight_bytes.set(self.ingress.windows().used() as i64);
        self.metrics.windows_in_flight_limit_bytes.set(self.ingress.windows().limit() as i64);
        self.env.clock.synchronization().inspect(|clock| self.metrics.clock.show(clock));
        if let Ok(usage) = self.reader.stats() {
            self.metrics.store_bytes.set(usage.file_bytes as i64);
        }
        TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap_or_default()
    }
}

impl Api {
    /// The error without a mesh: on a node of a site, it is not running yet.
    fn no_site(&self) -> ApiError {
        match self.settings.now().membership {
            Some(_) => ApiError::Unavailable,
            None => ApiError::NoSite,
        }
    }

    /// The mesh; `None` on a node without a site. While a node of a site starts, it cannot tell what a response lacks.
    fn others(&self) -> Result<Option<&Arc<dyn ClusterPort>>, ApiError> {
        match self.site.others() {
            _ if self.site.is_starting() => Err(ApiError::Unavailable),
            None if self.settings.now().membership.is_some() => Err(ApiError::Unavailable),
            others => Ok(others),
        }
    }

    /// Searches the events of this node and its site. They belong to the default tenant only.
    async fn search(&self, question: &Query) -> Result<(Found, Warnings), ApiError> {
        let found = match self.others()? {
            _ if is_of_another(question.tenant.as_deref()) => query::find(&[], question)?,
            Some(others) => return others.search(question).await,
            None => search(&self.env, vec![Journal::whole(self.reader.clone())], question).await?,
        };
        Ok((found, Warnings::default()))
    }

    async fn read<T: Send + 'static>(
        &self,
        f: impl Fn(&Reader) -> Result<T, ApiError> + Send + Sync + 'static,
    ) -> Result<T, ApiError> {
        let reader = self.reader.clone();
        read(&self.env, move || f(&reader)).await
    }

    async fn commit_work(&self, work: Work) -> bool {
        let (tx, rx) = oneshot::channel();
        let unit = Unit::awaited(Class::State, work, tx);
        self.refs.journal.cast(JournalMsg::Append(unit)).is_ok() && matches!(rx.await, Ok(true))
    }

    async fn ask_shard<T: Send + 'static>(
        &self,
        shard: usize,
        question: impl FnOnce(&mut ShardCore) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let plane = self.ingress.plane().ok_or(ApiError::Unavailable)?;
        let (tx, rx) = oneshot::channel();
        let ask = ShardMsg::Ask(Box::new(move |core| {
            let _ = tx.send(question(core));
        }));
        plane.shards[shard].cast(ask).map_err(|_| ApiError::Unavailable)?;
        self.env.timeout(ASK_TIMEOUT, rx).await.ok().and_then(Result::ok).ok_or(ApiError::Unavailable)
    }

    async fn ask_alerts<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Alerts, Timestamp, &mut Vec<AlertEffect>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let plane = self.ingress.plane().ok_or(ApiError::Unavailable)?;
        let (tx, rx) = oneshot::channel();
        let ask = AlertMsg::Ask(Box::new(move |alerts, now, effects| {
            let _ = tx.send(question(alerts, now, effects));
        }));
        plane.alerts.cast(ask).map_err(|_| ApiError::Unavailable)?;
        self.env.timeout(ASK_TIMEOUT, rx).await.ok().and_then(Result::ok).ok_or(ApiError::Unavailable)
    }

    fn known_window(&self, name: &str) -> Result<WindowSpec, ApiError> {
        let settings = self.settings.now();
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
