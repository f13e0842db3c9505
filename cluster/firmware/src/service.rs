//! Serves operators and devices, and saves the catalog.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use millpond_actors::{DataPlaneHandle, duties::Offer, supervision::Branch};
use millpond_api::{
    Publisher, SiteApi,
    alerts::AlertApi,
    devices::Fields,
    firmware::{
        Firmware, FirmwareApi, FirmwareImage, FirmwarePhase as Phase, FirmwareReport, FirmwareRollout,
        NewFirmwareRollout, NewImage, Offered, Piece,
    },
    notifications::NewAlert,
};
use millpond_cluster::sites::FirmwareLinks;
use millpond_core::{
    duty::Duty,
    ids::{Origin, device_hash},
    time::Span,
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_mesh::joined::Kind;
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::{
    Parts,
    catalog::{Catalog, Entry, Image, Rollout},
    conditions,
    exchange::Site,
    pieces::{File, PIECE_BYTES, Pieces},
    progress::{Target, Time},
    require,
};

const ENTRIES: Rows<Entry> = Rows::new(RowKind::Firmware);

pub const TICK: Span = Span::from_millis(500);
/// How often offers are computed again although no rollout has changed, because hours begin and states change.
const REFRESH_TICKS: u64 = 120;
const STATE_BYTES_MAX: usize = 1024;

pub struct Service {
    pub env: Env,
    pub tenants: Arc<millpond_actors::site::tenants::Tenants>,
    pub pieces: Pieces,
    pub stop: CancellationToken,
    /// Differs with each start, and so do the numbers of changes.
    pub epoch: u64,
    pub node: DataPlaneHandle,
    pub links: FirmwareLinks,
    site: Arc<dyn SiteApi>,
    publisher: Arc<dyn Publisher>,
    pub state: Mutex<State>,
    offers_changed: Notify,
}

pub struct State {
    pub catalog: Catalog,
    pub site: Site,
    /// Counts the files that became complete.
    pub fetched: u64,
    /// The last change that is on disk.
    saved: u64,
    /// Devices that use MQTT, with their last report and the version that they were offered.
    subscribers: BTreeMap<String, (FirmwareReport, Option<String>)>,
}

impl Service {
    pub async fn open(running: &DataPlaneHandle, Parts { publisher, mesh }: Parts<'_>) -> Result<Service, ApiError> {
        let (env, settings) = (&running.env, running.settings.now());
        let site = settings.site().unwrap_or_default();
        let mut catalog = Catalog::new(running.opened.origin, site);
        add_changed_rows(running, &mut catalog);
        let saved = catalog.head();
        let state = State { catalog, site: Site::default(), fetched: 0, saved, subscribers: BTreeMap::new() };
        let service = Service {
            env: env.clone(),
            tenants: running.site.tenants.clone(),
            pieces: Pieces::open(env, settings.store.min_free_bytes).await?,
            stop: CancellationToken::new(),
            epoch: device_hash(&hex::encode(env.entropy.seed("firmware epoch"))),
            node: running.clone(),
            links: mesh.firmware_links(),
            site: mesh.api.clone(),
            publisher,
            state: Mutex::new(state),
            offers_changed: Notify::new(),
        };
        let all = service.pieces.stored.lock().clone();
        service.sweep(all).await;
        Ok(service)
    }

    /// Runs a task under the supervisor until the service stops.
    pub fn spawn<Run>(self: &Arc<Self>, name: &str, task: impl Fn(Arc<Service>) -> Run + Send + 'static)
    where
        Run: Future<Output = ()> + Send,
    {
        let service = self.clone();
        self.node.supervisor.spawn_work(Branch::Firmware, name, &self.stop, move || task(service.clone()));
    }

    pub fn time(&self) -> Time {
        Time { now: self.env.now(), wall: self.env.wall() }
    }

    pub fn new_id(&self) -> String {
        hex::encode(&self.env.entropy.seed("firmware rollout")[..5])
    }

    /// Returns when all changes so far are on disk, from where peers get them.
    pub async fn save(&self) -> Result<(), ApiError> {
        let (head, puts) = {
            let state = self.state.lock();
            let changes = state.catalog.after(state.saved);
            let puts = Vec::from_iter(changes.map(|(_, entry)| ENTRIES.put(entry.key().as_bytes(), entry)));
            (state.catalog.head(), puts)
        };
        if !puts.is_empty() && self.node.store_rows(puts).await.is_err() {
            return Err(ApiError::Failed("the node could not write to its disk".into()));
        }
        let mut state = self.state.lock();
        state.saved = state.saved.max(head);
        Ok(())
    }

    /// Adds what peers have changed to the catalog, as long as the node runs.
    pub async fn follow_rows(self: Arc<Self>) {
        loop {
            let changed = self.node.site.rows.changed();
            add_changed_rows(&self.node, &mut self.state.lock().catalog);
            changed.await;
        }
    }

    pub async fn run(self: Arc<Self>, links: FirmwareLinks) {
        let (mut seen, mut swept, mut offers) = ((0, 0), BTreeSet::new(), BTreeMap::new());
        for tick in 0..u64::MAX {
            self.env.sleep(TICK).await;
            let steered = self.steered(&links, &mut offers).await;
            let changed = self.state.lock().catalog.review(self.time(), |rollout| steered.contains(&rollout.id));
            // The next tick retries it.
            let _ = self.save().await;
            for rollout in changed {
                self.announce(rollout).await;
            }
            let (plans, removed) = {
                let state = self.state.lock();
                let removed = state
                    .catalog
                    .all_images()
                    .filter(|of| of.is_removed && swept.insert((of.file.name.clone(), of.added)));
                (
                    (state.catalog.plans_changed, state.fetched),
                    removed.flat_map(Image::files).flat_map(|file| file.pieces.clone()).collect(),
                )
            };
            self.sweep(removed).await;
            if std::mem::replace(&mut seen, plans) != plans || tick % REFRESH_TICKS == 0 {
                self.offers_changed.notify_waiters();
                self.refresh_subscribers().await;
                self.end_update_alerts().await;
            }
        }
    }

    /// Offers to continue the running rollouts of this site. Returns those whose waves this node opens.
    async fn steered(&self, links: &FirmwareLinks, offers: &mut BTreeMap<String, Offer>) -> BTreeSet<String> {
        let running: Vec<(String, Origin)> = {
            let state = self.state.lock();
            let running = state.catalog.rollouts().into_iter().filter(|rollout| rollout.phase == Phase::Running);
            running.map(|rollout| (rollout.id.clone(), rollout.owner)).collect()
        };
        let (mut before, mut steered) = (std::mem::take(offers), BTreeSet::new());
        for (id, owner) in running {
            let Some(may_continue) = links.may_continue(owner).await else { continue };
            let offer = before.remove(&id).unwrap_or_else(|| self.node.duties.offer(Duty::new(Duty::FIRMWARE, &id)));
            steered.extend((may_continue && offer.is_held()).then(|| id.clone()));
            offers.insert(id, offer);
        }
        steered
    }

    async fn announce(&self, rollout: Rollout) {
        if rollout.is_of_program() {
            return self.announce_update(rollout).await;
        }
        let Rollout { id, device_type, version, phase, wave, why, .. } = rollout;
        tracing::info!(id, device_type, version, ?phase, wave, why, "a rollout of firmware has advanced");
        if phase == Phase::RolledBack {
            let message = format!("firmware {version} is rolled back: {why}");
            let alert = NewAlert {
                device_id: device_type,
                rule: "millpond-firmware".into(),
                message,
                severity: Default::default(),
            };
            if let Err(error) = self.node.report_alert(alert, "millpond").await {
                tracing::warn!(%error, "the alert about a rollback could not be raised");
            }
        }
    }

    /// Removes those of the pieces that no image has.
    pub async fn sweep(&self, mut pieces: BTreeSet<String>) {
        if !pieces.is_empty() {
            for hash in self.state.lock().catalog.images().flat_map(Image::files).flat_map(|file| &file.pieces) {
                pieces.remove(hash);
            }
        }
        for hash in pieces {
            self.pieces.remove(&hash).await;
        }
    }

    async fn refresh_subscribers(&self) {
        let subscribers = self.state.lock().subscribers.clone();
        let mut offers = Vec::new();
        for (device, (report, last)) in subscribers {
            offers.extend(
                Some(self.offer(&device, &report).await)
                    .filter(|offer| version_of(offer) != last)
                    .map(|offer| (device, offer)),
            );
        }
        if self.save().await.is_ok() {
            offers.iter().for_each(|(device, offer)| self.publish(device, offer));
        }
    }

    fn publish(&self, device: &str, offer: &Offered) {
        if let Some((_, last)) = self.state.lock().subscribers.get_mut(device) {
            *last = version_of(offer);
        }
        self.publisher.publish(
            millpond_api::Reach::Node,
            &format!("devices/{device}/firmware/offer"),
            json!(offer).to_string().into(),
            1,
            false,
        );
    }

    /// The registry entry and the reported state, if the device's rollout has conditions.
    async fn known_state(&self, name: &str) -> Option<Fields> {
        {
            let catalog = &self.state.lock().catalog;
            let (device, _) = catalog.device(name)?;
            let rollout =
                catalog.rollout_of(device).filter(|of| of.version != device.version && of.has_reached(device))?;
            (rollout.policy.when.is_some() || rollout.policy.min_battery.is_some()).then_some(())?;
        }
        let site = &self.site;
        let mut state = site.registry_entry(name).await.ok()?;
        state.extend(site.twin(name).await.ok()?.reported.as_object()?.clone());
        Some(state)
    }

    async fn offer(&self, device: &str, report: &FirmwareReport) -> Offered {
        let mut values = self.known_state(device).await.unwrap_or_default();
        values.extend(report.state.clone());
        let (time, catalog) = (self.time(), &mut self.state.lock().catalog);
        let target = catalog.offer(time, device, |catalog, rollout| {
            match catalog.image(&rollout.device_type, &rollout.version) {
                Some(image) if self.pieces.has(&image.file) => conditions::obstacle(
                    rollout,
                    time.wall,
                    self.node.settings.now().ingest.time_zone.as_deref(),
                    device,
                    &values,
                ),
                _ => Some("its node does not have the file".into()),
            }
        });
        let (version, roll_back_to) = match target {
            None => return Offered::default(),
            Some(Target::Install(version)) => (version, None),
            Some(Target::RollBack(version)) => (version.clone(), Some(version)),
        };
        let (image, path) =
            (catalog.image(&report.device_type, &version), |file: &File| format!("/v1/ota/files/{}", file.name));
        let delta =
            image.and_then(|image| image.deltas.get(&report.version)).filter(|delta| self.pieces.has(delta)).map(path);
        Offered {
            roll_back_to,
            signed: image.map(|image| image.signed.clone()),
            file: image.map(|image| path(&image.file)),
            delta,
        }
    }

    async fn put_image(&self, image: Image) -> Result<FirmwareImage, ApiError> {
        let shown = self.state.lock().catalog.show_image(&image);
        self.state.lock().catalog.merge(self.env.now(), Entry::Image(image.into()));
        self.save().await.map(|()| shown)
    }

    async fn saved_rollout(&self, id: &str) -> Result<FirmwareRollout, ApiError> {
        self.save().await?;
        let catalog = &self.state.lock().catalog;
        let (rollout, _) =
            catalog.rollout(id).ok_or_else(|| ApiError::NotFound(format!("there is no rollout {id}")))?;
        Ok(catalog.show_rollout(rollout))
    }
}

fn add_changed_rows(node: &DataPlaneHandle, catalog: &mut Catalog) {
    for (_, entry) in node.changed_rows::<Entry>(Kind::Firmware) {
        catalog.merge(node.env.now(), entry);
    }
}

fn version_of(offer: &Offered) -> Option<String> {
    offer.roll_back_to.clone().or_else(|| Some(offer.signed.as_ref()?.version.clone()))
}

#[boxed_async]
impl FirmwareApi for Service {
    fn overview(&self) -> Firmware {
        self.state.lock().catalog.overview()
    }

    async fn add_piece(&self, content: Bytes) -> Result<Piece, ApiError> {
        require(content.len() <= PIECE_BYTES, "a piece has at most 256 KiB")?;
        Ok(Piece { hash: self.pieces.write(content).await? })
    }

    async fn add_image(&self, image: NewImage) -> Result<FirmwareImage, ApiError> {
        self.put_image(self.assemble(image).await?).await
    }

    async fn remove_image(&self, device_type: &str, version: &str) -> Result<FirmwareImage, ApiError> {
        let image = self.state.lock().catalog.image(device_type, version).cloned();
        let image =
            image.ok_or_else(|| ApiError::NotFound(format!("there is no firmware {version} for {device_type}")))?;
        if let Some(id) = self.state.lock().catalog.running_with(&image) {
            let hint = "undo it, or wait for its end";
            return Err(ApiError::Invalid(format!("a running rollout needs this firmware: {id}; {hint}")));
        }
        self.put_image(Image { is_removed: true, ..image }).await
    }

    async fn roll_out(&self, rollout: NewFirmwareRollout) -> Result<FirmwareRollout, ApiError> {
        let id = self.new_id();
        self.state.lock().catalog.begin(self.time(), &id, rollout)?;
        self.saved_rollout(&id).await
    }

    async fn roll_back(&self, id: &str, by: &str) -> Result<FirmwareRollout, ApiError> {
        self.state.lock().catalog.roll_back(self.time(), id, format!("{by} rolled it back"));
        self.saved_rollout(id).await
    }

    async fn report(&self, device: &str, report: FirmwareReport, wait: Span) -> Result<Offered, ApiError> {
        require(json!(report.state).to_string().len() <= STATE_BYTES_MAX, "`state` has more than 1024 bytes")?;
        let is_plain = ![device, &report.device_type, &report.version].concat().contains(char::is_control);
        require(is_plain, "name, type or version has a control character")?;
        self.state.lock().catalog.report(self.time(), device, &report)?;
        let end = self.env.now().after(wait);
        loop {
            let changed = self.stop.run_until_cancelled(self.offers_changed.notified());
            let offer = self.offer(device, &report).await;
            let waits = offer == Offered::default() && self.env.now() < end;
            if !waits || !matches!(self.env.timeout(end.since(self.env.now()), changed).await, Ok(Some(()))) {
                // A rollback needs the version that the device had before this offer.
                return self.save().await.map(|()| offer);
            }
        }
    }

    async fn subscribe(&self, device: &str, report: FirmwareReport) -> Result<(), ApiError> {
        let offer = self.report(device, report.clone(), Span::ZERO).await?;
        self.state.lock().subscribers.insert(device.into(), (FirmwareReport { reason: String::new(), ..report }, None));
        self.publish(device, &offer);
        Ok(())
    }

    async fn forget(&self, device: &str) -> Result<bool, ApiError> {
        self.state.lock().subscribers.remove(device);
        let was_known = self.state.lock().catalog.forget(self.time(), device);
        self.save().await.map(|()| was_known)
    }

    async fn read(&self, name: &str, from: u64) -> Result<(u64, Bytes), ApiError> {
        let (size, hash) = {
            let State { catalog, site, .. } = &mut *self.state.lock();
            let file = catalog.file(name).ok_or_else(|| ApiError::NotFound("there is no such file".into()))?;
            if (from == 0 || from >= file.size) && !self.pieces.has(file) {
                site.wanted.insert(name.into());
                return Err(ApiError::Unavailable);
            }
            if from >= file.size {
                return Ok((file.size, Bytes::new()));
            }
            (file.size, file.pieces[from as usize / PIECE_BYTES].clone())
        };
        let start = from as usize % PIECE_BYTES;
        let piece = self.pieces.read(&hash).await.filter(|piece| start < piece.len()).ok_or(ApiError::Unavailable)?;
        Ok((size, piece.slice(start..)))
    }
}
