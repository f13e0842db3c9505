//! SUBSCRIBE and UNSUBSCRIBE. Each replaces only what this node knows, so a concurrent subscription stays.

use std::sync::Arc;

use super::{
    Broker,
    connecting::PATIENCE,
    local::{Local, Replay, Wait},
};
use crate::{
    fact::{Options, Part, Subscription},
    filters::Filters,
    interface::ToClient,
    stamp::{Stamp, Vector},
};

impl Broker {
    pub(super) fn subscribe(&mut self, local: &mut Local, id: u16, filter: Arc<str>, options: Options) {
        let replaced = self.subscriptions(local, &filter);
        let subscription = Arc::new(Subscription { since: self.since(local, &replaced), filter, options });
        let stamp = self.add_part(local, Part::Subscription(subscription.clone()));
        self.retract(replaced.into_iter().map(|(stamp, _)| stamp));
        self.answer(local, ToClient::SubAck(id));

        if !subscription.is_shared() {
            let mut alone = Filters::default();
            alone.insert(local.client(), stamp, &subscription);
            let topics = self.tables.retained.candidates(&subscription.filter).filter(|topic| alone.has(topic));
            let after = Arc::new(self.replica.vector().clone());
            local.replays.extend(topics.map(|topic| Replay {
                topic: topic.clone(),
                qos: options.qos,
                after: after.clone(),
            }));
        }
    }

    pub(super) fn unsubscribe(&mut self, local: &mut Local, id: u16, filter: &str) {
        let removed = self.subscriptions(local, filter);
        if removed.is_empty() {
            self.mark();
        }
        self.retract(removed.into_iter().map(|(stamp, _)| stamp));
        self.answer(local, ToClient::UnsubAck(id));
    }

    fn subscriptions(&mut self, local: &Local, filter: &str) -> Vec<(Stamp, Arc<Subscription>)> {
        let all = self.tables.session(local.client()).subscriptions.get(filter).into_iter().flatten();
        all.map(|(stamp, subscription)| (*stamp, subscription.clone())).collect()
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

    fn answer(&self, local: &mut Local, packet: ToClient) {
        let needs_copies = local.fact.is_persistent();
        let wait = Wait { stamp: self.replica.head(), needs_copies, for_all_until: self.time.now.after(PATIENCE) };
        local.answers.push_back((wait, packet));
    }
}
