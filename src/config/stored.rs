//! Checks the configuration against the node's stored data.

use std::path::Path;

use anyhow::anyhow;
use millpond_actors::{STORE_FILE, journal::schemas, log_file};
use millpond_cluster::{
    identity::{NodeIdentity, files},
    mesh::Stored,
};
use millpond_core::{problem::SpecProblem, schema::SchemaSpec};
use millpond_node::entries_without_effect;
use millpond_store::{OpenDevice, OpenError, peek, with_log};

use super::{Config, Problem, tree::Tree};
use crate::world::{Directory, os};

/// How often a journal is read that its node is writing.
const ATTEMPTS: usize = 20;

/// Finds changes of schemas that the node would not apply. A data directory without schemas has no problems.
pub fn schemas(config: &Config, tree: &Tree, problems: &mut Vec<Problem>) {
    let Ok(stored) = os::read(&config.node.data.join(schemas::FILE)) else { return };
    let stored: Vec<SchemaSpec> = serde_json::from_slice(&stored).unwrap_or_default();
    for SpecProblem { place, message, hint } in config.definitions().incompatible(&stored) {
        problems.push(Problem::error("MP0310", format!("`{place}`: {message}")).at(tree.find(&place)).hint(hint));
    }
}

/// Finds the entries of the site that the node would not apply. It starts without them, so these are warnings.
pub fn entries(config: &Config, problems: &mut Vec<Problem>) {
    let data = &config.node.data;
    match read_entries(data) {
        Ok(None) => {}
        Ok(Some(stored)) => {
            for problem in entries_without_effect(config, &stored) {
                problems.push(Problem::warning("MP0312", format!("a stored entry would not be in effect: {problem}")));
            }
        }
        Err(error) => {
            let message = format!("the entries that are stored in {} were not tried: {error:#}", data.display());
            let hint = "run this command as the node's user; if that does not help, stop the node first";
            problems.push(Problem::warning("MP0312", message).hint(Some(hint.to_owned())));
        }
    }
}

/// `None` for a node that has no site yet. The node may be running, so only what was read twice alike counts.
fn read_entries(data: &Path) -> anyhow::Result<Option<Stored>> {
    if !data.join(STORE_FILE).try_exists()? {
        return Ok(None);
    }
    let disk = Directory::new(data);
    let Some(identity) = NodeIdentity::load(&disk)? else { return Ok(None) };
    let known = files::load_known(&disk)?;
    let device = |name: &'static str| -> OpenDevice {
        let disk = Directory::new(data);
        Box::new(move || disk.open_unlocked(name))
    };
    let mut last: Option<Stored> = None;
    let mut failure = anyhow!("they keep changing");
    for _ in 0..ATTEMPTS {
        match peek(with_log(device(STORE_FILE), device(log_file(&disk)?)), |reader| {
            Stored::read(reader, &identity, &known)
        }) {
            Ok(Ok(stored)) => {
                if last.is_some_and(|last| last.entries == stored.entries && last.definitions == stored.definitions) {
                    return Ok(Some(stored));
                }
                last = Some(stored);
            }
            Ok(Err(error)) => failure = error.into(),
            Err(error @ OpenError::TooNew { .. }) => return Err(error.into()),
            Err(error) => failure = error.into(),
        }
    }
    Err(failure)
}
