//! Evaluates expressions over series that were read before. Nothing here waits, or knows of the node.

use std::{borrow::Cow, collections::BTreeMap};

use millpond_core::map::FixedMap;

use super::{
    times::Times,
    tree::{Labels, NAME, Node, Subquery},
    window::{ABSENT, is_absent},
};

/// Names and values of labels. No value is empty.
pub type LabelSet = BTreeMap<Cow<'static, str>, String>;

/// One series: a value for each time, or [`ABSENT`].
#[derive(Clone, Debug, Default)]
pub struct TimeSeries {
    pub labels: LabelSet,
    pub values: Vec<f64>,
}

#[derive(Clone, Debug)]
pub enum Value {
    /// A number for each time.
    Scalar(Vec<f64>),
    Vector(Vec<TimeSeries>),
}

impl TimeSeries {
    pub(super) fn without_name(mut self) -> TimeSeries {
        self.labels.remove(NAME);
        self
    }

    /// Replaces each value that is there. `f` also gets the number of its time.
    pub(super) fn map(mut self, f: impl Fn(usize, f64) -> Option<f64>) -> TimeSeries {
        let present = self.values.iter_mut().enumerate().filter(|(_, value)| !is_absent(**value));
        present.for_each(|(at, value)| *value = f(at, *value).unwrap_or(ABSENT));
        self
    }

    pub(super) fn has(&self, at: usize) -> bool {
        !is_absent(self.values[at])
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.iter().all(|value| is_absent(*value))
    }

    pub(super) fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    pub(super) fn set_label(&mut self, name: &str, value: String) {
        self.labels.remove(name);
        self.labels.extend((!value.is_empty()).then(|| (name.to_owned().into(), value)));
    }

    pub(super) fn chosen(&self, choice: &Labels) -> LabelSet {
        self.labels
            .iter()
            .filter(|(name, _)| choice.has(name))
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    }

    /// The one value of a series with `@`, for all times.
    fn repeated(mut self, count: usize) -> TimeSeries {
        self.values.resize(count, self.values.first().copied().unwrap_or(ABSENT));
        self
    }
}

impl Value {
    pub(super) fn series(self) -> Result<Vec<TimeSeries>, String> {
        match self {
            Value::Vector(lines) => Ok(lines),
            Value::Scalar(_) => Err("series are needed where there is a number".to_owned()),
        }
    }

    pub(super) fn numbers(self) -> Result<Vec<f64>, String> {
        match self {
            Value::Scalar(numbers) => Ok(numbers),
            Value::Vector(_) => Err("a number is needed where there are series".to_owned()),
        }
    }
}

pub struct Evaluation {
    /// The series of each leaf of the plan, at its [times](super::tree::Plan::times).
    pub leaves: Vec<Vec<TimeSeries>>,
    /// Those of the whole query.
    pub query: Times,
}

impl Evaluation {
    /// # Errors
    /// When series cannot be told apart, or those of two sides cannot be assigned to each other.
    pub fn result(&mut self, root: &Node, times: Times) -> Result<Value, String> {
        match self.value(root, times)? {
            Value::Vector(lines) => distinct(lines).map(Value::Vector),
            scalar @ Value::Scalar(_) => Ok(scalar),
        }
    }

    fn value(&mut self, node: &Node, times: Times) -> Result<Value, String> {
        let for_all_times =
            |lines: Vec<TimeSeries>| Value::Vector(lines.into_iter().map(|line| line.repeated(times.count)).collect());
        Ok(match node {
            Node::Number(number) => Value::Scalar(vec![*number; times.count]),
            Node::Time => Value::Scalar(times.iter().map(|at| seconds(at.0)).collect()),
            // Each leaf occurs once.
            Node::Leaf(at) => for_all_times(self.leaves.get_mut(*at).map(std::mem::take).unwrap_or_default()),
            Node::Call(call, args) => {
                call.of(args.iter().map(|arg| self.value(arg, times)).collect::<Result<_, _>>()?, times)?
            }
            Node::Binary(binary) => binary.of(self.value(&binary.left, times)?, self.value(&binary.right, times)?)?,
            Node::Aggregate(aggregate) => {
                Value::Vector(aggregate.of(self.value(&aggregate.of, times)?.series()?, times.count)?)
            }
            Node::Subquery(subquery) => {
                for_all_times(self.subquery(subquery, times.shifted(subquery.shift, self.query))?)
            }
        })
    }

