//! Routes: rejected input. A dead letter belongs to one node, and each node lists those of all.
//!
//! In a site of several nodes, an identifier has a tag of its node above the node's own number. It fits the integers of
//! JavaScript. An identifier without a tag is one of the node that is asked.

use millpond_api::{
    dead_letters::{DeadLetter, DeadLetterQuery, DeadLetters, Replay, Replayed, reason},
    peers::Peer,
};
use millpond_core::{dead_letter::Reason, ids::device_hash, time::Timestamp};
use millpond_query::{ApiError, budget::Meter, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Access::{Admin, Viewer},
    Call, LIMIT, OptionalBody, Problem, Route, Server, endpoint, endpoint_with_body, limit, may_replay, param, peers,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    #[serde(default, deserialize_with = "reason")]
    reason: Option<Reason>,
    device: Option<String>,
    after: Option<u64>,
    limit: Option<usize>,
}

const NUMBER_BITS: u32 = 37;

/// What each node lists.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Selection {
    reason: Option<Reason>,
    device: Option<String>,
    /// The identifier of the last one on the page before, and when that was received.
    after: Option<(u64, i64)>,
    limit: usize,
}

/// What each node resubmits.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Resubmission {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<String>,
    ids: Option<Vec<u64>>,
    reason: Option<Reason>,
}

fn tag_of(node: &Peer) -> u64 {
    1 + device_hash(&node.origin.to_string()) % u64::from(u16::MAX)
}

/// The tag and the number.
fn parts(id: u64) -> (u64, u64) {
    (id >> NUMBER_BITS, id & ((1 << NUMBER_BITS) - 1))
}

fn tagged(node: &Peer, id: u64) -> u64 {
    if parts(id).0 == 0 { tag_of(node) << NUMBER_BITS | id } else { id }
}

async fn list(call: Call) -> Result<DeadLetters, Problem> {
    selected(&call, call.params()?).await
}

/// Those of all nodes that no format could read.
pub(super) async fn malformed(call: &Call, limit: usize) -> Result<DeadLetters, Problem> {
    selected(call, Asked { reason: Some(Reason::Malformed), device: None, after: None, limit: Some(limit) }).await
}

async fn selected(call: &Call, Asked { reason, device, after, limit: lines }: Asked) -> Result<DeadLetters, Problem> {
    let server = call.server();
    let (me, meter) = (call.node().peers.me(), call.meter()?);
    let mut selection = Selection { reason, device, after: None, limit: limit(lines) };
    if let Some(id) = after.map(|id| tagged(&me, id)) {
        let mut received = received_at(server, id).await?;
        if parts(id).0 != tag_of(&me) {
            let answers = server.ask_peers(peers::RECEIVED_AT, &id).await?;
            received = answers.given.into_iter().find_map(|(_, received)| received);
        }
        // When it was deleted, or its node does not respond, the other nodes begin again, which misses nothing.
        selection.after = Some((id, received.unwrap_or_default()));
    }
    let own = here(server, selection.clone(), meter.clone()).await?;
    let answers = server.ask_peers(peers::DEAD_LETTERS, &selection).await?;
    if answers.given.is_empty() && answers.missing.is_empty() {
        return Ok(DeadLetters { dead_letters: own, warnings: Warnings::default() });
    }
    meter.add(answers.given.iter().flat_map(|(_, letters)| letters).map(DeadLetter::memory_bytes).sum())?;
    let (warnings, mut dead_letters) = (answers.warnings("dead letters"), Vec::new());
    for (node, letters) in answers.given.into_iter().chain([(me, own)]) {
        dead_letters.extend(letters.into_iter().map(|letter| DeadLetter { id: tagged(&node, letter.id), ..letter }));
    }
    dead_letters.sort_by_key(|letter| (letter.received, letter.id));
    dead_letters.truncate(selection.limit);
    Ok(DeadLetters { dead_letters, warnings })
}

