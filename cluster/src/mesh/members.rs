//! The nodes of the site, and which records this node has, for operators.

use std::collections::BTreeSet;

use millpond_api::members::{
    Connection, DocumentCounts, Ledger, LedgerRow, Member, MemberApi, MemberState, Members, Progress, Removal,
};
use millpond_core::ids::Origin;
use millpond_core::notice::{ALWAYS, Subject};
use millpond_macros::boxed_async;
use millpond_mesh::{
    membership::Health,
    replication::{self, JournalId},
};
use millpond_query::{ApiError, warnings::Missing};

use super::{actor::Mesh, api::MeshApi};
use crate::transport::Link;

#[boxed_async]
impl MemberApi for MeshApi {
    async fn members(&self) -> Result<Members, ApiError> {
        self.call(|mesh, reply| drop(reply.send(Ok(mesh.members())))).await
    }

    async fn remove_member(&self, node: &str, is_dry_run: bool) -> Result<Removal, ApiError> {
        let node = node.to_owned();
        let member = self.read(move |mesh| mesh.dead_member(&node)).await??;
        let origin = Origin::from_hex(&member.origin).ok_or(ApiError::Unavailable)?;
        let (survey, _) = self.survey(&BTreeSet::new(), &mut BTreeSet::new(), None).await?;
        let judge = move |mesh: &Mesh| Removal {
            member,
            loses: mesh.warnings(
                &Default::default(),
                &mesh.core.losses_without(&survey, origin),
                &Subject::of(Missing::Events, ALWAYS),
            ),
            may_lose_more: !mesh.core.has_always_waited(origin),
        };
        let removal = self.read(judge).await?;
        if !is_dry_run {
            self.remove_for_good(origin).await?;
        }
        Ok(removal)
    }

    async fn ledger(&self) -> Result<Ledger, ApiError> {
        let mut ledger = self.call(|mesh, reply| drop(reply.send(Ok(mesh.ledger())))).await?;
        ledger.rows.extend(self.sites.ledger());
        Ok(ledger)
    }
}

impl MeshApi {
    /// Whether this node and the peers that it reaches are more than half of the site.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn has_majority(&self) -> Result<bool, ApiError> {
        self.read(|mesh| mesh.core.has_majority()).await
    }
}

impl Mesh {
    pub(crate) fn members(&self) -> Members {
        let devices = |origin| self.core.devices().count_at(origin);
        let JournalId { origin, incarnation } = self.context.me;
        let me = Member {
            origin: origin.to_string(),
            name: self.context.node.settings.now().name.clone(),
            state: MemberState::Up,
            is_self: true,
            incarnation: Some(incarnation.0),
            address: self.context.transport.local_addr().to_string(),
            devices: devices(origin),
            authority: self.credentials.identity().has_authority,
            connection: None,
        };
        let others = self.core.members().filter(|(member, _)| !self.core.links().is_revoked(member.origin)).map(
            |(member, health)| {
                let (peer, link) = (self.core.links().peer(member.origin), self.connections.link(member.origin));
                Member {
                    origin: member.origin.to_string(),
                    name: member.name.clone(),
                    state: match health {
                        Health::Up => MemberState::Up,
                        Health::Suspected => MemberState::Suspected,
                        Health::Down => MemberState::Down,
                    },
                    is_self: false,
                    incarnation: peer.and_then(|peer| peer.hello.as_ref()).map(|hello| hello.incarnation.0),
                    address: link.map_or(member.addr, Link::remote).to_string(),
                    devices: devices(member.origin),
                    authority: self.has_office(member.origin),
                    connection: Some(Connection {
                        linked: link.is_some(),
                        rtt_ms: link.map(|link| link.rtt().0 as f64 / 1e6),
                        clock_ahead_ms: peer.and_then(|peer| peer.clock_ahead_ms),
                        sent_bytes: link.map(Link::sent_bytes),
                    }),
                }
            },
        );
        Members {
            site: self.credentials.identity().site.clone(),
            members: std::iter::once(me).chain(others).collect(),
            ack: self.context.node.ack().name().into(),
        }
    }

    pub(super) fn ledger(&self) -> Ledger {
        let row = |row: replication::LedgerRow| LedgerRow {
            site: None,
            name: self.core.name_of(row.origin),
            origin: row.origin.to_string(),
            incarnation: row.incarnation.0,
            track: row.track.name().to_owned(),
            own: row.own,
            wanted: row.wanted,
            held: row.held,
            head: row.head,
            head_at: row.head_at.iter().map(|origin| self.core.name_of(*origin)).collect(),
            missing: row.missing,
            progress: Some(Progress { floor: row.floor, fetching: row.fetching, peers: row.peers }),
        };
        let (size, counts) = (self.core.documents().size(), self.core.documents().counts());
        let documents = DocumentCounts {
            documents: size.documents,
            operations: size.operations,
            changes: size.changes,
            values: size.values,
            malformed: counts.malformed,
            refused: counts.refused,
            unreadable: counts.unreadable,
            repairs: counts.repairs,
            epochs_begun: counts.epochs_begun,
            epochs_taken: counts.epochs_taken,
        };
        Ledger {
            origin: self.context.me.origin.to_string(),
            head: self.context.node.progress.head().0,
            confirmed: self.context.node.acks.confirmed().0,
            rows: self.core.replication().ledger().into_iter().map(row).collect(),
            documents,
        }
    }
}
