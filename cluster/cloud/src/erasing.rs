//! Follows the tombstones of the sites: erases forgotten devices from the replicas, the facts and the archive.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::{
    journal::erasing::{AGAIN_AFTER, eraser},
    supervision::{Published, Subject},
};
use millpond_cluster::mesh::replicas::Open;
use millpond_core::{
    epoch::Timeline,
    forgotten::Forgotten,
    ids::Seq,
    record::Class,
    time::{Mono, Span},
};
use millpond_macros::boxed_async;
use millpond_mesh::replication::JournalId;
use millpond_store::history::{Eraser, Erasing};

use crate::{Context, archive::source_of};

const LOOK_EVERY: Span = Span::from_secs(2);
const RETRY: Span = Span::from_secs(10);

pub(crate) struct Follower {
    cloud: Arc<Context>,
    /// For health.
    problem: Published<Option<String>>,
    followed: BTreeMap<String, Arc<Forgotten>>,
    erasers: BTreeMap<JournalId, Eraser>,
    due: Mono,
}

#[boxed_async]
impl Subject for Follower {
    async fn tick(&mut self) -> Option<Span> {
        let mut sites = BTreeMap::new();
        self.cloud.each_book(None, |site, book| {
            if !book.forgotten().is_empty() {
                sites.insert(site.to_owned(), book.forgotten().clone());
            }
        });
        let is_news = sites != self.followed;
        if sites.is_empty() || !is_news && self.cloud.env.now() < self.due {
            return Some(LOOK_EVERY);
        }
        let mut problem = None;
        for (site, forgotten) in &sites {
            if let Err(why) = self.follow(site, forgotten).await {
                tracing::warn!(site, why, "forgotten devices could not be erased; retrying");
                problem = Some(format!("the forgotten devices of {site} are not erased yet: {why}"));
            }
        }
        if is_news {
            // It reports its own failures, and repeats.
            let _ = self.cloud.saver.now().await;
        }
        self.followed = sites;
        self.due = self.cloud.env.now().after(if problem.is_some() { RETRY } else { AGAIN_AFTER });
        *self.problem.change() = problem;
        Some(LOOK_EVERY)
    }
}

impl Follower {
    pub fn new(cloud: Arc<Context>, problem: Published<Option<String>>) -> Follower {
        Follower { cloud, problem, followed: BTreeMap::new(), erasers: BTreeMap::new(), due: Mono(0) }
    }

    async fn follow(&mut self, site: &str, forgotten: &Arc<Forgotten>) -> Result<(), String> {
        let name = site.to_owned();
        let of_facts = forgotten.clone();
        let erased = self.cloud.facts.ask(move |table| table.sites.get_mut(&name).map(|known| known.erase(&of_facts)));
        erased.await.map_err(|error| error.to_string())?;
        let mut outcome = Ok(());
        for (journal_id, open) in self.cloud.replicas.of(site) {
            let mut eraser = self.erasers.remove(&journal_id).unwrap_or_else(|| eraser(open.reader.clone()));
            let forgotten = forgotten.clone();
            let passed = self.cloud.env.unblock(move || pass(&mut eraser, &open, &forgotten).map(|()| eraser)).await;
            match passed.ok_or("the node is stopping")? {
                Ok(eraser) => _ = self.erasers.insert(journal_id, eraser),
                Err(why) => outcome = Err(why),
            }
        }
        let tenant = self.cloud.settings.site(site).tenant;
        let ends = ends_of_replicas(&self.cloud, site);
        for stone in forgotten.iter() {
            let mut of_lake = millpond_lake::Tombstone::new(&tenant, Some(site), &stone.device, stone.until);
            for (journal_id, timeline, end) in &ends {
                // Beyond its end, a replica may get the records of a restored node, which have the same numbers.
                let last = stone.last_record(timeline).min(*end);
                if last > Seq(0) {
                    of_lake.records.push((source_of(site, *journal_id), last.0));
                }
            }
            for class in Class::ALL {
                let Some(archive) = self.cloud.archive(class) else { continue };
                let groups = match class {
                    Class::Pane => stone.groups.windows.clone(),
                    Class::Alert => stone.groups.rules.clone(),
                    Class::State | Class::Raw => BTreeSet::new(),
                };
                archive.follow(millpond_lake::Tombstone { groups, ..of_lake.clone() }).await?;
            }
        }
        outcome
    }
}

/// The replicas of a site whose epochs are known, each with its last record.
pub(crate) fn ends_of_replicas(cloud: &Context, site: &str) -> Vec<(JournalId, Timeline, Seq)> {
    let mut ends = Vec::new();
    for (journal_id, open) in cloud.replicas.of(site) {
        if let Some(timeline) = open.reader.timeline() {
            ends.push((journal_id, timeline, open.replica.lock().held().last()));
        }
    }
    ends
}

/// Blocks.
fn pass(eraser: &mut Eraser, open: &Open, forgotten: &Arc<Forgotten>) -> Result<(), String> {
    loop {
        match eraser.step(forgotten).map_err(|error| error.to_string())? {
            Erasing::Change(change) => _ = open.replica.lock().seal(&change).map_err(|error| error.to_string())?,
            Erasing::Continues => {}
            Erasing::Done => return Ok(()),
        }
    }
}
