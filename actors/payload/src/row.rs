//! The plain row, which the reference documents and most devices send: a map of metrics, or of groups of them, with
//! `device`, `ts`, `seq` and `quality`. The usual envelope is one too, with its `timestamp` and its `metrics`.
//!
//! It is written into the batch while it is read. Anything of another shape [leaves](Leave) this path:
//! [`forms`](crate::forms) then reads the whole payload again.

use std::sync::Arc;

use millpond_core::{
    batch::{BatchBuilder, Shape, UNTIMED},
    limits::{EVENTS_PER_BATCH_MAX, METRICS_PER_EVENT_MAX, SHAPES_PER_PAYLOAD_MAX},
    time::Timestamp,
    value::{Quality, Value},
};

use crate::{Delivery, forms, name, number, series_keys::is_series_key, sheet::OF_ENVELOPE, time};

/// The value of a key, with its type in the format.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Field<'a> {
    Null,
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Bool(bool),
    Text(&'a str),
    Bytes(&'a [u8]),
    /// A timestamp with its own type in the format.
    Time(Timestamp),
}

impl Field<'_> {
    /// The value as an integer, if it is one.
    pub fn integer(self) -> Option<i64> {
        match self {
            Field::Unsigned(n) => i64::try_from(n).ok(),
            Field::Signed(n) => Some(n),
            Field::Float(x) if x.fract() == 0.0 && x.abs() <= (1u64 << 53) as f64 => Some(x as i64),
            _ => None,
        }
    }
}

/// What a key of the row itself stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Time,
    /// It is the time only if its value can be one, and the row has no `ts`.
    Timestamp,
    Seq,
    Device,
    Quality,
    Metric,
}

impl Role {
    #[inline]
    pub fn of(key: &[u8]) -> Role {
        match key {
            b"ts" => Role::Time,
            b"timestamp" => Role::Timestamp,
            b"seq" => Role::Seq,
            b"device" | b"device_id" => Role::Device,
            b"quality" => Role::Quality,
            _ => Role::Metric,
        }
    }
}

/// The payload is not a plain row, or it has a problem that must be reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leave;

/// Writes plain rows of one payload into the builder.
#[derive(Debug)]
pub(super) struct Rows<'a> {
    builder: &'a mut BatchBuilder,
    delivery: &'a Delivery<'a>,
    /// Times without an offset may not be UTC.
    is_local: bool,
    count: usize,
    shapes: usize,
    seen: Seen,
}

/// The special keys that the current row has had.
#[derive(Debug, Default)]
struct Seen {
    device: bool,
    ts: bool,
    seq: bool,
    quality: bool,
    named_values: bool,
    /// A text that is dropped beside named values.
    other_text: bool,
    /// Such as `unit` or `meter`.
    series_key: bool,
    /// The value of a pair is null. Such a row belongs to no series.
    absent_value: bool,
}