    fn subquery(&mut self, subquery: &Subquery, times: Times) -> Result<Vec<TimeSeries>, String> {
        let inner = subquery.inner(times)?;
        let over = |line: TimeSeries| {
            let points = inner.iter().map(|at| at.0).zip(line.values).filter(|(_, value)| !is_absent(*value));
            let values = subquery.function.over_values(points.collect(), subquery.range, times);
            let line = TimeSeries { labels: line.labels, values };
            if subquery.function.keeps_name() { line } else { line.without_name() }
        };
        Ok(self.result(&subquery.of, inner)?.series()?.into_iter().map(over).collect())
    }
}

/// A time as Prometheus has it: in seconds, exact to a millisecond.
pub(super) fn seconds(nanos: i64) -> f64 {
    nanos.div_euclid(1_000_000) as f64 / 1e3
}

/// A value as Prometheus writes it.
pub fn text_of(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => value.to_string(),
    }
}

pub(super) fn shown(labels: &LabelSet) -> String {
    let labels: Vec<String> = labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
    format!("{{{}}}", labels.join(","))
}

/// Groups series by a key, in the order in which the keys first occur.
pub(super) fn grouped(
    lines: Vec<TimeSeries>,
    key: impl Fn(&TimeSeries) -> LabelSet,
) -> Vec<(LabelSet, Vec<TimeSeries>)> {
    let (mut numbers, mut groups) = (FixedMap::<LabelSet, usize>::default(), Vec::new());
    for line in lines {
        let number = *numbers.entry(key(&line)).or_insert_with_key(|key| {
            groups.push((key.clone(), Vec::new()));
            groups.len() - 1
        });
        groups[number].1.push(line);
    }
    groups
}

/// Joins series that have the same labels at different times, and removes those without values.
pub(super) fn distinct(mut lines: Vec<TimeSeries>) -> Result<Vec<TimeSeries>, String> {
    lines.retain(|line| !line.is_empty());
    let joined = |(labels, lines): (LabelSet, Vec<TimeSeries>)| {
        let mut lines = lines.into_iter().map(|line| line.values);
        let mut values = lines.next().unwrap_or_default();
        for (at, value) in lines.flat_map(|more| more.into_iter().enumerate()).filter(|(_, value)| !is_absent(*value)) {
            if !is_absent(std::mem::replace(&mut values[at], value)) {
                let labels = shown(&labels);
                return Err(format!(
                    "several series have the labels {labels}: use an aggregation, `group_left` or `group_right`"
                ));
            }
        }
        Ok(TimeSeries { labels, values })
    };
    grouped(lines, |line| line.labels.clone()).into_iter().map(joined).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::promql::{
        plan,
        tree::{DEVICE, TYPE},
    };
    use millpond_core::time::{Span, Timestamp};

    /// Evaluates an expression at two times, over the same four devices for each selector.
    fn value(text: &str) -> Result<Value, String> {
        let line = |device: &str, of: Option<&str>, values: [f64; 2]| {
            let mut labels = LabelSet::from([(NAME.into(), "t".to_owned()), (DEVICE.into(), device.to_owned())]);
            of.map(|of| labels.insert(TYPE.into(), of.to_owned()));
            TimeSeries { labels, values: values.to_vec() }
        };
        let lines = vec![
            line("a", Some("oven"), [1.0, 10.0]),
            line("b", Some("oven"), [3.0, ABSENT]),
            line("c", Some("press"), [8.0, -4.0]),
            line("d", None, [ABSENT, 2.0]),
        ];
        let plan = plan::parse(text)?;
        let leaves = plan.leaves.iter().map(|_| lines.clone()).collect();
        let query = Times { first: Timestamp::from_millis(60_000), step: Span::from_secs(60), count: 2 };
        Evaluation { leaves, query }.result(&plan.root, query)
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
                let is_shown =
                    |(name, _): &(&Cow<'_, str>, &String)| *name != TYPE || !line.labels.contains_key(DEVICE);
                let labels: Vec<String> =
                    line.labels.iter().filter(is_shown).map(|(name, value)| format!("{name}={value}")).collect();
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
                assert_eq!(plan::selector(selector).expect(selector).metric.as_deref(), Some("t"));
            }
        }
    }
}
