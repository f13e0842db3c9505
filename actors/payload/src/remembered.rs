//! What a dead letter keeps besides its payload, so that it can be read again.

use base64ct::{Base64, Encoding};
use millpond_core::{time::Timestamp, zone::Zone};
use serde::{Deserialize, Serialize};

use crate::{Address, Declared, Delivery, Paths};

const HEADERS_MAX: usize = 32;
const HEADER_BYTES_MAX: usize = 256;
/// A header whose name has one of these loses its value, because each viewer can list dead letters.
const SECRET_WORDS: [&str; 7] = ["auth", "token", "secret", "password", "credential", "cookie", "key"];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remembered {
    /// These four are what the topic or URL said when the payload arrived.
    format_name: Option<String>,
    metric: Option<String>,
    time_zone: Option<String>,
    paths: Option<Paths>,
    /// For a record that was cut out of a message with a schema.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared: Option<Declared>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<MessageOrigin>,
}

/// The message in which a payload arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct MessageOrigin {
    /// A source has read it, and the login of the dead letter is the source's name.
    pub is_of_source: bool,
    pub topic: String,
    /// The identifier of the MQTT client.
    pub client: String,
    /// The key of a record, in base64.
    key: Option<String>,
    pub headers: Vec<(String, String)>,
    /// The time of a record, which its events get if they have none.
    pub time: Option<Timestamp>,
}

impl MessageOrigin {
    pub fn of_client(topic: &str, client: &str) -> MessageOrigin {
        MessageOrigin { topic: topic.to_owned(), client: client.to_owned(), ..MessageOrigin::default() }
    }

    pub fn of_source(topic: &str, key: Option<&[u8]>, time: Option<Timestamp>) -> MessageOrigin {
        let key = key.map(Base64::encode_string);
        MessageOrigin { is_of_source: true, topic: topic.to_owned(), key, time, ..MessageOrigin::default() }
    }

    /// Only the parts that decide its address.
    pub fn of_addressing(&self) -> MessageOrigin {
        MessageOrigin { headers: Vec::new(), time: None, ..self.clone() }
    }

    pub fn key(&self) -> Option<Vec<u8>> {
        Base64::decode_vec(self.key.as_ref()?).ok()
    }

    /// Long ones are cut, and too many are omitted.
    pub fn add_header(&mut self, name: &[u8], value: &[u8]) {
        let text = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(HEADER_BYTES_MAX)]).into_owned();
        let name = text(name);
        let is_secret = SECRET_WORDS.iter().any(|word| name.to_lowercase().contains(word));
        if self.headers.len() < HEADERS_MAX {
            self.headers.push((name, if is_secret { "***".to_owned() } else { text(value) }));
        }
    }
}

impl Remembered {
    /// For a whole payload.
    pub(crate) fn of(delivery: &Delivery<'_>) -> Remembered {
        Remembered {
            format_name: delivery.format_name.map(str::to_owned),
            metric: delivery.metric.map(str::to_owned),
            time_zone: delivery.zone.and_then(Zone::name),
            paths: delivery.paths.cloned(),
            declared: delivery.declared.cloned(),
            origin: None,
        }
    }

    /// For a part of a payload.
    pub(crate) fn of_part(delivery: &Delivery<'_>) -> Remembered {
        Remembered { declared: delivery.declared.cloned(), ..Remembered::default() }
    }

    pub(crate) fn with_origin(self, origin: &MessageOrigin) -> Remembered {
        Remembered { origin: Some(origin.clone()), ..self }
    }

    /// Empty when there is nothing to remember.
    pub(crate) fn text(&self) -> String {
        if *self == Remembered::default() { String::new() } else { serde_json::json!(self).to_string() }
    }

    /// # Errors
    /// When no decoder has written the text.
    pub fn parse(text: &str) -> serde_json::Result<Remembered> {
        if text.is_empty() { Ok(Remembered::default()) } else { serde_json::from_str(text) }
    }

    /// The address at the time of arrival, for a payload whose topic has no present one.
    pub fn address(&self, device: Option<&str>) -> Address {
        Address {
            device: device.map(Into::into),
            metric: self.metric.as_deref().map(Into::into),
            zone: self.time_zone.as_deref().and_then(Zone::named),
            paths: self.paths.clone().map(Box::new),
            format: self.format_name.as_deref().map(Into::into),
        }
    }
}
