//! Keeps [what was withdrawn](millpond_mesh::shared::withdrawn) from the logins of the node.

use std::collections::BTreeSet;

use millpond_api::configuration::{Changes, NoteApi, SECRET};
use millpond_core::problem::SpecProblem;
use millpond_gateway::auth::{AuthSettings, UserSettings};
use millpond_mesh::shared::{
    Entries, ROLES, TRUST, TRUSTED_SERVERS, USERS,
    withdrawn::{self, Edit, WITHDRAWN},
};
use millpond_query::ApiError;
use serde_json::{Value, json};

use super::{Configuration, change::Site};
use crate::{carried::Carried, config::entries::Entry};

pub const IS_WITHDRAWN: &str = "its password or token was withdrawn: give the user a new one with `millpond user set`";

/// What has changed the logins in force besides the settings.
#[derive(Default)]
pub struct Withdrawals {
    pub users: BTreeSet<String>,
    /// `None` before the first look.
    removed_nodes: Option<usize>,
    has_tenants: bool,
}

impl Configuration {
    /// Puts the settings in force, without the users that are withdrawn.
    pub(super) async fn apply_logins(
        &self,
        known: &mut Withdrawals,
        settings: &AuthSettings,
        entries: &Entries,
        has_changed: bool,
    ) -> Result<(), Vec<SpecProblem>> {
        self.follow_removed_nodes(known).await;
        self.follow_tenants(known).await;
        let users = withdrawn_users(&settings.users, entries);
        if std::mem::replace(&mut known.users, users.clone()) == users && !has_changed {
            return Ok(());
        }
        let mut settings = settings.clone();
        settings.users.retain(|user| !users.contains(&user.name));
        let replaced = self.auth.replace(&settings).await;
        self.broker.follow_users(&self.auth);
        replaced
    }

    async fn follow_removed_nodes(&self, known: &mut Withdrawals) {
        let removed_nodes = self.mesh.removed_nodes();
        if *known.removed_nodes.get_or_insert(removed_nodes) == removed_nodes {
            return;
        }
        match self.auth.end_shared_keys().await {
            Ok(()) => known.removed_nodes = Some(removed_nodes),
            Err(error) => tracing::warn!(%error, "cannot end the browser sessions of earlier versions yet"),
        }
        self.auth.review_all().await;
    }

    /// A cloud's second tenant limits the logins that name none, also those that are connected.
    async fn follow_tenants(&self, known: &mut Withdrawals) {
        let has_tenants = self.auth.has_tenants();
        if std::mem::replace(&mut known.has_tenants, has_tenants) != has_tenants {
            self.auth.review_all().await;
            self.broker.follow_users(&self.auth);
        }
    }
}

pub fn withdrawn_users(users: &[UserSettings], entries: &Entries) -> BTreeSet<String> {
    let withdrawals =
        entries.range((WITHDRAWN.to_owned(), String::new())..).take_while(|((kind, _), _)| kind == WITHDRAWN);
    let named = BTreeSet::from_iter(withdrawals.filter_map(|((_, name), _)| Some(name.split_once('/')?.0)));
    let is_withdrawn = |user: &&UserSettings| {
        let is_of_site = entries.get(&(USERS.to_owned(), user.name.clone())).is_some_and(Option::is_some);
        withdrawn::is_withdrawn(entries, &user.name, &json!(user))
            || !is_of_site && withdrawn::is_removed(entries, &user.name)
    };
    users.iter().filter(|user| named.contains(&*user.name)).filter(is_withdrawn).map(|user| user.name.clone()).collect()
}

/// The users whose request has their secret itself.
pub fn with_secrets(changes: &Changes) -> BTreeSet<String> {
    let users = changes.changes.iter().filter(|change| change.kind == USERS);
    users.filter(|change| change.value.as_ref().is_some_and(has_secret)).map(|change| change.name.clone()).collect()
}

/// Whether the keys of a user do not keep its present secret.
pub fn has_secret(user: &Value) -> bool {
    user["password_hash"] != SECRET && user["token_hash"] != SECRET
}

/// Changes with the password or the token of a user. Those are hashes of salted or random values, so this tells nothing about them.
pub fn secret_version(entry: &Entry) -> Option<String> {
    let hashes = format!("{}{}", entry.value["password_hash"], entry.value["token_hash"]);
    (entry.kind == USERS).then(|| blake3::hash(hashes.as_bytes()).to_hex()[..8].to_owned())
}

/// The entries to write together with a change of the site's users.
pub fn of_change(
    entries: &Entries,
    of_file: &[UserSettings],
    [before, after]: [&Site; 2],
    edited: &Entries,
    with_secrets: &BTreeSet<String>,
) -> Result<Entries, ApiError> {
    let mut written = Entries::new();
    for key @ (_, name) in edited.keys().filter(|(kind, _)| kind == USERS) {
        let in_file = of_file.iter().find(|user| user.name == *name).map(|user| json!(user));
        let [old, new] = [before, after].map(|site| site.get(key).map(|entry| entry.entry()));
        let edit = Edit {
            name,
            before: old.as_ref().map(|entry| &entry.value).into_iter().chain(&in_file).collect(),
            after: new.as_ref().map(|entry| &entry.value),
            names_secret: with_secrets.contains(name),
        };
        let refusal = |_| ApiError::Invalid(format!("users {name}: {IS_WITHDRAWN}"));
        written.extend(withdrawn::of_edit(entries, &edit).map_err(refusal)?);
    }
    Ok(written)
}

/// Whether a node that joins brings something that grants access, and that the site has taken away.
pub fn was_taken_away(entries: &Entries, entry: &Entry) -> bool {
    let was_removed = entries.get(&entry.key()) == Some(&None);
    was_removed && [USERS, ROLES, TRUST, TRUSTED_SERVERS].contains(&entry.kind.as_str())
}

/// The withdrawals that a node brings into a site. They still hold for its file, but take no login from the site's users.
pub fn carried(carried: &Carried, site: &Site) -> Entries {
    let users = site.values().filter(|entry| entry.kind() == USERS);
    let in_use = BTreeSet::from_iter(users.map(|user| withdrawn::key_of(user.name(), &user.entry().value)));
    let own = carried.0.iter().filter(|(key, _)| key.0 == WITHDRAWN && !in_use.contains(*key));
    own.map(|(key, text)| (key.clone(), Some(text.clone()))).collect()
}
