//! Delivers to a node of another site that has [invited](millpond_link::sites::invitation) this one.

use std::{convert::Infallible, sync::Arc};

use bytes::Bytes;
use millpond_actors::supervision::{Branch, Work};
use millpond_core::{
    alert::Details,
    ids::{Origin, Seq},
    notice::{Notice, cautions::Cautions},
    record::Track,
    time::{Mono, Span},
    window::WindowSpec,
};
use millpond_env::Env;
use millpond_link::{
    sites::{
        Answer,
        invitation::{CatchUp, Invitation, Offered, Report, Standing},
        rows::Kind as ShelfKind,
    },
    uplink::{Brought, nodes::CloudNodes},
};
use millpond_macros::boxed_async;
use millpond_mesh::wire;
use tokio_util::sync::CancellationToken;

use super::{
    Line, Recipient,
    journals::{Deliveries, LOOK_EVERY, ask_for_ledger},
    placement::Placed,
    rows,
};
use crate::{
    identity::Trusted,
    sites::{Entry, Inner},
    transport::{Replies, ReplyFrames, SiteLink},
};

/// While the receiver is behind, its answers warn. So it hears sooner when it has caught up.
const BEHIND_EVERY: Span = Span::from_millis(400);
const CURRENT_FOR: Span = Span::from_secs(10);
/// How often a report has the state of the whole site.
const SITE_EVERY: Span = Span::from_secs(5);
/// A peer that does not respond must not hold up another site.
const NOTICES_WITHIN: Span = Span::from_millis(500);

struct Guest {
    line: Line,
    /// A panic ends the invitation, and the receiver sends another one.
    stream: Option<(ReplyFrames, Replies)>,
}

/// What the receiver has been told over one invitation.
#[derive(Default)]
struct Reporter {
    catch_up: CatchUp,
    windows: Option<Vec<WindowSpec>>,
    nodes: Option<CloudNodes>,
    alerts: Option<Details>,
    site_due: Mono,
}

/// An invitation ends the earlier one of its node. All end when the sharing policy changes.
pub(super) fn begin(
    sites: &Arc<Inner>,
    entry: &Entry,
    from: Origin,
    invitation: Invitation,
    more: ReplyFrames,
    replies: Replies,
) {
    // The limits on bandwidth are those of the uplink.
    let mut trusted = Trusted { budget: None, ..Trusted::clone(&entry.trusted) };
    trusted.terms.classes.retain(|class| invitation.classes.contains(class));
    let line = Line {
        sites: sites.clone(),
        trusted: Arc::new(trusted),
        link: Arc::new(SiteLink::borrowed_from(from, &more)),
        recipient: if invitation.is_cloud { Recipient::InvitingCloud } else { Recipient::Site },
    };
    let ended = entry.ended.child_token();
    entry.links.replace_visit(from, ended.clone());
    let guest = Guest { line, stream: Some((more, replies)) };
    sites.own.node.supervisor.spawn_work(Branch::Uplink, &entry.trusted.site, &ended, guest);
}

#[boxed_async]
impl Work for Guest {
    async fn run(&mut self, env: Env) {
        let Some((more, replies)) = self.stream.take() else { return };
        let why = tokio::select! {
            biased;
            () = take_revocations(&self.line, more) => "the invitation has ended".to_owned(),
            Err(why) = deliver(&env, &self.line, replies) => why,
        };
        tracing::debug!(site = self.line.trusted.site, why, "the deliveries to another site have ended");
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.line.sites.own.node.site.rows.forget_refusals(&self.line.trusted.site);
    }
}

async fn take_revocations(Line { sites, trusted, .. }: &Line, mut frames: ReplyFrames) {
    while let Ok(Some(frame)) = frames.next().await
        && let Ok(list) = wire::decode::<Bytes>(&frame)
    {
        sites.told_of_revocations(&trusted.site, &list);
    }
}

