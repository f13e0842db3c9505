//! Measures the journal, its replicas and the disk, and gives each replica its limits. See
//! [`millpond_mesh::replication::history`] and [`millpond_mesh::room`] for what is decided.

use std::collections::BTreeMap;

use millpond_actors::retention_of;
use millpond_core::{
    disk::DiskSpace,
    ids::Seq,
    record::{Class, DropReason},
    time::{Mono, Span, Timestamp},
};
use millpond_mesh::{
    mesh::Input,
    replication::{
        self, JournalId,
        history::{JournalInfo, Kept, Limit, Room},
    },
    room::{self, Claim},
};
use millpond_store::{ReadError, Reader, Retention, Usage, history::Sealed};

use super::{MeshMsg, actor::Mesh, replicas::Limits};

const MEASURE_EVERY: Span = Span::from_secs(2);
/// A replica that turns out not to fit after all is not filled again and again.
const RECLAIM_EVERY: Span = Span::from_secs(600);
/// Fetches pause when so many bytes of events wait to be sealed.
const UNSEALED_BYTES_MAX: u64 = 16 << 20;
const UNSEALED_BYTES_MIN: u64 = 256 << 10;
/// A replica can keep this much of the newest events even on a full disk, because acknowledgements wait for it.
const ROOM_MIN: u64 = 1 << 20;

#[derive(Default)]
pub(super) struct History {
    is_measuring: bool,
    next_at: Mono,
    reclaimed: BTreeMap<JournalId, Mono>,
    /// For each shortage: its last record, and when the next one was written.
    copied_since: BTreeMap<JournalId, (Seq, Timestamp)>,
    /// The replicas that have deleted events for space, and when their oldest record was written.
    kept_since: BTreeMap<JournalId, Timestamp>,
}

/// A journal or a replica.
#[derive(Default)]
struct File {
    usage: Usage,
    sealed: Sealed,
}

struct Measured {
    own: File,
    replicas: BTreeMap<JournalId, File>,
    space: DiskSpace,
    copied_since: BTreeMap<JournalId, (Seq, Timestamp)>,
}

impl History {
    pub fn copied_since(&self) -> BTreeMap<JournalId, Timestamp> {
        self.copied_since.iter().map(|(journal_id, (_, since))| (*journal_id, *since)).collect()
    }
}

impl File {
    fn of(reader: &Reader) -> Result<File, ReadError> {
        let reader = reader.snapshot()?;
        Ok(File { usage: reader.stats()?, sealed: reader.sealed()? })
    }

    fn kept_since(&self) -> Option<Timestamp> {
        let raw = self.usage.class(Class::Raw);
        (raw.dropped_for(DropReason::Quota).records > 0).then(|| Timestamp::from_millis(raw.oldest_ms))
    }

    fn raw_bytes(&self) -> u64 {
        let aggregates = [self.sealed.hours, self.sealed.minutes].into_iter().flatten().map(|reach| reach.bytes);
        self.usage.class(Class::Raw).bytes + aggregates.sum::<u64>()
    }

    fn unsealed_bytes(&self) -> u64 {
        self.usage.class(Class::Raw).bytes.saturating_sub(self.sealed.bytes)
    }

    fn result_bytes(&self) -> u64 {
        self.usage.journal_bytes() - self.usage.class(Class::Raw).bytes
    }

    /// What the node's own journal keeps.
    fn kept(&self, retention: &Retention) -> Kept {
        let deleted = Class::ALL.map(|class| self.usage.deleted_through(class).0);
        let limits = retention.rules.map(|rule| Limit { max_bytes: rule.max_bytes, max_age_ms: rule.max_age_ms });
        let first = self.sealed.hours.map(|hours| hours.first.0);
        Kept {
            deleted,
            in_gaps: self.sealed.in_gaps,
            aggregated: first.filter(|first| *first <= deleted[Class::Raw as usize] && self.sealed.has_only_copies),
            limits: Some(limits),
            bytes: self.raw_bytes(),
            unsealed_bytes: self.unsealed_bytes(),
        }
    }
}

