//! Finds the subscriptions that match a topic, with one step for each level and wildcard.

use std::{str::Split, sync::Arc};

use crate::{fact::Subscription, message::Client, small_map::SmallMap, stamp::Stamp};

/// The memory of a level, and that of a subscription in all tables, without their texts.
const LEVEL_BYTES: usize = 128;
const SUBSCRIPTION_BYTES: usize = 320;

/// Subscriptions by their stamps.
pub type Subscriptions = SmallMap<Stamp, Arc<Subscription>>;
/// The subscriptions with one pattern.
pub type Subscribers = SmallMap<Client, Subscriptions>;

/// One level. Wildcards are children like other names.
#[derive(Debug, Default)]
pub struct Filters {
    children: SmallMap<Box<str>, Filters>,
    subscribers: Subscribers,
}

/// The memory of a subscription that shares no level with another.
pub fn bytes_of(filter: &str) -> usize {
    SUBSCRIPTION_BYTES + filter.split('/').count() * LEVEL_BYTES + 3 * filter.len()
}

impl Filters {
    pub fn insert(&mut self, client: &Client, stamp: Stamp, subscription: &Arc<Subscription>) {
        let levels = subscription.pattern().split('/');
        let level = levels.fold(self, |level, name| level.children.entry(name, || name.into()));
        level.subscribers.entry(client, || client.clone()).insert(stamp, subscription.clone());
    }

    pub fn remove(&mut self, client: &Client, stamp: Stamp, subscription: &Subscription) {
        self.remove_below(subscription.pattern().split('/'), client, stamp);
    }

    /// Calls `found` for each pattern that matches.
    pub fn visit<'a>(&'a self, topic: &str, mut found: impl FnMut(&'a Subscribers)) {
        self.walk(topic.split('/'), !topic.starts_with('$'), &mut found);
    }

    pub fn has(&self, topic: &str) -> bool {
        let mut has_any = false;
        self.visit(topic, |subscribers| has_any |= !subscribers.is_empty());
        has_any
    }

    /// Whether a subscription may match topics below this one.
    pub fn has_below(&self, topic: &str) -> bool {
        self.reaches_below(topic.split('/'))
    }

    fn reaches_below(&self, mut levels: Split<'_, char>) -> bool {
        let Some(name) = levels.next() else { return !self.children.is_empty() };
        let reaches = |name: &str| self.children.get(name).is_some_and(|child| child.reaches_below(levels.clone()));
        self.children.get("#").is_some() || reaches(name) || reaches("+")
    }

    fn remove_below(&mut self, mut levels: Split<'_, char>, client: &Client, stamp: Stamp) {
        let Some(name) = levels.next() else {
            return self.subscribers.shrink(client, |of_client| {
                of_client.remove(&stamp);
                of_client.len()
            });
        };
        self.children.shrink(name, |child| {
            child.remove_below(levels, client, stamp);
            child.children.len() + child.subscribers.len()
        });
    }

    fn walk<'a>(&'a self, mut levels: Split<'_, char>, is_wild: bool, found: &mut impl FnMut(&'a Subscribers)) {
        if is_wild && let Some(all) = self.children.get("#") {
            found(&all.subscribers);
        }
        let Some(name) = levels.next() else { return found(&self.subscribers) };
        if let Some(child) = self.children.get(name) {
            child.walk(levels.clone(), true, found);
        }
        if is_wild && let Some(any) = self.children.get("+") {
            any.walk(levels, true, found);
        }
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Origin;
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::{Options, Vector, topic};

    /// Matches as the standard describes it, one rule after the other.
    fn naive(filter: &[&str], topic: &[&str], first: bool) -> bool {
        match (filter, topic) {
            (["#"], rest) => !(first && rest.first().is_some_and(|level| level.starts_with('$'))),
            ([], []) => true,
            (["+", filter @ ..], [level, topic @ ..]) => {
                !(first && level.starts_with('$')) && naive(filter, topic, false)
            }
            ([wanted, filter @ ..], [level, topic @ ..]) => wanted == level && naive(filter, topic, false),
            _ => false,
        }
    }

    fn filter() -> impl Strategy<Value = String> {
        (vec(prop_oneof![Just("a"), Just("b"), Just(""), Just("$s"), Just("+")], 1..5), any::<bool>()).prop_map(
            |(mut levels, all)| {
                if all {
                    levels.pop();
                    levels.push("#");
                }
                levels.join("/")
            },
        )
    }

    fn topics() -> impl Strategy<Value = String> {
        vec(prop_oneof![Just("a"), Just("b"), Just("c"), Just(""), Just("$s")], 1..5)
            .prop_map(|levels| levels.join("/"))
            .prop_filter("topics are not empty", |topic| !topic.is_empty())
    }

    proptest! {
        #[test]
        fn the_tree_finds_what_the_standard_says(filters in vec((filter(), any::<bool>()), 0..12), name in topics()) {
            let client = Client::new("press".into(), "user".into());
            let stamp = |at: usize| Stamp::imported(at as u64, Origin::default());
            let subscription = |at: usize| {
                let group = if at.is_multiple_of(3) { "$share/g/" } else { "" };
                let filter = format!("{group}{}", filters[at].0).into();
                Arc::new(Subscription { filter, options: Options::default(), since: Vector::default() })
            };
            let mut tree = Filters::default();
            (0..filters.len()).for_each(|at| tree.insert(&client, stamp(at), &subscription(at)));
            let (stay, leave): (Vec<usize>, Vec<usize>) = (0..filters.len()).partition(|at| filters[*at].1);
            leave.into_iter().for_each(|at| tree.remove(&client, stamp(at), &subscription(at)));

            let levels = Vec::from_iter(name.split('/'));
            let is_expected = |at: &usize| naive(&Vec::from_iter(filters[*at].0.split('/')), &levels, true);
            let mut found = Vec::new();
            tree.visit(&name, |all| found.extend(all.values().flat_map(|of| of.keys()).map(|stamp| stamp.time as usize)));
            found.sort_unstable();
            prop_assert_eq!(found, Vec::from_iter(stay.iter().copied().filter(is_expected)));
            for at in stay {
                let filter = &filters[at].0;
                prop_assert_eq!(topic::matches(filter, &name), is_expected(&at));
                prop_assert!(!is_expected(&at) || name.starts_with(topic::literal_prefix(filter)));
                tree.remove(&client, stamp(at), &subscription(at));
            }
            prop_assert!(tree.children.is_empty());
        }
    }
}
