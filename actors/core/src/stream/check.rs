//! What is wrong with streams.

use std::collections::BTreeSet;

use super::{Stream, StreamSpec, Streams, foreign, of_type};
use crate::{
    description::placeholders,
    expr::Expr,
    limits::METRIC_NAME_BYTES_MAX,
    plant::{Plant, PlantSpec},
    problem::{SpecProblem, did_you_mean, is_name},
    rule::RuleSpec,
    schema::DeviceTypeSpec,
    time::Span,
    window::{GroupBy, WindowSpec},
};

const STREAMS_MAX: usize = 256;
const JOINS_MAX: usize = 8;
const OUTPUTS_MAX: usize = 64;
const UNIT_BYTES_MAX: usize = 32;
const BOUND_MIN: Span = Span::from_millis(100);
const BOUND_MAX: Span = Span::from_secs(60);

/// The problems that a definition has alone. Their places are its keys.
pub(super) fn own_problems(spec: &StreamSpec) -> Vec<SpecProblem> {
    let mut found = Vec::new();
    let mut that = |holds: bool, key: &str, otherwise: &str| {
        if !holds {
            found.push(SpecProblem::new(key, otherwise));
        }
    };
    let StreamSpec { name, from, join, set, drop, units, into, bound, .. } = spec;
    that(is_name(name), "name", "use 1 to 64 letters, digits, `-` and `_`");
    that(into.is_none() || spec.prefix().is_some(), "into", "write a prefix and `{device}`, such as `share.{device}`");
    let needs_device = !join.is_empty() || !from.streams.is_empty() || from.window.is_some() || set.is_empty();
    let why = "is needed without `set`, and with `join`, `from.streams` or `from.window`: such as `share.{device}`";
    that(into.is_some() || !needs_device, "into", why);
    that(drop.is_empty() || into.is_some(), "drop", "needs `into`, because an event keeps what its device has sent");
    that(drop.is_empty() || from.window.is_none(), "drop", "the result of a pane has only the metrics of `set`");
    that(bound.is_none() || into.is_some(), "bound", "has no effect without `into`");
    that(bound.is_none_or(|bound| (BOUND_MIN..=BOUND_MAX).contains(&bound)), "bound", "must be from 100ms to 1m");
    that(join.len() <= JOINS_MAX, "join", "a stream has at most 8");
    that(set.len() <= OUTPUTS_MAX, "set", "a stream has at most 64 metrics");
    that(from.streams.is_empty() || from.device_types.is_empty(), "from.device_types", "results have no type");
    if from.window.is_some() {
        let selects = !from.streams.is_empty() || !from.device_types.is_empty() || !from.places.is_empty();
        that(!selects, "from.window", "only `devices` selects among its keys: set the other keys at the window");
        that(join.is_empty(), "join", "panes cannot be joined: join the results of this stream in another one");
        that(!set.is_empty(), "set", "name the aggregates, such as `made = \"pieces.sum\"`");
    }
    for alias in join.keys() {
        let is_word = alias.starts_with(|first: char| first.is_ascii_alphabetic())
            && alias.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        that(is_word && alias != "attributes", &format!("join.{alias}"), "use letters, digits and `_` for its name");
    }
    let is_text = |text: &str, bytes_max| (1..=bytes_max).contains(&text.len()) && !text.contains(char::is_control);
    for metric in set.keys() {
        that(is_text(metric, METRIC_NAME_BYTES_MAX), "set", "the name of a metric has 1 to 128 bytes");
    }
    for (metric, unit) in units {
        that(set.contains_key(metric), &format!("units.{metric}"), "`set` has no such metric");
        that(is_text(unit, UNIT_BYTES_MAX), &format!("units.{metric}"), "must have 1 to 32 bytes");
    }
    found.extend(into.iter().flat_map(|into| placeholders::problems_of_name("into", into)));
    found.extend(join.iter().flat_map(|(alias, name)| placeholders::problems_of_name(&format!("join.{alias}"), name)));
    found.extend(problems_of_expressions(spec));
    found
}

