//! The readings of one machine, as each place lists them.

use std::collections::BTreeMap;

use millpond_core::time::Timestamp;
use serde_json::Value;

use super::{Found, items, points, response, warns};
use crate::{
    checks::tally::stamp,
    excuse::Excused,
    witness::plant::{LISTED, Look, Published, Question},
    world::core::Instant,
};

/// The excuse for the loss of what a node has acknowledged at some time.
pub(super) type Lost<'a> = &'a dyn Fn(&str, Instant) -> Option<Excused>;

struct List<'a> {
    look: &'a Look,
    readings: BTreeMap<i64, &'a Value>,
    warns: bool,
    is_corrected: bool,
}

pub(super) fn check(looks: &[&Look], published: Option<&[Published]>, lost: Lost<'_>, found: &mut Found) {
    for tag in LISTED {
        let lists = Vec::from_iter(looks.iter().filter_map(|look| read(look, tag, found)));
        if let Some(published) = published {
            let sent = published.iter().filter(|message| message.tags.contains_key(tag));
            let sent = BTreeMap::from_iter(sent.map(|message| (1000 * message.second, message)));
            lists.iter().filter(|list| !list.is_corrected).for_each(|list| is_as_sent(list, &sent, tag, found));
            is_somewhere(&lists, &sent, tag, lost, found);
        }
    }
}

fn name(tag: &str, ms: i64) -> String {
    format!("{tag} of {}", stamp(Timestamp::from_millis(ms)))
}

fn is_same(one: &Value, other: &Value) -> bool {
    one == other || one.is_number() && one.as_f64() == other.as_f64()
}

fn read<'a>(look: &'a Look, tag: &'static str, found: &mut Found) -> Option<List<'a>> {
    let response = response(look, Question::List(tag))?;
    let mut readings = BTreeMap::new();
    for (ms, value) in points(response) {
        found.compared += 1;
        match readings.insert(ms, value) {
            Some(other) if other.is_string() != value.is_string() => {
                found.add(look, "resent readings count as text and as number", &name(tag, ms));
                found.doubled.insert(look.machine.clone());
            }
            Some(_) if !found.doubled.contains(&look.machine) => {
                found.add(look, "readings are listed twice", &name(tag, ms))
            }
            _ => {}
        }
    }
    let is_corrected = items(&response["corrections"]).next().is_some();
    Some(List { look, readings, warns: warns(response), is_corrected })
}

fn is_as_sent(list: &List<'_>, sent: &BTreeMap<i64, &Published>, tag: &str, found: &mut Found) {
    let mut was_listed_as_sent = None;
    for (ms, listed) in &list.readings {
        let Some(sent) = sent.get(ms).map(|message| &message.tags[tag]) else {
            found.add(list.look, "readings that were never sent are listed", &name(tag, *ms));
            continue;
        };
        let what = if is_same(sent, listed) {
            // Only the readings of the present are sent in the order of their times.
            was_listed_as_sent = (*ms >= 1000 * list.look.times.start).then_some(sent);
            continue;
        } else if !(sent.is_string() && listed.is_number()) {
            "readings are not as they were sent"
        } else if was_listed_as_sent == Some(sent) {
            "texts that were text before have become numbers"
        } else {
            "texts are taken for numbers"
        };
        found.add(list.look, what, &format!("{} is {listed} for {sent}", name(tag, *ms)));
    }
}

fn is_somewhere(lists: &[List<'_>], sent: &BTreeMap<i64, &Published>, tag: &str, lost: Lost<'_>, found: &mut Found) {
    let Some(silent) = lists.iter().find(|list| !list.warns) else { return };
    for (ms, message) in sent.iter().filter(|(ms, _)| lists.iter().all(|list| !list.readings.contains_key(ms))) {
        let Some((node, acked)) = &message.acked else { continue };
        found.compared += 1;
        found.incomplete.insert(silent.look.machine.clone());
        found.tally("acknowledged readings are in no list".to_owned()).add_unless(lost(node, *acked), || {
            format!("{} by {node}, {}, and {} does not warn", silent.look.machine, name(tag, *ms), silent.look.node)
        });
    }
}
