//! Imports what versions up to 0.3 have stored. Rows are deleted in the transaction that writes their facts, so a start
//! continues where the last one was interrupted. The retained messages of local topics keep this form.
//!
//! | table | key | value |
//! |---|---|---|
//! | retained | topic | a [`SavedMessage`]. Version 0.1.0 wrote the QoS and the payload |
//! | | 0xff, topic | a deletion, as an empty message |
//! | sessions | number, 0 | [`Head`] |
//! | | number, 1, filter | [`Options`] |
//! | | number, 2, packet identifier | nothing: the client has published it with QoS 2 and not released it yet |
//! | | number, 3, position | a message, or nothing when the client has it and only its PUBCOMP is missing |
//! | | number, 4 | needless now |
//! | | 0xff, 0, node | [`Held`]: this node has a copy of that peer's sessions |
//! | | 0xff, 1, node, generation, a key as above | a row of that copy |
//!
//! Numbers are big-endian. Times are those of [`Store::age_ms`](super::Store::age_ms).

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use millpond_broker::{
    Body, Client, Deadline, EarlierMessage, EarlierSession, Message, Options, Site, Stamp, Will, topic,
};
use millpond_core::{
    ids::Origin,
    limits::MQTT_INFLIGHT_OUT_MAX,
    record::{self, Hlc},
    time::Span,
};
use millpond_query::budget::UNKNOWN;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    Row, Unreadable, Voucher,
    hub::{Hub, State},
    store::{BrokerTable, Page, Pages},
};
use crate::auth::Credential;

/// Begins the keys that are neither a topic nor of an own session.
const OTHER: u8 = 0xff;
const HEAD: u8 = 0;
const SUBSCRIPTION: u8 = 1;
const RECEIVED: u8 = 2;
const MESSAGE: u8 = 3;

#[derive(Debug, Serialize, Deserialize)]
struct SavedMessage {
    topic: Arc<str>,
    payload: Bytes,
    qos: u8,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    retain: bool,
    #[serde(default, skip_serializing_if = "Bytes::is_empty")]
    properties: Bytes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_ms: Option<i64>,
    /// The filter of the shared subscription for which the client gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<Arc<str>>,
    /// The login that pays for a retained message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retainer: Option<Arc<str>>,
    /// Orders the retained messages of a topic in a site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    stamp: Option<SavedStamp>,
    /// The start of the node at which it was published, its number there, and that of the one before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<(u64, u64, u64)>,
}

/// A reading of a hybrid clock, and the node that took it.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct SavedStamp(u64, Origin);

/// A session without its subscriptions and messages.
#[derive(Debug, Serialize, Deserialize)]
struct Head {
    client: Arc<str>,
    login: Arc<str>,
    expiry_s: u32,
    keep_alive_s: u16,
    /// When the session ends; unset while its client is connected.
    #[serde(default)]
    ends_ms: Option<i64>,
    #[serde(default)]
    will: Option<SavedWill>,
    #[serde(default)]
    will_ms: Option<i64>,
    #[serde(default)]
    tenure: Tenure,
    /// Set when only its messages count, because the session is at that node.
    #[serde(default)]
    at: Option<Origin>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Tenure {
    /// When the client last connected.
    connected: SavedStamp,
}

#[derive(Debug, Serialize, Deserialize)]
struct SavedWill {
    topic: Arc<str>,
    payload: Bytes,
    qos: u8,
    retain: bool,
    properties: Bytes,
    expires_s: Option<u32>,
    delay_s: u32,
    #[serde(default)]
    retainer: Option<Arc<str>>,
    login: Arc<str>,
    #[serde(default)]
    credential: Option<Arc<Credential>>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
struct Held {
    node: Origin,
    generation: u64,
    /// How far the clock of the node's store is behind this one's.
    behind_ms: i64,
}

/// Where the rows of sessions are.
struct Source {
    prefix: Vec<u8>,
    behind_ms: i64,
}

impl SavedStamp {
    fn time(self) -> u64 {
        let ms = Hlc(self.0).wall_ms() as u64;
        (ms.saturating_mul(1_000_000).saturating_add(self.0 & 0xffff)).min(i64::MAX as u64 / 2)
    }
}

impl From<SavedWill> for Will {
    fn from(saved: SavedWill) -> Will {
        let SavedWill { topic, payload, qos, retain, properties, expires_s, delay_s, retainer, login, credential } =
            saved;
        let voucher = Voucher { name: login, login: retainer.unwrap_or_else(|| UNKNOWN.into()), credential };
        Will {
            message: Message { topic, body: Arc::new(Body { payload, properties }), qos, retain, expires: None },
            valid_for: expires_s.map(seconds),
            delay: seconds(delay_s),
            voucher: voucher.encode(),
        }
    }
}

fn seconds(count: u32) -> Span {
    Span::from_secs(count.into())
}

fn deletion(table: BrokerTable, key: Vec<u8>) -> Row {
    Row { table, key, value: None }
}

impl Hub {
    /// It does not wait for the disk unless very much is to be written.
    pub(super) async fn import(self: &Arc<Hub>) -> Result<(), Unreadable> {
        self.import_retained().await?;
        let sessions = self.import_sessions(&Source { prefix: Vec::new(), behind_ms: 0 }).await?;
        if sessions > 0 {
            tracing::info!(sessions, "converted the MQTT sessions of an earlier version");
        }
        let mut pages = Pages::of(BrokerTable::Sessions, &[OTHER]);
        let mut nodes = BTreeSet::new();
        while let Some(page) = pages.next(&*self.store).await? {
            nodes.extend(page.iter().filter_map(|(key, _)| Some(Origin(*key.get(2..)?.first_chunk()?))));
        }
        self.state.lock().copies = nodes.into_iter().collect();
        Ok(())
    }

