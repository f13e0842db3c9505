//! Devices on the control plane: which are connected, and which are quarantined and why. Each device that has work has
//! its own actor. It starts on demand, and is passivated when its state is in the table of devices or after some time
//! without messages. The directory remembers who is connected.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use millpond_core::{
    record::Class,
    time::{Span, Timestamp},
};
use millpond_env::{Env, Mono};
use millpond_store::{Put, ReadError, Reader, RowKind, Rows};
use parking_lot::Mutex;
use ractor::ActorStatus;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::{
    journal::{JournalMsg, Unit, Work},
    monitoring::metrics::DeviceMetrics,
    supervision::{Actor, Address, Child, Handled, Run, Scope, Vitals, spawn},
};

/// A device actor without work is passivated after this time.
const PASSIVATE_AFTER: Span = Span::from_secs(30);
const TICK: Span = Span::from_secs(5);
const DEVICES: Rows<DeviceRow> = Rows::new(RowKind::Device);

/// The stored state of a device, without that of the data plane. Encoded as MessagePack under the device's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceRow {
    /// Why the device is quarantined; `None` when it is not.
    pub quarantined: Option<String>,
    pub connected_at: Option<Timestamp>,
    pub disconnected_at: Option<Timestamp>,
    /// Number of sessions since the device was first seen.
    pub sessions: u64,
    /// Number of accepted events when the device was deleted. When there are more, the device is back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted: Option<u64>,
}

/// The status that a device actor returns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DeviceStatus {
    pub connected: bool,
    #[serde(flatten)]
    pub row: DeviceRow,
}

pub enum DeviceMsg {
    Presence {
        connected: bool,
    },
    /// Puts the device into quarantine with a reason, or releases it.
    Quarantine(Option<String>),
    /// Deletes the device, which had this many accepted events. The sender gets `true` once that is on disk.
    Delete(u64, oneshot::Sender<bool>),
    /// The sender is dropped when the device's row is unreadable.
    Status(oneshot::Sender<DeviceStatus>),
}

/// Finds, starts and passivates device actors.
#[derive(Clone)]
pub struct Directory {
    args: Arguments,
    /// Outlasts a restart, because listeners report a connection only once.
    connected: Arc<Mutex<BTreeSet<Arc<str>>>>,
}

pub struct DirectoryState {
    scope: Scope,
    active: BTreeMap<Arc<str>, Active>,
}

pub enum DirectoryMsg {
    /// Forwards a message to the actor of this device, and starts it if necessary.
    To(String, DeviceMsg),
    /// Which of these devices are connected.
    Connected(Vec<String>, oneshot::Sender<Vec<bool>>),
    /// The state of this device is on disk, as it was after so many messages to its actor.
    Saved(Arc<str>, u64),
    Tick,
}

#[derive(Clone)]
pub struct Arguments {
    /// The place in the tree that the actors of all devices share.
    pub devices: Arc<Vitals>,
    pub env: Env,
    pub reader: Reader,
    pub journal: Address<JournalMsg>,
    pub metrics: DeviceMetrics,
}

/// The actor of a device. When this is dropped, it handles its remaining messages and stops.
struct Active {
    actor: Address<DeviceMsg>,
    used: Mono,
    /// Number of messages to the actor.
    messages: u64,
}

impl Drop for Active {
    fn drop(&mut self) {
        let _ = self.actor.drain();
    }
}

impl Child for Directory {}

impl Actor for Directory {
    type Msg = DirectoryMsg;
    type State = DirectoryState;
    type Arguments = Run;

    async fn pre_start(&self, me: &Address<DirectoryMsg>, run: Run) -> Handled<DirectoryState> {
        let scope = run.enter(me.get_cell());
        scope.send_every(TICK, me.clone(), || DirectoryMsg::Tick);
        Ok(DirectoryState { scope, active: BTreeMap::new() })
    }

