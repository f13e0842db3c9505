//! Matches the windows of a cloud with those of a site, by their definitions.

use std::collections::BTreeMap;

use millpond_core::window::{Pane, WindowSpec};
use serde::Serialize;

/// Where a site's windows count other than for the cloud's windows of the same names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Sources {
    /// The windows that have the name of one of the cloud and cannot be added up to it: their fingerprints, and why.
    pub misfits: BTreeMap<String, (u32, &'static str)>,
    /// The cloud's windows that have the definition of one with another name, and its fingerprint.
    aliases: BTreeMap<String, (String, u32)>,
}

/// The window of a site that is meant to feed one of the cloud: its namesake, or else one with its definition.
pub fn source_of<'a>(ours: &WindowSpec, theirs: &'a [WindowSpec]) -> Option<&'a WindowSpec> {
    let namesake = theirs.iter().find(|their| their.name == ours.name);
    namesake.or_else(|| theirs.iter().find(|their| their.fingerprint() == ours.fingerprint()))
}

impl Sources {
    pub(super) fn new<'a>(ours: impl Iterator<Item = &'a WindowSpec>, theirs: &[WindowSpec]) -> Sources {
        let mut sources = Sources::default();
        for own in ours {
            let Some(their) = source_of(own, theirs) else { continue };
            if their.name != own.name {
                sources.aliases.insert(own.name.clone(), (their.name.clone(), their.fingerprint()));
            } else if let Some(why) = own.why_not_from(their) {
                sources.misfits.insert(own.name.clone(), (their.fingerprint(), why));
            }
        }
        sources
    }

    /// The pane under the name of each window for which it may count.
    pub(super) fn renamed(&self, pane: Pane) -> Vec<Pane> {
        let has = |fingerprint: u32| [0, fingerprint].contains(&pane.basis.definition);
        let aliases = self.aliases.iter().filter(|(_, (name, fingerprint))| *name == pane.window && has(*fingerprint));
        let mut all = Vec::from_iter(aliases.map(|(own, _)| Pane { window: own.clone(), ..pane.clone() }));
        if !self.misfits.get(&pane.window).is_some_and(|(fingerprint, _)| has(*fingerprint)) {
            all.push(pane);
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window(name: &str, size: &str) -> WindowSpec {
        serde_json::from_value(serde_json::json!({ "name": name, "size": size, "by": "site" })).expect("a window")
    }

    #[test]
    fn a_window_is_matched_by_its_definition() {
        let ours = [window("total", "20s")];
        let of = |theirs: WindowSpec| Sources::new(ours.iter(), &[theirs]);
        assert_eq!(of(window("total", "20s")), Sources::default());
        assert_eq!(of(window("sum", "4s")), Sources::default());
        assert!(of(window("total", "4s")).misfits.contains_key("total"));
        assert_eq!(of(window("sum", "20s")).aliases["total"].0, "sum");
    }
}
