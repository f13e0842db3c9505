use jiff::tz::TimeZoneDatabase;
use millpond_core::{
    signal::{Meaning, Reason, Remains, Sample},
    time::Span,
};
use proptest::{collection::vec, prelude::*, sample::select};
use serde_json::json;

use super::*;
use crate::{budget::Meter, sample_of};

fn second(number: i64) -> Timestamp {
    Timestamp::from_millis(number * 1000)
}

/// Three steps of ten seconds.
fn steps(statistic: &str) -> Steps {
    Steps {
        grid: Grid::of_epoch(Span::from_secs(10)),
        start: second(0),
        end: second(30),
        statistic: statistic.parse().expect("an aggregate"),
        interpolation: Interpolation::Previous,
        gap_max: None,
        now: second(1000),
    }
}

fn with_gap(steps: Steps, seconds: i64) -> Steps {
    Steps { gap_max: Some(Span::from_secs(seconds)), ..steps }
}

fn points(pairs: &Json) -> Vec<Point> {
    let pairs = pairs.as_array().expect("pairs").iter();
    pairs.map(|pair| (second(pair[0].as_i64().expect("seconds")), pair[1].clone())).collect()
}

fn fold_samples(steps: &Steps, devices: Vec<Vec<Sample>>, count_max: usize) -> Folded {
    let mut fold = Fold::new(steps, devices.len(), count_max, &Meter::default());
    for samples in devices {
        let mut device = fold.begin_device(Meaning::default());
        samples.into_iter().all(|sample| fold.add(&mut device, sample).expect("no limit"));
        fold.end_device(device).expect("no limit");
    }
    fold.finish().expect("no limit")
}

fn samples(readings: &Json) -> Vec<Sample> {
    points(readings).into_iter().map(|(time, value)| sample_of(time, value)).collect()
}

fn folded(steps: &Steps, devices: &[&Json], count_max: usize) -> (Vec<Point>, bool) {
    let folded = fold_samples(steps, devices.iter().map(|readings| samples(readings)).collect(), count_max);
    (folded.points, folded.truncated)
}

/// The known share and the reasons of doubts, for each step that has a value.
fn certainties(steps: &Steps, samples: Vec<Sample>) -> Vec<(f64, Vec<Reason>)> {
    let Folded { points, certainties, .. } = fold_samples(steps, vec![samples], 100);
    let of_step =
        |(begin, _): &Point| certainties.get(begin).map_or((1.0, Vec::new()), |of| (of.known, of.doubts.reasons()));
    points.iter().map(of_step).collect()
}

/// Three steps of an hour.
fn hours(statistic: &str) -> Steps {
    Steps { grid: Grid::of_epoch(Span::from_secs(3600)), end: second(10_800), now: second(20_000), ..steps(statistic) }
}

#[track_caller]
fn check(steps: Steps, devices: &[&Json], expected: Json) {
    assert_eq!(folded(&steps, devices, 100), (points(&expected), false));
}

fn bad() -> Json {
    json!({ "value": -999, "quality": "bad" })
}

#[test]
fn a_reading_holds_until_the_next_one_the_longest_gap_or_now() {
    let readings = &json!([[-5, 2], [15, 4]]);
    check(steps("time_mean"), &[readings], json!([[0, 2.0], [10, 3.0], [20, 4.0]]));
    check(with_gap(steps("integral"), 7), &[readings], json!([[0, 4.0], [10, 20.0], [20, 8.0]]));
    check(Steps { now: second(16), ..steps("integral") }, &[readings], json!([[0, 20.0], [10, 14.0]]));
    check(with_gap(steps("at_start"), 7), &[readings], json!([[0, 2], [20, 4]]));
}

#[test]
fn a_bad_reading_is_a_gap_and_an_uncertain_one_counts() {
    let readings = &json!([[0, "on"], [4, bad()], [22, { "value": 1.0, "quality": "uncertain" }], [25, 1], [29, true]]);
    check(steps("time_in_state"), &[readings], json!([[0, { "on": 4.0 }], [20, { "1": 7.0, "true": 1.0 }]]));
    check(steps("changes"), &[readings], json!([[0, 0.0], [20, 2.0]]));
}

#[test]
fn a_line_joins_readings_unless_they_are_too_far_apart() {
    let linear = |name| Steps { interpolation: Interpolation::Linear, ..steps(name) };
    let readings = &json!([[-10, 0], [70, 80]]);
    check(linear("at_start"), &[readings], json!([[0, 10.0], [10, 20.0], [20, 30.0]]));
    check(linear("time_mean"), &[readings], json!([[0, 15.0], [10, 25.0], [20, 35.0]]));
    check(with_gap(linear("time_mean"), 15), &[readings], json!([[0, 0.0]]));
}

#[test]
fn each_counter_increases_by_itself_also_over_a_restart() {
    let (a, b) = (&json!([[-1, 100], [1, 103], [5, bad()], [11, 110], [12, 2]]), &json!([[2, 5000], [13, 5001]]));
    check(steps("increase"), &[a, b], json!([[0, 3.0], [10, 10.0]]));
}

