//! Turns publishes into a submission.

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::ingest::{IngestApi, Keeper, Receipt, Refusal, Source, Submission};
use millpond_client::mqtt::codec::Text;
use millpond_core::{
    dead_letter::{DeadLetter, Reason},
    time::Timestamp,
    trace::TraceContext,
};
use millpond_payload::{
    Conventions, Decoded, Delivery, MessageOrigin, PayloadDecoder, PayloadError, Rejected, formats::Unfetched,
    names::Undecided,
};
use tokio::sync::oneshot;

use super::topics::Address;
use crate::{
    samples::{Offers, Samples},
    untimed::Untimed,
};

/// Begins the topics on which clients change shared state. No filter that begins with a wildcard matches them.
pub(crate) const STATE_CHANGES: &str = "$state/";

/// The purpose of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route<'a> {
    /// Events of one device.
    Device(&'a str),
    /// Events of many devices.
    Many,
    /// The reported state of a device: `devices/{id}/twin/reported`.
    Reported(&'a str),
    /// The response of a device to a command: `devices/{id}/commands/{command}/result`.
    Answered(&'a str, &'a str),
    /// The firmware of a device: `devices/{id}/firmware/report`.
    Firmware(&'a str),
    /// A change of shared state: `$state/{path}`.
    State(&'a str),
    /// Messages for subscribers.
    Other,
}

impl Route<'_> {
    /// Whether its messages are events.
    pub fn is_telemetry(self) -> bool {
        matches!(self, Route::Device(_) | Route::Many)
    }

    /// Whether its messages go to the site, and are never retained.
    pub fn is_report(self) -> bool {
        matches!(self, Route::Reported(_) | Route::Answered(..) | Route::State(_))
    }
}

pub(super) fn route(topic: &str) -> Route<'_> {
    if topic == "telemetry" {
        return Route::Many;
    }
    let Some(rest) = topic.strip_prefix("devices/") else {
        return topic.strip_prefix(STATE_CHANGES).map_or(Route::Other, Route::State);
    };
    // For short names, a plain loop is faster than `split_once`.
    let Some(slash) = rest.bytes().position(|byte| byte == b'/') else { return Route::Other };
    let (device, rest) = (&rest[..slash], &rest[slash + 1..]);
    let answered = || rest.strip_prefix("commands/")?.strip_suffix("/result").filter(|command| !command.contains('/'));
    match rest {
        _ if device.is_empty() => Route::Other,
        "telemetry" => Route::Device(device),
        "twin/reported" => Route::Reported(device),
        "firmware/report" => Route::Firmware(device),
        _ => answered().map_or(Route::Other, |command| Route::Answered(device, command)),
    }
}

/// The device in a filter that starts with `devices/{id}/`.
pub(super) fn device_of(filter: &str) -> Option<&str> {
    let (device, _) = filter.strip_prefix("devices/")?.split_once('/')?;
    (!device.is_empty() && !device.contains(['+', '#'])).then_some(device)
}

/// A telemetry publish that waits for credit.
#[derive(Debug)]
pub(super) struct Held {
    pub topic: Text,
    pub payload: Bytes,
    /// How `[[mqtt.topics]]` maps the topic; `None` for the topics of the reference.
    pub address: Option<Arc<Address>>,
    pub trace: Option<TraceContext>,
}

impl Held {
    /// The device that the topic names.
    pub fn device(&self) -> Option<Box<str>> {
        match (&self.address, route(&self.topic)) {
            (Some(address), _) => address.device.clone(),
            (None, Route::Device(device)) => Some(device.into()),
            (None, _) => None,
        }
    }
}

/// Decodes the telemetry of a connection.
#[derive(Default)]
pub(super) struct Ingest {
    decoder: Option<Box<PayloadDecoder>>,
    /// Number of payloads that became dead letters since this was last read.
    pub malformed: u64,
    offers: Offers,
}

/// What the payloads of a chunk have in common.
pub(super) struct Arrival<'a> {
    pub source: Source,
    /// The identifier of the client, unless the broker publishes for it.
    pub client: Option<&'a str>,
    pub keeper: Option<Keeper>,
    pub received: Timestamp,
    pub conventions: &'a Conventions,
    pub untimed: &'a Untimed,
    pub samples: &'a Samples,
}

/// What a chunk waits for before it is decoded again.
#[derive(Debug, Default)]
pub(super) struct Needs {
    names: Vec<Undecided>,
    schemas: Vec<Unfetched>,
}

