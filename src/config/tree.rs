//! TOML as a tree in which every key and value has its source position.

use std::ops::Range;

use millpond_core::toml_text;
pub use millpond_node::config::tree::{Entry, Kind, Node, Source};
use toml::de::{DeInteger, DeTable, DeValue};

use super::problem::{Place, Problem};

#[derive(Debug)]
pub struct Tree {
    /// The file is the first.
    pub sources: Vec<Source>,
    pub root: Node,
}

impl Tree {
    /// Parses the file.
    pub fn new(file: Source, problems: &mut Vec<Problem>) -> Tree {
        let mut tree = Tree { sources: Vec::new(), root: Node { place: None, kind: Kind::Table(Vec::new()) } };
        tree.lay(file, &[], problems);
        tree
    }

    /// Merges the part of another text under the keys `within` (numbers, in arrays) into the tree. Tables are merged
    /// key by key, and other values are replaced.
    pub fn lay(&mut self, file: Source, within: &[String], problems: &mut Vec<Problem>) {
        let source = self.sources.len();
        if let Err(error) = toml_text::check_depth(&file.text) {
            let place = Place { source, span: 0..0 };
            problems.push(Problem::error("MP0301", format!("invalid TOML: {}", error.message())).at(Some(place)));
            return self.sources.push(file);
        }
        let (table, errors) = DeTable::parse_recoverable(&file.text);
        for error in &errors {
            let place = error.span().map(|span| Place { source, span });
            problems.push(Problem::error("MP0301", format!("invalid TOML: {}", error.message())).at(place));
        }
        let mut reading = Reading { source, offset: 0, text: &file.text, problems };
        let whole = Node { place: None, kind: reading.table(table.get_ref()) };
        let part = within.iter().try_fold(&whole, |node, key| match &node.kind {
            Kind::Array(items) => items.get(key.parse::<usize>().ok()?),
            _ => node.child(key),
        });
        if let Some(part) = part {
            self.root.lay(part.clone());
        }
        self.sources.push(file);
    }

    /// Adds the content of another text. Arrays are appended, and other values are replaced.
    pub fn gather(&mut self, file: Source, problems: &mut Vec<Problem>) {
        let mut other =
            Tree { sources: self.sources.clone(), root: Node { place: None, kind: Kind::Table(Vec::new()) } };
        other.lay(file, &[], problems);
        self.sources = other.sources;
        let (Kind::Table(entries), Kind::Table(more)) = (&mut self.root.kind, other.root.kind) else { return };
        for entry in more {
            match entries.iter_mut().find(|known| known.key == entry.key).map(|known| &mut known.node) {
                Some(Node { kind: Kind::Array(items), .. }) if matches!(entry.node.kind, Kind::Array(_)) => {
                    if let Kind::Array(more) = entry.node.kind {
                        items.extend(more);
                    }
                }
                Some(known) => known.lay(entry.node),
                None => entries.push(entry),
            }
        }
    }

    /// Applies `key.path=value` to the tree. The value is parsed as TOML, or else used as text.
    pub fn set(&mut self, argument: &str, problems: &mut Vec<Problem>) {
        let source = self.sources.len();
        self.sources.push(Source { name: "--set".to_owned(), text: argument.to_owned() });
        let whole = Some(Place { source, span: 0..argument.len() });
        let bad = |message: &str| {
            Problem::error("MP0309", message)
                .at(whole.clone())
                .hint(Some("write --set section.key=value, for example --set mqtt.listen=127.0.0.1:1883".to_owned()))
        };
        let Some((key, value)) = argument.split_once('=') else {
            return problems.push(bad("--set needs a `=`"));
        };
        let Some(path) = key_path(key) else {
            return problems.push(bad("the key in --set is not a valid TOML key"));
        };
        let offset = key.len() + 1;
        let node = match toml_text::check_depth_of_value(value).and_then(|()| DeValue::parse(value)) {
            Ok(parsed) => Reading { source, offset, text: value, problems }.node(parsed.span(), parsed.get_ref()),
            Err(_) => {
                Node { place: Some(Place { source, span: offset..argument.len() }), kind: Kind::Text(value.to_owned()) }
            }
        };
        let key_place = Place { source, span: 0..key.len() };
        if let Err(message) = self.root.put(&path, node, &key_place) {
            problems.push(bad(&message));
        }
    }

