//! Regular maintenance: merging small files and small manifests, and moving and deleting old files.
//!
//! A round writes the new files of all days, and commits them together. A day with trouble is left as it is.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use millpond_core::time::Span;

use crate::{
    Commit, File, Period, Tier,
    commit::FRESH,
    cursor::Cursor,
    edit::Edit,
    error::{LakeError, Result},
    iceberg::{list::Days, manifest::FILES_MAX},
    lake::Lake,
    merge::Plan,
    names::{self, older_than},
    regroup::{Regrouping, batches, of_like_size, regroup},
};

/// The age at which days are moved to the cold tier, and at which they are deleted, counted from the end of the day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifecycle {
    pub warm: Span,
    pub cold: Span,
}

/// A day is closed this long after its end. Few further events are expected then, and all its small files are merged.
const CLOSED: Span = Span::from_secs(6 * 3600);
/// A round commits early when it has written so much, so that a failure does not undo hours of work.
const ROUND_BYTES: u64 = 512 << 20;

/// Files of one day that are replaced together, or not at all.
struct Change {
    remove: Vec<Arc<File>>,
    add: Vec<Arc<File>>,
}

struct Round {
    now_ms: i64,
    merges: bool,
    lifecycle: Option<Lifecycle>,
    /// They wait for a commit.
    changes: Vec<Change>,
    /// By tenant: days whose manifests do not say that nothing is left to merge.
    unmarked: Vec<(Arc<str>, Days)>,
    trouble: Option<LakeError>,
}

impl Round {
    fn is_older(&self, day: i32, age: fn(Lifecycle) -> Span) -> bool {
        self.lifecycle.is_some_and(|lifecycle| older_than(day, age(lifecycle), self.now_ms))
    }

    fn is_ripe(&self, day: i32) -> bool {
        self.is_older(day, |lifecycle| lifecycle.warm)
    }

    fn is_old(&self, day: i32) -> bool {
        self.is_older(day, |lifecycle| lifecycle.cold)
    }
}

impl Lake {
    /// Does the work of [`Lake::compact`] and of [`Lake::age`] in one commit. Deletions get a commit of their own, because
    /// programs that follow a table must not take the rest for one.
    ///
    /// # Errors
    /// The first one. Trouble with one day does not hold up the others.
    pub async fn keep_in_order(&self, now_ms: i64, lifecycle: Lifecycle) -> Result<Arc<Commit>> {
        self.run_round(now_ms, true, Some(lifecycle)).await
    }

    /// Merges small files of the same tenant and day, and manifests. Returns the newest commit. Readers see no difference.
    /// While its day is open, a file is rewritten only when the files merged with it are together as large.
    ///
    /// # Errors
    /// As for [`Lake::keep_in_order`].
    pub async fn compact(&self, now_ms: i64) -> Result<Arc<Commit>> {
        self.run_round(now_ms, true, None).await
    }

    /// Moves old days to the cold tier and deletes those that are older still. The commit counts what was deleted.
    /// Files that another writer has changed in the meantime wait for the next call.
    ///
    /// # Errors
    /// As for [`Lake::keep_in_order`].
    pub async fn age(&self, now_ms: i64, lifecycle: Lifecycle) -> Result<Arc<Commit>> {
        self.run_round(now_ms, false, Some(lifecycle)).await
    }

    /// Whether no merge of these files is left to do once their days are closed.
    pub(crate) fn is_tidy(&self, files: &[Arc<File>]) -> bool {
        let small = by_day(files.iter().filter(|file| self.is_small(file)));
        small.values().all(|files| files.len() < 2 || !regroup(files).iter().any(Regrouping::saves_files))
    }

    fn is_small(&self, file: &File) -> bool {
        file.bytes < self.inner().options.file_bytes / 2
    }

    async fn run_round(&self, now_ms: i64, merges: bool, lifecycle: Option<Lifecycle>) -> Result<Arc<Commit>> {
        self.check_owner()?;
        let mut round = Round { now_ms, merges, lifecycle, changes: Vec::new(), unmarked: Vec::new(), trouble: None };
        self.delete_old(&mut round).await?;
        for period in self.newest().periods(None) {
            self.tend_period(&mut round, &period).await?;
        }
        let combine = if merges { self.combinable(&mut round).await? } else { Vec::new() };
        self.commit_changes(&mut round, Edit { combine, ..Edit::default() }).await?;
        round.trouble.map_or_else(|| Ok(self.newest()), Err)
    }

    /// Notes an error, unless the whole store is failing.
    async fn despite<T>(&self, round: &mut Round, done: Result<T>) -> Result<Option<T>> {
        let error = match done {
            Ok(value) => return Ok(Some(value)),
            Err(error) => error,
        };
        if !error.is_damage() && self.refresh().await.is_err() {
            return Err(error);
        }
        round.trouble.get_or_insert(error);
        Ok(None)
    }

    async fn delete_old(&self, round: &mut Round) -> Result<()> {
        for period in self.newest().periods(None) {
            if round.is_old(period.days.0) {
                let mut remove = self.despite(round, self.files(&period).await).await?.unwrap_or_default();
                remove.retain(|file| round.is_old(file.day));
                round.changes.extend(remove.into_iter().map(|file| Change { remove: vec![file], add: Vec::new() }));
            }
        }
        self.commit_changes(round, Edit { drop: true, ..Edit::default() }).await?;
        let round = &*round;
        let is_old = |time: i64| round.is_old(names::day_of(time));
        self.change_losses(round.now_ms, &|losses| losses.retain(|loss| !is_old(loss.max_time.0))).await
    }

