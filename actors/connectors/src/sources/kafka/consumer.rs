//! Reads all partitions of some topics, in rounds: find their leaders and offsets, fetch, store, and save the offsets.
//!
//! Invariants
//! 1. An offset is saved only when all records before it are stored, with the copies that `site.ack` asks for.
//! 2. The next reader begins at the saved offsets, and [what it repeats counts once](millpond_actors::site::positions).
//!    If it cannot be sure of that, it records [the doubt](super::doubts) as a loss.
//! 3. An offset passes a record that was not stored only with a recorded loss, which is in the same commit at the latest.
//! 4. A partition or a broker that fails does not stop the others.
//! 5. The partitions of a topic are merged by the times of their records, so that rules and windows get a backlog in order.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
};

use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use kafka_protocol::{ResponseError, messages::fetch_response::PartitionData};
use millpond_actors::site::positions::SourcePosition;
use millpond_core::{
    losses::LossKind,
    record,
    time::{Mono, Span},
};
use millpond_macros::boxed_async;

use super::{
    Settings,
    batches::{Aborted, Batches},
    cluster::{Cluster, Leader, Wanted},
    doubts::{Doubt, Recognition},
    fetched::{Fetched, Item},
    offsets::{Break, OLDEST, Offset, Offsets, Partition},
    payloads::Payloads,
};
use crate::{
    Node,
    kafka::{Client, connection::checked},
    supervisor::{Connector, Status},
};

pub const LISTENER: &str = "kafka";
/// How often new partitions are looked for.
const REFRESH_EVERY: Span = Span::from_secs(10);
const SAVE_EVERY: Span = Span::from_secs(1);
const RETRY_AFTER: Span = Span::from_millis(500);
/// A partition that has held up the others rests this many times as long.
const REST_FACTOR: i64 = 4;
/// Shorter failures of a partition are not shown. Each change of a leader has one.
const LASTING: Span = Span::from_secs(3);
/// How long a broker waits for records. Those of other brokers wait as long.
const IDLE_WAIT: Span = Span::from_millis(200);
/// The shortest round without a backlog, so that records share commits.
const ROUND_MIN: Span = Span::from_millis(40);
/// Beyond this much, fetched records do not wait for those of other partitions.
const WAITING_BYTES_MAX: usize = 32 << 20;
const THROTTLE_MAX: Span = Span::from_secs(30);

pub struct Consumer(pub Arc<Node>, pub Settings);

#[boxed_async]
impl Connector for Consumer {
    async fn run(&mut self, status: &mut Status) -> Result<Infallible> {
        let mut reading = Reading::begin(&self.0, &self.1).await?;
        loop {
            reading.round(status).await?;
        }
    }
}

struct Reading<'a> {
    node: &'a Arc<Node>,
    settings: &'a Settings,
    cluster: Cluster,
    payloads: Payloads,
    position: SourcePosition,
    offsets: Offsets,
    partitions: BTreeMap<Partition, Progress>,
    /// Why topics have no partitions.
    missing: BTreeMap<String, String>,
    refresh_at: Mono,
    save_at: Mono,
    /// The first partition of the next fetch. Only that is sure to get a batch of any size.
    turn: usize,
    is_busy: bool,
    recognition: Recognition,
    /// Another reader came before this one, and no doubt is recorded yet.
    may_repeat: bool,
    /// This round has read a record that the former reader may have read.
    repeats: bool,
}

struct Progress {
    leader: Leader,
    step: Step,
    /// The end of its committed records, from the last fetch.
    end: Option<i64>,
    /// The same from the first fetch. The former reader has not come further.
    first_end: Option<i64>,
    retry_at: Mono,
    /// Since when it fails, and why.
    failure: Option<(Mono, String)>,
    /// Its records that wait for earlier ones of other partitions. It is not fetched meanwhile.
    fetched: Option<Fetched>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The leader is new to this reader, and may have another log.
    Check,
    OutOfRange,
    Fetch,
}

fn client(node: &Node, Settings { name, url, login, sasl, client_id, .. }: &Settings) -> Client {
    let id = client_id.clone().unwrap_or_else(|| format!("millpond-{}-{name}", node.settings.node));
    Client { env: node.env.clone(), url: url.clone(), login: login.clone(), sasl: *sasl, id }
}

