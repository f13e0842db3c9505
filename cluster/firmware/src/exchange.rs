//! Exchanges the catalog with a cloud. That gets the devices of a site, and sends the rollouts for that site with their images.
//!
//! Peers have the entries as shared rows. They tell each other only which clouds they reach and which files they want.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_actors::site::firmware::matches;
use millpond_api::firmware::FirmwarePhase::Running;
use millpond_cluster::{
    identity::Trusted,
    sites::{FirmwareLinks, Responder},
};
use millpond_core::level::Level;
use millpond_core::{
    ids::Origin,
    record::{self, Class},
    time::{Mono, Span, Timestamp},
};
use millpond_macros::boxed_async;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    catalog::{Catalog, Device, Entry},
    program::NODE_MARK,
    progress::Time,
    service::{Service, TICK},
};

/// Maximum number of entries in a message. An image counts as many.
const ENTRIES_MAX: usize = 128;
const IMAGE_WEIGHT: usize = 16;
/// Interval of requests while no rollout is running.
const IDLE: Span = Span::from_secs(3);
/// The same for a site that reports only its nodes, while no rollout has reached it. A cloud can have thousands.
const IDLE_NODES: Span = Span::from_secs(15);
/// A node stays the site's link to the cloud during shorter outages.
const UPLINK_LASTS: Span = Span::from_secs(60);

const WITHHELD: &str = "the site keeps the reason to itself";

/// In JSON, which peers without firmware can read and refuse.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// The response is a [`Page`].
    Changes { after: Cursor, devices: Vec<Device> },
    /// The response is the bytes, or empty.
    Piece { hash: String, from: usize, length: usize },
}

