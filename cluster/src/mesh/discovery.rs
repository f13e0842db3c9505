//! Looks for peers on the local network. Their certificates show whether they belong to this site.
//!
//! With `mdns` among its seeds a node always does. One without seeds does while it misses a member, which may have got a
//! new address at the same time as itself.

use std::{collections::BTreeMap, net::SocketAddr};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};
use millpond_env::Neighbour;
use millpond_mesh::mesh::Input;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Mesh, MeshMsg, links::advertised};
use crate::settings::SiteSettings;

/// A member that restarts is back sooner. It is also the pause between two dials.
const PATIENCE: Span = Span::from_secs(5);
const ADDRESSES_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Discovery {
    search: Option<DropGuard>,
    next_at: Option<Mono>,
    found: BTreeMap<Origin, Vec<SocketAddr>>,
}

impl Mesh {
    /// Expected with every tick.
    pub(super) fn review_discovery(&mut self) {
        let config = &self.context.config;
        if self.always_discovers() {
            return self.search();
        }
        if !config.seeds.is_empty() || config.advertise.is_some() || self.missing_members().next().is_none() {
            self.discovery = Discovery::default();
            return;
        }
        let now = self.context.env.now();
        if now < *self.discovery.next_at.get_or_insert(now.after(PATIENCE)) {
            return;
        }
        self.discovery.next_at = Some(now.after(PATIENCE));
        self.search();
        for addrs in self.missing_members().filter_map(|member| self.discovery.found.get(&member)) {
            self.context.transport.dial(addrs.clone());
        }
    }

    fn always_discovers(&self) -> bool {
        self.context.config.seeds.iter().any(|seed| seed == SiteSettings::MDNS)
    }

    fn missing_members(&self) -> impl Iterator<Item = Origin> {
        self.core
            .members_of_site()
            .filter(|member| self.connections.link(*member).is_none() && self.core.is_down(*member))
    }

    fn search(&mut self) {
        if self.discovery.search.is_some() {
            return;
        }
        let ended = CancellationToken::new();
        self.discovery.search = Some(ended.clone().drop_guard());
        let env = self.context.env.clone();
        let actor = self.context.actor.clone();
        let name = self.context.me.origin.short();
        let at = advertised(&self.context.config, self.context.transport.local_addr());
        let searching = ended.run_until_cancelled_owned(async move {
            match env.net.neighbours(&name, at).await {
                Ok(mut neighbours) => {
                    while let Some(found) = neighbours.next().await {
                        let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| mesh.discovered(found))));
                    }
                }
                Err(error) => tracing::warn!(%error, "discovery on the local network failed"),
            }
        });
        self.context.env.spawn(async { _ = searching.await });
    }

    fn discovered(&mut self, Neighbour { name, mut addrs }: Neighbour) {
        if self.always_discovers() {
            return self.input(Input::Discovered(addrs));
        }
        let member = self.core.members_of_site().find(|member| name.starts_with(&member.short()));
        if let Some(member) = member {
            addrs.truncate(ADDRESSES_MAX);
            self.discovery.found.insert(member, addrs);
        }
    }
}
