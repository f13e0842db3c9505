//! A connection at this node.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use millpond_core::{ids::Origin, limits::MQTT_INFLIGHT_OUT_MAX, time::Mono};

use crate::{
    fact::{Author, Connection, Deal, Delivery, State},
    interface::{Answer, Connect, ConnectionId, FromClient, Sending},
    message::{Body, Client},
    stamp::{Stamp, Vector},
};

#[derive(Debug)]
pub struct Local {
    pub id: ConnectionId,
    /// Its current fact.
    pub fact: Arc<Connection>,
    pub stamp: Stamp,
    pub author: Arc<Author>,
    pub is_clean: bool,
    pub receive_max: usize,
    pub claimed_at: Mono,
    /// The client was told that its session is present.
    pub is_resumed: bool,
    /// It is accepted, and its claim is safe.
    pub is_safe: bool,
    pub has_connack: bool,
    /// A retained message shows that the client has had a connection with a greater claim.
    pub is_outranked: bool,
    /// New packets, and whether each gets an answer.
    pub inbox: VecDeque<(FromClient, bool)>,
    /// Those of them that have to wait.
    pub requests: VecDeque<FromClient>,
    /// Two queues, so that neither waits for the other.
    pub answers: VecDeque<(Wait, Answer)>,
    pub deliveries: VecDeque<(Wait, Sending)>,
    /// The caller knows that there is something to take.
    pub is_woken: bool,
    /// By packet identifier.
    pub flights: BTreeMap<u16, Flight>,
    pub sent_deals: SentDeals,
    /// That of the last message of QoS 1.
    pub last_id: u16,
    /// Items that an earlier connection has sent at QoS 1, with their identifiers.
    pub resends: BTreeMap<Stamp, u16>,
    /// Items that an earlier connection has sent at QoS 2, with the fact that keeps their identifier.
    pub reserved: BTreeMap<Stamp, (Stamp, Delivery)>,
    /// Identifiers for which the client was sent a PUBREL in case that it holds them, and from when they may be used.
    pub cleared: BTreeMap<u16, Mono>,
    /// A message waits for one of them.
    pub is_clearing: bool,
    pub replays: VecDeque<Replay>,
    /// The filters for which retained messages are on their way, by packet identifier.
    pub replayed: BTreeMap<u16, Arc<str>>,
    /// The search for retained messages continues with the next take.
    pub is_searching: bool,
    /// Bodies from the disk, by the stamps of their messages.
    pub loaded: BTreeMap<Stamp, Arc<Body>>,
    pub is_loading: bool,
    /// How often the session has advanced since its last cursor.
    pub progress: usize,
}

/// The deals that are on their way to the client. A deputy that takes the client for absent retracts them meanwhile.
#[derive(Debug, Default)]
pub struct SentDeals {
    by_stamp: BTreeMap<Stamp, Arc<Deal>>,
    messages: BTreeSet<(Stamp, Arc<str>)>,
}

impl SentDeals {
    pub fn insert(&mut self, stamp: Stamp, deal: Arc<Deal>) {
        self.messages.insert((deal.message, deal.filter.clone()));
        self.by_stamp.insert(stamp, deal);
    }

    pub fn remove(&mut self, stamp: Stamp) -> Option<Arc<Deal>> {
        self.by_stamp.remove(&stamp).inspect(|deal| _ = self.messages.remove(&(deal.message, deal.filter.clone())))
    }

    pub fn has(&self, message: Stamp, filter: &Arc<str>) -> bool {
        self.messages.contains(&(message, filter.clone()))
    }
}

/// A new subscription whose retained messages are not all sent.
#[derive(Debug)]
pub struct Replay {
    pub filter: Arc<str>,
    /// The last topic that is done.
    pub done: Option<Arc<str>>,
    /// What the node had then. Waiting messages within it come first, and a later one takes its place.
    pub after: Arc<Vector>,
    /// The same for the retained messages that only this node has.
    pub changes: u64,
}

/// What a packet waits for.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    pub stamp: Stamp,
    /// Until then, it must be on this disk.
    pub for_disk_until: Mono,
    pub needs_copies: bool,
    /// Until then, all peers that are up must have it.
    pub for_all_until: Mono,
}

/// A packet that waits for PUBACK, PUBREC or PUBCOMP.
#[derive(Clone, Copy, Debug)]
pub enum Flight {
    /// One of QoS 1, or one of QoS 2 in a session that ends with the connection. Only a fact has an item.
    Unacknowledged {
        item: Option<Stamp>,
        qos: u8,
    },
    /// The second step of the latter.
    Released,
    /// These two have their fact.
    Unreceived(Stamp, Delivery),
    Uncompleted(Stamp, Delivery),
}

impl Wait {
    pub const NONE: Wait = Wait {
        stamp: Stamp::imported(0, Origin([0; _])),
        for_disk_until: Mono(0),
        needs_copies: false,
        for_all_until: Mono(0),
    };

    /// For a fact that is lasting.
    pub fn for_disk(stamp: Stamp) -> Wait {
        Wait { stamp, for_disk_until: Mono(u64::MAX), ..Wait::NONE }
    }
}

impl Local {
    pub fn new(id: ConnectionId, fact: Arc<Connection>, connect: &Connect, now: Mono) -> Local {
        Local {
            id,
            stamp: fact.claim,
            author: Arc::new(Author { client: fact.client.clone(), claim: fact.claim, is_will: false }),
            fact,
            is_clean: connect.clean,
            receive_max: usize::from(connect.receive_max).min(MQTT_INFLIGHT_OUT_MAX),
            claimed_at: now,
            is_resumed: false,
            is_safe: false,
            has_connack: false,
            is_outranked: false,
            inbox: VecDeque::new(),
            requests: VecDeque::new(),
            answers: VecDeque::new(),
            deliveries: VecDeque::new(),
            is_woken: false,
            flights: BTreeMap::new(),
            last_id: 0,
            sent_deals: SentDeals::default(),
            resends: BTreeMap::new(),
            reserved: BTreeMap::new(),
            cleared: BTreeMap::new(),
            is_clearing: false,
            replays: VecDeque::new(),
            replayed: BTreeMap::new(),
            is_searching: false,
            loaded: BTreeMap::new(),
            is_loading: false,
            progress: 0,
        }
    }

    pub fn client(&self) -> &Client {
        &self.fact.client
    }

    /// Whether a new message may have this packet identifier.
    pub fn is_free(&self, id: u16) -> bool {
        !self.uses(id) && !self.resends.values().any(|resent| *resent == id)
    }

    pub fn is_accepted(&self) -> bool {
        self.fact.state == State::Open
    }

    /// Whether it may get messages above QoS 0.
    pub fn may_receive(&self) -> bool {
        self.flights.len() < self.receive_max && (self.is_safe || !self.fact.is_persistent())
    }

    pub fn uses(&self, id: u16) -> bool {
        self.flights.contains_key(&id) || self.reserved.values().any(|(_, reserved)| reserved.id == id)
    }
}
