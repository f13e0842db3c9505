//! Applies a window definition to a batch: which rows count, for which keys, and with which values.

use std::collections::BTreeMap;

use millpond_core::{
    batch::{Batch, DeviceRef},
    correction::revised::is_reserved,
    expr::Expr,
    quality::Qualities,
    schema::Pattern,
    stream::Streams,
    value::ValueType,
    window::{GroupBy, WindowSpec},
};
use millpond_node::config::Config;

use super::{model::Rules, panes::Names};
use crate::witness::Witness;

/// Device types, which the configuration assigns by device name.
pub struct Types {
    patterns: Vec<Vec<Pattern>>,
    pub names: Vec<String>,
    /// The types that machines name themselves, by machine.
    named: BTreeMap<String, String>,
    streams: Streams,
}

/// One window definition.
pub struct Plan {
    pub rules: Rules,
    filter: Option<Expr>,
    qualities: Qualities,
    metrics: Vec<String>,
    admitted: Vec<bool>,
    untyped: bool,
    is_plain: bool,
}

/// A row that the window sees.
pub struct Seen<'a> {
    /// By number of its name.
    pub key: u32,
    /// The witness's device number; `u32::MAX` for an unknown device.
    pub device: u32,
    /// The device's own sequence number.
    pub seq: Option<u64>,
    pub time: i64,
    /// By number of the metric's name; `None` when the row only moves the watermark.
    pub values: Option<&'a [(u32, f64)]>,
}

impl Types {
    pub fn of(config: &Config) -> Types {
        let patterns = |devices: &[String]| devices.iter().map(|pattern| Pattern::new(pattern)).collect();
        Types {
            streams: Streams::new(&config.whole_plant(), &config.device_types),
            patterns: config.device_types.iter().map(|spec| patterns(&spec.devices)).collect(),
            names: config.device_types.iter().map(|spec| spec.name.clone()).collect(),
            named: config
                .plant
                .machines
                .iter()
                .filter_map(|of| Some((of.name.clone(), of.device_type.clone()?)))
                .collect(),
        }
    }

    /// The devices of a batch, run by run.
    pub fn devices(&self, batch: &Batch, witness: &Witness) -> Vec<DeviceRef> {
        let known = |name: &str| DeviceRef {
            index: witness.by_name.get(name).copied().unwrap_or(u32::MAX),
            device_type: self.type_of(name),
        };
        batch.runs().iter().map(|run| known(batch.device(run))).collect()
    }

    fn type_of(&self, device: &str) -> u32 {
        let found = self.patterns.iter().position(|patterns| patterns.iter().any(|pattern| pattern.matches(device)));
        let named = self.named.get(device).and_then(|name| self.names.iter().position(|known| known == name));
        named.or(found).map_or(DeviceRef::UNTYPED, |at| at as u32)
    }
}

impl Plan {
    pub fn of(spec: &WindowSpec, types: &Types) -> Plan {
        let admits = |name: &String| spec.device_types.is_empty() || spec.device_types.contains(name);
        let filter = spec.filter.as_ref().and_then(|source| Expr::compile(source).ok());
        Plan {
            rules: Rules::of(spec),
            qualities: Qualities::of(spec.quality.as_deref(), filter.as_ref()),
            filter,
            metrics: spec.metrics.clone(),
            admitted: types.names.iter().map(admits).collect(),
            untyped: spec.device_types.is_empty() && spec.by != GroupBy::Type,
            is_plain: !spec.needs_descriptions() && spec.calendar().is_none() && spec.streams.is_empty(),
        }
    }

    /// The model knows neither the plant, nor calendars, nor streams. Sessions of groups have no simple model: an event that joins two
    /// may have been late for one shard only.
    pub fn is_modelled(&self) -> bool {
        self.is_plain && (self.rules.by == GroupBy::Device || self.rules.aligned.is_some())
    }

    /// Calls `each` for the rows of devices that the window admits, in their order.
    pub fn read(
        &self,
        (batch, devices): (&Batch, &[DeviceRef]),
        types: &Types,
        names: &mut Names,
        mut each: impl FnMut(Seen<'_>),
    ) {
        let mut mask = Vec::new();
        if let Some(filter) = &self.filter {
            filter.mask(batch, devices, &types.names, &mut mask);
        }
        let wanted = |name: &str| self.metrics.is_empty() || self.metrics.iter().any(|metric| metric == name);
        let columns: Vec<(usize, u32)> = batch
            .shape
            .metrics()
            .iter()
            .enumerate()
            .filter(|(_, metric)| is_number(metric.value_type) && wanted(&metric.name))
            .map(|(at, metric)| (at, names.enter(&metric.name)))
            .collect();
        let mut values = Vec::new();
        for (run, device) in batch.runs().iter().zip(devices).filter(|(_, device)| self.admits(device.device_type)) {
            if is_reserved(batch.device(run)) || types.streams.producer_of(batch.device(run)).is_some() {
                continue;
            }
            let name = match self.rules.by {
                GroupBy::Device => batch.device(run),
                GroupBy::Type => &types.names[device.device_type as usize],
                _ => self.rules.by.only_key().unwrap_or_default(),
            };
            let key = names.enter(name);
            for row in run.rows() {
                let is_selected = mask.get(row) != Some(&false) && self.qualities.has(batch.quality_of(row));
                let counts = !columns.is_empty() && is_selected;
                values.clear();
                if counts {
                    let value = |(at, name): &(usize, u32)| Some((*name, batch.columns[*at].value(row)?.as_f64()?));
                    values.extend(columns.iter().filter_map(value));
                }
                let (device, time) = (device.index, batch.times[row].0);
                each(Seen { key, device, seq: batch.seq(row), time, values: counts.then_some(&values) });
            }
        }
    }

    fn admits(&self, device_type: u32) -> bool {
        self.admitted.get(device_type as usize).copied().unwrap_or(self.untyped)
    }
}

fn is_number(value_type: ValueType) -> bool {
    matches!(value_type, ValueType::F64 | ValueType::I64 | ValueType::Bool)
}
