//! Invites the nodes of another site to deliver, and follows their reports. There is one actor for each such site.
//!
//! That is a duty of one node. Its peers copy from it, and forward queries to it.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{duties::Offer, supervision::Work};
use millpond_core::{
    backoff::Backoff,
    duty::Duty,
    ids::Origin,
    record::{Class, Track},
    time::Span,
};
use millpond_env::Env;
use millpond_link::{
    sites::{
        Answer, Question,
        contact::Contact,
        invitation::{Invitation, Report},
    },
    uplink::nodes::CloudNodes,
};
use millpond_macros::boxed_async;
use millpond_mesh::wire;
use tokio_util::sync::DropGuard;

use super::journals::TIMEOUT;
use crate::{
    identity::Trusted,
    intake::Intake,
    sites::{
        Inner, Row,
        links::{self, Links, spawn},
    },
    transport::{Link, Replies, ReplyFrames, SiteLink},
    uplink::choice,
};

const REVIEW_EVERY: Span = Span::from_secs(1);
const INVITE_AGAIN: Backoff = Backoff { first: Span::from_millis(300), max: Span::from_secs(5) };
/// A connection over which nothing has arrived for so long is closed. A node reports every few seconds.
const SILENCE: Span = Span::from_secs(10);
const REVOCATIONS_EVERY: Span = Span::from_secs(2);

#[derive(Clone)]
pub(crate) struct Host {
    pub sites: Arc<Inner>,
    pub trusted: Arc<Trusted>,
    pub links: Arc<Links>,
    pub intake: Intake,
}

/// The tasks of the node that holds the duty.
type Invitations = BTreeMap<Origin, (Arc<SiteLink>, DropGuard)>;

/// Why the stream of an invitation has ended.
enum End {
    Stream,
    Silence,
}

pub(crate) fn duty_of(site: &str) -> Duty {
    Duty::new(Duty::FETCH, site)
}

#[boxed_async]
impl Work for Host {
    async fn run(&mut self, env: Env) {
        let duty = self.sites.own.node.duties.offer(duty_of(&self.trusted.site));
        if self.sites.replicas.is_of_cloud() {
            duty.until_held(true).await;
        }
        let mut dialing = None;
        let mut holding = None;
        loop {
            let is_held = duty.is_held();
            self.review_dialing(&env, &duty, &mut dialing);
            if is_held {
                self.invite_all(&env, holding.get_or_insert_with(|| self.begin_duty(&env)));
            } else {
                holding = None;
            }
            self.show(is_held);
            self.copy_from_peers().await;
            tokio::select! {
                biased;
                () = self.links.changed.notified() => {}
                () = duty.until_held(!is_held) => {}
                () = env.sleep(REVIEW_EVERY) => {}
            }
        }
    }
}

impl Host {
    fn with_contact(&self, change: impl FnOnce(&mut Contact)) {
        if let Some(contact) = self.sites.state.lock().contacts.get_mut(&self.trusted.site) {
            change(contact);
        }
    }

    fn review_dialing(&self, env: &Env, duty: &Offer, dialing: &mut Option<DropGuard>) {
        let Host { sites, trusted, links, .. } = self;
        let has_addresses = !trusted.addresses.is_empty();
        if !(has_addresses && (duty.is_held() || trusted.is_mutual)) {
            *dialing = None;
        } else if dialing.is_none() {
            *dialing = Some(spawn(env, links::dial_all(sites.clone(), trusted.clone(), links.clone())));
        }
        if !has_addresses && !sites.own.node.progress.is_alone() {
            sites.transport.accept_tunnels();
        }
        duty.set_able(has_addresses || !links.open().is_empty());
    }

    fn begin_duty(&self, env: &Env) -> Invitations {
        self.sites.state.lock().contacts.insert(self.trusted.site.clone(), Contact::new(env.now()));
        Invitations::new()
    }

    fn invite_all(&self, env: &Env, invitations: &mut Invitations) {
        let open = self.links.open();
        invitations.retain(|node, (link, _)| open.get(node).is_some_and(|present| Arc::ptr_eq(present, link)));
        for (node, link) in open {
            let invite = || spawn(env, self.clone().invite(link.clone()));
            invitations.entry(node).or_insert_with(|| (link.clone(), invite()));
        }
    }

