//! Records the order in which a cloud node publishes the results of sites.

use std::sync::Arc;

use millpond_cloud::Consumer;
use millpond_core::{epoch::EpochId, record::RecordKind, window::decode_panes};
use millpond_macros::boxed_async;
use millpond_mesh::{replication::JournalId, wire::Record};
use parking_lot::Mutex;

use crate::evidence::{PublishedRecord, PublishedResults};

/// The published results, across restarts.
#[derive(Clone, Default)]
pub struct Listener(Arc<Mutex<Vec<PublishedResults>>>);

impl Listener {
    /// A consumer for one process. `boot` counts the node's boots and lost disks.
    pub fn of_boot(&self, boot: (u32, u32)) -> Arc<dyn Consumer> {
        Arc::new(OfBoot { boot, given: self.0.clone() })
    }

    pub fn take(&self) -> Vec<PublishedResults> {
        std::mem::take(&mut self.0.lock())
    }
}

struct OfBoot {
    boot: (u32, u32),
    given: Arc<Mutex<Vec<PublishedResults>>>,
}

#[boxed_async]
impl Consumer for OfBoot {
    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        let records =
            records.iter().map(|record| PublishedRecord { seq: record.seq.0, of: lives_of(record) }).collect();
        let journal_id = (journal_id.origin, journal_id.incarnation);
        let given = PublishedResults { boot: self.boot, site: site.to_owned(), journal_id, records };
        self.given.lock().push(given);
    }
}

/// The journals on whose behalf a record was written, and the last record that was known of each.
fn lives_of(record: &Record) -> Vec<(crate::evidence::JournalId, u64, Option<EpochId>)> {
    if record.kind != RecordKind::Panes {
        return Vec::new();
    }
    let panes = decode_panes(&record.payload).unwrap_or_default();
    let of = panes.iter().filter_map(|pane| pane.of.as_ref());
    let mut journal_ids: Vec<_> = of.map(|of| ((of.origin, of.incarnation), of.through.0, of.epoch)).collect();
    journal_ids.sort_unstable();
    journal_ids.dedup();
    journal_ids
}
