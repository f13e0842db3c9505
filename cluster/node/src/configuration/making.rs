//! Makes a change set. Every edit of the site's entries takes this way.
//!
//! ```text
//! complete (belonging) ─ check (change, places) ─ compare (affected, consequences) ─┬─ dry run: try messages (misfits)
//!                                                                                   └─ share, apply, date, record
//! ```

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::{
    Services,
    audit::{APPLY, AuditRecord, Author},
    configuration::{Applied, Changes, EntryEdit, Purpose, Renaming},
    corrections,
};
use millpond_core::{definitions::DefinitionKind, problem::did_you_mean};
use millpond_mesh::{mesh::DefinitionEdits, shared};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use serde_json::{Value, json};

use super::{
    Configuration, State, affected,
    affected::Side,
    belonging, binding,
    change::{self, Checked, Present, Site},
    consequences::Comparison,
    edits, formats,
    history::SetId,
    logins, meanings,
    merged::Merged,
    misfits::Texts,
    read::{Key, MACHINES},
    references,
};
use crate::config::entries::Entry;

/// What a change set writes, and what its records say.
#[derive(Default)]
struct Writes {
    entries: shared::Entries,
    definitions: DefinitionEdits,
    /// The object with its versions before and after, without secrets.
    versions: Vec<(String, [Value; 2])>,
}

impl Configuration {
    pub(super) async fn make(&self, mut changes: Changes, by: Option<Author>) -> Result<Applied, ApiError> {
        let mut state = self.state.lock().await;
        let before = self.site().await?;
        if changes.base.as_ref().is_some_and(|base| *base != digest_of(&before)) {
            let why = "the configuration has changed since the preview (hint: preview it again)";
            return Err(ApiError::Outdated(why.to_owned()));
        }
        let is_dry_run = changes.dry_run;
        let purpose = changes.purpose.clone();
        let own_object = changes.changes.first().filter(|_| purpose == Purpose::OneEntry);
        let own_object = own_object.map(|change| format!("{}/{}", change.kind, change.name));
        let with_secrets = logins::with_secrets(&changes);
        let renamed_metrics = complete(&mut changes, &before, &state.merged)?;
        binding::follow_ports(&mut changes, &before, &self.mesh.entries());

        let present = Present {
            file: &state.file,
            applied: &state.merged,
            site: &before,
            plant: &self.plane.settings.now().plant.now(),
            level: self.plane.site.level(),
            now: self.plane.env.wall(),
        };
        let Checked { site: after, merged, undated } = change::checked(&present, changes)?;
        let mut applied = Applied { undated, ..Applied::default() };
        let (edited, mut writes) = writes_of(&before, &after, &mut applied);
        if purpose != Purpose::Rollout {
            self.check_places([&before, &after], [&state.merged, &merged], &edited).await?;
        }
        let renaming = if let Purpose::Rename(renaming) = &purpose { Some(renaming) } else { None };
        let sides = [&*state.merged, &merged].map(Side::new);
        applied.affected = affected::between(&sides);
        let comparison = Comparison {
            sides: &sides,
            sites: [&before, &after],
            edited: &edited,
            affected: &applied.affected,
            renamed_metrics: &renamed_metrics,
            renaming,
            login: by.as_ref().map(|by| by.login.as_str()),
        };
        applied.consequences = comparison.consequences();
        drop(sides);

        self.mesh.check_size(writes.entries.clone(), writes.definitions.clone()).await?;
        let (known, entries) = (self.mesh.entries(), &mut writes.entries);
        entries.extend(binding::marks(entries, &after));
        entries.extend(formats::unused_schemas(&known, entries));
        entries.extend(logins::of_change(&known, &state.file.auth.users, [&before, &after], entries, &with_secrets)?);
        if is_dry_run {
            // Peers need their own state to answer, and may be asking this node.
            drop((state, merged));
            applied.base = Some(digest_of(&before));
            let text = |key: &&Key| ((*key).clone(), after.get(*key).map(|entry| entry.text.clone()));
            let (misfits, warnings) = self.misfits(Texts::from_iter(edited.iter().map(text))).await?;
            applied.consequences.extend(misfits);
            applied.warnings = warnings;
        } else {
            let versions = std::mem::take(&mut writes.versions);
            self.write(&mut state, writes, (after, merged), &applied).await?;
            drop(state);
            if let Some(by) = by.filter(|_| !versions.is_empty()) {
                applied.warnings = self.carry_past(renaming, &by).await;
                applied.change_set = Some(self.record(versions, own_object, renaming, &by).await);
            }
        }
        applied.warnings.add(self.mesh.lagging_members().await?);
        if !applied.undated.is_empty() {
            applied.warnings.add([Warning::new(String::new(), Missing::Events, meanings::warning(&applied.undated))]);
        }
        Ok(applied)
    }

