//! The actor of one peer. It owns the link, and the tasks that push, fetch, serve and compare records over it.
//!
//! After a panic the link is closed. The core then handles that like any lost link: it dials again, and the two nodes
//! exchange what each one lacks. The links to other peers stay as they are.

use millpond_actors::supervision::{Actor, Address, Handled};
use millpond_actors::supervision::{Child, Run, Scope};
use millpond_core::{ids::Origin, record::Track};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_mesh::{
    mesh::Input,
    replication::{FetchEnd, FetchId, JournalId, RunKey},
};
use millpond_store::Reader;
use tokio::sync::mpsc;

use super::{
    MeshApi, MeshMsg,
    actor::Context,
    replication::{self, Push, Repair},
    restored,
};
use crate::transport::Link;

pub(super) enum PeerMsg {
    /// A new link replaces the present one. `None` when that has closed.
    Link(Option<Link>),
    Push(Push),
    Fetch {
        id: FetchId,
        wanted: RunKey,
        bytes_max: u64,
    },
    Serve(Repair),
    /// Compares the peer's replica of this node's journal with the journal.
    Compare,
}

#[derive(Clone)]
pub(super) struct PeerActor {
    peer: Origin,
    mesh: Address<MeshMsg>,
    /// This node's journal.
    me: JournalId,
    reader: Reader,
    api: MeshApi,
}

pub(super) struct State {
    scope: Scope,
    connection: Option<Connection>,
}

struct Connection {
    link: Link,
    /// By track, so that results do not wait while events are read.
    pushes: [mpsc::UnboundedSender<Push>; 2],
}

impl PeerActor {
    pub fn new(context: &Context, peer: Origin) -> PeerActor {
        let Context { node, actor, me, .. } = context;
        PeerActor { peer, mesh: actor.clone(), me: *me, reader: node.reader.clone(), api: context.api.clone() }
    }

    /// Passes inputs to the core.
    fn reporter(&self) -> impl Fn(Input) + use<> {
        let mesh = self.mesh.clone();
        move |input| _ = mesh.cast(MeshMsg::Input(input))
    }

    fn connect(&self, env: &Env, link: Link) -> Connection {
        let pushes = Track::ALL.map(|track| {
            let (pushes, queue) = mpsc::unbounded_channel();
            let report = self.reporter();
            let to = self.peer;
            let failed = move || report(Input::PushFailed { to, track });
            env.spawn(replication::push(env.clone(), self.reader.clone(), self.me, link.clone(), queue, failed));
            pushes
        });
        Connection { link, pushes }
    }

    fn fetch(&self, env: Env, link: Link, id: FetchId, wanted: RunKey, bytes_max: u64) {
        let (report, from) = (self.reporter(), self.peer);
        env.clone().spawn(async move {
            let each = |run| report(Input::Fetched { from, run });
            let how = replication::fetch(&env, &link, wanted, bytes_max, each).await;
            report(Input::FetchEnded { id, how });
        });
    }
}

impl Actor for PeerActor {
    type Msg = PeerMsg;
    type State = State;
    type Arguments = Run;

    async fn pre_start(&self, me: &Address<PeerMsg>, run: Run) -> Handled<State> {
        Ok(State { scope: run.enter(me.get_cell()), connection: None })
    }

    async fn handle(&self, _: &Address<PeerMsg>, message: PeerMsg, state: &mut State) -> Handled {
        state.scope.turn().await;
        let env = &state.scope.env;
        match (message, &state.connection) {
            (PeerMsg::Link(link), _) => state.connection = link.map(|link| self.connect(env, link)),
            (PeerMsg::Serve(repair), _) => env.spawn(repair.serve(env.clone())),
            (PeerMsg::Push(push), Some(Connection { pushes, .. })) => _ = pushes[push.track as usize].send(push),
            (PeerMsg::Fetch { id, wanted, bytes_max }, Some(Connection { link, .. })) => {
                self.fetch(env.clone(), link.clone(), id, wanted, bytes_max);
            }
            (PeerMsg::Compare, Some(Connection { link, .. })) => {
                env.spawn(restored::compare(self.api.clone(), self.me, link.clone(), self.reporter()));
            }
            (PeerMsg::Fetch { id, .. }, None) => self.reporter()(Input::FetchEnded { id, how: FetchEnd::Failed }),
            // The core repeats these over the next link.
            (PeerMsg::Push(_) | PeerMsg::Compare, None) => {}
        }
        Ok(())
    }
}

#[boxed_async]
impl Child for PeerActor {
    /// The mesh closes the link, because it may already have a newer one than this actor had.
    async fn failed(&self) {
        let peer = self.peer;
        let _ = self.mesh.cast(MeshMsg::Call(Box::new(move |mesh| mesh.connections.close(peer, "internal error"))));
    }
}
