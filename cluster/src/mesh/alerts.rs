//! Sends new alerts to all peers ahead of other records, and publishes those of peers to this node's subscribers.
//!
//! Replication carries the same records in their turn, so a copy that is lost here only arrives later.

use std::{collections::VecDeque, ops::ControlFlow};

use millpond_api as api;
use millpond_core::{
    content,
    ids::Seq,
    planted::{self, Bug},
    record::{Class, Hlc, RecordKind, Track},
    time::Span,
};
use millpond_mesh::{
    replication::{JournalId, RunKey},
    wire::{self, Message, Run},
};

use super::{
    actor::{Context, Core},
    record_reader::record_of,
};
use crate::transport::Link;

/// Maximum number of bytes that are sent ahead for one commit. The rest of a flood of alerts waits for its turn.
const AHEAD_BYTES_MAX: usize = 64 << 10;
/// Older alerts of peers, which a node gets when it catches up, are not published.
const AGE_MAX: Span = Span::from_secs(300);
const PUBLISHED_MAX: usize = 1024;

pub(super) struct AlertRelay {
    /// This node's records up to here need not be sent ahead any more.
    sent: Seq,
    /// The last records of peers that were published.
    published: VecDeque<(JournalId, Seq, Hlc)>,
}

impl AlertRelay {
    pub fn new(head: Seq) -> AlertRelay {
        AlertRelay { sent: head, published: VecDeque::new() }
    }

    pub fn has_news(&self, last_result: Seq) -> bool {
        last_result > self.sent
    }

    /// Call it when the journal has grown to `head`.
    pub fn send_ahead(&mut self, context: &Context, links: &[Link], head: Seq) {
        let first = std::mem::replace(&mut self.sent, head).next();
        if links.is_empty() || planted::is(Bug::AlertsBehindEvents) {
            return;
        }
        let (JournalId { origin, incarnation }, mut bytes) = (context.me, 0);
        let _ = context.node.reader.scan(Class::Alert, first, |row| {
            bytes += row.payload.len();
            if row.seq > head || bytes > AHEAD_BYTES_MAX {
                return ControlFlow::Break(());
            }
            let (track, records) = (Track::Results, vec![record_of(&row)]);
            let frame = wire::encode(&Message::Run(Run {
                origin,
                incarnation,
                track,
                first: row.seq,
                last: row.seq,
                records,
                age_h: 0,
                epoch: context.node.reader.epoch_of(row.seq),
            }));
            links.iter().for_each(|link| link.send_ahead(frame.clone()));
            ControlFlow::Continue(())
        });
    }

    /// Publishes the alerts in a run of a peer. They are on that peer's disk.
    pub fn publish(&mut self, context: &Context, core: &Core, run: &Run) {
        let journal_id = RunKey::of(run).journal_id;
        let oldest = context.env.wall().saturating_sub(AGE_MAX);
        for record in run.records.iter().filter(|record| record.kind == RecordKind::Alerts) {
            let published = &mut self.published;
            if record.hlc.wall_ms() < oldest.as_millis() || published.contains(&(journal_id, record.seq, record.hlc)) {
                continue;
            }
            published.push_front((journal_id, record.seq, record.hlc));
            published.truncate(PUBLISHED_MAX);
            let node = core.name_of(run.origin);
            for alert in content::ALERTS.of_checked(record.kind, &record.payload) {
                if !api::alerts::is_passed_on(&alert)
                    && let Ok(json) = serde_json::to_vec(&api::alerts::Alert::from(&alert))
                {
                    let topic = format!("peers/{node}/alerts/{}/{}", alert.rule, alert.key);
                    context.publisher.publish(millpond_api::Reach::Node, &topic, json.into(), 1, false);
                }
            }
        }
    }
}
