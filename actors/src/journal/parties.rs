//! Sends verdicts to the data plane, and separates its generations.
//!
//! Invariants
//! 1. After a generation is retired, none of its units is accepted.
//! 2. A party gets a verdict on each of its units, in order, unless its generation is retired.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::oneshot;

use super::{Unit, Verdict};
use crate::pipeline::{Party, Pipeline};

#[derive(Default)]
pub(super) struct Parties {
    plane: Option<Arc<Pipeline>>,
    /// The last generation that was retired.
    retired: u64,
    /// Verdicts for a generation that is still starting: windows and alerts journal the results of the recovery first.
    early: Vec<(Party, Verdict)>,
    /// Number of accepted units of shards that have no verdict yet.
    events_pending: usize,
    /// Gets a message when that number is 0.
    retiring: Option<oneshot::Sender<()>>,
}

impl Parties {
    pub fn plane(&self) -> Option<&Arc<Pipeline>> {
        self.plane.as_ref()
    }

    pub fn connect(&mut self, plane: Arc<Pipeline>) {
        self.early.drain(..).for_each(|(party, verdict)| plane.tell(party, verdict));
        self.plane = Some(plane);
    }

    pub fn retire(&mut self, reply: oneshot::Sender<()>) {
        self.retired = self.plane.take().map_or(self.retired, |plane| plane.generation);
        self.retiring = Some(reply);
        self.reply_if_retired();
    }

    /// Whether the unit may be committed. If so, it must be passed to [`report`](Self::report) later.
    pub fn accepts(&mut self, unit: &Unit) -> bool {
        if unit.party.hears_verdicts() && unit.generation <= self.retired {
            return false;
        }
        self.events_pending += usize::from(matches!(unit.party, Party::Shard(_)));
        true
    }

    /// Sends each party one verdict like `common`, with the numbers of its units.
    pub fn report(&mut self, units: Vec<Unit>, common: &Verdict) {
        let mut verdicts: BTreeMap<Party, Verdict> = BTreeMap::new();
        for unit in units {
            if let Some(done) = unit.done {
                let _ = done.send(common.stored);
            }
            self.events_pending -= usize::from(matches!(unit.party, Party::Shard(_)));
            if unit.party.hears_verdicts() && unit.generation > self.retired {
                verdicts.entry(unit.party).or_insert_with(|| common.clone()).units.push(unit.no);
            }
        }
        match &self.plane {
            Some(plane) => verdicts.into_iter().for_each(|(party, verdict)| plane.tell(party, verdict)),
            None => self.early.extend(verdicts),
        }
        self.reply_if_retired();
    }

    fn reply_if_retired(&mut self) {
        if let Some(reply) = self.retiring.take_if(|_| self.events_pending == 0) {
            let _ = reply.send(());
        }
    }
}
