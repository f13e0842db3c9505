//! Queries over many devices: which are selected, and which form a series together.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    correction::revised,
    map::FixedSet,
    readings::NameRange,
    schema::{Pattern, TypeIndex},
};
use serde::{Deserialize, Serialize};

pub use crate::rows::Rows;
use crate::{
    ApiError, DeviceChoice, PartialResult, Query,
    scope::{DeviceId, Directory},
    warnings::Listed,
};

/// The devices of a query over many, as each search needs them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sought {
    selection: Selection,
    types: Vec<TypePatterns>,
    pub(crate) series_max: usize,
    pub(crate) values_max: usize,
}

/// The query that a peer gets.
pub fn question(asked: &SeriesQuery, types: Vec<TypePatterns>) -> Query {
    let SeriesQuery { mut selection, query, mut series_max, values_max } = asked.clone();
    // The node that is asked forms the groups.
    if selection.groups.take().is_some() {
        selection.by = By::Device;
        series_max = usize::MAX;
    }
    // A search is about one site.
    if selection.by == By::Site {
        selection.by = By::None;
    }
    let sought = Sought { selection, types, series_max, values_max };
    Query { devices: DeviceChoice::Many(Arc::new(sought)), ..query }
}

impl Query {
    /// The same query for many devices. `types` are needed if the selection names one.
    #[must_use]
    pub fn with_devices(self, selection: Selection, types: Vec<TypePatterns>) -> Query {
        Query { devices: DeviceChoice::Many(Arc::new(Sought::new(selection, types))), ..self }
    }
}

pub(crate) fn too_many(series_max: usize) -> ApiError {
    ApiError::Invalid(format!(
        "more than {series_max} series match: combine devices with by=type or by=none, or select fewer with `device_id` or `type`"
    ))
}

impl Sought {
    pub fn new(selection: Selection, types: Vec<TypePatterns>) -> Sought {
        Sought { selection, types, series_max: usize::MAX, values_max: usize::MAX }
    }

    /// The sorted names of the devices, unless a pattern or only a type selects them.
    pub fn names(&self) -> Option<Vec<String>> {
        self.selection.names()
    }

    /// A range that has the names of all selected devices.
    pub fn range(&self) -> NameRange {
        let Selection { devices, device_type, among, .. } = &self.selection;
        let types = self.types.iter().filter(|of| Some(&of.name) == device_type.as_ref());
        let of_type = NameRange::around(types.flat_map(|of| &of.devices).map(String::as_str));
        NameRange::around(devices.iter().map(String::as_str)).within(of_type).within(among.clone())
    }

    /// Finds the series of devices.
    pub fn classes(&self) -> Classes {
        let Selection { devices, device_type, by, among, .. } = self.selection.clone();
        Classes {
            is_all: by == By::None
                && device_type.is_none()
                && among.is_all()
                && (devices.is_empty() || devices.iter().any(|name| name == "*")),
            by,
            among,
            patterns: devices.iter().filter(|name| name.contains('*')).map(|pattern| Pattern::new(pattern)).collect(),
            // A name can contain a star itself.
            names: devices.into_iter().collect(),
            device_type,
            types: DeviceTypes::new(&self.types),
        }
    }
}

/// Which device belongs to which series.
#[derive(Default)]
pub struct Classes {
    /// All devices form one.
    pub(crate) is_all: bool,
    by: By,
    among: NameRange,
    names: FixedSet<String>,
    patterns: Vec<Pattern>,
    device_type: Option<String>,
    types: DeviceTypes,
}

impl Classes {
    pub fn of_query(query: &Query) -> Classes {
        match &query.devices {
            DeviceChoice::One(device) => {
                Classes { names: [device.clone()].into_iter().collect(), ..Classes::default() }
            }
            DeviceChoice::Many(sought) => sought.classes(),
        }
    }

    /// The name of the device's series; `None` when the device is not selected.
    pub fn of<'d>(&'d self, device: &'d str) -> Option<&'d str> {
        let is_named = self.names.is_empty()
            || self.names.contains(device)
            || self.patterns.iter().any(|pattern| pattern.matches(device));
        let needs_type = self.device_type.is_some() || self.by == By::Type;
        let device_type = if is_named && needs_type { self.types.of(device) } else { None };
        if !is_named
            || revised::is_reserved(device)
            || !self.among.contains(device)
            || self.device_type.as_deref().is_some_and(|wanted| device_type != Some(wanted))
        {
            return None;
        }
        Some(match self.by {
            By::None | By::Site => "",
            By::Type => device_type.unwrap_or_default(),
            By::Device => device,
        })
    }

    pub(crate) fn is_by_device(&self) -> bool {
        self.by == By::Device
    }
}

/// The devices of a query, and which of them form a series together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Selection {
    /// Names, or patterns with `*`. Empty: all devices.
    pub devices: Vec<String>,
    pub device_type: Option<String>,
    pub by: By,
    /// Only those with these names.
    #[serde(default, skip_serializing_if = "NameRange::is_all")]
    pub among: NameRange,
    /// With them, `devices` has their names, and `by` only says how the series are named.
    #[serde(skip)]
    pub groups: Option<Arc<Groups>>,
}

