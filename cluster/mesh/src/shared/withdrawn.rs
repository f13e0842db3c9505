//! What was taken from users, as entries of its own. So no other version of a user's entry brings it back: not a concurrent
//! edit, not the file of a node, and not a node that joins.
//!
//! | name | says |
//! |---|---|
//! | `USER/HASH` | this password, token or login by certificate is withdrawn |
//! | `USER/*` | the user was removed, so no file gives it a login |
//!
//! An administrator ends a withdrawal by writing the user with that secret again. A concurrent withdrawal wins.

use millpond_core::planted::{self, Bug};
use serde_json::Value as Json;

use super::Entries;

pub const WITHDRAWN: &str = "withdrawn";
const VERIFIERS: [&str; 3] = ["password_hash", "token_hash", "certificate"];
const TEXT: &str = "{}";

/// An edit of one user. The values are entries.
pub struct Edit<'a> {
    pub name: &'a str,
    /// Those of the site and of the node's file.
    pub before: Vec<&'a Json>,
    pub after: Option<&'a Json>,
    /// The request has the secret itself, and does not only keep a stored one.
    pub names_secret: bool,
}

/// The edit would keep a secret that is withdrawn.
#[derive(Debug, PartialEq, Eq)]
pub struct IsWithdrawn;

pub fn key_of(name: &str, user: &Json) -> (String, String) {
    let given = VERIFIERS.iter().filter_map(|key| user.get(key)).filter(|value| !value.is_null() && **value != false);
    let mut text = String::from_iter(given.map(Json::to_string));
    if user["token_hash"].is_string() {
        text.make_ascii_lowercase();
    }
    (WITHDRAWN.to_owned(), format!("{name}/{}", &blake3::hash(text.as_bytes()).to_hex()[..32]))
}

pub fn removal_of(name: &str) -> (String, String) {
    (WITHDRAWN.to_owned(), format!("{name}/*"))
}

fn has(entries: &Entries, key: &(String, String)) -> bool {
    entries.get(key).is_some_and(Option::is_some)
}

/// The keys of the withdrawals that hold for a user.
pub fn of_user<'a>(entries: &'a Entries, name: &str) -> impl Iterator<Item = &'a (String, String)> + use<'a> {
    // The digit follows the slash.
    let range = (WITHDRAWN.to_owned(), format!("{name}/"))..(WITHDRAWN.to_owned(), format!("{name}0"));
    entries.range(range).filter(|(_, text)| text.is_some()).map(|(key, _)| key)
}

pub fn is_withdrawn(entries: &Entries, name: &str, user: &Json) -> bool {
    has(entries, &key_of(name, user))
}

pub fn is_removed(entries: &Entries, name: &str) -> bool {
    has(entries, &removal_of(name))
}

/// The entries to write together with an edit.
///
/// # Errors
/// When it would keep a secret that is withdrawn.
pub fn of_edit(entries: &Entries, edit: &Edit<'_>) -> Result<Entries, IsWithdrawn> {
    let kept = edit.after.map(|user| key_of(edit.name, user));
    let mut written = Entries::new();
    if planted::is(Bug::ForgetWithdrawals) {
        return Ok(written);
    }
    for key in edit.before.iter().map(|user| key_of(edit.name, user)).filter(|key| Some(key) != kept.as_ref()) {
        written.insert(key, Some(TEXT.to_owned()));
    }
    let Some(kept) = kept else {
        written.insert(removal_of(edit.name), Some(TEXT.to_owned()));
        return Ok(written);
    };
    if has(entries, &kept) && !edit.names_secret {
        return Err(IsWithdrawn);
    }
    for key in [kept, removal_of(edit.name)].into_iter().filter(|key| has(entries, key)) {
        written.insert(key, None);
    }
    Ok(written)
}

/// Puts the versions of a user first whose secret is not withdrawn, since a merge keeps the secret of the first.
pub fn sort(entries: &Entries, name: &str, versions: &mut [Option<String>]) {
    versions.sort_by_cached_key(|text| {
        let user = text.as_deref().and_then(|text| serde_json::from_str(text).ok());
        user.is_some_and(|user| is_withdrawn(entries, name, &user))
    });
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn user(token: &str) -> Json {
        json!({ "role": "viewer", "token_hash": token })
    }

    fn edit(
        entries: &mut Entries,
        before: &[&str],
        after: Option<&str>,
        names_secret: bool,
    ) -> Result<(), IsWithdrawn> {
        let before = Vec::from_iter(before.iter().map(|token| user(token)));
        let after = after.map(user);
        let edit = Edit { name: "anna", before: before.iter().collect(), after: after.as_ref(), names_secret };
        of_edit(&entries.clone(), &edit).map(|written| entries.extend(written))
    }

    #[test]
    fn a_replaced_token_loses_against_its_successor_in_any_order() {
        let mut entries = Entries::new();
        edit(&mut entries, &["old"], Some("new"), true).unwrap();
        assert!(is_withdrawn(&entries, "anna", &json!({ "role": "admin", "token_hash": "OLD", "certificate": false })));
        for order in [["old", "new"], ["new", "old"]] {
            let mut versions = order.map(|token| Some(user(token).to_string()));
            sort(&entries, "anna", &mut versions);
            assert_eq!(versions[0], Some(user("new").to_string()));
        }
    }

    #[test]
    fn only_the_secret_itself_ends_a_withdrawal() {
        let mut entries = Entries::new();
        edit(&mut entries, &["of the site", "of the file"], None, false).unwrap();
        assert!(is_removed(&entries, "anna"));
        assert_eq!(edit(&mut entries, &["of the file"], Some("of the file"), false), Err(IsWithdrawn));
        edit(&mut entries, &["of the file"], Some("of the site"), true).unwrap();
        assert_eq!(
            ["of the site", "of the file"].map(|token| is_withdrawn(&entries, "anna", &user(token))),
            [false, true]
        );
        assert!(!is_removed(&entries, "anna"));
    }
}
