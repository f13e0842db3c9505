//! The sender's side of the [joined rows](millpond_link::sites::rows): it keeps the receiver's shelves up with its own, and
//! gets back what it has lost.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use millpond_actors::site::kinds;
use millpond_api::calls::CallError;
use millpond_core::{correction, record::Class, time::Span};
use millpond_env::Env;
use millpond_link::{
    sites::rows::{Comparison, Corrections, Difference, FETCHED_MAX, Key, Kind, Permit, Row, Settled, ShelfId},
    uplink::{budget::Lane, wishes::Wishes},
};
use millpond_plant::ledger;
use millpond_query::ApiError;
use tokio_util::sync::CancellationToken;

use super::{
    Line, Recipient, devices,
    shelves::{COMPARE, FETCH, Rows, STORE},
};
use crate::uplink::bandwidth;

const RETRY: Span = Span::from_secs(5);
/// The same for a receiver whose release or format level has no such rows.
const RETRY_UNKNOWN: Span = Span::from_secs(60);

#[derive(Debug)]
pub(crate) enum Failure {
    NoResponse,
    Refused(String),
    /// The receiver takes no such rows until it is upgraded.
    Unknown,
}

/// The version of one of the site's own shelves that the receiver has.
#[derive(Clone, Default)]
pub(crate) struct Delivered(Arc<AtomicU64>);

/// Sends the rows of one kind, as long as the connection lasts.
struct Sender {
    line: Line,
    kind: Kind,
    /// Its rows must not arrive before those of another shelf.
    after: Option<(Kind, Delivered)>,
    /// By shelf: the version that the receiver has, and what it has been offered.
    shelves: BTreeMap<String, (u64, Settled)>,
}

/// The wishes that a cloud has for this site.
pub(crate) struct WishesOfCloud {
    line: Line,
    /// The name under which the site keeps those that it has applied.
    name: String,
}

/// Starts a task for each kind of rows that the receiver gets. Returns what it has of the kind `watched`.
pub(crate) fn deliver(env: &Env, line: &Line, session: &CancellationToken, watched: Kind) -> Delivered {
    let start = |kind: Kind, after: Option<(Kind, Delivered)>| {
        let delivered = Delivered::default();
        // Wishes go both ways, with the instructions of a cloud.
        if kind != Kind::Wishes && (line.recipient == Recipient::Cloud || !kind.is_only_for_clouds()) {
            let sender = Sender { line: line.clone(), kind, after, shelves: BTreeMap::new() };
            let sending = session.clone().run_until_cancelled_owned(sender.run(delivered.clone()));
            env.spawn(async { _ = sending.await });
        }
        delivered
    };
    let mut started = BTreeMap::<Kind, Delivered>::new();
    for kind in kinds::shelves() {
        let after = started.get(&Kind::Entries).filter(|_| kind == Kind::EntryMarks);
        let delivered = start(kind, after.map(|entries| (Kind::Entries, entries.clone())));
        started.insert(kind, delivered);
    }
    if Permit::new(Kind::Devices, &line.trusted.terms).has_any() {
        let writing = session.clone().run_until_cancelled_owned(devices::keep_rows(line.clone()));
        env.spawn(async { _ = writing.await });
    }
    started.remove(&watched).unwrap_or_default()
}

/// Gets back from a cloud the rows that the site has lost. `None` when that must be repeated.
pub(crate) async fn take_back(line: &Line) -> Option<()> {
    take_back_mirrors(line).await?;
    // A day that comes back looks for its stops, and for the marks of its entries.
    take_back_all(line, &[Kind::Corrections, Kind::Revisions, Kind::Stops, Kind::Shifts]).await
}

/// The same for those rows that a site can have without any record.
pub(crate) async fn take_back_mirrors(line: &Line) -> Option<()> {
    take_back_all(line, &Kind::MIRRORS).await
}

