//! The periods in which a node was unreachable, including the time to reconnect.

use super::faults::{self, LINKS_NS, Period};
use crate::{
    evidence::{Evidence, NodeEvidence},
    scenario::Fault,
    world::core::Instant,
};

/// Each with the kind of fault that caused it.
pub struct Outages(Vec<(Period, &'static str)>);

impl Outages {
    pub fn of(node: &NodeEvidence, evidence: &Evidence) -> Outages {
        let cause = |until: Instant| {
            let own = faults::during(evidence, (Instant(0), until), |fault| fault.node() == Some(&*node.name));
            own.map_or("start", |injection| injection.fault.name())
        };
        let mut all = Vec::new();
        let mut down = Instant(0);
        for (begin, end) in &node.up {
            all.push(((down, begin.after(LINKS_NS)), cause(down)));
            down = *end;
        }
        // The shutdown at the end of the run is no outage.
        if down < evidence.stopped() {
            all.push(((down, Instant(u64::MAX)), cause(down)));
        }
        for injection in &evidence.injections {
            let cuts = match &injection.fault {
                Fault::Partition { node: of, whom, .. } => *of == node.name || whom.as_ref() == Some(&node.name),
                other => other.node() == Some(&*node.name) && faults::parts(other, &node.name, ""),
            };
            if cuts {
                let (from, to) = faults::period(injection);
                all.push(((from, to.after(LINKS_NS)), injection.fault.name()));
            }
        }
        Outages(all)
    }

    /// The cause of an outage at some time in the period.
    pub fn during(&self, (from, to): Period) -> Option<&'static str> {
        self.0.iter().rev().find(|((begin, end), _)| *begin <= to && from <= *end).map(|(_, fault)| *fault)
    }
}
