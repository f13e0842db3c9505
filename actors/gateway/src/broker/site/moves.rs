//! Brings a session to the node of its client, and takes over the sessions of a failed node.
//!
//! Both copy rows and keep the positions of messages, and with them their packet identifiers. The head is written last,
//! so an interrupted move leaves no session. The old node keeps its own until it hears of the later tenure.

use std::sync::Arc;

use bytes::Bytes;
use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    record,
    time::Span,
};

use super::{
    AGAIN, PATIENCE, Peer, REQUEST_BYTES, Site, copies,
    wire::{Claim, Released, Request, Rows},
};
use crate::broker::{
    Attach, Broker, Rival, Session, SessionKey,
    restore::RestoredSession,
    sessions::ClientKey,
    store::{BrokerTable, Part, SavedMessage, Storage, put, read_key},
};

/// How long a client waits after the start for the node to learn where the sessions are.
const START_WAIT: Span = Span::from_secs(3);
/// A node that takes longer to give up a session is treated as failed.
const CLAIM_WAIT: Span = Span::from_secs(3);
/// How long a client waits for a session that cannot be found. Then it gets a new one.
const SEARCH_WAIT: Span = Span::from_secs(8);
/// How long a session waits to be copied before it takes messages from other nodes again.
const LEAVING: Span = Span::from_secs(30);

/// The rows of a session from a key on.
pub(super) async fn rows(storage: &Storage, number: u64, from: Bytes) -> Option<Rows> {
    let start = number.to_be_bytes();
    let page = storage.store.read(BrokerTable::Sessions, [&start, &from[..]].concat(), REQUEST_BYTES).await?;
    let own = page.into_iter().filter(|(key, _)| key.starts_with(&start) && read_key(key).is_some());
    Some(Rows { clock_ms: storage.store.age_ms(), rows: own.map(|(key, value)| (key.into(), value)).collect() })
}

impl Broker {
    /// Closes the client's connection to another node and fetches its session. Call it before [`attach`](Self::attach).
    /// Returns the connection that was closed.
    pub async fn claim(&self, request: &Attach) -> Option<Rival> {
        let (site, storage) = self.in_site()?;
        let is_informed = || {
            let (view, heard) = (site.view.lock(), site.heard_all.lock());
            view.as_ref().is_none_or(|view| view.live.is_some() && view.reachable.is_subset(&heard))
        };
        let (began, key) = (site.env.now(), (request.client_id.clone(), request.login.clone()));
        if began < site.started.after(START_WAIT) && !is_informed() {
            let _ = site.env.timeout(site.started.after(START_WAIT).since(began), site.until(is_informed)).await;
        }
        let (mut rival, mut has_failed) = (None, false);
        while site.env.now().since(began) < SEARCH_WAIT {
            let Some(stand_in) = self.sessions.lock().stand_in(&key).cloned() else { break };
            let (node, continues) = {
                let outbox = stand_in.outbox.lock();
                (outbox.carrier.as_ref()?.node, !request.clean && outbox.survives())
            };
            let peer = site.reachable().into_iter().find(|peer| peer.origin == node);
            let claim = Request::Claim(Claim { key: key.clone(), clean: request.clean });
            let answer = match &peer {
                Some(peer) => {
                    peer.ask::<Option<Released>>(&claim, if continues { CLAIM_WAIT } else { super::PROMPT }).await
                }
                None => None,
            };
            match (peer, answer) {
                (Some(peer), Some(Some(released))) => {
                    rival = rival.or(released.rival);
                    let Some(number) = released.number else { break };
                    if self.fetch(storage, &peer, number, released.sent).await.is_some() {
                        break;
                    }
                }
                _ if !continues => break,
                (_, Some(None)) => {}
                // A link also breaks when its node has restarted. That node has more than its copy.
                (Some(_), None) if !has_failed && site.env.now().since(began) < CLAIM_WAIT => has_failed = true,
                _ if !self.have_recovered(site, node, &key).await => break,
                _ => {}
            }
            site.env.sleep(AGAIN).await;
        }
        let is_elsewhere = self.sessions.lock().stand_in(&key).is_some_and(|carrier| carrier.outbox.lock().survives());
        if is_elsewhere && !request.clean {
            tracing::warn!(client = %key.0, "neither the node of the client's session nor a copy of it answers; beginning a new one");
        }
        let is_restored = self.sessions.lock().by_client.get(&key).is_some_and(|own| own.outbox.lock().is_restored);
        if is_restored {
            self.flush_carriers(site, None).await;
        }
        rival
    }

