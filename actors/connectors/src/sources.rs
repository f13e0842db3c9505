//! Gets values from equipment and servers, and stores them as events of devices.

pub(crate) mod board;
pub mod browse;
mod changes;
mod coap;
mod commands;
mod ethernet_ip;
mod http;
pub(crate) mod intake;
mod kafka;
pub mod modbus;
mod mqtt;
pub mod opcua;
pub(crate) mod reach;
mod rhythm;
mod s7;
pub(crate) mod scaling;
mod sparkplug;
mod stored;

use std::sync::Arc;

pub use board::Board;
pub use kafka::Addresses as KafkaAddresses;
use millpond_core::{duty::Duty, ids::device_hash, problem::SpecProblem};
use millpond_env::Mono;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Node, Settings,
    problems::Problems,
    supervisor::{Connector, Plan, Role::Source},
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Sources {
    /// Devices whose registers the node reads.
    pub modbus: Vec<modbus::Settings>,
    /// OPC UA servers to which the node subscribes.
    pub opcua: Vec<opcua::Settings>,
    /// Siemens controllers whose variables the node reads.
    pub s7: Vec<s7::Settings>,
    /// Allen-Bradley controllers whose tags the node reads over EtherNet/IP.
    pub ethernet_ip: Vec<ethernet_ip::Settings>,
    /// Brokers at which the node is a host application for Sparkplug B.
    pub sparkplug: Vec<sparkplug::Settings>,
    /// Other MQTT brokers to which the node subscribes.
    pub mqtt: Vec<mqtt::Settings>,
    /// Kafka clusters whose topics the node reads.
    pub kafka: Vec<kafka::Settings>,
    /// Endpoints with metrics in the text format of Prometheus.
    pub prometheus: Vec<http::Settings>,
    /// Addresses that respond with JSON or another payload.
    pub http: Vec<http::Settings>,
    /// UDP ports for devices that use CoAP.
    pub coap: Vec<coap::Settings>,
}

impl Sources {
    pub fn append(&mut self, more: &Sources) {
        let Sources { modbus, opcua, s7, ethernet_ip, sparkplug, mqtt, kafka, prometheus, http, coap } = more.clone();
        self.modbus.extend(modbus);
        self.opcua.extend(opcua);
        self.s7.extend(s7);
        self.ethernet_ip.extend(ethernet_ip);
        self.sparkplug.extend(sparkplug);
        self.mqtt.extend(mqtt);
        self.kafka.extend(kafka);
        self.prometheus.extend(prometheus);
        self.http.extend(http);
        self.coap.extend(coap);
    }

    /// The problems that sources have with each other.
    pub fn conflicts(&self) -> Vec<SpecProblem> {
        let mut check = Problems::default();
        check.each("sources.modbus", &self.modbus, |source, check| source.conflicts(&self.modbus, check));
        check.found
    }

    /// The problems that each has alone, and names that are used twice.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let mut problems = Problems::default();
        let check = &mut problems;
        check.each("sources.modbus", &self.modbus, modbus::Settings::problems);
        check.each("sources.opcua", &self.opcua, opcua::Settings::problems);
        check.each("sources.s7", &self.s7, s7::Settings::problems);
        check.each("sources.ethernet_ip", &self.ethernet_ip, ethernet_ip::Settings::problems);
        check.each("sources.sparkplug", &self.sparkplug, sparkplug::Settings::problems);
        check.each("sources.mqtt", &self.mqtt, mqtt::Settings::problems);
        check.each("sources.kafka", &self.kafka, kafka::Settings::problems);
        check.each("sources.prometheus", &self.prometheus, |source, check| source.problems(true, check));
        check.each("sources.http", &self.http, |source, check| source.problems(false, check));
        check.each("sources.coap", &self.coap, coap::Settings::problems);
        problems.found
    }
}

