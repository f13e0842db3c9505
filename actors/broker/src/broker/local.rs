//! A connection at this node.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use millpond_core::time::Mono;

use crate::{
    fact::{Author, Client, Connection, Delivery, State},
    interface::{Connect, ConnectionId, FromClient, ToClient},
    stamp::{Stamp, Vector},
};

#[derive(Debug)]
pub struct Local {
    pub id: ConnectionId,
    /// Its current fact.
    pub fact: Arc<Connection>,
    pub stamp: Stamp,
    pub is_clean: bool,
    pub receive_max: usize,
    pub claimed_at: Mono,
    /// The client was told that its session is present.
    pub is_resumed: bool,
    /// It is accepted, and its claim is safe.
    pub is_safe: bool,
    /// A retained message shows that the client has had a connection with a greater claim.
    pub is_outranked: bool,
    pub inbox: VecDeque<FromClient>,
    /// Two queues, so that neither waits for the other.
    pub answers: VecDeque<(Wait, ToClient)>,
    pub deliveries: VecDeque<(Wait, ToClient)>,
    /// By packet identifier.
    pub flights: BTreeMap<u16, Flight>,
    /// Items that an earlier connection has sent at QoS 2, with the fact that keeps their identifier.
    pub reserved: BTreeMap<Stamp, (Stamp, Delivery)>,
    /// Identifiers that the client is known not to hold.
    pub cleared: BTreeSet<u16>,
    pub replays: VecDeque<Replay>,
    /// The session is further than its cursors say.
    pub has_progress: bool,
    has_connack: bool,
}

/// A topic whose retained message is to be sent for a new subscription.
#[derive(Debug)]
pub struct Replay {
    pub topic: Arc<str>,
    pub qos: u8,
    /// What the node had then. Waiting messages within it come first, and a later one takes its place.
    pub after: Arc<Vector>,
}

/// What a packet waits for.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// It must be on this disk.
    pub stamp: Stamp,
    pub needs_copies: bool,
    /// Until then, all peers that are up must have it.
    pub for_all_until: Mono,
}

/// A packet that waits for PUBACK, PUBREC or PUBCOMP.
#[derive(Clone, Copy, Debug)]
pub enum Flight {
    /// `None` for a retained message.
    Unacknowledged {
        item: Option<Stamp>,
    },
    /// These two have their fact.
    Unreceived(Stamp, Delivery),
    Uncompleted(Stamp, Delivery),
}

impl Local {
    pub fn new(id: ConnectionId, fact: Arc<Connection>, connect: &Connect, now: Mono) -> Local {
        Local {
            id,
            stamp: fact.claim,
            fact,
            is_clean: connect.clean,
            receive_max: usize::from(connect.receive_max),
            claimed_at: now,
            is_resumed: false,
            is_safe: false,
            is_outranked: false,
            inbox: VecDeque::new(),
            answers: VecDeque::new(),
            deliveries: VecDeque::new(),
            flights: BTreeMap::new(),
            reserved: BTreeMap::new(),
            cleared: BTreeSet::new(),
            replays: VecDeque::new(),
            has_progress: false,
            has_connack: false,
        }
    }

    pub fn client(&self) -> &Client {
        &self.fact.client
    }

    pub fn author(&self) -> Author {
        Author { client: self.client().clone(), claim: self.fact.claim, is_will: false }
    }

    pub fn is_accepted(&self) -> bool {
        self.fact.state == State::Open
    }

    pub fn is_waiting(&self) -> bool {
        !self.is_safe || !self.answers.is_empty() || !self.deliveries.is_empty()
    }

    pub fn has_connack(&self) -> bool {
        self.has_connack
    }

    pub fn uses(&self, id: u16) -> bool {
        self.flights.contains_key(&id) || self.reserved.values().any(|(_, reserved)| reserved.id == id)
    }

    /// The packets that may leave. CONNACK is the first.
    pub fn take_due(&mut self, is_over: impl Fn(&Wait) -> bool) -> Vec<ToClient> {
        let mut due = Vec::new();
        for queue in [&mut self.answers, &mut self.deliveries] {
            while queue.front().is_some_and(|(wait, _)| is_over(wait)) {
                due.extend(queue.pop_front().map(|(_, packet)| packet));
            }
            self.has_connack |= !due.is_empty();
            if !self.has_connack {
                break;
            }
        }
        due
    }
}

impl Wait {
    pub fn written(stamp: Stamp) -> Wait {
        Wait { stamp, needs_copies: false, for_all_until: Mono(0) }
    }

    pub fn safe(stamp: Stamp) -> Wait {
        Wait { needs_copies: true, ..Wait::written(stamp) }
    }
}
