//! Names a shard's noisy devices in the log and in a metric.

use millpond_core::{
    admission::Gate,
    noise::{LOOK_EVERY, Noise},
};
use millpond_env::Mono;
use prometheus::GaugeVec;

const NAMED_MAX: usize = 10;

pub struct NoisyDevices {
    noise: Noise,
    looked_at: Mono,
    named: Vec<String>,
    rates: GaugeVec,
}

impl NoisyDevices {
    pub fn new(now: Mono, rates: GaugeVec) -> NoisyDevices {
        NoisyDevices { noise: Noise::default(), looked_at: now, named: Vec::new(), rates }
    }

    pub fn tick(&mut self, now: Mono, gate: &Gate) {
        if now.since(self.looked_at) < LOOK_EVERY {
            return;
        }
        let elapsed = now.since(std::mem::replace(&mut self.looked_at, now));
        let counts = gate.devices().map(|device| device.accepted + device.duplicates + device.rejected);
        let mut before = std::mem::take(&mut self.named);
        for noisy in self.noise.look(counts, elapsed).into_iter().take(NAMED_MAX) {
            let device = gate.device(noisy.index).name;
            if before.extract_if(.., |name| name == device).next().is_none() {
                let (per_second, usual) = (noisy.per_second.round(), noisy.usual_per_second);
                tracing::warn!(device, per_second, usual, "a device sends far more events than usual");
            }
            self.rates.with_label_values(&[device]).set(noisy.per_second.round().into());
            self.named.push(device.to_owned());
        }
        self.remove(&before);
    }

    fn remove(&self, devices: &[String]) {
        devices.iter().for_each(|device| drop(self.rates.remove_label_values(&[device])));
    }
}

impl Drop for NoisyDevices {
    fn drop(&mut self) {
        self.remove(&self.named);
    }
}
