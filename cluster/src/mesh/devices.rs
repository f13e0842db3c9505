//! Lists devices: what the registry, this node and its peers know of them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_actors::site::rows::{put_of, shared_key};
use millpond_api::{
    calls::{Call, CallError, Handlers},
    devices::{Deleted, Device, DeviceFilter, DeviceQuery, Fields, LOGIN, RegistryApi, Revocation},
};
use millpond_core::ids::Origin;
use millpond_macros::boxed_async;
use millpond_mesh::{documents::Kind, joined, mesh::query_plan::Cause};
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
    survey::warning,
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
            let mut names = api.node.device_names_here().await?;
            names.extend(api.read(|mesh| Vec::from_iter(mesh.orphaned_names().map(str::to_owned))).await?);
            let later = BTreeSet::from_iter(names.into_iter().filter(|name| Some(name) > after.as_ref()));
            let device = |name: String| Device(Fields::from_iter([("device_id".into(), name.into())]));
            Ok(later.into_iter().take(limit.min(DEVICES_MAX)).map(device).collect())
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

    /// Adds the devices of the registry and of other nodes to `here`, those that this node has received events from.
    /// Deleted ones are omitted.
    pub async fn merge_devices(&self, asked: DeviceQuery, mut here: Vec<Json>) -> Result<Listed<Json>, ApiError> {
        let DeviceQuery { after, limit, only, .. } = asked.clone();
        let wanted = Wanted::Page { after, limit, only, only_names: false };
        let mut responded = BTreeSet::new();
        for (peer, found) in self.ask_all(DEVICES, &wanted).await?.given {
            responded.insert(peer.origin);
            here.extend(found.into_iter().map(json_of));
        }
        self.read(move |mesh| {
            here.extend(mesh.orphaned_devices(&asked).into_iter().map(json_of));
            Listed {
                items: mesh.list_devices(mesh.registered_devices(&asked), here, asked.limit),
                warnings: mesh.device_warnings(&responded, |node| mesh.core.devices().count_at(node) > 0),
            }
        })
        .await
    }

    /// The same for the names of all devices. They are in any order, and can repeat.
    pub async fn merge_device_names(&self, mut names: Vec<String>) -> Result<Listed<String>, ApiError> {
        let mut after = None;
        let mut always_responded: Option<BTreeSet<Origin>> = None;
        loop {
            let wanted = Wanted::Page { after, limit: DEVICES_MAX, only: DeviceFilter::default(), only_names: true };
            let given = self.ask_all(DEVICES, &wanted).await?.given;
            let responded = BTreeSet::from_iter(given.iter().map(|(peer, _)| peer.origin));
            always_responded.get_or_insert_with(|| responded.clone()).retain(|peer| responded.contains(peer));
            let pages = given.iter().map(|(_, found)| BTreeSet::from_iter(found.iter().map(Device::name)));
            after = pages.filter_map(|page| page.into_iter().nth(DEVICES_MAX - 1)).min().map(str::to_owned);
            names.extend(given.iter().flat_map(|(_, found)| found).map(|device| device.name().to_owned()));
            if after.is_none() {
                break;
            }
        }
        self.read(move |mesh| {
            names.extend(mesh.orphaned_names().map(str::to_owned));
            names.retain(|name| !mesh.core.documents().is_deleted(name));
            names.extend(mesh.registered_names());
            let responded = always_responded.unwrap_or_default();
            Listed { items: names, warnings: mesh.device_warnings(&responded, |_| false) }
        })
        .await
    }

    /// The same for one device, with a field `warnings` if nodes did not respond.
    pub async fn merge_device(&self, device: &str, mut known: Option<Json>) -> Result<Json, ApiError> {
        let name = device.to_owned();
        let (links, home) = self.read(move |mesh| (mesh.reachable(), mesh.core.devices().home(&name))).await?;
        let mut responded: BTreeSet<Origin> = links.iter().map(Link::peer).collect();
        if let Some(link) = links.iter().find(|link| Some(link.peer()) == home) {
            match calls::ask(&self.env, link, DEVICES, &Wanted::One { device: device.to_owned() }).await {
                Ok(there) => known = merged_lists(known.into_iter().chain(there.into_iter().map(json_of)), 1).pop(),
                Err(CallError::Refused(ApiError::NotFound(_))) => {}
                Err(_) => _ = responded.remove(&link.peer()),
            }
        }
        // A node that was alone has recorded no homes, so only the replicas of its journal show its devices.
        if known.is_none() || home.is_some_and(|home| home != self.me.origin && !responded.contains(&home)) {
            known = merged_lists(known.into_iter().chain(self.find_orphan(device).await?), 1).pop();
        }
        let name = device.to_owned();
        self.read(move |mesh| mesh.one_device(&name, known, &responded)).await?
    }

    /// What the replicas of the site show of a device whose node is down or has lost its disk.
    async fn find_orphan(&self, device: &str) -> Result<Vec<Json>, ApiError> {
        let name = device.to_owned();
        let look = move |mesh: &Mesh| (Vec::from_iter(mesh.orphaned(|orphan| orphan == name)), mesh.reachable());
        let (here, links) = self.read(look).await?;
        let wanted = Wanted::Orphan { orphan: device.to_owned() };
        let there = concurrently(&self.env, links, |link| calls::ask(&self.env, &link, DEVICES, &wanted)).await;
        Ok(here.into_iter().chain(there.into_iter().flatten().flatten()).map(json_of).collect())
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

    /// The fields of a device from the registry and its home. `registry` contains what people entered, unchanged.
    pub(super) fn device_fields(&self, device: &str) -> Fields {
        let documents = self.core.documents();
        let registered = documents.device(device);
        let mut fields = Fields::new();
        fields.insert("device_id".into(), device.into());
        fields.insert("registered".into(), registered.is_some().into());
        if documents.is_deleted(device) {
            fields.insert("deleted".into(), true.into());
        }
        if let Some(home) = self.core.devices().home(device) {
            fields.insert("home".into(), self.core.name_of(home).into());
        }
        if let Some(Json::Object(mut registry)) = registered {
            let login = registry.remove(LOGIN).and_then(|login| login.as_str()?.parse::<Json>().ok());
            fields.extend(login.map(|login| ("login_expires".into(), login["expires"].clone())));
            fields.insert("registry".into(), registry.clone().into());
            for (key, value) in registry {
                fields.entry(key).or_insert(value);
            }
        }
        fields
    }

    pub(super) fn register_device(&mut self, device: &str, fields: Fields, reply: Reply<Device>) {
        let edited = self.edit(|core, time, effects| core.register(time, device, &fields.into(), effects));
        let answer = edited.map(|()| Device(self.device_fields(device)));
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
            let mut fields = self.device_fields(name);
            fields.insert("last_seen".into(), seen.as_millis().into());
            fields.insert("last_time".into(), newest.as_millis().into());
            Device(fields)
        })
    }

    fn orphaned_devices(&self, DeviceQuery { after, only, limit, .. }: &DeviceQuery) -> Vec<Device> {
        let later = self.orphaned(|name| name > after.as_deref().unwrap_or_default());
        let matching = later.map(json_of).filter(|device| only.matches_json(device));
        let first = merged_lists(matching, *limit).into_iter();
        first.filter_map(|device| serde_json::from_value(device).ok()).collect()
    }

    fn orphaned_names(&self) -> impl Iterator<Item = &str> {
        self.core.orphaned_activity().map(|(name, ..)| name)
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

    fn registered_devices(&self, DeviceQuery { after, only, limit, .. }: &DeviceQuery) -> Vec<Json> {
        let from = after.as_deref().unwrap_or_default();
        let names = self.registered_names().into_iter().filter(|name| name.as_str() > from);
        let fields = names.map(|name| Json::from(self.device_fields(&name)));
        fields.filter(|device| only.matches_json(device)).take(*limit).collect()
    }

    fn list_devices(&self, registry: Vec<Json>, lists: Vec<Json>, limit: usize) -> Vec<Json> {
        let deleted =
            |device: &Json| device["device_id"].as_str().is_none_or(|name| self.core.documents().is_deleted(name));
        let known = lists.into_iter().filter(|device| !deleted(device)).map(|device| {
            let fields = self.device_fields(device["device_id"].as_str().unwrap_or_default());
            merged(device, &fields.into())
        });
        merged_lists(registry.into_iter().chain(known), limit)
    }

    /// What is missing because only some nodes have `responded`. `is_home` tells whether the devices concerned publish
    /// to a node.
    fn device_warnings(&self, responded: &BTreeSet<Origin>, is_home: impl Fn(Origin) -> bool) -> Warnings {
        let absent = self.core.absent_nodes(responded).into_iter().filter_map(|(origin, may_have_more)| {
            let node = self.core.name_of(origin);
            if may_have_more {
                return Some(warning(node, Missing::Devices, Cause::Unreachable { after_ms: None }));
            }
            let message = format!("the state of devices that publish to {node} is missing: it does not respond");
            is_home(origin).then(|| Warning::new(node, Missing::DeviceState, message))
        });
        let me = self.core.name_of(self.context.me.origin);
        absent.chain(self.core.is_isolated().then(|| warning(me, Missing::Devices, Cause::Isolated))).collect()
    }

    /// Adds the registry to what the nodes that have `responded` know of a device.
    fn one_device(&self, device: &str, known: Option<Json>, responded: &BTreeSet<Origin>) -> Result<Json, ApiError> {
        let (mut fields, home) = (self.device_fields(device), self.core.devices().home(device));
        let warnings = self.device_warnings(responded, |node| home == Some(node));
        let is_bare = fields["registered"] == false && !fields.contains_key("deleted");
        let is_away = home.is_some_and(|home| home != self.context.me.origin && !responded.contains(&home));
        if known.is_none() && is_bare && !is_away {
            return Err(ApiError::NotFound(format!("no device is named `{device}`")));
        }
        if !warnings.is_empty() {
            fields.insert("warnings".into(), json!(warnings));
        }
        Ok(merged(known.unwrap_or_default(), &fields.into()))
    }
}

