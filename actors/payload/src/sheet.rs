//! Collects one record of a payload before it is written into the batch: a device, a time, and cells.
//!
//! Cells may have their own time and quality; cells that share both become one event. A record is written completely or
//! not at all.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use millpond_core::{
    admission::INTEGRITY_HASH,
    batch::{BatchBuilder, UNTIMED},
    dead_letter::Reason,
    description::{self, MetricDescription},
    limits::{EVENTS_PER_BATCH_MAX, METRICS_PER_EVENT_MAX, SHAPES_PER_PAYLOAD_MAX, VALUE_BYTES_MAX},
    marks::Marks,
    time::Timestamp,
    value::{Quality, Value},
};

use crate::{
    Delivery, PayloadError, TimeField,
    name::{self, shown},
    names::{Key, Undecided},
    number::{self, Quoted},
    row::Field,
    series_keys::{Place, SeriesKeys, is_series_key},
    tape::View,
    time::{Moment, Zone},
    unit::{self, Conversion},
};

/// The texts of the usual envelope that stay metrics when it has a list of named values.
pub(super) const OF_ENVELOPE: [&str; 2] = ["region", INTEGRITY_HASH];

static NO_METRICS: BTreeMap<String, MetricDescription> = BTreeMap::new();

/// The destination for the events of one payload.
#[derive(Debug)]
pub(super) struct Output<'b> {
    builder: &'b mut BatchBuilder,
    /// Number of events written.
    pub rows: usize,
    /// Number of shapes before this payload.
    shapes: usize,
    /// In the order of the payload, each once.
    pub undecided: Vec<Undecided>,
    undecided_keys: BTreeSet<Key>,
    series_keys: SeriesKeys,
}

impl<'b> Output<'b> {
    pub fn new(builder: &'b mut BatchBuilder) -> Output<'b> {
        let shapes = builder.shapes();
        Output {
            builder,
            rows: 0,
            shapes,
            undecided: Vec::new(),
            undecided_keys: BTreeSet::new(),
            series_keys: SeriesKeys::default(),
        }
    }
}

#[derive(Debug)]
pub(super) struct Sheet<'t> {
    delivery: &'t Delivery<'t>,
    device: Cow<'t, str>,
    zone: Option<Option<Zone>>,
    /// The record has a local time in the future, and no zone is known for it.
    is_zoneless: bool,
    /// The metrics that the schema or the machine of the device declares.
    declared: &'t BTreeMap<String, MetricDescription>,
    /// The time of cells without their own.
    pub time: Timestamp,
    pub quality: Quality,
    pub seq: Option<u64>,
    /// The part of the payload that contains the record, when several parts may have metrics of the same name.
    pub scope: Cow<'t, str>,
    /// Time and quality of the next cells, if they have their own.
    pub own: Own,
    /// Unit of the next cells; empty when it is unknown.
    pub unit: &'t str,
    /// The units of metrics by name, where the message has them apart from the values: `{"speed":{"unit":"rpm"}}`.
    pub units: Option<View<'t>>,
    /// The positions of values that are no metrics: those that the configuration names, and that of the time.
    pub used: Vec<usize>,
    pub time_position: Option<usize>,
    /// The record has rows, which may have the same time.
    pub may_repeat: bool,
    /// The record has no time, but these may be it.
    pub unused_times: Vec<TimeField>,
    undecided: Vec<Undecided>,
    cells: Vec<Cell<'t>>,
    names: String,
    /// Whether cells differ in time or quality.
    is_mixed: bool,
    /// Whether some cells are samples of a list.
    has_samples: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Own {
    pub time: Timestamp,
    pub marks: Marks,
    /// The value comes from a list of named values, which may contain several of one metric. Elsewhere two values with
    /// one name are two metrics.
    pub is_sample: bool,
}

impl Default for Own {
    fn default() -> Own {
        Own { time: UNTIMED, marks: Marks::NONE, is_sample: false }
    }
}

#[derive(Clone, Debug)]
struct Cell<'t> {
    name: Range<u32>,
    value: Held<'t>,
    unit: &'t str,
    own: Own,
}

