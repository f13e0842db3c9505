//! What a window's definition says about its panes: which of them a time concerns, and whether they fit another definition.

use serde_json::json;

use super::{
    Aggregate, GroupBy, Pane, WindowKind, WindowSpec,
    grid::{Grid, Shape, event_time},
};
use crate::{
    ids::device_hash,
    revision::Times,
    time::{Span, Timestamp},
};

const MONTH_MAX: Span = Span::from_secs(32 * 86_400);

impl WindowSpec {
    /// Two windows with the same fingerprint compute the same panes from the same events. It is never 0, and is a format
    /// on disk.
    pub fn fingerprint(&self) -> u32 {
        let keys =
            json!([self.geometry(), self.selection(), sorted(&self.metrics), sorted(&self.aggregates), self.quantiles]);
        let streams = sorted(&self.streams).into_iter().fold(String::new(), |all, name| all + "/" + name);
        (device_hash(&format!("{keys}{streams}")) as u32).max(1)
    }

    /// Why the panes of another window cannot be added up to those of this one. `None` if they can.
    pub fn why_not_from(&self, theirs: &WindowSpec) -> Option<&'static str> {
        if self == theirs {
            return None;
        }
        let selection = self.selection();
        let their_selection = theirs.selection();
        let mut pairs = selection.iter().zip(&their_selection);
        let has_metric = |metric| theirs.metrics.is_empty() || theirs.metrics.contains(metric);
        if self.geometry() != theirs.geometry() {
            Some("its window has another length, or groups by something else")
        } else if pairs.any(|(own, their)| is_set(own) && own != their)
            || sorted(&self.streams) != sorted(&theirs.streams)
        {
            Some("its window selects other events")
        } else if !self.metrics.iter().all(has_metric) {
            Some("its window lacks some of the metrics")
        } else if !self.aggregates.iter().all(|aggregate| theirs.has_parts_of(*aggregate))
            || !self.quantiles.is_empty() && theirs.quantiles.is_empty()
        {
            Some("its window lacks some of the aggregates")
        } else {
            None
        }
    }

    /// Whether a pane has the start and the end of one of its windows.
    pub fn has_times_of(&self, pane: &Pane) -> bool {
        let grid = Grid::of(self);
        let (start, end) = grid.slice(clamped(pane.start));
        self.is_session() || grid.windows(start, end).next() == Some((pane.start.0, pane.end.0))
    }

    pub fn is_session(&self) -> bool {
        self.kind == WindowKind::Session
    }

    /// Whether its results depend on the reading before each pane.
    pub fn counts_on(&self) -> bool {
        !self.is_session() && self.aggregates.iter().any(|of| matches!(of, Aggregate::Increase | Aggregate::Rate))
    }

    /// The length of its longest window, or the gap of its sessions.
    pub fn length(&self) -> Span {
        match Grid::of(self).shape {
            Shape::Aligned { size, .. } => Span(size),
            Shape::Session { gap } => Span(gap),
            Shape::Calendar(_) => MONTH_MAX,
        }
    }

    /// The length of its slices. It is never shorter than one of them.
    pub fn slice_length(&self) -> Span {
        if let Shape::Aligned { slice, .. } = Grid::of(self).shape { Span(slice) } else { self.length() }
    }

    /// The ends of the panes that have events of these times. For sessions, the times that these panes touch.
    pub fn ends_of(&self, events: Times) -> Times {
        let grid = Grid::of(self);
        let (first, last) = (clamped(events.first), clamped(events.last));
        if self.is_session() {
            return Times::new(Timestamp(first), Timestamp(last).saturating_add(self.length()));
        }
        let (start, end) = grid.slice(first);
        let first_end = grid.windows(start, end).last().map_or(end, |(_, end)| end);
        let (start, end) = grid.slice(last);
        Times::new(Timestamp(first_end), Timestamp(grid.last_end(start, end)))
    }

    /// The start of the earliest pane that ends at a time or later. Not for sessions.
    pub fn start_of(&self, end: Timestamp) -> Timestamp {
        let grid = Grid::of(self);
        let (start, end) = grid.slice(clamped(end.saturating_sub(Span(1))));
        Timestamp(grid.windows(start, end).last().map_or(start, |(start, _)| start))
    }

    /// The times by which a [mark](crate::revision::Work::Panes) names a pane.
    pub fn times_of(&self, pane: &Pane) -> Times {
        if self.is_session() { Times::new(pane.start, pane.end) } else { Times::at(pane.end) }
    }

    fn geometry(&self) -> serde_json::Value {
        // A sliding window whose slide is its size tumbles.
        let slide = self.slide.or(self.size);
        let attribute = self.attribute.as_ref().filter(|_| self.by == GroupBy::Attribute);
        json!([self.size, slide, self.gap, self.calendar, self.time_zone, self.by, attribute])
    }

    fn selection(&self) -> [serde_json::Value; 6] {
        [
            json!(sorted(&self.device_types)),
            json!(sorted(&self.places)),
            json!(self.attributes),
            json!(self.near),
            json!(self.filter),
            json!(self.quality),
        ]
    }

    /// Whether its partial aggregates give this aggregate.
    fn has_parts_of(&self, aggregate: Aggregate) -> bool {
        let has = |wanted: &[Aggregate]| self.aggregates.iter().any(|own| wanted.contains(own));
        match aggregate {
            Aggregate::Count | Aggregate::Sum | Aggregate::Min | Aggregate::Max | Aggregate::Mean => true,
            Aggregate::Stddev => has(&[Aggregate::Stddev]),
            Aggregate::First | Aggregate::Last => has(&[Aggregate::First, Aggregate::Last]),
            Aggregate::Increase | Aggregate::Rate => has(&[Aggregate::Increase, Aggregate::Rate]),
        }
    }
}

