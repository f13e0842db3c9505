//! Holds acknowledgements back until the mesh confirms that the site has the records (`ack = "site"` and `"auto"`).

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use millpond_core::ids::Seq;
use parking_lot::Mutex;

use crate::{ingest::ingress::Ticket, pipeline::shard::gather::Counts, settings::Ack};

#[derive(Debug)]
pub struct PendingAcks {
    awaits_site: AtomicBool,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    /// The required number of other nodes has all records up to this one.
    confirmed: Seq,
    /// No acknowledgement waits for the records up to this one. It is higher while the node continues without its peers.
    released: Seq,
    /// Tickets that wait for the record with this number to be confirmed.
    tickets: VecDeque<(Seq, Arc<Ticket>, Counts)>,
}

impl PendingAcks {
    pub(crate) fn new(ack: Ack) -> PendingAcks {
        PendingAcks { awaits_site: (ack != Ack::Local).into(), waiting: Mutex::default() }
    }

    /// Whether later submissions wait for the site.
    pub fn wait(&self, awaits_site: bool) {
        self.awaits_site.store(awaits_site, Ordering::Release);
    }

    /// A part of a submission whose records end at `through` is on this node's disk. Reports it to the ticket,
    /// immediately or when the site has the records too.
    pub(crate) fn stored(&self, through: Seq, ticket: Arc<Ticket>, counts: Counts) {
        if self.awaits_site.load(Ordering::Acquire) && !ticket.is_polled {
            let mut waiting = self.waiting.lock();
            if waiting.released < through {
                waiting.tickets.push_back((through, ticket, counts));
                return;
            }
        }
        ticket.stored(counts);
    }

    /// Reports that the required number of other nodes has all records up to `head`.
    pub fn confirm(&self, head: Seq) {
        let mut waiting = self.waiting.lock();
        waiting.confirmed = waiting.confirmed.max(head);
        drop(waiting);
        self.release(head);
    }

    /// Acknowledges the records up to `head`.
    pub fn release(&self, head: Seq) {
        let done: VecDeque<(Seq, Arc<Ticket>, Counts)> = {
            let mut waiting = self.waiting.lock();
            waiting.released = waiting.released.max(head);
            // Each shard reports its tickets in the order of the journal, but the shards are not synchronized.
            let (done, left) =
                std::mem::take(&mut waiting.tickets).into_iter().partition(|(through, ..)| *through <= head);
            waiting.tickets = left;
            done
        };
        done.into_iter().for_each(|(_, ticket, counts)| ticket.stored(counts));
    }

    /// The required number of other nodes has all records up to this one.
    pub fn confirmed(&self) -> Seq {
        self.waiting.lock().confirmed
    }

    /// The events up to this record count as stored. `None` when the node's own disk is enough.
    pub fn released(&self) -> Option<Seq> {
        self.awaits_site.load(Ordering::Acquire).then(|| self.waiting.lock().released)
    }

    /// Number of submissions that wait for the site's confirmation.
    pub fn unconfirmed(&self) -> usize {
        self.waiting.lock().tickets.len()
    }
}
