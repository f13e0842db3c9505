//! Draws plants with products, calendars and an edit of the model. Their figures must equal those of a model that counts
//! minute by minute, and shares no code with the nodes.

use std::collections::BTreeMap;

use millpond_core::{
    planted,
    planted::Bug,
    signal::{Datum, generator::Dice},
};

use super::*;
use crate::totals::{Sum, Totals};

const DAY: i64 = 1440;
const MINUTES: i64 = 6 * DAY;
/// The days that are compared.
const DAYS: RangeInclusive<i64> = 1..=4;
const PRODUCTS: [&str; 3] = ["cup", "lid", "tray"];
/// Each shift lies within its hours, so that none overlaps another.
const HOURS: [(&str, i64, i64); 3] = [("early", 5, 13), ("late", 13, 21), ("night", 21, 29)];

/// One version of the model. Times are minutes.
#[derive(Clone)]
struct Model {
    /// Of the site, and of the line of the first machine.
    calendars: [Vec<(&'static str, i64, i64)>; 2],
    /// By machine and product.
    cycles: [[i64; 3]; 2],
    short_stop: i64,
}

#[derive(Clone, Copy)]
struct Minute {
    state: &'static str,
    product: usize,
    /// At its end.
    pieces: i64,
    scrap: i64,
}

struct Drawn {
    models: [Model; 2],
    /// When the second model was written, and from when it holds.
    edited: i64,
    since: i64,
    holiday: i64,
    machines: [Vec<Minute>; 2],
    sends_changes: bool,
}

#[derive(Debug, Default)]
struct Truth {
    planned: i64,
    running: i64,
    pieces: i64,
    good_ideal: i64,
}

fn time(minute: i64) -> Timestamp {
    Timestamp::from_millis(minute * 60_000)
}

impl Model {
    fn draw(dice: &mut Dice, counts: [usize; 2]) -> Model {
        let mut below = |count: u64| dice.below(count) as i64;
        let mut calendar = |count: usize| {
            let shift = |(name, first, last): &(&'static str, i64, i64)| (*name, first + below(3), last - below(3));
            HOURS[..count].iter().map(shift).map(|(name, start, end)| (name, 60 * start, 60 * end)).collect()
        };
        let calendars = counts.map(&mut calendar);
        Model { calendars, cycles: [(); 2].map(|()| [(); 3].map(|()| 1 + below(2))), short_stop: 4 * below(3) }
    }

    fn text(&self, holiday: i64, from: Option<i64>) -> String {
        let from = from.map(|minute| format!("from = '{}'", time(minute))).unwrap_or_default();
        let mut text = format!(
            "places = [{{ name = 'line' }}]\nholidays = [{{ name = 'fair', first = '1970-01-0{}' }}]\n",
            holiday + 1
        );
        for (calendar, places) in self.calendars.iter().zip(["", "'line'"]) {
            for (label, start, end) in calendar {
                let hours = format!("{}:00-{}:00", start / 60, end / 60 % 24);
                let name = format!("{label}-{}", places.len());
                text += &format!(
                    "[[shifts]]\nname = '{name}'\nlabel = '{label}'\nhours = '{hours}'\nplaces = [{places}]\n{from}\n"
                );
            }
        }
        for (number, (cycles, place)) in self.cycles.iter().zip(["place = 'line'", ""]).enumerate() {
            let cycles =
                Vec::from_iter(PRODUCTS.iter().zip(cycles).map(|(name, cycle)| format!("{name} = '{cycle}m'")));
            text += &format!(
                "[[machines]]\nname = 'm{number}'\n{place}\nstate = 'state'\npieces = 'parts'\nscrap = 'scrap'\nproduct = 'product'\n\
                 cycles = {{ {} }}\nshort_stop = '{}m'\n{from}\n",
                cycles.join(", "),
                self.short_stop,
            );
        }
        text
    }
}

fn draw_minutes(dice: &mut Dice) -> Vec<Minute> {
    let mut minutes: Vec<Minute> = Vec::new();
    let mut now = Minute { state: "idle", product: 0, pieces: 482_000, scrap: 700 };
    while minutes.len() < MINUTES as usize {
        now.state = if now.state == "running" { dice.pick(&["fault", "idle", "setup", "cleaning"]) } else { "running" };
        if dice.below(4) == 0 {
            now.product = dice.below(3) as usize;
        }
        let pace = 2 + dice.below(2);
        let length_max = if now.state == "running" { 300 } else { dice.pick(&[10, 10, 200]) };
        for minute in 1..=1 + dice.below(length_max) {
            if now.state == "running" && minute % pace == 0 {
                now.pieces += 1;
                now.scrap += i64::from(dice.below(10) == 0);
            }
            minutes.push(now);
        }
    }
    minutes
}

impl Drawn {
    fn draw(seed: u64) -> Drawn {
        let mut dice = Dice(seed);
        let counts = [1 + dice.below(3) as usize, dice.below(4) as usize];
        let models = [Model::draw(&mut dice, counts), Model::draw(&mut dice, counts)];
        let edited = 2 * DAY + dice.below(3 * DAY as u64) as i64;
        let since = if dice.below(2) == 0 { edited } else { dice.below(edited as u64) as i64 };
        let machines = [draw_minutes(&mut dice), draw_minutes(&mut dice)];
        Drawn { models, edited, since, holiday: dice.below(8) as i64, machines, sends_changes: dice.below(2) == 0 }
    }

    fn history(&self) -> History {
        let from = Some(self.since).filter(|since| *since != self.edited);
        let [first, second] = [self.models[0].text(self.holiday, None), self.models[1].text(self.holiday, from)];
        history_of(&[(time(0), &first), (time(self.edited), &second)])
    }

    fn readings(&self, machine: usize) -> Readings {
        let mut readings = Readings::default();
        let mut before: Option<Minute> = None;
        for (at, minute) in (0..).zip(&self.machines[machine]) {
            if !self.sends_changes || before.is_none_or(|before| before.state != minute.state) {
                readings.states.push(Sample::new(time(at), Some(Datum::Text(minute.state.into()))));
            }
            if before.is_none_or(|before| before.product != minute.product) {
                // The operators of the second machine choose its products.
                let products = if machine == 0 { &mut readings.products } else { &mut readings.entries.products };
                products.push((time(at), PRODUCTS[minute.product].to_owned()));
            }
            readings.pieces.push(Sample::of_number(time(at + 1), minute.pieces as f64));
            readings.scrap.push(Sample::of_number(time(at + 1), minute.scrap as f64));
            before = Some(*minute);
        }
        readings
    }

    /// By start of the shift, and product.
    fn truth(&self, machine: usize) -> BTreeMap<(Timestamp, &'static str), Truth> {
        let own = usize::from(machine == 0 && !self.models[0].calendars[1].is_empty());
        let minutes = &self.machines[machine];
        let mut all = BTreeMap::<_, Truth>::new();
        for day in DAYS.filter(|day| *day != self.holiday) {
            for (old, new) in self.models[0].calendars[own].iter().zip(&self.models[1].calendars[own]) {
                let (_, start, end) = if day * DAY + old.2 <= self.since { old } else { new };
                let model = &self.models[usize::from(day * DAY + end > self.since)];
                for at in (day * DAY + start..day * DAY + end).map(|at| at as usize) {
                    let Minute { state, product, pieces, scrap } = minutes[at];
                    let is_same = |other: &&Minute| other.state == state;
                    let length =
                        minutes[..at].iter().rev().take_while(is_same).chain(minutes[at..].iter().take_while(is_same));
                    let is_short = ["fault", "idle"].contains(&state) && (length.count() as i64) < model.short_stop;
                    let made = pieces - minutes[at - 1].pieces;
                    let truth = all.entry((time(day * DAY + start), PRODUCTS[product])).or_default();
                    truth.planned += i64::from(state != "cleaning");
                    truth.running += i64::from(state == "running" || is_short);
                    truth.pieces += made;
                    truth.good_ideal += (made - (scrap - minutes[at - 1].scrap)) * model.cycles[machine][product];
                }
            }
        }
        all
    }
}

fn is_near(found: Option<f64>, expected: f64) -> bool {
    found.is_some_and(|found| (found - expected).abs() < 1e-6)
}

fn figures_are_true(seed: u64) -> Result<(), String> {
    let drawn = Drawn::draw(seed);
    let history = drawn.history();
    let mut place = Sum::default();
    let mut of_place = Truth::default();
    for machine in 0..2 {
        let dates = Date(*DAYS.start() as i32)..=Date(*DAYS.end() as i32);
        let found = survey(&history, &format!("m{machine}"), dates, &drawn.readings(machine));
        let found = Vec::from_iter(found.into_iter().map(|finished| finished.worked));
        let made_until = |time: Timestamp| drawn.machines[machine][(time.as_millis() / 60_000 - 1) as usize].pieces;
        let made = made_until(found[found.len() - 1].end) - made_until(found[0].start);
        if !is_near(found.iter().map(|worked| worked.totals().pieces).sum(), made as f64) {
            return Err(format!("the shifts and the times outside them do not have all {made} pieces"));
        }
        let mut truths = drawn.truth(machine);
        let mut whole = Totals::default();
        for worked in found.iter().filter(|worked| worked.label.is_some()) {
            for part in &worked.parts {
                let product = PRODUCTS.into_iter().find(|product| *product == part.product).unwrap_or_default();
                let truth = truths.remove(&(worked.start, product)).ok_or(format!("{worked:?} was not worked"))?;
                let totals = &part.totals;
                let oee = totals.ratios().oee;
                let is_true = is_near(Some(totals.running_s / 60.0), truth.running as f64)
                    && is_near(totals.pieces, truth.pieces as f64)
                    && (truth.planned == 0 || is_near(oee, truth.good_ideal as f64 / truth.planned as f64));
                if !is_true || !totals.doubts.is_empty() {
                    return Err(format!("{truth:?} at {}, but {part:?}", worked.start));
                }
                whole.add(totals);
                of_place.planned += truth.planned;
                of_place.good_ideal += truth.good_ideal;
            }
        }
        if let Some(missing) = truths.first_key_value() {
            return Err(format!("{missing:?} is missing"));
        }
        place.add(&whole);
    }
    let oee = of_place.good_ideal as f64 / of_place.planned as f64;
    let losses = place.losses().ok_or("there are no losses")?;
    let stood = losses.fault_s + losses.setup_s + losses.idle_s + losses.short_stop_s;
    let add_up = is_near(Some(stood + losses.slow_s + losses.scrap_s + losses.good_s), 60.0 * of_place.planned as f64);
    if is_near(place.ratios().oee, oee) && add_up { Ok(()) } else { Err(format!("the OEE is {oee}, but {place:?}")) }
}

fn first_failure(seeds: std::ops::Range<u64>) -> Option<String> {
    seeds.into_iter().find_map(|seed| Some(format!("seed {seed}: {}", figures_are_true(seed).err()?)))
}

#[test]
fn the_shifts_of_the_first_plants_are_true() {
    assert_eq!(first_failure(0..millpond_features::cases(100).into()), None);
}

#[test]
#[ignore = "slow: many plants"]
fn the_shifts_of_3000_plants_are_true() {
    assert_eq!(first_failure(100..3100), None);
}

#[test]
fn a_model_without_dates_is_found() {
    planted::plant(Some(Bug::UndatedModel));
    assert!(first_failure(0..20).is_some());
}
