//! Checks changes of schemas: a change must be compatible and increase the version, or have a new name.
//!
//! The present schemas are also in a file, so that a changed configuration can be checked while the node runs.

use bytes::Bytes;
use millpond_core::{
    problem::SpecProblem,
    record,
    schema::{SchemaSpec, compatible},
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_store::{Put, ReadError, Reader, Table};

const PREFIX: &str = "schema/";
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
    let rows = reader.list(Table::Meta, PREFIX.as_bytes(), usize::MAX)?;
    let rows = rows.into_iter().take_while(|(key, _)| key.starts_with(PREFIX.as_bytes()));
    let schemas: Vec<SchemaSpec> = rows.filter_map(|(_, bytes)| record::decode(&bytes).ok()).collect();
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
        let key = format!("{PREFIX}{}", schema.name).into_bytes();
        let stored = reader.get(Table::Meta, &key)?;
        if let Some(before) = stored.and_then(|bytes| record::decode::<SchemaSpec>(&bytes).ok()) {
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
        compared.puts.push(Put { table: Table::Meta, key, value: Some(Bytes::from(record::encode(schema))) });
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
