//! The findings of a checker: a few sentences with examples, however much is wrong.

use millpond_core::time::Timestamp;

use crate::{
    excuse::Excused,
    follow::Subject,
    promise::{Broken, Promise},
    verdict::{Trial, Verdicts},
    world::{clock::epoch, core::Instant},
};

/// The maximum number of sentences of one kind, per promise and node.
const ALIKE_MAX: usize = 3;
/// Examples in a sentence.
const EXAMPLES_MAX: usize = 3;

/// What a checker found out about one promise on one node.
#[derive(Debug)]
pub struct Findings {
    promise: Promise,
    node: String,
    broken: Vec<Broken>,
    trial: Trial,
}

impl Findings {
    pub fn new(promise: Promise, node: &str) -> Findings {
        Findings { promise, node: node.to_owned(), broken: Vec::new(), trial: Trial::default() }
    }

    /// Counts things that were compared, whatever the result.
    pub fn compared(&mut self, count: u64) {
        self.trial.compared += count;
    }

    /// What comes before the first `: ` is the [kind](Broken::kind) of the violation.
    pub fn say(&mut self, detail: String) {
        self.push(detail, None);
    }

    /// Reports the violations of a tally, if it has any, and counts its excuses.
    pub fn tell(&mut self, tally: &Tally, what: &str) {
        self.count_excuses(tally);
        if tally.count > 0 {
            self.push(format!("{} {what}: {}", tally.count, tally.examples.join("; ")), tally.subject.clone());
        }
    }

    /// The same with only the first example, for examples of several lines.
    pub fn tell_first(&mut self, tally: &Tally, what: &str) {
        self.count_excuses(tally);
        if let Some(example) = tally.examples.first() {
            self.push(format!("{} {what}: {example}", tally.count), None);
        }
    }

    /// For a tally whose violations are explained otherwise.
    pub fn count_excuses(&mut self, tally: &Tally) {
        self.trial.add(&tally.excuses);
    }

    pub fn finish(self, verdicts: &mut Verdicts) {
        verdicts.broken.extend(self.broken);
        verdicts.trials.entry(self.promise).or_default().add(&self.trial);
    }

    fn push(&mut self, detail: String, subject: Option<Subject>) {
        let broken = Broken { promise: Some(self.promise), node: self.node.clone(), detail, subject };
        if self.broken.iter().filter(|other| other.is_like(&broken)).count() < ALIKE_MAX {
            self.broken.push(broken);
        }
    }
}

/// Violations of one kind: their number, the first examples, and those that were excused.
#[derive(Debug, Default)]
pub struct Tally {
    pub count: u64,
    examples: Vec<String>,
    subject: Option<Subject>,
    excuses: Trial,
}

/// One violation.
pub struct Example {
    text: String,
    subject: Option<Subject>,
}

impl From<String> for Example {
    fn from(text: String) -> Example {
        Example { text, subject: None }
    }
}

impl Example {
    pub fn about(subject: Subject, text: String) -> Example {
        Example { text, subject: Some(subject) }
    }
}

impl Tally {
    pub fn add<E: Into<Example>>(&mut self, example: impl FnOnce() -> E) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            let Example { text, subject } = example().into();
            self.examples.push(text);
            self.subject = self.subject.take().or(subject);
        }
    }

    /// Counts the excuse if there is one, and otherwise the violation.
    pub fn add_unless<E: Into<Example>>(&mut self, excused: Option<Excused>, example: impl FnOnce() -> E) {
        match excused {
            Some(excused) => self.excuses.excuse(excused),
            None => self.add(example),
        }
    }
}

/// Formats a timestamp as true time since the start of the run.
pub fn stamp(time: Timestamp) -> String {
    ms((i128::from(time.0) - i128::from(epoch().0)) / 1_000_000)
}

/// Formats a point in the run.
pub fn at(instant: Instant) -> String {
    if instant == Instant(u64::MAX) { "never".to_owned() } else { ms(i128::from(instant.0) / 1_000_000) }
}

/// `h:mm:ss.mmm`
fn ms(ms: i128) -> String {
    let (sign, ms) = (if ms < 0 { "-" } else { "" }, ms.unsigned_abs());
    let (h, m, s) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60);
    match ms % 1000 {
        0 => format!("{sign}{h}:{m:02}:{s:02}"),
        rest => format!("{sign}{h}:{m:02}:{s:02}.{rest:03}"),
    }
}

/// True time of a timestamp, if it lies in the run.
pub fn true_time(instant: Instant) -> Timestamp {
    Timestamp(epoch().0.saturating_add(i64::try_from(instant.0).unwrap_or(i64::MAX)))
}
