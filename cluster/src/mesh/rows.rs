//! Keeps the [shared rows](millpond_actors::site::rows) equal at all nodes.
//!
//! A task for each link sends every change at once. It also compares hashes with the peer and sends what differs. That
//! brings a new or returning node up to date, and passes rows on between nodes that have no link to each other.

use std::collections::BTreeSet;

use bytes::Bytes;
use millpond_actors::{
    DataPlaneHandle,
    site::rows::{BUCKETS, Key, Kind, Outgoing, Row},
};
use millpond_core::{
    alert::{Glimpse, Raiser},
    ids::{Origin, Seq},
    learned::FleetPart,
    record,
    time::{Mono, Span},
};
use millpond_env::Env;
use millpond_proto::{
    commands::{self, CommandId, Entry},
    mesh::Input,
};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::oneshot;

use super::{
    Mesh, MeshMsg,
    journal_writer::{Job, Then},
    outlook::until_current,
    peer_requests::{ask_packed, concurrently, respond_packed},
};
use crate::transport::{Link, Replies};

/// The name of these requests.
pub(super) const SHARED: &str = "shared";
const COMPARE_EVERY: Span = Span::from_secs(2);
/// Rows that the peer did not want are offered again after this time.
const OFFER_AGAIN: Span = Span::from_secs(300);
const AGAIN_AFTER: Span = Span::from_millis(500);
const TIMEOUT: Span = Span::from_secs(10);
/// How long a device waits for what peers know about its commands.
const CHECK_TIMEOUT: Span = Span::from_secs(1);
/// Approximate maximum number of bytes of rows in a request.
const BATCH_BYTES: usize = 256 << 10;
const BUCKETS_AT_ONCE: usize = 32;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Shared {
    /// The response comes when they are on disk.
    Rows(Vec<Row>),
    /// The sum of all hashes. The response has the sums of the buckets, or nothing if the receiver has the same.
    Compare(u64),
    /// The response has the hashes of the rows in these buckets.
    List(Bytes),
    /// The sender has no more rows for the receiver.
    CaughtUp,
    /// The response has those of these commands that have an outcome.
    Commands(Vec<CommandId>),
    Glimpse(Glimpse),
    Fleets(Vec<FleetPart>),
    OpenPanes {
        version: u64,
        panes: Bytes,
    },
}

/// Sends a message that may be lost.
pub(super) fn tell(env: &Env, links: Vec<Link>, message: &Shared) {
    let body = Bytes::from(record::encode(message));
    for link in links {
        let (timer, body) = (env.clone(), body.clone());
        env.spawn(async move { drop(ask_packed::<()>(&timer, &link, TIMEOUT, SHARED, body).await) });
    }
}

impl Mesh {
    pub(super) fn sharing_links(&self) -> Vec<Link> {
        self.connections.links_to(&self.core.sharing_peers())
    }

    /// A peer has introduced itself.
    pub(super) fn share_rows_with(&mut self, peer: Origin) {
        let Some(link) = self.connections.link(peer).filter(|_| self.core.has_duties(peer)).cloned() else { return };
        self.context.env.spawn(share(self.context.node.clone(), link));
        self.review_site();
    }

    pub(super) fn shared_by(&mut self, from: Origin, body: &[u8], replies: Replies) {
        let Ok(message) = record::decode(body) else { return self.reject(replies) };
        let node = self.context.node.clone();
        let unreadable = |error: millpond_store::ReadError| ApiError::Failed(error.to_string());
        match message {
            Shared::Rows(rows) => return self.take_rows(from, rows, replies),
            Shared::Compare(theirs) => {
                let sums = node
                    .site
                    .rows
                    .sums(&node.reader)
                    .map(|sums| if total(&sums) == theirs { Vec::new() } else { sums });
                return node.env.spawn(respond_packed(replies, sums.map_err(unreadable)));
            }
            Shared::List(buckets) => {
                let rows = node.site.rows.hashes(&buckets[..buckets.len().min(BUCKETS_AT_ONCE)]);
                return node
                    .env
                    .spawn(respond_packed(replies, Ok(Vec::from_iter(rows.into_iter().map(|(_, hash)| hash)))));
            }
            Shared::Commands(ids) => {
                let entries = ids.iter().take(commands::OPEN_MAX).filter_map(|id| self.core.commands().entry(id));
                let finished: Vec<Entry> = entries.filter(|entry| entry.status.is_final()).cloned().collect();
                return node.env.spawn(respond_packed(replies, Ok(finished)));
            }
            Shared::CaughtUp => {
                self.core.caught_up(from);
                self.review_site();
            }
            Shared::Glimpse(glimpse) => node.show_glimpse(from, glimpse),
            Shared::Fleets(parts) => drop(self.sharing.fleets.insert(from, parts)),
            Shared::OpenPanes { version, panes } => {
                let journal = self.core.links().hello_of(from).map(|hello| (from, hello.incarnation));
                journal.into_iter().for_each(|journal| node.merge_panes(journal, Seq(version), &panes));
            }
        }
        node.env.spawn(respond_packed(replies, Ok(())));
    }

