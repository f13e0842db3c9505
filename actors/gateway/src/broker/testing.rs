//! A store in memory, for tests.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_broker::{Clocks, Fact, shelf::Opening};
use millpond_macros::boxed_async;
use parking_lot::Mutex;

use super::{
    Capacity, Row, Store, Unreadable, Written,
    store::{BrokerTable, Page},
};

/// Rows that outlive the broker.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore(pub Arc<Mutex<Memory>>);

#[derive(Clone, Debug, Default)]
pub struct Memory {
    pub rows: BTreeMap<(BrokerTable, Vec<u8>), Bytes>,
    /// So many further writes succeed. `None` stands for all.
    pub writes_left: Option<usize>,
    pub writes: usize,
    pub unreadable: Vec<BrokerTable>,
    pub has_peers: bool,
    age_ms: i64,
    pub unproven_ms: i64,
}

impl super::Broker {
    pub fn losses(&self) -> Vec<String> {
        let losses = self.hub().expect("it is open").env.losses.lock();
        losses.open().map(ToString::to_string).collect()
    }
}

impl MemoryStore {
    pub fn refuse(&self, refuses: bool) {
        self.0.lock().writes_left = refuses.then_some(0);
    }

    /// The topics and payloads of the site's retained messages, without deletions.
    pub fn retained(&self) -> Vec<(String, Bytes)> {
        let mut opening = Opening::new(0, Clocks::default());
        for ((_, key), value) in self.0.lock().rows.iter().filter(|((table, _), _)| *table == BrokerTable::Facts) {
            let _ = opening.add(key, value);
        }
        let retained =
            |(_, fact)| if let Fact::Retained(retained) = fact { Some(retained.message.clone()) } else { None };
        let all = opening.finish().1.facts.into_iter().filter_map(retained).filter(|of| !of.body.payload.is_empty());
        all.map(|message| (message.topic.to_string(), message.body.payload.clone())).collect()
    }

    /// The size of all values.
    pub fn bytes(&self) -> usize {
        self.0.lock().rows.values().map(Bytes::len).sum()
    }

    /// Advances the store's clock.
    pub fn pass(&self, seconds: i64) {
        self.0.lock().age_ms += seconds * 1000;
    }

    /// What a loss of power would leave now.
    pub fn copy(&self) -> MemoryStore {
        MemoryStore(Arc::new(Mutex::new(Memory { writes_left: None, ..self.0.lock().clone() })))
    }
}

#[boxed_async]
impl Store for MemoryStore {
    fn write(&self, rows: Vec<Row>) -> Written {
        let mut memory = self.0.lock();
        let is_written = memory.writes_left != Some(0);
        memory.writes_left = memory.writes_left.map(|left| left.saturating_sub(1));
        memory.writes += usize::from(is_written);
        for Row { table, key, value } in rows.into_iter().filter(|_| is_written) {
            match value {
                Some(value) => memory.rows.insert((table, key), value),
                None => memory.rows.remove(&(table, key)),
            };
        }
        Box::pin(async move { is_written })
    }

    async fn read(&self, table: BrokerTable, from: Vec<u8>, bytes: usize) -> Result<Page, Unreadable> {
        let memory = self.0.lock();
        let mut left = bytes as i64;
        let own = memory.rows.range((table, from)..).take_while(|((of, _), _)| *of == table);
        let fitting = own.take_while(|((_, key), value)| {
            let fits = left > 0;
            left -= (key.len() + value.len()) as i64;
            fits
        });
        Ok(fitting.map(|((_, key), value)| (key.clone(), value.clone())).collect())
    }

    fn report_unreadable(&self, table: BrokerTable, _: &[u8], _: &[u8]) {
        self.0.lock().unreadable.push(table);
    }

    fn capacity(&self) -> Capacity {
        Capacity::default()
    }

    fn unproven_ms(&self) -> i64 {
        self.0.lock().unproven_ms
    }

    fn age_ms(&self) -> i64 {
        self.0.lock().age_ms
    }

    fn incarnation(&self) -> u32 {
        0
    }

    fn has_peers(&self) -> bool {
        self.0.lock().has_peers
    }
}
