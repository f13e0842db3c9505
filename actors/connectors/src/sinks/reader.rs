//! Reads the records after a sink's cursors into a load.

use std::{
    collections::BTreeMap,
    fmt::Write,
    ops::ControlFlow,
    sync::{Arc, Weak},
};

use anyhow::{Context, Result};
use millpond_actors::{
    DataPlaneHandle,
    journal::feed::{Forwarded, Ready},
    site::Site,
};
use millpond_api::corrections::Correction;
use millpond_core::{
    alert::Alert,
    batch::{Batch, Metric},
    block::Decoder,
    content,
    correction::revised,
    exclusions::{ExcludedRows, Exclusions},
    forgotten::Coverage,
    ids::{Incarnation, Origin, Seq, device_hash},
    plant::Plant,
    record::{self, Class, Corrected, LeftOut, RecordKind, Track},
    stream::{ModelRow, ModelStream},
    time::Timestamp,
    value::{Quality, Value},
    window::{Pane, Role},
};
use millpond_lake::{
    Lakes, Source,
    records::{self, Archived, Content, Wanted},
};
use millpond_query::Json;
use millpond_store::{FirstNumbers, RecordRef};
use serde_json::json;

use super::{
    Scope,
    cursors::{self, Cursors},
    format::Encode,
    item::Item,
    load::{Load, OwnRecord},
    selection::Selection,
};
use crate::{Node, unblock};

/// Maximum number of records of a class in one read of the store.
const RECORDS_MAX: usize = 4096;

pub struct Reader {
    node: Arc<Node>,

    scope: Scope,
    items: Items,
    pub cursors: Cursors,
    notes: BTreeMap<(Origin, Incarnation), Notes>,
    /// Journals take turns at being read first.
    turn: usize,
    /// They have the records that the replicas of a cloud have deleted.
    pub lakes: Option<Lakes>,
    /// What was fetched from there, for one journal at a time.
    archived: BTreeMap<(Origin, Incarnation, Class), Archived>,
    /// Deletions from this time on are losses, even before the first delivery.
    pub began: Timestamp,
    /// It also reads what other nodes have forwarded.
    pub repeats: bool,
    pub is_full: bool,
    /// When the last event of the load was stored.
    pub last_event: Option<Timestamp>,
}

/// What later records of a journal state about earlier ones.
#[derive(Default)]
struct Notes {
    read_through: Seq,
    /// Events that count in another journal.
    excluded: Exclusions,
    /// By class, the last record that was counted as lost.
    lost_through: [u64; 4],
    first_numbers: Option<FirstNumbers>,
}

impl Reader {
    pub fn new(node: &Arc<Node>, selection: Selection, encode: Encode, scope: Scope, cursors: Cursors) -> Reader {
        let items = Items {
            selection,
            encode,
            scope,
            site: Arc::downgrade(&node.plane.site),
            model: None,
            load: Load::default(),
        };
        Reader {
            node: node.clone(),
            scope,
            items,
            cursors,
            notes: BTreeMap::new(),
            turn: 0,
            lakes: None,
            archived: BTreeMap::new(),
            began: Timestamp::MAX,
            repeats: false,
            is_full: false,
            last_event: None,
        }
    }

    pub fn take(&mut self) -> Load {
        (self.is_full, self.last_event) = (false, None);
        std::mem::take(&mut self.items.load).finish()
    }

    /// Reads the events or the panes of this node as the rows of a model, instead of items.
    pub fn of_model(node: &Arc<Node>, stream: ModelStream, class: Class, cursors: Cursors) -> Reader {
        let mut reader = Reader::new(node, Selection::of_all(class), |_, _| {}, Scope::Own, cursors);
        reader.items.model = Some(ModelRows { stream, plant: node.definitions.now().plant.now(), rows: Vec::new() });
        reader
    }

    pub fn take_rows(&mut self) -> Vec<ModelRow> {
        self.items.model.as_mut().map(|model| std::mem::take(&mut model.rows)).unwrap_or_default()
    }

    /// The cursors when everything is read.
    pub fn ends(&self, journals: &[Ready]) -> Cursors {
        let is_read = Track::ALL.map(|track| self.items.selection.classes.iter().any(|class| class.track() == track));
        let ends = |of: &Ready| [0, 1].map(|track| if is_read[track] { [of.results, of.raw][track] } else { Seq(0) });
        journals.iter().filter(|of| self.wants(of)).map(|of| ((of.origin, of.incarnation), ends(of))).collect()
    }

