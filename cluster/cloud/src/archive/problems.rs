//! Says what is wrong with the archive: to health, and to the queries that it concerns.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    planted::{self, Bug},
    ranges::RangeSet,
    record::Class,
    time::{Span, Timestamp},
};
use millpond_env::Mono;
use millpond_lake::{Commit, LakeError, Loss, Source, results::noun};
use millpond_query::ApiError;
use millpond_store::ReadError;

use super::Archive;

/// Work that fails for this long is a problem. Damage is one at once.
const PATIENCE: Span = Span::from_secs(300);
/// Further sites are only counted.
const NAMED_MAX: usize = 5;

pub(crate) struct Failure {
    pub why: String,
    is_damage: bool,
}

impl From<LakeError> for Failure {
    fn from(error: LakeError) -> Failure {
        Failure { why: error.to_string(), is_damage: error.is_damage() }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Failure {
        Failure { why: error.to_string(), is_damage: matches!(error, ReadError::Corrupt { .. }) }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Failure {
        Failure { why: error.to_string(), is_damage: false }
    }
}

impl From<&str> for Failure {
    fn from(why: &str) -> Failure {
        Failure { why: why.to_owned(), is_damage: false }
    }
}

impl Failure {
    pub fn of_site(self, site: &str) -> Failure {
        Failure { why: format!("the replica of {site}: {}", self.why), ..self }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Work {
    Reading,
    Archiving,
    Moving,
    Tending,
    Upkeep,
    Excluding,
    Tables,
}

impl Work {
    fn failed(self, class: Class) -> String {
        let noun = noun(class);
        let archive = if class == Class::Raw { "the archive".to_owned() } else { format!("the archive of {noun}") };
        match self {
            Work::Reading => format!("{archive} could not be read"),
            Work::Archiving => format!("{noun} could not be archived"),
            Work::Moving => format!("{noun} could not be moved to their tenant"),
            Work::Tending => format!("{archive} could not be brought up to date"),
            Work::Upkeep => format!("maintenance of {archive} failed"),
            Work::Excluding => format!("excluded {noun} could not be removed from the archive"),
            Work::Tables => "the plant's tables in the archive could not be brought up to date".to_owned(),
        }
    }
}

#[derive(Default)]
pub(super) struct Troubles {
    /// By what could not be done: since when, and the last cause.
    failing: BTreeMap<Work, (Mono, Failure)>,
    /// The last record that the replica has deleted, for the journals of which the ledger lacks an earlier one.
    floors: BTreeMap<Source, u64>,
}

impl Troubles {
    fn note(&mut self, now: Mono, work: Work, outcome: Result<(), Failure>) {
        let since = self.failing.remove(&work).map_or(now, |(since, _)| since);
        if let Err(failure) = outcome {
            self.failing.insert(work, (since, failure));
        }
    }

    pub fn forget_restored(&mut self, commit: &Commit) {
        self.floors.retain(|source, floor| !commit.ledger.covers(source, 1, *floor));
    }
}

impl Archive {
    /// Notes the outcome of some work. Returns whether it has succeeded.
    pub(super) async fn report(&self, work: Work, outcome: Result<(), Failure>) -> bool {
        if let Err(failure) = &outcome {
            self.metrics.failures.inc();
            tracing::warn!(why = failure.why, "{}; retrying", work.failed(self.class));
        }
        let has_succeeded = outcome.is_ok();
        if !has_succeeded || self.troubles.read().failing.contains_key(&work) {
            let now = self.env.now();
            let _ = self.troubles.ask(move |troubles| troubles.note(now, work, outcome)).await;
        }
        has_succeeded
    }

    /// Compares the ledger with the last records that replicas have deleted.
    pub(super) async fn note_floors(&self, commit: &Commit, floors: impl IntoIterator<Item = (Source, u64)>) {
        // The sites would resend what these bugs delete.
        if planted::is(Bug::ReleaseBeforeManifest) || planted::is(Bug::DeleteUnarchivedResults) {
            return;
        }
        let open =
            Vec::from_iter(floors.into_iter().filter(|(source, floor)| !commit.ledger.covers(source, 1, *floor)));
        if !open.is_empty() {
            let _ = self.troubles.ask(|troubles| troubles.floors.extend(open)).await;
        }
    }

    /// A commit that has what replicas have deleted up to these numbers. What it lacks of that counts as lost.
    pub(crate) async fn commit_for(&self, floors: Vec<(Source, u64)>) -> Result<Arc<Commit>, LakeError> {
        let mut commit = self.lake.newest();
        if floors.iter().any(|(source, floor)| !commit.ledger.covers(source, 1, *floor)) {
            commit = self.lake.refresh().await?;
            self.note_floors(&commit, floors).await;
        }
        Ok(commit)
    }

    /// The records that neither the replicas nor the ledger have.
    pub(super) fn lacking(&self) -> BTreeMap<Source, RangeSet> {
        let commit = self.lake.newest();
        let gaps = |(source, floor): (&Source, &u64)| {
            (source.clone(), RangeSet::from_iter(commit.ledger.gaps(source, 1, *floor)))
        };
        self.troubles.read().floors.iter().map(gaps).filter(|(_, gaps)| !gaps.is_empty()).collect()
    }

    /// The reasons for health.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for (work, (since, Failure { why, is_damage })) in &self.troubles.read().failing {
            let what = work.failed(self.class);
            if *is_damage {
                problems.push(format!("{what} (MP0406): {why}"));
            } else if self.env.now().since(*since) >= PATIENCE {
                problems.push(format!("{what}: {why}"));
            }
        }
        if let Some(path) = self.lake.unreadable_manifests().first() {
            problems
                .push(format!("both copies of {path} in the archive are damaged (MP0406): run `millpond lake repair`"));
        }
        let commit = self.lake.newest();
        let open = Vec::from_iter(commit.losses.iter().filter(|loss| !loss.is_accepted));
        problems.extend(open.iter().take(NAMED_MAX).map(|loss| format!("{} (MP0406)", describe(loss, self.class))));
        if open.len() > NAMED_MAX {
            problems.push(format!("the archive has {} further losses", open.len() - NAMED_MAX));
        }
        problems.extend(self.awaited_sites(&|_| true).map(|text| format!("{text} (MP0406)")));
        problems
    }

    /// What a query of a tenant, or of one of its sites, may lack between two times. With `is_open`, only what no one
    /// has accepted.
    pub(crate) fn lacks(&self, tenant: &str, site: Option<&str>, times: [Timestamp; 2], is_open: bool) -> Vec<String> {
        let concerns = |loss: &&Loss| concerns(loss, tenant, times) && !(is_open && loss.is_accepted);
        let mut texts = Vec::from_iter(
            self.lake.newest().losses.iter().filter(concerns).take(NAMED_MAX).map(|loss| describe(loss, self.class)),
        );
        let is_asked = |of: &str| site.is_none_or(|site| site == of) && *self.tenant_of(of) == *tenant;
        texts.extend(self.awaited_sites(&is_asked));
        texts
    }

    /// The first of these that may still come back.
    pub(crate) fn awaits(&self, tenant: &str, times: [Timestamp; 2]) -> Option<String> {
        let commit = self.lake.newest();
        let loss = commit.losses.iter().find(|loss| concerns(loss, tenant, times) && !loss.wanted.is_empty());
        loss.map(|loss| describe(loss, self.class))
            .or_else(|| self.awaited_sites(&|site| *self.tenant_of(site) == *tenant))
    }

    fn awaited_sites(&self, is_asked: &dyn Fn(&str) -> bool) -> Option<String> {
        let lacking = self.lacking();
        let sites = BTreeSet::from_iter(lacking.keys().map(|source| &*source.site).filter(|site| is_asked(site)));
        let mut names = Vec::from_iter(sites.iter().copied().take(NAMED_MAX)).join(", ");
        if sites.len() > NAMED_MAX {
            names = format!("{names} and {} further sites", sites.len() - NAMED_MAX);
        }
        (!sites.is_empty()).then(|| {
            format!("the archive has lost older {} of {names}, which are being fetched again", noun(self.class))
        })
    }
}

fn concerns(loss: &Loss, tenant: &str, [start, end]: [Timestamp; 2]) -> bool {
    *loss.tenant == *tenant && loss.min_time < end && start <= loss.max_time
}

fn describe(loss: &Loss, class: Class) -> String {
    // A result can have several rows.
    let count = loss.rows.filter(|_| class == Class::Raw).map(|rows| format!("{rows} ")).unwrap_or_default();
    let events = format!("{count}archived {}", noun(class));
    let from = if loss.min_time == Timestamp::MIN { "up".to_owned() } else { format!("from {}", loss.min_time) };
    let state = if loss.wanted.is_empty() {
        "are missing"
    } else {
        "are being fetched again, or are lost if their site has lost them too"
    };
    format!("{events} of the tenant {} {from} to {} {state}: {}", loss.tenant, loss.max_time, loss.cause)
}
