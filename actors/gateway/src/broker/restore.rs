//! Reads what the broker has written before a restart.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use millpond_core::{record, time::Span};
use millpond_env::Env;

use super::{
    Broker, Session, SessionKey, Store, StoredMax,
    delivery::READ_BYTES,
    store::{BrokerTable, Head, Part, Storage, read_key},
    tree::{self, Subscriber},
};

/// How long a client may take to come back after a restart of the node before its will is published, if it has no
/// keep-alive.
const RETURN_WAIT: Span = Span::from_secs(60);

/// A session whose rows are being read.
pub(super) struct RestoredSession {
    pub key: SessionKey,
    pub head: Option<Head>,
    pub session: Session,
    /// The names of its messages, if it comes from another node.
    pub queued: Vec<super::site::MessageId>,
    /// One of its rows could not be decoded.
    is_damaged: bool,
}

impl RestoredSession {
    pub fn new(key: SessionKey) -> RestoredSession {
        RestoredSession {
            key,
            head: None,
            session: Session::new(key, Arc::from(""), Arc::from("")),
            queued: Vec::new(),
            is_damaged: false,
        }
    }

    /// Returns whether the value could be decoded.
    pub fn add(&mut self, part: Part<'_>, value: &Bytes) -> bool {
        let mut outbox = self.session.outbox.lock();
        let decoded = match part {
            Part::Head => record::decode(value).map(|head| self.head = Some(head)),
            Part::Subscription(filter) => {
                record::decode(value).map(|subscription| _ = outbox.filters.insert(filter.into(), subscription))
            }
            Part::Seen => record::decode(value).map(|seen| outbox.seen = seen),
            Part::Received(id) => {
                outbox.received.insert(id);
                Ok(())
            }
            Part::Message(position) => {
                outbox.queue.restore(position, (!value.is_empty()).then_some(value.len()));
                Ok(())
            }
        };
        self.is_damaged |= decoded.is_err();
        decoded.is_ok()
    }
}

impl Broker {
    /// Continues with the sessions and retained messages in the store, and writes to it from now on. `max` limits
    /// the messages that wait on disk for each client.
    pub async fn open(&mut self, env: Env, store: Arc<dyn Store>, max: StoredMax) {
        let store = self.site.as_ref().map_or(store.clone(), |site| site.mirrored(store));
        let storage = Storage { env, store };
        let each = async |table, mut each: Box<dyn FnMut(&[u8], &Bytes) + Send + '_>| {
            let mut from = Vec::new();
            loop {
                let page = storage.store.read(table, from, READ_BYTES).await.unwrap_or_default();
                let is_own = |key: &[u8]| table == BrokerTable::Retained || read_key(key).is_some();
                let Some((last, _)) = page.last().filter(|_| is_own(&page[0].0)) else { return };
                from = [last, &[0][..]].concat();
                page.iter().for_each(|(key, value)| each(key, value));
            }
        };
        each(BrokerTable::Retained, Box::new(|key, value| self.restore_retained(&storage, key, value))).await;
        let mut found: Option<RestoredSession> = None;
        each(
            BrokerTable::Sessions,
            Box::new(|key, value| {
                let Some((number, part)) = read_key(key) else { return };
                if found.as_ref().is_none_or(|found| found.key != number) {
                    found.take().into_iter().for_each(|found| self.restore(&storage, found));
                }
                if !found.get_or_insert_with(|| RestoredSession::new(number)).add(part, value) {
                    storage.store.report_unreadable(BrokerTable::Sessions, key, value);
                }
            }),
        )
        .await;
        found.into_iter().for_each(|found| self.restore(&storage, found));
        if let Some(site) = &self.site {
            site.open(&storage).await;
        }
        self.storage = Some((storage, max));
    }

    fn restore_retained(&self, storage: &Storage, key: &[u8], value: &Bytes) {
        let mut retained = self.retained.lock();
        let message = storage.read_retained(key, value).map(|message| self.stamped(message));
        let is_kept = message.map(|message| retained.put(message, &self.budgets.retained)).is_some();
        self.counts.retained.set(retained.len() as i64);
        self.counts.not_retained.inc_by(u64::from(!is_kept));
    }

    fn restore(&self, storage: &Storage, RestoredSession { key, head, session, is_damaged, .. }: RestoredSession) {
        let mut sessions = self.sessions.lock();
        sessions.began = sessions.began.max(key.0);
        // Its rows stay, because a later version may be able to read them.
        if head.is_none() && is_damaged {
            return;
        }
        // Only the rows of a session that has ended have no head.
        let Some(head) = head.filter(|head| head.at.is_none() || self.site.is_some()) else {
            return sessions.ended.push((key, true));
        };
        let at = head.at;
        let session = Self::revive(storage, head, session);
        self.place(&mut sessions, &session, at);
    }

    /// A session whose node has stopped. Its client has some time to return.
    pub(super) fn revive(storage: &Storage, head: Head, session: Session) -> Arc<Session> {
        let now = storage.env.now();
        let session = Arc::new(session.named(head.login.clone(), head.client.clone()));
        let mut outbox = session.outbox.lock();
        let grace = match head.keep_alive_s {
            0 => RETURN_WAIT,
            seconds => Span::from_millis(i64::from(seconds) * 1500),
        };
        outbox.will = head.will.map(Into::into);
        outbox.will_at = outbox.will.as_ref().map(|will| match head.will_ms {
            Some(at) => storage.to_mono(at),
            None => now.after(grace.max(Span::from_secs(will.delay_s.into()))),
        });
        (outbox.expiry_s, outbox.keep_alive_s) = (head.expiry_s, head.keep_alive_s);
        outbox.ends_at = match (head.ends_ms, head.expiry_s) {
            (Some(at), _) => Some(storage.to_mono(at)),
            (None, 0) => outbox.will_at,
            (None, u32::MAX) => None,
            (None, seconds) => Some(now.after(Span::from_secs(seconds.into()))),
        };
        (outbox.is_restored, outbox.is_stored) = (head.ends_ms.is_none(), true);
        (outbox.tenure, outbox.has_published) = (head.tenure, true);
        drop(outbox);
        session
    }

    /// Puts the subscriptions of a session into the tree, or takes them out.
    pub(super) fn route_to(&self, session: &Arc<Session>, is_routed: bool) {
        let mut tree = self.tree.write();
        let mut outbox = session.outbox.lock();
        outbox.last_message = None;
        let (is_elsewhere, count) = (outbox.carrier.is_some(), outbox.filters.len() as isize);
        for (filter, subscription) in &outbox.filters {
            if is_routed {
                let (options, id) = (subscription.options(), subscription.id);
                let _charge = self.budgets.subscriptions.count(&session.login, tree::bytes_of(filter));
                tree.insert(filter, Subscriber { session: session.clone(), options, id, is_elsewhere, _charge });
            } else {
                tree.remove(filter, session.key);
            }
        }
        if !is_routed {
            outbox.filters.clear();
        }
        self.count_subscriptions(if is_routed { count } else { -count });
        self.generation.fetch_add(u64::from(count > 0), Ordering::AcqRel);
    }
}