fn problems_of_expressions(spec: &StreamSpec) -> Vec<SpecProblem> {
    let mut found = Vec::new();
    let mut names = BTreeSet::new();
    let outputs = spec.set.iter().map(|(metric, source)| (format!("set.{metric}"), source));
    for (key, source) in spec.condition.iter().map(|source| ("where".to_owned(), source)).chain(outputs) {
        let expr = match Expr::compile(source) {
            Ok(expr) => expr,
            Err(error) => {
                found.push(SpecProblem::new(key, error.message));
                continue;
            }
        };
        for name in expr.metrics().filter(|name| foreign(spec, name).is_none()) {
            let alias = name.split_once('.').map(|(alias, _)| alias);
            if let Some(meant) = alias.and_then(|alias| did_you_mean(alias, spec.join.keys().map(String::as_str))) {
                found.push(SpecProblem::new(&*key, format!("`{name}` is of no joined device")).hint(meant));
            } else if spec.into.is_none() && spec.set.contains_key(name) {
                let problem = SpecProblem::new(&*key, format!("it needs the stream's own result `{name}`"));
                found.push(problem.hint("give the new metric another name, or set `into`"));
            }
        }
        names.extend(expr.metrics().map(str::to_owned));
    }
    for alias in spec.join.keys().filter(|_| found.is_empty()).collect::<Vec<_>>() {
        if !names.iter().any(|name| name.split_once('.').is_some_and(|(of, _)| of == alias)) {
            let problem = SpecProblem::new(format!("join.{alias}"), "no expression reads it");
            found.push(problem.hint(format!("write `{alias}.NAME` for one of its metrics")));
        }
    }
    found
}

fn at(place: &str, problem: SpecProblem) -> SpecProblem {
    SpecProblem { place: format!("{place}.{}", problem.place), ..problem }
}

fn unknown<'a>(key: &str, what: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> SpecProblem {
    SpecProblem { hint: did_you_mean(name, known), ..SpecProblem::new(key, format!("there is no {what} `{name}`")) }
}

/// The problems that the streams of a type have alone. `place` is that of the type.
pub fn problems_of_type(of: &DeviceTypeSpec, place: &str) -> Vec<SpecProblem> {
    let of_stream = |(number, spec): (usize, &StreamSpec)| {
        let place = format!("{place}.streams[{number}]");
        own_problems(&of_type(spec, of)).into_iter().map(move |problem| at(&place, problem))
    };
    of.streams.iter().enumerate().flat_map(of_stream).collect()
}

/// All definitions with their places, also those of types.
fn placed(plant: &PlantSpec, types: &[DeviceTypeSpec]) -> Vec<(String, StreamSpec)> {
    let mut all = Vec::from_iter((0..).zip(&plant.streams).map(|(at, spec)| (format!("streams[{at}]"), spec.clone())));
    for (number, of) in types.iter().enumerate() {
        let place = |at: usize| format!("device_types[{number}].streams[{at}]");
        all.extend(of.streams.iter().enumerate().map(|(at, spec)| (place(at), of_type(spec, of))));
    }
    all
}

impl Plant {
    /// The problems of its streams, apart from those with windows.
    pub fn problems_of_streams(&self) -> Vec<SpecProblem> {
        let all = placed(&self.spec, self.device_types());
        let mut found = Vec::new();
        for (number, (place, spec)) in all.iter().enumerate() {
            let mut problems = own_problems(spec);
            // A type reports these itself.
            if !problems.is_empty() && number >= self.spec.streams.len() {
                continue;
            }
            if number >= STREAMS_MAX {
                problems.push(SpecProblem::new("name", format!("a site has at most {STREAMS_MAX} streams")));
            }
            problems.extend(self.unknown_inputs(spec, &all));
            if all[..number].iter().any(|(_, earlier)| earlier.name == spec.name) {
                problems.push(SpecProblem::new("name", "another stream has this name"));
            } else if problems.is_empty() && !spec.shadow && self.streams.named(&spec.name).is_none() {
                problems.extend(Stream::new(spec).map(|stream| self.streams.why_not(&stream)));
            }
            found.extend(problems.into_iter().map(|problem| at(place, problem)));
        }
        found
    }

