use millpond_core::{
    plant::clock::Date,
    signal::{Datum, Sample},
};

use super::*;
use crate::{
    energy::Energy,
    tests::{Readings, history_of, survey},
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
    let history = history_of(&[(tick(0), &text)]);
    let readings =
        Readings { states, pieces: pieces.to_vec(), scrap: scrap.unwrap_or_default().to_vec(), ..Readings::default() };
    let found = survey(&history, "press", Date(0)..=Date(0), &readings);
    found.iter().filter(|of| of.worked.label.is_some()).map(|of| of.worked.totals()).collect()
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

/// The first three days of a press with one shift a day. Its state changes at these minutes after the first shift's start.
fn stopping(keys: &str, changes: &[(i64, &str)], entries: Entries) -> Vec<Finished> {
    let text = format!(
        r#"shifts = [{{ name = "early", hours = "06:00-14:00" }}]
        reasons = [{{ name = "tool", kind = "setup" }}, {{ name = "lunch", kind = "planned_stop" }}]
        machines = [{{ name = "press", state = "state", states = {{ 9 = {{ kind = "no_data" }} }}{keys} }}]"#
    );
    let state = |(at, state): &(i64, &str)| Sample::new(minute(*at), Some(Datum::Text((*state).into())));
    let readings = Readings { states: changes.iter().map(state).collect(), entries, ..Readings::default() };
    let mut found = survey(&history_of(&[(tick(0), &text)]), "press", Date(0)..=Date(2), &readings);
    found.retain(|of| of.worked.label.is_some());
    found
}

fn minute(number: i64) -> Timestamp {
    tick(6 * number)
}

fn given(version: i64, start: i64, end: i64, text: &str) -> Given {
    Given { version, start: minute(start), end: minute(end), text: text.to_owned(), by: String::new() }
}

#[test]
fn a_short_stop_is_measured_across_states_and_shifts() {
    let changes = [
        (-9, "run"),
        (10, "jam"),
        (11, "idle"),
        (12, "run"),
        (20, "jam"),
        (22, "idle"),
        (24, "run"),
        (479, "jam"),
        (490, "run"),
    ];
    let totals = stopping(", short_stop = '3m'", &changes, Entries::default())[0].worked.totals();
    assert_eq!([totals.short_stop_s, totals.fault_s, totals.idle_s], [120.0, 180.0, 120.0]);
    assert_eq!(totals.ratios().availability, Some(475.0 / 480.0));
}

#[test]
fn setup_is_a_loss_and_a_code_without_a_meaning_is_doubted() {
    let changes = [(-9, "run"), (0, "setup"), (60, "9"), (120, "7"), (180, "run")];
    let totals = stopping("", &changes, Entries::default())[0].worked.totals();
    assert_eq!([totals.setup_s, totals.idle_s, totals.no_data_s], [3600.0, 7200.0, 3600.0]);
    assert_eq!((totals.ratios().availability, totals.doubts.reasons()), (Some(5.0 / 7.0), vec![Reason::Unexplained]));
}

#[test]
fn the_parts_of_a_split_stop_count_as_their_reasons_say() {
    let reasons = vec![given(1, 60, 120, "tool"), given(2, 90, 120, "lunch")];
    let entries = Entries { reasons, splits: vec![minute(90)], ..Entries::default() };
    let found = stopping("", &[(-9, "run"), (60, "jam"), (120, "run")], entries).remove(0);
    let totals = found.worked.totals();
    assert_eq!([totals.setup_s, totals.planned_stop_s, totals.fault_s], [1800.0, 1800.0, 0.0]);
    assert_eq!(Vec::from_iter(found.stops.iter().map(|stop| stop.reason.as_deref())), [Some("tool"), Some("lunch")]);
}

#[test]
fn a_reason_holds_while_its_stop_continues() {
    let entries = Entries { reasons: vec![given(1, 400, 401, "tool")], ..Entries::default() };
    let found = stopping("", &[(-9, "run"), (400, "jam"), (1500, "run"), (1600, "jam")], entries);
    assert_eq!(Vec::from_iter(found.iter().map(|of| of.worked.totals().setup_s / 60.0)), [80.0, 60.0, 0.0]);
}

/// The early shift of a press with these keys.
fn early(keys: &str, readings: &Readings) -> Totals {
    let text = format!("shifts = [{{ name = 'early', hours = '06:00-14:00' }}]\n[[machines]]\nname = 'press'\n{keys}");
    let found = survey(&history_of(&[(tick(0), &text)]), "press", Date(0)..=Date(0), readings);
    found.iter().find(|of| of.worked.label.is_some()).unwrap().worked.totals()
}

const RATED: &str = "state = 'state'\npieces = 'parts'\ncycle = '10s'\n";

fn words(ticks: impl Iterator<Item = i64>, word: impl Fn(i64) -> &'static str) -> Vec<Sample> {
    ticks.map(|at| Sample::new(tick(at), Some(Datum::Text(word(at).into())))).collect()
}

#[test]
fn a_performance_above_100_percent_is_marked_however_coarse_the_readings_are() {
    let ticks = || (-360..3240).step_by(90);
    let states = words(ticks(), |at| if (93..267).contains(&at) { "running" } else { "cleaning" });
    let pieces = sent(ticks(), |at| 5000 + at.clamp(93, 267));
    let found = early(RATED, &Readings { states, pieces, ..Readings::default() });
    assert!(found.ratios().oee > Some(1.9) && found.approximation().is_some(), "{found:?}");
}

#[test]
fn pieces_during_a_stop_are_doubted_and_a_late_last_piece_is_not() {
    let states = words(-6..2890, |at| if (720..1440).contains(&at) { "idle" } else { "running" });
    let reasons =
        |pieces| early(RATED, &Readings { states: states.clone(), pieces, ..Readings::default() }).doubts.reasons();
    assert_eq!(reasons(sent(-6..2890, |at| 5000 + at / 2)), [Reason::NoState]);
    assert_eq!(reasons(sent(-6..2890, |at| 5000 + at.min(721) + (at - 1441).max(0))), []);
}

#[test]
fn another_signal_confirms_a_state_that_is_sent_on_change() {
    let states = words([-6, 1000].into_iter(), |at| if at < 0 { "idle" } else { "running" });
    let known = |heard| {
        early("state = 'state'", &Readings { states: states.clone(), heard, ..Readings::default() }).ratios().known
    };
    assert!(known(Vec::new()) < Some(0.7));
    assert_eq!(known(vec![(tick(-6), tick(2880))]), Some(1.0));
}

#[test]
fn silence_can_mean_switched_off() {
    let keys = "state = 'state'\nsilence = 'planned_stop'";
    let on_change =
        Readings { states: running([-6].into_iter()), heard: vec![(tick(-6), tick(1440))], ..Readings::default() };
    for readings in [on_change, Readings { states: running(-6..=1410), ..Readings::default() }] {
        let found = early(keys, &readings);
        assert_eq!([found.running_s, found.planned_stop_s, found.states["off"]], [14_400.0; 3]);
        assert_eq!(found.approximation(), None);
    }
}

#[test]
fn ranges_and_thresholds_give_states() {
    let readings = |values: [i64; 4]| Readings {
        states: sent(0..=2880, |at| values[at as usize / 720 % 4]),
        ..Readings::default()
    };
    let codes = "state = 'state'\nstates = { 1 = { kind = 'running' }, 100-199 = { kind = 'fault' }, 150-159 = { kind = 'setup' } }";
    let found = early(codes, &readings([1, 137, 155, 199]));
    assert_eq!(
        [found.running_s, found.fault_s, found.setup_s, found.states["137"]],
        [7200.0, 14_400.0, 7200.0, 7200.0]
    );
    let power = "state = 'state'\nstates = { '>5' = { kind = 'running' }, '>90' = { kind = 'fault' } }";
    let found = early(power, &readings([5, 6, 30, 91]));
    assert_eq!(
        ([found.running_s, found.idle_s, found.fault_s], found.approximation()),
        ([14_400.0, 7200.0, 7200.0], None)
    );
}

#[test]
fn a_machine_without_a_state_runs_while_its_counter_rises() {
    // A piece in each second tick, and none for two hours.
    let made = |at: i64| 5000 + (at.min(720) + (at - 1440).max(0)).div_euclid(2);
    let on_change = (-6..2890).filter(|at| made(*at) != made(at - 1));
    for pieces in [sent(-6..2890, made), sent(on_change, made)] {
        let found = early("pieces = 'parts'\ncycle = '10s'", &Readings { pieces, ..Readings::default() });
        assert_eq!([found.running_s, found.idle_s], [21_590.0, 7210.0], "{found:?}");
        assert_eq!(found.approximation(), None, "{found:?}");
    }
}

#[test]
fn a_stroke_can_make_several_pieces_of_a_product() {
    let readings = Readings {
        states: running(-6..2890),
        pieces: sent(-6..2890, |at| 5000 + at),
        scrap: sent(-6..2890, |at| 100 + at.clamp(0, 1728)),
        products: vec![(tick(-6), "cup".to_owned()), (tick(1440), "lid".to_owned())],
        ..Readings::default()
    };
    let found = early(&format!("{RATED}scrap = 'scrap'\nper_stroke = 4\nper_stroke_of.lid = 8"), &readings);
    assert_eq!((found.pieces, found.scrap, found.ratios().performance), (Some(17_280.0), Some(1728.0), Some(1.0)));
}

/// The energy of the early and the late shift of a press that stands in some ticks.
fn energy(stood: std::ops::Range<i64>, meter: Vec<Sample>) -> Vec<Energy> {
    let text = r#"shifts = [{ name = "early", hours = "06:00-14:00" }, { name = "late", hours = "14:00-22:00" }]
        machines = [{ name = "press", state = "state", energy = "wh", energy_unit = "Wh" }]"#;
    let state = |at: i64| Datum::Text(if stood.contains(&at) { "fault" } else { "running" }.into());
    let states = (-48..5808).map(|at| Sample::new(tick(at), Some(state(at)))).collect();
    let readings = Readings { states, energy: meter, ..Readings::default() };
    let found = survey(&history_of(&[(tick(0), text)]), "press", Date(0)..=Date(0), &readings);
    let shifts = found.into_iter().filter(|of| of.worked.label.is_some());
    shifts.map(|of| of.worked.parts[0].energy.clone().unwrap()).collect()
}

/// 10 Wh in each tick, but 1 Wh in those from 100 to 400.
fn meter_at(at: i64) -> i64 {
    70_000 + 10 * at - 9 * (at.clamp(100, 400) - 100)
}

#[test]
fn the_energy_of_a_stop_is_told_from_that_of_running() {
    let found = energy(100..400, sent(-48..5808, meter_at));
    assert_eq!(found[0].kwh.map(|kwh| rounded(kwh, 9)), Some(26.1));
    assert_eq!(found[0].idle_kwh.map(|kwh| rounded(kwh, 9)), Some(0.3));
    assert_eq!(found[0].approximation(), None);
    assert_eq!(found[0].idle_approximation(), None);
    assert_eq!(found[1].idle_kwh, Some(0.0));
}

#[test]
fn a_meter_that_is_read_hourly_has_an_exact_sum_and_an_estimated_stop() {
    let early = energy(100..400, sent((-1440..7200).step_by(360), meter_at)).remove(0);
    assert_eq!(early.kwh.map(|kwh| rounded(kwh, 9)), Some(26.1));
    assert!((early.idle_kwh.unwrap() - 0.3).abs() <= early.estimated_kwh);
    assert!(early.idle_approximation().is_some());
}

#[test]
fn a_meter_that_falls_silent_says_how_much_time_it_lacks() {
    let found = energy(0..0, sent(-48..=1410, meter_at));
    assert_eq!(found[0].approximation().unwrap(), "50 % of the time has no readings of a meter");
    assert_eq!(found[1].kwh, None);
    assert!(found[1].approximation().is_some());
}
