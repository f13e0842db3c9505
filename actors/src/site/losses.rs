//! Copies of the [records of losses](millpond_core::losses), so that they outlive their nodes.
//!
//! A node with peers writes its open losses a second time, as one shared row for each start. Nothing reads that while the
//! record exists. A node *adopts* a copy by adding what its own record lacks: from its earlier starts, and if it is the
//! first of the site, from removed nodes.
//!
//! Invariants
//! 1. The copy changes in the commit of the record.
//! 2. An adopted copy is deleted no earlier than its losses are stored, because each commit stores the record.

use std::ops::ControlFlow;

use millpond_core::{backoff::Backoff, ids::Origin, losses::LossEntry, record, site::SiteView};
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
            let is_due = |origin: &Origin| *origin == view.me || view.is_first() && view.removed.contains(origin);
            if key == own_key {
                has_own = true;
            } else if let Some(origin) = key.first_chunk().copied().map(Origin).filter(is_due) {
                adopted.push((key.to_vec(), origin, value));
            }
            ControlFlow::Continue(())
        });
        read.map_err(unreadable)?;
        let has_open = self.env.losses.lock().open().next().is_some();
        if adopted.is_empty() && has_own == has_open {
            return Ok(());
        }
        // A node that has stopped while it adopted its own copy has left two with the same losses.
        let mut missing: Vec<(Origin, String, LossEntry)> = Vec::new();
        for (_, origin, value) in &adopted {
            let Ok(OpenLosses { node, open, .. }) = record::decode(value) else { continue };
            for entry in open {
                match missing.iter_mut().find(|(of, _, known)| of == origin && known.cause == entry.cause) {
                    Some((.., known)) if known.count() < entry.count() => *known = entry,
                    Some(_) => {}
                    None => missing.push((*origin, node.clone(), entry)),
                }
            }
        }
        for (origin, node, entry) in missing {
            self.env.losses.lock().adopt(&entry, &node, origin == view.me);
        }
        // It must not give up, because the next round would adopt the losses again.
        let puts = || adopted.iter().map(|(key, ..)| RowKind::LossCopy.delete(key)).chain(self.site.copy_of_losses());
        while self.write_rows(puts().collect()).await.is_err() {
            self.env.sleep(Backoff::QUICK.max).await;
        }
        Ok(())
    }
}
