//! Checks window definitions for problems.

use super::{Aggregate, Emit, GroupBy, WindowKind, WindowSpec, grid};
use crate::{
    calendar::{Calendar, Period},
    limits::{METRIC_NAME_BYTES_MAX, METRICS_PER_EVENT_MAX, WINDOW_PARTS_MAX, WINDOW_QUANTILES_MAX},
    problem::{SpecProblem, did_you_mean, is_name},
    time::Span,
};

const LENGTH_MIN: Span = Span::from_millis(1);
/// Maximum number of windows of one event when all of them are published at every update.
const UPDATED_PANES_MAX: i64 = 100;
const LENGTH_MAX: Span = Span::from_secs(366 * 86_400);

impl WindowSpec {
    /// All problems of the definition; places are its keys, such as `size`. The filter is checked by
    /// [`Expr`](crate::expr), and the names of device types by [`problems_with`](Self::problems_with).
    pub fn problems(&self) -> Vec<SpecProblem> {
        let mut problems = Vec::new();
        if !is_name(&self.name) {
            let message = format!("`{}` is not a valid name of a window", self.name);
            problems.push(SpecProblem::new("name", message).hint("use 1 to 64 letters, digits, `-` and `_`"));
        }
        self.check_lengths(&mut problems);
        self.check_waits(&mut problems);
        self.check_metrics(&mut problems);
        if !self.streams.is_empty() && (self.by == GroupBy::Type || !self.device_types.is_empty()) {
            let problem = SpecProblem::new("streams", "the results of streams have no device type");
            problems.push(problem.hint("set `from.device_types` of the stream"));
        }
        if self.since.is_some() && self.by == GroupBy::Node {
            problems.push(SpecProblem::new("since", "a window by node has no past").hint("use by = \"site\""));
        }
        if problems.is_empty() {
            self.check_slices(&mut problems);
        }
        problems
    }

    /// Like [`problems`](Self::problems), and also checks that the device types exist.
    pub fn problems_with(&self, types: &[String]) -> Vec<SpecProblem> {
        let mut problems = self.problems();
        for (at, name) in self.device_types.iter().enumerate().filter(|(_, name)| !types.contains(name)) {
            let problem = SpecProblem::new(format!("device_types[{at}]"), format!("there is no device type `{name}`"));
            let meant = did_you_mean(name, types.iter().map(String::as_str));
            problems.push(SpecProblem { hint: meant, ..problem });
        }
        problems
    }

    fn check_lengths(&self, problems: &mut Vec<SpecProblem>) {
        let session = self.kind == WindowKind::Session;
        self.check_calendar(problems);
        if self.calendar.is_none() {
            check_length("size", self.size, !session, problems);
        }
        check_length("slide", self.slide, self.kind == WindowKind::Sliding, problems);
        check_length("gap", self.gap, session, problems);
        if let (WindowKind::Sliding, Some(size), Some(slide)) = (self.kind, self.size, self.slide)
            && slide > size
        {
            let problem =
                SpecProblem::new("slide", format!("a slide of {slide} would leave gaps between windows of {size}"));
            problems.push(problem.hint("the slide must be at most the size"));
        }
    }

    fn check_calendar(&self, problems: &mut Vec<SpecProblem>) {
        if self.calendar.is_some() && (self.kind != WindowKind::Tumbling || self.size.is_some()) {
            let problem = SpecProblem::new("calendar", "is only possible for tumbling windows without a `size`");
            problems.push(problem.hint("remove `size` and `kind`"));
        }
        let Some(zone) = &self.time_zone else { return };
        if Calendar::new(Period::Day, Some(zone)).is_none() {
            let problem = SpecProblem::new("time_zone", format!("unknown time zone `{zone}`"));
            problems.push(problem.hint("use a name of the IANA database, such as `Europe/Berlin`"));
        } else if self.calendar().is_none() || self.kind != WindowKind::Tumbling {
            let problem = SpecProblem::new("time_zone", "has no effect unless the windows are days, weeks or months");
            problems.push(problem.hint("use size = \"1d\", size = \"7d\" or calendar = \"month\""));
        }
    }

    fn check_waits(&self, problems: &mut Vec<SpecProblem>) {
        for (place, span) in [("bound", self.bound), ("lateness", self.allowed_lateness())] {
            if span < Span::ZERO || span > LENGTH_MAX {
                problems.push(SpecProblem::new(place, format!("{span} is not between 0s and 366d")));
            }
        }
        if self.idle_after < LENGTH_MIN {
            problems.push(SpecProblem::new("idle_after", format!("{} is less than 1ms", self.idle_after)));
        }
    }

