//! Copies of the [records of losses](millpond_core::losses), so that they outlive their nodes.
//!
//! A node with peers writes its open losses a second time, as one shared row for each start. Nothing reads that while the
//! record exists. A node *adopts* a copy by adding what its own record lacks: from its earlier starts, and if it is the
//! first of the site, from removed nodes.
//!
//! Invariants
//! 1. The copy changes in the commit of the record.
//! 2. An adopted copy is deleted after the record that has its losses is on disk. A crash between the two repeats them.

use std::ops::ControlFlow;

use millpond_core::{ids::Origin, losses::LossEntry, record, site::SiteView};
use millpond_mesh::joined::{Join, Kind};
use millpond_query::ApiError;
use millpond_store::{Put, RowKind};
use serde::{Deserialize, Serialize};

use super::Site;
use crate::{DataPlaneHandle, journal::read::unreadable};

/// Its key is the origin of the node, and the number of its start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct OpenLosses {
    pub revision: u64,
    pub node: String,
    pub open: Vec<LossEntry>,
}

impl Join for OpenLosses {
    fn join(&self, other: &OpenLosses) -> OpenLosses {
        let rank = |copy: &OpenLosses| (copy.revision, record::encode(copy));
        if rank(other) > rank(self) { other } else { self }.clone()
    }
}

impl Site {
    fn key_of_losses(&self) -> Vec<u8> {
        [&self.view().me.0[..], &self.rows.run.to_be_bytes()].concat()
    }

    /// What makes the copy equal to the record. `None` when there are no losses and no copies.
    pub(super) fn copy_of_losses(&self) -> Option<Put> {
        let copy = {
            let losses = self.env.losses.lock();
            OpenLosses {
                revision: losses.revision(),
                node: self.view().name.clone(),
                open: losses.open().cloned().collect(),
            }
        };
        if copy.open.is_empty() {
            return (self.rows.table().usage(Kind::Losses).rows > 0)
                .then(|| RowKind::LossCopy.delete(&self.key_of_losses()));
        }
        Some(RowKind::LossCopy.put(&self.key_of_losses(), record::encode(&copy).into()))
    }
}

impl DataPlaneHandle {
    /// Adopts the copies that are due, and writes the node's own if that is missing.
    pub(super) async fn settle_losses(&self, view: &SiteView) -> Result<(), ApiError> {
        let own_key = self.site.key_of_losses();
        let mut has_own = false;
        let mut adopted = Vec::new();
        let read = RowKind::LossCopy.range(&self.reader, b"", |key, value| {
            let origin = key.first_chunk().copied().map(Origin);
            let is_due = |origin| origin == view.me || view.is_first() && view.removed.contains(&origin);
            if key == own_key {
                has_own = true;
            } else if origin.is_some_and(is_due) {
                adopted.push((key.to_vec(), origin == Some(view.me), value));
            }
            ControlFlow::Continue(())
        });
        read.map_err(unreadable)?;
        let has_open = self.env.losses.lock().open().next().is_some();
        if adopted.is_empty() && has_own == has_open {
            return Ok(());
        }
        for (_, is_own, value) in &adopted {
            let Ok(OpenLosses { node, open, .. }) = record::decode(value) else { continue };
            open.iter().for_each(|entry| self.env.losses.lock().adopt(entry, &node, *is_own));
        }
        // The record must get there first, whatever that takes. Otherwise the next round would adopt the losses again.
        while !self.env.save_losses().await {}
        let deletions = adopted.iter().map(|(key, ..)| RowKind::LossCopy.delete(key));
        self.write_rows(deletions.chain(self.site.copy_of_losses()).collect()).await
    }
}
