//! An upgraded site stays at the previous format level until someone confirms the upgrade or its trial ends. Then all its
//! nodes reach the top, and none falls back while it has its disk.

use millpond_core::level::{Level, TRIAL};

use super::Site;
use crate::{
    checks::{
        faults,
        tally::{Findings, Tally, at},
    },
    witness::LevelLook,
};

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let evidence = site.evidence;
    let looks = Vec::from_iter(evidence.witness.levels.iter().filter(|look| site.has(&look.node)));
    let is_upgraded = evidence.scenario.nodes.iter().filter(|spec| site.has(&spec.name)).all(|spec| spec.upgraded);
    let is_top = |look: &LevelLook| look.level == Some(Level::TOP.0.into());
    let mut early = Tally::default();
    let mut low = Tally::default();
    for (number, look) in looks.iter().enumerate().filter(|(_, look)| look.level.is_some()) {
        said.compared(1);
        let so_far = &looks[..=number];
        let example = || format!("{} at {}", look.node, at(look.at));
        if is_top(look) {
            if is_upgraded && look.at.0 < TRIAL.0 as u64 && !so_far.iter().any(|look| look.confirms) {
                early.add(example);
            }
            continue;
        }
        let tells = |earlier: &LevelLook| {
            let has_disk = !faults::loses_disk(evidence, &earlier.node, (earlier.at, look.at));
            is_top(earlier) && has_disk && (look.is_last || earlier.node == look.node)
        };
        if look.confirms || so_far.iter().any(|earlier| tells(earlier)) {
            low.add(example);
        }
    }
    said.tell(&early, "times a level was raised that no one had confirmed");
    said.tell(&low, "times a node was below a confirmed level");
}
