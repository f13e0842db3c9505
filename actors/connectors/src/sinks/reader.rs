//! Reads the records after a sink's cursors into a load.

use std::{collections::BTreeMap, fmt::Write, ops::ControlFlow};

use anyhow::Result;
use millpond_actors::feed::Ready;
use millpond_core::{
    alert::Alert,
    batch::Batch,
    block::Decoder,
    ids::{Incarnation, Origin, Seq},
    record::{self, Class, DropRange, LeftOut, RecordKind, Track},
    time::Timestamp,
    value::{Quality, Value},
    window::decode_panes,
};
use millpond_gateway::backend::Json;
use millpond_store::RecordRef;
use serde_json::json;

use super::{
    Scope, Setup,
    cursors::{self, Cursors},
    format::{self, Encode},
    item::Item,
    load::Load,
    selection::Selection,
};

/// Maximum number of records of a class in one read of the store.
const RECORDS_MAX: usize = 4096;

pub struct Reader {
    setup: Setup,
    scope: Scope,
    items: Items,
    pub cursors: Cursors,
    notes: BTreeMap<(Origin, Incarnation), Notes>,
    /// Journals take turns at being read first.
    turn: usize,
}

/// What later records of a journal state about earlier ones.
#[derive(Default)]
struct Notes {
    read_through: Seq,
    /// Events that count in another journal, by record.
    excluded: BTreeMap<u64, Vec<LeftOut>>,
}

impl Reader {
    pub fn new(setup: &Setup, scope: Scope, cursors: Cursors) -> Reader {
        let (selection, encode) = (Selection::new(&setup.settings), format::of(&setup.settings));
        let items = Items { selection, encode, load: Load::default() };
        Reader { setup: setup.clone(), scope, items, cursors, notes: BTreeMap::new(), turn: 0 }
    }

    pub fn is_empty(&self) -> bool {
        self.items.load.is_empty()
    }

