//! The identities of windows and rules. A checkpoint has them beside the state, which is loaded only for a definition
//! with the same identity.
//!
//! These texts are a format on disk: a change drops the open windows or the state of rules at the next start. The
//! definitions are taken apart in full, so that a new key does not compile until it is decided whether it belongs here.
//! It must then be omitted while it has its default.

use crate::{
    calendar::Period,
    learned::{Against, LearnedSpec},
    rule::{Condition, Operator},
    time::Span,
    value::Quality,
    window::{Aggregate, Emit, GroupBy, WindowKind, WindowSpec},
};

pub fn of_window(spec: &WindowSpec) -> String {
    let WindowSpec {
        name,
        kind,
        size,
        slide,
        gap,
        by,
        bound,
        lateness,
        idle_after,
        metrics,
        device_types,
        aggregates,
        quantiles,
        emit,
        filter,
        quality,
        calendar,
        time_zone,
        streams,
        since: _,
        attribute: _,
        places: _,
        attributes: _,
        near: _,
        // A device that moves counts for its new key from then on.
        roster: _,
    } = spec;
    let mut fields = vec![
        ("name", name.written()),
        ("kind", kind.written()),
        ("size", size.written()),
        ("slide", slide.written()),
        ("gap", gap.written()),
        ("by", by.written()),
        ("bound", bound.written()),
        ("lateness", lateness.unwrap_or_default().written()),
        ("idle_after", idle_after.written()),
        ("metrics", metrics.written()),
        ("device_types", device_types.written()),
        ("aggregates", aggregates.written()),
        ("quantiles", quantiles.written()),
        ("emit", emit.written()),
        ("filter", filter.written()),
    ];
    if quality.is_some() || calendar.is_some() || time_zone.is_some() {
        fields.push(("quality", quality.written()));
        fields.push(("calendar", calendar.written()));
        fields.push(("time_zone", time_zone.written()));
    }
    if !streams.is_empty() {
        fields.push(("streams", streams.written()));
    }
    fields.extend(of_selection(spec).map(|selection| ("described", selection)));
    with_fields("WindowSpec", &fields)
}

/// The keys of a window that are about the descriptions of devices. `None` when it has none.
pub(crate) fn of_selection(spec: &WindowSpec) -> Option<String> {
    let near = spec.near.map(|circle| [circle.latitude, circle.longitude, circle.meters]);
    let keys = (&spec.attribute, &spec.places, &spec.attributes, near);
    spec.needs_descriptions().then(|| serde_json::json!(keys).to_string())
}

pub fn of_condition(condition: &Condition) -> String {
    match condition {
        Condition::Threshold { metric, op, value, clear } => with_fields(
            "Threshold",
            &[
                ("metric", metric.written()),
                ("op", op.written()),
                ("value", value.written()),
                ("clear", clear.written()),
            ],
        ),
        Condition::Rate { metric, op, per_second, clear } => with_fields(
            "Rate",
            &[
                ("metric", metric.written()),
                ("op", op.written()),
                ("per_second", per_second.written()),
                ("clear", clear.written()),
            ],
        ),
        Condition::Silence { after } => with_fields("Silence", &[("after", after.written())]),
        Condition::Window { window, metric, aggregate, op, value, clear } => with_fields(
            "Window",
            &[
                ("window", window.written()),
                ("metric", metric.written()),
                ("aggregate", aggregate.written()),
                ("op", op.written()),
                ("value", value.written()),
                ("clear", clear.written()),
            ],
        ),
        Condition::Zscore { metric, limit, samples } => with_fields(
            "Zscore",
            &[("metric", metric.written()), ("limit", limit.written()), ("samples", samples.to_string())],
        ),
        Condition::State { is } => with_fields("State", &[("is", (*is as u8).to_string())]),
        Condition::Sequence { first, then, then_no, within: _ } => with_fields(
            "Sequence",
            &[("first", first.written()), ("then", then.written()), ("then_no", then_no.written())],
        ),
        Condition::Expression { expr } => with_fields("Expression", &[("expr", expr.written())]),
        // What the rule has learned stays valid when the other keys change.
        Condition::Learned(LearnedSpec {
            metric,
            given,
            against,
            season,
            learn,
            memory: _,
            tolerance: _,
            normal: _,
        }) => {
            format!(
                "learned ({}, {}, {}, {}, {})",
                metric.written(),
                given.written(),
                against.written(),
                season.0,
                learn.0
            )
        }
    }
}

fn with_fields(name: &str, fields: &[(&str, String)]) -> String {
    let fields = Vec::from_iter(fields.iter().map(|(name, value)| format!("{name}: {value}")));
    format!("{name} {{ {} }}", fields.join(", "))
}

/// A value as it stands in an identity.
trait Written {
    fn written(&self) -> String;
}

