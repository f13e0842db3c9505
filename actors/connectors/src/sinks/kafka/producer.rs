//! An idempotent producer for Kafka 2.1 and later.
//!
//! A partition has one batch in flight. Its retry has the same sequence numbers, so the broker stores it once. After a
//! restart the node is a new producer, and consumers recognize the last load by the header `millpond-key`.

use std::collections::{BTreeMap, VecDeque};

use anyhow::{Context, Result, anyhow, ensure};
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    ResponseError,
    messages::{
        InitProducerIdRequest, MetadataRequest, ProduceRequest, TopicName,
        metadata_request::MetadataRequestTopic,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::StrBytes,
    records::{self, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType},
};
use millpond_core::time::Span;
use millpond_env::Mono;

use super::{
    Acks, Compression, SCHEME, Sasl, Settings,
    connection::{Connection, checked},
};
use crate::{
    address::Address,
    sinks::{Load, Rejected, Setup, Sink, format::Encode},
    within,
};

/// Brokers accept 1 MB by default. Batches that they reject are halved.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// How long connections and leaders are used. Then new partitions are found, and logins are renewed.
const REFRESH_AFTER: Span = Span::from_secs(300);

/// A topic and an index.
type Partition = (String, i32);

pub struct Kafka {
    setup: Setup,
    settings: Settings,
    cluster: Option<Cluster>,
    /// Identifier and epoch.
    producer: Option<(i64, i16)>,
    sequences: BTreeMap<Partition, i32>,
    /// The batches of the current load that are not confirmed, as numbers of its items.
    pending: BTreeMap<Partition, VecDeque<Vec<usize>>>,
    rejected: Rejected,
}

/// It is dropped after each failure.
struct Cluster {
    since: Mono,
    address: Address,
    sasl: Sasl,
    any: Connection,
    brokers: BTreeMap<i32, (String, u16)>,
    connections: BTreeMap<i32, Connection>,
    /// By topic and partition.
    leaders: BTreeMap<String, Vec<i32>>,
}

#[async_trait]
impl Sink for Kafka {
    fn encoding(&self) -> Encode {
        self.settings.format.encoding()
    }

    async fn deliver(&mut self, load: &Load) -> Result<Rejected> {
        let env = self.setup.node.env.clone();
        let mut cluster = match self.cluster.take() {
            Some(cluster) if env.now().since(cluster.since) < REFRESH_AFTER => cluster,
            _ => Cluster::open(&self.setup, self.settings.sasl).await?,
        };
        let work = async {
            if self.producer.is_none() && self.settings.acks == Acks::All {
                let request =
                    InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
                let response = cluster.any.request(&request, 1).await?;
                checked(response.error_code)?;
                self.producer = Some((response.producer_id.0, response.producer_epoch));
                self.sequences.clear();
            }
            if self.pending.is_empty() {
                self.divide(&mut cluster, load).await?;
            }
            while !self.pending.is_empty() {
                self.produce(&mut cluster, load).await?;
            }
            Ok(())
        };
        within(&env, load.timeout(), work).await?;
        self.cluster = Some(cluster);
        Ok(std::mem::take(&mut self.rejected))
    }
}

impl Kafka {
    pub fn new(setup: Setup, settings: Settings) -> Kafka {
        let (sequences, pending, rejected) = Default::default();
        Kafka { setup, settings, cluster: None, producer: None, sequences, pending, rejected }
    }

