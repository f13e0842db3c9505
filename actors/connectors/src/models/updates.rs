//! Takes new versions of a model from rollouts of firmware, in which the node is the device.

use anyhow::{Context, Error, Result, ensure};
use bytes::Bytes;
use millpond_api::firmware::{FirmwareReport, FirmwareStep, Offered, signature};
use millpond_client::configured_files;
use millpond_core::time::{Mono, Span};
use millpond_env::{Encoding, StateFile};

use super::Model;

/// The version of the configured file.
const CONFIGURED: &str = "file";
const POLL: Span = Span::from_secs(1);
const BYTES_MAX: u64 = 128 << 20;

pub struct Updates<'a> {
    model: &'a Model,
    version: String,
    due: Mono,
}

impl Updates<'_> {
    pub async fn open(model: &Model) -> Result<Updates<'_>> {
        let mut updates = Updates { model, version: CONFIGURED.into(), due: Mono(0) };
        if let Some((version, _)) = updates.installed().await? {
            updates.version = version;
        }
        Ok(updates)
    }

    /// The version and the content of the model that a rollout has installed.
    fn file(&self) -> StateFile<(String, Bytes)> {
        StateFile::new(&self.model.node.env, format!("models/{}", self.model.settings.name), Encoding::MessagePack)
    }

    async fn installed(&self) -> Result<Option<(String, Bytes)>> {
        let found = self.file().load().await?;
        Ok(found.filter(|(version, _)| version != CONFIGURED && self.model.settings.public_key.is_some()))
    }

    pub async fn content(&self) -> Result<Bytes> {
        let settings = &self.model.settings;
        match self.installed().await? {
            Some((_, content)) => Ok(content),
            None => configured_files::file_up_to(&self.model.node.env, &settings.file, settings.file_bytes_max())
                .await
                .map(Bytes::from)
                .map_err(Error::msg),
        }
    }

    async fn report(&self, step: Option<FirmwareStep>, reason: String) -> Option<Offered> {
        let (node, device_type) = (&self.model.node, self.model.name.clone());
        let firmware = self.model.settings.public_key.is_some().then_some(&node.services.firmware)?;
        let device = format!("{}.{device_type}", node.settings.node);
        let report =
            FirmwareReport { device_type, version: self.version.clone(), step, reason, state: Default::default() };
        firmware.report(&device, report, Span::ZERO).await.ok()
    }

    pub async fn failed(&self, error: &Error) {
        self.report(Some(FirmwareStep::Failed), format!("{error:#}")).await;
    }

    /// Returns whether there is another model now.
    pub async fn poll(&mut self) -> bool {
        let now = self.model.node.env.now();
        if now < self.due {
            return false;
        }
        self.due = now.after(POLL);
        let Some(offer) = self.report(None, String::new()).await else { return false };
        let installed = self.install(offer).await;
        if let Err(error) = &installed {
            self.failed(error).await;
        }
        installed.unwrap_or(false)
    }

    async fn install(&mut self, offer: Offered) -> Result<bool> {
        let (node, mut content) = (&self.model.node, Vec::new());
        let version = match (offer.roll_back_to.as_deref(), offer.signed) {
            (Some(CONFIGURED), _) => CONFIGURED.to_owned(),
            (_, None) => return Ok(false),
            (_, Some(offered)) => {
                ensure!(offered.size <= BYTES_MAX, "a model has at most 128 MiB");
                let file =
                    offer.file.as_deref().and_then(|path| path.rsplit('/').next()).context("the offer has no file")?;
                while (content.len() as u64) < offered.size {
                    // The node is still fetching it.
                    let Ok((_, part)) = node.services.firmware.read(file, content.len() as u64).await else {
                        return Ok(false);
                    };
                    ensure!(!part.is_empty(), "the file is shorter than the signed one");
                    content.extend(part);
                }
                let mut found = signature::describe(&self.model.name, &offered.version, &content);
                found.signature = offered.signature;
                ensure!(
                    self.model.settings.public_key.iter().any(|key| signature::is_valid(&found, key)),
                    "the signature is wrong"
                );
                self.model.load(&content).await?;
                offered.version
            }
        };
        self.file().save((version.clone(), content.into())).await?;
        self.version = version;
        Ok(true)
    }
}
