//! All places answer alike, and as the unfailing node of the [oracle](crate::oracle) does, or say what they lack.

mod limits;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::record::Class;

use super::{
    faults,
    tally::{Findings, Tally},
};
use crate::{
    asking::{Response, shortened},
    evidence::Evidence,
    excuse::{Excuse, Excused},
    oracle::{
        Answer, Input, Place, Taken,
        comparison::{differences, has_only_more, without},
        input::{has_deleted, polled_devices, refused_devices, reporting_devices, untold_devices},
    },
    promise::Promise,
    scenario::Fault,
    verdict::Verdicts,
    world::{clock::epoch, core::Instant},
};

/// A site sends an edit to its cloud within this time.
const SENT_WITHIN_NS: u64 = 5_000_000_000;

/// An answer with which another one is compared.
struct Reference<'a> {
    /// `None`: the unfailing node.
    node: Option<&'a str>,
    response: &'a Response,
}

pub fn check(evidence: &Evidence, verdicts: &mut Verdicts) {
    let scenario = &evidence.scenario;
    let whole_run = (Instant(0), evidence.ended.1);
    for first in scenario.first_nodes().filter(|_| scenario.has_oracle()) {
        let has_lost_all_disks = scenario.mates(first).all(|node| faults::loses_disk(evidence, &node.name, whole_run));
        // Types and devices without events leave a site only with its state.
        let withholds_state =
            scenario.trusts_of(&first.name).iter().any(|trust| !trust.uplink && !trust.classes.contains(&Class::State));
        let references = References::of(evidence, &first.name, verdicts);
        let limits = limits::of_alerts(evidence, &first.name);
        let mut said = Findings::new(Promise::LikeOneNode, &first.name);
        let mut tallies = BTreeMap::<String, Tally>::new();
        for answer in references.complete.iter().copied() {
            let Some(reference) = references.of_answer(answer) else { continue };
            if has_lost_all_disks && answer.asked.entry.is_not_refilled {
                continue;
            }
            said.compared(1);
            let left_out = references.left_out(answer.place);
            for (field, example) in compare(answer, &reference, &left_out) {
                let is_of_state = field.ends_with("/type") || field == "/devices";
                if withholds_state && answer.place == Place::OtherSite && is_of_state {
                    continue;
                }
                let route = answer.asked.entry.question();
                let what = format!("{} {} differs in {field}", route.route(), place(answer.place));
                let excused = limits.iter().find(|limit| limit.accounts_for(&field, answer, &reference, &left_out));
                tallies.entry(what).or_default().add_unless(excused.map(|limit| limit.excused), || example);
            }
        }
        tallies.iter().for_each(|(what, tally)| said.tell_first(tally, &format!("times {what}")));
        said.finish(verdicts);
    }
}

/// The answers about one site.
struct References<'a> {
    evidence: &'a Evidence,
    unfailing: &'a [Answer],
    /// The answers of all places that do not say what they lack, those of the site first.
    complete: Vec<&'a Answer>,
    has_deleted: bool,
    /// The devices that the site still polls, so that each answer about them is that of another moment.
    polled: BTreeSet<String>,
    /// The devices that do not leave the site: unknown ones whose events it has refused, and those that wait for an upgrade.
    only_at_site: BTreeSet<String>,
}

impl<'a> References<'a> {
    fn of(evidence: &'a Evidence, first: &str, verdicts: &Verdicts) -> References<'a> {
        let unfailing = evidence.unfailing.get(first).filter(|_| !may_have_lost_input(evidence, first, verdicts));
        let answers = evidence.witness.oracle.answers.iter();
        let mut complete = Vec::from_iter(answers.filter(|answer| answer.about == first));
        complete.retain(|answer| evidence.node(&answer.node).is_some() && !says_what_it_lacks(answer));
        complete.sort_by_key(|answer| (answer.place != Place::Own, &answer.node));
        let mates = || evidence.nodes.iter().filter(|node| evidence.are_mates(&node.name, first));
        // While retention deletes the events of the run one after the other, each answer of the site is that of another moment.
        if evidence.scenario.leap.is_none() && mates().any(|node| evidence.aged_until(node) >= epoch()) {
            complete.retain(|answer| answer.place != Place::Own);
        }
        References {
            evidence,
            unfailing: unfailing.map_or(&[], Vec::as_slice),
            complete,
            has_deleted: mates().any(has_deleted),
            polled: polled_devices(evidence, first),
            only_at_site: &refused_devices(evidence, first) | &untold_devices(evidence, first),
        }
    }

    /// The devices that are not compared in the answers of a place.
    fn left_out(&self, place: Place) -> BTreeSet<String> {
        let mut devices = self.polled.clone();
        if place != Place::Own {
            devices.extend(self.only_at_site.iter().cloned());
        }
        if place == Place::Cloud {
            devices.extend(reporting_devices(self.evidence));
        }
        devices
    }

    /// The first complete answer is compared with that of the unfailing node, and the others with the first. Other places
    /// keep what a site has deleted, so then only the nodes of one place are compared.
    fn of_answer(&self, answer: &Answer) -> Option<Reference<'a>> {
        let is_comparable = |other: &Answer| !self.has_deleted || self.evidence.are_mates(&other.node, &answer.node);
        let first = self.complete.iter().find(|other| other.asked == answer.asked && is_comparable(other))?;
        if first.node != answer.node {
            return Some(Reference { node: Some(&first.node), response: &first.response });
        }
        let right = self.unfailing.iter().find(|right| right.asked == answer.asked)?;
        Some(Reference { node: None, response: &right.response })
    }
}

