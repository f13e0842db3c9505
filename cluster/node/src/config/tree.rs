//! A configuration as a tree in which every key and value knows where it was written.

use super::problem::Place;

/// A text that a part of the configuration came from: the file, or one `--set`.
#[derive(Clone, Debug)]
pub struct Source {
    pub name: String,
    pub text: String,
}

#[derive(Clone, Debug)]
pub struct Node {
    /// `None` for what was filled in from defaults.
    pub place: Option<Place>,
    pub kind: Kind,
}

#[derive(Clone, Debug)]
pub enum Kind {
    Table(Vec<Entry>),
    Array(Vec<Node>),
    Text(String),
    Integer(i64),
    Float(f64),
    Bool(bool),
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub key_place: Option<Place>,
    pub node: Node,
}

impl Node {
    pub fn entries(&self) -> &[Entry] {
        match &self.kind {
            Kind::Table(entries) => entries,
            _ => &[],
        }
    }

    pub fn child(&self, key: &str) -> Option<&Node> {
        self.entries().iter().find(|entry| entry.key == key).map(|entry| &entry.node)
    }

    /// What it is, with an article.
    pub fn kind_name(&self) -> &'static str {
        match self.kind {
            Kind::Table(_) => "a table",
            Kind::Array(_) => "an array",
            Kind::Text(_) => "a string",
            Kind::Integer(_) => "an integer",
            Kind::Float(_) => "a number",
            Kind::Bool(_) => "a boolean",
        }
    }

    pub fn to_json(&self) -> serde_json::Value {
        match &self.kind {
            Kind::Table(entries) => entries
                .iter()
                .map(|entry| (entry.key.clone(), entry.node.to_json()))
                .collect::<serde_json::Map<_, _>>()
                .into(),
            Kind::Array(items) => items.iter().map(Node::to_json).collect(),
            Kind::Text(text) => text.as_str().into(),
            Kind::Integer(n) => (*n).into(),
            Kind::Float(x) => (*x).into(),
            Kind::Bool(b) => (*b).into(),
        }
    }

    /// A tree that was written nowhere; `null`s are left out.
    pub fn of_json(json: &serde_json::Value) -> Node {
        let kind = match json {
            serde_json::Value::Object(map) => Kind::Table(
                map.iter()
                    .filter(|(_, value)| !value.is_null())
                    .map(|(key, value)| Entry { key: key.clone(), key_place: None, node: Node::of_json(value) })
                    .collect(),
            ),
            serde_json::Value::Array(items) => Kind::Array(items.iter().map(Node::of_json).collect()),
            serde_json::Value::String(text) => Kind::Text(text.clone()),
            serde_json::Value::Bool(b) => Kind::Bool(*b),
            serde_json::Value::Number(n) => match n.as_i64() {
                Some(n) => Kind::Integer(n),
                None => Kind::Float(n.as_f64().unwrap_or_default()),
            },
            serde_json::Value::Null => Kind::Table(Vec::new()),
        };
        Node { place: None, kind }
    }

    /// Puts another node over this one: tables key by key, other values in its place.
    pub fn lay(&mut self, over: Node) {
        match (&mut self.kind, over.kind) {
            (Kind::Table(entries), Kind::Table(more)) => {
                for entry in more {
                    match entries.iter_mut().find(|known| known.key == entry.key) {
                        Some(known) => {
                            known.key_place = entry.key_place;
                            known.node.lay(entry.node);
                        }
                        None => entries.push(entry),
                    }
                }
            }
            (kind, other) => {
                *kind = other;
                self.place = over.place;
            }
        }
    }

    /// Sets the value at a path of keys, which are numbers in arrays.
    ///
    /// # Errors
    /// When the path leads through a value that is neither a table nor an array, or to an entry that does not exist.
    pub fn put(&mut self, path: &[String], node: Node, key_place: &Place) -> Result<(), String> {
        let Some((key, rest)) = path.split_first() else {
            *self = node;
            return Ok(());
        };
        match &mut self.kind {
            Kind::Table(entries) => {
                if let Some(entry) = entries.iter_mut().find(|entry| entry.key == *key) {
                    if rest.is_empty() {
                        entry.key_place = Some(key_place.clone());
                    }
                    return entry.node.put(rest, node, key_place);
                }
                let mut created = Node { place: Some(key_place.clone()), kind: Kind::Table(Vec::new()) };
                created.put(rest, node, key_place)?;
                entries.push(Entry { key: key.clone(), key_place: Some(key_place.clone()), node: created });
                Ok(())
            }
            Kind::Array(items) => {
                let many = items.len();
                match key.parse::<usize>().ok().and_then(|index| items.get_mut(index)) {
                    Some(item) => item.put(rest, node, key_place),
                    None => Err(format!("`{key}` is not one of the {many} entries, which are numbered from 0")),
                }
            }
            _ => Err(format!("`{key}` is inside a value that is not a table")),
        }
    }
}
