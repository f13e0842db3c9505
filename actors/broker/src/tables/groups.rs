//! Shared subscriptions: their members, and who was dealt which message.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::session::shrink;
use crate::{
    fact::{Client, Deal, Subscription},
    stamp::Stamp,
};

/// A group is named by its whole filter.
type Filter = Arc<str>;

#[derive(Debug, Default)]
pub struct Groups {
    /// By the stamp of their subscription.
    members: BTreeMap<Filter, BTreeMap<Stamp, (Client, Arc<Subscription>)>>,
    /// Deals that are not done, by stamp and by member.
    open: BTreeMap<Stamp, Arc<Deal>>,
    hands: BTreeMap<(Filter, Client), BTreeSet<Stamp>>,
    /// The deals of each message, done or not.
    dealt: BTreeMap<(Stamp, Filter), BTreeSet<Stamp>>,
    /// Messages whose writer did not know the group.
    undealt: BTreeSet<(Stamp, Filter)>,
}

impl Groups {
    pub fn members(&self, filter: &str) -> BTreeSet<&Client> {
        self.members.get(filter).into_iter().flat_map(BTreeMap::values).map(|(client, _)| client).collect()
    }

    /// `None` for a client that is no member.
    pub fn qos(&self, filter: &str, client: &Client) -> Option<u8> {
        self.members.get(filter)?.values().filter(|(member, _)| member == client).map(|(_, of)| of.options.qos).max()
    }

    /// One that is not done.
    pub fn deal(&self, stamp: Stamp) -> Option<&Arc<Deal>> {
        self.open.get(&stamp)
    }

    /// The members that have open deals.
    pub fn hands(&self) -> Vec<(Filter, Client)> {
        self.hands.keys().cloned().collect()
    }

    pub fn dealt_to(&self, filter: &Filter, member: &Client) -> Vec<Stamp> {
        self.hands.get(&(filter.clone(), member.clone())).into_iter().flatten().copied().collect()
    }

    /// Open deals of messages that another member has finished meanwhile.
    pub fn needless(&self) -> Vec<Stamp> {
        let is_finished = |deal: &Deal| {
            let mut all = self.dealt.get(&(deal.message, deal.filter.clone())).into_iter().flatten();
            all.any(|other| !self.open.contains_key(other))
        };
        self.open.iter().filter(|(_, deal)| is_finished(deal)).map(|(stamp, _)| *stamp).collect()
    }

    pub fn undealt(&self) -> Vec<(Stamp, Filter)> {
        self.undealt.iter().cloned().collect()
    }

    pub(super) fn join(&mut self, client: &Client, stamp: Stamp, subscription: &Arc<Subscription>) {
        let member = (client.clone(), subscription.clone());
        self.members.entry(subscription.filter.clone()).or_default().insert(stamp, member);
    }

    /// Returns the undealt messages that only this subscription was owed.
    pub(super) fn leave(&mut self, stamp: Stamp, subscription: &Subscription) -> Vec<Stamp> {
        shrink(&mut self.members, &subscription.filter, |members| {
            members.remove(&stamp);
            members.len()
        });
        let others = || self.members.get(&subscription.filter).into_iter().flat_map(BTreeMap::values);
        let mut unowed = Vec::new();
        self.undealt.retain(|(message, filter)| {
            let is_owed = *filter != subscription.filter || others().any(|(_, other)| !other.since.covers(*message));
            if !is_owed {
                unowed.push(*message);
            }
            is_owed
        });
        unowed
    }

    pub(super) fn remove_message(&mut self, stamp: Stamp) {
        self.undealt.retain(|(message, _)| *message != stamp);
    }

    /// Returns whether that is news.
    pub(super) fn note_undealt(&mut self, message: Stamp, filter: &Filter) -> bool {
        let key = (message, filter.clone());
        !self.dealt.contains_key(&key) && self.undealt.insert(key)
    }

    /// Returns whether the message was undealt.
    pub(super) fn insert_deal(&mut self, stamp: Stamp, deal: &Arc<Deal>) -> bool {
        if let Some(member) = &deal.member {
            self.open.insert(stamp, deal.clone());
            self.hands.entry((deal.filter.clone(), member.clone())).or_default().insert(stamp);
        }
        let key = (deal.message, deal.filter.clone());
        self.dealt.entry(key.clone()).or_default().insert(stamp);
        self.undealt.remove(&key)
    }

    pub(super) fn remove_deal(&mut self, stamp: Stamp, deal: &Deal) {
        self.open.remove(&stamp);
        if let Some(member) = &deal.member {
            shrink(&mut self.hands, &(deal.filter.clone(), member.clone()), |hand| {
                hand.remove(&stamp);
                hand.len()
            });
        }
        shrink(&mut self.dealt, &(deal.message, deal.filter.clone()), |deals| {
            deals.remove(&stamp);
            deals.len()
        });
    }
}
