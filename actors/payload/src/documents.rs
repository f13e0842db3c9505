//! Splits a payload into elements and checks each separately: valid ones are written, the others are returned with
//! their place and reason.

mod cut;

use millpond_core::{batch::BatchBuilder, dead_letter::PayloadFormat};

use crate::{
    Decoded, Delivery, PayloadError, Rejected, Remembered, TimeField, forms,
    json::is_blank,
    lenient, lines,
    msgpack::Reader,
    pairs,
    sheet::{Output, Sheet},
    single,
    tape::{Tape, View},
};

/// Rejected elements of one payload that are returned separately. Further ones are combined with the last.
const REJECTED_MAX: usize = 100;

pub(super) struct Documents<'x> {
    delivery: &'x Delivery<'x>,
    out: Output<'x>,
    /// Number of elements so far.
    events: usize,
    rejected: Vec<Rejected>,
    unused_times: Vec<TimeField>,
}

/// A part of the payload that holds one document.
#[derive(Clone, Copy)]
struct Piece<'p> {
    bytes: &'p [u8],
    /// Its position in the payload.
    at: usize,
    format: PayloadFormat,
}

impl<'x> Documents<'x> {
    pub fn new(delivery: &'x Delivery<'x>, builder: &'x mut BatchBuilder) -> Documents<'x> {
        Documents { delivery, out: Output::new(builder), events: 0, rejected: Vec::new(), unused_times: Vec::new() }
    }

    pub fn decoded(mut self) -> Decoded {
        if let Some(last) = self.rejected.last_mut().filter(|last| last.events > 1) {
            last.error.detail += &format!(
                "; this dead letter has {} events, which were rejected for this or other reasons",
                last.events
            );
        }
        Decoded {
            rows: self.out.rows,
            rejected: self.rejected,
            undecided: self.out.undecided,
            unused_times: self.unused_times,
            ..Decoded::default()
        }
    }

    pub fn text(&mut self, text: &str) {
        let begins_as_json = text.trim_start().starts_with(['{', '[', '"']);
        if begins_as_json {
            return self.json(text, 0);
        }
        if self.delivery.is_lines || lines::is_lines(text) {
            return each_line(text).filter(|(_, line)| lines::is_line(line)).for_each(|(at, line)| {
                let result = lines::read(line, &mut Sheet::new(self.delivery), &mut self.out);
                self.judge(result, Piece { bytes: line.as_bytes(), at, format: PayloadFormat::Unknown });
            });
        }
        if let Some(json) = pairs::to_json(text).filter(|_| self.delivery.metric.is_none()) {
            return self.json(&json, 0);
        }
        let result = single::read(text, &mut Sheet::new(self.delivery), &mut self.out);
        self.judge(result, Piece { bytes: text.as_bytes(), at: 0, format: PayloadFormat::Unknown });
    }

    /// Reads one document, or one per line.
    fn json(&mut self, text: &str, at: usize) {
        let mut tape = Tape::default();
        let is_whole = tape.read_json(text);
        if let Ok(true) = is_whole {
            let Some(value) = tape.root().field() else { return self.document(tape.root(), Piece::json(text, at)) };
            let result = single::write(value, "", &mut Sheet::new(self.delivery), &mut self.out);
            return self.judge(result, Piece::json(text, at));
        }
        let first = text.lines().find(|line| !is_blank(line)).unwrap_or_default();
        let has_lines = first.len() < text.trim().len() && matches!(Tape::default().read_json(first), Ok(true));
        if has_lines {
            each_line(text).filter(|(_, line)| !is_blank(line)).for_each(|(start, line)| self.piece(line, at + start));
        } else if is_whole.is_ok() {
            cut::documents(text).into_iter().for_each(|range| self.piece(&text[range.clone()], at + range.start));
        } else {
            self.piece(text, at);
        }
    }

    /// Reads one document. If it is a malformed list, its items are read separately.
    fn piece(&mut self, text: &str, at: usize) {
        if self.whole_piece(text, at) {
            return;
        }
        let items = cut::items(text);
        if text.trim_start().starts_with('[') && items.len() > 1 {
            for range in items {
                let (item, at) = (&text[range.clone()], at + range.start);
                if !self.whole_piece(item, at) {
                    self.broken(item, at);
                }
            }
        } else {
            self.broken(text, at);
        }
    }

    /// Reads a document, tolerating some errors in the JSON; `false` when it cannot be read.
    fn whole_piece(&mut self, text: &str, at: usize) -> bool {
        let mut tape = Tape::default();
        if tape.read_json(text).is_ok() {
            self.document(tape.root(), Piece::json(text, at));
            return true;
        }
        let Some(mended) = lenient::mended(text) else { return false };
        let mut tape = Tape::default();
        let is_read = matches!(tape.read_json(&mended), Ok(true));
        if is_read {
            self.document(tape.root(), Piece::json(&mended, at));
        }
        is_read
    }

    fn broken(&mut self, text: &str, at: usize) {
        self.events += 1;
        let (what, byte) = match Tape::default().read_json(text) {
            Err(error) => (error.what, error.byte),
            Ok(_) => return,
        };
        let detail = format!("event {}, byte {}: {what}", self.events, at + byte);
        self.keep(PayloadError::malformed(detail), Piece::json(text, at));
    }

    pub fn msgpack(&mut self, payload: &[u8]) {
        let mut reader = Reader { bytes: payload, at: 0 };
        while !reader.is_at_end() {
            let at = reader.at;
            let mut tape = Tape::default();
            match tape.read_msgpack(&mut reader) {
                Ok(()) => self.document(tape.root(), Piece::msgpack(&payload[at..reader.at], at)),
                Err(error) => {
                    self.broken_msgpack(&payload[at..], at, reader.at, error);
                    return;
                }
            }
        }
    }

    /// Reads the complete maps at the start of a truncated array.
    fn broken_msgpack(&mut self, bytes: &[u8], at: usize, broken_at: usize, error: PayloadError) {
        let mut rest = at;
        for range in cut::maps(bytes) {
            let (start, end) = (at + range.start, at + range.end);
            let mut tape = Tape::default();
            if tape.read_msgpack(&mut Reader { bytes: &bytes[range.clone()], at: 0 }).is_ok() {
                self.document(tape.root(), Piece::msgpack(&bytes[range], start));
                rest = end;
            }
        }
        self.events += 1;
        let detail = format!("event {}, byte {broken_at}: {}", self.events, error.detail);
        self.keep(PayloadError { detail, ..error }, Piece::msgpack(&bytes[rest - at..], rest));
    }

    /// Reads the one object of a payload. If a part of it is rejected, the caller must keep all of the payload.
    pub fn whole(&mut self, root: View<'_>) {
        let result = self.element(root, &mut Sheet::new(self.delivery));
        if let Err(error) = result {
            self.keep(error, Piece { bytes: &[], at: 0, format: PayloadFormat::Unknown });
        }
    }

    fn document(&mut self, root: View<'_>, piece: Piece<'_>) {
        let mut sheet = Sheet::new(self.delivery);
        if !root.is_list()
            || self.delivery.paths.is_none() && forms::is_one_record(root, self.delivery.device.is_some())
        {
            let result = self.element(root, &mut sheet);
            return self.judge(result, piece);
        }
        let mut items = None;
        for (index, item) in root.items().enumerate() {
            match self.element(item, &mut sheet) {
                Ok(()) => self.events += 1,
                rejected => {
                    let range = items.get_or_insert_with(|| piece.items()).get(index).cloned();
                    let range = range.unwrap_or(0..piece.bytes.len());
                    self.judge(rejected, Piece { at: piece.at + range.start, bytes: &piece.bytes[range], ..piece });
                }
            }
        }
    }

    fn element<'t>(&mut self, view: View<'t>, sheet: &mut Sheet<'t>) -> Result<(), PayloadError> {
        let result = forms::element(view, sheet, &mut self.out);
        // The paths of a record inside a wrapper do not start at the element, so no entry could name them.
        let mut unused = std::mem::take(&mut sheet.unused_times);
        unused.retain(|field| view.path(&field.path).is_some());
        if result.is_ok() && !unused.is_empty() {
            self.unused_times = unused;
        }
        result
    }

