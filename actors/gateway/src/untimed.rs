//! Topics whose events get the time of receipt, although a value in their payloads looks like a time.

use std::collections::BTreeMap;

use millpond_core::time::{Span, Timestamp};
use millpond_payload::TimeField;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::mqtt::{TopicSettings, Topics};

/// Further topics are not listed.
const TOPICS_MAX: usize = 1000;
/// A topic is listed for so long after its last such message.
const LISTED_FOR: Span = Span::from_secs(86_400);

#[derive(Debug, Default)]
pub(crate) struct Untimed(Mutex<BTreeMap<Box<str>, Seen>>);

#[derive(Debug)]
struct Seen {
    last: Timestamp,
    /// With whether each has changed. One that stays the same is no time of an event.
    fields: Vec<(TimeField, bool)>,
}

/// A value that may be the time of the events on a topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UntimedTopic {
    pub topic: String,
    /// Where the value is in the payload.
    pub path: String,
    /// The time that it had in the last message.
    pub value: String,
    /// Epoch milliseconds of that message.
    pub last: i64,
    /// The entry of `[[mqtt.topics]]` that makes it the time.
    pub entry: Option<TopicSettings>,
}

impl Untimed {
    pub fn add(&self, topic: &str, fields: Vec<TimeField>, now: Timestamp) {
        let mut topics = self.0.lock();
        if let Some(seen) = topics.get_mut(topic) {
            let has_changed = |field: &TimeField| {
                let before = seen.fields.iter().find(|(before, _)| before.path == field.path);
                before.is_some_and(|(before, has_changed)| *has_changed || before.value != field.value)
            };
            let changes = Vec::from_iter(fields.iter().map(has_changed));
            *seen = Seen { last: now, fields: fields.into_iter().zip(changes).collect() };
        } else if topics.len() < TOPICS_MAX {
            topics.insert(
                topic.into(),
                Seen { last: now, fields: fields.into_iter().map(|field| (field, false)).collect() },
            );
        }
    }

    pub fn list(&self, entries: &Topics, now: Timestamp) -> Vec<UntimedTopic> {
        let mut topics = self.0.lock();
        topics.retain(|topic, seen| now.since(seen.last) < LISTED_FOR && !entries.has_time(topic));
        let mut listed = Vec::new();
        for (topic, seen) in topics.iter() {
            for (TimeField { path, value }, _) in seen.fields.iter().filter(|(_, has_changed)| *has_changed) {
                listed.push(UntimedTopic {
                    topic: topic.to_string(),
                    path: path.clone(),
                    value: value.clone(),
                    last: seen.last.as_millis(),
                    entry: entries.entry_with_time(topic, path),
                });
            }
        }
        listed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: &str = "devices/press/telemetry";

    fn after_two_messages() -> Untimed {
        let untimed = Untimed::default();
        for value in ["08:15", "08:16"] {
            let field = |path: &str, value: &str| TimeField { path: path.into(), value: value.into() };
            untimed.add(TOPIC, vec![field("zeit", value), field("made", "2019")], Timestamp(0));
        }
        untimed
    }

    #[test]
    fn only_values_that_change_are_listed() {
        let listed = after_two_messages().list(&Topics::default(), Timestamp(0));
        assert_eq!(Vec::from_iter(listed.iter().map(|topic| (&*topic.path, &*topic.value))), [("zeit", "08:16")]);
    }

    #[test]
    fn a_topic_leaves_the_list_with_its_entry() {
        let untimed = after_two_messages();
        let entry = untimed.list(&Topics::default(), Timestamp(0)).remove(0).entry.unwrap();
        assert_eq!(untimed.list(&Topics::new(&[entry]), Timestamp(0)), []);
    }
}
