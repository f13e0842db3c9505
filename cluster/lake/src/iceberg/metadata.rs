//! The metadata file with which other programs open a table.
//!
//! It follows from the manifest lists, and from an earlier metadata file for the older snapshots. So any node can write
//! it at any time after the commit, and a damaged one is replaced.

use std::sync::Arc;

use futures_util::TryStreamExt;
use serde_json::{Value, json};

use super::{list::List, schema};
use crate::{
    Commit, Lake, LakeError, Result,
    lake::locked,
    names,
    upload::{parse, put},
};

/// In the summary of a snapshot: its commit, which has the ledger.
pub const COMMIT_KEY: &str = "millpond.manifest";
/// Three nodes that commit once a minute stay below this for six hours.
const SNAPSHOTS_MAX: usize = 1200;
/// A reader that has found a metadata file can open it for so many further snapshots.
const FILES_KEPT: usize = 8;
/// Earlier schemas are kept up to so many columns together. A snapshot without its own is read with the current one.
const EARLIER_COLUMNS_MAX: usize = 4096;

pub struct Table {
    pub tenant: Arc<str>,
    pub metadata: Value,
    /// The columns with which a catalog creates it. It numbers them from 1.
    pub first_schema: Value,
    pub folders: Folders,
}

/// The addresses below which all files of a table are, and no others. A catalog gives readers keys for these.
pub struct Folders {
    pub location: String,
    pub data: String,
    pub metadata: String,
}

impl Table {
    /// One of the lists in its metadata.
    pub fn list(&self, key: &str) -> &[Value] {
        items(&self.metadata, key)
    }
}

fn items<'a>(metadata: &'a Value, key: &str) -> &'a [Value] {
    metadata[key].as_array().map_or(&[], Vec::as_slice)
}

fn id_of(snapshot: &Value) -> u64 {
    snapshot["snapshot-id"].as_u64().unwrap_or_default()
}

/// The address of a table.
pub fn home(location: &str, tenant: &str) -> String {
    format!("{location}/{}", names::table_folder(tenant))
}

pub(crate) fn uuid_of(home: &str) -> String {
    let id = blake3::hash(home.as_bytes()).to_hex();
    format!("{}-{}-8{}-8{}-{}", &id[..8], &id[8..12], &id[12..15], &id[15..18], &id[18..30])
}

impl Lake {
    /// Writes the metadata files of the tables that have changed since the last call.
    ///
    /// # Errors
    /// When the store fails. Other programs then see each table in its old or its new state.
    pub async fn publish(&self) -> Result<()> {
        let commit = self.newest();
        self.check_owner_of(&commit)?;
        for (tenant, path) in &commit.lists {
            if locked(&self.inner().published).get(tenant) != Some(path) {
                self.publish_table(&commit, tenant, 0).await?;
            }
        }
        Ok(())
    }

    /// The metadata of a tenant's table. `None` if it has none.
    ///
    /// # Errors
    /// When the store fails.
    pub async fn table(&self, commit: &Commit, tenant: &str) -> Result<Option<Table>> {
        self.table_from(commit, tenant, 0).await
    }

    /// Leaves out the snapshots that were replaced up to the commit `oldest`.
    pub(crate) async fn publish_table(&self, commit: &Commit, tenant: &Arc<str>, oldest: u64) -> Result<()> {
        let Some(table) = self.table_from(commit, tenant, oldest).await? else { return Ok(()) };
        let store = &self.inner().store;
        let mut ids = table.list("snapshots").iter().rev().map(id_of);
        let number = ids.next().unwrap_or_default();
        let objects = [
            (names::metadata_path(tenant, number), table.metadata.to_string()),
            (names::hint_path(tenant), number.to_string()),
        ];
        for (path, text) in objects {
            if self.find(&path).await?.is_none_or(|stored| stored != text.as_bytes()) {
                put(store, &path, text.into()).await?;
            }
        }
        if let Some(old) = ids.nth(FILES_KEPT) {
            self.remove(store, &names::metadata_path(tenant, old)).await?;
        }
        locked(&self.inner().published).extend(commit.lists.get(tenant).map(|path| (tenant.clone(), path.clone())));
        Ok(())
    }

