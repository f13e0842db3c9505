//! Metrics of the broker, and the memory that it uses for each login.

use std::{collections::BTreeMap, sync::Arc};

use millpond_broker::{Broker as Machine, Budget, Memory};
use millpond_env::catalog::Register;
use millpond_query::budget::{self, Budgets, Charge};
use prometheus::{IntCounter, IntGauge};

#[derive(Clone, Debug)]
pub(super) struct Counts {
    pub delivered: IntCounter,
    pub dropped: IntCounter,
    pub overflows: IntCounter,
    pub not_retained: IntCounter,
    pub sessions: IntGauge,
    pub retained: IntGauge,
    pub subscriptions: IntGauge,
    pub stored: IntGauge,
}

#[derive(Debug)]
pub(super) struct Charges {
    budgets: Arc<Budgets>,
    all: BTreeMap<(Budget, Arc<str>), Charge>,
}

impl Counts {
    pub fn new() -> Counts {
        let counter = |name: &str, help: &str| IntCounter::new(name, help).expect("the name is well-formed");
        let gauge = |name: &str, help: &str| IntGauge::new(name, help).expect("the name is well-formed");
        Counts {
            delivered: counter("millpond_mqtt_messages_delivered_total", "Messages queued for a subscriber"),
            dropped: counter(
                "millpond_mqtt_messages_dropped_total",
                "Messages dropped because the subscriber was not connected (QoS 0), its queue was full, or its session expired",
            ),
            overflows: counter(
                "millpond_mqtt_sessions_overflowed_total",
                "Sessions ended before their time because there were too many",
            ),
            not_retained: counter(
                "millpond_mqtt_not_retained_total",
                "Retained messages that were not stored because the limit was reached",
            ),
            sessions: gauge("millpond_mqtt_sessions", "Sessions of MQTT clients, connected or waiting"),
            retained: gauge("millpond_mqtt_retained_messages", "Retained MQTT messages"),
            stored: gauge("millpond_mqtt_stored_messages", "Messages that wait on disk for MQTT clients"),
            subscriptions: gauge("millpond_mqtt_subscriptions", "Subscriptions of MQTT clients"),
        }
    }

    /// `before` is what was counted with the last call.
    pub fn update(&self, before: &mut millpond_broker::Counts, machine: &Machine) {
        let now = machine.counts();
        if now != *before {
            self.delivered.inc_by(now.delivered - before.delivered);
            self.dropped.inc_by(now.dropped - before.dropped);
            self.overflows.inc_by(now.overflows - before.overflows);
            self.not_retained.inc_by(now.not_retained - before.not_retained);
            *before = now;
        }
        self.retained.set(machine.retained_count() as i64);
        self.subscriptions.set(machine.subscription_count() as i64);
    }

    /// Sets the gauges for which all sessions must be looked at.
    pub fn measure(&self, machine: &Machine) {
        let (sessions, waiting) = machine.sessions("").fold((0, 0), |(all, sum), (.., more)| (all + 1, sum + more));
        self.sessions.set(sessions);
        self.stored.set(waiting as i64);
    }

    pub fn register(&self, registry: &dyn Register) -> prometheus::Result<()> {
        for counter in [&self.delivered, &self.dropped, &self.overflows, &self.not_retained] {
            registry.register(Box::new(counter.clone()))?;
        }
        for gauge in [&self.sessions, &self.retained, &self.subscriptions, &self.stored] {
            registry.register(Box::new(gauge.clone()))?;
        }
        Ok(())
    }
}

impl Charges {
    pub fn new(budgets: Arc<Budgets>) -> Charges {
        Charges { budgets, all: BTreeMap::new() }
    }
}

fn budget_in(budgets: &Budgets, budget: Budget) -> &budget::Budget {
    match budget {
        Budget::Subscriptions => &budgets.subscriptions,
        Budget::Retained => &budgets.retained,
    }
}

impl Memory for Charges {
    fn allows(&mut self, budget: Budget, login: &Arc<str>, more_bytes: usize) -> bool {
        budget_in(&self.budgets, budget).take(login, more_bytes).is_ok()
    }

    fn count(&mut self, budget: Budget, login: &Arc<str>, change_bytes: isize) {
        let key = (budget, login.clone());
        let charge = self.all.entry(key.clone()).or_insert_with(|| budget_in(&self.budgets, budget).count(login, 0));
        charge.set(charge.bytes().saturating_add_signed(change_bytes));
        if charge.bytes() == 0 {
            self.all.remove(&key);
        }
    }
}
