//! Every place answers as the unfailing node of the [oracle](crate::oracle) does, or says what it lacks.

use std::collections::BTreeMap;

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
        comparison::{differences, has_only_more},
        known,
    },
    promise::Promise,
    verdict::Verdicts,
};

pub fn check(evidence: &Evidence, verdicts: &mut Verdicts) {
    for (first, unfailing) in &evidence.unfailing {
        let scenario = &evidence.scenario;
        let run = known::Run {
            faults: evidence.injections.iter().map(|injection| injection.fault.name()).collect(),
            is_only_box: scenario.nodes.iter().filter(|node| evidence.are_mates(&node.name, first)).count() == 1,
            scenario: toml::to_string(scenario).expect("a trace has it too"),
        };
        let mut said = Findings::new(Promise::LikeOneNode, first);
        let mut tallies = BTreeMap::<String, Tally>::new();
        let excused = lost(evidence, first, verdicts);
        for answer in evidence.witness.oracle.answers.iter().filter(|answer| answer.about == *first) {
            let Some(right) = unfailing.iter().find(|right| right.asked == answer.asked) else { continue };
            if evidence.node(&answer.node).is_none() || says_what_it_lacks(answer) {
                continue;
            }
            said.compared(1);
            for (field, example) in compare(answer, &right.response) {
                let route = answer.asked.entry.question();
                let what = format!("{} {} differs in {field}", route.route(), place(answer.place));
                match known::of(&what, &example, &run).filter(|_| excused.is_none()) {
                    Some(finding) => *verdicts.known.entry(finding.name.clone()).or_default() += 1,
                    None => tallies.entry(what).or_default().add_unless(excused, || example),
                }
            }
        }
        tallies.iter().for_each(|(what, tally)| said.tell_first(tally, &format!("times {what}")));
        said.finish(verdicts);
    }
}

fn place(place: Place) -> &'static str {
    match place {
        Place::Own => "at its site",
        Place::OtherSite => "at another site",
        Place::Cloud => "in the cloud",
    }
}

/// The excuse for the loss of an input that a site has acknowledged. Events need none if `nothing_lost` has found them all.
fn lost(evidence: &Evidence, first: &str, verdicts: &Verdicts) -> Option<Excused> {
    let has_all_events = verdicts.trials.get(&Promise::NothingLost).is_some_and(|trial| trial.excused_count() == 0);
    let of_site = evidence.witness.oracle.taken.iter().filter(|taken| evidence.are_mates(&taken.node, first));
    let has_cloud = evidence.scenario.trusts_of(first).iter().any(|trust| trust.uplink);
    let excuse_of = |taken: &Taken| match taken.input {
        Input::Request(..) => faults::edit_lost_with_disk(evidence, &taken.node, taken.at),
        _ if has_all_events => None,
        _ => faults::event_lost_with_disk(evidence, &taken.node, taken.at),
    };
    // A cloud refills a site that has lost all its disks.
    of_site.filter_map(excuse_of).find(|excused| !has_cloud || excused.excuse != Excuse::TooManyDisksLost)
}

/// By a warning, or by refusing a question that only the site itself can answer.
fn says_what_it_lacks(answer: &Answer) -> bool {
    match &answer.response {
        Response::Given(given) => given["warnings"].as_array().is_some_and(|warnings| !warnings.is_empty()),
        Response::Refused { status, .. } => {
            let is_missing = *status == 404 && answer.asked.entry.needs_finished_shift;
            *status == 503 || answer.place != Place::Own && (is_missing || [400, 409].contains(status))
        }
        Response::NothingFound | Response::None(_) => false,
    }
}

/// The fields that differ, each with the question with both answers.
fn compare(Answer { node, place, asked, response, .. }: &Answer, right: &Response) -> Vec<(String, String)> {
    let example = |given: &dyn std::fmt::Display, right: &dyn std::fmt::Display| {
        let body = asked.question.body.as_ref().map(|body| format!(" {}", shortened(body))).unwrap_or_default();
        format!("{}{body}\n  {node} answers {given}\n  one unfailing node answers {right}", asked.question.send)
    };
    match (response, right) {
        (Response::Given(given), Response::Given(right)) => {
            let elsewhere = asked.entry.only_at_site.iter().filter(|_| *place != Place::Own);
            let ignored = Vec::from_iter(asked.entry.ignore.iter().chain(elsewhere).cloned());
            let mut found = differences(given, right, &ignored);
            found.retain(|_, (given, right)| !(asked.entry.may_repeat && has_only_more(given, right)));
            let found = found.into_iter();
            found.map(|(field, (given, right))| (field, example(&shortened(&given), &shortened(&right)))).collect()
        }
        (Response::Refused { status, .. }, Response::Refused { status: right, .. }) if status == right => Vec::new(),
        (Response::NothingFound, Response::NothingFound) => Vec::new(),
        _ => vec![("its status".to_owned(), example(response, right))],
    }
}