    fn take_rows(&mut self, peer: Origin, rows: Vec<Row>, replies: Replies) {
        // While the disk is full, the repetitions of a request would fill the memory.
        if !self.sharing.storing.insert(peer) {
            return self.context.env.spawn(respond_packed::<()>(replies, Err(ApiError::Unavailable)));
        }
        let (node, actor) = (self.context.node.clone(), self.context.actor.clone());
        let from = Raiser { origin: peer, name: self.core.name_of(peer) };
        self.context.env.spawn(async move {
            let commands = rows.iter().filter(|row| row.kind() == Some(Kind::Command));
            let commands: Vec<Entry> = commands.filter_map(|row| record::decode(&row.value).ok()).collect();
            let store = async {
                let (reply, saved) = oneshot::channel();
                if commands.is_empty() {
                    let _ = reply.send(Ok(()));
                } else {
                    let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| {
                        mesh.merge_commands(commands);
                        mesh.journal.insist(Job { then: Some(Then::Reply(reply)), ..Job::default() });
                    })));
                }
                node.merge_rows(from, &rows).await && saved.await.is_ok()
            };
            let is_stored = node.site.rows.receive(&rows, store).await;
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| _ = mesh.sharing.storing.remove(&peer))));
            respond_packed(replies, is_stored.then_some(()).ok_or(ApiError::Unavailable)).await;
        });
    }

    pub(super) fn merge_commands(&mut self, entries: impl IntoIterator<Item = Entry>) {
        entries.into_iter().for_each(|entry| self.input(Input::Command(commands::Input::Merge(entry))));
    }

    /// Gets the outcomes that are still on their way from peers.
    pub(super) fn check_commands(&self, device: String, ids: &[CommandId]) {
        let (node, actor) = (self.context.node.clone(), self.context.actor.clone());
        let (links, body) = (self.sharing_links(), Bytes::from(record::encode(&Shared::Commands(ids.to_vec()))));
        self.context.env.spawn(async move {
            let outcomes = concurrently(&node.env, links, |link| {
                let (env, body) = (node.env.clone(), body.clone());
                async move { ask_packed::<Vec<Entry>>(&env, &link, CHECK_TIMEOUT, SHARED, body).await.unwrap_or_default() }
            });
            let outcomes = outcomes.await;
            until_current(&node).await;
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| {
                mesh.merge_commands(outcomes.into_iter().flatten());
                mesh.input(Input::CommandsChecked(device));
            })));
        });
    }
}

fn total(sums: &[u64]) -> u64 {
    sums.iter().fold(0, |total, sum| total.wrapping_add(*sum))
}

/// Ends with the link. After an error it restarts with a comparison.
async fn share(node: DataPlaneHandle, link: Link) {
    while !link.is_closed() {
        let outcome = match node.site.rows.link(&node.reader, link.peer()) {
            Ok(outgoing) => Sender { node: &node, link: &link, outgoing, offered: [None; BUCKETS] }.run().await,
            Err(error) => Err(ApiError::Failed(error.to_string())),
        };
        if let Err(error) = outcome {
            tracing::debug!(peer = %link.peer().short(), %error, "alerts and commands could not be sent to a peer");
            node.env.sleep(AGAIN_AFTER).await;
        }
    }
}

struct Sender<'a> {
    node: &'a DataPlaneHandle,
    link: &'a Link,
    outgoing: Outgoing<'a>,
    /// For each bucket, the sums of both nodes when its rows were last sent, and the time. They may differ for good, for
    /// example when the nodes keep alerts for different times.
    offered: [Option<(u64, u64, Mono)>; BUCKETS],
}

impl Sender<'_> {
    async fn run(&mut self) -> Result<(), ApiError> {
        let (env, mut compared) = (&self.node.env, None::<Mono>);
        while !self.link.is_closed() {
            let (changed, version) = self.outgoing.take().ok_or(ApiError::Unavailable)?;
            self.send(changed).await?;
            if compared.is_none_or(|at| env.now().since(at) >= COMPARE_EVERY) {
                self.compare().await?;
                if compared.replace(env.now()).is_none() {
                    self.ask::<()>(&Shared::CaughtUp).await?;
                }
            }
            self.outgoing.confirm(version);
            let _ = env.timeout(COMPARE_EVERY, self.outgoing.changed()).await;
        }
        Ok(())
    }

    async fn compare(&mut self) -> Result<(), ApiError> {
        let own = self.node.site.rows.sums(&self.node.reader).map_err(|error| ApiError::Failed(error.to_string()))?;
        let theirs: Vec<u64> = self.ask(&Shared::Compare(total(&own))).await?;
        let (now, mut buckets) = (self.node.env.now(), Vec::new());
        for (bucket, ((own, theirs), offered)) in (0..=u8::MAX).zip(own.into_iter().zip(theirs).zip(&mut self.offered))
        {
            let was_offered = offered.is_some_and(|(a, b, at)| (a, b) == (own, theirs) && now.since(at) < OFFER_AGAIN);
            if own != theirs && own != 0 && !was_offered {
                *offered = Some((own, theirs, now));
                buckets.push(bucket);
            }
        }
        let mut different = BTreeSet::new();
        for buckets in buckets.chunks(BUCKETS_AT_ONCE) {
            let theirs: BTreeSet<u64> = self.ask(&Shared::List(Bytes::copy_from_slice(buckets))).await?;
            let own = self.node.site.rows.hashes(buckets).into_iter();
            different.extend(own.filter(|(_, hash)| !theirs.contains(hash)).map(|(key, _)| key));
        }
        self.send(different).await
    }

    async fn send(&self, keys: BTreeSet<Key>) -> Result<(), ApiError> {
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            while bytes < BATCH_BYTES
                && let Some(key) = keys.next()
            {
                let row = Row::read(&self.node.reader, &key).map_err(|error| ApiError::Failed(error.to_string()))?;
                bytes += row.as_ref().map_or(0, |row| row.key.len() + row.value.len());
                rows.extend(row);
            }
            if !rows.is_empty() {
                self.ask::<()>(&Shared::Rows(rows)).await?;
            }
        }
        Ok(())
    }

    async fn ask<T: DeserializeOwned>(&self, message: &Shared) -> Result<T, ApiError> {
        ask_packed(&self.node.env, self.link, TIMEOUT, SHARED, record::encode(message).into()).await
    }
}
