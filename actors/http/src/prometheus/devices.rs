//! The devices that selectors match.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use millpond_api::alerts::Alert;
use millpond_core::readings::NameRange;
use millpond_query::{
    ApiError,
    promql::{
        eval::{LabelSet, TimeSeries},
        tree::{DEVICE, NAME, Plan, SITE, Selector, TYPE},
    },
    scope::{DeviceId, Directory},
    series::DeviceTypes,
    warnings::{Missing, Warning, Warnings},
};
use promql_parser::label::{MatchOp, Matcher};

use super::{Asking, Refused};

/// The values of so few devices are read for all times at once.
const FEW: usize = 10;

/// What is known of devices without their events.
pub struct Devices {
    pub(super) types: DeviceTypes,
    pub(super) type_names: Vec<String>,
    /// The types that other sites have declared, by the devices with their site.
    pub(super) types_at_sites: BTreeMap<DeviceId, String>,
    pub(super) directory: Directory,
    /// Also devices without namesakes have the label `site`.
    pub(super) with_sites: bool,
}

/// What a selector matches.
pub struct Sought {
    pub metrics: Vec<String>,
    pub devices: Chosen,
}

/// The devices that a selector matches.
#[derive(Clone)]
pub enum Chosen {
    Few(Vec<DeviceId>),
    Many(Vec<DeviceId>),
    All,
    /// All whose names are in a range.
    Among(NameRange),
    /// Their values were combined for all times.
    Combined(Vec<TimeSeries>),
}

impl Devices {
    pub async fn of(asking: &Asking<'_>, plan: &Plan) -> Result<Devices, Refused> {
        Devices::all(asking, plan.needs_sites).await
    }

    pub async fn all(asking: &Asking<'_>, with_sites: bool) -> Result<Devices, Refused> {
        let types = asking.server.node.queries.device_types();
        let (directory, warnings) = asking.server.node.queries.directory(&asking.scope(None), None).await?;
        asking.warn(warnings);
        let of_sites = asking.server.node.queries.types_of_sites(&asking.scope(None));
        let types_at_sites =
            if of_sites.is_some() { types_at_sites(asking, &directory).await? } else { BTreeMap::new() };
        let type_names = types.iter().map(|of| of.name.clone()).chain(of_sites.into_iter().flatten()).collect();
        Ok(Devices { types: DeviceTypes::new(&types), type_names, types_at_sites, directory, with_sites })
    }

    /// The types of a site say nothing about the devices of another. Those of a cloud come before those of its sites.
    pub fn type_of(&self, device: &DeviceId) -> Option<&str> {
        let has_own_types = device.site.is_none() || self.directory.sites.contains_key(&device.name);
        let own = self.types.of(&device.name).filter(|_| has_own_types);
        if own.is_some() || self.types_at_sites.is_empty() {
            return own;
        }
        let parts =
            if device.site.is_some() { vec![device.clone()] } else { self.directory.at_each_site(&device.name) };
        parts.iter().find_map(|part| self.types_at_sites.get(part)).map(String::as_str)
    }

    /// Empty when the device has no such label.
    fn label<'a>(&'a self, device: &'a DeviceId, label: &str) -> Cow<'a, str> {
        match (label, &device.site) {
            (DEVICE, _) => device.name.as_str().into(),
            (TYPE, _) => self.type_of(device).unwrap_or_default().into(),
            (SITE, Some(site)) => site.into(),
            (SITE, None) if self.with_sites => self.directory.sites_of(&device.name).join(",").into(),
            _ => "".into(),
        }
    }

