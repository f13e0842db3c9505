use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use millpond_core::time::Timestamp;
use proptest::prelude::*;

use super::*;
use crate::{Conventions, Delivery, PayloadDecoder};

const NODES: usize = 3;
const SENDERS: usize = 3;
const FORMS: usize = 8;

/// A payload whose only value is the number of its sender, and the device of its topic.
fn payload(form: usize, sender: usize) -> (String, Option<&'static str>) {
    let separator = ['/', '+', '#'][sender];
    let payload = match form {
        0 => format!("modbus,host=box,slave_id={sender} energy={sender}"),
        1 => format!(r#"{{"name":"modbus","tags":{{"host":"pc-{sender}"}},"fields":{{"power":{sender}}}}}"#),
        2 => format!(r#"[{{"bn":"urn:dev:{sender}:","n":"t","v":{sender}}}]"#),
        3 => format!(r#"{{"PublisherId":"a","Messages":[{{"DataSetWriterId":{sender},"Payload":{{"u":{sender}}}}}]}}"#),
        4 => format!(r#"{{"node":"a","group":"g{sender}","values":{{"i":{sender}}}}}"#),
        5 => format!(r#"{{"GroupName":"g{sender}","Values":{{"f":{sender}}}}}"#),
        6 => format!(r#"{{"device":"press {sender}","force":{sender}}}"#),
        _ => return (format!(r#"{{"device":"hall{separator}saw","speed":{sender}}}"#), None),
    };
    (payload, Some("box"))
}

/// A message that waits for its name.
struct Waiting {
    form: usize,
    sender: usize,
    proposal: Reservation,
    answered: BTreeSet<usize>,
}

#[derive(Default)]
struct Node {
    disk: Vec<Reservation>,
    names: Arc<Names>,
    waiting: Vec<Waiting>,
}

struct Site {
    nodes: [Node; NODES],
    /// The senders whose values each series has.
    series: BTreeMap<(String, String), BTreeSet<String>>,
}

#[derive(Clone, Debug)]
enum Step {
    Send {
        node: usize,
        form: usize,
        sender: usize,
    },
    /// A peer gets the proposals of a node, and answers.
    Ask {
        node: usize,
        peer: usize,
    },
    /// A node stops waiting for its peers.
    Conclude {
        node: usize,
    },
    /// A node gets a peer's rows.
    Merge {
        node: usize,
        peer: usize,
    },
    Restart {
        node: usize,
    },
}

impl Node {
    fn store(&mut self, reservation: Reservation) {
        self.disk.push(reservation);
        self.names.add(reservation);
    }
}

impl Site {
    fn new() -> Site {
        let mut site = Site { nodes: Default::default(), series: BTreeMap::new() };
        (0..NODES).for_each(|node| site.apply(&Step::Restart { node }));
        site
    }

    /// Stores the events of a message, unless it needs a name first.
    fn receive(&mut self, node: usize, form: usize, sender: usize) -> Option<Undecided> {
        let conventions = Conventions::default().with_names(self.nodes[node].names.clone());
        let (payload, device) = payload(form, sender);
        let delivery = Delivery { device, ..Delivery::new(&conventions, Timestamp(0)) };
        let mut decoder = PayloadDecoder::new();
        let mut decoded = decoder.decode(&delivery, &Bytes::from(payload));
        assert_eq!((decoded.rows, &*decoded.rejected), (1, &[][..]), "form {form}");
        if let Some(undecided) = decoded.undecided.pop() {
            return Some(undecided);
        }
        let batch = decoder.finish().remove(0).batch;
        let series = (batch.device(&batch.runs()[0]).to_owned(), batch.shape.metrics()[0].name.to_string());
        self.series.entry(series).or_default().insert(format!("{:?}", batch.columns[0].value(0)));
        None
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Send { node, form, sender } => {
                let Some(undecided) = self.receive(node, form, sender) else { return };
                let proposal = self.nodes[node].names.propose(undecided.key, Stored::default()).expect("undecided");
                self.nodes[node].store(proposal);
                if proposal.stage == Stage::Proposed {
                    self.nodes[node].waiting.push(Waiting { form, sender, proposal, answered: BTreeSet::from([node]) });
                } else {
                    assert_eq!(self.receive(node, form, sender), None);
                }
            }
            Step::Ask { node, peer } => {
                for at in 0..self.nodes[node].waiting.len() {
                    let proposal = self.nodes[node].waiting[at].proposal;
                    self.nodes[peer].store(proposal);
                    for known in self.nodes[peer].names.beside(&[proposal]) {
                        self.nodes[node].store(known);
                    }
                    self.nodes[node].waiting[at].answered.insert(peer);
                }
            }
            Step::Conclude { node } => {
                for Waiting { form, sender, proposal, answered } in std::mem::take(&mut self.nodes[node].waiting) {
                    let has_majority = 2 * answered.len() > NODES;
                    let conclusion = self.nodes[node].names.conclude(proposal.key, Stored::default(), has_majority);
                    self.nodes[node].store(conclusion);
                    assert_eq!(self.receive(node, form, sender), None);
                }
            }
            Step::Merge { node, peer } => {
                let rows = self.nodes[peer].disk.clone();
                let news = Vec::from_iter(rows.into_iter().filter(|row| !self.nodes[node].disk.contains(row)));
                news.into_iter().for_each(|row| self.nodes[node].store(row));
            }
            Step::Restart { node } => {
                let node = &mut self.nodes[node];
                node.names = Arc::new(Names::of_site());
                node.waiting.clear();
                node.disk.iter().for_each(|reservation| node.names.add(*reservation));
            }
        }
    }

    /// Sends a message while all nodes respond.
    fn send(&mut self, node: usize, form: usize, sender: usize) {
        self.apply(&Step::Send { node, form, sender });
        (0..NODES).for_each(|peer| self.apply(&Step::Ask { node, peer }));
        self.apply(&Step::Conclude { node });
    }
}

fn step(form: usize) -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..NODES, 0..SENDERS).prop_map(move |(node, sender)| Step::Send { node, form, sender }),
        3 => (0..NODES, 0..NODES).prop_map(|(node, peer)| Step::Ask { node, peer }),
        2 => (0..NODES).prop_map(|node| Step::Conclude { node }),
        1 => (0..NODES, 0..NODES).prop_map(|(node, peer)| Step::Merge { node, peer }),
        1 => (0..NODES).prop_map(|node| Step::Restart { node }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4000, ..ProptestConfig::default() })]

    #[test]
    fn no_series_has_values_of_two_senders(steps in (0..FORMS).prop_flat_map(|form| prop::collection::vec(step(form), 1..30))) {
        let mut site = Site::new();
        steps.iter().for_each(|step| site.apply(step));
        prop_assert!(site.series.values().all(|senders| senders.len() == 1), "{:?}", site.series);
    }
}

#[test]
fn each_sender_keeps_one_series_at_all_nodes_and_after_restarts() {
    for form in 0..FORMS {
        let mut site = Site::new();
        site.send(0, form, 0);
        (0..NODES).for_each(|node| site.apply(&Step::Merge { node, peer: 0 }));
        for node in 0..NODES {
            site.apply(&Step::Restart { node });
            (0..SENDERS).rev().for_each(|sender| site.send(node, form, sender));
        }
        assert_eq!(site.series.len(), SENDERS, "form {form}: {:?}", site.series);
    }
}

#[test]
fn series_from_before_the_reservations_keep_their_names_whoever_is_heard_first() {
    let names = Names::of_site();
    let [first, second] = ["1", "2"].map(|sender| Key::of_metric("box", "energy", sender));
    names.add(names.propose(second, Stored { plain: true, own: true }).unwrap());
    let stored = Stored { plain: true, own: false };
    assert_eq!(names.propose(first, stored).unwrap().stage, Stage::Proposed);
    names.add(names.conclude(first, stored, false));
    assert_eq!([first, second].map(|key| names.is_owner(key)), [Some(true), Some(false)]);
}

#[test]
fn the_bytes_of_a_key_never_change() {
    let hashes = [device_hash("box").rotate_left(1) ^ device_hash("energy"), device_hash("slave_id=1")];
    assert_eq!(Key::of_metric("box", "energy", "slave_id=1").to_bytes()[..], hashes.map(u64::to_be_bytes).concat());
}
