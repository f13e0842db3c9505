//! The [`Digest`]s in a rollup of hours. It has a table for each metric with states or counters, and a row for each sample.
//!
//! | column | content |
//! |---|---|
//! | times | ns |
//! | forms | the type of the value, plus 4 × the kind of its remains, plus 32 × the flags of a total |
//! | values | numbers, 0 and 1, or positions among the texts |
//! | texts | the different texts of the page |
//! | units | their hashes |
//! | lengths | the time since the sample at which its remains begin |
//! | amounts | of a total, or the number of intervals of repetitions |
//! | details | the longest of these intervals, or 1 plus the reason of a total's first doubt |

use std::collections::BTreeMap;

use millpond_core::{
    readings::Run,
    signal::{Datum, Digest, Doubt, Doubts, Reason, Remains, Sample, Total},
    time::{Span, Timestamp},
};

use super::{
    columns::{Columns, Page, Writer},
    malformed,
    numbers::{decode_texts, encode_floats, encode_integers, encode_texts},
    rollup::HOUR,
};
use crate::fault::Fault;

const BAD: i64 = 0;
const NUMBER: i64 = 1;
const BOOL: i64 = 2;
const TEXT: i64 = 3;
const TYPES: i64 = 3;
const REPEATS: i64 = 4;
const TOTAL: i64 = 8;
const UNKNOWN: i64 = 12;
const KINDS: i64 = 28;
const HAS_GAP: i64 = 32;
const HAS_ONLY_RISEN: i64 = 64;

/// The digests of one series while a rollup is built.
#[derive(Default)]
pub(super) struct Hours {
    digests: BTreeMap<i64, Digest>,
    last: Option<i64>,
}

/// What a row says of the remains of its sample.
#[derive(Default)]
struct Between {
    form: i64,
    length: i64,
    amount: f64,
    detail: i64,
}

pub(super) fn hour_of(time: i64) -> i64 {
    time.div_euclid(HOUR)
}

impl Hours {
    pub fn add_run(&mut self, run: &Run<'_>) {
        let mut start = 0;
        while let Some(hour) = run.times.get(start).copied().map(hour_of) {
            let end = start + run.times[start..].partition_point(|time| hour_of(*time) == hour);
            self.enter(hour).add_run(&run.slice(start..end));
            start = end;
        }
    }

    /// A rollup has aggregates at some times. It has no digests of those hours in which it has no samples.
    pub fn discard_others(&mut self, samples: &[Sample], aggregated: impl Iterator<Item = i64>) {
        for hour in aggregated.map(hour_of) {
            if samples.binary_search_by_key(&hour, |sample| hour_of(sample.time.0)).is_err() {
                self.digests.entry(hour).or_default().discard();
            }
        }
    }

    pub fn add_samples(&mut self, samples: Vec<Sample>) {
        samples.into_iter().for_each(|sample| self.enter(hour_of(sample.time.0)).add(sample));
    }

    pub fn finish(self) -> Vec<Sample> {
        self.digests.into_values().flat_map(Digest::finish).collect()
    }

    /// Readings mostly come in order, so the hour before is probably complete.
    fn enter(&mut self, hour: i64) -> &mut Digest {
        if let Some(left) = self.last.replace(hour).filter(|last| *last < hour) {
            self.digests.entry(left).or_default().shrink();
        }
        self.digests.entry(hour).or_default()
    }
}

/// Adds the samples of some devices to the open table.
pub(super) fn write(writer: &mut Writer, all: &[(String, Vec<Sample>)]) {
    let devices = Vec::from_iter(all.iter().map(|(device, samples)| (device.as_str(), samples.len())));
    let rows = Vec::from_iter(all.iter().flat_map(|(_, samples)| samples));
    writer.rows(&devices, 0, |row| (rows[row].time.0, rows[row].time.0), |some| encode(&rows[some]));
}