    async fn handle(
        &self,
        me: &Address<DirectoryMsg>,
        msg: DirectoryMsg,
        DirectoryState { scope, active }: &mut DirectoryState,
    ) -> Handled {
        match msg {
            DirectoryMsg::To(device, msg) => self.forward(me, device.into(), msg, active).await?,
            DirectoryMsg::Connected(devices, reply) => {
                let connected = self.connected.lock();
                let _ = reply.send(devices.iter().map(|device| connected.contains(&**device)).collect());
            }
            DirectoryMsg::Saved(device, messages) => {
                if active.get(&device).is_some_and(|active| active.messages == messages) {
                    active.remove(&device);
                }
            }
            DirectoryMsg::Tick => active.retain(|_, active| scope.env.now().since(active.used) < PASSIVATE_AFTER),
        }
        self.args.metrics.active.set(active.len() as i64);
        scope.turn().await;
        Ok(())
    }
}

impl Directory {
    pub fn new(args: Arguments) -> Directory {
        Directory { args, connected: Arc::default() }
    }

    async fn forward(
        &self,
        me: &Address<DirectoryMsg>,
        device: Arc<str>,
        msg: DeviceMsg,
        active: &mut BTreeMap<Arc<str>, Active>,
    ) -> Handled {
        let now = self.args.env.now();
        let was_connected = match msg {
            DeviceMsg::Presence { connected: true } => !self.connected.lock().insert(device.clone()),
            DeviceMsg::Presence { connected: false } => self.connected.lock().remove(&device),
            _ => self.connected.lock().contains(&device),
        };
        // An actor that has failed restarts from its row.
        if active.get(&device).is_none_or(|active| active.actor.get_status() >= ActorStatus::Stopping) {
            let arguments = (device.clone(), was_connected, me.clone(), self.args.clone());
            let actor = spawn(self.args.devices.clone(), None, Device, arguments).await?;
            active.insert(device.clone(), Active { actor, used: now, messages: 0 });
        }
        if let Some(active) = active.get_mut(&device) {
            active.used = now;
            active.messages += 1;
            let _ = active.actor.cast(msg);
        }
        Ok(())
    }
}

struct Device;

struct DeviceState {
    name: Arc<str>,
    directory: Address<DirectoryMsg>,
    args: Arguments,
    /// The row that this actor has saved last. It counts only while `unsaved` is not zero.
    written: DeviceRow,
    /// Number of saves that are not on disk.
    unsaved: Arc<AtomicUsize>,
    is_connected: bool,
    /// Number of messages so far.
    messages: u64,
}

impl Actor for Device {
    type Msg = DeviceMsg;
    type State = DeviceState;
    /// The device's name, and whether it is connected.
    type Arguments = (Arc<str>, bool, Address<DirectoryMsg>, Arguments);

    async fn pre_start(
        &self,
        _: &Address<DeviceMsg>,
        (name, is_connected, directory, args): Self::Arguments,
    ) -> Handled<DeviceState> {
        let written = DeviceRow::default();
        Ok(DeviceState { name, directory, args, written, unsaved: Arc::default(), is_connected, messages: 0 })
    }

    async fn handle(&self, _: &Address<DeviceMsg>, msg: DeviceMsg, state: &mut DeviceState) -> Handled {
        state.messages += 1;
        match msg {
            DeviceMsg::Presence { connected } => {
                state.is_connected = connected;
                // An unreadable row may have a quarantine, which matters more than the count of sessions.
                let Some(mut row) = state.row() else { return Ok(()) };
                let now = state.args.env.wall();
                if connected {
                    row.sessions += 1;
                    row.connected_at = Some(now);
                } else {
                    row.disconnected_at = Some(now);
                }
                state.save(row, None);
            }
            DeviceMsg::Quarantine(reason) => {
                // The operator's decision also replaces an unreadable row.
                let row = DeviceRow { quarantined: reason, ..state.row().unwrap_or_default() };
                state.save(row, None);
            }
            DeviceMsg::Delete(accepted, reply) => {
                state.save(DeviceRow { deleted: Some(accepted), ..DeviceRow::default() }, Some(reply));
            }
            DeviceMsg::Status(reply) => {
                if let Some(row) = state.row() {
                    let _ = reply.send(DeviceStatus { connected: state.is_connected, row });
                }
            }
        }
        Ok(())
    }
}

