//! An idempotent producer for Kafka 2.1 and later.
//!
//! A partition has one batch in flight. Its retry has the same sequence numbers, so the broker stores it once. After a
//! restart the node is a new producer, and consumers recognize the last load by the header `millpond-key`.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, Result, anyhow, bail};
use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    ResponseError,
    messages::{
        InitProducerIdRequest, ProduceRequest,
        metadata_response::MetadataResponseTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::StrBytes,
    records::{self, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType},
};
use millpond_core::{time::Span, trace::TRACEPARENT};
use millpond_env::Mono;
use millpond_macros::boxed_async;

use super::{Acks, Compression, Settings, registry};
use crate::{
    kafka::{
        Client, Sasl,
        brokers::{Brokers, MissingTopics, topic_name},
        connection::checked,
    },
    sinks::{Answers, Message, Part, Refusal, Setup, Sink, format::Encode},
};

/// Brokers accept 1 MB by default. Batches that they reject are halved.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Hosted services take 1 MB in a request.
const REQUEST_BYTES_MAX: usize = 1_000_000;
/// More than a record has besides its texts.
const RECORD_BYTES: usize = 40;
/// A partition is retried for this long, which stores nothing twice. Then its topic waits, and the others go on.
const PATIENCE: Span = Span::from_secs(20);
/// How long connections and leaders are used. Then new partitions are found, and logins are renewed.
const REFRESH_AFTER: Span = Span::from_secs(300);

/// A topic and an index.
type Partition = (String, i32);
/// The batches that are not confirmed, with their sizes.
type Pending = BTreeMap<Partition, VecDeque<(Vec<usize>, usize)>>;

pub struct Kafka {
    setup: Setup,
    settings: Settings,
    cluster: Option<Cluster>,
    /// Identifier and epoch.
    producer: Option<(i64, i16)>,
    sequences: BTreeMap<Partition, i32>,
    /// The batches that a broker may have stored, and how often they were sent. No others may have their sequence numbers.
    unconfirmed: BTreeMap<Partition, (blake3::Hash, u32)>,
    failing_since: BTreeMap<Partition, Mono>,
    /// By topic, with a schema registry.
    prefixes: BTreeMap<String, Vec<u8>>,
}

/// It is dropped after each failure.
struct Cluster {
    since: Mono,
    brokers: Brokers,
    /// By topic and partition.
    leaders: BTreeMap<String, Vec<i32>>,
    /// Before Kafka 2.8, that needs a permission of its own.
    forbids_idempotence: bool,
}

#[boxed_async]
impl Sink for Kafka {
    fn encoding(&self) -> Encode {
        self.settings.format.encoding()
    }

    fn topic(&self, message: &Message<'_>) -> String {
        let template = self.settings.topic.as_deref().unwrap_or("millpond.{class}");
        message.topic(template, |c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-'))
    }

    async fn send(&mut self, part: Part<'_>, answers: &mut Answers) -> Result<()> {
        let mut cluster = match self.cluster.take() {
            Some(cluster) if self.setup.env.now().since(cluster.since) < REFRESH_AFTER => cluster,
            _ => Cluster::open(&self.setup, self.settings.sasl).await?,
        };
        // Smaller parts help only with failures that come after the first batch was sent.
        answers.has_responded = true;
        let mut pending = self.divide(&mut cluster, part, answers).await?;
        let differs = |(partition, (digest, _)): (_, &(blake3::Hash, _))| {
            pending
                .get::<Partition>(partition)
                .is_some_and(|batches| Part { items: &batches[0].0, ..part }.digest() != *digest)
        };
        if self.producer.is_none() || self.unconfirmed.iter().any(differs) {
            self.producer = if self.settings.acks == Acks::All { cluster.new_producer().await? } else { None };
            (self.sequences, self.unconfirmed) = Default::default();
        }
        while !pending.is_empty() && answers.not_before <= self.setup.env.now() {
            self.produce(&mut cluster, &mut pending, part, answers).await?;
        }
        self.cluster = self.failing_since.is_empty().then_some(cluster);
        Ok(())
    }

    async fn test(&mut self) -> Result<()> {
        let mut cluster = Cluster::open(&self.setup, self.settings.sasl).await?;
        cluster.metadata(None).await?;
        // Brokers may announce addresses that the node cannot reach.
        for broker in cluster.brokers.ids() {
            cluster.brokers.connection(broker).await?;
        }
        Ok(())
    }
}

/// By the protocol's table of errors. `None` for those that a retry can mend.
fn refusal(error: ResponseError) -> Option<Refusal> {
    use ResponseError::*;
    match error {
        InvalidRecord | InvalidTimestamp => Some(Refusal::Invalid),
        MessageTooLarge | RecordListTooLarge => Some(Refusal::MessageTooLarge),
        TopicAuthorizationFailed
        | InvalidTopicException
        | UnsupportedForMessageFormat
        | UnsupportedCompressionType
        | PolicyViolation => Some(Refusal::Topic),
        _ => None,
    }
}

impl Kafka {
    pub fn new(setup: Setup, settings: Settings) -> Kafka {
        let (sequences, unconfirmed, failing_since, prefixes) = Default::default();
        Kafka { setup, settings, cluster: None, producer: None, sequences, unconfirmed, failing_since, prefixes }
    }

