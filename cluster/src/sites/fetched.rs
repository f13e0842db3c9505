//! Reads this node's replicas of another site. These records never become part of this site's windows, rules, devices or
//! twins.

use std::{cmp::Reverse, collections::BTreeMap, ops::ControlFlow, sync::Arc};

use millpond_actors::{
    journal::{
        read::{newest, unreadable},
        replica::Replica,
    },
    panes::site_windows::{End as JournalEnd, Shares, last_left_out},
};
use millpond_api::windows::PaneQuery;
use millpond_core::{
    alert::{Alert, Details},
    content,
    ids::Seq,
    notice::{Missing, Notice},
    record::{Class, RecordKind, Track},
    time::{Span, Timestamp},
    window::{Pane, WindowSpec},
};
use millpond_link::{
    sites::contact::{Contact, UNHEARD},
    uplink::wishes::End,
};
use millpond_mesh::replication::JournalId;
use millpond_query::{ApiError, warnings::Listed};
use millpond_store::Reader;

use super::SiteReplicas;
use crate::link::Receiving;

const ALL_KINDS: [Missing; 5] =
    [Missing::Events, Missing::Panes, Missing::Alerts, Missing::Devices, Missing::SharedState];

/// What a node has of another site. Its functions block.
pub struct Fetched {
    pub site: String,
    pub copies: Vec<Replica>,
    pub alert_details: Arc<Details>,
    /// It has the rows of the site.
    pub plane: millpond_actors::DataPlaneHandle,
    windows: Vec<WindowSpec>,
    replicas: Arc<SiteReplicas>,
    /// `None` at a node that has not invited the site.
    contact: Option<Contact>,
    /// Why the newest records may be missing.
    lag: Option<&'static str>,
    /// Those that the site has reported, and those of the intake.
    notices: Vec<Notice>,
    future_limit: Span,
}

impl Receiving {
    pub(crate) fn fetched(&self, site: &str) -> Option<Fetched> {
        let sites = &self.sites;
        let (copies, windows) = sites.replicas.copies(site).filter(|_| self.cloud.is_none())?;
        let conflict = self.intake.conflict_of(site).map(|text| Notice::affecting(&ALL_KINDS, "", text));
        let state = sites.state.lock();
        let contact = state.contacts.get(site).cloned();
        Some(Fetched {
            site: site.to_owned(),
            copies,
            alert_details: state.alerts.get(site).cloned().unwrap_or_default(),
            plane: sites.own.node.clone(),
            windows,
            replicas: sites.replicas.clone(),
            lag: contact.as_ref().map_or(Some(UNHEARD), |contact| contact.lack(sites.env.now())),
            contact,
            notices: state.notices.get(site).into_iter().flatten().cloned().chain(conflict).collect(),
            future_limit: sites.own.node.settings.now().ingest.future_limit,
        })
    }
}

impl Fetched {
    /// What the replicas lack, for answers of a kind.
    ///
    /// # Errors
    /// When a replica cannot be read.
    pub fn notices(&self, missing: Missing) -> Result<Vec<Notice>, ApiError> {
        let site = &self.site;
        let mut notices = Vec::new();
        if let Some(why) = self.lag {
            notices.push(Notice::affecting(
                &ALL_KINDS,
                "",
                format!("the newest records of {site} may be missing: {why}"),
            ));
        }
        if self.contact.as_ref().is_some_and(Contact::lacks_corrections) {
            let text = format!("the newest corrections of {site} have not arrived yet");
            notices.push(Notice::affecting(&[Missing::Events], "", text));
        }
        notices.extend(self.notices.iter().cloned());
        notices.extend(self.alert_details.notice(site));
        if missing == Missing::Events {
            notices.extend(self.notices_of_gaps()?);
        }
        Ok(notices)
    }

    /// The records that are known to exist and are not here: those that have not arrived, and those that this node has deleted
    /// while the site may still have them.
    fn notices_of_gaps(&self) -> Result<Vec<Notice>, ApiError> {
        let mut unarrived_before = None;
        let mut deleted_before = None;
        for (journal_id, open) in self.replicas.of(&self.site) {
            let held = open.replica.lock().held().track(Track::Raw).clone();
            let deleted = open.reader.deleted_events().map_err(unreadable)?.last();
            if let Some((next, _)) = held.iter().filter(|(first, _)| *first > deleted.saturating_add(1)).max() {
                unarrived_before = unarrived_before.max(Some(accepted_from(&open.reader, next)?));
            }
            if deleted > 0 && self.contact.as_ref().is_none_or(|contact| contact.may_keep(journal_id, deleted)) {
                deleted_before = deleted_before.max(Some(accepted_from(&open.reader, deleted + 1)?));
            }
        }
        let notice = |before_ms: i64, why: &str| {
            let before = Some(before_ms).filter(|ms| *ms < i64::MAX);
            let when = before.map(|ms| format!(" before {}", Timestamp::from_millis(ms))).unwrap_or_default();
            let text = format!("events that {} accepted{when} may be missing: {why}", self.site);
            Notice::affecting(&[Missing::Events], "", text).accepted_before(before, self.future_limit)
        };
        let why =
            if self.lag.is_none() { "it deleted some before they arrived here" } else { "some have not arrived here" };
        let unarrived = unarrived_before.map(|ms| notice(ms, why));
        let deleted =
            deleted_before.map(|ms| notice(ms, "retention has deleted them here, and that site may still have them"));
        Ok(unarrived.into_iter().chain(deleted).collect())
    }

