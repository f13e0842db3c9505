//! Streams of records, and which of them to delete.
//!
//! A node begins a new stream for each [`Share`] at each start, and when its clock is set back. So a node that was
//! restored from a backup reuses no position. The position of a record is its time in nanoseconds, made unique.

use std::collections::BTreeMap;

use millpond_api::audit::{AuditOutcome, AuditRecord};
use millpond_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::AuditRetention;

/// Maximum number of streams of a site and share. Beyond it the oldest are deleted.
const STREAMS_MAX: usize = 8192;

/// Control systems can publish to devices at any rate.
pub(super) const MQTT: &str = "mqtt";

/// Records that have a part of the space to themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Share {
    Changes,
    /// Changes that were refused to a valid login, successful logins and claims, and MQTT messages to devices.
    Attempts,
    /// What was refused without a valid login.
    Logins,
}

impl Share {
    pub const ALL: [Share; 3] = [Share::Changes, Share::Attempts, Share::Logins];

    pub fn name(self) -> &'static str {
        ["changes", "attempts", "logins"][self as usize]
    }

    pub(super) fn of(record: &AuditRecord) -> Share {
        match (record.is_unauthenticated, record.outcome) {
            (false, AuditOutcome::Done | AuditOutcome::Unknown) if record.author.via != MQTT => Share::Changes,
            (false, _) => Share::Attempts,
            (true, AuditOutcome::Done) if !record.author.login.is_empty() => Share::Attempts,
            (true, _) => Share::Logins,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamId {
    /// On a cloud node: the site that delivered it. Empty for the node's own site.
    pub site: String,
    pub share: Share,
    /// Random.
    pub number: u64,
}

/// What a node has of a stream. It outlasts the records, so that deleted ones are not accepted again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The name of the node that wrote the stream.
    pub node: String,
    /// The position of the newest record.
    pub last: i64,
    pub bytes: u64,
    /// The position of the oldest record, and when this node stored it, by its age clock.
    pub oldest: Option<(i64, Timestamp)>,
    /// Records up to this position were deleted for lack of space.
    pub cut: Option<i64>,
}

/// The records that follow a position. A run without records only requests the last position of the receiver.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub stream: StreamId,
    pub node: String,
    pub after: i64,
    /// With their positions. They stay JSON, so that the fields of later versions are kept.
    pub records: Vec<(i64, Value)>,
}

/// The oldest records of a stream that are to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Excess {
    /// Those that were stored before this time.
    Age(Timestamp),
    /// So many bytes, but none after this position, at which another stream has an older record.
    Quota { bytes: u64, until: i64 },
    /// The head, whose stream has no records.
    Head,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Streams(BTreeMap<StreamId, Head>);

impl Streams {
    pub fn iter(&self) -> impl Iterator<Item = (&StreamId, &Head)> {
        self.0.iter()
    }

    pub fn head(&self, stream: &StreamId) -> Option<&Head> {
        self.0.get(stream)
    }

    pub fn set(&mut self, stream: StreamId, head: Option<Head>) {
        match head {
            Some(head) => self.0.insert(stream, head),
            None => self.0.remove(&stream),
        };
    }

    pub fn bytes(&self) -> u64 {
        self.0.values().map(|head| head.bytes).sum()
    }

    /// The next deletion. Records that were stored before `expired` are too old.
    pub fn excess(&self, retention: &AuditRetention, expired: Timestamp) -> Option<(StreamId, Excess)> {
        let all: Vec<_> = self.0.iter().collect();
        if let Some((stream, _)) = all.iter().find(|(_, head)| head.oldest.is_some_and(|(_, stored)| stored < expired))
        {
            return Some(((*stream).clone(), Excess::Age(expired)));
        }
        all.chunk_by(|(a, _), (b, _)| (&a.site, a.share) == (&b.site, b.share)).find_map(|group| {
            if group.len() > STREAMS_MAX {
                let (stream, head) = group.iter().min_by_key(|(_, head)| (head.oldest.is_some(), head.last))?;
                let whole = Excess::Quota { bytes: u64::MAX, until: i64::MAX };
                return Some(((*stream).clone(), if head.oldest.is_some() { whole } else { Excess::Head }));
            }
            let (used, limit) =
                (group.iter().map(|(_, head)| head.bytes).sum::<u64>(), retention.bytes_of(group[0].0.share));
            if used <= limit {
                return None;
            }
            let mut oldest: Vec<_> =
                group.iter().filter_map(|(stream, head)| Some((head.oldest?.0, *stream))).collect();
            oldest.sort();
            // A little more than necessary, so that deletions stay rare.
            let (bytes, until) = (used - limit + limit / 64, oldest.get(1).map_or(i64::MAX, |(first, _)| *first));
            Some((oldest.first()?.1.clone(), Excess::Quota { bytes, until }))
        })
    }
}
