//! Shared subscriptions: their members, and who was dealt which message.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::session::shrink;
use crate::{
    fact::{Deal, Subscription},
    message::{Client, Options},
    stamp::Stamp,
};

/// A group is named by its whole filter.
type Filter = Arc<str>;

#[derive(Debug, Default)]
pub struct Groups {
    /// By the stamp of their subscription.
    members: BTreeMap<Filter, BTreeMap<Stamp, (Client, Arc<Subscription>)>>,
    /// Counts the deals of each group, so that its members take turns.
    turns: BTreeMap<Filter, usize>,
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
    pub fn options(&self, filter: &str, client: &Client) -> Option<Options> {
        let own = self.members.get(filter)?.values().filter(|(member, _)| member == client);
        own.map(|(_, subscription)| subscription.options).max_by_key(|options| options.qos)
    }

    pub fn turn(&self, filter: &str) -> usize {
        self.turns.get(filter).copied().unwrap_or(0)
    }

    pub fn next_turn(&mut self, filter: &str) {
        if let Some(turn) = self.turns.get_mut(filter) {
            *turn = turn.wrapping_add(1);
        }
    }

    /// One that is not done.
    pub fn deal(&self, stamp: Stamp) -> Option<&Arc<Deal>> {
        self.open.get(&stamp)
    }

    /// The deals of a message to a group, done or not.
    pub fn deals(&self, message: Stamp, filter: &Filter) -> impl Iterator<Item = Stamp> + use<'_> {
        self.dealt.get(&(message, filter.clone())).into_iter().flatten().copied()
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
        let is_finished =
            |deal: &Deal| self.deals(deal.message, &deal.filter).any(|other| !self.open.contains_key(&other));
        self.open.iter().filter(|(_, deal)| is_finished(deal)).map(|(stamp, _)| *stamp).collect()
    }

    pub fn undealt(&self) -> Vec<(Stamp, Filter)> {
        self.undealt.iter().cloned().collect()
    }

    pub(super) fn join(&mut self, client: &Client, stamp: Stamp, subscription: &Arc<Subscription>) {
        let member = (client.clone(), subscription.clone());
        self.turns.entry(subscription.filter.clone()).or_default();
        self.members.entry(subscription.filter.clone()).or_default().insert(stamp, member);
    }

    /// Returns the undealt messages that only this subscription was owed.
    pub(super) fn leave(&mut self, stamp: Stamp, subscription: &Subscription) -> Vec<Stamp> {
        shrink(&mut self.members, &subscription.filter, |members| {
            members.remove(&stamp);
            members.len()
        });
        if !self.members.contains_key(&subscription.filter) {
            self.turns.remove(&subscription.filter);
        }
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
