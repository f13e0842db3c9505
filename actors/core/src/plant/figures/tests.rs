use super::*;
use crate::{
    plant::{Plant, shifts::Shift},
    signal::{Counter, Datum, Sample, Stays},
};

/// The early shift has the ticks from 0 to 2880, and the late one those until 5760.
fn tick(number: i64) -> Timestamp {
    Timestamp::from_millis((6 * 3600 + number * 10) * 1000)
}

fn sent(ticks: impl Iterator<Item = i64>, value: impl Fn(i64) -> i64) -> Vec<Sample> {
    ticks.map(|at| Sample::of_number(tick(at), value(at) as f64)).collect()
}

fn running(ticks: impl Iterator<Item = i64>) -> Vec<Sample> {
    ticks.map(|at| Sample::new(tick(at), Some(Datum::Text("running".into())))).collect()
}

/// The totals of the two shifts of a machine with a cycle of one tick.
fn totals(states: Vec<Sample>, pieces: &[Sample], scrap: Option<&[Sample]>) -> Vec<Totals> {
    let text = format!(
        r#"shifts = [{{ name = "early", hours = "06:00-14:00" }}, {{ name = "late", hours = "14:00-22:00" }}]
        machines = [{{ name = "press", state = "state", pieces = "parts", cycle = "10s"{} }}]"#,
        if scrap.is_some() { r#", scrap = "scrap""# } else { "" }
    );
    let plant = Plant::new(toml::from_str(&text).unwrap(), None);
    let shifts: Vec<Shift> = plant.shifts.between(tick(0), tick(5760));
    let mut sheet = Sheet::new(&plant.spec.machines[0], &shifts);
    let mut stays = Stays::new(plant.meaning("press", "state"));
    let mut course = Course::new(tick(0), tick(5760));
    states.into_iter().filter_map(|sample| stays.add(sample)).for_each(|stay| course.add(&stay));
    stays.finish(tick(6000)).inspect(|stay| course.add(stay));
    sheet.course(&course);
    for (counted, samples) in [(Counted::Pieces, pieces), (Counted::Scrap, scrap.unwrap_or_default())] {
        let mut counter = Counter::new(plant.meaning("press", "parts"));
        let mut steps = Vec::new();
        samples.iter().for_each(|sample| counter.add(sample, &mut steps));
        let last = counter.finish(&mut steps);
        steps.iter().for_each(|step| sheet.step(counted, step));
        sheet.end_counter(counted, last);
    }
    sheet.finish().totals
}

#[track_caller]
fn assert_perfect(totals: &Totals) {
    let ratios = totals.ratios();
    assert_eq!((totals.pieces, ratios.oee, ratios.known), (Some(2880.0), Some(1.0), Some(1.0)), "{totals:?}");
    assert_eq!((totals.doubts.reasons(), totals.approximation()), (Vec::new(), None));
}

#[test]
fn a_perfect_machine_has_100_percent_however_it_sends() {
    let always = || -48..=5808;
    for states in [running(always()), running([-48].into_iter())] {
        for every in [1, 6, 48] {
            totals(states.clone(), &sent(always().step_by(every), |at| 500_000 + at), None)
                .iter()
                .for_each(assert_perfect);
        }
    }
}

#[test]
fn a_glitch_changes_nothing() {
    let pieces = sent(-6..5770, |at| if (1000..1002).contains(&at) { 0 } else { 482_000 + at });
    totals(running(-6..5770), &pieces, None).iter().for_each(assert_perfect);
}

#[test]
fn the_pieces_of_an_outage_are_spread_and_doubted() {
    let ticks = || (-6..1440).chain(2892..5770);
    let found = totals(running(ticks()), &sent(ticks(), |at| 1000 + at), None);
    for of in &found {
        assert!(
            (of.pieces.unwrap() - 2880.0).abs() < 1e-6 && (of.ratios().performance.unwrap() - 1.0).abs() < 1e-6,
            "{of:?}"
        );
        assert!(of.doubts.reasons().contains(&Reason::Gap) && of.ratios().known < Some(1.0));
    }
}

#[test]
fn running_time_without_a_counter_gets_the_pace_of_the_rest() {
    let found = totals(running(-6..5770), &sent(-6..=1410, |at| 1000 + at), None);
    assert!((found[0].ratios().performance.unwrap() - 0.98).abs() < 0.01);
    assert_eq!((found[0].ratios().known, found[0].doubts.reasons()), (Some(0.5), vec![Reason::NoReadings]));
    assert_eq!((found[1].pieces, found[1].ratios().oee), (None, None));
}

#[test]
fn scrap_without_readings_leaves_the_quality_unknown() {
    let of_scrap = |scrap: &[Sample]| totals(running(-6..5770), &sent(-6..5770, |at| 1000 + at), Some(scrap)).remove(1);
    for scrap in [Vec::new(), sent(-6..100, |_| 7)] {
        let found = of_scrap(&scrap);
        assert_eq!((found.ratios().quality, found.ratios().oee), (None, None));
        assert_eq!(found.doubts.reasons(), [Reason::NoReadings]);
    }
    assert_perfect(&of_scrap(&sent([-900, -500, 7].into_iter(), |at| (at + 1000) / 400)));
}

#[test]
fn a_performance_above_100_percent_is_doubted() {
    let found = totals(running(-6..5770), &sent((-6..5770).step_by(2), |at| 1000 + at * 3 / 2), None);
    assert_eq!((found[0].ratios().performance, found[0].doubts.reasons()), (Some(1.5), vec![Reason::Performance]));
    assert!(found[0].approximation().is_some());
}