    /// Whether any node has taken over the sessions of `node`.
    async fn have_recovered(&self, site: &Site, node: Origin, key: &ClientKey) -> bool {
        let mut is_recovered = self.recover(node).await == Some(true);
        for peer in site.reachable().into_iter().filter(|peer| peer.origin != node) {
            is_recovered = is_recovered || peer.ask(&Request::Recover(node), PATIENCE).await == Some(true);
        }
        is_recovered || self.sessions.lock().holder(key, site.me).is_some_and(|(_, at)| at != node)
    }

    /// Ends the connection of a client that has connected to a peer. Its will comes before anything of the new one.
    pub(super) async fn release(&self, Claim { key, clean }: Claim) -> Option<Option<Released>> {
        let (site, storage) = self.in_site()?;
        let (released, wills, has_published) = {
            let mut sessions = self.sessions.lock();
            let Some(session) = sessions.by_client.get(&key).cloned() else { return Some(None) };
            let mut outbox = session.outbox.lock();
            let (rival, continues) = (outbox.connected.take(), !clean && outbox.survives());
            let is_restored = std::mem::take(&mut outbox.is_restored);
            let will =
                outbox.will.take().filter(|will| !is_restored && (!continues || rival.is_some() && will.delay_s == 0));
            outbox.epoch += 1;
            outbox.signal.set();
            outbox.queue.park();
            let now = site.env.now();
            let ends_at = now.after(Span::from_secs(outbox.expiry_s.into()).max(LEAVING));
            (outbox.will_at, outbox.ends_at, outbox.leaves_until) = (None, Some(ends_at), Some(now.after(LEAVING)));
            let released =
                Released { rival, number: continues.then_some(session.key.0), sent: outbox.queue.stored.sent };
            self.save(self.head(&session, &mut outbox));
            let has_published = outbox.has_published;
            drop(outbox);
            let due = will.map(|will| sessions.due(&key.0, will));
            site.wills.lock().extend(due);
            site.has_wills.notify_one();
            self.delete_finished(&sessions);
            (released, sessions.wills_before(&key.0), has_published)
        };
        let _ = site
            .env
            .timeout(super::PROMPT, futures_util::future::join_all(wills.iter().map(|will| will.cancelled())))
            .await;
        if released.number.is_some() {
            storage.barrier().await;
        }
        // Messages for a session that is leaving wait for it. So it must not wait for them, or without need for others.
        if released.number.is_some() && has_published {
            self.flush_carriers(site, Some(&key)).await;
        }
        Some(Some(released))
    }

    async fn fetch(&self, storage: &Storage, peer: &Peer, number: u64, sent: u64) -> Option<()> {
        let (mut arriving, mut from) = (self.arriving(), Bytes::new());
        let copied = async {
            loop {
                let Rows { clock_ms, rows } = peer.ask(&Request::Rows { number, from: from.clone() }, PATIENCE).await?;
                let Some((last, _)) = rows.last() else { return Some(()) };
                from = [last.get(8..)?, &[0][..]].concat().into();
                let rows = rows.iter().map(|(key, value)| (&key[..], value));
                copy_rows(storage, &mut arriving, rows, storage.store.age_ms().saturating_sub(clock_ms)).await?;
            }
        };
        if copied.await.is_none() {
            self.sessions.lock().ended.push((arriving.key, false));
            return None;
        }
        arriving.session.outbox.lock().queue.stored.sent = sent;
        self.arrive(storage, arriving, None).map(drop)
    }

