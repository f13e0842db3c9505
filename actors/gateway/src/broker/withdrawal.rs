//! Takes from sessions what their logins may no longer have.

use std::sync::Arc;

use millpond_query::budget::NODE;

use super::{Broker, Session, tree};
use crate::auth::{Auth, Login, LoginKind};

impl Broker {
    /// All sessions but those of the node itself.
    pub fn sessions_of_logins(&self) -> Vec<Arc<Session>> {
        self.sessions.lock().by_client.values().filter(|session| &*session.login != NODE).cloned().collect()
    }

    /// Ends the subscriptions of a session that its login may not have.
    pub fn restrict(&self, session: &Arc<Session>, login: &Login) {
        let is_forbidden = |filter: &str| {
            !login.may_subscribe(&session.client_id, tree::shared(filter).map_or(filter, |(_, topics)| topics))
        };
        let (epoch, forbidden): (u64, Vec<Box<str>>) = {
            let outbox = session.outbox.lock();
            (outbox.epoch, outbox.filters.keys().filter(|filter| is_forbidden(filter)).cloned().collect())
        };
        let mut rows = Vec::new();
        for filter in &forbidden {
            self.unsubscribe(session, epoch, filter, &mut rows);
        }
        if let Some(first) = forbidden.first() {
            let (client, count) = (&session.client_id, forbidden.len());
            tracing::info!(%client, login = %login.id(), count, first, "ended subscriptions that are no longer permitted");
            self.save(rows);
        }
    }

    /// Deletes a session with its subscriptions and waiting messages. Its will is not published.
    pub fn end(&self, session: &Arc<Session>) {
        let mut sessions = self.sessions.lock();
        if !session.outbox.lock().ended {
            self.remove(&mut sessions, session);
        }
        drop(sessions);
        self.pass_on();
    }

    /// Applies changed users to their sessions, also to those without a connection. The sessions of a removed user end.
    pub fn follow_users(&self, auth: &Auth) {
        for session in self.sessions_of_logins() {
            let id = session.login_id();
            if id.split_once('/').is_none_or(|(kind, _)| kind != LoginKind::User.name()) {
                continue;
            }
            match auth.user(Login::name_in(&id)).filter(|login| *login.id() == id) {
                Some(login) => self.restrict(&session, &login),
                None => self.end(&session),
            }
        }
    }
}
