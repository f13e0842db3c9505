//! What the broker of a peer asks, as several requests in a row. Nothing panics, and each request ends.
//!
//! A byte with its length comes before each request.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use millpond_api::broker::SiteBroker;
use millpond_core::ids::Origin;
use millpond_env::testing;
use millpond_gateway::broker::{
    Broker, Row, Store, StoredMax, Written,
    store::{BrokerTable, Page},
};
use parking_lot::Mutex;

/// Sessions only: retained messages are read at the start alone.
#[derive(Default)]
struct Sessions(Mutex<BTreeMap<Vec<u8>, Bytes>>);

#[async_trait]
impl Store for Sessions {
    fn write(&self, rows: Vec<Row>) -> Written {
        let mut all = self.0.lock();
        for Row { key, value, .. } in rows.into_iter().filter(|row| row.table == BrokerTable::Sessions) {
            all.remove(&key);
            all.extend(value.map(|value| (key, value)));
        }
        Box::pin(async { true })
    }

    async fn read(&self, _: BrokerTable, from: Vec<u8>, _: usize) -> Option<Page> {
        Some(self.0.lock().range(from..).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn report_unreadable(&self, _: BrokerTable, _: &[u8], _: &[u8]) {}

    fn age_ms(&self) -> i64 {
        0
    }
}

async fn ask(mut data: &[u8]) {
    let (env, mut broker) = (testing::blank_env(), Broker::new());
    broker.share(&env, Origin([1; _]), &[]);
    broker.open(env, Arc::new(Sessions::default()), StoredMax { count: 100, bytes: 1 << 20 }).await;
    let broker = Arc::new(broker);
    while let Some((request, rest)) =
        data.split_first().and_then(|(len, rest)| rest.split_at_checked(usize::from(*len)))
    {
        broker.clone().answer(Origin([2; _]), Bytes::copy_from_slice(request)).await;
        data = rest;
    }
    broker.leave_site();
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime").block_on(ask(data));
});