fn encode(rows: &[&Sample]) -> Vec<Vec<u8>> {
    let mut positions = BTreeMap::new();
    let mut texts = Vec::new();
    let mut values = Vec::new();
    for sample in rows {
        values.push(match &sample.value {
            None => (BAD, 0.0),
            Some(Datum::Bool(is_on)) => (BOOL, f64::from(*is_on)),
            Some(Datum::Text(text)) => {
                let position = *positions.entry(&**text).or_insert(texts.len());
                if position == texts.len() {
                    texts.push(text.as_bytes());
                }
                (TEXT, position as f64)
            }
            Some(number) => (NUMBER, number.number().unwrap_or_default()),
        });
    }
    let between = Vec::from_iter(rows.iter().map(|sample| Between::of(sample)));
    let integers = |of: &dyn Fn(usize) -> i64| encode_integers(&Vec::from_iter((0..rows.len()).map(of)));
    vec![
        integers(&|row| rows[row].time.0),
        integers(&|row| values[row].0 + between[row].form),
        encode_floats(&Vec::from_iter(values.iter().map(|(_, value)| *value))),
        encode_texts(texts.into_iter()),
        integers(&|row| rows[row].unit.into()),
        integers(&|row| between[row].length),
        encode_floats(&Vec::from_iter(between.iter().map(|of| of.amount))),
        integers(&|row| between[row].detail),
    ]
}

pub(super) fn read(columns: &Columns<'_>, page: &Page) -> Result<Vec<Sample>, Fault> {
    let times = columns.integers(page, 0)?;
    let forms = columns.integers(page, 1)?;
    let values = columns.floats(page, 2)?;
    let texts = decode_texts(&columns.chunk(page, 3)?).ok_or_else(malformed)?;
    let units = columns.integers(page, 4)?;
    let lengths = columns.integers(page, 5)?;
    let amounts = columns.floats(page, 6)?;
    let details = columns.integers(page, 7)?;
    let sample = |row: usize| {
        let value = match forms[row] & TYPES {
            BAD => None,
            NUMBER => Some(Datum::Float(Some(values[row]).filter(|number| number.is_finite())?)),
            BOOL => Some(Datum::Bool(values[row] != 0.0)),
            _ => {
                let position = Some(values[row] as usize).filter(|position| *position < texts.ends.len())?;
                Some(Datum::Text(str::from_utf8(texts.value(position)).ok()?.into()))
            }
        };
        let time = Timestamp(times[row]);
        let between = Between { form: forms[row], length: lengths[row], amount: amounts[row], detail: details[row] };
        Some(Sample { unit: units[row] as u32, ..Sample::new(time, value) }.with(between.remains(time)?))
    };
    (0..page.rows).map(sample).collect::<Option<_>>().ok_or_else(malformed)
}

impl Between {
    fn of(sample: &Sample) -> Between {
        let Some(remains) = sample.remains.as_deref() else { return Between::default() };
        let Some(since) = remains.since() else { return Between::default() };
        let length = sample.time.since(since).0;
        match remains {
            Remains::Repeats { intervals, longest, .. } => {
                Between { form: REPEATS, length, amount: f64::from(*intervals), detail: longest.0 }
            }
            Remains::Total(total) => {
                let form =
                    TOTAL + HAS_GAP * i64::from(total.has_gap) + HAS_ONLY_RISEN * i64::from(total.has_only_risen);
                let detail = total.doubts.iter().next().map_or(0, |doubt| 1 + doubt.reason as i64);
                Between { form, length, amount: total.amount, detail }
            }
            _ => Between { form: UNKNOWN, length, ..Between::default() },
        }
    }

    fn remains(&self, time: Timestamp) -> Option<Remains> {
        let since = time.saturating_sub(Span(self.length.max(0)));
        Some(match self.form & KINDS {
            0 => Remains::Reading,
            REPEATS => Remains::Repeats { since, intervals: self.amount as u32, longest: Span(self.detail) },
            TOTAL => {
                let mut doubts = Doubts::default();
                if self.detail > 0 {
                    doubts.add(Doubt::new(Reason::from_repr(self.detail as usize - 1)?, since, time, None));
                }
                let has_gap = self.form & HAS_GAP != 0;
                let has_only_risen = self.form & HAS_ONLY_RISEN != 0;
                Remains::Total(Total { since, amount: self.amount, has_gap, has_only_risen, doubts })
            }
            _ => Remains::Unknown { since },
        })
    }
}
