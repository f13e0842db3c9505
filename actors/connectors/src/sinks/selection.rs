//! Which items a sink gets, and what is masked in them.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use millpond_actors::site::Site;
use millpond_api::{alerts::Alert, corrections::Correction, tenants::SiteOfCloud, windows::Pane};
use millpond_core::{
    batch::Metric,
    correction::revised::Revised,
    description::{Circle, Description, Enrichment, Scalar, Traits},
    plant::{PlaceKind, Plant},
    record::Class,
    schema::Pattern,
    stream::Lineage,
    value::Value,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::problems::Problems;

/// In `mask`, it stands for the names of devices.
const DEVICE: &str = "device";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SelectionSettings {
    /// Classes of records to deliver: `alert`, `pane`, `raw`, and `state` for corrections. Default: all four, unless the kind names others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classes: Option<Vec<Class>>,
    /// Sites whose records are delivered; `*` stands for any run of characters. Default: all.
    #[serde(default = "all")]
    pub sites: Vec<String>,
    /// The same for the tenants of the sites in `cloud.sites`. Default: all.
    #[serde(default = "all")]
    pub tenants: Vec<String>,
    /// The same for their regions. Default: all.
    #[serde(default = "all")]
    pub regions: Vec<String>,
    /// The same for devices, and for the keys of panes and alerts. Default: all.
    #[serde(default = "all")]
    pub devices: Vec<String>,
    /// The same for their types, as this node defines them. Default: all.
    #[serde(default = "all")]
    pub device_types: Vec<String>,
    /// Only these machines, and those of these lines and areas. Default: empty, which means all devices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// Only devices with these attributes; `*` in a value stands for any run of characters. Default: empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, Scalar>,
    /// Only devices within so many meters of a location. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub near: Option<Circle>,
    /// Adds `type`, `place`, `location` or `attributes` of a device to its events, as metrics such as `device_type`,
    /// `device_latitude` and `device_vendor`. Not when `device` is masked. Default: empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enrich: Vec<Enrichment>,
    /// Adds the labels of a machine and its places to its events, as the text metrics `plant_machine`, `plant_line` and
    /// `plant_area`. Not when `device` is masked. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plant: bool,
    /// The same for metrics. Default: all.
    #[serde(default = "all")]
    pub metrics: Vec<String>,
    /// Metrics whose values are replaced by tokens, and `device` for the names of devices. Default: empty.
    #[serde(default)]
    pub mask: Vec<String>,
    /// A secret of at least 16 characters, required with `mask`. With the same secret, equal values get equal tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mask_key: Option<String>,
    /// Whether events have the units of their metrics. Protobuf, Sparkplug and a narrow table always have them. Default: true
    /// for JSON and MessagePack; false where they change a schema or a series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub units: Option<bool>,
}

impl SelectionSettings {
    /// For sinks that cannot express panes and alerts.
    pub(super) fn only_events(&self, check: &mut Problems) {
        let are_events = self.classes.iter().flatten().all(|class| *class == Class::Raw);
        check.that(are_events, "classes", "this format only has events", "use [\"raw\"]");
    }
}

pub fn value_of(fact: &Scalar) -> Value<'_> {
    match fact {
        Scalar::Bool(value) => Value::Bool(*value),
        Scalar::Integer(value) => Value::I64(*value),
        Scalar::Float(value) => Value::F64(*value),
        Scalar::Text(value) => Value::Text(value),
    }
}

pub fn all() -> Vec<String> {
    vec!["*".to_owned()]
}

struct Patterns(Vec<Pattern>);

impl Patterns {
    fn new(texts: &[String]) -> Patterns {
        Patterns(texts.iter().map(|text| Pattern::new(text)).collect())
    }

    fn have(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| pattern.matches(name))
    }
}

