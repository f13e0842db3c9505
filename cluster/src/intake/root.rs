//! The supervisor of the site actors. It starts the actor of a site when it is first needed, and again after a failure.
//! The actor's state is on disk.

use millpond_actors::supervision::{Actor, Address, Handled, spawn};
use std::{collections::BTreeMap, sync::Arc};

use ractor::SupervisionEvent;
use tokio::sync::oneshot;

use super::{
    Happened, Shared,
    causal_order::Published,
    site::{Site, SiteMsg},
};

pub(super) enum RootMsg {
    Site { site: String, reply: oneshot::Sender<Option<Address<SiteMsg>>> },
}

/// Its name in the tree.
pub(super) const NAME: &str = "deliveries";

pub(super) struct Root;

pub(super) struct State {
    shared: Arc<Shared>,
    sites: BTreeMap<String, Address<SiteMsg>>,
    published: BTreeMap<String, Published>,
}

impl Actor for Root {
    type Msg = RootMsg;
    type State = State;
    type Arguments = Arc<Shared>;

    async fn pre_start(&self, _: &Address<RootMsg>, shared: Arc<Shared>) -> Handled<State> {
        Ok(State { shared, sites: BTreeMap::new(), published: BTreeMap::new() })
    }

    async fn handle(&self, me: &Address<RootMsg>, msg: RootMsg, state: &mut State) -> Handled {
        let RootMsg::Site { site, reply } = msg;
        if let Some(known) = state.sites.get(&site) {
            let _ = reply.send(Some(known.clone()));
            return Ok(());
        }
        state.shared.receiver.note(&site, Happened::Started);
        let published = state.published.entry(site.clone()).or_default().clone();
        let arguments = (state.shared.clone(), site.clone(), published);
        let place = state.shared.plane.supervisor.tree.place(&[NAME, &site]);
        let actor = match spawn(place, Some(me.get_cell()), Site, arguments).await {
            Ok(actor) => Some(actor),
            Err(error) => {
                tracing::error!(site, %error, "the actor of a site could not be started");
                None
            }
        };
        if let Some(actor) = &actor {
            state.sites.insert(site, actor.clone());
        }
        let _ = reply.send(actor);
        Ok(())
    }

    async fn supervise(&self, me: &Address<RootMsg>, event: SupervisionEvent, state: &mut State) -> Handled {
        let (gone, why) = match &event {
            SupervisionEvent::ActorFailed(who, error) => (who.get_id(), error.to_string()),
            SupervisionEvent::ActorTerminated(who, _, why) => (who.get_id(), why.clone().unwrap_or_default()),
            _ => return Ok(()),
        };
        let site = state.sites.iter().find(|(_, actor)| actor.get_id() == gone).map(|(site, _)| site.clone());
        if let Some(site) = site {
            tracing::error!(site, why, "the actor of a site has failed; restarting it from disk");
            state.shared.receiver.note(&site, Happened::Failed);
            state.sites.remove(&site);
            let (reply, _) = oneshot::channel();
            let _ = me.cast(RootMsg::Site { site, reply });
        }
        Ok(())
    }
}
