//! The parameters of a query, and what they mean together.

use std::str::FromStr;

use hyper::Uri;
use jiff::{civil::Time, tz::TimeZone};
use millpond_core::{
    calendar::Period,
    description::{Circle, Grouping, Scalar, Traits},
    limits::{QUERY_POINTS_DEFAULT, QUERY_POINTS_MAX},
    time::{Span, Timestamp},
    zone::Zone,
};
use millpond_query::{
    Form, Query, WHOLE_EVENTS,
    budget::Meter,
    corrected::View,
    historian::{Fill, Grid, Interpolation, Length, Origin, Statistic, Steps},
    read::{Chart, Downsample, PAGE_BYTES, Plan, SERIES_MAX},
    scope::Scope,
    series::By,
    warnings::{Missing, Warning},
};
use serde::{Deserialize, Deserializer, de::Error};

use super::{bookmark::Bookmark, csv::Format};
use crate::{
    Server,
    params::At,
    problem::{Code, Problem},
};

const DEFAULT_RANGE: Span = Span::from_secs(3600);
/// Maximum number of points of a chart.
const CHART_POINTS_MAX: usize = 10_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Parameters {
    /// One name, several with commas between them, or a pattern with `*`. Default: all devices.
    pub device_id: Option<String>,
    #[serde(rename = "type")]
    pub device_type: Option<String>,
    pub place: Option<String>,
    #[serde(default)]
    pub decimal: super::csv::Decimal,
    #[serde(default)]
    pub certainty: bool,
    pub file: Option<String>,
    /// `NAME:VALUE`, or several with commas between them.
    attribute: Option<String>,
    #[serde(default, deserialize_with = "parsed")]
    near: Option<Circle>,
    /// Which devices form a series together.
    #[serde(default, deserialize_with = "parsed")]
    pub by: Option<Together>,
    /// One name, which may contain a comma.
    metric: Option<String>,
    pub metrics: Option<String>,
    start: Option<At>,
    end: Option<At>,
    #[serde(default, deserialize_with = "parsed")]
    aggregate: Option<Statistic>,
    #[serde(default, deserialize_with = "parsed")]
    step: Option<Length>,
    #[serde(default, deserialize_with = "parsed")]
    origin: Option<Origin>,
    #[serde(default, deserialize_with = "parsed")]
    fill: Option<Fill>,
    interpolation: Option<Interpolation>,
    max_gap: Option<Span>,
    #[serde(default)]
    previous: bool,
    corrected: Option<bool>,
    order: Option<Order>,
    limit: Option<usize>,
    cursor: Option<String>,
    points: Option<usize>,
    downsample: Option<Downsample>,
    #[serde(skip)]
    pub scope: Scope,
    /// The time zone of steps, and of times in CSV.
    tz: Option<String>,
    /// Default: the format that the header `Accept` names, or else JSON.
    pub format: Option<Format>,
}

#[derive(Clone, PartialEq)]
pub enum Together {
    /// The searches know these themselves.
    Plain(By),
    Described(Grouping),
}

impl FromStr for Together {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Together, &'static str> {
        let plain = [("none", By::None), ("type", By::Type), ("device", By::Device), ("site", By::Site)];
        let plain = plain.into_iter().find(|(name, _)| *name == text).map(|(_, by)| Together::Plain(by));
        plain
            .or_else(|| text.parse().ok().map(Together::Described))
            .ok_or("use none, device, site, type, place, line, area, location or attribute.NAME")
    }
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    Asc,
    Desc,
}