#[test]
fn a_reading_at_a_border_closes_the_step_before_it() {
    check(
        steps("increase"),
        &[&json!([[0, 5000], [10, 5900], [20, 6700], [30, 6700]])],
        json!([[0, 900.0], [10, 800.0], [20, 0.0]]),
    );
}

#[test]
fn a_counter_counts_nothing_across_the_longest_gap_of_the_query() {
    check(
        with_gap(steps("increase"), 5),
        &[&json!([[1, 1], [2, 2], [21, 50], [22, 51]])],
        json!([[0, 1.0], [20, 1.0]]),
    );
}

#[test]
fn the_rise_in_a_gap_is_spread_and_doubted() {
    let readings = Json::from_iter((-10..=30).chain(150..200).map(|minute| json!([minute * 60, 1000 + minute])));
    check(hours("increase"), &[&readings], json!([[0, 60.0], [3600, 60.0], [7200, 60.0]]));
    let gap = || vec![Reason::Gap];
    assert_eq!(certainties(&hours("increase"), samples(&readings)), [(0.5, gap()), (0.0, gap()), (0.5, gap())]);
}

#[test]
fn clean_readings_are_known_whole_and_a_value_that_is_assumed_is_not() {
    let readings = samples(&Json::from_iter((-10..200).map(|minute| json!([minute * 60, 1000 + minute]))));
    for statistic in ["increase", "integral", "at_start", "median"] {
        assert_eq!(certainties(&hours(statistic), readings.clone()), vec![(1.0, Vec::new()); 3], "{statistic}");
    }
    let known =
        Vec::from_iter(certainties(&hours("time_in_state"), samples(&json!([[0, "on"]]))).into_iter().map(|of| of.0));
    assert_eq!(known, [300.0 / 3600.0, 0.0, 0.0]);
}

#[test]
fn a_step_with_two_units_is_doubted() {
    let mut readings = samples(&json!([[0, 20], [100, 68]]));
    readings.iter_mut().zip(1..).for_each(|(sample, unit)| sample.unit = unit);
    for statistic in ["increase", "time_mean", "stddev"] {
        assert_eq!(certainties(&hours(statistic), readings.clone())[0].1, [Reason::Unit], "{statistic}");
    }
}

#[test]
fn a_deleted_hour_has_its_mean_but_no_states() {
    let mean = Remains::Mean { since: second(0), mean: 2.0, has_only_risen: false };
    let remains =
        vec![Sample::of_number(second(0), 1.0).with(Remains::Reading), Sample::of_number(second(3600), 1.0).with(mean)];
    let integral = fold_samples(&hours("integral"), vec![remains.clone()], 1);
    assert_eq!((&integral.points[0].1, integral.doubts.reasons()), (&json!(7200.0), vec![Reason::Deleted]));
    let states = fold_samples(&hours("time_in_state"), vec![remains], 1);
    assert_eq!((states.points[0].0, states.doubts.reasons()), (second(3600), vec![Reason::Deleted]));
}

#[test]
fn spread_and_quantiles_are_over_the_readings_of_all_devices() {
    let (a, b) = (&json!([[1, 1e9 + 1.0], [2, 1e9 + 3.0], [11, 7]]), &json!([[1, 1e9 + 2.0], [3, "text"]]));
    check(steps("stddev"), &[a, b], json!([[0, 1.0], [10, null]]));
    for (name, above) in [("p0", 1.0), ("median", 2.0), ("p75", 2.5), ("p100", 3.0)] {
        check(steps(name), &[a, b], json!([[0, 1e9 + above], [10, 7.0]]));
    }
}

#[test]
fn text_has_a_count_a_first_and_a_last() {
    let (a, b) = (&json!([[2, "b"], [5, "c"], [5, "d"]]), &json!([[1, "a"], [6, bad()]]));
    for (name, value) in [("count", json!(4.0)), ("first", json!("a")), ("last", json!("d"))] {
        check(steps(name), &[a, b], json!([[0, value]]));
    }
}

#[test]
fn empty_steps_are_filled() {
    let check = |fill: &str, steps: Steps, [first, last]: [Json; 2]| {
        let known = points(&json!([[-30, 0], [10, 8]]));
        let filled = fill.parse::<Fill>().expect("a fill").apply(&steps, known, &Meter::default());
        assert_eq!(filled, Ok(points(&json!([[0, first], [10, 8], [20, last]]))), "{fill}");
    };
    check("null", steps("last"), [Json::Null, Json::Null]);
    check("-1", steps("last"), [json!(-1.0), json!(-1.0)]);
    check("previous", steps("last"), [json!(0), json!(8)]);
    check("previous", with_gap(steps("last"), 10), [Json::Null, json!(8)]);
    check("previous", Steps { now: second(15), ..steps("last") }, [json!(0), Json::Null]);
    check("linear", steps("last"), [json!(6.0), Json::Null]);
    check("linear", with_gap(steps("last"), 39), [Json::Null, Json::Null]);
}