    async fn divide(&mut self, cluster: &mut Cluster, part: Part<'_>, answers: &mut Answers) -> Result<Pending> {
        let (mut topics, mut pending) = (BTreeMap::<String, Vec<usize>>::new(), Pending::new());
        part.messages().for_each(|(item, message)| topics.entry(self.topic(&message)).or_default().push(item));
        let headers: usize = self.setup.spec.headers.iter().map(|(name, value)| name.len() + value.len() + 4).sum();
        for (topic, items) in topics {
            if let Err(why) = self.prepare(cluster, &topic).await? {
                answers.refuse(&items, Refusal::Topic, format!("topic {topic}: {why:#}"));
                continue;
            }
            let count = cluster.leaders[&topic].len();
            let mut partitions = vec![VecDeque::<(Vec<usize>, usize)>::new(); count];
            for (item, message) in (Part { items: &items, ..part }).messages() {
                let batches = &mut partitions[(murmur2(message.device.as_bytes()) & i32::MAX) as usize % count];
                let more = RECORD_BYTES + headers + message.key.len() + message.device.len() + message.body.len();
                match batches.back_mut() {
                    Some((batch, bytes)) if *bytes + more <= BATCH_BYTES_MAX.min(part.message_bytes_max) => {
                        batch.push(item);
                        *bytes += more;
                    }
                    _ => batches.push_back((vec![item], more)),
                }
            }
            let used = (0..).zip(partitions).filter(|(_, batches)| !batches.is_empty());
            pending.extend(used.map(|(index, batches)| ((topic.clone(), index), batches)));
        }
        Ok(pending)
    }

    /// Finds the leaders and the schema of a topic. The inner error concerns only this topic.
    async fn prepare(&mut self, cluster: &mut Cluster, topic: &str) -> Result<Result<()>> {
        if !cluster.leaders.contains_key(topic) {
            let mut found = cluster.metadata(Some(topic)).await?;
            if found.partitions.is_empty() {
                return Ok(checked(found.error_code).and(Err(anyhow!("it has no partitions"))));
            }
            found.partitions.sort_by_key(|partition| partition.partition_index);
            cluster
                .leaders
                .insert(topic.to_owned(), found.partitions.iter().map(|partition| partition.leader_id.0).collect());
        }
        let Some(registry) = self.settings.schema_registry.as_ref().filter(|_| !self.prefixes.contains_key(topic))
        else {
            return Ok(Ok(()));
        };
        let prefix = registry::prefix(&self.setup, registry, self.settings.format, topic).await;
        Ok(prefix.map(|prefix| _ = self.prefixes.insert(topic.to_owned(), prefix)).context("the schema registry"))
    }

