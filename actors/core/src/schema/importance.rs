//! Which devices and metrics a node prefers when it is short of something.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{DeviceTypeSpec, SchemaSpec, TypeIndex};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Importance {
    Low,
    #[default]
    Normal,
    Critical,
}

impl Importance {
    pub const ALL: [Importance; 3] = [Importance::Low, Importance::Normal, Importance::Critical];

    pub fn name(self) -> &'static str {
        ["low", "normal", "critical"][self as usize]
    }
}

/// The importance of every device and metric. A device type is given by its position in the list of types.
#[derive(Clone, Debug, Default)]
pub struct Importances {
    index: TypeIndex,
    types: Vec<DeviceType>,
    has_critical: bool,
}

#[derive(Clone, Debug)]
struct DeviceType {
    own: Importance,
    metrics: BTreeMap<String, Importance>,
    is_critical: bool,
}

impl Importances {
    pub fn new(types: &[DeviceTypeSpec], schemas: &[SchemaSpec]) -> Importances {
        let device_type = |spec: &DeviceTypeSpec| {
            let schema = schemas.iter().find(|schema| Some(&schema.name) == spec.schema.as_ref());
            let metrics: BTreeMap<String, Importance> = (schema.iter().flat_map(|schema| &schema.metrics))
                .filter_map(|(name, metric)| Some((name.clone(), metric.importance?)))
                .collect();
            let own = spec.importance.unwrap_or_default();
            let is_critical = metrics.values().chain([&own]).any(|importance| *importance == Importance::Critical);
            DeviceType { own, metrics, is_critical }
        };
        let index = TypeIndex::new(types);
        let types: Vec<DeviceType> = types.iter().map(device_type).collect();
        Importances { has_critical: types.iter().any(|of| of.is_critical), index, types }
    }

    pub fn type_of(&self, device: &str) -> Option<usize> {
        self.index.position(device)
    }

    pub fn of(&self, device_type: Option<usize>, metric: &str) -> Importance {
        let device_type = device_type.and_then(|at| self.types.get(at));
        device_type.map_or(Importance::Normal, |of| of.metrics.get(metric).copied().unwrap_or(of.own))
    }

    pub fn has_critical(&self) -> bool {
        self.has_critical
    }

    /// Whether the type is critical, or has a critical metric.
    pub fn is_critical_type(&self, device_type: usize) -> bool {
        self.types.get(device_type).is_some_and(|of| of.is_critical)
    }

    pub fn is_critical(&self, device: &str) -> bool {
        self.has_critical && self.type_of(device).is_some_and(|at| self.is_critical_type(at))
    }
}
