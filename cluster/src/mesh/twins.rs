//! Device twins: shows them, and writes the reports of devices.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_api::{precondition, twins as api};
use millpond_core::record::RecordKind;
use millpond_macros::boxed_async;
use millpond_mesh::{
    devices::check_name,
    documents::Kind,
    twins::{Reported, Retain, Write, bytes_as_leaves, delta, patched},
};
use millpond_query::{
    ApiError, Json,
    budget::{Budgets, Charge, Exceeded, UNKNOWN},
};
use millpond_store::{Append, RowKind, Rows};
use serde_json::json;

use super::{
    actor::{Core, Mesh},
    api::MeshApi,
    journal_writer::{Job, Reply, Then},
};

/// By device.
pub(super) const REPORTED: Rows<Reported> = Rows::new(RowKind::Reported);
/// The memory of a state without its leaves.
const STATE_BYTES: usize = 1024;
/// The row of such a state is hardly larger than a report, and listeners limit the reports that wait.
const SMALL_STATE_BYTES: usize = 4 << 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Reported,
    Desired,
}

/// The memory of each state. It is charged to the login that has last changed it at this node.
pub(super) struct TwinCharges {
    budgets: Arc<Budgets>,
    charges: BTreeMap<(Part, String), Charge>,
}

impl TwinCharges {
    /// Counts the states that the node has found on disk.
    pub fn new(budgets: Arc<Budgets>, core: &Core) -> TwinCharges {
        let mut all = TwinCharges { budgets, charges: BTreeMap::new() };
        core.twins().devices().for_each(|device| all.weigh(core, Part::Reported, device, None));
        core.documents().with_desired().iter().for_each(|device| all.weigh(core, Part::Desired, device, None));
        all
    }

    /// Counts a state that has changed: here by a login, or else at a peer.
    pub fn weigh(&mut self, core: &Core, part: Part, device: &str, login: Option<&Arc<str>>) {
        let bytes = with_overhead(match part {
            Part::Reported => core.twins().bytes(device),
            Part::Desired => bytes_as_leaves(&core.documents().desired(device)),
        });
        let budget = &self.budgets.twins;
        let key = (part, device.to_owned());
        let mut charge = match (self.charges.remove(&key), login) {
            (_, Some(login)) => budget.count(login, 0),
            (charge, None) => charge.unwrap_or_else(|| budget.count(&UNKNOWN.into(), 0)),
        };
        if bytes > 0 {
            charge.set(bytes);
            self.charges.insert(key, charge);
        }
    }
}

#[boxed_async]
impl api::TwinApi for MeshApi {
    async fn twin(&self, device: &str) -> Result<api::Twin, ApiError> {
        let device = device.to_owned();
        self.call(move |mesh, reply| drop(reply.send(mesh.twin(&device)))).await
    }

    async fn set_desired(
        &self,
        login: &Arc<str>,
        device: &str,
        patch: Json,
        if_match: Option<String>,
    ) -> Result<api::Twin, ApiError> {
        let (login, device) = (login.clone(), device.to_owned());
        self.call(move |mesh, reply| {
            let present = api::version_of(&mesh.core.documents().desired(&device));
            match precondition::check(if_match.as_deref(), &present) {
                Ok(()) => mesh.set_desired(&login, &device, &patch, reply),
                Err(outdated) => drop(reply.send(Err(outdated))),
            }
        })
        .await
    }

    async fn report_state(&self, login: &Arc<str>, device: &str, patch: Json) -> Result<api::Reported, ApiError> {
        let (login, device) = (login.clone(), device.to_owned());
        let reported = self.call(move |mesh, reply| mesh.report_state(&login, device, &patch, reply)).await?;
        self.until_edits_have_copies(self.env.now()).await;
        Ok(reported)
    }
}

impl MeshApi {
    /// The desired state and the registry entry of each device that has one, but has never sent to this site.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn devices_without_home(&self) -> Result<Vec<(String, Json, Option<Json>)>, ApiError> {
        self.read(|Mesh { core, .. }| {
            let mut names = core.documents().devices();
            names.extend(core.documents().with_desired());
            let documents = core.documents();
            let homeless = names.into_iter().filter(|name| core.devices().home(name).is_none());
            homeless.map(|name| (name.clone(), documents.desired(&name), documents.device(&name))).collect()
        })
        .await
    }
}

impl Mesh {
    fn report_state(&mut self, login: &Arc<str>, device: String, patch: &Json, reply: Reply<api::Reported>) {
        let reported = self.report(login, &device, patch);
        match reported {
            Err(error) => drop(reply.send(Err(error))),
            Ok(None) => drop(reply.send(Ok(api::Reported { device_id: device, reported_at: None }))),
            Ok(Some((Write { change, record, row }, _row))) => {
                self.twin_charges.weigh(&self.core, Part::Reported, &device, Some(login));
                let put = RowKind::Reported.put(device.as_bytes(), row.into());
                let then = Some(Then::Report { device, change, reply, _row });
                self.journal.attempt(Job {
                    records: vec![Append::new(RecordKind::Twin, record)],
                    puts: vec![put],
                    then,
                });
            }
        }
    }

