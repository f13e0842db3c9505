//! The state and decisions of a shard, without its actor: the gate, the slicers of all windows and the rule book.
//! Recovery runs the same code over the journal.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    admission::{Admitted, Gate, Known, Sender, Stored, WrongClock},
    batch::{Batch, DeviceRef},
    identity,
    plant::Plant,
    planted::{self, Bug},
    problem::SpecProblem,
    record::Blob,
    revision::{Marks, Work},
    rule::{RuleBook, Signal, Unfinished},
    stream::{Computer, Inputs},
    time::{Span, Timestamp},
    window::{Change, WindowSpec, Windowing},
};
use millpond_env::Trace;
use serde::{Deserialize, Serialize};

use crate::settings::Settings;

pub struct ShardCore {
    pub gate: Gate,
    slicers: Vec<Windowing>,
    pub rules: RuleBook,
    has_rules: bool,
    plant: crate::settings::CurrentPlant,
    /// The one whose result devices the gate knows.
    of_gate: Arc<Plant>,
    computer: Computer,
    types: Arc<[String]>,
    trips: Trips,
}

/// The results of a batch, a tick or a flush for windows and alerts.
#[derive(Debug, Default)]
pub struct Outputs {
    /// One list per window, in the order of the settings.
    pub deltas: Vec<Vec<Change>>,
    pub signals: Vec<Signal>,
    pub marks: Marks,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    gate: Blob,
    /// By the window's name, so that a window that was added or changed since starts empty.
    slicers: Vec<(String, String, Blob)>,
    rules: Blob,
    #[serde(default)]
    computer: Computer,
    /// By the gate's index of the device.
    #[serde(default)]
    wrong_clocks: Vec<(u32, WrongClock)>,
}

impl ShardCore {
    pub fn new(settings: &Settings, trips: &Trips) -> Result<ShardCore, Vec<SpecProblem>> {
        let types: Arc<[String]> = settings.device_types.iter().map(|spec| spec.name.clone()).collect();
        let window = |spec: &WindowSpec| Windowing::new(Arc::new(spec.clone()), types.clone());
        let slicers = settings.windows.iter().map(window).collect::<Result<Vec<_>, _>>()?;
        let mut gate = Gate::new(settings.ingest.clone(), settings.device_types.clone(), settings.schemas.clone())?;
        let of_gate = settings.plant.now();
        gate.set_results(of_gate.streams.prefixes());
        Ok(ShardCore {
            gate,
            of_gate,
            rules: RuleBook::new(settings.rules.clone(), &types)?,
            slicers,
            has_rules: !settings.rules.is_empty(),
            plant: settings.plant.clone(),
            computer: Computer::default(),
            types,
            trips: trips.clone(),
        })
    }

    pub fn outputs(&self) -> Outputs {
        Outputs { deltas: self.slicers.iter().map(|_| Vec::new()).collect(), ..Outputs::default() }
    }

    /// Checks a received batch.
    pub fn admit(
        &mut self,
        from: (Option<&Sender>, &Stored),
        received: Timestamp,
        batch: &mut Batch,
        out: &mut Admitted,
    ) {
        let quarantined =
            |device: &str| self.gate.find(device).is_some_and(|index| self.gate.device(index).quarantined);
        if !self.trips.gate.as_deref().is_some_and(quarantined) {
            trip(&self.trips.gate, batch);
        }
        let plant = self.plant.now();
        if !Arc::ptr_eq(&plant, &self.of_gate) {
            self.gate.set_results(plant.streams.prefixes());
            self.of_gate = plant;
        }
        self.gate.admit_from(from, received, batch, out);
    }

    /// The batch with its computed metrics; `None` when it has none.
    pub fn compute(&mut self, batch: &Batch, is_accepted: &dyn Fn(usize) -> bool) -> Option<Batch> {
        let type_of =
            |device: &str| Some(&*self.types[self.gate.device(self.gate.find(device)?).device_type? as usize]);
        self.computer.extend(&self.plant.now(), batch, is_accepted, &|device| type_of(device).unwrap_or_default())
    }

    /// The first error of each stream without `into` since the last call.
    pub fn take_errors(&mut self) -> BTreeMap<String, String> {
        self.computer.take_errors()
    }

    /// Whether a checked batch is expected to fire an alert.
    pub fn will_fire(&mut self, batch: &Batch, devices: &[DeviceRef]) -> bool {
        self.has_rules && self.rules.will_fire(batch, devices)
    }

    /// Remembers a committed batch after a restart, and returns its devices.
    pub fn observe(&mut self, received: Timestamp, batch: &Batch, devices: &mut Vec<DeviceRef>) {
        let sent = self.plant.now().as_sent(batch);
        self.gate.observe(received, &sent, devices);
        self.compute(&sent, &|_| true);
    }

