//! Writes the [versions](millpond_plant::history) of the plant's model.

use millpond_core::time::Span;
use millpond_floor::ModelEdits;
use millpond_macros::boxed_async;
use millpond_plant::{
    history::{List, Version, Writer},
    ledger::Row,
};
use millpond_query::ApiError;

use super::Configuration;

/// A slow disk must not keep the node from starting.
pub(super) const PATIENCE: Span = Span::from_secs(5);

impl Configuration {
    /// `is_sure` says for which entries of the site, such as `machines/press`, this node knows that it has the newest.
    pub fn missing_versions(&self, is_sure: impl Fn(&str) -> bool) -> Vec<Version> {
        let settings = self.plane.settings.now();
        let entries = self.mesh.entries();
        let key = |list: List, name: &str| (<&str>::from(list).to_owned(), name.to_owned());
        let writer = Writer {
            node: &settings.name,
            now: self.plane.env.time().latest,
            is_of_site: &|list, name| entries.get(&key(list, name)).is_some_and(Option::is_some),
            is_sure: &|list, name| is_sure(&format!("{}/{name}", <&str>::from(list))),
        };
        self.plane.site.rows.ledger().versions.missing(&settings.plant.now(), &writer)
    }

    pub async fn write_versions(&self, is_sure: impl Fn(&str) -> bool) -> Result<(), ApiError> {
        let rows = Vec::from_iter(self.missing_versions(is_sure).into_iter().map(Row::Version));
        if rows.is_empty() {
            return Ok(());
        }
        self.plane.env.timeout(PATIENCE, self.plane.write_notes(&[], &rows)).await.map_err(|_| ApiError::Unavailable)?
    }
}

#[boxed_async]
impl ModelEdits for Configuration {
    fn has_undated_edits(&self) -> bool {
        !self.missing_versions(|_| true).is_empty()
    }

    async fn date_edits(&self) -> Result<(), ApiError> {
        if self.mesh.is_in_step().await? {
            self.write_versions(|_| true).await?;
        }
        Ok(())
    }

    async fn share_descriptions(&self) -> Result<(), ApiError> {
        if !self.missing_descriptions(true).is_empty() && self.mesh.is_in_step().await? {
            self.write_descriptions(true).await?;
        }
        Ok(())
    }
}
