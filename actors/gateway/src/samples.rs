//! A recent message of each topic that is stored. The preview of a change tries whether these would still fit.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::time::{Span, Timestamp};
use parking_lot::Mutex;

/// Further topics and larger messages have no sample.
const TOPICS_MAX: usize = 1000;
const PAYLOAD_BYTES_MAX: usize = 4096;
const RENEWED_AFTER: Span = Span::from_secs(60);
const KEPT_FOR: Span = Span::from_secs(86_400);

/// A connection offers at most so many of its messages in a second.
const OFFERS_MAX: u32 = 32;

#[derive(Debug, Default)]
pub struct Samples(Mutex<BTreeMap<Box<str>, Sample>>);

#[derive(Clone, Debug)]
pub struct Sample {
    pub topic: String,
    pub login: String,
    pub client: String,
    pub payload: Bytes,
    pub received: Timestamp,
}

/// The offers of one connection in the present second.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    second: i64,
    count: u32,
}

impl Offers {
    pub fn has_room(&mut self, now: Timestamp) -> bool {
        let second = now.0 / 1_000_000_000;
        if second != self.second {
            *self = Offers { second, count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count <= OFFERS_MAX
    }
}

impl Samples {
    pub(crate) fn offer(&self, topic: &str, (login, client): (&str, &str), payload: &[u8], received: Timestamp) {
        let mut samples = self.0.lock();
        let has_room = match samples.get(topic) {
            Some(known) => received.since(known.received) >= RENEWED_AFTER,
            None => samples.len() < TOPICS_MAX,
        };
        if has_room && payload.len() <= PAYLOAD_BYTES_MAX {
            let login = login.to_owned();
            let client = client.to_owned();
            let payload = Bytes::copy_from_slice(payload);
            samples.insert(topic.into(), Sample { topic: topic.to_owned(), login, client, payload, received });
        }
    }

    /// Also forgets the old ones.
    pub fn recent(&self, now: Timestamp) -> Vec<Sample> {
        let mut samples = self.0.lock();
        samples.retain(|_, sample| now.since(sample.received) < KEPT_FOR);
        samples.values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_has_one_sample_which_is_renewed_and_expires() {
        let samples = Samples::default();
        let at = |seconds: i64| Timestamp::from_millis(seconds * 1000);
        let payloads = |now| Vec::from_iter(samples.recent(now).into_iter().map(|sample| sample.payload));
        for (payload, second) in [(b"1", 0), (b"2", 59), (b"3", 60), (b"4", 61)] {
            samples.offer("hall/press", ("press", "press"), payload, at(second));
        }
        assert_eq!(payloads(at(100)), [&b"3"[..]]);
        assert!(payloads(at(90_000)).is_empty());
    }
}
