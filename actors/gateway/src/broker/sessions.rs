//! The sessions of clients: how connections get and leave them, and when they end.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
};

use millpond_core::{limits::MQTT_SESSIONS_MAX, record, time::Span};
use millpond_env::Mono;
use tokio_util::sync::CancellationToken;

use super::{
    Attach, Attached, Broker, DueWill, Rival, Row, Session, SessionKey, Signal, Will,
    delivery::READ_BYTES,
    session::Outbox,
    store::{BrokerTable, Head, OTHER, Part, delete, put, read_key},
};

#[derive(Debug, Default)]
pub(super) struct Sessions {
    pub by_client: BTreeMap<ClientKey, Arc<Session>>,
    pub began: u64,
    /// The carriers for sessions at other nodes. The last one of a client has its subscriptions.
    pub carriers: BTreeMap<ClientKey, Vec<Arc<Session>>>,
    /// Wills that are being published, by client id.
    wills: BTreeMap<Arc<str>, Vec<CancellationToken>>,
    /// Sessions that have ended, and whose rows must be deleted.
    /// With `true`, other members get the messages of their shared subscriptions.
    pub ended: Vec<(SessionKey, bool)>,
}

/// Client id and login.
pub(super) type ClientKey = (Arc<str>, Arc<str>);

impl Sessions {
    /// Connections with this client id, of all users.
    pub fn connected<'a>(&'a self, client_id: &'a Arc<str>) -> impl Iterator<Item = Rival> + 'a {
        let all = self.by_client.range((client_id.clone(), Arc::from(""))..);
        let all = all.take_while(move |((id, _), _)| id == client_id);
        let carriers = self.carriers.range((client_id.clone(), Arc::from(""))..);
        let carriers = carriers.take_while(move |((id, _), _)| id == client_id).filter_map(|(_, all)| all.last());
        all.map(|(_, session)| session).chain(carriers).filter_map(|session| session.outbox.lock().connected.clone())
    }

    /// The session that a client had before.
    fn find(&self, request: &Attach) -> Option<Arc<Session>> {
        let of = |login: &Arc<str>| self.by_client.get(&(request.client_id.clone(), login.clone())).cloned();
        let inherits =
            |session: &Arc<Session>| *session.outbox.lock().heir.get_or_insert(request.login.clone()) == request.login;
        of(&request.login).or_else(|| of(request.earlier_login.as_ref()?).filter(inherits))
    }

    /// Marks the will as due. Until it is published, the client's own messages wait.
    pub fn due(&mut self, client_id: &Arc<str>, will: Will) -> DueWill {
        let token = CancellationToken::new();
        let under_way = self.wills.entry(client_id.clone()).or_default();
        under_way.retain(|token| !token.is_cancelled());
        under_way.push(token.clone());
        DueWill { will, client_id: client_id.clone(), _published: token.drop_guard() }
    }

    pub fn wills_before(&mut self, client_id: &Arc<str>) -> Vec<CancellationToken> {
        let all = self.wills.get(client_id).into_iter().flatten();
        all.filter(|token| !token.is_cancelled()).cloned().collect()
    }
}

/// What an operator sees of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionState {
    pub client_id: Arc<str>,
    pub login: Arc<str>,
    /// The address of its connection, if it has one.
    pub peer: Option<SocketAddr>,
    pub keep_alive_s: u16,
    pub filters: Vec<Box<str>>,
    /// Messages that the client has not acknowledged, and their size.
    pub waiting: (u64, u64),
    /// Messages that exceeded a limit, since the start of the node.
    pub dropped: u64,
    /// Time until it expires, while it has no connection.
    pub expires_in: Option<Span>,
}

impl Broker {
    /// About `limit` sessions by client identifier, from after this one on. All sessions of the last one are included.
    pub fn sessions(&self, after: &str, limit: usize, now: Mono) -> Vec<SessionState> {
        let sessions = self.sessions.lock();
        let all = sessions.by_client.values().filter(|session| &*session.client_id > after);
        let last = all.clone().take(limit).last().map(|session| &session.client_id);
        let state = |session: &Arc<Session>| {
            let outbox = session.outbox.lock();
            SessionState {
                client_id: session.client_id.clone(),
                login: session.login.clone(),
                peer: outbox.connected.as_ref().map(|connected| connected.peer),
                keep_alive_s: outbox.keep_alive_s,
                filters: outbox.filters.keys().cloned().collect(),
                waiting: outbox.queue.size(),
                dropped: outbox.dropped,
                expires_in: outbox.ends_at.map(|at| at.since(now)),
            }
        };
        all.take_while(|session| Some(&session.client_id) <= last).map(state).collect()
    }

