//! The copies of peers' sessions, in the table of the own ones.
//!
//! | key | value |
//! |---|---|
//! | 0xff, 0, node | its complete [`Held`] copy |
//! | 0xff, 1, node, generation, the row's key | the row's value |

use std::collections::BTreeMap;

use millpond_core::{ids::Origin, record};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{REQUEST_BYTES, wire::Change};
use crate::broker::{
    Row,
    store::{BrokerTable, OTHER, Storage},
};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Held {
    node: Origin,
    pub generation: u64,
    /// How far the clock of the node's store is behind this one's.
    pub behind_ms: i64,
}

#[derive(Default)]
pub(super) struct Copies {
    complete: Mutex<BTreeMap<Origin, Held>>,
    /// The generations that may be written.
    open: Mutex<BTreeMap<Origin, u64>>,
    /// Held while a copy is taken over.
    pub recovering: tokio::sync::Mutex<()>,
    /// Held while a generation replaces the complete one.
    completing: tokio::sync::Mutex<()>,
}

fn held_row(node: Origin, held: Option<Held>) -> Row {
    let value = held.map(|held| record::encode(&held).into());
    Row { table: BrokerTable::Sessions, key: [&[OTHER, 0][..], &node.0].concat(), value }
}

pub(super) fn prefix(node: Origin, generation: Option<u64>) -> Vec<u8> {
    [OTHER, 1].into_iter().chain(node.0).chain(generation.into_iter().flat_map(u64::to_be_bytes)).collect()
}

impl Copies {
    pub async fn open(&self, storage: &Storage) {
        let page = storage.store.read(BrokerTable::Sessions, vec![OTHER, 0], REQUEST_BYTES).await.unwrap_or_default();
        let rows = page.iter().take_while(|(key, _)| key.starts_with(&[OTHER, 0]));
        let all = rows.filter_map(|(key, value)| storage.decode::<Held>(BrokerTable::Sessions, key, value));
        self.complete.lock().extend(all.map(|held| (held.node, held)));
    }

    pub fn nodes(&self) -> Vec<Origin> {
        self.complete.lock().keys().copied().collect()
    }

    pub fn is_idle(&self) -> bool {
        self.recovering.try_lock().is_ok()
    }

    /// The complete copy of a node, which it cannot change any more.
    pub async fn close(&self, node: Origin) -> Option<Held> {
        self.open.lock().remove(&node);
        let _settled = self.completing.lock().await;
        self.complete.lock().get(&node).copied()
    }

    pub async fn change(&self, storage: &Storage, node: Origin, change: Change) -> Option<()> {
        match change {
            Change::Begin { generation } => {
                let _not_now = self.recovering.lock().await;
                let kept = self.close(node).await.map(|held| held.generation);
                delete(storage, node, kept).await?;
                self.open.lock().insert(node, generation);
                Some(())
            }
            Change::Rows { generation, clock_ms, rows, completes } => {
                let held = Held { node, generation, behind_ms: storage.store.age_ms().saturating_sub(clock_ms) };
                let is_new =
                    completes && self.complete.lock().get(&node).is_none_or(|old| old.generation != generation);
                let _completing = if is_new { Some(self.completing.lock().await) } else { None };
                let start = prefix(node, Some(generation));
                let rows = rows.into_iter().map(|(key, value)| Row {
                    table: BrokerTable::Sessions,
                    key: [&start, &key[..]].concat(),
                    value,
                });
                let written = {
                    let open = self.open.lock();
                    open.get(&node).filter(|open| **open == generation)?;
                    storage.store.write(rows.chain(is_new.then(|| held_row(node, Some(held)))).collect())
                };
                written.await.then_some(())?;
                if is_new {
                    self.complete.lock().insert(node, held);
                    delete(storage, node, Some(generation)).await?;
                }
                Some(())
            }
            Change::Drop => {
                let _not_now = self.recovering.lock().await;
                self.remove(storage, node).await
            }
        }
    }

    pub async fn remove(&self, storage: &Storage, node: Origin) -> Option<()> {
        self.close(node).await;
        if self.complete.lock().remove(&node).is_some() {
            storage.store.write(vec![held_row(node, None)]).await.then_some(())?;
        }
        delete(storage, node, None).await
    }
}

/// Deletes the rows of all generations of a node but `kept`.
async fn delete(storage: &Storage, node: Origin, kept: Option<u64>) -> Option<()> {
    let (all, kept) = (prefix(node, None), kept.map(|generation| prefix(node, Some(generation))));
    let mut from = all.clone();
    loop {
        let mut page = storage.store.read(BrokerTable::Sessions, from, REQUEST_BYTES).await?;
        page.retain(|(key, _)| key.starts_with(&all));
        let Some((last, _)) = page.last() else { return Some(()) };
        from = [last, &[0][..]].concat();
        page.retain(|(key, _)| kept.as_ref().is_none_or(|kept| !key.starts_with(kept)));
        if !page.is_empty() {
            let rows = page.into_iter().map(|(key, _)| Row { table: BrokerTable::Sessions, key, value: None });
            storage.store.write(rows.collect()).await.then_some(())?;
        }
    }
}