fn clamped(time: Timestamp) -> i64 {
    event_time(time, time)
}

fn sorted<T: Ord>(items: &[T]) -> Vec<&T> {
    let mut all = Vec::from_iter(items);
    all.sort();
    all
}

fn is_set(value: &serde_json::Value) -> bool {
    !value.is_null() && *value != json!([]) && *value != json!({})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(text: &str) -> WindowSpec {
        toml::from_str(&format!("name = 'w'\n{text}")).expect("a window")
    }

    fn seconds(first: i64, last: i64) -> Times {
        Times::new(Timestamp::from_millis(first * 1000), Timestamp::from_millis(last * 1000))
    }

    #[test]
    fn a_fingerprint_has_what_changes_results_and_nothing_else() {
        let plain = window("size = '1m'");
        let patient = WindowSpec { name: "other".into(), ..window("size = '60s'\nlateness = '1h'\nbound = '9s'") };
        assert_eq!(plain.fingerprint(), patient.fingerprint());
        for other in ["size = '2m'", "size = '1m'\nby = 'site'", "size = '1m'\nfilter = 'v > 1.0'"] {
            assert_ne!(plain.fingerprint(), window(other).fingerprint(), "{other}");
        }
    }

    #[test]
    fn a_total_needs_the_same_times_and_the_parts_of_its_aggregates() {
        let total = window("size = '20s'\nby = 'site'");
        assert_eq!(total.why_not_from(&window("size = '20s'\nby = 'site'\nmetrics = ['kw']\nfilter = 'on'")), None);
        assert!(total.why_not_from(&window("size = '4s'\nby = 'site'")).is_some());
        assert!(total.why_not_from(&window("size = '20s'")).is_some());
        assert!(window("size = '20s'\nby = 'site'\nquantiles = [0.5]").why_not_from(&total).is_some());
        assert!(window("size = '20s'\nby = 'site'\nfilter = 'on'").why_not_from(&total).is_some());
    }

    #[test]
    fn an_event_concerns_all_sliding_panes_that_have_it() {
        let sliding = window("kind = 'sliding'\nsize = '30s'\nslide = '10s'");
        assert_eq!(sliding.ends_of(seconds(100, 119)), seconds(110, 140));
        assert_eq!(sliding.start_of(seconds(110, 110).first), seconds(80, 80).first);
        assert_eq!(sliding.start_of(seconds(111, 111).first), seconds(90, 90).first);
    }
}
