//! Serves the operators of updates.

use millpond_api::{
    built_in_alerts,
    updates::{NewUpdate, UpdateAction, UpdateApi, UpdateRollout, Updates},
};
use millpond_core::time::Span;
use millpond_macros::boxed_async;
use millpond_query::ApiError;

use crate::{catalog::Rollout, require, service::Service};

const RULE: &str = "millpond-update";
/// The key of an alert is this and the version.
const KEY_BEGIN: &str = "millpond-";
/// A site that has sent a request within this time is preferred as the canary.
const CONNECTED_FOR: Span = Span::from_secs(120);

impl Service {
    pub async fn announce_update(&self, rollout: Rollout) {
        let shown = self.state.lock().catalog.show_update(&rollout);
        let UpdateRollout { id, version, phase, paused, wave, why, .. } = shown;
        tracing::info!(id, version, ?phase, paused, wave, why, "an update has advanced");
        if paused {
            self.raise_update_alert(&version, &format!("the update to {version} is paused, because {why}")).await;
        }
    }

    /// The alert fires until an operator resolves it, undoes the rollout or deletes its programs.
    pub async fn raise_update_alert(&self, version: &str, message: &str) {
        if self.state.lock().catalog.is_abandoned(version) {
            return;
        }
        if let Err(error) = built_in_alerts::raise(&self.node, RULE, &format!("{KEY_BEGIN}{version}"), message).await {
            tracing::warn!(%error, "the alert about an update could not be raised");
        }
    }

    pub async fn end_update_alerts(&self) {
        if !self.state.lock().catalog.rollouts().into_iter().any(Rollout::is_of_program) {
            return;
        }
        let is_abandoned = |key: &str| {
            key.strip_prefix(KEY_BEGIN).is_some_and(|version| self.state.lock().catalog.is_abandoned(version))
        };
        if let Err(error) = built_in_alerts::end(&self.node, RULE, &is_abandoned).await {
            tracing::debug!(%error, "the alerts about updates could not be ended; retrying");
        }
    }

    fn update(&self, id: &str) -> Result<Rollout, ApiError> {
        let found = self.state.lock().catalog.rollout(id).map(|(rollout, _)| rollout.clone());
        found.filter(Rollout::is_of_program).ok_or_else(|| ApiError::NotFound(format!("there is no update {id}")))
    }

    async fn saved_update(&self, id: &str) -> Result<UpdateRollout, ApiError> {
        self.save().await?;
        let rollout = self.update(id)?;
        Ok(self.state.lock().catalog.show_update(&rollout))
    }
}

#[boxed_async]
impl UpdateApi for Service {
    fn updates(&self) -> Updates {
        self.state.lock().catalog.updates()
    }

    async fn start_update(&self, update: NewUpdate) -> Result<UpdateRollout, ApiError> {
        let id = self.new_id();
        let time = self.time();
        {
            let state = &mut *self.state.lock();
            let heard = &state.site.heard;
            let is_connected = |site: &str| heard.get(site).is_some_and(|at| time.now.since(*at) < CONNECTED_FOR);
            state.catalog.begin_update(time, &id, &update, is_connected)?;
        }
        self.saved_update(&id).await
    }

    async fn steer_update(&self, id: &str, action: UpdateAction, by: &str) -> Result<UpdateRollout, ApiError> {
        let is_own = self.links.may_continue(self.update(id)?.owner).await.is_some();
        let problem = "the cloud steers this update; the site can only undo it for itself";
        require(is_own || action == UpdateAction::Undo, problem)?;
        let rollout = self.update(id)?;
        let time = self.time();
        {
            let catalog = &mut self.state.lock().catalog;
            require(!catalog.members(&rollout).is_empty(), "a later rollout has all nodes of this one")?;
            match action {
                UpdateAction::Pause => catalog.pause(time, &rollout, by),
                UpdateAction::Resume => catalog.resume(time, &rollout)?,
                UpdateAction::Undo => catalog.roll_back(time, id, format!("{by} undid it")),
            }
        }
        self.saved_update(id).await
    }

    fn unsettled_version(&self) -> Option<String> {
        self.state.lock().catalog.unsettled_version()
    }
}
