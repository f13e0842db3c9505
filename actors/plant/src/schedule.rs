//! From when a machine makes which product, and for which order. Each comes from a metric and from entries, and holds until
//! the next of either.

use std::ops::Range;

use millpond_core::{
    plant::states::Setting,
    time::{Span, Timestamp},
};

use super::stops::Entries;

/// The metrics of an order and of its quantity can change so far apart.
const SKEW_MAX: Span = Span::from_secs(60);

/// Each value with the time from which it holds, in order.
pub type Values = Vec<(Timestamp, String)>;

/// An order that an operator or a program has entered.
#[derive(Clone, Debug, PartialEq)]
pub struct Begun {
    pub at: Timestamp,
    /// An empty one ends the order before it.
    pub order: String,
    pub quantity: Option<f64>,
}

#[derive(Clone, Debug, Default)]
pub struct Schedule {
    pub products: Values,
    orders: Values,
    /// As the machine has sent them.
    quantities: Values,
    entered: Vec<Begun>,
}

impl Entries {
    /// The values that were entered for a setting.
    pub fn choices(&self, setting: Setting) -> Values {
        match setting {
            Setting::Product => self.products.clone(),
            Setting::Order => self.orders.iter().map(|begun| (begun.at, begun.order.clone())).collect(),
            Setting::Quantity => Vec::new(),
        }
    }
}

impl Schedule {
    /// `sent` has the readings of each of [`Setting::ALL`].
    pub fn new(entries: &Entries, sent: [Values; 3]) -> Schedule {
        let [products, orders, quantities] = sent;
        Schedule {
            products: merged(products, entries.choices(Setting::Product)),
            orders: merged(orders, entries.choices(Setting::Order)),
            quantities,
            entered: entries.orders.clone(),
        }
    }

    /// It is empty when none is named. Returns it with the time for which it holds.
    pub(super) fn product_at(&self, time: Timestamp) -> (&str, Range<Timestamp>) {
        in_force(&self.products, time)
    }

    /// The same for the order.
    pub(super) fn order_at(&self, time: Timestamp) -> (&str, Range<Timestamp>) {
        in_force(&self.orders, time)
    }

    /// That of the order at a time of a shift. An entered one comes before that of the machine.
    pub(super) fn quantity_at(&self, time: Timestamp, shift: &Range<Timestamp>) -> Option<f64> {
        let (order, held) = self.order_at(time);
        let start = held.start.max(shift.start);
        let end = held.end.min(shift.end);
        let first = self.entered.partition_point(|begun| begun.at <= start).saturating_sub(1);
        let entered = self.entered[first..].iter().take_while(|begun| begun.at < end);
        let entered = entered.filter(|begun| begun.order == order).filter_map(|begun| begun.quantity).last();
        if entered.is_some() {
            return entered;
        }
        // Near its ends, the metric may have the quantity of the order before it, or of the next one.
        let length = end.since(start);
        if start == shift.start && length < SKEW_MAX {
            return None;
        }
        let (sent, _) = in_force(&self.quantities, end.saturating_sub(SKEW_MAX.min(Span(length.0 / 2))));
        sent.parse().ok().filter(|quantity: &f64| quantity.is_finite() && *quantity > 0.0)
    }
}

fn merged(sent: Values, choices: Values) -> Values {
    let mut all = sent;
    all.extend(choices);
    all.sort_by_key(|(since, _)| *since);
    all.dedup_by(|later, earlier| later.1 == earlier.1);
    all
}

fn in_force(values: &Values, time: Timestamp) -> (&str, Range<Timestamp>) {
    let next = values.partition_point(|(since, _)| *since <= time);
    let until = values.get(next).map_or(Timestamp::MAX, |(since, _)| *since);
    match values[..next].last() {
        Some((since, value)) => (value, *since..until),
        None => ("", Timestamp::MIN..until),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(number: i64) -> Timestamp {
        Timestamp::from_millis(number * 1000)
    }

    fn values(all: &[(i64, &str)]) -> Values {
        all.iter().map(|(at, value)| (second(*at), (*value).to_owned())).collect()
    }

    /// The machine changes from order A to B at second 1000, and its quantity from 50 to 70 at another.
    fn schedule(changed: i64, entered: Vec<Begun>) -> Schedule {
        let sent = [Vec::new(), values(&[(0, "A"), (1000, "B")]), values(&[(0, "50"), (changed, "70")])];
        Schedule::new(&Entries { orders: entered, ..Entries::default() }, sent)
    }

    #[test]
    fn a_quantity_belongs_to_its_order_whichever_metric_changes_first() {
        for changed in [990, 1000, 1010] {
            let of = |at| schedule(changed, Vec::new()).quantity_at(second(at), &(second(0)..second(2000)));
            assert_eq!([of(999), of(1000)], [Some(50.0), Some(70.0)]);
        }
    }

    #[test]
    fn the_last_seconds_of_an_order_in_a_new_shift_say_nothing_about_its_quantity() {
        assert_eq!(schedule(990, Vec::new()).quantity_at(second(995), &(second(995)..second(2000))), None);
    }

    #[test]
    fn an_entered_quantity_holds_only_for_its_order() {
        let schedule = schedule(1000, vec![Begun { at: second(500), order: "A".into(), quantity: Some(60.0) }]);
        let of = |at| schedule.quantity_at(second(at), &(second(0)..second(2000)));
        assert_eq!([of(0), of(1500)], [Some(60.0), Some(70.0)]);
    }

    #[test]
    fn blanks_and_zero_are_no_order() {
        assert_eq!(["  ", "0", " 4711 "].map(|sent| Setting::Order.meaning(sent)), ["", "", "4711"]);
    }
}
