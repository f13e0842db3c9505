//! MQTT clients that were refused recently. A device shows that to no one, and tries again for ever.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use millpond_core::time::{Span, Timestamp};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::auth::{Auth, Login};

/// Beyond it, the oldest is removed. Clients without a login go first, because anyone can cause those.
const LISTED_MAX: usize = 200;
/// A refusal is listed for so long after the last attempt.
const LISTED_FOR: Span = Span::from_secs(3600);
/// Characters of an identifier or a topic that are kept.
const CHARS_MAX: usize = 256;
const TOO_LARGE: &str = "it sends a message that exceeds `mqtt.packet_bytes_max`";
/// After so many attempts, a client is stuck at its message. That ends when it has made none for a while.
const STUCK_AFTER: u64 = 3;
const STUCK_FOR: Span = Span::from_secs(300);

#[derive(Debug, Default)]
pub struct Refused(Mutex<BTreeMap<Key, Seen>>);

/// One refusal.
pub(crate) struct Attempt {
    key: Key,
    address: IpAddr,
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    client: String,
    user: Arc<str>,
    /// The one that its login lacks. `None` when it was refused for another reason.
    topic: Option<String>,
}

#[derive(Debug)]
struct Seen {
    address: IpAddr,
    reason: &'static str,
    attempts: u64,
    last: Timestamp,
}

/// A client that could not connect or publish.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RefusedClient {
    /// The client identifier.
    pub client: String,
    /// Empty without a login, and for a name that no user has.
    pub user: String,
    pub address: String,
    pub reason: String,
    /// The topic on which the user may not publish, if that is the reason.
    pub topic: Option<String>,
    /// The user's `publish` list that would permit it.
    pub publish: Option<Vec<String>>,
    pub attempts: u64,
    /// Epoch milliseconds of the last one.
    pub last: i64,
}

fn shortened(text: &str) -> String {
    text.chars().take(CHARS_MAX).collect()
}

impl Attempt {
    pub fn denied(client: &str, login: &Login, address: IpAddr, topic: &str) -> Attempt {
        let key = Key { client: shortened(client), user: login.name.clone(), topic: Some(shortened(topic)) };
        Attempt { key, address, reason: "it may not publish on this topic" }
    }

    pub fn will_denied(client: &str, login: &Login, address: IpAddr, topic: &str) -> Attempt {
        let reason = "it may not publish on the topic of its will, so it cannot connect";
        Attempt { reason, ..Attempt::denied(client, login, address, topic) }
    }

    pub fn too_large(client: &str, login: &Login, address: IpAddr) -> Attempt {
        Attempt::failed(client, Some(login.name.clone()), address, TOO_LARGE)
    }

    /// `user` must be the name of a user, because other names may be secrets in the wrong field.
    pub fn failed(client: &str, user: Option<Arc<str>>, address: IpAddr, reason: &'static str) -> Attempt {
        Attempt { key: Key { client: shortened(client), user: user.unwrap_or_default(), topic: None }, address, reason }
    }
}

impl Refused {
    pub(crate) fn add(&self, Attempt { key, address, reason }: Attempt, now: Timestamp) {
        let mut all = self.0.lock();
        if all.len() >= LISTED_MAX && !all.contains_key(&key) {
            let least = all.iter().min_by_key(|(key, seen)| (key.topic.is_some(), seen.last));
            let Some(least) = least.map(|(least, _)| least.clone()) else { return };
            if least.topic.is_some() && key.topic.is_none() {
                return;
            }
            all.remove(&least);
        }
        let attempts = all.get(&key).map_or(0, |seen| seen.attempts) + 1;
        all.insert(key, Seen { address, reason, attempts, last: now });
    }

    /// A client has logged in.
    pub(crate) fn forget_logins_of(&self, client: &str) {
        self.0.lock().retain(|key, seen| key.topic.is_some() || seen.reason == TOO_LARGE || key.client != client);
    }

    /// For health: a client that resends a large message delivers none of those behind it.
    pub(crate) fn stuck(&self, now: Timestamp) -> Vec<String> {
        let is_stuck =
            |seen: &Seen| seen.reason == TOO_LARGE && seen.attempts >= STUCK_AFTER && now.since(seen.last) < STUCK_FOR;
        let all = self.0.lock();
        let stuck = all.iter().filter(|(_, seen)| is_stuck(seen));
        stuck.map(|(key, _)| format!("the MQTT client {} keeps reconnecting: {TOO_LARGE}", key.client)).collect()
    }

    /// Without those whose topic has been permitted since.
    pub fn list(&self, auth: &Auth, now: Timestamp) -> Vec<RefusedClient> {
        let is_permitted = |key: &Key| {
            let denied = key.topic.as_ref().zip(auth.user(&key.user));
            denied.is_some_and(|(topic, login)| login.may_publish(&key.client, topic))
        };
        let mut all = self.0.lock();
        all.retain(|key, seen| now.since(seen.last) < LISTED_FOR && !is_permitted(key));
        let shown = |(key, seen): (&Key, &Seen)| RefusedClient {
            client: key.client.clone(),
            user: key.user.to_string(),
            address: seen.address.to_canonical().to_string(),
            reason: seen.reason.to_owned(),
            topic: key.topic.clone(),
            publish: key.topic.as_ref().and_then(|topic| list_with(&auth.user(&key.user)?, topic)),
            attempts: seen.attempts,
            last: seen.last.as_millis(),
        };
        all.iter().map(shown).collect()
    }
}

/// `None` for a topic that would be read as a pattern, that was cut, or that no list can permit.
fn list_with(login: &Login, topic: &str) -> Option<Vec<String>> {
    let is_plain = !topic.contains(['%', '{', '}', '+', '#', '$']) && topic.chars().count() < CHARS_MAX;
    let [publish, _] = login.topics();
    is_plain.then(|| publish.iter().map(ToString::to_string).chain([topic.to_owned()]).collect())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn strangers_do_not_displace_a_client_that_has_logged_in() {
        let refused = Refused::default();
        refused.add(Attempt::denied("plug", &Login::anonymous(), ADDRESS, "tele/plug"), Timestamp(0));
        for number in 1..1000 {
            refused.add(Attempt::failed(&format!("stranger-{number}"), None, ADDRESS, "no login"), Timestamp(number));
        }
        let all = refused.0.lock();
        assert_eq!(all.len(), LISTED_MAX);
        assert!(all.keys().any(|key| key.client == "plug"));
    }

    #[test]
    fn a_login_ends_the_refusals_of_its_password_and_not_those_of_a_topic() {
        let refused = Refused::default();
        refused.add(Attempt::denied("plug", &Login::anonymous(), ADDRESS, "tele/plug"), Timestamp(0));
        refused.add(Attempt::failed("plug", None, ADDRESS, "no login"), Timestamp(0));
        refused.forget_logins_of("plug");
        assert_eq!(Vec::from_iter(refused.0.lock().keys().map(|key| key.topic.is_some())), [true]);
    }
}
