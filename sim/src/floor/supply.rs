//! Takes the readings of a fleet's machines on time, applies its `Mischief`, and queues each for its connection.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    rule::Condition,
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_node::config::Config;
use rand::RngExt;

use super::{Controls, Floor, Item, Queue, profile::DeviceProfile};
use crate::{
    fleet::{
        Clocks, Delivery, DeliveryFaults, DirtyCounters, FaultKind, Fleet, FleetSpec as Machines, Mischief,
        PlannedFault, Reading,
    },
    scenario::FleetSpec,
    witness::Sent,
    world::{clock::epoch, core::Instant},
};

/// How long devices pause measuring when their connection's queue is full.
const FULL_PAUSE: Span = Span::from_millis(500);

/// By machine and number of a reading: the metrics that are not sent, because they have not changed.
type Omitted = BTreeMap<(u32, u64), Vec<String>>;

fn omitted_of<'a>(omitted: &'a Omitted, reading: &Reading) -> &'a [String] {
    omitted.get(&(reading.machine, reading.seq)).map_or(&[], Vec::as_slice)
}

pub(super) async fn supply(
    env: Env,
    floor: Floor,
    spec: FleetSpec,
    config: Arc<Config>,
    seed: u64,
    controls: Arc<Controls>,
) {
    let queues = &controls.lines;
    let seed = seed ^ millpond_core::ids::device_hash(&spec.name);
    let start = env.wall();
    let mut fleet = Fleet::new(seed, machines(&spec, start));
    let profile = DeviceProfile::new(&spec, &config, fleet.machines().map(|(name, _, _)| name.into()).collect());
    let profile = Arc::new(profile);
    for queue in queues {
        let _ = queue.profile.set(profile.clone());
    }
    let add = |name: &Arc<str>| floor.with_witness(|witness| witness.add(name, &spec.node, &spec.name));
    let devices: Vec<u32> = profile.names.iter().map(add).collect();
    let judged = judged(&config);
    let mut trouble = DeliveryFaults::new(seed, mischief(&spec));
    let mut dirt = DirtyCounters::new(seed, spec.dirt);
    let mut rng = env.rng(&format!("future/{}", spec.name));
    // A gateway that collects readings need not wake up for each one.
    let pause_min = Span((spec.gather.0 / 8).max(1));
    let (mut readings, mut deliveries, mut held) = (Vec::new(), Vec::new(), Vec::new());
    let mut last = BTreeMap::<u32, Reading>::new();
    let mut omitted = Omitted::new();
    loop {
        let super::FleetState { silenced: share, stopped: stop } = controls.state();
        let now = env.wall();
        let full = queues.iter().any(|queue| queue.waiting.lock().len() >= spec.keep as usize);
        if !stop && !full {
            fleet.step(now, &mut readings);
        }
        for reading in &mut readings {
            dirt.spoil(reading);
            if spec.mischief.future > 0.0 && rng.random_bool(spec.mischief.future) {
                reading.ts = reading.ts.saturating_add(spec.mischief.future_by);
            }
            if let Some(before) = spec.on_change.then(|| last.insert(reading.machine, reading.clone())).flatten() {
                omitted.insert((reading.machine, reading.seq), profile.unchanged(reading, &before));
            }
            let sent = Sent {
                stamp: reading.ts,
                measured: Instant(reading.at.since(epoch()).0.max(0) as u64),
                acked: Sent::NEVER,
                digest: profile.digest(reading, omitted_of(&omitted, reading)),
            };
            let device = devices[reading.machine as usize];
            floor.with_witness(|witness| {
                witness.measured(device, reading.seq, sent);
                if reading.seq == 1 {
                    witness.devices[device as usize].metric = profile.first_number(reading);
                }
                for metric in &judged {
                    let values = witness.values.entry((device, (*metric).to_owned())).or_default();
                    values.push(profile.number(reading, metric));
                }
            });
        }
        trouble.pass(now, &mut readings, &mut deliveries);
        // A silent device buffers what it would have sent.
        held.append(&mut deliveries);
        let silent =
            |delivery: &Delivery| machine_of(delivery).is_some_and(|at| f64::from(at) < share * devices.len() as f64);
        for delivery in std::mem::take(&mut held) {
            if silent(&delivery) {
                held.push(delivery);
            } else {
                hand_over(delivery, &fleet, (&profile, &omitted), &devices, queues);
            }
        }
        let next =
            if stop { trouble.next_due() } else { [fleet.next_due(), trouble.next_due()].into_iter().flatten().min() };
        let pause = match next {
            _ if full && !stop => FULL_PAUSE,
            Some(at) => at.since(now).max(pause_min),
            None if held.is_empty() => return,
            None => Span::from_secs(1),
        };
        tokio::select! {
            biased;
            () = controls.changed.notified() => {}
            () = env.sleep(pause) => {}
        }
    }
}

