//! A site with the machines of the [company](crate::company).

use millpond_core::{time::Span, zone::Zone};
use serde::{Deserialize, Serialize};

use super::Scenario;
use crate::company::{PLANTS, Plant, Second};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlantSpec {
    pub site: String,
    /// Four have each way of sending.
    pub machines: usize,
    /// Default: Europe/Berlin.
    #[serde(default = "default_zone")]
    pub zone: String,
    /// Time between two readings of a machine, in whole seconds. Default: 2s.
    #[serde(default = "Span::seconds::<2>")]
    pub every: Span,
    /// The first machine also sends the shifts of this time before the run, from its buffer. Default: none.
    #[serde(default)]
    pub past: Span,
    /// When the faults have ended, someone scales the oil temperatures of the first machine. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub corrects: bool,
}

fn default_zone() -> String {
    PLANTS[0].1.to_owned()
}

impl PlantSpec {
    pub fn plant(&self, seed: u64) -> Plant {
        let name = self.site.clone();
        Plant { seed, name, zone: self.zone.clone(), machines: self.machines, works_on_weekends: false }
    }

    pub fn every_s(&self) -> Second {
        self.every.as_millis() / 1000
    }

    /// A key, and what is wrong with it.
    pub(super) fn problem(&self, scenario: &Scenario) -> Option<(&'static str, String)> {
        if scenario.nodes_of(&self.site).next().is_none() {
            Some(("site", format!("there is no site `{}`", self.site)))
        } else if scenario.plants.iter().filter(|other| other.site == self.site).count() > 1 {
            Some(("site", format!("`{}` has two plants", self.site)))
        } else if Zone::named(&self.zone).is_none() {
            Some(("zone", format!("`{}` is no time zone", self.zone)))
        } else if self.every_s() < 1 || Span::from_secs(self.every_s()) != self.every {
            Some(("every", "must be whole seconds".to_owned()))
        } else {
            None
        }
    }
}
