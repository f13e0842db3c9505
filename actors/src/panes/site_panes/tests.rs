use millpond_core::window::Whose;

use super::*;

const SECOND: i64 = 1_000_000_000;

fn spec() -> Arc<WindowSpec> {
    Arc::new(
        toml::from_str("name = 'total'\nsize = '1s'\nby = 'site'\nbound = '0s'\naggregates = ['sum']")
            .expect("a window"),
    )
}

/// The closed partial pane of a node that has seen 40 in this second.
fn part(second: i64) -> Pane {
    crate::panes::branch_totals::tests::pane(second, &[40.0])
}

/// Adds the parts of these nodes to the pane of a second. Returns the ends and sums of the news.
fn step(panes: &mut SitePanes, now: u64, live: &[u8], second: i64, nodes: &[u8]) -> Vec<(i64, f64)> {
    let now = Mono(now * SECOND as u64);
    for node in nodes {
        panes.take(
            now,
            Source { journal: (Origin([*node; 16]), Incarnation(1)), record: Seq(1), is_past: false },
            part(second),
        );
    }
    let site = SiteView {
        has_peers: true,
        live: Some(live.iter().map(|node| Origin([*node; 16])).collect()),
        ..SiteView::default()
    };
    let sum = |Merged { pane, .. }| (pane.end.0 / SECOND, pane.aggregate("power", "sum").expect("a sum"));
    panes.news(now, &site).into_iter().map(sum).collect()
}

#[test]
fn a_pane_waits_for_the_nodes_that_had_a_part_before() {
    let panes = &mut SitePanes::new(spec(), Origin([0; 16]));
    assert_eq!(step(panes, 1, &[1, 2], 0, &[0, 1]), []);
    assert_eq!(step(panes, 1, &[1, 2], 0, &[2]), [(1, 120.0)]);
    assert_eq!(step(panes, 2, &[1, 2], 1, &[0, 1]), []);
    assert_eq!(step(panes, 9, &[1, 2], 2, &[0, 1]), []);
    assert_eq!(step(panes, 9, &[1, 2], 1, &[2, 2]), [(2, 120.0)]);
    assert_eq!(step(panes, 13, &[1], 2, &[]), [(3, 80.0)], "a node that is down is awaited briefly");
    assert_eq!(step(panes, 13, &[1], 3, &[0, 1]), [(4, 80.0)], "and not again");
    assert_eq!(step(panes, 20, &[1, 2], 2, &[2]), [(3, 120.0)], "a late part gives a revision");
}

#[test]
fn a_node_without_devices_delays_only_the_first_panes() {
    let panes = &mut SitePanes::new(spec(), Origin([0; 16]));
    assert_eq!(step(panes, 1, &[1, 2], 0, &[1]), []);
    assert_eq!(step(panes, 2, &[1, 2], 1, &[1]), []);
    assert_eq!(step(panes, 4, &[1, 2], 2, &[1]), [(1, 40.0), (2, 40.0), (3, 40.0)]);
}

#[test]
fn two_parts_for_a_failed_node_give_the_same_pane_in_any_order() {
    let of = Whose {
        origin: Origin([1; 16]),
        incarnation: Incarnation(1),
        through: Seq(9),
        epoch: None,
        has_branches: false,
    };
    let merged = |revisions: [u32; 2]| {
        let mut shares = PaneShares::default();
        for revision in revisions {
            let pane = Pane { revision, of: Some(of), ..part(0) };
            shares.take((of.origin, 0), Said { incarnation: of.incarnation, at: of.through, pane });
        }
        shares.merged(&spec(), &Default::default()).expect("a pane")
    };
    assert_eq!(merged([0, 2]), merged([2, 0]));
}
