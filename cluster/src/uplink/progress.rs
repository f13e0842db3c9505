//! Shows the progress of deliveries in metrics and at `/v1/uplinks`.

use millpond_core::{ids::Origin, record::Track};
use millpond_link::uplink::Brought;

use crate::{
    link::{journals::Left, placement::Placed},
    sites::{Inner, Upward},
};

impl Inner {
    pub(crate) fn show_upward(&self, cloud: &str, change: impl FnOnce(&mut Upward)) {
        let mut state = self.state.lock();
        change(state.upward.entry(cloud.to_owned()).or_default());
        let connected = state.upward.get(cloud).is_some_and(|upward| upward.connected.is_some());
        self.metrics.connected.with_label_values(&[cloud]).set(i64::from(connected));
    }

    pub(crate) fn show_progress(&self, cloud: &str, Left { own, all }: Left) {
        self.show_undelivered(cloud, all);
        let head = self.own.node.progress.head().0;
        self.show_upward(cloud, |upward| upward.progress.measured(self.env.now(), head, own, all));
    }

    /// While the cloud cannot be reached, records since the last contact also count as undelivered.
    pub(crate) fn show_unreached(&self, cloud: &str) {
        let head = self.own.node.progress.head().0;
        if let Some(upward) = self.state.lock().upward.get(cloud).filter(|upward| upward.connected.is_none()) {
            self.show_undelivered(cloud, upward.progress.undelivered_at(head));
        }
    }

    fn show_undelivered(&self, cloud: &str, records: [u64; 2]) {
        for track in Track::ALL {
            self.metrics.undelivered.with_label_values(&[cloud, track.name()]).set(records[track as usize] as i64);
        }
    }

    /// Notes which records the cloud has of the journals that are known here.
    pub(super) fn show_journals(&self, cloud: &str, placed: &[Placed], brought: &[Brought]) {
        let name = |origin: Origin| {
            placed.iter().find(|of| of.part.journal_id.origin == origin).map(|of| of.offer.name.clone())
        };
        let row = |brought: &Brought| {
            let parts = placed.iter().filter(|placed| placed.part.journal_id == brought.journal_id());
            let left =
                parts.map(|placed| brought.lacks(&placed.offer.ranges)).fold([0, 0], |a, b| [a[0] + b[0], a[1] + b[1]]);
            (brought.journal_id(), name(brought.origin).unwrap_or_else(|| brought.origin.short()), brought.by, left)
        };
        self.show_upward(cloud, |upward| upward.journals = brought.iter().map(row).collect());
    }
}
