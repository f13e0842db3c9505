//! What the results of a stream are made of. Sharing, masks and erasure follow it, also after the stream is removed.

use serde::{Deserialize, Serialize};

use super::{Foreign, Stream, foreign};
use crate::{description::placeholders, expr::Expr, schema::Pattern};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lineage {
    /// Empty when the results are added to their events.
    pub prefix: String,
    /// It reads panes, whose keys can be groups of any devices.
    pub is_of_panes: bool,
    /// It reads the results of other streams.
    pub is_of_results: bool,
    /// Patterns of the joined devices.
    pub joined: Vec<String>,
    /// A result has the metrics of its event.
    pub passes_on: bool,
    pub outputs: Vec<(String, Vec<Input>)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Input {
    /// The position in [`Lineage::joined`]. `None` for the event's own device.
    pub join: Option<usize>,
    pub metric: String,
}

impl Stream {
    pub fn lineage(&self) -> Lineage {
        let is_of_panes = self.spec.from.window.is_some();
        let own = |name: &str| {
            let metric = name.rsplit_once('.').filter(|_| is_of_panes).map_or(name, |(metric, _)| metric);
            Input { join: None, metric: metric.to_owned() }
        };
        let joined = |name: &str| match foreign(&self.spec, name)? {
            Foreign::Joined(join, metric) => Some(Input { join: Some(join), metric: metric.to_owned() }),
            Foreign::Attribute(_) => None,
        };
        let inputs = |expr: &Expr| expr.metrics().map(own).chain(expr.foreign().filter_map(joined)).collect();
        Lineage {
            prefix: self.spec.prefix().unwrap_or_default().to_owned(),
            is_of_panes,
            passes_on: self.passes_on(),
            is_of_results: !self.spec.from.streams.is_empty(),
            joined: self.spec.join.values().map(|name| placeholders::pattern_of(name)).collect(),
            outputs: self.outputs.iter().map(|output| (output.metric.to_string(), inputs(&output.expr))).collect(),
        }
    }
}

impl Lineage {
    /// The device or the key whose results a device has.
    pub fn source_of<'a>(&self, device: &'a str) -> Option<&'a str> {
        device.strip_prefix(&self.prefix).filter(|_| !self.prefix.is_empty())
    }

    /// Whether a device, or all devices of a pattern, have only readings of the devices that `is_permitted` accepts.
    /// That also gets patterns.
    pub fn permits(all: &[Lineage], device: &str, is_permitted: &dyn Fn(&str) -> bool) -> bool {
        let inputs_are_permitted = |lineage: &Lineage| {
            let Some(source) = lineage.source_of(device) else { return true };
            let has_source =
                if lineage.is_of_panes { is_permitted("*") } else { Lineage::permits(all, source, is_permitted) };
            // A joined result can be made of any device.
            let has_joined = |name: &String| match all.iter().any(|other| other.source_of(name).is_some()) {
                true => is_permitted("*"),
                false => is_permitted(name),
            };
            has_source && lineage.joined.iter().all(has_joined)
        };
        is_permitted(device) && all.iter().all(inputs_are_permitted)
    }

    /// Whether the results of `device` can have values of `input`, which is another device.
    pub fn is_made_of(all: &[Lineage], device: &str, input: &str) -> bool {
        all.iter().any(|lineage| {
            let Some(source) = lineage.source_of(device) else { return false };
            source == input
                || lineage.joined.iter().any(|name| Pattern::new(name).matches(input))
                || Lineage::is_made_of(all, source, input)
        })
    }

    /// Adds the metrics that are computed from some.
    pub fn extend_metrics(all: &[Lineage], metrics: &mut Vec<String>) {
        let outputs = || all.iter().flat_map(|lineage| &lineage.outputs);
        while let Some((next, _)) = outputs().find(|(metric, inputs)| {
            !metrics.contains(metric) && inputs.iter().any(|input| metrics.contains(&input.metric))
        }) {
            metrics.push(next.clone());
        }
    }
}
