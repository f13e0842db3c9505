//! Keeps the file of a trusted site and its shared entry equal.
//!
//! People change either: the file with `millpond site trust` or an editor, also while the node is stopped, and the entry
//! at any node. A mark beside the file says what both had when they last agreed, and so which of them has changed.

use super::{TRUST, stricter};

/// A text, or `None` for a site that is not trusted.
pub type Text = Option<String>;

/// What is known of one trusted site. Marks are those of [`mark`].
#[derive(Clone, Debug, Default)]
pub struct Sides {
    pub file: Text,
    /// `None` when the site has never had the entry.
    pub entry: Option<Text>,
    /// `None` when they have never agreed.
    pub agreed: Option<String>,
    /// What this node has last written to the entry.
    pub published: Option<String>,
}

/// What to do, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Steps {
    pub write_file: Option<Text>,
    pub write_mark: Option<String>,
    pub publish: Option<Text>,
}

pub fn mark(text: &Text) -> String {
    text.as_ref().map_or_else(|| "removed".to_owned(), |text| blake3::hash(text.as_bytes()).to_hex().to_string())
}

/// `is_in_step`: this node has the entries of its site.
pub fn steps(site: &str, Sides { file, entry, agreed, published }: Sides, is_in_step: bool) -> Steps {
    let is_edited = agreed.as_ref().map_or(file.is_some(), |agreed| *agreed != mark(&file));
    let Some(entry) = entry else {
        // A node that has lost its journal has an unchanged file, which may be outdated.
        return Steps { publish: (file.is_some() && (is_edited || is_in_step)).then_some(file), ..Steps::default() };
    };
    let of_entry = Some(mark(&entry));
    if is_edited && file != entry && (agreed == of_entry || published == of_entry) {
        return Steps { publish: Some(file), ..Steps::default() };
    }
    let both = if is_edited { stricter::of(TRUST, site, file.clone(), entry.clone()) } else { entry.clone() };
    Steps {
        write_file: (both != file).then(|| both.clone()),
        write_mark: of_entry.filter(|mark| agreed.as_ref() != Some(mark)),
        publish: (both != entry).then_some(both),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Empty texts stand for a removal. Returns what is written to the file and to the entry.
    fn run(file: &str, entry: Option<&str>, agreed: Option<&str>, is_in_step: bool) -> [Option<String>; 2] {
        let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let sides = Sides {
            file: text(file),
            entry: entry.map(text),
            agreed: agreed.map(|of| mark(&text(of))),
            published: None,
        };
        let Steps { write_file, publish, .. } = steps("cloud", sides, is_in_step);
        [write_file, publish].map(|written| written.map(Option::unwrap_or_default))
    }

    #[test]
    fn the_side_that_has_changed_replaces_the_other() {
        assert_eq!(run("new", Some("old"), Some("old"), true), [None, Some("new".into())]);
        assert_eq!(run("old", Some("new"), Some("old"), true), [Some("new".into()), None]);
        assert_eq!(run("", Some("old"), Some("old"), true), [None, Some(String::new())]);
        assert_eq!(run("", Some("new"), None, true), [Some("new".into()), None]);
        assert_eq!(run("new", Some(""), Some(""), true), [None, Some("new".into())]);
        assert_eq!(run("same", Some("same"), None, true), [None, None]);
    }

    #[test]
    fn a_file_from_before_the_upgrade_is_shared_unless_the_site_was_distrusted_since() {
        assert_eq!(run("old", None, None, false), [None, Some("old".into())]);
        assert_eq!(run("old", Some(""), None, true), [Some(String::new()), None]);
    }

    #[test]
    fn a_lost_journal_deletes_no_file() {
        assert_eq!(run("old", None, Some("old"), false), [None, None]);
        assert_eq!(run("old", None, Some("old"), true), [None, Some("old".into())]);
    }
}
