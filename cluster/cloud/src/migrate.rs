//! The files in which version 0.5 keeps what are shared rows now.
//!
//! ```text
//!   control/rollouts.json     all rollouts, and the reports of sites about them
//!   control/head-HASH.json    a definition set, with sealed entries
//!   control/sites.json        what each site has last reported about itself
//!   control/sinks             how far the sinks of peers are
//! ```
//!
//! Each start joins them with the rows. Until the upgrade is confirmed, the node keeps them current, so that it can go
//! back. Then it deletes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use millpond_actors::DataPlaneHandle;
use millpond_cluster::intake::SinksOfPeer;
use millpond_core::level::Level;
use millpond_env::{Encoding, Env, StateFile, StateFileError};
use millpond_link::uplink::rollout::Rollouts;
use millpond_mesh::{
    definitions::order::Text,
    shared::{sealing, sealing::Keyring},
};

use crate::{presence::Reports, rollouts::rows::Heads};

const FOLDER: &str = "control";
pub(crate) const ROLLOUTS_FILE: &str = "control/rollouts.json";
pub const REPORTS_FILE: &str = "control/sites.json";
const SINKS_FILE: &str = "control/sinks";

pub(crate) struct RolloutFiles {
    keys: Keyring,
    /// The definition sets that have a file.
    heads: BTreeSet<String>,
}

impl RolloutFiles {
    /// The rollouts are `None` when their file is damaged.
    pub async fn read(env: &Env, keys: Keyring) -> io::Result<(RolloutFiles, Option<Rollouts>, Heads)> {
        let rollouts = match rollouts_file(env).load_intact().await {
            Err(StateFileError::Damaged(_)) => None,
            loaded => Some(loaded.map_err(io::Error::other)?.unwrap_or_default()),
        };
        let heads = load_all(env, &keys).await?;
        Ok((RolloutFiles { keys, heads: heads.keys().cloned().collect() }, rollouts, heads))
    }

    pub async fn follow(
        &mut self,
        plane: &DataPlaneHandle,
        rollouts: &Rollouts,
        heads: &Heads,
    ) -> Result<(), StateFileError> {
        if !are_needed(plane) {
            return Ok(());
        }
        for (head, texts) in heads {
            if !self.heads.contains(head) {
                save(&plane.env, &self.keys, head, texts).await?;
                self.heads.insert(head.clone());
            }
        }
        rollouts_file(&plane.env).save(rollouts.clone()).await
    }
}

pub(crate) fn are_needed(plane: &DataPlaneHandle) -> bool {
    plane.site.level() < Level::SHARED_STATE
}

/// The rows must have their content.
pub(crate) async fn delete(env: &Env) -> io::Result<()> {
    let disk = env.disk.clone();
    let deleted = env.unblock(move || {
        let paths = disk.list(FOLDER)?.into_iter().map(|name| format!("{FOLDER}/{name}"));
        let is_due = |path: &String| {
            [ROLLOUTS_FILE, REPORTS_FILE, SINKS_FILE].contains(&path.as_str()) || path.starts_with("control/head-")
        };
        paths.filter(is_due).try_for_each(|path| disk.remove(&path))
    });
    deleted.await.ok_or(io::ErrorKind::Interrupted)?
}

pub fn rollouts_file(env: &Env) -> StateFile<Rollouts> {
    StateFile::new(env, ROLLOUTS_FILE, Encoding::Json)
}

pub(crate) fn reports_file(env: &Env) -> StateFile<Reports> {
    StateFile::new(env, REPORTS_FILE, Encoding::Json)
}

pub(crate) fn sinks_file(env: &Env) -> StateFile<SinksOfPeer> {
    StateFile::new(env, SINKS_FILE, Encoding::MessagePack)
}

pub fn head_file(env: &Env, head: &str) -> StateFile<Vec<Text>> {
    StateFile::new(env, format!("{FOLDER}/head-{head}.json"), Encoding::Json)
}

async fn save(env: &Env, keys: &Keyring, head: &str, texts: &[Text]) -> Result<(), StateFileError> {
    let mut stored = texts.to_vec();
    for text in stored.iter_mut().filter(|text| text.is_entry()) {
        text.text = keys.seal(&place(head, text), &text.text);
    }
    head_file(env, head).save(stored).await
}

/// Also seals the files of earlier versions. A set that this node has no key for counts as missing.
async fn load_all(env: &Env, keys: &Keyring) -> io::Result<BTreeMap<String, Arc<Vec<Text>>>> {
    let disk = env.disk.clone();
    let names = env.unblock(move || disk.list(FOLDER)).await.ok_or(io::ErrorKind::Interrupted)??;
    let mut heads = BTreeMap::new();
    for head in names.iter().filter_map(|name| name.strip_prefix("head-")?.strip_suffix(".json")) {
        let Some(stored) = head_file(env, head).load().await.map_err(io::Error::other)? else { continue };
        let has_plain_entry = stored.iter().any(|text| text.is_entry() && !sealing::is_sealed(&text.text));
        let Some(texts) = opened(keys, head, stored) else {
            tracing::error!(head, "a definition set is encrypted for another identity; apply it again");
            continue;
        };
        if has_plain_entry && let Err(error) = save(env, keys, head, &texts).await {
            tracing::warn!(head, %error, "a definition set could not be encrypted; retrying at the next start");
        }
        heads.insert(head.to_owned(), Arc::new(texts));
    }
    Ok(heads)
}

fn opened(keys: &Keyring, head: &str, mut texts: Vec<Text>) -> Option<Vec<Text>> {
    for text in texts.iter_mut().filter(|text| sealing::is_sealed(&text.text)) {
        text.text = keys.open(&place(head, text), &text.text)?;
    }
    Some(texts)
}

fn place(head: &str, text: &Text) -> String {
    format!("head-{head}/{}/{}", text.kind, text.name)
}

#[cfg(test)]
mod tests {
    use millpond_env::testing::blank_env;
    use millpond_mesh::shared::sealing::Secret;

    use super::*;

    fn keys(key: u8) -> Keyring {
        Keyring { own: Secret([key; 32]), ..Keyring::default() }
    }

    fn texts() -> Vec<Text> {
        vec![Text { kind: "sinks".into(), name: "db".into(), text: "login.password = \"hunter2\"".into() }]
    }

    async fn is_plain_on_disk(env: &Env) -> bool {
        head_file(env, "1").load().await.unwrap().unwrap()[0].text.contains("hunter2")
    }

    #[tokio::test]
    async fn only_the_node_can_read_the_entries_on_its_disk() {
        let env = blank_env();
        save(&env, &keys(1), "1", &texts()).await.unwrap();
        assert!(!is_plain_on_disk(&env).await);
        assert_eq!(*load_all(&env, &keys(1)).await.unwrap()["1"], texts());
        assert!(load_all(&env, &keys(2)).await.unwrap().is_empty());
    }

    #[tokio::test]
    async fn the_file_of_an_earlier_version_is_read_and_sealed() {
        let env = blank_env();
        head_file(&env, "1").save(texts()).await.unwrap();
        assert_eq!(*load_all(&env, &keys(1)).await.unwrap()["1"], texts());
        assert!(!is_plain_on_disk(&env).await);
    }
}
