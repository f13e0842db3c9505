//! The table of alerts at several nodes.

use super::*;

fn view(me: u8, live: &[u8]) -> Arc<SiteView> {
    let live = Some(live.iter().filter(|peer| **peer != me).map(|peer| Origin([*peer; 16])).collect());
    Arc::new(SiteView {
        me: Origin([me; 16]),
        name: format!("node-{me}"),
        has_peers: true,
        live,
        ..SiteView::default()
    })
}

fn site() -> [Alerts; 3] {
    [0, 1, 2].map(|me| {
        let mut node = alerts();
        node.set_site(view(me, &[0, 1, 2]));
        node
    })
}

fn table(node: &Alerts) -> Vec<Alert> {
    let filter = AlertFilter { state: None, rule: None, key: None, limit: usize::MAX };
    node.list(&filter).into_iter().filter(|alert| alert.fired.is_some()).cloned().collect()
}

/// Returns whether the table has changed.
fn pass(nodes: &mut [Alerts], now: i64, from: usize, to: usize) -> bool {
    let mut out = Vec::new();
    table(&nodes[from]).into_iter().for_each(|alert| nodes[to].merge(s(now), alert, &mut out));
    !out.is_empty()
}

fn meet(nodes: &mut [Alerts; 3], now: i64) {
    let pairs = [(0, 1), (1, 2), (2, 0), (1, 0), (2, 1), (0, 2)];
    let is_settled = (0..6).any(|_| pairs.iter().filter(|(from, to)| pass(nodes, now, *from, *to)).count() == 0);
    assert!(is_settled, "the tables keep changing");
}

#[test]
fn an_alert_ends_at_another_node_than_it_began() {
    let mut nodes = site();
    assert_eq!(handle(&mut nodes[0], 10, signal("a", Firing, 5, 5)), ["firing a", "FIRING A"]);
    meet(&mut nodes, 10);
    assert_eq!(handle(&mut nodes[1], 11, signal("a", Firing, 8, 8)), [""; 0]);
    assert_eq!(handle(&mut nodes[1], 12, signal("a", Cleared, 12, 8)), ["resolved a", "RESOLVED A"]);
    meet(&mut nodes, 12);
    // The events are sent a third time.
    assert_eq!(handle(&mut nodes[2], 13, signal("a", Firing, 9, 9)), [""; 0]);
    assert!(nodes.iter().all(|node| only(node).state == AlertState::Resolved));
}

#[test]
fn an_alert_that_the_site_has_ended_and_forgotten_is_closed_without_a_notification() {
    let [mut restored, ..] = site();
    handle(&mut restored, 10, signal("a", Firing, 5, 5));
    let id = only(&restored).id.clone();
    let mut out = Vec::new();
    restored.ended_earlier(s(3_000_000), &id, &mut out);
    assert_eq!(told(&out), ["merged a"]);
    assert_eq!(only(&restored).state, AlertState::Resolved);
    assert_eq!(only(&restored).resolved_by.as_deref(), Some("ended earlier"));
}

#[test]
fn the_alert_of_an_unknown_rule_ends_only_when_the_node_has_all_definitions() {
    let [mut before, ..] = site();
    handle(&mut before, 10, signal("a", Firing, 5, 5));
    let mut node = Alerts::new(&[], &[], AlertSettings::default());
    node.load(table(&before));
    node.set_site(Arc::new(SiteView { lacks_definitions: true, ..(*view(0, &[0, 1, 2])).clone() }));
    assert_eq!(tick(&mut node, 3600).0, [""; 0]);
    node.set_site(view(0, &[0, 1, 2]));
    assert_eq!(tick(&mut node, 3601).0, ["resolved a", "RESOLVED A"]);
}

#[test]
fn notes_of_both_sides_of_a_partition_stay() {
    let mut nodes = site();
    handle(&mut nodes[0], 10, signal("a", Firing, 5, 5));
    meet(&mut nodes, 10);
    let id = only(&nodes[0]).id;
    nodes[1].note(s(11), &id, "anna", "on my way", &mut Vec::new()).expect("it fires");
    nodes[2].note(s(12), &id, "ben", "line stopped", &mut Vec::new()).expect("it fires");
    meet(&mut nodes, 13);
    let acknowledged = only(&nodes[0]).acknowledged.expect("it is acknowledged");
    assert_eq!((acknowledged.by.as_str(), acknowledged.note()), ("anna", Some("on my way\nben: line stopped")));
}

#[test]
fn one_node_reports_what_a_failed_one_has_delayed() {
    let mut nodes = site();
    for (phase, at, since) in [(Firing, 1, 1), (Cleared, 2, 1), (Firing, 3, 3), (Cleared, 4, 3)] {
        handle(&mut nodes[0], at, signal("a", phase, at, since));
        meet(&mut nodes, at);
    }
    assert_eq!((tick(&mut nodes[1], 400).0, tick(&mut nodes[2], 400).0), (vec![], vec![]));
    [1, 2].into_iter().for_each(|me| nodes[usize::from(me)].set_site(view(me, &[1, 2])));
    assert_eq!(tick(&mut nodes[1], 402).0, ["resolved a", "RESOLVED A"]);
    assert_eq!(tick(&mut nodes[2], 402).0, [""; 0]);
}