async fn deliver(env: &Env, line: &Line, mut replies: Replies) -> Result<Infallible, String> {
    let Line { sites, trusted, link, .. } = line;
    // The tasks of `env` end with this run.
    let session = CancellationToken::new();
    let mut deliveries = Deliveries::new(line, &session);
    let corrections = rows::deliver(env, line, &session, ShelfKind::Corrections);
    let mut reporter = Reporter::default();
    loop {
        let asked = async {
            match ask_for_ledger(sites, link, None).await? {
                Answer::Ledger(ledger) => Ok(ledger),
                _ => Err("the receiver has sent no ledger".to_owned()),
            }
        };
        let ledger = deliveries.ledger(asked).await?;
        let placed = deliveries.follow(env, &ledger).await?;
        // What only the receiver has of this site becomes a known gap. An uplink to it also gets that back.
        if trusted.uplink.is_empty() {
            let site = trusted.site.clone();
            let kept = deliveries.placement.kept().to_vec();
            sites.ask_mesh(move |mesh, reply| drop(reply.send(mesh.compare_with_cloud(&site, kept)))).await;
        }
        let standing = Standing {
            has_corrections: corrections.has_all(line, ShelfKind::Corrections),
            ..reporter.standing(line, &placed, &ledger)
        };
        let is_recent = reporter.catch_up.age(env.now()).is_some_and(|age| age < CURRENT_FOR);
        let pause = if is_recent && standing.has_corrections { LOOK_EVERY } else { BEHIND_EVERY };
        let report = Answer::Report(Box::new(reporter.report(line, standing).await));
        replies.send(wire::encode(&report)).await.map_err(|error| error.to_string())?;
        deliveries.pause(pause).await?;
    }
}

impl Reporter {
    /// That of the journals.
    fn standing(&mut self, Line { sites, .. }: &Line, placed: &[Placed], ledger: &[Brought]) -> Standing {
        let now = sites.env.now();
        let mut offered = Offered::new();
        for Placed { offer, part } in placed {
            let known = offered.entry(part.journal_id).or_default();
            known.iter_mut().zip(&offer.ranges).for_each(|(known, more)| known.merge(more));
        }
        let firsts =
            offered.iter().filter_map(|(journal_id, of)| Some((*journal_id, of[Track::Raw as usize].first()?)));
        let kept_from = firsts.filter(|(_, first)| *first > 1).collect();
        let lag = self.catch_up.look(now, sites.own.journal_id.origin, offered, ledger);
        let written = placed.iter().filter(|placed| !placed.offer.is_branch() && placed.part.last == Seq::END);
        Standing {
            caught_up_ms: self.catch_up.age(now).and_then(|age| u32::try_from(age.as_millis()).ok()),
            lag,
            kept_from,
            live: written.map(|placed| placed.part.journal_id).collect(),
            ..Standing::default()
        }
    }

    async fn report(&mut self, Line { sites, trusted, .. }: &Line, standing: Standing) -> Report {
        let windows = news(&mut self.windows, Some(sites.windows_for(&trusted.terms)));
        let mut report = Report { standing, windows, ..Report::default() };
        if sites.env.now() >= self.site_due {
            self.site_due = sites.env.now().after(SITE_EVERY);
            let nodes = sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.addresses_of_members()))).await;
            report.nodes = news(&mut self.nodes, nodes);
            report.notices = notices(sites).await;
            report.cautions = report.notices.as_deref().map(Cautions::by_node);
            if trusted.terms.has_mutes() {
                let details = sites.env.timeout(NOTICES_WITHIN, sites.own.node.alert_details()).await;
                report.alerts = news(&mut self.alerts, details.ok().and_then(Result::ok));
            }
            report.revoked = sites.revoked();
        }
        report
    }
}

/// The present value, if it differs from the one that was told.
fn news<T: Clone + PartialEq>(told: &mut Option<T>, present: Option<T>) -> Option<T> {
    let news = present.filter(|present| told.as_ref() != Some(present))?;
    Some(told.insert(news).clone())
}

async fn notices(sites: &Inner) -> Option<Vec<Notice>> {
    let api = sites.ask_mesh(|mesh, reply| _ = reply.send(mesh.api())).await?;
    sites.env.timeout(NOTICES_WITHIN, api.notices_for_receivers(true)).await.ok()?.ok()
}
