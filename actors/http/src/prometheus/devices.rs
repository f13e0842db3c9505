//! The devices that selectors match.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::devices::DeviceQuery;
use millpond_query::{
    promql::{
        eval::{LabelSet, TimeSeries},
        tree::{DEVICE, NAME, Plan, SITE, Selector, TYPE},
    },
    series::DeviceTypes,
};
use promql_parser::label::{MatchOp, Matcher};

use super::{Asking, Refused};
use crate::query::many;

/// The values of so few devices are read for all times at once.
const FEW: usize = 10;

/// What is known of devices without their events.
pub struct Devices {
    pub(super) types: DeviceTypes,
    pub(super) type_names: Vec<String>,
    /// On a cloud node: the sites of each device.
    pub(super) sites: BTreeMap<String, String>,
}

/// What a selector matches.
pub struct Sought {
    pub metrics: Vec<String>,
    pub devices: Chosen,
}

/// The devices that a selector matches.
pub enum Chosen {
    Few(Vec<String>),
    Many(Vec<String>),
    All,
    /// Their values were combined for all times.
    Combined(Vec<TimeSeries>),
}

impl Devices {
    pub async fn of(asking: &Asking<'_>, plan: &Plan) -> Result<Devices, Refused> {
        Devices::all(asking, plan.needs_sites).await
    }

    pub async fn all(asking: &Asking<'_>, with_sites: bool) -> Result<Devices, Refused> {
        let types = asking.server.node.queries.device_types();
        let sites = if with_sites { sites(asking).await? } else { BTreeMap::new() };
        let type_names = types.iter().map(|of| of.name.clone()).collect();
        Ok(Devices { types: DeviceTypes::new(&types), type_names, sites })
    }

    /// The value of a label of a device other than its name.
    pub fn label(&self, device: &str, label: &str) -> Option<&str> {
        match label {
            TYPE => self.types.of(device),
            SITE => self.sites.get(device).map(String::as_str),
            _ => None,
        }
    }

    /// All values of the label `type` or `site`.
    pub fn values_of(&self, label: &str) -> BTreeSet<&str> {
        match label {
            TYPE => self.type_names.iter().map(String::as_str).collect(),
            SITE => self.sites.values().map(String::as_str).collect(),
            _ => BTreeSet::new(),
        }
    }

    /// The names of the devices that a selector matches, whether they have the metric or not.
    pub async fn matching(&self, asking: &Asking<'_>, selector: &Selector) -> Result<Vec<String>, Refused> {
        match self.chosen(asking, selector).await? {
            Chosen::Few(names) | Chosen::Many(names) => Ok(names),
            Chosen::All | Chosen::Combined(_) => all_devices(asking).await,
        }
    }

    pub async fn sought(&self, asking: &Asking<'_>, selector: &Selector) -> Result<Sought, Refused> {
        Ok(Sought { metrics: metrics(asking, selector).await?, devices: self.chosen(asking, selector).await? })
    }

    async fn chosen(&self, asking: &Asking<'_>, selector: &Selector) -> Result<Chosen, Refused> {
        // Grafana sends `.*` or `.+` for "All".
        let is_any = |matcher: &&Matcher| match (&matcher.op, matcher.value.as_str()) {
            (MatchOp::Re(_), ".*") => true,
            (MatchOp::Re(_), ".+") => matcher.name == DEVICE,
            _ => false,
        };
        let matchers: Vec<&Matcher> = selector.matchers.iter().filter(|matcher| !is_any(matcher)).collect();
        if matchers.is_empty() {
            return Ok(Chosen::All);
        }
        // Devices that are named are found even when the node only has old events of them.
        let mut names = match matchers.iter().find_map(|matcher| names_in(matcher, DEVICE)) {
            Some(names) => names,
            None => all_devices(asking).await?,
        };
        names.retain(|name| {
            matchers.iter().all(|matcher| match matcher.name.as_str() {
                DEVICE => matcher.is_match(name),
                label => matcher.is_match(self.label(name, label).unwrap_or_default()),
            })
        });
        asking.meter.add(names.capacity() * size_of::<String>() + names.iter().map(String::len).sum::<usize>())?;
        Ok(if names.len() <= FEW { Chosen::Few(names) } else { Chosen::Many(names) })
    }

    pub fn labels(&self, metric: &str, device: &str) -> LabelSet {
        let mut labels = LabelSet::from([(NAME.into(), metric.to_owned()), (DEVICE.into(), device.to_owned())]);
        for label in [TYPE, SITE] {
            if let Some(value) = self.label(device, label) {
                labels.insert(label.into(), value.to_owned());
            }
        }
        labels
    }
}

pub async fn metrics(asking: &Asking<'_>, selector: &Selector) -> Result<Vec<String>, Refused> {
    // Metrics that are named are found even when the list of metrics lacks them.
    let named = selector
        .metric
        .clone()
        .map(|metric| vec![metric])
        .or_else(|| selector.names.iter().find_map(|matcher| names_in(matcher, NAME)));
    let mut names = match named {
        Some(names) => names,
        None => asking.metric_names().await?,
    };
    names.retain(|name| !name.is_empty() && selector.names.iter().all(|matcher| matcher.is_match(name)));
    Ok(names)
}

/// The names of all devices, in order.
pub async fn all_devices(asking: &Asking<'_>) -> Result<Vec<String>, Refused> {
    let all = asking.server.node.devices.device_names(Some(asking.tenant)).await?;
    asking.warn(all.warnings);
    Ok(all.items)
}

async fn sites(asking: &Asking<'_>) -> Result<BTreeMap<String, String>, Refused> {
    let mut sites = BTreeMap::new();
    let mut after = None;
    loop {
        let asked = DeviceQuery {
            after,
            tenant: Some(asking.tenant.to_owned()),
            limit: many::DEVICES_PAGE,
            ..DeviceQuery::default()
        };
        let listed = asking.server.node.devices.devices(asked).await?;
        asking.warn(listed.warnings.of_names());
        let listed = listed.items;
        for device in &listed {
            let of: Vec<&str> = device
                .0
                .get("sites")
                .and_then(|sites| sites.as_array())
                .into_iter()
                .flatten()
                .filter_map(|site| site.as_str())
                .collect();
            if !of.is_empty() {
                sites.insert(device.name().to_owned(), of.join(","));
            }
        }
        match listed.last() {
            Some(last) if listed.len() >= many::DEVICES_PAGE => after = Some(last.name().to_owned()),
            _ => return Ok(sites),
        }
    }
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
