//! What a site has guessed about the payloads of its devices: what digits in quotes are, and which value is the time.
//!
//! A guess is stored in the commit of the next events, and is a shared row. So a restart and the other nodes read a
//! payload in the same way.
//!
//! | the metric has had | digits in quotes are | a word is |
//! |---|---|---|
//! | nothing, or only words | a number | text |
//! | whole numbers in quotes | a number | text |
//! | decimals in quotes | a number | a bad reading |
//! | first a code such as `A-17`, or first a word if its name is that of a state | text | text |
//! | any text, if its name is that of an identifier | text | text |

mod clocks;

use std::{
    collections::BTreeMap,
    hash::BuildHasher,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use millpond_core::{
    batch::{Batch, DeviceRef},
    description::{
        Quoted,
        rows::{Guess, Row},
    },
    level::Level,
    map::FixedMap,
    time::Timestamp,
    value::{Value, ValueType},
};
use parking_lot::Mutex;

use self::clocks::Clocks;
use crate::time::pace::{Form, Sighting};

/// Further guesses are made again each time.
pub const GUESSES_MAX: usize = 65_536;
/// So many are stored in one commit.
const AT_ONCE: usize = 512;

/// The last words of the names of metrics whose values identify something.
const IDENTIFIERS: [&str; 12] =
    ["order", "lot", "batch", "article", "serial", "sku", "job", "recipe", "product", "version", "firmware", "id"];
/// These follow such a word, or one of [`NUMBERED`].
const NUMBER_WORDS: [&str; 4] = ["no", "nr", "number", "code"];
const NUMBERED: [&str; 4] = ["part", "item", "tool", "program"];
/// The last words of the names of metrics whose values are usually words.
const STATES: [&str; 12] =
    ["state", "status", "mode", "step", "phase", "reason", "code", "alarm", "program", "tool", "name", "message"];

/// What its name says about a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Named {
    /// Such as `order`, `batchId` or `PART_NO`.
    Identifier,
    State,
    Other,
}

#[derive(Debug, Default)]
pub struct Guesses {
    state: Mutex<State>,
    has_unsaved: AtomicBool,
    /// One bit for the name of each metric with decimals, so that most words need no lock.
    names_with_decimals: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// By hashes of device and metric.
    all: FixedMap<u64, Digits>,
    clocks: Clocks,
    /// By the lowest format level that can store them, and their keys.
    unsaved: BTreeMap<(Level, Vec<u8>), Row>,
}

/// What digits in quotes are, in the order of [`Guess::rank`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Digits {
    Whole,
    Text,
    Decimals,
}

/// Finds the metrics with text in the events of one shard. A decoder does not look at a value that has the type of the one
/// before it, even if that was of another device.
#[derive(Debug, Default)]
pub struct TextFinder {
    /// By the shard's index of a device: the fingerprint of the last shape of which all text metrics are noted.
    noted: Vec<u64>,
    /// The fingerprint of the last shape, and its columns of text.
    shape: Option<u64>,
    texts: Vec<(usize, Named)>,
}

impl Guesses {
    fn known(&self, device: &str, metric: &str) -> Option<Digits> {
        self.state.lock().all.get(&hash(device, metric)).copied()
    }

    pub(crate) fn is_text(&self, device: &str, metric: &str) -> bool {
        self.known(device, metric) == Some(Digits::Text)
    }

    /// False for most names of which no device has sent decimals in quotes.
    #[inline]
    pub(crate) fn may_have_decimals(&self, metric: &[u8]) -> bool {
        let names = self.names_with_decimals.load(Ordering::Relaxed);
        names != 0 && names & bit_of(metric) != 0
    }

    pub(crate) fn has_decimals(&self, device: &str, metric: &str) -> bool {
        self.may_have_decimals(metric.as_bytes()) && self.known(device, metric) == Some(Digits::Decimals)
    }