pub struct Selection {
    pub classes: Vec<Class>,
    pub units: Option<bool>,
    /// Sites, tenants and regions.
    places: [Patterns; 3],
    devices: Patterns,
    metrics: Patterns,
    device_types: Patterns,
    plant: Arc<Plant>,
    /// In a cloud: it has the descriptions of the sites' devices.
    cloud: Option<Arc<Site>>,
    traits: Traits,
    enrich: Vec<Enrichment>,
    of_plant: Vec<String>,
    /// The metrics for labels, with the kinds of their places.
    labels: Vec<(Metric, Option<PlaceKind>)>,
    mask: Vec<String>,
    key: [u8; 32],
}

impl Selection {
    pub fn of_all(class: Class) -> Selection {
        let settings = serde_json::from_str("{}").expect("each key has a default");
        Selection::new(&settings, &[class])
    }

    pub fn new(settings: &SelectionSettings, default_classes: &[Class]) -> Selection {
        let classes = settings.classes.as_deref().unwrap_or(default_classes);
        let label = |(name, kind): (&str, _)| {
            (Metric { name: name.into(), value_type: Value::Text("").value_type(), unit: "".into() }, kind)
        };
        let labels =
            [("plant_area", Some(PlaceKind::Area)), ("plant_line", Some(PlaceKind::Line)), ("plant_machine", None)];
        Selection {
            classes: Class::ALL.into_iter().filter(|class| classes.contains(class)).collect(),
            places: [&settings.sites, &settings.tenants, &settings.regions].map(|texts| Patterns::new(texts)),
            devices: Patterns::new(&settings.devices),
            metrics: Patterns::new(&settings.metrics),
            device_types: Patterns::new(&settings.device_types),
            plant: Arc::default(),
            cloud: None,
            traits: Traits::new(&settings.attributes, settings.near),
            enrich: settings.enrich.clone(),
            of_plant: settings.places.clone(),
            labels: labels.into_iter().filter(|_| settings.plant).map(label).collect(),
            mask: settings.mask.clone(),
            units: settings.units,
            key: blake3::derive_key("millpond sink mask", settings.mask_key.as_deref().unwrap_or_default().as_bytes()),
        }
    }