    async fn divide(&mut self, cluster: &mut Cluster, load: &Load) -> Result<()> {
        let template = self.settings.topic.as_deref().unwrap_or("millpond.{class}");
        let mut divided = BTreeMap::<Partition, (usize, VecDeque<Vec<usize>>)>::new();
        for at in 0..load.len() {
            let message = load.message(at);
            let topic = message.topic(template, |c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-'));
            let index = (murmur2(message.device.as_bytes()) & i32::MAX) % cluster.leaders(&topic).await?.len() as i32;
            let (bytes, batches) = divided.entry((topic, index)).or_default();
            *bytes += message.body.len();
            match batches.back_mut() {
                Some(batch) if *bytes <= BATCH_BYTES_MAX => batch.push(at),
                _ => {
                    *bytes = message.body.len();
                    batches.push_back(vec![at]);
                }
            }
        }
        self.pending = divided.into_iter().map(|(partition, (_, batches))| (partition, batches)).collect();
        Ok(())
    }

    /// Sends the first batch of each partition.
    async fn produce(&mut self, cluster: &mut Cluster, load: &Load) -> Result<()> {
        let mut requests = BTreeMap::<i32, Vec<TopicProduceData>>::new();
        for partition in self.pending.keys().cloned().collect::<Vec<_>>() {
            let (topic, index) = &partition;
            let Some(&leader) = cluster.leaders(topic).await?.get(*index as usize) else {
                self.pending.clear();
                return Err(anyhow!("the topic {topic} has fewer partitions than before"));
            };
            let data =
                PartitionProduceData::default().with_index(*index).with_records(Some(self.batch(&partition, load)?));
            let topics = requests.entry(leader).or_default();
            match topics.last_mut().filter(|last| last.name.as_str() == topic) {
                Some(last) => last.partition_data.push(data),
                None => topics.push(TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data])),
            }
        }
        let acks = if self.settings.acks == Acks::All { -1 } else { 1 };
        let leaders: Vec<i32> = requests.keys().copied().collect();
        for (leader, topics) in requests {
            let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(20_000).with_topic_data(topics);
            cluster.connection(&self.setup, leader).await?.send(&request, 7).await?;
        }
        let mut result = Ok(());
        for leader in leaders {
            let connection = cluster.connection(&self.setup, leader).await?;
            for topic in connection.receive::<ProduceRequest>(7).await?.responses {
                for response in topic.partition_responses {
                    let outcome = self.confirm((topic.name.to_string(), response.index), response.error_code, load);
                    result = result.and(outcome.with_context(|| format!("topic {}", topic.name.as_str())));
                }
            }
        }
        result
    }

    fn confirm(&mut self, partition: Partition, code: i16, load: &Load) -> Result<()> {
        use ResponseError::*;
        let batches = self.pending.get_mut(&partition).context("the broker confirmed an unknown partition")?;
        match ResponseError::try_from_code(code) {
            None | Some(DuplicateSequenceNumber) => {
                let sequence = self.sequences.entry(partition.clone()).or_default();
                *sequence = sequence.wrapping_add(batches[0].len() as i32) & i32::MAX;
                batches.pop_front();
            }
            Some(error @ (MessageTooLarge | RecordListTooLarge)) => {
                match &batches.pop_front().unwrap_or_default()[..] {
                    [only] => self.rejected.add(load.message(*only).key, error),
                    all => all.rchunks(all.len().div_ceil(2)).for_each(|half| batches.push_front(half.to_vec())),
                }
            }
            Some(OutOfOrderSequenceNumber | UnknownProducerId | InvalidProducerEpoch) => {
                self.producer = None;
                return checked(code);
            }
            Some(_) => return checked(code),
        }
        if batches.is_empty() {
            self.pending.remove(&partition);
        }
        Ok(())
    }

    fn batch(&self, partition: &Partition, load: &Load) -> Result<Bytes> {
        let Setup { node, spec } = &self.setup;
        let (producer_id, producer_epoch) =
            self.producer.unwrap_or((records::NO_PRODUCER_ID, records::NO_PRODUCER_EPOCH));
        let first = self.producer.map_or(records::NO_SEQUENCE, |_| self.sequences.get(partition).copied().unwrap_or(0));
        let bytes = |text: &str| Some(Bytes::copy_from_slice(text.as_bytes()));
        let more: Vec<_> =
            spec.headers.iter().map(|(name, value)| (StrBytes::from(name.clone()), bytes(value))).collect();
        // Brokers delete by this time, so with event times a backlog could be deleted on arrival.
        let timestamp = node.env.wall().as_millis();
        let record = |(offset, at): (usize, &usize)| {
            let message = load.message(*at);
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
                timestamp,
                key: bytes(message.device),
                value: Some(message.body),
                headers: more.iter().cloned().chain([key]).collect(),
            }
        };
        let compression = match self.settings.compression {
            Some(Compression::None) => records::Compression::None,
            Some(Compression::Gzip) => records::Compression::Gzip,
            Some(Compression::Zstd) => records::Compression::Zstd,
            Some(Compression::Snappy) | None => records::Compression::Snappy,
        };
        let (records, mut out) =
            (Vec::from_iter(self.pending[partition][0].iter().enumerate().map(record)), BytesMut::new());
        RecordBatchEncoder::encode(&mut out, &records, &RecordEncodeOptions { version: 2, compression })?;
        Ok(out.freeze())
    }
}

impl Cluster {
    async fn open(setup: &Setup, sasl: Sasl) -> Result<Cluster> {
        let (env, mut address) = (&setup.node.env, Address::parse(&setup.spec.target, SCHEME)?);
        // A broker that accepts connections but does not work must not be the only one that is tried.
        let first = usize::from(env.entropy.seed("kafka")[0]) % address.servers.len();
        address.servers.rotate_left(first);
        let any = Connection::open(setup, sasl, &address).await?;
        let (brokers, connections, leaders) = Default::default();
        Ok(Cluster { since: env.now(), address, sasl, any, brokers, connections, leaders })
    }

    async fn leaders(&mut self, topic: &str) -> Result<&[i32]> {
        if !self.leaders.contains_key(topic) {
            let topics = vec![MetadataRequestTopic::default().with_name(Some(name(topic)))];
            let mut response = self.any.request(&MetadataRequest::default().with_topics(Some(topics)), 4).await?;
            self.brokers
                .extend(response.brokers.iter().map(|of| (of.node_id.0, (of.host.to_string(), of.port as u16))));
            let mut found = response.topics.pop().unwrap_or_default();
            checked(found.error_code).with_context(|| format!("topic {topic}"))?;
            ensure!(!found.partitions.is_empty(), "the topic {topic} has no partitions");
            found.partitions.sort_by_key(|partition| partition.partition_index);
            self.leaders
                .insert(topic.to_owned(), found.partitions.iter().map(|partition| partition.leader_id.0).collect());
        }
        Ok(&self.leaders[topic])
    }

    async fn connection(&mut self, setup: &Setup, broker: i32) -> Result<&mut Connection> {
        let connection = match self.connections.remove(&broker) {
            Some(connection) => connection,
            None => {
                let servers = vec![self.brokers.get(&broker).context("a partition has no leader")?.clone()];
                Connection::open(setup, self.sasl, &Address { servers, ..self.address.clone() }).await?
            }
        };
        Ok(self.connections.entry(broker).or_insert(connection))
    }
}

fn name(topic: &str) -> TopicName {
    TopicName(topic.to_owned().into())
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