impl Needs {
    /// Lets the site decide on the names, and fetches the schemas.
    pub async fn meet(&self, ingest: &dyn IngestApi) -> Result<(), Refusal> {
        for schema in &self.schemas {
            schema.fetch().await;
        }
        if self.names.is_empty() { Ok(()) } else { ingest.decide_names(&self.names).await }
    }
}

impl Ingest {
    /// Decodes the payloads into one submission, without credit.
    ///
    /// # Errors
    /// What is needed first.
    pub(super) fn submission(
        &mut self,
        held: &[Held],
        Arrival { source, client, keeper, received, conventions, untimed, samples }: Arrival<'_>,
    ) -> Result<(Submission, oneshot::Receiver<Receipt>), Needs> {
        let decoder = self.decoder.get_or_insert_with(|| Box::new(PayloadDecoder::new()));
        let (mut dead_letters, mut traces) = (Vec::new(), Vec::new());
        let mut needs = Needs::default();
        for Held { topic, payload, address, trace } in held {
            traces.extend(*trace);
            let mut delivery = Delivery::new(conventions, received);
            let decoded = match (address, route(topic)) {
                (Some(address), _) => {
                    delivery = address.applied_to(delivery);
                    decoder.decode(&delivery, payload)
                }
                (None, Route::Device(device)) => {
                    delivery.device = Some(device);
                    decoder.decode(&delivery, payload)
                }
                (None, Route::Many | Route::State(_) | Route::Other) => decoder.decode(&delivery, payload),
                // These get here only when the site has rejected them.
                (None, Route::Reported(device) | Route::Firmware(device) | Route::Answered(device, _)) => {
                    delivery.device = Some(device);
                    Decoded { rejected: vec![untaken(payload)], ..Decoded::default() }
                }
            };
            if decoded.unfetched.is_none() {
                conventions.streaks().decoded(topic, delivery.device, &decoded, received);
            }
            if decoded.rows > 0 && self.offers.has_room(received) {
                samples.offer(topic, (&source.login, client.unwrap_or_default()), payload, received);
            }
            needs.names.extend(decoded.undecided);
            needs.schemas.extend(decoded.unfetched);
            if !decoded.unused_times.is_empty() {
                untimed.add(topic, decoded.unused_times, received);
            }
            let with_origin = |rejected: Rejected| match client {
                Some(client) => rejected.of_message(&MessageOrigin::of_client(topic, client)),
                None => rejected,
            };
            dead_letters.extend(decoded.rejected.into_iter().map(with_origin).map(
                |Rejected { error, format, payload, remembered, .. }| DeadLetter {
                    received,
                    reason: error.reason,
                    detail: error.detail,
                    device: delivery.device.unwrap_or_default().to_owned(),
                    login: source.login.to_string(),
                    listener: source.listener.to_owned(),
                    format,
                    payload,
                    remembered,
                },
            ));
        }
        let batches = decoder.finish();
        if !needs.names.is_empty() || !needs.schemas.is_empty() {
            return Err(needs);
        }
        self.malformed += dead_letters.len() as u64;
        let (receipt, told) = oneshot::channel();
        let submission = Submission {
            batches,
            dead_letters,
            source,
            received,
            credit: None,
            receipt,
            keeper,
            is_polled: false,
            traces,
        };
        Ok((submission, told))
    }
}

fn untaken(payload: &[u8]) -> Rejected {
    let detail =
        "reported state must be a JSON object, a result must belong to a command of the device; both have size limits";
    Rejected::new(PayloadError::new(Reason::Malformed, detail), payload.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_have_their_meanings() {
        let check = |topic: &str, expected: Route<'_>| assert_eq!(route(topic), expected, "{topic}");
        check("telemetry", Route::Many);
        check("devices/press/telemetry", Route::Device("press"));
        check("devices/press/twin/reported", Route::Reported("press"));
        check("devices/press/twin/delta", Route::Other);
        check("devices/press/commands/7/result", Route::Answered("press", "7"));
        check("devices/press/commands/a/b/result", Route::Other);
        check("devices//telemetry", Route::Other);
        check("devices/a/b/telemetry", Route::Other);
    }

    #[test]
    fn a_filter_may_speak_of_one_device() {
        assert_eq!(device_of("devices/press/commands/+"), Some("press"));
        assert_eq!(device_of("devices/press/#"), Some("press"));
        for filter in ["devices/+/commands/#", "devices/#", "#", "devices/press", "alerts/a/b"] {
            assert_eq!(device_of(filter), None, "{filter}");
        }
    }
}
