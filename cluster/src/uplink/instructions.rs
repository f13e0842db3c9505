//! Fetches the [instructions](millpond_api::instructions) of a cloud, and carries out those that the site permits.
//!
//! Each is noted before and after it is carried out, so one that the cloud sends again only returns its outcome. A crash
//! in between repeats it. A command is its own note.

mod diagnostics;
mod report;
mod wishes;

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::{
    Services,
    alerts::{AlertAction, AlertQuery},
    audit::{AuditOutcome, AuditRecord, Author},
    calls::CallError,
    commands::{NewCommand, Status},
    instructions::{Action, Instruction, Poll, Polled, UNKNOWN_ALERT, is_reserved, ledger},
    notifications::NewMute,
};
use millpond_core::{backoff::Backoff, ids::device_hash, record, time::Span};
use millpond_link::sites::QUESTION_BYTES_MAX;
use millpond_query::{ApiError, Json};
use serde_json::json;

use self::{diagnostics::Examinations, report::Reporter, wishes::Keeper};
use super::bandwidth;
use crate::link::{self, Line, POLL};

/// How often the node looks for the outcomes of commands, and for changes of its report.
const LOOK_EVERY: [Span; 2] = [Span::from_millis(500), Span::from_secs(10)];
const STAND_BY: Span = Span::from_secs(10);
const OUTCOME_BYTES_MAX: usize = QUESTION_BYTES_MAX / 4;
/// With the prefix, a longer id would exceed the limit.
const ID_BYTES_MAX: usize = 60;

/// The connection to a cloud, and the node that acts for it.
#[derive(Clone)]
struct Uplink {
    line: Line,
    node: Arc<Services>,
}

pub(super) struct Follower {
    uplink: Uplink,
    reporter: Reporter,
    keeper: Keeper,
    examinations: Examinations,
    outcomes: BTreeMap<String, Json>,
    /// The devices of the commands that have no outcome yet.
    running: BTreeMap<String, String>,
}

impl Uplink {
    /// `None` unless this is the node of a cell.
    fn lacks(&self) -> Option<Vec<millpond_api::windows::Lack>> {
        let site = &self.line.sites.own.node.site;
        site.is_cloud().then(|| site.lacks.lasting())
    }

    fn shares(&self, device: &str) -> bool {
        !is_reserved(device) && self.line.trusted.terms.has_device(device)
    }

    /// A user of the cloud, as this site names it.
    fn author(&self, author: Author) -> Author {
        Author {
            login: format!("{}@{}", author.login, self.line.trusted.site),
            via: "cloud".to_owned(),
            tenant: None,
            ..author
        }
    }

    /// The cloud acts only on the devices that the site shares with it.
    async fn check(&self, action: &Action) -> Result<(), ApiError> {
        let is_shared = match action {
            Action::Acknowledge { alert, .. } => {
                let asked = AlertQuery { id: Some(alert.clone()), limit: 1, ..AlertQuery::default() };
                self.node.alerts.alerts(asked).await?.pop().is_none_or(|alert| self.shares(&alert.key))
            }
            _ => action.device().is_none_or(|device| self.shares(device)),
        };
        match self.line.trusted.may(action.permit()) {
            true if is_shared => Ok(()),
            true => Err(ApiError::Invalid("the site does not share this device with the cloud".to_owned())),
            false => Err(ApiError::Invalid(format!("the site does not permit `{}`", action.permit()))),
        }
    }
}

