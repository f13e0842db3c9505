use super::*;

fn plant(text: &str) -> Plant {
    Plant::new(toml::from_str(text).unwrap(), None)
}

#[test]
fn a_limited_login_gets_the_reasons_of_its_places_without_the_names_of_others() {
    let plant = plant(
        r#"places = [{ name = "hall", kind = "area" }, { name = "a", place = "hall" }, { name = "b", place = "hall" }]
        reasons = [{ name = "all" }, { name = "of-hall", places = ["hall"] }, { name = "of-b", places = ["b"] }]"#,
    );
    let reasons = plant.part(&["a".to_owned()]).reasons;
    let reasons = Vec::from_iter(reasons.iter().map(|reason| format!("{}:{}", reason.name, reason.places.join(" "))));
    assert_eq!(reasons, ["all:", "of-hall:a"]);
}

#[test]
fn contradictions_are_named() {
    for (text, place) in [
        (r#"places = [{ name = "a", kind = "area", place = "a" }]"#, "places[0].place"),
        (
            "places = [{ name = 'a', main_meter = 'b' }]\nmachines = [{ name = 'b', place = 'a' }]",
            "places[0].main_meter",
        ),
        (r#"machines = [{ name = "press-*" }]"#, "machines[0].name"),
        (r#"computed = [{ name = "a", devices = ["*"], expr = "a * 2" }]"#, "computed[0].expr"),
        (r#"shifts = [{ name = "a", hours = "06:00-14:00", breaks = ["13:50-14:10"] }]"#, "shifts[0].breaks"),
        (
            r#"shifts = [{ name = "a", hours = "22:00-06:00", days = ["sun"] }, { name = "b", hours = "05:00-13:00", days = ["mon"] }]"#,
            "shifts[1].hours",
        ),
        (r#"shifts = [{ name = "a", hours = "06:00-14:00", places = ["line"] }]"#, "shifts[0].places"),
        (r#"shifts = [{ name = "a", hours = "06:00-14:00", dates = ["6.3.2027"] }]"#, "shifts[0].dates"),
        (r#"machines = [{ name = "a", from = "yesterday" }]"#, "machines[0].from"),
        (r#"machines = [{ name = "a", target = 0.85 }]"#, "machines[0].target"),
        (r#"machines = [{ name = "a", cycles = { cup = "1s" } }]"#, "machines[0].cycles"),
        (r#"machines = [{ name = "a", pieces = "n", stopped_after = "2m" }]"#, "machines[0].stopped_after"),
        (r#"machines = [{ name = "a", state = "s", silence = "running" }]"#, "machines[0].silence"),
        (r#"machines = [{ name = "a", pieces = "n", per_stroke = 0 }]"#, "machines[0].per_stroke"),
        (r#"machines = [{ name = "a", order_quantity = "wanted" }]"#, "machines[0].order_quantity"),
        (r#"reports = [{ name = "a", receiver = "nobody" }]"#, "reports[0].receiver"),
    ] {
        let places = Vec::from_iter(plant(text).spec.problems(&[], &[]).into_iter().map(|problem| problem.place));
        assert_eq!(places, [format!("plant.{place}")]);
    }
}
