//! Rejected input.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use millpond_core::{
    dead_letter::{self, PayloadFormat, Reason},
    time::Timestamp,
};
use millpond_macros::boxed_async;
use millpond_payload::{Remembered, in_base64, shown};
use millpond_query::{ApiError, budget::Meter, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::Error};

use crate::configuration::ConfigurationApi;

/// Dead letters, oldest first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetters {
    pub dead_letters: Vec<DeadLetter>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetter {
    /// Length of the stored payload.
    pub bytes: usize,
    /// The error code of the reason.
    pub code: String,
    /// Only present for binary formats: one JSON object per event and line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoded: Option<String>,
    pub detail: String,
    /// Empty when the payload names no device.
    pub device_id: String,
    /// The listener that received it: `mqtt`, `http`.
    #[serde(rename = "door")]
    pub listener: String,
    /// How the payload is stored. Events that were rejected after decoding are a block.
    pub format: PayloadFormat,
    /// Unique in the site.
    pub id: u64,
    pub login: String,
    /// Only present for the payload of a message of MQTT or Kafka.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<RejectedMessage>,
    /// The node that received it.
    pub node: String,
    /// What was sent; `null` for binary formats.
    pub payload: Option<String>,
    /// The same in base64. Only present for unrecognized binary data of up to 16 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
    pub reason: Reason,
    /// Epoch milliseconds.
    pub received: i64,
    /// Only present when the payload has more than is shown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

/// The message in which the payload of a dead letter arrived.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RejectedMessage {
    /// Of a record of Kafka, each with its name. Values that may be secret are masked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<(String, String)>,
    /// Of a record of Kafka. Bytes that are not printable ASCII are escaped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Of a record of Kafka, in epoch milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    pub topic: String,
}

/// Which dead letters to resubmit; all of them when neither is given.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Replay {
    /// Name of the format by which their payloads are read, in place of the one that they came with. It needs `ids`.
    pub format: Option<String>,
    pub ids: Option<Vec<u64>>,
    /// By name or code.
    #[serde(deserialize_with = "reason")]
    #[schemars(with = "Option<String>")]
    pub reason: Option<Reason>,
}

/// Whether the events of a dead letter may be stored for a device.
pub type MaySend<'a> = &'a (dyn Fn(&dead_letter::DeadLetter, &str) -> bool + Sync);

/// Numbers of dead letters, and of their events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Replayed {
    /// Events that were accepted.
    pub events: u64,
    /// Dead letters that were not accepted completely.
    pub remaining: u64,
    pub replayed: u64,
    pub tried: u64,
}

impl std::ops::AddAssign for Replayed {
    fn add_assign(&mut self, more: Replayed) {
        self.events += more.events;
        self.remaining += more.remaining;
        self.replayed += more.replayed;
        self.tried += more.tried;
    }
}

impl DeadLetter {
    /// An estimate of its memory, and of that of its JSON, in which a control character takes six bytes.
    pub fn memory_bytes(&self) -> usize {
        let texts = [&self.payload, &self.payload_base64, &self.decoded].into_iter().flatten().chain([&self.detail]);
        let of_message = self.message.iter().flat_map(|message| {
            let headers = message.headers.iter().flat_map(|(name, value)| [name, value]);
            headers.chain(&message.key).chain([&message.topic])
        });
        let texts = texts.chain(of_message);
        let bytes = |text: &String| 2 * text.len() + 5 * text.bytes().filter(u8::is_ascii_control).count();
        2 * size_of::<DeadLetter>() + texts.map(bytes).sum::<usize>()
    }

    /// Cuts the texts of the payload to at most `bytes_max`.
    pub fn shorten(&mut self, bytes_max: usize) {
        for text in [&mut self.payload, &mut self.decoded].into_iter().flatten().filter(|text| text.len() > bytes_max) {
            *text = text[..text.floor_char_boundary(bytes_max)].to_owned();
            self.truncated = true;
        }
    }

    pub fn new(id: u64, letter: &dead_letter::DeadLetter) -> DeadLetter {
        let shown = shown(letter.format, &letter.payload);
        let (payload, decoded) = match letter.format {
            PayloadFormat::Block | PayloadFormat::Msgpack => (None, Some(shown.text)),
            _ => (Some(shown.text), None),
        };
        let origin = Remembered::parse(&letter.remembered).ok().and_then(|remembered| remembered.origin);
        let message = origin.map(|origin| RejectedMessage {
            key: origin.key().map(|key| key.escape_ascii().to_string()),
            time: origin.time.map(Timestamp::as_millis),
            headers: origin.headers,
            topic: origin.topic,
        });
        DeadLetter {
            message,
            bytes: letter.payload.len(),
            code: letter.reason.code().to_owned(),
            decoded,
            detail: letter.detail.clone(),
            device_id: letter.device.clone(),
            listener: letter.listener.clone(),
            format: letter.format,
            id,
            login: letter.login.clone(),
            node: String::new(),
            payload,
            payload_base64: (letter.format == PayloadFormat::Unknown).then(|| in_base64(&letter.payload)).flatten(),
            reason: letter.reason,
            received: letter.received.as_millis(),
            truncated: shown.is_cut,
        }
    }
}

pub fn reason<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Reason>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| Reason::named(&text).map_err(D::Error::custom)).transpose()
}

/// Selects dead letters. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeadLetterQuery {
    pub reason: Option<Reason>,
    pub device: Option<String>,
    /// Only those with a higher identifier.
    pub after: Option<u64>,
    /// Only those that were received at this time or later.
    pub since: Option<Timestamp>,
    pub limit: usize,
    pub meter: Meter,
}

/// The node's dead letters.
#[boxed_async]
pub trait DeadLetterApi: Send + Sync {
    /// Rejected input, oldest first.
    async fn dead_letters(&self, asked: DeadLetterQuery) -> Result<Vec<DeadLetter>, ApiError>;

    /// Resubmits dead letters. Those that are accepted are deleted from the store, the others get their new reason.
    /// `configuration` says how their topics are read now.
    async fn replay_dead_letters(
        &self,
        wanted: Replay,
        may_send: MaySend<'_>,
        configuration: Option<&dyn ConfigurationApi>,
    ) -> Result<Replayed, ApiError>;
}
