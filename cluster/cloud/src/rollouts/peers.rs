//! What the nodes of a cloud exchange of their rollouts.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{backoff::Backoff, ids::device_hash};
use millpond_link::uplink::{
    buckets::Buckets,
    rollout::{Effect, Rollout, Seen},
};
use millpond_mesh::definitions::order::Text;
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Control, Keeper, State};

/// A node lists the definition sets of so many of the newest rollouts, and asks for so many others.
const HEADS_LISTED: usize = 256;
/// No further definition set is added to a response of this size.
const HEADS_BYTES: usize = 1 << 20;

/// Hashes of all rollouts.
#[derive(Clone)]
pub(super) struct Marks {
    digest: u64,
    buckets: Buckets,
}

/// What a node has already.
#[derive(Serialize, Deserialize)]
pub(crate) struct Has {
    digest: u64,
    #[serde(default, skip_serializing_if = "Buckets::is_empty")]
    buckets: Buckets,
    /// Those of the newest rollouts.
    heads: Vec<String>,
    /// The definition sets that it lacks for older ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    lacks: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Shared {
    rollouts: Vec<Rollout>,
    /// Some at a time, the newest first.
    heads: BTreeMap<String, Vec<Text>>,
    seen: Vec<Seen>,
    pub can_lead: bool,
}

impl State {
    /// Those of all rollouts, the newest first.
    fn used_heads(&self) -> impl Iterator<Item = &String> {
        self.rollouts.all().rev().map(|one| &one.plan.head)
    }
}

impl Keeper {
    fn marks(&mut self) -> Marks {
        let state = self.state.read();
        if let Some((_, marks)) = self.marks.as_ref().filter(|(changed, _)| *changed == state.changed) {
            return marks.clone();
        }
        let mark = |one: &Rollout| {
            json!((one.number, one.begun_ms, one.step, one.since_ms, &one.canaries, one.said.iter().max()))
        };
        let all = Vec::from_iter(state.rollouts.all().map(|one| (key_of(one), mark(one))));
        let marks = Marks {
            buckets: Buckets::of(all.iter().map(|(key, mark)| (key, device_hash(&mark.to_string())))),
            digest: device_hash(&json!(Vec::from_iter(all.iter().map(|(_, mark)| mark))).to_string()),
        };
        self.marks = Some((state.changed, marks.clone()));
        marks
    }

    fn has(&mut self) -> Has {
        let Marks { digest, buckets } = self.marks();
        let state = self.state.read();
        let is_here = |head: &&String| state.heads.contains_key(*head);
        let older = state.used_heads().skip(HEADS_LISTED);
        Has {
            digest,
            buckets,
            heads: BTreeSet::from_iter(state.used_heads().take(HEADS_LISTED).filter(is_here).cloned())
                .into_iter()
                .collect(),
            lacks: older.filter(|head| !is_here(head)).take(HEADS_LISTED).cloned().collect(),
        }
    }

    fn share(&mut self, theirs: &Has, is_first: bool, can_lead: bool) -> Shared {
        let marks = self.marks();
        let state = self.state.read();
        let is_sent = marks.buckets.to_send(&theirs.buckets);
        let rollouts = state.rollouts.all().filter(|one| marks.digest != theirs.digest && is_sent(&key_of(one)));
        let mut heads = BTreeMap::new();
        let mut bytes = 0;
        let newest = state.used_heads().take(HEADS_LISTED).filter(|head| !theirs.heads.contains(head));
        for (head, texts) in newest.chain(&theirs.lacks).filter_map(|head| state.heads.get_key_value(head)) {
            if bytes >= HEADS_BYTES {
                break;
            }
            bytes += texts.iter().map(|text| text.text.len()).sum::<usize>();
            heads.insert(head.clone(), texts.to_vec());
        }
        Shared { rollouts: rollouts.cloned().collect(), heads, seen: state.rollouts.seen(!is_first), can_lead }
    }
}

/// It is the same at all nodes, which its number need not be.
fn key_of(rollout: &Rollout) -> String {
    rollout.begun_ms.to_string()
}

impl Control {
    pub async fn has(&self) -> Result<Has, ApiError> {
        self.keeper.ask(Keeper::has).await
    }

    pub async fn share(&self, theirs: Has, is_first: bool) -> Result<Shared, ApiError> {
        let can_lead = !self.is_damaged;
        self.keeper.ask(move |keeper| keeper.share(&theirs, is_first, can_lead)).await
    }

    /// Takes the answers of all peers that have responded, and returns when they are on disk.
    pub async fn merge(&self, all: Vec<Shared>, leads: bool) -> Result<(), ApiError> {
        let mut seen = Vec::new();
        for shared in all.into_iter().filter(|_| !self.is_damaged) {
            for (head, texts) in shared.heads {
                if self.state.read().heads.contains_key(&head) {
                    continue;
                }
                let _ = self.put_head(&head, texts).await;
                self.note(|_, _, out| out.push(Effect::Keep));
            }
            if !shared.rollouts.is_empty() {
                self.note(|rollouts, _, out| rollouts.merge(shared.rollouts, out));
            }
            seen.extend(shared.seen);
        }
        let merged = self.change(move |rollouts, now_ms, out| {
            rollouts.see(seen, out);
            rollouts.lead(now_ms, leads);
        });
        self.env.timeout(Backoff::QUICK.max, merged).await.unwrap_or(Ok(()))
    }
}
