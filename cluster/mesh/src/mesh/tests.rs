//! Several nodes on a simulated network: what one machine decides reaches the others, here and on the other nodes.

mod site;

use millpond_core::{
    ids::{Incarnation, Origin},
    rule::Remains,
};
use serde_json::json;

use self::site::{RULE, Site, node};
use super::query_plan::{Cause, QueryPlan, StoreId, Survey};
use crate::{
    documents::Kind,
    links::LinkId,
    membership::Health,
    mesh::Input,
    wire::{Hello, Message},
};

#[test]
fn one_address_is_enough_to_find_all_nodes() {
    let mut site = Site::new(1, 5);
    site.run(4_000);
    for at in 0..5 {
        let core = site.core(at);
        assert_eq!(core.members().filter(|(_, health)| *health == Health::Up).count(), 4, "node {at}");
        assert_eq!(core.links().peers().count(), 4, "node {at}");
    }
}

#[test]
fn nodes_find_each_other_and_miss_the_founder_after_a_restart_without_it() {
    let mut site = Site::new(1, 3);
    site.run(4_000);
    (0..3).for_each(|at| site.crash(at));
    (1..3).for_each(|at| site.start(at));
    site.run(4_000);
    for (at, other) in [(1, 2), (2, 1)] {
        let members: Vec<_> = site.core(at).members().map(|(member, health)| (member.name.clone(), health)).collect();
        assert_eq!(members, [("node-0".to_owned(), Health::Down), (format!("node-{other}"), Health::Up)]);
        assert!(site.core(at).is_down(node(0)));
    }
    site.input(1, Input::Revoked([node(0)].into()));
    assert_eq!((site.core(1).members().count(), site.core(1).name_of(node(0))), (1, "node-0".to_owned()));
}

#[test]
fn a_device_is_registered_by_its_first_home_and_its_delta_follows_it() {
    let mut site = Site::new(2, 3);
    site.run(4_000);
    site.publish(0, "press", true);
    site.run(2_000);
    assert_eq!(site.core(2).documents().device("press").map(|fields| fields["type"].clone()), Some(json!("machine")));
    let edited = site.edit(1, |core, time, effects| core.set_desired(time, "press", &json!({"speed": 5}), effects));
    assert_eq!(edited, Ok(()));
    site.run(2_000);
    assert_eq!(site.retained("press"), [(0, json!({"speed": 5}))]);
    site.publish(2, "press", true);
    site.run(2_000);
    assert_eq!(site.core(1).devices().home("press"), Some(node(2)));
    assert_eq!(site.retained("press"), [(2, json!({"speed": 5}))]);
    site.report(2, "press", &json!({"speed": 5}));
    site.run(2_000);
    assert_eq!(site.retained("press"), [(2, json!({}))]);
    assert_eq!(site.core(0).twins().reported("press"), json!({"speed": 5}));
}

#[test]
fn every_node_has_a_command_and_the_one_where_its_device_subscribes_delivers_it() {
    let mut site = Site::new(3, 3);
    site.run(4_000);
    site.publish(0, "press", true);
    site.run(2_000);
    site.command(1, "press", "stop");
    site.run(1_000);

    site.publish(2, "press", true);
    site.run(2_000);
    let open = |at| site.core(at).commands().open("press").count();
    assert_eq!([open(0), open(1), open(2)], [1, 1, 1]);
    site.subscribe(2, "press");
    site.run(100);
    assert_eq!(site.delivered, [(2, "stop".to_owned())]);
}

/// Dashboards with these numbers, each with a text of so many bytes.
fn dashboards(numbers: std::ops::Range<usize>, bytes: usize) -> crate::shared::Entries {
    numbers.map(|number| (("dashboards".to_owned(), format!("d{number}")), Some("x".repeat(bytes)))).collect()
}

fn share(site: &mut Site, entries: crate::shared::Entries) {
    site.edit(0, |core, time, effects| core.share(time, entries, [].into(), effects)).expect("each entry fits");
    site.run(2_000);
}

#[test]
fn a_configuration_cannot_grow_beyond_its_total_size() {
    let site = Site::new(1, 1);
    let check = |entries| site.core(0).check_size(&entries, &[].into());
    assert_eq!(check(dashboards(0..40, 200_000)), Ok(()));
    assert!(check(dashboards(0..42, 200_000)).is_err());
    assert!(check(dashboards(0..40_000, 2)).is_err());
}

#[test]
fn a_configuration_that_is_too_large_can_shrink() {
    let mut site = Site::new(1, 1);
    share(&mut site, dashboards(0..48, 180_000));
    let check = |entries| site.core(0).check_size(&entries, &[].into());
    assert_eq!(check(dashboards(0..1, 179_999)), Ok(()));
    assert!(check(dashboards(0..1, 180_001)).is_err());
}