    /// What these digits in quotes are.
    pub(crate) fn of_digits(&self, device: &str, metric: &str, digits: &str) -> Quoted {
        let known = self.known(device, metric);
        let guess = match known {
            Some(settled @ (Digits::Text | Digits::Decimals)) => settled,
            _ if !digits.contains(['.', ',']) => Digits::Whole,
            _ if named(metric) != Named::Identifier => Digits::Decimals,
            _ if ends_with_zero(digits) => Digits::Text,
            _ => Digits::Whole,
        };
        if known != Some(guess) {
            self.note(device, metric, guess);
        }
        if guess == Digits::Text { Quoted::Text } else { Quoted::Number }
    }

    /// Notes a text that is no number. Returns whether further ones change nothing.
    pub(crate) fn met_text(&self, device: &str, metric: &str, text: &str) -> bool {
        self.met_text_of(device, metric, named(metric), text)
    }

    fn met_text_of(&self, device: &str, metric: &str, named: Named, text: &str) -> bool {
        let is_code = text.bytes().any(|byte| byte.is_ascii_digit());
        if !is_code && (named == Named::Other || is_placeholder(text)) {
            return false;
        }
        let known = self.known(device, metric);
        if known.is_none() || named == Named::Identifier && known == Some(Digits::Whole) {
            self.note(device, metric, Digits::Text);
        }
        true
    }

    /// Notes a value that looks like a time, and returns whether it is that of its event.
    pub(crate) fn gives_time(&self, device: &str, path: &str, seen: Sighting, form: Form, now: Timestamp) -> bool {
        let mut state = self.state.lock();
        let (gives_time, changed) = state.clocks.judge(device, path, seen, form, now);
        if let Some(guess) = changed {
            self.offer(&mut state, Row::Clock(guess));
        }
        gives_time
    }

    fn note(&self, device: &str, metric: &str, digits: Digits) {
        let key = hash(device, metric);
        let mut state = self.state.lock();
        let known = state.all.get(&key).copied();
        // Numbers leave room for texts.
        let count_max = if digits == Digits::Text { GUESSES_MAX } else { GUESSES_MAX / 2 };
        if known >= Some(digits) || known.is_none() && state.all.len() >= count_max {
            return;
        }
        self.remember(&mut state, device, metric, digits);
        let quoted = if digits == Digits::Text { Quoted::Text } else { Quoted::Number };
        let guess = Guess { device: device.to_owned(), metric: metric.to_owned(), quoted, has_decimals: false };
        if digits == Digits::Decimals {
            self.offer(&mut state, Row::Guess(Guess { has_decimals: true, ..guess.clone() }));
        }
        if digits != Digits::Decimals || known.is_none() {
            self.offer(&mut state, Row::Guess(guess));
        }
    }

    fn remember(&self, state: &mut State, device: &str, metric: &str, digits: Digits) {
        let known = state.all.entry(hash(device, metric)).or_insert(digits);
        *known = digits.max(*known);
        if digits == Digits::Decimals {
            self.names_with_decimals.fetch_or(bit_of(metric.as_bytes()), Ordering::Relaxed);
        }
    }

    fn offer(&self, state: &mut State, row: Row) {
        let is_of_any_level = matches!(&row, Row::Guess(guess) if !guess.has_decimals);
        let level = if is_of_any_level { Level::LOWEST } else { Level::MARKS };
        if row.is_valid() {
            state.unsaved.insert((level, row.key()), row);
            self.has_unsaved.store(true, Ordering::Relaxed);
        }
    }

    /// The rows that the next commit of a node with this format level should have. They are returned again until they
    /// are [`saved`](Self::saved).
    pub fn unsaved(&self, level: Level) -> Vec<Row> {
        if !self.has_unsaved.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let state = self.state.lock();
        let storable = state.unsaved.iter().take_while(|((needed, _), _)| *needed <= level).take(AT_ONCE);
        // A row of a higher level replaces that of the same key.
        let by_key = BTreeMap::from_iter(storable.map(|((_, key), row)| (key, row)));
        by_key.into_values().cloned().collect()
    }