    /// What to write for a report, with the charge for it.
    fn report(&mut self, login: &Arc<str>, device: &str, patch: &Json) -> Result<Option<(Write, Charge)>, ApiError> {
        check_name(device).map_err(|invalid| ApiError::Invalid(invalid.to_string()))?;
        let budgets = &self.context.budgets;
        // Each leaf repeats the names above it, so a small patch can become huge. That is refused before it happens.
        let (held, least) = (self.core.twins().bytes(device), bytes_as_leaves(patch));
        if least > held {
            budgets.device_twin.check(least)?;
        }
        let mut admitted = None;
        let admit = |before, after| {
            // Each report writes the whole state. Reports that come faster than the disk writes must not pile up.
            let row = || Ok(budgets.twins.take(login, if after > SMALL_STATE_BYTES { after } else { 0 })?);
            admitted.insert(may_grow(budgets, login, before, after).and_then(|()| row())).is_ok()
        };
        let write = self.core.report(self.context.time(), device, patch, admit);
        let row = admitted.transpose()?;
        Ok(write.map_err(|refused| ApiError::Invalid(refused.to_string()))?.zip(row))
    }

    /// Merges the rows of a peer. Replies when they are on disk.
    pub(super) fn merge_reported(&mut self, states: Vec<(String, Reported)>, reply: Reply<()>) {
        let mut puts = Vec::new();
        for (device, state) in states {
            let Some(row) = self.core.merge_reported(&device, &state) else { continue };
            self.twin_charges.weigh(&self.core, Part::Reported, &device, None);
            puts.push(RowKind::Reported.put(device.as_bytes(), row.into()));
        }
        self.journal.attempt(Job { puts, then: Some(Then::Reply(reply)), ..Job::default() });
    }

    /// A report is on disk, or could not be written.
    pub(super) fn report_saved(&mut self, device: &str, change: &Reported, stored: bool, reply: Reply<api::Reported>) {
        self.core.report_saved(device, change, stored);
        if !stored {
            self.twin_charges.weigh(&self.core, Part::Reported, device, None);
        }
        let reported_at = change.latest().map(|stamp| stamp.hlc.wall_ms());
        let answer = api::Reported { device_id: device.to_owned(), reported_at };
        let _ = reply.send(if stored { Ok(answer) } else { Err(ApiError::Unavailable) });
    }

    /// Replaces or removes the retained delta of a device.
    pub(super) fn retain(&self, retain: &Retain) {
        let topic = format!("devices/{}/twin/delta", retain.device);
        let delta = retain.delta.as_ref().map_or_else(Bytes::new, |delta| delta.to_string().into());
        self.context.publisher.publish(millpond_api::Reach::Node, &topic, delta, 1, true);
    }

    pub(super) fn twin(&self, device: &str) -> Result<api::Twin, ApiError> {
        let twin = self.twin_or_empty(device)?;
        let is_empty = twin.home.is_none() && twin.reported_at.is_none() && twin.desired == json!({});
        if is_empty && self.core.documents().is_unknown(device) {
            return Err(ApiError::NotFound(format!("no device is named `{device}`")));
        }
        Ok(twin)
    }

    /// Also for a device that the mesh does not know.
    fn twin_or_empty(&self, device: &str) -> Result<api::Twin, ApiError> {
        let (documents, twins) = (self.core.documents(), self.core.twins());
        if documents.is_deleted(device) {
            return Err(ApiError::NotFound(format!("{device} was deleted")));
        }
        let (desired, reported) = (documents.desired(device), twins.reported(device));
        let (home, latest) = (self.core.devices().home(device), twins.latest(device));
        let conflicts = self.core.conflicts();
        let conflicts = conflicts.iter().filter(|conflict| conflict.kind == Kind::Desired && conflict.name == device);
        let conflicts = conflicts.map(|conflict| self.conflict(conflict)).collect();
        Ok(api::Twin {
            device_id: device.to_owned(),
            home: home.map(|home| self.core.name_of(home)),
            delta: delta(&desired, &reported),
            desired,
            reported,
            reported_at: latest.map(|stamp| stamp.hlc.wall_ms()),
            conflicts,
        })
    }

    fn set_desired(&mut self, login: &Arc<str>, device: &str, patch: &Json, reply: Reply<api::Twin>) {
        let desired = self.core.documents().desired(device);
        let (before, after) = (bytes_as_leaves(&desired), bytes_as_leaves(&patched(desired, patch)));
        let edited = may_grow(&self.context.budgets, login, before, after)
            .and_then(|()| self.edit(|core, time, effects| core.set_desired(time, device, patch, effects)));
        if edited.is_ok() {
            self.twin_charges.weigh(&self.core, Part::Desired, device, Some(login));
        }
        let answer = edited.and_then(|()| self.twin_or_empty(device));
        self.answer_when_saved((Kind::Desired, device), answer, reply);
    }
}

/// Whether a login may change the size of a state. One that is above a limit may stay so.
fn may_grow(budgets: &Budgets, login: &Arc<str>, before: usize, after: usize) -> Result<(), ApiError> {
    if after <= before {
        return Ok(());
    }
    // Twins stay, so a retry would not help.
    let too_large = |exceeded: Exceeded| ApiError::TooLarge(exceeded.to_string());
    budgets.device_twin.check(after)?;
    budgets.twins.take(login, with_overhead(after) - with_overhead(before)).map(drop).map_err(too_large)
}

fn with_overhead(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { bytes.saturating_add(STATE_BYTES) }
}
