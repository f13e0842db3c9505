//! Finds the type of a device.

use std::collections::BTreeMap;

use super::{DeviceTypeSpec, Pattern};

/// A device has the type that its machine names, or else the first one with a matching pattern. Types are given by their
/// positions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TypeIndex {
    members: BTreeMap<String, usize>,
    /// The patterns without a star, of which there can be thousands.
    names: BTreeMap<String, usize>,
    patterns: Vec<(Pattern, usize)>,
    /// Names that begin so have the results of streams, and no type.
    results: Vec<Box<str>>,
}

impl TypeIndex {
    pub fn new(types: &[DeviceTypeSpec]) -> TypeIndex {
        let mut index = TypeIndex::of_patterns(types.iter().map(|spec| &spec.devices[..]));
        for (at, spec) in types.iter().enumerate() {
            index.members.extend(spec.members.iter().map(|device| (device.clone(), at)));
        }
        index
    }

    /// From the patterns of each type.
    pub fn of_patterns<'a>(types: impl Iterator<Item = &'a [String]>) -> TypeIndex {
        let mut index = TypeIndex::default();
        for (at, patterns) in types.enumerate() {
            for pattern in patterns {
                if pattern.contains('*') {
                    index.patterns.push((Pattern::new(pattern), at));
                } else {
                    index.names.entry(pattern.clone()).or_insert(at);
                }
            }
        }
        index
    }

    /// The same, in which the result devices with these prefixes have no type.
    #[must_use]
    pub fn without(self, results: Vec<Box<str>>) -> TypeIndex {
        TypeIndex { results, ..self }
    }

    pub fn is_result(&self, device: &str) -> bool {
        self.results.iter().any(|prefix| device.starts_with(&**prefix))
    }

    pub fn position(&self, device: &str) -> Option<usize> {
        if self.is_result(device) {
            return None;
        }
        if let Some(at) = self.members.get(device) {
            return Some(*at);
        }
        let by_pattern = self.patterns.iter().find(|(pattern, _)| pattern.matches(device)).map(|(_, at)| *at);
        by_pattern.into_iter().chain(self.names.get(device).copied()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(devices: &[&str], members: &[&str]) -> DeviceTypeSpec {
        let texts = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        DeviceTypeSpec { devices: texts(devices), members: texts(members), ..DeviceTypeSpec::default() }
    }

    #[test]
    fn the_first_pattern_applies_unless_the_machine_names_a_type() {
        let index = TypeIndex::new(&[of(&["saw-2", "press-*"], &[]), of(&["press-1", "saw-*"], &["press-9"])]);
        let found = ["press-1", "press-9", "saw-1", "saw-2", "oven"].map(|device| index.position(device));
        assert_eq!(found, [Some(0), Some(1), Some(1), Some(0), None]);
    }
}