    async fn write(
        &self,
        state: &mut State,
        writes: Writes,
        checked: (Site, Merged),
        applied: &Applied,
    ) -> Result<(), ApiError> {
        let has_types = writes.definitions.keys().any(|(kind, _)| *kind == DefinitionKind::DeviceTypes);
        self.mesh.share(writes.entries, writes.definitions).await?;
        if has_types {
            self.await_device_types().await;
        }
        state.checked = Some(checked);
        self.apply(state, false).await;
        let edited = applied.added.iter().chain(&applied.changed).chain(&applied.removed);
        let affected = applied.affected.iter().map(|one| format!("{MACHINES}/{}", one.machine));
        let edited = BTreeSet::from_iter(edited.cloned().chain(affected));
        if let Err(error) = self.write_versions(|object| edited.contains(object)).await {
            tracing::warn!(%error, "an edit of the plant is not dated yet; the site will retry");
        }
        Ok(())
    }

    /// Returns the id of the change set. The route of `own_object` writes that record.
    async fn record(
        &self,
        versions: Vec<(String, [Value; 2])>,
        own_object: Option<String>,
        renaming: Option<&Renaming>,
        by: &Author,
    ) -> String {
        let id = SetId::new(&self.plane.env, versions.len()).to_string();
        let request = renaming.map_or(Value::Null, |renaming| json!({ "rename": renaming }));
        for (object, [before, after]) in versions.into_iter().filter(|(object, _)| Some(object) != own_object.as_ref())
        {
            let record = AuditRecord::new(by.clone(), APPLY, object);
            let record = AuditRecord { before, after, request: request.clone(), change_set: id.clone(), ..record };
            drop(self.audit.record(record, None));
        }
        id
    }

    /// Shows the readings of a renamed machine under its new name.
    async fn carry_past(&self, renaming: Option<&Renaming>, by: &Author) -> Warnings {
        let Some(Renaming { from, to, .. }) = renaming.filter(|of| of.kind == MACHINES) else {
            return Warnings::default();
        };
        let wanted = corrections::Rename { to: to.clone(), reason: "the machine was renamed".to_owned() };
        let renamed = async { self.services()?.corrections.rename(from, wanted, &by.login).await };
        match renamed.await {
            Ok(_) | Err(ApiError::NotFound(_)) => Warnings::default(),
            Err(error) => {
                let message = format!("{to} lacks its past: {error} (hint: `millpond device rename {from} {to}`)");
                [Warning::new(String::new(), Missing::Events, message)].into_iter().collect()
            }
        }
    }

    fn services(&self) -> Result<Arc<Services>, ApiError> {
        self.services.get().and_then(std::sync::Weak::upgrade).ok_or(ApiError::Unavailable)
    }

    /// Refuses an entry that would select nothing, because it names a place that the plant lacks or loses. The logins of a cloud
    /// name the places of its sites.
    async fn check_places(
        &self,
        [before, after]: [&Site; 2],
        [old, new]: [&Merged; 2],
        edited: &BTreeSet<&Key>,
    ) -> Result<(), ApiError> {
        let removed = old.config.plant.places.iter().map(|place| place.name.as_str());
        let removed = Vec::from_iter(removed.filter(|name| new.config.plant.places.iter().all(|of| of.name != *name)));
        for entry in after.values().filter(|entry| edited.contains(&entry.key) || !removed.is_empty()) {
            let earlier = before.get(&entry.key).map(|earlier| earlier.entry());
            self.check_places_of(&entry.entry(), earlier.as_deref(), new, &removed).await?;
        }
        Ok(())
    }

