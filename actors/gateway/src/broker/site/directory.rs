//! Which node has the session of a client.
//!
//! Each node has for a client either the session, or carriers, of which the last has the subscriptions. Carriers that
//! come before it, or before the session itself, only drain.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use millpond_core::{ids::Origin, limits::MQTT_SESSIONS_MAX, record, time::Span};
use millpond_env::Mono;
use serde::{Deserialize, Serialize};

use super::{Carrier, Site, Stamp, wire::Entry};
use crate::broker::{
    Broker, Session, SessionKey,
    sessions::{ClientKey, Sessions},
    store::{Part, Subscription, delete, put},
};

/// A session that ends with its connection is forgotten when its node has been gone for so long, or out of reach.
const DOWN_MAX: Span = Span::from_secs(10);
const UNREACHABLE_MAX: Span = Span::from_secs(300);
/// A session that its node no longer has is forgotten after this time, unless another node reports it.
const UNLISTED_MAX: Span = Span::from_secs(60);

/// A node's right to a session. The greatest wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in crate::broker) struct Tenure {
    /// When the client last connected.
    pub(super) connected: Stamp,
    /// How often the session has changed its node since.
    pub(super) moves: u32,
    /// The generation of the copy from which it was last taken over.
    pub(super) copy: u64,
    /// When the client last asked for a new session. What was queued before is void.
    pub(super) cleaned: Stamp,
}

impl Session {
    pub(super) fn client(&self) -> ClientKey {
        (self.client_id.clone(), self.login.clone())
    }
}

impl Sessions {
    /// The carrier that stands for a session at another node.
    pub(super) fn stand_in(&self, key: &ClientKey) -> Option<&Arc<Session>> {
        self.carriers.get(key)?.last().filter(|_| !self.by_client.contains_key(key))
    }

    /// The tenure of a client's session, and the node that has it.
    pub(super) fn holder(&self, key: &ClientKey, me: Origin) -> Option<(Tenure, Origin)> {
        let outbox = self.by_client.get(key).or_else(|| self.stand_in(key))?.outbox.lock();
        Some((outbox.tenure, outbox.carrier.as_ref().map_or(me, |carrier| carrier.node)))
    }
}

impl Broker {
    /// A client has connected here.
    pub(in crate::broker) fn take_tenure(&self, sessions: &mut Sessions, session: &Arc<Session>, is_clean: bool) {
        let Some(site) = &self.site else { return };
        let (mut outbox, connected) = (session.outbox.lock(), site.stamp());
        let cleaned = if is_clean { connected } else { outbox.tenure.cleaned };
        outbox.tenure = Tenure { connected, moves: 0, copy: 0, cleaned };
        drop(outbox);
        self.point_carriers(site, sessions, &session.client());
    }

    /// Adds a session that was read from rows, or with `at` a carrier. It may lose to what is here already.
    pub(in crate::broker) fn place(&self, sessions: &mut Sessions, session: &Arc<Session>, at: Option<Origin>) {
        let key = session.client();
        if let Some(site) = &self.site {
            let tenure = session.outbox.lock().tenure;
            site.observe(tenure.connected);
            site.has_peers.fetch_or(at.is_some(), Ordering::AcqRel);
            let holder = sessions.holder(&key, site.me);
            let is_own = |(_, node): &(Tenure, Origin)| *node == site.me && sessions.by_client.contains_key(&key);
            let winner = holder.filter(|held| *held >= (tenure, at.unwrap_or(site.me)) || at.is_some() && is_own(held));
            if let Some((_, node)) = winner {
                session.outbox.lock().filters.clear();
                self.make_carrier(site, session, node);
                sessions.carriers.entry(key.clone()).or_default().insert(0, session.clone());
                return self.point_carriers(site, sessions, &key);
            }
            self.demote(site, sessions, &key, site.me);
            sessions.stand_in(&key).into_iter().for_each(|old| self.set_filters(old, BTreeMap::new()));
            at.into_iter().for_each(|node| self.make_carrier(site, session, node));
        }
        self.route_to(session, true);
        if at.is_some() {
            sessions.carriers.entry(key.clone()).or_default().push(session.clone());
        } else {
            sessions.by_client.insert(key.clone(), session.clone());
            self.counts.sessions.set(sessions.by_client.len() as i64);
            self.announce(session);
        }
        self.site.iter().for_each(|site| self.point_carriers(site, sessions, &key));
    }

