//! A device against the others of its type.

use super::*;

/// The devices report this vibration, with noise and with a small offset of their own.
fn run(plant: &mut Plant, devices: u32, steps: std::ops::Range<i64>, vibration: impl Fn(u32, i64) -> f64) {
    for step in steps {
        for index in 0..devices {
            let own = noise(index, step) + noise(999, index.into());
            plant.send(index, step, &[("vibration", vibration(index, step) + own)]);
        }
    }
}

fn third_at(vibration: f64) -> impl Fn(u32, i64) -> f64 {
    move |index, _| if index == 3 { vibration } else { 2.0 }
}

#[test]
fn a_device_that_was_never_healthy_is_found() {
    let mut plant = Plant::new(FLEET);
    run(&mut plant, 8, 0..DAY, third_at(22.0));
    assert_eq!(plant.signals.len(), 1);
    assert_eq!(plant.message(), "vibration of press-3 is 20 above its fleet (expected 2)");
}

#[test]
fn a_change_of_all_devices_raises_no_alert() {
    let mut plant = Plant::new(FLEET);
    run(&mut plant, 8, 0..5 * DAY, |index, step| if step + i64::from(index / 6) > DAY { 50.0 } else { 2.0 });
    assert!(plant.signals.is_empty());
}

#[test]
fn each_type_is_a_fleet() {
    let mut plant = Plant::new(FLEET);
    run(&mut plant, 106, 0..4 * HOUR, |index, _| if index < 100 { 2.0 } else { 50.0 });
    assert!(plant.signals.is_empty());
}

#[test]
fn an_alert_ends_when_too_few_devices_remain() {
    let mut plant = Plant::new(FLEET);
    run(&mut plant, 5, 0..DAY, third_at(22.0));
    plant.book.forget(4, "press-4", at(DAY), &mut Vec::new());
    run(&mut plant, 4, DAY..2 * DAY, third_at(22.0));
    assert_eq!((plant.fired().len(), plant.steps(Phase::Cleared).len()), (1, 1));
}

#[test]
fn devices_are_compared_at_the_same_load() {
    let mut plant = Plant::new(&format!("{FLEET}\n{GIVEN}"));
    for (step, index) in (0..DAY).flat_map(|step| (0..12).map(move |index| (step, index))) {
        let load = 10.0 * uniform(index, step / 3) + if index == 5 { 15.0 } else { 0.0 };
        let fault = if index == 3 { 4.0 } else { 0.0 };
        plant.send(index, step, &[("vibration", load + fault + noise(index, step)), ("load", load)]);
    }
    assert_eq!(plant.signals.iter().map(|signal| &*signal.key).collect::<Vec<_>>(), ["press-3"]);
    assert!(plant.message().contains("above its fleet at this load"), "{}", plant.message());
}

#[test]
fn a_difference_that_is_normal_may_stay_but_not_grow() {
    let mut plant = Plant::new(FLEET);
    run(&mut plant, 8, 0..DAY, third_at(9.0));
    plant.declare_normal(3, 0, DAY - 1);
    run(&mut plant, 8, DAY..2 * DAY, third_at(9.0));
    run(&mut plant, 8, 2 * DAY..3 * DAY, third_at(15.0));
    assert_eq!((plant.steps(Phase::Cleared), &plant.fired()[1..]), (vec![DAY], &[2 * DAY + 3][..]));
}

/// Twelve devices in three shards, of which the first has only the faulty one and the second has three.
#[test]
fn a_fleet_is_that_of_all_shards() {
    for keys in [FLEET.to_owned(), format!("{FLEET}\n{GIVEN}")] {
        let mut shards = [(); 3].map(|()| Plant::new(&keys));
        let slope = f64::from(u8::from(keys.contains(GIVEN)));
        for step in 0..DAY {
            for index in 0..12 {
                let (load, fault) = (10.0 * uniform(index, step / 3), if index == 0 { 4.0 } else { 0.0 });
                let cells = [("vibration", slope * load + fault + noise(index, step)), ("load", load)];
                shards[index.div_ceil(3).min(2) as usize].send(index, step, &cells);
            }
            let parts = shards.each_ref().map(|shard| shard.book.fleet_parts());
            for (own, shard) in shards.iter_mut().enumerate() {
                let others = parts.iter().enumerate().filter(|(at, _)| *at != own).flat_map(|(_, parts)| parts);
                shard.book.join_fleets(&others.collect::<Vec<_>>());
            }
        }
        let keys = shards.iter().flat_map(|shard| &shard.signals).map(|signal| &*signal.key);
        assert_eq!(keys.collect::<Vec<_>>(), ["press-0"]);
    }
}
