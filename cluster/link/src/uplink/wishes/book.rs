//! The shared rows of wishes, and all of them in memory.

use std::{collections::BTreeMap, ops::Bound};

use millpond_core::{
    alert::{Alert, AlertState},
    ids::device_hash,
    time::Timestamp,
};
use millpond_mesh::joined::Join;
use serde::{Deserialize, Serialize};

use super::{DEVICE_BYTES_MAX, Wishes};

/// The memory of the wishes for one site, and for all.
const OF_SITE_BYTES_MAX: usize = 64 << 20;
const OF_ALL_BYTES_MAX: usize = 2 << 30;

/// A site keeps the wishes that it has applied under a name for its cloud that no site can have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Row {
    Wishes {
        site: String,
        device: String,
        wishes: Wishes,
    },
    /// Only in a cloud.
    End {
        site: String,
        alert: String,
        end: End,
    },
}

/// The end of an alert that its site cannot end, because the box that has raised it is lost.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct End {
    pub at: Timestamp,
    pub by: String,
}

#[derive(Debug, Default)]
pub struct Book {
    sites: BTreeMap<String, OfSite>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct OfSite {
    devices: BTreeMap<String, Wishes>,
    /// The sum of their hashes.
    digest: u64,
    bytes: usize,
    ends: BTreeMap<String, End>,
}

impl End {
    /// The alert as the cloud shows it. An end at the site comes first.
    pub fn of(&self, alert: &Alert) -> Alert {
        if alert.state == AlertState::Resolved {
            return alert.clone();
        }
        Alert {
            state: AlertState::Resolved,
            resolved: Some(self.at),
            resolved_by: Some(self.by.clone()),
            cleared: Some(self.at),
            changed: self.at.max(alert.changed),
            ..alert.clone()
        }
    }
}

impl Row {
    pub fn key(&self) -> Vec<u8> {
        match self {
            Row::Wishes { site, device, .. } => format!("{site}/device/{device}").into_bytes(),
            Row::End { site, alert, .. } => format!("{site}/alert/{:016x}", device_hash(alert)).into_bytes(),
        }
    }
}

impl Join for Row {
    fn join(&self, other: &Row) -> Row {
        let mut joined = self.clone();
        match (&mut joined, other) {
            (Row::Wishes { wishes, .. }, Row::Wishes { wishes: more, .. }) => *wishes = wishes.join(more),
            (Row::End { end, .. }, Row::End { end: other, .. }) if other < end => end.clone_from(other),
            _ => {}
        }
        joined
    }
}

impl Book {
    /// A row joined with what is here.
    pub fn joined(&self, row: &Row) -> Row {
        let mut known = row.clone();
        match &mut known {
            Row::Wishes { site, device, wishes } => *wishes = self.wishes(site, device),
            Row::End { site, alert, end } => {
                if let Some(earlier) = self.ends(site).and_then(|ends| ends.get(alert)) {
                    end.clone_from(earlier);
                }
            }
        }
        known.join(row)
    }

    pub fn add(&mut self, row: &Row) {
        match self.joined(row) {
            Row::Wishes { site, device, wishes } => {
                let of_site = self.sites.entry(site).or_default();
                let before = of_site.devices.remove(&device).unwrap_or_default();
                of_site.digest = of_site.digest.wrapping_sub(before.hash(&device)).wrapping_add(wishes.hash(&device));
                of_site.bytes = of_site.bytes + wishes.bytes() - before.bytes();
                self.bytes = self.bytes + wishes.bytes() - before.bytes();
                of_site.devices.insert(device, wishes);
            }
            Row::End { site, alert, end } => _ = self.sites.entry(site).or_default().ends.insert(alert, end),
        }
    }

    /// Why a cloud cannot add these wishes. What adds nothing is always accepted.
    pub fn problem_of(&self, site: &str, device: &str, wishes: &Wishes) -> Option<String> {
        let before = self.wishes(site, device);
        let after = before.join(wishes);
        let grows = after.bytes() > before.bytes();
        let (whom, bytes) = if !wishes.is_sound() || grows && !after.is_sound() {
            ("a device", DEVICE_BYTES_MAX)
        } else if grows && self.bytes_of(site) >= OF_SITE_BYTES_MAX {
            ("a site", OF_SITE_BYTES_MAX)
        } else if grows && self.bytes >= OF_ALL_BYTES_MAX {
            ("all sites", OF_ALL_BYTES_MAX)
        } else {
            return None;
        };
        Some(format!(
            "the cloud keeps at most {} MiB of desired states and registry entries for {whom}; set values to null, or delete \
             devices",
            bytes >> 20
        ))
    }

    pub fn wishes(&self, site: &str, device: &str) -> Wishes {
        self.sites.get(site).and_then(|of_site| of_site.devices.get(device)).cloned().unwrap_or_default()
    }

    /// The devices after a name, in order.
    pub fn after<'a>(&'a self, site: &str, after: Option<&'a str>) -> impl Iterator<Item = (&'a String, &'a Wishes)> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.sites.get(site).into_iter().flat_map(move |of_site| of_site.devices.range::<str, _>(range))
    }

    /// The devices from a name on, in order.
    pub fn from<'a>(&'a self, site: &str, first: &'a str) -> impl Iterator<Item = (&'a String, &'a Wishes)> {
        let range = (Bound::Included(first), Bound::Unbounded);
        self.sites.get(site).into_iter().flat_map(move |of_site| of_site.devices.range::<str, _>(range))
    }

    /// It is the same at a site and in its cloud when they have the same wishes.
    pub fn digest(&self, site: &str) -> u64 {
        self.sites.get(site).map_or(0, |of_site| of_site.digest)
    }

    /// The memory of the wishes for all sites.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn bytes_of(&self, site: &str) -> usize {
        self.sites.get(site).map_or(0, |of_site| of_site.bytes)
    }

    /// By the id of the alert.
    pub fn ends(&self, site: &str) -> Option<&BTreeMap<String, End>> {
        Some(&self.sites.get(site)?.ends)
    }
}
