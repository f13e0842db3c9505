//! Fetches the [instructions](millpond_api::instructions) of a cloud, and carries out those that the site permits.
//!
//! Each is noted before and after it is carried out, so one that the cloud sends again only returns its outcome. A crash
//! in between repeats it. A command is its own note.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::{
    Services,
    alerts::{AlertAction, AlertQuery},
    audit::{AuditOutcome, AuditRecord, Author},
    commands::{NewCommand, Status},
    instructions::{Action, Instruction, Poll, Polled, SiteReport, is_reserved, ledger},
    notifications::NewMute,
};
use millpond_core::{ids::device_hash, record, schema::Pattern, time::Span};
use millpond_proto::{
    sites::{Answer, QUESTION_BYTES_MAX, Question},
    wire,
};
use millpond_query::{ApiError, Json};
use serde_json::json;

use super::bandwidth;
use crate::{identity::Trusted, sites::Inner, transport::SiteLink};

/// How often the node looks for the outcomes of commands, and for changes of its report.
const LOOK_EVERY: [Span; 2] = [Span::from_millis(500), Span::from_secs(10)];
const STAND_BY: Span = Span::from_secs(10);
const RETRY: Span = Span::from_secs(1);
const OUTCOME_BYTES_MAX: usize = QUESTION_BYTES_MAX / 4;
/// With the prefix, a longer id would exceed the limit.
const ID_BYTES_MAX: usize = 60;

pub(super) struct Follower {
    sites: Arc<Inner>,
    services: Arc<Services>,
    trusted: Arc<Trusted>,
    link: Arc<SiteLink>,
    /// What the cloud has confirmed, and what is true.
    told: Option<SiteReport>,
    report: Option<SiteReport>,
    outcomes: BTreeMap<String, Json>,
    /// The devices of the commands that have no outcome yet.
    running: BTreeMap<String, String>,
}

