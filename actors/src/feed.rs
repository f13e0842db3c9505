//! The journals that sinks read: a node's own, or the replicas of a cloud.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    time::Timestamp,
};
use millpond_store::Reader;

use crate::{DataPlane, site::Site};

#[async_trait]
pub trait Feed: Send + Sync + 'static {
    async fn journals(&self) -> Vec<Ready>;

    /// Reports which events a sink no longer needs.
    fn forwarded(&self, _sink: &str, _through: Forwarded) {}
}

/// By journal, the last record of events that a sink has delivered or does not select.
pub type Forwarded = BTreeMap<(Origin, Incarnation), Seq>;

/// By device, the time up to which its events were deleted.
pub type Forgotten = BTreeMap<Arc<str>, Timestamp>;

/// A journal, with the last records that can be forwarded.
#[derive(Clone)]
pub struct Ready {
    pub site: String,
    pub origin: Origin,
    pub incarnation: Incarnation,
    pub reader: Reader,
    /// Of results, which are in causal order.
    pub results: Seq,
    /// Of events, which are final and have no gaps.
    pub raw: Seq,
    /// Events that may still be in the journal, and must not be forwarded.
    pub forgotten: Arc<Forgotten>,
}

struct Own(Ready, Arc<Site>);

#[async_trait]
impl Feed for Own {
    async fn journals(&self) -> Vec<Ready> {
        let (settled, head) = (self.1.settled(), self.1.head());
        vec![Ready { results: head, raw: settled.min(head), ..self.0.clone() }]
    }
}

impl DataPlane {
    /// The node's own journal, under the name of a site.
    pub fn feed(&self, site: &str) -> Arc<dyn Feed> {
        let (origin, incarnation, reader) = (self.opened.origin, self.opened.incarnation, self.reader.clone());
        let ready = Ready {
            site: site.to_owned(),
            origin,
            incarnation,
            reader,
            results: Seq(0),
            raw: Seq(0),
            forgotten: Arc::default(),
        };
        Arc::new(Own(ready, self.site.clone()))
    }
}
