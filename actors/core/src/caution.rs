//! What one node knows against answers about events, although their records are complete.

use serde::{Deserialize, Serialize};

use crate::{
    clock::datings::{Datings, Period},
    losses::{LossKind, Losses},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cautions {
    /// Its clock may have dated readings wrongly.
    pub misdated: Vec<Period>,
    /// The nodes whose clones it has refused, unless a cloud has heard these and epochs tell them apart.
    pub cloned: Vec<String>,
    /// A restore, a clone or damage has left it with events that its site cannot read, and so cannot add to panes. They were
    /// accepted before this time, in epoch milliseconds. Only other sites are told, because its own finds that in a survey.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unread_before: Option<i64>,
    /// A journal of the node was lost at this time, and its panes may count events that a device has resent to another node.
    /// This too is found in a survey.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncompared_before: Option<i64>,
}

impl Cautions {
    pub fn new(datings: &Datings, losses: &Losses) -> Cautions {
        let clones = losses.open().filter(|entry| entry.cause.what == LossKind::Clones);
        let cloned = clones.map(|entry| entry.cause.whose.clone()).collect();
        Cautions { misdated: datings.doubted(), cloned, ..Cautions::default() }
    }

    pub fn is_empty(&self) -> bool {
        *self == Cautions::default()
    }
}