pub fn plan(
    server: &Server,
    asked: &Parameters,
    uri: &Uri,
    zone: &TimeZone,
    metrics: usize,
    meter: Meter,
) -> Result<Plan, Problem> {
    if let Some(error) = asked.contradiction() {
        return Err(bad(error));
    }
    let resumed = asked.cursor.as_ref().map(|text| Bookmark::read(uri.clone(), text)).transpose().map_err(bad)?;
    let now = server.env.wall();
    let (start, end) = resumed.as_ref().map_or_else(|| asked.range(now), Bookmark::range);
    if start > end {
        return Err(bad("`start` is after `end`"));
    }
    let steps = asked.aggregate.zip(asked.step).map(|(statistic, length)| Steps {
        grid: asked.grid(length, zone, start),
        start,
        end,
        statistic,
        interpolation: asked.interpolation.unwrap_or_default(),
        gap_max: asked.max_gap,
        now,
    });
    let chart = asked.points.map(|count| Chart {
        count,
        how: asked.downsample.unwrap_or_default(),
        may_aggregate: asked.limit.is_none(),
    });
    let limit = (asked.limit.unwrap_or(QUERY_POINTS_DEFAULT).min(QUERY_POINTS_MAX) / metrics).max(1);
    let form = if asked.metric.as_deref() == Some(WHOLE_EVENTS) { Form::Events } else { Form::Points };
    let view = if asked.corrected == Some(false) { View::as_sent() } else { View::marking() };
    Ok(Plan {
        source: server.node.queries.clone(),
        query: Query { scope: asked.scope.clone(), form, start, end, limit, view, meter, ..Query::default() },
        page_bytes: PAGE_BYTES / metrics,
        newest_first: asked.order == Some(Order::Desc),
        with_previous: asked.previous,
        gap_max: asked.max_gap,
        steps,
        fill: asked.fill,
        chart,
        resumed: resumed.map(|bookmark| bookmark.unfinished),
        series_max: SERIES_MAX,
    })
}

impl Parameters {
    /// At least one.
    pub fn metric_names(&self) -> Result<Vec<String>, Problem> {
        let list = match (&self.metric, &self.metrics) {
            (Some(metric), None) => return Ok(vec![metric.clone()]),
            (None, Some(list)) => list,
            _ => return Err(bad("a query needs either `metric` or `metrics`")),
        };
        let mut names = Vec::new();
        for name in list.split(',').map(|name| name.trim().to_owned()) {
            if name.is_empty() || name == WHOLE_EVENTS || names.contains(&name) || names.len() == SERIES_MAX {
                return Err(bad(format!(
                    "`metrics` must be up to {SERIES_MAX} different names with commas between them"
                )));
            }
            names.push(name);
        }
        Ok(names)
    }

    pub fn traits(&self) -> Result<Traits, Problem> {
        let mut attributes = std::collections::BTreeMap::new();
        for pair in self.attribute.iter().flat_map(|list| list.split(',')) {
            let pair =
                pair.split_once(':').map(|(name, value)| (name.trim().to_owned(), Scalar::Text(value.to_owned())));
            let (name, value) =
                pair.ok_or_else(|| bad("`attribute` must be a name and a value, such as vendor:Acme"))?;
            if attributes.insert(name, value).is_some() {
                return Err(bad("`attribute` has one name twice: use by=attribute.NAME for several values"));
            }
        }
        Ok(Traits::new(&attributes, self.near))
    }

    pub fn zone(&self) -> Result<TimeZone, Problem> {
        let Some(name) = self.tz.as_deref() else { return Ok(TimeZone::UTC) };
        // A plus sign that is not escaped arrives as a space.
        let zone = Zone::named(&name.replacen(' ', "+", 1));
        let zone = zone.ok_or_else(|| bad("`tz` must be a name such as Europe/Berlin, or an offset such as +01:00"))?;
        Ok(zone.rules().clone())
    }

    /// Says that days are those of UTC, where a plant has other ones.
    pub fn warning_of_zone(&self, server: &Server, plan: &Plan) -> Option<Warning> {
        let has_days = match self.step? {
            Length::Span(span) => span.0 % Span::from_secs(86_400).0 == 0,
            _ => true,
        };
        if !has_days || self.tz.is_some() || self.origin == Some(Origin::Start) {
            return None;
        }
        let Query { scope, start, end, .. } = &plan.query;
        let clocks = server.node.queries.clocks(scope);
        let zone = clocks.iter().find(|clock| clock.offset_s(*start) != 0 || clock.offset_s(*end) != 0)?.zone_name()?;
        let message = format!("these steps are days of UTC, and the plant's are those of {zone}: add tz={zone}");
        Some(Warning::new(String::new(), Missing::Events, message))
    }

    fn range(&self, now: Timestamp) -> (Timestamp, Timestamp) {
        let end = self.end.map_or(now, |end| end.0);
        let start = self.start.map_or(end.saturating_sub(DEFAULT_RANGE), |start| start.0);
        if self.step.is_none() || self.fill.is_none() && self.origin.is_none() && self.tz.is_none() {
            return (start, end);
        }
        // These steps may begin with the range. They are found by the times of points, which have only microseconds.
        [start, end].map(|time| time.saturating_add(Span(time.0.wrapping_neg().rem_euclid(1000)))).into()
    }