async fn take_back_all(line: &Line, kinds: &[Kind]) -> Option<()> {
    for kind in kinds.iter().filter(|kind| kind.is_returned(&line.trusted.terms)) {
        // A cloud that refuses them says so in health, and must not hold up the events.
        match take_back_of(line, *kind).await {
            Err(Failure::NoResponse) => return None,
            Err(Failure::Unknown) if !kind.may_be_unknown() => return None,
            _ => {}
        }
    }
    Some(())
}

impl Delivered {
    pub fn has_all(&self, line: &Line, kind: Kind) -> bool {
        self.0.load(Ordering::Relaxed) == rows_of(line, kind, "").version()
    }
}

impl Sender {
    async fn run(mut self, delivered: Delivered) {
        let Line { sites, trusted, recipient, .. } = self.line.clone();
        let shared = &sites.own.node.site.rows;
        // The corrections of an import travel together, and so do the shifts of all machines.
        let pause = if matches!(self.kind, Kind::Shifts | Kind::Stops) { 2000 } else { 200 };
        let pause = Span::from_millis(pause);
        let effect = match self.kind {
            Kind::Shifts | Kind::Stops => "lacks stored shifts",
            Kind::Descriptions => "lacks the descriptions of devices",
            Kind::Revisions => "shows the results of streams without their revisions",
            Kind::Tombstones => "still has forgotten devices",
            Kind::Entries | Kind::EntryMarks => "lacks the entries of operators",
            Kind::Mutes => "lists shelved alarms as active",
            Kind::State => "lacks changes of shared state",
            Kind::Recovery => "could not give the whole configuration to a new box",
            Kind::Devices => "lacks registered devices or desired states",
            Kind::Corrections | Kind::Wishes => "shows values without their corrections",
        };
        loop {
            let changed = shared.changed();
            let due = self.changed_shelves();
            if due.is_empty() {
                changed.await;
                continue;
            }
            if self.after.as_ref().is_some_and(|(kind, earlier)| !earlier.has_all(&self.line, *kind)) {
                sites.env.sleep(pause).await;
                continue;
            }
            let outcome = self.send_all(due).await;
            delivered.0.store(self.shelves.get("").map_or(0, |(version, _)| *version), Ordering::Relaxed);
            let pause = if outcome.is_ok() { pause } else { RETRY };
            let why = match outcome {
                Ok(()) => None,
                Err(Failure::Unknown) if self.kind.may_be_unknown() => {
                    sites.env.sleep(RETRY_UNKNOWN).await;
                    continue;
                }
                Err(Failure::NoResponse | Failure::Unknown) => {
                    sites.env.sleep(bandwidth::unhurried(&trusted, pause)).await;
                    continue;
                }
                Err(Failure::Refused(why)) => Some(why),
            };
            let receiver = if recipient == Recipient::Site { "site" } else { "cloud" };
            let problem = why.map(|why| format!("the {receiver} {} {effect}: {why}", trusted.site));
            shared.set_refusal(&trusted.site, self.kind, problem);
            sites.env.sleep(bandwidth::unhurried(&trusted, pause)).await;
        }
    }

    /// With their versions.
    fn changed_shelves(&self) -> Vec<(String, u64)> {
        let site = &self.line.sites.own.node.site;
        let mut names = vec![String::new()];
        let passes_on = self.line.recipient == Recipient::Cloud && site.is_cloud() && self.kind.is_passed_on();
        if passes_on {
            names.extend(site.rows.ledger().sites().map(str::to_owned));
        }
        let versions = names.into_iter().map(|name| (rows_of(&self.line, self.kind, &name).version(), name));
        let changed =
            versions.filter(|(version, name)| *version != self.shelves.get(name).map_or(0, |(known, _)| *known));
        changed.map(|(version, name)| (name, version)).collect()
    }