pub(crate) async fn here(server: &Server, selection: Selection, meter: Meter) -> Result<Vec<DeadLetter>, ApiError> {
    let (Selection { reason, device, after, limit }, me) = (selection, server.node.peers.me());
    let mut asked = DeadLetterQuery { reason, device, after: None, since: None, limit, meter };
    match after.map(|(id, received)| (parts(id), received)) {
        Some(((tag, number), _)) if tag == tag_of(&me) => asked.after = Some(number),
        Some(((tag, _), received)) => {
            asked.since = Some(Timestamp::from_millis(received.saturating_add((tag_of(&me) < tag).into())))
        }
        None => {}
    }
    let letters = server.node.dead_letters.dead_letters(asked).await?;
    Ok(letters.into_iter().map(|letter| DeadLetter { node: me.name.clone(), ..letter }).collect())
}

/// `None` when this node does not have the dead letter.
pub(crate) async fn received_at(server: &Server, id: u64) -> Result<Option<i64>, ApiError> {
    let (tag, number) = parts(id);
    if tag != tag_of(&server.node.peers.me()) {
        return Ok(None);
    }
    let asked = DeadLetterQuery { after: number.checked_sub(1), limit: 1, ..DeadLetterQuery::default() };
    let found = server.node.dead_letters.dead_letters(asked).await?;
    Ok(found.first().filter(|letter| letter.id == number).map(|letter| letter.received))
}

#[derive(Serialize, JsonSchema)]
struct ReplayedInSite {
    #[serde(flatten)]
    replayed: Replayed,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    warnings: Warnings,
}

async fn replay(
    call: Call,
    OptionalBody(Replay { format, ids, reason }): OptionalBody<Replay>,
) -> Result<ReplayedInSite, Problem> {
    let me = call.node().peers.me();
    if let Some(name) = &format {
        if !call.node().ingest.conventions().formats().contains_key(name) {
            return Err(ApiError::Invalid(format!("there is no format `{name}`")).into());
        }
        if ids.is_none() {
            return Err(
                ApiError::Invalid("`format` needs `ids`, because other payloads may fit it by chance".into()).into()
            );
        }
    }
    let wanted =
        Resubmission { format, ids: ids.map(|ids| ids.into_iter().map(|id| tagged(&me, id)).collect()), reason };
    let mut all = replay_here(call.server(), &wanted).await?;
    let answers = call.server().ask_peers(peers::REPLAY, &wanted).await?;
    for (_, theirs) in &answers.given {
        all += *theirs;
    }
    Ok(ReplayedInSite { replayed: all, warnings: answers.warnings("dead letters") })
}

pub(crate) async fn replay_here(server: &Server, wanted: &Resubmission) -> Result<Replayed, ApiError> {
    let own = tag_of(&server.node.peers.me());
    let numbers = |ids: &Vec<u64>| {
        ids.iter().map(|id| parts(*id)).filter(|(tag, _)| *tag == own).map(|(_, number)| number).collect()
    };
    let may_send = |letter: &_, device: &_| may_replay(&server.auth, letter, device);
    let wanted = Replay { format: wanted.format.clone(), ids: wanted.ids.as_ref().map(numbers), reason: wanted.reason };
    server.node.dead_letters.replay_dead_letters(wanted, &may_send, Some(&*server.node.configuration)).await
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/dead-letters",
            Viewer,
            "Lists the rejected input of all nodes with the reasons, oldest first.",
            list,
        )
        .params(
            const {
                &[
                    param("reason", "Only this reason, such as out_of_range."),
                    param("device", "Only this device."),
                    param("after", "Only dead letters after the one with this identifier."),
                    LIMIT,
                ]
            },
        ),
        endpoint_with_body(
            "post",
            "/v1/dead-letters/replay",
            Admin,
            "Resubmits dead letters. Those that are accepted are deleted from the list.",
            replay,
        ),
    ]
}
