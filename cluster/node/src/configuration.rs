//! Applies the configuration of the site and of the node's file to the running parts of the node, and changes that of the
//! site.
//!
//! ```text
//! file ────┐            ┌─ users, roles ──────────── auth
//!          ├─ merged ───┼─ topics ────────────────── broker
//!          │            ├─ formats ───────────────── decoders
//! entries ─┘            ├─ receivers, time zone ──── data plane
//!    ▲                  ├─ sources, sinks, models ── connectors
//!    │                  ├─ the site's address ────── address
//!    │                  └─ trusted servers ───────── opcua
//!    └─ making ── routes, carried
//! ```
//!
//! The mesh applies definitions and trust itself. Device types also [make](made) entries for their machines.

mod addresses;
mod affected;
pub(crate) mod belonging;
mod binding;
mod change;
mod consequences;
mod described;
mod descriptions;
mod edits;
mod formats;
mod history;
mod logins;
pub(crate) mod made;
mod making;
mod meanings;
mod merged;
mod misfits;
mod parsed;
pub(crate) mod read;
mod references;
mod reload;
mod trial;
mod versions;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::DataPlaneHandle;
use millpond_api::{
    audit::{AuditApi, Author},
    calls::{Call, Handlers},
    configuration::{self as api, Applied, Change, Changes, ConfigurationApi, Provenance, Reloaded},
    definitions::DefinitionApi,
    ingest::IngestApi,
    peers::PeerApi,
};
use millpond_cluster::mesh::MeshApi;
use millpond_core::{
    backoff::Backoff,
    dead_letter::DeadLetter,
    definitions::{self, DefinitionKind},
    time::Span,
};
use millpond_gateway::{auth::Auth, broker::Broker};
use millpond_macros::boxed_async;
use millpond_mesh::{
    mesh::DefinitionEdits,
    shared::{self, QUARANTINE},
};
use millpond_payload::{Address, MessageOrigin};
use millpond_query::ApiError;
use serde_json::Value;
use tokio::sync::{Mutex, mpsc};
use tokio_util::sync::CancellationToken;

#[cfg(test)]
pub(crate) use self::merged::tests::site as site_of;
use self::read::{DEVICE_TYPES, MACHINES, Read};
pub(crate) use self::{
    change::Site,
    formats::Formats,
    merged::{Merged, problems_of_made},
    misfits::MISFITS,
    parsed::Parsed,
};
pub use self::{described::check_description, trial::entries_without_effect};
use crate::{
    ReadConfig,
    address::SiteAddress,
    carried::{self, Carried},
    config::{
        Config,
        entries::{self, Entry},
        schema::problems_of_definition,
    },
};

/// The entries of a peer's file.
pub(crate) const FILES: Call<(), Vec<api::Entry>> = Call::json("question/entries of the file");

pub fn handlers() -> Handlers<Arc<Configuration>> {
    Handlers::<Arc<Configuration>>::default()
        .on(FILES, async |configuration, _, ()| Ok(configuration.entries_of_file().await))
        .on(MISFITS, async |configuration, _, texts| configuration.misfits_here(texts).await)
}

const DEFINED_WITHIN: Span = Span::from_secs(5);

pub struct Configuration {
    pub read: Option<ReadConfig>,
    pub plane: DataPlaneHandle,
    pub mesh: Arc<MeshApi>,
    pub auth: Arc<Auth>,
    pub broker: Arc<Broker>,
    pub audit: Arc<dyn AuditApi>,
    pub address: SiteAddress,
    pub(crate) formats: Formats,
    pub opcua: Arc<crate::opcua::Certificates>,
    pub connectors: mpsc::UnboundedSender<millpond_connectors::Settings>,
    pub state: Mutex<State>,
    pub parsed: parking_lot::Mutex<Parsed>,
    pub described: parking_lot::Mutex<descriptions::Described>,
    pub model_texts: parking_lot::Mutex<versions::ModelTexts>,
    /// Why entries are not in effect, for health.
    pub problems: parking_lot::Mutex<Vec<String>>,
    /// Set once the node has them.
    pub services: std::sync::OnceLock<std::sync::Weak<millpond_api::Services>>,
    /// Those in force.
    pub models: parking_lot::Mutex<Vec<millpond_connectors::models::ModelSettings>>,
}

