//! Carries out what the [joined table](millpond_mesh::joined) decides: sends rows over each link, and passes those of
//! peers to their owners.

use std::collections::BTreeSet;

use bytes::Bytes;
use millpond_actors::site::rows::{self, put_of};
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    alert::Raiser,
    backoff::Backoff,
    ids::Origin,
    record,
    time::{Mono, Span},
};
use millpond_mesh::{
    commands::{self, CommandId},
    joined::{BUCKETS_AT_ONCE, Births, Change, Key, Kind, LinkId, Row, total},
    mesh::Input,
};
use millpond_query::ApiError;
use millpond_store::ReadError;
use serde::de::DeserializeOwned;

use super::{
    Mesh, MeshApi, calls,
    journal_writer::{Job, Then},
};
use crate::transport::Link;

/// The name of the calls about shared state.
pub(super) const SHARED: &str = "shared";
pub(super) const TIMEOUT: Span = Span::from_secs(10);
const COMPARE_EVERY: Span = Span::from_secs(2);

/// The response comes when they are on disk.
pub(super) const ROWS: Call<Vec<Row>, ()> = Call::message_pack(SHARED).variant("rows").within(TIMEOUT);
/// The sum of all hashes. The response has the sums of the buckets, or nothing if the receiver has the same.
pub(super) const COMPARE: Call<u64, Vec<u64>> = Call::message_pack(SHARED).variant("compare").within(TIMEOUT);
/// The hashes of the rows in these buckets.
pub(super) const LIST: Call<Bytes, BTreeSet<u64>> = Call::message_pack(SHARED).variant("list").within(TIMEOUT);
/// The sender has no more rows that the receiver needs before it acts.
pub(super) const CAUGHT_UP: Call<(), ()> = Call::message_pack(SHARED).variant("caught_up").within(TIMEOUT);

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(ROWS, async |api, from, rows| receive(&api, from, rows).await)
        .on(COMPARE, async |api, _, theirs| {
            let sums = api.node.site.rows.table().sums().to_vec();
            Ok(if total(&sums) == theirs { Vec::new() } else { sums })
        })
        .on(LIST, async |api, _, buckets| Ok(api.node.site.rows.table().hashes(&buckets).into_iter().collect()))
        .on(CAUGHT_UP, async |api, from, ()| {
            api.change(move |mesh| {
                mesh.core.caught_up(from);
                mesh.review_site();
            })
            .await
        })
}

/// A peer has introduced itself.
pub(super) fn share_with(mesh: &Mesh, peer: Origin) {
    let Some(link) = mesh.connections.link(peer).filter(|_| mesh.core.has_greeted(peer)).cloned() else { return };
    mesh.context.env.spawn(share(mesh.context.api.clone(), link));
}

/// Returns when the rows are on disk.
async fn receive(api: &MeshApi, from: Origin, rows: Vec<Row>) -> Result<(), ApiError> {
    let admitted = api.node.site.rows.table().admit(from, rows).ok_or(ApiError::Unavailable)?;
    let stored = store(api, from, admitted).await;
    api.node.site.rows.table().received(from);
    stored
}

async fn store(api: &MeshApi, from: Origin, rows: Vec<(Key, Bytes)>) -> Result<(), ApiError> {
    let node = &api.node;
    let commands: Vec<(String, commands::Entry)> = decoded(api, &rows, Kind::Command);
    if !commands.is_empty() {
        api.call(|mesh, reply| {
            mesh.merge_commands(commands.into_iter().map(|(_, entry)| entry));
            mesh.journal.insist(Job { then: Some(Then::Reply(reply)), ..Job::default() });
        })
        .await?;
    }
    let sender = Raiser { origin: from, name: api.read(move |mesh| mesh.core.name_of(from)).await? };
    api.malformed.inc_by(node.merge_rows(sender, &rows).await?);
    // After the other rows, which may tell how an alert has ended.
    let ended = rows.iter().filter(|(key, _)| key.kind == Kind::Ended);
    let (ended, malformed): (Vec<_>, Vec<_>) = ended.partition(|(key, value)| {
        key.bytes.len() == 8 && record::decode::<millpond_core::ranges::RangeSet>(value).is_ok()
    });
    api.malformed.inc_by(malformed.len() as u64);
    node.write_rows(
        ended.into_iter().map(|(key, value)| put_of(&Change::Row(key.clone(), Some(value.clone())))).collect(),
    )
    .await?;
    close_ended(api).await?;
    let states = decoded(api, &rows, Kind::Reported);
    if !states.is_empty() {
        api.call(|mesh, reply| mesh.merge_reported(states, reply)).await?;
    }
    let births = node.site.rows.table().missing_births(from);
    node.write_rows(births.iter().map(put_of).collect()).await
}

