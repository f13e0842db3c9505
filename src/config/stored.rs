//! Checks the configuration against the node's stored data.

use millpond_actors::journal::schemas;
use millpond_core::schema::{SchemaSpec, compatible};

use super::{Config, Problem, tree::Tree};
use crate::world::os;

/// Finds changes of schemas that the node would not apply. A data directory without schemas has no problems.
pub fn schemas(config: &Config, tree: &Tree, problems: &mut Vec<Problem>) {
    let Ok(stored) = os::read(&config.node.data.join(schemas::FILE)) else { return };
    let stored: Vec<SchemaSpec> = serde_json::from_slice(&stored).unwrap_or_default();
    for (at, schema) in config.schemas.iter().enumerate() {
        let before = stored.iter().find(|stored| stored.name == schema.name);
        for problem in before.map(|before| compatible(before, schema)).unwrap_or_default() {
            let place = format!("schemas[{at}].{}", problem.place);
            let hint = "raise the schema's version and only add optional metrics or widen ranges, or rename the schema";
            let message = format!("`{place}`: {}", problem.message);
            problems.push(Problem::error("MP0310", message).at(tree.find(&place)).hint(Some(hint.to_owned())));
        }
    }
}
