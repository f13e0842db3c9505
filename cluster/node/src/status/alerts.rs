//! Raises an alert for each topic of the node's health, so that receivers and the cloud hear of it. Its key is the name of
//! the node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_api::{
    built_in_alerts,
    overview::{StatusApi, Topic},
};
use millpond_core::{
    site::SiteView,
    time::{Mono, Span},
};
use millpond_query::ApiError;

use super::Status;

const EVERY: Span = Span::from_secs(5);
/// A restart of a peer, or a rebuild, raises no alert.
const RAISED_AFTER: Span = Span::from_secs(60);
/// An alert stays when its reason is missing only for a moment, or when a new start has not found it yet.
const ENDED_AFTER: Span = Span::from_secs(15);

/// Decides from the topics that health has had.
struct Watch {
    /// Whether health has each topic, and since when that is so.
    topics: BTreeMap<Topic, (bool, Mono)>,
    /// Those whose alert has been raised or ended since then. One that a person has resolved is not raised again.
    settled: BTreeSet<Topic>,
}

impl Watch {
    /// Only a person ends the alert of a loss. It is all that remains when the record is lost with its disk.
    fn new(now: Mono) -> Watch {
        Watch { topics: Topic::OF_NODE.map(|topic| (topic, (false, now))).into(), settled: [Topic::Loss].into() }
    }

    /// Returns the topics whose alerts must be raised or ended now.
    fn look(&mut self, now: Mono, has: impl Fn(Topic) -> bool) -> Vec<Topic> {
        let mut due = Vec::new();
        for (topic, (is_there, since)) in &mut self.topics {
            if std::mem::replace(is_there, has(*topic)) != *is_there {
                *since = now;
                self.settled.remove(topic);
            }
            let patience = match topic {
                Topic::Loss => Span::ZERO,
                _ if *is_there => RAISED_AFTER,
                _ => ENDED_AFTER,
            };
            if now.since(*since) >= patience && !self.settled.contains(topic) {
                due.push(*topic);
            }
        }
        due
    }
}

impl Status {
    pub async fn raise_alerts(self: Arc<Status>) {
        let env = &self.plane.env;
        let mut watch = Watch::new(env.now());
        // A person may acknowledge the losses of the last run before the first look.
        watch.look(env.now(), |topic| topic == Topic::Loss && env.losses.lock().open().next().is_some());
        let mut known_site = None;
        loop {
            env.sleep(EVERY).await;
            let site = self.plane.site.view();
            let texts = self.health().await.by_topic();
            for topic in watch.look(env.now(), |topic| texts.contains_key(&topic)) {
                let done = match texts.get(&topic) {
                    Some(text) => built_in_alerts::raise(&self.plane, topic.rule(), &site.name, text).await.map(drop),
                    None => built_in_alerts::end(&self.plane, topic.rule(), &|key| key == site.name).await,
                };
                // It is tried again. With a disk that takes nothing, only the site's report tells the cloud.
                if done.is_ok() {
                    watch.settled.insert(topic);
                }
            }
            if known_site.as_ref() != Some(&site) && self.end_alerts_of_absent(&site).await.is_ok() {
                known_site = Some(site);
                // A peer may have taken this node for down, and ended its alerts.
                watch.settled.retain(|topic| !texts.contains_key(topic));
            }
        }
    }

    /// A node that is down has an alert of its own. If it comes back with the same trouble, it raises that again.
    async fn end_alerts_of_absent(&self, site: &SiteView) -> Result<(), ApiError> {
        for topic in Topic::OF_NODE.iter().filter(|topic| site.is_first() && **topic != Topic::Loss) {
            built_in_alerts::end(&self.plane, topic.rule(), &|key| key != site.name).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the alert of the disk is due at each of these seconds, at which health has that topic or not.
    fn due<const N: usize>(looks: [(i64, bool); N]) -> [bool; N] {
        let mut watch = Watch::new(Mono(0));
        looks.map(|(second, has)| {
            let due = watch.look(Mono(0).after(Span::from_secs(second)), |topic| has && topic == Topic::Disk);
            watch.settled.extend(&due);
            due.contains(&Topic::Disk)
        })
    }

    #[test]
    fn a_reason_that_lasts_a_minute_raises_one_alert() {
        assert_eq!(due([(5, true), (64, true), (65, true), (500, true)]), [false, false, true, false]);
    }

    #[test]
    fn a_reason_that_is_gone_for_a_moment_ends_no_alert() {
        let looks = [(5, true), (65, true), (70, false), (75, true), (80, false), (95, false)];
        assert_eq!(due(looks), [false, true, false, false, false, true]);
    }

    #[test]
    fn an_alert_from_before_the_start_ends_without_its_reason() {
        assert_eq!(due([(5, false), (15, false), (20, false)]), [false, true, false]);
    }

    #[test]
    fn the_alert_of_a_loss_comes_at_once_and_a_new_disk_does_not_end_it() {
        let mut watch = Watch::new(Mono(0));
        let is_due =
            [false, true, false].map(|has| watch.look(Mono(0).after(RAISED_AFTER), |_| has).contains(&Topic::Loss));
        assert_eq!(is_due, [false, true, true]);
    }
}
