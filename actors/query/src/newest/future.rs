//! A reading that a clock has dated into the future must not hide those that have come after it.

use std::collections::BTreeSet;

use millpond_core::{
    signal::Reason,
    time::{Span, Timestamp},
};

use crate::{
    Json, QueryAnswer,
    warnings::{Missing, Warning},
};

/// These are for the answer to a query of the newest values.
impl QueryAnswer {
    /// The time before which the values have to be searched again, if any is from the future.
    pub fn end_of_present(&self, now: Timestamp, future_limit: Span) -> Option<Timestamp> {
        let newest = self.points.iter().map(time_of).max().filter(|newest| *newest > now)?;
        let doubts = || self.warnings.iter().filter(|warning| warning.is_of_clock() && warning.touches([newest; 2]));
        // While a clock is still ahead, its readings are the newest.
        if doubts().any(|warning| warning.before.is_none()) {
            return None;
        }
        let end = if doubts().next().is_some() { now } else { now.saturating_add(future_limit) };
        (newest > end).then_some(end.saturating_add(Span(1)))
    }

    /// Takes the values of that search. A metric that has none keeps its value from the future.
    pub fn prefer(&mut self, present: QueryAnswer) {
        let newest = self.points.iter().map(time_of).max().unwrap_or_default();
        let known = BTreeSet::from_iter(present.points.iter().flat_map(metrics_of));
        self.points.retain(|point| !metrics_of(point).any(|metric| known.contains(metric)));
        self.points.splice(..0, present.points);
        let device = &self.device_id;
        let message =
            format!("{device} has readings up to {newest}, which is in the future: earlier ones count as its newest");
        self.warnings.add(present.warnings);
        self.warnings
            .add([Warning { doubt: Some(Reason::Clock), ..Warning::new(String::new(), Missing::Events, message) }]);
    }

    /// The search covers all time, but only the times of its values matter.
    pub fn drop_other_doubts(&mut self) {
        let all = std::mem::take(&mut self.warnings).into_iter();
        let matters =
            |of: &Warning| !of.is_of_clock() || self.points.iter().any(|point| of.touches([time_of(point); 2]));
        self.warnings = all.filter(matters).collect();
    }
}

fn time_of((ms, _): &(f64, Json)) -> Timestamp {
    Timestamp((*ms as i64).saturating_mul(1_000_000))
}

fn metrics_of((_, event): &(f64, Json)) -> impl Iterator<Item = &String> {
    event["metrics"].as_object().into_iter().flat_map(|metrics| metrics.keys())
}

#[cfg(test)]
mod tests {
    use millpond_core::{clock::datings::Period, notice::Notice};
    use serde_json::json;

    use super::*;

    fn answer(values: &[(f64, &str)]) -> QueryAnswer {
        let points = values.iter().map(|(ms, metric)| (*ms, json!({ "metrics": { *metric: 1 } }))).collect();
        QueryAnswer { points, ..QueryAnswer::default() }
    }

    /// At 100 ms, with a limit of 50 ms.
    fn end_ms(newest: f64, misdated_until: Option<Timestamp>) -> Option<i64> {
        let mut answer = answer(&[(newest, "heat")]);
        let notice = misdated_until.map(|last| Notice::of_clock("north", Period { first: Timestamp(0), last }));
        answer.warnings.add(notice.map(|notice| Warning::of_notice(&notice, Missing::Events)));
        answer.end_of_present(Timestamp::from_millis(100), Span::from_millis(50)).map(Timestamp::as_millis)
    }

    #[test]
    fn a_device_may_be_ahead_within_the_limit() {
        assert_eq!([140.0, 160.0].map(|newest| end_ms(newest, None)), [None, Some(150)]);
    }

    #[test]
    fn the_readings_of_a_fast_clock_are_the_newest_until_it_is_corrected() {
        assert_eq!(end_ms(160.0, Some(Timestamp::MAX)), None);
        assert_eq!(end_ms(140.0, Some(Timestamp::from_millis(200))), Some(100));
    }

    #[test]
    fn a_metric_that_has_only_a_value_from_the_future_keeps_it() {
        let mut all = answer(&[(900.0, "heat"), (900.0, "recipe")]);
        all.prefer(answer(&[(90.0, "heat")]));
        assert_eq!(all.points, answer(&[(90.0, "heat"), (900.0, "recipe")]).points);
        assert!(all.warnings.iter().any(Warning::is_of_clock));
    }
}
