//! The spans of deliveries on one stream, at either end of it.

use std::sync::Arc;

use millpond_actors::monitoring::traces::{OpenSpan, Step, Tracer, WAITING_MAX};
use millpond_core::{ids::Seq, trace::TraceContext};
use millpond_link::uplink::{Lane, Receipt, Sent};
use parking_lot::Mutex;

/// Spans end with the acknowledgement of their delivery, or as interrupted with the stream.
pub struct DeliverySpans {
    tracer: Option<Arc<Tracer>>,
    /// The site at the other end.
    peer: String,
    lane: Lane,
    /// With the first record of their delivery.
    open: Mutex<Vec<(Seq, OpenSpan)>>,
}

impl DeliverySpans {
    pub fn new(tracer: Option<Arc<Tracer>>, peer: &str, lane: Lane) -> DeliverySpans {
        DeliverySpans { tracer, peer: peer.to_owned(), lane, open: Mutex::default() }
    }

    /// At a site: continues the traces of the records, and adds them to the delivery.
    pub fn send(&self, sent: &mut Sent) {
        let Some(tracer) = &self.tracer else { return };
        let parents = sent.run.records.iter().flat_map(|record| tracer.of_record(record.seq));
        sent.traces = parents.filter_map(|parent| self.start(Step::Deliver, parent.context, sent)).collect();
    }

    /// In the cloud: continues the traces of a delivery.
    pub fn receive(&self, sent: &Sent) {
        for parent in sent.traces.iter().take(WAITING_MAX) {
            self.start(Step::Store, *parent, sent);
        }
    }

    pub fn end(&self, receipt: &Receipt) {
        let mut open = self.open.lock();
        match receipt {
            Receipt::Stored(stored) => {
                open.extract_if(.., |(first, _)| *first == stored.first).for_each(|(_, span)| span.end(Ok(())));
            }
            Receipt::Refused { why } => open.drain(..).for_each(|(_, span)| span.end(Err(why))),
            Receipt::Taken { .. } => {}
        }
    }

    fn start(&self, step: Step, parent: TraceContext, sent: &Sent) -> Option<TraceContext> {
        let mut open = self.open.lock();
        let tracer = self.tracer.as_ref().filter(|_| open.len() < WAITING_MAX)?;
        let span = tracer
            .span(step, Some(parent))
            .text("millpond.peer", &self.peer)
            .text("millpond.lane", self.lane.name())
            .number("millpond.records", sent.run.records.len() as u64);
        let context = span.context();
        open.push((sent.run.first, span));
        Some(context)
    }
}