pub struct State {
    /// The parts of the file that are in force.
    file: Config,
    merged: Arc<Merged>,
    /// The entries that `merged` has. `None` until the mesh has given any.
    merged_from: Option<Site>,
    /// What the check of a change set has merged, until the node applies that.
    checked: Option<(Site, Merged)>,
    carried: Carried,
    /// The entries about quarantine that the data plane has got.
    quarantine: BTreeMap<String, bool>,
    withdrawals: logins::Withdrawals,
}

impl State {
    /// The node has started with `merged`.
    pub fn new(file: Config, merged: Merged, carried: Carried) -> State {
        State {
            file,
            merged: Arc::new(merged),
            merged_from: None,
            checked: None,
            carried,
            quarantine: BTreeMap::new(),
            withdrawals: logins::Withdrawals::default(),
        }
    }
}

impl Configuration {
    /// Does what must be done before the listeners open, and then follows the site until `stop`. Returns the settings with
    /// which the node's parts start.
    pub async fn start(self: &Arc<Self>, stop: &CancellationToken) -> (Config, millpond_connectors::Settings) {
        let has_carried = self.carry().await;
        self.refresh().await;
        let (this, env, stop) = (self.clone(), self.plane.env.clone(), stop.clone());
        env.spawn(async move { _ = stop.run_until_cancelled(this.follow(has_carried)).await });
        let state = self.state.lock().await;
        (state.merged.config.clone(), state.merged.connectors())
    }

    async fn follow(&self, mut has_carried: bool) {
        loop {
            has_carried = has_carried || self.carry().await;
            if self.refresh().await && has_carried {
                self.mesh.entries_changed().await;
            } else {
                let _ = self.plane.env.timeout(Backoff::QUICK.max, self.mesh.entries_changed()).await;
            }
        }
    }

    /// Applies the entries that the mesh has now. Returns whether that is complete.
    pub async fn refresh(&self) -> bool {
        self.apply(&mut *self.state.lock().await, false).await
    }

    /// With `is_reload`, the files that the settings of logins name are read again.
    async fn apply(&self, state: &mut State, is_reload: bool) -> bool {
        let entries = self.mesh.entries();
        let Ok(site) = self.site().await else { return false };
        let is_known = state.merged_from.as_ref().is_some_and(|known| change::differences(known, &site).is_empty());
        let checked =
            state.checked.take().filter(|(of, merged)| merged.is_for_node() && change::has_texts_of(of, &site));
        let merged = if is_known && !is_reload {
            state.merged.clone()
        } else if let Some((_, merged)) = checked.filter(|_| !is_reload) {
            Arc::new(merged)
        } else {
            Arc::new(Merged::for_node(&state.file, &site, Some(&state.merged)))
        };
        let (before, config) = (&state.merged.config, &merged.config);
        let mut problems: Vec<String> = merged.problems.values().flatten().cloned().collect();
        let logins =
            self.apply_logins(&mut state.withdrawals, &config.auth, &entries, is_reload || before.auth != config.auth);
        problems.extend(logins.await.err().iter().flatten().map(ToString::to_string));
        self.formats.configure(&config.formats, &entries);
        if !Arc::ptr_eq(&merged, &state.merged) && before != config {
            self.broker.set_topics(&config.mqtt.topics);
            self.models.lock().clone_from(&config.models);
            self.plane.settings.configure(config.receivers(), config.ingest.time_zone.clone(), config.whole_plant());
            if !before.has_plant_of(config) {
                self.plane.follow_plant().await;
            }
            if merged.connectors() != state.merged.connectors() {
                let _ = self.connectors.send(merged.connectors());
            }
            let _ = self.mesh.set_authorities(config.site.authorities.clone()).await;
        }
        self.address.configure(config);
        self.opcua.configure(config, &entries);
        let known = BTreeSet::from_iter(std::mem::replace(&mut *self.problems.lock(), problems.clone()));
        for problem in problems.iter().filter(|problem| !known.contains(*problem)) {
            tracing::error!(problem, "an entry of the configuration is not in effect");
        }
        state.merged = merged;
        state.merged_from = Some(site);
        let is_dated = self.write_versions(|_| false).await.is_ok();
        let is_written = self.write_descriptions(false).await.is_ok() && is_dated;
        self.quarantine(&mut state.quarantine, &entries).await.is_ok() && is_written
    }

