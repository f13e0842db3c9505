//! What a connection holds of the broker.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures_util::task::AtomicWaker;
use millpond_broker::{Answer, Caller, Client, Closing, Connect, ConnectionId, Farewell, FromClient, Input, Sending};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::{Broker, hub::Hub};

/// It must be given back with [`leave`](Self::leave).
pub struct Line {
    hub: Arc<Hub>,
    id: ConnectionId,
    pub client: Client,
    mailbox: Arc<Mailbox>,
}

/// What the broker has said to a connection.
#[derive(Debug, Default)]
pub struct Mail {
    pub answers: VecDeque<Answer>,
    /// After this it says nothing more.
    pub closing: Option<Closing>,
}

/// Wakes the one task that serves a connection.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    mail: Mutex<Mail>,
    has_mail: AtomicBool,
    is_stirred: AtomicBool,
    waker: AtomicWaker,
}

impl Mailbox {
    pub fn answer(&self, answer: Answer) {
        self.mail.lock().answers.push_back(answer);
        self.raise(&self.has_mail);
    }

    pub fn close(&self, why: Closing) {
        self.mail.lock().closing = Some(why);
        self.raise(&self.has_mail);
    }

    pub fn stir(&self) {
        self.raise(&self.is_stirred);
    }

    fn raise(&self, flag: &AtomicBool) {
        if !flag.swap(true, Ordering::AcqRel) {
            self.waker.wake();
        }
    }
}

impl Broker {
    /// The session of a login. Before version 0.3.0 a session belonged to a name; the login may continue one of `name`.
    pub(crate) fn client_for(&self, id: &Arc<str>, login: &Arc<str>, name: Option<&Arc<str>>) -> Client {
        self.look(|machine| Some(machine.client_for(id, login, name)))
            .unwrap_or_else(|| Client::new(id.clone(), login.clone()))
    }

    /// The first mail says whether the client gets in. Also returns an open connection with the same client id: one from
    /// another address or user, if there is any. `None` when the broker is not open.
    pub(crate) fn connect(&self, connect: Connect) -> Option<(Line, Option<Caller>)> {
        let hub = self.hub()?;
        let mailbox = Arc::<Mailbox>::default();
        let client = connect.client.clone();
        let (id, rival) = hub.act(|state, time| {
            let rival = state.machine.callers(client.id()).into_iter().min_by_key(|of| of.resembles(&connect.caller));
            state.connections += 1;
            let id = ConnectionId(state.connections);
            state.lines.insert(id, mailbox.clone());
            state.machine.handle(time, Input::Connect(id, connect));
            (id, rival)
        });
        Some((Line { hub: hub.clone(), id, client, mailbox }, rival))
    }
}

impl Line {
    /// Adds new mail, and resolves if there was any. Both polls wake the same task.
    pub fn poll_mail(&self, cx: &mut Context<'_>, to: &mut Mail) -> Poll<()> {
        self.mailbox.waker.register(cx.waker());
        if !self.mailbox.has_mail.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        let mut mail = self.mailbox.mail.lock();
        to.answers.append(&mut mail.answers);
        to.closing = mail.closing;
        // The caller that waited for the first answer leaves the rest to the connection.
        if to.closing.is_some() && matches!(to.answers.front(), Some(Answer::ConnAck { .. })) {
            self.mailbox.has_mail.store(true, Ordering::Release);
        }
        Poll::Ready(())
    }

    /// Whether there is something to [take](Self::take). [`poll_mail`](Self::poll_mail) wakes the task for it.
    pub fn is_stirred(&self) -> bool {
        self.mailbox.is_stirred.load(Ordering::Acquire)
    }

    /// Takes packets that may be sent to the client now, up to about `bytes`.
    pub fn take(&self, bytes: usize, out: &mut Vec<Sending>) {
        self.mailbox.is_stirred.store(false, Ordering::Release);
        self.hub.act(|state, time| state.machine.take(time, self.id, bytes, out));
    }

    pub fn submit(&self, packets: &mut Vec<FromClient>) {
        if !packets.is_empty() {
            self.hub.act(|state, time| {
                packets.drain(..).for_each(|packet| state.machine.handle(time, Input::Packet(self.id, packet)));
            });
        }
    }

    /// The same for publishes that a commit has released. Those of other connections follow at once, and share their write.
    pub fn submit_with_others(&self, packets: &mut Vec<FromClient>) {
        if !packets.is_empty() {
            self.hub.handle_soon(packets.drain(..).map(|packet| Input::Packet(self.id, packet)));
        }
    }

    /// The filters that the session has subscribed to.
    pub fn filters(&self) -> Vec<Arc<str>> {
        self.hub.state.lock().machine.filters(&self.client).cloned().collect()
    }

    /// Whether the client has published this message with QoS 2 and not released it.
    pub fn has_received(&self, id: u16, fingerprint: u64) -> bool {
        self.hub.state.lock().machine.has_received(&self.client, id, fingerprint)
    }

    pub fn drop_will(&self) {
        self.hub.act(|state, _| state.machine.drop_will(self.id));
    }

    /// The wills of the client's earlier connections that this node is storing as events. Each is cancelled when it is done.
    pub fn wills_before(&self) -> Vec<CancellationToken> {
        self.hub.state.lock().wills.under_way(self.client.id())
    }

    pub fn leave(&self, farewell: Farewell) {
        self.hub.act(|state, time| {
            state.lines.remove(&self.id);
            state.machine.handle(time, Input::Closed(self.id, farewell));
        });
    }
}
