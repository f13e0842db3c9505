//! Streams: metrics that are computed from other readings. Computed metrics are streams with one result and no `into`, and a
//! trained model gets its inputs from a [`ModelStream`].
//!
//! A result is a function of a definition and the site's history. It is made in one of three ways:
//!
//! | way | for | by |
//! |---|---|---|
//! | before the commit, into its event | first answers without `into` | [`Computer`] |
//! | after the commit, as an event of a *result device* | first answers with `into` | [`Stream::evaluate`] |
//! | by a run, as [revised readings](crate::correction::revised) | all that a [mark](crate::revision) names | the same |
//!
//! Invariants
//! 1. Each event whose first answer may be wrong or missing has a mark ([`arrival`]).
//! 2. A result device has the prefix of exactly one stream, and no type. Only what names that stream reads it, so no total
//!    counts a reading and its result.
//! 3. No stream reads its own results, also not through others or through windows.
//! 4. A result leaves the site only as its inputs may, and is erased with them ([`Lineage`]).

pub mod arrival;
mod check;
mod computer;
mod digests;
mod evaluate;
mod history;
mod lineage;
mod lookup;
mod model;
mod shadow;
mod spec;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use self::{
    check::{problems_of_type, problems_with_rules, problems_with_windows},
    computer::{Computer, Inputs},
    digests::{Difference, Digests},
    evaluate::Results,
    history::History,
    lineage::{Input, Lineage},
    lookup::{Lookup, LookupChanges, Lookups},
    model::{ModelRow, ModelStream},
    shadow::Comparison,
    spec::{Source, StreamSpec},
};
use crate::{
    description::placeholders::ATTRIBUTES,
    expr::Expr,
    ids::device_hash,
    plant::{Plant, PlantSpec},
    schema::{DeviceTypeSpec, Pattern},
    time::Span,
    window::WindowSpec,
};

const BOUND: Span = Span::from_secs(2);

/// A run leaves results alone until their `bound` and this time have passed.
pub const GRACE: Span = Span::from_secs(3);

/// The longest chain of streams with `into`.
const CHAIN_MAX: usize = 8;

/// A compiled definition.
#[derive(Debug)]
pub struct Stream {
    /// That of a computed metric is `computed/NAME`.
    pub name: String,
    pub spec: StreamSpec,
    /// Two streams with the same one compute the same results from the same readings.
    pub definition: u32,
    devices: Vec<Pattern>,
    condition: Option<Expr>,
    outputs: Vec<Output>,
}

#[derive(Debug)]
struct Output {
    metric: Box<str>,
    unit: Box<str>,
    expr: Expr,
    /// The name of its held inputs in checkpoints.
    key: String,
    /// The metrics of the event that it and the condition read.
    inputs: Vec<Box<str>>,
}

/// The streams of a plant that can run.
#[derive(Debug, Default)]
pub struct Streams {
    /// Each after those that it reads.
    all: Vec<Arc<Stream>>,
    /// Those with `into`, by their prefixes.
    producers: Vec<(Box<str>, Arc<Stream>)>,
    /// Those that are only compared. They are not among `all`.
    shadows: Vec<Arc<Stream>>,
}