    /// All values of the label `type` or `site`.
    pub fn values_of(&self, label: &str) -> BTreeSet<String> {
        match label {
            TYPE => self.type_names.iter().chain(self.types_at_sites.values()).cloned().collect(),
            SITE => {
                let devices = self.directory.sites.keys().flat_map(|name| self.directory.devices(name.clone()));
                devices.map(|device| self.label(&device, SITE).into_owned()).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    pub fn of_alert(&self, alert: &Alert) -> DeviceId {
        let needs_site = self.with_sites || self.directory.is_ambiguous(&alert.key);
        DeviceId { name: alert.key.clone(), site: alert.site.clone().filter(|_| needs_site) }
    }

    /// The devices that a selector matches, in order, whether they have the metric or not.
    pub async fn matching(&self, asking: &Asking<'_>, selector: &Selector) -> Result<Vec<DeviceId>, Refused> {
        // Devices that are named are found even when the node only has old events of them.
        let mut names = match selector.matchers.iter().find_map(|matcher| names_in(matcher, DEVICE)) {
            Some(names) => names,
            None => all_devices(asking, None).await?,
        };
        let of_name = Vec::from_iter(selector.matchers.iter().filter(|matcher| matcher.name == DEVICE));
        names.retain(|name| of_name.iter().all(|matcher| matcher.is_match(name)));
        let mut devices = Vec::from_iter(names.into_iter().flat_map(|name| self.directory.devices(name)));
        if asking.server.node.cloud.is_none() {
            devices.extend(of_named_sites(asking, selector).await?);
        }
        devices.retain(|device| {
            selector.matchers.iter().all(|matcher| matcher.is_match(&self.label(device, &matcher.name)))
        });
        devices.sort();
        asking
            .meter
            .add(devices.capacity() * size_of::<DeviceId>() + devices.iter().map(|of| of.name.len()).sum::<usize>())?;
        Ok(devices)
    }

    pub async fn sought(&self, asking: &Asking<'_>, selector: &Selector) -> Result<Sought, Refused> {
        // Grafana sends `.*` or `.+` for "All".
        let is_any = |matcher: &Matcher| match (&matcher.op, matcher.value.as_str()) {
            (MatchOp::Re(_), ".*") => true,
            (MatchOp::Re(_), ".+") => matcher.name == DEVICE,
            _ => false,
        };
        if selector.matchers.iter().all(is_any) {
            return Ok(Sought { metrics: metrics(asking, selector, &[]).await?, devices: Chosen::All });
        }
        let devices = self.matching(asking, selector).await?;
        let metrics = metrics(asking, selector, &devices).await?;
        Ok(Sought { metrics, devices: if devices.len() <= FEW { Chosen::Few(devices) } else { Chosen::Many(devices) } })
    }

    pub fn labels(&self, metric: &str, device: &DeviceId) -> LabelSet {
        let mut labels = LabelSet::from([(NAME.into(), metric.to_owned()), (DEVICE.into(), device.name.clone())]);
        for label in [TYPE, SITE] {
            let value = self.label(device, label);
            if !value.is_empty() {
                labels.insert(label.into(), value.into_owned());
            }
        }
        labels
    }
}

/// The types of the devices of a cloud's sites.
async fn types_at_sites(asking: &Asking<'_>, directory: &Directory) -> Result<BTreeMap<DeviceId, String>, ApiError> {
    let queries = &asking.server.node.queries;
    let devices = Vec::from_iter(directory.sites.keys().flat_map(|name| directory.at_each_site(name)));
    let descriptions = queries.descriptions(&asking.scope(None), &devices).await?;
    let typed = devices.into_iter().zip(descriptions);
    Ok(typed.filter_map(|(device, description)| Some((device, description.device_type.clone()?))).collect())
}

/// The names to read, by the site that a query must name for them. A cloud reads several sites at once.
pub fn by_query<'a>(asking: &Asking<'_>, devices: &'a [DeviceId]) -> BTreeMap<Option<&'a str>, Vec<String>> {
    let is_together = asking.server.node.cloud.is_some() && devices.iter().any(|device| device.site != devices[0].site);
    let mut names = BTreeMap::<_, Vec<String>>::new();
    for device in devices {
        names.entry(device.site.as_deref().filter(|_| !is_together)).or_default().push(device.name.clone());
    }
    names.values_mut().for_each(Vec::dedup);
    names
}

pub async fn metrics(asking: &Asking<'_>, selector: &Selector, devices: &[DeviceId]) -> Result<Vec<String>, Refused> {
    // Metrics that are named are found even when the list of metrics lacks them.
    let named = selector
        .metric
        .clone()
        .map(|metric| vec![metric])
        .or_else(|| selector.names.iter().find_map(|matcher| names_in(matcher, NAME)));
    let mut names = match named {
        Some(names) => names,
        None => {
            let mut all = BTreeSet::from_iter(asking.metric_names(None).await?);
            for site in by_query(asking, devices).into_keys().flatten() {
                all.extend(asking.metric_names(Some(site)).await?);
            }
            all.into_iter().collect()
        }
    };
    names.retain(|name| !name.is_empty() && selector.names.iter().all(|matcher| matcher.is_match(name)));
    Ok(names)
}

/// The names of all devices, in order.
pub async fn all_devices(asking: &Asking<'_>, site: Option<&str>) -> Result<Vec<String>, ApiError> {
    let all = asking.server.node.queries.device_names(&asking.scope(site)).await?;
    asking.warn(all.warnings);
    Ok(all.items)
}

/// At a site: the devices of the sites that a selector names.
async fn of_named_sites(asking: &Asking<'_>, selector: &Selector) -> Result<Vec<DeviceId>, ApiError> {
    let sites = selector.matchers.iter().find_map(|matcher| names_in(matcher, SITE)).unwrap_or_default();
    let mut devices = Vec::new();
    for site in sites.iter().filter(|site| !site.is_empty() && asking.named.tenant.is_none()) {
        match all_devices(asking, Some(site)).await {
            Ok(names) => devices.extend(names.into_iter().map(|name| DeviceId { name, site: Some(site.clone()) })),
            Err(ApiError::NotFound(why)) => {
                asking.warn(Warnings::from_iter([Warning::new(String::new(), Missing::Devices, why)]))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(devices)
}

/// The values of a label that a matcher names, if it is a choice: `a|b`, as Grafana sends it, with special characters
/// escaped.
fn names_in(matcher: &Matcher, label: &str) -> Option<Vec<String>> {
    if matcher.name != label {
        return None;
    }
    match &matcher.op {
        MatchOp::Equal => return Some(vec![matcher.value.clone()]),
        MatchOp::Re(_) => {}
        MatchOp::NotEqual | MatchOp::NotRe(_) => return None,
    }
    let text = matcher.value.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(&matcher.value);
    let (mut names, mut chars) = (vec![String::new()], text.chars());
    while let Some(c) = chars.next() {
        match c {
            '|' => names.push(String::new()),
            '\\' => {
                let escaped = chars.next().filter(|c| c.is_ascii_punctuation())?;
                names.last_mut()?.push(escaped);
            }
            '.' | '*' | '+' | '?' | '(' | ')' | '[' | ']' | '{' | '}' | '^' | '$' => return None,
            c => names.last_mut()?.push(c),
        }
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    Some(names)
}

#[cfg(test)]
mod tests {
    use millpond_query::promql::plan;

    use super::*;

    #[test]
    fn a_choice_of_names_needs_no_list_of_devices() {
        let names = |text: &str| {
            let plan = plan::parse(&format!("t{{{text}}}")).expect("a selector");
            names_in(&plan.leaves[0].selector.matchers[0], DEVICE)
        };
        let some = |names: &[&str]| Some(names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>());
        assert_eq!(names(r#"device="a.b""#), some(&["a.b"]));
        assert_eq!(names(r#"device=~"(a|b|a)""#), some(&["a", "b"]));
        assert_eq!(names(r#"device=~"oven\\.2""#), some(&["oven.2"]));
        assert_eq!(names(r#"device=~"press-.*""#), None);
        assert_eq!(names(r#"device=~"press-\\d""#), None);
        assert_eq!(names(r#"device!="a""#), None);
        assert_eq!(names(r#"type="a""#), None);
    }
}