/// The metrics for which a node with peers has a threshold.
pub(super) fn judged(config: &Config) -> BTreeSet<&str> {
    let rules = config.rules.iter().filter(|_| !config.site.seeds.is_empty());
    let metrics = rules.filter_map(|rule| match &rule.when {
        Condition::Threshold { metric, .. } => Some(metric.as_str()),
        _ => None,
    });
    metrics.collect()
}

fn machine_of(delivery: &Delivery) -> Option<u32> {
    match delivery {
        Delivery::Reading(reading) => Some(reading.machine),
        Delivery::Malformed { .. } => None,
    }
}

fn hand_over(
    delivery: Delivery,
    fleet: &Fleet,
    (profile, omitted): (&DeviceProfile, &Omitted),
    devices: &[u32],
    queues: &[Arc<Queue>],
) {
    let (machine, item) = match delivery {
        Delivery::Reading(reading) => {
            let at = reading.machine as usize;
            let members = profile.members(&reading, omitted_of(omitted, &reading));
            (at, Item::Reading { device: devices[at], machine: at, seq: reading.seq, members })
        }
        Delivery::Malformed { device, payload } => {
            let at = fleet.machines().position(|(name, _, _)| *name == *device).unwrap_or(0);
            (at, Item::Malformed { topic: format!("devices/{}/telemetry", profile.names[at]), payload })
        }
    };
    queues[machine % queues.len()].push(item);
}

fn machines(spec: &FleetSpec, start: Timestamp) -> Machines {
    let planned = spec.breaks.iter().map(|planned| PlannedFault {
        device: own_name(spec, &planned.device),
        kind: match &*planned.fault {
            "leak" => FaultKind::Leak,
            "jam" => FaultKind::Jam,
            _ => FaultKind::BearingWear,
        },
        at: planned.at,
        repaired: planned.repaired,
        ramp: Span::from_secs(4),
    });
    Machines {
        prefix: if spec.name == "floor" { String::new() } else { format!("{}-", spec.name) },
        start,
        period: spec.every,
        jitter: 0.02,
        planned: planned.collect(),
        clocks: Clocks {
            offset_max: spec.mischief.clock_offset,
            behind: spec.mischief.clock_behind,
            drift_ppm_max: spec.mischief.clock_drift_ppm,
            resolution: Span::from_millis(1),
        },
        ..match spec.device_type {
            None => Machines::mixed(spec.devices),
            Some(_) => {
                Machines { presses: spec.devices, ovens: 0, conveyors: 0, compressors: 0, ..Machines::default() }
            }
        }
    }
}

/// In a fleet with a configured device type, the machine with the same number breaks.
fn own_name(spec: &FleetSpec, device: &str) -> String {
    let digits = device.len() - device.bytes().rev().take_while(u8::is_ascii_digit).count();
    let number: u32 = device[digits..].parse().unwrap_or(1);
    let prefix = if spec.name == "floor" { String::new() } else { format!("{}-", spec.name) };
    match spec.device_type {
        None => device.to_owned(),
        Some(_) => format!("{prefix}press-{number:04}"),
    }
}

fn mischief(spec: &FleetSpec) -> Mischief {
    let knobs = &spec.mischief;
    Mischief {
        duplicate: knobs.duplicate,
        disorder: knobs.disorder,
        delay_max: knobs.delay,
        silence: knobs.silence,
        silence_max: knobs.silence_max,
        malformed: knobs.malformed,
    }
}
