//! Regular maintenance: merging small files and small manifests, and moving and deleting old files.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::time::Span;

use crate::{
    Commit, File, Period, Tier,
    commit::FRESH,
    edit::Edit,
    error::Result,
    iceberg::{list::Days, manifest::FILES_MAX},
    lake::Lake,
    merge::Plan,
    names::{self, older_than},
};

/// The age at which days are moved to the cold tier, and at which they are deleted, counted from the end of the day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifecycle {
    pub warm: Span,
    pub cold: Span,
}

/// A day is closed this long after its end. Few further events are expected then, and its files are merged into one.
const CLOSED: Span = Span::from_secs(6 * 3600);
/// Files of a day that is not closed are merged when there are this many of about the same size.
const MANY: usize = 4;

impl Lake {
    /// Merges small files of the same tenant, day and shape, and then manifests. Returns the newest commit. Readers
    /// see no difference. A file is rewritten only when the files merged with it are together as large.
    ///
    /// # Errors
    /// The first one. Damage in one day does not hold up the others.
    pub async fn compact(&self, now_ms: i64) -> Result<Arc<Commit>> {
        let mut damage = Ok(());
        for period in self.newest().periods(None) {
            damage = damage.and(only_damage(self.compact_period(&period, now_ms).await)?);
        }
        let commit = self.newest();
        for tenant in commit.tables.keys() {
            for days in to_combine(&commit.periods(Some(&**tenant)), now_ms) {
                let edit = Edit { combine: vec![(tenant.clone(), days)], ..Edit::default() };
                damage = damage.and(only_damage(self.commit_while_possible(&edit, now_ms).await)?);
            }
        }
        damage.map(|()| self.newest())
    }

    async fn compact_period(&self, period: &Period, now_ms: i64) -> Result<()> {
        let limit = self.inner().options.file_bytes / 2;
        if let [only] = period.manifests()
            && only.second_smallest.is_none_or(|bytes| bytes >= limit)
        {
            return Ok(());
        }
        let files = self.files(period).await?;
        for ((day, _, tier), small) in groups(&files, |file| file.bytes < limit) {
            let chosen = choose(small, older_than(day, CLOSED, now_ms));
            if chosen.len() < 2 {
                continue;
            }
            for sources in self.batches(chosen).await? {
                if sources.len() > 1 {
                    self.replace(sources, tier, now_ms).await?;
                }
            }
        }
        Ok(())
    }

    /// Moves old days to the cold tier and deletes those that are older still. The commit counts what was deleted.
    /// Days with files that another writer has changed in the meantime wait for the next call.
    ///
    /// # Errors
    /// The first one. Damage in one day does not hold up the others.
    pub async fn age(&self, now_ms: i64, lifecycle: Lifecycle) -> Result<Arc<Commit>> {
        let mut damage = Ok(());
        for period in self.newest().periods(None) {
            damage = damage.and(only_damage(self.age_period(&period, now_ms, lifecycle).await)?);
        }
        let is_old = |time: i64| older_than(names::day_of(time), lifecycle.cold, now_ms);
        self.change_losses(now_ms, &|losses| losses.retain(|loss| !is_old(loss.max_time.0))).await?;
        damage.map(|()| self.newest())
    }

    async fn age_period(&self, period: &Period, now_ms: i64, lifecycle: Lifecycle) -> Result<()> {
        let is_old = |day: i32| older_than(day, lifecycle.cold, now_ms);
        let is_ripe = |day: i32| older_than(day, lifecycle.warm, now_ms);
        let has_ripe_days = period.manifests().iter().any(|listed| listed.first_warm_day.is_some_and(is_ripe));
        if !has_ripe_days && !is_old(period.days.0) {
            return Ok(());
        }
        let (remove, files): (Vec<_>, Vec<_>) =
            self.files(period).await?.into_iter().partition(|file| is_old(file.day));
        if !remove.is_empty() {
            self.commit_while_possible(&Edit { remove, drop: true, ..Edit::default() }, now_ms).await?;
        }
        for files in groups(&files, |file| file.tier == Tier::Warm && is_ripe(file.day)).into_values() {
            for sources in self.batches(files).await? {
                self.replace(sources, Tier::Cold, now_ms).await?;
            }
        }
        Ok(())
    }