#[derive(Clone, Debug)]
enum Held<'t> {
    Field(Field<'t>),
    /// A text that had to be unescaped: a range of `names`.
    Copied(Range<u32>),
    /// A text that stays one, even if it looks like a number.
    Declared(&'t str),
}

impl<'t> Sheet<'t> {
    pub fn new(delivery: &'t Delivery<'t>) -> Sheet<'t> {
        Sheet {
            delivery,
            device: Cow::Borrowed(""),
            zone: None,
            is_zoneless: false,
            declared: &NO_METRICS,
            time: UNTIMED,
            quality: Quality::Good,
            seq: None,
            scope: Cow::Borrowed(""),
            own: Own::default(),
            unit: "",
            units: None,
            used: Vec::new(),
            time_position: None,
            may_repeat: false,
            unused_times: Vec::new(),
            undecided: Vec::new(),
            cells: Vec::with_capacity(32),
            names: String::with_capacity(512),
            is_mixed: false,
            has_samples: false,
        }
    }

    /// Begins a record, for the device of the topic or URL, or else for the one in the payload.
    pub fn begin(&mut self, device: Option<Cow<'t, str>>) -> Result<(), PayloadError> {
        self.cells.clear();
        self.names.clear();
        self.undecided.clear();
        (self.time_position, self.may_repeat) = (None, false);
        (self.time, self.quality, self.seq) = (UNTIMED, Quality::Good, None);
        (self.scope, self.own) = (Cow::Borrowed(""), Own::default());
        (self.unit, self.units) = ("", None);
        (self.is_mixed, self.has_samples) = (false, false);
        self.is_zoneless = false;
        let before = std::mem::take(&mut self.device);
        self.device = match self.delivery.device.map(Cow::Borrowed).or(device) {
            Some(device) => name::device(device, self.delivery.conventions, &mut self.undecided)?,
            None => return Err(PayloadError::new(Reason::BadDevice, "`device` is missing")),
        };
        if self.device != before {
            self.zone = None;
            self.declared = &self.delivery.conventions.description(&self.device).metrics;
        }
        Ok(())
    }

    pub fn device(&self) -> &str {
        &self.device
    }

    /// Whether the device declares the metric that a key below `path` would become without any guess.
    pub fn declares(&self, path: &str, key: &str) -> bool {
        match path {
            _ if self.declared.is_empty() => false,
            "" => self.declared.contains_key(key),
            _ => self.declared.contains_key(&format!("{path}.{key}")),
        }
    }

    pub fn has_declarations(&self) -> bool {
        !self.declared.is_empty()
    }

    /// Whether it [declares](Self::declares) the metric of any key of an object.
    pub fn declares_any(&self, path: &str, object: View<'_>) -> bool {
        !self.declared.is_empty() && object.entries().any(|(key, _)| self.declares(path, key))
    }

    /// Whether a text stays one because the payload's schema says so. What the device declares takes precedence.
    pub fn has_typed_text(&self, metric: &str) -> bool {
        let of_device = || self.declared.get(metric).and_then(|metric| metric.quoted);
        self.delivery.declared.is_some() && of_device() != Some(description::Quoted::Number)
    }

    pub fn delivery(&self) -> &'t Delivery<'t> {
        self.delivery
    }

    /// Converts a time of the device to a point in time. An ambiguous one counts as missing.
    pub fn at(&mut self, moment: Moment) -> Timestamp {
        let Sheet { delivery, device, zone, .. } = self;
        let mut lacks_zone = false;
        let zone = || {
            let of_device = || delivery.zone.cloned().or_else(|| delivery.conventions.zone_of(device));
            let zone = zone.get_or_insert_with(of_device).clone();
            lacks_zone = zone.is_none();
            zone
        };
        let time = moment.at(zone).unwrap_or(UNTIMED);
        self.is_zoneless |= lacks_zone && time > delivery.received;
        time
    }

    /// Adds a metric, unless its value is null.
    pub fn push(&mut self, name: &str, value: Field<'t>) {
        if value != Field::Null {
            self.hold(name, Held::Field(value));
        }
    }

    /// Adds a metric that its protocol declares as text.
    pub fn push_declared(&mut self, name: &str, text: &'t str) {
        self.hold(name, Held::Declared(text));
    }

    /// Adds a metric whose text must be copied.
    pub fn push_text(&mut self, name: &str, text: &str) {
        let start = self.names.len() as u32;
        self.names.push_str(text);
        let end = self.names.len() as u32;
        self.hold(name, Held::Copied(start..end));
    }

    fn hold(&mut self, name: &str, value: Held<'t>) {
        let start = self.names.len() as u32;
        if self.scope.is_empty() {
            self.names.push_str(name);
        } else {
            self.add_scoped_name(name);
        }
        if self.is_missing(start as usize, &value) {
            self.names.truncate(start as usize);
            return;
        }
        let apart = || self.units?.path(name)?.get("unit")?.text();
        let unit = if self.unit.is_empty() { apart().unwrap_or_default() } else { self.unit };
        let unit = unit::of_text(unit);
        let mut own = self.own;
        if self.is_odd(start as usize, &value) {
            own.marks = own.marks.with_quality(Quality::Bad);
        }
        self.is_mixed |= (own.time, own.marks) != (UNTIMED, Marks::NONE);
        self.has_samples |= own.is_sample;
        self.cells.push(Cell { name: start..self.names.len() as u32, value, unit, own });
    }

    /// Only one sender has the plain name. Without a prefix, the values of another one would be in the same series.
    fn add_scoped_name(&mut self, name: &str) {
        let start = self.names.len();
        let key = Key::of_metric(&self.device, name, &self.scope);
        let is_owner = self.delivery.conventions.names().is_owner(key);
        if is_owner != Some(true) {
            self.names.extend([self.scope.trim_end_matches([':', '/', '.']), "."]);
        }
        self.names.push_str(name);
        if is_owner.is_none() && name::is_metric(name) {
            let own = self.names[start..].to_owned();
            self.undecided.push(Undecided { key, device: self.device.to_string(), metric: Some(name.to_owned()), own });
        }
    }

    /// Whether the value is a number that is missing, in quotes. `start` is where the metric's name begins.
    fn is_missing(&self, start: usize, value: &Held<'t>) -> bool {
        let Some(text) = self.quoted(value) else { return false };
        let name = &self.names[start..];
        number::is_missing(text) && !self.has_typed_text(name) && !self.delivery.conventions.is_text(&self.device, name)
    }

    /// The same for a word in the place of a number.
    fn is_odd(&self, start: usize, value: &Held<'t>) -> bool {
        let Some(text) = self.quoted(value) else { return false };
        let name = &self.names[start..];
        self.delivery.conventions.is_odd(&self.device, name, text) && !self.has_typed_text(name)
    }

    /// The text of a value that may stand for a number.
    fn quoted<'v>(&'v self, value: &Held<'v>) -> Option<&'v str> {
        match value {
            Held::Field(Field::Text(text)) => Some(text),
            Held::Copied(range) => Some(&self.names[range.start as usize..range.end as usize]),
            Held::Field(_) | Held::Declared(_) => None,
        }
    }

    /// The value in the unit of the schema, if that is another one and the value can be converted.
    fn converted<'v>(&'v self, name: &str, value: Value<'v>, unit: &'v str) -> (Value<'v>, &'v str) {
        let number = match value {
            Value::F64(x) if !unit.is_empty() => x,
            Value::I64(n) if !unit.is_empty() => n as f64,
            _ => return (value, ""),
        };
        let wanted = self.delivery.conventions.unit_of(&self.device, name).filter(|wanted| *wanted != unit);
        match wanted.and_then(|wanted| Some((Conversion::of(unit, wanted)?, wanted))) {
            Some((way, wanted)) if way.is_none() => (value, wanted),
            Some((way, wanted)) => (Value::F64(way.apply(number)), wanted),
            None => (value, unit),
        }
    }

    /// A key tells the series of the first number of its time, or else of the first text.
    fn check_series(&self, known: &mut SeriesKeys) -> Result<(), PayloadError> {
        let text = |range: &Range<u32>| &self.names[range.start as usize..range.end as usize];
        let time = |cell: &Cell<'_>| if cell.own.time == UNTIMED { self.time } else { cell.own.time };
        let mut keys = self.cells.iter().filter(|cell| is_series_key(text(&cell.name))).peekable();
        if keys.peek().is_none() {
            return Ok(());
        }
        let mut metrics = BTreeMap::<Timestamp, &Cell<'_>>::new();
        for cell in self.cells.iter().filter(|cell| !is_series_key(text(&cell.name))) {
            let first = metrics.entry(time(cell)).or_insert(cell);
            if first.value.is_text() && !cell.value.is_text() {
                *first = cell;
            }
        }
        for cell in keys {
            let value = match &cell.value {
                Held::Field(Field::Text(value)) | Held::Declared(value) => value,
                Held::Copied(range) => text(range),
                Held::Field(_) => continue,
            };
            let Some(metric) = metrics.get(&time(cell)) else { continue };
            let place = Place {
                device: self.device.to_string(),
                time: time(cell),
                metric: text(&metric.name).to_owned(),
                key: text(&cell.name).to_owned(),
            };
            known.check(place, value)?;
        }
        Ok(())
    }

    /// Removes the cell by which a repeat is known, if the record may become several events.
    fn take_hash(&mut self) -> Option<Cell<'t>> {
        let may_split =
            self.is_mixed || self.has_samples || self.may_repeat || self.cells.len() > METRICS_PER_EVENT_MAX;
        if !may_split || self.cells.len() == 1 {
            return None;
        }
        let mut hashes = self.cells.iter().enumerate().filter(|(_, cell)| cell.name_in(&self.names) == INTEGRITY_HASH);
        // Rows of a list can have one each.
        let (Some((at, _)), None) = (hashes.next(), hashes.next()) else { return None };
        Some(self.cells.remove(at))
    }

    /// Writes the record.
    pub fn write(&mut self, out: &mut Output<'_>) -> Result<(), PayloadError> {
        for undecided in self.undecided.drain(..) {
            if out.undecided_keys.insert(undecided.key) {
                out.undecided.push(undecided);
            }
        }
        self.check_series(&mut out.series_keys)?;
        if self.has_samples {
            // Texts next to the list describe the message, and so does the sequence number. Declared ones stay.
            let names = &self.names;
            let has_schema = self.delivery.declared.is_some();
            let declared = self.declared;
            let is_kept = |cell: &Cell<'_>| {
                let name = cell.name_in(names);
                has_schema || OF_ENVELOPE.contains(&name) || declared.contains_key(name)
            };
            self.cells.retain(|cell| cell.own.is_sample || !cell.value.is_text() || is_kept(cell));
            self.seq = None;
        }
        if self.cells.is_empty() {
            return Err(PayloadError::malformed("the event has no metric"));
        }
        let hash = self.take_hash();
        if self.is_mixed {
            for Cell { own, .. } in &mut self.cells {
                own.time = if own.time == UNTIMED { self.time } else { own.time };
                own.marks = own.marks.with_quality(own.marks.quality().max(self.quality));
            }
            self.cells.sort_by_key(|cell| (cell.own.time, cell.own.marks));
        }
        let rows = out.rows;
        let mut event = Event { sheet: self, out, seq: self.seq, hash: hash.as_ref(), is_marked: false };
        match event.write_all() {
            Ok(()) => Ok(()),
            Err(error) => {
                if event.is_marked {
                    event.out.builder.rollback()
                } else {
                    event.out.builder.abandon()
                }
                event.out.rows = rows;
                Err(error)
            }
        }
    }
}

