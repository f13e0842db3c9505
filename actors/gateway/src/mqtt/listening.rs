//! The devices on whose behalf a connection is subscribed. The site keeps their commands at this node as long as any
//! connection is, so each device that a connection has reported is withdrawn exactly once.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::ingest::IngestApi;

use super::{connection::Connection, ingest::device_of};

pub(super) struct Listening {
    node: Arc<dyn IngestApi>,
    devices: BTreeSet<String>,
}

impl Listening {
    pub fn new(node: Arc<dyn IngestApi>) -> Listening {
        Listening { node, devices: BTreeSet::new() }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.devices.iter().for_each(|device| self.node.listens(device, false));
    }
}

impl Connection {
    /// Reports the device that a new filter names, if the client may publish as that device.
    pub(super) fn listen(&mut self, filter: &str) {
        let Some(device) = device_of(filter).filter(|device| self.may_report(device)) else { return };
        // Each report makes the site publish the waiting commands again, which an earlier filter may not have matched.
        self.listening.node.listens(device, true);
        if !self.listening.devices.insert(device.to_owned()) {
            self.listening.node.listens(device, false);
        }
    }

    /// Withdraws the devices that no filter of the session names any more.
    pub(super) fn stop_listening(&mut self) {
        let filters = self.line.filters();
        let named: BTreeSet<&str> =
            filters.iter().filter_map(|filter| device_of(filter)).filter(|device| self.may_report(device)).collect();
        let Listening { node, devices } = &mut self.listening;
        devices.retain(|device| {
            let stays = named.contains(device.as_str());
            if !stays {
                node.listens(device, false);
            }
            stays
        });
    }

    fn may_report(&self, device: &str) -> bool {
        self.login.may_publish(&self.client_id, &format!("devices/{device}/twin/reported"))
    }
}
