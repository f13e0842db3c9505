//! The certificates of OPC UA belong to the site. This keeps the node's [`folder`] and the site's entries the same.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use millpond_actors::DataPlaneHandle;
use millpond_api::audit::{APPLY, AuditApi, AuditRecord, Author};
use millpond_cluster::mesh::MeshApi;
use millpond_connectors::sources::opcua::{
    TrustedServer,
    folder::{self, Changes, Site},
};
use millpond_core::time::Span;
use millpond_mesh::{
    mesh::DefinitionEdits,
    shared::{Entries, TRUSTED_SERVERS},
};
use millpond_query::ApiError;
use parking_lot::Mutex;
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::config::Config;

/// The kind of the entry with the certificate and its key. It is not one of the configuration, so no route shows it.
const IDENTITY: &str = "opcua-identity";
const COMPARE_EVERY: Span = Span::from_secs(1);

pub struct Certificates {
    plane: DataPlaneHandle,
    mesh: Arc<MeshApi>,
    audit: Arc<dyn AuditApi>,
    stop: CancellationToken,
    /// Those of the site and of the node's file.
    trusted: Mutex<Vec<TrustedServer>>,
    is_watching: AtomicBool,
    comparing: tokio::sync::Mutex<()>,
    problem: Mutex<Option<String>>,
}

fn key_of_identity() -> (String, String) {
    (IDENTITY.to_owned(), String::new())
}

impl Certificates {
    pub fn new(plane: &DataPlaneHandle, mesh: Arc<MeshApi>, audit: Arc<dyn AuditApi>, stop: CancellationToken) -> Self {
        Certificates {
            plane: plane.clone(),
            mesh,
            audit,
            stop,
            trusted: Mutex::default(),
            is_watching: AtomicBool::new(false),
            comparing: tokio::sync::Mutex::default(),
            problem: Mutex::default(),
        }
    }

    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// The node watches its folder once the site uses OPC UA.
    pub fn configure(self: &Arc<Self>, config: &Config, entries: &Entries) {
        self.trusted.lock().clone_from(&config.trusted_servers);
        let has_certificates = !config.trusted_servers.is_empty() || entries.contains_key(&key_of_identity());
        if (has_certificates || !config.sources.opcua.is_empty()) && !self.is_watching.swap(true, Ordering::AcqRel) {
            let this = self.clone();
            self.plane.env.spawn(async move { _ = this.stop.run_until_cancelled(this.watch()).await });
        }
    }

    async fn watch(&self) {
        loop {
            let failure = self.compare().await.err().filter(|error| !matches!(error, ApiError::Unavailable));
            *self.problem.lock() =
                failure.map(|error| format!("the folder `opcua` differs from the site's entries: {error}"));
            self.plane.env.sleep(COMPARE_EVERY).await;
        }
    }

    /// Exchanges what has changed in the folder and at the site.
    pub async fn compare(&self) -> Result<(), ApiError> {
        let _alone = self.comparing.lock().await;
        let is_in_step = self.mesh.is_in_step().await?;
        let entries = self.mesh.entries();
        let site = self.site(&entries)?;
        let disk = self.plane.env.disk.clone();
        let compared = self.plane.env.unblock(move || folder::compare(&*disk, &site)).await;
        let mut changes =
            compared.ok_or(ApiError::Unavailable)?.map_err(|error| ApiError::Failed(error.to_string()))?;
        // A new node must not replace an identity that it has not got yet.
        if !is_in_step {
            changes.identity = None;
        }
        self.share(changes, &entries).await
    }

    fn site(&self, entries: &Entries) -> Result<Site, ApiError> {
        let mut site = Site::default();
        if let Some(Some(text)) = entries.get(&key_of_identity()) {
            let malformed = |error| ApiError::Failed(format!("the site's identity is malformed: {error}"));
            site.identity = Some(serde_json::from_str(text).map_err(malformed)?);
        }
        site.trusted.extend(self.trusted.lock().iter().map(TrustedServer::digits));
        // The entries may be newer than the configuration that was made from them.
        for ((_, fingerprint), text) in entries.iter().filter(|((kind, _), _)| kind == TRUSTED_SERVERS) {
            let digits = TrustedServer { fingerprint: fingerprint.clone(), label: None }.digits();
            if text.is_some() {
                site.trusted.insert(digits);
            } else {
                site.removed.insert(digits);
            }
        }
        Ok(site)
    }

    async fn share(&self, changes: Changes, before: &Entries) -> Result<(), ApiError> {
        let key_of = |fingerprint: String| (TRUSTED_SERVERS.to_owned(), fingerprint);
        let mut entries = Entries::new();
        if let Some(identity) = changes.identity {
            entries.insert(key_of_identity(), Some(json!(identity).to_string()));
        }
        for server in changes.trust {
            entries.insert(key_of(server.fingerprint.clone()), Some(json!(server).to_string()));
        }
        // Without an entry, the node's file trusts the server.
        for key in changes.distrust.into_iter().map(key_of).filter(|key| matches!(before.get(key), Some(Some(_)))) {
            entries.insert(key, None);
        }
        if entries.is_empty() {
            return Ok(());
        }
        let begun = self.plane.env.now();
        self.mesh.share(entries.clone(), DefinitionEdits::new()).await?;
        // The next comparison lets the sources begin. Without peers that respond they begin all the same.
        self.mesh.until_edits_have_copies(begun).await;
        for ((kind, name), text) in entries {
            let by = Author { via: "file".to_owned(), ..Author::default() };
            let mut record = AuditRecord::new(by, APPLY, format!("{kind}/{name}"));
            if kind == TRUSTED_SERVERS && text.is_some() {
                record.after = json!({ "fingerprint": name });
            }
            drop(self.audit.record(record, None));
        }
        Ok(())
    }
}
