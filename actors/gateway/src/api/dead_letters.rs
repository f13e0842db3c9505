//! Rejected input.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use millpond_core::dead_letter::{self, PayloadFormat, Reason};
use millpond_payload::shown;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::Error};

use crate::{
    backend::DeadLettersAsked,
    http::{
        Access::{Admin, Viewer},
        LIMIT, OptionalBody, Route, endpoint, endpoint_with_body, limit, may_replay, param,
    },
};

/// Dead letters, oldest first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DeadLetters {
    pub dead_letters: Vec<DeadLetter>,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DeadLetter {
    /// Length of the stored payload.
    pub bytes: usize,
    /// The error code of the reason.
    pub code: &'static str,
    /// Only present for binary formats: one JSON object per event and line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoded: Option<String>,
    pub detail: String,
    /// Empty when the payload names no device.
    pub device_id: String,
    /// The listener that received it: `mqtt`, `http`.
    pub door: String,
    /// How the payload is stored. Events that were rejected after decoding are a block.
    pub format: PayloadFormat,
    pub id: u64,
    pub login: String,
    /// What was sent; `null` for binary formats.
    pub payload: Option<String>,
    pub reason: Reason,
    /// Epoch milliseconds.
    pub received: i64,
    /// Only present when the payload has more events than are shown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

/// Which dead letters to resubmit; all of them when neither is given.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Replay {
    pub ids: Option<Vec<u64>>,
    /// By name or code.
    #[serde(deserialize_with = "reason")]
    #[schemars(with = "Option<String>")]
    pub reason: Option<Reason>,
}

/// Whether the events of a dead letter may be stored for a device.
pub type MaySend<'a> = &'a (dyn Fn(&dead_letter::DeadLetter, &str) -> bool + Sync);

/// Numbers of dead letters, and of their events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Replayed {
    /// Events that were accepted.
    pub events: u64,
    /// Dead letters that were not accepted completely.
    pub remaining: u64,
    pub replayed: u64,
    pub tried: u64,
}

impl DeadLetter {
    /// An estimate of its memory, and of that of its JSON, in which a control character takes six bytes.
    pub fn memory_bytes(&self) -> usize {
        let texts = [self.payload.as_ref(), self.decoded.as_ref(), Some(&self.detail)].into_iter().flatten();
        let bytes = |text: &String| 2 * text.len() + 5 * text.bytes().filter(u8::is_ascii_control).count();
        2 * size_of::<DeadLetter>() + texts.map(bytes).sum::<usize>()
    }

    pub fn new(id: u64, letter: &dead_letter::DeadLetter) -> DeadLetter {
        let shown = shown(letter.format, &letter.payload);
        let (payload, decoded) = match letter.format {
            PayloadFormat::Block | PayloadFormat::Msgpack => (None, Some(shown.text)),
            _ => (Some(shown.text), None),
        };
        DeadLetter {
            bytes: letter.payload.len(),
            code: letter.reason.code(),
            decoded,
            detail: letter.detail.clone(),
            device_id: letter.device.clone(),
            door: letter.door.clone(),
            format: letter.format,
            id,
            login: letter.login.clone(),
            payload,
            reason: letter.reason,
            received: letter.received.as_millis(),
            truncated: shown.is_cut,
        }
    }
}

fn reason<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Reason>, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?;
    text.map(|text| Reason::named(&text).map_err(D::Error::custom)).transpose()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    #[serde(default, deserialize_with = "reason")]
    reason: Option<Reason>,
    device: Option<String>,
    after: Option<u64>,
    limit: Option<usize>,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/dead-letters",
            Viewer,
            "Lists rejected input with the reasons, oldest first.",
            |call| async move {
                let Asked { reason, device, after, limit: lines } = call.params()?;
                let asked = DeadLettersAsked { reason, device, after, limit: limit(lines), meter: call.meter()? };
                Ok(DeadLetters { dead_letters: call.node().dead_letters(asked).await? })
            },
        )
        .params(
            const {
                &[
                    param("reason", "Only this reason, such as out_of_range."),
                    param("device", "Only this device."),
                    param("after", "Only dead letters with a higher identifier."),
                    LIMIT,
                ]
            },
        ),
        endpoint_with_body(
            "post",
            "/v1/dead-letters/replay",
            Admin,
            "Resubmits dead letters. Those that are accepted are deleted from the list.",
            |call, OptionalBody(replay)| async move {
                let may_send = |letter: &_, device: &_| may_replay(call.auth(), letter, device);
                Ok(call.node().replay_dead_letters(replay, &may_send).await?)
            },
        ),
    ]
}
