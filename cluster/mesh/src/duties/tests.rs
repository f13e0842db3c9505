use super::*;

/// Three nodes that all offer the same duties.
struct Site {
    now: Mono,
    nodes: Vec<Duties>,
    offered: BTreeSet<Duty>,
}

fn origin(at: usize) -> Origin {
    Origin([at as u8 + 1; 16])
}

fn meter(name: &str) -> Duty {
    Duty::new(Duty::SOURCE, name)
}

impl Site {
    fn new(offered: impl IntoIterator<Item = Duty>) -> Site {
        Site {
            now: Mono(0),
            nodes: (0..3).map(|at| Duties::new(origin(at))).collect(),
            offered: offered.into_iter().collect(),
        }
    }

    /// Runs the nodes of each side for a second. Those on no side are down.
    fn run(&mut self, sides: &[&[usize]]) {
        for _ in 0..10 {
            for (side, at) in sides.iter().flat_map(|side| side.iter().map(move |at| (*side, *at))) {
                let live: Vec<Origin> = side.iter().filter(|peer| **peer != at).map(|peer| origin(*peer)).collect();
                self.nodes[at].review(self.now, &self.offered, Some(&live));
                let report = self.nodes[at].report(origin(at)).unwrap();
                side.iter().for_each(|peer| self.nodes[*peer].heard(report.clone()));
            }
            self.now = self.now.after(Span::from_millis(100));
        }
    }

    fn holders(&self, duty: &Duty) -> Vec<usize> {
        (0..3).filter(|at| self.nodes[*at].held().contains_key(duty)).collect()
    }

    fn holder(&self, duty: &Duty) -> usize {
        let [holder] = self.holders(duty)[..] else { panic!("{duty:?} has the holders {:?}", self.holders(duty)) };
        holder
    }
}

const ALL: &[&[usize]] = &[&[0, 1, 2]];

fn without(node: usize) -> Vec<usize> {
    (0..3).filter(|at| *at != node).collect()
}

#[test]
fn each_duty_has_one_holder_and_all_nodes_get_some() {
    let mut site = Site::new((0..30).map(|number| meter(&format!("meter-{number}"))));
    site.run(ALL);
    assert_eq!(site.offered.iter().map(|duty| site.holder(duty)).collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn a_duty_moves_when_its_holder_is_down_and_stays_when_that_returns() {
    let (duty, mut site) = (meter("m"), Site::new([meter("m")]));
    site.run(ALL);
    let first = site.holder(&duty);
    site.nodes[first] = Duties::new(origin(first));
    site.run(&[&without(first)]);
    let second = site.holder(&duty);
    site.run(ALL);
    assert!(second != first && site.holder(&duty) == second);
}

#[test]
fn both_sides_of_a_partition_hold_a_duty_until_it_heals() {
    let (duty, mut site) = (meter("m"), Site::new([meter("m")]));
    site.run(ALL);
    let first = site.holder(&duty);
    site.run(&[&[first], &without(first)]);
    assert_eq!(site.holders(&duty).len(), 2);
    site.run(ALL);
    assert_eq!(site.holder(&duty), first);
}

#[test]
fn each_node_tries_a_duty_once_and_the_last_one_keeps_it() {
    let (duty, mut site) = (meter("m"), Site::new([meter("m")]));
    let mut tried = BTreeSet::new();
    for can_pass in [true, true, false] {
        site.run(ALL);
        let holder = site.holder(&duty);
        assert!(tried.insert(holder) && site.nodes[holder].held()[&duty].can_pass == can_pass);
        site.nodes[holder].pass(site.now, &duty);
    }
    site.run(ALL);
    assert_eq!(site.holders(&duty).len(), 1);
}

#[test]
fn a_duty_goes_to_the_node_that_can_do_it_also_when_that_has_failed_at_it_before() {
    let duty = meter("m");
    let mut site = Site::new([duty.clone()]);
    for _ in 0..3 {
        site.run(ALL);
        let holder = site.holder(&duty);
        site.nodes[holder].pass(site.now, &duty);
    }
    site.nodes.iter_mut().for_each(|node| node.set_unable([duty.clone()].into()));
    site.run(ALL);
    let last = site.holder(&duty);
    for able in without(last) {
        site.nodes[able].set_unable(BTreeSet::new());
        site.run(ALL);
        assert_eq!(site.holder(&duty), able);
        site.nodes[able].set_unable([duty.clone()].into());
    }
}

#[test]
fn a_new_device_behind_a_gateway_goes_to_the_node_that_polls_the_others() {
    let behind = |name| Duty { group: 7, ..meter(name) };
    let mut site = Site::new([behind("a")]);
    site.run(ALL);
    let first = site.holder(&behind("a"));
    site.nodes[first] = Duties::new(origin(first));
    site.run(&[&without(first)]);
    site.offered.insert(behind("b"));
    site.run(ALL);
    assert_eq!(site.holder(&behind("b")), site.holder(&behind("a")));
}

#[test]
fn each_box_polls_its_own_serial_port_and_nothing_else_is_taken_before_peers_were_heard() {
    let serial = Duty { is_of_box: true, ..meter("serial") };
    let mut site = Site::new([serial.clone(), meter("m")]);
    site.nodes[0].review(Mono(0), &site.offered, None);
    site.nodes[0].review(Mono(0).after(HEARING), &site.offered, None);
    assert_eq!(Vec::from_iter(site.nodes[0].held().into_keys()), std::slice::from_ref(&serial));
    site.run(ALL);
    assert_eq!(site.holders(&serial), [0, 1, 2]);
}

#[test]
fn a_node_knows_the_receivers_of_its_peers_and_prefers_a_live_peer() {
    let mut site = Site::new([Duty::new(Duty::RECEIVER, "pager"), meter("main")]);
    site.run(&[&[0, 1, 2]]);
    let offered = |live: &[Origin]| Vec::from_iter(site.nodes[0].offered_by_peers(Duty::RECEIVER, live));
    assert_eq!(offered(&[origin(2)]), [("pager".to_owned(), origin(2))]);
    assert_eq!(offered(&[origin(1)]), [("pager".to_owned(), origin(1))]);
    assert_eq!(offered(&[]), [("pager".to_owned(), origin(1))]);
}
