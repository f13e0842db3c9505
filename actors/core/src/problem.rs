//! Problems in a user's definition or configuration, with their place and a hint.

use std::fmt;

/// One problem in a specification. Validation collects all problems before it fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpecProblem {
    /// The place, as a dotted key: `rules[2].when.metric`.
    pub place: String,
    /// A description, as a sentence without a full stop.
    pub message: String,
    /// How to fix it, if known.
    pub hint: Option<String>,
}

impl SpecProblem {
    pub fn new(place: impl Into<String>, message: impl Into<String>) -> SpecProblem {
        SpecProblem { place: place.into(), message: message.into(), hint: None }
    }

    pub fn hint(mut self, hint: impl Into<String>) -> SpecProblem {
        self.hint = Some(hint.into());
        self
    }

    /// The list, the index in it and the rest of the place: `auth.users[2].role` gives `auth.users`, 2 and `role`.
    pub fn entry(&self) -> Option<(&str, usize, &str)> {
        let (list, rest) = self.place.split_once('[')?;
        let (at, rest) = rest.split_once(']')?;
        Some((list, at.parse().ok()?, rest.trim_start_matches('.')))
    }

    /// As text, for an entry that is in no file: `rules[3].when` becomes `rules hot, when`.
    pub fn of_entry(&self, kind: &str, name: &str) -> String {
        let place = match self.entry().map_or("", |(.., within)| within) {
            "" => format!("{kind} {name}"),
            within => format!("{kind} {name}, {within}"),
        };
        SpecProblem { place, ..self.clone() }.to_string()
    }
}

impl fmt::Display for SpecProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.message)?;
        if let Some(hint) = &self.hint {
            write!(f, " (hint: {hint})")?;
        }
        Ok(())
    }
}

/// The name among `known` that was probably meant by `name`.
pub fn did_you_mean<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<String> {
    known
        .into_iter()
        .map(|candidate| (strsim::jaro_winkler(name, candidate), candidate))
        .filter(|(likeness, _)| *likeness > 0.8)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, candidate)| format!("did you mean `{candidate}`?"))
}

/// Whether `name` may name a rule, a window, a schema or a device type: letters, digits, `-` and `_`, up to 64 of them.
pub fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-' || c == b'_')
}
