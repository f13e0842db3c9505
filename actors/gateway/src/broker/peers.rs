//! Exchanges facts and forwarded messages with the brokers of other nodes. Each peer gets one frame at a time.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use millpond_api::broker::{BrokerLink, BrokerPeers, SiteBroker};
use millpond_broker::{
    Forward, Input, Site, Sync,
    wire::{self, Sender},
};
use millpond_core::{ids::Origin, time::Span};

use super::{
    Broker,
    hub::{Hub, State},
};

/// How long a peer may take for a frame.
const PATIENCE: Span = Span::from_secs(10);
/// The size of the forwarded messages that wait for a peer, and of those in one frame.
const FORWARDS_BYTES_MAX: usize = 8 << 20;
const FRAME_BYTES: usize = 256 << 10;
/// What a forwarded message takes besides its content, and each of its clients.
const FORWARD_BYTES: usize = 128;

/// What waits for a peer.
#[derive(Default)]
pub(super) struct Outbox {
    link: Option<Arc<dyn BrokerLink>>,
    pub sync: Option<Sync>,
    forwards: VecDeque<Forward>,
    bytes: usize,
    /// A task empties it.
    is_served: bool,
}

fn bytes_of(forward: &Forward) -> usize {
    forward.message.bytes() + FORWARD_BYTES * (1 + forward.clients.len())
}

impl Outbox {
    pub fn is_idle(&self) -> bool {
        !self.is_served
    }

    /// Returns `false` when the peer is too far behind.
    pub fn add(&mut self, forward: Forward) -> bool {
        let fits = self.bytes < FORWARDS_BYTES_MAX;
        if fits {
            self.bytes += bytes_of(&forward);
            self.forwards.push_back(forward);
        }
        fits
    }

    fn take_forwards(&mut self) -> Vec<Forward> {
        let until = self.bytes.saturating_sub(FRAME_BYTES);
        let mut taken = Vec::new();
        while self.bytes > until
            && let Some(forward) = self.forwards.pop_front()
        {
            self.bytes -= bytes_of(&forward);
            taken.push(forward);
        }
        taken
    }
}

impl Hub {
    pub(super) fn send(self: &Arc<Hub>, state: &mut State, peer: Origin, add: impl FnOnce(&mut Outbox)) {
        let outbox = state.outboxes.entry(peer).or_default();
        add(outbox);
        if !std::mem::replace(&mut outbox.is_served, true) {
            self.spawn(self.clone().serve(peer));
        }
    }

    async fn serve(self: Arc<Hub>, peer: Origin) {
        let mut sender: Option<Sender> = None;
        loop {
            let (link, forwards) = {
                let mut state = self.state.lock();
                let Some(outbox) = state.outboxes.get_mut(&peer) else { return };
                sender = sender.or_else(|| outbox.sync.take().map(Sender::new));
                if sender.is_none() && outbox.forwards.is_empty() {
                    outbox.is_served = false;
                    return self.progress.notify_waiters();
                }
                (outbox.link.clone(), outbox.take_forwards())
            };
            let is_readable = match &mut sender {
                Some(sender) => self.supply(sender).await,
                None => false,
            };
            let frame = match sender.as_mut().filter(|_| is_readable) {
                Some(sender) => sender.next_frame(forwards, self.env.now()),
                None => wire::forwarded(forwards, self.env.now()),
            };
            let has_arrived = match link {
                Some(link) => link.send(frame, PATIENCE).await && is_readable,
                None => false,
            };
            if sender.take_if(|sender| sender.is_done() || !has_arrived).is_some() {
                self.handle(Input::Sent { peer, has_arrived });
            }
        }
    }

    /// Reads the bodies that the next frame needs. Returns `false` when one is missing.
    async fn supply(self: &Arc<Hub>, sender: &mut Sender) -> bool {
        let lacking = sender.lacking();
        if lacking.is_empty() {
            return true;
        }
        let Ok(bodies) = self.bodies(&lacking, usize::MAX).await else { return false };
        let is_complete = bodies.len() == lacking.len();
        sender.supply(bodies);
        is_complete
    }
}

impl SiteBroker for Broker {
    fn is_shared(&self) -> bool {
        self.hub().is_some_and(|hub| !hub.is_separate)
    }

    fn linked(&self, peer: Origin, link: Arc<dyn BrokerLink>) {
        if let Some(hub) = self.hub().filter(|hub| !hub.stopped.is_cancelled()) {
            hub.state.lock().outboxes.entry(peer).or_default().link = Some(link);
        }
    }

    fn review(&self, peers: BrokerPeers) {
        let Some(hub) = self.hub() else { return };
        let BrokerPeers { members, up, copies, always_waits, absent } = peers;
        let site = if hub.is_separate { Site::default() } else { Site { members, up, copies, always_waits } };
        hub.review_copies(&site, &absent);
        if hub.state.lock().site.as_ref() == Some(&site) {
            return;
        }
        hub.receivers.lock().retain(|peer, _| site.up.contains(peer));
        hub.act(|state, time| {
            state.site = Some(site.clone());
            state.machine.handle(time, Input::Site(site));
        });
    }

    fn receive(&self, peer: Origin, frame: &Bytes) -> bool {
        let Some(hub) = self.hub().filter(|hub| !hub.stopped.is_cancelled()) else { return false };
        let mut receiver = hub.receivers.lock().remove(&peer).unwrap_or_default();
        let inputs = receiver.receive(frame, hub.env.now());
        hub.receivers.lock().insert(peer, receiver);
        let Ok(inputs) = inputs else { return false };
        hub.act(|state, time| {
            let is_member = state.site.as_ref().is_some_and(|site| site.members.contains(&peer));
            let mut is_taken = is_member;
            for input in inputs.into_iter().filter(|_| is_member) {
                if let Input::Sync(sync) = &input {
                    is_taken = sync.sender() == peer && !state.machine.is_congested();
                }
                if is_taken {
                    state.machine.handle(time, input);
                }
            }
            is_taken
        })
    }
}
