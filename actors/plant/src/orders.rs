//! What a machine has made for an order, over any number of shifts.

use std::collections::BTreeMap;

use millpond_core::{signal::Reason, time::Timestamp};
use serde::{Deserialize, Serialize};

use super::{totals::Totals, worked::Part};

/// The order of a [`Part`]. New fields come last, with a default.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    pub name: String,
    /// The good pieces that it asks for, if that is known in this part.
    pub quantity: Option<f64>,
    /// When the machine first and last worked on it. Other orders can lie between.
    pub start: Timestamp,
    pub end: Timestamp,
}

/// The parts of one machine with one order, added up.
#[derive(Clone, Debug)]
pub struct Progress {
    pub order: Order,
    /// Also those outside all shifts.
    pub totals: Totals,
    /// The seconds with each.
    products: BTreeMap<String, f64>,
}

impl Order {
    /// Adds another time with the same order. The later quantity counts.
    pub(super) fn add(&mut self, more: &Order) {
        self.quantity =
            if more.end >= self.end { more.quantity.or(self.quantity) } else { self.quantity.or(more.quantity) };
        self.start = self.start.min(more.start);
        self.end = self.end.max(more.end);
    }
}

impl Progress {
    pub fn new(order: &Order) -> Progress {
        Progress { order: order.clone(), totals: Totals::default(), products: BTreeMap::new() }
    }

    pub fn add(&mut self, part: &Part) {
        let Some(order) = &part.order else { return };
        self.order.add(order);
        self.totals.add(&part.totals);
        if !part.product.is_empty() {
            *self.products.entry(part.product.clone()).or_default() += part.totals.weights.length_s;
        }
    }

    /// The one on which it has spent the most time. The metric of the product may change a moment before that of the order.
    pub fn product(&self) -> Option<&str> {
        self.products.iter().max_by(|a, b| a.1.total_cmp(b.1)).map(|(product, _)| product.as_str())
    }

    /// Why its counts may be wrong by one percent or more. Doubts about the state and the pace do not touch them.
    pub fn approximation(&self) -> Option<String> {
        let of_others = [Reason::Unexplained, Reason::NoState, Reason::Performance, Reason::Product];
        let mut counts = Totals { pieces: self.totals.pieces, scrap: self.totals.scrap, ..Totals::default() };
        for doubt in self.totals.doubts.iter().filter(|doubt| !of_others.contains(&doubt.reason)) {
            counts.doubts.add(*doubt);
        }
        counts.approximation()
    }

    /// `None` without a reading of the counter.
    pub fn good(&self) -> Option<f64> {
        Some((self.totals.pieces? - self.totals.scrap.unwrap_or(0.0)).max(0.0))
    }
}
