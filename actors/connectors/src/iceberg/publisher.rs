//! Mirrors the tables of the archive in a REST catalog.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc};

use anyhow::{Context, Result, ensure};
use millpond_client::http::{Call, Client, Response, escape, query_string};
use millpond_core::{record::Class, time::Span};
use millpond_env::Env;
use millpond_lake::iceberg::{self, Table};
use millpond_macros::boxed_async;
use millpond_query::Json;
use serde_json::json;

use super::{IcebergSettings, signing};
use crate::{
    Cloud, Node, login,
    supervisor::{Connector, Plan, Role, Status},
};

/// No configured sink can have this name.
const NAME: &str = "cloud.iceberg";
const TIMEOUT: Span = Span::from_secs(30);

pub(crate) fn plan(node: &Arc<Node>, cloud: &Cloud) -> Plan {
    let (node, cloud) = (node.clone(), cloud.clone());
    Plan::new(Role::Sink, NAME, serde_json::Value::Null, move || Publisher(node.clone(), cloud.clone()))
}

struct Publisher(Arc<Node>, Cloud);

#[boxed_async]
impl Connector for Publisher {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let env = &Env { proxies: self.0.proxies.clone(), ..self.0.env.clone() };
        let settings = &self.0.settings.iceberg;
        // By class and tenant: the snapshot that the catalog has.
        let mut mirrored = BTreeMap::new();
        loop {
            // Events come first, so that they do not depend on the rights for the other namespaces.
            for class in Class::ALL.into_iter().rev() {
                let lake = self.1.lakes.of(class);
                let commit = lake.newest();
                let mut due = commit.snapshots();
                due.retain(|tenant, number| mirrored.get(&(class, tenant.clone())) != Some(&*number));
                let Some(url) = settings.catalog.as_ref().filter(|_| !due.is_empty()) else { continue };
                let Some(namespace) = settings.namespace_of(class) else { continue };
                let catalog = Catalog::open(env, settings, url).await.context("the catalog cannot be used")?;
                for (tenant, number) in due {
                    let Some(table) = lake.table(&commit, &tenant).await? else { continue };
                    catalog
                        .commit(&namespace, &table)
                        .await
                        .with_context(|| format!("the catalog's table {namespace}.{tenant}"))?;
                    mirrored.insert((class, tenant), number);
                }
            }
            status.up().await;
            env.sleep(Span::from_secs(1)).await;
        }
    }
}

impl IcebergSettings {
    /// `None` if these tables are not mirrored.
    fn namespace_of(&self, class: Class) -> Option<String> {
        let namespace = self.namespace.as_deref().unwrap_or("millpond");
        match class {
            Class::Raw => Some(namespace.to_owned()),
            _ => self.results.then(|| format!("{namespace}_{}", millpond_lake::results::noun(class))),
        }
    }
}

struct Catalog<'a> {
    client: Client,
    settings: &'a IcebergSettings,
    base: String,
    /// The token, or the secret of the access key.
    token: Option<String>,
}