    /// Number of connected clients.
    pub fn connected(&self) -> usize {
        self.sessions.lock().by_client.values().filter(|session| session.outbox.lock().connected.is_some()).count()
    }

    /// Gives the client its session, old or new, and takes it from the connection that had it. `None` when there are
    /// too many sessions.
    pub fn attach(&self, request: Attach) -> Option<Attached> {
        let attached = self.attach_now(request);
        self.pass_on();
        attached
    }

    fn attach_now(&self, request: Attach) -> Option<Attached> {
        let mut wills = Vec::new();
        let mut sessions = self.sessions.lock();
        let own = Rival { login: request.login.clone(), peer: request.peer };
        let rival = sessions.connected(&request.client_id).min_by_key(|other| other.resembles(&own));
        let mut old = sessions.find(&request);
        if let Some(session) = &old {
            let mut outbox = session.outbox.lock();
            // The client has not left: the node has.
            if std::mem::take(&mut outbox.is_restored) {
                outbox.will = None;
            }
        }
        // A session that the node has only restored for its will is none for the client.
        if let Some(session) = old.take_if(|session| request.clean || session.outbox.lock().is_over()) {
            let will = session.outbox.lock().will.take();
            wills.extend(will.map(|will| sessions.due(&session.client_id, will)));
            self.remove(&mut sessions, &session);
        }
        let present = old.is_some();
        let session = match old {
            Some(session) => session,
            None => self.begin(&mut sessions, request.client_id, request.login, &mut wills)?,
        };
        self.take_tenure(&mut sessions, &session, request.clean);
        let mut outbox = session.outbox.lock();
        // When a new connection takes the session over, the old connection's will is due, unless it has a delay: then
        // the client is back in time.
        let was_connected = outbox.connected.replace(own).is_some();
        let due = outbox.will.take_if(|will| was_connected && will.delay_s == 0);
        wills.extend(due.map(|will| sessions.due(&session.client_id, will)));
        outbox.epoch += 1;
        outbox.leaves_until = None;
        (outbox.expiry_s, outbox.keep_alive_s) = (request.expiry_s, request.keep_alive_s);
        outbox.will = request.will;
        (outbox.ends_at, outbox.will_at) = (None, None);
        outbox.queue.resume(request.receive_max);
        let signal = Arc::<Signal>::default();
        // Wakes the older connection, which finds that it has lost the session, and the new one, which finds the
        // messages for it.
        std::mem::replace(&mut outbox.signal, signal.clone()).set();
        signal.set();
        let (epoch, rows) = (outbox.epoch, self.head(&session, &mut outbox));
        drop(outbox);
        let before = sessions.wills_before(&session.client_id);
        let stored = self.save(rows);
        Some(Attached { session, epoch, signal, present, stored, wills, before, rival })
    }

    /// The row of a session, if it must survive a restart or has a will.
    pub(super) fn head(&self, session: &Session, outbox: &mut Outbox) -> Vec<Row> {
        if outbox.carrier.is_none() {
            self.announce(session);
        }
        let Some((storage, _)) = self.storage.as_ref() else { return Vec::new() };
        if !outbox.survives() && outbox.will.is_none() {
            // Whatever the row contained before is over.
            let row = outbox.is_stored.then(|| delete(session.key, Part::Head));
            return row.into_iter().collect();
        }
        outbox.is_stored = true;
        let head = Head {
            client: session.client_id.clone(),
            login: outbox.heir.clone().unwrap_or_else(|| session.login.clone()),
            expiry_s: outbox.expiry_s,
            keep_alive_s: outbox.keep_alive_s,
            ends_ms: outbox.ends_at.map(|at| storage.to_age(at)),
            will: outbox.will.as_ref().map(Into::into),
            will_ms: outbox.will_at.map(|at| storage.to_age(at)),
            tenure: outbox.tenure,
            at: outbox.carrier.as_ref().map(|carrier| carrier.node),
        };
        vec![put(session.key, Part::Head, record::encode(&head).into())]
    }

