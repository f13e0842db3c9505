//! What the broker of a peer sends, as several frames in a row. Nothing panics.
//!
//! Two bytes with its length come before each frame.
#![no_main]
#![allow(clippy::disallowed_methods, reason = "`fuzz_target!` writes a file")]

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::broker::{BrokerPeers, SiteBroker};
use millpond_core::ids::Origin;
use millpond_env::testing;
use millpond_gateway::{
    broker::{Broker, testing::MemoryStore},
    mqtt::MqttSettings,
};

const PEER: Origin = Origin([2; _]);

async fn receive(mut data: &[u8]) {
    let broker = Broker::new();
    let store = Arc::new(MemoryStore::default());
    broker.open(&testing::blank_env(), Origin([1; _]), store, &MqttSettings::default()).await.expect("it is in memory");
    broker.review(BrokerPeers { members: [PEER].into(), up: [PEER].into(), ..BrokerPeers::default() });
    while let Some((len, rest)) = data.split_first_chunk()
        && let Some((frame, rest)) = rest.split_at_checked(u16::from_le_bytes(*len).into())
    {
        broker.receive(PEER, &Bytes::copy_from_slice(frame));
        data = rest;
    }
    broker.flush().await;
}

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    runtime.block_on(receive(data));
});
