//! Keeps the node at the [format level](millpond_core::level) of its site, and raises that.
//!
//! A node raises the level only when each member has just reported a program that can work at it. Every other node takes
//! the highest level that it hears of. A node reports a level only when that is on its disk.
//!
//! A node that has joined, or has converted older data, reports [`Level::UNKNOWN`] until a peer reports more, or all members
//! run this program.

mod round;

use std::sync::Arc;

use millpond_actors::{DataPlaneHandle, OpenJournal};
use millpond_api::{
    audit::{APPLY, AuditApi, AuditRecord, Author},
    calls::{Call, Handlers},
    peers::PeerApi,
    updates::UpdateApi,
    upgrade::{Upgrade, UpgradeApi},
};
use millpond_cluster::mesh::MeshApi;
use millpond_core::{
    level::{Level, Saved, Start, TRIAL},
    record::Class,
    time::{Mono, Span},
};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use millpond_store::{LEVEL, ReadError};
use parking_lot::Mutex;

use self::round::{Report, Round};

/// A node that has just joined learns the level soon. Then the pause doubles.
const PAUSE_MIN: Span = Span::from_secs(1);
const PAUSE_MAX: Span = Span::from_secs(60);
/// A restart prolongs the trial by at most this.
const SAVE_EVERY: Span = Span::from_secs(900);

pub(crate) const COMPARE: Call<Level, Report> = Call::json("level");

pub fn handlers() -> Handlers<Arc<Upgrades>> {
    Handlers::<Arc<Upgrades>>::default().on(COMPARE, async |upgrades, _, level| {
        upgrades.follow(level).await?;
        Ok(upgrades.report())
    })
}

/// The level of a starting node.
pub async fn find(journal: &OpenJournal, start: Start) -> Result<Saved, ReadError> {
    let before = LEVEL.get(&journal.reader, b"")?;
    let mut saved = Saved::at_start(before, start);
    // A node with a full disk must start all the same.
    if saved.adds_to(before) && !journal.writer.write(Class::State, Vec::new(), vec![LEVEL.put(b"", &saved)]).await {
        saved.level = saved.level.min(before.map_or(Level::UNKNOWN, |before| before.level));
    }
    Ok(saved)
}

pub struct Upgrades {
    plane: DataPlaneHandle,
    mesh: Arc<MeshApi>,
    updates: Arc<dyn UpdateApi>,
    /// What is on disk, and since when.
    saved: Mutex<(Saved, Mono)>,
    saving: tokio::sync::Mutex<()>,
    last_round: Mutex<Round>,
}

impl Upgrades {
    pub fn new(plane: &DataPlaneHandle, mesh: Arc<MeshApi>, updates: Arc<dyn UpdateApi>, saved: Saved) -> Upgrades {
        Upgrades {
            plane: plane.clone(),
            mesh,
            updates,
            saved: Mutex::new((saved, plane.env.now())),
            saving: Default::default(),
            last_round: Mutex::default(),
        }
    }

    pub fn level(&self) -> Level {
        self.saved.lock().0.level
    }

    /// What waits, for health.
    pub fn notice(&self) -> Option<String> {
        let own = self.report();
        (own.level < Level::TOP).then(|| self.last_round.lock().shown(own).summary)
    }

    pub fn problems(&self) -> Vec<String> {
        let problem = |name| format!("{name} runs a version below the format level of the site: upgrade it (MP0404)");
        self.last_round.lock().outdated(self.level()).iter().map(problem).collect()
    }

    pub async fn watch(self: Arc<Upgrades>, audit: Arc<dyn AuditApi>) {
        let mut pause = if self.level() < Level::TOP { PAUSE_MIN } else { PAUSE_MAX };
        loop {
            self.plane.env.sleep(pause).await;
            pause = PAUSE_MAX.min(pause + pause);
            if let Err(error) = self.continue_trial(&*audit).await {
                tracing::warn!(%error, "cannot update the format level; retrying");
            }
        }
    }

    async fn continue_trial(&self, audit: &dyn AuditApi) -> Result<(), ApiError> {
        let round = self.compare().await?;
        let (saved, since) = *self.saved.lock();
        if saved.level == Level::TOP {
            return Ok(());
        }
        if round.left(self.report()) == Some(Span::ZERO) {
            self.follow(Level::TOP).await?;
            let mut record =
                AuditRecord::new(Author { via: "node".to_owned(), ..Author::default() }, APPLY, "level".to_owned());
            record.before = saved.level.0.into();
            record.after = Level::TOP.0.into();
            drop(audit.record(record, None));
            self.compare().await?;
        } else if saved.tried < TRIAL && self.plane.env.now().since(since) >= SAVE_EVERY {
            self.save(saved.level).await?;
        }
        Ok(())
    }