impl DeviceState {
    /// `None` when the row cannot be read or decoded. Each call reads the table, because the data plane writes to it too.
    fn row(&self) -> Option<DeviceRow> {
        if self.unsaved.load(Ordering::Acquire) > 0 {
            return Some(self.written.clone());
        }
        let key = self.name.as_bytes();
        match DEVICES.kind.get(&self.args.reader, key) {
            Ok(Some(value)) => DEVICES.decode(&self.args.reader, key, &value),
            Ok(None) => Some(DeviceRow::default()),
            Err(error) => {
                tracing::warn!(device = &*self.name, %error, "the row of a device cannot be read");
                None
            }
        }
    }

    /// `reply` learns whether the row is on disk.
    fn save(&mut self, row: DeviceRow, reply: Option<oneshot::Sender<bool>>) {
        let work = Work { puts: vec![row_put(&self.name, &row)], ..Work::default() };
        self.written = row;
        self.unsaved.fetch_add(1, Ordering::AcqRel);
        let (done, saved) = oneshot::channel();
        let _ = self.args.journal.cast(JournalMsg::Append(Unit::awaited(Class::State, work, done)));
        let directory = self.directory.clone();
        let name = self.name.clone();
        let messages = self.messages;
        let unsaved = self.unsaved.clone();
        self.args.env.spawn(async move {
            let is_saved = matches!(saved.await, Ok(true));
            if is_saved {
                unsaved.fetch_sub(1, Ordering::AcqRel);
                let _ = directory.cast(DirectoryMsg::Saved(name, messages));
            }
            if let Some(reply) = reply {
                let _ = reply.send(is_saved);
            }
        });
    }
}

fn row_put(device: &str, row: &DeviceRow) -> Put {
    DEVICES.put(device.as_bytes(), row)
}

/// The row for a device that the data plane itself puts into quarantine.
pub fn quarantine_put(device: &str, reason: &str) -> Put {
    row_put(device, &DeviceRow { quarantined: Some(reason.into()), ..DeviceRow::default() })
}

/// Devices that are quarantined or deleted according to the table.
///
/// # Errors
/// When the store cannot be read.
pub fn set_apart(reader: &Reader) -> Result<Vec<(String, DeviceRow)>, ReadError> {
    let mut found = Vec::new();
    DEVICES.range(reader, b"", |name, row| {
        if row.quarantined.is_some() || row.deleted.is_some() {
            found.push((String::from_utf8_lossy(name).into_owned(), row));
        }
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

/// Whether the row of a device says that it is not in quarantine. One that cannot be read says nothing.
pub fn is_released(reader: &Reader, device: &str) -> Result<bool, ReadError> {
    Ok(DEVICES.get(reader, device.as_bytes())?.is_some_and(|row| row.quarantined.is_none()))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use millpond_api::ingest::IngestApi;
    use millpond_env::testing::{self, Memory};

    use super::*;
    use crate::{
        DataPlane,
        data_plane::tests::{open_plane, publish, settings},
    };

    async fn node_with_press() -> DataPlane {
        let node = open_plane(testing::env(&Memory::default()), settings(1)).await.expect("the node starts");
        publish(&node, &["press"], 0..1).await;
        node
    }

    /// Returns when the journal has all that the actor of the press has saved.
    async fn connect_press(node: &DataPlane) {
        node.presence("press", true);
        node.device_here("press").await.expect("a device");
        node.write_rows(vec![row_put("saw", &DeviceRow::default())]).await.expect("it is stored");
    }

    #[tokio::test]
    async fn a_connection_does_not_replace_an_unreadable_row() {
        let node = node_with_press().await;
        let unreadable = Bytes::from_static(b"\xc1");
        node.write_rows(vec![RowKind::Device.put(b"press", unreadable.clone())]).await.expect("it is stored");
        connect_press(&node).await;
        assert_eq!(RowKind::Device.get(&node.reader, b"press").expect("a store"), Some(unreadable));
        node.stop().await;
    }

    #[tokio::test]
    async fn a_connection_keeps_a_quarantine_that_began_while_the_actor_was_active() {
        let node = node_with_press().await;
        node.device_here("press").await.expect("a device");
        node.write_rows(vec![quarantine_put("press", "poison")]).await.expect("it is stored");
        connect_press(&node).await;
        let row = DEVICES.get(&node.reader, b"press").expect("a store").expect("a row");
        assert_eq!(row.quarantined.as_deref(), Some("poison"));
        node.stop().await;
    }
}
