//! Binary operators, and how they assign the series of both sides to each other.

use millpond_core::map::FixedMap;

use super::{
    eval::{LabelSet, TimeSeries, Value, distinct, grouped, shown},
    tree::{Binary, Labels, NAME, Operator, Side},
    window::is_absent,
};

impl Binary {
    pub(super) fn of(&self, left: Value, right: Value) -> Result<Value, String> {
        let with_numbers = |lines: Vec<TimeSeries>, numbers: &[f64], side| {
            let line = |line: TimeSeries| {
                let line = line.map(|at, value| match side {
                    Side::Left => self.value(value, numbers[at], value),
                    Side::Right => self.value(numbers[at], value, value),
                });
                if self.filters() { line } else { line.without_name() }
            };
            lines.into_iter().map(line).collect()
        };
        Ok(Value::Vector(match (left, right) {
            (Value::Scalar(left), Value::Scalar(right)) => {
                let value = |(left, right)| self.value(left, right, left).unwrap_or(f64::NAN);
                return Ok(Value::Scalar(left.into_iter().zip(right).map(value).collect()));
            }
            (Value::Vector(lines), Value::Scalar(numbers)) => with_numbers(lines, &numbers, Side::Left),
            (Value::Scalar(numbers), Value::Vector(lines)) => with_numbers(lines, &numbers, Side::Right),
            (Value::Vector(left), Value::Vector(right)) => match self.operator {
                Operator::And => self.filtered(left, &right, true),
                Operator::Unless => self.filtered(left, &right, false),
                Operator::Or => {
                    let others = self.filtered(right, &left, false);
                    distinct(left.into_iter().chain(others).collect())?
                }
                _ if self.many == Some(Side::Right) => self.matched(right, left)?,
                _ => self.matched(left, right)?,
            },
        }))
    }

    fn filters(&self) -> bool {
        matches!(self.operator, Operator::Comparison(_)) && !self.returns_bool
    }

    /// `kept` is the result of a comparison that holds.
    fn value(&self, left: f64, right: f64, kept: f64) -> Option<f64> {
        match self.operator {
            Operator::Arithmetic(of) => Some(of(left, right)),
            Operator::Comparison(holds) if self.returns_bool => Some(f64::from(u8::from(holds(&left, &right)))),
            Operator::Comparison(holds) => holds(&left, &right).then_some(kept),
            Operator::And | Operator::Or | Operator::Unless => None,
        }
    }

    /// Keeps the values that have a partner among `others`, or those that have none.
    fn filtered(&self, lines: Vec<TimeSeries>, others: &[TimeSeries], with_partner: bool) -> Vec<TimeSeries> {
        let mut present: FixedMap<LabelSet, Vec<bool>> = FixedMap::default();
        for other in others {
            let times = present.entry(other.chosen(&self.on)).or_insert_with(|| vec![false; other.values.len()]);
            times.iter_mut().zip(&other.values).for_each(|(is_there, value)| *is_there |= !is_absent(*value));
        }
        let filter = |line: TimeSeries| {
            let partner = present.get(&line.chosen(&self.on));
            line.map(|at, value| (partner.is_some_and(|times| times[at]) == with_partner).then_some(value))
        };
        lines.into_iter().map(filter).collect()
    }

    /// Combines each of `many` with the series of `one` that has its labels at that time.
    fn matched(&self, many: Vec<TimeSeries>, mut one: Vec<TimeSeries>) -> Result<Vec<TimeSeries>, String> {
        one.retain(|line| !line.is_empty());
        let partners: FixedMap<_, _> = grouped(one, |line| line.chosen(&self.on)).into_iter().collect();
        let mut found = Vec::new();
        for (key, lines) in grouped(many, |line| line.chosen(&self.on)) {
            let Some(others) = partners.get(&key) else { continue };
            let is_used = |at: usize| lines.iter().any(|line| line.has(at));
            let is_ambiguous = |at: usize| others.iter().filter(|other| other.has(at)).nth(1).is_some() && is_used(at);
            if others.len() > 1 && (0..others[0].values.len()).any(is_ambiguous) {
                let key = shown(&key);
                return Err(format!(
                    "several series of one side have the labels {key}: use `on`, `group_left` or an aggregation"
                ));
            }
            let pairs = lines.iter().flat_map(|line| others.iter().map(move |other| self.pair(line.clone(), other)));
            found.extend(pairs.filter(|line| !line.is_empty()));
        }
        distinct(found)
    }

    fn pair(&self, line: TimeSeries, other: &TimeSeries) -> TimeSeries {
        let mut line = line.map(|at, value| {
            let other = Some(other.values[at]).filter(|other| !is_absent(*other))?;
            let (left, right) = if self.many == Some(Side::Right) { (other, value) } else { (value, other) };
            self.value(left, right, left)
        });
        if self.many.is_none() {
            line.labels.retain(|name, _| self.on.has(name) || name == NAME && matches!(self.on, Labels::Without(_)));
        }
        let mut line = if self.filters() { line } else { line.without_name() };
        self.included.iter().for_each(|name| line.set_label(name, other.label(name).to_owned()));
        line
    }
}
