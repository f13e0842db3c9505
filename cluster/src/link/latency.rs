//! Measures the time from the arrival of this node's events to the cloud's acknowledgement.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::monitoring::latency::{Destination, Latencies, LatencySeries};
use millpond_core::{
    ids::Seq,
    record::{RecordKind, Track},
    time::Timestamp,
};
use millpond_mesh::wire::{Run, Stored};
use parking_lot::Mutex;

pub(super) struct UplinkLatency {
    latencies: Arc<Latencies>,
    series: LatencySeries,
    /// The records of events in flight, with the times of their commits.
    unconfirmed: Mutex<BTreeMap<Seq, Timestamp>>,
}

impl UplinkLatency {
    pub fn new(latencies: &Arc<Latencies>, cloud: &str) -> UplinkLatency {
        let series = latencies.series(Destination::Cloud, cloud);
        UplinkLatency { latencies: latencies.clone(), series, unconfirmed: Mutex::default() }
    }

    pub fn sent(&self, run: &Run) {
        let events = run.records.iter().filter(|record| record.kind == RecordKind::Events);
        self.unconfirmed.lock().extend(events.map(|record| (record.seq, record.hlc.committed_at(0))));
    }

    pub fn stored(&self, stored: &Stored) {
        if stored.track != Track::Raw {
            return;
        }
        let mut unconfirmed = self.unconfirmed.lock();
        while let Some((&record, &committed_at)) = unconfirmed.range(stored.first..).next()
            && record <= stored.last
        {
            self.series.observe(self.latencies.of_record(record, committed_at));
            unconfirmed.remove(&record);
        }
    }
}
