//! The few notices that nodes of version 0.5 send and read, in their form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Code, Missing, Notice};
use crate::{
    clock::datings::Period,
    time::{Span, Timestamp},
};

/// How far the time of an event is taken to be after its acceptance, at a site whose own limit is not known.
const AHEAD_MAX: Span = Span::from_secs(24 * 3600);

/// The notices of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cautions {
    misdated: Vec<Period>,
    cloned: Vec<String>,
    /// Panes lack events that were accepted before this time, in epoch milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    unread_before: Option<i64>,
}

impl Cautions {
    pub fn of<'a>(notices: impl IntoIterator<Item = &'a Notice>) -> Cautions {
        let mut cautions = Cautions::default();
        for notice in notices {
            match notice.code {
                Code::Misdated => cautions.misdated.insert(0, Period { first: notice.times[0], last: notice.times[1] }),
                Code::Cloned => cautions.cloned.push(notice.node.clone()),
                Code::Other if notice.affects.contains(&Missing::Panes) => {
                    cautions.unread_before = cautions.unread_before.max(notice.before);
                }
                Code::Revising | Code::Other => {}
            }
        }
        cautions
    }

    pub fn by_node(notices: &[Notice]) -> BTreeMap<String, Cautions> {
        let of_node = |node: &String| Cautions::of(notices.iter().filter(|notice| notice.node == *node));
        notices.iter().map(|notice| (notice.node.clone(), of_node(&notice.node))).collect()
    }

    pub fn notices(&self, node: &str) -> Vec<Notice> {
        let mut notices = Vec::from_iter(self.cloned.iter().map(|cloned| Notice::of_clone(cloned)));
        if let Some(before) = self.unread_before {
            let time = Timestamp::from_millis(before);
            let text =
                format!("results of {node} from before {time} may be missing: its site cannot read all its records");
            notices.push(Notice::affecting(&[Missing::Panes], node, text).accepted_before(Some(before), AHEAD_MAX));
        }
        notices.extend(self.misdated.iter().rev().map(|period| Notice::of_clock(node, *period)));
        notices
    }

    pub fn is_empty(&self) -> bool {
        *self == Cautions::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cautions_survive_their_translation() {
        let misdated = [(1, 2), (5, 6)].map(|(first, last)| Period { first: Timestamp(first), last: Timestamp(last) });
        let cautions = Cautions { misdated: misdated.into(), cloned: vec!["north".into()], unread_before: Some(7) };
        assert_eq!(Cautions::of(&cautions.notices("north")), cautions);
    }
}