    /// A release does not end a later quarantine that the data of a device has caused.
    async fn quarantine(
        &self,
        applied: &mut BTreeMap<String, bool>,
        entries: &shared::Entries,
    ) -> Result<(), ApiError> {
        let mut by_operator: Option<BTreeSet<String>> = None;
        for ((_, device), text) in entries.iter().filter(|((kind, _), _)| kind == QUARANTINE) {
            let (on, was) = (text.is_some(), applied.get(device).copied());
            if was.is_none() && !on && by_operator.is_none() {
                by_operator = Some(self.plane.quarantined_by_operator().await?);
            }
            if was.map_or(on || by_operator.as_ref().is_some_and(|all| all.contains(device)), |was| was != on) {
                self.plane.quarantine_here(device, on).await?;
            }
            applied.insert(device.clone(), on);
        }
        Ok(())
    }

    /// Gives the site what the node carries, once it knows what the site has. Returns whether that is done.
    async fn carry(&self) -> bool {
        let carried = async {
            if !self.mesh.is_in_step().await? {
                return Ok(false);
            }
            self.auth.share_revocations().await?;
            self.auth.share_own_admin().await?;
            self.auth.limit_shared_keys().await?;
            let mut state = self.state.lock().await;
            self.mesh.share_name(&state.file.site).await?;
            if !state.carried.0.is_empty() {
                let left_out = self.share_carried(&state).await?;
                self.mesh.reconfigure(state.file.definitions()).await?;
                let env = self.plane.env.clone();
                let finished = self.plane.env.unblock(move || carried::finish(&env, &left_out)).await;
                finished.ok_or(ApiError::Unavailable)?.map_err(|error| ApiError::Failed(error.to_string()))?;
                state.carried = Carried::default();
            }
            Ok::<_, ApiError>(true)
        };
        carried
            .await
            .inspect_err(|error| tracing::debug!(%error, "the site has not got this node's entries yet"))
            .unwrap_or(false)
    }

    /// Returns the entries that conflict with those of the site.
    async fn share_carried(&self, State { file, merged, carried, .. }: &State) -> Result<Vec<Entry>, ApiError> {
        let (mut site, mut left_out) = (self.site().await?, Vec::new());
        let (mut entries, mut definitions) = (shared::Entries::new(), DefinitionEdits::new());
        let mut all: Vec<(Entry, &String)> =
            carried.0.iter().filter_map(|(key, text)| Some((Entry::of_text(key.clone(), text)?, text))).collect();
        all.sort_by_key(|(entry, _)| entries::kinds().iter().position(|kind| *kind == entry.kind));
        let with = |site: &Site, more: &[&Entry]| {
            let mut site = site.clone();
            for entry in more {
                site.entry(entry.key()).or_insert_with(|| Arc::new(Read::new(Entry::clone(entry))));
            }
            site
        };
        // Each check reads the whole site, so entries are checked one by one only if they do not fit together.
        let mut new = Vec::from_iter(all.iter().map(|(entry, _)| entry));
        new.retain(|entry| !logins::was_taken_away(&self.mesh.entries(), entry));
        let do_all_fit = change::problems_after(file, merged, &site, &with(&site, &new)).is_empty();
        for (entry, text) in all {
            let problems = match site.get(&entry.key()) {
                Some(there) if there.entry().named_value() == entry.named_value() => continue,
                Some(_) => vec!["the site has another one with this name".to_owned()],
                None if self.plane.progress.is_alone() => Vec::new(),
                None if logins::was_taken_away(&self.mesh.entries(), &entry) => {
                    vec!["the site has removed it".to_owned()]
                }
                None if do_all_fit => Vec::new(),
                None => change::problems_after(file, merged, &site, &with(&site, &[&entry])),
            };
            if !problems.is_empty() {
                let (kind, name, problems) = (&entry.kind, &entry.name, problems.join("; "));
                tracing::warn!(
                    kind,
                    name,
                    problems,
                    "an entry of this node does not fit its site, and is in {}",
                    carried::LEFT_OUT
                );
                left_out.push(entry);
                continue;
            }
            match DefinitionKind::named(&entry.kind) {
                Some(kind) => drop(definitions.insert((kind, entry.name.clone()), Some(text.clone()))),
                None => drop(entries.insert(entry.key(), Some(text.clone()))),
            }
            site.insert(entry.key(), Arc::new(Read::new(entry)));
        }
        entries.extend(logins::carried(carried, &site));
        self.mesh.share(entries, definitions).await.map(|()| left_out)
    }

