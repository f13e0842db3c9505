//! Topic patterns with named levels, and templates that use these names.

use millpond_core::problem::{SpecProblem, did_you_mean};
use millpond_payload::NamePart;

use crate::broker::topic;

/// An MQTT filter whose levels may have names.
#[derive(Clone, Debug)]
pub(super) struct Pattern(Vec<Level>);

#[derive(Clone, Debug, PartialEq)]
enum Level {
    Literal(Box<str>),
    /// `+`, or `{name}`.
    One(Option<Box<str>>),
    /// `#`
    Rest,
}

/// The name of the levels that `#` matches.
const REST: &str = "rest";

impl Pattern {
    /// # Errors
    /// A description of the problem.
    pub fn new(text: &str) -> Result<Pattern, String> {
        let mut levels = Vec::new();
        for level in text.split('/') {
            let name = level.strip_prefix('{').and_then(|level| level.strip_suffix('}'));
            levels.push(match (level, name) {
                ("+", _) => Level::One(None),
                ("#", _) => Level::Rest,
                (_, Some(name)) if name.is_empty() || name.contains(['{', '}']) => {
                    return Err(format!("`{level}` is not a valid name in braces"));
                }
                (_, Some(name)) => {
                    let level = Level::One(Some(name.into()));
                    if levels.contains(&level) {
                        return Err(format!("two levels are called `{name}`"));
                    }
                    level
                }
                (_, None) if level.contains(['{', '}']) => {
                    return Err(format!("`{level}`: a name in braces must be a whole level"));
                }
                _ => Level::Literal(level.into()),
            });
        }
        let pattern = Pattern(levels);
        if !topic::is_filter(&pattern.filter()) {
            return Err(format!(
                "`{text}` is not an MQTT filter: `+` and `#` must be whole levels, and `#` the last one"
            ));
        }
        Ok(pattern)
    }

    pub fn filter(&self) -> String {
        self.0.iter().map(Level::as_filter).collect::<Vec<_>>().join("/")
    }

    /// Names of the levels that [`matches`](Pattern::matches) returns, in order.
    pub fn names(&self) -> Vec<Box<str>> {
        let name = |level: &Level| match level {
            Level::Literal(_) => None,
            Level::One(name) => Some(name.clone().unwrap_or_default()),
            Level::Rest => Some(REST.into()),
        };
        self.0.iter().filter_map(name).collect()
    }

    /// The content of the levels that are not literals, if the topic matches.
    pub fn matches<'t>(&self, topic: &'t str) -> Option<Vec<&'t str>> {
        let mut found = Vec::new();
        let mut rest = Some(topic);
        for level in &self.0 {
            if *level == Level::Rest {
                found.push(rest.unwrap_or_default());
                return Some(found);
            }
            let (this, after) = match rest?.split_once('/') {
                Some((this, after)) => (this, Some(after)),
                None => (rest?, None),
            };
            match level {
                Level::Literal(literal) if **literal != *this => return None,
                Level::Literal(_) => {}
                // By several conventions, levels that start like this describe a device instead of naming it.
                Level::One(Some(_)) if this.is_empty() || this.starts_with('$') => return None,
                _ => found.push(this),
            }
            rest = after;
        }
        rest.is_none().then_some(found)
    }
}

impl Level {
    fn as_filter(&self) -> &str {
        match self {
            Level::Literal(literal) => literal,
            Level::One(_) => "+",
            Level::Rest => "#",
        }
    }
}

/// A text with names of levels in braces.
#[derive(Clone, Debug)]
pub(super) struct Template(Vec<Piece>);

#[derive(Clone, Debug)]
enum Piece {
    Text(Box<str>),
    Level(usize),
    /// A path in the payload.
    Path(Box<str>),
    User,
    Client,
}

/// The values of the names for one message.
pub(super) struct Names<'n> {
    pub levels: &'n [&'n str],
    pub user: &'n str,
    pub client: &'n str,
}

impl Template {
    /// # Errors
    /// When it contains an unclosed brace, or a name that is not one of `levels`. `with_paths`, that is a path in the
    /// payload unless it looks like a misspelled level.
    pub fn new(text: &str, levels: &[Box<str>], with_paths: bool) -> Result<Template, SpecProblem> {
        let problem = |message: String| SpecProblem::new("", message);
        let mut pieces = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            let Some((name, after)) = after.split_once('}') else {
                return Err(problem(format!("`{text}` has a brace that is not closed")));
            };
            if !before.is_empty() {
                pieces.push(Piece::Text(before.into()));
            }
            pieces.push(match levels.iter().position(|level| **level == *name) {
                Some(level) if !name.is_empty() => Piece::Level(level),
                _ if name == "user" => Piece::User,
                _ if name == "client" => Piece::Client,
                _ => {
                    let known = levels.iter().map(|level| &**level).chain(["user", "client"]);
                    let hint = did_you_mean(name, known);
                    match name.strip_prefix("payload.").or(hint.is_none().then_some(name)) {
                        Some(path) if with_paths && !path.is_empty() => Piece::Path(path.into()),
                        _ => {
                            let hint = hint.map(|hint| {
                                if with_paths {
                                    format!("{hint} A key of the payload is `payload.{name}`")
                                } else {
                                    hint
                                }
                            });
                            return Err(SpecProblem {
                                hint,
                                ..problem(format!("the pattern has no level called `{name}`"))
                            });
                        }
                    }
                }
            });
            rest = after;
        }
        if !rest.is_empty() {
            pieces.push(Piece::Text(rest.into()));
        }
        if pieces.is_empty() { Err(problem("must not be empty".to_owned())) } else { Ok(Template(pieces)) }
    }

    /// Slashes in the levels of `#` become dots, as between the levels of an object.
    pub fn parts(&self, names: &Names<'_>) -> Vec<NamePart> {
        let part = |piece: &Piece| match piece {
            Piece::Text(text) => NamePart::Text(text.to_string()),
            Piece::Level(level) => {
                NamePart::Text(names.levels.get(*level).map(|level| level.replace('/', ".")).unwrap_or_default())
            }
            Piece::User => NamePart::Text(names.user.to_owned()),
            Piece::Client => NamePart::Text(names.client.to_owned()),
            Piece::Path(path) => NamePart::Path(path.to_string()),
        };
        self.0.iter().map(part).collect()
    }

    /// The same template for a pattern that spells these levels out.
    pub fn with_levels(&self, levels: &[&str]) -> String {
        let text = |piece: &Piece| match piece {
            Piece::Text(text) => text.to_string(),
            Piece::Level(level) => levels.get(*level).map(|level| level.replace('/', ".")).unwrap_or_default(),
            Piece::User => "{user}".to_owned(),
            Piece::Client => "{client}".to_owned(),
            Piece::Path(path) => format!("{{payload.{path}}}"),
        };
        self.0.iter().map(text).collect()
    }

    /// `None` when a part is in the payload.
    pub fn filled(&self, names: &Names<'_>) -> Option<Box<str>> {
        self.parts(names)
            .into_iter()
            .map(|part| if let NamePart::Text(text) = part { Some(text) } else { None })
            .collect()
    }
}