impl<'a> Reading<'a> {
    async fn begin(node: &'a Arc<Node>, settings: &'a Settings) -> Result<Reading<'a>> {
        let payloads = Payloads::new(node, settings);
        let cluster = Cluster::open(client(node, settings)).await?;
        let mut position = node.plane.begin_reading(&settings.name, LISTENER).await?;
        let content = position.content.clone();
        let definitions = node.definitions.now();
        let saved_at = position.saved_at().unwrap_or(node.env.wall());
        let recognition = Recognition::of(&definitions.ingest, &definitions.device_types, saved_at);
        let may_repeat = !content.is_empty();
        let offsets = if content.is_empty() {
            Offsets::default()
        } else {
            record::decode(&content).context("the saved offsets")?
        };
        node.plane.save_position(&settings.name, &mut position, content).await?;
        let mut reading = Reading {
            node,
            settings,
            cluster,
            payloads,
            position,
            offsets,
            partitions: BTreeMap::new(),
            missing: BTreeMap::new(),
            refresh_at: Mono(0),
            save_at: Mono(0),
            turn: 0,
            is_busy: true,
            recognition,
            may_repeat,
            repeats: false,
        };
        if reading.offsets.take_equal_records() {
            reading.record_doubt(Doubt::Equal);
        }
        Ok(reading)
    }

    async fn round(&mut self, status: &mut Status) -> Result<()> {
        let env = &self.node.env;
        let began = env.now();
        if began >= self.refresh_at
            && let Err(error) = self.refresh().await
        {
            return self.save().await.and(Err(error));
        }
        self.locate().await;
        // A successor must find where this reader began, and the losses that it has recorded.
        self.save_if_due().await?;
        let throttle = self.fetch().await?;
        self.payloads.store().await?;
        let latest = self.payloads.intake.latest.take();
        if std::mem::take(&mut self.repeats)
            && let Some(doubt) = latest.and_then(|latest| self.recognition.doubt_up_to(latest))
        {
            self.record_doubt(doubt);
        }
        self.save_if_due().await?;
        let lag = self.lag();
        self.node.metrics.source_lag.with_label_values(&[&self.settings.name]).set(lag);
        if let Err(error) = self.report(status).await {
            return self.save().await.and(Err(error));
        }
        let rest = if lag > 0 && self.is_busy { Span::ZERO } else { began.after(ROUND_MIN).since(env.now()) };
        let pause = rest.max(throttle.min(THROTTLE_MAX));
        if pause > Span::ZERO {
            env.sleep(pause).await;
        }
        Ok(())
    }

    /// Finds the partitions and their leaders.
    async fn refresh(&mut self) -> Result<()> {
        let names = Vec::from_iter(self.settings.topic_names());
        let topics = match self.cluster.topics(names.clone()).await {
            Ok(topics) => topics,
            Err(error) => {
                tracing::debug!(%error, "a Kafka broker failed; connecting to another one");
                self.cluster = Cluster::open(client(self.node, self.settings)).await?;
                self.cluster.topics(names.clone()).await?
            }
        };
        let mut before = std::mem::take(&mut self.partitions);
        for name in names {
            let topic = topics.iter().find(|topic| topic.name.as_ref().is_some_and(|found| found.as_str() == name));
            let topic = topic.with_context(|| format!("the broker's response lacks the topic {name}"))?;
            if topic.partitions.is_empty() {
                if topic.error_code == ResponseError::UnknownTopicOrPartition.code() {
                    self.offsets.follow(name, None, &[], self.settings.start);
                }
                let why =
                    checked(topic.error_code).err().map_or("it has no partitions".into(), |error| error.to_string());
                self.missing.insert(name.to_owned(), why);
                continue;
            }
            self.missing.remove(name);
            self.payloads.intake.works(name);
            let id = (!topic.topic_id.is_nil()).then(|| topic.topic_id.into_bytes());
            let indexes = Vec::from_iter(topic.partitions.iter().map(|partition| partition.partition_index));
            let found = self.offsets.follow(name, id, &indexes, self.settings.start);
            if let Some(found) = found {
                self.record_loss(name, found);
            }
            for described in &topic.partitions {
                let partition = Partition { topic: name.to_owned(), index: described.partition_index };
                let leader = Leader { broker: described.leader_id.0, epoch: described.leader_epoch };
                let new = Progress {
                    leader,
                    step: Step::Check,
                    end: None,
                    first_end: None,
                    retry_at: Mono(0),
                    failure: None,
                    fetched: None,
                };
                let progress = match before.remove(&partition) {
                    Some(known) if known.leader == leader && found.is_none() => known,
                    Some(known) => {
                        Progress { end: known.end, first_end: known.first_end, failure: known.failure, ..new }
                    }
                    None => new,
                };
                self.partitions.insert(partition, progress);
            }
        }
        before.keys().for_each(|gone| self.payloads.intake.works(&gone.to_string()));
        self.refresh_at = self.node.env.now().after(REFRESH_EVERY);
        Ok(())
    }

    /// Finds the offsets of the partitions that cannot be fetched yet.
    async fn locate(&mut self) {
        let unlocated = self.partitions.iter().filter(|(_, progress)| progress.step != Step::Fetch);
        for partition in Vec::from_iter(unlocated.map(|(partition, _)| partition.clone())) {
            let began = self.node.env.now();
            let Progress { leader, step, retry_at, .. } = self.partitions[&partition];
            if began < retry_at {
                continue;
            }
            match self.find_offset(&partition, leader, step).await {
                Ok(Ok(offset)) => {
                    if offset != self.offsets.of(&partition) {
                        self.offsets.set(&partition, offset);
                        self.save_at = Mono(0);
                    }
                    self.partitions.entry(partition).and_modify(|progress| progress.step = Step::Fetch);
                }
                Ok(Err(error)) => self.fail(began, &error, |of, _| *of == partition),
                Err(error) => self.fail(began, &error, |_, of| of.broker == leader.broker),
            }
        }
    }

    /// The outer error is that of the broker, and the inner one that of the partition.
    async fn find_offset(&mut self, partition: &Partition, leader: Leader, step: Step) -> Result<Result<Offset>> {
        let saved = self.offsets.of(partition);
        if saved.next < 0 {
            return Ok(self.cluster.offset(partition, leader, saved.next).await?.map(Offset::at));
        }
        if step == Step::OutOfRange {
            let oldest = self.cluster.offset(partition, leader, OLDEST).await?;
            return Ok(oldest.map(|oldest| {
                self.record_loss(&partition.topic, saved.out_of_range(oldest));
                Offset::at(oldest)
            }));
        }
        let can_tell = self.cluster.has_epochs && self.offsets.is_identified(&partition.topic);
        if !can_tell || !(0..leader.epoch).contains(&saved.epoch) {
            return Ok(Ok(saved));
        }
        let end = self.cluster.end_of_epoch(partition, leader, saved.epoch).await?;
        Ok(end.map(|end| match saved.truncated_at(end) {
            Some(offset) => {
                self.record_loss(&partition.topic, Break::Rewound);
                offset
            }
            None => saved,
        }))
    }

    /// Returns the pause that the brokers ask for.
    async fn fetch(&mut self) -> Result<Span> {
        let began = self.node.env.now();
        let mut wanted = Vec::new();
        for (partition, progress) in &self.partitions {
            if progress.step == Step::Fetch && progress.fetched.is_none() && began >= progress.retry_at {
                let offset = self.offsets.of(partition).next;
                wanted.push(Wanted { partition: partition.clone(), leader: progress.leader, offset });
            }
        }
        self.turn = (self.turn + 1) % wanted.len().max(1);
        wanted.rotate_left(self.turn);
        let wait = if std::mem::take(&mut self.is_busy) { Span::ZERO } else { IDLE_WAIT };
        let responses = self.cluster.fetch(&wanted, wait).await;
        let mut fetched = Vec::new();
        let mut throttle = Span::ZERO;
        for (broker, response) in responses {
            match response {
                Ok(response) => {
                    throttle = throttle.max(Span::from_millis(response.throttle_time_ms.into()));
                    fetched.extend(response.responses);
                }
                Err(error) => self.fail(began, &error, |_, leader| leader.broker == broker),
            }
        }
        let is_superseded = self.node.plane.is_superseded(&self.settings.name, &self.position)?;
        ensure!(!is_superseded, "another node has begun to read the source");
        for topic in fetched {
            for data in topic.partitions {
                let partition = Partition { topic: topic.topic.to_string(), index: data.partition_index };
                if let Err(error) = self.read(&partition, data).await? {
                    self.fail(self.node.env.now(), &error, |of, _| *of == partition);
                }
            }
        }
        // If the brokers have brought nothing, waiting would not bring more.
        let waits = self.is_busy;
        for topic in self.settings.topic_names() {
            self.merge(topic, waits).await?;
        }
        Ok(throttle)
    }

    /// The outer error is that of the node, and the inner one that of the partition.
    async fn read(&mut self, partition: &Partition, data: PartitionData) -> Result<Result<()>> {
        let progress = self.partitions.get_mut(partition).filter(|progress| progress.step == Step::Fetch);
        let progress = progress.with_context(|| format!("the broker has sent {partition} without a request"))?;
        if data.error_code == ResponseError::OffsetOutOfRange.code() {
            progress.step = Step::OutOfRange;
        }
        if let Err(error) = checked(data.error_code) {
            return Ok(Err(error));
        }
        progress.end = Some(if data.last_stable_offset < 0 { data.high_watermark } else { data.last_stable_offset });
        progress.first_end = progress.first_end.or(progress.end);
        let aborted = data.aborted_transactions.iter().flatten();
        let aborted = aborted.map(|of| Aborted { producer: of.producer_id.0, first_offset: of.first_offset }).collect();
        let batches = Batches::new(data.records.unwrap_or_default(), aborted);
        let fetched = Fetched::new(batches, self.offsets.of(partition).next, self.node.env.wall().as_millis());
        self.is_busy |= fetched.next_ms() > Some(i64::MIN);
        let until_ms = if self.waiting_bytes() + fetched.bytes() > WAITING_BYTES_MAX { i64::MAX } else { i64::MIN };
        self.read_until(partition, fetched, until_ms).await?;
        Ok(Ok(()))
    }

    fn waiting_bytes(&self) -> usize {
        self.partitions.values().filter_map(|progress| progress.fetched.as_ref()).map(Fetched::bytes).sum()
    }

    /// Reads the fetched records of a topic in the order of their times. With `waits`, it stops where the next record
    /// may be one that is still to be fetched.
    async fn merge(&mut self, topic: &str, waits: bool) -> Result<()> {
        let of_topic = || self.partitions.iter().filter(|(partition, _)| partition.topic == topic);
        if waits && of_topic().any(|(partition, _)| self.is_awaited(partition)) {
            return Ok(());
        }
        let next_ms = |progress: &Progress| progress.fetched.as_ref()?.next_ms();
        let heads = of_topic().filter_map(|(partition, progress)| Some((next_ms(progress)?, partition.clone())));
        let mut heads = BTreeSet::from_iter(heads);
        while let Some((_, partition)) = heads.pop_first() {
            let Some(fetched) = self.partitions.get_mut(&partition).and_then(|progress| progress.fetched.take()) else {
                continue;
            };
            self.read_until(&partition, fetched, heads.first().map_or(i64::MAX, |(time, _)| *time)).await?;
            match self.partitions.get(&partition).and_then(next_ms) {
                Some(time) => _ = heads.insert((time, partition)),
                None if self.is_awaited(&partition) => break,
                None => {}
            }
        }
        Ok(())
    }

    /// Whether a partition that works has more records than were fetched.
    fn is_awaited(&self, partition: &Partition) -> bool {
        self.partitions.get(partition).is_some_and(|progress| {
            let has_more = progress.end.is_none_or(|end| self.offsets.of(partition).next < end);
            progress.fetched.is_none() && progress.failure.is_none() && has_more
        })
    }

    /// Reads the records of a partition up to a time, and keeps the others.
    async fn read_until(&mut self, partition: &Partition, mut fetched: Fetched, last_ms: i64) -> Result<()> {
        let first_end = self.partitions.get(partition).and_then(|progress| progress.first_end);
        let mut reached = None;
        let mut failure = None;
        while fetched.next_ms().is_some_and(|time| time <= last_ms) {
            match fetched.pop() {
                Some(Item::Record(record, after)) => {
                    let is_repeat = first_end.is_some_and(|end| record.offset < end);
                    self.repeats |= is_repeat;
                    if let Some(doubt) = self.payloads.decode_record(partition, &record).await? {
                        self.note_doubt(partition, doubt, is_repeat);
                    }
                    reached = Some(after);
                }
                Some(Item::End(end)) => reached = Some(end),
                Some(Item::Unreadable { error, records, end }) => {
                    self.skip(partition, &error, records);
                    reached = Some(end);
                }
                Some(Item::Failed(error)) => failure = Some(error),
                None => {}
            }
        }
        if let Some(offset) = reached {
            self.offsets.set(partition, offset);
            self.is_busy = true;
        }
        if let Some(error) = failure {
            self.fail(self.node.env.now(), &error, |of, _| of == partition);
        } else if let Some(progress) = self.partitions.get_mut(partition) {
            if fetched.next_ms().is_some() {
                progress.fetched = Some(fetched);
            } else if progress.failure.take().is_some() {
                self.payloads.intake.works(&partition.to_string());
            }
        }
        Ok(())
    }

    fn skip(&mut self, partition: &Partition, error: &Error, records: u64) {
        let name = &self.settings.name;
        tracing::error!(name, %partition, %error, "a batch of records cannot be read; skipping it");
        let why = format!("a batch of the topic {} cannot be read: {error}", partition.topic);
        self.node.env.lose(LossKind::SourceRecords.of(name, &why), records);
        self.save_at = Mono(0);
    }

    fn note_doubt(&mut self, partition: &Partition, doubt: Doubt, is_repeat: bool) {
        if doubt == Doubt::Equal {
            if !self.recognition.counts_equal_events() {
                return;
            }
            self.offsets.note_equal_records(&partition.topic);
        }
        if is_repeat {
            self.record_doubt(doubt);
        }
    }

    fn record_doubt(&mut self, doubt: Doubt) {
        if std::mem::take(&mut self.may_repeat) {
            self.node.env.lose(LossKind::SourceRepeats.of(&self.settings.name, doubt.why()), 1);
            self.save_at = Mono(0);
        }
    }

    fn record_loss(&mut self, topic: &str, found: Break) {
        let name = &self.settings.name;
        match found {
            Break::Expired(count) => {
                let why = format!("Kafka deleted them from the topic {topic} before they were read");
                self.node.env.lose(LossKind::SourceRecords.of(name, &why), count);
            }
            Break::Rewound => {
                let why = format!("the topic {topic} was truncated or created again");
                self.node.env.lose(LossKind::SourceRewinds.of(name, &why), 1);
                self.payloads.expect_repeats();
            }
        }
        self.save_at = Mono(0);
    }

    /// The chosen partitions have failed in an attempt. Before their next one, their leaders are looked up.
    fn fail(&mut self, began: Mono, error: &Error, is_chosen: impl Fn(&Partition, Leader) -> bool) {
        let now = self.node.env.now();
        self.refresh_at = self.refresh_at.min(now.after(RETRY_AFTER));
        for (partition, progress) in &mut self.partitions {
            if is_chosen(partition, progress.leader) {
                let since = progress.failure.as_ref().map_or(began, |(since, _)| *since);
                progress.failure = Some((since, format!("{error:#}")));
                progress.retry_at = now.after(RETRY_AFTER.max(Span(now.since(began).0.saturating_mul(REST_FACTOR))));
            }
        }
    }

    fn lag(&self) -> i64 {
        let lag = |(partition, progress): (&Partition, &Progress)| {
            let next = Some(self.offsets.of(partition).next).filter(|next| *next >= 0)?;
            Some(progress.end?.saturating_sub(next).max(0))
        };
        self.partitions.iter().filter_map(lag).fold(0, i64::saturating_add)
    }

    /// Fails when no partition has worked for a while.
    async fn report(&mut self, status: &mut Status) -> Result<()> {
        let now = self.node.env.now();
        let intake = &self.payloads.intake;
        let mut lasting = Vec::new();
        for (partition, progress) in &self.partitions {
            if let Some((_, why)) = progress.failure.as_ref().filter(|(since, _)| now.since(*since) >= LASTING) {
                lasting.push((partition.to_string(), why.clone()));
            }
        }
        let is_down = lasting.len() == self.partitions.len();
        lasting.extend(self.missing.clone());
        if is_down {
            let (item, why) = lasting.first().ok_or_else(|| anyhow!("it has no topics"))?;
            bail!("{item}: {why}");
        }
        lasting.iter().for_each(|(item, why)| _ = intake.warns(item, why));
        if self.partitions.values().any(|progress| progress.failure.is_none()) {
            status.up().await;
        }
        Ok(())
    }

    async fn save_if_due(&mut self) -> Result<()> {
        if self.node.env.now() < self.save_at { Ok(()) } else { self.save().await }
    }

    /// All that was read must be stored.
    async fn save(&mut self) -> Result<()> {
        let content = record::encode(&self.offsets);
        if content != self.position.content {
            self.node.plane.save_position(&self.settings.name, &mut self.position, content.into()).await?;
            self.save_at = self.node.env.now().after(SAVE_EVERY);
        }
        Ok(())
    }
}

/// Only the node that reads knows the lag.
impl Drop for Reading<'_> {
    fn drop(&mut self) {
        let _ = self.node.metrics.source_lag.remove_label_values(&[&self.settings.name]);
    }
}
