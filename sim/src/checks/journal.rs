//! Reads a node's journal and tables once for all checkers. Nine million events fit in memory, because each is compared
//! with what the device sent during the scan, and only one bit of it is kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use millpond_core::{
    admission::OnFuture,
    alert::{Alert, Notification},
    batch::{Batch, Run},
    block,
    correction::revised::is_reserved,
    record::{self, Class, DropRange, DropReason, LeftOut, RecordKind},
    rule::Condition,
    stream::Streams,
    time::{Span, Timestamp},
    value::Quality,
};
use millpond_store::{Reader, RecordRef, Table, Usage};

use super::{
    alerts_once,
    bits::Bits,
    history::{Counts, Searched},
    letters,
    tally::{Example, Tally, stamp, true_time},
};
use crate::{
    evidence::{Evidence, NodeEvidence},
    follow::Subject,
    witness::{Sent, Witness, digest},
    world::core::Instant,
};

/// How far a timestamp may be ahead beyond the node's own limit: the clock may be set back between arrival and commit.
const FUTURE_SLACK: Span = Span::from_secs(5);
/// Windows that begin this long after the newest deleted reading hold no deleted readings.
const AFTER_DROPPED: Span = Span::from_secs(60);
/// Rows of the table `meta` that name records which recovery skips.
pub const POISON_PREFIX: &[u8] = b"poison/";

#[derive(Debug, Default)]
pub struct Journal {
    pub events: u64,
    /// Indexed by the witness's device number.
    pub devices: Vec<Kept>,
    /// Sequence numbers of the stored records, and the next sequence number.
    pub records: Bits,
    pub next_seq: u64,
    pub receipts: Vec<DropRange>,
    /// Records that recovery skips because they make the windows fail.
    pub poisoned: BTreeSet<u64>,
    /// Devices with events in such records: their windows may have been computed before the record caused a failure.
    pub poisoned_devices: BTreeSet<u32>,
    /// Events that the node excludes from its windows, because they count at another one.
    pub left_out: Vec<LeftOut>,
    /// Changes of alerts, in the order of the journal, and alerts as the table has them.
    pub alerts: Vec<Alert>,
    pub alert_table: Vec<Alert>,
    /// Pending notifications, with the name of their webhook.
    pub outbox: Vec<(String, Notification)>,
    /// Values of the requested metrics, in journal order.
    pub series: BTreeMap<(u32, String), Vec<(Timestamp, f64)>>,
    pub usage: Usage,
    /// The oldest remaining record of events was committed before this.
    pub oldest_before: Option<Instant>,
    pub altered: Tally,
    pub strangers: Tally,
    pub twice: Tally,
    pub from_future: Tally,
    pub unreadable: Tally,
    pub repeated_records: Tally,
    pub numbers: Counts,
    pub searched: Searched,
    pub rolled_up: u64,
    pub streams: Arc<Streams>,
}

/// Of one device, by sequence number.
#[derive(Debug, Default)]
pub struct Kept {
    pub stored: Bits,
    pub letters: Bits,
}

impl Kept {
    pub fn has(&self, seq: u64) -> bool {
        self.stored.contains(seq) || self.letters.contains(seq)
    }
}