    /// Sends one request to each leader, with the first batches of its partitions.
    async fn produce(
        &mut self,
        cluster: &mut Cluster,
        pending: &mut Pending,
        part: Part<'_>,
        answers: &mut Answers,
    ) -> Result<()> {
        let (mut requests, mut codes) = (BTreeMap::<i32, (usize, Vec<TopicProduceData>)>::new(), Vec::new());
        for (partition @ (topic, index), batches) in &*pending {
            let (leader, (items, bytes)) = (cluster.leaders[topic][*index as usize], &batches[0]);
            if !cluster.brokers.has(leader) {
                codes.push((partition.clone(), ResponseError::LeaderNotAvailable.code()));
                continue;
            }
            cluster.brokers.connection(leader).await?;
            let (total, topics) = requests.entry(leader).or_default();
            if *total > 0 && *total + bytes > REQUEST_BYTES_MAX {
                continue;
            }
            let part = Part { items, ..part };
            let batch = self.batch(partition, part)?;
            *total += batch.len();
            self.unconfirmed.entry(partition.clone()).or_insert_with(|| (part.digest(), 0)).1 += 1;
            let data = PartitionProduceData::default().with_index(*index).with_records(Some(batch));
            match topics.last_mut().filter(|last| last.name.as_str() == topic) {
                Some(last) => last.partition_data.push(data),
                None => topics
                    .push(TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data])),
            }
        }
        let (acks, leaders) =
            (if self.settings.acks == Acks::All { -1 } else { 1 }, Vec::from_iter(requests.keys().copied()));
        let exchange = async {
            for (leader, (_, topics)) in requests {
                let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(20_000).with_topic_data(topics);
                cluster.brokers.connection(leader).await?.send(&request, 7).await?;
            }
            for leader in leaders {
                let response = cluster.brokers.connection(leader).await?.receive::<ProduceRequest>(7).await?;
                let pause = Span::from_millis(response.throttle_time_ms.into());
                answers.not_before = answers.not_before.max(self.setup.env.now().after(pause));
                for topic in response.responses {
                    codes.extend(
                        topic.partition_responses.iter().map(|of| ((topic.name.to_string(), of.index), of.error_code)),
                    );
                }
            }
            codes.first().map(drop).context("the broker confirmed no partition")
        };
        answers.has_responded = false;
        let mut result = exchange.await;
        answers.has_responded = result.is_ok();
        for (partition, code) in codes {
            result = result.and(self.confirm(partition, code, pending, answers));
        }
        result
    }

    fn confirm(&mut self, partition: Partition, code: i16, pending: &mut Pending, answers: &mut Answers) -> Result<()> {
        use ResponseError::*;
        let mut batches = pending.remove(&partition).context("the broker confirmed an unknown partition")?;
        let (mut items, _) = batches.pop_front().unwrap_or_default();
        let Some(error) = ResponseError::try_from_code(code).filter(|error| *error != DuplicateSequenceNumber) else {
            let sequence = self.sequences.entry(partition.clone()).or_default();
            *sequence = sequence.wrapping_add(items.len() as i32) & i32::MAX;
            self.unconfirmed.remove(&partition);
            self.failing_since.remove(&partition);
            answers.accept(&items);
            pending.extend((!batches.is_empty()).then_some((partition, batches)));
            return Ok(());
        };
        let (now, why) = (self.setup.env.now(), format!("topic {}: the broker responded with {error}", partition.0));
        if matches!(error, OutOfOrderSequenceNumber | UnknownProducerId | InvalidProducerEpoch | ProducerFenced) {
            self.producer = None;
        }
        let refusal = match refusal(error) {
            Some(refusal) => {
                self.unconfirmed.retain(|of, (_, sent)| *of != partition || *sent > 1);
                refusal
            }
            None if now.since(*self.failing_since.entry(partition).or_insert(now)) < PATIENCE => bail!(why),
            // Brokers before 2.4 say this about invalid records.
            None if error == CorruptMessage => Refusal::Doubtful,
            None => Refusal::Topic,
        };
        if refusal == Refusal::Topic {
            items.extend(batches.into_iter().flat_map(|(later, _)| later));
        }
        answers.refuse(&items, refusal, why);
        Ok(())
    }

    fn batch(&self, partition: &Partition, part: Part<'_>) -> Result<Bytes> {
        let (Setup { env, spec, .. }, prefix) = (&self.setup, self.prefixes.get(&partition.0));
        let (producer_id, producer_epoch) =
            self.producer.unwrap_or((records::NO_PRODUCER_ID, records::NO_PRODUCER_EPOCH));
        let first = self.producer.map_or(records::NO_SEQUENCE, |_| self.sequences.get(partition).copied().unwrap_or(0));
        let bytes = |text: &str| Some(Bytes::copy_from_slice(text.as_bytes()));
        let more: Vec<_> =
            spec.headers.iter().map(|(name, value)| (StrBytes::from(name.clone()), bytes(value))).collect();
        let now = (self.settings.event_time != Some(true)).then(|| env.wall());
        let record = |(offset, (item, message)): (usize, (usize, Message<'_>))| {
            let trace = part.traces.iter().find(|(traced, _)| *traced == item);
            let trace = trace.map(|(_, trace)| (StrBytes::from_static_str(TRACEPARENT), bytes(&trace.to_string())));
            let key = (StrBytes::from_static_str("millpond-key"), bytes(message.key));
            Record {
                transactional: false,
                control: false,
                delete_horizon: false,
                partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
                producer_id,
                producer_epoch,
                timestamp_type: TimestampType::Creation,
                offset: offset as i64,
                sequence: first.wrapping_add(offset as i32),
                timestamp: now.unwrap_or(message.time).as_millis().max(0),
                key: bytes(message.device),
                value: prefix.map(|prefix| [prefix, &message.body[..]].concat().into()).or(Some(message.body)),
                headers: more.iter().cloned().chain([key]).chain(trace).collect(),
            }
        };
        let compression = match self.settings.compression {
            Some(Compression::None) => records::Compression::None,
            Some(Compression::Gzip) => records::Compression::Gzip,
            Some(Compression::Zstd) => records::Compression::Zstd,
            Some(Compression::Snappy) | None => records::Compression::Snappy,
        };
        let (records, mut out) = (Vec::from_iter(part.messages().enumerate().map(record)), BytesMut::new());
        RecordBatchEncoder::encode(&mut out, &records, &RecordEncodeOptions { version: 2, compression })?;
        Ok(out.freeze())
    }
}

