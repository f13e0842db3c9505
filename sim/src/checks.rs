//! The checkers: one per promise, named after it. They use the observations of the clients ([`crate::witness`]), the
//! injected faults and the journals. They never query a node.
//!
//! | checker | compares |
//! |---|---|
//! | `nothing_lost` | acknowledged readings; journal, dead letters and drop ranges |
//! | `thinned_not_lost` | deleted readings; summaries |
//! | `critical_in_time` | when readings were measured and alerts stored; when they were acknowledged and replicated |
//! | `messages_arrive` | acknowledged messages; what subscribers got |
//! | `status_is_true` | which machines are connected; their retained status at each node |
//! | `recovers` | health, links, acknowledgements, sinks and uplinks after the faults; what a sound site has |
//! | `polls_continue` | readings that a polled server returned; the journal, and faults |
//! | `sinks_get_all` | acknowledged readings; what the receiver of a sink accepted |
//! | `firmware_in_waves` | versions that devices installed; the waves of the rollout |
//! | `updates_are_safe` | the programs that launchers started; the flaw of the new one |
//! | `nothing_twice` | the journal and itself |
//! | `panes_agree` | journaled panes and late events; a model that computes each window separately |
//! | `stays_bounded` | sizes over time; the limits of the configuration |
//! | `alerts_once` | journaled alerts; received notifications, and planned faults of machines |
//! | `health_is_honest` | responses to `/readyz`; faults, refusals and acknowledgements |
//! | `clocks_are_judged` | the errors of clocks; which of them their nodes doubt |
//! | `losses_are_told` | drop ranges and the counters of sinks; the record of losses |
//! | `converges` | the journals and replicas of a site's nodes; each other |
//! | `survivors_continue` | acknowledgements, final events and alerts; which nodes could reach each other |
//! | `no_silent_gaps` | responses to queries; acknowledged readings, and faults |
//! | `like_one_node` | queries, panes, sinks, shared sources, alerts, commands and messages of a site; what its clients sent and got |
//! | `ledger_closes` | the ranges that replicas cover; the original journals |
//! | `nobody_impersonates` | records in replicas; records in the journals of their claimed origins |
//! | `twin_never_lost` | acknowledged changes of twins, devices and rules; the tables of a site's nodes |
//! | `one_answer` | what the machines of plants have published; the responses at every place, and each other |
//! | `assertions_hold` | the answers to a scenario's questions; what it expects, or the same run without faults |
//! | `level_holds` | confirmations of an upgrade; the format levels that nodes report |
//! | `keeps_to_terms` | replicas of another site's records; its journals and its sharing policy |
//!
//! | `causal_order` | the results that a cloud node published; its replicas |
//! | `edge_and_cloud_agree` | panes computed from the cloud's replicas; panes computed at a node of the site |
//! | `live_first` | acknowledged readings; when the cloud had them on its disk |
//! | `budget_is_true` | uplink traffic and deletions in an outage; the trust file's limits and the node's forecast |
//! | `once_in_the_lake` | the cloud's archive; its replicas, the sites' journals and its responses |
//! | `instructions_arrive` | what was sent to a cloud, what devices got, and what the nodes say at the end |
//! | `canary_first` | the rollouts that a cloud reports and the rules that nodes report; the journals' alerts |
//!
//! `ledger_closes` also compares the records in a cloud with the journals of the sites that deliver to it ([`cloud`]).
//!
//! A site's nodes also keep the first three together ([`site`]): a reading may be in any one journal, but only one.
//!
//! Each checker counts what it compares. No fault turns one off: it may [excuse](crate::excuse) single items that a fault
//! has touched ([`faults`]). Standard deviations, quantiles, and session windows by type or node are not compared.

mod alerts_once;
mod assertions;
mod bits;
mod calm;
mod clocks_are_judged;
mod cloud;
mod connectors;
mod critical_in_time;
mod expected;
mod faults;
mod firmware;
mod health_is_honest;
mod history;
mod journal;
mod keeps_to_terms;
mod letters;
mod losses_are_told;
mod messages_arrive;
mod model;
mod modelled;
mod names;
mod nothing_lost;
mod nothing_twice;
mod one_answer;
mod oracle;
mod outages;
mod panes;
mod panes_agree;
mod places;
mod plan;
mod site;
mod status_is_true;
mod stays_bounded;
mod tally;
#[cfg(test)]
mod tests;
mod thinned_not_lost;
mod updates;

