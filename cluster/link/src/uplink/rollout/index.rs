//! Finds the rollouts of a site, of which a cloud can have one for each of its sites.

use std::{collections::BTreeMap, sync::OnceLock};

use super::{Rollout, Rollouts};

/// It is built when it is needed, and must be cleared when rollouts come or go.
#[derive(Clone, Debug, Default)]
pub(super) struct Index(OnceLock<Numbers>);

#[derive(Clone, Debug, Default)]
struct Numbers {
    by_name: BTreeMap<String, Vec<u64>>,
    with_patterns: Vec<u64>,
}

/// It follows from the rollouts.
impl PartialEq for Index {
    fn eq(&self, _: &Index) -> bool {
        true
    }
}

impl Rollouts {
    /// The rollouts that include a site, in any order.
    pub(super) fn of_site<'a>(&'a self, site: &str) -> impl Iterator<Item = &'a Rollout> + use<'a> {
        let numbers = self.index.0.get_or_init(|| self.numbers());
        self.sites.get_key_value(site).into_iter().flat_map(move |(name, known)| {
            let candidates = numbers.by_name.get(name).into_iter().flatten().chain(&numbers.with_patterns);
            let rollouts = candidates.filter_map(|number| self.rollouts.get(number));
            rollouts.filter(move |rollout| rollout.plan.names(name, &known.tenant))
        })
    }

    fn numbers(&self) -> Numbers {
        let mut numbers = Numbers::default();
        for (number, rollout) in &self.rollouts {
            match rollout.plan.plain_names() {
                Some(names) => names.for_each(|name| numbers.by_name.entry(name.to_owned()).or_default().push(*number)),
                None => numbers.with_patterns.push(*number),
            }
        }
        numbers
    }
}
