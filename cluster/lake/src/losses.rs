//! Rows that the lake should have and lacks, and how they come back.
//!
//! A damaged file is removed from its table, and its records are *wanted*. When they are offered again, their rows of
//! that day are added, unless another file has them. What remains when nothing is wanted is missing.

use std::{collections::BTreeSet, sync::Arc};

use millpond_core::{ranges::RangeSet, time::Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    Commit, File, Ledger, Piece, Source, Taken,
    append::check,
    cursor::Cursor,
    edit::Edit,
    error::{LakeError, Result},
    lake::{ATTEMPTS, Lake, locked},
    names,
    rows::Head,
    shape::Columns,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Loss {
    pub tenant: Arc<str>,
    /// What has happened, for people.
    pub cause: String,
    pub min_time: Timestamp,
    pub max_time: Timestamp,
    /// How many are missing, if that is known.
    pub rows: Option<u64>,
    /// The damaged files, which are of one day. They stay in the store.
    pub files: Vec<Arc<File>>,
    /// Otherwise all rows have exactly the metrics of these files, as in version 0.4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_all_shapes: bool,
    /// The records that may have the rows, and were not offered yet.
    pub wanted: Ledger,
    /// The records that may have had the rows, and that no one has any more.
    #[serde(default, skip_serializing_if = "Ledger::is_empty")]
    pub missing: Ledger,
    /// Files of its days may be intact without being in the table, so they stay in the store.
    pub has_unlisted_files: bool,
    /// Someone has noted that the rows will not come back.
    pub is_accepted: bool,
}

impl Loss {
    /// A loss that nothing can repair.
    pub fn new(tenant: Arc<str>, cause: String, min_time: Timestamp, max_time: Timestamp) -> Loss {
        Loss {
            tenant,
            cause,
            min_time,
            max_time,
            rows: None,
            files: Vec::new(),
            has_all_shapes: false,
            wanted: Ledger::default(),
            missing: Ledger::default(),
            has_unlisted_files: false,
            is_accepted: false,
        }
    }

    pub(crate) fn keeps_day(&self, day: i32) -> bool {
        self.has_unlisted_files && (names::day_of(self.min_time.0)..=names::day_of(self.max_time.0)).contains(&day)
    }

    pub(crate) fn has(&self, file: &File) -> bool {
        self.files.iter().any(|own| own.path == file.path)
    }

    /// Whether the rows of another damaged file can be fetched along with its own.
    fn can_take(&self, file: &File) -> bool {
        let is_alike = |own: &Arc<File>| (&own.tenant, own.day) == (&file.tenant, file.day);
        self.files.first().is_some_and(is_alike)
    }

    fn may_have_shape(&self, piece: &Piece) -> bool {
        self.has_all_shapes || self.files.iter().any(|file| file.shape == Columns::of_shape(&piece.batch.shape).0.id)
    }

    fn add(&mut self, file: &File) {
        self.min_time = self.min_time.min(file.min_time);
        self.max_time = self.max_time.max(file.max_time);
        self.rows = Some(self.rows.unwrap_or(0) + file.rows);
        for span in file.spans.iter().flat_map(|spans| spans.iter()) {
            self.wanted.take(&span.source, span.first, span.last);
        }
        // It is the same whether it was read from the store or not.
        let bare = File { kinds: Vec::new(), metrics: Arc::default(), devices: None, spans: None, ..file.clone() };
        self.files.push(Arc::new(bare));
    }

    /// Sites delete their oldest records first, so those before the first piece are missing.
    fn note_offer(&mut self, taken: &Taken, pieces: &[Piece]) {
        let source = taken.source();
        let numbers = pieces.iter().filter(|piece| piece.source() == source).map(|piece| piece.record.seq.0);
        let mut deleted = RangeSet::from_iter([(taken.first, taken.last)]);
        if let Some(first) = numbers.min() {
            deleted.remove(first, u64::MAX - 1);
        }
        let missing = self.wanted.of(&source).map(|wanted| wanted.intersection(&deleted)).unwrap_or_default();
        self.missing.add(&source, &missing);
        self.wanted.remove(&source, taken.first, taken.last);
    }

    fn may_have_device(&self, device: &str) -> bool {
        self.files.iter().any(|file| file.may_have_device(device))
    }
}

impl Commit {
    /// The records of a source that are being fetched again.
    pub fn wanted(&self, source: &Source) -> RangeSet {
        self.losses.iter().filter_map(|loss| loss.wanted.of(source)).flat_map(RangeSet::iter).collect()
    }

    /// The numbers among which records of a source are lost for good.
    pub fn missing(&self, source: &Source) -> RangeSet {
        self.losses.iter().filter_map(|loss| loss.missing.of(source)).flat_map(RangeSet::iter).collect()
    }
}

/// The source, record and device of rows. Those of one day are always in one file.
pub(crate) type Present = BTreeSet<(Source, u64, Arc<str>)>;

/// Notes the files that bring back rows of the loss at `at`, and removes it if none is left.
pub(crate) fn count_restored(losses: &mut Vec<Loss>, at: usize, files: &[Arc<File>]) {
    let loss = &mut losses[at];
    let rows = files.iter().map(|file| file.rows).sum();
    loss.rows = loss.rows.map(|missing| missing.saturating_sub(rows));
    if loss.rows == Some(0) {
        losses.remove(at);
    }
}

impl Lake {
    /// Checks the files on which readers have failed, and removes the damaged ones from their tables. Returns the causes.
    ///
    /// # Errors
    /// When the store fails. The next reader finds the files again.
    pub async fn remove_damaged(&self, now_ms: i64) -> Result<Vec<String>> {
        let damaged = self.convict().await;
        for _ in 0..ATTEMPTS {
            let base = self.known();
            let mut remove = Vec::new();
            let mut losses = base.commit.losses.clone();
            let mut causes = Vec::new();
            for (suspect, error) in &damaged {
                // A reader of an old commit may have failed because the file was swept.
                let listed = self.files_of_day(&base.commit, Some(&suspect.tenant), suspect.day).await?;
                let Some(file) = listed.into_iter().find(|file| file.path == suspect.path) else { continue };
                let cause = format!("{} is {}", file.path, if error.is_missing() { "missing" } else { "damaged" });
                let at = losses.iter().position(|loss| loss.can_take(&file)).unwrap_or_else(|| {
                    losses.push(Loss::new(file.tenant.clone(), cause, file.min_time, file.max_time));
                    losses.len() - 1
                });
                losses[at].add(&file);
                losses[at].has_all_shapes = true;
                locked(&self.inner().footers).remove(&file.path);
                causes.push(error.to_string());
                remove.push(file);
            }
            let edit = Edit { remove, losses: Some(losses), ..Edit::default() };
            if edit.is_empty() || self.commit(&base, &edit, now_ms).await? {
                return Ok(causes);
            }
        }
        Err(LakeError::Contended { attempts: ATTEMPTS })
    }

    /// Offers records again. Their rows that were in damaged files are added, and they are no longer wanted.
    ///
    /// # Errors
    /// As for [`Lake::append`].
    pub async fn restore(&self, pieces: &[Piece], taken: &[Taken], now_ms: i64) -> Result<()> {
        let offered = check(pieces, taken)?;
        let wants = |loss: &Loss| {
            let wants_any =
                |(source, ranges)| loss.wanted.of(source).is_some_and(|of| !of.intersection(ranges).is_empty());
            offered.iter().any(wants_any)
        };
        let mut conflicts = 0;
        while conflicts < ATTEMPTS {
            let base = self.known();
            let Some(at) = base.commit.losses.iter().position(wants) else { return Ok(()) };
            let loss = &base.commit.losses[at];
            let is_offered = |source: &Source, first: u64, last: u64| {
                offered.get(source).is_some_and(|ranges| ranges.gaps(first, last) != [(first, last)])
            };
            let present = self.present(&base.commit, loss, &is_offered).await?;
            let is_lost = |piece: &Piece, device: &str| {
                let source = piece.source();
                let record = piece.record.seq.0;
                loss.wanted.has(&source, record)
                    && loss.may_have_device(device)
                    && loss.may_have_shape(piece)
                    && !present.contains(&(source, record, device.into()))
            };
            let day = loss.files.first().map(|file| file.day);
            let add = self.write_pieces(&base.commit, pieces, &is_lost, day).await?;
            let mut losses = base.commit.losses.clone();
            taken.iter().for_each(|taken| losses[at].note_offer(taken, pieces));
            count_restored(&mut losses, at, &add);
            let edit = Edit { add, losses: Some(losses), ..Edit::default() };
            conflicts += u32::from(!self.commit(&base, &edit, now_ms).await?);
        }
        Err(LakeError::Contended { attempts: ATTEMPTS })
    }

    /// What the tables have of the day and the devices of a loss. `concerns` selects ranges of records.
    pub(crate) async fn present(
        &self,
        commit: &Commit,
        loss: &Loss,
        concerns: &(dyn Fn(&Source, u64, u64) -> bool + Sync),
    ) -> Result<Present> {
        let mut present = Present::new();
        let Some(lost) = loss.files.first() else { return Ok(present) };
        // The site may have moved to another tenant.
        for file in self.files_of_day(commit, None, lost.day).await? {
            let shares_devices =
                |lost: &Arc<File>| lost.min_device <= file.max_device && file.min_device <= lost.max_device;
            let has_records =
                |spans: &Arc<[crate::SpanOf]>| spans.iter().any(|of| concerns(&of.source, of.first, of.last));
            if !loss.files.iter().any(shares_devices) || !file.spans.as_ref().is_none_or(has_records) {
                continue;
            }
            let note = |head: &Head<'_>| {
                if concerns(head.source, head.record, head.record) && loss.may_have_device(head.device) {
                    present.insert((head.source.clone(), head.record, head.device.into()));
                }
            };
            Cursor::open(self, &file).await?.each(note).await?;
        }
        Ok(present)
    }

    /// Notes rows that were lost outside the lake. A loss with the same cause is widened.
    ///
    /// # Errors
    /// When the store fails. Repeat the call.
    pub async fn note_loss(&self, new: &Loss, now_ms: i64) -> Result<()> {
        let is_same = |loss: &&mut Loss| (&loss.tenant, &loss.cause) == (&new.tenant, &new.cause);
        let note = |losses: &mut Vec<Loss>| match losses.iter_mut().find(is_same) {
            Some(loss) => {
                loss.min_time = loss.min_time.min(new.min_time);
                loss.max_time = loss.max_time.max(new.max_time);
                loss.is_accepted = new.is_accepted;
                loss.missing.merge(&new.missing);
            }
            None => losses.push(new.clone()),
        };
        self.change_losses(now_ms, &note).await
    }

    /// Ends all attempts to repair losses, and lets a sweep delete the damaged files. The losses stay known.
    ///
    /// # Errors
    /// When the store fails. Repeat the call.
    pub async fn accept_losses(&self, now_ms: i64) -> Result<()> {
        let accept = |loss: &mut Loss| {
            let mut bare = Loss::new(loss.tenant.clone(), loss.cause.clone(), loss.min_time, loss.max_time);
            bare.missing.merge(&loss.missing);
            bare.missing.merge(&loss.wanted);
            *loss = Loss { rows: loss.rows, has_unlisted_files: loss.has_unlisted_files, is_accepted: true, ..bare };
        };
        self.change_losses(now_ms, &|losses| losses.iter_mut().for_each(accept)).await
    }

    pub(crate) async fn change_losses(&self, now_ms: i64, change: &(dyn Fn(&mut Vec<Loss>) + Sync)) -> Result<()> {
        for _ in 0..ATTEMPTS {
            let base = self.known();
            let mut losses = base.commit.losses.clone();
            change(&mut losses);
            if losses == base.commit.losses
                || self.commit(&base, &Edit { losses: Some(losses), ..Edit::default() }, now_ms).await?
            {
                return Ok(());
            }
        }
        Err(LakeError::Contended { attempts: ATTEMPTS })
    }
}
