//! What other nodes of the site bring to the data plane, and what they get from it.

use bytes::Bytes;
use millpond_core::{
    alert::{Alert, Glimpse, Raiser},
    ids::{Incarnation, Origin, Seq},
    learned::FleetPart,
    record,
    rule::Signal,
    time::Timestamp,
    window,
};

use super::DataPlaneHandle;
use crate::{
    journal::Work,
    notifier::{self, NotifierMsg},
    panes::site_panes,
    pipeline::{alert::AlertMsg, shard::ShardMsg, window::WindowMsg},
    site::rows::{Kind, Row},
};

impl DataPlaneHandle {
    /// Joins a peer's rows with those of this node, except for commands. Returns whether the result is on disk.
    pub async fn merge_rows(&self, from: Raiser, rows: &[Row]) -> bool {
        let is_alert = |row: &&Row| row.kind() == Some(Kind::Alert);
        let alerts: Vec<Alert> =
            rows.iter().filter(is_alert).filter_map(|row| record::decode(&row.value).ok()).collect();
        let clocks = (self.env.wall(), Timestamp::from_millis(self.ages.stamp_ms()));
        let Ok(puts) = notifier::merge::rows(&self.reader, from.origin, clocks, rows) else { return false };
        // First, so that the end of an alert finds the notification about its beginning.
        if !puts.is_empty() {
            if !self.commit_work(Work { puts, ..Work::default() }).await {
                return false;
            }
            self.refs.notifier.cast(NotifierMsg::Wake);
        }
        if alerts.is_empty() {
            return true;
        }
        let merged = self.ask_alerts(move |table, now, effects| {
            for alert in alerts {
                let node = alert.node.clone().or_else(|| Some(from.clone()));
                table.merge(now, Alert { node, ..alert }, effects);
            }
        });
        merged.await.is_ok() && self.alerts_stored().await
    }

    /// Raises and ends alerts in place of a node that is down.
    pub fn signal(&self, signals: Vec<Signal>) -> bool {
        let ask = AlertMsg::Ask(Box::new(move |alerts, now, effects| {
            signals.into_iter().for_each(|signal| alerts.handle(now, signal, effects));
        }));
        self.ingress.plane().is_some_and(|plane| plane.alerts.cast(ask).is_ok())
    }

    pub async fn glimpse(&self) -> Option<Glimpse> {
        self.ask_alerts(|alerts, _, _| alerts.glimpse()).await.ok()
    }

    pub fn show_glimpse(&self, peer: Origin, glimpse: Glimpse) {
        let ask = AlertMsg::Ask(Box::new(move |alerts, _, _| alerts.show(peer, glimpse)));
        let _ = self.ingress.plane().map(|plane| plane.alerts.cast(ask));
    }

    /// Passes a record of panes, which is not one of this node's windows, to the window that merges them.
    pub fn merge_panes(&self, by: (Origin, Incarnation), record: Seq, panes: &Bytes) {
        let Some(plane) = self.ingress.plane().filter(|_| self.site.merges_panes()) else { return };
        let (settings, named) = (self.settings.now(), window::window_of(panes));
        for (name, window) in plane.window_names.iter().zip(&plane.windows) {
            let is_merged =
                settings.windows.iter().any(|spec| spec.name == *name && site_panes::is_needed(&settings, spec));
            if is_merged && named.as_ref().is_none_or(|named| named == name) {
                let _ = window.cast(WindowMsg::Parts { by, record, panes: panes.clone() });
            }
        }
    }

    /// Gives each shard the parts of learned fleets that the others and the peers have. Returns those of this node.
    pub async fn join_fleets(&self, of_peers: Vec<FleetPart>) -> Vec<FleetPart> {
        let Some(plane) = self.ingress.plane() else { return Vec::new() };
        let mut own = Vec::new();
        for shard in 0..plane.shards.len() {
            own.push(self.ask_shard(shard, |core| core.rules.fleet_parts()).await.unwrap_or_default());
        }
        for (index, shard) in plane.shards.iter().enumerate() {
            let others = own.iter().enumerate().filter(|(other, _)| *other != index).flat_map(|(_, parts)| parts);
            let others: Vec<FleetPart> = others.chain(&of_peers).cloned().collect();
            let _ = shard.cast(ShardMsg::Ask(Box::new(move |core| core.rules.join_fleets(&Vec::from_iter(&others)))));
        }
        own.concat()
    }
}