    fn unknown_inputs(&self, spec: &StreamSpec, all: &[(String, StreamSpec)]) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        let running = || all.iter().map(|(_, other)| other).filter(|other| !other.shadow);
        let producers = || running().filter(|other| other.into.is_some()).map(|other| other.name.as_str());
        for name in spec.from.streams.iter().filter(|name| producers().all(|known| known != *name)) {
            found.push(unknown("from.streams", "stream with `into` called", name, producers()));
        }
        let types = || self.device_types().iter().map(|of| of.name.as_str());
        for name in spec.from.device_types.iter().filter(|name| types().all(|known| known != *name)) {
            found.push(unknown("from.device_types", "device type", name, types()));
        }
        let places = spec.from.places.iter().filter_map(|place| self.knows(place).err());
        found.extend(places.map(|why| SpecProblem::new("from.places", why)));
        for pattern in spec.from.devices.iter().filter(|_| spec.from.streams.is_empty() && spec.from.window.is_none()) {
            if let Some(producer) = self.streams.producer_of(pattern) {
                let problem = SpecProblem::new("from.devices", format!("`{pattern}` has results of a stream"));
                found.push(problem.hint(format!("write `from.streams = [\"{}\"]`", producer.name)));
            }
        }
        let prefix = spec.prefix();
        if let Some(machine) = self.spec.machines.iter().find(|of| prefix.is_some_and(|it| of.name.starts_with(it))) {
            found.push(SpecProblem::new("into", format!("the machine {} has such a name", machine.name)));
        }
        found
    }
}

impl Streams {
    /// Why a stream that has no problem of its own is not among these.
    fn why_not(&self, stream: &Stream) -> SpecProblem {
        match self.obstacle(stream) {
            Some((key, why)) => SpecProblem::new(key, why),
            None => SpecProblem::new("from", format!("the stream `{}` is in a cycle, or reads one", stream.name)),
        }
    }

    /// Whether the results of a stream come back to it through a window.
    pub fn has_cycle(&self, stream: &Stream, windows: &[WindowSpec]) -> bool {
        self.with_readers(stream, windows).iter().any(|reader| stream.reads_results_of(reader, windows))
    }
}

/// The streams that do not exist among those that some definitions of a kind name.
fn unknown_streams<'a>(plant: &Plant, kind: &str, named: impl Iterator<Item = &'a Vec<String>>) -> Vec<SpecProblem> {
    let producers = || plant.streams.producers().map(|stream| stream.name.as_str());
    let mut found = Vec::new();
    for (number, streams) in named.enumerate() {
        for name in streams.iter().filter(|name| producers().all(|known| known != *name)) {
            found.push(unknown(&format!("{kind}[{number}].streams"), "stream with `into` called", name, producers()));
        }
    }
    found
}

pub fn problems_with_rules(plant: &Plant, rules: &[RuleSpec]) -> Vec<SpecProblem> {
    unknown_streams(plant, "rules", rules.iter().map(|rule| &rule.streams))
}

/// What streams and windows lack of each other.
pub fn problems_with_windows(plant: &Plant, windows: &[WindowSpec]) -> Vec<SpecProblem> {
    let mut found = unknown_streams(plant, "windows", windows.iter().map(|window| &window.streams));
    for (place, spec) in placed(&plant.spec, plant.device_types()) {
        let mut known = plant.streams.all().iter().chain(plant.streams.shadows());
        let stream = known.find(|stream| stream.name == spec.name);
        let Some((stream, name)) = stream.zip(spec.from.window.as_ref()) else { continue };
        let mut problems = match windows.iter().find(|window| window.name == *name) {
            Some(window) => problems_with_window(stream, window),
            None => vec![unknown("from.window", "window", name, windows.iter().map(|window| window.name.as_str()))],
        };
        if plant.streams.has_cycle(stream, windows) {
            let why = format!("the stream `{}` would get its own results back from `{name}`", spec.name);
            problems.push(SpecProblem::new("from.window", why));
        }
        found.extend(problems.into_iter().map(|problem| at(&place, problem)));
    }
    found
}

fn problems_with_window(stream: &Stream, window: &WindowSpec) -> Vec<SpecProblem> {
    let name = &window.name;
    if window.by == GroupBy::Node {
        let problem = SpecProblem::new("from.window", format!("`{name}` has another result at each node"));
        return vec![problem.hint("use by = \"site\"")];
    }
    let aggregates = window.aggregate_names();
    let is_known = |input: &&str| {
        input.rsplit_once('.').is_some_and(|(metric, aggregate)| {
            let has_metric = window.metrics.is_empty() || window.metrics.iter().any(|known| known == metric);
            has_metric && aggregates.iter().any(|known| known == aggregate)
        })
    };
    let problem = |input: &str| {
        let hint = format!("write one of its metrics, a dot, and one of {}", aggregates.join(", "));
        SpecProblem::new("set", format!("the panes of `{name}` have no `{input}`")).hint(hint)
    };
    BTreeSet::from_iter(stream.inputs()).into_iter().filter(|input| !is_known(input)).map(problem).collect()
}
