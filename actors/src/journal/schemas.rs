//! Checks changes of schemas: a change must be compatible and increase the version, or have a new name.
//!
//! The present schemas are also in a file, so that a changed configuration can be checked while the node runs.

use millpond_core::{
    problem::SpecProblem,
    schema::{SchemaSpec, compatible},
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};

/// By name.
const SCHEMAS: Rows<SchemaSpec> = Rows::new(RowKind::Schema);
/// The file in the data directory with the present schemas, as a JSON array.
pub const FILE: &str = "schemas.json";

fn file(env: &Env) -> StateFile<Vec<SchemaSpec>> {
    StateFile::new(env, FILE, Encoding::PrettyJson)
}

/// Writes [`FILE`].
///
/// # Errors
/// When the store cannot be read. A disk that accepts no file is no error, because the node does not need it.
pub fn show(env: &Env, reader: &Reader) -> Result<(), ReadError> {
    let schemas = SCHEMAS.values(reader)?;
    if file(env).read().ok().flatten().is_none_or(|old| old != schemas)
        && let Err(error) = file(env).write(&schemas)
    {
        tracing::warn!(%error, "cannot write {FILE}, with which `millpond validate` checks changes of schemas");
    }
    Ok(())
}

/// Schemas of a configuration, compared with the stored ones.
#[derive(Debug)]
pub struct Compared {
    /// Rows for the new and changed schemas.
    pub puts: Vec<Put>,
    /// What the changes break, with the place in the configuration. These schemas were replaced by the stored ones: a
    /// node must not stay down for a definition.
    pub problems: Vec<SpecProblem>,
}

/// Compares schemas with the stored ones, and replaces those with changes that are not allowed.
pub fn compare(reader: &Reader, schemas: &mut [SchemaSpec]) -> Result<Compared, ReadError> {
    let mut compared = Compared { puts: Vec::new(), problems: Vec::new() };
    for (at, schema) in schemas.iter_mut().enumerate() {
        if let Some(before) = SCHEMAS.get(reader, schema.name.as_bytes())? {
            if before == *schema {
                continue;
            }
            let found = compatible(&before, schema);
            if !found.is_empty() {
                let placed =
                    |problem: SpecProblem| SpecProblem { place: format!("schemas[{at}].{}", problem.place), ..problem };
                compared.problems.extend(found.into_iter().map(placed));
                *schema = before;
                continue;
            }
        }
        compared.puts.push(SCHEMAS.put(schema.name.as_bytes(), schema));
    }
    Ok(compared)
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::file(&env),
            include_bytes!("../../../tests/golden/state/schemas.json"),
        );
    }
}