impl Follower {
    pub fn new(line: Line, node: Arc<Services>) -> Follower {
        let uplink = Uplink { line, node };
        Follower {
            reporter: Reporter::default(),
            keeper: Keeper::new(uplink.clone()),
            examinations: Examinations::default(),
            uplink,
            outcomes: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    /// Returns when the cloud's version has no instructions, or the connection has ended.
    pub async fn run(mut self) -> Option<()> {
        let Line { sites, link, trusted, .. } = self.uplink.line.clone();
        let _ = self.look().await;
        loop {
            let poll = self.poll();
            // The cloud responds to changes at once, so only a poll without any is abandoned for another one.
            let has_news = poll.report.is_some() || !poll.outcomes.is_empty();
            let response = tokio::select! {
                biased;
                response = link::call(&sites.env, &link, POLL, &poll) => response,
                () = self.news(&poll), if !has_news => continue,
            };
            let pause = match response {
                Ok(polled) => self.take(poll, polled).await,
                Err(CallError::Refused(_) | CallError::NoResponse) if !link.is_over() => Backoff::QUICK.max,
                Err(_) => return None,
            };
            sites.env.sleep(bandwidth::unhurried(&trusted, pause)).await;
        }
    }

    fn poll(&self) -> Poll {
        let mut bytes = 0;
        let outcomes = BTreeMap::from_iter(self.outcomes.clone().into_iter().take_while(|(_, outcome)| {
            bytes += record::encode(outcome).len();
            bytes <= 2 * OUTCOME_BYTES_MAX
        }));
        let waiting = self.outcomes.keys().skip(outcomes.len());
        let running = self.running.keys().chain(self.examinations.ids()).chain(waiting).cloned().collect();
        Poll { report: self.reporter.news(), outcomes, running, wishes: self.keeper.digests() }
    }

    /// Returns the pause before the next poll.
    async fn take(&mut self, poll: Poll, polled: Polled) -> Span {
        self.outcomes.retain(|id, _| !poll.outcomes.contains_key(id));
        if let Some(report) = poll.report {
            self.reporter.told(report, self.uplink.line.sites.env.now());
        }
        let mut pause = Span::ZERO;
        let all = match polled {
            Polled::StandBy => {
                self.reporter = Reporter::default();
                self.running.clear();
                return STAND_BY;
            }
            Polled::Wishes(digest) => {
                if let Err(error) = self.keeper.compare(digest).await {
                    tracing::debug!(cloud = self.uplink.line.trusted.site, %error, "the wishes of the cloud wait");
                    pause = Backoff::QUICK.max;
                }
                Vec::new()
            }
            Polled::Instructions(all) => all,
        };
        for (id, seconds, instruction) in all {
            match self.follow(&id, seconds, instruction).await {
                Ok(()) => {}
                Err(error) if is_final(&error) => self.finished(&id, Status::Failed { error: error.to_string() }),
                // Later ones must not overtake it.
                Err(error) => {
                    tracing::warn!(cloud = self.uplink.line.trusted.site, id, %error, "an instruction of the cloud waits");
                    return Backoff::QUICK.max;
                }
            }
        }
        let _ = self.look().await;
        pause
    }

    /// Returns when there is something to say that the poll does not have.
    async fn news(&mut self, poll: &Poll) {
        while self.outcomes.is_empty() && self.reporter.news().is_none() && self.keeper.digests() == poll.wishes {
            // The totals of a cloud above wait for what a cell reports.
            let is_cell = self.uplink.line.sites.own.node.site.is_cloud();
            let is_idle = !is_cell && self.running.is_empty() && self.examinations.ids().next().is_none();
            let pause = bandwidth::unhurried(&self.uplink.line.trusted, LOOK_EVERY[usize::from(is_idle)]);
            self.uplink.line.sites.env.sleep(pause).await;
            let _ = self.look().await;
        }
    }

    async fn look(&mut self) -> Result<(), ApiError> {
        let node = self.uplink.node.clone();
        for (id, status) in self.examinations.finished() {
            self.finished(&id, status);
        }
        for (id, device) in self.running.clone() {
            match node.site.command_status(&device, &self.own_id(&id)).await {
                Err(ApiError::NotFound(error)) => self.finished(&id, Status::Failed { error }),
                found => self.finished(&id, found?.status),
            }
        }
        self.reporter.look(&self.uplink, self.keeper.unmet()).await?;
        self.keeper.amend().await
    }

    fn own_id(&self, id: &str) -> String {
        let cloud = &self.uplink.line.trusted.site;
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
        let Instruction { author: asker, action, stamp } = serde_json::from_value(instruction).map_err(unknown)?;
        let author = self.uplink.author(asker.clone());
        if let Action::Diagnose(asked) = action {
            self.examinations.begin(&self.uplink, id, author, asked);
            return Ok(());
        }
        let node = self.uplink.node.clone();
        let cloud = &self.uplink.line.trusted.site;
        let own_id = self.own_id(id);
        let is_command = matches!(action, Action::Command { .. });
        let (device, name, body) = match &action {
            Action::Command { device, command } => (device.clone(), command.name.clone(), command.body.clone()),
            _ => (ledger(cloud), action.permit().to_owned(), Json::Null),
        };
        let status = match node.site.command_status(&device, &own_id).await {
            Ok(known) if is_command || !matches!(known.status, Status::Queued | Status::Sent) => known.status,
            Err(error) if !is_final(&error) => return Err(error),
            _ => {
                let note = NewCommand { id: Some(own_id.clone()), name, body, deadline_s: Some(seconds) };
                let work = async {
                    self.uplink.check(&action).await?;
                    let noted = node.site.send_command(&device, note).await?;
                    if is_command {
                        return Ok(noted.status);
                    }
                    let done = match stamp {
                        Some(stamp) => self.keeper.follow(&action, stamp, &asker.login).await,
                        None => carry_out(&node, action.clone(), &author.login, seconds).await,
                    };
                    let outcome = match done {
                        // Another box may have raised it. Then only the cloud can end it.
                        Err(ApiError::NotFound(_)) if matches!(action, Action::Acknowledge { resolves: true, .. }) => {
                            json!({ UNKNOWN_ALERT: true })
                        }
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
        Action::Diagnose(_) => "diagnostics".to_owned(),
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
        Action::Command { .. } | Action::Diagnose(_) => Ok(()),
        Action::Desire { device, patch } => {
            node.site.set_desired(&by.into(), &device, patch.into(), None).await.map(drop)
        }
        Action::Register { device, fields } => node.site.register_device(&device, fields).await.map(drop),
        Action::Quarantine { device, is_on } => node.devices.quarantine(&device, is_on).await.map(drop),
        Action::Acknowledge { alert, note, resolves } => {
            node.alert_journal.recall_alert(&alert).await?;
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
