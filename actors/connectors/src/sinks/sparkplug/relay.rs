//! Brings the events of this node to the edge node.
//!
//! A host must see one session under an edge node's name. So presenting it is a duty. Each node reads its own journal and
//! keeps its own cursors, as for any sink, and passes its events to the holder.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Result, anyhow, bail};
use millpond_api::calls::{Call, CallError, Handler, Handlers};
use millpond_client::mqtt::Options;
use millpond_core::{
    backoff::Backoff,
    duty::Duty,
    ids::{Origin, device_hash},
    time::Span,
    value::Value,
};
use millpond_macros::boxed_async;
use millpond_payload::Datum;
use millpond_query::ApiError;
use parking_lot::Mutex;
use prost::Message;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::{
    Settings,
    edge_node::{EdgeNode, Event, Job, TIMEOUT, TooLarge},
};
use crate::{
    sinks::{
        Answers, Part, Refusal, Setup, Sink,
        format::Encode,
        item::Item,
        mqtt::broker::{self, is_in_level},
    },
    sparkplug::{Metric, Payload},
};

/// The response is `None` from a node that does not hold the duty.
const PUBLISH: Call<Relayed, Option<TooLarge>> =
    Call::message_pack("sparkplug_events").within(Span(TIMEOUT.0 + Backoff::QUICK.max.0));
/// The broker confirms after about so many bytes.
const UNCONFIRMED_BYTES_MAX: usize = 256 << 10;
/// How long a node looks for the holder before it reports a failure. The duty may be moving.
const HOLDER_WITHIN: Span = Span::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Relayed {
    /// The variant of the duty.
    edge_node: u64,
    events: Vec<Event>,
}

/// The edge nodes for which this node is a candidate, by the variants of their duties.
#[derive(Default)]
pub struct EdgeNodes(Mutex<BTreeMap<u64, mpsc::WeakUnboundedSender<Job>>>);

impl EdgeNodes {
    pub fn handlers(self: &Arc<EdgeNodes>) -> Vec<Handler> {
        let handlers =
            Handlers::<Arc<EdgeNodes>>::default().on(PUBLISH, async |all, _, Relayed { edge_node, events }| {
                let jobs = all.0.lock().get(&edge_node).and_then(mpsc::WeakUnboundedSender::upgrade);
                let Some(jobs) = jobs else { return Ok(None) };
                submit(&jobs, events).await.map_err(|error| ApiError::Failed(format!("{error:#}")))
            });
        handlers.with(self.clone())
    }
}

async fn submit(jobs: &mpsc::UnboundedSender<Job>, events: Vec<Event>) -> Result<Option<TooLarge>> {
    let (reply, outcome) = oneshot::channel();
    let _ = jobs.send(Job { events, reply });
    outcome.await.unwrap_or_default().transpose()
}

pub struct Relay {
    setup: Setup,
    settings: Settings,
    /// To this node's edge node, once the sink runs.
    jobs: Option<mpsc::UnboundedSender<Job>>,
    /// The peer that has held the duty last.
    holder: Option<Origin>,
}

/// The payload of an event, without a sequence number.
fn payload(item: &Item<'_>, out: &mut Vec<u8>) {
    let at = item.time.as_millis().max(0) as u64;
    let metrics = item.cells.iter().map(|(metric, value)| {
        let value = match *value {
            Value::F64(x) => Datum::Float(x),
            Value::I64(n) => Datum::Signed(n),
            Value::Bool(b) => Datum::Bool(b),
            Value::Text(text) => Datum::Text(text.into()),
            Value::Bytes(bytes) => Datum::Bytes(bytes.into()),
        };
        Metric::new(&metric.name, value, at).described(&metric.unit, item.quality)
    });
    out.extend(
        Payload { metrics: metrics.collect(), uuid: Some(item.key.into()), ..Payload::default() }.encode_to_vec(),
    );
}

impl Relay {
    pub(super) fn new(setup: Setup, settings: Settings) -> Relay {
        Relay { setup, settings, jobs: None, holder: None }
    }

    /// `None` when the edge node is named after this node.
    fn variant(&self) -> Option<u64> {
        let Setup { spec, .. } = &self.setup;
        self.settings.topic.as_ref().map(|topic| device_hash(&format!("{} {} {topic}", spec.name, spec.target)))
    }

