//! Reports from the stored shifts of other sites. A range has the shifts that begin in it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Range, RangeInclusive},
};

use millpond_actors::DataPlaneHandle;
use millpond_api::plant::{ALL_SITES, By, Report, ReportQuery, Start, StopList};
use millpond_core::{
    correction::Book,
    plant::clock::Date,
    time::{Span, Timestamp},
};
use millpond_plant::{
    day::{Changes, Day},
    ledger::{Packed, Stamp},
    worked::Stop,
};
use millpond_query::{
    ApiError,
    budget::Meter,
    warnings::{Missing, Warning},
};

use super::{
    Floor,
    report::bounded,
    stop_list::{Listing, OfMachine, warning_of_full_shift},
    sums::{Sums, Tally},
};

const DEFAULT_RANGE: Span = Span::from_secs(7 * 86_400);
/// A site stores a day for each machine, also without shifts. One whose last day is older has not delivered the later ones.
const LAG_DAYS_MAX: i32 = 2;
pub const WHY_STOPS_ARE_MISSING: &str = "they need version 0.5 at the site and here, and a box that has kept them";

/// A report while it is made.
struct Reporter<'a> {
    plane: &'a DataPlaneHandle,
    asked: &'a ReportQuery,
    range: Range<Timestamp>,
    dates: RangeInclusive<Date>,
    sums: Sums<'a>,
    stops: Listing,
    /// From the start of the first shift in the report to the end of the last one.
    covered: Option<Range<Timestamp>>,
    /// A border of the range lies within a shift, or after the last one that is stored.
    is_cut: bool,
}

pub async fn report(floor: &Floor, site: &str, tenant: Option<&str>, asked: ReportQuery) -> Result<Report, ApiError> {
    let is_all = site == ALL_SITES;
    let mut sites = match &floor.cloud {
        Some(cloud) => cloud.sites_with_shifts(tenant),
        None if is_all => {
            return Err(ApiError::Invalid("only a cloud has the shifts of all sites: name one in `site`".into()));
        }
        None => floor.plane.site.rows.ledger().sites().map(str::to_owned).collect(),
    };
    let is_of_cell = |name: &str| name.split_once('/').is_some_and(|(cell, _)| cell == site);
    sites.retain(|name| is_all || name == site || is_of_cell(name));
    if sites.is_empty() && !is_all {
        return Err(ApiError::NotFound(format!(
            "the site `{site}` has delivered no shifts: it needs machines with figures, and must share their events without masks"
        )));
    }
    let start = match asked.start {
        Start::At(start) => start,
        Start::Last(span) => asked.end.saturating_sub(span),
        Start::Period => asked.end.saturating_sub(DEFAULT_RANGE),
    };
    let first_date = match asked.start {
        _ if asked.by != By::Month => None,
        Start::At(_) => None,
        Start::Last(_) => Some(Date::in_utc(start).first_of_month()),
        Start::Period => Some(Date::in_utc(asked.end).first_of_month()),
    };
    // The month of a site can begin before that of UTC.
    let start = first_date.map_or(start, |date| date.plus(-1).midnight());
    let range = bounded(start..asked.end, floor.plane.env.wall())?;
    // The days of a site follow its own clocks.
    let dates = first_date.unwrap_or(Date::in_utc(range.start).plus(-2))..=Date::in_utc(range.end).plus(1);
    let top = asked.places.as_ref().and_then(|places| places.first()).map_or("", String::as_str);
    let is_machine = !is_all && floor.plane.site.rows.ledger().stamps(site).contains_key(top);
    let sums = Sums::new(&asked, top, if top.is_empty() { "All" } else { top }, is_machine);
    let stops = Listing::new(asked.stops);
    let mut reporter =
        Reporter { plane: &floor.plane, asked: &asked, range, dates, sums, stops, covered: None, is_cut: false };
    for name in &sites {
        reporter.add_site(name, is_all || name != site).await?;
    }
    reporter.note_other_range();
    Ok(Report { stops: reporter.stops.finish(), ..reporter.sums.finish(reporter.range, str::to_owned) })
}

