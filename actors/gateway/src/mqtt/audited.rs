//! Records what clients publish on the topics that devices obey. Such a message acts like a command of the node.

use millpond_api::audit::{AuditOutcome, AuditRecord, Author, PUBLISH, value_of};
use millpond_client::mqtt::codec::Publish;

use super::connection::Connection;

/// The device that gets commands, desired states or firmware on this topic; in Sparkplug B also an edge node.
pub(super) fn addressee(topic: &str) -> Option<&str> {
    let mut levels = topic.split('/');
    match [(); 6].map(|()| levels.next()) {
        [Some("devices"), device, Some("commands"), _, None, _]
        | [Some("devices"), device, Some("twin"), Some("delta"), None, _]
        | [Some("devices"), device, Some("firmware"), Some("offer"), None, _]
        | [Some("spBv1.0"), _, Some("NCMD"), device, None, _]
        | [Some("spBv1.0"), _, Some("DCMD"), _, device, None] => device,
        _ => None,
    }
}

impl Connection {
    pub(super) fn record_command(&self, publish: &Publish, is_allowed: bool) {
        let device = addressee(&publish.topic).filter(|device| **device != *self.login.name);
        let Some(device) = device else { return };
        let author = Author { via: "mqtt".to_owned(), ..crate::auth::author(Some(&self.login), Some(self.address)) };
        let mut record =
            AuditRecord::new(author, format!("{PUBLISH} {}", &*publish.topic), format!("devices/{device}"));
        record.request = value_of(&publish.payload);
        if !is_allowed {
            (record.outcome, record.reason) = (AuditOutcome::Refused, "the login may not publish there".to_owned());
        }
        drop(self.server.node.audit.record(record, None));
    }
}
