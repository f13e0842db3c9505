//! Evaluates expressions over series that were read before. Nothing here waits, or knows of the node.

use std::collections::BTreeMap;

use millpond_core::map::FixedMap;

use super::{
    plan::{Across, Aggregate, Binary, DEVICE, LABELS, Labels, Math, NAME, Node, Operator, Side},
    window::{ABSENT, is_absent, quantile, variance},
};

/// Names and values of labels.
pub type LabelSet = BTreeMap<&'static str, String>;

/// One series: a value for each time, or [`ABSENT`].
#[derive(Clone, Debug, Default)]
pub struct TimeSeries {
    pub labels: LabelSet,
    /// The result only shows the metric and the device. Expressions can still use type and site.
    pub is_plain: bool,
    pub values: Vec<f64>,
}

#[derive(Clone, Debug)]
pub enum Value {
    /// A number for each time.
    Scalar(Vec<f64>),
    Vector(Vec<TimeSeries>),
}

impl TimeSeries {
    /// The labels as the result shows them.
    pub fn shown(&self) -> LabelSet {
        let mut labels = self.labels.clone();
        if self.is_plain {
            labels.retain(|name, _| matches!(*name, NAME | DEVICE));
        }
        labels
    }

    fn without_name(mut self) -> TimeSeries {
        self.labels.remove(NAME);
        self
    }

    fn map(mut self, f: impl Fn(f64) -> f64) -> TimeSeries {
        self.values.iter_mut().filter(|value| !is_absent(**value)).for_each(|value| *value = f(*value));
        self.without_name()
    }
}

/// The series of each leaf of the plan, and the times.
pub struct Evaluation {
    pub leaves: Vec<Vec<TimeSeries>>,
    /// In seconds.
    pub times: Vec<f64>,
}

impl Evaluation {
    /// # Errors
    /// When series of two sides cannot be assigned to each other.
    pub fn value(&mut self, node: &Node) -> Result<Value, String> {
        let constant = |number: f64| Value::Scalar(vec![number; self.times.len()]);
        Ok(match node {
            Node::Number(number) => constant(*number),
            Node::Time => Value::Scalar(self.times.clone()),
            // Each leaf occurs once.
            Node::Leaf(at) => Value::Vector(self.leaves.get_mut(*at).map(std::mem::take).unwrap_or_default()),
            Node::Negate(inner) => self.value(inner)?.map(|value| -value),
            Node::Math(math, inner) => self.value(inner)?.map(|value| math.of(value)),
            Node::Vector(inner) => match self.value(inner)? {
                Value::Scalar(values) => Value::Vector(vec![TimeSeries { values, ..TimeSeries::default() }]),
                vector @ Value::Vector(_) => vector,
            },
            Node::Binary(binary) => {
                let (left, right) = (self.value(&binary.left)?, self.value(&binary.right)?);
                binary.of(left, right)?
            }
            Node::Aggregate(aggregate) => match self.value(&aggregate.of)? {
                Value::Vector(lines) => Value::Vector(aggregate.of(lines, self.times.len())),
                Value::Scalar(_) => return Err("an aggregation needs series, not a number".to_owned()),
            },
        })
    }
}

impl Value {
    fn map(self, f: impl Fn(f64) -> f64) -> Value {
        match self {
            Value::Scalar(values) => Value::Scalar(values.into_iter().map(f).collect()),
            Value::Vector(lines) => Value::Vector(lines.into_iter().map(|line| line.map(&f)).collect()),
        }
    }
}

impl Math {
    fn of(self, value: f64) -> f64 {
        match self {
            Math::Abs => value.abs(),
            Math::Ceil => value.ceil(),
            Math::Floor => value.floor(),
            // Prometheus rounds halves up.
            Math::Round => (value + 0.5).floor(),
            Math::Sqrt => value.sqrt(),
            Math::Exp => value.exp(),
            Math::Ln => value.ln(),
            Math::Log2 => value.log2(),
            Math::Log10 => value.log10(),
        }
    }
}

impl Operator {
    fn is_comparison(self) -> bool {
        use Operator::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual, NotEqual};
        matches!(self, Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual)
    }

    /// The result; 1 or 0 for a comparison.
    fn of(self, left: f64, right: f64) -> f64 {
        let truth = |is_true: bool| f64::from(u8::from(is_true));
        match self {
            Operator::Add => left + right,
            Operator::Subtract => left - right,
            Operator::Multiply => left * right,
            Operator::Divide => left / right,
            Operator::Remainder => left % right,
            Operator::Power => left.powf(right),
            Operator::Equal => truth(left == right),
            Operator::NotEqual => truth(left != right),
            Operator::Less => truth(left < right),
            Operator::LessOrEqual => truth(left <= right),
            Operator::Greater => truth(left > right),
            Operator::GreaterOrEqual => truth(left >= right),
        }
    }
}