fn place(place: Place) -> &'static str {
    match place {
        Place::Own => "at its site",
        Place::OtherSite => "at another site",
        Place::Cloud => "in the cloud",
    }
}

/// Whether a site may have lost an input with a disk, within the limits that the manual states. It has all events if
/// `nothing_lost` has found them.
fn may_have_lost_input(evidence: &Evidence, first: &str, verdicts: &Verdicts) -> bool {
    let has_all_events = verdicts.trials.get(&Promise::NothingLost).is_some_and(|trial| trial.excused_count() == 0);
    let mut of_site = evidence.witness.oracle.taken.iter().filter(|taken| evidence.are_mates(&taken.node, first));
    let has_cloud = evidence.scenario.trusts_of(first).iter().any(|trust| trust.uplink);
    let excuse_of = |taken: &Taken| match taken.input {
        Input::Request(..) | Input::Change(_) => faults::edit_lost_with_disk(evidence, &taken.node, taken.at),
        _ if has_all_events => None,
        _ => faults::event_lost_with_disk(evidence, &taken.node, taken.at),
    };
    // A cloud refills a site that has lost all its disks, with what has reached it.
    let is_refilled = |taken: &Taken, excused: &Excused| {
        let is_edit = matches!(taken.input, Input::Request(..) | Input::Change(_));
        has_cloud && excused.excuse == Excuse::TooManyDisksLost && (!is_edit || has_reached_cloud(evidence, taken))
    };
    of_site.any(|taken| excuse_of(taken).is_some_and(|excused| !is_refilled(taken, &excused)))
}

/// Whether the way to the cloud was free for some time between an edit and the loss of its disk.
fn has_reached_cloud(evidence: &Evidence, taken: &Taken) -> bool {
    let Some((loss, _)) = faults::loss_of(evidence, &taken.node, taken.at) else { return true };
    let mut calm_from = taken.at;
    let others =
        evidence.injections.iter().filter(|other| *other != loss && !matches!(other.fault, Fault::Silence { .. }));
    for (begin, end) in others.map(faults::period) {
        if begin <= calm_from.after(SENT_WITHIN_NS) {
            calm_from = calm_from.max(end.after(faults::LINKS_NS));
        }
    }
    calm_from.after(SENT_WITHIN_NS) < Instant(loss.at_ns)
}

/// By a warning, or by refusing a question that only the site itself can answer.
fn says_what_it_lacks(answer: &Answer) -> bool {
    match &answer.response {
        Response::Given(given) => given["warnings"].as_array().is_some_and(|warnings| !warnings.is_empty()),
        Response::Refused { status, .. } => {
            let is_missing = *status == 404 && answer.asked.entry.needs_finished_shift;
            *status == 503 || answer.place != Place::Own && (is_missing || [400, 409].contains(status))
        }
        Response::NothingFound | Response::Unreached(_) | Response::None(_) => false,
    }
}

/// The fields that differ, each with the question with both answers.
fn compare(
    Answer { node, place, asked, response, .. }: &Answer,
    reference: &Reference<'_>,
    left_out: &BTreeSet<String>,
) -> Vec<(String, String)> {
    let other = reference.node.unwrap_or("one unfailing node");
    let right = reference.response;
    let example = |given: &dyn std::fmt::Display, right: &dyn std::fmt::Display| {
        let body = asked.question.body.as_ref().map(|body| format!(" {}", shortened(body))).unwrap_or_default();
        format!("{}{body}\n  {node} answers {given}\n  {other} answers {right}", asked.question.send)
    };
    match (response, right) {
        (Response::Given(given), Response::Given(right)) => {
            let elsewhere = asked.entry.only_at_site.iter().filter(|_| *place != Place::Own);
            let ignored = Vec::from_iter(asked.entry.ignore.iter().chain(elsewhere).cloned());
            let mut found = differences(&without(given, left_out), &without(right, left_out), &ignored);
            let may_repeat = asked.entry.may_repeat && reference.node.is_none();
            found.retain(|_, (given, right)| !(may_repeat && has_only_more(given, right)));
            let found = found.into_iter();
            found.map(|(field, (given, right))| (field, example(&shortened(&given), &shortened(&right)))).collect()
        }
        (Response::Refused { status, .. }, Response::Refused { status: right, .. }) if status == right => Vec::new(),
        (Response::NothingFound, Response::NothingFound) => Vec::new(),
        _ => vec![("its status".to_owned(), example(response, right))],
    }
}