/// The rows of a kind whose keys are names.
fn decoded<T: DeserializeOwned>(api: &MeshApi, rows: &[(Key, Bytes)], kind: Kind) -> Vec<(String, T)> {
    let mut all = Vec::new();
    for (key, value) in rows.iter().filter(|(key, _)| key.kind == kind) {
        match (std::str::from_utf8(&key.bytes), record::decode(value)) {
            (Ok(name), Ok(value)) => all.push((name.to_owned(), value)),
            _ => api.malformed.inc(),
        }
    }
    all
}

/// Has their owners close the rows that have ended in the site.
async fn close_ended(api: &MeshApi) -> Result<(), ApiError> {
    let keys = api.node.site.rows.table().ended_rows();
    if keys.is_empty() {
        return Ok(());
    }
    api.node.close_rows(&keys).await?;
    let names = |kind: Kind| {
        let keys = keys.iter().filter(|key| key.kind == kind);
        Vec::from_iter(keys.map(|key| String::from_utf8_lossy(&key.bytes).into_owned()))
    };
    let commands = names(Kind::Command);
    let devices = names(Kind::Reported);
    api.call(|mesh, reply| {
        for id in commands {
            mesh.input(Input::Command(commands::Input::EndedEarlier(CommandId(id))));
        }
        let mut effects = Vec::new();
        for device in devices {
            mesh.core.forget_reported(device, &mut effects);
        }
        mesh.carry_out(effects);
        mesh.journal.insist(Job { then: Some(Then::Reply(reply)), ..Job::default() });
    })
    .await?;
    api.node.site.rows.table().closed(&keys);
    Ok(())
}

/// Ends with the link. After an error it restarts with a comparison.
async fn share(api: MeshApi, link: Link) {
    let mut retries = api.env.retries(Backoff::QUICK);
    while !link.is_closed() {
        let id = api.node.site.rows.table().link(link.peer());
        let outcome = Sender { api: &api, link: &link, id }.run().await;
        if let Err(error) = outcome {
            tracing::debug!(peer = %link.peer().short(), %error, "shared rows could not be sent to a peer");
            retries.pause().await;
        }
    }
}

struct Sender<'a> {
    api: &'a MeshApi,
    link: &'a Link,
    id: LinkId,
}

impl Sender<'_> {
    async fn run(&self) -> Result<(), ApiError> {
        let env = &self.api.env;
        let shared = &self.api.node.site.rows;
        // The node may have stopped before it had closed them.
        close_ended(self.api).await?;
        let mut compared: Mono = self.compare().await?;
        let mut has_caught_up = false;
        while !self.link.is_closed() {
            let changed = shared.changed();
            let batch = shared.table().next_batch(self.id).ok_or(ApiError::Unavailable)?;
            self.send(batch.rows).await?;
            if let Some(version) = batch.completes {
                if !std::mem::replace(&mut has_caught_up, true) {
                    calls::ask(env, self.link, CAUGHT_UP, &()).await?;
                }
                shared.confirm(self.id, version);
            }
            if shared.table().has_unsent(self.id) {
                continue;
            }
            if env.now().since(compared) >= COMPARE_EVERY {
                compared = self.compare().await?;
            } else {
                let _ = env.timeout(COMPARE_EVERY, changed).await;
            }
        }
        Ok(())
    }

    /// Finds the rows that the peer lacks. Returns when it has ended.
    async fn compare(&self) -> Result<Mono, ApiError> {
        let env = &self.api.env;
        let shared = &self.api.node.site.rows;
        let own = total(shared.table().sums());
        let sums = calls::ask(env, self.link, COMPARE, &own).await?;
        let buckets = shared.table().differing(env.now(), self.id, &sums);
        for buckets in buckets.chunks(BUCKETS_AT_ONCE) {
            let hashes = calls::ask(env, self.link, LIST, &Bytes::copy_from_slice(buckets)).await?;
            shared.table().offer(self.id, buckets, &hashes);
        }
        Ok(env.now())
    }

    fn read(&self, batch: Vec<(Key, Births)>) -> Result<Vec<Row>, ReadError> {
        let mut rows = Vec::new();
        if !batch.is_empty() {
            let reader = self.api.node.reader.snapshot()?;
            for (key, births) in batch {
                rows.extend(rows::read(&reader, &key)?.map(|value| Row::new(key, value, births)));
            }
        }
        Ok(rows)
    }

    async fn send(&self, batch: Vec<(Key, Births)>) -> Result<(), ApiError> {
        let rows = self.read(batch).map_err(|error| ApiError::Failed(error.to_string()))?;

        if !rows.is_empty() {
            calls::ask(&self.api.env, self.link, ROWS, &rows).await?;
        }
        Ok(())
    }
}

impl Drop for Sender<'_> {
    fn drop(&mut self) {
        self.api.node.site.rows.unlink(self.id);
    }
}