    fn judge(&mut self, result: Result<(), PayloadError>, piece: Piece<'_>) {
        self.events += 1;
        if let Err(error) = result {
            let detail = format!("event {}, byte {}: {}", self.events, piece.at, error.detail);
            self.keep(PayloadError { detail, ..error }, piece);
        }
    }

    fn keep(&mut self, error: PayloadError, piece: Piece<'_>) {
        let Piece { bytes, format, .. } = piece;
        let is_full = self.rejected.len() == REJECTED_MAX;
        match self.rejected.last_mut() {
            Some(last) if is_full => {
                last.events += 1;
                // MessagePack values can follow each other directly; others need a line each.
                if format != PayloadFormat::Msgpack {
                    last.payload.push(b'\n');
                }
                last.payload.extend_from_slice(bytes);
                last.format = if format == PayloadFormat::Json { PayloadFormat::Ndjson } else { format };
            }
            _ => {
                let remembered = Remembered::of_part(self.delivery).text();
                self.rejected.push(Rejected { format, remembered, ..Rejected::new(error, bytes.to_vec()) });
            }
        }
    }
}

impl<'p> Piece<'p> {
    fn json(text: &'p str, at: usize) -> Piece<'p> {
        Piece { bytes: text.as_bytes(), at, format: PayloadFormat::Json }
    }

    fn msgpack(bytes: &'p [u8], at: usize) -> Piece<'p> {
        Piece { bytes, at, format: PayloadFormat::Msgpack }
    }

    /// The positions of the items in its list.
    fn items(&self) -> Vec<std::ops::Range<usize>> {
        match self.format {
            PayloadFormat::Msgpack => cut::maps(self.bytes),
            _ => std::str::from_utf8(self.bytes).map(cut::items).unwrap_or_default(),
        }
    }
}

/// Lines with their byte positions.
fn each_line(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut at = 0;
    text.split_inclusive('\n').map(move |line| {
        let start = at;
        at += line.len();
        (start, line.trim_end_matches(['\n', '\r']))
    })
}