impl Journal {
    pub fn read(reader: &Reader, node: &NodeEvidence, evidence: &Evidence) -> Result<Journal, String> {
        let mut journal = Journal { usage: reader.stats().map_err(said)?, ..Journal::default() };
        journal.streams = Arc::new(Streams::new(&node.config.whole_plant(), &node.config.device_types));
        journal.next_seq = journal.usage.next_seq.0;
        journal.devices.resize_with(evidence.witness.devices.len(), Kept::default);
        journal.series = alerts_once::asked(node, evidence).into_iter().map(|key| (key, Vec::new())).collect();
        letters::read(reader, |device, seq| {
            if let Some(number) = evidence.witness.by_name.get(device).filter(|_| seq < 1 << 32) {
                journal.devices[*number as usize].letters.insert(seq);
            }
        })?;
        journal.read_tables(reader)?;
        let mut decoder = block::Decoder::new();
        for class in Class::ALL {
            let scan = reader.scan(class, millpond_core::ids::Seq(0), |row| {
                if !journal.records.insert(row.seq.0) {
                    journal.repeated_records.add(|| format!("record {}", row.seq.0));
                }
                journal.take(&row, &mut decoder, node, evidence);
                ControlFlow::Continue(())
            });
            scan.map_err(said)?;
        }
        if journal.unreadable.count == 0 && !journal.was_damaged() {
            let excluded = journal.left_out.iter().map(|left| (left.seqs.len() + left.times.len()) as u64).sum();
            journal.searched = journal.numbers.compare(reader, excluded, journal.dropped_events()).map_err(said)?;
        }
        journal.rolled_up = reader.sealed().map_err(said)?.hours.map_or(0, |hours| hours.events);
        Ok(journal)
    }

    fn take(&mut self, row: &RecordRef<'_>, decoder: &mut block::Decoder, node: &NodeEvidence, evidence: &Evidence) {
        let bad = |error: String| format!("record {} ({:?}): {error}", row.seq.0, row.kind);
        match row.kind {
            RecordKind::Events => match decoder.decode(row.payload) {
                Ok(batch) => self.events(row, &batch, node, &evidence.witness),
                Err(error) => self.unreadable.add(|| bad(error.to_string())),
            },
            RecordKind::DropRange => match DropRange::decode(row.payload) {
                Ok(receipt) => self.receipts.push(receipt),
                Err(error) => self.unreadable.add(|| bad(error.to_string())),
            },
            RecordKind::Alerts => match record::decode::<Vec<Alert>>(row.payload) {
                // Those that a cell passes on are checked at their sites, and at the cloud above.
                Ok(alerts) => {
                    self.alerts.extend(alerts.into_iter().filter(|alert| !millpond_api::alerts::is_passed_on(alert)))
                }
                Err(error) => self.unreadable.add(|| bad(error.to_string())),
            },
            RecordKind::LeftOut => match record::decode::<Vec<LeftOut>>(row.payload) {
                Ok(all) => self.left_out.extend(all),
                Err(error) => self.unreadable.add(|| bad(error.to_string())),
            },
            RecordKind::Panes | RecordKind::Late | RecordKind::Homes | RecordKind::Twin | RecordKind::Corrected => {}
        }
    }

