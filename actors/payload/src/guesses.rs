//! What a site has guessed about digits in quotes.
//!
//! They are numbers, until their metric has had text. A guess is stored in the commit of the next events, and is a shared
//! row, so a restart and the other nodes read a payload in the same way.

use std::{
    collections::BTreeMap,
    hash::BuildHasher,
    sync::atomic::{AtomicBool, Ordering},
};

use millpond_core::{
    batch::{Batch, DeviceRef},
    description::{
        Quoted,
        rows::{Guess, Row},
    },
    map::FixedMap,
    value::{Value, ValueType},
};
use parking_lot::Mutex;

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

#[derive(Debug, Default)]
pub struct Guesses {
    state: Mutex<State>,
    has_unsaved: AtomicBool,
}

/// By hashes of device and metric.
#[derive(Debug, Default)]
struct State {
    all: FixedMap<u64, Quoted>,
    unsaved: BTreeMap<u64, Guess>,
}

/// Finds the metrics with text in the events of one shard. A decoder does not look at a value that has the type of the one
/// before it, even if that was of another device.
#[derive(Debug, Default)]
pub struct TextFinder {
    /// By the shard's index of a device: the fingerprint of the last shape of which all text metrics are noted.
    noted: Vec<u64>,
}

impl Guesses {
    pub(crate) fn is_text(&self, device: &str, metric: &str) -> bool {
        self.state.lock().all.get(&hash(device, metric)) == Some(&Quoted::Text)
    }

    /// What these digits in quotes are.
    pub(crate) fn of_digits(&self, device: &str, metric: &str, digits: &str) -> Quoted {
        let is_code = ends_with_zero(digits) && is_identifier(metric);
        self.note(device, metric, if is_code { Quoted::Text } else { Quoted::Number })
    }

    /// Returns whether the text shows that the metric is text.
    pub(crate) fn met_text(&self, device: &str, metric: &str, text: &str) -> bool {
        !is_placeholder(text) && self.note(device, metric, Quoted::Text) == Quoted::Text
    }

    /// Returns the guess that applies from now on.
    fn note(&self, device: &str, metric: &str, quoted: Quoted) -> Quoted {
        let key = hash(device, metric);
        let mut state = self.state.lock();
        match state.all.get(&key) {
            Some(known) if *known >= quoted => return *known,
            // Numbers are only remembered to be shown, so they leave room for texts.
            None if state.all.len() >= if quoted == Quoted::Text { GUESSES_MAX } else { GUESSES_MAX / 2 } => {
                return quoted;
            }
            _ => {}
        }
        state.all.insert(key, quoted);
        let guess = Guess { device: device.to_owned(), metric: metric.to_owned(), quoted };
        if Row::Guess(guess.clone()).is_valid() {
            state.unsaved.insert(key, guess);
            self.has_unsaved.store(true, Ordering::Relaxed);
        }
        quoted
    }

    /// Those that the next commit should have. They are returned again until they are [`saved`](Self::saved).
    pub fn unsaved(&self) -> Vec<Guess> {
        if !self.has_unsaved.load(Ordering::Relaxed) {
            return Vec::new();
        }
        self.state.lock().unsaved.values().take(AT_ONCE).cloned().collect()
    }

    /// Merges a guess that is on disk.
    pub fn saved(&self, guess: &Guess) {
        let key = hash(&guess.device, &guess.metric);
        let mut state = self.state.lock();
        let known = state.all.entry(key).or_insert(guess.quoted);
        *known = guess.quoted.max(*known);
        if *known == guess.quoted {
            state.unsaved.remove(&key);
        }
        self.has_unsaved.store(!state.unsaved.is_empty(), Ordering::Relaxed);
    }
}

impl TextFinder {
    /// `devices` has one entry for each run.
    pub fn look_at(&mut self, batch: &Batch, devices: &[DeviceRef], guesses: &Guesses) {
        let columns = || batch.shape.metrics().iter().zip(&batch.columns);
        let texts = || columns().filter(|(metric, _)| metric.value_type == ValueType::Text);
        if texts().next().is_none() {
            return;
        }
        for (run, device) in batch.runs().iter().zip(devices).filter(|(_, device)| **device != DeviceRef::UNKNOWN) {
            let at = device.index as usize;
            if self.noted.get(at) == Some(&batch.shape.fingerprint()) {
                continue;
            }
            let mut has_all = true;
            for (metric, column) in texts() {
                let shows_text = |row| match column.value(row) {
                    Some(Value::Text(text)) => guesses.met_text(batch.device(run), &metric.name, text),
                    _ => false,
                };
                has_all &= run.rows().any(shows_text);
            }
            if has_all {
                self.noted.resize(self.noted.len().max(at + 1), 0);
                self.noted[at] = batch.shape.fingerprint();
            }
        }
    }
}

fn hash(device: &str, metric: &str) -> u64 {
    FixedMap::<u64, ()>::default().hasher().hash_one([device, metric])
}

/// Whether a number would lose a digit, as of `4711.10`. Programs write `4711.0` for a whole number.
fn ends_with_zero(digits: &str) -> bool {
    let fraction = digits.trim_end().split_once(['.', ',']).map_or("", |(_, fraction)| fraction);
    fraction.ends_with('0') && fraction.contains(|digit| digit != '0')
}

/// Whether a name is like `order`, `batchId` or `PART_NO`.
fn is_identifier(metric: &str) -> bool {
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
    match &words[..] {
        [.., last] if IDENTIFIERS.contains(&&**last) => true,
        [.., noun, last] if NUMBER_WORDS.contains(&&**last) => {
            IDENTIFIERS.contains(&&**noun) || NUMBERED.contains(&&**noun)
        }
        _ => false,
    }
}

/// Whether a sensor writes this instead of a missing number.
fn is_placeholder(text: &str) -> bool {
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
        let unsaved = guesses.unsaved();
        assert_eq!((unsaved.len(), guesses.unsaved()), (1, unsaved.clone()));
        guesses.saved(&unsaved[0]);
        assert_eq!(guesses.unsaved(), []);

        let restarted = Guesses::default();
        restarted.saved(&unsaved[0]);
        assert_eq!(
            ["press", "saw"].map(|device| restarted.of_digits(device, "tool", "17")),
            [Quoted::Text, Quoted::Number]
        );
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
