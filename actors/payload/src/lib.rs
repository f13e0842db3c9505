//! Decodes the payloads that devices send into batches.
//!
//! A payload is recognized by its content, not by its sender. The plain row of the reference, a map of metrics with
//! `device`, `ts`, `seq` and `quality`, is written into the batch while it is read ([`json`], [`msgpack`]). All other
//! payloads take the general path:
//!
//! ```text
//! bytes ─ text ─┬─ documents ─ tape ─ forms ─ sheet ─ batch
//!               ├─ lines (InfluxDB)     │
//!               ├─ pairs                └ samples, objects of any depth, wrappers of known formats
//!               └─ single value
//! ```
//!
//! A compressed payload is [unpacked](unpack) first. One with a declared [format](formats) is read by its schema, and then
//! takes either path.
//!
//! Both paths give the same events for the same payload. Each element of a payload is checked separately: valid ones
//! stay in the decoder, the others are returned with their reason and place.

mod address;
mod block;
mod by_schema;
mod cbor;
mod conventions;
mod declared;
mod documents;
pub mod formats;
mod forms;
pub mod guesses;
mod json;
pub mod keys;
mod lenient;
mod lines;
mod msgpack;
mod name;
pub mod names;
mod number;
mod pairs;
mod quality;
mod reading;
mod remembered;
mod row;
mod series_keys;
mod sheet;
mod shown;
mod single;
pub mod streaks;
pub mod tables;
pub mod tap;
mod tape;
#[cfg(test)]
mod tests;
mod text;
mod time;
mod unit;
mod unpack;

pub use address::Address;
use bytes::Bytes;
pub use conventions::Conventions;
pub use declared::Declared;
use documents::Documents;
pub use forms::{NamePart, Paths};
pub use lines::Precision;
use millpond_core::{
    batch::{Batch, BatchBuilder},
    dead_letter::{PayloadFormat, Reason},
    limits::PAYLOAD_BYTES_MAX,
    time::Timestamp,
};
pub use quality::of_text as quality_of_text;
pub use reading::{Datum, Reading};
pub use remembered::{MessageOrigin, Remembered};
use row::{Leave, Rows};
pub use shown::{Shown, in_base64, shown};
pub use time::Zone;
pub use unpack::{Compression, weight};

/// After a payload that needs the general path, this many payloads take it immediately: a device rarely changes its
/// format.
const LONGER_WAYS: u8 = 31;

/// Collects the payloads from one read of a connection, or from one request.
#[derive(Debug, Default)]
pub struct PayloadDecoder {
    builder: BatchBuilder,
    blocks: block::Blocks,
    key: String,
    layouts: json::Layouts,
    scratch: formats::Scratch,
    /// Number of payloads that are not tried as plain rows.
    longer_ways: u8,
    /// The last payload was not a plain row.
    took_longer: bool,
}

/// What the readers of plain rows keep from one payload to the next.
struct Memory<'d> {
    key: &'d mut String,
    layouts: &'d mut json::Layouts,
}

/// What is known about a payload besides its bytes.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    pub format: PayloadFormat,
    /// One of the [formats](Conventions::formats), which the topic or URL names.
    pub format_name: Option<&'a str>,
    /// The device that the topic or URL names: all events belong to it. Otherwise each event must name its device.
    pub device: Option<&'a str>,
    /// The metric that the topic or URL names: the payload is its value, possibly with attributes.
    pub metric: Option<&'a str>,
    /// Time zone of local times without an offset. Otherwise the conventions define it.
    pub zone: Option<&'a Zone>,
    pub paths: Option<&'a Paths>,
    pub received: Timestamp,
    /// When a log such as Kafka's has got the payload. That is the same each time it is read.
    pub logged: Option<Timestamp>,
    /// The sender asks that its events [keep their times](Inbound::fix_times).
    pub keeps_times: bool,
    /// The payload must be read as InfluxDB's line protocol.
    pub is_lines: bool,
    /// Unit of the times in line protocol. Otherwise it is guessed from their size.
    pub precision: Option<Precision>,
    /// The device of lines that name none.
    pub database: Option<&'a str>,
    /// What the schema of the payload says, if it has one.
    pub declared: Option<&'a Declared>,
    pub conventions: &'a Conventions,
}