    fn events(&mut self, record: &RecordRef<'_>, batch: &Batch, node: &NodeEvidence, witness: &Witness) {
        self.events += batch.rows() as u64;
        self.numbers.add(batch);
        let received = Timestamp::from_millis(record.hlc.wall_ms());
        let future_limit = node.config.ingest.future_limit;
        // A node whose clock is behind, or was set back, does not know what is in the future.
        let minute = Span::from_secs(60).0;
        let errors = || node.clock_errors.iter().map(|(_, error)| *error);
        let is_unsure = errors().any(|error| error <= -minute)
            || errors().zip(errors().skip(1)).any(|(before, after)| after <= before - minute);
        let latest = match is_unsure {
            true => Timestamp::MAX,
            false => received.saturating_add(future_limit).saturating_add(FUTURE_SLACK),
        };
        let mut first_acked = Sent::NEVER;
        let streams = self.streams.clone();
        for run in batch.runs() {
            let name = batch.device(run);
            // The node has computed them. `one_answer` and the oracle compare them.
            if is_reserved(name) || streams.producer_of(name).is_some() {
                continue;
            }
            let known = witness.by_name.get(name).copied();
            self.poisoned_devices.extend(known.filter(|_| self.poisoned.contains(&record.seq.0)));
            for row in run.rows() {
                let time = batch.times[row];
                if time > latest {
                    self.from_future.add(|| {
                        let ahead = time.since(received);
                        format!(
                            "{name} at {}, {ahead} ahead of the node's clock, in record {}",
                            stamp(time),
                            record.seq.0
                        )
                    });
                }
                // The node chose their times and numbers. `like_one_node` compares them with the polls.
                if known.is_some_and(|device| witness.polls.contains_key(&device)) {
                    continue;
                }
                // A source marks the last values of a device that it has lost.
                if batch.quality_of(row) == Quality::Bad && witness.polled.values().any(|device| Some(*device) == known)
                {
                    continue;
                }
                let seq = known.map_or(batch.seq(row), |device| witness.number(device, batch.seq(row), time));
                let sent = known.zip(seq).and_then(|(number, seq)| sent(witness, number, seq));
                let (Some(number), Some(seq), Some(sent)) = (known, seq, sent) else {
                    self.strangers.add(|| format!("{name} seq {seq:?} in record {}", record.seq.0));
                    continue;
                };
                if !self.devices[number as usize].stored.insert(seq) {
                    let text = || format!("{name} seq {seq} at {}, again in record {}", stamp(time), record.seq.0);
                    self.twice.add(|| Example::about(Subject::event(name, seq), text()));
                }
                if !is_as_sent(batch, row, sent, node, &streams) {
                    self.altered.add(|| {
                        format!(
                            "{name} seq {seq}, stamped {}, is in record {} as another",
                            stamp(sent.stamp),
                            record.seq.0
                        )
                    });
                }
                first_acked = first_acked.min(sent.acked);
            }
            self.note_series(known, batch, run);
        }
        if self.oldest_before.is_none() && first_acked != Sent::NEVER {
            self.oldest_before = Some(first_acked);
        }
    }

    fn note_series(&mut self, device: Option<u32>, batch: &Batch, run: &Run) {
        let Some(device) = device.filter(|_| !self.series.is_empty()) else { return };
        for ((_, metric), series) in self.series.range_mut((device, String::new())..(device + 1, String::new())) {
            let Some(column) = batch.shape.position(metric) else { continue };
            let value = |row: usize| Some((batch.times[row], batch.columns[column].value(row)?.as_f64()?));
            series.extend(run.rows().filter_map(value));
        }
    }

    fn read_tables(&mut self, reader: &Reader) -> Result<(), String> {
        let poison = reader.range(Table::Meta, POISON_PREFIX, |key, _| {
            let Some(rest) = key.strip_prefix(POISON_PREFIX) else { return ControlFlow::Break(()) };
            self.poisoned.extend(rest.first_chunk().copied().map(u64::from_be_bytes));
            ControlFlow::Continue(())
        });
        poison.map_err(said)?;
        let alerts = reader.range(Table::Alerts, &[], |_, value| {
            self.alert_table.extend(record::decode::<Alert>(&value).ok());
            ControlFlow::Continue(())
        });
        alerts.map_err(said)?;
        let outbox = reader.range(Table::Outbox, &[], |key, value| {
            let hook = String::from_utf8_lossy(key.split(|byte| *byte == b'/').next().unwrap_or_default());
            self.outbox.extend(record::decode(&value).ok().map(|notification| (hook.into_owned(), notification)));
            ControlFlow::Continue(())
        });
        outbox.map_err(said)
    }

    pub fn letters_ever(&self) -> u64 {
        self.usage.dead_letters.count + self.usage.dead_letters.dropped
    }

    pub fn dropped_events(&self) -> u64 {
        self.receipts.iter().filter(|receipt| receipt.class == Class::Raw).map(|receipt| receipt.events).sum()
    }

    /// Whether records of the class were deleted.
    pub fn gave_up(&self, class: Class) -> bool {
        self.receipts.iter().any(|receipt| receipt.class == class)
            || self.usage.class(class).dropped.iter().any(|dropped| dropped.records > 0)
    }

    /// Whether records were lost by damage.
    pub fn was_damaged(&self) -> bool {
        self.receipts.iter().any(|receipt| receipt.reason == DropReason::Damaged)
    }