    /// Splits files into lists that can be merged within the memory limit.
    async fn batches<'f>(&self, files: Vec<&'f Arc<File>>) -> Result<Vec<Vec<&'f Arc<File>>>> {
        let mut batches: Vec<Vec<&Arc<File>>> = Vec::new();
        let mut weight = usize::MAX;
        for file in files {
            let more = crate::cursor::Cursor::weight(self, file).await?;
            weight = weight.saturating_add(more);
            match batches.last_mut() {
                Some(batch) if weight <= self.inner().options.merge_bytes || batch.len() < 2 => batch.push(file),
                _ => {
                    batches.push(vec![file]);
                    weight = more;
                }
            }
        }
        Ok(batches)
    }

    /// Replaces several files by one, or by as many as needed. Does nothing if one of them no longer exists.
    async fn replace(&self, sources: Vec<&Arc<File>>, tier: Tier, now_ms: i64) -> Result<()> {
        let Some(tenant) = sources.first().map(|file| file.tenant.clone()) else { return Ok(()) };
        let remove = sources.iter().copied().cloned().collect();
        let sources = sources.into_iter().map(Arc::as_ref).collect();
        let plan = Plan { sources, tenant, tier, number: self.newest().number + 1, salt: "all".to_owned() };
        let add = self.merge(&plan, &|_| true).await?;
        self.commit_while_possible(&Edit { remove, add, ..Edit::default() }, now_ms).await
    }

    /// Other writers can commit in the meantime, as long as they do not change the files that the edit replaces.
    pub(crate) async fn commit_while_possible(&self, edit: &Edit, now_ms: i64) -> Result<()> {
        for _ in 0..FRESH {
            let base = self.known();
            // Without a newer commit, it is the edit that has failed.
            if self.commit(&base, edit, now_ms).await? || self.newest().number == base.commit.number {
                break;
            }
        }
        Ok(())
    }
}

/// Keeps an error that concerns only some objects. Others end the work.
fn only_damage(done: Result<()>) -> Result<Result<()>> {
    match done {
        Err(error) if !error.is_damage() => Err(error),
        done => Ok(done),
    }
}

/// The days whose manifests are to be written again as few: those that overlap, and closed neighbors that are small.
fn to_combine(periods: &[Period], now_ms: i64) -> Vec<Days> {
    struct Run {
        days: Days,
        files: u64,
        manifests: usize,
    }
    let mut runs: Vec<Run> = Vec::new();
    for period in periods {
        let files = period.files();
        let manifests = period.manifests().len();
        match runs.last_mut() {
            Some(run) if run.files + files <= FILES_MAX as u64 && older_than(period.days.1, CLOSED, now_ms) => {
                run.days.1 = period.days.1;
                run.files += files;
                run.manifests += manifests;
            }
            _ => runs.push(Run { days: period.days, files, manifests }),
        }
    }
    runs.into_iter().filter(|run| run.manifests > 1).map(|run| run.days).collect()
}

/// By day, shape and tier.
type Groups<'a> = BTreeMap<(i32, &'a str, Tier), Vec<&'a Arc<File>>>;

fn groups(files: &[Arc<File>], wanted: impl Fn(&File) -> bool) -> Groups<'_> {
    let mut groups = Groups::new();
    for file in files.iter().filter(|file| wanted(file)) {
        groups.entry((file.day, &file.shape, file.tier)).or_default().push(file);
    }
    groups
}

/// Chooses the files to merge: the smallest ones, up to the first that is larger than all before it together.
fn choose(mut small: Vec<&Arc<File>>, closed: bool) -> Vec<&Arc<File>> {
    small.sort_by(|a, b| (a.bytes, &a.path).cmp(&(b.bytes, &b.path)));
    if closed {
        return small;
    }
    let mut before = 0;
    let mut chosen = 0;
    for (at, file) in small.iter().enumerate() {
        if at + 1 >= MANY && before >= file.bytes {
            chosen = at + 1;
        }
        before += file.bytes;
    }
    small.truncate(chosen);
    small
}
