//! What a stream reads of a device's description. It is dated, so that a run gives old events the limits of their time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Stream;
use crate::{
    description::{Description, placeholders},
    ids::device_hash,
    plant::Plant,
    time::Timestamp,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lookup {
    pub attributes: BTreeMap<String, String>,
    /// In the order of the joins. `None` where the device lacks what a placeholder stands for. `{device}` stays.
    pub joined: Vec<Option<String>>,
}

/// By the hash of a machine's name, or of `type/NAME`.
pub type LookupChanges = BTreeMap<u64, Lookup>;

/// Those of one device, by the time from which they hold. The first one also holds before that.
#[derive(Clone, Debug)]
pub struct Lookups(Vec<(Timestamp, Lookup)>);

impl Lookups {
    pub fn at(&self, time: Timestamp) -> &Lookup {
        &self.0[self.0.partition_point(|(since, _)| *since <= time).saturating_sub(1)].1
    }

    /// The devices that are joined at any time.
    pub fn joined(&self) -> impl Iterator<Item = &String> {
        self.0.iter().flat_map(|(_, lookup)| lookup.joined.iter().flatten())
    }
}

impl Stream {
    /// Whether descriptions matter to its results.
    pub fn looks_up(&self) -> bool {
        !self.spec.join.is_empty() || self.attributes().next().is_some()
    }

    fn look_up(&self, description: &Description) -> Lookup {
        let attribute = |name: &str| Some((name.to_owned(), description.attributes.get(name)?.clone()));
        Lookup {
            attributes: self.attributes().filter_map(attribute).collect(),
            joined: self
                .spec
                .join
                .values()
                .map(|name| placeholders::fill(name, "{device}", description).ok())
                .collect(),
        }
    }

    /// `dated` has the [changes](Self::lookup_changes) of the past, by time.
    pub fn lookups(&self, plant: &Plant, device: &str, dated: &BTreeMap<Timestamp, LookupChanges>) -> Lookups {
        let origin = plant.streams.origin_of(device);
        let of_type = || plant.type_of(origin).filter(|_| plant.machine(origin).is_none());
        let subject = device_hash(&of_type().map_or_else(|| origin.to_owned(), |of| format!("type/{}", of.name)));
        let mut all = Vec::from_iter(dated.iter().filter_map(|(since, of)| Some((*since, of.get(&subject)?.clone()))));
        let present = self.look_up(plant.description(device));
        // An edit has its date a moment after it applies.
        if all.last().is_none_or(|(_, last)| *last != present) {
            all.push((Timestamp::MAX, present));
        }
        for name in all.iter_mut().flat_map(|(_, lookup)| lookup.joined.iter_mut().flatten()) {
            *name = name.replace("{device}", device);
        }
        Lookups(all)
    }

    /// What differs from the sum of earlier changes.
    pub fn lookup_changes<'a>(&self, plant: &Plant, earlier: impl Iterator<Item = &'a LookupChanges>) -> LookupChanges {
        let before: BTreeMap<&u64, &Lookup> = earlier.flatten().collect();
        let machines = plant.spec.machines.iter().map(|of| (of.name.clone(), plant.description(&of.name)));
        let types = plant.device_types().iter().enumerate();
        let types = types.map(|(at, of)| (format!("type/{}", of.name), plant.description_of_type(at)));
        let present = machines.chain(types).map(|(name, description)| (device_hash(&name), self.look_up(description)));
        present.filter(|(subject, lookup)| before.get(subject) != Some(&lookup)).collect()
    }
}
