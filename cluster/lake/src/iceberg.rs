//! Describes the files of each tenant as an Apache Iceberg table of format 2.
//!
//! A table is a function of one manifest: its only snapshot has that manifest's number and files. So a record is in the
//! table exactly when it is in the ledger, any node can write the table again, and no data is copied. Other programs
//! must only read it.

mod files;
mod schema;

use std::collections::BTreeMap;

use futures_util::TryStreamExt;
use object_store::ObjectStoreExt;
pub use schema::first_schema;
pub(crate) use schema::{fixed_id, metric_id};
use serde_json::{Value, json};

use crate::{File, Lake, LakeError, Manifest, Result, manifest::KEPT, names, upload::parse};

/// In the summary of a snapshot: the manifest, which has the ledger.
pub const MANIFEST_KEY: &str = "millpond.manifest";

pub struct Table {
    pub tenant: String,
    pub metadata: Value,
}

impl Lake {
    /// Writes the tables of a manifest. `location` is the absolute address of the lake.
    ///
    /// # Errors
    /// When the store fails. Each table is then in its old or its new state.
    pub async fn publish_tables(&self, manifest: &Manifest, location: &str) -> Result<Vec<Table>> {
        let (store, location, number) = (&self.inner().store, location.trim_end_matches('/'), manifest.number);
        // A tenant whose last file was deleted has an empty table.
        let emptied =
            manifest.forgotten.iter().map(|of| &*of.tenant).chain(manifest.dropped.iter().map(|of| &*of.tenant));
        let mut tenants: BTreeMap<&str, Vec<&File>> =
            emptied.chain(manifest.devices.keys().map(String::as_str)).map(|tenant| (tenant, Vec::new())).collect();
        manifest.files.iter().for_each(|file| tenants.entry(&file.tenant).or_default().push(file));
        let mut tables = Vec::new();
        for (tenant, files) in tenants {
            let home = format!("iceberg/{}", names::folder_value(tenant));
            let folder = format!("{home}/metadata");
            let [entries_path, list_path, path] =
                ["files.avro", "list.avro", "metadata.json"].map(|name| format!("{folder}/v{number}.{name}"));
            let (schema, mapping) = schema::of(manifest, &files);
            let entries = files::entries(&files, number, location, &schema);
            let list = files::list(&files, number, &format!("{location}/{entries_path}"), entries.len());
            let mut metadata =
                metadata(manifest, &files, &format!("{location}/{home}"), &format!("{location}/{list_path}"), schema);
            metadata["properties"]["schema.name-mapping.default"] = mapping.to_string().into();
            let hint = (format!("{folder}/version-hint.text"), number.to_string().into_bytes());
            for (path, bytes) in [(entries_path, entries), (list_path, list), (path, metadata.to_string().into()), hint]
            {
                store.put(&parse(&path)?, bytes.into()).await.map_err(LakeError::store(path))?;
            }
            let objects: Vec<_> =
                store.list(Some(&parse(&folder)?)).try_collect().await.map_err(LakeError::store(&folder))?;
            for path in objects.into_iter().map(|object| object.location) {
                let version =
                    path.filename().and_then(|name| name.strip_prefix('v')?.split('.').next()?.parse::<u64>().ok());
                if version.is_some_and(|version| version < number.saturating_sub(KEPT)) {
                    self.remove(store, path.as_ref()).await?;
                }
            }
            tables.push(Table { tenant: tenant.to_owned(), metadata });
        }
        Ok(tables)
    }
}

fn metadata(manifest: &Manifest, files: &[&File], location: &str, list: &str, schema: Value) -> Value {
    let (number, at, id) = (manifest.number, manifest.at_ms, blake3::hash(location.as_bytes()).to_hex());
    let summary = json!({
        "operation": "overwrite",
        "total-records": files.iter().map(|file| file.rows).sum::<u64>().to_string(),
        "total-data-files": files.len().to_string(),
        MANIFEST_KEY: manifest.path(),
    });
    json!({
        "format-version": 2,
        "table-uuid": format!("{}-{}-8{}-8{}-{}", &id[..8], &id[8..12], &id[12..15], &id[15..18], &id[18..30]),
        "location": location,
        "last-sequence-number": number,
        "last-updated-ms": at,
        "last-column-id": schema::ID_MAX,
        "schemas": [schema],
        "current-schema-id": 0,
        "partition-specs": [{ "spec-id": 0, "fields": [] }],
        "default-spec-id": 0,
        "last-partition-id": 999,
        "sort-orders": [{ "order-id": 0, "fields": [] }],
        "default-sort-order-id": 0,
        // Forbids other programs to delete files.
        "properties": { "gc.enabled": "false" },
        "snapshots": [{
            "snapshot-id": number, "sequence-number": number, "timestamp-ms": at,
            "schema-id": 0, "manifest-list": list, "summary": summary,
        }],
        "current-snapshot-id": number,
        "refs": { "main": { "snapshot-id": number, "type": "branch" } },
        "snapshot-log": [{ "snapshot-id": number, "timestamp-ms": at }],
    })
}