fn json_of(device: Device) -> Json {
    device.0.into()
}

/// Adds to `json` the fields that it does not have.
fn merged(json: Json, fields: &Json) -> Json {
    let mut all = fields.clone();
    for (key, value) in json.as_object().into_iter().flatten() {
        all[key] = value.clone();
    }
    all
}

/// Merges lists of devices, sorted by name. If several nodes know a device, the fields of the node that saw it last
/// win.
fn merged_lists(lists: impl IntoIterator<Item = Json>, limit: usize) -> Vec<Json> {
    let mut all: BTreeMap<String, Json> = BTreeMap::new();
    for device in lists {
        let Some(name) = device["device_id"].as_str().map(str::to_owned) else { continue };
        let seen = |device: &Json| device["last_seen"].as_i64().unwrap_or(i64::MIN);
        match all.remove(&name) {
            Some(other) if seen(&other) > seen(&device) => drop(all.insert(name, merged(other, &device))),
            Some(other) => drop(all.insert(name, merged(device, &other))),
            None => drop(all.insert(name, device)),
        }
    }
    all.into_values().take(limit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_several_nodes_the_one_that_saw_a_device_last_speaks() {
        let lists = [
            json!({"device_id": "b", "home": "north"}),
            json!({"device_id": "a", "last_seen": 5, "accepted": 50}),
            json!({"device_id": "a", "last_seen": 9, "accepted": 1}),
            json!({"device_id": "a", "last_seen": 7, "accepted": 7, "skew": 1}),
            json!({"no": "device"}),
        ];
        let all = merged_lists(lists, 10);
        assert_eq!(
            all,
            [
                json!({"device_id": "a", "last_seen": 9, "accepted": 1, "skew": 1}),
                json!({"device_id": "b", "home": "north"}),
            ]
        );
        assert_eq!(merged_lists(all, 1).len(), 1);
    }
}