    pub fn take(&mut self) -> Load {
        std::mem::take(&mut self.items.load).finish()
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

    fn wants(&self, journal: &Ready) -> bool {
        self.items.selection.has_site(&self.setup.node.config.cloud.site(&journal.site))
    }

    /// Adds whole records until the load has `bytes`, and returns whether it has. Results go first. Blocks.
    pub fn read(&mut self, mut journals: Vec<Ready>, bytes: usize) -> Result<bool> {
        self.items.selection.define(&self.setup.node.definitions.now().device_types);
        journals.retain(|journal| self.wants(journal));
        self.turn = (self.turn + 1) % journals.len().max(1);
        journals.rotate_left(self.turn);
        for track in Track::ALL {
            let classes: Vec<Class> =
                self.items.selection.classes.iter().copied().filter(|class| class.track() == track).collect();
            for journal in journals.iter().filter(|_| !classes.is_empty()) {
                let end = [journal.results, journal.raw][track as usize];
                while cursors::of(&self.cursors, journal)[track as usize] < end {
                    self.read_notes(journal)?;
                    let first = cursors::of(&self.cursors, journal)[track as usize].next();
                    let last = self.read_records(journal, &classes, first, end, bytes)?;
                    self.cursors.entry((journal.origin, journal.incarnation)).or_default()[track as usize] = last;
                    if self.items.load.bodies.len() >= bytes {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    fn read_notes(&mut self, journal: &Ready) -> Result<()> {
        let (done, classes) = (cursors::of(&self.cursors, journal), &self.items.selection.classes);
        let oldest = classes.iter().map(|class| done[class.track() as usize]).min().unwrap_or_default();
        let (notes, mut lost) = (self.notes.entry((journal.origin, journal.incarnation)).or_default(), 0);
        let pending = |class: Class, last: u64| match classes.contains(&class) {
            true => last.saturating_sub(done[class.track() as usize].0),
            false => 0,
        };
        journal.reader.scan(Class::State, notes.read_through.max(oldest).next(), |row| {
            // In a cloud, later results may have gaps that are filled afterwards.
            if self.scope == Scope::Own || row.seq <= journal.results {
                notes.read_through = row.seq;
            }
            if row.kind == RecordKind::LeftOut {
                for left in record::decode::<Vec<LeftOut>>(row.payload).unwrap_or_default() {
                    let known = notes.excluded.entry(left.record).or_default();
                    if !known.contains(&left) {
                        known.push(left);
                    }
                }
            } else if row.kind == RecordKind::DropRange && self.scope == Scope::Own && oldest > Seq(0) {
                lost += DropRange::decode(row.payload)
                    .map_or(0, |range| pending(range.class, range.last).min(range.records));
            }
            ControlFlow::Continue(())
        })?;
        notes.excluded.retain(|record, _| pending(Class::Raw, *record) > 0);
        self.lose(lost, "retention has deleted them");
        Ok(())
    }

    fn lose(&self, records: u64, why: &str) {
        if records > 0 {
            let name = &self.setup.settings.name;
            self.setup.node.metrics.sink_lost.with_label_values(&[name]).inc_by(records);
            tracing::error!(name, records, why, "the sink does not get some records");
        }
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
                records.push((row.seq, self.key(journal, &row), row.kind, row.payload.to_vec()));
                ControlFlow::Continue(())
            })?;
        }
        records.sort_by_key(|record| record.0);
        for (seq, key, kind, payload) in records.into_iter().filter(|record| record.0 <= last) {
            let notes = self.notes.get(&(journal.origin, journal.incarnation));
            let excluded = notes.and_then(|notes| notes.excluded.get(&seq.0)).map_or(&[][..], Vec::as_slice);
            if let Err(error) = self.items.add(&key, &journal.site, kind, &payload, excluded) {
                self.lose(1, &format!("{key}: {error}"));
            }
            if self.items.load.bodies.len() >= bytes {
                return Ok(seq);
            }
        }
        Ok(last)
    }

    /// A node that was restored from a backup uses numbers again, so its own keys have the time of the commit. A cloud
    /// gets such records with a new incarnation.
    fn key(&self, journal: &Ready, row: &RecordRef<'_>) -> String {
        let epoch = if self.scope == Scope::Own { row.hlc.wall_ms() } else { journal.incarnation.0.into() };
        format!("{}/{epoch}/{}", journal.origin, row.seq.0)
    }
}

/// Splits records into the selected items.
struct Items {
    selection: Selection,
    encode: Encode,
    load: Load<Vec<u8>>,
}

impl Items {
    fn add(&mut self, record: &str, site: &str, kind: RecordKind, payload: &[u8], excluded: &[LeftOut]) -> Result<()> {
        let before = self.load.len();
        let mut add = |n: usize, device: &str, at_ms: i64, document: Json| {
            let (key, time) = (&format!("{record}/{n}"), Timestamp::from_millis(at_ms));
            let (class, quality, document) = (kind.class(), Quality::Good, Some(&document));
            self.load
                .add(&Item { key, site, class, device, time, seq: None, quality, cells: &[], document }, self.encode);
        };
        match kind {
            RecordKind::Events => self.add_events(record, site, &Decoder::new().decode(payload)?, excluded),
            RecordKind::Panes => {
                for (n, pane) in decode_panes(payload)?.iter().enumerate() {
                    let Some(pane) = self.selection.pane(pane.into()) else { continue };
                    add(n, &pane.key, pane.start, json!(pane));
                }
            }
            RecordKind::Alerts => {
                for (n, alert) in record::decode::<Vec<Alert>>(payload)?.iter().enumerate() {
                    let Some(alert) = self.selection.alert(alert.into()) else { continue };
                    add(n, &alert.key, alert.changed, json!(alert));
                }
            }
            _ => {}
        }
        self.load.records += u64::from(self.load.len() > before);
        Ok(())
    }

    fn add_events(&mut self, record: &str, site: &str, batch: &Batch, excluded: &[LeftOut]) {
        let selection = &self.selection;
        let mut columns = Vec::new();
        for (metric, column) in
            batch.shape.metrics().iter().zip(&batch.columns).filter(|(metric, _)| selection.has_metric(&metric.name))
        {
            let tokens = (0..batch.rows()).map(|row| Some(selection.token(column.value(row)?)));
            columns.push((metric, column, selection.masks(&metric.name).then(|| tokens.collect::<Vec<_>>())));
        }
        columns.sort_by_key(|(metric, ..)| &metric.name);
        let (mut key, mut cells) = (record.to_owned(), Vec::new());
        for run in batch.runs() {
            let Some(device) = &selection.device(batch.device(run)) else { continue };
            let of_device = excluded.iter().filter(|left| left.device == batch.device(run));
            let mut excluded: Vec<u64> = of_device.flat_map(|left| &left.seqs).copied().collect();
            excluded.sort_unstable();
            for row in run.rows() {
                cells.clear();
                cells.extend(columns.iter().filter_map(|(metric, column, tokens)| match tokens {
                    Some(tokens) => Some((*metric, Value::Text(tokens[row].as_deref()?))),
                    None => Some((*metric, column.value(row)?)),
                }));
                let (time, seq, quality) = (batch.times[row], batch.seq(row), batch.quality_of(row));
                if cells.is_empty() || seq.is_some_and(|seq| excluded.binary_search(&seq).is_ok()) {
                    continue;
                }
                key.truncate(record.len());
                let _ = write!(key, "/{row}");
                let item = Item {
                    key: &key,
                    site,
                    class: Class::Raw,
                    device,
                    time,
                    seq,
                    quality,
                    cells: &cells,
                    document: None,
                };
                self.load.add(&item, self.encode);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::batch::BatchBuilder;

    use super::*;

    #[test]
    fn an_event_that_counts_in_another_journal_is_not_forwarded_and_the_others_keep_their_keys() {
        let settings = toml::from_str("name = 'a'\nkind = 'file'\ntarget = 'a.jsonl'").unwrap();
        let mut items =
            Items { selection: Selection::new(&settings), encode: format::of(&settings), load: Load::default() };
        let mut builder = BatchBuilder::default();
        for (device, seq) in [("press", 1), ("press", 2), ("oven", 2)] {
            builder.begin(device);
            builder.time(Timestamp::from_millis(5));
            builder.seq(seq);
            builder.cell("t", Value::F64(1.5));
            builder.end();
        }
        let excluded = [LeftOut { record: 7, device: "press".into(), seqs: vec![2] }];
        items.add_events("ab/1/7", "mill", &builder.finish()[0], &excluded);
        let load = items.load.finish();
        assert_eq!(load.messages().map(|message| message.key).collect::<Vec<_>>(), ["ab/1/7/0", "ab/1/7/2"]);
        let line = r#"{"class":"raw","item":{"device":"oven","metrics":{"t":1.5},"seq":2,"ts":5},"key":"ab/1/7/2","site":"mill"}"#;
        assert_eq!(load.message(1).body, format!("{line}\n"));
    }
}
