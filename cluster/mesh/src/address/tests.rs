use proptest::{collection::vec, prelude::*};

use super::*;

const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 100);
const MAJORITY: Standing = Standing { has_duty: true, has_majority: true };
const MINORITY: Standing = Standing { has_duty: true, has_majority: false };
const STANDBY: Standing = Standing { has_duty: false, has_majority: true };

/// Machines at one switch. Each responds to requests while it has the address.
struct Network {
    now: Mono,
    keepers: Vec<Keeper>,
    has_address: Vec<bool>,
    /// Machines hear each other only within one part.
    parts: Vec<u8>,
}

fn station(at: usize) -> Station {
    Station { hardware: [at as u8 + 1; 6], ip: Ipv4Addr::new(10, 0, 0, at as u8 + 1) }
}

impl Network {
    fn new() -> Network {
        let keepers = (0..3).map(|at| Keeper::new(station(at), ADDRESS)).collect();
        Network { now: Mono(0), keepers, has_address: vec![false; 3], parts: vec![0; 3] }
    }

    /// Only the machines that have a standing run a node.
    fn run(&mut self, seconds: i64, standings: &[Standing]) {
        for _ in 0..seconds * 4 {
            self.now = self.now.after(TICK);
            for (at, standing) in standings.iter().enumerate() {
                let mut effects = Vec::new();
                self.keepers[at].tick(self.now, *standing, &mut effects);
                self.carry_out(at, effects);
            }
        }
    }

    fn carry_out(&mut self, at: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Hold => self.has_address[at] = true,
                Effect::Release => self.has_address[at] = false,
                Effect::Broadcast(packet) => self.broadcast(at, &packet),
            }
        }
    }

    fn broadcast(&mut self, from: usize, packet: &[u8]) {
        let is_announcement = decode(packet).is_some_and(|(sender, _)| sender.ip == ADDRESS);
        for to in Vec::from_iter((0..3).filter(|to| *to != from && self.parts[*to] == self.parts[from])) {
            if self.has_address[to] && !is_announcement {
                self.hear(from, &request(Station { ip: ADDRESS, ..station(to) }, station(from).ip));
            }
            self.hear(to, packet);
        }
    }

    fn hear(&mut self, at: usize, packet: &[u8]) {
        let mut effects = Vec::new();
        self.keepers[at].heard(self.now, packet, &mut effects);
        self.carry_out(at, effects);
    }

    fn holders(&self) -> Vec<usize> {
        (0..3).filter(|at| self.has_address[*at]).collect()
    }
}

#[test]
fn the_survivor_of_two_takes_the_address_within_a_second() {
    let mut network = Network::new();
    network.run(1, &[MINORITY]);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn one_of_two_leaves_the_address_to_a_peer_that_still_responds() {
    let mut network = Network::new();
    network.run(2, &[MAJORITY, STANDBY]);
    network.run(30, &[MINORITY, MINORITY]);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn a_majority_takes_the_address_from_a_node_that_is_cut_off_from_its_site() {
    let mut network = Network::new();
    network.run(2, &[STANDBY, STANDBY, MAJORITY]);
    network.run(2, &[MAJORITY, STANDBY, MINORITY]);
    assert_eq!(network.holders(), [0]);
}

#[test]
fn the_address_of_another_machine_is_reported_and_not_taken_until_that_is_off() {
    let mut network = Network::new();
    network.has_address[2] = true;
    network.run(20, &[MAJORITY]);
    assert_eq!(network.holders(), [2]);
    assert_eq!(network.keepers[0].rival(), Some(station(2).hardware));
    network.has_address[2] = false;
    network.run(10, &[MAJORITY]);
    assert_eq!(network.holders(), [0]);
    assert_eq!(network.keepers[0].rival(), None);
}

#[test]
fn a_holder_that_has_stalled_asks_again() {
    let mut network = Network::new();
    network.run(2, &[MAJORITY]);
    network.now = network.now.after(LEASE);
    network.has_address = vec![false, true, false];
    network.run(5, &[MAJORITY]);
    assert_eq!(network.holders(), [1]);
}

#[test]
fn a_probe_has_the_bytes_of_rfc_5227() {
    let probe = request(Station { hardware: [2, 0, 0, 0, 0, 9], ip: Ipv4Addr::UNSPECIFIED }, ADDRESS);
    assert_eq!(hex::encode(probe), "0001080006040001020000000009000000000000000000000a000064");
}

/// At most one node has both the duty and a majority.
fn standings() -> impl Strategy<Value = Vec<Standing>> {
    (vec(any::<bool>(), 3), 0..5usize).prop_map(|(duties, majority)| {
        let standing = |(at, has_duty)| Standing { has_duty, has_majority: at == majority };
        duties.into_iter().enumerate().map(standing).collect()
    })
}

proptest! {
    #[test]
    fn each_part_of_a_network_ends_with_one_holder(steps in vec((standings(), vec(0..2u8, 3), 0..6i64), 1..8)) {
        let mut network = Network::new();
        for (standings, parts, seconds) in &steps {
            network.parts.clone_from(parts);
            network.run(*seconds, standings);
        }
        let (standings, parts, _) = &steps[steps.len() - 1];
        network.run(10, standings);
        let holders = network.holders();
        for part in 0..2 {
            let wanting = Vec::from_iter((0..3).filter(|at| parts[*at] == part && standings[*at].has_duty));
            let holding = Vec::from_iter(holders.iter().copied().filter(|at| parts[*at] == part));
            prop_assert_eq!(holding.len(), wanting.len().min(1));
            if let Some(majority) = wanting.iter().find(|at| standings[**at].has_majority) {
                prop_assert_eq!(holding, [*majority]);
            }
        }
        network.run(30, standings);
        prop_assert_eq!(network.holders(), holders, "it stays");
    }

    #[test]
    fn no_packet_takes_the_address_from_a_majority(has_header: bool, rest in vec(any::<u8>(), 0..60)) {
        let mut network = Network::new();
        network.run(2, &[MAJORITY]);
        network.hear(0, &[if has_header { &HEADER[..] } else { &[] }, &rest].concat());
        prop_assert_eq!(network.holders(), [0]);
    }
}
