//! The supervisor of the site actors. It starts the actor of a site when it is first needed, and again after a failure.
//! The actor's state is on disk.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent};
use tokio::sync::oneshot;

use super::{
    Happened, Shared,
    causal_order::Published,
    site::{Site, SiteMsg},
};

pub(super) enum RootMsg {
    Site { site: String, reply: oneshot::Sender<Option<ActorRef<SiteMsg>>> },
}

pub(super) struct Root;

pub(super) struct State {
    shared: Arc<Shared>,
    sites: BTreeMap<String, ActorRef<SiteMsg>>,
    published: BTreeMap<String, Published>,
}

#[async_trait]
impl Actor for Root {
    type Msg = RootMsg;
    type State = State;
    type Arguments = Arc<Shared>;

    async fn pre_start(&self, _: ActorRef<RootMsg>, shared: Arc<Shared>) -> Result<State, ActorProcessingErr> {
        Ok(State { shared, sites: BTreeMap::new(), published: BTreeMap::new() })
    }

    async fn handle(&self, me: ActorRef<RootMsg>, msg: RootMsg, state: &mut State) -> Result<(), ActorProcessingErr> {
        let RootMsg::Site { site, reply } = msg;
        if let Some(known) = state.sites.get(&site) {
            let _ = reply.send(Some(known.clone()));
            return Ok(());
        }
        state.shared.receiver.note(&site, Happened::Started);
        let published = state.published.entry(site.clone()).or_default().clone();
        let arguments = (state.shared.clone(), site.clone(), published);
        let actor = match Actor::spawn_linked(None, Site, arguments, me.get_cell()).await {
            Ok((actor, _)) => Some(actor),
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

    async fn handle_supervisor_evt(
        &self,
        me: ActorRef<RootMsg>,
        event: SupervisionEvent,
        state: &mut State,
    ) -> Result<(), ActorProcessingErr> {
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
