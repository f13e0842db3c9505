//! Tells replication who is left in the site, and the peers what is known of its journals.

use millpond_core::{ids::Origin, record::Class, time::Span};
use rand::RngExt;

use super::{Effect, MeshCore, Time, query_plan::StoreId};
use crate::{
    replication::{self, JournalId, history::Writer},
    wire::Message,
};

const DESCRIBE_EVERY: Span = Span::from_secs(3);

impl<R: RngExt> MeshCore<R> {
    pub(super) fn review_history(&mut self, time: Time, effects: &mut Vec<Effect>) {
        let members: Vec<Origin> = self.listed().map(|member| member.origin).collect();
        // A new node does not know the size of its site before it has met a member.
        let has_met_none = self.has_peers && self.roster.iter().next().is_none();
        let count = members.len().max(usize::from(has_met_none));
        // A node that has joined since a removal knows only the revocation.
        let is_reduced = self.links.has_revoked_another();
        self.replicate(time, replication::Input::Peers { count, is_reduced }, effects);

        if self.has_met && !has_met_none {
            let writers = Vec::from_iter(self.writers().map(StoreId::of));
            let recalled =
                Vec::from_iter(self.replication.infos().map(|(of, _)| of).filter(|of| self.is_recalled(*of)));
            let links = &self.links;
            self.replication.review_writers(time.wall, &members, |journal_id| {
                let store = StoreId::of(journal_id);
                match writers.iter().find(|writer| writer.origin == store.origin) {
                    Some(writer) if *writer == store => Writer::Linked,
                    Some(_) => Writer::Ended,
                    _ if links.is_revoked(store.origin) || recalled.contains(&journal_id) => Writer::Ended,
                    _ => Writer::Away,
                }
            });
        }
        if time.now.since(self.described) >= DESCRIBE_EVERY {
            self.described = time.now;
            self.describe(effects);
        }
    }

    pub(super) fn describe(&self, effects: &mut Vec<Effect>) {
        for to in self.replication.compared_peers() {
            effects.push(Effect::Send {
                to,
                class: Class::State,
                message: Message::Journals(self.replication.described()),
            });
        }
    }

    /// Whether the node that writes to a journal is another one, and has a link.
    pub fn is_written(&self, journal_id: JournalId) -> bool {
        self.writers().skip(1).any(|writer| writer == journal_id)
    }
}
