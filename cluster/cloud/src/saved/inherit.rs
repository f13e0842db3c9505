//! Copies the saved state of a journal from a peer that has deleted results which this node lacks.

use std::sync::Arc;

use millpond_actors::journal::read::unreadable;
use millpond_api::calls::{Call, Handlers};
use millpond_cluster::intake::{COPIES, Place, TIMEOUT};
use millpond_core::{
    ids::{Origin, Seq},
    record::{self, Blob, Class},
};
use millpond_query::ApiError;
use millpond_store::{ReadError, Reader, RowKind};
use serde::{Deserialize, Serialize};

use super::{BODY, Body, HEAD, Head, Saved, row};
use crate::{Cloud, Context};

const PIECE_BYTES: usize = 1 << 20;

/// The state of a journal, with its body from a byte on.
pub(crate) const STATE: Call<(Place, usize), Piece> =
    Call::message_pack(COPIES).variant("state").within(TIMEOUT).bulk();

#[derive(Serialize, Deserialize)]
pub(crate) struct Piece {
    head: Head,
    /// By class: the last record that the peer has deleted.
    floors: [Seq; 4],
    /// Of the whole body.
    length: usize,
    bytes: Blob,
}

pub(crate) fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default().on(STATE, async |cloud, _, ((site, journal_id), from)| {
        let replica = cloud.context.replicas.reader(&site, journal_id).ok_or(ApiError::Unavailable)?;
        cloud
            .context
            .threads
            .unblock(move || piece(&replica, from))
            .await
            .ok_or(ApiError::Unavailable)?
            .map_err(unreadable)
    })
}

fn piece(replica: &Reader, from: usize) -> Result<Piece, ReadError> {
    let replica = replica.snapshot()?;
    let body = RowKind::CloudState.get(&replica, BODY)?.unwrap_or_else(|| record::encode(&Body::default()).into());
    let bytes = Blob(body.iter().skip(from).take(PIECE_BYTES).copied().collect());
    Ok(Piece { head: row(&replica, HEAD)?, floors: replica.floors()?, length: body.len(), bytes })
}

/// Call it before a run of the peer is stored that may lack deleted results.
pub(crate) async fn inherit(cloud: &Context, peer: Origin, place: &Place) -> Result<(), String> {
    let (theirs, mut floors) = fetch_state(cloud, peer, place).await?;
    floors[Class::Raw as usize] = Seq(0);
    let place = place.clone();
    let stored = cloud.saver.actor.run(move |saver| Box::pin(store(&saver.cloud, place, theirs, floors)));
    stored.await.map_err(|error| error.to_string())?
}

/// Runs in the actor that saves states.
async fn store(cloud: &Arc<Context>, place: Place, theirs: Saved, floors: [Seq; 4]) -> Result<(), String> {
    let (site, journal_id) = place;
    if let Some(until) = theirs.head.deleted_until {
        cloud.windows.note_gap(&site, until).await;
    }
    let context = cloud.clone();
    let name = site.clone();
    let stored = cloud.threads.write_and_wait(journal_id, move || {
        let open = context.replicas.copy(&name, journal_id)?;
        let failed = |error: ReadError| error.to_string();
        if open.reader.floors().map_err(failed)?.iter().zip(floors).all(|(own, theirs)| *own >= theirs) {
            return Ok(None);
        }
        let before = Saved::current(&open.reader).map_err(failed)?;
        let own = Saved::read(&open.reader).map_err(failed)?;
        let deleted_until = own.head.deleted_until.max(theirs.head.deleted_until);
        let mut next = if theirs.head.through > own.head.through { theirs } else { own };
        next.head.deleted_until = deleted_until;
        open.replica.lock().inherit(floors, &next.puts()).map_err(|error| error.to_string())?;
        context.windows.invalidate();
        let after = Saved::current(&open.reader).map_err(failed)?;
        Ok::<_, String>(Some((before.body.facts, after.body.facts)))
    });
    let Some((before, after)) = stored.await.ok_or("the node is stopping")?? else { return Ok(()) };
    cloud.facts.ask(move |table| table.replace(&site, &before, after)).await.map_err(|error| error.to_string())
}

async fn fetch_state(cloud: &Context, peer: Origin, place: &Place) -> Result<(Saved, [Seq; 4]), String> {
    let ask =
        async |from| cloud.links.ask_peer(peer, STATE, &(place.clone(), from)).await.map_err(|error| error.to_string());
    let Piece { head, floors, length, bytes: Blob(mut body) } = ask(0).await?;
    while body.len() < length {
        let next = ask(body.len()).await?;
        if next.head != head || next.length != length || next.bytes.0.is_empty() {
            return Err("the peer has saved another state meanwhile".to_owned());
        }
        body.extend(next.bytes.0);
    }
    Ok((Saved { head, body: record::decode(&body).map_err(|error| error.to_string())? }, floors))
}
