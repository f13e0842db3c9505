//! Whether events will fire an alert once they are on disk, so that their commit does not wait for others. It changes no
//! state. A wrong answer only costs a commit, or the length of that wait.

use super::{
    judge::Test,
    watch::{Events, Plan, Rule},
};
use crate::{
    expr::{Outcome, Truth},
    signal::Datum,
    time::Span,
};

impl Rule {
    /// A rule with `for` does not fire by a single event. Learned conditions and sequences are not foreseen.
    pub(super) fn will_fire(&self, plan: &Plan, events: &Events<'_>) -> bool {
        let index = events.device.index as usize;
        if self.hold > Span::ZERO || self.is_active(events.device.index) {
            return false;
        }
        let batch = events.batch;
        let rows = events.rows(self.qualities);
        let number = |row: usize| batch.columns.get(plan.column)?.value(row)?.as_f64();
        match &self.test {
            Test::Threshold(levels) => rows.filter_map(number).any(|value| levels.hold(value, false)),
            Test::Rate(levels) => {
                let mut previous = self.previous.get(index).copied().unwrap_or_default();
                rows.filter_map(|row| previous.rate(batch.times[row], number(row)?))
                    .any(|rate| levels.hold(rate, false))
            }
            Test::Zscore(zscore) => {
                let mut estimate = self.estimates.get(index).copied().unwrap_or_default();
                rows.filter_map(|row| zscore.score(&mut estimate, number(row)?)).any(|score| score.abs() > zscore.limit)
            }
            Test::Expression(expr) => {
                let Some(binding) = &plan.binding else { return false };
                let held = self.held.get(index);
                rows.map(|row| events.view(row)).any(|event| {
                    let last = |metric: &str| held?.last(metric, event.time, None).map(Outcome::value);
                    matches!(expr.truth_with(&event, binding, &last), Ok(Truth::True))
                })
            }
            Test::State(kind) => {
                let Some(machine) = events.plant.machine(events.name()) else { return false };
                let column = machine.state.as_ref().and_then(|metric| batch.shape.position(metric));
                let mut states = rows.filter_map(|row| Datum::of(batch.columns[column?].value(row)?));
                states.any(|state| machine.meaning(&state.word()).1 == *kind)
            }
            Test::Learned(_) | Test::Silence { .. } | Test::Sequence(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        batch::{BatchBuilder, DeviceRef},
        rule::RuleBook,
        time::Timestamp,
        value::Value,
    };

    #[test]
    fn only_the_event_that_fires_an_alert_is_foreseen() {
        for when in [
            "type = 'threshold', metric = 'heat', op = '>', value = 80.0",
            "type = 'expression', expr = 'heat > 80'",
            "type = 'rate', metric = 'heat', op = '>', per_second = 1.0",
        ] {
            let rule = toml::from_str(&format!("name = 'hot'\nwhen = {{ {when} }}")).expect("a rule");
            let mut book = RuleBook::new(vec![rule], &[]).expect("a valid rule");
            let devices = [DeviceRef { index: 0, device_type: DeviceRef::UNTYPED }];
            let foreseen = [(1, 20.0), (2, 20.5), (3, 95.0), (4, 99.0)].map(|(second, heat)| {
                let at = Timestamp::from_millis(second * 1000);
                let mut rows = BatchBuilder::default();
                rows.begin("press");
                rows.time(at);
                rows.cell("heat", Value::F64(heat));
                rows.end();
                let batch = rows.finish().remove(0);
                let is_foreseen = book.will_fire(&batch, &devices);
                book.apply(&batch, &devices, None, at, &mut Vec::new());
                is_foreseen
            });
            assert_eq!(foreseen, [false, false, true, false], "{when}");
        }
    }
}