    /// A shelf that is refused does not hold up the others.
    async fn send_all(&mut self, due: Vec<(String, u64)>) -> Result<(), Failure> {
        let mut outcome = Ok(());
        for (of, version) in due {
            match self.send(&of).await {
                Ok(settled) => _ = self.shelves.insert(of, (version, settled)),
                Err(refusal @ Failure::Refused(_)) => outcome = Err(refusal),
                Err(failure) => return Err(failure),
            }
        }
        outcome
    }

    async fn send(&self, of: &str) -> Result<Settled, Failure> {
        let is_withheld = self.kind.is_mirror() && !Permit::new(self.kind, &self.line.trusted.terms).has_any();
        if is_withheld || !of.is_empty() && !self.may_pass_on(of) {
            return Ok(Settled::default());
        }
        let settled = self.shelves.get(of).map(|(_, settled)| settled.clone()).unwrap_or_default();
        send(&self.line, &ShelfId { kind: self.kind, of: of.to_owned() }, &settled).await
    }

    /// Shifts are aggregates of events, so they stay in the region to which those or their panes are bound.
    fn may_pass_on(&self, site: &str) -> bool {
        let delivering = site.split('/').next().unwrap_or(site);
        let bound = self.line.sites.own.node.site.tenants.site(delivering).bound;
        let comes_from_there = site.split('/').any(|name| name == self.line.trusted.site);
        !bound.contains(&Class::Raw) && !bound.contains(&Class::Pane) && !comes_from_there
    }
}

impl WishesOfCloud {
    pub fn new(line: Line, name: String) -> WishesOfCloud {
        WishesOfCloud { line, name }
    }

    /// The devices for which the site has other wishes.
    pub async fn differing(&self) -> Result<Vec<String>, Failure> {
        let found = all_differences(&self.line, rows_of(&self.line, Kind::Wishes, &self.name)).await?;
        Ok(found.into_iter().map(|Difference { key: (device, _), .. }| device).collect())
    }

    pub async fn fetch(&self, device: &str) -> Result<Wishes, Failure> {
        let (mut rows, _) = self.line.call(FETCH, &(Kind::Wishes, vec![(device.to_owned(), 0)])).await?;
        if let Some(Row::Wishes(_, wishes)) = rows.pop() { Ok(wishes) } else { Err(Failure::NoResponse) }
    }

    pub async fn store(&self, device: &str, wishes: Wishes) -> Result<(), Failure> {
        Ok(self.line.call(STORE, &(ShelfId::own(Kind::Wishes), vec![Row::Wishes(device.to_owned(), wishes)])).await?)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        match error {
            CallError::Refused(ApiError::Invalid(why) | ApiError::TooLarge(why)) => Failure::Refused(why),
            CallError::Unknown | CallError::Refused(ApiError::NotFound(_)) => Failure::Unknown,
            CallError::NoResponse | CallError::Malformed(_) | CallError::Refused(_) => Failure::NoResponse,
        }
    }
}

fn rows_of<'a>(line: &'a Line, kind: Kind, site: &'a str) -> Rows<'a> {
    Rows { plane: &line.sites.own.node, kind, site, policy: Some(&line.trusted.terms) }
}

/// The next differences of a pass. `None` when it is over.
async fn differences(
    line: &Line,
    id: &ShelfId,
    rows: Rows<'_>,
    comparison: &mut Comparison,
) -> Result<Option<Vec<Difference>>, Failure> {
    let Some(request) = comparison.request() else { return Ok(None) };
    let response = line.call(COMPARE, &(id.clone(), request)).await?;
    let found = rows.with(|shelf| comparison.responded(shelf, response));
    found.map(Some).map_err(|malformed| Failure::Refused(malformed.to_string()))
}

/// Between the site's own shelf and the cloud's.
async fn all_differences(line: &Line, rows: Rows<'_>) -> Result<Vec<Difference>, Failure> {
    let mut comparison = rows.with(|shelf| Comparison::new(shelf, &Settled::default()));
    let mut all = Vec::new();
    while let Some(more) = differences(line, &ShelfId::own(rows.kind), rows, &mut comparison).await? {
        all.extend(more);
    }
    Ok(all)
}