impl<'a> Delivery<'a> {
    /// A payload of which only the time of receipt is known.
    pub fn new(conventions: &'a Conventions, received: Timestamp) -> Delivery<'a> {
        Delivery {
            format: PayloadFormat::Unknown,
            format_name: None,
            device: None,
            metric: None,
            zone: None,
            paths: None,
            received,
            logged: None,
            keeps_times: false,
            is_lines: false,
            precision: None,
            database: None,
            declared: None,
            conventions,
        }
    }

    /// The value of a field that the payload's schema declares as a time.
    fn declared_time(&self, key: &str, value: tape::View<'_>) -> Option<time::Moment> {
        self.declared?.time(key, value.field()?)
    }

    /// The format that the topic or URL names, or else the type of its device, unless the sender has said what it sends.
    #[inline]
    pub fn declared_format(&self) -> Option<&'a str> {
        if self.format_name.is_some() || self.format != PayloadFormat::Unknown || self.is_lines {
            return self.format_name;
        }
        self.conventions.format_of(self.device?)
    }
}

/// The outcome of decoding a payload.
#[derive(Debug, Default)]
pub struct Decoded {
    /// Events that were added to the decoder.
    pub rows: usize,
    /// Elements that could not be read, in the order of the payload.
    pub rejected: Vec<Rejected>,
    /// If there are any, the events may have other names than they should. Drop all that the decoder has, let the site
    /// decide on the names, and decode again.
    pub undecided: Vec<names::Undecided>,
    /// An event got the time of receipt, although one of these may be its own.
    pub unused_times: Vec<TimeField>,
    /// The payload is rejected for lack of this schema. Fetch it, and decode the payload again.
    pub unfetched: Option<formats::Unfetched>,
    /// It is rejected only because a registry has not answered. A sender that can wait should send it again later.
    pub is_outage: bool,
}

/// A value of a payload that looks like a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TimeField {
    /// As in [`Paths`].
    pub path: String,
    pub value: String,
}

/// A part of a payload, in a form that can be resubmitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejected {
    pub error: PayloadError,
    pub format: PayloadFormat,
    pub payload: Vec<u8>,
    /// Number of events in it. It is more than one when a payload has many rejected events.
    pub events: usize,
    /// A [`Remembered`], or empty.
    pub remembered: String,
}

impl Rejected {
    /// One event, in an unknown format.
    pub fn new(error: PayloadError, payload: Vec<u8>) -> Rejected {
        Rejected { error, format: PayloadFormat::Unknown, payload, events: 1, remembered: String::new() }
    }

    /// Notes the message of which it is a part.
    #[must_use]
    pub fn of_message(self, origin: &MessageOrigin) -> Rejected {
        let remembered = Remembered::parse(&self.remembered).expect("a decoder has written it");
        Rejected { remembered: remembered.with_origin(origin).text(), ..self }
    }
}

impl PayloadDecoder {
    pub fn new() -> PayloadDecoder {
        PayloadDecoder::default()
    }

    /// Decodes `payload`. Its valid events stay in the decoder until [`finish`](PayloadDecoder::finish).
    pub fn decode(&mut self, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        let mut decoded = match Compression::of(payload) {
            None => self.unpacked(delivery, payload),
            Some(compression) => self.packed(compression, delivery, payload),
        };
        if let [only] = &mut *decoded.rejected
            && (decoded.rows == 0 || only.payload.is_empty())
        {
            // Nothing was decoded, or the rejected part cannot be cut out: the payload is stored as it arrived.
            only.format = delivery.format;
            only.payload = payload.to_vec();
            only.remembered = Remembered::of(delivery).text();
        }
        decoded
    }