impl Binary {
    fn of(&self, left: Value, right: Value) -> Result<Value, String> {
        Ok(match (left, right) {
            (Value::Scalar(left), Value::Scalar(right)) => {
                Value::Scalar(left.iter().zip(&right).map(|(left, right)| self.operator.of(*left, *right)).collect())
            }
            (Value::Vector(lines), Value::Scalar(numbers)) => {
                Value::Vector(lines.into_iter().map(|line| self.line(line, &numbers, Side::Left)).collect())
            }
            (Value::Scalar(numbers), Value::Vector(lines)) => {
                Value::Vector(lines.into_iter().map(|line| self.line(line, &numbers, Side::Right)).collect())
            }
            (Value::Vector(left), Value::Vector(right)) => Value::Vector(self.matched(left, right)?),
        })
    }

    /// Combines a series, which is on this `side`, with the numbers of the other side.
    fn line(&self, mut line: TimeSeries, others: &[f64], side: Side) -> TimeSeries {
        let filters = self.operator.is_comparison() && !self.returns_bool;
        for (value, other) in line.values.iter_mut().zip(others) {
            if is_absent(*value) || is_absent(*other) {
                *value = ABSENT;
                continue;
            }
            let (left, right) = if side == Side::Left { (*value, *other) } else { (*other, *value) };
            let result = self.operator.of(left, right);
            *value = match filters {
                true if result == 0.0 => ABSENT,
                true => *value,
                false => result,
            };
        }
        if filters { line } else { line.without_name() }
    }

    /// Combines the series of both sides that have the same labels.
    fn matched(&self, left: Vec<TimeSeries>, right: Vec<TimeSeries>) -> Result<Vec<TimeSeries>, String> {
        let (many, one, side) = match self.many {
            Some(Side::Right) => (right, left, Side::Right),
            _ => (left, right, Side::Left),
        };
        let key = |line: &TimeSeries| -> LabelSet {
            let labels = line.labels.iter().filter(|(name, _)| self.on.has(name));
            labels.map(|(name, value)| (*name, value.clone())).collect()
        };
        let ambiguous = |key: &LabelSet| {
            let labels: Vec<String> = key.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
            format!(
                "several series of one side have the same labels {{{}}}: use `on`, `group_left` or an aggregation",
                labels.join(",")
            )
        };
        let mut others: FixedMap<LabelSet, (&TimeSeries, bool)> = FixedMap::default();
        for line in &one {
            let key = key(line);
            if others.contains_key(&key) {
                return Err(ambiguous(&key));
            }
            others.insert(key, (line, false));
        }
        let mut found = Vec::new();
        for line in many {
            let key = key(&line);
            let Some((other, is_used)) = others.get_mut(&key) else { continue };
            if std::mem::replace(is_used, true) && self.many.is_none() {
                return Err(ambiguous(&key));
            }
            let mut line = self.line(line, &other.values, side);
            if self.many.is_none() && matches!(self.on, Labels::Only(_)) {
                line.labels.retain(|name, _| self.on.has(name));
            }
            found.push(line);
        }
        Ok(found)
    }
}

/// What is known of the values of one group at one time. The sum is compensated.
#[derive(Clone, Copy, Default)]
struct Total {
    count: f64,
    sum: f64,
    lost: f64,
}

impl Total {
    fn add(&mut self, value: f64) {
        let sum = self.sum + value;
        let lost = if self.sum.abs() >= value.abs() { (self.sum - sum) + value } else { (value - sum) + self.sum };
        *self = Total { count: self.count + 1.0, sum, lost: self.lost + lost };
    }

    fn sum(&self) -> f64 {
        // The rounding error of an infinite sum is NaN.
        if self.sum.is_finite() { self.sum + self.lost } else { self.sum }
    }
}

impl Aggregate {
    fn of(&self, lines: Vec<TimeSeries>, times: usize) -> Vec<TimeSeries> {
        let mut numbers: FixedMap<LabelSet, usize> = FixedMap::default();
        let mut groups: Vec<(LabelSet, Vec<TimeSeries>)> = Vec::new();
        for line in lines {
            let labels = LABELS.into_iter().filter(|name| self.by.has(name));
            let labels: LabelSet = labels.filter_map(|name| Some((name, line.labels.get(name)?.clone()))).collect();
            let number = match numbers.get(&labels) {
                Some(number) => *number,
                None => {
                    numbers.insert(labels.clone(), groups.len());
                    groups.push((labels, Vec::new()));
                    groups.len() - 1
                }
            };
            groups[number].1.push(line);
        }
        let combined = |(labels, lines): (LabelSet, Vec<TimeSeries>)| match self.across {
            Across::Top(count) => selected(lines, times, count, |a, b| b.total_cmp(&a)),
            Across::Bottom(count) => selected(lines, times, count, |a, b| a.total_cmp(&b)),
            _ => vec![TimeSeries { labels, is_plain: false, values: self.across.of(&lines, times) }],
        };
        groups.into_iter().flat_map(combined).collect()
    }
}

