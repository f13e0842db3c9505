//! Sends the [commands of rules](millpond_core::rule::CommandSpec) as an operator would, so the same guards apply.
//!
//! The node that has raised an alert sends its command when the alert is on disk. Each second it also looks at the alerts
//! that fire, which finds those from before its start, and those of a failed peer.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use millpond_actors::DataPlaneHandle;
use millpond_api::{
    audit::{AuditApi, AuditOutcome, AuditRecord, Author},
    commands::{CommandApi, NewCommand},
    instructions::is_reserved,
};
use millpond_cluster::mesh::MeshApi;
use millpond_core::{
    alert::Alert,
    rule::{CommandSpec, Order, Unsent},
    time::Span,
};
use millpond_query::ApiError;
use parking_lot::Mutex;

const EVERY: Span = Span::from_secs(1);

/// So many commands share a commit.
const AT_ONCE: usize = 16;

/// Health names so many alerts.
const REPORTED_MAX: usize = 10;

pub struct RuleCommands {
    pub plane: DataPlaneHandle,
    pub mesh: Arc<MeshApi>,
    pub audit: Arc<dyn AuditApi>,
    /// The firing alerts that need no further attempt, by id. Those without a command have the reason.
    pub done: Mutex<BTreeMap<String, Option<String>>>,
}

impl RuleCommands {
    /// The firing alerts whose commands were not sent.
    pub fn problems(&self) -> Vec<String> {
        self.done.lock().values().flatten().take(REPORTED_MAX).cloned().collect()
    }

    pub async fn follow(self: Arc<Self>) {
        let site = &self.plane.site;
        let mut waiting = BTreeMap::new();
        loop {
            let _ = self.plane.env.timeout(EVERY, site.fired.added()).await;
            let mut found = site.fired.take();
            if !self.plane.settings.now().rules.iter().any(|rule| rule.command.is_some()) {
                self.done.lock().clear();
                continue;
            }
            // While the data plane is being rebuilt, the next round finds them.
            if let Ok(firing) = self.plane.alerts_with_commands().await {
                let ids = std::collections::BTreeSet::from_iter(firing.iter().map(|alert| &alert.id));
                self.done.lock().retain(|id, _| ids.contains(id));
                let view = site.view();
                found.extend(firing.into_iter().filter(|alert| view.continues(alert.origin())));
            }
            found.retain(|alert| !self.done.lock().contains_key(&alert.id));
            waiting.extend(found.into_iter().map(|alert| (alert.id.clone(), alert)));
            // A peer may have sent a command, and the device may have carried it out.
            if site.view().is_current() {
                self.send_all(&mut waiting).await;
            }
        }
    }

    /// Leaves those that must be tried again.
    async fn send_all(&self, waiting: &mut BTreeMap<String, Alert>) {
        let mut sent = Vec::new();
        let alerts = Vec::from_iter(waiting.values().cloned());
        for some in alerts.chunks(AT_ONCE) {
            sent.extend(join_all(some.iter().map(|alert| self.send(alert))).await);
        }
        for ((id, alert), outcome) in std::mem::take(waiting).into_iter().zip(sent) {
            let problem = match outcome {
                Ok(()) => None,
                Err(ApiError::Unavailable | ApiError::Busy(_)) => {
                    waiting.insert(id, alert);
                    continue;
                }
                Err(error) => Some(format!("rule {}: no command was sent for {}: {error}", alert.rule, alert.key)),
            };
            if let Some(problem) = &problem {
                tracing::warn!(problem, "an alert has no command");
            }
            self.done.lock().insert(id, problem);
        }
    }

    async fn send(&self, alert: &Alert) -> Result<(), ApiError> {
        let settings = self.plane.settings.now();
        let rule = settings.rules.iter().find(|rule| *rule.name == *alert.rule);
        let Some(spec) = rule.and_then(|rule| rule.command.as_ref()) else { return Ok(()) };
        let description = settings.plant.now().description(&alert.key).clone();
        let invalid = |why: Unsent| ApiError::Invalid(why.to_string());
        let in_time = spec.order(alert, &description, alert.since).map_err(invalid)?;
        if self.mesh.stored_command(&in_time.device, &alert.id).await?.is_some() {
            return Ok(());
        }
        let order = spec.order(alert, &description, self.plane.env.wall()).map_err(invalid)?;
        self.submit(alert, spec, order).await
    }

    async fn submit(&self, alert: &Alert, spec: &CommandSpec, order: Order) -> Result<(), ApiError> {
        let Order { device, body, left } = order;
        if is_reserved(&device) {
            return Err(ApiError::Invalid(format!("the name {device} is reserved")));
        }
        let command = NewCommand {
            id: Some(alert.id.clone()),
            name: spec.name.clone(),
            body,
            deadline_s: Some(left.as_secs_f64()),
        };
        let author = Author { login: format!("rule {}", alert.rule), via: "node".into(), ..Author::default() };
        let mut record = AuditRecord::new(author, "POST /v1/devices/{device}/commands", format!("devices/{device}"));
        record.request = serde_json::json!(command);
        let outcome = match self.mesh.send_command(&device, command).await {
            // It is on this node's disk, and reaches the peers like any other row.
            Ok(_) | Err(ApiError::Unconfirmed(_)) => Ok(()),
            Err(error) => Err(error),
        };
        if let Err(error) = &outcome {
            record.outcome = AuditOutcome::Failed;
            record.reason = error.to_string();
        }
        drop(self.audit.record(record, None));
        outcome
    }
}
