//! Adds up the shifts of machines to the rows of a report. It takes one machine after the other, so its memory follows the
//! size of the report.

mod meters;

use std::{cmp::Reverse, collections::BTreeMap, ops::Range};

use millpond_api::plant::{By, Figures, Period, RankedReason, Report, ReportQuery, Revised, ScrapReason};
use millpond_core::{
    plant::{Every, clock::Date},
    signal::{Doubts, Reason},
    time::Timestamp,
};
use millpond_plant::{
    calendar::period_name,
    day::Day,
    orders::Progress,
    totals::{Ratios, Sum, Totals},
    worked::{Cause, Ending, Part, Standing, Worked},
};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};

use self::meters::Used;

pub const REVISIONS_MAX: usize = 100;
/// The memory for a row and for one of its states or reasons, in the report and in its response.
const ROW_BYTES: usize = 2048;
const ENTRY_BYTES: usize = 160;
/// The row of all that was asked for.
const TOP: usize = 0;

pub struct Sums<'a> {
    asked: &'a ReportQuery,
    rows: Vec<Row>,
    /// The rows of lines, or of sites.
    groups: BTreeMap<String, usize>,
    whole: Table,
    periods: BTreeMap<Key, Table>,
    outside: BTreeMap<Key, Table>,
    /// Stops and seconds, by reason: the states, and then the given ones.
    ranks: [BTreeMap<String, (u64, f64)>; 2],
    /// Pieces by reason.
    scrap_reasons: BTreeMap<String, f64>,
    /// By machine and order.
    orders: BTreeMap<(String, String), Progress>,
    revisions: Vec<Revised>,
    pub warnings: Warnings,
}

#[derive(Default)]
struct Row {
    name: String,
    label: String,
    is_machine: bool,
    /// The line under which it is listed.
    line: Option<String>,
    product: Option<String>,
    order: Option<String>,
}

/// The first day of a period, and the label of a shift, a product or an order.
type Key = (Date, String);

struct Table {
    start: Timestamp,
    end: Timestamp,
    revision: u64,
    is_stored: bool,
    cells: BTreeMap<usize, Cell>,
    /// By row, like the cells.
    energy: BTreeMap<usize, Used>,
}

#[derive(Default)]
struct Cell {
    sum: Sum,
    pieces_outside: f64,
}

/// The shifts of one machine so far.
pub struct Tally<'a> {
    name: &'a str,
    label: String,
    /// The site, when sites are compared.
    site: Option<&'a str>,
    standings: Vec<Standing>,
    /// By whether it is outside all shifts, period and standing.
    totals: BTreeMap<(bool, Key, usize), Totals>,
    /// By period and standing.
    energy: BTreeMap<(Key, usize), Used>,
    doubts: BTreeMap<String, Doubts>,
    product: String,
    order: String,
    /// Whether the stop with which the last shift ended is counted.
    is_counted: bool,
}

impl Default for Table {
    fn default() -> Table {
        Table {
            start: Timestamp::MAX,
            end: Timestamp::MIN,
            revision: 0,
            is_stored: true,
            cells: BTreeMap::new(),
            energy: BTreeMap::new(),
        }
    }
}

impl<'a> Tally<'a> {
    pub fn new(name: &'a str, label: &str, site: Option<&'a str>) -> Tally<'a> {
        Tally {
            name,
            label: label.to_owned(),
            site,
            standings: Vec::new(),
            totals: BTreeMap::new(),
            energy: BTreeMap::new(),
            doubts: BTreeMap::new(),
            product: String::new(),
            order: String::new(),
            is_counted: false,
        }
    }

    /// Returns its index. The machine has a row from then on.
    pub fn stand(&mut self, standing: &Standing) -> usize {
        if self.standings.last() != Some(standing) {
            self.standings.push(standing.clone());
        }
        self.standings.len() - 1
    }
}

