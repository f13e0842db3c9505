//! The positions of windows and slices in event time. All times are nanoseconds, and ends are exclusive.

use super::{WindowKind, WindowSpec};
use crate::{
    calendar::Calendar,
    time::{Span, Timestamp},
};

/// Times beyond this are clamped, so that additions of window lengths (at most 366 days) cannot overflow: the years
/// 1680 and 2259.
const EDGE: i64 = i64::MAX - (1 << 57);

/// The geometry of a window definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grid {
    pub shape: Shape,
    bound: i64,
    lateness: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Tumbling and sliding windows start at multiples of `slide`. Slices start at multiples of `slice`, which divides
    /// both lengths, so that each window consists of whole slices.
    Aligned { slice: i64, size: i64, slide: i64 },
    /// A session lasts until `gap` after its last event. An event exactly at its end still extends it.
    Session { gap: i64 },
    /// Days, weeks or months, which differ in length. Each is one slice.
    Calendar(Calendar),
}

impl Grid {
    /// The geometry of a definition that has no [`problems`](WindowSpec::problems).
    pub fn of(spec: &WindowSpec) -> Grid {
        let length = |span: Option<Span>| span.map_or(1, |span| span.0.max(1));
        let shape = match spec.kind {
            WindowKind::Session => Shape::Session { gap: length(spec.gap) },
            WindowKind::Tumbling => match spec.calendar() {
                Some(calendar) => Shape::Calendar(calendar),
                None => Shape::Aligned { slice: length(spec.size), size: length(spec.size), slide: length(spec.size) },
            },
            WindowKind::Sliding => {
                let (size, slide) = (length(spec.size), length(spec.slide));
                Shape::Aligned { slice: slice_length(Span(size), Some(Span(slide))).0, size, slide }
            }
        };
        Grid { shape, bound: spec.bound.0, lateness: spec.allowed_lateness().0 }
    }

    /// The watermark after an event at `high`: `high − bound − 1`.
    pub fn watermark(&self, high: i64) -> i64 {
        high.saturating_sub(self.bound).saturating_sub(1)
    }

    /// Whether the watermark has passed the end. Then windows fire, and further events for slices and sessions are
    /// late.
    pub fn is_closed(&self, end: i64, watermark: i64) -> bool {
        end.saturating_sub(1) <= watermark
    }

    /// Whether a window is dropped, so that it no longer accepts late events.
    pub fn is_dropped(&self, end: i64, watermark: i64) -> bool {
        self.dropping(end) <= watermark
    }

    /// The watermark at which a window with this end is dropped.
    pub fn dropping(&self, end: i64) -> i64 {
        end.saturating_sub(1).saturating_add(self.lateness)
    }

    /// Whether each window is one slice.
    pub fn has_plain_windows(&self) -> bool {
        match self.shape {
            Shape::Aligned { slice, size, .. } => slice == size,
            Shape::Calendar(_) => true,
            Shape::Session { .. } => false,
        }
    }

    /// The end of the last window that contains the range from `start` to `end`.
    pub fn last_end(&self, start: i64, end: i64) -> i64 {
        match self.shape {
            Shape::Aligned { size, slide, .. } => start.div_euclid(slide) * slide + size,
            Shape::Session { .. } | Shape::Calendar(_) => end,
        }
    }

    /// The windows that contain the slice at `start`, as (start, end), the last one first.
    pub fn windows(&self, start: i64, end: i64) -> impl Iterator<Item = (i64, i64)> {
        let (last, size, slide) = match self.shape {
            Shape::Aligned { size, slide, .. } => (start.div_euclid(slide) * slide, size, slide),
            Shape::Session { .. } | Shape::Calendar(_) => (start, end - start, i64::MAX),
        };
        std::iter::successors(Some(last), move |at| at.checked_sub(slide))
            .take_while(move |at| *at > start.saturating_sub(size))
            .map(move |at| (at, at + size))
    }

    /// The slice that contains time `t`, or the session of a single event at `t`.
    pub fn slice(&self, t: i64) -> (i64, i64) {
        match &self.shape {
            Shape::Aligned { slice, .. } => {
                let start = t.div_euclid(*slice) * slice;
                (start, start + slice)
            }
            Shape::Session { gap } => (t, t + gap),
            Shape::Calendar(calendar) => calendar.period(t),
        }
    }
}

/// The event time of a row: its own time, clamped to the valid range, or the time of receipt if it has none.
pub fn event_time(time: Timestamp, received: Timestamp) -> i64 {
    let time = if time == crate::batch::UNTIMED { received } else { time };
    time.0.clamp(-EDGE, EDGE)
}

/// The length of the slices of tumbling (no `slide`) or sliding windows.
pub fn slice_length(size: Span, slide: Option<Span>) -> Span {
    Span(gcd(size.0, slide.map_or(0, |slide| slide.0)).max(1))
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}