/// What a name in an expression stands for, if it is no metric of the event.
enum Foreign<'a> {
    Attribute(&'a str),
    /// With the position of the join.
    Joined(usize, &'a str),
}

impl Stream {
    /// `None` for a definition with [problems](check).
    pub fn new(spec: &StreamSpec) -> Option<Stream> {
        check::own_problems(spec).is_empty().then_some(())?;
        let compile =
            |source: &String| Some(Expr::compile(source).ok()?.with_foreign(|name| foreign(spec, name).is_some()));
        let condition = spec.condition.as_ref().and_then(compile);
        let mut outputs = Vec::new();
        for (metric, source) in &spec.set {
            let key = format!("stream/{}/{metric}", spec.name);
            outputs.push(Output::new(spec, metric, compile(source)?, condition.as_ref(), key));
        }
        Some(Stream::of(spec.name.clone(), spec.clone(), condition, outputs))
    }

    /// A computed metric. All names in its expression are metrics.
    fn computed(name: String, from: Source, metric: &str, source: &str, unit: Option<&String>) -> Option<Stream> {
        let spec = StreamSpec {
            from,
            set: [(metric.to_owned(), source.to_owned())].into(),
            units: unit.iter().map(|unit| (metric.to_owned(), (*unit).clone())).collect(),
            ..StreamSpec::default()
        };
        let output = Output::new(&spec, metric, Expr::compile(source).ok()?, None, name.clone());
        Some(Stream::of(format!("computed/{name}"), spec, None, vec![output]))
    }

    fn of(name: String, spec: StreamSpec, condition: Option<Expr>, outputs: Vec<Output>) -> Stream {
        let StreamSpec { from, join, condition: when, set, drop, into, .. } = &spec;
        let keys = serde_json::json!([from.streams, from.window, join, when, set, drop, into]);
        Stream {
            definition: device_hash(&keys.to_string()) as u32,
            devices: from.devices.iter().map(|pattern| Pattern::new(pattern)).collect(),
            name,
            spec,
            condition,
            outputs,
        }
    }

    /// Such as `stream share`.
    pub fn title(&self) -> String {
        match self.name.strip_prefix("computed/") {
            Some(name) => format!("computed metric {name}"),
            None => format!("stream {}", self.name),
        }
    }

    pub fn is_computed_metric(&self) -> bool {
        self.spec.name.is_empty()
    }

    /// Whether its results are added to their events.
    pub fn is_inline(&self) -> bool {
        self.spec.into.is_none()
    }

    pub fn bound(&self) -> Span {
        self.spec.bound.unwrap_or(BOUND)
    }

    /// The device that has the results for a device or for the key of a pane.
    pub fn result_device(&self, source: &str) -> String {
        format!("{}{source}", self.spec.prefix().unwrap_or_default())
    }

    /// Whether it reads the events of a device.
    pub fn reads(&self, plant: &Plant, device: &str) -> bool {
        let Source { device_types, places, streams, window, .. } = &self.spec.from;
        let has_type = || plant.type_of(device).is_some_and(|of| device_types.contains(&of.name));
        plant.streams.is_among(streams, device)
            && window.is_none()
            && self.has_key(device)
            && (device_types.is_empty() || has_type())
            && plant.selects(device, places)
    }

    /// Whether a device, or the key of a pane, matches `from.devices`.
    pub fn has_key(&self, key: &str) -> bool {
        self.devices.is_empty() || self.devices.iter().any(|pattern| pattern.matches(key))
    }

    /// Whether a result has the metrics of its event.
    pub fn passes_on(&self) -> bool {
        self.outputs.is_empty() || !self.spec.drop.is_empty()
    }

    /// The new metrics.
    pub fn metrics(&self) -> impl Iterator<Item = &str> {
        self.outputs.iter().map(|output| &*output.metric)
    }

    fn expressions(&self) -> impl Iterator<Item = &Expr> {
        self.condition.iter().chain(self.outputs.iter().map(|output| &output.expr))
    }

    /// The metrics that it reads from its own device. They can repeat.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        self.expressions().flat_map(Expr::metrics)
    }

    /// The metrics that it reads from joined devices, each with the position of its join.
    pub fn joined_inputs(&self) -> impl Iterator<Item = (usize, &str)> {
        self.expressions().flat_map(Expr::foreign).filter_map(|name| match foreign(&self.spec, name)? {
            Foreign::Joined(join, metric) => Some((join, metric)),
            Foreign::Attribute(_) => None,
        })
    }

    /// The attributes that it reads.
    pub fn attributes(&self) -> impl Iterator<Item = &str> {
        self.expressions().flat_map(Expr::foreign).filter_map(|name| name.strip_prefix(ATTRIBUTES))
    }

    /// The metrics that decide whether an event is passed on, whichever it has.
    fn inputs_of_each_event(&self) -> impl Iterator<Item = &str> {
        self.condition.iter().filter(|_| self.passes_on()).flat_map(Expr::metrics)
    }

    /// Whether a result can depend on an earlier event of its device.
    pub fn holds_values(&self) -> bool {
        let passes_on_by_condition = self.inputs_of_each_event().next().is_some();
        passes_on_by_condition || self.outputs.iter().any(|output| output.inputs.len() > 1)
    }

    /// Whether it needs the results of another stream, directly or through its window.
    fn reads_results_of(&self, other: &Stream, windows: &[WindowSpec]) -> bool {
        let window = windows.iter().find(|spec| Some(&spec.name) == self.spec.from.window.as_ref());
        self.follows(other) || window.is_some_and(|window| window.streams.contains(&other.name))
    }

    /// Whether it needs the results of another stream of the same kind: with `into`, or without.
    fn follows(&self, other: &Stream) -> bool {
        if let Some(prefix) = other.spec.prefix() {
            let mut joined = self.spec.join.values();
            return self.spec.from.streams.contains(&other.name) || joined.any(|name| name.starts_with(prefix));
        }
        let own = &self.spec.from.device_types;
        let theirs = &other.spec.from.device_types;
        let may_meet = own.is_empty() || theirs.is_empty() || own.iter().any(|name| theirs.contains(name));
        self.is_inline() && may_meet && self.inputs().any(|input| other.metrics().any(|metric| metric == input))
    }
}