    /// Like [`read`](Self::read), off the executor and also from the archive.
    pub async fn fill(mut self, journals: Vec<Ready>, bytes: usize) -> Result<Reader> {
        let gone = if self.repeats { 0 } else { cursors::skip_done(&mut self.cursors, &journals) };
        self.items.load.lost.add(gone, 0, "their node is down, and no replica has them any more");
        let (env, mut journals) = (self.node.env.clone(), journals);
        while !self.is_full && self.waiting(&journals, &self.cursors) > 0 {
            (self, journals) = unblock(&env, move || {
                self.is_full = self.read(journals.clone(), bytes)?;
                Ok((self, journals))
            })
            .await?;
            // `read` has passed the journals whose next records are archived.
            let is_behind = |of: &&Ready| self.waiting(std::slice::from_ref(of), &self.cursors) > 0;
            if let (Some(lakes), Some(journal), false) =
                (self.lakes.clone(), journals.iter().find(is_behind), self.is_full)
            {
                self.fetch(&lakes, journal).await?;
            }
        }
        Ok(self)
    }

    /// Fetches the next records of each class that the replica has deleted.
    async fn fetch(&mut self, lakes: &Lakes, journal: &Ready) -> Result<()> {
        let floors = journal.reader.floors()?;
        for class in self.items.selection.classes.clone().into_iter().filter(|class| *class != Class::State) {
            let track = class.track() as usize;
            let after = cursors::of(&self.cursors, journal)[track];
            let last = floors[class as usize].min([journal.results, journal.raw][track]);
            let key = (journal.origin, journal.incarnation, class);
            if after < last && self.archived.get(&key).is_none_or(|archived| archived.last <= after) {
                let wanted = Wanted { source: source_of(journal), class, after, last, since: Timestamp::MIN };
                let archived = records::read(lakes.of(class), wanted, millpond_env::yield_now).await?;
                let archived = archived.with_context(|| {
                    format!("the archive does not have the next records of {} at present (MP0406)", journal.site)
                })?;
                let lost = &mut self.items.load.lost;
                lost.add(if after > Seq(0) { archived.gone } else { 0 }, 0, "`cloud.cold` has deleted them");
                lost.add(archived.lost, 0, "the archive has lost them");
                self.archived.insert(key, archived);
            }
        }
        Ok(())
    }

    /// The number of sequence numbers after `cursors`.
    pub fn waiting(&self, journals: &[Ready], cursors: &Cursors) -> u64 {
        let of_journal = |journal: &Ready| {
            let (done, ends) = (cursors::of(cursors, journal), [journal.results, journal.raw]);
            let tracks = self.items.selection.classes.iter().map(|class| class.track() as usize);
            tracks.map(|track| ends[track].0.saturating_sub(done[track].0)).max()
        };
        journals.iter().filter(|journal| self.wants(journal)).filter_map(of_journal).sum()
    }

    /// The events that the sink no longer needs when it has delivered everything up to `cursors`.
    pub fn forwarded(&self, journals: &[Ready], cursors: &Cursors) -> Forwarded {
        let of_journal = |journal: &Ready| {
            let is_selected = self.wants(journal) && self.items.selection.classes.contains(&Class::Raw);
            let through = if is_selected { cursors::of(cursors, journal)[Track::Raw as usize] } else { Seq(u64::MAX) };
            ((journal.origin, journal.incarnation), through)
        };
        journals.iter().map(of_journal).collect()
    }

    fn wants(&self, journal: &Ready) -> bool {
        self.items.selection.has_site(&self.node.site(&journal.site))
    }