/// The last revisions of a shift.
pub fn revisions_of<'a>(machine: &'a str, date: Date, worked: &'a Worked) -> impl Iterator<Item = Revised> + 'a {
    worked.revisions.iter().rev().zip((1..=worked.revision).rev()).map(move |(of, revision)| Revised {
        device_id: machine.to_owned(),
        shift: period_name(Every::Shift, date, worked.label.as_deref().unwrap_or("outside shifts")),
        start: worked.start.as_millis(),
        end: worked.end.as_millis(),
        revision,
        at: of.at.as_millis(),
        reason: Cause::explain(&of.causes),
        oee_before: of.before.oee,
        oee: of.after.oee,
        pieces_before: of.before.pieces,
        pieces: of.after.pieces,
    })
}

pub fn keep_newest(revisions: &mut Vec<Revised>) {
    revisions.sort_by_key(|of| Reverse((of.at, of.start)));
    revisions.truncate(REVISIONS_MAX);
}

impl<'a> Sums<'a> {
    /// The first row has this name and label.
    pub fn new(asked: &'a ReportQuery, name: &str, label: &str, is_machine: bool) -> Sums<'a> {
        let top = Row { name: name.to_owned(), label: label.to_owned(), is_machine, ..Row::default() };
        Sums {
            asked,
            rows: vec![top],
            groups: BTreeMap::new(),
            whole: Table { cells: [(TOP, Cell::default())].into(), ..Table::default() },
            periods: BTreeMap::new(),
            outside: BTreeMap::new(),
            ranks: Default::default(),
            scrap_reasons: BTreeMap::new(),
            orders: BTreeMap::new(),
            revisions: Vec::new(),
            warnings: Warnings::default(),
        }
    }

    pub fn wants(&self, machine: &str, standing: &Standing) -> bool {
        self.asked.places.as_ref().is_none_or(|places| standing.is_in(machine, places))
    }

    pub fn wants_work(&self, product: &str, order: &str) -> bool {
        let is_wanted = |asked: &Option<String>, name: &str| asked.as_ref().is_none_or(|asked| asked == name);
        is_wanted(&self.asked.product, product) && is_wanted(&self.asked.order, order)
    }

    /// Adds what a stored day says about itself.
    pub fn note(&mut self, machine: &str, day: &Day) {
        let warning = |message: String| Warning::new(String::new(), Missing::Events, message);
        self.warnings.add(day.lacks.iter().cloned().map(warning));
        if !day.unapplied.is_empty() {
            let causes = Cause::explain(&day.unapplied);
            let message = format!(
                "the shifts of {machine} on {} were not revised, because their events are deleted: {causes}",
                day.date
            );
            self.warnings.add([Warning { doubt: Some(Reason::Deleted), ..warning(message) }]);
        }
    }

    pub fn add_revisions(&mut self, machine: &str, date: Date, worked: &Worked) {
        self.revisions.extend(revisions_of(machine, date, worked));
        if self.revisions.len() > 2 * REVISIONS_MAX {
            keep_newest(&mut self.revisions);
        }
    }

    /// Adds the next shift of a machine.
    pub fn add(
        &mut self,
        tally: &mut Tally<'_>,
        date: Date,
        worked: &Worked,
        standing: &Standing,
        is_stored: bool,
    ) -> Result<(), ApiError> {
        let was_counted = tally.is_counted;
        tally.is_counted = worked.ending == Ending::Counted || worked.ending == Ending::AsBefore && was_counted;
        if !self.wants(tally.name, standing) {
            return Ok(());
        }
        let standing = tally.stand(standing);
        if let Some(last) = worked.parts.last() {
            tally.product.clone_from(&last.product);
            last.order_name().clone_into(&mut tally.order);
        }
        self.add_revisions(tally.name, date, worked);
        self.whole.revision += u64::from(worked.revision);
        let mut revision = worked.revision;
        let is_outside = worked.label.is_none();
        for part in &worked.parts {
            if !self.wants_work(&part.product, part.order_name()) {
                continue;
            }
            self.add_to_order(tally.name, part)?;
            if !is_outside {
                self.add_scrap_reasons(part)?;
            }
            let key = match (self.asked.by, &worked.label) {
                (By::Week, _) => (date.monday(), String::new()),
                (By::Month, _) => (date.first_of_month(), String::new()),
                (By::Day, _) | (_, None) => (date, String::new()),
                (By::Shift, Some(label)) => (date, label.clone()),
                (By::Product, Some(_)) => (Date::default(), part.product.clone()),
                (By::Order, Some(_)) => (Date::default(), part.order_name().to_owned()),
            };
            if let Some(energy) = &part.energy {
                self.add_energy(tally, (key.clone(), standing), worked, energy, is_stored)?;
            }
            if is_outside && !part.has_pieces() {
                continue;
            }
            // A shift without any readings is not stored.
            let is_final = is_stored || part.totals.pieces.is_none() && part.totals.states.is_empty();
            let tables = if is_outside { &mut self.outside } else { &mut self.periods };
            let table = tables.entry(key.clone()).or_default();
            table.start = table.start.min(worked.start);
            table.end = table.end.max(worked.end);
            table.revision += u64::from(revision);
            table.is_stored &= is_final;
            self.whole.is_stored &= is_final;
            if !self.asked.by.is_within_shifts() {
                revision = 0;
            }
            let count = tally.totals.len();
            let totals = tally.totals.entry((is_outside, key, standing)).or_default();
            let states = totals.states.len();
            totals.add(&part.totals);
            let mut bytes = (totals.states.len() - states) * ENTRY_BYTES;
            bytes += (tally.totals.len() - count) * size_of::<Totals>();
            for rank in &part.ranks {
                let ranks = &mut self.ranks[usize::from(rank.is_given)];
                if !ranks.contains_key(&rank.reason) {
                    bytes += ENTRY_BYTES + 2 * rank.reason.len();
                    ranks.insert(rank.reason.clone(), (0, 0.0));
                }
                if let Some((stops, seconds)) = ranks.get_mut(&rank.reason) {
                    *stops += rank.stops.saturating_sub((rank.is_continued && was_counted).into());
                    *seconds += rank.seconds;
                }
            }
            if bytes > 0 {
                self.asked.meter.add(bytes)?;
            }
        }
        for (metric, doubts) in worked.doubts.iter().filter(|_| !is_outside) {
            tally.doubts.entry(metric.clone()).or_default().add_all(doubts);
        }
        Ok(())
    }

    fn add_to_order(&mut self, machine: &str, part: &Part) -> Result<(), ApiError> {
        let Some(order) = &part.order else { return Ok(()) };
        let key = (machine.to_owned(), order.name.clone());
        if !self.orders.contains_key(&key) {
            self.asked.meter.add(ROW_BYTES)?;
        }
        self.orders.entry(key).or_insert_with(|| Progress::new(order)).add(part);
        Ok(())
    }

    fn add_scrap_reasons(&mut self, part: &Part) -> Result<(), ApiError> {
        for (reason, pieces) in &part.scrap_reasons {
            if !self.scrap_reasons.contains_key(reason) {
                self.asked.meter.add(ENTRY_BYTES + 2 * reason.len())?;
            }
            *self.scrap_reasons.entry(reason.clone()).or_default() += pieces;
        }
        Ok(())
    }

    /// A machine has no more shifts.
    pub fn end(&mut self, mut tally: Tally<'_>) -> Result<(), ApiError> {
        let Some(last) = tally.standings.last() else { return Ok(()) };
        let own = if self.rows[TOP].is_machine { Some(TOP) } else { tally.site.is_none().then_some(self.rows.len()) };
        if own == Some(self.rows.len()) {
            let line = last.0.first().filter(|place| place.is_line && place.name != self.rows[TOP].name);
            let line = line.map(|place| place.name.clone());
            let name = tally.name.to_owned();
            self.rows.push(Row { name, label: tally.label.clone(), is_machine: true, line, ..Row::default() });
        }
        if let Some(own) = own {
            self.rows[own].product = Some(tally.product.clone()).filter(|product| !product.is_empty());
            self.rows[own].order = Some(tally.order.clone()).filter(|order| !order.is_empty());
        }
        let rows = Vec::from_iter(tally.standings.iter().map(|standing| self.rows_of(&tally, standing, own)));
        let mut whole = vec![(Totals::default(), 0.0); rows.len()];
        for ((is_outside, key, standing), totals) in &tally.totals {
            let tables = if *is_outside { &mut self.outside } else { &mut self.periods };
            let bytes = tables.entry(key.clone()).or_default().add(&rows[*standing], totals, 0.0);
            self.asked.meter.add(bytes)?;
            if *is_outside {
                whole[*standing].1 += totals.pieces.unwrap_or(0.0);
            } else {
                whole[*standing].0.add(totals);
            }
        }
        for (rows, (totals, pieces_outside)) in rows.iter().zip(&whole) {
            self.asked.meter.add(self.whole.add(rows, totals, *pieces_outside))?;
        }
        for (metric, doubts) in &tally.doubts {
            self.warnings.add_doubts(tally.name, metric, doubts);
        }
        self.end_energy(&mut tally, own)
    }

    /// The rows to which a machine adds.
    fn rows_of(&mut self, tally: &Tally<'_>, standing: &Standing, own: Option<usize>) -> Vec<usize> {
        if own == Some(TOP) {
            return vec![TOP];
        }
        let depth = self.depth_of(standing);
        let counts = standing.counts(tally.name, depth);
        let mut rows = Vec::from_iter(own);
        if counts {
            rows.push(TOP);
        }
        let line = standing.0.first().filter(|place| place.is_line && place.name != self.rows[TOP].name);
        if let Some(site) = tally.site.filter(|_| counts) {
            rows.push(self.group(site, site));
        } else if let Some(line) = line.filter(|_| tally.site.is_none() && standing.counts(tally.name, depth.min(1))) {
            rows.push(self.group(&line.name, line.label.as_ref().unwrap_or(&line.name)));
        }
        rows
    }

    /// How many of the places the report covers. The leads and main meters of the others have no effect.
    fn depth_of(&self, standing: &Standing) -> usize {
        self.asked.places.as_ref().map_or(standing.0.len(), |places| {
            standing.0.iter().rposition(|place| places.contains(&place.name)).map_or(0, |at| at + 1)
        })
    }

    fn group(&mut self, name: &str, label: &str) -> usize {
        *self.groups.entry(name.to_owned()).or_insert_with(|| {
            let line = Some(name.to_owned());
            self.rows.push(Row { name: name.to_owned(), label: label.to_owned(), line, ..Row::default() });
            self.rows.len() - 1
        })
    }

    /// Without stops and corrections. `label_of` says what people call a given reason.
    pub fn finish(mut self, range: Range<Timestamp>, label_of: impl Fn(&str) -> String) -> Report {
        let by = self.asked.by;
        for (key, outside) in self.outside.iter().filter(|_| matches!(by, By::Day | By::Week | By::Month)) {
            for (row, cell) in self.periods.get_mut(key).into_iter().flat_map(|table| &mut table.cells) {
                cell.pieces_outside = outside.cells.get(row).and_then(|of| of.sum.totals.pieces).unwrap_or(0.0);
            }
        }
        let rows = &self.rows;
        let periods_of = |tables: BTreeMap<Key, Table>, by: By| {
            let period = |((date, label), table): (Key, Table)| {
                let label = if by.is_within_shifts() { label } else { period_name(by.every(), date, &label) };
                table.into_period(label, rows, false)
            };
            let mut periods = Vec::from_iter(tables.into_iter().map(period));
            periods.sort_by_key(|period| period.start);
            periods
        };
        let periods = periods_of(self.periods, by);
        let mut outside = periods_of(self.outside, if matches!(by, By::Week | By::Month) { by } else { By::Day });
        for row in outside.iter_mut().flat_map(|period| &mut period.rows) {
            // Outside the shifts, no time is planned.
            row.ratios = Ratios { availability: None, performance: None, oee: None, ..row.ratios };
            row.totals.target_pieces = None;
        }
        let label = if let [only] = &periods[..] { only.label.clone() } else { String::new() };
        let whole = Table { start: range.start, end: range.end, ..self.whole }.into_period(label, rows, true);
        keep_newest(&mut self.revisions);
        Report {
            whole,
            periods,
            outside,
            revisions: self.revisions,
            stops: Vec::new(),
            reasons: ranked(self.ranks, label_of),
            scrap_reasons: ranked_scrap(self.scrap_reasons),
            has_orders: !self.orders.is_empty(),
            orders: self.orders,
            corrections: Vec::new(),
            warnings: self.warnings,
        }
    }
}

/// Reasons that differ only in case are one.
fn ranked(ranks: [BTreeMap<String, (u64, f64)>; 2], label_of: impl Fn(&str) -> String) -> Vec<RankedReason> {
    let mut by_letters = BTreeMap::new();
    for (ranks, is_given) in ranks.into_iter().zip([false, true]) {
        for (reason, (stops, seconds)) in ranks {
            let reason = if is_given { label_of(&reason) } else { reason };
            let key = (is_given, reason.to_lowercase());
            let rank = by_letters.entry(key).or_insert(RankedReason { reason, is_given, stops: 0, seconds: 0.0 });
            rank.stops += stops.max(1);
            rank.seconds += seconds;
        }
    }
    let mut all = Vec::from_iter(by_letters.into_values());
    all.sort_by(|a, b| b.seconds.total_cmp(&a.seconds));
    all
}

/// The same for scrap.
fn ranked_scrap(reasons: BTreeMap<String, f64>) -> Vec<ScrapReason> {
    let mut by_letters = BTreeMap::new();
    for (reason, pieces) in reasons {
        by_letters.entry(reason.to_lowercase()).or_insert(ScrapReason { reason, pieces: 0.0 }).pieces += pieces;
    }
    let mut all = Vec::from_iter(by_letters.into_values());
    all.sort_by(|a, b| b.pieces.total_cmp(&a.pieces));
    all
}

impl Table {
    /// Returns the memory that it takes besides.
    fn add(&mut self, rows: &[usize], totals: &Totals, pieces_outside: f64) -> usize {
        let bytes_of =
            |cell: &Cell| cell.sum.totals.states.keys().map(|state| ENTRY_BYTES + 2 * state.len()).sum::<usize>();
        let mut bytes = 0;
        for row in rows {
            if !self.cells.contains_key(row) {
                bytes += ROW_BYTES;
            }
            let cell = self.cells.entry(*row).or_default();
            let before = bytes_of(cell);
            cell.sum.add(totals);
            cell.pieces_outside += pieces_outside;
            bytes += bytes_of(cell) - before;
        }
        bytes
    }