    /// # Errors
    /// When the site has no such window, or a replica cannot be read.
    pub fn panes(&self, asked: &PaneQuery) -> Result<Listed<Pane>, ApiError> {
        let shares = shares(&self.copies, &self.windows, asked)?;
        let mut listed = Listed::complete(shares.merged(asked.limit));
        for copy in &self.copies {
            if let Some(cause) = self.end_of(copy) {
                listed.warnings.add(shares.warning_of_end(copy, cause, asked)?);
            }
        }
        listed.warnings.add(shares.warning(asked.limit));
        Ok(listed)
    }

    /// Why no node writes to a journal any more. After a restore, only the site knows which of a store's journals continues.
    fn end_of(&self, copy: &Replica) -> Option<JournalEnd> {
        let Replica { origin, incarnation, .. } = *copy;
        let of_node = || self.copies.iter().filter(|other| other.origin == origin).map(|other| other.incarnation);
        let has_parted = of_node().any(|other| other.founding() == incarnation.founding() && other.is_branch());
        let is_live = self.contact.as_ref().is_some_and(|contact| contact.is_live(JournalId { origin, incarnation }));
        if has_parted && !is_live {
            return Some(JournalEnd::Restored);
        }
        of_node().any(|other| other.founding() > incarnation.founding()).then_some(JournalEnd::DiskLost)
    }
}

/// When the first record of events from a number on was accepted, in epoch milliseconds. The maximum if there is none.
fn accepted_from(reader: &Reader, first: u64) -> Result<i64, ApiError> {
    let mut accepted_ms = i64::MAX;
    let scanned = reader.scan(Class::Raw, Seq(first), |record| {
        accepted_ms = record.hlc.wall_ms();
        ControlFlow::Break(())
    });
    scanned.map_err(unreadable)?;
    Ok(accepted_ms)
}

/// Reads the partial panes that a request selects.
///
/// # Errors
/// When the site has no such window, or a replica cannot be read.
pub fn shares(copies: &[Replica], windows: &[WindowSpec], asked: &PaneQuery) -> Result<Shares, ApiError> {
    let window = &asked.window;
    let spec = windows.iter().find(|spec| spec.name == *window);
    let spec = spec.ok_or_else(|| ApiError::NotFound(format!("the other site does not share a window `{window}`")))?;
    let mut shares = Shares::of_query(spec, asked);
    for copy in copies {
        shares.read(&copy.reader, (copy.origin, copy.incarnation), asked.limit, |pane| asked.selects(pane))?;
        shares.void((copy.origin, copy.incarnation), copy.left_out.max(last_left_out(&copy.reader)?));
    }
    Ok(shares)
}

/// Selects alerts of one site.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct AlertChoice {
    pub state: Option<String>,
    pub rule: Option<String>,
    /// Of their beginnings.
    pub range: std::ops::Range<Timestamp>,
    pub limit: usize,
}

impl AlertChoice {
    pub fn selects(&self, alert: &Alert) -> bool {
        self.range.contains(&alert.since)
            && self.state.as_ref().is_none_or(|state| state == alert.state.name())
            && self.rule.as_ref().is_none_or(|rule| **rule == *alert.rule)
    }
}

/// The newest state of each alert, newest first. A cloud has `known` ones beside those in the replicas, and `ends` of its
/// own.
///
/// # Errors
/// When a replica cannot be read.
pub fn alerts(
    copies: &[Replica],
    known: &BTreeMap<String, Alert>,
    ends: &BTreeMap<String, End>,
    asked: &AlertChoice,
) -> Result<Vec<Alert>, ApiError> {
    let limit = asked.limit;
    let mut times = Vec::new();
    for copy in copies {
        newest(&copy.reader, Class::Alert, |row| {
            times.extend(Some(row.max_time).filter(|time| *time >= asked.range.start));
            true
        })?;
    }
    times.sort_unstable_by_key(|time| Reverse(*time));
    // Decoding takes most of the time, so older records are included only while too few alerts are found.
    let mut records = limit.max(1).saturating_mul(4);
    loop {
        let mut found = alerts_since(copies, known.clone(), times.get(records).copied().unwrap_or(asked.range.start))?;
        for alert in &mut found {
            if let Some(end) = ends.get(&alert.id) {
                *alert = end.of(alert);
            }
        }
        found.retain(|alert| asked.selects(alert));
        if found.len() >= limit || records >= times.len() {
            found.sort_by_key(|alert| Reverse(alert.since));
            found.truncate(limit);
            return Ok(found);
        }
        records = records.saturating_mul(16);
    }
}

/// The newest state of each alert that began at `start` or later. A record's `max_time` is the latest beginning in it.
fn alerts_since(
    copies: &[Replica],
    mut all: BTreeMap<String, Alert>,
    start: Timestamp,
) -> Result<Vec<Alert>, ApiError> {
    let mut failure = None;
    for copy in copies {
        newest(&copy.reader, Class::Alert, |row| {
            if row.kind != RecordKind::Alerts || row.max_time < start {
                return true;
            }
            match copy.reader.decode(&content::ALERTS, &row) {
                Ok(alerts) => alerts.into_iter().for_each(|alert| _ = alert.join_into(&mut all)),
                Err(error) => failure = Some(error.to_string()),
            }
            failure.is_none()
        })?;
    }
    match failure {
        Some(failure) => Err(ApiError::Failed(failure)),
        None => Ok(all.into_values().filter(|alert| alert.since >= start).collect()),
    }
}
