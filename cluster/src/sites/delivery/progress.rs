//! Shows the progress of deliveries in metrics and at `/v1/uplinks`.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    record::Track,
};
use millpond_proto::{
    replication::JournalId,
    uplink::{Brought, Lane},
};

use super::Feeding;
use crate::{
    mesh::OnOffer,
    sites::{Inner, Upward},
};

impl Inner {
    pub(in crate::sites) fn show_upward(&self, cloud: &str, change: impl FnOnce(&mut Upward)) {
        let mut state = self.state();
        change(state.upward.entry(cloud.to_owned()).or_default());
        let connected = state.upward.get(cloud).is_some_and(|upward| upward.connected.is_some());
        self.measures.connected.with_label_values(&[cloud]).set(i64::from(connected));
    }

    pub(super) fn show_progress(&self, cloud: &str, feeding: &BTreeMap<JournalId, Arc<Feeding>>) {
        let own = self.own.get().map(|own| own.journal_id);
        for track in Track::ALL {
            let left = |feed: &Arc<Feeding>| feed.left()[track as usize];
            let own_left = feeding.iter().filter(|(id, _)| Some(**id) == own).map(|(_, feed)| left(feed)).sum();
            let all: u64 = feeding.values().map(left).sum();
            let labels = [cloud, track.name()];
            self.measures.undelivered.with_label_values(&labels).set(all as i64);
            let now = self.env.now();
            self.show_upward(cloud, |upward| {
                upward.left(track, own_left, now);
                upward.undelivered[track as usize] = all;
            });
        }
        let head = self.own.get().map_or(0, |own| own.site.head().0);
        self.show_upward(cloud, |upward| upward.head = head);
    }

    /// While the cloud cannot be reached, records since the last contact also count as undelivered.
    pub(super) fn show_unreached(&self, cloud: &str) {
        let head = self.own.get().map_or(0, |own| own.site.head().0);
        let state = self.state();
        let Some(upward) = state.upward.get(cloud).filter(|upward| upward.connected.is_none()) else { return };
        let since = if planted::is(Bug::TellTimeAsOfLastContact) { 0 } else { head.saturating_sub(upward.head) };
        for track in Track::ALL {
            let left = upward.undelivered[track as usize] + since;
            self.measures.undelivered.with_label_values(&[cloud, track.name()]).set(left as i64);
        }
    }

    /// Notes which records the cloud has of the journals that are known here.
    pub(super) fn show_journals(&self, cloud: &str, on_offer: &[OnOffer], brought: &[Brought]) {
        let name =
            |origin: Origin| on_offer.iter().find(|offer| offer.journal_id.origin == origin).map(|o| o.name.clone());
        let row = |brought: &Brought| {
            let offer = on_offer.iter().find(|offer| offer.journal_id == brought.journal_id());
            let left = Track::ALL.map(|track| {
                let here = offer.map(|offer| offer.ranges[track as usize].clone()).unwrap_or_default();
                here.count() - here.intersection(&brought.held(track)).count()
            });
            (brought.journal_id(), name(brought.origin).unwrap_or_else(|| brought.origin.short()), brought.by, left)
        };
        self.show_upward(cloud, |upward| upward.journals = brought.iter().map(row).collect());
    }

    pub(super) fn delivered(&self, cloud: &str, lane: Lane, bytes: usize) {
        self.measures.delivered_bytes.with_label_values(&[cloud, lane.name()]).inc_by(bytes as u64);
    }
}