async fn send(line: &Line, id: &ShelfId, settled: &Settled) -> Result<Settled, Failure> {
    let rows = rows_of(line, id.kind, &id.of);
    let mut comparison = rows.with(|shelf| Comparison::new(shelf, settled));
    while let Some(found) = differences(line, id, rows, &mut comparison).await? {
        let mut batches = rows.batches(keys(found, |difference| id.kind.is_due(difference)));
        loop {
            let batch = batches.next().await.map_err(|error| Failure::Refused(error.to_string()))?;
            if batch.is_empty() {
                break;
            }
            line.call(STORE, &(id.clone(), batch)).await?;
        }
    }
    Ok(comparison.settled())
}

pub(crate) async fn take_back_of(line: &Line, kind: Kind) -> Result<(), Failure> {
    // The cloud completes the days that were stored from less.
    send(line, &ShelfId::own(kind), &Settled::default()).await?;
    let lacking = keys(all_differences(line, rows_of(line, kind, "")).await?, |difference| kind.is_lacking(difference));
    let mut left = &lacking[..];
    while !left.is_empty() {
        let (rows, count) = line.call(FETCH, &(kind, left.iter().take(FETCHED_MAX).cloned().collect())).await?;
        line.sites.afford(&line.trusted, Lane::Backlog, rows.iter().map(Row::bytes).sum()).await;
        store_returned(line, kind, rows).await?;
        left = &left[count.clamp(1, left.len())..];
    }
    Ok(())
}

/// Stores those of a cloud's rows that the site lacks.
async fn store_returned(line: &Line, kind: Kind, rows: Vec<Row>) -> Result<(), Failure> {
    let node = &line.sites.own.node;
    let permit = Permit::new(kind, &line.trusted.terms);
    let mut corrections = Vec::new();
    let mut days = Vec::new();
    let mut mirrored = Vec::new();
    for row in rows.into_iter().filter(|row| ShelfId::own(kind).admits(row)) {
        match row {
            Row::Correction(entry) if Corrections::is_returned(node.site.rows.corrections().own(), &entry) => {
                corrections.push(correction::Row { site: String::new(), entry });
            }
            Row::Day(stops) if kind == Kind::Stops => {
                if stops.has_valid_name() && stops.stops().is_some() {
                    days.push(ledger::Row::Stops(ledger::Packed { site: String::new(), ..stops }));
                }
            }
            Row::Day(day) => {
                let ledger = node.site.rows.ledger();
                let stamp_in = |stamps: &ledger::Stamps| stamps.get(&day.machine)?.get(&day.date).copied();
                if stamp_in(ledger.stamps("")).is_none_or(|own| own < day.stamp) {
                    let has_stops = stamp_in(ledger.stamps_of_stops("")).is_some();
                    let marks = ledger.marks(&day.machine);
                    days.extend(day.returned(&marks, has_stops).map(ledger::Row::Day));
                }
            }
            // A cloud may give back only what it may have.
            Row::Mirrored(name, value) if permit.has(&name) => mirrored.push((name, value)),
            Row::Correction(_) | Row::Wishes(..) | Row::Described(_) | Row::Mirrored(..) => {}
        }
    }
    if !mirrored.is_empty() {
        let forgotten = node.site.rows.corrections().own().forgotten().clone();
        node.store_mirrored(kind, "", mirrored, &forgotten).await.map_err(CallError::Refused)?;
    }
    node.store_corrections(corrections).await.map_err(|_| Failure::NoResponse)?;
    node.store_plant(days).await.map_err(|_| Failure::NoResponse)
}

fn keys(differences: Vec<Difference>, is_due: impl FnMut(&Difference) -> bool) -> Vec<Key> {
    differences.into_iter().filter(is_due).map(|difference| difference.key).collect()
}