    /// A peer imports its sessions itself when it is upgraded. Their copy is needed only if it is down or removed before.
    pub(super) fn review_copies(self: &Arc<Hub>, site: &Site, absent: &BTreeSet<Origin>) {
        let mut state = self.state.lock();
        let State { copies, machine, .. } = &mut *state;
        for node in
            copies.extract_if(.., |node| absent.contains(node) || site.up.contains(node) && machine.has_heard(*node))
        {
            let hub = self.clone();
            let is_needed = absent.contains(&node);
            self.spawn(async move {
                if hub.finish_copy(node, is_needed).await.is_err() {
                    tracing::error!(node = %node.short(), "the copy of a peer's MQTT sessions cannot be read");
                }
            });
        }
    }

    /// The row of a retained message on a local topic.
    pub(super) fn retained_row(&self, topic: &str, value: Option<&(Message, Arc<str>)>) -> Row {
        let saved = |(message, login): &(Message, Arc<str>)| SavedMessage {
            topic: message.topic.clone(),
            payload: message.body.payload.clone(),
            qos: message.qos,
            retain: true,
            properties: message.body.properties.clone(),
            expires_ms: message.expires.map(|at| self.store.age_ms() + at.time().since(self.env.now()).as_millis()),
            group: None,
            retainer: Some(login.clone()),
            stamp: None,
            id: None,
        };
        let value = value.map(|value| record::encode(&saved(value)).into());
        Row { table: BrokerTable::Retained, key: topic.as_bytes().to_vec(), value }
    }

    async fn import_retained(self: &Arc<Hub>) -> Result<(), Unreadable> {
        let mut pages = Pages::of(BrokerTable::Retained, b"");
        while let Some(page) = pages.next(&*self.store).await? {
            let read = |(key, value): (Vec<u8>, Bytes)| Some((self.read_retained(&key, &value)?, key));
            let all = Vec::from_iter(page.into_iter().filter_map(read));
            self.change(|state| {
                for ((message, login, stamp), key) in all {
                    if state.machine.import_retained(message, login, stamp) {
                        state.rows.push_back(deletion(BrokerTable::Retained, key));
                    }
                }
            })
            .await;
        }
        Ok(())
    }