    /// The same, after a schema that the payload needs has been fetched from its registry.
    pub async fn fetch_and_decode(&mut self, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        let decoded = self.decode(delivery, payload);
        let Some(unfetched) = &decoded.unfetched else { return decoded };
        unfetched.fetch().await;
        self.decode(delivery, payload)
    }

    /// Gives `time` to the events of the last payload that have none, or one before `earliest`. Call it after each payload,
    /// with the number of its events. Returns whether there were any.
    pub fn date_last(&mut self, rows: usize, earliest: Timestamp, time: Timestamp) -> bool {
        let mut has_dated = false;
        for batch in self.builder.open_batches() {
            has_dated |= batch.date_last(rows, earliest, time);
        }
        if let Some(Inbound { batch, block }) = self.blocks.last().filter(|last| last.batch.rows() == rows)
            && batch.date_last(rows, earliest, time)
        {
            *block = None;
            has_dated = true;
        }
        has_dated
    }

    /// Everything decoded since the last call: one batch per shape, then the blocks unchanged.
    pub fn finish(&mut self) -> Vec<Inbound> {
        let mut inbound: Vec<Inbound> =
            self.builder.finish().into_iter().map(|batch| Inbound { batch, block: None }).collect();
        inbound.append(&mut self.blocks.finish());
        inbound
    }

    fn packed(&mut self, compression: Compression, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        match compression.unpack(payload, PAYLOAD_BYTES_MAX) {
            Ok(content) => self.unpacked(delivery, &content.into()),
            // A message of Avro or Protobuf can begin with the same bytes.
            Err(error) if error.reason == Reason::Malformed && delivery.declared_format().is_some() => {
                let decoded = self.unpacked(delivery, payload);
                if decoded.rows > 0 { decoded } else { Decoded::rejected(error) }
            }
            Err(error) => Decoded::rejected(error),
        }
    }

    #[inline]
    fn unpacked(&mut self, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        if formats::container::is_one(payload) {
            return self.avro_file(delivery, payload);
        }
        match delivery.declared_format() {
            Some(name) => self.by_format(name, delivery, payload),
            None => self.by_content(delivery, payload),
        }
    }

    fn by_content(&mut self, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        if self.longer_ways > 0 {
            self.longer_ways -= 1;
        } else if let Ok(rows) = self.plain_rows(delivery, payload) {
            return Decoded { rows, ..Decoded::default() };
        }
        self.by_form(delivery, payload)
    }

    fn plain_rows(&mut self, delivery: &Delivery<'_>, payload: &[u8]) -> Result<usize, Leave> {
        let is_msgpack = match guess(delivery.format, payload) {
            Guess::Text => false,
            Guess::Msgpack => true,
            Guess::Block | Guess::Binary => return Err(Leave),
        };
        self.rows(delivery, |rows, memory| {
            if is_msgpack {
                return msgpack::decode(rows, payload);
            }
            if let Some(predicted) = memory.layouts.decode(rows, payload) {
                return predicted;
            }
            let text = std::str::from_utf8(payload).map_err(|_| Leave)?;
            json::decode(rows, memory.key, text)?;
            if let (1, Some(shape)) = (rows.count(), rows.shape()) {
                memory.layouts.learn(payload, shape);
            }
            Ok(())
        })
    }

    /// Lets `read` write plain rows, and returns their number. They are removed when it leaves.
    #[inline]
    fn rows(
        &mut self,
        delivery: &Delivery<'_>,
        read: impl FnOnce(&mut Rows<'_>, Memory<'_>) -> Result<(), Leave>,
    ) -> Result<usize, Leave> {
        if std::mem::take(&mut self.took_longer) {
            // Plain rows reuse the names of the row before them, and some of the names have another meaning here.
            self.builder.forget_track();
        }
        let mut rows = Rows::new(&mut self.builder, delivery)?;
        let memory = Memory { key: &mut self.key, layouts: &mut self.layouts };
        let decoded = read(&mut rows, memory);
        if decoded.is_err() {
            rows.rollback();
            self.longer_ways = LONGER_WAYS;
        }
        decoded.map(|()| rows.count())
    }