    async fn table_from(&self, commit: &Commit, tenant: &str, oldest: u64) -> Result<Option<Table>> {
        let (Some(path), Some(current)) = (commit.lists.get(tenant), commit.tables.get(tenant)) else {
            return Ok(None);
        };
        // From the newest to the oldest.
        let mut snapshots = vec![snapshot(path, current)];
        let mut schemas = vec![current.schema.to_json()];
        let mut list = current.clone();
        let mut stored = self.metadata(tenant, list.snapshot.number).await?;
        while let (None, Some(parent)) = (&stored, list.snapshot.parent) {
            stored = self.metadata(tenant, parent).await?;
            let is_needed = stored.is_none() && snapshots.len() < SNAPSHOTS_MAX;
            let Some(path) = list.snapshot.parent_list.clone().filter(|_| is_needed) else { break };
            let Some(parent) = self.find_list(&path).await? else { break };
            snapshots.push(snapshot(&path, &parent));
            schemas.push(parent.schema.to_json());
            list = Arc::new(parent);
        }
        let stored = stored.unwrap_or_default();
        let earlier = items(&stored, "snapshots").iter().rev().filter(|of| id_of(of) < list.snapshot.number);
        snapshots.extend(earlier.filter(|of| of.is_object()).cloned());
        let current_then = snapshots.iter().position(|of| id_of(of) <= oldest);
        snapshots.truncate(current_then.map_or(SNAPSHOTS_MAX, |at| SNAPSHOTS_MAX.min(at + 1)));
        snapshots.reverse();
        for at in 1..snapshots.len() {
            snapshots[at]["parent-snapshot-id"] = id_of(&snapshots[at - 1]).into();
        }

        schemas.extend_from_slice(items(&stored, "schemas"));
        schemas.sort_by_key(|schema| schema["schema-id"].as_u64());
        schemas.dedup_by_key(|schema| schema["schema-id"].as_u64());
        schemas.retain(|schema| snapshots.iter().any(|of| of["schema-id"] == schema["schema-id"]));
        drop_large_schemas(&mut schemas, &mut snapshots);
        let folders = Folders {
            location: format!("{}/{}", current.location, names::tenant_folder(names::EVENTS, tenant)),
            data: format!("{}/{}", current.location, names::tenant_folder(names::COLD, tenant)),
            metadata: format!("{}/{}", current.location, names::metadata_folder(tenant)),
        };
        let metadata = document(current, schemas, snapshots);
        Ok(Some(Table { tenant: current.tenant.clone(), metadata, first_schema: schema::first_schema(), folders }))
    }

    /// `None` if the file is missing or damaged.
    async fn metadata(&self, tenant: &str, number: u64) -> Result<Option<Value>> {
        let bytes = self.find(&names::metadata_path(tenant, number)).await?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// The newest metadata that an earlier version has written, with the number of its file.
    pub(crate) async fn earlier_metadata(&self, tenant: &str) -> Result<Option<(u64, Value)>> {
        let folder = names::metadata_folder(tenant);
        let objects = self.inner().store.list(Some(&parse(&folder)?));
        let objects: Vec<_> = objects.try_collect().await.map_err(LakeError::store(&folder))?;
        let paths =
            objects.iter().map(|of| of.location.as_ref()).filter(|path: &&str| path.ends_with(".metadata.json"));
        let Some(number) = paths.filter_map(names::number_of_metadata).max() else { return Ok(None) };
        Ok(self.metadata(tenant, number).await?.map(|metadata| (number, metadata)))
    }
}

/// The schemas are in order, and the last is the current one.
fn drop_large_schemas(schemas: &mut Vec<Value>, snapshots: &mut [Value]) {
    let mut columns = 0;
    let earlier = schemas.iter().rev().skip(1).take_while(|schema| {
        columns += items(schema, "fields").len();
        columns <= EARLIER_COLUMNS_MAX
    });
    let dropped = schemas.len().saturating_sub(earlier.count() + 1);
    schemas.drain(..dropped);
    for snapshot in snapshots.iter_mut().filter_map(Value::as_object_mut) {
        if !schemas.iter().any(|schema| schema.get("schema-id") == snapshot.get("schema-id")) {
            snapshot.remove("schema-id");
        }
    }
}

fn snapshot(path: &str, list: &List) -> Value {
    let of = &list.snapshot;
    let mut summary = json!({ "operation": of.operation, COMMIT_KEY: names::commit_path(of.number) });
    let total = list.manifests.iter().map(|listed| listed.shown_live()).sum();
    for (name, count) in [("added", of.added), ("deleted", of.deleted), ("total", total)] {
        summary[format!("{name}-data-files")] = count.files.to_string().into();
        summary[format!("{name}-records")] = count.rows.to_string().into();
    }
    json!({
        "snapshot-id": of.number, "sequence-number": of.number, "timestamp-ms": of.at_ms, "schema-id": list.schema.id,
        "manifest-list": format!("{}/{path}", list.location), "summary": summary,
    })
}

fn document(list: &List, schemas: Vec<Value>, snapshots: Vec<Value>) -> Value {
    let home = home(&list.location, &list.tenant);
    let number = list.snapshot.number;
    let log =
        snapshots.iter().map(|of| json!({ "snapshot-id": of["snapshot-id"], "timestamp-ms": of["timestamp-ms"] }));
    let mut document = json!({
        "format-version": 2,
        "table-uuid": uuid_of(&home),
        "location": home,
        "last-column-id": schema::ID_MAX,
        "current-schema-id": list.schema.id,
        "partition-specs": [{ "spec-id": 0, "fields": [] }, schema::partitioning()],
        "default-spec-id": 1,
        "last-partition-id": 1001,
        "sort-orders": [{ "order-id": 0, "fields": [] }],
        "default-sort-order-id": 0,
        // The first forbids other programs to delete files.
        "properties": { "gc.enabled": "false", "schema.name-mapping.default": list.schema.mapping() },
        "last-updated-ms": list.snapshot.at_ms,
        "last-sequence-number": number,
        "current-snapshot-id": number,
        "refs": { "main": { "snapshot-id": number, "type": "branch" } },
    });
    document["snapshot-log"] = log.collect();
    document["schemas"] = schemas.into();
    document["snapshots"] = snapshots.into();
    document
}
