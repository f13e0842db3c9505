//! Reads the events that deduplication compares from the journal.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
};

use millpond_core::{
    admission::content,
    batch::Batch,
    block,
    content::HOMES,
    exclusions::{Exclusions, Positions},
    ids::{Seq, device_hash},
    level::Level,
    plant::Plant,
    planted::{self, Bug},
    record::{Class, RecordKind},
    time::{Span, Timestamp},
};
use millpond_mesh::{
    dedup::{
        events::{self, Arrivals, OwnEvent, moves_at},
        finality::Finality,
        round::{self, Extent, Own},
        timed::{self, OwnTimed},
    },
    wire::{Claimed, Reply, Request, Timed},
};
use millpond_store::{ReadError, Reader, RecordRef};

/// A page of an overdue comparison ends with the record that has this event.
const PAGE_EVENTS: u64 = 200_000;

/// What tells how an event was sent.
#[derive(Clone)]
pub(super) struct AsSent {
    /// It knows the metrics that the node has computed.
    pub plant: Arc<Plant>,
    /// Below [`Level::MARKS`], an event does not show who has given it its time.
    pub level: Level,
}

/// The extent of the events in the records `first..=last`, for the wanted devices.
pub(super) fn numbers(
    reader: &Reader,
    (first, last): (Seq, Seq),
    wanted: impl Fn(&str) -> bool,
) -> Result<BTreeMap<String, Extent>, ReadError> {
    let mut found: BTreeMap<String, Extent> = BTreeMap::new();
    let add = |_, batch: &Batch| {
        for run in batch.runs().iter().filter(|run| wanted(batch.device(run))) {
            let extent = found.entry(batch.device(run).to_owned()).or_default();
            for row in run.rows() {
                match batch.seq(row) {
                    Some(seq) => extent.seqs.insert(seq, seq),
                    None if planted::is(Bug::CompareOnlyNumbered) => {}
                    None => extent.add_time(batch.times[row]),
                }
            }
        }
    };
    reader.scan(Class::Raw, first, batches_through(last, add))?;
    Ok(found)
}

/// The last record of the page that begins at `first`, and its devices. It ends by `last`.
pub(super) fn page(reader: &Reader, (first, last): (Seq, Seq)) -> Result<(Seq, BTreeSet<String>), ReadError> {
    let mut devices = BTreeSet::new();
    let mut add = batches_through(last, |_, batch| {
        for device in batch.runs().iter().map(|run| batch.device(run)) {
            if !devices.contains(device) {
                devices.insert(device.to_owned());
            }
        }
    });
    let (mut events, mut end) = (0, last);
    reader.scan(Class::Raw, first, |row| {
        let record = row.seq;
        events += u64::from(row.rows);
        add(row)?;
        if events < PAGE_EVENTS {
            return ControlFlow::Continue(());
        }
        end = record;
        ControlFlow::Break(())
    })?;
    drop(add);
    Ok((end, devices))
}

/// The wanted events in the records `first..=last`, by device.
pub(super) fn events(
    reader: &Reader,
    (first, last): (Seq, Seq),
    wanted: &BTreeMap<String, Extent>,
    arrivals: &Arrivals,
    as_sent: &AsSent,
) -> Result<BTreeMap<String, Own>, ReadError> {
    let mut search =
        Search { wanted, arrivals, as_sent, exclusions: reader.exclusions(first)?, found: BTreeMap::new() };
    reader.scan(Class::Raw, first, batches_through(last, |record, batch| search.add(record, batch)))?;
    Ok(search.found)
}

/// The response of a journal to [`Request::Doubles`] or [`Request::Equal`]. `None` when it cannot be read.
pub(super) fn compare(
    reader: &Reader,
    arrivals: &Arrivals,
    as_sent: &AsSent,
    finality: Finality,
    request: &Request,
) -> Option<Reply> {
    let read = |device: &String, wanted: Extent, times: Option<_>| {
        let own = times.map(|times| events_of(reader, (device.clone(), wanted), times, arrivals, as_sent));
        Some(own.transpose().ok()?.unwrap_or_default())
    };
    match request {
        Request::Doubles { device, events: claimed } => {
            let wanted = Extent { seqs: claimed.iter().map(|event| (event.seq, event.seq)).collect(), times: None };
            let own = read(device, wanted, events::times_of(claimed))?;
            Some(Reply::Doubles(events::doubles(&own.numbered, claimed, finality)))
        }
        Request::Equal { device, events: claimed } => {
            let mut wanted = Extent::default();
            claimed.iter().for_each(|event| wanted.add_time(event.time));
            let times = wanted.times;
            Some(Reply::Equal(timed::equal(&read(device, wanted, times)?.timed, claimed, finality)))
        }
        _ => None,
    }
}