    fn read_retained(&self, key: &[u8], value: &Bytes) -> Option<(Message, Arc<str>, Option<Stamp>)> {
        if let (Some(qos @ 0..=2), Ok(name)) = (value.first(), std::str::from_utf8(key)) {
            return topic::is_topic(name)
                .then(|| (Message::new(name, value.slice(1..), *qos, true), UNKNOWN.into(), None));
        }
        let saved: SavedMessage = self.decode(BrokerTable::Retained, key, value)?;
        let login = saved.retainer.clone().unwrap_or_else(|| UNKNOWN.into());
        let stamp = saved.stamp.map(|stamp| Stamp::imported(stamp.time(), stamp.1));
        Some((Message { retain: true, ..self.message_of(saved, 0)? }, login, stamp))
    }

    async fn finish_copy(self: &Arc<Hub>, node: Origin, is_needed: bool) -> Result<(), Unreadable> {
        let held_key = [&[OTHER, 0][..], &node.0].concat();
        let rows = [&[OTHER, 1][..], &node.0].concat();
        let held = Pages::of(BrokerTable::Sessions, &held_key).next(&*self.store).await?.unwrap_or_default();
        let held = held.first().and_then(|(key, value)| self.decode::<Held>(BrokerTable::Sessions, key, value));
        if let Some(Held { node, generation, behind_ms }) = held.filter(|_| is_needed) {
            let source = Source { prefix: [&rows[..], &generation.to_be_bytes()].concat(), behind_ms };
            let sessions = self.import_sessions(&source).await?;
            tracing::info!(node = %node.short(), sessions, "took over the MQTT sessions of an absent node");
        }
        self.delete_rows(&held_key).await?;
        self.delete_rows(&rows).await
    }

    /// Returns their number.
    async fn import_sessions(self: &Arc<Hub>, source: &Source) -> Result<usize, Unreadable> {
        let mut from = source.prefix.clone();
        let mut count = 0;
        loop {
            let first = self.store.read(BrokerTable::Sessions, from, 1).await?.into_iter().next();
            let Some((key, value)) = first else { return Ok(count) };
            let number = key.strip_prefix(&source.prefix[..]).and_then(<[u8]>::first_chunk::<8>);
            let Some(number) = number.filter(|number| number[0] != OTHER) else { return Ok(count) };
            let start = [&source.prefix[..], number].concat();
            from = [&start[..], &[OTHER]].concat();
            // Only the rows of a session that has ended have no head. One that cannot be decoded stays.
            if key[start.len()..] != [HEAD] {
                self.delete_rows(&start).await?;
            } else if let Some(head) = self.decode::<Head>(BrokerTable::Sessions, &key, &value) {
                count += usize::from(head.at.is_none());
                self.import_session(&start, head, source.behind_ms).await?;
            }
        }
    }

    /// `start` begins the keys of its rows.
    async fn import_session(self: &Arc<Hub>, start: &[u8], mut head: Head, behind_ms: i64) -> Result<(), Unreadable> {
        let client = Client::new(head.client.clone(), head.login.clone());
        let key_of = |part: u8| [start, &[part]].concat();
        let is_here = head.at.is_none();
        if is_here {
            let subscriptions = self.rows(&key_of(SUBSCRIPTION)).await?;
            let received = self.rows(&key_of(RECEIVED)).await?;
            let subscription = |(key, value): &(Vec<u8>, Bytes)| {
                let filter = std::str::from_utf8(&key[start.len() + 1..]).ok()?;
                let options: Options = self.decode(BrokerTable::Sessions, key, value)?;
                topic::is_filter(topic::pattern(filter)).then(|| (filter.into(), options))
            };
            let deadline = |ms: i64| self.deadline(ms.saturating_add(behind_ms));
            let session = EarlierSession {
                client: client.clone(),
                connected: head.tenure.connected.time(),
                keep_alive: seconds(head.keep_alive_s.into()),
                expiry: seconds(head.expiry_s),
                expires: head.ends_ms.map(deadline),
                will: head.will.take().map(|will| Arc::new(will.into())),
                will_at: head.will_ms.map(deadline),
                subscriptions: subscriptions.iter().filter_map(subscription).collect(),
                received: received.iter().filter_map(|(key, _)| Some(u16::from_be_bytes(*key.last_chunk()?))).collect(),
            };
            head.at = Some(self.me);
            let row =
                Row { table: BrokerTable::Sessions, key: key_of(HEAD), value: Some(record::encode(&head).into()) };
            self.change(|state| {
                if !state.machine.has_session(&client) {
                    state.machine.import_session(session);
                }
                state.rows.push_back(row);
            })
            .await;
        }
        let may_have_sent = if head.at == Some(self.me) { MQTT_INFLIGHT_OUT_MAX } else { 0 };
        self.import_messages(&key_of(MESSAGE), &client, may_have_sent, behind_ms).await?;
        self.delete_rows(start).await
    }

