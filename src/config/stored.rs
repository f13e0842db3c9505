//! Checks the configuration against the node's stored data.

use millpond_actors::journal::schemas;
use millpond_core::{problem::SpecProblem, schema::SchemaSpec};

use super::{Config, Problem, tree::Tree};
use crate::world::os;

/// Finds changes of schemas that the node would not apply. A data directory without schemas has no problems.
pub fn schemas(config: &Config, tree: &Tree, problems: &mut Vec<Problem>) {
    let Ok(stored) = os::read(&config.node.data.join(schemas::FILE)) else { return };
    let stored: Vec<SchemaSpec> = serde_json::from_slice(&stored).unwrap_or_default();
    for SpecProblem { place, message, hint } in config.definitions().incompatible(&stored) {
        problems.push(Problem::error("MP0310", format!("`{place}`: {message}")).at(tree.find(&place)).hint(hint));
    }
}
