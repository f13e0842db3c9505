//! Alerts, and the notifications about them.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    alert::{self, AlertState, Cause, NotificationKind, Status, is_about_node},
    rule::Severity,
    time::Timestamp,
};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::notifications::{Mute, NewAlert};

/// On a cloud node, this follows the name of the site in the id of a site's alert.
pub const OF_SITE: char = '~';

/// Whether a cell has journaled this alert of one of its sites, for a cloud above.
pub fn is_passed_on(alert: &alert::Alert) -> bool {
    alert.id.contains(OF_SITE)
}

/// Alerts, newest first unless another order was requested.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Alerts {
    pub alerts: Vec<Alert>,
    /// While the list of resolved alerts is full: those that ended before this time are only in the journal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete_since: Option<i64>,
    /// How many alerts match, whatever the limit. Absent for another site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total: Option<usize>,
    /// How many of those are firing and not acknowledged. Absent for another site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unacknowledged: Option<usize>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// One occurrence of a rule's condition. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Alert {
    pub acknowledged_at: Option<i64>,
    /// The login that acknowledged it.
    pub acknowledged_by: Option<String>,
    /// In lists: what `message` says, if it is the default one of a limit, a state or a silence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// The last change, by the node's clock.
    pub changed: i64,
    /// What the rule's enrichment added.
    pub facts: BTreeMap<String, String>,
    /// When the condition had held for long enough.
    pub fired: Option<i64>,
    pub id: String,
    /// The device, or the key of the pane.
    pub key: String,
    pub message: String,
    pub metric: String,
    /// The node that raised it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// What operators wrote about it, one note per line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// When a notification was sent, by the node's clock.
    pub notified: Option<i64>,
    /// The worst value since it began.
    pub peak: f64,
    /// Alerts of the same rule and key since the last notification, this one included.
    pub repeats: u32,
    pub resolved: Option<i64>,
    /// The login that resolved it, `removed rule` or `ended earlier`. `null` when its condition ended.
    pub resolved_by: Option<String>,
    pub rule: String,
    pub severity: Severity,
    /// In lists: the mute that shelves it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shelf: Option<Mute>,
    /// When the condition began to hold.
    pub since: i64,
    /// On a cloud node: the site that raised it; `CELL/SITE` for the site of a cell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    #[schemars(with = "State")]
    pub state: AlertState,
    /// In lists: what it asks of an operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    /// The latest value.
    pub value: f64,
    /// In the lists of a cloud: what was asked for here, and has not been done at the alert's site yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<Waiting>,
}

/// An instruction that waits for a site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WaitingInstruction")]
pub struct Waiting {
    pub action: WaitingAction,
    /// Its id.
    pub instruction: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WaitingAction {
    Acknowledge,
    Resolve,
    Shelve,
    Unshelve,
}

/// The body that a webhook receives.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Notification {
    /// Up to 50 of the alerts that it covers.
    pub alerts: Vec<Alert>,
    pub at: i64,
    pub id: String,
    pub kind: NotificationKind,
    pub message: String,
    pub rule: String,
    pub severity: Severity,
    pub total: u64,
}

/// The schema of [`AlertState`].
#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
#[expect(dead_code, reason = "only its schema is used")]
enum State {
    Pending,
    Firing,
    Resolved,
}

impl From<&alert::Alert> for Alert {
    fn from(alert: &alert::Alert) -> Alert {
        let ms = |time: Option<Timestamp>| time.map(Timestamp::as_millis);
        Alert {
            acknowledged_at: alert.acknowledged.as_ref().map(|acknowledged| acknowledged.at.as_millis()),
            acknowledged_by: alert.acknowledged.as_ref().map(|acknowledged| acknowledged.by.clone()),
            cause: None,
            changed: alert.changed.as_millis(),
            facts: alert.facts.clone(),
            fired: ms(alert.fired),
            id: alert.id.clone(),
            key: alert.key.to_string(),
            message: alert.message.clone(),
            metric: alert.metric.to_string(),
            node: alert.node.as_ref().map(|node| node.name.clone()),
            note: alert.acknowledged.as_ref().and_then(|acknowledged| acknowledged.note().map(str::to_owned)),
            notified: ms(alert.notified),
            peak: alert.peak,
            repeats: alert.repeats,
            resolved: ms(alert.resolved),
            resolved_by: alert.resolved_by.clone(),
            rule: alert.rule.to_string(),
            severity: alert.severity,
            shelf: None,
            since: alert.since.as_millis(),
            site: site_in(&alert.id),
            state: alert.state,
            status: None,
            value: alert.value,
            waiting: Vec::new(),
        }
    }
}

pub fn site_in(id: &str) -> Option<String> {
    id.rsplit_once(OF_SITE).map(|(path, _)| path.replace(OF_SITE, "/"))
}

impl From<&alert::Notification> for Notification {
    fn from(notification: &alert::Notification) -> Notification {
        Notification {
            alerts: notification.alerts.iter().map(Alert::from).collect(),
            at: notification.at.as_millis(),
            id: notification.id.clone(),
            kind: notification.kind,
            message: notification.message.clone(),
            rule: notification.rule.to_string(),
            severity: notification.severity,
            total: notification.total,
        }
    }
}

