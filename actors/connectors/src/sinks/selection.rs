//! Which items a sink gets, and what is masked in them.

use std::borrow::Cow;

use millpond_api::{alerts::Alert, tenants::SiteOfCloud, windows::Pane};
use millpond_core::{
    record::Class,
    schema::{DeviceTypeSpec, Pattern},
    value::Value,
};

use super::settings::{SinkKind, SinkSettings};

/// In `mask`, it stands for the names of devices.
const DEVICE: &str = "device";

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
    /// Sites, tenants and regions.
    places: [Patterns; 3],
    devices: Patterns,
    metrics: Patterns,
    device_types: Patterns,
    /// The devices of each type, and whether it is selected.
    types: Vec<(Patterns, bool)>,
    mask: Vec<String>,
    key: [u8; 32],
}

impl Selection {
    pub fn new(settings: &SinkSettings) -> Selection {
        let classes = settings.classes.clone().unwrap_or_else(|| match settings.kind {
            SinkKind::File | SinkKind::Webhook => vec![Class::Alert, Class::Pane],
            SinkKind::Influxdb | SinkKind::Prometheus | SinkKind::Sparkplug => vec![Class::Raw],
            _ => vec![Class::Alert, Class::Pane, Class::Raw],
        });
        Selection {
            classes: Class::ALL.into_iter().filter(|class| classes.contains(class)).collect(),
            places: [&settings.sites, &settings.tenants, &settings.regions].map(|texts| Patterns::new(texts)),
            devices: Patterns::new(&settings.devices),
            metrics: Patterns::new(&settings.metrics),
            device_types: Patterns::new(&settings.device_types),
            types: Vec::new(),
            mask: settings.mask.clone(),
            key: blake3::derive_key("millpond sink mask", settings.mask_key.as_deref().unwrap_or_default().as_bytes()),
        }
    }

    pub fn define(&mut self, types: &[DeviceTypeSpec]) {
        self.types = types.iter().map(|of| (Patterns::new(&of.devices), self.device_types.have(&of.name))).collect();
    }

    pub fn has_site(&self, site: &SiteOfCloud) -> bool {
        self.places.iter().zip([&site.site, &site.tenant, &site.region]).all(|(patterns, name)| patterns.have(name))
    }

    /// The name under which a selected device leaves.
    pub fn device<'a>(&self, name: &'a str) -> Option<Cow<'a, str>> {
        let of_type = self.types.iter().find(|(devices, _)| devices.have(name));
        let is_selected = self.devices.have(name) && of_type.map_or_else(|| self.device_types.have(""), |of| of.1);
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
    pub fn pane(&self, mut pane: Pane) -> Option<Pane> {
        pane.key = self.device(&pane.key)?.into_owned();
        let withdraws = pane.metrics.is_empty();
        pane.metrics.retain(|name, _| self.has_metric(name) && !self.masks(name));
        (withdraws || !pane.metrics.is_empty()).then_some(pane)
    }

    /// With a mask, free text does not leave, because it can contain anything.
    pub fn alert(&self, mut alert: Alert) -> Option<Alert> {
        alert.key = self.device(&alert.key)?.into_owned();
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