    fn grid(&self, length: Length, zone: &TimeZone, start: Timestamp) -> Grid {
        let origin = match (self.origin, length) {
            (Some(origin), _) => origin,
            (None, Length::Span(span)) if self.tz.is_none() => return Grid::of_epoch(span),
            (None, Length::Span(span)) if Period::of(span).is_none() => match self.format {
                // Clients add `tz` to any table for the sake of its times, and expect the same steps.
                Some(Format::Csv) => return Grid::of_epoch(span),
                _ => Origin::Start,
            },
            (None, _) => Origin::Clock(Time::midnight()),
        };
        Grid::local(length, zone.clone(), origin, start)
    }

    fn contradiction(&self) -> Option<&'static str> {
        use Statistic::{AtStart, Integral, TimeInState, TimeMean};
        let (has_steps, is_chart, is_csv) =
            (self.step.is_some(), self.points.is_some(), self.format == Some(Format::Csv));
        let is_of_events = self.metric.as_deref() == Some(WHOLE_EVENTS);
        let has_gaps = self.previous
            || matches!(self.fill, Some(Fill::Previous | Fill::Linear))
            || self.aggregate.is_some_and(|statistic| statistic.is_over_time() || statistic.compares());
        let is_too_fine = matches!(self.step, Some(Length::Span(step)) if step.0 % 1000 != 0);
        let rules = [
            (self.aggregate.is_some() != has_steps, "`aggregate` and `step` need each other: aggregate=mean&step=1m"),
            (has_steps && is_of_events, "`metric=*` returns whole events, which have no aggregate"),
            (self.downsample.is_some() && !is_chart, "`downsample` needs `points`"),
            (is_chart && has_steps, "`points` and `aggregate` exclude each other"),
            (self.metric.as_deref() == Some("**"), "the newest values are at /v1/devices/{device}/values"),
            (is_chart && is_of_events, "`points` needs a single metric"),
            (
                self.points.is_some_and(|count| !(2..=CHART_POINTS_MAX).contains(&count)),
                "`points` must be from 2 to 10000",
            ),
            (is_chart && self.order == Some(Order::Desc), "`points` and order=desc exclude each other"),
            (self.cursor.is_some() && (is_chart || is_csv), "`cursor` is for JSON without `points`"),
            (
                is_too_fine && (self.cursor.is_some() || self.fill.is_some()),
                "`cursor` and `fill` need steps of whole microseconds",
            ),
            (
                self.tz.is_some() && !has_steps && !is_csv,
                "`tz` is for steps, aggregate=sum&step=1d, and for format=csv",
            ),
            (self.origin.is_some() && !has_steps, "`origin` needs `aggregate` and `step`"),
            (self.fill.is_some() && !has_steps, "`fill` needs `aggregate` and `step`"),
            (
                self.aggregate == Some(TimeInState) && self.fill.is_some_and(|fill| fill != Fill::Null),
                "time_in_state can only be filled with null",
            ),
            (self.previous && has_steps, "`previous` is for single values: use aggregate=at_start or fill=previous"),
            (
                self.interpolation.is_some() && !matches!(self.aggregate, Some(TimeMean | Integral | AtStart)),
                "`interpolation` is for the aggregates time_mean, integral and at_start",
            ),
            (self.max_gap.is_some_and(|gap| gap <= Span::ZERO), "`max_gap` must be longer than 0s"),
            (
                self.max_gap.is_some() && !has_gaps,
                "`max_gap` is for `previous`, fill=previous, fill=linear, and the aggregates time_mean, integral, \
                 time_in_state, at_start, changes and increase",
            ),
        ];
        rules.into_iter().find_map(|(is_broken, error)| is_broken.then_some(error))
    }
}

pub fn bad(error: impl AsRef<str>) -> Problem {
    Problem::new(Code::BadParameter).because(error.as_ref())
}

fn parsed<'de, D: Deserializer<'de>, T: FromStr<Err = &'static str>>(deserializer: D) -> Result<Option<T>, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map(Some).map_err(|error| D::Error::custom(format!("{text:?} is invalid: {error}")))
}