impl Mesh {
    /// Expected with every tick.
    pub(super) fn review_history(&mut self) {
        let of_absent = self.history.kept_since.iter().filter(|(journal_id, _)| self.core.is_abandoned(**journal_id));
        self.context.node.site.set_kept_since(of_absent.map(|(_, since)| *since).max());
        let now = self.context.env.now();
        if self.history.is_measuring || now < self.history.next_at {
            return;
        }
        self.history.is_measuring = true;
        let env = self.context.env.clone();
        let actor = self.context.actor.clone();
        let own = self.context.node.reader.clone();
        let replicas: Vec<_> =
            self.replicas.readers().map(|(journal_id, reader)| (journal_id, reader.clone())).collect();
        let shortages = self.core.shortages().into_iter();
        let shortages: Vec<_> =
            shortages.filter_map(|of| Some((of.journal_id, of.last, self.reader_of(of.journal_id)?))).collect();
        let known = self.history.copied_since.clone();
        let disk = env.disk.clone();
        let measure = move || {
            let since = |(journal_id, last, reader): &(JournalId, Seq, Reader)| {
                let read = || {
                    Some((*last, Timestamp::from_millis(reader.stamp_from(Class::Raw, last.next()).ok()??.1.wall_ms())))
                };
                Some((*journal_id, known.get(journal_id).copied().filter(|(of, _)| of == last).or_else(read)?))
            };
            // A replica that cannot be read keeps its limits.
            let replicas =
                replicas.iter().filter_map(|(journal_id, reader)| Some((*journal_id, File::of(reader).ok()?)));
            Some(Measured {
                own: File::of(&own).ok()?,
                replicas: replicas.collect(),
                space: disk.space().ok()?,
                copied_since: shortages.iter().filter_map(since).collect(),
            })
        };
        self.context.env.spawn(async move {
            let measured = env.unblock(measure).await.flatten();
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| {
                mesh.history.is_measuring = false;
                mesh.history.next_at = mesh.context.env.now().after(MEASURE_EVERY);
                measured.into_iter().for_each(|measured| mesh.divide_disk(measured));
            })));
        });
    }

    fn divide_disk(&mut self, Measured { own, replicas, space, copied_since }: Measured) {
        self.history.copied_since = copied_since;
        self.history.kept_since = replicas.iter().filter_map(|(id, file)| Some((*id, file.kept_since()?))).collect();
        let settings = self.context.node.settings.now();
        let retention = retention_of(&settings.retention);
        let free = space.free.saturating_sub(2 * space.reserve(settings.store.min_free_bytes));
        let infos: BTreeMap<JournalId, JournalInfo> =
            self.core.replication().infos().map(|(journal_id, info)| (journal_id, info.clone())).collect();
        let empty = File::default();
        let file_of = |journal_id: &JournalId| replicas.get(journal_id).unwrap_or(&empty);
        let mut claims = BTreeMap::from_iter(infos.iter().map(|(id, info)| (*id, self.claim(*id, info, file_of(id)))));
        let bytes = own.raw_bytes() + own.result_bytes();
        let bytes_max = settings.retention.max_bytes();
        claims.insert(self.context.me, Claim { file_bytes: own.usage.file_bytes, bytes, bytes_max });

        let mut rooms = BTreeMap::new();
        for (journal_id, info) in &infos {
            let others =
                Vec::from_iter(claims.iter().filter(|(other, _)| *other != journal_id).map(|(_, claim)| *claim));
            let file = file_of(journal_id);
            let file_bytes = room::share(free, file.usage.file_bytes, &others);
            let on_disk = room::content_of(file_bytes).saturating_sub(file.result_bytes()).max(ROOM_MIN);
            // An earlier journal of this node may have events that its peers have deleted.
            let configured =
                self.context.config.replica_max_bytes.filter(|_| journal_id.origin != self.context.me.origin);
            let bytes_max = on_disk.min(configured.unwrap_or(u64::MAX));
            let unsealed_max = (bytes_max / 8).clamp(UNSEALED_BYTES_MIN, UNSEALED_BYTES_MAX);
            let is_sealed_there = info.kept.limits.is_some() && file.unsealed_bytes() / 2 > info.kept.unsealed_bytes;
            let is_sealing = is_sealed_there
                && file.unsealed_bytes() > unsealed_max
                && info.kept.bytes > 2 * info.kept.unsealed_bytes;
            rooms.insert(*journal_id, Room { bytes_max, is_sealing });
            if replicas.contains_key(journal_id) {
                let limits = Limits { raw_bytes_max: bytes_max, ..self.limits_of(*journal_id, &info.kept, retention) };
                self.replicas.limit(*journal_id, limits, file_bytes);
            }
        }
        let today = self.context.node.ages.calendar();
        self.input(Input::History(replication::Input::Measured { kept: own.kept(&retention), rooms, today }));

        let now = self.context.env.now();
        for (journal_id, file) in &replicas {
            let is_due = self.history.reclaimed.get(journal_id).is_none_or(|at| now.since(*at) >= RECLAIM_EVERY);
            let reclaim = self.core.replication().reclaimable(*journal_id).filter(|_| is_due);
            if let Some(floor) = reclaim {
                tracing::info!(
                    of = self.core.name_of(journal_id.origin),
                    from = floor.0,
                    "there is room to copy older events"
                );
                self.history.reclaimed.insert(*journal_id, now);
            }
            self.replicas.maintain(*journal_id, &file.usage, self.core.replication().info(*journal_id), reclaim);
            self.copy_aggregates(*journal_id, file.sealed.has_only_copies);
        }
    }

    fn claim(&self, journal_id: JournalId, info: &JournalInfo, file: &File) -> Claim {
        let file_bytes = file.usage.file_bytes;
        if !self.core.replication().is_holder(journal_id) {
            return Claim { file_bytes, bytes: 0, bytes_max: 0 };
        }
        let bytes = file.result_bytes().saturating_add(info.kept.bytes.max(file.raw_bytes()));
        let limits =
            info.kept.limits.map(|limits| limits.iter().map(|limit| limit.max_bytes).fold(0, u64::saturating_add));
        Claim { file_bytes, bytes, bytes_max: if info.ended_ms.is_some() { bytes } else { limits.unwrap_or(u64::MAX) } }
    }

    /// A replica has the limits of its origin, or else `own`. It deletes nothing that a linked origin still has.
    fn limits_of(&self, journal_id: JournalId, kept: &Kept, own: Retention) -> Limits {
        let is_written = self.core.is_written(journal_id);
        let mut retention = own;
        for (rule, limit) in retention.rules.iter_mut().zip(kept.limits.into_iter().flatten()) {
            // Its segments and rollups are not cut like those of the origin.
            rule.max_bytes = limit.max_bytes.saturating_add(limit.max_bytes / 8);
            rule.max_age_ms = limit.max_age_ms;
        }
        let sealing = retention.rules[Class::Raw as usize];
        if !is_written {
            retention.rules.iter_mut().for_each(|rule| rule.max_bytes = u64::MAX);
        }
        let is_told = self.core.has_greeted(journal_id.origin);
        let keep_from = (is_written && is_told).then(|| kept.deleted.map(|deleted| Seq(deleted.saturating_add(1))));
        Limits { retention, keep_from, sealing, raw_bytes_max: u64::MAX }
    }
}