    /// Adds whole records until the load has `bytes`, and returns whether it has. Results go first. Blocks.
    pub fn read(&mut self, mut journals: Vec<Ready>, bytes: usize) -> Result<bool> {
        let cloud = (self.items.scope != Scope::Own).then(|| self.node.of_site.clone());
        self.items.selection.define(self.node.definitions.now().plant.now(), cloud);
        if let Some(model) = &mut self.items.model {
            model.plant = self.node.definitions.now().plant.now();
        }
        self.items.selection.mask_results(|| self.node.plane.lineages());
        journals.retain(|journal| self.wants(journal));
        self.turn = (self.turn + 1) % journals.len().max(1);
        journals.rotate_left(self.turn);
        for track in Track::ALL {
            let classes: Vec<Class> =
                self.items.selection.classes.iter().copied().filter(|class| class.track() == track).collect();
            for journal in journals.iter().filter(|_| !classes.is_empty()) {
                let end = [journal.results, journal.raw][track as usize];
                while cursors::of(&self.cursors, journal)[track as usize] < end {
                    // Nothing may be deleted between the look for deletions and the read.
                    let journal = &Ready { reader: journal.reader.snapshot()?, ..journal.clone() };
                    let floors = journal.reader.floors()?;
                    self.read_notes(journal)?;
                    let first = cursors::of(&self.cursors, journal)[track as usize].next();
                    let is_deleted = |class: &Class| {
                        self.lakes.is_some() && *class != Class::State && first <= floors[*class as usize]
                    };
                    let (deleted, stored): (Vec<Class>, Vec<Class>) = classes.iter().copied().partition(is_deleted);
                    let Some(until) = self.before_archived(journal, &deleted, first) else { break };
                    let last = match first <= until {
                        true => self.read_records(journal, &stored, first, end.min(until), bytes)?,
                        false => self.read_archived(journal, &deleted, first),
                    };
                    self.archived.retain(|(origin, incarnation, class), archived| {
                        (*origin, *incarnation, class.track()) != (journal.origin, journal.incarnation, track)
                            || archived.last > last
                    });
                    self.cursors.entry((journal.origin, journal.incarnation)).or_default()[track as usize] = last;
                    if self.items.bytes() >= bytes {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    /// The number before the next archived record of these classes. `None` until [`fill`](Self::fill) has fetched them.
    fn before_archived(&self, journal: &Ready, classes: &[Class], first: Seq) -> Option<Seq> {
        let mut until = Seq(u64::MAX);
        for class in classes {
            let archived =
                self.archived.get(&(journal.origin, journal.incarnation, *class)).filter(|of| of.last >= first)?;
            until = until.min(archived.records.range(first.0..).next().map_or(archived.last, |(seq, _)| Seq(seq - 1)));
        }
        Some(until)
    }

    /// Reads a record that was fetched, and returns its number.
    fn read_archived(&mut self, journal: &Ready, classes: &[Class], seq: Seq) -> Seq {
        let record = format!("{}/{}/{}", journal.origin, journal.incarnation.0, seq.0);
        let take = |class: &Class| {
            self.archived.get_mut(&(journal.origin, journal.incarnation, *class))?.records.remove(&seq.0)
        };
        match classes.iter().find_map(take) {
            Some(Content::Events(batches)) => self.add_archived_events(&record, journal, seq, &batches),
            Some(Content::Results(class, results)) => {
                for (position, encoded) in results {
                    let key = format!("{record}/{position}");
                    let added = match class {
                        Class::Pane => {
                            record::decode(&encoded).map(|pane| self.items.add_pane(&key, &journal.site, &pane))
                        }
                        _ => record::decode(&encoded).map(|alert| self.items.add_alert(&key, &journal.site, &alert)),
                    };
                    if let Err(error) = added {
                        self.items.load.lost.add(1, 1, format!("{key}: {error}"));
                    }
                }
            }
            None => {}
        }
        self.items.load.records += 1;
        seq
    }

    fn add_archived_events(&mut self, record: &str, journal: &Ready, seq: Seq, batches: &[Batch]) {
        let timeline = journal.reader.timeline();
        let coverage = journal.forgotten.in_record(timeline.as_ref(), seq);
        for batch in batches {
            // The archive does not have the position of an event in its record, so the key is made from its content.
            let metrics = device_hash(&String::from_iter(
                batch.shape.metrics().iter().flat_map(|of| [&of.name, of.value_type.name(), &of.unit, "/"]),
            ));
            let mut seen = BTreeMap::<u64, u32>::new();
            let name = |key: &mut String, device: &str, row: usize| {
                let hash = device_hash(&format!("{device}/{}/{metrics}", batch.times[row].0));
                write!(key, "/a{hash:016x}-{}", seen.entry(hash).and_modify(|count| *count += 1).or_default())
            };
            self.items.add_events(record, &journal.site, batch, &ExcludedRows::default(), coverage, name);
            self.last_event = batch.times.last().copied();
            self.items.load.stored = self.items.load.stored.or(self.last_event);
        }
    }

    fn read_notes(&mut self, journal: &Ready) -> Result<()> {
        let (done, classes) = (cursors::of(&self.cursors, journal), &self.items.selection.classes);
        let oldest = classes.iter().map(|class| done[class.track() as usize]).min().unwrap_or_default();
        let notes = self.notes.entry((journal.origin, journal.incarnation)).or_default();
        if notes.first_numbers.is_none() {
            notes.first_numbers = Some(FirstNumbers::read(&journal.reader)?);
        }
        let mut lose = |class: Class, (first, last): (u64, u64), records: u64, items: u64| {
            let (track, counted) = (class.track() as usize, &mut notes.lost_through[class as usize]);
            let pending = last.saturating_sub(done[track].0.max(*counted));
            // Few records of state have an item.
            if class != Class::State
                && classes.contains(&class)
                && pending > 0
                && first <= journal.results.max(journal.raw).0
            {
                *counted = last;
                self.items.load.lost.add(pending.min(records), items, "retention has deleted them");
            }
        };
        journal.reader.scan(Class::State, notes.read_through.max(oldest).next(), |row| {
            // In a cloud, later results may have gaps that are filled afterwards.
            if self.scope == Scope::Own || row.seq <= journal.results {
                notes.read_through = row.seq;
            }
            for left in journal.reader.decode_or_report(&content::EXCLUSIONS, &row) {
                notes.excluded.add(left);
            }
            if self.scope == Scope::Own && (oldest > Seq(0) || row.committed_at() >= self.began) {
                for range in journal.reader.decode_or_report(&content::DROP_RANGES, &row) {
                    lose(range.class, (range.first, range.last), range.records, range.events);
                }
            }
            ControlFlow::Continue(())
        })?;
        notes.excluded.forget_through(if classes.contains(&Class::Raw) {
            done[Track::Raw as usize].0
        } else {
            u64::MAX
        });
        Ok(())
    }

    /// Reads records of some classes in the order of their numbers. Returns the number up to which all were read.
    fn read_records(
        &mut self,
        journal: &Ready,
        classes: &[Class],
        first: Seq,
        mut last: Seq,
        bytes: usize,
    ) -> Result<Seq> {
        let mut records = Vec::new();
        for class in classes {
            let (mut size, mut count) = (0, 0);
            journal.reader.scan(*class, first, |row| {
                if row.seq > last || count == RECORDS_MAX || size >= 128 << 10 {
                    last = last.min(Seq(row.seq.0 - 1));
                    return ControlFlow::Break(());
                }
                (size, count) = (size + row.payload.len(), count + 1);
                records.push((
                    row.seq,
                    self.key(journal, &row),
                    row.kind,
                    row.payload.to_vec(),
                    row.rows,
                    row.committed_at(),
                ));
                ControlFlow::Continue(())
            })?;
        }
        records.sort_by_key(|record| record.0);
        for (seq, key, kind, payload, rows, stored) in records.into_iter().filter(|record| record.0 <= last) {
            let notes = self.notes.get(&(journal.origin, journal.incarnation));
            let excluded = |batch: &Batch| notes.map(|notes| notes.excluded.rows(seq.0, batch)).unwrap_or_default();
            let first_item = self.items.load.len();
            if let Err(error) = self.items.add(&key, journal, seq, kind, &payload, excluded) {
                self.items.load.lost.add(1, rows.into(), format!("{key}: {error}"));
            }
            self.watch(journal, kind, OwnRecord { first_item, seq, committed_at: stored });
            let load = &mut self.items.load;
            load.stored = load.stored.into_iter().chain((!load.is_empty()).then_some(stored)).min();
            self.last_event = (kind == RecordKind::Events).then_some(stored);
            if self.items.bytes() >= bytes {
                return Ok(seq);
            }
        }
        Ok(last)
    }

    /// Notes what the latency and the traces of the last record need. Those of other journals are on other nodes.
    fn watch(&mut self, journal: &Ready, kind: RecordKind, record: OwnRecord) {
        let DataPlaneHandle { opened, tracer, .. } = &self.node.plane;
        let is_own =
            self.scope == Scope::Own && journal.origin == opened.origin && journal.incarnation == opened.incarnation;
        let load = &mut self.items.load;
        if !is_own || self.repeats || record.first_item == load.len() {
            return;
        }
        for trace in tracer.iter().flat_map(|tracer| tracer.of_record(record.seq)) {
            if let Some(item) = (record.first_item..load.len()).find(|at| trace.has(load.device(*at))) {
                load.traces.push((item, trace.context));
            }
        }
        if kind == RecordKind::Events {
            load.own_records.push(record);
        }
    }

    /// A node that was restored from a backup uses numbers again, so its own keys have the time of the commit. They stay
    /// the same when a record moves to a branch. A cloud never gives two records one name.
    fn key(&self, journal: &Ready, row: &RecordRef<'_>) -> String {
        if self.scope != Scope::Own {
            return format!("{}/{}/{}", journal.origin, journal.incarnation.0, row.seq.0);
        }
        let notes = self.notes.get(&(journal.origin, journal.incarnation));
        let seq = notes.and_then(|notes| notes.first_numbers.as_ref()).map_or(row.seq, |numbers| numbers.of(row.seq));
        format!("{}/{}/{}", journal.origin, row.hlc.wall_ms(), seq.0)
    }
}

pub fn source_of(journal: &Ready) -> Source {
    Source { site: journal.site.as_str().into(), origin: journal.origin, incarnation: journal.incarnation }
}

/// Splits records into the selected items.
struct Items {
    selection: Selection,
    encode: Encode,
    scope: Scope,
    load: Load<Vec<u8>>,
    /// It has the corrections of the node's own site.
    site: Weak<Site>,
    /// If there is one, it gets the events and panes, and the load stays empty.
    model: Option<ModelRows>,
}

struct ModelRows {
    stream: ModelStream,
    plant: Arc<Plant>,
    rows: Vec<ModelRow>,
}

impl ModelRows {
    fn add_events(&mut self, batch: &Batch, excluded: &ExcludedRows, coverage: Coverage<'_>) {
        if revised::is_revised(batch) {
            return;
        }
        let mut counts = vec![false; batch.rows()];
        for run in batch.runs() {
            let forgotten_until = coverage.until(batch.device(run));
            run.rows().for_each(|row| counts[row] = !excluded.has(row) && Some(batch.times[row]) > forgotten_until);
        }
        self.rows.extend(self.stream.rows_of_events(&self.plant, batch, &|row| counts[row]));
    }

    /// A model runs on the first answers of its node, and not on the results of the site.
    fn add_panes(&mut self, mut panes: Vec<Pane>) {
        panes.retain(|pane| !pane.basis.role.is_of_site());
        self.rows.extend(self.stream.rows_of_panes(&self.plant, &panes));
    }
}

impl Items {
    /// The size of what was read and not yet taken.
    fn bytes(&self) -> usize {
        let size = |row: &ModelRow| size_of::<ModelRow>() + row.device.len() + size_of_val(&row.inputs[..]);
        let of_rows = self.model.as_ref().and_then(|model| Some(model.rows.len() * size(model.rows.last()?)));
        self.load.bodies.len() + of_rows.unwrap_or(0)
    }

    fn add(
        &mut self,
        record: &str,
        journal: &Ready,
        seq: Seq,
        kind: RecordKind,
        payload: &[u8],
        excluded: impl Fn(&Batch) -> ExcludedRows,
    ) -> Result<()> {
        let (site, before) = (journal.site.as_str(), self.load.len());
        let timeline = if journal.forgotten.is_empty() { None } else { journal.reader.timeline() };
        let coverage = journal.forgotten.in_record(timeline.as_ref(), seq);
        match kind {
            RecordKind::Events => {
                let batch = Decoder::new().decode(payload)?;
                match &mut self.model {
                    Some(model) => model.add_events(&batch, &excluded(&batch), coverage),
                    None => self.add_events(record, site, &batch, &excluded(&batch), coverage, by_row),
                }
            }
            RecordKind::Panes => {
                let panes = content::PANES.of(kind, payload)?.into_iter().enumerate();
                let panes = panes.filter(|(_, pane)| !coverage.covers_pane(pane));
                match &mut self.model {
                    Some(model) => model.add_panes(panes.map(|(_, pane)| pane).collect()),
                    None => panes.for_each(|(n, pane)| self.add_pane(&format!("{record}/{n}"), site, &pane)),
                }
            }
            RecordKind::Alerts => {
                for (n, alert) in content::ALERTS.of(kind, payload)?.iter().enumerate() {
                    if !coverage.covers_alert(alert) {
                        self.add_alert(&format!("{record}/{n}"), site, alert);
                    }
                }
            }
            RecordKind::Corrected => {
                for (n, told) in content::CORRECTED.of(kind, payload)?.iter().enumerate() {
                    self.add_correction(&format!("{record}/{n}"), site, told);
                }
            }
            _ => {}
        }
        self.load.records += u64::from(self.load.len() > before);
        Ok(())
    }

    fn add_pane(&mut self, key: &str, site: &str, pane: &Pane) {
        if pane.basis.role == Role::Withheld {
            return;
        }
        if let Some(pane) = self.selection.pane(site, pane.into()) {
            self.add_document(key, site, Class::Pane, &pane.key, pane.start, &json!(pane));
        }
    }

    fn add_alert(&mut self, key: &str, site: &str, alert: &Alert) {
        // The sinks of the cloud have these from the sites.
        if self.scope == Scope::Own && millpond_api::alerts::is_passed_on(alert) {
            return;
        }
        if let Some(alert) = self.selection.alert(site, alert.into()) {
            self.add_document(key, site, Class::Alert, &alert.key, alert.changed, &json!(alert));
        }
    }

    /// The correction as it is now, unless its device is forgotten. A cloud finds only those of its own records, because
    /// the records of a site can arrive before its rows.
    fn add_correction(&mut self, key: &str, of_journal: &str, told: &Corrected) {
        let site = if told.site.is_empty() { of_journal } else { &told.site };
        let Some(own) = self.site.upgrade() else { return };
        let revised = own.rows.corrections().of(&told.site).revisions().find(&told.id).cloned();
        if let Some(row) = revised {
            if let Some((device, document)) = self.selection.revision(site, &row) {
                self.add_document(key, site, Class::State, &device, row.version.as_millis(), &document);
            }
            return;
        }
        let shown = {
            let books = own.rows.corrections();
            let book = books.of(&told.site);
            book.find(&told.id)
                .map(|(made, undone)| (Correction::of(book, &told.site, made, undone), undone.unwrap_or(&made.made).at))
        };
        let Some((correction, at_ms)) = shown else { return };
        if let Some((device, document)) = self.selection.correction(site, &correction) {
            self.add_document(key, site, Class::State, &device, at_ms, &document);
        }
    }

    fn add_document(&mut self, key: &str, site: &str, class: Class, device: &str, at_ms: i64, document: &Json) {
        let item = Item {
            key,
            site,
            class,
            device,
            time: Timestamp::from_millis(at_ms),
            seq: None,
            quality: Quality::Good,
            is_repeat: false,
            cells: &[],
            document: Some(document),
            units: self.selection.units,
        };
        self.load.add(&item, self.encode);
    }

    fn add_events(
        &mut self,
        record: &str,
        site: &str,
        batch: &Batch,
        excluded: &ExcludedRows,
        coverage: Coverage<'_>,
        mut name: impl FnMut(&mut String, &str, usize) -> std::fmt::Result,
    ) {
        let selection = &self.selection;
        let mut columns = Vec::new();
        for (metric, column) in
            batch.shape.metrics().iter().zip(&batch.columns).filter(|(metric, _)| selection.has_metric(&metric.name))
        {
            let tokens = (0..batch.rows()).map(|row| Some(selection.token(column.value(row)?)));
            columns.push((metric, column, selection.masks(&metric.name).then(|| tokens.collect::<Vec<_>>())));
        }
        columns.sort_by_key(|(metric, ..)| &metric.name);
        let facts = Vec::from_iter(batch.runs().iter().map(|run| selection.facts(site, batch.device(run))));
        let (mut key, mut cells) = (record.to_owned(), Vec::new());
        for (run, facts) in batch.runs().iter().zip(&facts) {
            // Revised readings are no further events, so that no receiver counts them beside the first answers.
            let revision = revised::generation_of(batch.device(run));
            if revision.is_some() && !selection.classes.contains(&Class::State) {
                continue;
            }
            let Some(device) = &selection.device(site, revised::device_of(batch.device(run))) else { continue };
            let forgotten_until = coverage.until(batch.device(run));
            let mut labels = selection.labels(batch.device(run));
            labels.extend(facts.iter().map(|(metric, fact)| (metric, super::selection::value_of(fact))));
            for row in run.rows() {
                cells.clear();
                cells.extend(columns.iter().filter_map(|(metric, column, tokens)| match tokens {
                    Some(tokens) => Some((*metric, Value::Text(tokens[row].as_deref()?))),
                    None => Some((*metric, column.value(row)?)),
                }));
                let (time, seq, quality) = (batch.times[row], batch.seq(row), batch.quality_of(row));
                if cells.is_empty() || excluded.has(row) || Some(time) <= forgotten_until {
                    continue;
                }
                for label in &labels {
                    if let Err(at) = cells.binary_search_by_key(&&label.0.name, |(metric, _)| &metric.name) {
                        cells.insert(at, *label);
                    }
                }
                key.truncate(record.len());
                let _ = name(&mut key, device, row);
                let document = revision.map(|revision| revised_event(device, revision, time, &cells));
                let item = Item {
                    key: &key,
                    site,
                    class: if document.is_some() { Class::State } else { Class::Raw },
                    device,
                    time,
                    seq,
                    quality,
                    is_repeat: batch.marks_of(row).is_repeat(),
                    cells: if document.is_some() { &[] } else { &cells },
                    units: selection.units,
                    document: document.as_ref(),
                };
                self.load.add(&item, self.encode);
            }
        }
    }
}

fn revised_event(device: &str, revision: u32, time: Timestamp, cells: &[(&Metric, Value<'_>)]) -> Json {
    let metrics = cells.iter().map(|(metric, value)| (metric.name.to_string(), millpond_query::json_of(*value)));
    let metrics = serde_json::Map::from_iter(metrics);
    serde_json::json!({ "action": "revised", "device_id": device, "revision": revision, "time": time.as_millis(), "metrics": metrics })
}

/// Completes the key of an event.
fn by_row(key: &mut String, _device: &str, row: usize) -> std::fmt::Result {
    write!(key, "/{row}")
}

#[cfg(test)]
mod tests {
    use millpond_core::{
        batch::BatchBuilder,
        forgotten::{Forgotten, Tombstone},
    };

    use super::*;

    #[test]
    fn excluded_and_forgotten_events_are_not_forwarded_and_the_others_keep_their_keys() {
        let settings = toml::from_str("").unwrap();
        let mut items = Items {
            site: Weak::new(),
            model: None,
            selection: Selection::new(&settings, &[Class::Raw]),
            encode: crate::sinks::format::json::line,
            scope: Scope::Own,
            load: Load::default(),
        };
        let mut builder = BatchBuilder::default();
        for (device, seq) in [("press", 1), ("press", 2), ("oven", 2), ("badge", 1)] {
            builder.begin(device);
            builder.time(Timestamp::from_millis(5));
            builder.seq(seq);
            builder.cell("t", Value::F64(1.5));
            builder.end();
        }
        let left = LeftOut { record: 7, device: "press".into(), seqs: vec![2], ..LeftOut::default() };
        let (batch, exclusions) = (builder.finish().remove(0), Exclusions::from_iter([left]));
        let stones = [("badge", 5), ("oven", 4)].map(|(device, ms)| Tombstone::new(device, Timestamp::from_millis(ms)));
        let forgotten = Forgotten::from_iter(stones);
        items.add_events("ab/1/7", "mill", &batch, &exclusions.rows(7, &batch), forgotten.by_time(), by_row);
        let load = items.load.finish();
        assert_eq!(load.messages().map(|message| message.key).collect::<Vec<_>>(), ["ab/1/7/0", "ab/1/7/2"]);
        let line = r#"{"class":"raw","item":{"device":"oven","metrics":{"t":1.5},"seq":2,"ts":5},"key":"ab/1/7/2","site":"mill"}"#;
        assert_eq!(load.message(1).body, format!("{line}\n"));
    }
}