#[test]
fn an_edited_entry_is_read_again_beside_unchanged_ones() {
    let mut site = Site::new(1, 1);
    share(&mut site, dashboards(0..2, 1));
    share(&mut site, dashboards(1..2, 2));
    assert_eq!(Vec::from_iter(site.core(0).entries().values().flatten()), ["x", "xx"]);
}

#[test]
fn an_event_that_is_resent_by_way_of_a_failing_node_is_known_from_the_first_home() {
    let mut site = Site::new(4, 3);
    site.run(4_000);
    site.publish(0, "press", true);
    for home in [0, 1] {
        site.publish(home, "press", false);
        site.run(3_000);
    }
    site.crash(1);
    site.run(6_000);
    site.publish(2, "press", true);
    assert_eq!(site.known(2, "press"), [(1, 2)]);
}

#[test]
fn a_node_that_fails_is_replaced_by_one_holder_until_it_is_back() {
    let mut site = Site::new(4, 4);
    site.run(4_000);
    (0..5).for_each(|_| site.publish(0, "press", true));
    site.run(3_000);
    site.crash(0);
    site.run(6_000);
    let publishers: Vec<usize> = site.published.iter().map(|(at, of)| (*at, *of)).map(|(at, _)| at).collect();
    assert_eq!(publishers.len(), 1, "{:?}", site.published);
    assert!(site.published.iter().all(|(_, of)| *of == node(0)));
    // The device goes to another node, which learns what the failed one had stored.
    site.publish(1, "press", true);
    site.run(2_000);
    assert_eq!(site.known(1, "press"), [(1, 6)]);
    site.start(0);
    site.run(4_000);
    assert!((1..4).all(|at| site.core(at).orphans(node(0)).is_empty()));
    assert_eq!(site.core(0).devices().home("press"), Some(node(1)));
}

#[test]
fn a_restored_node_does_not_take_the_last_sign_of_a_device_from_its_replica() {
    let trusts_its_replica = |start: fn(&mut Site, usize)| {
        let mut site = Site::new(4, 2);
        site.run(4_000);
        site.publish(0, "press", true);
        site.run(3_000);
        site.crash(0);
        site.crash(1);
        start(&mut site, 1);
        site.run(60_000);
        let orphans = site.core(1).orphaned_devices();
        Vec::from_iter(orphans.map(|(_, remains)| !matches!(remains, Remains::Unknown)))
    };
    assert_eq!(trusts_its_replica(Site::start), [true]);
    assert_eq!(trusts_its_replica(Site::start_restored), [false]);
}

#[test]
fn a_definition_takes_effect_on_every_node() {
    let mut site = Site::new(5, 3);
    site.run(4_000);
    let edited = site.edit(0, |core, time, effects| core.put_definition(time, (Kind::Rules, "hot"), RULE, effects));
    assert_eq!(edited, Ok(()));
    site.run(2_000);
    for at in 0..3 {
        let core = site.core(at);
        assert!(core.definitions().are_judged(core.documents()), "node {at}");
        assert_eq!(site.rules(at), ["hot"], "node {at}");
    }
    let refused =
        site.edit(1, |core, time, effects| core.put_definition(time, (Kind::Rules, "cold"), "when = 1", effects));
    assert!(refused.is_err() && site.core(1).documents().text(Kind::Rules, "cold").is_none());
}

#[test]
fn a_dead_node_is_searched_after_all_others_have_restarted() {
    let plan = |site: &Site| -> QueryPlan {
        let writers: Vec<_> = site.core(3).writers().collect();
        let live = writers.iter().copied().map(StoreId::of).collect();
        let holdings = |origin: Origin| (origin, site.core(usize::from(origin.0[0]) - 1).holdings(&live));
        let responses = writers.iter().map(|writer| holdings(writer.origin)).collect();
        site.core(3).plan_query(&Survey { responses, ..Survey::default() })
    };
    let readers = |plan: &QueryPlan| -> Vec<Origin> {
        plan.reads.iter().filter(|read| read.store.origin == node(1)).map(|read| read.node).collect()
    };
    let mut site = Site::new(6, 4);
    assert_eq!(plan(&site).gaps.iter().map(|gap| gap.cause).collect::<Vec<_>>(), [Cause::Isolated]);
    site.run(4_000);
    site.publish(1, "press", true);
    site.run(12_000);
    assert_eq!((readers(&plan(&site)), plan(&site).gaps), (vec![node(1)], vec![]));
    (0..4).for_each(|at| site.crash(at));
    [0, 2, 3].into_iter().for_each(|at| site.start(at));
    site.run(4_000);
    let after = plan(&site);
    assert!(matches!(readers(&after)[..], [holder] if holder != node(1)) && after.gaps.is_empty(), "{after:?}");
}

