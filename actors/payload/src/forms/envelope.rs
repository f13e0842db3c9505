//! The wrappers that network servers, clouds and gateways put around an event. From a known wrapper only the event, its
//! time and its device are read.

use base64ct::{Base64, Encoding};

use super::{Frame, read};
use crate::{
    Delivery, PayloadError,
    row::Field,
    sheet::{Output, Sheet},
    tape::{Tape, View},
    time,
};

/// A wrapper. Paths are keys joined by dots; empty ones are unused.
struct Envelope {
    /// A key at the top that identifies the wrapper, and a path that must also exist.
    key: &'static str,
    with: &'static str,
    event: &'static str,
    time: &'static str,
    device: &'static str,
    scope: &'static str,
    /// Its keys are common words. In a message with a schema they are fields like any other.
    is_vague: bool,
}

const fn envelope(key: &'static str, with: &'static str, event: &'static str) -> Envelope {
    Envelope { key, with, event, time: "", device: "", scope: "", is_vague: false }
}

const ENVELOPES: [Envelope; 17] = [
    // The Things Stack: https://www.thethingsindustries.com/docs/integrations/data-formats/
    Envelope {
        time: "uplink_message.received_at",
        device: "end_device_ids.device_id",
        ..envelope("uplink_message", "end_device_ids", "uplink_message.decoded_payload")
    },
    // Without a payload formatter there are only the raw bytes, and the radio's metadata.
    Envelope {
        time: "uplink_message.received_at",
        device: "end_device_ids.device_id",
        ..envelope("uplink_message", "end_device_ids", "uplink_message")
    },
    // The Things Network, version 2
    Envelope { time: "metadata.time", device: "dev_id", ..envelope("payload_fields", "dev_id", "payload_fields") },
    // ChirpStack 4 and 3
    Envelope { time: "time", device: "deviceInfo.devEui", ..envelope("deviceInfo", "object", "object") },
    Envelope { time: "publishedAt", device: "devEUI", ..envelope("devEUI", "object", "object") },
    Envelope { time: "publishedAt", device: "devEUI", ..envelope("devEUI", "objectJSON", "objectJSON") },
    // Helium
    Envelope { time: "reported_at", device: "dev_eui", ..envelope("decoded", "dev_eui", "decoded.payload") },
    // Actility ThingPark
    Envelope {
        time: "DevEUI_uplink.Time",
        device: "DevEUI_uplink.DevEUI",
        ..envelope("DevEUI_uplink", "DevEUI_uplink.payload", "DevEUI_uplink.payload")
    },
    // AWS IoT device shadow
    Envelope { time: "timestamp", is_vague: true, ..envelope("state", "state.reported", "state.reported") },
    // EnOS and other platforms whose devices call methods
    Envelope {
        time: "params.time",
        is_vague: true,
        ..envelope("params", "params.measurepoints", "params.measurepoints")
    },
    // Shelly from its second generation on: JSON-RPC
    Envelope { device: "src", is_vague: true, ..envelope("params", "method", "params") },
    // Azure IoT Hub, messages that were routed to storage
    Envelope {
        time: "EnqueuedTimeUtc",
        device: "SystemProperties.connectionDeviceId",
        ..envelope("Body", "EnqueuedTimeUtc", "Body")
    },
    // CloudEvents: https://github.com/cloudevents/spec
    Envelope { time: "time", device: "subject", ..envelope("specversion", "data", "data") },
    // Sparkplug as Cirrus Link's modules forward it
    Envelope { device: "topic.deviceId", ..envelope("topic", "payload.metrics", "payload") },
    // OPC UA PubSub, one message without the network's header
    Envelope { time: "Timestamp", scope: "DataSetWriterName", ..envelope("Payload", "DataSetWriterId", "Payload") },
    // ThingsBoard, and EMQX Neuron in its values format
    Envelope { device: "node", scope: "group", ..envelope("values", "", "values") },
    // Beckhoff TwinCAT
    Envelope { scope: "GroupName", ..envelope("Values", "", "Values") },
];

