//! Finds the subscriptions that match a topic, with one step for each level and wildcard.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    fact::{Client, Subscription},
    stamp::Stamp,
};

/// The subscriptions with one pattern, by client and stamp.
pub type Subscribers = BTreeMap<Client, BTreeMap<Stamp, Arc<Subscription>>>;

/// One level. Wildcards are children like other names.
#[derive(Debug, Default)]
pub struct Filters {
    children: BTreeMap<Box<str>, Filters>,
    subscribers: Subscribers,
}

impl Filters {
    pub fn insert(&mut self, client: &Client, stamp: Stamp, subscription: &Arc<Subscription>) {
        let levels = subscription.pattern().split('/');
        let level = levels.fold(self, |level, name| level.children.entry(name.into()).or_default());
        level.subscribers.entry(client.clone()).or_default().insert(stamp, subscription.clone());
    }

    pub fn remove(&mut self, client: &Client, stamp: Stamp, subscription: &Subscription) {
        self.remove_below(subscription.pattern().split('/'), client, stamp);
    }

    pub fn matching(&self, topic: &str) -> Vec<&Subscribers> {
        let mut found = Vec::new();
        self.collect(topic.split('/'), !topic.starts_with('$'), &mut found);
        found
    }

    pub fn has(&self, topic: &str) -> bool {
        self.matching(topic).iter().any(|subscribers| !subscribers.is_empty())
    }

    fn remove_below(&mut self, mut levels: std::str::Split<'_, char>, client: &Client, stamp: Stamp) {
        let Some(name) = levels.next() else {
            let Some(of_client) = self.subscribers.get_mut(client) else { return };
            of_client.remove(&stamp);
            if of_client.is_empty() {
                self.subscribers.remove(client);
            }
            return;
        };
        let Some(child) = self.children.get_mut(name) else { return };
        child.remove_below(levels, client, stamp);
        if child.children.is_empty() && child.subscribers.is_empty() {
            self.children.remove(name);
        }
    }

    fn collect<'a>(&'a self, mut levels: std::str::Split<'_, char>, is_wild: bool, found: &mut Vec<&'a Subscribers>) {
        if is_wild && let Some(all) = self.children.get("#") {
            found.push(&all.subscribers);
        }
        let Some(name) = levels.next() else { return found.push(&self.subscribers) };
        if let Some(child) = self.children.get(name) {
            child.collect(levels.clone(), true, found);
        }
        if is_wild && let Some(any) = self.children.get("+") {
            any.collect(levels, true, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Origin;

    use super::*;
    use crate::{LogId, Options, Vector};

    fn matches(filter: &str, topic: &str) -> bool {
        let client = Client("press".into());
        let stamp = Stamp { time: 1, log: LogId { start: 1, node: Origin::default() } };
        let subscription =
            Arc::new(Subscription { filter: filter.into(), options: Options::default(), since: Vector::default() });
        let mut filters = Filters::default();
        filters.insert(&client, stamp, &subscription);
        let has_matched = filters.has(topic);
        filters.remove(&client, stamp, &subscription);
        assert!(filters.children.is_empty());
        has_matched
    }

    #[test]
    fn wildcards_stand_for_one_level_or_for_all_that_follow() {
        assert!(matches("a/+/c", "a/b/c") && matches("a/+", "a/") && matches("a/#", "a") && matches("#", "a/b"));
        assert!(!matches("a/+", "a") && !matches("a/+", "a/b/c") && !matches("a/b", "a") && !matches("a/#", "ab"));
    }

    #[test]
    fn a_wildcard_in_the_first_level_does_not_match_a_dollar() {
        assert!(!matches("#", "$SYS/load") && !matches("+/load", "$SYS/load") && matches("$SYS/#", "$SYS/load"));
    }

    #[test]
    fn the_group_of_a_shared_subscription_is_no_part_of_its_pattern() {
        assert!(matches("$share/g/a/+", "a/b") && !matches("$share/g/a/+", "g/a/b"));
    }
}
