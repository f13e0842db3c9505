//! What the topic of a message says about its payload.

use millpond_core::time::Timestamp;

use crate::{Conventions, Delivery, Paths, Zone};

/// What a topic determines about its messages.
#[derive(Clone, Debug, Default)]
pub struct Address {
    /// `None` when each event names its device.
    pub device: Option<Box<str>>,
    pub metric: Option<Box<str>>,
    pub zone: Option<Zone>,
    pub paths: Option<Box<Paths>>,
    pub format: Option<Box<str>>,
}

impl Address {
    pub fn applied_to<'a>(&'a self, delivery: Delivery<'a>) -> Delivery<'a> {
        let (device, metric) = (self.device.as_deref(), self.metric.as_deref());
        let format_name = self.format.as_deref();
        Delivery { device, metric, format_name, zone: self.zone.as_ref(), paths: self.paths.as_deref(), ..delivery }
    }

    /// Whether an empty payload is an event: in Protobuf, it is a message of zeros.
    pub fn takes_empty(&self, conventions: &Conventions) -> bool {
        self.applied_to(Delivery::new(conventions, Timestamp::MIN)).declared_format().is_some()
    }
}