/// The same for replicas, which do not show what is final. One that cannot be read must not stop deduplication: its
/// duplicates then count twice.
pub(super) fn compare_replicas(
    readers: &[Reader],
    as_sent: &AsSent,
    finality: Finality,
    request: &Request,
) -> Option<Reply> {
    let nothing = match request {
        Request::Doubles { .. } => Reply::Doubles(Vec::new()),
        Request::Equal { .. } => Reply::Equal(Vec::new()),
        _ => return None,
    };
    let of_replica = |reader| compare_replica(reader, as_sent, finality, request);
    Some(readers.iter().filter_map(of_replica).fold(nothing, round::joined))
}

/// As [`compare`], for a replica.
pub(super) fn compare_replica(
    reader: &Reader,
    as_sent: &AsSent,
    finality: Finality,
    request: &Request,
) -> Option<Reply> {
    let (Request::Doubles { device, .. } | Request::Equal { device, .. }) = request else { return None };
    let mut arrivals = Vec::new();
    let scanned = reader.scan(Class::State, Seq(0), |row| {
        let homes = reader.decode_or_report(&HOMES, &row).into_iter().filter(|home| home.device == *device);
        arrivals.extend(homes.map(|home| (row.seq, home.moves)));
        ControlFlow::Continue(())
    });
    scanned.ok()?;
    compare(reader, &[(device.clone(), arrivals)].into(), as_sent, finality, request)
}

/// The wanted events of a device in the whole journal. Only records with times from `first` to `last` are read.
fn events_of(
    reader: &Reader,
    (device, wanted): (String, Extent),
    (first, last): (Timestamp, Timestamp),
    arrivals: &Arrivals,
    as_sent: &AsSent,
) -> Result<Own, ReadError> {
    let (hash, wanted) = (device_hash(&device), [(device, wanted)].into());
    let mut search =
        Search { wanted: &wanted, arrivals, as_sent, exclusions: reader.exclusions(Seq(0))?, found: BTreeMap::new() };
    let add = batches_through(Seq(u64::MAX), |record, batch| search.add(record, batch));
    reader.scan_series(first, last.saturating_add(Span(1)), hash, add)?;
    Ok(search.found.into_values().next().unwrap_or_default())
}

struct Search<'a> {
    wanted: &'a BTreeMap<String, Extent>,
    arrivals: &'a Arrivals,
    as_sent: &'a AsSent,
    exclusions: Exclusions,
    found: BTreeMap<String, Own>,
}

impl Search<'_> {
    fn add(&mut self, record: Seq, batch: &Batch) {
        let (mut rows, mut positions) = (Vec::new(), Positions::default());
        for run in batch.runs() {
            let Some((device, wanted)) = self.wanted.get_key_value(batch.device(run)) else { continue };
            for row in run.rows() {
                let time = batch.times[row];
                match batch.seq(row) {
                    Some(seq) if wanted.seqs.contains(seq) => rows.push((device, row, 0)),
                    None if wanted.has_time(time) => rows.push((device, row, positions.next(device, time))),
                    _ => {}
                }
            }
        }
        if rows.is_empty() {
            return;
        }
        let (excluded, mut values, mut contents) = (self.exclusions.rows(record.0, batch), Vec::new(), Vec::new());
        let sent = self.as_sent.plant.as_sent(batch);
        content::values(&sent, &mut values);
        content::hashes(&sent, &mut contents);
        for (device, row, position) in rows {
            let (time, is_excluded) = (batch.times[row], excluded.has(row));
            let moves = self.arrivals.get(device).map_or(0, |arrivals| moves_at(arrivals, record));
            let own = self.found.entry(device.clone()).or_default();
            match batch.seq(row) {
                Some(_) if is_excluded => {}
                Some(seq) => {
                    let event = Claimed { seq, time, values: values[row] };
                    let may_have_time_of_receipt =
                        self.as_sent.level < Level::MARKS || batch.marks_of(row).has_time_of_receipt();
                    own.numbered.push(OwnEvent { record, event, moves, may_have_time_of_receipt });
                }
                None => {
                    let event = Timed { time, content: contents[row] };
                    let position = (positions.count(device, time) > 1).then_some(position);
                    own.timed.entry(event).or_default().push(OwnTimed { record, event, position, moves, is_excluded });
                }
            }
        }
    }
}

/// A callback for a scan, which decodes the records of events up to `last`.
fn batches_through(last: Seq, mut each: impl FnMut(Seq, &Batch)) -> impl FnMut(RecordRef<'_>) -> ControlFlow<()> {
    let mut decoder = block::Decoder::new();
    move |row| {
        if row.seq > last {
            return ControlFlow::Break(());
        }
        if row.kind == RecordKind::Events
            && let Ok(batch) = decoder.decode(row.payload).map(millpond_core::forgotten::without_blanks)
            && !millpond_core::correction::revised::is_revised(&batch)
        {
            each(row.seq, &batch);
        }
        ControlFlow::Continue(())
    }
}