    /// Merges a row that is on disk.
    pub fn saved(&self, row: &Row) {
        let mut state = self.state.lock();
        match row {
            Row::Guess(guess) => {
                let digits = match guess.quoted {
                    _ if guess.has_decimals => Digits::Decimals,
                    Quoted::Text => Digits::Text,
                    Quoted::Number => Digits::Whole,
                };
                self.remember(&mut state, &guess.device, &guess.metric, digits);
            }
            Row::Clock(guess) => state.clocks.saved(guess),
            Row::Described(_) => return,
        }
        for level in [Level::LOWEST, Level::MARKS] {
            let key = (level, row.key());
            if state.unsaved.get(&key).is_some_and(|unsaved| unsaved.rank() <= row.rank()) {
                state.unsaved.remove(&key);
            }
        }
        self.has_unsaved.store(!state.unsaved.is_empty(), Ordering::Relaxed);
    }
}

impl TextFinder {
    /// `devices` has one entry for each run.
    pub fn look_at(&mut self, batch: &Batch, devices: &[DeviceRef], guesses: &Guesses) {
        let fingerprint = batch.shape.fingerprint();
        if self.shape != Some(fingerprint) {
            let metrics = batch.shape.metrics().iter().enumerate();
            let texts = metrics.filter(|(_, metric)| metric.value_type == ValueType::Text);
            self.texts.clear();
            self.texts.extend(texts.map(|(column, metric)| (column, named(&metric.name))));
            self.shape = Some(fingerprint);
        }
        if self.texts.is_empty() {
            return;
        }
        for (run, device) in batch.runs().iter().zip(devices).filter(|(_, device)| **device != DeviceRef::UNKNOWN) {
            let at = device.index as usize;
            if self.noted.get(at) == Some(&fingerprint) {
                continue;
            }
            let mut has_all = true;
            for (column, named) in &self.texts {
                let metric = &batch.shape.metrics()[*column].name;
                let settles = |row| match batch.columns[*column].value(row) {
                    Some(Value::Text(text)) => guesses.met_text_of(batch.device(run), metric, *named, text),
                    _ => false,
                };
                has_all &= run.rows().any(settles);
            }
            if has_all {
                self.noted.resize(self.noted.len().max(at + 1), 0);
                self.noted[at] = fingerprint;
            }
        }
    }
}

fn bit_of(metric: &[u8]) -> u64 {
    1 << (FixedMap::<u64, ()>::default().hasher().hash_one(metric) % 64)
}

fn hash(device: &str, metric: &str) -> u64 {
    FixedMap::<u64, ()>::default().hasher().hash_one([device, metric])
}

/// Whether a number would lose a digit, as of `4711.10`. Programs write `4711.0` for a whole number.
fn ends_with_zero(digits: &str) -> bool {
    let fraction = digits.trim_end().split_once(['.', ',']).map_or("", |(_, fraction)| fraction);
    fraction.ends_with('0') && fraction.contains(|digit| digit != '0')
}

fn named(metric: &str) -> Named {
    let mut words = vec![String::new()];
    let mut was_lower = false;
    for letter in metric.chars() {
        if !letter.is_alphanumeric() || was_lower && letter.is_uppercase() {
            words.push(String::new());
        }
        was_lower = letter.is_lowercase();
        if let Some(word) = words.last_mut().filter(|_| letter.is_alphanumeric()) {
            word.extend(letter.to_lowercase());
        }
    }
    words.retain(|word| !word.is_empty());
    let is_numbered = |noun: &str| IDENTIFIERS.contains(&noun) || NUMBERED.contains(&noun);
    match &words[..] {
        [.., last] if IDENTIFIERS.contains(&&**last) => Named::Identifier,
        [.., noun, last] if NUMBER_WORDS.contains(&&**last) && is_numbered(noun) => Named::Identifier,
        [.., last] if STATES.contains(&&**last) => Named::State,
        _ => Named::Other,
    }
}