impl Written for String {
    fn written(&self) -> String {
        format!("{self:?}")
    }
}

impl Written for f64 {
    fn written(&self) -> String {
        format!("{self:?}")
    }
}

impl Written for Span {
    fn written(&self) -> String {
        self.to_string()
    }
}

impl<T: Written> Written for Option<T> {
    fn written(&self) -> String {
        match self {
            Some(value) => format!("Some({})", value.written()),
            None => "None".to_owned(),
        }
    }
}

impl<T: Written> Written for Vec<T> {
    fn written(&self) -> String {
        format!("[{}]", Vec::from_iter(self.iter().map(T::written)).join(", "))
    }
}

impl Written for WindowKind {
    fn written(&self) -> String {
        let name = match self {
            WindowKind::Tumbling => "Tumbling",
            WindowKind::Sliding => "Sliding",
            WindowKind::Session => "Session",
        };
        name.to_owned()
    }
}

impl Written for GroupBy {
    fn written(&self) -> String {
        let name = match self {
            GroupBy::Device => "Device",
            GroupBy::Type => "Type",
            GroupBy::Node => "Node",
            GroupBy::Site => "Site",
            GroupBy::Place => "Place",
            GroupBy::Line => "Line",
            GroupBy::Area => "Area",
            GroupBy::Location => "Location",
            GroupBy::Attribute => "Attribute",
        };
        name.to_owned()
    }
}

impl Written for Emit {
    fn written(&self) -> String {
        let name = match self {
            Emit::Close => "Close",
            Emit::Update => "Update",
        };
        name.to_owned()
    }
}

impl Written for Aggregate {
    fn written(&self) -> String {
        let name = match self {
            Aggregate::Count => "Count",
            Aggregate::Sum => "Sum",
            Aggregate::Min => "Min",
            Aggregate::Max => "Max",
            Aggregate::Mean => "Mean",
            Aggregate::Stddev => "Stddev",
            Aggregate::First => "First",
            Aggregate::Last => "Last",
            Aggregate::Increase => "Increase",
            Aggregate::Rate => "Rate",
        };
        name.to_owned()
    }
}

impl Written for Quality {
    fn written(&self) -> String {
        let name = match self {
            Quality::Good => "Good",
            Quality::Uncertain => "Uncertain",
            Quality::Bad => "Bad",
        };
        name.to_owned()
    }
}

impl Written for Period {
    fn written(&self) -> String {
        let name = match self {
            Period::Day => "Day",
            Period::Week => "Week",
            Period::Month => "Month",
        };
        name.to_owned()
    }
}

impl Written for Operator {
    fn written(&self) -> String {
        let name = match self {
            Operator::Above => "Above",
            Operator::AtLeast => "AtLeast",
            Operator::Below => "Below",
            Operator::AtMost => "AtMost",
        };
        name.to_owned()
    }
}

impl Written for Against {
    fn written(&self) -> String {
        let name = match self {
            Against::History => "History",
            Against::Fleet => "Fleet",
        };
        name.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(text: &str) -> String {
        of_window(&toml::from_str(text).expect("a window"))
    }

    fn condition(text: &str) -> String {
        of_condition(&toml::from_str(text).expect("a condition"))
    }

    #[test]
    fn a_window_has_its_released_identity() {
        let expected = "WindowSpec { name: \"w\", kind: Sliding, size: Some(1h30m), slide: Some(1m), gap: None, \
            by: Type, bound: 2s, lateness: 0s, idle_after: 30s, metrics: [\"a\", \"b\"], device_types: [], \
            aggregates: [Count, Sum, Min, Max, Mean], quantiles: [0.5, 1.0], emit: Close, \
            filter: Some(\"state == \\\"on\\\"\") }";
        let text = "name = 'w'\nkind = 'sliding'\nsize = '90m'\nslide = '1m'\nby = 'type'\nmetrics = ['a', 'b']\n\
            quantiles = [0.5, 1.0]\nfilter = 'state == \"on\"'";
        assert_eq!(window(text), expected);
    }

    #[test]
    fn later_keys_of_a_window_stand_together() {
        let identity = window("name = 'w'\ncalendar = 'week'");
        assert!(
            identity.ends_with("filter: None, quality: None, calendar: Some(Week), time_zone: None }"),
            "{identity}"
        );
    }

    #[test]
    fn conditions_have_their_released_identities() {
        let threshold = condition("type = 'threshold'\nmetric = 'v'\nop = '>='\nvalue = 80\nclear = 1e-7");
        assert_eq!(threshold, "Threshold { metric: \"v\", op: AtLeast, value: 80.0, clear: Some(1e-7) }");
        let learned = condition("type = 'learned'\nmetric = 'v'\ngiven = ['load']\nseason = '0s'");
        assert_eq!(learned, "learned (\"v\", [\"load\"], History, 0, 86400000000000)");
    }
}