impl Cell<'_> {
    fn name_in<'n>(&self, names: &'n str) -> &'n str {
        &names[self.name.start as usize..self.name.end as usize]
    }
}

impl Held<'_> {
    fn is_text(&self) -> bool {
        matches!(self, Held::Copied(_) | Held::Field(Field::Text(_)))
    }
}

/// Writes the cells of a sheet as one event, or as several if necessary.
struct Event<'s, 'o, 'b> {
    sheet: &'s Sheet<'s>,
    out: &'o mut Output<'b>,
    /// Only the first event gets it: otherwise the others would count as duplicates.
    seq: Option<u64>,
    /// Each event gets it, so that none of them counts twice.
    hash: Option<&'s Cell<'s>>,
    is_marked: bool,
}

impl Event<'_, '_, '_> {
    fn write_all(&mut self) -> Result<(), PayloadError> {
        let sheet = self.sheet;
        let head = |cell: &Cell<'_>| match sheet.is_mixed {
            true => (cell.own.time, cell.own.marks),
            false => (sheet.time, sheet.quality.into()),
        };
        let mut current = head(&sheet.cells[0]);
        self.begin(current)?;
        for cell in &sheet.cells {
            if head(cell) != current {
                self.end_and_go_on()?;
                current = head(cell);
                self.begin(current)?;
            }
            self.write(cell, current)?;
        }
        self.end()
    }

    fn begin(&mut self, (time, marks): (Timestamp, Marks)) -> Result<(), PayloadError> {
        let builder = &mut self.out.builder;
        builder.begin(&self.sheet.device);
        builder.time(time);
        builder.marks(if self.sheet.is_zoneless { marks.zoneless() } else { marks });
        if let Some(seq) = self.seq.take() {
            builder.seq(seq);
        }
        self.hash.map_or(Ok(()), |hash| self.write(hash, (time, marks)))
    }

    fn write(&mut self, cell: &Cell<'_>, head: (Timestamp, Marks)) -> Result<(), PayloadError> {
        let text = |range: &Range<u32>| &self.sheet.names[range.start as usize..range.end as usize];
        let name = text(&cell.name);
        let field = match &cell.value {
            Held::Field(field) => self.meant(name, *field),
            Held::Copied(range) => self.meant(name, Field::Text(text(range))),
            Held::Declared(text) => Field::Text(text),
        };
        let digits;
        let value = match field {
            Field::Unsigned(n) if n > i64::MAX as u64 => {
                digits = n.to_string();
                Value::Text(&digits)
            }
            field => number::value(field).ok_or_else(|| too_long(name, field))?,
        };
        let (value, unit) = self.sheet.converted(name, value, cell.unit);
        if self.out.builder.cell_as_before(name.as_bytes(), value, unit) {
            return Ok(());
        }
        name::check_metric(name)?;
        if let Value::Text(text) = value {
            self.sheet.delivery.conventions.guesses().met_text(&self.sheet.device, name, text);
        }
        let is_full = self.out.builder.cells() == METRICS_PER_EVENT_MAX;
        if !is_full && self.out.builder.cell_in(name, value, unit) {
            return Ok(());
        }
        if !is_full && !cell.own.is_sample && !self.sheet.may_repeat {
            return Err(PayloadError::malformed(format!("the key {:?} occurs twice", shown(name))));
        }
        // When the event is full, or already has a value of this metric, the value goes into another event of the same
        // time.
        self.end_and_go_on()?;
        self.begin(head)?;
        self.out.builder.cell_in(name, value, unit);
        Ok(())
    }

    /// A number in quotes is a number, unless the metric is text.
    fn meant<'v>(&self, name: &str, value: Field<'v>) -> Field<'v> {
        let Sheet { delivery, device, .. } = self.sheet;
        let is_number = |digits| delivery.conventions.quoted(device, name, digits) == description::Quoted::Number;
        if let (Field::Text(text), Some(declared)) = (value, delivery.declared)
            && let Some(number) = declared.decimal(name, text)
        {
            return number;
        }
        match value {
            Field::Text(_) if self.sheet.has_typed_text(name) => value,
            Field::Text(text) if number::may_be(text) => match number::quoted(text) {
                Quoted::Number(number) if is_number(text) => number,
                _ => value,
            },
            value => value,
        }
    }

    fn end_and_go_on(&mut self) -> Result<(), PayloadError> {
        if !std::mem::replace(&mut self.is_marked, true) {
            self.out.builder.mark();
        }
        self.end()
    }

    fn end(&mut self) -> Result<(), PayloadError> {
        if self.out.rows == EVENTS_PER_BATCH_MAX {
            let detail = format!("the payload has more than {EVENTS_PER_BATCH_MAX} events");
            return Err(PayloadError::new(Reason::TooLarge, detail));
        }
        let shapes = |out: &Output<'_>| out.builder.shapes() - out.shapes;
        if shapes(self.out) >= SHAPES_PER_PAYLOAD_MAX && !std::mem::replace(&mut self.is_marked, true) {
            self.out.builder.mark();
        }
        self.out.builder.end();
        self.out.rows += 1;
        if shapes(self.out) > SHAPES_PER_PAYLOAD_MAX {
            let detail = format!("the payload has more than {SHAPES_PER_PAYLOAD_MAX} different sets of metrics");
            return Err(PayloadError::new(Reason::TooLarge, detail));
        }
        Ok(())
    }
}

fn too_long(name: &str, value: Field<'_>) -> PayloadError {
    let bytes = match value {
        Field::Text(text) => text.len(),
        Field::Bytes(bytes) => bytes.len(),
        _ => 0,
    };
    let detail = format!("metric {:?} has {bytes} bytes, more than {VALUE_BYTES_MAX}", shown(name));
    PayloadError::new(Reason::TooLarge, detail)
}