    /// The first `may_have_sent` keep the packet identifiers that followed from their positions.
    async fn import_messages(
        self: &Arc<Hub>,
        prefix: &[u8],
        client: &Client,
        mut may_have_sent: usize,
        behind_ms: i64,
    ) -> Result<(), Unreadable> {
        let mut pages = Pages::of(BrokerTable::Sessions, prefix);
        while let Some(page) = pages.next(&*self.store).await? {
            let mut messages = Vec::new();
            for (key, value) in &page {
                let position = key.last_chunk().map_or(0, |position| u64::from_be_bytes(*position));
                let sent_as = (may_have_sent > 0).then_some((position % 0x7fff) as u16 + 1);
                may_have_sent = may_have_sent.saturating_sub(1);
                if value.is_empty() {
                    messages.push(EarlierMessage { message: None, group: None, name: None, sent_as });
                } else if let Some(saved) = self.decode::<SavedMessage>(BrokerTable::Sessions, key, value) {
                    let group = saved.group.clone();
                    let name =
                        saved.id.map(|(run, number, _)| run.wrapping_add(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
                    let earlier = |message| EarlierMessage { message: Some(message), group, name, sent_as };
                    messages.extend(self.message_of(saved, behind_ms).map(earlier));
                } else {
                    tracing::error!(client = %client.id(), "a waiting message of an earlier version cannot be read");
                }
            }
            self.change(|state| {
                messages.into_iter().for_each(|message| state.machine.import_message(client, message));
                state.rows.extend(page.into_iter().map(|(key, _)| deletion(BrokerTable::Sessions, key)));
            })
            .await;
        }
        Ok(())
    }

    async fn rows(&self, prefix: &[u8]) -> Result<Page, Unreadable> {
        let mut pages = Pages::of(BrokerTable::Sessions, prefix);
        let mut all = Vec::new();
        while let Some(page) = pages.next(&*self.store).await? {
            all.extend(page);
        }
        Ok(all)
    }

    async fn delete_rows(self: &Arc<Hub>, prefix: &[u8]) -> Result<(), Unreadable> {
        let mut pages = Pages::of(BrokerTable::Sessions, prefix);
        while let Some(page) = pages.next(&*self.store).await? {
            let rows = page.into_iter().map(|(key, _)| deletion(BrokerTable::Sessions, key));
            self.change(|state| state.rows.extend(rows)).await;
        }
        Ok(())
    }

    /// The facts and the rows of a change are written together.
    async fn change(self: &Arc<Hub>, change: impl FnOnce(&mut State)) {
        self.act(|state, _| {
            change(state);
            if !state.rows.is_empty() {
                state.machine.force_write();
            }
        });
        self.until(|state| !state.machine.is_congested()).await;
    }

    fn decode<T: DeserializeOwned>(&self, table: BrokerTable, key: &[u8], value: &[u8]) -> Option<T> {
        record::decode(value).inspect_err(|_| self.store.report_unreadable(table, key, value)).ok()
    }

    /// `None` for a message of the node whose topic no client could use.
    fn message_of(&self, saved: SavedMessage, behind_ms: i64) -> Option<Message> {
        let SavedMessage { topic, payload, qos, retain, properties, expires_ms, .. } = saved;
        let expires = expires_ms.map(|at| self.deadline(at.saturating_add(behind_ms)));
        let body = Arc::new(Body { payload, properties });
        topic::is_topic(&topic).then_some(Message { topic, body, qos: qos.min(2), retain, expires })
    }

    /// Times that have passed become the present.
    fn deadline(&self, age_ms: i64) -> Deadline {
        let left_ms = age_ms.saturating_sub(self.store.age_ms()).clamp(0, i64::MAX / 1_000_000);
        Deadline::at(self.env.now().after(Span::from_millis(left_ms)))
    }
}
