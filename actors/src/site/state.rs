//! Changes, reads and publishes the [state of applications](millpond_mesh::state).
//!
//! One task makes all changes of a node. It takes those that have arrived during the last commit, applies them in order, and
//! commits them together. So `If-Match` holds, and many changes share one sync and one message to each peer.

mod ids;
mod round;

use std::{ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_api::{
    Publisher, Reach,
    state::{Paths, Rival, State, StateChange, topic_of},
};
use millpond_core::time::{Span, Timestamp};
use millpond_mesh::{
    joined::Kind,
    state::{Row, Writer},
};
use millpond_query::{ApiError, budget::Meter};
use millpond_store::{Reader, RowKind, Rows};
use rand::RngExt;
use tokio::sync::{mpsc, oneshot};

use self::round::Round;
use super::mirrors::MirrorKey;
use crate::{DataPlaneHandle, journal::read::unreadable};

/// By path.
const STATES: Rows<Row> = Rows::new(RowKind::State);
const ROUND_CHANGES_MAX: usize = 1024;
/// A node that has just joined learns the format level from its peers. Changes wait so long for that.
const LEVEL_WAIT: Span = Span::from_secs(5);
const LEVEL_POLL: Span = Span::from_millis(50);
/// A wall clock that moves by more against the monotonic one may show that the node's memory was restored.
const CLOCK_STEP_MIN: Span = Span::from_secs(2);
/// A row takes about so many times its stored size when it is decoded and shown.
const DECODED: usize = 8;

/// The way to the task that makes the changes. Listeners limit how many wait.
#[derive(Clone)]
pub struct Changes(mpsc::UnboundedSender<Request>);

struct Request {
    login: Arc<str>,
    path: String,
    change: StateChange,
    reply: oneshot::Sender<Result<State, ApiError>>,
}

impl Changes {
    /// With the work that must run as long as the node does.
    pub fn new(plane: DataPlaneHandle, publisher: Arc<dyn Publisher>) -> (Changes, impl Future<Output = ()>) {
        let (sender, requests) = mpsc::unbounded_channel();
        let work = async move {
            tokio::join!(biased; make_changes(&plane, requests), publish(&plane, &*publisher), ids::forget_old(&plane));
        };
        (Changes(sender), work)
    }

    /// # Errors
    /// When the change is refused, not on disk, or without its copies.
    pub async fn make(&self, login: &Arc<str>, path: &str, change: StateChange) -> Result<State, ApiError> {
        let (reply, outcome) = oneshot::channel();
        let request = Request { login: login.clone(), path: path.to_owned(), change, reply };
        self.0.send(request).map_err(|_| ApiError::Unavailable)?;
        outcome.await.map_err(|_| ApiError::Unavailable)?
    }
}

async fn make_changes(plane: &DataPlaneHandle, mut requests: mpsc::UnboundedReceiver<Request>) {
    let env = &plane.env;
    let mut rng = env.rng("state");
    let mut in_use: Option<(Writer, Timestamp)> = None;
    let mut arrived = Vec::new();
    while requests.recv_many(&mut arrived, ROUND_CHANGES_MAX).await > 0 {
        let level_known = async {
            while !plane.site.knows_level() {
                env.sleep(LEVEL_POLL).await;
            }
        };
        let _ = env.timeout(LEVEL_WAIT, level_known).await;
        let now = env.wall();
        let zero = now.saturating_sub(Span(env.now().0 as i64));
        // Memory that is restored repeats its random numbers too, so the clock is part of a writer.
        in_use.take_if(|(_, known_zero)| known_zero.0.abs_diff(zero.0) > CLOCK_STEP_MIN.0.unsigned_abs());
        let (writer, _) = *in_use.get_or_insert_with(|| (Writer(rng.random::<u64>() ^ now.0.unsigned_abs()), zero));

        let mut round = Round::new(plane, writer, now);
        let outcomes = Vec::from_iter(arrived.drain(..).map(|request| {
            let outcome = round.apply(&request.login, &request.path, request.change);
            (request.reply, outcome)
        }));
        if plane.write_rows(round.puts()).await.is_err() {
            // The disk may have the commit after all.
            in_use = None;
            continue;
        }
        let site = plane.site.clone();
        env.spawn(async move {
            let has_copies =
                outcomes.iter().all(|(_, outcome)| outcome.is_err()) || site.until_rows_have_copies().await;
            for (reply, outcome) in outcomes {
                let _ = reply.send(outcome.and_then(|state| if has_copies { Ok(state) } else { Err(uncopied()) }));
            }
        });
    }
}

fn uncopied() -> ApiError {
    let why =
        "the change is made at this node, but no peer has confirmed its copy: repeat it, an addition with its `id`";
    ApiError::Unconfirmed(why.to_owned())
}

/// Keeps a retained message for each path of the site. Each node does that for its own clients.
async fn publish(plane: &DataPlaneHandle, publisher: &dyn Publisher) {
    loop {
        let changed = plane.site.rows.changed();
        for (path, value) in plane.site.rows.take_changed(Kind::State) {
            let Some(row) = decoded(&plane.reader, &path, &value) else { continue };
            let state = shown(&String::from_utf8_lossy(&path), &row);
            let json = || serde_json::to_vec(&state).expect("JSON values always encode").into();
            let payload = if state.of_type.is_some() { json() } else { Bytes::new() };
            publisher.publish(Reach::EachNode, &topic_of(&state.path), payload, 1, true);
        }
        changed.await;
    }
}

/// Health names a stored row that cannot be decoded.
fn decoded(reader: &Reader, path: &[u8], value: &[u8]) -> Option<Row> {
    let row = Row::decode(value);
    if row.is_none() {
        STATES.kind.report_unreadable(reader, path, value);
    }
    row
}

pub fn shown(path: &str, row: &Row) -> State {
    let Some(content) = row.content() else { return State::absent(path) };
    let conflicts = content.conflicts.into_iter().map(|rival| {
        let (by, at) = rival.author.unzip();
        Rival { field: rival.field, value: rival.value, by, at: at.map(Timestamp::as_millis) }
    });
    State {
        of_type: Some(<&str>::from(content.of_type).to_owned()),
        value: content.value,
        version: row.version(),
        conflicts: conflicts.collect(),
        ..State::absent(path)
    }
}

/// The rows of a site, also those of deleted paths. The node's own site has an empty name.
///
/// # Errors
/// When the store or a row cannot be read, or the meter's limit is reached.
pub fn read(reader: &Reader, site: &str, paths: &Paths, meter: &Meter) -> Result<Vec<(String, Row)>, ApiError> {
    let (prefix, after, limit) = match paths {
        Paths::One(path) => (path, None, 1),
        Paths::Page { prefix, after, limit } => (prefix, after.as_ref(), *limit),
    };
    let mut stored = Vec::new();
    let mut charged = Ok(());
    let first = MirrorKey { site, kind: Kind::State, key: prefix.max(after.unwrap_or(prefix)).as_bytes() };
    let read = first.range(reader, |path, value| {
        let path = String::from_utf8_lossy(path).into_owned();
        let is_asked = if matches!(paths, Paths::One(_)) { path == *prefix } else { path.starts_with(prefix) };
        if !is_asked || stored.len() >= limit || charged.is_err() {
            return ControlFlow::Break(());
        }
        if after != Some(&path) {
            charged = meter.add(DECODED * (path.len() + value.len()));
            stored.push((path, value));
        }
        ControlFlow::Continue(())
    });
    read.map_err(unreadable)?;
    charged?;
    let decode = |(path, value): (String, Bytes)| match decoded(reader, path.as_bytes(), &value) {
        Some(row) => Ok((path, row)),
        None => Err(ApiError::Failed(format!("the state of `{path}` cannot be read (MP0402)"))),
    };
    stored.into_iter().map(decode).collect()
}
