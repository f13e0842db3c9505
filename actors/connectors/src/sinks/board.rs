//! Where the API finds the running sinks of a node.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
};

use millpond_api::sinks::{self as api, RefusedItem, SinkAction, SinkApi};
use millpond_core::time::Timestamp;
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::dead_letters::{DeadLetter, DeadLetters};

const BODY_BYTES_SHOWN: usize = 2048;

#[derive(Default)]
pub struct Board(Mutex<BTreeMap<String, Weak<Shared>>>);

/// What a sink shares with the API. It is listed as long as this exists.
pub(super) struct Shared {
    env: Env,
    /// With the time at which its oldest item was stored.
    pub shown: Mutex<(api::Sink, Option<Timestamp>)>,
    pub letters: Mutex<DeadLetters>,
    pub requests: Mutex<VecDeque<Request>>,
}

pub(super) struct Request {
    pub action: SinkAction,
    pub reply: oneshot::Sender<Result<String, ApiError>>,
}

impl Board {
    pub(super) fn add(&self, env: &Env, sink: api::Sink) -> Arc<Shared> {
        let (name, (letters, requests)) = (sink.name.clone(), Default::default());
        let shared = Arc::new(Shared { env: env.clone(), shown: Mutex::new((sink, None)), letters, requests });
        self.0.lock().insert(name, Arc::downgrade(&shared));
        shared
    }

    /// Whether the node runs no sink.
    pub fn is_empty(&self) -> bool {
        self.0.lock().values().all(|sink| sink.strong_count() == 0)
    }

    fn find(&self, sink: &str) -> Option<Arc<Shared>> {
        self.0.lock().get(sink)?.upgrade()
    }
}

impl Shared {
    pub fn show_error(&self, why: &str) {
        let (shown, _) = &mut *self.shown.lock();
        (shown.last_error, shown.last_error_at) = (Some(why.to_owned()), Some(self.env.wall().as_millis()));
    }
}

#[boxed_async]
impl SinkApi for Board {
    fn sinks(&self) -> Vec<api::Sink> {
        let describe = |shared: Arc<Shared>| {
            let (sink, oldest) = shared.shown.lock().clone();
            let lag_s = oldest.map_or(0, |stored| shared.env.wall().since(stored).as_secs_f64() as u64);
            api::Sink { lag_s, refused: shared.letters.lock().iter().count() as u64, ..sink }
        };
        self.0.lock().values().filter_map(Weak::upgrade).map(describe).collect()
    }

    fn refused(&self, sink: &str, limit: usize) -> Option<Vec<RefusedItem>> {
        let shared = self.find(sink)?;
        let node = shared.shown.lock().0.node.clone();
        let describe = |letter: &DeadLetter| RefusedItem {
            key: letter.key.clone(),
            node: node.clone(),
            class: letter.class,
            device: letter.device.clone(),
            time: letter.time.as_millis(),
            refused_at: letter.refused_at.as_millis(),
            reason: letter.reason.clone(),
            body: String::from_utf8_lossy(&letter.body[..letter.body.len().min(BODY_BYTES_SHOWN)])
                .trim_end()
                .replace(char::is_control, " "),
        };
        Some(shared.letters.lock().iter().rev().take(limit).map(describe).collect())
    }

    async fn act(&self, sink: &str, action: SinkAction) -> Option<Result<String, ApiError>> {
        let (reply, answer) = oneshot::channel();
        self.find(sink)?.requests.lock().push_back(Request { action, reply });
        Some(answer.await.unwrap_or(Err(ApiError::Unavailable)))
    }
}
