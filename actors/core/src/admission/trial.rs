//! Counts the accepted events that a schema on trial would reject.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Admitted, Gate};
use crate::{batch::Batch, dead_letter::Reason};

/// The counts of one device type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrialCounts {
    /// Accepted events that the schema has checked.
    pub checked: u64,
    /// Those of them that it would reject.
    pub rejected: u64,
    pub reasons: Vec<TrialRejections>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrialRejections {
    #[schemars(with = "String")]
    pub reason: Reason,
    pub count: u64,
    /// The device and the problem of the first one.
    pub device: String,
    pub example: String,
}

impl Gate {
    pub fn has_trials(&self) -> bool {
        self.types.iter().any(|of| of.trial.is_some())
    }

    /// The counts for a batch that was admitted, by position of the device type.
    pub fn try_schemas(&mut self, batch: &Batch, admitted: &Admitted) -> BTreeMap<usize, TrialCounts> {
        let mut all = BTreeMap::<usize, TrialCounts>::new();
        for (run, device) in batch.runs().iter().zip(&admitted.devices) {
            let position = device.device_type as usize;
            let Some(schema) = self.types.get(position).and_then(|of| of.trial) else { continue };
            let plan = self.schemas.plan(&batch.shape, schema);
            let counts = all.entry(position).or_default();
            for row in run.rows().filter(|row| admitted.is_accepted(*row)) {
                counts.checked += 1;
                if let Some((reason, example)) = plan.problem(batch, row) {
                    let device = batch.device(run).to_owned();
                    counts.reject(TrialRejections { reason, count: 1, device, example: example.to_string() });
                }
            }
        }
        all
    }
}

impl TrialCounts {
    pub fn add(&mut self, more: TrialCounts) {
        self.checked += more.checked;
        more.reasons.into_iter().for_each(|rejections| self.reject(rejections));
    }

    fn reject(&mut self, more: TrialRejections) {
        self.rejected += more.count;
        match self.reasons.iter_mut().find(|known| known.reason == more.reason) {
            Some(known) => known.count += more.count,
            None => self.reasons.push(more),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{admission::Policy, batch::BatchBuilder, time::Timestamp, toml_text, value::Value};

    #[test]
    fn a_schema_on_trial_counts_and_rejects_nothing() {
        let types = vec![toml_text::parse("name = 'press'\ndevices = ['press-*']\ntrial = 'next'").unwrap()];
        let schema =
            toml_text::parse("name = 'next'\nversion = 1\nmetrics.oil = { type = 'f64', max = 90.0 }").unwrap();
        let mut gate = Gate::new(Policy::default(), types, vec![schema]).unwrap();
        let mut rows = BatchBuilder::default();
        for (at, (device, oil)) in (1..).zip([("press-1", 60.0), ("press-1", 95.0), ("press-1", 99.0), ("oven", 200.0)])
        {
            rows.begin(device);
            rows.time(Timestamp::from_millis(1_800_000_000_000 + at));
            rows.cell("oil", Value::F64(oil));
            rows.end();
        }
        let mut batch = rows.finish().remove(0);
        let mut admitted = Admitted::default();
        gate.admit(Timestamp::from_millis(1_800_000_000_009), &mut batch, &mut admitted);
        let counts = &gate.try_schemas(&batch, &admitted)[&0];
        assert_eq!((admitted.accepted, counts.checked, counts.rejected), (4, 3, 2));
        assert_eq!(counts.reasons[0].example, "oil is 95, above 90 (schema next v1)");
    }
}