    /// Ends a connection. `expiry_s` is the last session expiry that the client requested. With `good_bye` the will is
    /// not published. Returns whether the connection still had the session, and a will that is due now.
    pub fn detach(
        &self,
        session: &Arc<Session>,
        epoch: u64,
        good_bye: bool,
        expiry_s: Option<u32>,
        now: Mono,
    ) -> (bool, Option<DueWill>) {
        let mut sessions = self.sessions.lock();
        let mut outbox = session.outbox.lock();
        if outbox.epoch != epoch || outbox.ended {
            return (false, None);
        }
        outbox.connected = None;
        outbox.expiry_s = expiry_s.unwrap_or(outbox.expiry_s);
        let expiry_s = outbox.expiry_s;
        if good_bye {
            outbox.will = None;
        }
        let ends_now = expiry_s == 0;
        let due = outbox.will.take_if(|will| ends_now || will.delay_s == 0);
        outbox.will_at = outbox.will.as_ref().map(|will| seconds_after(now, will.delay_s.min(expiry_s)));
        outbox.ends_at = (expiry_s != u32::MAX).then(|| seconds_after(now, expiry_s));
        outbox.queue.park();
        let rows = if ends_now { Vec::new() } else { self.head(session, &mut outbox) };
        drop(outbox);
        if ends_now {
            self.remove(&mut sessions, session);
        }
        let due = due.map(|will| sessions.due(&session.client_id, will));
        drop(sessions);
        self.save(rows);
        self.pass_on();
        (true, due)
    }

    /// Ends expired sessions, deletes rows that are not needed any more, and returns wills that are due. Call it about
    /// once a second.
    pub fn sweep(&self, now: Mono) -> Vec<DueWill> {
        let mut wills = Vec::new();
        let (mut expired, mut rows) = (Vec::new(), Vec::new());
        let mut sessions = self.sessions.lock();
        for session in sessions.by_client.values() {
            let mut outbox = session.outbox.lock();
            let is_away = outbox.connected.is_none();
            let over = is_away && outbox.ends_at.is_some_and(|at| at <= now);
            if over || (is_away && outbox.will_at.is_some_and(|at| at <= now)) {
                outbox.will_at = None;
                wills.extend(outbox.will.take().map(|will| (session.client_id.clone(), will)));
                rows.extend(if over { Vec::new() } else { self.head(session, &mut outbox) });
            }
            if over {
                expired.push(session.clone());
            }
        }
        for session in expired {
            self.remove(&mut sessions, &session);
        }
        self.sweep_carriers(&mut sessions, now);
        self.delete_finished(&sessions);
        sessions.wills.retain(|_, under_way| under_way.iter().any(|token| !token.is_cancelled()));
        let wills = wills.into_iter().map(|(client_id, will)| sessions.due(&client_id, will)).collect();
        drop(sessions);
        let mut retained = self.retained.lock();
        for deletion in retained.expired(now) {
            rows.extend(self.storage.iter().flat_map(|(storage, _)| storage.retained(&deletion)));
            retained.put(Arc::new(deletion), &self.budgets.retained);
        }
        let forgotten = retained.forget_deletions().into_iter().map(|topic| [&[OTHER], topic.as_bytes()].concat());
        rows.extend(forgotten.map(|key| Row { table: BrokerTable::Retained, key, value: None }));
        self.counts.retained.set(retained.len() as i64);
        drop(retained);
        self.save(rows);
        self.pass_on();
        wills
    }

    /// Ends a connection because the node stops. The session continues after the restart, with its will. `false` when
    /// it is not on disk.
    pub fn suspend(&self, session: &Session, epoch: u64) -> bool {
        let mut outbox = session.outbox.lock();
        let is_kept = outbox.survives() || outbox.will.is_some();
        if self.storage.is_none() || !is_kept || outbox.epoch != epoch || outbox.ended {
            return false;
        }
        outbox.connected = None;
        outbox.queue.park();
        true
    }

    /// Deletes messages that their clients have acknowledged.
    pub fn flush(&self) {
        self.delete_finished(&self.sessions.lock());
    }

    pub(super) fn delete_finished(&self, sessions: &Sessions) {
        let Some((storage, _)) = self.storage.as_ref() else { return };
        let (mut rows, mut finished, mut waiting) = (Vec::new(), Vec::new(), 0);
        for session in sessions.by_client.values().chain(sessions.carriers.values().flatten()) {
            let mut outbox = session.outbox.lock();
            let positions = outbox.queue.finished();
            waiting += outbox.queue.stored.count;
            if !positions.is_empty() {
                rows.extend(positions.iter().map(|position| delete(session.key, Part::Message(*position))));
                finished.push((session.clone(), positions));
            }
        }
        self.counts.stored.set(waiting as i64);
        if rows.is_empty() {
            return;
        }
        let written = storage.store.write(rows);
        storage.env.spawn(async move {
            written.await;
            finished.iter().for_each(|(session, positions)| session.outbox.lock().queue.deleted(positions));
        });
    }

