//! Reads TOML with one limit of depth. Every text from outside the program passes through here.
//!
//! The library limits brackets and dotted keys separately, so a value can be as deep as the product of both limits. Reading
//! or dropping such a value overflows the stack.

use serde::de::{DeserializeOwned, Error as _};
use toml::de::Error;
use toml_parser::{
    Source,
    parser::{Event, EventKind, RecursionGuard, parse_document},
};

use crate::{erased::Erased, limits::TOML_DEPTH_MAX};

/// # Errors
/// When the text is not TOML, is too deep, or does not describe a `T`.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Error> {
    check_depth(text)?;
    toml::from_str(text).map(Erased::into_inner)
}

/// For callers that need another parser of the library. The text may have other errors.
///
/// # Errors
/// When a value is deeper than [`TOML_DEPTH_MAX`].
pub fn check_depth(text: &str) -> Result<(), Error> {
    let tokens = Source::new(text).lex().into_vec();
    let mut depth = Depth::default();
    let mut count = |event: Event| depth.count(event.kind());
    // The guard skips what is within more brackets, after it has passed on the first one too many.
    parse_document(&tokens, &mut RecursionGuard::new(&mut count, TOML_DEPTH_MAX as u32), &mut ());
    if depth.deepest > TOML_DEPTH_MAX {
        return Err(Error::custom(format!("tables and arrays are nested more than {TOML_DEPTH_MAX} levels deep")));
    }
    Ok(())
}

/// The same for a value without a key.
///
/// # Errors
/// As [`check_depth`].
pub fn check_depth_of_value(text: &str) -> Result<(), Error> {
    check_depth(&format!("value = {text}"))
}

/// Follows the events from which the library builds its tree, so both agree on strings, comments and errors.
#[derive(Default)]
struct Depth {
    /// That of the innermost table or array.
    container: usize,
    /// The parts of the last key in it.
    key: usize,
    /// `container` and `key` before each open bracket.
    outer: Vec<(usize, usize)>,
    is_after_dot: bool,
    deepest: usize,
}

impl Depth {
    fn count(&mut self, event: EventKind) {
        match event {
            EventKind::StdTableOpen | EventKind::ArrayTableOpen => self.container = 0,
            EventKind::StdTableClose | EventKind::ArrayTableClose => self.container = std::mem::take(&mut self.key),
            EventKind::SimpleKey if self.is_after_dot => self.key += 1,
            EventKind::SimpleKey => self.key = 1,
            EventKind::InlineTableOpen | EventKind::ArrayOpen => {
                self.outer.push((self.container, self.key));
                self.container += std::mem::take(&mut self.key).max(1);
            }
            EventKind::InlineTableClose | EventKind::ArrayClose => {
                (self.container, self.key) = self.outer.pop().unwrap_or_default();
            }
            EventKind::Whitespace => return,
            _ => {}
        }
        self.is_after_dot = event == EventKind::KeySep;
        self.deepest = self.deepest.max(self.container + self.key);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn dotted(parts: usize) -> String {
        vec!["a"; parts].join(".")
    }

    /// A table with a name of `header` parts. Each level is an array (0), or an inline table with a key of so many parts.
    fn nested(header: usize, levels: &[usize]) -> String {
        let mut value = "1".to_owned();
        for parts in levels.iter().rev() {
            value = match parts {
                0 => format!("['[', {value}] # [{{\n"),
                _ => format!("{{ b = \"}}\", {} = {value} }}", dotted(*parts)),
            };
        }
        format!("[{}]\nkey = {value}", dotted(header))
    }

    #[test]
    fn keys_and_brackets_count_together() {
        assert!(parse::<toml::Table>(&nested(3, &[30, 30])).is_ok());
        let error = parse::<toml::Table>(&nested(4, &[30, 30])).unwrap_err();
        assert!(error.to_string().contains("more than 64 levels"), "{error}");
    }

    #[test]
    fn values_beside_each_other_do_not_add_up() {
        let table = |number: usize| format!("[t{number}.a]\nb.c = [[1.5], {{ d.e = 1, f.g = 2 }}]\n");
        assert!(parse::<toml::Table>(&String::from_iter((0..200).map(table))).is_ok());
    }

    proptest! {
        #[test]
        fn only_texts_within_the_total_depth_are_read(
            header in 1..20usize,
            levels in prop_oneof![vec(0..4usize, 0..60), vec(0..75usize, 0..75), vec(Just(0), 0..300)],
        ) {
            // An array adds a level only for the brackets within it.
            let counted = if levels.last() == Some(&0) { &levels[..levels.len() - 1] } else { &levels[..] };
            let depth = header + 1 + counted.iter().map(|parts| (*parts).max(1)).sum::<usize>();
            let read = parse::<serde_json::Value>(&nested(header, &levels));
            prop_assert_eq!(read.is_ok(), depth <= TOML_DEPTH_MAX, "{:?}", read.err());
        }
    }
}
