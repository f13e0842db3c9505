//! Gets values from equipment and servers, and stores them as events of devices.

pub mod browse;
mod coap;
mod commands;
mod http;
pub(crate) mod intake;
pub mod modbus;
mod mqtt;
pub mod opcua;
mod sparkplug;

use millpond_core::time::Span;
use millpond_env::Mono;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Connectors, problems::Problems, supervisor::Role::Source};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sources {
    /// Devices whose registers the node reads.
    pub modbus: Vec<modbus::Settings>,
    /// OPC UA servers to which the node subscribes.
    pub opcua: Vec<opcua::Settings>,
    /// Brokers at which the node is a host application for Sparkplug B.
    pub sparkplug: Vec<sparkplug::Settings>,
    /// Other MQTT brokers to which the node subscribes.
    pub mqtt: Vec<mqtt::Settings>,
    /// Endpoints with metrics in the text format of Prometheus.
    pub prometheus: Vec<http::Settings>,
    /// Addresses that respond with JSON or another payload.
    pub http: Vec<http::Settings>,
    /// UDP ports for devices that use CoAP.
    pub coap: Vec<coap::Settings>,
}

impl Sources {
    pub(crate) fn problems(&self, check: &mut Problems) {
        check.each("sources.modbus", &self.modbus, |source, check| source.problems(&self.modbus, check));
        check.each("sources.opcua", &self.opcua, opcua::Settings::problems);
        check.each("sources.sparkplug", &self.sparkplug, sparkplug::Settings::problems);
        check.each("sources.mqtt", &self.mqtt, mqtt::Settings::problems);
        check.each("sources.prometheus", &self.prometheus, |source, check| source.problems(true, check));
        check.each("sources.http", &self.http, |source, check| source.problems(false, check));
        check.each("sources.coap", &self.coap, coap::Settings::problems);
    }
}

pub(crate) fn start(connectors: &mut Connectors, sources: &Sources) {
    let node = connectors.node.clone();
    #[cfg(feature = "modbus")]
    {
        let mut buses = std::collections::BTreeMap::<_, modbus::bus::SharedBus>::new();
        for of in &sources.modbus {
            let bus = buses.entry(&of.url).or_default().clone();
            connectors.start(Source, &of.name, Box::new(modbus::poller::Modbus::new(&node, of, bus)));
        }
    }
    #[cfg(feature = "opcua")]
    for of in &sources.opcua {
        connectors.start(Source, &of.name, Box::new(opcua::subscriber::Opcua(node.clone(), of.clone())));
    }
    #[cfg(feature = "sparkplug")]
    for of in &sources.sparkplug {
        connectors.start(Source, &of.name, Box::new(sparkplug::application::Sparkplug(node.clone(), of.clone())));
    }
    #[cfg(feature = "mqtt")]
    for of in &sources.mqtt {
        connectors.start(Source, &of.name, Box::new(mqtt::subscriber::Subscriber(node.clone(), of.clone())));
    }
    #[cfg(feature = "http-sources")]
    for (all, is_prometheus) in [(&sources.prometheus, true), (&sources.http, false)] {
        for of in all {
            connectors.start(
                Source,
                &of.name,
                Box::new(http::poller::Poller { node: node.clone(), settings: of.clone(), is_prometheus }),
            );
        }
    }
    #[cfg(feature = "coap")]
    for of in &sources.coap {
        connectors.start(Source, &of.name, Box::new(coap::server::Coap(node.clone(), of.clone())));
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
    coap::server::decode_any(bytes);
    #[cfg(feature = "http-sources")]
    http::exposition::samples(&String::from_utf8_lossy(bytes)).for_each(drop);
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