#[test]
fn an_event_that_was_sent_to_two_nodes_counts_at_one() {
    let mut site = Site::new(7, 3);
    site.run(4_000);
    site.publish(0, "press", true);
    site.run(2_000);
    (1..3).for_each(|peer| site.cut(0, peer));
    site.publish(0, "press", false);
    site.run(3_000);
    site.publish(1, "press", true);
    assert_eq!(site.check_events(), Err("event 2 of press counts at the nodes [0, 1]".to_owned()));
    assert_eq!((site.settle(), site.excluded), (Ok(()), 1));
}

#[test]
fn a_peer_without_a_common_version_is_a_member_again_after_its_update() {
    let mut site = Site::new(8, 2);
    site.run(4_000);
    let link = site.core(0).links().peer(node(1)).expect("it is linked").link;
    let newer =
        Hello { version: 99, oldest: 99, incarnation: Incarnation(1), name: "b".to_owned(), ..Hello::default() };
    site.input(0, Input::Message { from: node(1), link, message: Message::Hello(newer) });
    assert!(site.core(0).links().peer(node(1)).is_none() && site.core(0).is_down(node(1)));
    // It dials this node, and its own `Hello` names the common version.
    site.run(4_000);
    assert!(site.core(0).is_reachable(node(1)) && site.core(1).is_reachable(node(0)));
}

#[test]
fn a_peer_below_the_lowest_level_is_a_member_that_is_down_until_its_upgrade() {
    let mut site = Site::new(9, 2);
    site.run(4_000);
    let link = site.core(0).links().peer(node(1)).expect("it is linked").link;
    let older = Hello { version: 2, oldest: 1, name: "node-1".to_owned(), unpacks: true, ..Hello::default() };
    site.input(0, Input::Message { from: node(1), link, message: Message::Hello(older) });
    assert!(site.core(0).links().peer(node(1)).is_none() && site.core(0).is_down(node(1)));
    assert!(!site.core(0).has_majority());
    site.run(4_000);
    assert!(site.core(0).is_reachable(node(1)) && site.core(1).is_reachable(node(0)));
}

/// Nodes that crash, lose links and lose disks of replicas while devices move between them.
fn ordeal(seed: u64) -> Result<Site, String> {
    let mut site = Site::new(seed, 4);
    site.run(3_000);
    for step in 0..60 {
        let (a, b, device) = (site.dice(4), site.dice(4), ["press", "oven", "mill"][site.dice(3)]);
        match site.dice(12) {
            0..=4 => {
                let is_acknowledged = site.dice(3) > 0;
                site.publish(a, device, is_acknowledged);
            }
            5 => site.report(a, device, &json!({"step": step})),
            6 => {
                let patch = json!({"step": step});
                let _ = site.try_edit(a, |core, time, effects| core.set_desired(time, device, &patch, effects));
            }
            7 => site.command(a, device, &step.to_string()),
            8 => site.cut(a, b),
            9 => site.mend(),
            10 => site.crash(a),
            _ => site.start(a),
        }
        let pause = [20, 200, 1_500][site.dice(3)];
        site.run(pause);
    }
    site.settle()?;
    Ok(site)
}

#[test]
fn after_faults_all_nodes_agree_and_no_command_is_lost() {
    let (mut commands, mut recoveries, mut excluded) = (0, 0, 0);
    let seeds = millpond_features::cases(36);
    for seed in 0..u64::from(seeds) {
        let site = ordeal(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        (commands, recoveries) = (commands + site.accepted.len(), recoveries + site.published.len());
        excluded += site.excluded;
    }
    let seen = [commands, recoveries, excluded];
    assert!(
        seen.iter().all(|count| *count > seeds as usize / 7),
        "quiet runs: {seen:?} commands, recoveries and excluded events"
    );
}

#[test]
fn a_node_that_is_cut_off_is_found() {
    let mut site = Site::new(1, 3);
    site.run(4_000);
    assert_eq!(site.check(), Ok(()));
    (0..2).for_each(|at| site.cut(at, 2));
    site.publish(0, "press", true);
    site.run(3_000);
    assert!(site.check().is_err());
    assert_eq!(site.settle(), Ok(()));
}

#[test]
fn a_message_that_overtakes_the_hello_of_its_link_waits_for_it() {
    let mut site = Site::new(1, 2);
    site.run(4_000);
    let peer = site.core(0).links().peer(node(1)).cloned().expect("a link");
    let link = LinkId(peer.link.0 + 1);
    site.input(0, Input::Opened { peer: node(1), link, addr: peer.addr });
    let addr = ([10, 0, 9, 9], 7800).into();
    let mut receive = |message| {
        let handled = site.edit(0, |core, time, _| {
            core.handle(time, Input::Message { from: node(1), link, message }, &mut Vec::new());
            Ok(())
        });
        assert_eq!(handled, Ok(()));
        site.core(0).links().address_of(node(9))
    };
    assert_eq!(receive(Message::Peers(vec![(node(9), addr)])), None);
    assert_eq!(receive(Message::Hello(peer.hello.expect("a hello"))), Some(addr));
}