impl Across {
    fn of(self, lines: &[TimeSeries], times: usize) -> Vec<f64> {
        match self {
            Across::Min => fold(lines, times, |held, value| if held <= value { held } else { value }),
            Across::Max => fold(lines, times, |held, value| if held >= value { held } else { value }),
            Across::Sum | Across::Avg | Across::Count | Across::Group => {
                let mut totals = vec![Total::default(); times];
                for line in lines {
                    let values = totals.iter_mut().zip(&line.values).filter(|(_, value)| !is_absent(**value));
                    values.for_each(|(total, value)| total.add(*value));
                }
                let value = |total: &Total| match self {
                    _ if total.count == 0.0 => ABSENT,
                    Across::Sum => total.sum(),
                    Across::Avg => total.sum() / total.count,
                    Across::Count => total.count,
                    _ => 1.0,
                };
                totals.iter().map(value).collect()
            }
            _ => (0..times).map(|at| self.of_all(lines, at)).collect(),
        }
    }

    /// For those that need all values at the same time.
    fn of_all(self, lines: &[TimeSeries], at: usize) -> f64 {
        let mut values: Vec<f64> =
            lines.iter().map(|line| line.values[at]).filter(|value| !is_absent(*value)).collect();
        match self {
            _ if values.is_empty() => ABSENT,
            Across::Quantile(share) => quantile(share, &mut values),
            Across::Stdvar => variance(values.into_iter()),
            _ => variance(values.into_iter()).sqrt(),
        }
    }
}

fn fold(lines: &[TimeSeries], times: usize, f: impl Fn(f64, f64) -> f64) -> Vec<f64> {
    let mut all = vec![ABSENT; times];
    for line in lines {
        for (held, value) in all.iter_mut().zip(&line.values) {
            if is_absent(*value) {
                continue;
            }
            *held = if is_absent(*held) || held.is_nan() { *value } else { f(*held, *value) };
        }
    }
    all
}

