//! The publishes of a connection that count against the node's receive maximum.
//!
//! One with QoS 1 counts until its PUBACK, one with QoS 2 until its PUBREL or until it is refused. Each connection
//! starts at zero, whatever its session has (MQTT 5.0, section 4.9).

use std::collections::BTreeSet;

use millpond_core::limits;

/// Maximum number of unfinished publishes of a client with 5.0.
pub(super) const RECEIVE_MAX: u16 = limits::MQTT_PENDING_MAX as u16;
const _: () = assert!(limits::MQTT_PENDING_MAX <= u16::MAX as usize);

#[derive(Debug, Default)]
pub(super) struct Quota {
    qos_1: usize,
    /// Packet identifiers, so that a repeated publish counts once.
    qos_2: BTreeSet<u16>,
}

impl Quota {
    /// Counts a publish. Returns `false` when it repeats an unfinished one with QoS 2.
    pub fn take(&mut self, id: u16, qos: u8) -> bool {
        self.qos_1 += usize::from(qos == 1);
        qos < 2 || self.qos_2.insert(id)
    }

    pub fn is_exceeded(&self) -> bool {
        self.qos_1 + self.qos_2.len() > usize::from(RECEIVE_MAX)
    }

    /// The client gets the PUBACK or PUBREC of a publish.
    pub fn answered(&mut self, id: u16, qos: u8, is_accepted: bool) {
        self.qos_1 = self.qos_1.saturating_sub(usize::from(qos == 1));
        if qos == 2 && !is_accepted {
            self.released(id);
        }
    }

    pub fn released(&mut self, id: u16) {
        self.qos_2.remove(&id);
    }
}