    /// Tells all peers the level, and learns theirs.
    async fn compare(&self) -> Result<Round, ApiError> {
        let knows_all = self.mesh.is_in_step().await?;
        let answers = (&*self.mesh as &dyn PeerApi).ask(COMPARE, &self.level()).await?;
        let given = answers.given.into_iter().map(|(peer, report)| (peer.name, Ok(report)));
        let missing = answers.missing.into_iter().map(|(peer, error)| (peer.name, Err(error)));
        let round =
            Round { peers: given.chain(missing).collect(), knows_all, update: self.updates.unsettled_version() };
        *self.last_round.lock() = round.clone();
        self.follow(round.level()).await?;
        Ok(round)
    }

    async fn follow(&self, level: Level) -> Result<(), ApiError> {
        let level = level.min(Level::TOP);
        if level > self.level() {
            self.save(level).await?;
            tracing::info!(level = level.0, "the format level is raised");
        }
        Ok(())
    }

    async fn save(&self, level: Level) -> Result<(), ApiError> {
        let _turn = self.saving.lock().await;
        let now = self.plane.env.now();
        let mut saved = self.at(now);
        saved.level = saved.level.max(level);
        self.plane.write_rows(vec![LEVEL.put(b"", &saved)]).await?;
        self.plane.site.set_level(saved.level);
        *self.saved.lock() = (saved, now);
        Ok(())
    }

    fn at(&self, now: Mono) -> Saved {
        let (mut saved, since) = *self.saved.lock();
        saved.tried = Span::from_millis((saved.tried + now.since(since)).as_millis());
        saved
    }

    fn report(&self) -> Report {
        let saved = self.at(self.plane.env.now());
        Report { level: saved.level, highest: Level::TOP, tried_ms: saved.tried.as_millis() }
    }
}

#[boxed_async]
impl UpgradeApi for Upgrades {
    async fn upgrade(&self) -> Result<Upgrade, ApiError> {
        Ok(self.compare().await?.shown(self.report()))
    }

    async fn confirm_upgrade(&self) -> Result<Upgrade, ApiError> {
        let obstacles = self.upgrade().await?.obstacles.join(", ");
        if !obstacles.is_empty() {
            let hint = "upgrade and start all nodes, or remove those that will not return";
            return Err(ApiError::Invalid(format!("the upgrade waits for {obstacles}: {hint}")));
        }
        self.follow(Level::TOP).await?;
        self.upgrade().await
    }
}

#[cfg(test)]
mod tests {
    use millpond_env::testing::Memory;

    use super::*;
    use crate::{
        Node,
        testing::{config, open, until},
    };

    /// A node that has run this program for some time after the previous one.
    async fn upgraded(memory: &Memory, tried: Span) -> Node {
        let node = open(memory, config()).await;
        let mut saved = LEVEL.get(&node.plane.reader, b"").expect("a store").expect("a level");
        assert_eq!(saved.level, Level::TOP);
        saved.level = Level::LOWEST;
        saved.tried = tried;
        node.plane.write_rows(vec![LEVEL.put(b"", &saved)]).await.expect("it is stored");
        node.close().await;
        open(memory, config()).await
    }

    #[tokio::test]
    async fn an_upgrade_waits_with_good_health_until_it_is_confirmed() {
        let memory = Memory::default();
        let node = upgraded(&memory, Span::ZERO).await;
        let shown = node.services.upgrade.upgrade().await.expect("a state");
        assert!(shown.summary.contains("It confirms itself within 7 days."), "{shown:?}");
        let health = node.services.status.health().await;
        assert_eq!((health.status, health.upgrade), ("ok", Some(shown.summary)));
        assert_eq!(node.services.upgrade.confirm_upgrade().await.expect("a state").level, Level::TOP.0);
        node.close().await;

        let node = open(&memory, config()).await;
        assert_eq!(node.services.status.health().await.upgrade, None);
        node.close().await;
    }

    #[tokio::test]
    async fn a_node_from_version_0_3_gets_auto_with_the_confirmation_unless_local_is_set() {
        use millpond_actors::settings::Ack;

        for (set, confirmed) in [(None, "auto"), (Some(Ack::Local), "local")] {
            let memory = Memory::default();
            upgraded(&memory, Span::ZERO).await.close().await;
            millpond_env::testing::env(&memory).disk.remove("identity/ack_auto").expect("a file");
            let mut config = config();
            config.site.ack = set;
            let node = open(&memory, config).await;
            assert_eq!(node.services.site.members().await.expect("members").ack, "local");
            node.services.upgrade.confirm_upgrade().await.expect("a state");
            assert_eq!(node.services.site.members().await.expect("members").ack, confirmed);
            node.close().await;
        }
    }

    #[tokio::test]
    async fn an_upgrade_confirms_itself_after_its_trial() {
        let node = upgraded(&Memory::default(), Span::from_millis(TRIAL.as_millis() - 100)).await;
        until("the confirmation", async || node.services.status.health().await.upgrade.is_none()).await;
        node.close().await;
    }
}
