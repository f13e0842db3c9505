//! The changes of one commit. Each sees those before it.

use std::collections::BTreeMap;

use millpond_api::{
    precondition,
    state::{State, StateChange},
};
use millpond_core::time::Timestamp;
use millpond_mesh::{
    joined::{Join, Kind},
    state::{Addition, Author, Change, Refused, Row, Writer, check_path},
};
use millpond_query::ApiError;
use millpond_store::Put;

use super::{STATES, decoded, ids::ADDITIONS, shown};
use crate::{DataPlaneHandle, journal::read::unreadable, site::kinds::declaration};

const ID_BYTES_MAX: usize = 256;

pub(super) struct Round<'a> {
    plane: &'a DataPlaneHandle,
    writer: Writer,
    now: Timestamp,
    rows: BTreeMap<String, Row>,
    additions: BTreeMap<[u8; 16], Addition>,
}

impl<'a> Round<'a> {
    pub fn new(plane: &'a DataPlaneHandle, writer: Writer, now: Timestamp) -> Round<'a> {
        Round { plane, writer, now, rows: BTreeMap::new(), additions: BTreeMap::new() }
    }

    pub fn apply(&mut self, login: &str, path: &str, asked: StateChange) -> Result<State, ApiError> {
        if !self.plane.site.knows_level() {
            let why = "this node has just joined its site, and changes state once it has reached a peer";
            return Err(ApiError::Busy(why.to_owned()));
        }
        if self.plane.site.level() < declaration(Kind::State).since {
            let why = "shared state waits until the upgrade is confirmed (hint: `millpond upgrade --confirm`)";
            return Err(ApiError::Invalid(why.to_owned()));
        }
        check_path(path).map_err(ApiError::Invalid)?;
        let key_of_id = asked.id.as_ref().map(|id| Addition::key(path, id));
        let if_match = asked.if_match.clone();
        let change = change_of(asked)?;
        let known = self.row(path)?;
        let before = known.clone().unwrap_or_default();

        let earlier = key_of_id.map(|key| self.addition(key)).transpose()?.flatten();
        if let Some(amount) = earlier.as_ref().and_then(|earlier| earlier.amount_in(&before)) {
            if change != Change::Add(amount) {
                return Err(ApiError::Invalid(format!("this `id` has already added {amount} to `{path}`")));
            }
            return Ok(shown(path, &before));
        }
        if if_match.is_some() {
            precondition::check(if_match.as_deref(), &shown(path, &before).version)?;
        }
        if known.is_none() && change == Change::Delete {
            return Ok(State::absent(path));
        }

        let author = Author { writer: self.writer, login, at: self.now };
        let after = before.changed(author, &change).map_err(|refused| match refused {
            Refused::TooLarge => ApiError::TooLarge(format!("`{path}`: {refused}")),
            Refused::OtherType { .. } | Refused::OutOfRange => ApiError::Invalid(format!("`{path}`: {refused}")),
        })?;
        let grows = known.is_none() || after.content_bytes() > before.content_bytes();
        self.check_room(grows, key_of_id.is_some())?;
        if let (Some(key), Change::Add(amount)) = (key_of_id, change) {
            let made = Addition::new(path, after.last_addition(self.writer), amount, self.now);
            self.additions.insert(key, earlier.map_or_else(|| made.clone(), |earlier| earlier.join(&made)));
        }
        let state = shown(path, &after);
        self.rows.insert(path.to_owned(), after);
        Ok(state)
    }

    pub fn puts(self) -> Vec<Put> {
        let additions = self.additions.iter().map(|(key, addition)| ADDITIONS.put(key, addition));
        additions.chain(self.rows.iter().map(|(path, row)| STATES.put(path.as_bytes(), row))).collect()
    }

    fn row(&self, path: &str) -> Result<Option<Row>, ApiError> {
        if let Some(row) = self.rows.get(path) {
            return Ok(Some(row.clone()));
        }
        let reader = &self.plane.reader;
        let stored = STATES.kind.get(reader, path.as_bytes()).map_err(unreadable)?;
        Ok(stored.and_then(|value| decoded(reader, path.as_bytes(), &value)))
    }

    fn addition(&self, key: [u8; 16]) -> Result<Option<Addition>, ApiError> {
        match self.additions.get(&key) {
            Some(addition) => Ok(Some(addition.clone())),
            None => ADDITIONS.get(&self.plane.reader, &key).map_err(unreadable),
        }
    }

    fn check_room(&self, grows: bool, has_id: bool) -> Result<(), ApiError> {
        let rows = &self.plane.site.rows;
        if grows && rows.is_full(Kind::State) {
            let why = "the site has as much shared state as it keeps: delete content, and use earlier paths again";
            return Err(ApiError::TooLarge(why.to_owned()));
        }
        if has_id && rows.is_full(Kind::Addition) {
            let why =
                "the site remembers as many ids as it can, and forgets none while a node is away: start or remove that";
            return Err(ApiError::Busy(why.to_owned()));
        }
        Ok(())
    }
}

fn change_of(asked: StateChange) -> Result<Change, ApiError> {
    let StateChange { value, add, id, insert, remove, fields, delete, if_match: _ } = asked;
    if id.is_some_and(|id| add.is_none() || id.is_empty() || id.len() > ID_BYTES_MAX) {
        let why = format!(
            "`id` goes with `add`, and has 1 to {ID_BYTES_MAX} bytes. Other changes can be repeated without one"
        );
        return Err(ApiError::Invalid(why));
    }
    let has_members = insert.is_some() || remove.is_some();
    let members = Change::Members { insert: insert.unwrap_or_default(), remove: remove.unwrap_or_default() };
    let given = [
        value.map(Change::Put),
        add.map(Change::Add),
        has_members.then_some(members),
        fields.map(Change::Fields),
        delete.then_some(Change::Delete),
    ];
    let only = <[Change; 1]>::try_from(Vec::from_iter(given.into_iter().flatten()));
    let why = r#"a change has one of `value`, `add`, `insert` or `remove`, `fields` and `delete`, such as {"add": 3}"#;
    only.map(|[change]| change).map_err(|_| ApiError::Invalid(why.to_owned()))
}
