//! Recovers the windows and devices of failed nodes from replicas, and publishes their partial panes.

use millpond_actors::{DataPlaneHandle, pipeline::failover};
use millpond_core::{
    ids::Seq,
    record::Class,
    rule::Signal,
    time::Span,
    window::{Pane, Whose},
};
use millpond_proto::{
    failover::{Recovered, Recovery},
    mesh::Input,
    replication::JournalId,
};

use super::{MeshMsg, actor::Mesh};

/// Older signals of a failed node are not repeated: their alerts may have been forgotten.
const SIGNALS_AGE_MAX: Span = Span::from_secs(600);

impl Mesh {
    /// Replays a replica outside the executor.
    pub(super) fn recover_node(&self, recovery: Recovery) {
        let Recovery { journal_id, events, through } = recovery;
        let (env, actor, node) = (self.context.env.clone(), self.context.actor.clone(), self.context.node.clone());
        let (settings, replica) = (self.context.node.settings.now(), self.replicas.reader(journal_id).cloned());
        self.context.env.spawn(async move {
            let of = Whose { origin: journal_id.origin, incarnation: journal_id.incarnation, through };
            let first = events.last().map(|(first, _)| Seq(*first));
            let recovered = env.unblock(move || Some(failover::recover(&settings, &replica?, of, first)));
            let recovered = match recovered.await.flatten() {
                Some(Ok(recovered)) => {
                    env.spawn(repeat(node, recovered.signals));
                    Some(Recovered { panes: recovered.panes, devices: recovered.devices, last_seen: recovered.last_seen })
                }
                Some(Err(error)) => {
                    tracing::warn!(origin = %journal_id.origin, %error, "the windows of a failed node could not be recovered");
                    None
                }
                None => None,
            };
            let _ = actor.cast(MeshMsg::Input(Input::Recovered { journal_id, events, recovered }));
        });
    }

    pub(super) fn publish_panes(&self, of: JournalId, panes: &[Pane]) {
        tracing::info!(of = %of.origin.short(), panes = panes.len(), "continuing the windows of a failed node");
        self.context.metrics.adopted_panes.inc_by(panes.len() as u64);
        let (writer, records) = (self.context.node.writer.clone(), failover::records(panes));
        for record in &records {
            self.context.node.merge_panes(
                (self.context.me.origin, self.context.me.incarnation),
                Seq(0),
                &record.payload,
            );
        }
        self.context.env.spawn(async move {
            writer.write(Class::Pane, records, Vec::new()).await;
        });
    }
}

/// Raises and ends the alerts that a failed node has not told its peers.
async fn repeat(node: DataPlaneHandle, mut signals: Vec<Signal>) {
    signals.retain(|signal| node.env.wall().since(signal.at) < SIGNALS_AGE_MAX);
    if !signals.is_empty() && super::outlook::until_current(&node).await.trusts_absence() {
        node.signal(signals);
    }
}
