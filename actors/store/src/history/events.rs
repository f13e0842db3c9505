//! Reads whole events.

use millpond_core::{
    batch::Batch,
    block::Decoder,
    readings::{Event, Sink},
    time::Timestamp,
};

use super::{
    Search,
    columns::{Extent, Kind, overlaps},
    malformed,
    readings::{self, Decoded, EVENTS, TIMES},
    restore,
    search::{Found, Rows, damaged},
};
use crate::{ReadError, fault::Fault};

impl Search<'_> {
    /// Finds the events of the devices in the sink's range, and no others.
    pub fn events(&self, sink: &mut dyn Sink) -> Result<(), ReadError> {
        let mut decoder = Decoder::new();
        Ok(self.each(&sink.range(), self.without, sink, &|_| true, &mut |found, sink| match found {
            Found::Segment(segment, hidden) => {
                self.reader.in_segment(segment, |columns| self.sealed_events(&Rows::of(segment, hidden, columns), sink))
            }
            Found::Record(record) => {
                let (batch, order) = (decoder.decode(record.payload).map_err(damaged(&record))?, record.seq.0);
                let mut cells = Vec::new();
                self.each_row(order, &batch, sink, |device, row, sink| {
                    let columns = batch.shape.metrics().iter().zip(&batch.columns);
                    cells.clear();
                    cells.extend(columns.filter_map(|(metric, column)| Some((&*metric.name, column.value(row)?))));
                    let (time, seq, marks) = (batch.times[row], batch.seq(row), batch.marks_of(row));
                    sink.event(&Event { device, time, seq, marks, cells: &cells, order });
                });
                Ok(())
            }
        })?)
    }

    /// Calls `see` for the rows of a record that are needed.
    pub(super) fn each_row(
        &self,
        record: u64,
        batch: &Batch,
        sink: &mut dyn Sink,
        mut see: impl FnMut(&str, usize, &mut dyn Sink),
    ) {
        let excluded = self.excluded.events.rows(record, batch);
        for run in batch.runs().iter().filter(|run| self.wants(batch.device(run))) {
            for row in run.rows().filter(|row| !excluded.has(*row)) {
                if sink.range().contains(&batch.times[row].0) {
                    see(batch.device(run), row, sink);
                }
            }
        }
    }

    fn sealed_events(&self, Rows { columns, hidden, order, .. }: &Rows<'_>, sink: &mut dyn Sink) -> Result<(), Fault> {
        let (events, tables) = (columns.tables(Kind::Events, None)?, columns.tables(Kind::Readings, None)?);
        for page in columns.pages(events.first().ok_or_else(malformed)?, |page| page.may_have(self.devices))? {
            if !overlaps(page.times, &sink.range()) {
                continue;
            }
            let devices = columns.devices(&page)?;
            let wanted: Vec<String> = devices.iter().filter(|of| self.wants(of.0)).map(|of| of.0.to_owned()).collect();
            let times = page.times.0..page.times.1.saturating_add(1);
            let mut decoded = Vec::new();
            for table in &tables {
                for other in columns
                    .pages(table, |other: &Extent<'_>| other.may_have(Some(&wanted)) && other.overlaps(&times))?
                {
                    let values = Decoded::read(columns, &other, table.metric.value_type)?;
                    decoded.push((&*table.metric.name, columns.integers(&other, EVENTS)?, values, 0));
                }
            }
            let (times, marks) = (columns.integers(&page, TIMES)?, readings::marks(columns, &page)?);
            let seqs = restore::seqs(columns, &page)?;
            for (device, rows) in devices.iter().filter(|(device, _)| self.wants(device)) {
                for row in rows {
                    let event = (page.start + row) as i64;
                    if !sink.range().contains(&times[row]) || hidden.contains(event as u64) {
                        continue;
                    }
                    let mut cells = Vec::new();
                    for (metric, events, values, next) in &mut decoded {
                        *next += events[*next..].iter().take_while(|other| **other < event).count();
                        cells.extend((events.get(*next) == Some(&event)).then(|| (*metric, values.value(*next))));
                    }
                    let (seq, marks) = (seqs.get(row).copied().flatten(), marks.get(row).copied().unwrap_or_default());
                    sink.event(&Event {
                        device,
                        time: Timestamp(times[row]),
                        seq,
                        marks,
                        cells: &cells,
                        order: *order,
                    });
                }
            }
        }
        Ok(())
    }
}