    fn jobs(&mut self) -> mpsc::UnboundedSender<Job> {
        if let Some(jobs) = &self.jobs {
            return jobs.clone();
        }
        let Setup { node, spec, .. } = &self.setup;
        let (jobs, received) = mpsc::unbounded_channel();
        let named = self.settings.topic.as_deref().and_then(|topic| topic.split_once('/'));
        let (group, name) = named.unwrap_or(("millpond", &node.settings.node));
        // A sink of a cloud runs only at the holder of its own duty.
        let variant = self.variant().filter(|_| !node.settings.cloud_sinks.contains(spec));
        let duty = variant.map(|variant| {
            node.edge_nodes.0.lock().insert(variant, jobs.downgrade());
            node.duties.offer(Duty { variant, ..Duty::new(Duty::SINK, &spec.name) })
        });
        node.env.spawn(EdgeNode::new(self.setup.clone(), (group.to_owned(), name.to_owned()), duty).run(received));
        self.jobs.insert(jobs).clone()
    }

    async fn publish(&mut self, events: Vec<Event>) -> Result<TooLarge> {
        let env = self.setup.env.clone();
        let begun = env.now();
        let mut retries = env.retries(Backoff::QUICK);
        loop {
            if let Some(too_large) = submit(&self.jobs(), events.clone()).await? {
                return Ok(too_large);
            }
            if let Some(too_large) = self.publish_at_peer(&events).await? {
                return Ok(too_large);
            }
            if env.now().since(begun) >= HOLDER_WITHIN {
                bail!("the node of the site that is the edge node does not respond");
            }
            retries.pause().await;
        }
    }

    /// `None` when no peer holds the duty.
    async fn publish_at_peer(&mut self, events: &[Event]) -> Result<Option<TooLarge>> {
        let peers = &self.setup.node.services.peers;
        let edge_node = self.variant().unwrap_or_default();
        if self.holder.is_none() {
            let answers = peers.ask(PUBLISH, &Relayed { edge_node, events: Vec::new() }).await?;
            let holding = answers.given.iter().filter(|(_, answer)| answer.is_some()).map(|(peer, _)| peer);
            let failing = answers.missing.iter().filter(|(_, error)| matches!(error, CallError::Refused(_)));
            self.holder = holding.chain(failing.map(|(peer, _)| peer)).next().map(|peer| peer.origin);
        }
        let Some(holder) = self.holder.take() else { return Ok(None) };
        match peers.ask_one(holder, PUBLISH, &Relayed { edge_node, events: events.to_vec() }).await {
            Ok(Some(too_large)) => {
                self.holder = Some(holder);
                Ok(Some(too_large))
            }
            Err(CallError::Refused(error)) => Err(anyhow!("{error}")),
            Ok(None) | Err(_) => Ok(None),
        }
    }
}

#[boxed_async]
impl Sink for Relay {
    fn encoding(&self) -> Encode {
        payload
    }

    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        let mut items = Vec::new();
        let mut events = Vec::new();
        let mut bytes = 0;
        for (item, message) in part.messages() {
            bytes += message.body.len();
            items.push(item);
            events.push(Event { device: message.topic("{device}", is_in_level), payload: message.body });
            if bytes >= UNCONFIRMED_BYTES_MAX {
                break;
            }
        }
        let too_large = self.publish(events).await?;
        for (position, item) in items.into_iter().enumerate() {
            if too_large.contains(&position) {
                answers.refuse(&[item], Refusal::MessageTooLarge, "it exceeds the broker's maximum packet size");
            } else {
                answers.accept(&[item]);
            }
        }
        Ok(())
    }

    /// It begins no session of the edge node, which another node may have.
    async fn test(&mut self) -> Result<()> {
        let options = Options { client_id: format!("{}-test", self.setup.client_id()), ..Options::default() };
        Ok(broker::connect(&self.setup, &self.setup.spec.login, None, options).await?.close().await?)
    }

    /// A node without events of its own is a candidate too.
    async fn idle(&mut self) {
        self.jobs();
    }
}

#[cfg(test)]
mod tests {
    use millpond_api::calls::golden::Golden;

    use super::*;

    #[test]
    fn the_call_has_its_released_bytes() {
        let mut golden = Golden::new(include_str!("../../../../../tests/golden/calls/connectors.tsv"));
        golden.check(PUBLISH);
        assert_eq!(golden.problems(&[PUBLISH.name]), [""; 0]);
    }
}
