//! Tells two clients that use one identifier from one client that connects again.
//!
//! Another address or login shows it at once. Behind a router or a balancer all clients have one address, and a client
//! whose connection hangs also meets its own old one. There only a repetition shows it.

use std::{collections::BTreeMap, sync::Arc};

use millpond_broker::Caller;
use millpond_core::{limits::MQTT_SESSIONS_MAX, time::Span};
use millpond_env::Mono;

/// Meetings that are further apart have nothing to do with each other. Also the pause between two warnings.
const MEMORY: Span = Span::from_secs(60);

/// Why a new connection has met an open one with its client identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meeting {
    Reconnect,
    Fight { warns: bool },
}

#[derive(Debug, Default)]
pub(super) struct Rivalries(BTreeMap<Arc<str>, Rivalry>);

#[derive(Clone, Copy, Debug)]
struct Rivalry {
    met: Mono,
    warned: Option<Mono>,
}

impl Rivalries {
    pub fn meet(&mut self, client_id: &Arc<str>, new: &Caller, open: &Caller, now: Mono) -> Meeting {
        let before = self.0.get(client_id).copied().filter(|rivalry| now.since(rivalry.met) < MEMORY);
        let is_fight = before.is_some() || !new.resembles(open);
        let warned = before.and_then(|rivalry| rivalry.warned).filter(|at| now.since(*at) < MEMORY);
        if before.is_some() || self.0.len() < MQTT_SESSIONS_MAX {
            self.0.insert(client_id.clone(), Rivalry { met: now, warned: warned.or(is_fight.then_some(now)) });
        }
        if is_fight { Meeting::Fight { warns: warned.is_none() } } else { Meeting::Reconnect }
    }

    pub fn forget_old(&mut self, now: Mono) {
        self.0.retain(|_, rivalry| now.since(rivalry.met) < MEMORY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WARNED: Meeting = Meeting::Fight { warns: true };
    const KNOWN: Meeting = Meeting::Fight { warns: false };

    fn at(seconds: u64) -> Mono {
        Mono(seconds * 1_000_000_000)
    }

    fn connection(login: &str, host: u8, port: u16) -> Caller {
        Caller { login: login.into(), address: ([10, 0, 0, host], port).into() }
    }

    /// The meetings of `new` with a connection of `press` from 10.0.0.1, at these seconds.
    fn meetings<const N: usize>(new: &Caller, seconds: [u64; N]) -> [Meeting; N] {
        let (mut rivalries, open) = (Rivalries::default(), connection("press", 1, 5000));
        seconds.map(|second| rivalries.meet(&"c".into(), new, &open, at(second)))
    }

    #[test]
    fn another_address_or_login_is_a_fight_at_once() {
        assert_eq!(meetings(&connection("press", 2, 5000), [0, 1]), [WARNED, KNOWN]);
        assert_eq!(meetings(&connection("oven", 1, 5001), [0, 1]), [WARNED, KNOWN]);
    }

    #[test]
    fn a_client_that_meets_its_old_connection_now_and_then_has_no_rival() {
        assert_eq!(meetings(&connection("press", 1, 5001), [0, 60, 600]), [Meeting::Reconnect; 3]);
    }

    #[test]
    fn a_fight_behind_one_address_is_logged_once_a_minute() {
        let found = meetings(&connection("press", 1, 5001), [0, 1, 2, 40, 61, 62]);
        assert_eq!(found, [Meeting::Reconnect, WARNED, KNOWN, KNOWN, WARNED, KNOWN]);
    }

    #[test]
    fn identifiers_are_apart_bounded_and_forgotten() {
        let (mut rivalries, same) = (Rivalries::default(), connection("press", 1, 5000));
        for number in 0..=MQTT_SESSIONS_MAX {
            assert_eq!(rivalries.meet(&number.to_string().into(), &same, &same, at(0)), Meeting::Reconnect);
        }
        rivalries.forget_old(at(59));
        assert_eq!(rivalries.0.len(), MQTT_SESSIONS_MAX);
        rivalries.forget_old(at(60));
        assert!(rivalries.0.is_empty());
    }
}
