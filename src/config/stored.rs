//! Checks the configuration against the node's stored data.

use std::{collections::BTreeMap, path::Path};

use anyhow::anyhow;
use millpond_actors::{STORE_FILE, journal::schemas, migrate::log_file};
use millpond_api::instructions::SiteReport;
use millpond_cluster::{
    identity::{NodeIdentity, files},
    mesh::Stored,
};
use millpond_core::{ids::Origin, level::Level, problem::SpecProblem, schema::SchemaSpec};
use millpond_env::Disk;
use millpond_node::entries_without_effect;
use millpond_store::{LEVEL, OpenDevice, OpenError, ReadError, peek, with_log};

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
        Ok(Some((stored, has_peers_below_level))) => {
            if has_peers_below_level {
                let message = "the site works below format level 5, so this program would not link to its other nodes";
                let hint = "stop all nodes of the site for the upgrade, or upgrade them to 0.5 and confirm that first";
                problems.push(Problem::warning("MP0409", message.to_owned()).hint(Some(hint.to_owned())));
            }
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

/// Finds the sites of a cloud that have last reported a version before 0.5.
pub fn sites(config: &Config, problems: &mut Vec<Problem>) {
    let Ok(saved) = os::read(&config.node.data.join(millpond_cloud::REPORTS_FILE)) else { return };
    let mut reports: BTreeMap<String, (i64, SiteReport)> = serde_json::from_slice(&saved).unwrap_or_default();
    reports.retain(|_, (_, report)| ["0.3.", "0.4."].iter().any(|old| report.version.starts_with(old)));
    if !reports.is_empty() {
        let names = Vec::from_iter(reports.into_keys()).join(", ");
        let message = format!("these sites run a version before 0.5, and could deliver only their records: {names}");
        problems.push(Problem::warning("MP0409", message).hint(Some("upgrade them to 0.5 first".to_owned())));
    }
}

/// Also returns whether the node has peers, and a format level below the lowest one.
///
/// `None` for a node that has no site yet. The node may be running, so only what was read twice alike counts.
fn read_entries(data: &Path) -> anyhow::Result<Option<(Stored, bool)>> {
    if !data.join(STORE_FILE).try_exists()? {
        return Ok(None);
    }
    let disk = Directory::new(data);
    let Some(identity) = NodeIdentity::load(&disk)? else { return Ok(None) };
    let known = files::load_known(&disk)?;
    let is_peer = |origin: &Origin| *origin != identity.origin && !identity.revoked.contains(origin);
    // Only from version 0.3 on, a node has a list of the admitted ones.
    let has_peers = if known.members.is_empty() {
        !identity.first_seeds.is_empty() || !disk.list(millpond_cluster::mesh::FOLDER)?.is_empty()
    } else {
        known.members.keys().any(is_peer)
    };
    let device = |name: &'static str| -> OpenDevice {
        let disk = Directory::new(data);
        Box::new(move || disk.open_unlocked(name))
    };
    let mut last: Option<Stored> = None;
    let mut failure = anyhow!("they keep changing");
    for _ in 0..ATTEMPTS {
        match peek(with_log(device(STORE_FILE), device(log_file(&disk)?)), |reader| {
            Ok::<_, ReadError>((Stored::read(reader, &identity, &known)?, LEVEL.get(reader, b"")?))
        }) {
            Ok(Ok((stored, saved))) => {
                if last.is_some_and(|last| last.entries == stored.entries && last.definitions == stored.definitions) {
                    let is_below = saved.is_none_or(|saved| saved.level < Level::LOWEST);
                    return Ok(Some((stored, has_peers && is_below)));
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