    /// What the events of a device get from the plant.
    pub fn labels<'a>(&'a self, device: &'a str) -> Vec<(&'a Metric, Value<'a>)> {
        let label = |(metric, kind): &'a (Metric, Option<PlaceKind>)| {
            let name = match kind {
                Some(kind) => &self.plant.around(device).find(|place| place.kind == *kind)?.name,
                None => &self.plant.machine(device)?.name,
            };
            Some((metric, Value::Text(self.plant.label(name))))
        };
        self.labels.iter().filter(|_| !self.masks(DEVICE)).filter_map(label).collect()
    }

    /// What `enrich` adds to the events of a device.
    pub fn facts(&self, site: &str, device: &str) -> Vec<(Metric, Scalar)> {
        if self.enrich.is_empty() || self.masks(DEVICE) {
            return Vec::new();
        }
        let metric = |(name, fact): (String, Scalar)| {
            let value_type = value_of(&fact).value_type();
            (Metric { name: format!("device_{name}").into(), value_type, unit: "".into() }, fact)
        };
        self.description(site, device).facts(&self.enrich).into_iter().map(metric).collect()
    }

    /// `cloud` is the node's own site, if the records are those of a cloud's sites.
    pub fn define(&mut self, plant: Arc<Plant>, cloud: Option<Arc<Site>>) {
        self.plant = plant;
        self.cloud = cloud;
    }

    /// Also masks the metrics that streams compute from masked ones.
    pub fn mask_results(&mut self, lineages: impl FnOnce() -> Vec<Lineage>) {
        if !self.mask.is_empty() {
            Lineage::extend_metrics(&lineages(), &mut self.mask);
        }
    }

    fn description(&self, site: &str, device: &str) -> Arc<Description> {
        let own = self.plant.description(device);
        self.cloud.as_ref().map_or_else(|| own.clone(), |cloud| cloud.rows.catalog().describe(site, device, Some(own)))
    }

    pub fn has_site(&self, site: &SiteOfCloud) -> bool {
        self.places.iter().zip([&site.site, &site.tenant, &site.region]).all(|(patterns, name)| patterns.have(name))
    }

    /// The name under which a selected device leaves.
    pub fn device<'a>(&self, site: &str, name: &'a str) -> Option<Cow<'a, str>> {
        let is_selected = self.devices.have(name)
            && self.plant.selects(name, &self.of_plant)
            && self.device_types.have(self.plant.type_of(name).map_or("", |of| &of.name))
            && (self.traits.is_empty() || self.traits.fit(&self.description(site, name)));
        is_selected.then(|| if self.masks(DEVICE) { self.token(Value::Text(name)).into() } else { name.into() })
    }

    pub fn has_metric(&self, name: &str) -> bool {
        self.metrics.have(name)
    }

    pub fn masks(&self, name: &str) -> bool {
        self.mask.iter().any(|masked| masked == name)
    }

    pub fn token(&self, value: Value<'_>) -> String {
        let text = millpond_query::json_of(value).to_string();
        blake3::keyed_hash(&self.key, text.as_bytes()).to_hex()[..20].to_owned()
    }

    /// Aggregates of masked metrics do not leave.
    pub fn pane(&self, site: &str, mut pane: Pane) -> Option<Pane> {
        pane.key = self.device(site, &pane.key)?.into_owned();
        let withdraws = pane.metrics.is_empty();
        pane.metrics.retain(|name, _| self.has_metric(name) && !self.masks(name));
        (withdraws || !pane.metrics.is_empty()).then_some(pane)
    }

    /// The device and the document of a correction. With a mask, it only says which readings have changed.
    pub fn correction(&self, site: &str, correction: &Correction) -> Option<(String, Json)> {
        if self.cloud.as_ref().is_some_and(|cloud| !self.has_site(&cloud.tenants.site(site))) {
            return None;
        }
        let device = self.device(site, &correction.device_id)?.into_owned();
        let Correction { id, action, metric, start, end, .. } = correction;
        let document = if self.mask.is_empty() {
            json!(correction)
        } else {
            let id = self.token(Value::Text(id));
            json!({ "id": id, "action": action, "device_id": device, "metric": metric, "start": start, "end": end })
        };
        metric.as_ref().is_none_or(|metric| self.has_metric(metric)).then_some((device, document))
    }

    /// The device and the document that say in which ranges of a day the results of a stream are revised.
    pub fn revision(&self, site: &str, row: &Revised) -> Option<(String, Json)> {
        if self.cloud.as_ref().is_some_and(|cloud| !self.has_site(&cloud.tenants.site(site))) {
            return None;
        }
        let device = self.device(site, &row.device)?.into_owned();
        let range = |(range, revision): (std::ops::Range<millpond_core::time::Timestamp>, u32)| json!({ "start": range.start.as_millis(), "end": range.end.as_millis(), "revision": revision });
        let metric = Some(&row.metric).filter(|metric| !metric.is_empty());
        let ranges = Vec::from_iter(row.ranges().map(range));
        let document = json!({ "action": "revise", "device_id": device, "metric": metric, "ranges": ranges });
        metric.is_none_or(|metric| self.has_metric(metric)).then_some((device, document))
    }

    /// With a mask, free text does not leave, because it can contain anything.
    pub fn alert(&self, site: &str, mut alert: Alert) -> Option<Alert> {
        alert.key = self.device(site, &alert.key)?.into_owned();
        if !self.mask.is_empty() {
            (alert.message, alert.facts, alert.note) = Default::default();
            // It is a hash of the device's name, among other things.
            alert.id = self.token(Value::Text(&alert.id));
        }
        if self.masks(&alert.metric) {
            (alert.value, alert.peak) = (f64::NAN, f64::NAN);
        }
        (alert.metric.is_empty() || self.has_metric(&alert.metric)).then_some(alert)
    }
}
