//! A subscriber within the node.

use std::{
    collections::VecDeque,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use millpond_client::mqtt::codec::SubscribeOptions;
use millpond_env::Env;
use millpond_query::budget::NODE;

use super::{Attach, Attached, Broker, Message, Sending};

/// Gets messages with QoS 0 until it is dropped. It is listed among the clients.
pub struct Inbox {
    env: Env,
    broker: Arc<Broker>,
    attached: Attached,
    taken: VecDeque<Sending>,
}

impl Inbox {
    /// `None` when the broker has too many sessions. `filter` must be valid, and `name` unique.
    pub fn open(env: &Env, broker: &Arc<Broker>, name: &str, filter: &str) -> Option<Inbox> {
        let attached = broker.attach(Attach {
            client_id: name.into(),
            login: NODE.into(),
            earlier_login: None,
            peer: SocketAddr::new(Ipv4Addr::LOCALHOST.into(), 0),
            clean: true,
            expiry_s: 0,
            keep_alive_s: 0,
            receive_max: u16::MAX,
            will: None,
        })?;
        let inbox = Inbox { env: env.clone(), broker: broker.clone(), attached, taken: VecDeque::new() };
        let Attached { session, epoch, .. } = &inbox.attached;
        broker.subscribe(session, *epoch, filter, SubscribeOptions::default(), 0, &mut Vec::new()).ok()?;
        Some(inbox)
    }

    /// Loses nothing when it is cancelled.
    pub async fn next(&mut self) -> Arc<Message> {
        let Attached { session, epoch, signal, .. } = &self.attached;
        loop {
            while let Some(sending) = self.taken.pop_front() {
                if let Sending::Publish { outgoing, .. } = sending {
                    return outgoing.message;
                }
            }
            let mut more = Vec::new();
            self.broker.take(session, *epoch, self.env.now(), 64 << 10, &mut more);
            self.taken = more.into();
            if self.taken.is_empty() {
                std::future::poll_fn(|cx| signal.poll(cx)).await;
            }
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.broker.detach(&self.attached.session, self.attached.epoch, true, None, self.env.now());
    }
}