/// Keys next to the values of a device that are not metrics.
const BESIDE_VALUES: [&str; 8] = ["node", "group", "errors", "metas", "GroupName", "MetaData", "ForceUpdate", "device"];

/// The event in the wrapper that `key` of `view` identifies, and the wrapper's own data about it.
pub(super) fn open<'t>(
    key: &str,
    view: View<'t>,
    around: Frame<'t>,
    has_schema: bool,
) -> Option<(View<'t>, Frame<'t>)> {
    ENVELOPES
        .iter()
        .filter(|envelope| envelope.key == key && !(has_schema && envelope.is_vague))
        .find_map(|envelope| envelope.open(view, around))
}

/// Whether an object with this key at the top of a payload may be part of a wrapper.
pub(super) fn may_be_around(key: &str) -> bool {
    let is_first = |path: &str| path.split('.').next() == Some(key);
    ENVELOPES.iter().any(|envelope| envelope.key == key || is_first(envelope.event) || is_first(envelope.with))
}

/// Whether a string with this key may be a wrapped event.
pub(crate) fn may_be_event(key: &str) -> bool {
    ENVELOPES.iter().any(|envelope| envelope.event == key)
}

impl Envelope {
    fn open<'t>(&self, view: View<'t>, around: Frame<'t>) -> Option<(View<'t>, Frame<'t>)> {
        let event = view.path(self.event)?;
        if self.with.is_empty() {
            // Any device may have a group of metrics called `values`, so it is a wrapper only when it is the only
            // content.
            let is_beside = |key: &str| key == self.event || BESIDE_VALUES.contains(&key) || time::rank(key).is_some();
            if !event.is_object() || !view.entries().all(|(key, _)| is_beside(key)) {
                return None;
            }
        } else if view.path(self.with).is_none() || event.field().is_some() && event.text().is_none() {
            return None;
        }
        let name =
            |path: &str| view.path(path)?.field().filter(|field| !matches!(field, Field::Null | Field::Text("")));
        let at = match self.time {
            "" => best_time(view),
            path => view.path(path).and_then(|value| time::of("timestamp", value)),
        };
        let frame = Frame {
            device: name(self.device).or(around.device),
            time: at.filter(|_| !around.is_time_given).or(around.time),
            is_time_given: around.is_time_given,
            scope: name(self.scope).or(around.scope),
            // Beckhoff TwinCAT
            units: view.get("MetaData").or(around.units),
        };
        Some((event, frame))
    }
}

/// The most likely time among the keys of an object.
pub(super) fn best_time(view: View<'_>) -> Option<time::Moment> {
    let times = view.entries().filter_map(|(key, value)| Some((time::rank(key)?, time::of(key, value)?)));
    times.min_by_key(|(rank, _)| *rank).map(|(_, moment)| moment)
}

/// An object of devices, each with a list of events, as gateways of ThingsBoard send it.
pub(super) fn is_by_device(view: View<'_>) -> bool {
    let mut lists = view.entries().map(|(_, events)| events).peekable();
    lists.peek().is_some_and(|first| first.items().next().is_some())
        && lists.all(|events| events.is_list() && events.items().all(View::is_object))
}

/// Reads an event from a string that contains JSON, or JSON in base64.
pub(super) fn read_text(
    text: &str,
    frame: Frame<'_>,
    delivery: &Delivery<'_>,
    out: &mut Output<'_>,
) -> Result<(), PayloadError> {
    let error = || PayloadError::malformed("expected an event, but found a string that is not JSON");
    let decoded;
    let json = if text.trim_start().starts_with(['{', '[']) {
        text
    } else {
        decoded = Base64::decode_vec(text).ok().and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(error)?;
        &decoded
    };
    let mut tape = Tape::default();
    if !tape.read_json(json).map_err(|_| error())? || tape.root().field().is_some() {
        return Err(error());
    }
    read(tape.root(), frame, &mut Sheet::new(delivery), out)
}
