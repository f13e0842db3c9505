//! Saves how far a sink is, and finds where a new one starts.
//!
//! `sinks/NAME` has the floor of its lanes. `sinks/NAME.lanes` has the rest, and is written only when that changes.

use std::collections::BTreeMap;

use anyhow::Result;
use millpond_actors::journal::feed::Ready;
use millpond_core::{epoch::EpochId, ids::Seq, record::Class, time::Timestamp};
use millpond_env::{Encoding, StateFile};
use millpond_lake::records;
use serde::{Deserialize, Serialize};

use super::Forwarder;
use crate::{
    sinks::{
        FOLDER, Setup, Start,
        cursors::{self, Cursors},
        dead_letters,
        lanes::Lanes,
        reader::source_of,
    },
    unblock,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Saved {
    /// What was deleted before the sink existed is no loss.
    pub began: Timestamp,
    pub lost: u64,
    pub lanes: Lanes,
    /// Only in the file. See [`cursors::fit`].
    epoch: Option<EpochId>,
}

pub struct Progress {
    pub saved: Saved,
    /// What the two files have.
    written: Option<Saved>,
    pub floor: Cursors,
}

fn file(Setup { env, spec, .. }: &Setup) -> StateFile<Saved> {
    StateFile::new(env, format!("{FOLDER}/{}.lanes", spec.name), Encoding::MessagePack)
}

impl Progress {
    pub async fn load(of: &Forwarder) -> Result<Progress> {
        let Setup { env, spec, .. } = &of.setup;
        let floor = cursors::load(&of.setup.node, &format!("{FOLDER}/{}", spec.name)).await?;
        let mut written = file(&of.setup).load().await?;
        if let Some(Saved { lanes, epoch, .. }) = &mut written {
            let epoch = epoch.take();
            lanes.cursors_mut().for_each(|saved| cursors::fit(&of.setup.node, saved, epoch));
        }
        let mut saved = written.clone().unwrap_or_default();
        if written.is_none() && floor.is_empty() {
            saved.began = env.wall();
            // A sink that another node of the cloud has begun continues where that one has got to.
            let is_begun = of.lakes.is_some() && of.feed.journals().await.iter().any(|of| of.done != [Seq(0); 2]);
            if !is_begun {
                saved.lanes.resume(&position(of, spec.start().unwrap_or(Start::Oldest)).await?);
            }
        }
        saved.lanes.resume(&floor);
        of.feed.saved(&floor);
        Ok(Progress { saved, written, floor })
    }

    /// No cursor passes an item before its dead letter, or the count of its loss, is on disk.
    pub async fn save(&mut self, of: &Forwarder) -> Result<()> {
        let (Setup { env, spec, .. }, letters) = (&of.setup, &of.shared.letters);
        let changed = letters.lock().changed.clone();
        for number in changed {
            let file = letters.lock().file(number);
            dead_letters::save(env, &spec.name, number, file).await?;
            letters.lock().changed.remove(&number);
        }
        let has_more_than_floor =
            |old: &Saved| old.lost != self.saved.lost || old.lanes.has_branches() || self.saved.lanes.has_branches();
        if self.written.as_ref().is_none_or(|old| has_more_than_floor(old) && *old != self.saved) {
            file(&of.setup).save(Saved { epoch: cursors::epoch(&of.setup.node), ..self.saved.clone() }).await?;
            self.written = Some(self.saved.clone());
        }
        let floor = self.saved.lanes.floor();
        if floor != self.floor {
            cursors::save(&of.setup.node, &format!("{FOLDER}/{}", spec.name), &floor).await?;
            of.feed.saved(&floor);
            self.floor = floor;
        }
        Ok(())
    }
}

/// The cursors before the first item of a start.
pub async fn position(of: &Forwarder, start: Start) -> Result<Cursors> {
    if start == Start::Oldest && of.lakes.is_none() {
        return Ok(Cursors::new());
    }
    let journals = of.feed.journals().await;
    let lakes = of.lakes.clone();
    let mut archived = BTreeMap::new();
    if let (Some(lakes), Start::At(time)) = (&lakes, start) {
        for journal in &journals {
            for class in [Class::Alert, Class::Pane, Class::Raw] {
                let cursor = records::before(lakes.of(class), &source_of(journal), time).await?;
                archived.insert((journal.origin, journal.incarnation, class), cursor);
            }
        }
    }
    let find = move |journal: &Ready| -> Result<[Seq; 2]> {
        let head = Seq(journal.reader.stats()?.next_seq.0 - 1);
        // A cloud may still get records below its last one.
        let mut cursor = if lakes.is_some() { [journal.results, journal.raw] } else { [head; 2] };
        match start {
            Start::Oldest => cursor = [Seq(0), journal.reader.floors()?[Class::Raw as usize]],
            Start::Now => {}
            Start::At(time) => {
                for class in [Class::Alert, Class::Pane, Class::Raw] {
                    let stored = journal.reader.first_since(class, time)?.map(|first| Seq(first.0 - 1));
                    let archived = archived.get(&(journal.origin, journal.incarnation, class)).copied().flatten();
                    let at = &mut cursor[class.track() as usize];
                    *at = stored.into_iter().chain(archived).fold(*at, Seq::min);
                }
            }
        }
        Ok(cursor)
    };
    unblock(&of.setup.env, move || journals.iter().map(|of| Ok(((of.origin, of.incarnation), find(of)?))).collect())
        .await
}