impl Output {
    fn new(spec: &StreamSpec, metric: &str, expr: Expr, condition: Option<&Expr>, key: String) -> Output {
        let mut inputs =
            Vec::from_iter(expr.metrics().chain(condition.into_iter().flat_map(Expr::metrics)).map(Box::from));
        inputs.sort();
        inputs.dedup();
        let unit = spec.units.get(metric).map_or("", String::as_str).into();
        Output { metric: metric.into(), unit, expr, key, inputs }
    }

    /// The metrics of which an event needs one to get this result. If there are none, each event gets it.
    fn triggers(&self) -> Vec<&str> {
        let own = Vec::from_iter(self.expr.metrics());
        if own.is_empty() { self.inputs.iter().map(|input| &**input).collect() } else { own }
    }
}

fn foreign<'a>(spec: &StreamSpec, name: &'a str) -> Option<Foreign<'a>> {
    if let Some(attribute) = name.strip_prefix(ATTRIBUTES) {
        return Some(Foreign::Attribute(attribute));
    }
    let (alias, metric) = name.split_once('.')?;
    Some(Foreign::Joined(spec.join.keys().position(|known| known == alias)?, metric))
}

impl Streams {
    /// Without those that have problems. Those of types come after the others, whose results they do not replace.
    pub fn new(plant: &PlantSpec, types: &[DeviceTypeSpec]) -> Streams {
        let mut left = Vec::new();
        for spec in &plant.computed {
            let from = Source { devices: spec.devices.clone(), ..Source::default() };
            let stream = Stream::computed(spec.name.clone(), from, spec.metric(), &spec.expr, spec.unit.as_ref());
            left.extend(stream.filter(|_| !spec.devices.is_empty()));
        }
        left.extend(plant.streams.iter().filter_map(Stream::new));
        for of in types {
            for spec in &of.computed {
                let name = format!("{}/{}", of.name, spec.metric);
                let from = Source { device_types: vec![of.name.clone()], ..Source::default() };
                left.extend(Stream::computed(name, from, &spec.metric, &spec.expr, spec.unit.as_ref()));
            }
            left.extend(of.streams.iter().filter_map(|spec| Stream::new(&of_type(spec, of))));
        }
        let shadows = left.extract_if(.., |stream| stream.spec.shadow).map(Arc::new).collect();
        let mut streams = Streams { shadows, ..Streams::default() };
        while let Some(at) = left.iter().position(|one| !left.iter().any(|other| one.follows(other))) {
            let stream = Arc::new(left.remove(at));
            if streams.obstacle(&stream).is_none() {
                streams.producers.extend(stream.spec.prefix().map(|prefix| (prefix.into(), stream.clone())));
                streams.all.push(stream);
            }
        }
        streams
    }

