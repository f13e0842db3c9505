//! Stores what the devices of edge nodes report, from their birth to their death.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anyhow::Result;
use millpond_api::devices::{DeviceFilter, DeviceQuery};
use millpond_core::{batch::UNTIMED, dead_letter::Reason, limits::LIST_LINES_MAX};
use millpond_payload::{Datum, Reading};

use super::{Settings, birth::Content, repeats::Repeats};
use crate::{
    Node,
    sources::{
        changes::{Arrival, Changes, ELEMENTS_MAX, Intervals, Now},
        intake::Intake,
        stored,
    },
    sparkplug::ONLINE,
};

/// The values of further devices are stored, but not repeated.
const DEVICES_MAX: usize = 100_000;

pub struct Devices {
    node: Arc<Node>,
    pub intake: Intake,
    alive: BTreeMap<String, Changes>,
    intervals: Intervals,
    past: Repeats,
}

impl Devices {
    pub fn new(node: &Arc<Node>, of: &Settings) -> Devices {
        let (intake, intervals) = (Intake::new(node, "sparkplug", &of.name), Intervals::new(of.repeat));
        Devices { node: node.clone(), intake, alive: BTreeMap::new(), intervals, past: Repeats::default() }
    }

    pub async fn report(&mut self, device: String, content: Content, arrival: Arrival) {
        let mut changes = match self.alive.remove(&device) {
            Some(known) => known,
            None => Changes::new(stored::newest_if_known(&self.node, &device).await),
        };
        let (now, mut readings) = (Now::of(&self.node), Vec::new());
        // What a birth or a list no longer has.
        let mut ended = Vec::new();
        if arrival == Arrival::First {
            ended.extend(changes.stop_repeating().into_iter().map(|name| (name, content.sent.unwrap_or(UNTIMED))));
            self.intake.works(&device);
            readings.push(Reading::new(ONLINE, Datum::Bool(true)));
        }
        content.sent.filter(|_| content.past.is_empty()).inspect(|sent| changes.clock(*sent, &now));
        for (list, time) in &content.lists {
            let is_element =
                |name: &String| name.get(list.len() + 1..).is_some_and(|rest| rest.starts_with(char::is_numeric));
            ended.extend(changes.with_values(list).into_iter().filter(is_element).map(|name| (name, *time)));
        }
        if !ended.is_empty() {
            let present = BTreeSet::from_iter(content.present.iter().map(|reading| &reading.name));
            for (name, time) in ended.iter().filter(|(name, _)| !present.contains(name)) {
                changes.end(name, *time, &now, &mut readings);
            }
        }
        content.present.into_iter().for_each(|reading| changes.take(reading, arrival, &now, &mut readings));
        self.intake.readings(&device, &readings);
        if !content.past.is_empty() {
            self.past.add(&device, content.past);
        }
        if let [first, more @ ..] = &content.skipped[..] {
            let why = format!(
                "`{first}` and {} more metrics are malformed, or have more than {ELEMENTS_MAX} values",
                more.len()
            );
            self.intake.reject(&device, Reason::Malformed, why, &[]);
        }
        if self.alive.len() < DEVICES_MAX {
            self.intake.watch(&device, true);
            self.alive.insert(device, changes);
        }
    }

    /// The store has the devices of an edge node, also those that were born before this connection.
    pub async fn of_node(&mut self, name: &str) -> Result<BTreeSet<String>> {
        self.intake.store().await?;
        let prefix = format!("{name}.");
        let only = DeviceFilter::new(Some(&prefix), None, None);
        let asked = DeviceQuery { only, limit: LIST_LINES_MAX, ..DeviceQuery::default() };
        let known = self.node.services.devices.devices(asked).await?.items;
        let stored = known.iter().map(|of| of.device_id.as_str()).filter(|of| of.starts_with(&prefix));
        let alive = self.alive.range(prefix.clone()..format!("{name}/")).map(|(device, _)| device.as_str());
        Ok(stored.chain(alive).map(Into::into).collect())
    }

    /// A device or an edge node has died, the latter with its `devices`.
    pub async fn died(&mut self, name: &str, devices: BTreeSet<String>) -> Result<()> {
        self.intake.store().await?;
        self.end(name, true).await;
        for device in &devices {
            self.end(device, false).await;
        }
        self.intake.warns(name, "is offline");
        self.intake.store().await
    }

    /// Marks a device as offline, and its values as stale. Unless `is_certain`, it must have been online. Returns whether
    /// it was marked.
    pub async fn end(&mut self, device: &str, is_certain: bool) -> bool {
        let newest = stored::newest_if_known(&self.node, device).await;
        let was_online = newest.get(ONLINE).is_some_and(|of| of.value == Datum::Bool(true));
        let ends = self.alive.remove(device).is_some() || was_online || is_certain;
        if ends {
            self.intake.readings(device, &stored::as_stale(newest, |metric| metric != ONLINE));
            self.intake.readings(device, &[Reading::new(ONLINE, Datum::Bool(false))]);
            self.intake.watch(device, false);
            self.intake.works(&format!("the clock of {device}"));
        }
        ends
    }

    pub fn repeat(&mut self) {
        self.intervals.follow(self.node.definitions.now());
        let now = Now::of(&self.node);
        for (device, changes) in &mut self.alive {
            let mut readings = Vec::new();
            changes.repeat(&self.intervals, &now, &mut readings);
            self.intake.readings(device, &readings);
            self.intake.condition(&format!("the clock of {device}"), changes.clock_problem(&now));
        }
    }

    pub async fn submit(&mut self) -> Result<()> {
        std::mem::take(&mut self.past).add_missing(&self.node, &mut self.intake).await?;
        self.intake.submit().await
    }
}