/// Devices that their descriptions have selected. Namesakes can be in different groups.
#[derive(Clone, Debug, PartialEq)]
pub struct Groups {
    /// A name for all of them.
    pub title: String,
    /// The name of each one's series.
    pub series: BTreeMap<DeviceId, String>,
}

impl Groups {
    pub fn has_sites(&self) -> bool {
        self.series.keys().any(|device| device.site.is_some())
    }

    fn series_of(&self, site: &str, name: &str) -> Option<&String> {
        let at_site = DeviceId { name: name.to_owned(), site: Some(site.to_owned()) };
        self.series.get(&at_site).or_else(|| self.series.get(&DeviceId { site: None, ..at_site }))
    }
}

impl Selection {
    /// A series for each of these devices. A name with a star selects other devices too.
    pub fn each_of(devices: Vec<String>) -> Selection {
        Selection { devices, by: By::Device, ..Selection::default() }
    }

    /// The sorted names of the devices, unless a pattern or only a type selects them.
    pub fn names(&self) -> Option<Vec<String>> {
        let mut names = self.devices.clone();
        names.sort();
        names.dedup();
        (!names.is_empty() && !names.iter().any(|name| name.contains('*'))).then_some(names)
    }
}

/// Which devices form a series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum By {
    /// All selected devices.
    #[default]
    None,
    /// Those of the same type.
    Type,
    /// Each one.
    Device,
    /// Those of the same site.
    Site,
}

/// A range of one metric of many devices.
#[derive(Clone, Debug, PartialEq)]
pub struct SeriesQuery {
    pub selection: Selection,
    /// Metric, range, aggregate and step. `limit` is the maximum number of steps of a series, and its devices are unused.
    pub query: Query,
    /// With more series or values than these, the query fails.
    pub series_max: usize,
    pub values_max: usize,
}

/// The aggregated values of some devices.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// The device, the type or the site; empty for devices without a type, and for all devices.
    pub name: String,
    /// The site of a device that has namesakes.
    pub site: Option<String>,
    /// (start of the step in ns, value), in order of time.
    pub points: Vec<(i64, f64)>,
    /// There are more steps than the limit.
    pub truncated: bool,
}

impl Series {
    /// Its name among the others of its result.
    pub fn key(&self) -> String {
        DeviceId { name: self.name.clone(), site: self.site.clone() }.to_string()
    }
}

/// Makes the series of a query from the results of sites. Namesakes stay apart.
///
/// # Errors
/// When there are more series than the limit.
pub fn of_sites(
    asked: &SeriesQuery,
    question: &Query,
    directory: &Directory,
    found: Vec<(String, PartialResult)>,
) -> Result<Listed<Series>, ApiError> {
    let by = asked.selection.by;
    let mut listed = Listed::complete(Vec::new());
    let mut together: Option<Rows> = None;
    for (site, found) in found {
        let PartialResult::Rows(mut rows) = found else { return Err(ApiError::Unavailable) };
        let groups = asked.selection.groups.as_ref();
        if let Some(groups) = groups {
            rows = rows.regrouped(|name| groups.series_of(&site, name));
        }
        let is_apart = |name: &str| by == By::Site || by == By::Device && directory.is_ambiguous(name);
        let apart = rows.split_off(|name| groups.is_none() && is_apart(name));
        listed.warnings.add(apart.warnings(question));
        for series in apart.answer(question, asked.series_max)? {
            listed.items.push(match by {
                By::Site => Series { name: site.clone(), ..series },
                _ => Series { site: Some(site.clone()), ..series },
            });
        }
        match &mut together {
            Some(earlier) => earlier.merge(rows),
            None => together = Some(rows),
        }
    }
    if let Some(rows) = together {
        listed.warnings.add(rows.warnings(question));
        listed.items.extend(rows.answer(question, asked.series_max)?);
    }
    if listed.items.len() > asked.series_max {
        return Err(too_many(asked.series_max));
    }
    listed.items.sort_by(|a, b| (&a.name, &a.site).cmp(&(&b.name, &b.site)));
    Ok(listed)
}

/// A device type: its name, and the patterns of its devices' names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypePatterns {
    pub name: String,
    pub devices: Vec<String>,
}

/// Finds the types of devices.
#[derive(Debug, Default)]
pub struct DeviceTypes {
    names: Vec<String>,
    index: TypeIndex,
}

impl DeviceTypes {
    pub fn new(types: &[TypePatterns]) -> DeviceTypes {
        DeviceTypes {
            names: types.iter().map(|of| of.name.clone()).collect(),
            index: TypeIndex::of_patterns(types.iter().map(|of| &of.devices[..])),
        }
    }

    /// The first type with a pattern that matches.
    pub fn of(&self, device: &str) -> Option<&str> {
        Some(&self.names[self.index.position(device)?])
    }
}
