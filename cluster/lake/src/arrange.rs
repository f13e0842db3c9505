//! Decides which rows of a day share a file.
//!
//! A device's rows stay together whichever metrics they have, and a row has nulls in the other columns. Only metrics that
//! would need the same column are kept apart: a file has one spelling, type and unit for each name. Devices share a file as
//! long as it stays narrow, because each column costs something in every row group.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::map::FixedSet;

use crate::{MetricOf, iceberg::metric_id, shape::Columns};

/// Devices share a file up to so many columns, or up to twice as many as one of them has.
const SHARED_WIDTH: usize = 256;
/// A device with more metrics gets several files.
const WIDTH_MAX: usize = 16 << 10;

/// The rows of one day and tenant, in *items* that are never divided: some rows of a device, with a set of metrics.
#[derive(Default)]
pub(crate) struct Items<'a> {
    metrics: Vec<Known<'a>>,
    numbers: BTreeMap<&'a MetricOf, usize>,
    names: BTreeMap<String, usize>,
    sets: Vec<Vec<usize>>,
    items: Vec<(&'a str, usize)>,
}

struct Known<'a> {
    metric: &'a MetricOf,
    /// The same for names that differ only in case.
    name: usize,
    field: i32,
}

pub(crate) struct Arranged {
    pub files: Vec<Arc<Columns>>,
    /// By item: the index of its file.
    pub places: Vec<usize>,
}

/// The columns of a file so far.
#[derive(Default)]
struct Draft {
    metrics: FixedSet<usize>,
    names: FixedSet<usize>,
    fields: FixedSet<i32>,
    items: Vec<usize>,
}

impl<'a> Items<'a> {
    /// Returns the number by which [`Items::add`] refers to these metrics.
    pub fn set(&mut self, metrics: impl IntoIterator<Item = &'a MetricOf>) -> usize {
        let set = metrics.into_iter().map(|metric| self.number_of(metric)).collect();
        self.sets.push(set);
        self.sets.len() - 1
    }

    /// Returns the number of the item.
    pub fn add(&mut self, device: &'a str, set: usize) -> usize {
        self.items.push((device, set));
        self.items.len() - 1
    }

    pub fn arrange(&self) -> Arranged {
        let drafts = self.share(self.by_device());
        let mut places = vec![0; self.items.len()];
        let mut files = Vec::new();
        for draft in drafts {
            draft.items.iter().for_each(|item| places[*item] = files.len());
            let metrics = draft.metrics.iter().map(|number| self.metrics[*number].metric.clone());
            files.push(Arc::new(Columns::new(metrics.collect())));
        }
        Arranged { files, places }
    }

    fn number_of(&mut self, metric: &'a MetricOf) -> usize {
        *self.numbers.entry(metric).or_insert_with(|| {
            let next_name = self.names.len();
            let name = *self.names.entry(metric.name.to_lowercase()).or_insert(next_name);
            self.metrics.push(Known { metric, name, field: metric_id(metric) });
            self.metrics.len() - 1
        })
    }

    /// The files that each device would have alone, in the order of the devices.
    fn by_device(&self) -> Vec<Draft> {
        let mut devices = BTreeMap::<&str, Vec<Draft>>::new();
        for (item, (device, set)) in self.items.iter().enumerate() {
            let drafts = devices.entry(device).or_default();
            let set = &self.sets[*set];
            let place = self.first_fit(drafts, set, WIDTH_MAX);
            self.add_to(&mut drafts[place], set, &[item]);
        }
        devices.into_values().flatten().collect()
    }

    fn share(&self, of_devices: Vec<Draft>) -> Vec<Draft> {
        let mut drafts = Vec::new();
        let mut places = BTreeMap::<Vec<usize>, usize>::new();
        for Draft { metrics, items, .. } in of_devices {
            let mut set = Vec::from_iter(metrics);
            set.sort_unstable();
            let width = (2 * set.len()).clamp(SHARED_WIDTH, WIDTH_MAX);
            let place = places.get(&set).copied().unwrap_or_else(|| self.first_fit(&mut drafts, &set, width));
            self.add_to(&mut drafts[place], &set, &items);
            places.insert(set, place);
        }
        drafts
    }

    /// Adds an empty draft if no other one can take the set.
    fn first_fit(&self, drafts: &mut Vec<Draft>, set: &[usize], width: usize) -> usize {
        drafts.iter().position(|draft| self.fits(draft, set, width)).unwrap_or_else(|| {
            drafts.push(Draft::default());
            drafts.len() - 1
        })
    }

    fn fits(&self, draft: &Draft, set: &[usize], width: usize) -> bool {
        let new = set.iter().filter(|number| !draft.metrics.contains(number)).map(|number| &self.metrics[*number]);
        (draft.metrics.len()..).zip(new).all(|(columns, Known { name, field, .. })| {
            columns < width && !draft.names.contains(name) && !draft.fields.contains(field)
        })
    }

    fn add_to(&self, draft: &mut Draft, set: &[usize], items: &[usize]) {
        for number in set {
            if draft.metrics.insert(*number) {
                draft.names.insert(self.metrics[*number].name);
                draft.fields.insert(self.metrics[*number].field);
            }
        }
        draft.items.extend_from_slice(items);
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::value::ValueType;

    use super::*;

    fn metric(name: &str, value_type: ValueType, unit: &str) -> MetricOf {
        MetricOf { name: name.into(), value_type, unit: unit.into() }
    }

    fn places(rows: &[(String, Vec<MetricOf>)]) -> Vec<usize> {
        let mut items = Items::default();
        for (device, metrics) in rows {
            let set = items.set(metrics);
            items.add(device, set);
        }
        let Arranged { files, places } = items.arrange();
        for ((_, metrics), place) in rows.iter().zip(&places) {
            assert!(metrics.iter().all(|metric| files[*place].metrics.contains(metric)));
        }
        places
    }

    #[test]
    fn only_metrics_that_need_the_same_column_are_apart() {
        let rows = [
            metric("level", ValueType::F64, "m"),
            metric("speed", ValueType::F64, ""),
            metric("level", ValueType::F64, "cm"),
            metric("level", ValueType::Text, "m"),
            metric("Level", ValueType::F64, "m"),
        ];
        let rows = rows.map(|metric| ("tank".to_owned(), vec![metric]));
        assert_eq!(places(&rows), [0, 0, 1, 2, 3]);
    }

    #[test]
    fn machines_with_tags_of_their_own_share_a_file_while_it_is_narrow() {
        let tag = |machine: usize, tag: usize| metric(&format!("m{machine}.t{tag}"), ValueType::F64, "");
        let rows = Vec::from_iter((0..500).map(|at| (format!("m{}", at % 5), vec![tag(at % 5, at / 5)])));
        assert_eq!(places(&rows), [0, 0, 1, 1, 2].repeat(100));
    }
}
