//! Reserves names in the site. See [`millpond_payload::names`] for what is decided.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{backoff::Backoff, time::Span};
use millpond_mesh::joined::Join;
pub use millpond_payload::names::Reservation;
use millpond_payload::names::{Stage, Stored, Undecided};
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};
use serde::{Deserialize, Serialize};

use crate::DataPlaneHandle;

const RESERVATIONS: Rows<Row> = Rows::new(RowKind::Reservation);
/// So many names are reserved together.
const ROUND_MAX: usize = 2000;
/// How long a node tries to reach a majority. After its start it has no links yet.
const PATIENCE: Span = Span::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Row(pub Reservation);

/// The responses of the peers to proposals.
#[derive(Debug)]
pub struct Polled {
    /// What they have about the same names.
    pub known: Vec<Reservation>,
    pub has_majority: bool,
}

impl Join for Row {
    fn join(&self, other: &Row) -> Row {
        if other.0.stage > self.0.stage { *other } else { *self }
    }
}

impl DataPlaneHandle {
    /// Stores a peer's proposals, and then returns all that this node has about their names.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn witness_reservations(&self, proposals: Vec<Reservation>) -> Result<Vec<Reservation>, ApiError> {
        self.store_reservations(proposals.clone()).await?;
        Ok(self.site.rows.names.beside(&proposals))
    }

    pub(crate) async fn reserve(&self, undecided: &[Undecided]) -> Result<(), ApiError> {
        for some in undecided.chunks(ROUND_MAX) {
            self.reserve_together(some).await?;
        }
        Ok(())
    }

    async fn reserve_together(&self, undecided: &[Undecided]) -> Result<(), ApiError> {
        let names = &self.site.rows.names;
        let mut series = BTreeMap::new();
        let mut first_steps = Vec::new();
        let mut open = Vec::new();
        for name in undecided {
            let stored = self.stored_series(name, &mut series).await?;
            let Some(reservation) = names.propose(name.key, stored) else { continue };
            first_steps.push(reservation);
            if reservation.stage == Stage::Proposed {
                open.push((name, stored, reservation));
            } else if !stored.own {
                tracing::warn!(device = name.device, name = name.own, "a second sender gets a name of its own");
            }
        }
        self.store_reservations(first_steps).await?;
        if open.is_empty() {
            return Ok(());
        }
        let has_majority = self.poll_peers(&Vec::from_iter(open.iter().map(|(.., proposal)| *proposal))).await?;
        let mut conclusions = Vec::new();
        for (name, stored, _) in open {
            let conclusion = names.conclude(name.key, stored, has_majority);
            if conclusion.stage != Stage::Owner {
                let why = if has_majority { "another node has heard a second one" } else { "too few nodes respond" };
                tracing::warn!(device = name.device, name = name.own, why, "a sender gets a name of its own");
            }
            conclusions.push(conclusion);
        }
        self.store_reservations(conclusions).await
    }

    /// `series` remembers the metrics of devices.
    async fn stored_series(
        &self,
        name: &Undecided,
        series: &mut BTreeMap<String, BTreeSet<String>>,
    ) -> Result<Stored, ApiError> {
        let Some(homes) = &self.homes else { return Ok(Stored::default()) };
        if !series.contains_key(&name.device) {
            series.insert(name.device.clone(), homes.metrics_of(&name.device).await?);
        }
        let metrics = &series[&name.device];
        Ok(match &name.metric {
            Some(plain) => Stored { plain: metrics.contains(plain), own: metrics.contains(&name.own) },
            None => Stored { plain: !metrics.is_empty(), own: false },
        })
    }

    /// Returns whether a majority has stored the proposals.
    async fn poll_peers(&self, proposals: &[Reservation]) -> Result<bool, ApiError> {
        let Some(homes) = self.homes.as_ref().filter(|_| !self.progress.is_alone()) else { return Ok(true) };
        let begun = self.env.now();
        let mut retries = self.env.retries(Backoff::QUICK);
        loop {
            let Polled { known, has_majority } = homes.propose_names(proposals).await?;
            self.store_reservations(known).await?;
            if has_majority || self.env.now().since(begun) >= PATIENCE {
                return Ok(has_majority);
            }
            retries.pause().await;
        }
    }

    async fn store_reservations(&self, reservations: Vec<Reservation>) -> Result<(), ApiError> {
        let put = |reservation: &Reservation| RESERVATIONS.put(&reservation.key.to_bytes(), &Row(*reservation));
        self.store_rows(reservations.iter().map(put).collect()).await
    }
}
