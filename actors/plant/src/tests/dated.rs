//! From when edits hold, and which node writes their versions.

use super::*;

fn day(number: i64) -> Timestamp {
    Timestamp::from_millis(number * 86_400_000)
}

fn press(cycle_s: u32, keys: &str) -> String {
    format!("machines = [{{ name = 'press', state = 'state', pieces = 'parts', cycle = '{cycle_s}s'{keys} }}]")
}

/// The cycles of the shifts that end on the days 5, 15, 25 and 35. It is 0 without the machine.
fn cycles(edits: &[(i64, &str)]) -> [i64; 4] {
    let history = history_of(&Vec::from_iter(edits.iter().map(|(number, text)| (day(*number), *text))));
    let machine = history.machine("press").unwrap();
    [5, 15, 25, 35].map(|end| machine.at(day(end)).map_or(0, |era| era.spec.cycle.unwrap().as_millis() / 1000))
}

#[test]
fn the_first_version_covers_the_past_and_an_edit_holds_from_then_on() {
    assert_eq!(cycles(&[(10, &press(10, "")), (20, &press(8, "")), (30, "")]), [10, 10, 8, 0]);
    assert_eq!(cycles(&[(10, "machines = [{ name = 'press' }]"), (20, &press(8, ""))]), [8; 4]);
}

#[test]
fn a_from_backdates_its_own_edit_and_no_later_one() {
    let from = ", from = '1970-01-11'";
    assert_eq!(cycles(&[(1, &press(10, "")), (20, &press(8, from))]), [10, 8, 8, 8]);
    assert_eq!(cycles(&[(1, &press(10, "")), (20, &press(80, from)), (20, &press(8, from))]), [10, 8, 8, 8]);
    assert_eq!(cycles(&[(1, &press(10, "")), (20, &press(8, from)), (30, &press(6, from))]), [10, 8, 8, 6]);
    assert_eq!(cycles(&[(1, &press(10, "")), (2, &press(8, ", from = '1970-01-31'"))]), [10, 10, 10, 8]);
}

#[test]
fn an_edit_with_a_clock_in_the_future_is_dated_again() {
    assert_eq!(cycles(&[(1, &press(10, "")), (9000, &press(8, "")), (20, &press(8, ""))]), [10, 10, 8, 8]);
}

/// The labels of the press's shifts on a day.
fn labels(history: &History, date: i32) -> String {
    let shifts = history.shifts(&history.machine("press").unwrap().calendar, Date(date)..=Date(date));
    Vec::from_iter(shifts.into_iter().filter_map(|shift| shift.label)).join(" ")
}

#[test]
fn a_later_shift_and_a_removed_holiday_leave_the_past_alone() {
    let early = format!("{}\n[[shifts]]\nname = 'early'\nhours = '06:00-14:00'\n", press(10, ""));
    let resting = format!("{early}[[holidays]]\nname = 'fair'\nfirst = '1970-01-03'");
    let both = format!("{early}[[shifts]]\nname = 'late'\nhours = '14:00-22:00'");
    let history = history_of(&[(day(5), &resting), (day(20), &both)]);
    assert_eq!([1, 2, 19, 20].map(|date| labels(&history, date)), ["early", "", "early", "early late"]);
    assert_eq!(labels(&history_of(&[(day(5), &early), (day(5), &both)]), 1), "early late");
}

#[test]
fn the_nearest_place_with_shifts_gives_the_calendar_and_extra_shifts_are_added() {
    let text = r#"places = [{ name = "hall", kind = "area" }, { name = "line", place = "hall" }]
        shifts = [
            { name = "site", hours = "06:00-14:00" },
            { name = "hall", hours = "07:00-15:00", places = ["hall"] },
            { name = "extra", hours = "14:00-18:00", places = ["line"], dates = ["1970-01-03", "1970-01-04"] },
        ]
        holidays = [{ name = "fair", first = "1970-01-04", places = ["line"] }]"#;
    for (place, expected) in [(", place = 'line'", ["hall", "hall extra", "extra"]), ("", ["site"; 3])] {
        let history = history_of(&[(day(9), &format!("{text}\n{}", press(10, place)))]);
        assert_eq!([1, 2, 3].map(|date| labels(&history, date)), expected);
    }
}

#[test]
fn nodes_with_different_files_do_not_take_turns() {
    let mut versions = Versions::default();
    let mut write = |node: &str, text: &str| {
        let writer = Writer { node, now: day(1), is_of_site: &|_, _| false, is_sure: &|_, _| true };
        let missing = versions.missing(&crate::history::texts(&plant(text)), &writer);
        let texts = Vec::from_iter(missing.iter().map(|version| version.text.is_some()));
        missing.into_iter().for_each(|version| versions.add(version));
        texts
    };
    assert_eq!([write("north", &press(10, "")), write("south", &press(10, ""))], [[true]; 2]);
    assert_eq!(write("north", &press(8, "")), [true]);
    assert_eq!([write("south", &press(10, "")), write("north", &press(8, "")), write("west", "")], [[false; 0]; 3]);
    // It is removed when no file has it any more.
    assert_eq!([write("north", ""), write("south", &press(10, "")), write("south", "")], [[false], [true], [false]]);
    assert_eq!([write("north", ""), write("south", "")], [[false; 0]; 2]);
}