pub(crate) fn plans(node: &Arc<Node>, config: &Settings) -> Vec<Plan> {
    let (sources, mut plans) = (&config.sources, Vec::new());
    // The session at the broker follows the duty.
    let client_id = |name: &String, given: &Option<String>| {
        let of_site = || config.shared_sources.contains(name).then(|| format!("millpond-{}-{name}", node.site_name));
        given.clone().or_else(of_site)
    };
    #[cfg(feature = "modbus")]
    for of in &sources.modbus {
        let mut plan = as_duty(node, &of.name, of, |node, of| modbus::poller::Modbus::new(&node, &of));
        let (group, is_of_box) = (device_hash(&of.url), modbus::is_serial(&of.url));
        plan.duty = plan.duty.map(|duty| Duty { group, is_of_box, ..duty });
        plans.push(plan);
    }
    #[cfg(feature = "opcua")]
    plans.extend(sources.opcua.iter().map(|of| as_duty(node, &of.name, of, opcua::subscriber::Opcua::new)));
    #[cfg(feature = "s7")]
    plans.extend(sources.s7.iter().map(|of| as_duty(node, &of.name, of, s7::poller::S7::new)));
    #[cfg(feature = "ethernet-ip")]
    for of in &sources.ethernet_ip {
        plans.push(as_duty(node, &of.name, of, ethernet_ip::poller::EthernetIp::new));
    }
    #[cfg(feature = "sparkplug")]
    plans
        .extend(sources.sparkplug.iter().map(|of| as_duty(node, &of.name, of, sparkplug::application::Sparkplug::new)));
    #[cfg(feature = "mqtt")]
    for of in &sources.mqtt {
        let settings = mqtt::Settings { client_id: client_id(&of.name, &of.client_id), ..of.clone() };
        plans.push(as_duty(node, &of.name, &settings, mqtt::subscriber::Subscriber));
    }
    #[cfg(feature = "kafka")]
    plans.extend(sources.kafka.iter().map(|of| as_duty(node, &of.name, of, kafka::consumer::Consumer)));
    #[cfg(feature = "http-sources")]
    for (all, is_prometheus) in [(&sources.prometheus, true), (&sources.http, false)] {
        let open = |node, (settings, is_prometheus)| http::poller::Poller { node, settings, is_prometheus };
        plans.extend(all.iter().map(|of| as_duty(node, &of.name, &(of.clone(), is_prometheus), open)));
    }
    // It is a listener, which each node has.
    #[cfg(feature = "coap")]
    plans.extend(sources.coap.iter().map(|of| Plan { duty: None, ..as_duty(node, &of.name, of, coap::server::Coap) }));
    plans
}

/// Nodes with the same settings for a name are candidates for one duty.
fn as_duty<S: Clone + Serialize + Send + Sync + 'static, C: Connector>(
    node: &Arc<Node>,
    name: &str,
    settings: &S,
    open: fn(Arc<Node>, S) -> C,
) -> Plan {
    let (node, settings, text) = (node.clone(), settings.clone(), serde_json::json!(settings));
    let duty = Duty { variant: device_hash(&text.to_string()), ..Duty::new(Duty::SOURCE, name) };
    // The settings of HTTP sources are the first of a pair.
    let probe = text["url"].as_str().or(text[0]["url"].as_str()).and_then(reach::Probe::of);
    Plan { duty: Some(duty), probe, ..Plan::new(Source, name, text, move || open(node.clone(), settings.clone())) }
}

/// Passes bytes to the decoders of sources, for fuzzing.
#[doc(hidden)]
pub fn decode_any(bytes: &[u8]) {
    #[cfg(feature = "coap")]
    coap::server::decode_any(bytes);
    #[cfg(feature = "ethernet-ip")]
    ethernet_ip::decode_any(bytes);
    #[cfg(feature = "http-sources")]
    http::exposition::samples(&String::from_utf8_lossy(bytes)).for_each(drop);
    #[cfg(feature = "kafka")]
    kafka::batches::decode_any(bytes);
    #[cfg(feature = "modbus")]
    modbus::frame::decode_any(bytes);
    #[cfg(feature = "s7")]
    s7::protocol::decode_any(bytes);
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
            start in prop::sample::select(vec![&b""[..], b"\x40\x02\0\0", b"\0\x01\0\0\0\x05\x01", b"\x12\x04", b"\x04\x02\xff", b"a{b=\""]),
            rest in prop::collection::vec(prop_oneof![any::<u8>(), 0u8..8, prop::sample::select(&b"\"\\{}=, 1\n"[..])], 0..40),
        ) {
            super::decode_any(&[start, &rest].concat());
        }
    }
}