    fn by_form(&mut self, delivery: &Delivery<'_>, payload: &Bytes) -> Decoded {
        let guess = if payload.is_empty() { Guess::Binary } else { guess(delivery.format, payload) };
        if guess == Guess::Block {
            return match self.blocks.decode(delivery.device, payload, delivery.conventions) {
                Ok(rows) => Decoded { rows, ..Decoded::default() },
                Err(error) => Decoded::rejected(error),
            };
        }
        self.took_longer = true;
        let mut documents = Documents::new(delivery, &mut self.builder);
        let may_be_cbor =
            delivery.format == PayloadFormat::Unknown && (guess != Guess::Msgpack || !is_one_msgpack(payload));
        if let Some(translated) = may_be_cbor.then(|| cbor::to_msgpack(payload)).flatten() {
            documents.msgpack(&translated);
            return documents.decoded();
        }
        match (guess, text::text(payload)) {
            (Guess::Msgpack, _) => documents.msgpack(payload),
            (_, Some(text)) => documents.text(&text),
            _ => return Decoded::rejected(unreadable(payload)),
        }
        documents.decoded()
    }
}

impl Decoded {
    fn rejected(error: PayloadError) -> Decoded {
        Decoded { rejected: vec![Rejected::new(error, Vec::new())], ..Decoded::default() }
    }
}

/// Why a payload, or an element of it, was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct PayloadError {
    pub reason: Reason,
    /// A readable description of the problem and its place. Events are counted from 1, bytes from 0.
    pub detail: String,
}

impl PayloadError {
    pub fn new(reason: Reason, detail: impl Into<String>) -> PayloadError {
        PayloadError { reason, detail: detail.into() }
    }

    fn malformed(detail: impl Into<String>) -> PayloadError {
        PayloadError::new(Reason::Malformed, detail)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guess {
    Text,
    Msgpack,
    Block,
    /// Binary data whose format must be examined.
    Binary,
}

/// Determines the kind of a payload by its format, or else by its first bytes: no text begins like a block, or like a
/// map or an array in MessagePack.
fn guess(format: PayloadFormat, payload: &[u8]) -> Guess {
    match (format, payload) {
        (PayloadFormat::Block, _) => Guess::Block,
        (PayloadFormat::Msgpack, _) => Guess::Msgpack,
        (PayloadFormat::Json | PayloadFormat::Ndjson, _) => Guess::Text,
        (PayloadFormat::Unknown, [b'{' | b'[' | b' ' | b'\t' | b'\r' | b'\n', ..]) => Guess::Text,
        (PayloadFormat::Unknown, payload) if block::is_block(payload) => Guess::Block,
        (PayloadFormat::Unknown, [0x80..=0x9f | 0xdc..=0xdf, ..]) => Guess::Msgpack,
        (PayloadFormat::Unknown, _) => Guess::Binary,
    }
}

fn is_one_msgpack(bytes: &[u8]) -> bool {
    let mut reader = msgpack::Reader { bytes, at: 0 };
    tape::Tape::default().read_msgpack(&mut reader).is_ok() && reader.is_at_end()
}

fn unreadable(payload: &[u8]) -> PayloadError {
    if payload.is_empty() {
        return PayloadError::malformed("the payload is empty");
    }
    let bytes: String = payload.iter().take(8).map(|byte| format!(" {}", hex::encode([*byte]))).collect();
    PayloadError::malformed(format!(
        "this is binary data, but neither MessagePack nor a block; it begins with{bytes} \
         (hint: Protobuf and Avro need a `format`)"
    ))
}

#[derive(Debug)]
pub struct Inbound {
    pub batch: Batch,
    /// The block that `batch` was decoded from. It is journaled unchanged when all its events are accepted and belong
    /// to one shard.
    pub block: Option<Bytes>,
}

impl Inbound {
    /// Marks the events as records of the past: one whose time cannot be right is rejected, and gets no other time.
    pub fn fix_times(&mut self) {
        self.batch.change_marks(|_, marks| marks.with_fixed_time());
    }
}
