use std::collections::BTreeSet;

use super::*;

/// Monday, 2027-03-22, 06:00 in Berlin. Summer time begins there at the end of that week.
const MONDAY: Second = 1_805_691_600;

fn machines(plant: usize, machines: usize) -> Vec<Machine> {
    let (name, zone) = PLANTS[plant];
    Plant { seed: 1, name: name.into(), zone: zone.into(), machines, works_on_weekends: false }.machines()
}

#[test]
fn two_plants_have_the_same_names_and_other_figures() {
    let mill = machines(0, 200);
    assert_eq!(BTreeSet::from_iter(mill.iter().map(|machine| &machine.name)).len(), 200);
    for (one, other) in mill.iter().zip(machines(1, 20)) {
        assert_eq!(one.name, other.name);
        assert_ne!(one.figures(MONDAY, MONDAY + DAY), other.figures(MONDAY, MONDAY + DAY));
        assert!((50..=200).contains(&one.all_tags(MONDAY, 1).len()));
    }
}

#[test]
fn the_readings_add_up_to_the_figures_across_a_weekend_and_summer_time() {
    let machine = &machines(0, 1)[0];
    let end = MONDAY + 9 * DAY;
    let readings = Vec::from_iter((MONDAY + 60..=end).step_by(60).map(|second| machine.common_tags(second, 60)));
    let numbers = |tag: &str| Vec::from_iter(readings.iter().filter_map(|tags| tags[tag].as_i64()));
    let figures = machine.figures(MONDAY, end);
    assert_eq!(numbers(tag::ENERGY).iter().sum::<i64>(), figures.energy_wh);
    let of_shifts = numbers(tag::SHIFT_PIECES);
    assert_eq!(of_shifts.chunk_by(|a, b| a <= b).filter_map(<[i64]>::last).sum::<i64>(), figures.pieces);
    let running = (MONDAY..end).step_by(60).filter(|second| machine.state(*second) == State::Running);
    assert_eq!(60 * running.count() as i64, figures.running_s);
    assert_eq!(machine.figures(MONDAY + 5 * DAY, MONDAY + 7 * DAY).pieces, 0);
    assert_eq!(machine.shift_start(end), end - HOUR);
}

#[test]
fn a_counter_rises_by_single_pieces_also_where_its_week_repeats() {
    let plant = Plant { seed: 1, name: "mill".into(), zone: PLANTS[0].1.into(), machines: 3, works_on_weekends: true };
    for machine in plant.machines() {
        assert!(
            (MONDAY..MONDAY + 2 * HOUR).all(|second| (0..=1).contains(&machine.figures(second, second + 1).pieces))
        );
    }
}

#[test]
fn the_changes_of_a_machine_give_all_its_tags() {
    for machine in machines(0, 3) {
        let mut known = Tags::new();
        for second in MONDAY..MONDAY + 40 {
            let sent =
                Tags::from_iter(machine.messages(second, 1, second == MONDAY).into_iter().flat_map(|of| of.tags));
            assert_eq!(sent.len() < known.len(), machine.sending != Sending::Json && second > MONDAY);
            known.extend(sent);
            assert_eq!(known, machine.all_tags(second, 1));
        }
    }
}
