//! Which devices are connected. A connection counts for a device only when its login may act for it.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use parking_lot::Mutex;

use super::server::Server;
use crate::auth::{Login, Role};

/// Number of connections by device.
#[derive(Default)]
pub(super) struct Connected(Mutex<BTreeMap<Arc<str>, usize>>);

/// The device is connected until the last of these is dropped.
pub(super) struct Presence {
    server: Arc<Server>,
    pub device: Arc<str>,
}

impl Presence {
    /// The device that the client identifier names, or else the one that has logged in.
    pub fn device_of<'a>(login: &'a Login, client_id: &'a Arc<str>) -> Option<&'a Arc<str>> {
        let own = (login.role == Role::Device).then_some(&login.name);
        [client_id].into_iter().chain(own).find(|device| login.may_act_for(client_id, device))
    }

    pub fn begin(server: &Arc<Server>, device: &Arc<str>) -> Presence {
        // Under the lock, so that the node gets the changes of a device in their order.
        let mut connected = server.connected.0.lock();
        *connected.entry(device.clone()).or_default() += 1;
        server.node.ingest.presence(device, true);
        Presence { server: server.clone(), device: device.clone() }
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let mut connected = self.server.connected.0.lock();
        let Entry::Occupied(mut count) = connected.entry(self.device.clone()) else { return };
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
            self.server.node.ingest.presence(&self.device, false);
        }
    }
}
