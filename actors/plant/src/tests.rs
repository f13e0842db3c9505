mod dated;
mod generated;
mod orders;
mod stored;

use std::ops::RangeInclusive;

use millpond_core::{
    correction::Book,
    plant::{Every, Plant, clock::Date},
    signal::{Counter, Sample, Stays},
    time::Timestamp,
};

use super::{
    calendar::Shift,
    course,
    course::Course,
    day::{Input, Watch},
    figures::{Counted, Finished, Sheet},
    history::{History, Machine, Versions, Writer},
    schedule::Schedule,
    stops::Entries,
    strokes::Strokes,
};

#[derive(Clone, Default)]
pub struct Readings {
    pub states: Vec<Sample>,
    pub pieces: Vec<Sample>,
    pub scrap: Vec<Sample>,
    pub energy: Vec<Sample>,
    pub products: Vec<(Timestamp, String)>,
    pub entries: Entries,
    /// The times of other signals.
    pub heard: Vec<course::Period>,
}

fn plant(text: &str) -> Plant {
    Plant::new(toml::from_str(text).unwrap(), None)
}

fn at(text: &str) -> Timestamp {
    text.parse().unwrap()
}

/// Each model replaces the one before it, at its time.
pub fn history_of(edits: &[(Timestamp, &str)]) -> History {
    let mut versions = Versions::default();
    for (now, text) in edits {
        let writer = Writer { node: "north", now: *now, is_of_site: &|_, _| true, is_sure: &|_, _| true };
        assert_eq!(plant(text).spec.problems(&[], &[]), []);
        versions
            .missing(&crate::history::texts(&plant(text)), &writer)
            .into_iter()
            .for_each(|version| versions.add(version));
    }
    let (now, text) = edits[edits.len() - 1];
    History::new(&versions, &plant(text), &Book::default(), now)
}

pub fn survey(history: &History, name: &str, dates: RangeInclusive<Date>, readings: &Readings) -> Vec<Finished> {
    let machine = history.machine(name).unwrap();
    let shifts = history.shifts(&machine.calendar, dates);
    survey_shifts(history, &machine, &shifts, readings).into_iter().map(|(finished, _)| finished).collect()
}

/// With the input of the counter of pieces.
fn survey_shifts(
    history: &History,
    machine: &Machine<'_>,
    all: &[Shift],
    readings: &Readings,
) -> Vec<(Finished, Input)> {
    let mut found = Vec::new();
    let era = |shift: &Shift| machine.at(shift.end).unwrap();
    for shifts in all.chunk_by(|a, b| era(a).hash == era(b).hash) {
        let spec = era(&shifts[0]).spec;
        let schedule = Schedule::new(&readings.entries, [readings.products.clone(), Vec::new(), Vec::new()]);
        let mut sheet = Sheet::new(spec, shifts, Timestamp::MIN..Timestamp::MAX, &schedule);
        let mut stays = Stays::new(spec.meaning_of("state"));
        let mut course =
            Course::new(all[0].start.saturating_sub(millpond_core::time::Span::from_secs(86_400)), Timestamp::MAX);
        readings
            .states
            .iter()
            .filter_map(|sample| stays.add(sample.clone()))
            .for_each(|stay| course.add(&stay, Some(spec)));
        stays.finish(all[all.len() - 1].end).inspect(|stay| course.add(stay, Some(spec)));
        if spec.runs_by_pieces() {
            let mut counter = Counter::new(spec.meaning_of("parts"));
            let mut strokes = Strokes::new(course);
            let mut steps = Vec::new();
            readings.pieces.iter().for_each(|sample| counter.add(sample, &mut steps));
            let last = counter.finish(&mut steps);
            steps.iter().for_each(|step| strokes.add(step, spec, &schedule.products));
            course = strokes.finish(last, all[all.len() - 1].end, spec, &schedule.products);
        }
        course.settle(spec, &course::without(&course.unheard(spec), readings.heard.iter().copied()));
        sheet.course(&course, &readings.entries, history);
        let meter = spec.energy.as_deref().map(|metric| (Counted::Energy, metric, &readings.energy));
        let counters = [(Counted::Pieces, "parts", &readings.pieces), (Counted::Scrap, "parts", &readings.scrap)];
        for (counted, metric, samples) in counters.into_iter().chain(meter) {
            let mut counter = Counter::new(spec.meaning_of(metric));
            let mut steps = Vec::new();
            samples.iter().for_each(|sample| counter.add(sample, &mut steps));
            let last = counter.finish(&mut steps);
            let mut count = sheet.count(counted);
            steps.iter().for_each(|step| sheet.step(&mut count, step));
            sheet.end_counter(count, last);
        }
        readings.entries.scrap.iter().for_each(|scrapped| sheet.add_scrap(scrapped));
        let mut watch = Watch::new(spec, shifts);
        readings.pieces.iter().for_each(|sample| watch.add(sample.time));
        found.extend(sheet.finish().into_iter().zip(shifts.iter().map(|shift| watch.input(spec, "parts", shift))));
    }
    found
}

#[test]
fn a_night_shift_follows_the_clock_and_belongs_to_the_week_of_its_start() {
    let text = r#"shifts = [{ name = "night", hours = "22:00-6:00", days = ["fri", "sat", "sun"] }]
        holidays = [{ name = "fair", first = "2026-10-23" }]"#;
    let start = at("2026-10-22T00:00:00Z");
    let end = at("2026-10-27T00:00:00Z");
    let plant = Plant::new(toml::from_str(text).unwrap(), Some("Europe/Berlin".into()));
    let history = History::new(&Versions::default(), &plant, &Book::default(), end);
    let calendars = history.calendars(None, end);
    let mut shifts = history.shifts(&calendars[0], history.dates(start, end));
    shifts.retain(|shift| shift.label.is_some());
    assert_eq!(Vec::from_iter(shifts.iter().map(|of| of.end.since(of.start).to_string())), ["9h", "8h"]);
    let [week] = &history.periods(&calendars, Every::Week, start, end)[..] else { panic!("one week") };
    assert_eq!((week.start, week.end), (at("2026-10-24T20:00:00Z"), at("2026-10-26T05:00:00Z")));
}