/// Keeps the first `count` values of each time, in this order; NaN is last.
fn selected(
    mut lines: Vec<TimeSeries>,
    times: usize,
    count: usize,
    order: impl Fn(f64, f64) -> std::cmp::Ordering,
) -> Vec<TimeSeries> {
    let mut places: Vec<usize> = Vec::with_capacity(lines.len());
    for at in 0..times {
        places.clear();
        places.extend((0..lines.len()).filter(|line| !is_absent(lines[*line].values[at])));
        let value = |line: usize| lines[line].values[at];
        places.sort_by(|a, b| {
            let (a, b) = (value(*a), value(*b));
            a.is_nan().cmp(&b.is_nan()).then_with(|| order(a, b))
        });
        places.iter().skip(count).for_each(|line| lines[*line].values[at] = ABSENT);
    }
    lines.retain(|line| line.values.iter().any(|value| !is_absent(*value)));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::promql::plan::{self, TYPE};

    /// Evaluates an expression at two times, over the same four devices for each selector.
    fn value(text: &str) -> Result<Value, String> {
        let line = |device: &str, of: Option<&str>, values: [f64; 2]| {
            let mut labels = LabelSet::from([(NAME, "t".to_owned()), (DEVICE, device.to_owned())]);
            of.map(|of| labels.insert(TYPE, of.to_owned()));
            TimeSeries { labels, is_plain: true, values: values.to_vec() }
        };
        let lines = vec![
            line("a", Some("oven"), [1.0, 10.0]),
            line("b", Some("oven"), [3.0, ABSENT]),
            line("c", Some("press"), [8.0, -4.0]),
            line("d", None, [ABSENT, 2.0]),
        ];
        let plan = plan::parse(text)?;
        let leaves = plan.leaves.iter().map(|_| lines.clone()).collect();
        Evaluation { leaves, times: vec![60.0, 120.0] }.value(&plan.root)
    }

    fn check(text: &str, expected: &[(&str, [f64; 2])]) {
        let lines = match value(text) {
            Ok(Value::Vector(lines)) => lines,
            Ok(Value::Scalar(values)) => vec![TimeSeries { values, ..TimeSeries::default() }],
            Err(why) => panic!("{text}: {why}"),
        };
        let found: Vec<(String, Vec<u64>)> = lines
            .iter()
            .map(|line| {
                let labels: Vec<String> = line.shown().iter().map(|(name, value)| format!("{name}={value}")).collect();
                (labels.join(","), line.values.iter().map(|value| value.to_bits()).collect())
            })
            .collect();
        let expected: Vec<(String, Vec<u64>)> =
            expected.iter().map(|(labels, values)| ((*labels).to_owned(), values.map(f64::to_bits).to_vec())).collect();
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn devices_are_aggregated_by_their_labels() {
        check("sum(t)", &[("", [12.0, 8.0])]);
        check("avg by (type) (t)", &[("type=oven", [2.0, 10.0]), ("type=press", [8.0, -4.0]), ("", [ABSENT, 2.0])]);
        check(
            "count without (device) (t)",
            &[("type=oven", [2.0, 1.0]), ("type=press", [1.0, 1.0]), ("", [ABSENT, 1.0])],
        );
        check("min(t)", &[("", [1.0, -4.0])]);
        check("max(t)", &[("", [8.0, 10.0])]);
        check("quantile(0.5, t)", &[("", [3.0, 2.0])]);
        check("stdvar(t < 4)", &[("", [1.0, 9.0])]);
        check("group(t)", &[("", [1.0, 1.0])]);
    }

    #[test]
    fn the_highest_and_lowest_are_chosen_at_each_time() {
        check("topk(1, t)", &[("__name__=t,device=a", [ABSENT, 10.0]), ("__name__=t,device=c", [8.0, ABSENT])]);
        check("bottomk(1, t)", &[("__name__=t,device=a", [1.0, ABSENT]), ("__name__=t,device=c", [ABSENT, -4.0])]);
        check("topk(0, t)", &[]);
    }

    #[test]
    fn series_and_numbers_are_combined() {
        check("1 + 2 * 3 ^ 2 - 7 % 4", &[("", [16.0, 16.0])]);
        check("time()", &[("", [60.0, 120.0])]);
        check("-abs(sum(t) - 10) / 2", &[("", [-1.0, -1.0])]);
        check("sum(t) > 10", &[("", [12.0, ABSENT])]);
        check("10 < bool sum(t)", &[("", [1.0, 0.0])]);
        check("vector(5)", &[("", [5.0, 5.0])]);
        check("topk(1, t * 9 / 5 + 32)", &[("device=a", [ABSENT, 50.0]), ("device=c", [46.4, ABSENT])]);
    }

    #[test]
    fn series_of_both_sides_belong_together_by_their_labels() {
        let all = [
            ("device=a", [0.0, 0.0]),
            ("device=b", [0.0, ABSENT]),
            ("device=c", [0.0, 0.0]),
            ("device=d", [ABSENT, 0.0]),
        ];
        check("t - t", &all);
        check(
            "sum by (type) (t) / on (type) count by (type) (t)",
            &[("type=oven", [2.0, 10.0]), ("type=press", [8.0, -4.0]), ("", [ABSENT, 2.0])],
        );
        check(
            "t - on (type) group_left avg by (type) (t)",
            &[
                ("device=a", [-1.0, 0.0]),
                ("device=b", [1.0, ABSENT]),
                ("device=c", [0.0, 0.0]),
                ("device=d", [ABSENT, 0.0]),
            ],
        );
        let error = |text| value(text).map(drop).expect_err("ambiguous");
        assert!(error("t - on (type) t").contains("type=\"oven\""));
        assert!(error("t - on (type) avg by (type) (t)").contains("group_left"));
        assert!(value("sum(5)").is_err());
    }

    #[test]
    fn the_queries_of_the_dashboard_work() {
        let text = include_str!("../../../../deploy/grafana/devices.json");
        let dashboard: serde_json::Value = serde_json::from_str(text).expect("JSON");
        let filled = |text: &serde_json::Value| {
            let text = text.as_str().expect("a query").replace("$metric", "t").replace("$__interval", "1m");
            text.replace("$type", ".*").replace("$device", "(a|b|c)")
        };
        let panels = dashboard["panels"].as_array().expect("panels");
        let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().expect("targets"));
        let mut tried = 0;
        for target in targets {
            let text = filled(&target["expr"]);
            let found = value(&text).unwrap_or_else(|why| panic!("{text}: {why}"));
            assert!(matches!(found, Value::Vector(lines) if !lines.is_empty()), "{text}");
            tried += 1;
        }
        assert!(tried >= panels.len());
        for variable in dashboard["templating"]["list"].as_array().expect("variables") {
            let query = filled(variable["query"].get("query").unwrap_or(&variable["query"]));
            if let Some((selector, _)) = query.trim_start_matches("label_values(").rsplit_once(',') {
                assert_eq!(plan::selector(selector).expect(selector).metric, "t");
            }
        }
    }

    #[test]
    fn a_sum_does_not_lose_small_values() {
        let mut total = Total::default();
        [1e16, 1.0, -1e16].into_iter().for_each(|value| total.add(value));
        assert_eq!(total.sum(), 1.0);
    }
}
