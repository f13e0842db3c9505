//! An actor as ractor runs it, with its [`Vitals`]. All actors are started here, so none is missing from the tree.

use std::{ops::Deref, panic::AssertUnwindSafe, sync::Arc};

use async_trait::async_trait;
use futures_util::FutureExt;
use ractor::{ActorCell, ActorProcessingErr, ActorRef, Message, SpawnErr, SupervisionEvent};

use super::tree::{Ticket, Vitals};

/// What a handler returns. An error ends the actor, as a panic does.
pub type Handled<T = ()> = Result<T, ActorProcessingErr>;

pub trait Actor: Sized + Send + Sync + 'static {
    type Msg: Message;
    type State: Send + 'static;
    type Arguments: Send + 'static;

    /// The caller of [`spawn`] waits for this.
    fn pre_start(
        &self,
        me: &Address<Self::Msg>,
        arguments: Self::Arguments,
    ) -> impl Future<Output = Handled<Self::State>> + Send;

    /// Messages wait until this has returned.
    fn post_start(&self, _: &Address<Self::Msg>, _: &mut Self::State) -> impl Future<Output = Handled> + Send {
        async { Ok(()) }
    }

    fn handle(
        &self,
        _: &Address<Self::Msg>,
        _: Self::Msg,
        _: &mut Self::State,
    ) -> impl Future<Output = Handled> + Send {
        async { Ok(()) }
    }

    /// An actor that is linked to this one has started, ended or failed.
    fn supervise(
        &self,
        _: &Address<Self::Msg>,
        _: SupervisionEvent,
        _: &mut Self::State,
    ) -> impl Future<Output = Handled> + Send {
        async { Ok(()) }
    }

    /// Not called when the actor fails or is killed.
    fn post_stop(&self, _: &mut Self::State) -> impl Future<Output = Handled> + Send {
        async { Ok(()) }
    }
}

/// Where the messages for an actor go. Cheap to clone.
pub struct Address<M> {
    pub(super) actor: ActorRef<Letter<M>>,
    pub(super) vitals: Arc<Vitals>,
}

/// A message, which counts as waiting until it is opened or dropped.
pub(super) struct Letter<M> {
    message: M,
    _ticket: Ticket,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the actor has stopped")]
pub struct Stopped;

impl<M: Message> Address<M> {
    /// Does not wait for the actor.
    ///
    /// # Errors
    /// When it takes no more messages.
    pub fn cast(&self, message: M) -> Result<(), Stopped> {
        self.actor.cast(Letter { message, _ticket: self.vitals.mailbox.ticket() }).map_err(|_| Stopped)
    }

    pub fn get_cell(&self) -> ActorCell {
        self.actor.get_cell()
    }
}

impl<M> Clone for Address<M> {
    fn clone(&self) -> Self {
        Address { actor: self.actor.clone(), vitals: self.vitals.clone() }
    }
}

impl<M> Deref for Address<M> {
    type Target = ActorCell;

    fn deref(&self) -> &ActorCell {
        &self.actor
    }
}

impl<M> std::fmt::Debug for Address<M> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.actor.fmt(f)
    }
}

/// Starts an actor. Its `supervisor` hears of its end, and ends it with its own.
///
/// # Errors
/// When its [`pre_start`](Actor::pre_start) fails.
#[expect(clippy::disallowed_methods, reason = "this is the one place")]
pub async fn spawn<A: Actor>(
    vitals: Arc<Vitals>,
    supervisor: Option<ActorCell>,
    actor: A,
    arguments: A::Arguments,
) -> Result<Address<A::Msg>, SpawnErr> {
    let watched = Watched { actor, vitals: vitals.clone() };
    let (actor, _) = match supervisor {
        Some(supervisor) => ractor::Actor::spawn_linked(None, watched, arguments, supervisor).await?,
        None => ractor::Actor::spawn(None, watched, arguments).await?,
    };
    Ok(Address { actor, vitals })
}

/// The text of a panic.
pub(super) fn message_of(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    text.unwrap_or("it has panicked").to_owned()
}

struct Watched<A> {
    actor: A,
    vitals: Arc<Vitals>,
}

