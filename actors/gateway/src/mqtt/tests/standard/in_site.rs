//! The same tests against a site. Each connection goes to the next of three nodes. A fourth publishes the node's own
//! messages, and is the one whose store the tests look at.

#![expect(clippy::duplicate_mod, reason = "the tests run a second time")]

#[path = "connect.rs"]
mod connect;
#[path = "delivery.rs"]
mod delivery;
#[path = "publish.rs"]
mod publish;
#[path = "subscribe.rs"]
mod subscribe;
#[path = "version_3_1_1.rs"]
mod version_3_1_1;

use super::{super::site::Site, *};

struct Served(super::Served);

impl Served {
    fn start(settings: MqttSettings, users: Vec<UserSettings>) -> Served {
        let mut nodes = Site::start(4, &settings, &users).nodes;
        let mut first = nodes.remove(0);
        first.peers = nodes;
        Served(first)
    }

    fn open() -> Served {
        Served::start(MqttSettings { anonymous: true, ..MqttSettings::default() }, Vec::new())
    }
}

impl std::ops::Deref for Served {
    type Target = super::Served;

    fn deref(&self) -> &super::Served {
        &self.0
    }
}