    /// A name that the entry has had before counts only if it is among `removed`.
    pub(super) async fn check_places_of(
        &self,
        entry: &Entry,
        earlier: Option<&Entry>,
        merged: &Merged,
        removed: &[&str],
    ) -> Result<(), ApiError> {
        let names = |entry: &Entry| references::names(references::PLACES, &entry.kind, &entry.value);
        let had = earlier.map(names).unwrap_or_default();
        let plant = &merged.config.plant;
        let known = || plant.places.iter().map(|of| &*of.name).chain(plant.machines.iter().map(|of| &*of.name));
        for name in names(entry).into_iter().filter(|_| !self.plane.site.is_cloud()) {
            let is_new = !had.contains(&name) || removed.contains(&name.as_str());
            if !is_new || name.contains("${") || known().any(|known| known == name) {
                continue;
            }
            // A device need not be described to be selected.
            if let Err(ApiError::NotFound(_)) = self.services()?.devices.device(&name).await {
                let meant = did_you_mean(&name, known()).unwrap_or_else(|| "add the place first".to_owned());
                let Entry { kind, name: own, .. } = entry;
                let why = format!("{kind} {own}, places: the plant has no place or machine `{name}` (hint: {meant})");
                return Err(ApiError::Invalid(why));
            }
        }
        Ok(())
    }
}

/// Adds what belongs to the edits. A change set that describes the whole site has that already.
fn complete(changes: &mut Changes, site: &Site, merged: &Merged) -> Result<Vec<belonging::RenamedMetric>, ApiError> {
    match &changes.purpose {
        Purpose::Rename(renaming) => {
            let mut all = Site::from_iter(merged.file().entries.iter().map(|entry| (entry.key.clone(), entry.clone())));
            all.extend(site.clone());
            changes.changes = belonging::of_rename(renaming, &all)?;
        }
        Purpose::Edit | Purpose::OneEntry if !changes.prune => {
            belonging::add_removals(&mut changes.changes, site);
            return Ok(belonging::follow_metrics(&mut changes.changes, site));
        }
        _ => {}
    }
    Ok(Vec::new())
}

/// Also returns the keys of the entries that differ, and lists them in `applied`.
fn writes_of<'a>(before: &'a Site, after: &'a Site, applied: &mut Applied) -> (BTreeSet<&'a Key>, Writes) {
    let mut writes = Writes::default();
    let mut edited = BTreeSet::new();
    for key @ (kind, name) in change::differences(before, after) {
        let object = format!("{kind}/{name}");
        let versions = [before, after].map(|site| site.get(key).map(|entry| entry.entry()));
        let [old, new] = versions.each_ref().map(Option::as_deref);
        let shown = [old, new].map(|entry| entry.map_or(Value::Null, Entry::shown));
        match (old.map(Entry::named_value), new.map(Entry::named_value)) {
            (Some(old), Some(new)) if edits::is_same(&old, &new) => continue,
            (None, _) => applied.added.push(object.clone()),
            (_, None) => applied.removed.push(object.clone()),
            _ => {
                applied.changed.push(object.clone());
                applied.edits.push(EntryEdit { entry: object.clone(), changes: edits::of_entry(&shown[0], &shown[1]) });
            }
        }
        match DefinitionKind::named(kind) {
            Some(kind) => drop(writes.definitions.insert((kind, name.clone()), new.map(Entry::text))),
            None => drop(writes.entries.insert(key.clone(), new.map(Entry::text))),
        }
        writes.versions.push((object, shown));
        edited.insert(key);
    }
    (edited, writes)
}

fn digest_of(site: &Site) -> String {
    let mut hasher = blake3::Hasher::new();
    for entry in site.values() {
        for part in [entry.kind(), entry.name(), &entry.text] {
            hasher.update(part.as_bytes()).update(&[0]);
        }
    }
    hasher.finalize().to_hex()[..16].to_owned()
}
