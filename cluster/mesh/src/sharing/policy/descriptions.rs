//! What another site may know of the descriptions of devices.

use std::sync::Arc;

use millpond_core::{
    description::rows::{Content, Described, Subject},
    ids::device_hash,
    record::Class,
    schema::Pattern,
};

use super::SharingPolicy;
use crate::sharing::mask::Masking;

impl SharingPolicy {
    /// The permitted part of a row.
    pub fn description(&self, row: &Described, masking: Option<&Masking>) -> Option<Described> {
        if !self.has(Class::Raw) {
            return None;
        }
        if row.subject == Subject::of_site() {
            return Some(row.clone());
        }
        let mut content = row.content.clone();
        if !self.has_settings() {
            content.description = content.description.map(|whole| Arc::new(whole.only_meanings()));
        }
        let subject = match &row.subject {
            Subject::Machine(name) if !self.has_device(name) => return None,
            Subject::Machine(name) => {
                let token = masking.and_then(|masking| masking.description(Some(name), &mut content));
                Subject::Machine(token.unwrap_or_else(|| name.clone()))
            }
            Subject::Type(name) => {
                content.devices = self.shared_patterns(&content);
                masking.inspect(|masking| _ = masking.description(None, &mut content));
                let is_unshared = content.devices.is_empty();
                if is_unshared {
                    content = Content::default();
                }
                Subject::Type(format!("{:016x}", device_hash(name)))
            }
        };
        Some(Described { site: String::new(), subject, stamp: 0, writer: 0, content })
    }

    /// The patterns of a type that are within the policy's, and those of the policy that are within the type's. Only a star
    /// matches a star, so a pattern that matches another one also matches all of its devices.
    fn shared_patterns(&self, of_type: &Content) -> Vec<String> {
        let is_of_type = |shared: &&String| of_type.devices.iter().any(|own| Pattern::new(own).matches(shared));
        let own = of_type.devices.iter().filter(|own| self.has_device(own));
        let mut patterns = Vec::from_iter(own.chain(self.devices.iter().filter(is_of_type)).cloned());
        patterns.dedup();
        patterns
    }
}