    /// Without those that another surviving node has raised, and without the silence that the end of the run causes by
    /// stopping all devices.
    pub fn alerts_fired(&self, node: &NodeEvidence, evidence: &Evidence) -> u64 {
        let peers = evidence.mates(node).into_iter().filter(|mate| mate.name != node.name);
        let peers: BTreeSet<_> = peers.map(|peer| peer.journal_id.0).collect();
        let own = self.alerts.iter().filter(|alert| alert.node.as_ref().is_none_or(|by| !peers.contains(&by.origin)));
        let pause = evidence.scenario.fleets.iter().map(|fleet| fleet.every).max().unwrap_or_default();
        let last_readings = true_time(evidence.ended.0).saturating_sub(pause + pause);
        let is_of_end = |alert: &Alert| {
            let rule = node.config.rules.iter().find(|rule| *rule.name == *alert.rule);
            matches!(rule.map(|rule| &rule.when), Some(Condition::Silence { after }) if alert.since.saturating_sub(*after) >= last_readings)
        };
        let fired: BTreeSet<&str> =
            own.filter(|alert| alert.fired.is_some() && !is_of_end(alert)).map(|alert| &*alert.id).collect();
        fired.len() as u64
    }

    /// Windows that begin after this hold no deleted event. `None` if no event was deleted.
    pub fn horizon(&self, node: &NodeEvidence, witness: &Witness) -> Option<Timestamp> {
        if !self.gave_up(Class::Raw) {
            return None;
        }
        let devices = witness.devices.iter().zip(&self.devices).filter(|(device, _)| device.node == node.name);
        let newest = devices.filter_map(|(device, kept)| {
            let gone = |at: &usize| !kept.has(*at as u64 + 1);
            let last = (0..device.readings.len()).rev().find(|at| gone(at) && device.readings[*at].is_acked())?;
            // These include readings that were stored and deleted before they were acknowledged.
            (0..=last).filter(gone).map(|at| device.readings[at].stamp).filter(|stamp| self.is_plausible(*stamp)).max()
        });
        Some(newest.max().unwrap_or(Timestamp::MIN).saturating_add(AFTER_DROPPED))
    }

    /// A timestamp far beyond the run's end was rejected, and its dead letter may have been deleted for newer ones.
    fn is_plausible(&self, stamp: Timestamp) -> bool {
        let newest = Timestamp::from_millis(self.usage.class(Class::Raw).newest_ms);
        self.usage.dead_letters.dropped == 0 || stamp <= newest.saturating_add(Span::from_secs(3600))
    }
}

/// What the device sent under this number.
pub fn sent(witness: &Witness, device: u32, seq: u64) -> Option<&Sent> {
    witness.devices[device as usize].readings.get(usize::try_from(seq).ok()?.checked_sub(1)?)
}

fn is_as_sent(batch: &Batch, row: usize, sent: &Sent, node: &NodeEvidence, streams: &Streams) -> bool {
    let computed = || streams.all().iter().filter(|stream| stream.is_inline()).flat_map(|stream| stream.metrics());
    let is_sent = |name: &str| computed().all(|computed| computed != name);
    let metrics = || {
        let columns = batch.shape.metrics().iter().zip(&batch.columns).filter(|(metric, _)| is_sent(&metric.name));
        columns.filter_map(|(metric, column)| Some((&*metric.name, column.value(row)?)))
    };
    let time = batch.times[row];
    if digest(time, metrics()) == sent.digest || sent.digest == Sent::ANY {
        return true;
    }
    // A future timestamp may have been replaced by an earlier one, if the configuration requests that.
    node.config.ingest.on_future != Some(OnFuture::DeadLetter)
        && sent.stamp > time
        && digest(sent.stamp, metrics()) == sent.digest
}

fn said(error: millpond_store::ReadError) -> String {
    std::error::Error::source(&error).map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}