    /// A cloud follows its peers anyway.
    async fn copy_from_peers(&self) {
        let node = &self.sites.own.node;
        if !self.sites.replicas.is_of_cloud() && !node.progress.is_alone() {
            let links = self.sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.reachable()))).await;
            self.intake.follow(links.iter().flatten().map(Link::peer).collect());
        }
    }

    /// Invites one node, again whenever it ends its deliveries.
    async fn invite(self, link: Arc<SiteLink>) {
        let env = &self.sites.env;
        let mut retries = env.retries(INVITE_AGAIN);
        let _invited = self.links.invite(link.clone());
        while !link.is_over() {
            let begun = env.now();
            match self.follow(&link).await {
                End::Stream => {}
                End::Silence => return link.close(),
            }
            if env.now().since(begun) > INVITE_AGAIN.max {
                retries.reset();
            }
            retries.pause().await;
        }
    }

    async fn follow(&self, link: &SiteLink) -> End {
        let invitation = Invitation { classes: self.trusted.take.clone(), is_cloud: self.sites.replicas.is_of_cloud() };
        let invited = async {
            let Ok((out, reports)) = link.open(Class::Alert, wire::encode(&Question::Invite(invitation))).await else {
                return End::Stream;
            };
            tokio::select! {
                biased;
                end = self.take_reports(link.peer, reports) => end,
                never = self.tell_revocations(out) => never,
            }
        };
        tokio::select! {
            biased;
            end = invited => end,
            () = self.until_silent(link) => End::Silence,
        }
    }

    async fn until_silent(&self, link: &SiteLink) {
        let env = &self.sites.env;
        let mut last = (link.received(), env.now());
        while env.now().since(last.1) < SILENCE {
            env.sleep(REVIEW_EVERY).await;
            if link.received() != last.0 {
                last = (link.received(), env.now());
            }
        }
    }

    async fn tell_revocations(&self, mut out: Replies) -> End {
        let mut told = bytes::Bytes::new();
        loop {
            let list = self.sites.revoked();
            // The reports show how the stream has ended.
            if list != told && out.send(wire::encode(&list)).await.is_ok() {
                told = list;
            }
            self.sites.env.sleep(REVOCATIONS_EVERY).await;
        }
    }

    async fn take_reports(&self, node: Origin, mut frames: ReplyFrames) -> End {
        let Host { sites, trusted, intake, .. } = self;
        let site = &trusted.site;
        let mut unsaved = None;
        let mut told_windows = None;
        while let Ok(Some(frame)) = frames.next().await {
            let Report { standing, windows, nodes, notices, alerts, cautions, revoked } = match wire::decode(&frame) {
                Ok(Answer::Report(report)) => *report,
                Ok(Answer::Unknown) => {
                    intake.note_too_old(site);
                    break;
                }
                _ => break,
            };
            self.with_contact(|contact| contact.hear(sites.env.now(), node, standing));
            let earlier = cautions.map(|all| all.iter().flat_map(|(node, of)| of.notices(node)).collect());
            sites.state.lock().notices.extend(notices.or(earlier).map(|notices| (site.clone(), notices)));
            sites.state.lock().alerts.extend(alerts.map(|details| (site.clone(), details.into())));
            sites.told_of_revocations(site, &revoked);
            // They are announced again until they are on disk.
            told_windows = windows.or(told_windows).filter(|told| !intake.follow_windows(site, told));
            unsaved = nodes.or(unsaved);
            if let Some(nodes) = &unsaved
                && self.keep_addresses(nodes).await
            {
                unsaved = None;
            }
        }
        End::Stream
    }

    /// Returns whether they are saved.
    async fn keep_addresses(&self, nodes: &CloudNodes) -> bool {
        let Host { sites, trusted, links, .. } = self;
        if trusted.addresses.is_empty() {
            return true;
        }
        let kept = sites.env.timeout(TIMEOUT, choice::keep(sites, trusted, &trusted.addresses, nodes)).await;
        links.moved.notify_one();
        matches!(kept, Ok(Ok(())))
    }

    /// Updates the ledger and the gauges, which only the holder has.
    fn show(&self, is_holder: bool) {
        let Host { sites, trusted, .. } = self;
        let site = &trusted.site;
        let rows = if is_holder { self.ledger() } else { Vec::new() };
        let mut state = sites.state.lock();
        state.ledger.insert(site.clone(), rows);
        if !is_holder {
            state.contacts.remove(site);
        }
        let contact = state.contacts.get(site);
        let silence = contact.map_or(Span::ZERO, |contact| contact.silence(sites.env.now()));
        sites.metrics.lag.with_label_values(&[site]).set(contact.map_or(0, Contact::lag).cast_signed());
        sites.metrics.silent.with_label_values(&[site]).set(silence.as_millis() / 1000);
    }

    fn ledger(&self) -> Vec<Row> {
        let mut rows = Vec::new();
        for (journal_id, row) in self.intake.board().of_site(&self.trusted.site) {
            let holding = &row.holding;
            let name = if holding.name.is_empty() { journal_id.origin.short() } else { holding.name.clone() };
            for track in Track::ALL.into_iter().filter(|track| !holding.covered[*track as usize].is_empty()) {
                let held = holding.covered[track as usize].clone();
                rows.push(Row { journal_id, name: name.clone(), track, head: holding.head.0.max(held.last()), held });
            }
        }
        rows
    }
}