#[test]
fn a_condition_that_still_holds_is_raised_again_after_a_wrong_end() {
    let mut nodes = site();
    handle(&mut nodes[0], 10, signal("a", Firing, 5, 5));
    meet(&mut nodes, 10);
    handle(&mut nodes[1], 12, signal("a", Cleared, 12, 5));
    meet(&mut nodes, 20);
    assert_eq!(handle(&mut nodes[0], 21, signal("a", Phase::Standing, 21, 5)), ["firing a", "FIRING A"]);
    assert_eq!(handle(&mut nodes[0], 30, signal("a", Cleared, 30, 5)), ["resolved a"]);
}

#[test]
fn each_node_has_its_own_alert_about_a_window_by_node() {
    let (window, metric, aggregate) = ("load".into(), "temp".into(), "max".into());
    let when = Condition::Window { window, metric, aggregate, op: Operator::Above, value: 80.0, clear: None };
    let mut nodes = [0, 1, 2].map(|me| {
        let mut node = Alerts::new(&[RuleSpec { when: when.clone(), ..rule("hot") }], &[], AlertSettings::default());
        node.set_site(view(me, &[0, 1, 2]));
        node
    });
    for node in [0, 1] {
        assert_eq!(handle(&mut nodes[node], 10, signal("node", Firing, 5, 5)), ["firing node", "FIRING NODE"]);
        meet(&mut nodes, 10);
    }
    handle(&mut nodes[1], 12, signal("node", Cleared, 12, 5));
    meet(&mut nodes, 12);
    assert_eq!(nodes[2].open().map(Alert::origin).collect::<Vec<_>>(), [Some(Origin([0; 16]))]);
}

#[test]
fn peers_show_pending_alerts_and_values() {
    let mut nodes = site();
    handle(&mut nodes[0], 10, signal("a", Firing, 5, 5));
    meet(&mut nodes, 10);
    handle(&mut nodes[0], 11, Signal { value: 99.0, ..signal("a", Phase::Standing, 11, 5) });
    handle(&mut nodes[0], 11, signal("b", Pending, 11, 11));
    let glimpse = nodes[0].glimpse();
    nodes[1].show(Origin([0; 16]), glimpse);
    let shown = |node: &Alerts| node.all().map(|alert| (alert.state, alert.value)).collect::<Vec<_>>();
    assert_eq!(shown(&nodes[1]), [(AlertState::Firing, 99.0), (AlertState::Pending, 81.5)]);
    nodes[1].set_site(view(1, &[1, 2]));
    assert_eq!(shown(&nodes[1]).len(), 1);
}

#[test]
fn the_last_value_of_a_node_that_is_gone_reaches_all_others() {
    let mut nodes = site();
    handle(&mut nodes[0], 10, signal("a", Firing, 5, 5));
    meet(&mut nodes, 10);
    for (second, value, reached) in [(11, 90.0, 1..3), (12, 99.0, 1..2)] {
        handle(&mut nodes[0], second, Signal { value, ..signal("a", Phase::Standing, second, 5) });
        let glimpse = nodes[0].glimpse();
        nodes[reached].iter_mut().for_each(|node| node.show(Origin([0; 16]), glimpse.clone()));
    }
    for (from, to) in [(2, 1), (1, 2)].repeat(10) {
        let glimpse = nodes[from].glimpse();
        nodes[to].show(Origin([from as u8; 16]), glimpse);
    }
    assert_eq!(Vec::from_iter(nodes.iter().flat_map(Alerts::open).map(|alert| alert.value)), [99.0; 3]);
}

#[test]
fn the_only_reading_at_another_node_is_the_last_value() {
    let mut nodes = site();
    handle(&mut nodes[0], 10, signal("a", Firing, 5, 5));
    meet(&mut nodes, 10);
    handle(&mut nodes[1], 12, Signal { value: 99.0, ..signal("a", Firing, 12, 12) });
    handle(&mut nodes[1], 13, Signal { value: 90.0, ..signal("a", Phase::Restated, 11, 5) });
    for _ in 0..10 {
        let glimpse = nodes[1].glimpse();
        for to in [0, 2] {
            nodes[to].show(Origin([1; 16]), glimpse.clone());
        }
    }
    assert_eq!(Vec::from_iter(nodes.iter().flat_map(Alerts::open).map(|alert| alert.value)), [99.0; 3]);
}

proptest! {
    #[test]
    fn tables_agree_after_any_changes(steps in proptest::collection::vec((0..3usize, 0..7usize, 0..4i64), 0..40)) {
        let (mut nodes, mut out) = (site(), Vec::new());
        for (now, (node, action, since)) in (10..).zip(steps) {
            let id = id::of("hot", "a", s(since));
            match action {
                0 => drop(handle(&mut nodes[node], now, signal("a", Firing, since, since))),
                1 => drop(handle(&mut nodes[node], now, signal("a", Cleared, since + 1, since))),
                2 => drop(nodes[node].note(s(now), &id, &format!("user-{node}"), &format!("note {now}"), &mut out)),
                3 => drop(nodes[node].resolve(s(now), &id, "anna", &mut out)),
                4 => drop(tick(&mut nodes[node], now)),
                other => drop(pass(&mut nodes, now, node, (node + other - 4) % 3)),
            }
        }
        meet(&mut nodes, 100);
        prop_assert_eq!(table(&nodes[0]), table(&nodes[1]));
        prop_assert_eq!(table(&nodes[0]), table(&nodes[2]));
    }
}