    /// Marks the results of a replayed batch, because the node may have failed before it stored them.
    pub fn doubt_results(&self, batch: &Batch, out: &mut Outputs) {
        let plant = self.plant.now();
        plant.streams.producers().for_each(|stream| stream.mark_all(&plant, batch, Work::Check, &mut out.marks));
    }

    /// Applies a record that is on disk. `devices` has one entry per run.
    pub fn apply(&mut self, batch: &Batch, devices: &[DeviceRef], received: Timestamp, out: &mut Outputs) {
        trip(&self.trips.windows, batch);
        let plant = self.plant.now();
        for (window, deltas) in self.slicers.iter_mut().zip(&mut out.deltas) {
            window.apply(&plant, batch, devices, received, deltas);
            window.slicer.take_marks(&mut out.marks);
        }
        plant.streams.producers().for_each(|stream| stream.mark_untimely(&plant, batch, received, &mut out.marks));
        self.computer.take_marks(&mut out.marks);
        self.rules.plant = plant;
        match self.has_rules.then(|| in_time_order(batch)).flatten() {
            Some(sorted) => self.rules.apply(&sorted, &self.refs(&sorted), None, received, &mut out.signals),
            None => self.rules.apply(batch, devices, None, received, &mut out.signals),
        }
        self.rules.take_marks(&mut out.marks);
    }

    /// The shard's references to the devices of a checked batch: one per run.
    pub fn refs(&self, batch: &Batch) -> Vec<DeviceRef> {
        let unknown = DeviceRef { index: DeviceRef::UNKNOWN.index, device_type: DeviceRef::UNTYPED };
        batch.runs().iter().map(|run| self.find(batch.device(run)).unwrap_or(unknown)).collect()
    }

    fn find(&self, device: &str) -> Option<DeviceRef> {
        let index = self.gate.find(device)?;
        Some(DeviceRef { index, device_type: self.gate.device(index).device_type.unwrap_or(DeviceRef::UNTYPED) })
    }

    /// Enters a device of which this node has no events.
    pub fn register(&mut self, device: &str, received: Timestamp) {
        self.gate.learn(&Known { device: device.to_owned(), last_time: i64::MIN, ..Known::default() }, received);
    }

    /// Adds the state of rules and computed metrics to what the gate knows about a device.
    pub fn with_rules(&self, known: Known) -> Known {
        // A watermark follows the device too, so with windows there is always a state.
        let inputs = self.computer.hand_over(&known.device);
        let inputs = (!self.slicers.is_empty() || inputs != Inputs::default()).then_some(inputs);
        Known { rules: self.gate.find(&known.device).and_then(|index| self.rules.hand_over(index, inputs)), ..known }
    }

    /// Continues the rules, the computed metrics and the windows of a device from the state of its former home node, unless
    /// this one has seen later events.
    pub fn take_over(
        &mut self,
        device: &str,
        (newest, rules): &(Timestamp, Blob),
        received: Timestamp,
        out: &mut Outputs,
    ) {
        // Without a state, no node may have accepted the device, and the gate has yet to decide on it.
        let has_state = *rules != RuleBook::no_stages();
        if has_state {
            self.register(device, received);
        }
        let is_behind = self.gate.known(device).is_some_and(|own| own.last_time > newest.0);
        let inputs = RuleBook::inputs_in(&rules.0);
        if inputs.is_some() || !is_behind {
            self.computer.take_over(device, inputs);
        }
        let Some(found) = self.find(device).filter(|_| !is_behind) else { return };
        let plant = self.plant.now();
        let windows = self.slicers.iter_mut().zip(&mut out.deltas);
        for (window, deltas) in windows.filter(|(window, _)| has_state && window.takes(&plant, device)) {
            window.slicer.follow(device, found, *newest, received, deltas);
            window.slicer.take_marks(&mut out.marks);
        }
        if !planted::is(Bug::LoseAlertInHandover) {
            self.rules.take_over(found, device, &rules.0, &mut out.signals);
            self.rules.expect(found, device, received);
        }
    }

    /// A device begins to publish here.
    pub fn expect(&mut self, device: &str, now: Timestamp) {
        self.find(device).into_iter().for_each(|found| self.rules.expect(found, device, now));
    }

    pub fn resume(&mut self, device: &str, alerts: &[Unfinished], out: &mut Vec<Signal>) {
        let Some(index) = self.gate.find(device) else { return };
        alerts.iter().for_each(|alert| self.rules.resume(index, device, alert, out));
    }

    /// See [`RuleBook::tick_watching`] for `watched`.
    pub fn tick(&mut self, now: Timestamp, watched: Option<&dyn Fn(&str) -> bool>, out: &mut Outputs) {
        for (window, deltas) in self.slicers.iter_mut().zip(&mut out.deltas) {
            window.slicer.tick(now, deltas);
        }
        self.rules.plant = self.plant.now();
        self.rules.tick_watching(now, watched, &mut out.signals);
    }