    fn check_metrics(&self, problems: &mut Vec<SpecProblem>) {
        if self.metrics.len() > METRICS_PER_EVENT_MAX {
            let message = format!("{} metrics exceed the limit of {METRICS_PER_EVENT_MAX}", self.metrics.len());
            problems.push(
                SpecProblem::new("metrics", message).hint("leave it empty to aggregate every metric that is a number"),
            );
        }
        for (at, name) in self.metrics.iter().enumerate() {
            let place = format!("metrics[{at}]");
            if name.is_empty() || name.len() > METRIC_NAME_BYTES_MAX {
                let message = format!("the name of a metric must have 1 to {METRIC_NAME_BYTES_MAX} bytes");
                problems.push(SpecProblem::new(place, message));
            } else if self.metrics[..at].contains(name) {
                problems.push(SpecProblem::new(place, format!("`{name}` is listed twice")));
            }
        }
        if self.aggregates.is_empty() && self.quantiles.is_empty() {
            let problem = SpecProblem::new("aggregates", "the window must compute an aggregate or a quantile");
            problems.push(problem.hint("for example aggregates = [\"mean\"]"));
        }
        let of_counter = |aggregate: &Aggregate| matches!(aggregate, Aggregate::Increase | Aggregate::Rate);
        if self.by != GroupBy::Device && self.aggregates.iter().any(of_counter) {
            let problem = SpecProblem::new("aggregates", "`increase` and `rate` need the counter of a single device");
            problems.push(problem.hint("compute `increase` and `rate` with by = \"device\""));
        }
        if self.attribute.is_some() != (self.by == GroupBy::Attribute) {
            let problem = SpecProblem::new("attribute", "`attribute` and by = \"attribute\" need each other");
            problems.push(problem.hint("for example attribute = \"vendor\""));
        }
        problems.extend(crate::description::Traits::problem(self.near, "near"));
        if self.quantiles.len() > WINDOW_QUANTILES_MAX {
            let message = format!("{} quantiles exceed the limit of {WINDOW_QUANTILES_MAX}", self.quantiles.len());
            problems.push(SpecProblem::new("quantiles", message));
        }
        for (at, q) in self.quantiles.iter().enumerate().filter(|(_, q)| !(0.0..=1.0).contains(*q)) {
            let problem = SpecProblem::new(format!("quantiles[{at}]"), format!("{q} is not between 0 and 1"));
            problems.push(problem.hint("the 99th percentile is 0.99"));
        }
    }

    /// Checks how many slices (or sessions) of one key can be open at once.
    fn check_slices(&self, problems: &mut Vec<SpecProblem>) {
        let (slice, size, place) = match grid::Grid::of(self).shape {
            grid::Shape::Aligned { slice, size, .. } => (slice, size, "slide"),
            grid::Shape::Session { gap } => (gap, gap, "gap"),
            grid::Shape::Calendar(_) => return,
        };
        let held = (size + self.bound.0 + self.allowed_lateness().0) / slice;
        if held > WINDOW_PARTS_MAX as i64 {
            let message =
                format!("each key would have {held} open slices of {}, more than {WINDOW_PARTS_MAX}", Span(slice));
            let hint = "choose a size that is a multiple of the slide, a longer slide or gap, or less lateness";
            problems.push(SpecProblem::new(place, message).hint(hint));
        }
        let open = size / self.slide.map_or(size, |slide| slide.0);
        if self.emit == Emit::Update && open > UPDATED_PANES_MAX {
            let message = format!("every update would publish {open} open panes of each key");
            problems.push(SpecProblem::new("emit", message).hint("use `close`, or a longer slide"));
        }
    }
}

fn check_length(place: &str, span: Option<Span>, wanted: bool, problems: &mut Vec<SpecProblem>) {
    match span {
        None if wanted => {
            problems.push(SpecProblem::new(place, "is missing").hint(format!("for example {place} = \"10s\"")))
        }
        Some(_) if !wanted => problems.push(SpecProblem::new(place, "is not possible for this kind of window")),
        Some(span) if !(LENGTH_MIN..=LENGTH_MAX).contains(&span) => {
            problems.push(SpecProblem::new(place, format!("{span} is not between 1ms and 366d")));
        }
        _ => {}
    }
}
