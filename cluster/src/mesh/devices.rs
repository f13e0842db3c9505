//! Lists devices: what the registry, this node and its peers know of them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_actors::site::rows::{put_of, shared_key};
use millpond_api::{
    calls::{Call, CallError, Handlers},
    devices::{Deleted, Device, DeviceFilter, DeviceQuery, Fields, LOGIN, RegistryApi, Revocation},
};
use millpond_core::ids::Origin;
use millpond_macros::boxed_async;
use millpond_mesh::{
    documents::Kind,
    joined,
    mesh::query_plan::{Cause, Gap, StoreId},
};
use millpond_query::{
    ApiError, Json,
    warnings::{Listed, Missing, Warning, Warnings},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    actor::Mesh,
    api::MeshApi,
    calls,
    journal_writer::{Job, Reply},
    peer_requests::concurrently,
};
use crate::transport::Link;

/// Maximum number of devices in a response to a peer.
const DEVICES_MAX: usize = 10_000;

/// The devices of which a node has received events.
pub(super) const DEVICES: Call<Wanted, Vec<Device>> = Call::json("devices_here");

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Wanted {
    One {
        device: String,
    },
    /// A device of a node that is down or has lost its disk.
    Orphan {
        orphan: String,
    },
    Page {
        after: Option<String>,
        limit: usize,
        /// Without a filter.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        only_names: bool,
        #[serde(flatten)]
        only: DeviceFilter,
    },
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(DEVICES, async |api, _, wanted| match wanted {
        Wanted::One { device } => Ok(vec![api.node.device_here(&device).await?]),
        Wanted::Page { after, limit, only_names: true, .. } => {
            let names = api.sender_names_here().await?;
            let later = BTreeSet::from_iter(names.into_iter().filter(|name| Some(name) > after.as_ref()));

            Ok(later.into_iter().take(limit.min(DEVICES_MAX)).map(|name| Device::named(&name)).collect())
        }
        Wanted::Page { after, limit, only, .. } => {
            let asked = DeviceQuery { after, only, limit: limit.min(DEVICES_MAX), ..DeviceQuery::default() };
            let here = api.node.devices_here(asked.clone()).await?;
            let orphans = api.read(move |mesh| mesh.orphaned_devices(&asked)).await?;
            Ok(here.into_iter().chain(orphans).collect())
        }
        Wanted::Orphan { orphan } => api.read(move |mesh| mesh.orphaned(|name| name == orphan).collect()).await,
    })
}

impl MeshApi {
    /// Deletes a device from the registry.
    pub async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError> {
        let device = device.to_owned();
        self.call(move |mesh, reply| mesh.delete_device(&device, reply)).await
    }