    fn into_period(mut self, label: String, rows: &[Row], is_whole: bool) -> Period {
        self.cells.entry(TOP).or_default();
        let mut cells = Vec::from_iter(self.cells);
        cells.sort_by_key(|(at, _)| (*at != TOP, &rows[*at].line, rows[*at].is_machine));
        let figures = |(at, Cell { sum, pieces_outside }): (usize, Cell)| {
            let Row { name, label, is_machine, product, order, .. } = &rows[at];
            let ratios = sum.ratios();
            let losses = sum.losses().filter(|_| is_whole);
            let mut totals = sum.totals;
            totals.join_spellings();
            Figures {
                name: name.clone(),
                label: label.clone(),
                is_machine: *is_machine,
                approximate: totals.approximation(),
                energy: self.energy.get(&at).map(|used| used.figures(totals.pieces)).unwrap_or_default(),
                totals,
                ratios,
                pieces_outside: Some(pieces_outside).filter(|pieces| *pieces != 0.0),
                product: product.clone().filter(|_| is_whole),
                order: order.clone().filter(|_| is_whole),
                losses,
            }
        };
        Period {
            label,
            start: self.start.as_millis(),
            end: self.end.as_millis(),
            revision: self.revision,
            is_stored: self.is_stored,
            rows: cells.into_iter().map(figures).collect(),
        }
    }
}