    /// A peer has a session.
    pub(super) fn list(&self, site: &Site, sessions: &mut Sessions, node: Origin, entry: Entry) {
        let Entry { key, tenure, connected, expiry_s, filters } = entry;
        site.observe(tenure.connected);
        if let Some(own) = sessions.by_client.get(&key) {
            let mut outbox = own.outbox.lock();
            // The peer has taken this node for gone, while the client has been connected all along.
            if outbox.connected.is_some() && outbox.tenure.connected == tenure.connected {
                outbox.tenure.moves = outbox.tenure.moves.max(tenure.moves.saturating_add(1));
            }
            if (outbox.tenure, site.me) > (tenure, node) {
                return drop(self.save(self.head(own, &mut outbox)));
            }
        } else if sessions.holder(&key, site.me).is_some_and(|held| held.1 != node && held > (tenure, node)) {
            return;
        }
        self.demote(site, sessions, &key, node);
        self.end_void_carriers(sessions, &key, tenure);
        let stand_in = match sessions.stand_in(&key) {
            Some(known) => known.clone(),
            None if sessions.carriers.len() >= MQTT_SESSIONS_MAX => return self.counts.overflows.inc(),
            None => {
                sessions.began += 1;
                let new = Arc::new(Session::new(SessionKey(sessions.began), key.1.clone(), key.0.clone()));
                self.make_carrier(site, &new, node);
                sessions.carriers.insert(key.clone(), vec![new.clone()]);
                new
            }
        };
        let mut outbox = stand_in.outbox.lock();
        let Some(carrier) = &mut outbox.carrier else { return };
        let has_moved = std::mem::replace(&mut carrier.node, node) != node;
        (carrier.client, carrier.unlisted) = (connected.clone(), None);
        let (survived, has_changed) = (outbox.survives(), (outbox.tenure, outbox.expiry_s) != (tenure, expiry_s));
        (outbox.tenure, outbox.expiry_s, outbox.connected) = (tenure, expiry_s, connected);
        if has_moved || has_changed {
            self.save(self.head(&stand_in, &mut outbox));
        }
        let is_new_on_disk = !survived && outbox.survives();
        drop(outbox);
        if is_new_on_disk {
            self.route_to(&stand_in, false);
        }
        self.set_filters(&stand_in, filters.into_iter().collect());
        self.point_carriers(site, sessions, &key);
    }

    /// A session at a peer has ended.
    pub(super) fn unlist(&self, site: &Site, sessions: &mut Sessions, node: Origin, key: &ClientKey) {
        if sessions.stand_in(key).is_some() && sessions.holder(key, site.me).is_some_and(|(_, at)| at == node) {
            for carrier in sessions.carriers.get(key).cloned().unwrap_or_default() {
                self.remove(sessions, &carrier);
            }
        }
    }

    /// Turns the client's session here, if any, into a carrier. Its connection ends, and its will is void.
    fn demote(&self, site: &Site, sessions: &mut Sessions, key: &ClientKey, node: Origin) {
        let Some(own) = sessions.by_client.remove(key) else { return };
        self.counts.sessions.set(sessions.by_client.len() as i64);
        let filters = own.outbox.lock().filters.clone();
        self.route_to(&own, false);
        own.outbox.lock().filters = filters;
        self.make_carrier(site, &own, node);
        self.route_to(&own, true);
        sessions.carriers.entry(key.clone()).or_default().push(own);
    }

    fn make_carrier(&self, site: &Site, session: &Arc<Session>, node: Origin) {
        let mut outbox = session.outbox.lock();
        outbox.carrier = Some(Box::new(Carrier::new(node, site.ready.clone())));
        outbox.epoch += 1;
        outbox.signal.set();
        (outbox.connected, outbox.will, outbox.will_at, outbox.ends_at) = (None, None, None, None);
        (outbox.behind, outbox.replays) = (None, Default::default());
        outbox.queue.leave();
        self.save(self.head(session, &mut outbox));
    }