    async fn tend_period(&self, round: &mut Round, period: &Period) -> Result<()> {
        let is_settled = match period.manifests() {
            [only] => only.is_tidy,
            _ => false,
        };
        let merges = round.merges && !is_settled;
        let mut first_days = period.manifests().iter().filter_map(|listed| listed.first_warm_day);
        if !merges && !first_days.any(|day| round.is_ripe(day)) {
            return Ok(());
        }
        let Some(files) = self.despite(round, self.files(period).await).await? else { return Ok(()) };
        if merges && period.manifests().len() == 1 && self.is_tidy(&files) {
            round.unmarked.push((period.list.tenant.clone(), period.days));
        }
        for ((day, tier, _), mut own) in by_day(files.iter()) {
            let moves = tier == Tier::Warm && round.is_ripe(day);
            if !moves {
                own.retain(|file| merges && self.is_small(file));
            }
            if !moves && !older_than(day, CLOSED, round.now_ms) {
                own = of_like_size(&own);
            }
            if moves || own.len() > 1 {
                self.rewrite_day(round, own, if moves { Tier::Cold } else { tier }).await?;
            }
        }
        Ok(())
    }

    /// Files that stay in their tier are rewritten only where they become fewer.
    async fn rewrite_day(&self, round: &mut Round, files: Vec<&Arc<File>>, tier: Tier) -> Result<()> {
        let mut weighed = Vec::new();
        for file in files {
            let weight = self.despite(round, Cursor::weight(self, file).await).await?;
            weighed.extend(weight.map(|weight| (file, weight)));
        }
        for batch in batches(weighed, self.inner().options.merge_bytes) {
            for regrouping in regroup(&batch) {
                if regrouping.saves_files() || regrouping.sources[0].tier != tier {
                    let change = self.despite(round, self.write_targets(&regrouping, tier).await).await?;
                    round.changes.extend(change);
                }
                if self.is_due(&round.changes) {
                    self.commit_changes(round, Edit::default()).await?;
                }
            }
        }
        Ok(())
    }

    async fn write_targets(&self, Regrouping { sources, targets }: &Regrouping<'_>, tier: Tier) -> Result<Change> {
        let mut add = Vec::new();
        for target in targets {
            let plan = Plan {
                sources: target.parts().map(|(source, devices)| (&**sources[source], devices)).collect(),
                columns: Some(target.columns.clone()),
                tenant: sources[0].tenant.clone(),
                tier,
                number: self.newest().number + 1,
                salt: "all".to_owned(),
            };
            add.extend(self.merge(&plan, &|_, _| true).await?);
        }
        let remove = Vec::from_iter(sources.iter().copied().cloned());
        let [before, after] = [&remove, &add].map(|files| files.iter().map(|file| file.rows).sum::<u64>());
        if before != after {
            return Err(LakeError::Unwritable {
                path: remove[0].path.clone(),
                why: format!("{before} rows became {after}"),
            });
        }
        Ok(Change { remove, add })
    }

    /// Whether the files cannot wait for the end of the round.
    fn is_due(&self, changes: &[Change]) -> bool {
        let written = || changes.iter().flat_map(|change| &change.add);
        let oldest = written().next().and_then(|file| names::number_of_data(&file.path));
        written().map(|file| file.bytes).sum::<u64>() >= ROUND_BYTES
            || oldest.is_some_and(|number| number + FRESH / 2 < self.newest().number)
    }

    /// The days whose manifests are to be written again, and can be read.
    async fn combinable(&self, round: &mut Round) -> Result<Vec<(Arc<str>, Days)>> {
        let commit = self.newest();
        let mut all = std::mem::take(&mut round.unmarked);
        for tenant in commit.tables.keys() {
            let periods = commit.periods(Some(tenant));
            for days in to_combine(&periods, round.now_ms) {
                let own = periods.iter().filter(|period| period.overlaps(days));
                let manifests = Vec::from_iter(own.flat_map(|period| period.manifests()).cloned());
                let read = self.despite(round, self.files_in(&manifests).await).await?;
                all.extend(read.map(|_| (tenant.clone(), days)));
            }
        }
        Ok(all)
    }

    /// Commits `rest` with those of the waiting changes whose files no other writer has replaced.
    async fn commit_changes(&self, round: &mut Round, rest: Edit) -> Result<()> {
        let changes = std::mem::take(&mut round.changes);
        for _ in 0..FRESH {
            let base = self.known();
            let mut edit = rest.clone();
            let mut listed = BTreeMap::new();
            for Change { remove, add } in &changes {
                let place = (&remove[0].tenant, remove[0].day);
                if let Entry::Vacant(unlisted) = listed.entry(place) {
                    let files = self.files_of_day(&base.commit, Some(place.0), place.1).await;
                    let files = self.despite(round, files).await?.unwrap_or_default();
                    unlisted.insert(BTreeSet::from_iter(files.iter().map(|file| file.path.clone())));
                }
                if remove.iter().all(|file| listed[&place].contains(&file.path)) && base.commit.can_add(add) {
                    edit.remove.extend_from_slice(remove);
                    edit.add.extend_from_slice(add);
                }
            }
            let is_empty = edit.is_empty() && edit.combine.is_empty();
            // Without a newer commit, it is the edit that has failed.
            if is_empty || self.commit(&base, &edit, round.now_ms).await? || self.newest().number == base.commit.number
            {
                break;
            }
        }
        Ok(())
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

/// The files that may be merged with each other: by day, tier and whether they have revised readings.
fn by_day<'f>(files: impl Iterator<Item = &'f Arc<File>>) -> BTreeMap<(i32, Tier, bool), Vec<&'f Arc<File>>> {
    let mut days = BTreeMap::<_, Vec<_>>::new();
    files.for_each(|file| days.entry((file.day, file.tier, file.has_revised())).or_default().push(file));
    days
}