    fn begin(
        &self,
        sessions: &mut Sessions,
        client_id: Arc<str>,
        login: Arc<str>,
        wills: &mut Vec<DueWill>,
    ) -> Option<Arc<Session>> {
        if sessions.by_client.len() >= MQTT_SESSIONS_MAX {
            // Ends the session that would expire first. Connected sessions are never ended for this.
            let waiting = sessions.by_client.values().filter(|session| session.outbox.lock().connected.is_none());
            let victim =
                waiting.min_by_key(|session| session.outbox.lock().ends_at.unwrap_or(Mono(u64::MAX))).cloned()?;
            let will = victim.outbox.lock().will.take();
            wills.extend(will.map(|will| sessions.due(&victim.client_id, will)));
            self.counts.overflows.inc();
            self.remove(sessions, &victim);
        }
        sessions.began += 1;
        let session = Arc::new(Session::new(SessionKey(sessions.began), login.clone(), client_id.clone()));
        sessions.by_client.insert((client_id, login), session.clone());
        self.counts.sessions.set(sessions.by_client.len() as i64);
        Some(session)
    }

    /// Removes a session from the broker, and wakes its connection, if any. Other members get the messages of its
    /// shared subscriptions.
    pub(super) fn remove(&self, sessions: &mut Sessions, session: &Arc<Session>) {
        let mut tree = self.tree.write();
        let mut outbox = session.outbox.lock();
        let client = &session.client_id;
        let on_disk = outbox.queue.stored.count;
        tracing::trace!(%client, for_peer = outbox.carrier.is_some(), on_disk, "session removed with its messages");
        outbox.ended = true;
        (outbox.behind, outbox.carrier) = (None, None);
        let filters = std::mem::take(&mut outbox.filters);
        for filter in filters.keys() {
            tree.remove(filter, session.key);
        }
        self.count_subscriptions(-(filters.len() as isize));
        self.generation.fetch_add(1, Ordering::AcqRel);
        outbox.signal.set();
        self.left.lock().extend(outbox.queue.shared());
        if outbox.is_stored {
            self.save(vec![delete(session.key, Part::Head)]);
            sessions.ended.push((session.key, true));
        }
        drop(outbox);
        drop(tree);
        let key = (session.client_id.clone(), session.login.clone());
        if sessions.by_client.get(&key).is_some_and(|held| Arc::ptr_eq(held, session)) {
            sessions.by_client.remove(&key);
            self.announce(session);
        } else if let Some(carriers) = sessions.carriers.get_mut(&key) {
            carriers.retain(|held| !Arc::ptr_eq(held, session));
            if carriers.is_empty() {
                sessions.carriers.remove(&key);
            }
        }
        self.counts.sessions.set(sessions.by_client.len() as i64);
    }

    /// Deletes the rows of ended sessions. Other members get the messages of their shared subscriptions.
    pub async fn purge(&self) {
        let Some((storage, _)) = self.storage.as_ref() else { return };
        loop {
            let Some((session, passes_on)) = self.sessions.lock().ended.pop() else { return };
            // After this, everything that was written for the session before is on disk.
            storage.store.write(vec![delete(session, Part::Head)]).await;
            let mut from = session.0.to_be_bytes().to_vec();
            loop {
                let Some(page) = storage.store.read(BrokerTable::Sessions, from, READ_BYTES).await else {
                    return self.sessions.lock().ended.push((session, passes_on));
                };
                let is_own = |key: &[u8]| read_key(key).is_some_and(|(number, _)| number == session);
                let own: Vec<_> = page.into_iter().take_while(|(key, _)| is_own(key)).collect();
                let Some((last, _)) = own.last() else { break };
                from = [last, &[0][..]].concat();
                let messages = own.iter().filter(|(key, _)| matches!(read_key(key), Some((_, Part::Message(_)))));
                let messages =
                    messages.filter_map(|(key, value)| storage.read_message(BrokerTable::Sessions, key, value));
                if passes_on {
                    self.left.lock().extend(messages.filter(|message| message.group.is_some()));
                }
                let row = |(key, _)| Row { table: BrokerTable::Sessions, key, value: None };
                storage.store.write(own.into_iter().map(row).collect()).await;
            }
            self.pass_on();
        }
    }
}

fn seconds_after(now: Mono, seconds: u32) -> Mono {
    now.after(Span::from_secs(seconds.into()))
}