use std::collections::BTreeSet;

use crate::{
    evidence::{Evidence, NodeEvidence},
    promise::Promise,
    verdict::Verdicts,
};
pub use expected::store_failures;
use journal::Journal;
pub use modelled::{checkable, unjudged};
use panes::Panes;
pub use places::places_of;
use tally::Findings;

/// Counts of what the journals of all nodes contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalCounts {
    /// Events in the journals.
    pub stored: u64,
    /// Dead letters, including those deleted to make space for newer ones.
    pub dead_letters: u64,
    /// Drop ranges, and the number of events that they cover.
    pub receipts: u64,
    pub dropped: u64,
    /// Events that rollups of hours have.
    pub rolled_up: u64,
    /// Distinct panes, not counting revisions, and how many were compared with the model.
    pub panes: u64,
    pub panes_compared: u64,
    /// Journaled late events.
    pub late: u64,
    /// Alerts that fired.
    pub alerts: u64,
    /// Readings that two nodes of a site stored, because the second could not know of the first.
    pub stored_again: u64,
    /// The latest epoch of a document of a site.
    pub epoch: u32,
    /// Parts of records of other sites.
    pub of_other_sites: u64,
    /// Records in both the cloud and a site; results that the cloud published; panes that both report.
    pub in_cloud: u64,
    pub given: u64,
    pub agreed: u64,
    /// Readings that reached the cloud before older ones.
    pub live_beside_backlog: u64,
    /// How often a node deleted events that its cloud does not have.
    pub undelivered: u64,
    /// Readings in archives of clouds.
    pub archived: u64,
    /// Notifications that a receiver accepted more than once.
    pub repeated_notifications: u64,
}

/// Checks the scenario's promises and its expectations.
pub fn check(evidence: &Evidence) -> (Verdicts, JournalCounts) {
    let scenario = &evidence.scenario;
    let mut verdicts = Verdicts::default();
    let mut found = JournalCounts::default();
    for node in &evidence.nodes {
        check_node(node, evidence, &mut found, &mut verdicts);
    }
    for node in scenario.nodes.iter().filter(|_| scenario.checks(Promise::MessagesArrive)) {
        let mut said = Findings::new(Promise::MessagesArrive, &node.name);
        messages_arrive::messages(&node.name, evidence, &mut said);
        said.finish(&mut verdicts);
    }
    let sites: BTreeSet<&str> = evidence.nodes.iter().filter_map(|node| evidence.site_of(node)).collect();
    for name in sites {
        site::check(name, evidence, &mut found, &mut verdicts);
    }
    if scenario.checks(Promise::KeepsToTerms) {
        found.of_other_sites = keeps_to_terms::check(evidence, &mut verdicts);
    }
    if scenario.checks(Promise::OneAnswer) {
        one_answer::check(evidence, &mut verdicts);
    }
    if let Some(spec) = scenario.update.as_ref().filter(|_| scenario.checks(Promise::UpdatesAreSafe)) {
        let mut said = Findings::new(Promise::UpdatesAreSafe, "");
        updates::check(spec, evidence, &mut said);
        said.finish(&mut verdicts);
    }
    if let Some(recovery) = evidence.recovery.as_ref().filter(|_| scenario.checks(Promise::Recovers)) {
        let mut said = Findings::new(Promise::Recovers, "");
        said.compared(recovery.compared);
        recovery.pending.iter().for_each(|pending| said.say(pending.clone()));
        said.finish(&mut verdicts);
    }
    cloud::check(evidence, &mut found, &mut verdicts);
    oracle::check(evidence, &mut verdicts);
    assertions::check(evidence, &mut verdicts);
    verdicts.broken.extend(expected::check(evidence, &found));
    (verdicts, found)
}

