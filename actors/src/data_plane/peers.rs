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
use millpond_mesh::joined::{Change, Key, Kind};
use millpond_query::ApiError;
use millpond_store::{Put, RowKind};

use super::DataPlaneHandle;
use crate::{
    journal::{Work, read::unreadable},
    notifier::{NotifierMsg, merge::Merge},
    panes::site_panes,
    pipeline::{alert::AlertMsg, shard::ShardMsg, window::WindowMsg},
    site::{letters::CopyKey, rows::put_of},
};

impl DataPlaneHandle {
    /// Joins a peer's rows with those of this node, except for those that the mesh owns. Returns when the result is on
    /// disk, with the number of rows that were malformed.
    ///
    /// # Errors
    /// When it is not on disk.
    pub async fn merge_rows(&self, from: Raiser, rows: &[(Key, Bytes)]) -> Result<u64, ApiError> {
        let stamp = Timestamp::from_millis(self.ages.stamp_ms());
        let mut merge = Merge::new(&self.reader, from.origin, self.env.wall(), stamp);
        let mut alerts: Vec<Alert> = Vec::new();
        for (key, value) in rows {
            // The merge counts a malformed one.
            if key.kind == Kind::SourcePosition
                && let Ok(theirs) = record::decode(value)
            {
                self.follow_position(&key.bytes, &theirs).await?;
            }
            merge.add(key, value).map_err(unreadable)?;
            if key.kind == Kind::Alert {
                alerts.extend(merge.decode(value));
            }
        }
        // First, so that the end of an alert finds the notification about its beginning.
        if !merge.puts.is_empty() {
            let view = self.site.view();
            let copies = merge.puts.iter().filter_map(|put| RowKind::LetterCopy.key_in(put.table, &put.key));
            let has_stray = copies
                .filter_map(CopyKey::parse)
                .any(|key| key.origin == view.me || view.removed.contains(&key.origin));
            self.write_rows(merge.puts).await?;
            if has_stray {
                self.site.rows.note_stray_letter();
            }
            if rows.iter().any(|(key, _)| key.kind <= Kind::Receiver) {
                let _ = self.refs.notifier.cast(NotifierMsg::Wake);
            }
        }
        if !alerts.is_empty() {
            let merged = self.ask_alerts(move |table, now, effects| {
                for alert in alerts {
                    let node = alert.node.clone().or_else(|| Some(from.clone()));
                    table.merge(now, Alert { node, ..alert }, effects);
                }
            });
            merged.await?;
            self.alerts_stored().await.then_some(()).ok_or(ApiError::Unavailable)?;
        }
        Ok(merge.malformed)
    }

    /// Closes the alerts among rows that have ended, and deletes the notifications, ids and copies.
    ///
    /// # Errors
    /// When that is not on disk.
    pub async fn close_rows(&self, keys: &[Key]) -> Result<(), ApiError> {
        let of_kind = |kind: Kind| keys.iter().filter(move |key| key.kind == kind).map(|key| &key.bytes);
        let deleted = keys.iter().filter(|key| {
            matches!(key.kind, Kind::Notification | Kind::Addition | Kind::Letter | Kind::Losses | Kind::Revision)
        });
        self.write_rows(deleted.map(|key| put_of(&Change::Row(key.clone(), None))).collect()).await?;
        let alerts = Vec::from_iter(of_kind(Kind::Alert).map(|id| String::from_utf8_lossy(id).into_owned()));
        if alerts.is_empty() {
            return Ok(());
        }
        let closed = self.ask_alerts(move |table, now, effects| {
            for id in alerts {
                table.ended_earlier(now, &id, effects);
            }
        });
        closed.await?;
        self.alerts_stored().await.then_some(()).ok_or(ApiError::Unavailable)
    }

    /// # Errors
    /// When they are not on disk.
    pub async fn write_rows(&self, puts: Vec<Put>) -> Result<(), ApiError> {
        let is_stored = puts.is_empty() || self.commit_work(Work { puts, ..Work::default() }).await;
        is_stored.then_some(()).ok_or(ApiError::Unavailable)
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
