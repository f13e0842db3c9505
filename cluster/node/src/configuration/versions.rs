//! Writes the [versions](millpond_plant::history) of the plant's model.

use std::sync::Arc;

use millpond_core::{plant::Plant, time::Span};
use millpond_floor::ModelEdits;
use millpond_macros::boxed_async;
use millpond_plant::{
    history::{self, List, Texts, Version, Writer},
    ledger::Row,
};
use millpond_query::ApiError;

use super::Configuration;

/// A slow disk must not keep the node from starting.
pub(super) const PATIENCE: Span = Span::from_secs(5);

/// The texts of the present model, so that each check for missing versions does not write them again.
#[derive(Default)]
pub struct ModelTexts(Option<(Arc<Plant>, Arc<Texts>)>);

impl ModelTexts {
    fn of(&mut self, plant: Arc<Plant>) -> Arc<Texts> {
        self.0.take_if(|(known, _)| !Arc::ptr_eq(known, &plant));
        self.0.get_or_insert_with(|| (plant.clone(), Arc::new(history::texts(&plant)))).1.clone()
    }
}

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
        let present = self.model_texts.lock().of(settings.plant.now());
        self.plane.site.rows.ledger().versions.missing(&present, &writer)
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
