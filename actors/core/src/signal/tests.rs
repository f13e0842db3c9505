mod kinds;
mod laws;

use std::ops::Range;

use super::{
    generator::{Dice, Dirt, Machine, Reading, Style},
    *,
};
use crate::{
    correction::{Action, Added, Adjustments, Book, tests as corrections},
    planted::{self, Bug},
    readings::{Aggregate, Run, Values},
    time::Timestamp,
    value::Value,
};

const START: Timestamp = Timestamp::from_millis(1_798_000_000_000);

const HOUR_NS: i64 = 3_600_000_000_000;

fn samples_of(readings: &[Reading]) -> Vec<Sample> {
    readings.iter().map(|reading| reading.sample()).collect()
}

fn steps_of(meaning: Meaning, samples: &[Sample]) -> Vec<Step> {
    let mut counter = Counter::new(meaning);
    let mut steps = Vec::new();
    samples.iter().for_each(|sample| counter.add(sample, &mut steps));
    counter.finish(&mut steps);
    steps
}

/// What a search finds of readings after their deletion: the digest of each hour, or else its aggregates.
fn remains_of(readings: &[(Timestamp, Value<'_>)], run_length: usize) -> Vec<Sample> {
    let mut samples = Vec::new();
    for hour in readings.chunk_by(|a, b| a.0.0 / HOUR_NS == b.0.0 / HOUR_NS) {
        let mut digest = Digest::default();
        for some in hour.chunks(run_length) {
            let (times, values): (Vec<i64>, Vec<Value<'_>>) = some.iter().map(|(time, value)| (time.0, *value)).unzip();
            let values = Values::Any(&values);
            digest.add_run(&Run { device: "", metric: "", unit: "", times: &times, values, marks: &[], order: 0 });
        }
        let kept = digest.finish();
        if kept.is_empty() {
            let mut numbers = hour.iter().filter_map(|(time, value)| Some(Aggregate::of(time.0, value.as_f64()?)));
            let mut all = numbers.next().unwrap();
            numbers.for_each(|one| all.merge(&one));
            samples.extend(all.samples());
        }
        samples.extend(kept);
    }
    samples
}

fn remains_of_counter(readings: &[Reading], run_length: usize) -> Vec<Sample> {
    remains_of(&Vec::from_iter(readings.iter().map(|reading| (reading.time, Value::F64(reading.value)))), run_length)
}

fn total(steps: &[Step], start: Timestamp, end: Timestamp) -> Share {
    let mut total = Share::default();
    steps.iter().for_each(|step| total.add(&step.share(start, end)));
    total.finish()
}

fn whole(steps: &[Step]) -> Share {
    total(steps, Timestamp(0), Timestamp(i64::MAX))
}

#[track_caller]
fn check(rate_max: RateLimit, values: &[i64], amount: f64, reasons: &[Reason]) {
    let reading = |(at, value): (i64, &i64)| Sample::of_number(Timestamp::from_millis(1000 * at), *value as f64);
    let readings = Vec::from_iter((1..).zip(values).map(reading));
    let found = whole(&steps_of(Meaning { rate_max, ..Meaning::default() }, &readings));
    assert_eq!((found.amount, &Vec::from_iter(found.doubts.iter().map(|doubt| doubt.reason))[..]), (amount, reasons));
}

#[test]
fn each_row_of_the_table_holds() {
    let unknown = RateLimit::Unknown;
    check(unknown, &[482_000, 0, 0, 482_003], 3.0, &[]);
    check(unknown, &[482_000, 90_000, 0, 482_003], 3.0, &[]);
    check(unknown, &[51_000, 52_700, 54_400, 1700, 3400], 6800.0, &[]);
    check(unknown, &[32_767, -32_768], 1.0, &[]);
    check(unknown, &[5, 0, 1], 1.0, &[]);
    check(unknown, &[5, 0, 5], 5.0, &[Reason::Restart]);
    check(unknown, &[900, 897, 901], 1.0, &[Reason::Dip]);
    check(unknown, &[500_000, 121_000, 121_001], 1.0, &[Reason::Replacement]);
    check(unknown, &[100, 90_000], 89_900.0, &[]);
    check(unknown, &[99, 100, 90_000, 90_001], 89_902.0, &[Reason::Jump]);
    check(RateLimit::Declared(5.0), &[100, 90_000], 0.0, &[Reason::Jump]);
}

#[test]
fn a_glitch_beside_the_end_of_the_bits_changes_nothing() {
    let end = 1 << 32;
    check(RateLimit::Unknown, &[end - 5, end - 4, end - 3, end - 2, 900_000_000, 0, 1, 2], 7.0, &[]);
    let bottles = [50_625, 52_500, 54_375, 56_250, 900_000_000, 60_000, 300];
    check(RateLimit::Unknown, &bottles, 9675.0, &[Reason::Restart]);
}

#[test]
fn a_cycle_that_is_too_long_is_doubted_and_drops_no_steady_rise() {
    check(RateLimit::Expected(1.0), &[0, 50, 100, 150], 150.0, &[Reason::Performance]);
}

#[test]
fn a_step_between_two_units_counts_nothing() {
    let reading =
        |second: i64, value, unit| Sample { unit, ..Sample::of_number(Timestamp::from_millis(second * 1000), value) };
    let readings = [reading(1, 4.0, 7), reading(2, 5.0, 0), reading(3, 6.0, 7), reading(4, 7000.0, 8)];
    let found = whole(&steps_of(Meaning::default(), &readings));
    assert_eq!((found.amount, found.doubts.amount()), (2.0, None));
}

#[test]
fn amounts_add_up_also_at_equal_times() {
    let samples = [(1, 4.0), (2, 5.0), (2, 1.0), (3, 0.0)]
        .map(|(at, value)| Sample::of_number(Timestamp::from_millis(at), value));
    let found = whole(&steps_of(Meaning { kind: Some(Kind::Amount), ..Meaning::default() }, &samples));
    assert_eq!((found.amount, found.doubts.is_empty()), (10.0, true));
}

#[test]
fn a_reading_at_a_border_closes_the_time_before_it() {
    let month = |number: i64| Timestamp::from_millis(number * 30 * 86_400_000);
    let samples =
        [5000.0, 5900.0, 6700.0, 6700.0].into_iter().zip(0..).map(|(value, at)| Sample::of_number(month(at), value));
    let steps = steps_of(Meaning::default(), &Vec::from_iter(samples));
    assert_eq!([0, 1, 2].map(|at| total(&steps, month(at), month(at + 1)).amount), [900.0, 800.0, 0.0]);
}

#[derive(Clone)]
struct Plant {
    machine: Machine,
    meaning: Meaning,
    clean: Vec<Reading>,
    dice: Dice,
}

impl Plant {
    fn draw(seed: u64) -> Plant {
        let mut dice = Dice(seed);
        let machine = Machine::draw(&mut dice, START);
        let rate = 2.0 / machine.cycle.as_secs_f64();
        let rate_max = dice.pick(&[RateLimit::Unknown, RateLimit::Expected(rate), RateLimit::Declared(rate)]);
        Plant { clean: machine.readings(), machine, meaning: Meaning { rate_max, ..Meaning::default() }, dice }
    }

    /// The most that the machine makes between two readings.
    fn step(&self) -> f64 {
        // A meter is read at the borders.
        let every = self.machine.every.filter(|_| self.machine.style != Style::Meter);
        every.map_or(1.0, |every| (every.0 as f64 / self.machine.cycle.0 as f64).ceil())
    }

    fn figures(&self, readings: &[Sample]) -> Vec<Share> {
        let steps = steps_of(self.meaning, readings);
        self.machine.borders.windows(2).map(|period| total(&steps, period[0], period[1])).collect()
    }

    /// Invariant 1. `excused` is what the faults that look like possible steps can cost.
    fn is_true(&self, readings: &[Sample], excused: f64) -> Result<(), String> {
        for (period, figure) in self.machine.borders.windows(2).zip(self.figures(readings)) {
            let truth = self.machine.made(period[1]) - self.machine.made(period[0]);
            // No reading tells on which side of a border its step was counted.
            let unread = |border: Timestamp| {
                let last = self.clean.iter().rfind(|reading| reading.time <= border);
                self.machine.made(border) - last.map_or(0.0, |last| self.machine.made(last.time))
            };
            let Some(doubted) = figure.doubts.amount().filter(|_| figure.known >= period[1].since(period[0])) else {
                continue;
            };
            let allowed =
                NOTICEABLE * truth + unread(period[0]) + unread(period[1]) + self.untold(period) + doubted + excused;
            if (figure.amount - truth).abs() > allowed {
                return Err(format!("{truth} were made, and the figure is {figure:?}"));
            }
        }
        Ok(())
    }

    /// What restarts lose in a period where no reading shows it: at its start, or when the machine has just become faster.
    fn untold(&self, period: &[Timestamp]) -> f64 {
        let made = |pair: &[Reading]| self.machine.made(pair[1].time) - self.machine.made(pair[0].time);
        let restarts = self.clean.windows(3).filter(|three| three[2].value < three[1].value && three[2].value >= 0.0);
        let within = restarts.filter(|three| period[0] < three[2].time && three[1].time < period[1]);
        let untold =
            within.filter(|three| three[1].time <= period[0] || made(&three[1..]) > three[1].value - three[0].value);
        untold.map(|three| (made(&three[1..]) - three[2].value).max(0.0)).sum()
    }

    /// Returns the readings, and what the dirt can cost without being seen.
    fn dirty(&mut self) -> (Vec<Reading>, f64) {
        let mut readings = self.clean.clone();
        let mut excused = 0.0;
        for _ in 0..=self.dice.below(2) {
            let dirt = Dirt::draw(&mut self.dice);
            let at = Dirt::place(&mut self.dice, &readings, &self.machine.borders);
            excused += self.unseen(dirt, &readings, at);
            dirt.apply(&mut readings, at);
        }
        (readings, excused)
    }

    /// What a fault costs that looks like a possible step.
    fn unseen(&self, dirt: Dirt, readings: &[Reading], at: usize) -> f64 {
        let time_of = |at: usize| readings[at.min(readings.len() - 1)].time;
        let made_in =
            |count: usize| self.machine.made(time_of(at + count)) - self.machine.made(time_of(at.saturating_sub(1)));
        let is_short = |count: usize| {
            time_of(at + count).since(time_of(at.saturating_sub(1))) <= self.meaning.known_for(self.usual_interval())
        };
        let hides_restart = |count: usize| {
            let rise = readings[(at + count).min(readings.len() - 1)].value - readings[at.saturating_sub(1)].value;
            (0.0..made_in(count)).contains(&rise)
        };
        match dirt {
            // Readings that are lost for less than a gap make one long step.
            Dirt::Outage(count) if is_short(count) => made_in(count),
            Dirt::Outage(count) if hides_restart(count) => made_in(count),
            // Without a limit, a rise is doubted only from a hundred usual ones on.
            Dirt::Glitch { value, readings: count }
                if (0.0..100.0 * self.rise_max()).contains(&(value - readings[at].value)) =>
            {
                value + made_in(count)
            }
            Dirt::Glitch { readings: count, .. } => made_in(count) + 10.0 * self.step(),
            Dirt::Offset(offset) if offset.abs() <= 10.0 * self.step() => {
                offset.abs() * (1 + self.restarts(&readings[at..])) as f64
            }
            // Nothing tells how large a burst was.
            Dirt::Offset(_) if self.machine.style == Style::Bursts => made_in(0),
            // The readings around a restart show what it has lost.
            Dirt::Outage(_) | Dirt::Offset(_)
                if matches!(self.machine.style, Style::Shifts { .. } | Style::Orders(_)) =>
            {
                self.step()
            }
            _ => 0.0,
        }
    }

    fn rise_max(&self) -> f64 {
        self.machine.every.map_or(1.0, |every| (every.0 as f64 / self.machine.cycle.0 as f64).ceil())
    }

    fn restarts(&self, readings: &[Reading]) -> usize {
        readings.windows(2).filter(|pair| pair[1].value < pair[0].value).count()
    }

    fn usual_interval(&self) -> Option<Span> {
        median(self.clean.windows(2).map(|pair| pair[1].time.since(pair[0].time)))
    }
}

fn clean_signals_are_true_and_have_no_doubts(plant: Plant) -> Result<(), String> {
    let samples = samples_of(&plant.clean);
    plant.is_true(&samples, 0.0)?;
    let can_lose = matches!(plant.machine.style, Style::Orders(_) | Style::Shifts { is_read_before: false });
    let is_doubted = |figure: &Share| figure.doubts.iter().any(|doubt| !can_lose || doubt.reason != Reason::Restart);
    match plant.figures(&samples).into_iter().find(is_doubted) {
        Some(figure) => Err(format!("a clean signal has {figure:?}")),
        None => Ok(()),
    }
}

fn dirty_signals_are_true_or_doubted(mut plant: Plant) -> Result<(), String> {
    let (readings, excused) = plant.dirty();
    plant.is_true(&samples_of(&readings), excused)
}

fn deleted_signals_are_true_or_doubted(mut plant: Plant) -> Result<(), String> {
    let (readings, excused) = plant.dirty();
    let run_length = plant.dice.pick(&[7, 100, 5000]);
    plant.is_true(&remains_of_counter(&readings, run_length), excused)?;
    let [clean, remains] = [samples_of(&plant.clean), remains_of_counter(&plant.clean, run_length)];
    let [expected, found] = [clean, remains].map(|samples| whole(&steps_of(Meaning::default(), &samples)));
    // A counter that restarts between most of its readings is taken for a measurement.
    let is_doubted = !found.doubts.is_empty()
        && matches!(plant.machine.style, Style::Orders(_) | Style::Daily | Style::Shifts { .. });
    let is_same = found.amount == expected.amount && found.doubts.is_empty() == expected.doubts.is_empty();
    if is_same || is_doubted { Ok(()) } else { Err(format!("{found:?} instead of {expected:?}")) }
}

/// Readings of the state are lost, and later the others are deleted.
fn running_times_are_true_or_not_known(Plant { machine, mut dice, .. }: Plant) -> Result<(), String> {
    let mut readings =
        Vec::from_iter(machine.states().into_iter().map(|(time, is_running)| (time, Value::Bool(is_running))));
    // Nothing shows that a change was lost, and the slowest meters tell nothing of a state.
    let mut lost = Span::ZERO;
    if let Some(every) = machine.every.filter(|_| machine.style != Style::Meter) {
        let at = dice.below(readings.len() as u64) as usize;
        let count = dice.pick(&[0, 4, 40, 400]).min(readings.len() - at);
        readings.drain(at..at + count);
        lost = Span(every.0 * count as i64).min(Span(KNOWN_MIN.0.max(KNOWN_INTERVALS * every.0)));
    }
    let events = Vec::from_iter(readings.iter().map(|(time, value)| Sample::new(*time, Datum::of(*value))));
    let [from_events, from_remains] = [events, remains_of(&readings, dice.pick(&[7, 5000]))].map(|samples| {
        let mut stays = Stays::new(Meaning::default());
        let mut all = Vec::from_iter(samples.into_iter().filter_map(|sample| stays.add(sample)));
        all.extend(stays.finish(machine.end));
        let length = |is_it: &dyn Fn(&Stay) -> bool, end: fn(&Stay) -> Timestamp| {
            all.iter().filter(|stay| is_it(stay)).map(|stay| end(stay).since(stay.start).0).sum::<i64>()
        };
        let running = length(&|stay| stay.state() == Some(&Datum::Bool(true)), |stay| stay.end);
        (running, length(&|stay| stay.doubt.is_none(), |stay| stay.known_until))
    });
    let (running, known) = from_events;
    let unknown = machine.end.since(START).0 - known;
    let excused = machine.every.map_or(0, |every| every.0 * machine.changes.len() as i64) + lost.0;
    let allowed = if machine.every.is_some() { unknown + excused } else { 0 };
    if (running - machine.running(machine.end).0).abs() > allowed {
        return Err(format!("it ran for {}, and not for {}", machine.running(machine.end), Span(running)));
    }
    if from_remains == from_events { Ok(()) } else { Err(format!("{from_remains:?} instead of {from_events:?}")) }
}

fn a_lone_glitch_changes_nothing(mut plant: Plant) -> Result<(), String> {
    let at = Dirt::place(&mut plant.dice, &plant.clean, &plant.machine.borders);
    // Near 0 it looks like a restart, and at the ends nothing shows that it is a lone one.
    let is_far =
        plant.clean[at].value.abs() > (5.0 * plant.step()).max(1000.0) && (1..plant.clean.len() - 1).contains(&at);
    // The last reading before a restart has a step that no other one has.
    let is_last =
        || matches!(plant.machine.style, Style::Shifts { .. }) && plant.restarts(&plant.clean[at..=at + 1]) > 0;
    if !is_far || is_last() || plant.machine.style == Style::Meter {
        return Ok(());
    }
    let mut readings = plant.clean.clone();
    Dirt::Glitch { value: plant.dice.pick(&[0.0, 9e8]), readings: 1 }.apply(&mut readings, at);
    let [clean, found] =
        [&plant.clean, &readings].map(|readings| whole(&steps_of(plant.meaning, &samples_of(readings))));
    let can_lose = matches!(plant.machine.style, Style::Shifts { .. });
    let only_loses = found.doubts.iter().all(|doubt| can_lose && doubt.reason == Reason::Restart);
    if found.amount == clean.amount && (only_loses || found.doubts == clean.doubts) {
        Ok(())
    } else {
        Err(format!("{found:?} instead of {}", clean.amount))
    }
}

fn parts_give_the_same_total_or_a_doubt(mut plant: Plant) -> Result<(), String> {
    let (readings, _) = plant.dirty();
    let expected = whole(&steps_of(Meaning::default(), &samples_of(&readings)));
    let mut parts = Vec::new();
    let mut rest = &readings[..];
    while !rest.is_empty() {
        let (some, later) = rest.split_at(plant.dice.pick(&[1, 9, 60, 700]).min(rest.len()));
        let mut part = Outline::default();
        for some in some.chunks(plant.dice.pick(&[1, 20])) {
            some.iter().rev().for_each(|reading| part.add(reading.sample()));
        }
        if plant.dice.below(2) == 0 {
            part = Outline::closed(part.into_samples());
        }
        parts.push(part);
        rest = later;
    }
    let mut all = Outline::default();
    if plant.dice.below(2) == 0 {
        parts.reverse();
    }
    parts.iter().for_each(|part| all.merge(part));
    let found = whole(&all.steps(Meaning::default()));
    let is_same = found.amount == expected.amount && found.doubts.is_empty() == expected.doubts.is_empty();
    // Each total judges what its own restarts have lost.
    let is_slight = |of: &Share| {
        of.doubts.iter().all(|doubt| doubt.reason == Reason::Restart)
            && of.doubts.amount().is_some_and(|amount| amount < 2.0 * NOTICEABLE * of.amount)
    };
    let is_same = is_same || found.amount == expected.amount && is_slight(&found) && is_slight(&expected);
    if is_same || !found.doubts.is_empty() && readings != plant.clean {
        Ok(())
    } else {
        Err(format!("{found:?} instead of {expected:?}"))
    }
}

/// An operator who knows the truth corrects each fault, the newest first.
fn corrections_restore_the_truth_and_undoing_the_former_figures(mut plant: Plant) -> Result<(), String> {
    let mut readings = plant.clean.clone();
    let mut remedies = Vec::new();
    for _ in 0..=plant.dice.below(2) {
        let dirt = Dirt::draw(&mut plant.dice);
        let at = Dirt::place(&mut plant.dice, &readings, &plant.machine.borders);
        let start = readings[at].time;
        let replaced = |count: usize| {
            let last = readings[(at + count).min(readings.len()) - 1].time;
            let some = readings.iter().filter(|reading| (start..=last).contains(&reading.time));
            let values = some.map(|reading| (reading.time, Datum::Float(reading.value))).collect();
            (start.0..last.0 + 1, Action::Replace { values, unit: String::new() })
        };
        match dirt {
            Dirt::Glitch { readings: count, .. } | Dirt::Ramp { readings: count, .. } | Dirt::Outage(count) => {
                remedies.push(replaced(count))
            }
            // Readings of one time cannot be told apart.
            Dirt::Offset(_) if at > 0 && readings[at - 1].time == start => continue,
            Dirt::Offset(offset) => remedies.push((start.0..i64::MAX, Action::Scale { factor: 1.0, offset: -offset })),
            Dirt::Repeat => {}
        }
        dirt.apply(&mut readings, at);
    }
    let stored = [("a", Vec::from_iter(readings.iter().map(|reading| (reading.time.0, reading.value))))];
    let figures = |book: &Book| {
        let found = corrections::read(book, &stored, "a").into_iter();
        plant.figures(&Vec::from_iter(found.map(|(time, value, _)| Sample::of_number(Timestamp(time), value))))
    };
    let mut book = Book::default();
    let count = remedies.len();
    for (id, (range, action)) in remedies.into_iter().rev().enumerate() {
        book.add(corrections::made(&book, &id.to_string(), "a", range, action));
    }
    let truth = plant.figures(&samples_of(&plant.clean));
    if figures(&book) != truth {
        return Err(format!("{:?} after the corrections, instead of {truth:?}", figures(&book)));
    }
    (0..count).for_each(|id| book.add(corrections::undone(&id.to_string())));
    let former = plant.figures(&samples_of(&readings));
    if figures(&book) == former { Ok(()) } else { Err(format!("{:?} after undoing, not {former:?}", figures(&book))) }
}

#[test]
fn only_an_amount_at_the_end_of_a_doubt_settles_it() {
    let at = |second: i64| Timestamp::from_millis(1000 * second);
    let samples =
        Vec::from_iter((1..).zip([99.0, 100.0, 90_000.0, 90_001.0]).map(|(n, x)| Sample::of_number(at(n), x)));
    let is_doubted = |second: i64| {
        let adjustments = Adjustments { added: vec![Added { time: at(second), amount: 0.0 }], scaled: Vec::new() };
        let mut counter = Counter::new(Meaning::default()).adjusted(&adjustments);
        let mut steps = Vec::new();
        samples.iter().for_each(|sample| counter.add(sample, &mut steps));
        counter.finish(&mut steps);
        !whole(&steps).doubts.is_empty()
    };
    assert_eq!([2, 3, 4].map(is_doubted), [true, false, true]);
}

type Property = fn(Plant) -> Result<(), String>;

const PROPERTIES: [(&str, Property); 10] = [
    ("rising", laws::a_counter_that_never_falls_counts_last_minus_first),
    ("return", laws::a_return_cancels_what_lay_between),
    ("range", laws::figures_do_not_depend_on_the_range_and_add_up),
    ("corrected", corrections_restore_the_truth_and_undoing_the_former_figures),
    ("deleted", deleted_signals_are_true_or_doubted),
    ("state", running_times_are_true_or_not_known),
    ("clean", clean_signals_are_true_and_have_no_doubts),
    ("dirty", dirty_signals_are_true_or_doubted),
    ("glitch", a_lone_glitch_changes_nothing),
    ("parts", parts_give_the_same_total_or_a_doubt),
];

fn failures(seeds: Range<u64>) -> Vec<String> {
    let mut failures = Vec::new();
    for seed in seeds {
        let plant = Plant::draw(seed);
        for (name, property) in PROPERTIES {
            if let Err(why) = property(plant.clone()) {
                let Plant { machine, meaning, .. } = &plant;
                failures.push(format!(
                    "{name} {seed}: {:?} {:?} {:?} {:?}: {why}",
                    machine.style,
                    machine.cycle.as_millis(),
                    machine.every.map(Span::as_millis),
                    meaning.rate_max
                ));
            }
        }
    }
    failures
}

#[test]
fn the_figures_of_the_first_plants_are_true_or_doubted() {
    assert_eq!(failures(0..millpond_features::cases(300).into()), [""; 0]);
}

#[test]
#[ignore = "slow: many plants"]
fn the_figures_of_20000_plants_are_true_or_doubted() {
    assert_eq!(failures(300..20_300), [""; 0]);
}

#[test]
fn a_wrong_figure_and_doubting_everything_are_found() {
    for (bug, property) in [(Bug::CountGlitches, "glitch"), (Bug::DoubtEveryStep, "clean")] {
        planted::plant(Some(bug));
        assert!(failures(0..50).iter().any(|failure| failure.starts_with(property)), "{bug:?}");
    }
}

fn counted(meaning: Meaning, samples: impl IntoIterator<Item = Sample>) -> (f64, bool) {
    let mut counter = Counter::new(meaning);
    let mut steps = Vec::new();
    samples.into_iter().for_each(|sample| counter.add(&sample, &mut steps));
    counter.finish(&mut steps);
    (steps.iter().map(|step| step.amount).sum(), steps.iter().any(|step| !step.doubts.is_empty()))
}

#[test]
fn a_counter_becomes_an_amount_at_its_date() {
    let readings = (0..).zip([100.0, 103.0, 107.0, 5.0, 2.0]);
    let samples = readings.map(|(at, value)| Sample::of_number(Timestamp::from_millis(at * 1000), value));
    let meaning = Meaning { kind: Some(Kind::Amount), since: Some(Timestamp::from_millis(2500)), ..Meaning::default() };
    assert_eq!(counted(meaning, samples), (14.0, false));
}

#[test]
fn the_aggregates_of_deleted_amounts_keep_their_sum() {
    let hour = |at: i64| Aggregate {
        repeats: Default::default(),
        count: 4,
        sum: 20.0,
        lost: 0.0,
        min: 2.0,
        max: 9.0,
        first: (at * 3_600_000_000_000, 3.0),
        last: (at * 3_600_000_000_000 + 2_700_000_000_000, 6.0),
    };
    let meaning = Meaning { kind: Some(Kind::Amount), ..Meaning::default() };
    assert_eq!(counted(meaning, (0..3).flat_map(|at| hour(at).amounts())), (60.0, false));
}