fn grid(zone: &str, length: &str, origin: &str, start: Timestamp) -> Grid {
    let zone = TimeZoneDatabase::bundled().get(zone).expect("a time zone");
    Grid::local(length.parse().expect("a step"), zone, origin.parse().expect("an origin"), start)
}

#[test]
fn steps_follow_the_local_clock() {
    let check = |zone: &str, length: &str, origin: &str, start: &str, hours: [f64; 3], part: &str| {
        let start: Timestamp = start.parse().expect("a time");
        let (grid, mut time) = (grid(zone, length, origin, start), start);
        for hours in hours {
            let end = time.saturating_add(Span::from_secs((hours * 3600.0) as i64));
            assert_eq!(grid.around(time), (time, end), "{length} in {zone}");
            time = end;
        }
        assert_eq!((grid.count(start, time), grid.part(start, time).to_string().as_str()), (3, part), "{start}");
    };
    check("Europe/Berlin", "8h", "06:00", "2024-03-30T14:00:00+01:00", [8.0, 7.0, 8.0], "1h");
    check("Europe/Berlin", "8h", "start", "2024-10-26T14:00:00+02:00", [8.0, 9.0, 8.0], "1h");
    check("Europe/Berlin", "1h", "00:00", "2024-10-27T02:00:00+02:00", [1.0, 1.0, 1.0], "1h");
    check("Europe/Berlin", "1d", "02:30", "2024-03-30T02:30:00+01:00", [23.5, 23.5, 24.0], "30m");
    check("Europe/Berlin", "1d", "02:30", "2024-10-26T02:30:00+02:00", [24.0, 25.0, 24.0], "30m");
    check("Europe/Berlin", "7d", "00:00", "2024-03-25T00:00:00+01:00", [167.0, 168.0, 168.0], "1h");
    check("Europe/Berlin", "1mo", "06:00", "2024-01-01T06:00:00+01:00", [744.0, 696.0, 743.0], "1h");
    check("Africa/Cairo", "1d", "00:00", "2024-04-25T00:00:00+02:00", [24.0, 23.0, 24.0], "1h");
    check("Asia/Kathmandu", "1h", "00:00", "2024-01-01T00:00:00+05:45", [1.0, 1.0, 1.0], "15m");
    check("UTC", "1mo", "start", "2023-01-31T00:00:00Z", [672.0, 744.0, 720.0], "1d");
    check("UTC", "1y", "00:00", "2023-01-01T00:00:00Z", [8760.0, 8784.0, 8760.0], "1d");
}

proptest! {
    #[test]
    fn steps_have_no_gaps_and_consist_of_whole_parts(
        zone in select(&["Europe/Berlin", "Australia/Lord_Howe", "Pacific/Apia", "America/Sao_Paulo"][..]),
        length in select(&["7m", "61m", "8h", "1d", "5mo", "100y", "100000d"][..]),
        origin in select(&["start", "00:00", "02:15"][..]),
        // Also at the ends of time, before a day that Samoa skipped, and before changes in Berlin.
        start in prop_oneof![any::<i64>(), Just(i64::MIN), Just(i64::MAX - 1), Just(second(1_325_200_000).0),
            Just(second(1_711_800_000).0), Just(second(1_729_980_000).0)],
    ) {
        let (grid, mut time) = (grid(zone, length, origin, Timestamp(start)), Timestamp(start));
        for _ in 0..30 {
            let (begin, end) = grid.around(time);
            prop_assert!(time < end && (begin == time || begin < time && time.0 == start));
            prop_assert_eq!(grid.around(Timestamp(end.0 - 1)), (begin, end));
            if end == Timestamp::MAX {
                break;
            }
            prop_assert_eq!(end.0 % grid.part(time, Timestamp(end.0 + 1)).0, 0);
            time = end;
        }
    }

    #[test]
    fn the_integral_is_the_sum_over_all_seconds(
        mut devices in vec(vec((-10..40i64, -1..9i64), 0..12), 1..4),
        gap in 1..50i64,
        count_max in 1..4usize,
    ) {
        let mut sums = std::collections::BTreeMap::new();
        for readings in &mut devices {
            readings.sort_by_key(|(time, _)| *time);
            for at in 0..30 {
                let held = readings.iter().rfind(|(time, _)| *time <= at);
                if let Some((_, value)) = held.filter(|(time, value)| at < time + gap && *value >= 0) {
                    *sums.entry(second(at / 10 * 10)).or_insert(0.0) += *value as f64;
                }
            }
        }
        let pair = |&(time, value): &(i64, i64)| json!([time, if value < 0 { bad() } else { json!(value) }]);
        let devices: Vec<Json> = devices.iter().map(|readings| readings.iter().map(pair).collect()).collect();
        let expected = sums.iter().take(count_max).map(|(begin, sum)| (*begin, json!(sum))).collect();
        let found = folded(&with_gap(steps("integral"), gap), &Vec::from_iter(&devices), count_max);
        prop_assert_eq!(found, (expected, sums.len() > count_max));
    }
}
