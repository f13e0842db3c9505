//! Reads what the broker has written before a restart.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_core::{record, time::Span};
use millpond_env::Env;

use super::{
    Broker, Session, SessionKey, Store, StoredMax,
    delivery::READ_BYTES,
    session::Outbox,
    store::{BrokerTable, Head, Part, Storage, Subscription, read_key},
    tree::{self, Subscriber},
};

/// How long a client may take to come back after a restart of the node before its will is published, if it has no
/// keep-alive.
const RETURN_WAIT: Span = Span::from_secs(60);

/// A session whose rows are being read.
struct RestoredSession {
    key: SessionKey,
    head: Option<Head>,
    session: Session,
}

impl Broker {
    /// Continues with the sessions and retained messages in the store, and writes to it from now on. `max` limits
    /// the messages that wait on disk for each client.
    pub async fn open(&mut self, env: Env, store: Arc<dyn Store>, max: StoredMax) {
        let storage = Storage { env, store };
        let each = async |table, mut each: Box<dyn FnMut(&[u8], &Bytes) + Send + '_>| {
            let mut from = Vec::new();
            loop {
                let page = storage.store.read(table, from, READ_BYTES).await;
                let Some((last, _)) = page.last() else { return };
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
                let found = found.get_or_insert_with(|| RestoredSession {
                    key: number,
                    head: None,
                    session: Session::new(number, Arc::from(""), Arc::from("")),
                });
                if part == Part::Head {
                    found.head = record::decode(value).ok();
                } else {
                    restore_part(&mut found.session.outbox.lock(), part, value);
                }
            }),
        )
        .await;
        found.into_iter().for_each(|found| self.restore(&storage, found));
        self.storage = Some((storage, max));
    }

    fn restore_retained(&self, storage: &Storage, key: &[u8], value: &Bytes) {
        let mut retained = self.retained.lock();
        let is_kept =
            storage.read_retained(key, value).map(|message| retained.put(message, &self.budgets.retained)).is_some();
        self.counts.retained.set(retained.len() as i64);
        self.counts.not_retained.inc_by(u64::from(!is_kept));
    }

    fn restore(&self, storage: &Storage, RestoredSession { key, head, session }: RestoredSession) {
        let mut sessions = self.sessions.lock();
        sessions.began = sessions.began.max(key.0);
        // Only the rows of a session that has ended have no head.
        let Some(head) = head else { return sessions.ended.push(key) };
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
        let filters: BTreeMap<Box<str>, Subscription> = outbox.filters.clone();
        drop(outbox);
        let mut tree = self.tree.write();
        for (filter, subscription) in &filters {
            let (options, id) = (subscription.options(), subscription.id);
            let _charge = self.budgets.subscriptions.count(&session.login, tree::bytes_of(filter));
            tree.insert(filter, Subscriber { session: session.clone(), options, id, _charge });
        }
        self.count_subscriptions(filters.len() as isize);
        sessions.by_client.insert((head.client, head.login), session);
        self.counts.sessions.set(sessions.by_client.len() as i64);
    }
}

fn restore_part(outbox: &mut Outbox, part: Part<'_>, value: &Bytes) {
    match part {
        Part::Head => {}
        Part::Subscription(filter) => {
            if let Ok(subscription) = record::decode(value) {
                outbox.filters.insert(filter.into(), subscription);
            }
        }
        Part::Received(id) => drop(outbox.received.insert(id)),
        Part::Message(position) => outbox.queue.restore(position, (!value.is_empty()).then_some(value.len())),
    }
}