    /// Why a stream cannot run beside these, with the key that causes it.
    fn obstacle(&self, stream: &Stream) -> Option<(&'static str, String)> {
        if self.named(&stream.name).is_some() {
            return Some(("name", "another stream has this name".to_owned()));
        }
        let prefix = stream.spec.prefix()?;
        let mut producers = self.producers.iter();
        if let Some((_, other)) = producers.find(|(known, _)| known.starts_with(prefix) || prefix.starts_with(&**known))
        {
            return Some(("into", format!("the stream `{}` has devices with such names", other.name)));
        }
        let is_too_long = self.depth_of(stream) > CHAIN_MAX;
        is_too_long.then(|| ("from.streams", format!("a chain has at most {CHAIN_MAX} streams")))
    }

    /// A stream, and all that read its results, also through other streams and through windows.
    pub fn with_readers<'a>(&'a self, stream: &'a Stream, windows: &[WindowSpec]) -> Vec<&'a Stream> {
        let mut found = vec![stream];
        let mut next = 0;
        while let Some(read) = found.get(next).copied() {
            for reader in self.producers().filter(|reader| reader.reads_results_of(read, windows)) {
                if found.iter().all(|known| known.name != reader.name) {
                    found.push(reader);
                }
            }
            next += 1;
        }
        found
    }

    fn depth_of(&self, stream: &Stream) -> usize {
        let earlier = self.producers.iter().filter(|(_, other)| stream.follows(other));
        1 + earlier.map(|(_, other)| self.depth_of(other)).max().unwrap_or(0)
    }

    pub fn all(&self) -> &[Arc<Stream>] {
        &self.all
    }

    pub fn named(&self, name: &str) -> Option<&Arc<Stream>> {
        self.all.iter().find(|stream| stream.name == name)
    }

    /// Those with `into`.
    pub fn producers(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.producers.iter().map(|(_, stream)| stream)
    }

    /// How the names of result devices begin.
    pub fn prefixes(&self) -> Vec<Box<str>> {
        self.producers.iter().map(|(prefix, _)| prefix.clone()).collect()
    }

    #[inline]
    pub fn has_result_devices(&self) -> bool {
        !self.producers.is_empty()
    }

    /// The stream whose results a device has.
    pub fn producer_of(&self, device: &str) -> Option<&Arc<Stream>> {
        self.producers.iter().find(|(prefix, _)| device.starts_with(&**prefix)).map(|(_, stream)| stream)
    }

    /// Whether a device has the results of one of these streams. Without any, whether it sends events itself.
    pub fn is_among(&self, streams: &[String], device: &str) -> bool {
        self.producer_of(device).map_or(streams.is_empty(), |producer| streams.contains(&producer.name))
    }

    /// The machine from which a result device has its description. Any other name stays.
    pub fn origin_of<'a>(&self, mut device: &'a str) -> &'a str {
        while let Some(source) = self.producers.iter().find_map(|(prefix, _)| device.strip_prefix(&**prefix)) {
            device = source;
        }
        device
    }
}

/// A stream of a device type, as it applies.
fn of_type(spec: &StreamSpec, of: &DeviceTypeSpec) -> StreamSpec {
    let mut spec = spec.clone();
    if spec.from.streams.is_empty() && spec.from.window.is_none() {
        spec.from.device_types = vec![of.name.clone()];
    }
    spec
}
