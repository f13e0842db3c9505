//! The entries and definitions of the site, each parsed once.
//!
//! An entry stays the same [`Arc`] until its text changes. So later steps tell by its address that they know it.

use std::sync::Arc;

use millpond_cluster::mesh::Stored;
use millpond_mesh::{definitions::Texts, shared::Entries};

use super::{change::Site, read::Read};

#[derive(Default)]
pub struct Parsed {
    entries: Part,
    definitions: Part,
}

impl Parsed {
    fn entries(&mut self, texts: &Arc<Entries>) -> &Site {
        self.entries.update(texts)
    }

    pub fn of_stored(&mut self, stored: &Stored) -> Site {
        self.site(&Arc::new(stored.entries.clone()), stored.definitions.clone())
    }

    /// Entries and definitions together.
    pub fn site(&mut self, entries: &Arc<Entries>, definitions: Texts) -> Site {
        let definitions =
            definitions.into_iter().map(|((kind, name), text)| ((kind.name().to_owned(), name), Some(text)));
        let mut site = self.definitions.update(&Arc::new(definitions.collect())).clone();
        site.append(&mut self.entries(entries).clone());
        site
    }
}

#[derive(Default)]
struct Part {
    texts: Arc<Entries>,
    parsed: Site,
}

impl Part {
    fn update(&mut self, texts: &Arc<Entries>) -> &Site {
        if Arc::ptr_eq(&self.texts, texts) {
            return &self.parsed;
        }
        self.parsed.retain(|key, _| texts.get(key) == self.texts.get(key));
        for (key, text) in texts.iter().filter(|(key, text)| self.texts.get(*key) != Some(*text)) {
            if let Some(entry) = text.as_ref().and_then(|text| Read::of_text(key.clone(), text)) {
                self.parsed.insert(key.clone(), Arc::new(entry));
            }
        }
        self.texts = texts.clone();
        &self.parsed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> (String, String) {
        ("places".to_owned(), name.to_owned())
    }

    fn places(texts: &[(&str, Option<&str>)]) -> Arc<Entries> {
        Arc::new(texts.iter().map(|(name, text)| (key(name), text.map(str::to_owned))).collect())
    }

    #[test]
    fn only_changed_entries_are_parsed_again() {
        let mut parsed = Parsed::default();
        let before = parsed.entries(&places(&[("a", Some("{}")), ("b", Some("{}")), ("c", Some("{}"))])).clone();
        let after = parsed.entries(&places(&[("a", Some("{}")), ("b", Some(r#"{"label":"B"}"#)), ("c", None)]));
        assert!(Arc::ptr_eq(&before[&key("a")], &after[&key("a")]));
        assert_eq!(after[&key("b")].entry().value["label"], "B");
        assert!(!after.contains_key(&key("c")));
    }
}
