//! In the end, each node has the retained status that fits each machine: online if it is connected, or else its will.

use super::{
    faults,
    tally::{Example, Findings, Tally},
};
use crate::{
    evidence::Evidence,
    floor::machine_id,
    follow::Subject,
    witness::{Machine, Presence},
};

/// A status that is this old has reached all nodes. A will takes one and a half keep-alives, and the time to find that
/// a node is down.
const SETTLED_NS: u64 = 40_000_000_000;

pub fn check(node: &str, evidence: &Evidence, said: &mut Findings) {
    let mut online = Tally::default();
    let mut offline = Tally::default();
    let mut missing = Tally::default();
    for (group, presence) in evidence.witness.presences.iter().enumerate() {
        let Some(seen) = presence.seen.get(node) else { continue };
        let Some(seen) = seen else {
            said.say("a new client could not subscribe in the end".to_owned());
            continue;
        };
        for (number, machine) in presence.machines.iter().enumerate() {
            let Some(is_online) = settled_status(machine, presence) else { continue };
            let Some((login, announced)) = machine.logins.last().zip(machine.announced.last()) else { continue };
            let client = machine_id(group, number);
            let example =
                || Example::about(Subject::Session(client.clone()), format!("{client}, last at {}", login.node));
            let excused = faults::lost_with_disk(evidence, &login.node, *announced).filter(|_| !is_online);
            said.compared(1);
            match seen.get(&number) {
                Some(shown) if *shown == is_online => {}
                Some(true) => online.add_unless(excused, example),
                Some(false) => offline.add(example),
                None => missing.add_unless(excused, example),
            }
        }
    }
    said.tell(&online, "machines that have left are shown as online");
    said.tell(&offline, "connected machines are shown as offline");
    said.tell(&missing, "machines have no status");
}

/// Whether the machine was online during the last look. `None`: that had changed shortly before, or was not acknowledged.
fn settled_status(machine: &Machine, presence: &Presence) -> Option<bool> {
    let login = machine.logins.iter().rfind(|login| login.at <= presence.looked)?;
    if login.ended.after(SETTLED_NS) <= presence.looked {
        return Some(false);
    }
    let announced = machine.announced.iter().find(|announced| **announced >= login.at)?;
    (announced.after(SETTLED_NS / 4) <= presence.looked && login.ended > presence.looked.after(SETTLED_NS / 4))
        .then_some(true)
}
