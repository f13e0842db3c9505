//! Queues the events of a recording for their connections, each at its time.

use std::{collections::BTreeSet, sync::Arc};

use millpond_core::{time::Span, value::Quality};
use millpond_env::Env;

use super::{Controls, Floor, Item, profile::DeviceProfile, true_time};
use crate::{
    recording::{RecordedEvent, Recording},
    scenario::FleetSpec,
    witness::Sent,
};

/// How often silent devices check whether they can go on.
const PAUSE: Span = Span::from_millis(500);

pub(super) struct Replay {
    pub env: Env,
    pub floor: Floor,
    pub spec: FleetSpec,
    /// The metrics whose values the checkers need.
    pub judged: BTreeSet<String>,
    pub controls: Arc<Controls>,
}

impl Replay {
    pub async fn run(self, recording: Arc<Recording>, duration: Span) {
        let Replay { env, floor, spec, controls, .. } = &self;
        let profile = Arc::new(DeviceProfile::named(spec, recording.devices()));
        for queue in &controls.lines {
            let _ = queue.profile.set(profile.clone());
        }
        let add = |name: &Arc<str>| floor.with_witness(|witness| witness.add(name, &spec.node, &spec.name));
        let devices: Vec<u32> = profile.names.iter().map(add).collect();
        let end = env.wall().saturating_add(duration);
        let within = recording.events().partition_point(|event| event.time < end);
        let mut events = recording.events()[..within].iter().peekable();
        let mut held: Vec<(usize, Item)> = Vec::new();
        loop {
            while let Some(event) = events.next_if(|event| event.time <= env.wall()) {
                let machine = profile.names.binary_search(&event.device).expect("the names are those of the recording");
                held.push((machine, self.measure(event, devices[machine], machine)));
            }
            let silenced = controls.state().silenced * devices.len() as f64;
            for (machine, item) in held.extract_if(.., |(machine, _)| *machine as f64 >= silenced) {
                controls.lines[machine % controls.lines.len()].push(item);
            }
            let pause = match events.peek() {
                Some(next) => next.time.since(env.wall()).max(Span(spec.gather.0 / 8)),
                None if held.is_empty() => return,
                None => PAUSE,
            };
            tokio::select! {
                biased;
                () = controls.changed.notified() => {}
                () = env.sleep(pause) => {}
            }
        }
    }

    fn measure(&self, event: &RecordedEvent, device: u32, machine: usize) -> Item {
        let sent = Sent { stamp: event.time, measured: true_time(&self.env), acked: Sent::NEVER, digest: Sent::ANY };
        let seq = self.floor.with_witness(|witness| {
            let known = &mut witness.devices[device as usize];
            let seq = known.readings.len() as u64 + 1;
            let metrics = if known.metric.is_none() || !self.judged.is_empty() { event.metrics() } else { Vec::new() };
            let numbers = || metrics.iter().filter_map(|(name, value)| Some((name, value.as_f64()?)));
            known.metric = known.metric.take().or_else(|| numbers().next().map(|(name, _)| name.clone()));
            witness.measured(device, seq, sent);
            for metric in &self.judged {
                let value = numbers().find(|(name, _)| *name == metric && event.quality != Quality::Bad);
                witness.values.entry((device, metric.clone())).or_default().push(value.map(|(_, value)| value));
            }
            seq
        });
        let number = if self.spec.unnumbered { String::new() } else { format!(",\"seq\":{seq}") };
        Item::Reading { device, machine, seq, members: event.members() + &number }
    }
}
