//! Tells the data plane how the site is, watches the devices of failed nodes, and passes on what is too short-lived to
//! be stored.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use millpond_actors::{DataPlaneHandle, site::VIEW_AGE_MAX};
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    alert::Glimpse,
    ids::{Origin, Seq},
    learned::FleetPart,
    rule::{Condition, Orphans, Signal},
    site::SiteView,
    time::{Mono, Span},
    window,
};
use serde::{Deserialize, Serialize};

use super::{
    MeshApi,
    actor::{Context, Core},
    calls::tell,
    links::Connections,
    rows::{SHARED, TIMEOUT},
};
use crate::transport::Link;

const ORPHANS_EVERY: Span = Span::from_millis(500);
const GLIMPSE_EVERY: Span = Span::from_secs(1);
/// The parts of fleets are exchanged twice in a round, within these limits.
const FLEETS_EVERY: (Span, Span) = (Span::from_millis(100), Span::from_secs(30));
const POLL: Span = Span::from_millis(50);

pub(super) const GLIMPSE: Call<Glimpse, ()> = Call::message_pack(SHARED).variant("glimpse").within(TIMEOUT);
pub(super) const FLEETS: Call<Vec<FleetPart>, ()> = Call::message_pack(SHARED).variant("fleets").within(TIMEOUT);
pub(super) const OPEN_PANES: Call<OpenPanes, ()> = Call::message_pack(SHARED).variant("open_panes").within(TIMEOUT);

#[derive(Serialize, Deserialize)]
pub(super) struct OpenPanes {
    version: u64,
    panes: Bytes,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(GLIMPSE, async |api, from, glimpse| {
            api.node.show_glimpse(from, glimpse);
            Ok(())
        })
        .on(FLEETS, async |api, from, parts| api.change(move |mesh| _ = mesh.outlook.fleets.insert(from, parts)).await)
        .on(OPEN_PANES, async |api, from, open| {
            let incarnation = api.read(move |mesh| mesh.core.links().hello_of(from).map(|hello| hello.incarnation));
            if let Some(incarnation) = incarnation.await? {
                api.node.merge_panes((from, incarnation), Seq(open.version), &open.panes);
            }
            Ok(())
        })
}

#[derive(Default)]
pub(super) struct Outlook {
    orphans: Orphans,
    /// Signals about them that wait for the data plane.
    signals: Vec<Signal>,
    watched: Mono,
    glimpsed: Mono,
    /// Whether the last message to the peers had pending alerts.
    has_pending: Arc<AtomicBool>,
    fleets_joined: Mono,
    fleets: BTreeMap<Origin, Vec<FleetPart>>,
}

/// Waits until the node knows what its peers have done. That takes seconds at most.
pub(super) async fn until_current(node: &DataPlaneHandle) -> Arc<SiteView> {
    loop {
        let view = node.site.view();
        if view.is_current() {
            return view;
        }
        node.env.sleep(POLL).await;
    }
}

fn is_due(last: &mut Mono, now: Mono, every: Span) -> bool {
    let is_due = now.since(*last) >= every;
    if is_due {
        *last = now;
    }
    is_due
}

impl Outlook {
    pub fn review(&mut self, context: &Context, core: &mut Core, connections: &Connections) -> SiteView {
        let time = context.time();
        let view = core.view(time, VIEW_AGE_MAX);
        let links = || connections.links_to(&core.greeted_peers());
        self.fleets.retain(|peer, _| !core.is_down(*peer));
        context.node.site.set_view(view.clone());
        if self.are_fleets_due(context, view.has_peers) {
            self.join_fleets(context, links());
        }
        if !view.has_peers {
            return view;
        }
        if is_due(&mut self.watched, time.now, ORPHANS_EVERY) {
            self.watch_orphans(context, core, view.trusts_absence());
        }
        if is_due(&mut self.glimpsed, time.now, GLIMPSE_EVERY) {
            self.send_glimpse(context, links());
        }
        let panes = context.node.site.take_open_panes();
        for panes in panes.chunk_by(|one, next| one.window == next.window) {
            let open = OpenPanes { version: time.now.0, panes: window::encode_panes(panes).into() };
            tell(&context.env, links(), OPEN_PANES, &open);
        }
        view
    }

    fn watch_orphans(&mut self, context: &Context, core: &Core, trusts_absence: bool) {
        let time = context.time();
        let settings = context.node.settings.now();
        let types = context.node.settings.importances();
        let type_of = |device: &str| Some(settings.device_types.get(types.type_of(device)?)?.name.as_str());
        let orphans = trusts_absence.then(|| core.orphaned_devices()).into_iter().flatten();
        self.orphans.tick(
            (time.now, time.wall),
            (&settings.rules, &settings.plant.now()),
            orphans.map(|(name, remains)| (name, type_of(name), remains)),
            &mut self.signals,
        );
        if !self.signals.is_empty() && context.node.signal(self.signals.clone()) {
            self.signals.clear();
        }
    }

    fn send_glimpse(&self, context: &Context, links: Vec<Link>) {
        let node = context.node.clone();
        let has_pending = self.has_pending.clone();
        context.env.spawn(async move {
            let Some(glimpse) = node.glimpse().await else { return };
            let had_pending = has_pending.swap(!glimpse.pending.is_empty(), Ordering::AcqRel);
            if had_pending || glimpse != Glimpse::default() {
                tell(&node.env, links, GLIMPSE, &glimpse);
            }
        });
    }

    fn are_fleets_due(&mut self, context: &Context, has_peers: bool) -> bool {
        let settings = context.node.settings.now();
        let round = |when: &Condition| if let Condition::Learned(spec) = when { spec.fleet_round() } else { None };
        let Some(round) = settings.rules.iter().filter_map(|rule| round(&rule.when)).min() else { return false };
        let every = Span(round.0 / 2).clamp(FLEETS_EVERY.0, FLEETS_EVERY.1);
        (has_peers || settings.shards > 1) && is_due(&mut self.fleets_joined, context.env.now(), every)
    }

    fn join_fleets(&self, context: &Context, links: Vec<Link>) {
        let node = context.node.clone();
        let of_peers = self.fleets.values().flatten().cloned().collect();
        context.env.spawn(async move { tell(&node.env, links, FLEETS, &node.join_fleets(of_peers).await) });
    }
}
