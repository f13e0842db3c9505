//! A problem in a configuration or a definition, with its place.

use std::ops::Range;

/// A range of bytes in one of the texts that the configuration came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub source: usize,
    pub span: Range<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    Error,
    Warning,
}

#[derive(Clone, Debug)]
pub struct Problem {
    pub severity: Severity,
    /// Its page in `docs/errors/`.
    pub code: &'static str,
    pub message: String,
    /// What stands below the marked text.
    pub label: Option<String>,
    pub place: Option<Place>,
    pub hint: Option<String>,
}

impl Problem {
    pub fn error(code: &'static str, message: impl Into<String>) -> Problem {
        Problem { severity: Severity::Error, code, message: message.into(), label: None, place: None, hint: None }
    }

    pub fn warning(code: &'static str, message: impl Into<String>) -> Problem {
        Problem { severity: Severity::Warning, ..Problem::error(code, message) }
    }

    pub fn at(mut self, place: Option<Place>) -> Problem {
        self.place = place;
        self
    }

    pub fn label(mut self, label: impl Into<String>) -> Problem {
        self.label = Some(label.into());
        self
    }

    pub fn hint(mut self, hint: Option<String>) -> Problem {
        self.hint = hint;
        self
    }
}