/// Whether a sensor writes this instead of a missing number.
pub fn is_placeholder(text: &str) -> bool {
    const WORDS: [&str; 13] = [
        "nan",
        "inf",
        "null",
        "none",
        "n/a",
        "na",
        "error",
        "err",
        "invalid",
        "unavailable",
        "unknown",
        "undefined",
        "bad",
    ];
    let text = text.trim();
    !text.bytes().any(|byte| byte.is_ascii_alphanumeric() || byte >= 0x80)
        || WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use millpond_core::{batch::BatchBuilder, time::Timestamp};

    use super::*;

    #[test]
    fn an_identifier_that_would_lose_a_digit_is_text() {
        for (metric, digits, expected) in [
            ("order", "4711.10", Quoted::Text),
            ("job.batchId", "7,50", Quoted::Text),
            ("PART_NO", "1.20", Quoted::Text),
            ("order", "4711", Quoted::Number),
            ("order", "4711.0", Quoted::Number),
            ("pressure", "6.20", Quoted::Number),
            ("batch_weight", "6.20", Quoted::Number),
            ("exhaust_no", "6.20", Quoted::Number),
        ] {
            assert_eq!(Guesses::default().of_digits("press", metric, digits), expected, "{metric} {digits}");
        }
    }

    #[test]
    fn a_guess_is_offered_until_it_is_saved_and_then_holds_after_a_start() {
        let guesses = Guesses::default();
        guesses.met_text("press", "note", "n/a");
        guesses.met_text("press", "tool", "A-17");
        let unsaved = guesses.unsaved(Level::TOP);
        assert_eq!((unsaved.len(), guesses.unsaved(Level::TOP)), (1, unsaved.clone()));
        guesses.saved(&unsaved[0]);
        assert_eq!(guesses.unsaved(Level::TOP), []);

        let restarted = Guesses::default();
        restarted.saved(&unsaved[0]);
        assert_eq!(
            ["press", "saw"].map(|device| restarted.of_digits(device, "tool", "17")),
            [Quoted::Text, Quoted::Number]
        );
    }

    #[test]
    fn one_odd_value_changes_no_type() {
        for (before, odd) in [(Some("21.5"), "Init"), (Some("21"), "E01"), (None, "Init")] {
            let guesses = Guesses::default();
            before.into_iter().for_each(|digits| _ = guesses.of_digits("oven", "temperature", digits));
            guesses.met_text("oven", "temperature", odd);
            assert_eq!(guesses.of_digits("oven", "temperature", "95"), Quoted::Number, "{before:?} {odd}");
        }
    }

    #[test]
    fn decimals_are_stored_when_the_format_level_allows_it() {
        let guesses = Guesses::default();
        guesses.of_digits("oven", "temperature", "21.5");
        let restarted = Guesses::default();
        for (level, has_decimals) in [(Level::LOWEST, false), (Level::MARKS, true)] {
            let [row] = &guesses.unsaved(level)[..] else { panic!("one row at {level:?}") };
            guesses.saved(row);
            restarted.saved(row);
            assert_eq!(guesses.unsaved(level), []);
            assert_eq!(restarted.has_decimals("oven", "temperature"), has_decimals);
        }
    }

    #[test]
    fn each_device_of_a_batch_is_noted() {
        let mut rows = BatchBuilder::default();
        for device in ["press", "saw"] {
            rows.begin(device);
            rows.time(Timestamp(1));
            rows.cell("tool", Value::Text("A-17"));
            rows.end();
        }
        let guesses = Guesses::default();
        let devices = [0, 1].map(|index| DeviceRef { index, device_type: DeviceRef::UNTYPED });
        TextFinder::default().look_at(&rows.finish()[0], &devices, &guesses);
        assert!(guesses.is_text("press", "tool") && guesses.is_text("saw", "tool"));
    }
}