struct WatchedState<A: Actor> {
    me: Address<A::Msg>,
    /// ractor moves the state by value through many frames, and that of the mesh is large.
    state: Box<A::State>,
    _running: Ticket,
}

impl<A> Watched<A> {
    /// Turns the panic of a handler into an error, and notes either.
    fn note<T>(&self, outcome: std::thread::Result<Handled<T>>) -> Handled<T> {
        let handled = outcome.unwrap_or_else(|panic| Err(message_of(&*panic).into()));
        handled.inspect_err(|error| self.vitals.failed(error.to_string()))
    }
}

#[async_trait]
impl<A: Actor> ractor::Actor for Watched<A> {
    type Msg = Letter<A::Msg>;
    type State = WatchedState<A>;
    type Arguments = A::Arguments;

    async fn pre_start(&self, actor: ActorRef<Self::Msg>, arguments: A::Arguments) -> Handled<Self::State> {
        let me = Address { actor, vitals: self.vitals.clone() };
        let starting = Box::pin(self.actor.pre_start(&me, arguments)).map(|started| started.map(Box::new));
        let state = self.note(AssertUnwindSafe(starting).catch_unwind().await)?;
        Ok(WatchedState { me, state, _running: self.vitals.running.ticket() })
    }

    async fn post_start(&self, _: ActorRef<Self::Msg>, own: &mut Self::State) -> Handled {
        self.note(AssertUnwindSafe(self.actor.post_start(&own.me, &mut own.state)).catch_unwind().await)
    }

    async fn handle(&self, _: ActorRef<Self::Msg>, letter: Self::Msg, own: &mut Self::State) -> Handled {
        let Letter { message, _ticket: ticket } = letter;
        drop(ticket);
        self.note(AssertUnwindSafe(self.actor.handle(&own.me, message, &mut own.state)).catch_unwind().await)
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        own: &mut Self::State,
    ) -> Handled {
        self.note(AssertUnwindSafe(self.actor.supervise(&own.me, event, &mut own.state)).catch_unwind().await)
    }

    async fn post_stop(&self, _: ActorRef<Self::Msg>, own: &mut Self::State) -> Handled {
        self.actor.post_stop(&mut own.state).await
    }
}

#[cfg(test)]
mod tests {
    use millpond_env::testing::blank_env;
    use tokio::sync::oneshot;

    use super::*;
    use crate::supervision::Tree;

    /// Waits for the sender of each message, and panics when that is dropped.
    struct Waiter;

    impl Actor for Waiter {
        type Msg = (oneshot::Sender<()>, oneshot::Receiver<()>);
        type State = ();
        type Arguments = ();

        async fn pre_start(&self, _: &Address<Self::Msg>, (): ()) -> Handled {
            Ok(())
        }

        async fn handle(&self, _: &Address<Self::Msg>, (begun, go_on): Self::Msg, (): &mut ()) -> Handled {
            let _ = begun.send(());
            assert!(go_on.await.is_ok(), "nobody is there");
            Ok(())
        }
    }

    #[tokio::test]
    async fn the_tree_shows_waiting_messages_and_the_last_failure() {
        let tree = Tree::new(blank_env());
        let first = spawn(tree.place(&["hall", "waiters"]), None, Waiter, ()).await.unwrap();
        let _second = spawn(tree.place(&["hall", "waiters"]), None, Waiter, ()).await.unwrap();
        let mut calls = Vec::new();
        for _ in 0..3 {
            let ((begun, has_begun), (release, go_on)) = (oneshot::channel(), oneshot::channel());
            first.cast((begun, go_on)).unwrap();
            calls.push((has_begun, release));
        }
        let (has_begun, release) = calls.remove(0);
        has_begun.await.unwrap();
        let waiters = &tree.list()[0];
        assert_eq!((waiters.running, waiters.mailbox, waiters.restarts), (2, 2, 0));

        drop(release);
        first.wait(None).await.unwrap();
        let waiters = &tree.list()[0];
        assert_eq!((waiters.running, waiters.mailbox, waiters.restarts), (1, 0, 1));
        assert_eq!(waiters.last_failure.as_ref().unwrap().message, "nobody is there");
    }
}
