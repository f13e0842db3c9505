//! What has become of a rollout at one site, also after it was undone or a later one has come.

use millpond_mesh::definitions::order::Text;

use super::{Rollout, Rollouts};
use crate::uplink::cloud_definitions::{State, name_hash};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateAtSite {
    /// The site has not reported on the rollout yet.
    Waiting,
    Reported(State),
    /// The rollout is undone, and the site still has its definitions. With the problems that keep it from returning.
    Undoing(Vec<String>),
    Undone,
    /// The rollout ended before the site got it.
    Skipped,
    /// The site has the definitions of a later rollout, or gets them next.
    Replaced,
}

impl StateAtSite {
    pub fn name(&self) -> Option<&'static str> {
        Some(match self {
            StateAtSite::Waiting => return None,
            StateAtSite::Reported(state) => state.name(),
            StateAtSite::Undoing(_) => "undoing",
            StateAtSite::Undone => "undone",
            StateAtSite::Skipped => "skipped",
            StateAtSite::Replaced => "replaced",
        })
    }
}

impl Rollouts {
    pub fn state_at(&self, site: &str, rollout: &Rollout) -> StateAtSite {
        let (wanted, wanted_head) = self.wanted(site);
        let reported = self.at(site, rollout.number).and_then(|at| at.state);
        let head = &rollout.plan.head;
        let newest = self.newest(site);
        let is_in_use = wanted_head != head && newest.is_some_and(|node| node.runs == *head);
        if !rollout.step.is_over() {
            return match reported {
                Some(state) => StateAtSite::Reported(state),
                None if wanted <= rollout.number => StateAtSite::Waiting,
                None if is_in_use => StateAtSite::Reported(State::Applied),
                None => StateAtSite::Replaced,
            };
        }
        match reported {
            Some(State::Rejected) => StateAtSite::Reported(State::Rejected),
            Some(_) => StateAtSite::Undoing(Vec::new()),
            None if self.sites.get(site).is_none_or(|site| site.last_order_ms() < rollout.begun_ms) => {
                StateAtSite::Skipped
            }
            None if is_in_use => StateAtSite::Undoing(self.at(site, wanted).unwrap_or_default().problems),
            None => StateAtSite::Undone,
        }
    }

    /// Those of the texts that would cover a definition or an entry of the site. `None` if the site has not reported its own.
    pub fn covering<'a>(&self, site: &str, texts: &'a [Text]) -> Option<Vec<&'a Text>> {
        let own = self.newest(site)?.own.as_ref()?;
        Some(texts.iter().filter(|text| own.contains(&name_hash(&text.kind, &text.name))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uplink::{
        cloud_definitions::Outcome,
        rollout::{Canary, Plan},
    };

    fn report(rollouts: &mut Rollouts, now_ms: i64, site: &str, state: State) {
        let (number, head) = rollouts.wanted(site);
        let problems = if state == State::Rejected { vec!["a problem".to_owned()] } else { Vec::new() };
        let outcome = Outcome { number, head: head.to_owned(), state, problems, ..Outcome::default() };
        rollouts.said(now_ms, site, "north", outcome, &mut Vec::new());
    }

    fn state(rollouts: &Rollouts, site: &str) -> StateAtSite {
        rollouts.state_at(site, rollouts.all().next().unwrap())
    }

    /// The mill has applied rollout 1, which has not reached the forge and is undone.
    fn undone() -> Rollouts {
        let mut rollouts = Rollouts::default();
        for site in ["mill", "forge"] {
            rollouts.site(site, "default");
            rollouts.came(1, site, "north", &mut Vec::new());
            report(&mut rollouts, 1, site, State::Applied);
        }
        let plan = Plan {
            tenant: "default".into(),
            sites: vec!["*".into()],
            head: "a".into(),
            canary: Canary::Site("mill".into()),
            watch_ms: 1000,
            patience_ms: 1000,
            alerts_per_minute: None,
        };
        rollouts.begin(10, plan, &mut Vec::new());
        report(&mut rollouts, 11, "mill", State::Applied);
        rollouts.undo(12, 1, &mut Vec::new()).unwrap();
        rollouts
    }

    #[test]
    fn a_site_has_undone_a_rollout_when_it_has_applied_what_it_had_before() {
        let mut rollouts = undone();
        assert_eq!(state(&rollouts, "forge"), StateAtSite::Skipped);
        assert_eq!(state(&rollouts, "mill"), StateAtSite::Undoing(Vec::new()));
        report(&mut rollouts, 13, "mill", State::Rejected);
        assert_eq!(state(&rollouts, "mill"), StateAtSite::Undoing(vec!["a problem".into()]));
        report(&mut rollouts, 14, "mill", State::Applied);
        assert_eq!(state(&rollouts, "mill"), StateAtSite::Undone);
    }

    #[test]
    fn the_last_report_of_a_failed_node_is_not_the_state_of_its_site() {
        let mut rollouts = undone();
        rollouts.went("mill", "north");
        rollouts.came(13, "mill", "south", &mut Vec::new());
        rollouts.said(13, "mill", "south", Outcome { state: State::Applied, ..Outcome::default() }, &mut Vec::new());
        rollouts.went("mill", "south");
        assert_eq!(state(&rollouts, "mill"), StateAtSite::Undone);
    }
}
