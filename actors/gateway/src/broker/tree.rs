//! The subscriptions, as a tree of topic levels. A look-up takes one step per level and wildcard, in an order that is
//! the same in every run.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use millpond_client::mqtt::codec::SubscribeOptions;
use millpond_query::budget::Charge;

use super::{
    session::{Session, SessionKey},
    small_map::SmallMap,
};

/// The memory of a level, and that of a subscription here and in its session, without their texts.
const LEVEL_BYTES: usize = 128;
const SUBSCRIPTION_BYTES: usize = 320;

#[derive(Debug)]
pub(super) struct Subscriber {
    pub session: Arc<Session>,
    pub options: SubscribeOptions,
    /// The subscription identifier that the client set; 0 for none.
    pub id: u32,
    /// The session is a carrier.
    pub is_elsewhere: bool,
    pub _charge: Charge,
}

/// One level. Wildcards are children like other names, under `+` and `#`.
#[derive(Debug, Default)]
pub(super) struct Level {
    children: SmallMap<Box<str>, Level>,
    subscribers: SmallMap<SessionKey, Subscriber>,
    /// Shared subscriptions, by their filter with the group.
    groups: SmallMap<Arc<str>, Group>,
}

/// The members of a shared subscription. Each message goes to one of them.
#[derive(Debug, Default)]
pub(super) struct Group {
    members: SmallMap<SessionKey, Subscriber>,
    turn: AtomicUsize,
}

/// A match of a topic.
#[derive(Clone, Copy)]
pub(super) enum Match<'a> {
    One(&'a Subscriber),
    Shared(&'a Arc<str>, &'a Group),
}

/// Separates `$share/GROUP/FILTER` into group and filter. `None` for other filters.
pub(super) fn shared(filter: &str) -> Option<(&str, &str)> {
    filter.strip_prefix("$share/")?.split_once('/')
}

/// The memory of a subscription that shares no level with another.
pub(super) fn bytes_of(filter: &str) -> usize {
    SUBSCRIPTION_BYTES + filter.split('/').count() * LEVEL_BYTES + 3 * filter.len()
}

impl Group {
    /// Whether the member with the first name is at this node. All nodes agree on that.
    pub(super) fn is_led_here(&self) -> bool {
        let state = |member: &Subscriber| {
            let (session, outbox) = (&member.session, member.session.outbox.lock());
            (outbox.connected.is_none(), session.client_id.clone(), session.login.clone(), outbox.carrier.is_some())
        };
        self.members.values().map(state).min().is_some_and(|(.., is_elsewhere)| !is_elsewhere)
    }

    /// The member that gets the next message: the members in turn, those with a connection first.
    pub(super) fn next(&self, is_allowed: impl Fn(&Subscriber) -> bool) -> Option<&Subscriber> {
        let allowed: Vec<&Subscriber> = self.members.values().filter(|member| is_allowed(member)).collect();
        let connected = allowed.iter().copied().filter(|member| member.session.outbox.lock().connected.is_some());
        let connected: Vec<&Subscriber> = connected.collect();
        let all = if connected.is_empty() { allowed } else { connected };
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        all.get(turn.checked_rem(all.len())?).copied()
    }
}

impl Level {
    /// Adds or replaces the subscription of a session.
    pub(super) fn insert(&mut self, filter: &str, subscriber: Subscriber) {
        let mut level = self;
        for name in shared(filter).map_or(filter, |(_, filter)| filter).split('/') {
            if level.children.get(name).is_none() {
                level.children.insert(name.into(), Level::default());
            }
            let Some(child) = level.children.get_mut(name) else { return };
            level = child;
        }
        if shared(filter).is_some() && level.groups.get(filter).is_none() {
            level.groups.insert(filter.into(), Group::default());
        }
        let members = level.groups.get_mut(filter).map_or(&mut level.subscribers, |group| &mut group.members);
        members.insert(subscriber.session.key, subscriber);
    }

    /// Removes the subscription of a session, and levels that become empty.
    pub(super) fn remove(&mut self, filter: &str, key: SessionKey) {
        let group = shared(filter).map(|_| filter);
        self.remove_at(shared(filter).map_or(filter, |(_, filter)| filter), group, key);
    }

    fn remove_at(&mut self, filter: &str, group: Option<&str>, key: SessionKey) {
        let (name, rest) = match filter.split_once('/') {
            Some((name, rest)) => (name, Some(rest)),
            None => (filter, None),
        };
        let Some(child) = self.children.get_mut(name) else { return };
        match (rest, group) {
            (Some(rest), group) => child.remove_at(rest, group, key),
            (None, None) => child.subscribers.remove(&key),
            (None, Some(name)) => {
                if let Some(group) = child.groups.get_mut(name) {
                    group.members.remove(&key);
                    if group.members.is_empty() {
                        child.groups.remove(name);
                    }
                }
            }
        }
        if child.children.is_empty() && child.subscribers.is_empty() && child.groups.is_empty() {
            self.children.remove(name);
        }
    }

    /// The members of a shared subscription.
    pub(super) fn group(&self, filter: &str) -> Option<&Group> {
        let mut level = self;
        for name in shared(filter)?.1.split('/') {
            level = level.children.get(name)?;
        }
        level.groups.get(filter)
    }

    /// Calls `found` for every subscription that matches `topic`, until it returns `false`. A session occurs once per
    /// subscription.
    pub(super) fn visit<'a>(&'a self, topic: &str, found: &mut impl FnMut(Match<'a>) -> bool) -> bool {
        self.walk(Some(topic), !topic.starts_with('$'), found)
    }

    /// `rest` is the part of the topic below this level; `None` at its end.
    fn walk<'a>(&'a self, rest: Option<&str>, wild: bool, found: &mut impl FnMut(Match<'a>) -> bool) -> bool {
        if wild
            && let Some(all) = self.children.get("#")
            && !all.here(found)
        {
            return false;
        }
        let Some(rest) = rest else { return self.here(found) };
        let (name, below) = match rest.split_once('/') {
            Some((name, below)) => (name, Some(below)),
            None => (rest, None),
        };
        if let Some(child) = self.children.get(name)
            && !child.walk(below, true, found)
        {
            return false;
        }
        match self.children.get("+") {
            Some(any) if wild => any.walk(below, true, found),
            _ => true,
        }
    }

    fn here<'a>(&'a self, found: &mut impl FnMut(Match<'a>) -> bool) -> bool {
        self.subscribers.values().all(|subscriber| found(Match::One(subscriber)))
            && self.groups.iter().all(|(filter, group)| found(Match::Shared(filter, group)))
    }

    /// Whether a subscription may match topics below `topic`.
    pub(super) fn reaches_below(&self, topic: Option<&str>) -> bool {
        let Some(topic) = topic else { return !self.children.is_empty() };
        let (name, below) = match topic.split_once('/') {
            Some((name, below)) => (name, Some(below)),
            None => (topic, None),
        };
        let reaches = |name: &str| self.children.get(name).is_some_and(|child| child.reaches_below(below));
        self.children.get("#").is_some() || reaches(name) || reaches("+")
    }
}