impl Cluster {
    async fn open(setup: &Setup, sasl: Option<Sasl>) -> Result<Cluster> {
        let Setup { env, spec, .. } = setup;
        let client = Client {
            env: env.clone(),
            url: spec.target.clone(),
            login: spec.login.clone(),
            sasl,
            id: setup.client_id(),
        };
        let brokers = Brokers::open(client).await?;
        Ok(Cluster { since: env.now(), brokers, leaders: BTreeMap::new(), forbids_idempotence: false })
    }

    async fn metadata(&mut self, topic: Option<&str>) -> Result<MetadataResponseTopic> {
        let mut topics = self.brokers.metadata(topic, 4, MissingTopics::Create).await?;
        Ok(topics.pop().unwrap_or_default())
    }

    async fn new_producer(&mut self) -> Result<Option<(i64, i16)>> {
        if self.forbids_idempotence {
            return Ok(None);
        }
        let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        let response = self.brokers.any.request(&request, 1).await?;
        self.forbids_idempotence = response.error_code == ResponseError::ClusterAuthorizationFailed.code();
        if self.forbids_idempotence {
            return Ok(None);
        }
        checked(response.error_code).map(|()| Some((response.producer_id.0, response.producer_epoch)))
    }
}

/// The hash by which Kafka's Java client chooses partitions, so that topics of both can be joined by device.
fn murmur2(key: &[u8]) -> i32 {
    let spread = |n: u32| n.wrapping_mul(0x5bd1_e995);
    let (words, rest) = key.as_chunks::<4>();
    let mut hash = words
        .iter()
        .map(|word| spread(u32::from_le_bytes(*word)))
        .fold(0x9747_b28c ^ key.len() as u32, |hash, word| spread(hash) ^ spread(word ^ word >> 24));
    if !rest.is_empty() {
        hash = spread(hash ^ rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte)));
    }
    hash = spread(hash ^ hash >> 13);
    (hash ^ hash >> 15) as i32
}