    /// Where a dotted key (`rules[2].when.metric`) was written, or its nearest parent.
    pub fn find(&self, dotted: &str) -> Option<Place> {
        let mut node = &self.root;
        let mut place = None;
        let mut rest = dotted;
        while !rest.is_empty() {
            let next = match (&node.kind, rest.strip_prefix('[')) {
                (Kind::Array(items), Some(indexed)) => indexed.split_once(']').and_then(|(index, after)| {
                    let item = items.get(index.parse::<usize>().ok()?)?;
                    Some((item, item.place.clone(), after))
                }),
                // Keys may contain dots, so the longest matching key wins.
                (Kind::Table(entries), _) => entries
                    .iter()
                    .filter_map(|entry| Some((entry, rest.strip_prefix(entry.key.as_str())?)))
                    .filter(|(_, after)| after.is_empty() || after.starts_with(['.', '[']))
                    .max_by_key(|(entry, _)| entry.key.len())
                    .map(|(entry, after)| {
                        let is_scalar = !matches!(entry.node.kind, Kind::Table(_) | Kind::Array(_));
                        let at = if is_scalar { entry.node.place.clone() } else { entry.key_place.clone() };
                        (&entry.node, at, after)
                    }),
                _ => None,
            };
            let Some((inner, at, after)) = next else { break };
            place = at.or(place);
            node = inner;
            rest = after.strip_prefix('.').unwrap_or(after);
        }
        place
    }
}

/// Turns one text's TOML into nodes. `offset` is where `text` begins in its source.
struct Reading<'a> {
    source: usize,
    offset: usize,
    text: &'a str,
    problems: &'a mut Vec<Problem>,
}

impl Reading<'_> {
    fn place(&self, span: Range<usize>) -> Option<Place> {
        Some(Place { source: self.source, span: span.start + self.offset..span.end + self.offset })
    }

    fn table(&mut self, table: &DeTable<'_>) -> Kind {
        let mut entries = Vec::new();
        for (key, value) in table.iter() {
            let key_place = self.place(key.span());
            let node = self.node(value.span(), value.get_ref());
            entries.push(Entry { key: key.get_ref().to_string(), key_place, node });
        }
        Kind::Table(entries)
    }

    fn node(&mut self, span: Range<usize>, value: &DeValue<'_>) -> Node {
        let place = self.place(span.clone());
        let kind = match value {
            DeValue::String(text) => Kind::Text(text.to_string()),
            DeValue::Boolean(b) => Kind::Bool(*b),
            DeValue::Array(items) => {
                Kind::Array(items.iter().map(|item| self.node(item.span(), item.get_ref())).collect())
            }
            DeValue::Table(table) => self.table(table),
            // No key accepts a date, so it is treated as text and rejected with the usual message.
            DeValue::Datetime(_) => Kind::Text(self.text[span].to_owned()),
            DeValue::Integer(n) => match integer(n) {
                Some(n) => Kind::Integer(n),
                None => self.number(&place, None),
            },
            DeValue::Float(x) => {
                let number = x.as_str().parse().ok().filter(|x: &f64| x.is_finite());
                self.number(&place, number)
            }
        };
        Node { place, kind }
    }

    fn number(&mut self, place: &Option<Place>, number: Option<f64>) -> Kind {
        if number.is_none() {
            self.problems
                .push(Problem::error("MP0304", "invalid number").at(place.clone()).label("too large, or not a number"));
        }
        Kind::Float(number.unwrap_or_default())
    }
}

fn integer(n: &DeInteger<'_>) -> Option<i64> {
    i64::from_str_radix(n.as_str(), n.radix()).ok()
}

/// Reads `a.b."c.d"`.
fn key_path(key: &str) -> Option<Vec<String>> {
    let text = format!("{key}=0");
    toml_text::check_depth(&text).ok()?;
    let table = DeTable::parse(&text).ok()?;
    let mut path = Vec::new();
    let mut table = table.get_ref();
    loop {
        let (key, value) = table.iter().next()?;
        path.push(key.get_ref().to_string());
        match value.get_ref() {
            DeValue::Table(inner) => table = inner,
            _ => return Some(path),
        }
    }
}