impl<'a> Rows<'a> {
    pub fn new(builder: &'a mut BatchBuilder, delivery: &'a Delivery<'a>) -> Result<Rows<'a>, Leave> {
        // When the topic or URL names a metric, the payload is a single value.
        let is_plain =
            delivery.metric.is_none() && delivery.paths.is_none() && delivery.device.is_none_or(name::is_device);
        if !is_plain {
            return Err(Leave);
        }
        builder.mark();
        let is_local = delivery.zone.is_some() || delivery.conventions.knows_zones();
        let shapes = builder.shapes();
        Ok(Rows { builder, delivery, is_local, count: 0, shapes, seen: Seen::default() })
    }

    /// Number of complete rows.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Removes all rows of the payload.
    pub fn rollback(&mut self) {
        self.builder.rollback();
        self.count = 0;
    }

    /// Number of values in the current row.
    pub fn cells(&self) -> usize {
        self.builder.cells()
    }

    pub fn begin(&mut self) {
        self.builder.begin(self.delivery.device.unwrap_or_default());
        self.builder.time(UNTIMED);
        self.seen = Seen::default();
    }

    /// Adds one key of the current row.
    #[inline]
    pub fn field(&mut self, key: &[u8], field: Field<'_>) -> Result<(), Leave> {
        self.set(Role::of(key), key, field)
    }

    /// The same for a known role. Only a metric needs its key.
    #[inline]
    pub fn set(&mut self, role: Role, key: &[u8], field: Field<'_>) -> Result<(), Leave> {
        match role {
            Role::Time => self.time_of("ts", field),
            Role::Timestamp => self.timestamp(field),
            Role::Seq => self.seq(field),
            Role::Device => self.device(field),
            Role::Quality => self.quality(field),
            Role::Metric => self.metric(key, field),
        }
    }

    /// The shape of the last row.
    pub fn shape(&self) -> Option<&Arc<Shape>> {
        self.builder.track()
    }

    /// Announces the names of the row that has just begun: those of an earlier plain row.
    pub fn expect(&mut self, shape: &Arc<Shape>) {
        self.builder.follow(shape);
    }

    /// Adds the next metric, which is a number in the expected shape. `false` when it needs [`metric`](Self::metric).
    #[inline]
    pub fn expected_number(&mut self, field: Field<'_>) -> bool {
        number::plain(field).is_some_and(|number| self.builder.number_on_track(number))
    }

    /// Adds a number if the last row had it in this place, so that its key is that of a metric.
    #[inline(always)]
    pub fn number_as_before(&mut self, key: &[u8], field: Field<'_>) -> bool {
        number::plain(field).is_some_and(|number| self.builder.number_as_before(key, number))
    }

    pub fn end(&mut self) -> Result<(), Leave> {
        let is_whole = (self.delivery.device.is_some() || self.seen.device) && self.builder.cells() > 0;
        let names_series = self.seen.series_key && !self.seen.absent_value;
        let drops_text = self.seen.named_values && self.seen.other_text && self.delivery.declared.is_none();
        if !is_whole || names_series || drops_text || self.count == EVENTS_PER_BATCH_MAX {
            return Err(Leave);
        }
        self.builder.end();
        self.count += 1;
        if self.builder.shapes() - self.shapes > SHAPES_PER_PAYLOAD_MAX { Err(Leave) } else { Ok(()) }
    }

    /// Adds a value of the current row. In a group, its name consists of all keys that lead to it, joined by dots.
    #[inline]
    pub fn metric(&mut self, name: &[u8], field: Field<'_>) -> Result<(), Leave> {
        // The fast path for nearly all metrics.
        if self.number_as_before(name, field) {
            return Ok(());
        }
        let value = match field {
            Field::Null => return self.absent(name),
            Field::Text(text) if number::is_quoted(text) || number::is_missing(text) => return Err(Leave),
            Field::Text(_) if self.delivery.conventions.guesses().may_have_decimals(name) => return Err(Leave),
            field => number::value(field).ok_or(Leave)?,
        };
        self.seen.other_text |=
            matches!(value, Value::Text(_)) && !OF_ENVELOPE.iter().any(|kept| kept.as_bytes() == name);
        if self.builder.cell_as_before(name, value, "") { Ok(()) } else { self.other_metric(name, field, value) }
    }

    /// Adds a metric that the previous row did not have in this position.
    #[cold]
    fn other_metric(&mut self, name: &[u8], field: Field<'_>, value: Value<'_>) -> Result<(), Leave> {
        let name = std::str::from_utf8(name).map_err(|_| Leave)?;
        let is_event = matches!(value, Value::Text(_)) && forms::may_be_event(name);
        let may_be_time = !self.seen.ts && time::looks::candidate(field, self.delivery).is_some();
        let is_plain = name::is_metric(name) && !may_be_time && !forms::has_meaning(name) && !is_event;
        if !is_plain || self.builder.cells() == METRICS_PER_EVENT_MAX {
            return Err(Leave);
        }
        self.seen.series_key |= name.split('.').any(is_series_key);
        if let (Value::Text(text), Some(device)) = (value, self.delivery.device) {
            self.delivery.conventions.guesses().met_text(device, name, text);
        }
        if self.builder.cell(name, value) { Ok(()) } else { Err(Leave) }
    }

    fn absent(&mut self, name: &[u8]) -> Result<(), Leave> {
        let name = std::str::from_utf8(name).map_err(|_| Leave)?;
        self.seen.absent_value |= name.rsplit('.').next().is_some_and(forms::is_value);
        if name::is_metric(name) { Ok(()) } else { Err(Leave) }
    }

    fn device(&mut self, field: Field<'_>) -> Result<(), Leave> {
        first(&mut self.seen.device)?;
        let Field::Text(device) = field else { return Err(Leave) };
        match self.delivery.device {
            None if name::is_device(device) => self.builder.device(device),
            Some(topic) if topic == device => {}
            _ => return Err(Leave),
        }
        Ok(())
    }

    fn time_of(&mut self, key: &str, field: Field<'_>) -> Result<(), Leave> {
        first(&mut self.seen.ts)?;
        let time = match field {
            Field::Null => return Ok(()),
            Field::Time(at) => Some(at),
            Field::Text(text) if self.is_local && !text.ends_with('Z') => None,
            // The general path marks a local time in the future.
            Field::Text(text) => {
                text.parse().ok().filter(|time| *time <= self.delivery.received || text.ends_with('Z'))
            }
            number => match self.delivery.declared.and_then(|declared| declared.time(key, number)) {
                Some(moment) => moment.at(|| None),
                None => time::of_number(number),
            },
        };
        self.builder.time(time.filter(|time| *time != UNTIMED).ok_or(Leave)?);
        Ok(())
    }

    fn timestamp(&mut self, field: Field<'_>) -> Result<(), Leave> {
        let is_time = match field {
            Field::Text(text) => text.ends_with('Z'),
            Field::Time(_) => true,
            number => time::of_number(number).is_some_and(time::is_plausible),
        };
        if !is_time || self.delivery.conventions.declares_envelope() {
            return Err(Leave);
        }
        self.time_of("timestamp", field)
    }

    /// Announces that the row has a list of named values. Such a row has no sequence number.
    pub fn begin_named_values(&mut self) -> Result<(), Leave> {
        first(&mut self.seen.seq)?;
        self.seen.named_values = true;
        if self.delivery.conventions.declares_envelope() { Err(Leave) } else { Ok(()) }
    }

    fn seq(&mut self, field: Field<'_>) -> Result<(), Leave> {
        first(&mut self.seen.seq)?;
        let seq = match field {
            Field::Null => return Ok(()),
            Field::Unsigned(n) => n,
            field => field.integer().and_then(|n| u64::try_from(n).ok()).ok_or(Leave)?,
        };
        self.builder.seq(seq);
        Ok(())
    }

    fn quality(&mut self, field: Field<'_>) -> Result<(), Leave> {
        first(&mut self.seen.quality)?;
        self.builder.quality(match field {
            Field::Null => return Ok(()),
            Field::Text("good") => Quality::Good,
            Field::Text("uncertain") => Quality::Uncertain,
            Field::Text("bad") => Quality::Bad,
            _ => return Err(Leave),
        });
        Ok(())
    }
}

fn first(seen: &mut bool) -> Result<(), Leave> {
    if std::mem::replace(seen, true) { Err(Leave) } else { Ok(()) }
}