    /// Reports that the node's clock has jumped by this much.
    pub fn clock_jumped(&mut self, by: Span, now: Timestamp) {
        self.slicers.iter_mut().for_each(|window| window.slicer.clock_jumped(by, now));
        self.rules.clock_jumped(by, now);
    }

    /// Outputs everything that the slicers still hold back.
    pub fn flush(&mut self, out: &mut Outputs) {
        for (window, deltas) in self.slicers.iter_mut().zip(&mut out.deltas) {
            window.slicer.flush(deltas);
        }
    }

    pub fn learn(&mut self, window: usize, key: &str, watermark: Timestamp) {
        self.slicers[window].slicer.learn(key, watermark);
    }

    /// The whole state, with `gate` instead of the core's own.
    pub fn save(&self, gate: &Gate, specs: &[WindowSpec]) -> Vec<u8> {
        let slicers = specs.iter().zip(&self.slicers);
        millpond_core::record::encode(&Saved {
            gate: Blob(gate.save()),
            slicers: slicers
                .map(|(spec, window)| (spec.name.clone(), identity::of_window(spec), Blob(window.slicer.save())))
                .collect(),
            rules: Blob(self.rules.save()),
            computer: self.computer.clone(),
            wrong_clocks: gate.wrong_clocks(),
        })
    }

    /// # Errors
    /// When the bytes do not come from [`save`](Self::save). The core must be discarded then.
    pub fn load(&mut self, specs: &[WindowSpec], saved: &[u8]) -> Result<(), String> {
        let saved: Saved = millpond_core::record::decode(saved).map_err(|error| error.to_string())?;
        self.gate.load(&saved.gate.0).map_err(|error| error.to_string())?;
        self.gate.load_wrong_clocks(&saved.wrong_clocks);
        for (spec, window) in specs.iter().zip(&mut self.slicers) {
            if let Some((_, _, state)) =
                saved.slicers.iter().find(|(name, id, _)| *name == spec.name && *id == identity::of_window(spec))
            {
                window.slicer.load(&state.0).map_err(|error| error.to_string())?;
            }
        }
        self.computer = saved.computer;
        self.rules.load(&saved.rules.0).map_err(|error| error.to_string())
    }
}

/// The batch with the rows of each run sorted by time, unless they are. After a reconnection, clients send a new event
/// ahead of those that they send again. In that order it would raise an alert, and the older ones would end it.
fn in_time_order(batch: &Batch) -> Option<Batch> {
    if batch.runs().iter().all(|run| batch.times[run.rows()].is_sorted()) {
        return None;
    }
    let mut sorted = Batch::empty(batch.shape.clone());
    for run in batch.runs() {
        let mut rows: Vec<usize> = run.rows().collect();
        rows.sort_by_key(|row| batch.times[*row]);
        rows.into_iter().for_each(|row| sorted.push_row_of(batch, batch.device(run), row));
    }
    Some(sorted)
}

/// Devices whose data fails on purpose, so that simulations and tests can observe the effect on others.
#[derive(Clone, Debug, Default)]
pub struct Trips {
    gate: Option<String>,
    windows: Option<String>,
}

impl Trips {
    pub fn of(trace: &dyn Trace) -> Trips {
        Trips { gate: trace.trips("gate"), windows: trace.trips("windows") }
    }
}

fn trip(over: &Option<String>, batch: &Batch) {
    if let Some(device) = over {
        let found = batch.runs().iter().any(|run| batch.device(run) == device);
        assert!(!found, "injected panic: the data of {device} makes its shard fail");
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::{batch::BatchBuilder, value::Value};

    use super::*;

    #[test]
    fn an_event_that_has_overtaken_older_ones_raises_no_alert_of_its_own() {
        let rule = "name = 'hot'\nwhen = { type = 'threshold', metric = 'v', op = '>', value = 80.0 }";
        let settings =
            Settings { rules: vec![toml::from_str(rule).expect("a rule")], ..crate::data_plane::tests::settings(1) };
        let (mut core, mut rows) =
            (ShardCore::new(&settings, &Trips::default()).expect("good settings"), BatchBuilder::default());
        for (at, value) in [(3, 95.0), (1, 20.0), (2, 95.0)] {
            rows.begin("press");
            rows.time(Timestamp(at));
            rows.cell("v", Value::F64(value));
            rows.end();
        }
        let (batch, mut devices, mut out) = (rows.finish().remove(0), Vec::new(), core.outputs());
        core.gate.observe(Timestamp(9), &batch, &mut devices);
        core.apply(&batch, &devices, Timestamp(9), &mut out);
        assert_eq!(out.signals.iter().map(|signal| signal.since).collect::<Vec<_>>(), [Timestamp(2)]);
    }
}
