//! Asks the peers about names that several senders could have. See [`millpond_actors::site::names`].

use std::collections::BTreeSet;

use millpond_actors::{
    journal::{read::search, search::Journal},
    site::names::{Polled, Reservation},
};
use millpond_api::calls::{Call, Handlers};
use millpond_query::{ApiError, Query};

use super::MeshApi;

/// The peer stores proposals, and returns what it has about their names.
pub(super) const PROPOSE: Call<Vec<Reservation>, Vec<Reservation>> = Call::json("propose_names");

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default().on(PROPOSE, async |api, _, proposals| api.node.witness_reservations(proposals).await)
}

impl MeshApi {
    pub(super) async fn propose(&self, proposals: &[Reservation]) -> Result<Polled, ApiError> {
        let answers = self.ask_all(PROPOSE, &proposals.to_vec()).await?;
        let peers = answers.given.len();
        let has_majority = self.read(move |mesh| mesh.core.is_majority(peers)).await?;
        Ok(Polled { known: answers.given.into_iter().flat_map(|(_, known)| known).collect(), has_majority })
    }

    pub(super) async fn stored_metrics(&self, device: &str) -> Result<BTreeSet<String>, ApiError> {
        let query = Query::newest_as_sent(device);
        let found = if self.node.progress.is_alone() {
            search(&self.env, vec![Journal::whole(self.node.reader.clone())], &query).await
        } else {
            self.search_site(&query).await.map(|(found, _)| found)
        };
        let events = match found {
            Err(ApiError::NotFound(_)) => Vec::new(),
            found => millpond_query::answer(&query, found?).points,
        };
        let metrics = events.iter().filter_map(|(_, event)| event["metrics"].as_object());
        Ok(metrics.flat_map(|metrics| metrics.keys().cloned()).collect())
    }
}