    pub(crate) async fn site(&self) -> Result<Site, ApiError> {
        let definitions = self.mesh.definition_texts().await?;
        Ok(self.parsed.lock().site(&self.mesh.entries(), definitions))
    }

    /// Fills in the secrets that the site has for a source with this name and address.
    pub async fn restore_secrets_of_source(&self, source: &mut Value) -> Result<(), ApiError> {
        let stored = self
            .site()
            .await?
            .remove(&(entries::SOURCES.to_owned(), source["name"].as_str().unwrap_or_default().to_owned()));
        let stored = stored.map(|stored| stored.entry().into_owned());
        let stored = stored.filter(|stored| stored.shown()["url"] == source["url"]).map(|stored| stored.value);
        let missing = entries::restore_secrets(source, &stored.unwrap_or_default());
        missing.map_or(Ok(()), |key| Err(ApiError::Invalid(format!("enter `{key}` again"))))
    }

    async fn entries_of_file(&self) -> Vec<api::Entry> {
        let state = self.state.lock().await;
        state.merged.file().entries.iter().map(|entry| state.shown(entry, Provenance::File)).collect()
    }

    /// Those that apply at this node: the site's, and the others of its file.
    pub(crate) async fn site_and_file(&self) -> Result<(Site, Site), ApiError> {
        let site = self.site().await?;
        let state = self.state.lock().await;
        let of_file = state.merged.file().entries.iter().filter(|entry| !site.contains_key(&entry.key));
        let of_file = of_file.map(|entry| (entry.key.clone(), entry.clone())).collect();
        Ok((site, of_file))
    }

    /// A machine must not be applied before its type.
    async fn await_device_types(&self) {
        let applied = async {
            while let Ok(found) = self.mesh.definitions(DEVICE_TYPES).await
                && found.status.applied != found.status.newest
                && found.status.problems.is_empty()
            {
                self.plane.env.sleep(Span::from_millis(10)).await;
            }
        };
        let _ = self.plane.env.timeout(DEFINED_WITHIN, applied).await;
    }
}

impl State {
    fn shown(&self, entry: &Read, from: Provenance) -> api::Entry {
        let entry = entry.entry();
        let nodes = Vec::from_iter((from == Provenance::File).then(|| self.file.node.name.clone()));
        let mut problem = self.merged.problems.get(&entry.key()).map(|problems| problems.join("; "));
        if entry.kind == MACHINES && problem.is_none() {
            problem = self.merged.problems_of_machine(&entry.name).next().cloned();
        }
        if entry.kind == shared::USERS && self.withdrawals.users.contains(&entry.name) {
            problem = Some(logins::IS_WITHDRAWN.to_owned());
        }
        let secret_version = logins::secret_version(&entry).filter(|_| from == Provenance::Site);
        let (kind, name) = entry.key();
        api::Entry { kind, name, from, nodes, value: entry.shown(), problem, secret_version }
    }
}

#[boxed_async]
impl ConfigurationApi for Configuration {
    async fn address_of(&self, letter: &DeadLetter, origin: &MessageOrigin) -> Option<Arc<Address>> {
        let merged = self.state.lock().await.merged.clone();
        addresses::of(&merged.config, letter, origin, &self.plane.conventions()).await
    }

