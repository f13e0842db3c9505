//! Where the broker of MQTT clients writes its sessions and retained messages: the node's own store.

use std::{ops::ControlFlow, sync::Arc};

use millpond_macros::boxed_async;

use millpond_actors::{JournalWriter, OpenJournal, journal::ages::Ages};
use millpond_core::record::Class;
use millpond_env::Env;
use millpond_gateway::broker::{
    Capacity, Row, Store, Unreadable, Written,
    store::{BrokerTable, Page},
};
use millpond_store::{Put, Reader, RowKind};

pub struct BrokerStore {
    env: Env,
    writer: JournalWriter,
    reader: Reader,
    ages: Arc<Ages>,
    incarnation: u32,
    has_peers: bool,
    capacity: Capacity,
}

impl BrokerStore {
    pub fn of(env: &Env, running: &OpenJournal, has_peers: bool, capacity: Capacity) -> BrokerStore {
        let OpenJournal { writer, reader, ages, opened, .. } = running;
        BrokerStore {
            env: env.clone(),
            writer: writer.clone(),
            reader: reader.clone(),
            ages: ages.clone(),
            incarnation: opened.incarnation.0,
            has_peers,
            capacity,
        }
    }
}

#[boxed_async]
impl Store for BrokerStore {
    fn write(&self, rows: Vec<Row>) -> Written {
        let put = |Row { table, key, value }| Put { table: kind_of(table).table(), key, value };
        Box::pin(self.writer.write(Class::State, Vec::new(), rows.into_iter().map(put).collect()))
    }

    async fn read(&self, table: BrokerTable, from: Vec<u8>, bytes: usize) -> Result<Page, Unreadable> {
        let reader = self.reader.clone();
        let read = move || {
            let (mut rows, mut size) = (Vec::new(), 0);
            let found = reader.range(kind_of(table).table(), &from, |key, value| {
                size += key.len() + value.len();
                rows.push((key.to_vec(), value));
                if size < bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            if let Err(error) = found {
                tracing::error!(%error, ?table, "cannot read what MQTT clients wait for");
                return None;
            }
            Some(rows)
        };
        self.env.unblock(read).await.flatten().ok_or(Unreadable)
    }

    fn report_unreadable(&self, table: BrokerTable, key: &[u8], value: &[u8]) {
        kind_of(table).report_unreadable(&self.reader, key, value);
    }

    fn capacity(&self) -> Capacity {
        self.capacity
    }

    fn unproven_ms(&self) -> i64 {
        self.ages.unproven().as_millis()
    }

    fn age_ms(&self) -> i64 {
        self.ages.stamp_ms()
    }

    fn incarnation(&self) -> u32 {
        self.incarnation
    }

    fn has_peers(&self) -> bool {
        self.has_peers
    }
}

fn kind_of(table: BrokerTable) -> RowKind {
    match table {
        BrokerTable::Facts => RowKind::Broker,
        BrokerTable::Retained => RowKind::Retained,
        BrokerTable::Sessions => RowKind::Session,
    }
}
