//! SUBSCRIBE and UNSUBSCRIBE. Each replaces only what this node knows, so a concurrent subscription stays.

use std::{collections::BTreeSet, sync::Arc};

use millpond_core::limits::MQTT_SUBSCRIPTIONS_MAX;

use super::{
    Broker,
    connecting::PATIENCE,
    local::{Local, Replay, Wait},
};
use crate::{
    fact::{Part, Subscription},
    filters,
    interface::{Answer, Budget, Subscribe},
    message::Client,
    stamp::{Stamp, Vector},
};

impl Broker {
    /// Ends the subscriptions of a session whose filters are forbidden, and returns these.
    pub fn restrict(&mut self, client: &Client, is_forbidden: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        let forbidden = Vec::from_iter(self.filters(client).filter(|filter| is_forbidden(filter)).cloned());
        let ended = forbidden.iter().flat_map(|filter| self.subscriptions(client, filter));
        self.retract(Vec::from_iter(ended.map(|(stamp, _)| stamp)));
        forbidden
    }

    pub(super) fn subscribe(&mut self, local: &mut Local, id: u16, all: Vec<Subscribe>) {
        let head = self.replica.head();
        let granted = all.into_iter().map(|one| self.subscribe_to(local, one)).collect();
        self.answer(local, head, Answer::Subscribed(id, granted));
    }

    pub(super) fn unsubscribe(&mut self, local: &mut Local, id: u16, filters: &[Arc<str>]) {
        let head = self.replica.head();
        let mut had = Vec::new();
        for filter in filters {
            let removed = self.subscriptions(local.client(), filter);
            had.push(!removed.is_empty());
            self.retract(removed.into_iter().map(|(stamp, _)| stamp));
        }
        self.answer(local, head, Answer::Unsubscribed(id, had));
    }

    /// Plans to send the retained messages for a filter.
    pub(super) fn plan_replay(&mut self, local: &mut Local, filter: Arc<str>) {
        if self.tables.retained.candidates(&filter, None).next().is_none() {
            return;
        }
        let after = Arc::new(self.replica.vector().clone());
        local.replays.push_back(Replay { filter, done: None, after, changes: self.tables.retained.changes() });
        if local.replays.len() > 2 * MQTT_SUBSCRIPTIONS_MAX {
            let subscribed = BTreeSet::from_iter(self.filters(local.client()));
            let mut planned = BTreeSet::new();
            local.replays.retain(|replay| subscribed.contains(&replay.filter) && planned.insert(replay.filter.clone()));
        }
    }

    /// Returns `false` when the client or its login has too many subscriptions.
    fn subscribe_to(&mut self, local: &mut Local, Subscribe { filter, options, retain_handling }: Subscribe) -> bool {
        let replaced = self.subscriptions(local.client(), &filter);
        if replaced.is_empty() && !self.may_add(local.client(), &filter) {
            return false;
        }
        // A session that the connection has not taken up can end without the client being told.
        let session = self.tables.session(local.client());
        let is_new = !replaced.iter().any(|(stamp, _)| session.is_part_of(*stamp, &local.fact.sessions));
        // No node can have an UNSUBSCRIBE for it that this one does not know.
        let is_unchanged = !is_new
            && matches!(&replaced[..], [(_, same)] if same.options == options)
            && self.peers.have_all_seen(local.fact.claim);
        let subscription = Subscription { since: self.since(local, &replaced), filter: filter.clone(), options };
        let is_shared = subscription.is_shared();
        if !is_unchanged {
            self.add_part(local, Part::Subscription(Arc::new(subscription)));
            self.retract(replaced.into_iter().map(|(stamp, _)| stamp));
        }
        if !is_shared && (retain_handling == 0 || retain_handling == 1 && is_new) {
            self.plan_replay(local, filter);
        }
        true
    }

    fn may_add(&mut self, client: &Client, filter: &str) -> bool {
        self.tables.session(client).subscriptions.len() < MQTT_SUBSCRIPTIONS_MAX
            && self.tables.memory.allows(Budget::Subscriptions, client.login(), filters::bytes_of(filter))
    }

    fn subscriptions(&self, client: &Client, filter: &str) -> Vec<(Stamp, Arc<Subscription>)> {
        let all = self.tables.session_of(client).and_then(|session| session.subscriptions.get(filter));
        all.into_iter().flat_map(|all| all.iter()).map(|(stamp, subscription)| (*stamp, subscription.clone())).collect()
    }

    /// A subscription begins now, but takes over what is still owed to those that it replaces.
    fn since(&mut self, local: &Local, replaced: &[(Stamp, Arc<Subscription>)]) -> Vector {
        let mut since = self.replica.vector().clone();
        let done = self.tables.session(local.client()).done(&since);
        for (_, earlier) in replaced.iter().filter(|(_, earlier)| earlier.options.qos > 0) {
            let mut passed = earlier.since.clone();
            // What a group is done with, only its deals show.
            if !earlier.is_shared() {
                passed.join(&done);
            }
            since.meet(&passed);
        }
        since
    }

    /// `before` was this node's last fact before the request.
    fn answer(&mut self, local: &mut Local, before: Stamp, answer: Answer) {
        let stamp = if self.replica.head() == before { self.mark() } else { self.replica.head() };
        self.peers.ask(stamp);
        let wait = if local.fact.is_persistent() { self.when_safe(stamp) } else { Wait { stamp, ..Wait::NONE } };
        local.answers.push_back((Wait { for_all_until: self.time.now.after(PATIENCE), ..wait }, answer));
    }
}
