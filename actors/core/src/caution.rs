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
    /// The nodes whose clones it has refused, and which no cloud has heard.
    pub cloned: Vec<String>,
}

impl Cautions {
    pub fn new(datings: &Datings, losses: &Losses) -> Cautions {
        let clones = losses.open().filter(|entry| entry.cause.what == LossKind::Clones);
        Cautions { misdated: datings.doubted(), cloned: clones.map(|entry| entry.cause.whose.clone()).collect() }
    }

    pub fn is_empty(&self) -> bool {
        self.misdated.is_empty() && self.cloned.is_empty()
    }
}