    /// The devices of the registry and of all nodes. Deleted ones are omitted.
    pub async fn list_devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        let mut known = self.node.devices_here(asked.clone()).await?;
        let DeviceQuery { after, limit, only, .. } = asked.clone();
        let wanted = Wanted::Page { after, limit, only, only_names: false };
        let mut responded = BTreeSet::new();
        for (peer, found) in self.ask_all(DEVICES, &wanted).await?.given {
            responded.insert(peer.origin);
            known.extend(found);
        }
        self.read(move |mesh| {
            known.extend(mesh.orphaned_devices(&asked));
            let items = mesh.list_devices(mesh.registered_devices(&asked), known, asked.limit);
            let mut warnings = mesh.device_warnings(&responded, |node| mesh.core.devices().count_at(node) > 0);
            warnings.add(warning_of_lost_state(&items).filter(|_| warnings.is_empty()));
            Listed { items, warnings }
        })
        .await
    }

    /// The names of these devices, in any order and with repeats.
    pub async fn device_names(&self) -> Result<Listed<String>, ApiError> {
        let mut names = self.sender_names_here().await?;
        let mut after = None;
        let mut always_responded: Option<BTreeSet<Origin>> = None;
        loop {
            let wanted = Wanted::Page { after, limit: DEVICES_MAX, only: DeviceFilter::default(), only_names: true };
            let given = self.ask_all(DEVICES, &wanted).await?.given;
            let responded = BTreeSet::from_iter(given.iter().map(|(peer, _)| peer.origin));
            always_responded.get_or_insert_with(|| responded.clone()).retain(|peer| responded.contains(peer));
            let pages = given.iter().map(|(_, found)| BTreeSet::from_iter(found.iter().map(|of| &of.device_id)));
            after = pages.filter_map(|page| page.into_iter().nth(DEVICES_MAX - 1)).min().cloned();
            names.extend(given.into_iter().flat_map(|(_, found)| found).map(|device| device.device_id));
            if after.is_none() {
                break;
            }
        }
        self.read(move |mesh| {
            names.extend(mesh.registered_names());
            let responded = always_responded.unwrap_or_default();
            Listed { items: names, warnings: mesh.device_warnings(&responded, |_| false) }
        })
        .await
    }

    /// The names of the devices that have sent to the site, as far as this node knows without asking. They can repeat.
    pub async fn sender_names(&self) -> Result<Vec<String>, ApiError> {
        let mut names = self.sender_names_here().await?;
        let with_home = |mesh: &Mesh| {
            let names = mesh.core.devices().homes().map(|(name, _)| name);
            Vec::from_iter(names.filter(|name| !mesh.core.documents().is_deleted(name)).map(str::to_owned))
        };
        names.extend(self.read(with_home).await?);
        Ok(names)
    }

    /// The devices in this node's journal, and in its replicas of journals without a node. Deleted ones are omitted.
    async fn sender_names_here(&self) -> Result<Vec<String>, ApiError> {
        let mut names = self.node.device_names_here().await?;
        let (mut names, forgotten) = self
            .read(move |mesh| {
                let deleted = names.extract_if(.., |name| mesh.core.documents().is_deleted(name));
                let forgotten = Vec::from_iter(deleted.filter_map(|name| Some((mesh.forgotten_until(&name)?, name))));
                let orphans =
                    mesh.core.orphaned_activity().filter(|(name, seen, _)| !mesh.hides(name, seen.as_millis()));
                names.extend(orphans.map(|(name, ..)| name.to_owned()));
                (names, forgotten)
            })
            .await?;
        for (until, name) in forgotten {
            if self.node.device_here(&name).await.is_ok_and(|device| device.last_seen > Some(until)) {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// What the site knows of one device, with `warnings` if nodes did not respond.
    pub async fn device(&self, device: &str) -> Result<Device, ApiError> {
        let mut known = match self.node.device_here(device).await {
            Err(ApiError::NotFound(_)) => Vec::new(),
            here => vec![here?],
        };
        let name = device.to_owned();
        let (links, home) = self.read(move |mesh| (mesh.reachable(), mesh.core.devices().home(&name))).await?;
        let mut responded: BTreeSet<Origin> = links.iter().map(Link::peer).collect();
        // A node that the device has left may have its newest event.
        let wanted = Wanted::One { device: device.to_owned() };
        let ask = |link: Link| {
            let asked = calls::ask(&self.env, &link, DEVICES, &wanted);
            async move { (link.peer(), asked.await) }
        };
        for (peer, response) in concurrently(&self.env, links, ask).await {
            match response {
                Ok(there) => known.extend(there),
                Err(CallError::Refused(ApiError::NotFound(_))) => {}
                Err(_) => _ = responded.remove(&peer),
            }
        }
        // A node that was alone has recorded no homes, so only the replicas of its journal show its devices.
        if known.is_empty() || home.is_some_and(|home| home != self.me.origin && !responded.contains(&home)) {
            known.extend(self.find_orphan(device).await?);
        }
        let name = device.to_owned();
        self.read(move |mesh| mesh.one_device(&name, known.into_iter().reduce(Device::merged), &responded)).await?
    }

    /// What the replicas of the site show of a device whose node is down or has lost its disk.
    async fn find_orphan(&self, device: &str) -> Result<Vec<Device>, ApiError> {
        let name = device.to_owned();
        let look = move |mesh: &Mesh| (Vec::from_iter(mesh.orphaned(|orphan| orphan == name)), mesh.reachable());
        let (here, links) = self.read(look).await?;
        let wanted = Wanted::Orphan { orphan: device.to_owned() };
        let there = concurrently(&self.env, links, |link| calls::ask(&self.env, &link, DEVICES, &wanted)).await;
        Ok(here.into_iter().chain(there.into_iter().flatten().flatten()).collect())
    }
}

#[boxed_async]
impl RegistryApi for MeshApi {
    async fn register_device(&self, device: &str, mut fields: Fields) -> Result<Device, ApiError> {
        let device = device.to_owned();
        fields.remove(LOGIN);
        self.call(move |mesh, reply| {
            fields.extend(mesh.registry_entry(&device).remove_entry(LOGIN));
            mesh.register_device(&device, fields, reply);
        })
        .await
    }

    async fn registry_entry(&self, device: &str) -> Result<Fields, ApiError> {
        let device = device.to_owned();
        self.call(move |mesh, reply| drop(reply.send(Ok(mesh.registry_entry(&device))))).await
    }

    async fn set_login(&self, device: &str, expected: Option<Json>, login: Json) -> Result<Device, ApiError> {
        let device = device.to_owned();
        self.call(move |mesh, reply| {
            let mut fields = mesh.registry_entry(&device);
            if fields.insert(LOGIN.into(), login) != expected && expected.is_some() {
                return drop(reply.send(Err(ApiError::Invalid("the code was used in the meantime".into()))));
            }
            mesh.register_device(&device, fields, reply);
        })
        .await
    }

    async fn revoke_certificates(&self, name: &str, revocation: Revocation) -> Result<(), ApiError> {
        let (key, text) = (revocation_key(name), json!(revocation).to_string());
        self.call(move |mesh, reply| {
            let edited = mesh.edit(|core, time, effects| core.configure(time, &key, &text, effects));
            mesh.answer_when_saved((Kind::Configuration, &key), edited, reply);
        })
        .await
    }

    async fn revoked_certificates(&self, name: &str) -> Result<Option<Revocation>, ApiError> {
        let key = revocation_key(name);
        let text = move |mesh: &Mesh| mesh.core.documents().text(Kind::Configuration, &key);
        let text = self.call(move |mesh, reply| drop(reply.send(Ok(text(mesh))))).await?;
        let malformed = |error| ApiError::Failed(format!("the revocation of `{name}` is malformed: {error}"));
        text.map(|text| serde_json::from_str(&text).map_err(malformed)).transpose()
    }

    async fn logins_version(&self) -> Result<u64, ApiError> {
        self.call(|mesh, reply| drop(reply.send(Ok(mesh.core.logins_version())))).await
    }
}

/// In the shared configuration, which nodes of earlier versions replicate too.
fn revocation_key(name: &str) -> String {
    format!("revoked-certificates/{name}")
}

impl Mesh {
    fn registry_entry(&self, device: &str) -> Fields {
        match self.core.documents().device(device) {
            Some(Json::Object(fields)) => fields,
            _ => Fields::new(),
        }
    }

    /// What the registry and the homes have of a device. `registry` contains what people entered, unchanged.
    fn as_registered(&self, name: &str) -> Device {
        let documents = self.core.documents();
        let entry = documents.device(name);
        let device = Device {
            registered: Some(entry.is_some()),
            deleted: documents.is_deleted(name).then_some(true),
            home: self.core.devices().home(name).map(|home| self.core.name_of(home)),
            ..Device::named(name)
        };
        let Some(Json::Object(mut registry)) = entry else { return device };
        let login = registry.remove(LOGIN).and_then(|login| login.as_str()?.parse::<Json>().ok());
        let login_expires = login.map(|login| login["expires"].as_i64());
        Device { login_expires, registry: Some(registry.clone()), ..device }.or(Device::of_entry(registry))
    }

    /// Adds what the registry has to what nodes know of a device.
    fn with_registry(&self, device: Device) -> Device {
        let is_deleted = self.hides(&device.device_id, device.last_seen.unwrap_or(i64::MIN));
        let registered = self.as_registered(&device.device_id);
        Device { deleted: is_deleted.then_some(true), ..device.or(registered) }
    }

    /// When a device was forgotten, in epoch milliseconds.
    fn forgotten_until(&self, name: &str) -> Option<i64> {
        self.context.node.site.rows.corrections().own().forgotten().get(name).map(|stone| stone.until.as_millis())
    }

    /// Whether lists omit a device. One that sends after it was forgotten is a new one.
    fn hides(&self, name: &str, last_seen: i64) -> bool {
        self.core.documents().is_deleted(name) && self.forgotten_until(name).is_none_or(|until| last_seen <= until)
    }

    pub(super) fn register_device(&mut self, device: &str, fields: Fields, reply: Reply<Device>) {
        let edited = self.edit(|core, time, effects| core.register(time, device, &fields.into(), effects));
        let answer = edited.map(|()| self.as_registered(device));
        self.answer_when_saved((Kind::Registry, device), answer, reply);
    }

    pub(super) fn delete_device(&mut self, device: &str, reply: Reply<Deleted>) {
        let ending = self.context.node.site.rows.table().ending(&shared_key(joined::Kind::Reported, device.as_bytes()));
        let edited = self.edit(|core, time, effects| core.delete_device(time, device, effects));
        // A node that is away must not bring the reported state back when the name is used again.
        if edited.is_ok() {
            self.journal.insist(Job { puts: ending.iter().map(put_of).collect(), ..Job::default() });
        }
        let answer = edited.map(|()| Deleted { device_id: device.to_owned(), deleted: true });
        self.answer_when_saved((Kind::Registry, device), answer, reply);
    }

    /// When devices last sent to a node that is down or has lost its disk, as far as the replicas here show.
    fn orphaned(&self, is_wanted: impl Fn(&str) -> bool) -> impl Iterator<Item = Device> {
        self.core.orphaned_activity().filter(move |(name, ..)| is_wanted(name)).map(|(name, seen, newest)| {
            let last_time = Some(Some(newest.as_millis()));
            Device { last_seen: Some(seen.as_millis()), last_time, ..self.as_registered(name) }
        })
    }

    fn orphaned_devices(&self, DeviceQuery { after, only, limit, .. }: &DeviceQuery) -> Vec<Device> {
        let later = self.orphaned(|name| name > after.as_deref().unwrap_or_default());
        merged_lists(later.filter(|device| only.matches_device(device)), *limit)
    }

    /// The devices of the registry, and those of absent nodes.
    fn registered_names(&self) -> BTreeSet<String> {
        let documents = self.core.documents();
        let mut names = documents.devices();
        // A node may have failed before it could register its newest devices.
        let is_away = |home: Origin| home != self.context.me.origin && !self.core.is_reachable(home);
        let of_absent = self.core.devices().homes().filter(|(name, home)| is_away(*home) && documents.is_unknown(name));
        names.extend(of_absent.map(|(name, _)| name.to_owned()));
        names
    }

    fn registered_devices(&self, DeviceQuery { after, only, limit, .. }: &DeviceQuery) -> Vec<Device> {
        let from = after.as_deref().unwrap_or_default();
        let names = self.registered_names().into_iter().filter(|name| name.as_str() > from);
        names.map(|name| self.as_registered(&name)).filter(|device| only.matches_device(device)).take(*limit).collect()
    }

    fn list_devices(&self, registered: Vec<Device>, mut known: Vec<Device>, limit: usize) -> Vec<Device> {
        known.retain(|device| !self.hides(&device.device_id, device.last_seen.unwrap_or(i64::MIN)));
        let known = known.into_iter().map(|device| self.with_registry(device));
        merged_lists(registered.into_iter().chain(known), limit).into_iter().map(|device| self.typed(device)).collect()
    }

    /// A device whose node is lost still has the type of its name.
    fn typed(&self, device: Device) -> Device {
        if device.has_state() || device.last_seen.is_none() {
            return device;
        }
        let plant = self.context.node.settings.now().plant.now();
        Device { device_type: Some(plant.description(&device.device_id).device_type.clone()), ..device }
    }

    /// What is missing because only some nodes have `responded`. `is_home` tells whether the devices concerned publish
    /// to a node.
    fn device_warnings(&self, responded: &BTreeSet<Origin>, is_home: impl Fn(Origin) -> bool) -> Warnings {
        let of_gap = |origin, cause| {
            let gap = Gap { store: StoreId { origin, founding: 0 }, cause };
            Warning::of_notice(&self.notice_of_gap(gap, Missing::Devices), Missing::Devices)
        };
        let absent = self.core.absent_nodes(responded).into_iter().filter_map(|(origin, may_have_more)| {
            let node = self.core.name_of(origin);
            if may_have_more {
                return Some(of_gap(origin, Cause::Unreachable { after_ms: None }));
            }
            let message = format!("the state of devices that publish to {node} is missing: it does not respond");
            is_home(origin).then(|| Warning::new(node, Missing::DeviceState, message))
        });

        absent.chain(self.core.is_isolated().then(|| of_gap(self.context.me.origin, Cause::Isolated))).collect()
    }

    /// Adds the registry to what the nodes that have `responded` know of a device.
    fn one_device(&self, name: &str, known: Option<Device>, responded: &BTreeSet<Origin>) -> Result<Device, ApiError> {
        let registered = self.as_registered(name);
        let home = self.core.devices().home(name);
        let is_bare = registered.registered == Some(false) && registered.deleted.is_none();
        let is_away = home.is_some_and(|home| home != self.context.me.origin && !responded.contains(&home));
        if known.is_none() && is_bare && !is_away {
            return Err(ApiError::NotFound(format!("no device is named `{name}`")));
        }
        let device = self.typed(known.map_or(registered, |device| self.with_registry(device)));
        let mut warnings = self.device_warnings(responded, |node| home == Some(node));
        warnings.add(warning_of_lost_state(std::slice::from_ref(&device)).filter(|_| warnings.is_empty()));
        Ok(Device { warnings: Some(warnings).filter(|warnings| !warnings.is_empty()), ..device })
    }
}

/// For devices that have sent events, although no node has told their state.
fn warning_of_lost_state(devices: &[Device]) -> Option<Warning> {
    let is_lost = |device: &Device| device.last_seen.is_some() && !device.has_state() && device.deleted.is_none();
    let message = "the state of some devices is missing until they send again: their node or its disk is lost";
    devices.iter().any(is_lost).then(|| Warning::new(String::new(), Missing::DeviceState, message.to_owned()))
}

/// Merges what several nodes know of each device, and returns the first ones by name.
fn merged_lists(lists: impl IntoIterator<Item = Device>, limit: usize) -> Vec<Device> {
    let mut all: BTreeMap<String, Device> = BTreeMap::new();
    for device in lists {
        let merged = match all.remove(&device.device_id) {
            Some(other) => other.merged(device),
            None => device,
        };
        all.insert(merged.device_id.clone(), merged);
    }
    all.into_values().take(limit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_several_nodes_the_one_that_saw_a_device_last_speaks() {
        let seen =
            |last_seen, accepted| Device { last_seen: Some(last_seen), accepted: Some(accepted), ..Device::named("a") };
        let with_clock = |device| Device { has_clock: Some(true), ..device };
        let all = merged_lists([Device::named("b"), seen(5, 50), seen(9, 1), with_clock(seen(7, 7))], 10);
        assert_eq!(all, [with_clock(seen(9, 1)), Device::named("b")]);
        assert_eq!(merged_lists(all, 1).len(), 1);
    }

    #[test]
    fn a_node_that_wakes_up_with_old_messages_does_not_set_the_last_time_back() {
        let seen = |last_seen, last_time| Device {
            last_seen: Some(last_seen),
            last_time: Some(Some(last_time)),
            accepted: Some(last_seen as u64),
            ..Device::named("press")
        };
        let merged = seen(9, 1).merged(seen(5, 5));
        assert_eq!((merged.accepted, merged.last_time), (Some(9), Some(Some(5))));
    }

    #[test]
    fn null_reaches_a_peer_as_null() {
        let device = Device { device_type: Some(None), ..Device::named("press") };
        assert_eq!(serde_json::from_str::<Device>(&serde_json::json!(device).to_string()).unwrap(), device);
    }
}
