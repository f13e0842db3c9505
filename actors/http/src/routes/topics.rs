//! MQTT topics whose messages are not stored, or not with their own time.

use std::collections::{BTreeMap, BTreeSet};

use millpond_gateway::{
    mqtt::{PreviewedDevice, TopicSettings, devices_of, tell_devices_apart},
    untaken::{TOPICS_MAX, UntakenTopic},
    untimed::UntimedTopic,
};
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::Serialize;

use crate::{Access::Viewer, Call, LIMIT, Limited, Problem, Route, endpoint, param, peers};

/// Topics, those with most messages first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Topics {
    pub topics: Vec<UntakenTopic>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// By topic and path.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct UntimedTopics {
    pub topics: Vec<UntimedTopic>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// The devices that an entry would make of the topics that are not stored, by name.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct TopicPreview {
    pub devices: Vec<PreviewedDevice>,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

async fn list_untimed(call: Call) -> Result<UntimedTopics, Problem> {
    let answers = call.server().ask_peers(peers::UNTIMED, &()).await?;
    let warnings = answers.warnings("topics");
    let mut topics = call.broker().untimed_topics(call.server().env.wall());
    topics.extend(answers.given.into_iter().flat_map(|(_, topics)| topics));
    topics.sort_by(|a, b| (&a.topic, &a.path, b.last).cmp(&(&b.topic, &b.path, a.last)));
    topics.dedup_by(|a, b| a.topic == b.topic && a.path == b.path);
    Ok(UntimedTopics { topics, warnings })
}

async fn list(call: Call) -> Result<Topics, Problem> {
    let limit = call.params::<Limited>()?.limit();
    let mut all = untaken_topics(&call).await?;
    tell_devices_apart(&mut all.topics);
    all.topics.sort_by_key(|topic| std::cmp::Reverse(topic.messages));
    all.topics.truncate(limit);
    Ok(all)
}

async fn preview(call: Call) -> Result<TopicPreview, Problem> {
    let entry: TopicSettings = call.params()?;
    if let Some(problem) = entry.problems("topics").first() {
        return Err(ApiError::Invalid(problem.to_string()).into());
    }
    let Topics { topics, mut warnings } = untaken_topics(&call).await?;
    let known = BTreeSet::from_iter(call.node().queries.device_names(&call.scope).await?.noting(&mut warnings));
    let devices = devices_of(&entry, topics.iter().map(|seen| seen.topic.as_str()), &known);
    Ok(TopicPreview { devices, warnings })
}

/// Those of all nodes, by name.
pub(super) async fn untaken_topics(call: &Call) -> Result<Topics, Problem> {
    let answers = call.server().ask_peers(peers::TOPICS, &peers::TopicsPage { limit: TOPICS_MAX }).await?;
    let (warnings, mut by_name) = (answers.warnings("topics"), BTreeMap::<String, UntakenTopic>::new());
    for mut topic in
        answers.given.into_iter().flat_map(|(_, topics)| topics).chain(call.broker().untaken.list(TOPICS_MAX))
    {
        if let Some(other) = by_name.remove(&topic.topic) {
            let (messages, first) = (topic.messages + other.messages, topic.first.min(other.first));
            let per_minute = ((topic.per_minute + other.per_minute) * 10.0).round() / 10.0;
            topic = UntakenTopic { messages, first, per_minute, ..if other.last > topic.last { other } else { topic } };
        }
        by_name.insert(topic.topic.clone(), topic);
    }
    Ok(Topics { topics: by_name.into_values().collect(), warnings })
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/topics",
            Viewer,
            "Lists MQTT topics whose messages are not stored, with their rate, the last payload, and the entry that would store them.",
            list,
        )
        .params(const { &[LIMIT] }),
        endpoint(
            "get",
            "/v1/topics/preview",
            Viewer,
            "Lists the devices that an entry of `[[mqtt.topics]]` would make of the topics whose messages are not stored.",
            preview,
        )
        .params(
            const {
                &[
                    param("pattern", "The pattern of the entry. Required without a `preset`."),
                    param("preset", "A product whose topics are predefined."),
                    param("device", "The name of the device, composed of levels."),
                    param("metric", "The name of the metric, composed of levels."),
                ]
            },
        ),
        endpoint(
            "get",
            "/v1/topics/untimed",
            Viewer,
            "Lists MQTT topics whose events get the time of receipt although a value looks like their time, with the entry that would use it.",
            list_untimed,
        ),
    ]
}