impl<'a> Catalog<'a> {
    async fn open(env: &Env, settings: &'a IcebergSettings, url: &str) -> Result<Catalog<'a>> {
        let (base, token) = (format!("{}/v1", url.trim_end_matches('/')), login::password(env, &settings.login).await?);
        let client = login::http_client(env, &settings.login, url, TIMEOUT).await?;
        let mut catalog = Catalog { client, settings, base, token };
        if let (Some(client), None) = (&settings.login.user, &settings.signing) {
            let secret = catalog.token.take().unwrap_or_default();
            catalog.token = Some(catalog.ask_for_token(env, client, &secret).await.context("no token was granted")?);
        }
        let config = document(
            catalog.get(&format!("config{}", query_string(&[("warehouse", settings.warehouse.clone())]))).await?,
        )?;
        if let Some(prefix) = config["overrides"]["prefix"].as_str().or(config["defaults"]["prefix"].as_str()) {
            catalog.base = format!("{}/{prefix}", catalog.base);
        }
        Ok(catalog)
    }

    async fn ask_for_token(&self, env: &Env, client: &str, secret: &str) -> Result<String> {
        let url = self.settings.token_url.clone().unwrap_or_else(|| format!("{}/oauth/tokens", self.base));
        let [scope, client, secret] = [self.settings.scope.as_deref().unwrap_or("catalog"), client, secret].map(escape);
        let form = format!("grant_type=client_credentials&scope={scope}&client_id={client}&client_secret={secret}");
        let headers = vec![("Content-Type".to_owned(), "application/x-www-form-urlencoded".to_owned())];
        let server = login::http_client(env, &self.settings.login, &url, TIMEOUT).await?;
        let call = Call { method: "POST", url, headers, body: form.into() };
        let granted = document(server.fetch(&call, login::RESPONSE_BYTES_MAX).await?)?;
        Ok(granted["access_token"].as_str().context("the response has no `access_token`")?.to_owned())
    }

    async fn call(&self, method: &'static str, path: &str, body: String) -> Result<Response> {
        let headers = vec![("Content-Type".to_owned(), "application/json".to_owned())];
        let mut call = Call { method, url: format!("{}/{path}", self.base), headers, body: body.into() };
        match (&self.settings.signing, &self.settings.login.user, &self.token) {
            (Some(of), Some(key), Some(secret)) => signing::sign(&mut call, of, [key, secret], self.client.env.wall())?,
            (_, _, Some(token)) => call.headers.push(("Authorization".to_owned(), format!("Bearer {token}"))),
            (_, _, None) => {}
        }
        Ok(self.client.fetch(&call, login::RESPONSE_BYTES_MAX).await?)
    }

    async fn get(&self, path: &str) -> Result<Response> {
        self.call("GET", path, String::new()).await
    }

    async fn post(&self, path: &str, body: Json) -> Result<Response> {
        self.call("POST", path, body.to_string()).await
    }

    /// Adds the snapshots that the catalog lacks, and removes those that have expired.
    async fn commit(&self, namespace: &str, table: &Table) -> Result<()> {
        let tables = format!("namespaces/{}/tables", escape(namespace));
        let path = format!("{tables}/{}", escape(&table.tenant));
        let mut loaded = self.get(&path).await?;
        if loaded.status == 404 {
            // It fails if the namespace exists.
            self.post("namespaces", json!({ "namespace": [namespace] })).await?;
            loaded = self.post(&tables, json!({ "name": *table.tenant, "schema": iceberg::first_schema() })).await?;
        }
        let (theirs, ours) = (&document(loaded)?["metadata"], &table.metadata);
        let earlier = theirs["snapshots"].as_array().map_or(&[][..], Vec::as_slice);
        ensure!(
            earlier.iter().all(|snapshot| snapshot["summary"][iceberg::COMMIT_KEY].is_string()),
            "another program has written to it"
        );
        if theirs["last-sequence-number"].as_u64() >= ours["last-sequence-number"].as_u64() {
            return Ok(());
        }
        let (snapshots, mut schema) =
            (table.list("snapshots"), table.list("schemas").last().cloned().unwrap_or_default());
        let (schemas, mut updates) = (theirs["schemas"].as_array().map_or(&[][..], Vec::as_slice), Vec::new());
        if let Some(same) = schemas.iter().find(|known| known["fields"] == schema["fields"]) {
            updates.push(json!({ "action": "set-current-schema", "schema-id": same["schema-id"] }));
        } else {
            schema["schema-id"] =
                schemas.iter().filter_map(|known| known["schema-id"].as_i64()).max().map(|id| id + 1).into();
            updates.push(json!({ "action": "add-schema", "schema": schema, "last-column-id": ours["last-column-id"] }));
            updates.push(json!({ "action": "set-current-schema", "schema-id": -1 }));
        }
        if theirs["default-spec-id"] != ours["default-spec-id"] {
            updates.push(json!({ "action": "add-spec", "spec": iceberg::partitioning() }));
            updates.push(json!({ "action": "set-default-spec", "spec-id": -1 }));
        }
        updates.push(json!({ "action": "set-properties", "updates": ours["properties"] }));
        let is_new = |snapshot: &&Json| snapshot["sequence-number"].as_u64() > theirs["last-sequence-number"].as_u64();
        for mut snapshot in snapshots.iter().filter(is_new).cloned() {
            // Catalogs reject snapshots that are older than their last change.
            snapshot["timestamp-ms"] =
                theirs["last-updated-ms"].as_i64().max(Some(self.client.env.wall().as_millis())).into();
            snapshot.as_object_mut().map(|snapshot| snapshot.remove("schema-id"));
            updates.push(json!({ "action": "add-snapshot", "snapshot": snapshot }));
        }
        updates.push(json!({ "action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": ours["current-snapshot-id"] }));
        let expired = earlier
            .iter()
            .map(|old| &old["snapshot-id"])
            .filter(|id| snapshots.iter().all(|kept| kept["snapshot-id"] != **id));
        updates.extend(expired.map(|id| json!({ "action": "remove-snapshots", "snapshot-ids": [id] })));
        let unchanged = json!({ "type": "assert-ref-snapshot-id", "ref": "main", "snapshot-id": theirs["refs"]["main"]["snapshot-id"] });
        self.post(&path, json!({ "requirements": [unchanged], "updates": updates })).await?.ok()?;
        Ok(())
    }
}

fn document(response: Response) -> Result<Json> {
    serde_json::from_slice(&response.ok()?).context("the response is not JSON")
}
