//! Which rows of a journal's records count in another journal, according to its [`LeftOut`] records.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use crate::{batch::Batch, block::Readings, forgotten::BLANK, record::LeftOut, time::Timestamp};

/// The excluded events of a journal, by record and device.
#[derive(Clone, Debug, Default)]
pub struct Exclusions(BTreeMap<u64, BTreeMap<String, Events>>);

#[derive(Clone, Debug, Default)]
struct Events {
    seqs: BTreeSet<u64>,
    times: BTreeSet<(Timestamp, u32)>,
}

impl Exclusions {
    pub fn add(&mut self, left: LeftOut) {
        let events = self.0.entry(left.record).or_default().entry(left.device).or_default();
        events.seqs.extend(left.seqs);
        events.times.extend(left.times.into_iter().map(|(time, position)| (time, position.unwrap_or(0))));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether events of this record are excluded.
    pub fn has(&self, record: u64) -> bool {
        self.0.contains_key(&record)
    }

    /// Forgets the records up to this one.
    pub fn forget_through(&mut self, record: u64) {
        self.0.retain(|known, _| *known > record);
    }

    /// The excluded rows of a record, and its blanks.
    pub fn rows(&self, record: u64, batch: &Batch) -> ExcludedRows {
        let runs = batch.runs().iter().map(|run| (batch.device(run), run.rows()));
        let mut excluded = self.find(record, runs.clone(), &batch.times, |row| batch.seq(row));
        for (_, rows) in runs.filter(|(device, _)| *device == BLANK) {
            excluded.0.resize(batch.rows(), false);
            excluded.0[rows].fill(true);
        }
        excluded
    }

    /// The same for one metric. If the record [has](Self::has) exclusions, it must be read with the names of its devices.
    pub fn rows_of_metric(&self, record: u64, readings: &Readings) -> ExcludedRows {
        if !self.has(record) {
            return ExcludedRows::default();
        }
        self.find(record, readings.devices().zip(readings.runs()), &readings.times, |row| readings.seq(row))
    }

    fn find<'a>(
        &self,
        record: u64,
        runs: impl Iterator<Item = (&'a str, Range<usize>)>,
        times: &[Timestamp],
        seq: impl Fn(usize) -> Option<u64>,
    ) -> ExcludedRows {
        let Some(devices) = self.0.get(&record) else { return ExcludedRows::default() };
        let (mut excluded, mut positions) = (vec![false; times.len()], Positions::default());
        for (device, rows) in runs {
            let Some(events) = devices.get(device) else { continue };
            for row in rows {
                excluded[row] = match seq(row) {
                    Some(seq) => events.seqs.contains(&seq),
                    None => events.times.contains(&(times[row], positions.next(device, times[row]))),
                };
            }
        }
        ExcludedRows(excluded)
    }
}

impl FromIterator<LeftOut> for Exclusions {
    fn from_iter<I: IntoIterator<Item = LeftOut>>(all: I) -> Exclusions {
        let mut exclusions = Exclusions::default();
        all.into_iter().for_each(|left| exclusions.add(left));
        exclusions
    }
}

/// The rows of one record that count in another journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExcludedRows(Vec<bool>);

impl ExcludedRows {
    /// Whether the record has no exclusions.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, row: usize) -> bool {
        self.0.get(row) == Some(&true)
    }
}

/// Numbers the events of a record that have the same device and time and no sequence number, in the order of the rows.
#[derive(Debug, Default)]
pub struct Positions<'a>(BTreeMap<(&'a str, Timestamp), u32>);

impl<'a> Positions<'a> {
    /// The position of the next such event.
    pub fn next(&mut self, device: &'a str, time: Timestamp) -> u32 {
        let count = self.0.entry((device, time)).or_default();
        *count += 1;
        *count - 1
    }

    /// The number of such events so far.
    pub fn count(&self, device: &'a str, time: Timestamp) -> u32 {
        self.0.get(&(device, time)).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{batch::BatchBuilder, block, value::Value};

    #[test]
    fn events_are_found_by_number_or_by_time_and_position() {
        let events =
            [("a", 5, None), ("a", 5, Some(1)), ("a", 5, None), ("a", 6, None), ("a", 7, Some(2)), ("b", 6, None)];
        let mut builder = BatchBuilder::default();
        for (device, time, seq) in events {
            builder.begin(device);
            builder.time(Timestamp::from_millis(time));
            seq.into_iter().for_each(|seq| builder.seq(seq));
            builder.cell("v", Value::F64(1.0));
            builder.end();
        }
        let batch = builder.finish().remove(0);
        let times = vec![(Timestamp::from_millis(5), Some(1)), (Timestamp::from_millis(6), None)];
        let exclusions: Exclusions =
            [LeftOut { record: 9, device: "a".into(), seqs: vec![2], times, in_ended: None }].into_iter().collect();
        let expected = ExcludedRows(vec![false, false, true, true, true, false]);
        assert_eq!(exclusions.rows(9, &batch), expected);
        assert!(exclusions.rows(8, &batch).is_empty());
        let encoded = block::encoded(&batch).expect("a block");
        let mut reader = block::MetricReader::default();
        assert_eq!(exclusions.rows_of_metric(9, reader.read(&encoded, "v", true).unwrap().unwrap()), expected);
    }
}
