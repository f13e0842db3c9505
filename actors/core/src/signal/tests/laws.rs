//! The properties that hold before any guess about a step.

use super::*;

pub(super) fn a_counter_that_never_falls_counts_last_minus_first(Plant { mut dice, .. }: Plant) -> Result<(), String> {
    let mut reading = Reading { time: START, value: dice.pick(&[0.0, 1585.0, 65_000.0]) };
    let readings = Vec::from_iter((0..200).map(|_| {
        reading.time = reading.time.saturating_add(Span::from_secs(dice.pick(&[1, 900, 900, 900, 40_000])));
        reading.value += dice.pick(&[0.0, 0.0, 0.125, 0.125, 1.0, 70.0, 9000.0]);
        reading
    }));
    let rate_max = dice.pick(&[RateLimit::Unknown, RateLimit::Declared(9000.0)]);
    let steps = steps_of(Meaning { rate_max, ..Meaning::default() }, &samples_of(&readings));
    let mut counted = 0.0;
    for step in steps.iter().filter(|step| !step.is_rest) {
        counted += step.amount;
        let at = readings.partition_point(|reading| reading.time < step.end);
        if counted != readings[at].value - readings[0].value || step.start != readings[at - 1].time {
            return Err(format!("{counted} are counted after {step:?}"));
        }
    }
    if counted == reading.value - readings[0].value { Ok(()) } else { Err(format!("{counted} are counted")) }
}

pub(super) fn a_return_cancels_what_lay_between(mut plant: Plant) -> Result<(), String> {
    let mut readings = plant.clean.clone();
    let at = Dirt::place(&mut plant.dice, &readings, &plant.machine.borders);
    Dirt::draw_ramp(&mut plant.dice).apply(&mut readings, at);
    // A share of a low level looks like counting.
    let is_high = plant.clean[at].value > 1000.0 * plant.step();
    let has_returned = at > 0 && readings.last() == plant.clean.last();
    if !is_high || !has_returned || !matches!(plant.machine.style, Style::Total(_) | Style::Bursts) {
        return Ok(());
    }
    let [clean, found] =
        [&plant.clean, &readings].map(|readings| whole(&steps_of(plant.meaning, &samples_of(readings))));
    if found.amount == clean.amount { Ok(()) } else { Err(format!("{found:?} instead of {}", clean.amount)) }
}

pub(super) fn figures_do_not_depend_on_the_range_and_add_up(mut plant: Plant) -> Result<(), String> {
    let (mut readings, _) = plant.dirty();
    let at = Dirt::place(&mut plant.dice, &readings, &plant.machine.borders);
    if plant.dice.below(2) == 0 {
        Dirt::draw_ramp(&mut plant.dice).apply(&mut readings, at);
    }
    // Orders that begin at a high level are dips without end, and each depends on all before it.
    if plant.machine.style == Style::Orders(5) && readings.last().is_some_and(|last| last.value.abs() > 1000.0) {
        return Ok(());
    }
    let samples = samples_of(&readings);
    let alone = |start: Timestamp, end: Timestamp| {
        let [first, last] = [start, end].map(|border| samples.partition_point(|sample| sample.time < border));
        let earlier = Vec::from_iter(samples[..first].iter().rev().cloned());
        let first = first - context_length(&earlier, true).unwrap_or(first);
        let last = context_length(&samples[last..], false).map_or(samples.len(), |length| last + length);
        total(&steps_of(plant.meaning, &samples[first..last]), start, end)
    };
    let borders = &plant.machine.borders;
    let mut sum = 0.0;
    for (period, among) in borders.windows(2).zip(plant.figures(&samples)) {
        let found = alone(period[0], period[1]);
        if found.amount != among.amount || found.doubts.reasons() != among.doubts.reasons() {
            return Err(format!("{found:?} alone, and {among:?} among others"));
        }
        sum += found.amount;
    }
    let all = alone(borders[0], borders[borders.len() - 1]).amount;
    if (all - sum).abs() <= 1e-9 * all { Ok(()) } else { Err(format!("the periods have {sum}, and the whole {all}")) }
}
