//! The nodes from which records can be fetched now. The holder of the duty has those of the other site, and its peers for what they
//! fetched earlier. Each other node has only the holder.

use std::sync::Arc;

use millpond_core::{ids::Origin, level::Level, record::Class, time::Span};
use millpond_proto::sites::{
    Answer, Offer, Question, RowVersions,
    contact::{Contact, Corrections},
    digest,
    pull::LOOK_EVERY,
};
use tokio_util::sync::DropGuard;

use super::Taker;
use crate::{
    sites::{
        links::{self, ask, spawn},
        rows,
    },
    transport::{Link, SiteLink},
};

/// The records of so long travel together.
const NEWS_PAUSE: Span = Span::from_millis(200);

pub(super) struct Supplier {
    node: Origin,
    pub link: Option<Connection>,
    /// The rows that this connection has brought.
    rows: RowVersions,
    /// The task that waits for its next records.
    news: Option<DropGuard>,
}

#[derive(Clone)]
pub(super) enum Connection {
    Site(Arc<SiteLink>),
    Peer(Link),
}

/// What a task has heard from the supplier with this number.
pub(super) enum Heard {
    News(usize, Vec<Offer>),
    /// As far as they are stored now.
    Rows(usize, RowVersions, Corrections),
}

impl Supplier {
    /// `None` for a peer.
    pub fn site_link(&self) -> Option<&Arc<SiteLink>> {
        match &self.link {
            Some(Connection::Site(link)) => Some(link),
            _ => None,
        }
    }
}

impl Taker {
    /// Follows the duty and the connections.
    pub(super) async fn review(&mut self) {
        let is_held = self.duty.is_held();
        if std::mem::replace(&mut self.is_holder, is_held) != is_held {
            self.contact = Contact::new(self.now());
            self.peers_until = self.now();
            self.show();
        }
        let has_addresses = !self.trusted.addresses.is_empty();
        if !(has_addresses && (is_held || self.trusted.is_mutual)) {
            self.dialing = None;
        } else if self.dialing.is_none() {
            let dial = links::dial_all(self.sites.clone(), self.trusted.clone(), self.links.clone());
            self.dialing = Some(spawn(&self.sites.env, dial));
        }
        if !has_addresses && !self.sites.own.node.progress.is_alone() {
            self.sites.transport.accept_tunnels();
        }
        let of_site = self.links.open();
        self.duty.set_able(has_addresses || !of_site.is_empty());
        if self.now() >= self.peers_until {
            self.peers = self.peers_with_copies().await;
            self.peers_until = self.now().after(LOOK_EVERY);
        }
        let mut open = Vec::from_iter(self.peers.iter().map(|link| (link.peer(), Connection::Peer(link.clone()))));
        if is_held {
            open.extend(of_site.into_iter().map(|(node, link)| (node, Connection::Site(link))));
        }
        for (at, supplier) in self.suppliers.iter_mut().enumerate() {
            if open.iter().all(|(node, _)| *node != supplier.node) {
                supplier.link = None;
                supplier.news = None;
                self.taking.close(at);
            }
        }
        open.into_iter().for_each(|(node, link)| self.connect(node, link));
    }

    fn connect(&mut self, node: Origin, link: Connection) {
        let fresh = || Supplier { node, link: None, rows: RowVersions::default(), news: None };
        let at = self.suppliers.iter().position(|known| known.node == node).unwrap_or(self.suppliers.len());
        if at == self.suppliers.len() {
            self.suppliers.push(fresh());
        }
        let is_known = match (&self.suppliers[at].link, &link) {
            (Some(Connection::Site(known)), Connection::Site(link)) => Arc::ptr_eq(known, link),
            (known, _) => known.is_some(),
        };
        if !is_known {
            self.suppliers[at] = fresh();
            self.taking.open(at);
        }
        self.suppliers[at].link = Some(link);
    }

    /// The nodes of a cloud copy all their sites in another way.
    async fn peers_with_copies(&self) -> Vec<Link> {
        if self.sites.replicas.is_of_cloud() || self.sites.own.node.site.level() < Level::EPOCHS {
            return Vec::new();
        }
        let duty = super::duty_of(&self.trusted.site);
        let asked =
            self.sites.ask_mesh(move |mesh, reply| drop(reply.send((mesh.other_holder(&duty), mesh.reachable()))));
        let (holder, mut links) = asked.await.unwrap_or_default();
        links.retain(|link| self.is_holder || Some(link.peer()) == holder);
        links
    }

    /// From now on, the supplier tells of new records at once.
    pub(super) fn follow_news(&mut self, at: usize, offers: &[Offer]) {
        let supplier = &mut self.suppliers[at];
        let Some(link) = supplier.site_link().cloned().filter(|_| supplier.news.is_none()) else { return };
        let env = self.sites.env.clone();
        let tell = self.tell.clone();
        let mut seen = digest(offers);
        supplier.news = Some(spawn(&self.sites.env, async move {
            while !link.is_over() {
                let next = env.now().after(NEWS_PAUSE);
                match ask(&env, &link, &Question::News { seen }).await {
                    Ok(Answer::News(offers)) => {
                        seen = digest(&offers);
                        let _ = tell.send(Heard::News(at, offers)).await;
                    }
                    _ => env.sleep(LOOK_EVERY).await,
                }
                env.sleep(next.since(env.now()).max(Span::ZERO)).await;
            }
        }));
    }

    /// Fetches the rows that have changed, from one supplier at a time.
    pub(super) fn follow_rows(&mut self, at: usize, offered: Option<RowVersions>) {
        let Some(link) = self.suppliers[at].site_link().cloned() else { return };
        if self.fetching_rows.is_some() || !self.trusted.take.contains(&Class::Raw) {
            return;
        }
        let mut stored = self.suppliers[at].rows;
        self.contact.corrections = match offered {
            None => Corrections::NotShared,
            Some(offered) if offered.corrections == stored.corrections => Corrections::Current,
            Some(_) => Corrections::Behind,
        };
        let Some(offered) = offered.filter(|offered| *offered != stored) else { return };
        let sites = self.sites.clone();
        let site = self.trusted.site.clone();
        let tell = self.tell.clone();
        self.fetching_rows = Some(spawn(&self.sites.env, async move {
            let fetched = async {
                if stored.corrections != offered.corrections {
                    rows::fetch_corrections(&sites, &site, &link).await?;
                    stored.corrections = offered.corrections;
                }
                if stored.shifts != offered.shifts {
                    rows::fetch_shifts(&sites, &site, &link).await?;
                    stored.shifts = offered.shifts;
                }
                Ok::<_, String>(())
            };
            if let Err(why) = fetched.await {
                tracing::warn!(site, why, "corrections or shifts of another site were not fetched; retrying");
            }
            let corrections =
                if stored.corrections == offered.corrections { Corrections::Current } else { Corrections::Behind };
            let _ = tell.send(Heard::Rows(at, stored, corrections)).await;
        }));
    }

    pub(super) fn apply(&mut self, heard: Heard) {
        match heard {
            Heard::News(at, offers) if self.suppliers[at].news.is_some() => self.taking.announced(at, &offers),
            Heard::News(..) => {}
            Heard::Rows(at, stored, corrections) => {
                self.fetching_rows = None;
                self.suppliers[at].rows = stored;
                self.contact.corrections = corrections;
                self.show();
            }
        }
    }
}
