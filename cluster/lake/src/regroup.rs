//! Chooses the files of a day that are merged, and what becomes of them. Nothing here reads a file.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    File,
    arrange::{Arranged, Items},
    file::at_places,
    shape::Columns,
};

/// Files of a day that is not closed are merged when there are this many of about the same size.
const MANY: usize = 4;

/// Files that are replaced together, because their rows end up in the same ones.
pub(crate) struct Regrouping<'f> {
    pub sources: Vec<&'f Arc<File>>,
    pub targets: Vec<Target<'f>>,
}

/// A file to write.
pub(crate) struct Target<'f> {
    pub columns: Arc<Columns>,
    /// By the index of a source: the devices whose rows it gets. `None`: all.
    devices: BTreeMap<usize, Option<BTreeSet<&'f str>>>,
}

impl Regrouping<'_> {
    pub fn saves_files(&self) -> bool {
        self.targets.len() < self.sources.len()
    }
}

impl<'f> Target<'f> {
    pub fn parts(&self) -> impl Iterator<Item = (usize, Option<&BTreeSet<&'f str>>)> {
        self.devices.iter().map(|(source, devices)| (*source, devices.as_ref()))
    }
}

/// The files must be of one tenant and day.
pub(crate) fn regroup<'f>(files: &[&'f Arc<File>]) -> Vec<Regrouping<'f>> {
    let targets = targets_of(files);
    // Each file gets the lowest index of those with which it is connected.
    let mut leaders = Vec::from_iter(0..files.len());
    for target in &targets {
        let joined = BTreeSet::from_iter(target.devices.keys().map(|source| leaders[*source]));
        let Some(lowest) = joined.first() else { continue };
        leaders.iter_mut().filter(|leader| joined.contains(leader)).for_each(|leader| *leader = *lowest);
    }
    let mut all = BTreeMap::<usize, Regrouping<'f>>::new();
    let mut places = Vec::new();
    for (file, leader) in files.iter().zip(&leaders) {
        let own = all.entry(*leader).or_insert(Regrouping { sources: Vec::new(), targets: Vec::new() });
        places.push(own.sources.len());
        own.sources.push(file);
    }
    for Target { columns, devices } in targets {
        let Some(own) = devices.keys().next().and_then(|source| all.get_mut(&leaders[*source])) else { continue };
        let devices = devices.into_iter().map(|(source, devices)| (places[source], devices)).collect();
        own.targets.push(Target { columns, devices });
    }
    all.into_values().collect()
}

/// For each target, the smallest of its files, up to the first that is larger than all before it together.
pub(crate) fn of_like_size<'f>(files: &[&'f Arc<File>]) -> Vec<&'f Arc<File>> {
    let mut chosen = BTreeSet::new();
    for target in targets_of(files) {
        let mut own = Vec::from_iter(target.devices.into_keys());
        own.sort_by_key(|at| (files[*at].bytes, *at));
        let mut before = 0;
        let mut count = 0;
        for (rank, at) in own.iter().enumerate() {
            if rank + 1 >= MANY && before >= files[*at].bytes {
                count = rank + 1;
            }
            before += files[*at].bytes;
        }
        chosen.extend(own.into_iter().take(count));
    }
    chosen.into_iter().map(|at| files[at]).collect()
}

/// Divides files with their weights into batches in which the sources of a target weigh at most `limit`, or are few.
pub(crate) fn batches(mut weighed: Vec<(&Arc<File>, usize)>, limit: usize) -> Vec<Vec<&Arc<File>>> {
    #[derive(Clone, Copy, Default)]
    struct Load {
        files: usize,
        weight: usize,
    }
    weighed.sort_by_key(|(file, _)| (file.bytes, &file.path));
    let targets = targets_of(&Vec::from_iter(weighed.iter().map(|(file, _)| *file)));
    let mut of_files = vec![Vec::new(); weighed.len()];
    for (at, target) in targets.iter().enumerate() {
        target.devices.keys().for_each(|source| of_files[*source].push(at));
    }
    let mut batches: Vec<(Vec<&Arc<File>>, Vec<Load>)> = Vec::new();
    for ((file, weight), own) in weighed.into_iter().zip(of_files) {
        let has_room = |load: Load| load.files < MANY || load.weight + weight <= limit;
        let place = batches.iter().position(|(_, loads)| own.iter().all(|at| has_room(loads[*at])));
        let place = place.unwrap_or_else(|| {
            batches.push((Vec::new(), vec![Load::default(); targets.len()]));
            batches.len() - 1
        });
        let (files, loads) = &mut batches[place];
        files.push(file);
        for at in own {
            loads[at].files += 1;
            loads[at].weight += weight;
        }
    }
    batches.into_iter().map(|(files, _)| files).collect()
}

fn targets_of<'f>(files: &[&'f Arc<File>]) -> Vec<Target<'f>> {
    let mut items = Items::default();
    let mut owners = Vec::new();
    for (source, file) in files.iter().enumerate() {
        let Some(names) = file.devices.as_ref() else {
            let set = items.set(file.metrics.iter());
            items.add("", set);
            owners.push((source, None));
            continue;
        };
        let names = Vec::from_iter(names.iter().map(|name| &**name));
        for kind in file.kinds().iter() {
            let set = items.set(at_places(&file.metrics, &kind.metrics));
            for device in at_places(&names, &kind.devices) {
                items.add(device, set);
                owners.push((source, Some(*device)));
            }
        }
    }
    let Arranged { files, places } = items.arrange();
    let mut targets = Vec::from_iter(files.into_iter().map(|columns| Target { columns, devices: BTreeMap::new() }));
    for ((source, device), place) in owners.into_iter().zip(places) {
        let devices = targets[place].devices.entry(source).or_default();
        if let Some(device) = device {
            devices.get_or_insert_default().insert(device);
        }
    }
    targets
}
