//! Takes from sessions what their logins may no longer have.

use std::sync::Arc;

use millpond_broker::Client;

use super::{Broker, topic};
use crate::auth::{Auth, Login, LoginKind};

impl Broker {
    /// Ends the subscriptions of a session that its login may not have.
    pub(crate) fn restrict(&self, client: &Client, login: &Login) {
        let Some(hub) = self.hub() else { return };
        let is_forbidden = |filter: &str| !login.may_subscribe(client.id(), topic::pattern(filter));
        let forbidden = hub.act(|state, _| state.machine.restrict(client, is_forbidden));
        if let Some(first) = forbidden.first() {
            let count = forbidden.len();
            tracing::info!(client = %client.id(), login = %login.id(), count, %first, "ended subscriptions that are no longer permitted");
        }
    }

    /// Deletes the sessions at this node that are selected by their client id and the identifier of their login, with
    /// their subscriptions and waiting messages. Their wills are not published. Returns their number.
    ///
    /// `disconnect` is called before, so that it can tell their clients the reason.
    pub fn end_sessions(&self, is_selected: impl Fn(&str, &str) -> bool, disconnect: impl FnOnce()) -> usize {
        let mut selected = self.logins();
        selected.retain(|(client, login)| is_selected(client.id(), login));
        let Some(hub) = self.hub() else {
            disconnect();
            return 0;
        };
        hub.act(|state, _| {
            disconnect();
            selected.iter().for_each(|(client, _)| state.machine.end_session(client));
        });
        selected.len()
    }

    /// Applies changed users to their sessions, also to those without a connection. The sessions of a removed user end.
    pub fn follow_users(&self, auth: &Auth) {
        let Some(hub) = self.hub() else { return };
        for (client, id) in self.logins() {
            if id.split_once('/').is_none_or(|(kind, _)| kind != LoginKind::User.name()) {
                continue;
            }
            match auth.user(Login::name_in(&id)).filter(|login| *login.id() == id) {
                Some(login) => self.restrict(&client, &login),
                None => hub.act(|state, _| state.machine.end_session(&client)),
            }
        }
    }

    /// The sessions at this node, each with the identifier of its login.
    fn logins(&self) -> Vec<(Client, Arc<str>)> {
        self.look(|machine| machine.sessions("").map(|(client, login, _)| (client.clone(), login.clone())).collect())
    }
}
