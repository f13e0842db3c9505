//! Gets values from equipment and servers, and stores them as events of devices.

pub mod browse;
#[cfg(feature = "coap")]
mod coap;
mod commands;
#[cfg(feature = "http-sources")]
mod exposition;
#[cfg(feature = "http-sources")]
mod http;
pub(crate) mod intake;
#[cfg(feature = "modbus")]
pub(crate) mod modbus;
#[cfg(feature = "mqtt")]
mod mqtt;
#[cfg(feature = "opcua")]
mod opcua;
pub mod settings;
#[cfg(feature = "sparkplug")]
mod sparkplug;

use millpond_core::time::Span;
use millpond_env::Mono;

use self::settings::Sources;
use crate::{Connectors, supervisor::Role::Source};

pub(crate) fn start(connectors: &mut Connectors, sources: &Sources) {
    let node = connectors.node.clone();
    #[cfg(feature = "modbus")]
    {
        let mut buses = std::collections::BTreeMap::<_, modbus::SharedBus>::new();
        for of in &sources.modbus {
            let bus = buses.entry(&of.url).or_default().clone();
            connectors.start(Source, &of.name, Box::new(modbus::Modbus::new(&node, of, bus)));
        }
    }
    #[cfg(feature = "opcua")]
    for of in &sources.opcua {
        connectors.start(Source, &of.name, Box::new(opcua::Opcua(node.clone(), of.clone())));
    }
    #[cfg(feature = "sparkplug")]
    for of in &sources.sparkplug {
        connectors.start(Source, &of.name, Box::new(sparkplug::Sparkplug(node.clone(), of.clone())));
    }
    #[cfg(feature = "mqtt")]
    for of in &sources.mqtt {
        connectors.start(Source, &of.name, Box::new(mqtt::Subscriber(node.clone(), of.clone())));
    }
    #[cfg(feature = "http-sources")]
    for (all, is_prometheus) in [(&sources.prometheus, true), (&sources.http, false)] {
        for of in all {
            connectors.start(
                Source,
                &of.name,
                Box::new(http::Poller { node: node.clone(), settings: of.clone(), is_prometheus }),
            );
        }
    }
    #[cfg(feature = "coap")]
    for of in &sources.coap {
        connectors.start(Source, &of.name, Box::new(coap::Coap(node.clone(), of.clone())));
    }
}

/// The first time after `now` in the rhythm of `due`. Missed times are skipped.
fn next_due(due: Mono, every: Span, now: Mono) -> Mono {
    due.after(Span((now.since(due).0 / every.0 + 1) * every.0))
}

/// Passes bytes to the decoders of sources, for fuzzing.
#[doc(hidden)]
pub fn decode_any(bytes: &[u8]) {
    #[cfg(feature = "coap")]
    coap::decode_any(bytes);
    #[cfg(feature = "http-sources")]
    exposition::samples(&String::from_utf8_lossy(bytes)).for_each(drop);
    #[cfg(feature = "modbus")]
    modbus::bus::decode_any(bytes);
    #[cfg(feature = "sparkplug")]
    {
        let mut host = sparkplug::host::Host::default();
        for kind in ["NBIRTH/n", "DBIRTH/n/d", "DDATA/n/d", "NDEATH/n"] {
            host.receive(&format!("spBv1.0/g/{kind}"), bytes, Mono(0));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4000))]
        #[test]
        fn no_bytes_make_a_decoder_panic(
            start in prop::sample::select(vec![&b""[..], b"\x40\x02\0\0", b"\0\x01\0\0\0\x05\x01", b"\x12\x04", b"a{b=\""]),
            rest in prop::collection::vec(prop_oneof![any::<u8>(), 0u8..8, prop::sample::select(&b"\"\\{}=, 1\n"[..])], 0..40),
        ) {
            super::decode_any(&[start, &rest].concat());
        }
    }
}