impl Reporter<'_> {
    async fn add_site(&mut self, site: &str, is_compared: bool) -> Result<(), ApiError> {
        self.sums.warnings.add(warning_of_lag(self.plane, site, self.range.end));
        let mut stored_until = Timestamp::MIN;
        for machine in &machines_of(self.plane, site) {
            let meter = self.asked.meter.part();
            let days = days_of(self.plane, site, machine, self.dates.clone(), &meter).await?;
            let label = days.last().and_then(|stored| stored.day.label.as_ref()).unwrap_or(machine);
            let mut tally = Tally::new(machine, label, is_compared.then_some(site));
            for StoredDay { day, .. } in &days {
                for worked in &day.shifts {
                    let cuts = |border: Timestamp| worked.start < border && border < worked.end;
                    self.is_cut |= cuts(self.range.start) || cuts(self.range.end);
                    stored_until = stored_until.max(worked.end);
                    if !self.range.contains(&worked.start) {
                        continue;
                    }
                    let covered = self.covered.get_or_insert(worked.start..worked.end);
                    *covered = covered.start.min(worked.start)..covered.end.max(worked.end);
                    self.sums.note(machine, day);
                    self.sums.add(&mut tally, day.date, worked, &day.standings[worked.standing], true)?;
                }
            }
            self.sums.end(tally)?;
            self.add_stops(site, machine, &days, &meter).await?;
        }
        let is_recent = self.range.end >= self.plane.env.wall().saturating_sub(Span::from_secs(86_400));
        self.is_cut |= stored_until < self.range.end && (is_recent || stored_until > Timestamp::MIN);
        Ok(())
    }

    /// Says which range the figures are of, if that is not the one that was asked for.
    fn note_other_range(&mut self) {
        let why = "a report of another site has the finished shifts that begin in its range";
        let warning = match &self.covered {
            _ if !self.is_cut => return,
            Some(Range { start, end }) => {
                Warning::new(String::new(), Missing::Events, format!("these figures are from {start} to {end}: {why}"))
            }
            None => Warning::new(String::new(), Missing::Events, format!("there are no figures: {why}")),
        };
        self.sums.warnings.add([warning]);
    }

    /// Reads the stops of a machine from the newest on, as long as the report may list them.
    async fn add_stops(
        &mut self,
        site: &str,
        machine: &str,
        days: &[StoredDay],
        meter: &Meter,
    ) -> Result<(), ApiError> {
        let mut own = OfMachine::default();
        for stored in days.iter().rev() {
            let day = &stored.day;
            if !self.stops.needs_earlier(&own, day.shifts.last().map(|worked| worked.end.as_millis())) {
                break;
            }
            let mut shifts = Vec::from_iter(&day.shifts);
            shifts.retain(|worked| {
                self.range.contains(&worked.start) && self.sums.wants(machine, &day.standings[worked.standing])
            });
            if shifts.is_empty() {
                continue;
            }
            let Some(mut stops) = stored.stops(self.plane, site).await? else {
                let message = format!("the list lacks stops of the site {site}: {WHY_STOPS_ARE_MISSING}");
                self.sums.warnings.add([Warning::new(String::new(), Missing::Events, message)]);
                continue;
            };
            stops.retain(|stop| shifts.iter().any(|worked| (worked.start..worked.end).contains(&stop.start)));
            if self.asked.stops != StopList::Newest {
                let shift_of = |stop: &Stop| shifts.partition_point(|worked| worked.end <= stop.start);
                meter.add(2 * size_of_val(&stops[..]))?;
                self.sums.warnings.add(warning_of_full_shift(machine, &stops, shift_of));
            }
            stops.retain(|stop| self.sums.wants_work(&stop.product, &stop.order));
            own.prepend(stops);
        }
        self.stops.add(Some(site), machine, own, str::to_owned, &self.asked.meter)
    }
}

/// For a request that reaches until `end`.
pub fn warning_of_lag(plane: &DataPlaneHandle, site: &str, end: Timestamp) -> Option<Warning> {
    let last =
        plane.site.rows.ledger().stamps(site).values().filter_map(|days| days.keys().next_back().copied()).max()?;
    let message = format!("the site {site} has delivered its shifts only until {last}");
    (last.plus(LAG_DAYS_MAX) < Date::in_utc(end)).then(|| Warning::new(String::new(), Missing::Events, message))
}

/// The names under which the stored days of a site can appear. The node's own site has an empty name.
pub fn machines_of(plane: &DataPlaneHandle, site: &str) -> BTreeSet<String> {
    let mut machines = BTreeSet::from_iter(plane.site.rows.ledger().stamps(site).keys().cloned());
    machines.extend(plane.site.rows.corrections().of(site).new_names().map(str::to_owned));
    machines
}

pub struct StoredDay {
    pub day: Day,
    /// The machine in whose rows it is.
    pub stored_as: String,
}

impl StoredDay {
    /// `None` if the machine has stood, and this node lacks its stops.
    pub async fn stops(&self, plane: &DataPlaneHandle, site: &str) -> Result<Option<Vec<Stop>>, ApiError> {
        let StoredDay { day, stored_as } = self;
        let has_stood = day.shifts.iter().flat_map(|worked| &worked.parts).any(|part| !part.ranks.is_empty());
        let stored = if day.has_stops { plane.stops(site, stored_as, day.date).await? } else { None };
        Ok(stored.and_then(|stored| stored.stops()).or((!has_stood).then(Vec::new)))
    }
}

/// In order.
pub async fn days_of(
    plane: &DataPlaneHandle,
    site: &str,
    machine: &str,
    dates: RangeInclusive<Date>,
    meter: &Meter,
) -> Result<Vec<StoredDay>, ApiError> {
    let rows = &plane.site.rows;
    let names = Changes::of_names(machine, rows.corrections().of(site));
    // A box that has lost a rename stores its days under the former name.
    let mut stored_as = BTreeSet::from_iter(names.sources().chain([machine]));
    stored_as.retain(|name| rows.ledger().stamps(site).contains_key(*name));
    let mut packed = Vec::new();
    for name in stored_as {
        packed.extend(plane.days(site, name, dates.clone(), meter.clone()).await?);
    }
    Ok(newest_days(machine, rows.corrections().of(site), packed))
}

/// The last version of each day whose readings appear under the name of a machine. Of several devices that were renamed to
/// it, the one that the site would choose counts.
fn newest_days(machine: &str, book: &Book, mut all: Vec<Packed>) -> Vec<StoredDay> {
    let names = Changes::of_names(machine, book);
    let sources = book.targets(machine, Timestamp::MIN..Timestamp::MAX);
    let appears =
        |day: &Day| sources.iter().any(|of| *of.device == day.source && (of.start..of.end).contains(&day.start()));
    all.sort_by_key(|packed| packed.stamp);
    let mut days = BTreeMap::<Date, StoredDay>::new();
    for packed in all {
        if packed.stamp == Stamp::ERASED && packed.machine == machine {
            days.remove(&packed.date);
        }
        if let Some(day) = packed.day().filter(appears)
            && days.get(&day.date).is_none_or(|known| names.owns(&day) || !names.owns(&known.day))
        {
            days.insert(day.date, StoredDay { day, stored_as: packed.machine });
        }
    }
    days.into_values().collect()
}