impl Request {
    pub fn encode(&self) -> Bytes {
        json!(self).to_string().into()
    }
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Cursor {
    epoch: u64,
    change: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Page {
    pub entries: Vec<Entry>,
    cursor: Cursor,
    has_more: bool,
    /// These two are only for peers.
    clouds: BTreeSet<String>,
    wanted: BTreeSet<String>,
}

/// What the nodes of the site tell each other besides entries.
#[derive(Default)]
pub struct Site {
    /// Files that devices have asked this node for, and that it lacks.
    pub wanted: BTreeSet<String>,
    /// When each cloud was last connected.
    clouds: BTreeMap<String, Mono>,
    /// The last response of each peer, without entries.
    peers: BTreeMap<Origin, Page>,
    /// On a cloud node: when each site last sent a request.
    pub heard: BTreeMap<String, Mono>,
}

impl Site {
    pub fn wanted_anywhere(&self) -> impl Iterator<Item = &String> {
        self.wanted.iter().chain(self.peers.values().flat_map(|peer| &peer.wanted))
    }
}

impl Catalog {
    /// The selected entries after a change, and the last change that they cover.
    pub fn page(&self, after: u64, select: impl Fn(&Entry) -> bool) -> (Vec<Entry>, u64) {
        let (mut entries, mut weight) = (Vec::new(), 0);
        for (change, entry) in self.after(after).filter(|(_, entry)| select(entry)) {
            entries.push(entry.clone());
            weight += if matches!(entry, Entry::Image(_)) { IMAGE_WEIGHT } else { 1 };
            if weight >= ENTRIES_MAX {
                return (entries, change);
            }
        }
        (entries, self.head())
    }

    /// What a cloud does with a request of a site.
    pub fn exchange(
        &mut self,
        now: Mono,
        (site, tenant): (&str, &str),
        after: u64,
        devices: Vec<Device>,
    ) -> (Vec<Entry>, u64) {
        for device in devices {
            self.merge(now, Entry::Device(Device { site: site.into(), tenant: tenant.into(), ..device }.into()));
        }
        let mut rollouts = self.rollouts();
        rollouts.retain(|rollout| rollout.is_for(site, tenant));
        self.page(after, |entry| match entry {
            Entry::Image(image) => rollouts.iter().any(|rollout| rollout.needs(image)),
            Entry::Rollout(rollout) => rollout.is_for(site, tenant),
            Entry::Device(_) => false,
        })
    }
}

#[boxed_async]
impl Responder for Service {
    async fn respond(&self, site: Option<&str>, request: &[u8]) -> Option<Bytes> {
        let (after, devices) = match serde_json::from_slice(request).ok()? {
            Request::Changes { after, devices } => (if after.epoch == self.epoch { after.change } else { 0 }, devices),
            Request::Piece { hash, from, length } => {
                let piece = self.pieces.read(&hash).await.unwrap_or_default();
                return Some(piece.slice(from.min(piece.len())..from.saturating_add(length).min(piece.len())));
            }
        };
        let mut page = Page::default();
        {
            let mut state = self.state.lock();
            (page.entries, page.cursor.change) = match site {
                Some(site) => {
                    state.site.heard.insert(site.to_owned(), self.env.now());
                    state.catalog.exchange(self.env.now(), (site, &self.tenants.site(site).tenant), after, devices)
                }
                None => {
                    (page.clouds, page.wanted) =
                        (state.site.clouds.keys().cloned().collect(), state.site.wanted.clone());
                    // Version 0.5 takes no such rows, and it takes part in the update that replaces it.
                    let may_have_earlier_peer = self.node.site.level() < Level::SHARED_STATE;
                    if may_have_earlier_peer {
                        state.catalog.page(after, |_| true)
                    } else {
                        (Vec::new(), state.catalog.head())
                    }
                }
            };
            (page.cursor.epoch, page.has_more) = (self.epoch, page.cursor.change < state.catalog.head());
        }
        self.save().await.ok()?;
        Some(record::encode(&page).into())
    }
}

impl Service {
    fn merge_page(&self, response: Option<Bytes>) -> Option<Page> {
        let mut page: Page = record::decode(&response?).ok()?;
        let mut state = self.state.lock();
        for entry in std::mem::take(&mut page.entries) {
            state.catalog.merge(self.env.now(), entry);
        }
        Some(page)
    }

    fn interval(&self) -> Span {
        if self.state.lock().catalog.rollouts().iter().any(|rollout| rollout.phase == Running) {
            TICK + TICK
        } else {
            IDLE
        }
    }

    fn interval_of_clouds(&self) -> Span {
        let catalog = &self.state.lock().catalog;
        let mut rollouts = catalog.rollouts();
        rollouts.retain(|rollout| rollout.phase == Running);
        if rollouts.iter().any(|rollout| !rollout.is_of_program()) {
            return TICK + TICK;
        }
        let is_idle = |device: &Device| device.is_node() && !rollouts.iter().any(|rollout| rollout.has_reached(device));
        if catalog.devices().all(is_idle) { IDLE_NODES } else { IDLE }
    }

    /// The clouds for which this node is the site's link: it is the first of the nodes that are connected to them.
    pub fn own_clouds(&self, links: &FirmwareLinks) -> Vec<Arc<Trusted>> {
        let (mut clouds, now, mut state) = (links.clouds(), self.env.now(), self.state.lock());
        state.site.clouds.extend(clouds.iter().map(|cloud| (cloud.site.clone(), now)));
        state.site.clouds.retain(|_, connected| now.since(*connected) < UPLINK_LASTS);
        clouds.retain(|cloud| {
            !state.site.peers.range(..state.catalog.me).any(|(_, peer)| peer.clouds.contains(&cloud.site))
        });
        clouds
    }
}

pub async fn with_peers(service: Arc<Service>, links: FirmwareLinks) {
    loop {
        let peers = links.peers().await;
        service.state.lock().site.peers.retain(|peer, _| peers.contains(peer));
        let mut has_more = false;
        for peer in peers {
            let after = service.state.lock().site.peers.get(&peer).map(|page| page.cursor).unwrap_or_default();
            let request = Request::Changes { after, devices: Vec::new() }.encode();
            if let Some(page) = service.merge_page(links.ask_peer(peer, request).await) {
                has_more |= page.has_more;
                service.state.lock().site.peers.insert(peer, page);
            }
        }
        if !has_more {
            service.env.sleep(service.interval()).await;
        }
    }
}

/// A site sends nothing unless a device reports its firmware, or a node can be updated.
pub async fn with_clouds(service: Arc<Service>, links: FirmwareLinks) {
    // By cloud: what was received and sent, and when the next request is due.
    let mut cursors = BTreeMap::<String, (Cursor, u64, Mono)>::new();
    loop {
        service.env.sleep(TICK).await;
        for cloud in service.own_clouds(&links) {
            let (after, sent, due) = cursors.entry(cloud.site.clone()).or_insert((Cursor::default(), 0, Mono(0)));
            while *due <= service.env.now() && service.state.lock().catalog.devices().next().is_some() {
                *due = service.env.now().after(FirmwareLinks::pace(&cloud, service.interval_of_clouds()).0);
                let (mut devices, through) =
                    service.state.lock().catalog.own_devices(*sent, |name| is_shared(&cloud, name));
                if !shares_texts(&cloud) {
                    devices
                        .iter_mut()
                        .filter(|of| of.is_node() && !of.reason.is_empty())
                        .for_each(|node| node.reason = WITHHELD.into());
                }
                let is_full = devices.len() == ENTRIES_MAX;
                let request = Request::Changes { after: *after, devices }.encode();
                let Some(page) = service.merge_page(links.ask_cloud(&cloud, request, None).await) else { break };
                // Another node of the cloud may lack what was sent before.
                *sent = if *sent == 0 || page.cursor.epoch == after.epoch { through } else { 0 };
                *after = page.cursor;
                if !page.has_more && !is_full {
                    break;
                }
                *due = Mono(0);
            }
        }
    }
}

impl Catalog {
    pub fn own_devices(&self, after: u64, is_shared: impl Fn(&str) -> bool) -> (Vec<Device>, u64) {
        let (entries, through) =
            self.page(after, |entry| matches!(entry, Entry::Device(of) if of.site.is_empty() && is_shared(&of.name)));
        (
            entries
                .into_iter()
                .filter_map(|entry| if let Entry::Device(device) = entry { Some(*device) } else { None })
                .collect(),
            through,
        )
    }
}

/// Reports of devices have names and free text, so none leaves a site with masks. A rollout needs those of all nodes.
fn is_shared(cloud: &Trusted, device: &str) -> bool {
    device.starts_with(NODE_MARK) || shares_reports(cloud) && matches(&cloud.terms.devices, device)
}

fn shares_reports(cloud: &Trusted) -> bool {
    cloud.terms.has(Class::State) && cloud.terms.masks.is_empty()
}

/// The reason of a node can name any device.
fn shares_texts(cloud: &Trusted) -> bool {
    shares_reports(cloud) && cloud.terms.devices.iter().any(|pattern| pattern == "*")
}

/// Treats the bytes as each message of another node or a device, for tests with arbitrary input.
pub fn exercise(bytes: &[u8]) {
    let (mut catalog, time) = (Catalog::new(Origin([0; 16]), "mill"), Time { now: Mono(0), wall: Timestamp(0) });
    if let Ok(Request::Changes { after, devices }) = serde_json::from_slice(bytes) {
        catalog.exchange(time.now, ("forge", "default"), after.change, devices);
    }
    for entry in record::decode::<Page>(bytes).into_iter().flat_map(|page| page.entries) {
        catalog.merge(time.now, entry);
    }
    if let Ok(report) = serde_json::from_slice(bytes) {
        let _ = catalog.report(time, "press", &report);
    }
    catalog.review(time, |_| true);
    catalog.overview();
    catalog.updates();
    let _ = crate::program::facts::Facts::of(bytes);
    let _ = crate::program::signed_file::split(bytes);
}