/// Selects alerts. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlertQuery {
    /// `pending`, `firing` or `resolved`.
    pub state: Option<String>,
    pub rule: Option<String>,
    /// The device, or the key of the pane.
    pub key: Option<String>,
    /// The same for several.
    pub keys: Option<BTreeSet<String>>,
    /// A single alert.
    pub id: Option<String>,
    /// On a cloud node: the tenant of the alerts' sites.
    pub tenant: Option<String>,
    /// Only alerts that this node has raised, or one that is down.
    pub is_own: bool,
    /// Words that must all occur in the message, the key or the rule, in any case.
    pub search: Option<String>,
    pub is_acknowledged: Option<bool>,
    /// One of these, unless it is empty.
    pub statuses: Vec<Status>,
    pub about: Option<About>,
    /// Mutes are read, so that alerts can be shelved.
    pub with_mutes: bool,
    pub order: AlertOrder,
    pub limit: usize,
}

/// Whose trouble an alert is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum About {
    Plant,
    Nodes,
}

impl About {
    pub fn of(rule: &str) -> About {
        if is_about_node(rule) { About::Nodes } else { About::Plant }
    }
}

impl AlertQuery {
    pub fn has_status(&self, status: Status) -> bool {
        self.statuses.is_empty() || self.statuses.contains(&status)
    }

    /// Whether an alert matches, apart from its id, its status, its tenant and its node. A search also covers the name of its site.
    pub fn filter(&self) -> impl Fn(&str, &alert::Alert) -> bool {
        let state = self.state.as_deref().map(AlertState::from_name);
        let words =
            Vec::from_iter(self.search.iter().flat_map(|search| search.split_whitespace()).map(str::to_lowercase));
        move |site, alert| {
            let has_words = || {
                let within = site_in(&alert.id).unwrap_or_default();
                let text = format!("{} {} {} {site}/{within}", alert.message, alert.key, alert.rule).to_lowercase();
                words.iter().all(|word| text.contains(word))
            };
            state.is_none_or(|state| Some(alert.state) == state)
                && self.rule.as_ref().is_none_or(|rule| **rule == *alert.rule)
                && self.key.as_ref().is_none_or(|key| **key == *alert.key)
                && self.keys.as_ref().is_none_or(|keys| keys.contains(&*alert.key))
                && self.is_acknowledged.is_none_or(|wanted| alert.acknowledged.is_some() == wanted)
                && self.about.is_none_or(|about| About::of(&alert.rule) == about)
                && (words.is_empty() || has_words())
        }
    }
}

/// An alert that matches a query.
pub struct Match<'a> {
    /// In a cloud: the site that has raised it.
    pub site: Option<&'a str>,
    pub alert: &'a alert::Alert,
    pub status: Status,
}

impl Alert {
    /// Adds what the alert's site has reported beyond its records.
    #[must_use]
    pub fn detailed(self, stored: &alert::Alert, details: &alert::Details) -> Alert {
        let mut present = stored.clone();
        details.update(&mut present);
        let Alert { value, peak, .. } = Alert::from(&present);
        Alert { value, peak, cause: details.cause(stored), ..self }
    }

    /// As a list has it. In a cloud, its id begins with its site.
    pub fn listed(Match { site, alert, status }: &Match<'_>) -> Alert {
        let id = site.map_or_else(|| alert.id.clone(), |site| format!("{site}{OF_SITE}{}", alert.id));
        Alert { site: site_in(&id), id, status: Some(*status), ..(*alert).into() }
    }
}

impl Alerts {
    /// Counts all matches, and returns the first `limit` of them as `shown` makes them.
    pub fn first_of(mut matches: Vec<Match<'_>>, asked: &AlertQuery, shown: impl Fn(&Match<'_>) -> Alert) -> Alerts {
        let is_waiting = |of: &&Match<'_>| of.alert.state == AlertState::Firing && of.alert.acknowledged.is_none();
        let unacknowledged = matches.iter().filter(is_waiting).count();
        if asked.limit > 0 {
            matches.sort_unstable_by_key(|&Match { site, alert, status }| {
                let urgency = asked.order.urgency(status, &alert.rule, alert.severity);
                std::cmp::Reverse((urgency, alert.since, &alert.id, site))
            });
        }
        Alerts {
            alerts: matches.iter().take(asked.limit).map(shown).collect(),
            total: Some(matches.len()),
            unacknowledged: Some(unacknowledged),
            ..Alerts::default()
        }
    }
}

impl AlertOrder {
    /// The greater one comes first.
    pub fn urgency(self, status: Status, rule: &str, severity: Severity) -> Option<(bool, bool, bool, Severity)> {
        let is_open = !matches!(status, Status::EndedUnacknowledged | Status::Ended | Status::OutOfService);
        let urgency = (status != Status::Shelved, !is_about_node(rule), status != Status::Acknowledged, severity);
        (self == AlertOrder::Urgent && is_open).then_some(urgency)
    }
}

/// Which alerts come first, and so are within the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AlertOrder {
    #[default]
    Newest,
    /// Open alerts come first, and the shelved ones last of these. Those of machines precede those of nodes. Then come those
    /// that are not acknowledged, and among equals the severe ones, then the new ones.
    Urgent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertAction {
    Acknowledge,
    Resolve,
}

/// The alerts of the site.
#[boxed_async]
pub trait AlertApi: Send + Sync {
    /// Alerts, newest first.
    async fn alerts(&self, asked: AlertQuery) -> Result<Vec<Alert>, ApiError> {
        Ok(self.counted_alerts(asked).await?.alerts)
    }

    /// The same, with the numbers of all alerts that match.
    async fn counted_alerts(&self, asked: AlertQuery) -> Result<Alerts, ApiError>;

    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<Alert, ApiError>;

    /// Adds a note to an alert, and acknowledges it.
    async fn note_alert(&self, id: &str, note: &str, by: &str) -> Result<(), ApiError>;

    /// Raises an alert on behalf of another system.
    async fn report_alert(&self, alert: NewAlert, by: &str) -> Result<Alert, ApiError>;
}