    async fn entries(&self, kind: Option<&str>) -> Result<api::Entries, ApiError> {
        kind.map(change::known_kind).transpose()?;
        let site = self.site().await?;
        let mut entries: Vec<api::Entry> = {
            let state = self.state.lock().await;
            let wanted = site.values().filter(|entry| kind.is_none_or(|kind| entry.kind() == kind));
            wanted.map(|entry| state.shown(entry, Provenance::Site)).collect()
        };
        let answers = (&*self.mesh as &dyn PeerApi).ask(FILES, &()).await?;
        let (warnings, mut of_files) = (answers.warnings("the entries in the file"), BTreeMap::<_, api::Entry>::new());
        for mut entry in
            self.entries_of_file().await.into_iter().chain(answers.given.into_iter().flat_map(|(_, entries)| entries))
        {
            if site.contains_key(&(entry.kind.clone(), entry.name.clone())) {
                entry.problem = Some("the entry of the site replaces it".into());
            }
            let nodes = std::mem::take(&mut entry.nodes);
            of_files
                .entry((entry.kind.clone(), entry.name.clone(), entry.value.to_string()))
                .or_insert(entry)
                .nodes
                .extend(nodes);
        }
        entries.extend(of_files.into_values());
        entries.retain(|entry| kind.is_none_or(|kind| entry.kind == kind));
        entries.iter_mut().for_each(|entry| entry.nodes.sort());
        entries.sort_by(|a, b| (&a.kind, &a.name, a.from).cmp(&(&b.kind, &b.name, b.from)));
        Ok(api::Entries { entries, warnings })
    }

    async fn entry(&self, kind: &str, name: &str) -> Result<api::Entry, ApiError> {
        change::known_kind(kind)?;
        let (site, state) = (self.site().await?, self.state.lock().await);
        let all = site
            .values()
            .map(|entry| (entry, Provenance::Site))
            .chain(state.merged.file().entries.iter().map(|entry| (entry, Provenance::File)));
        let found = all.clone().find(|(entry, _)| entry.kind() == kind && entry.name() == name);
        found
            .map(|(entry, from)| state.shown(entry, from))
            .ok_or_else(|| change::not_found(kind, name, all.map(|(entry, _)| entry)))
    }

    async fn change(&self, changes: Changes, by: Option<Author>) -> Result<Applied, ApiError> {
        self.make(changes, by).await
    }

    async fn check_definition(&self, kind: &str, name: &str, text: Option<&str>) -> Result<(), ApiError> {
        // The mesh reports what it cannot read.
        let Ok(value) = text.map(definitions::parse).transpose() else { return Ok(()) };
        if value
            .as_ref()
            .is_some_and(|value| kind == DEVICE_TYPES && ["source", "topic"].iter().any(|key| value.get(key).is_some()))
        {
            return Err(ApiError::Invalid(format!(
                "a type with a source or a topic makes entries of the site: write it to /v1/site/config/{kind}/{name}"
            )));
        }
        let is_described = |value: &Value| definitions::concerns_machines(kind, value);
        let stored = self.site().await?.remove(&(kind.to_owned(), name.to_owned()));
        if let Some(value) = value.clone() {
            let entry = Entry { kind: kind.to_owned(), name: name.to_owned(), value };
            let merged = self.state.lock().await.merged.clone();
            let earlier = stored.as_ref().map(|stored| stored.entry());
            self.check_places_of(&entry, earlier.as_deref(), &merged, &[]).await?;
        }
        let plant = self.plane.settings.now().plant.now();
        let has_members =
            kind == DEVICE_TYPES && plant.device_types().iter().any(|of| of.name == name && !of.members.is_empty());
        let concerns_machines = stored.is_some_and(|stored| has_members || is_described(&stored.entry().value));
        if concerns_machines || value.as_ref().is_some_and(is_described) {
            let changes = vec![Change::new(kind, name, value)];
            self.change(Changes { changes, dry_run: true, ..Changes::default() }, None).await?;
        }
        Ok(())
    }

    async fn reload(&self, by: Author) -> Result<Reloaded, ApiError> {
        self.read_again(by).await
    }

    fn definition_problems(&self, kind: &str, name: &str, text: &str) -> Vec<String> {
        problems_of_definition(kind, name, text)
    }
}