    /// Takes over the sessions and carriers in the copy of a node. `false` when there is none.
    pub(super) async fn recover(&self, node: Origin) -> Option<bool> {
        let (site, storage) = self.in_site()?;
        let _alone = site.copies.recovering.lock().await;
        let Some(held) = site.copies.close(node).await else { return Some(false) };
        storage.barrier().await;
        let start = copies::prefix(node, Some(held.generation));
        let (mut from, mut found, mut count) = (start.clone(), None::<(SessionKey, RestoredSession)>, 0);
        loop {
            let page = storage.store.read(BrokerTable::Sessions, from, REQUEST_BYTES).await?;
            let rows: Vec<_> =
                page.iter().filter_map(|(key, value)| Some((key.strip_prefix(&start[..])?, value))).collect();
            let Some((last, _)) = rows.last() else { break };
            from = [&start[..], last, &[0]].concat();
            for rows in rows.chunk_by(|one, next| one.0.get(..8) == next.0.get(..8)) {
                let Some((number, _)) = read_key(rows[0].0) else { continue };
                if let Some((_, complete)) = found.take_if(|(other, _)| *other != number) {
                    count += usize::from(self.arrive(storage, complete, Some(held.generation)).is_some());
                }
                let (_, arriving) = found.get_or_insert_with(|| (number, self.arriving()));
                copy_rows(storage, arriving, rows.iter().copied(), held.behind_ms).await?;
            }
        }
        count += usize::from(found.and_then(|(_, last)| self.arrive(storage, last, Some(held.generation))).is_some());
        if count > 0 {
            tracing::info!(node = %node.short(), count, "took over the MQTT sessions of a node that does not answer");
        }
        site.told(site.news.load(std::sync::atomic::Ordering::Acquire)).await;
        site.copies.remove(storage, node).await.map(|()| true)
    }

    fn arriving(&self) -> RestoredSession {
        let mut sessions = self.sessions.lock();
        sessions.began += 1;
        RestoredSession::new(SessionKey(sessions.began))
    }

    /// All rows but the head are written. `copy` is the generation from which they were taken over.
    fn arrive(&self, storage: &Storage, arriving: RestoredSession, copy: Option<u64>) -> Option<Arc<Session>> {
        let RestoredSession { key, head, session, queued, .. } = arriving;
        let mut sessions = self.sessions.lock();
        let me = self.site.as_ref()?.me;
        // An old copy may have sessions that have ended since.
        let Some(mut head) =
            head.filter(|head| sessions.holder(&(head.client.clone(), head.login.clone()), me).is_some())
        else {
            sessions.ended.push((key, false));
            return None;
        };
        // A carrier only drains: it loses to whatever is known here.
        let at = head.at.map(|_| Origin::default());
        head.tenure.moves = if at.is_some() { 0 } else { head.tenure.moves.saturating_add(1) };
        head.tenure.copy = copy.filter(|_| at.is_none()).unwrap_or(0);
        let session = Self::revive(storage, head, session);
        let mut outbox = session.outbox.lock();
        tracing::debug!(client = %session.client_id, messages = queued.len(), from_copy = copy.is_some(), "session arrived");
        queued.into_iter().for_each(|id| _ = outbox.seen.add(id));

        // A node that gives up a session has waited for the client's messages.
        outbox.has_published = copy.is_some();
        let mut rows = self.head(&session, &mut outbox);
        rows.push(put(key, Part::Seen, record::encode(&outbox.seen).into()));
        drop(outbox);
        self.save(rows);
        self.place(&mut sessions, &session, at);
        Some(session)
    }
}

/// Writes rows under the number of the arriving session, with their times on this node's clock.
async fn copy_rows(
    storage: &Storage,
    arriving: &mut RestoredSession,
    rows: impl Iterator<Item = (&[u8], &Bytes)>,
    behind_ms: i64,
) -> Option<()> {
    let mut written = Vec::new();
    for (key, value) in rows {
        let (_, part) = read_key(key)?;
        if planted::is(Bug::MoveWithoutQueue) && matches!(part, Part::Message(_)) {
            continue;
        }
        let mut value = value.clone();
        if let (Part::Message(_), Ok(mut saved)) = (part, record::decode::<SavedMessage>(&value)) {
            arriving.queued.extend(saved.id);
            if let Some(at) = &mut saved.expires_ms {
                *at = at.saturating_add(behind_ms);
                value = record::encode(&saved).into();
            }
        }
        arriving.add(part, &value);
        if let (Part::Head, Some(head)) = (part, &mut arriving.head) {
            head.ends_ms.iter_mut().chain(&mut head.will_ms).for_each(|at| *at = at.saturating_add(behind_ms));
        } else {
            written.push(put(arriving.key, part, value));
        }
    }
    (written.is_empty() || storage.store.write(written).await).then_some(())
}
