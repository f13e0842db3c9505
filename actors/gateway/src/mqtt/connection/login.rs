//! Follows changes of a connection's login.

use super::{Connection, Ended, KnownTopic, Presence, Reason};
use crate::auth::Change;

impl Connection {
    pub(super) fn change_login(&mut self, change: Change) -> Result<(), Ended> {
        self.login = match change {
            Change::Permissions(login) => login,
            Change::Withdrawn => return Err(Ended::told(Reason::NotAuthorized)),
            Change::Expired => return Err(Ended::told(Reason::MaximumConnectTime)),
            Change::Disconnected => return Err(Ended::told(Reason::AdministrativeAction)),
        };
        self.known = KnownTopic::default();
        self.server.broker.restrict(&self.session, &self.login);
        self.stop_listening();
        let device = Presence::device_of(&self.login, &self.client_id);
        if device != self.presence.as_ref().map(|presence| &presence.device) {
            self.presence = device.map(|device| Presence::begin(&self.server, device));
        }
        Ok(())
    }
}