impl Follower {
    pub fn new(sites: Arc<Inner>, services: Arc<Services>, trusted: Arc<Trusted>, link: Arc<SiteLink>) -> Follower {
        Follower {
            sites,
            services,
            trusted,
            link,
            told: None,
            report: None,
            outcomes: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// Returns when the cloud's version has no instructions, or the connection has ended.
    pub async fn run(mut self) -> Option<()> {
        let (env, link) = (self.sites.env.clone(), self.link.clone());
        let _ = self.look().await;
        loop {
            let poll = self.poll();
            let question = wire::encode(&Question::Instructions(record::encode(&poll).into()));
            // The cloud responds to changes at once, so only a poll without any is abandoned for another one.
            let has_news = poll.report.is_some() || !poll.outcomes.is_empty();
            let frame = tokio::select! {
                biased;
                frame = async { link.ask(question).await.ok()?.next().await.ok()? } => frame?,
                () = self.news(), if !has_news => continue,
            };
            let pause = match wire::decode(&frame).ok()? {
                Answer::Instructions(body) => self.take(poll, record::decode(&body).ok()?).await,
                Answer::Busy { .. } => RETRY,
                _ => return None,
            };
            env.sleep(bandwidth::unhurried(&self.trusted, pause)).await;
        }
    }

    fn poll(&self) -> Poll {
        let mut bytes = 0;
        let outcomes = BTreeMap::from_iter(self.outcomes.clone().into_iter().take_while(|(_, outcome)| {
            bytes += record::encode(outcome).len();
            bytes <= 2 * OUTCOME_BYTES_MAX
        }));
        let running = self.running.keys().chain(self.outcomes.keys().skip(outcomes.len())).cloned().collect();
        Poll { report: self.report.clone().filter(|_| self.report != self.told), outcomes, running }
    }

    /// Returns the pause before the next poll.
    async fn take(&mut self, poll: Poll, polled: Polled) -> Span {
        self.outcomes.retain(|id, _| !poll.outcomes.contains_key(id));
        self.told = poll.report.or(self.told.take());
        let Polled::Instructions(all) = polled else {
            (self.told, self.report, self.running) = Default::default();
            return STAND_BY;
        };
        for (id, seconds, instruction) in all {
            match self.follow(&id, seconds, instruction).await {
                Ok(()) => {}
                Err(error) if is_final(&error) => self.finished(&id, Status::Failed { error: error.to_string() }),
                // Later ones must not overtake it.
                Err(error) => {
                    tracing::warn!(cloud = self.trusted.site, id, %error, "an instruction of the cloud waits");
                    return RETRY;
                }
            }
        }
        let _ = self.look().await;
        Span::ZERO
    }

    async fn news(&mut self) {
        while self.outcomes.is_empty() && self.report == self.told {
            self.sites
                .env
                .sleep(bandwidth::unhurried(&self.trusted, LOOK_EVERY[usize::from(self.running.is_empty())]))
                .await;
            let _ = self.look().await;
        }
    }

    async fn look(&mut self) -> Result<(), ApiError> {
        let node = self.services.clone();
        for (id, device) in self.running.clone() {
            match node.site.command_status(&device, &self.own_id(&id)).await {
                Err(ApiError::NotFound(error)) => self.finished(&id, Status::Failed { error }),
                found => self.finished(&id, found?.status),
            }
        }
        let members = node.site.members().await?.members.into_iter();
        self.report = Some(SiteReport {
            members: members.map(|of| (of.name, json!(of.state).as_str().unwrap_or_default().to_owned())).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            health: node.status.health().await.status.to_owned(),
            permits: self.trusted.permits(),
            pause_s: bandwidth::unhurried(&self.trusted, Span::ZERO).as_secs_f64() as u32,
        });
        Ok(())
    }

    fn own_id(&self, id: &str) -> String {
        let cloud = &self.trusted.site;
        if id.len() <= ID_BYTES_MAX { format!("{cloud}.{id}") } else { format!("{cloud}.{:x}", device_hash(id)) }
    }

    fn finished(&mut self, id: &str, status: Status) {
        let outcome = match status {
            Status::Queued | Status::Sent => return,
            Status::Delivered { answer } => answer,
            Status::Failed { error } => json!({ "error": error }),
            Status::Expired => json!({ "error": "the device has not responded before the deadline" }),
        };
        let fits = record::encode(&outcome).len() <= OUTCOME_BYTES_MAX;
        let short = || json!({ if outcome.get("error").is_some() { "error" } else { "note" }: "the response is too large; the site has it" });
        self.running.remove(id);
        self.outcomes.insert(id.to_owned(), if fits { outcome.clone() } else { short() });
    }

    async fn follow(&mut self, id: &str, seconds: f64, instruction: Json) -> Result<(), ApiError> {
        let unknown = |_| ApiError::Invalid("the site's version does not know this instruction".to_owned());
        let (node, Instruction { author, action }) =
            (self.services.clone(), serde_json::from_value(instruction).map_err(unknown)?);
        let (own_id, cloud, is_command) =
            (self.own_id(id), &self.trusted.site, matches!(action, Action::Command { .. }));
        let (device, name, body) = match &action {
            Action::Command { device, command } => (device.clone(), command.name.clone(), command.body.clone()),
            _ => (ledger(cloud), action.permit().to_owned(), Json::Null),
        };
        let status = match node.site.command_status(&device, &own_id).await {
            Ok(known) if is_command || !matches!(known.status, Status::Queued | Status::Sent) => known.status,
            Err(error) if !is_final(&error) => return Err(error),
            _ => {
                let author = Author {
                    login: format!("{}@{cloud}", author.login),
                    via: "cloud".to_owned(),
                    tenant: None,
                    ..author
                };
                let note = NewCommand { id: Some(own_id.clone()), name, body, deadline_s: Some(seconds) };
                let work = async {
                    self.check(&node, &action).await?;
                    let noted = node.site.send_command(&device, note).await?;
                    if is_command {
                        return Ok(noted.status);
                    }
                    let outcome = match carry_out(&node, action.clone(), &author.login, seconds).await {
                        Err(error) if is_final(&error) => json!({ "error": error.to_string() }),
                        done => done.map(|()| json!({}))?,
                    };
                    Ok(node.site.answer_command(&device, &own_id, outcome).await?.status)
                };
                audited(&node, author.clone(), &action, work).await?
            }
        };
        self.running.insert(id.to_owned(), device);
        self.finished(id, status);
        Ok(())
    }

    /// The cloud acts only on the devices that the site shares with it.
    async fn check(&self, node: &Services, action: &Action) -> Result<(), ApiError> {
        let device = match action {
            Action::Acknowledge { alert, .. } => {
                let asked = AlertQuery { id: Some(alert.clone()), limit: 1, ..AlertQuery::default() };
                node.alerts.alerts(asked).await?.pop().map(|alert| alert.key).unwrap_or_default()
            }
            _ => action.device().unwrap_or_default().to_owned(),
        };
        let is_shared =
            !is_reserved(&device) && self.trusted.terms.devices.iter().any(|of| Pattern::new(of).matches(&device));
        match self.trusted.may(action.permit()) {
            true if is_shared => Ok(()),
            true => Err(ApiError::Invalid("the site does not share this device with the cloud".to_owned())),
            false => Err(ApiError::Invalid(format!("the site does not permit `{}`", action.permit()))),
        }
    }
}

fn is_final(error: &ApiError) -> bool {
    matches!(error, ApiError::NotFound(_) | ApiError::Invalid(_) | ApiError::TooLarge(_))
}

async fn audited(
    node: &Services,
    author: Author,
    action: &Action,
    work: impl Future<Output = Result<Status, ApiError>>,
) -> Result<Status, ApiError> {
    let object = match action {
        Action::Acknowledge { alert, .. } => format!("alerts/{alert}"),
        _ => format!("devices/{}", action.device().unwrap_or_default()),
    };
    let mut record = AuditRecord { request: json!(action), ..AuditRecord::new(author, "instruction", object) };
    let (begun, done) = (node.audit.begin(record.clone()), work.await);
    (record.outcome, record.reason) = match &done {
        Ok(Status::Failed { error }) => (AuditOutcome::Refused, error.clone()),
        Ok(_) => Default::default(),
        Err(error) => (if is_final(error) { AuditOutcome::Refused } else { AuditOutcome::Failed }, error.to_string()),
    };
    node.audit.record(record, Some(begun)).await;
    done
}

async fn carry_out(node: &Services, action: Action, by: &str, seconds: f64) -> Result<(), ApiError> {
    match action {
        Action::Command { .. } => Ok(()),
        Action::Desire { device, patch } => node.site.set_desired(&by.into(), &device, patch.into()).await.map(drop),
        Action::Register { device, fields } => node.site.register_device(&device, fields).await.map(drop),
        Action::Quarantine { device, is_on } => node.devices.quarantine(&device, is_on).await.map(drop),
        Action::Acknowledge { alert, note, resolves } => {
            if let Some(note) = note {
                node.alerts.note_alert(&alert, &note, by).await?;
            }
            node.alerts
                .alert_action(&alert, if resolves { AlertAction::Resolve } else { AlertAction::Acknowledge }, by)
                .await
                .map(drop)
        }
        Action::Mute { rule, device, note, .. } => node
            .notifications
            .mute(NewMute { place: None, rule, device, note, lasts: Span::from_millis((seconds * 1e3) as i64) }, by)
            .await
            .map(drop),
        Action::Unmute { rule, device } => {
            let is_of_cloud = |author: &str| author.rsplit_once('@').map(|(_, cloud)| cloud) == by.rsplit('@').next();
            for mute in node.notifications.mutes().await? {
                if (&mute.rule, &mute.device) == (&rule, &device) && is_of_cloud(&mute.by) {
                    node.notifications.unmute(&mute.id, by).await?;
                }
            }
            Ok(())
        }
    }
}