fn check_node(node: &NodeEvidence, evidence: &Evidence, found: &mut JournalCounts, verdicts: &mut Verdicts) {
    let findings = |promise| Findings::new(promise, &node.name);
    let read = || -> Result<(Journal, Panes), String> {
        let reader = node.reader().map_err(str::to_owned)?;
        let journal = Journal::read(&reader, node, evidence)?;
        let panes = Panes::read(&reader, &node.config, evidence)?;
        Ok((journal, panes))
    };
    let read = read();
    match &read {
        Ok((journal, panes)) => {
            found.stored += journal.events;
            found.rolled_up += journal.rolled_up;
            found.dead_letters += journal.letters_ever();
            found.receipts += journal.receipts.len() as u64;
            found.dropped += journal.dropped_events();
            found.panes += panes.rows.len() as u64;
            found.late += panes.late.len() as u64;
            found.alerts += journal.alerts_fired(node, evidence);
        }
        Err(why) => {
            let mut said = findings(Promise::NothingLost);
            said.say(format!("the journal cannot be read: {why}"));
            said.finish(verdicts);
        }
    }
    for promise in &evidence.scenario.promises {
        let mut said = findings(*promise);
        match (promise, &read) {
            (Promise::StaysBounded, read) => {
                stays_bounded::check(node, read.as_ref().ok().map(|(journal, _)| journal), evidence, &mut said);
            }
            (Promise::MessagesArrive, _) => messages_arrive::commands(&node.name, evidence, &mut said),
            (Promise::HealthIsHonest, _) => health_is_honest::check(node, evidence, &mut said),
            (Promise::CriticalInTime, _) => critical_in_time::check(node, evidence, &mut said),
            (Promise::FirmwareInWaves, _) => firmware::check(&node.name, evidence, &mut said),
            (Promise::StatusIsTrue, _) => status_is_true::check(&node.name, evidence, &mut said),
            (Promise::ClocksAreJudged, _) => clocks_are_judged::check(node, evidence, &mut said),
            (_, Err(_)) => {}
            (Promise::LossesAreTold, Ok((journal, _))) => {
                losses_are_told::check(node, journal, &evidence.scenario, &mut said)
            }
            (Promise::PollsContinue, Ok((journal, _))) => {
                connectors::polls_continue(node, journal, evidence, &mut said)
            }
            (Promise::SinksGetAll, Ok((journal, _))) => connectors::sinks_get_all(node, journal, evidence, &mut said),
            (Promise::NothingLost, Ok((journal, _))) => nothing_lost::check(node, journal, evidence, &mut said),
            (Promise::ThinnedNotLost, Ok((journal, _))) => thinned_not_lost::check(node, journal, evidence, &mut said),
            (Promise::NothingTwice, Ok((journal, panes))) => nothing_twice::check(journal, panes, &mut said),
            (Promise::PanesAgree, Ok((journal, panes))) => {
                found.panes_compared += panes_agree::check(node, journal, panes, evidence, &mut said);
            }
            (Promise::AlertsOnce, Ok((journal, _))) => {
                found.repeated_notifications += alerts_once::check(node, journal, evidence, &mut said);
            }
            // Promises of sites and clouds.
            (
                Promise::Converges
                | Promise::SurvivorsContinue
                | Promise::NoSilentGaps
                | Promise::HistoryHasCopies
                | Promise::CorrectionsHold
                | Promise::ShiftsAgree
                | Promise::WithdrawalWins
                | Promise::OpenOrShelved
                | Promise::SitesFollow
                | Promise::OneAnswer
                | Promise::LevelHolds
                | Promise::LikeOneNode
                | Promise::LedgerCloses
                | Promise::NobodyImpersonates
                | Promise::TwinNeverLost
                | Promise::KeepsToTerms
                | Promise::CausalOrder
                | Promise::EdgeAndCloudAgree
                | Promise::LiveFirst
                | Promise::BudgetIsTrue
                | Promise::OnceInTheLake
                | Promise::InstructionsArrive
                | Promise::CanaryFirst
                | Promise::UpdatesAreSafe
                | Promise::AssertionsHold
                | Promise::Recovers,
                Ok(_),
            ) => {}
        }
        said.finish(verdicts);
    }
}