    fn set_filters(&self, carrier: &Arc<Session>, filters: BTreeMap<Box<str>, Subscription>) {
        let outbox = carrier.outbox.lock();
        if outbox.filters == filters {
            return;
        }
        let (mut rows, number) = (Vec::new(), carrier.key);
        if outbox.survives() {
            let dropped = outbox.filters.keys().filter(|filter| !filters.contains_key(*filter));
            rows.extend(dropped.map(|filter| delete(number, Part::Subscription(filter))));
            let changed = filters.iter().filter(|(filter, new)| outbox.filters.get(*filter) != Some(new));
            rows.extend(
                changed.map(|(filter, new)| put(number, Part::Subscription(filter), record::encode(new).into())),
            );
        }
        drop(outbox);
        self.route_to(carrier, false);
        carrier.outbox.lock().filters = filters;
        self.route_to(carrier, true);
        self.save(rows);
    }

    fn end_void_carriers(&self, sessions: &mut Sessions, key: &ClientKey, tenure: Tenure) {
        for carrier in sessions.carriers.get(key).cloned().unwrap_or_default() {
            if carrier.outbox.lock().tenure.connected < tenure.cleaned {
                self.remove(sessions, &carrier);
            }
        }
    }

    /// Sends all carriers of a client to where its session is now.
    fn point_carriers(&self, site: &Site, sessions: &mut Sessions, key: &ClientKey) {
        let Some((tenure, node)) = sessions.holder(key, site.me) else { return };
        self.end_void_carriers(sessions, key, tenure);
        let (Some(carriers), own) = (sessions.carriers.get(key), sessions.by_client.get(key)) else { return };
        for session in carriers {
            if own.is_some() {
                self.set_filters(session, BTreeMap::new());
            }
            let mut outbox = session.outbox.lock();
            let Some(carrier) = &mut outbox.carrier else { continue };
            carrier.node = node;
            if own.is_some() {
                (carrier.client, outbox.connected) = (None, None);
            }
            outbox.wake(session);
        }
        own.into_iter().for_each(|own| own.outbox.lock().behind = carriers.last().cloned());
    }

    /// The carrier behind whose messages new ones for a session must queue.
    pub(in crate::broker) fn carrier_before(session: &Session) -> Option<Arc<Session>> {
        let carrier = session.outbox.lock().behind.clone()?;
        let is_idle = carrier.outbox.lock().is_idle();
        is_idle.then(|| session.outbox.lock().behind = None);
        (!is_idle).then_some(carrier)
    }

    /// Follows the nodes that come and go, and ends the carriers that are not needed any more.
    pub(in crate::broker) fn sweep_carriers(&self, sessions: &mut Sessions, now: Mono) {
        let Some(site) = &self.site else { return };
        let mut over = Vec::new();
        for (key, carriers) in &sessions.carriers {
            let stand_in = sessions.stand_in(key);
            for session in carriers {
                let mut outbox = session.outbox.lock();
                let (is_idle, expiry_s) = (outbox.is_idle(), outbox.expiry_s);
                let Some(carrier) = &mut outbox.carrier else { continue };
                let is_reachable = site.is_reachable(carrier.node);
                carrier.unreachable = (!is_reachable).then(|| carrier.unreachable.unwrap_or(now));
                let limit = match expiry_s {
                    0 if site.is_down(carrier.node) => DOWN_MAX,
                    seconds => Span::from_secs(seconds.into()).max(UNREACHABLE_MAX),
                };
                let is_past = |since: Option<Mono>, limit| since.is_some_and(|since| now.since(since) >= limit);
                let is_stand_in = stand_in.is_some_and(|last| Arc::ptr_eq(last, session));
                let is_lost = is_past(carrier.unreachable, limit) || is_past(carrier.unlisted, UNLISTED_MAX);
                if is_stand_in && is_lost {
                    site.peers.lock().get(&carrier.node).into_iter().for_each(|peer| peer.feed.want_all());
                    over.extend(carriers.iter().cloned());
                } else if !is_stand_in && is_idle {
                    over.push(session.clone());
                }
                outbox.connected = carrier.client.clone().filter(|_| is_reachable && carrier.unlisted.is_none());
            }
        }
        over.iter().for_each(|carrier| self.remove(sessions, carrier));
    }
}
