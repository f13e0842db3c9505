//! The duties of this node, among them the records of lost nodes that its sinks forward.

use millpond_core::{
    duty::{Duty, Offers},
    ids::{Origin, Seq},
    planted::{self, Bug},
    record::Class,
    time::Span,
};
use rand::RngExt;

use super::{Effect, MeshCore, Time};
use crate::{
    duties::{Duties, Report},
    forwarding::{Backlog, Forwarding},
    promises::Promises,
    replication::JournalId,
    wire::Message,
};

/// How often peers are told everything again. A link drops messages when its queue is full.
const REPEAT: Span = Span::from_secs(5);

impl<R: RngExt> MeshCore<R> {
    pub fn duties(&self) -> &Duties {
        &self.duties
    }

    pub fn forwarding(&mut self) -> &mut Forwarding {
        &mut self.forwarding
    }

    pub fn promises(&mut self) -> &mut Promises {
        &mut self.promises
    }

    /// Whether a peer has a link, and its `Hello` was accepted.
    pub fn has_greeted(&self, peer: Origin) -> bool {
        self.links.hello_of(peer).is_some()
    }

    /// The members that are not down.
    pub fn live_peers(&self) -> Vec<Origin> {
        self.listed().map(|member| member.origin).filter(|peer| !self.is_down(*peer)).collect()
    }

    /// Whether no other node of the site can poll this source.
    pub fn is_only_poller(&self, source: &str) -> bool {
        self.duties.is_exclusive(Duty::SOURCE, source, self.listed().map(|member| member.origin))
    }

    /// Whether all members have reported their duties and cursors, or have had the time for it.
    pub fn has_heard_peers(&self) -> bool {
        let knows_members = !self.has_peers || self.roster.iter().next().is_some();
        self.has_met
            || knows_members
                && self.forwarding.is_verified()
                && self.listed().all(|member| self.duties.has_heard(member.origin))
    }

    /// Decides which duties this node holds. Expected with every tick. The `offers` are those of the other parts of the node.
    pub fn review_duties(&mut self, time: Time, offers: Offers, effects: &mut Vec<Effect>) {
        let Offers { mut offered, passed, unable } = offers;
        if !self.forwarding.is_verified() {
            self.forwarding.verify(&self.replication.compared_peers());
        }
        // Before the report, so that the next holder of a backlog begins where this node has ended.
        self.send_cursors(effects);
        let mut backlogs = Vec::new();
        for sink in self.forwarding.sinks.keys() {
            backlogs.extend(self.backlogs(sink).map(|(journal_id, backlog)| ((sink.clone(), journal_id), backlog)));
        }
        offered.extend(backlogs.iter().map(|((sink, journal_id), _)| Self::duty_of(sink, *journal_id)));
        self.forwarding.watch(time.now, backlogs);
        if time.now.since(self.introduced) >= REPEAT {
            self.introduced = time.now;
            for peer in self.greeted_peers() {
                self.introduce_duties(time, peer, effects);
            }
        }
        passed.iter().for_each(|duty| self.duties.pass(time.now, duty));
        self.duties.set_unable(unable);
        let live = self.has_heard_peers().then(|| self.live_peers());
        if self.duties.review(time.now, &offered, live.as_deref()) {
            self.duties
                .report(self.me.origin)
                .into_iter()
                .for_each(|report| self.tell_all(None, Message::Duties(report), effects));
        }
    }

    /// The records of other nodes that a sink of this node has to forward now.
    pub fn backlogs_to_forward(&mut self, sink: &str) -> Vec<(JournalId, Backlog)> {
        let mut all: Vec<_> = self.backlogs(sink).collect();
        all.retain(|(journal_id, backlog)| self.forwarding.has_rested(sink, *journal_id, *backlog));
        if !all.is_empty() {
            let held = self.duties.held();
            all.retain(|(journal_id, _)| held.contains_key(&Self::duty_of(sink, *journal_id)));
        }
        for (journal_id, backlog) in &all {
            self.forwarding.begin(*journal_id, *backlog);
        }
        all
    }

    fn backlogs(&self, sink: &str) -> impl Iterator<Item = (JournalId, Backlog)> {
        // A sink has got refilled records when they were new, unless a cursor says otherwise.
        let has_all = move |journal_id| {
            self.epochs.timelines.get(journal_id).is_some_and(|of| of.is_refilled)
                && self.forwarding.done(sink, journal_id).is_none()
        };
        let is_wanted = move |journal_id| {
            self.is_abandoned(journal_id) && !has_all(journal_id) && !planted::is(Bug::ForgetLostSinks)
        };
        self.replication.replicated().filter(move |journal_id| is_wanted(*journal_id)).filter_map(move |journal_id| {
            let here = |track, after: Seq| {
                self.replication.offered(journal_id, track, after.next(), Seq(u64::MAX)).first().copied()
            };
            let stays_away = self.links.is_revoked(journal_id.origin) || self.is_lost(journal_id);
            let is_gone = |track, first, last| {
                let are_all_asked = self.listed().all(|member| self.is_reachable(member.origin));
                stays_away
                    && self.has_met
                    && are_all_asked
                    && !self.replication.is_offered(journal_id, track, first, last)
            };
            Some((journal_id, self.forwarding.backlog((sink, journal_id), here, is_gone)?))
        })
    }

    fn duty_of(sink: &str, JournalId { origin, incarnation }: JournalId) -> Duty {
        Duty { variant: incarnation.0.into(), ..Duty::new(Duty::SINK, &format!("{sink}/{origin}")) }
    }

    /// Tells a new peer what it needs for its duties.
    pub(super) fn introduce_duties(&mut self, time: Time, to: Origin, effects: &mut Vec<Effect>) {
        self.first_greeted.get_or_insert(time.now);
        effects.push(Effect::SendKnown { to });
        if let Some(incarnation) = self.incarnation_of(to)
            && let Some(through) = self.forwarding.begun(JournalId { origin: to, incarnation })
        {
            effects.push(Effect::Send {
                to,
                class: Class::State,
                message: Message::Forwarded { incarnation, through },
            });
        }
        let linked = self.links.peers().map(|(peer, _)| peer).filter(|peer| *peer != to);
        let reports = linked.chain([self.me.origin]).filter_map(|node| self.duties.report(node)).map(Message::Duties);
        let messages =
            std::iter::once(Message::Cursors(self.cursors_with_epochs(self.forwarding.all()))).chain(reports);
        effects.extend(messages.map(|message| Effect::Send { to, class: Class::State, message }));
    }

    pub(super) fn duties_reported(&mut self, from: Origin, report: Report, effects: &mut Vec<Effect>) {
        if report.of == from {
            self.tell_all(Some(from), Message::Duties(report.clone()), effects);
        } else if self.links.hello_of(report.of).is_some() {
            // The report over the direct link may be newer.
            return;
        }
        self.duties.heard(report);
    }

    pub(super) fn send_cursors(&mut self, effects: &mut Vec<Effect>) {
        let cursors = self.forwarding.take_unsent();
        if !cursors.is_empty() {
            self.tell_all(None, Message::Cursors(self.cursors_with_epochs(cursors)), effects);
        }
    }

    fn tell_all(&self, except: Option<Origin>, message: Message, effects: &mut Vec<Effect>) {
        let peers = self.greeted_peers().into_iter().filter(|peer| Some(*peer) != except);
        effects.extend(peers.map(|to| Effect::Send { to, class: Class::State, message: message.clone() }));
    }
}
