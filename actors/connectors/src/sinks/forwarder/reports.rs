//! Tells metrics, alerts, the log and the API what a sink does.

use millpond_actors::journal::feed::Ready;
use millpond_api::{built_in_alerts, sinks::SinkState};
use millpond_core::losses::LossKind;
use prometheus::IntCounterVec;

use super::{LIVE, Running};
use crate::sinks::{
    LOST_RULE, Load, REFUSING_RULE, Setup,
    delivery::Outcome,
    lanes::{FRONT, Lane},
    load::Loss,
};

const TOPICS_SHOWN: usize = 10;

impl Running<'_> {
    pub(super) async fn report(&mut self, journals: &[Ready]) {
        let (Setup { node, spec, env, .. }, progress) = (&self.of.setup, &self.progress);
        let (lanes, waiting) = (&progress.saved.lanes, self.gauge.waiting(journals, &progress.floor));
        node.metrics.sink_waiting.with_label_values(&[&spec.name]).set(waiting as i64);
        self.of.feed.forwarded(&spec.name, self.gauge.forwarded(journals, &progress.floor));
        let exists = |id: &u64| lanes.iter().any(|(of, _)| of == *id);
        self.oldest.retain(|id, _| exists(id));
        self.readers.retain(|id, _| exists(id));
        let oldest = self.oldest.values().min().copied();
        let state = if self.failures > 0 || lanes[FRONT].trouble.is_some() {
            SinkState::Down
        } else if lanes.iter().any(|(_, lane)| lane.trouble.is_some()) {
            SinkState::Partial
        } else if lanes.has_branches() || oldest.is_some_and(|stored| env.wall().since(stored) > LIVE) {
            SinkState::Behind
        } else {
            SinkState::Up
        };
        {
            let (shown, since) = &mut *self.of.shared.shown.lock();
            (shown.state, shown.waiting_records, shown.lost, *since) = (state, waiting, progress.saved.lost, oldest);
            let topics = lanes.iter().filter(|(_, lane)| lane.trouble.is_some()).flat_map(|(_, lane)| &lane.only);
            shown.waiting_topics = topics.take(TOPICS_SHOWN).map(|(_, topic)| topic.clone()).collect();
        }
        match state {
            SinkState::Up | SinkState::Behind => self.status.up().await,
            SinkState::Partial | SinkState::Down => self.status.alert_if_due().await,
        }
    }

    pub(super) async fn failed(&mut self, why: &str) {
        self.of.shared.show_error(why);
        self.status.is_down(why).await;
    }

    pub(super) fn count_accepted(&mut self, items: usize) {
        let counter = self.of.setup.node.metrics.sink_items.with_label_values(&[&self.of.setup.spec.name]);
        counter.inc_by(items as u64);
        self.of.shared.shown.lock().0.accepted = counter.get();
    }

    /// Counts the records of a load, and what was lost with it.
    pub(super) async fn count(&mut self, lane: &Lane, load: &Load, outcome: &Outcome) {
        if outcome.skipped == 0 && lane.only.is_empty() {
            self.add(&self.of.setup.node.metrics.sink_records, load.records);
        }
        if lane.repeats.is_none() {
            self.count_lost(load.records.min(outcome.skipped as u64), outcome.skipped as u64);
            self.lose(&load.lost).await;
        }
    }

    pub(super) async fn count_refused(&mut self, load: &Load, Outcome { accepted, refused, .. }: &Outcome) {
        let (Setup { node, spec, env, .. }, count) = (&self.of.setup, refused.len() as u64);
        let (name, alerts) = (&spec.name, &*node.services.alerts);
        self.refusals.note(env.now(), *accepted as u64, count);
        if let Some((at, why)) = refused.last() {
            self.add(&node.metrics.sink_rejected, count);
            self.of.shared.show_error(why);
            tracing::warn!(
                name,
                count,
                key = load.message(*at).key,
                why = &**why,
                "the sink rejected items; keeping them as dead letters"
            );
            if self.refusals.are_lasting() && self.are_refusals_told != Some(true) {
                let (refused, sent) = (self.refusals.refused, self.refusals.sent);
                let message = format!(
                    "the sink {name} has refused {refused} of {sent} items, see `millpond sinks refused {name}`: {why}"
                );
                self.are_refusals_told = built_in_alerts::raise(alerts, REFUSING_RULE, name, &message).await.ok();
            }
        }
        if *accepted > 0 && self.refusals.refused == 0 && self.are_refusals_told != Some(false) {
            self.are_refusals_told =
                built_in_alerts::end(alerts, REFUSING_RULE, &|key| key == name).await.ok().map(|()| false);
        }
    }

    /// A loss that no operator has asked for. Its alert fires until one resolves it.
    pub(super) async fn lose(&mut self, Loss { records, items, why }: &Loss) {
        if records + items == 0 {
            return;
        }
        let (Setup { node, spec, env, .. }, name) = (&self.of.setup, &self.of.setup.spec.name);
        self.count_lost(*records, *items);
        match *items {
            0 => env.lose(LossKind::SinkRecords.of(name, why), *records),
            items => env.lose(LossKind::SinkItems.of(name, why), items),
        }
        // The cursor is in another file, and should not reach the disk first.
        env.save_losses().await;
        tracing::error!(name, records, items, why, "the sink does not get some records");
        let amount = if *items > 0 { format!("{items} items") } else { format!("{records} records") };
        let message = format!("the sink {name} does not get up to {amount}: {why}");
        // Alerts are unavailable while the data plane is rebuilt.
        for _ in 0..10 {
            if built_in_alerts::raise(&*node.services.alerts, LOST_RULE, &spec.name, &message).await.is_ok() {
                break;
            }
            env.sleep(millpond_core::time::Span::from_secs(1)).await;
        }
    }

    pub(super) fn count_lost(&mut self, records: u64, items: u64) {
        let metrics = &self.of.setup.node.metrics;
        self.add(&metrics.sink_lost, records);
        self.add(&metrics.sink_lost_items, items);
        self.progress.saved.lost += items;
        self.of.shared.shown.lock().0.lost = self.progress.saved.lost;
    }

    fn add(&self, counter: &IntCounterVec, amount: u64) {
        counter.with_label_values(&[&self.of.setup.spec.name]).inc_by(amount);
    }
}
