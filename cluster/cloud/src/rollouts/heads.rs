//! The definition sets on this node's disk. Their entries can have secrets, so they are sealed with the node's key, as
//! those of a site are. Peers and sites get the plain texts over their encrypted connections.

use std::{collections::BTreeMap, io, sync::Arc};

use millpond_env::{Encoding, Env, StateFile, StateFileError};
use millpond_mesh::{
    definitions::order::Text,
    shared::{sealing, sealing::Keyring},
};

const FOLDER: &str = "control";

pub fn head_file(env: &Env, head: &str) -> StateFile<Vec<Text>> {
    StateFile::new(env, format!("{FOLDER}/head-{head}.json"), Encoding::Json)
}

pub(super) async fn save(env: &Env, keys: &Keyring, head: &str, texts: &[Text]) -> Result<(), StateFileError> {
    let mut stored = texts.to_vec();
    for text in stored.iter_mut().filter(|text| text.is_entry()) {
        text.text = keys.seal(&place(head, text), &text.text);
    }
    head_file(env, head).save(stored).await
}

/// Also seals the files of earlier versions. A set that this node has no key for counts as missing.
pub(super) async fn load_all(env: &Env, keys: &Keyring) -> io::Result<BTreeMap<String, Arc<Vec<Text>>>> {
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
