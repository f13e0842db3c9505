//! Runs actors that can fail and restart alone. Ractor runs them, and reports their failures to the actor that each is
//! linked to. That one decides only how long the pause before the restart is.
//!
//! Invariants
//! 1. The tasks that a child spawns end with its run, and a panic in any of them ends the run.
//! 2. The reference that [`Supervisor::spawn`] returns outlasts a restart. Messages wait there during the pause. Those
//!    that the child had got when it failed are lost.

use std::{
    panic::AssertUnwindSafe,
    pin::{Pin, pin},
    sync::Arc,
};

use async_trait::async_trait;
use futures_util::FutureExt;
use millpond_core::time::Span;
use millpond_env::{Env, Spawner, StdRng};
use millpond_macros::boxed_async;
use parking_lot::Mutex;
use prometheus::IntCounterVec;
use ractor::{ActorCell, ActorRef, ActorRuntime, Message, SupervisionEvent};
use rand::RngExt;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Actor, Address, Branch, Handled, Tree, Vitals,
    actor::{self, Letter, message_of},
};
use crate::monitoring::health::HealthState;

/// The reason with which a child stops when its work is done for good.
const DONE: &str = "done";

/// A supervised actor. Each run starts from a clone, so state that a panic can leave half changed belongs in its `State`.
#[boxed_async]
pub trait Child: Actor<Arguments = Run> + Clone {
    /// Called after a failure, before the pause.
    async fn failed(&self) {}
}

/// Restarts children after growing pauses, counts their panics, and names them in health. One per node; cheap to clone.
#[derive(Clone)]
pub struct Supervisor {
    pub tree: Tree,
    env: Env,
    health: Arc<HealthState>,
    panics: IntCounterVec,
    jitter: Arc<Mutex<StdRng>>,
}

impl Supervisor {
    pub(crate) fn new(env: Env, health: Arc<HealthState>, panics: IntCounterVec) -> Supervisor {
        Supervisor {
            tree: Tree::new(env.clone()),
            jitter: Arc::new(Mutex::new(env.rng("supervisor"))),
            env,
            health,
            panics,
        }
    }

    /// Runs a child until `stop` is cancelled.
    ///
    /// # Panics
    /// Never: ractor refuses only an actor whose name is taken, and these have none.
    pub fn spawn<C: Child>(&self, branch: Branch, name: &str, stop: &CancellationToken, child: C) -> Address<C::Msg> {
        let vitals = self.tree.place(&Supervisor::path(branch, name));
        let parent = Parent { supervisor: self.clone(), branch, name: name.to_owned(), vitals: vitals.clone(), child };
        let (parent, _) = ActorRuntime::spawn_instant(None, parent, ()).expect("an actor without a name starts");
        let supervisor = self.clone();
        let name = name.to_owned();
        let stop = stop.clone();
        let cell = parent.get_cell();
        self.env.spawn(async move {
            stop.run_until_cancelled(cell.wait(None)).await;
            cell.kill();
            supervisor.works(branch, &name);
        });
        Address { actor: parent, vitals }
    }

    /// The place of a child in the tree.
    pub fn path(branch: Branch, name: &str) -> [&str; 3] {
        ["supervisor", branch.name(), name]
    }

    /// Runs an actor that gets no messages, until it returns or `stop` is cancelled. The result resolves when the work has
    /// been dropped.
    pub fn spawn_work(
        &self,
        branch: Branch,
        name: &str,
        stop: &CancellationToken,
        work: impl Work,
    ) -> oneshot::Receiver<()> {
        let (running, ended) = oneshot::channel();
        let work = Owned { work: Box::new(work), _running: running };
        self.spawn(branch, name, stop, Worker(Arc::new(work.into())));
        ended
    }

    /// Reports that a child cannot work because of something outside the node, and waits until its next attempt is due.
    pub async fn back_off(&self, branch: Branch, name: &str) {
        self.env.sleep(self.failed(branch, name, false)).await;
    }

    /// The same without waiting, for a child that times its attempts itself.
    pub fn is_down(&self, branch: Branch, name: &str) {
        self.failed(branch, name, false);
    }

    /// Reports that the child works again.
    pub fn works(&self, branch: Branch, name: &str) {
        self.health.outages.lock().works(&(branch, name.to_owned()));
    }

    fn failed(&self, branch: Branch, name: &str, is_panic: bool) -> Span {
        let random = self.jitter.lock().random();
        self.health.outages.lock().failed(self.env.now(), (branch, name.to_owned()), is_panic, random)
    }
}

/// Supervises one child, and passes its messages on.
struct Parent<C> {
    supervisor: Supervisor,
    branch: Branch,
    name: String,
    vitals: Arc<Vitals>,
    child: C,
}

struct Running<M> {
    child: Address<M>,
    /// The message of a panic in one of its tasks.
    task_failure: Arc<Mutex<Option<String>>>,
}

impl<C: Child> Parent<C> {
    async fn start(&self, me: &ActorCell) -> Running<C::Msg> {
        loop {
            let task_failure = Arc::<Mutex<Option<String>>>::default();
            let run = Run { env: self.supervisor.env.clone(), branch: self.branch, task_failure: task_failure.clone() };
            match actor::spawn(self.vitals.clone(), Some(me.clone()), self.child.clone(), run).await {
                Ok(child) => return Running { child, task_failure },
                Err(error) => self.pause(&error.to_string()).await,
            }
        }
    }

    async fn pause(&self, why: &str) {
        let Parent { supervisor, branch, name, child, .. } = self;
        tracing::error!(branch = branch.name(), name, why, "actor failed; restarting it");
        supervisor.panics.with_label_values(&[branch.name()]).inc();
        let pause = supervisor.failed(*branch, name, true);
        child.failed().await;
        supervisor.env.sleep(pause).await;
    }
}

#[async_trait]
impl<C: Child> ractor::Actor for Parent<C> {
    type Msg = Letter<C::Msg>;
    type State = Running<C::Msg>;
    type Arguments = ();

    async fn pre_start(&self, me: ActorRef<Self::Msg>, (): ()) -> Handled<Self::State> {
        Ok(self.start(&me).await)
    }

    async fn handle(&self, _: ActorRef<Self::Msg>, letter: Self::Msg, running: &mut Self::State) -> Handled {
        let _ = running.child.actor.cast(letter);
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        me: ActorRef<Self::Msg>,
        event: SupervisionEvent,
        running: &mut Self::State,
    ) -> Handled {
        let why = match event {
            SupervisionEvent::ActorTerminated(_, _, Some(reason)) if reason == DONE => {
                me.stop(None);
                return Ok(());
            }
            SupervisionEvent::ActorTerminated(_, state, reason) => {
                drop(state);
                let why = running.task_failure.lock().take().or(reason).unwrap_or_default();
                self.vitals.failed(why.clone());
                why
            }
            SupervisionEvent::ActorFailed(_, error) => error.to_string(),
            _ => return Ok(()),
        };
        self.pause(&why).await;
        *running = self.start(&me).await;
        Ok(())
    }
}

/// What a child gets at each start.
pub struct Run {
    env: Env,
    branch: Branch,
    task_failure: Arc<Mutex<Option<String>>>,
}

/// One run of a child, which keeps it in its state.
pub struct Scope {
    /// The tasks that are spawned with it end when the scope is dropped.
    pub env: Env,
    branch: Branch,
    _tasks: DropGuard,
}

impl Run {
    pub fn enter(self, actor: ActorCell) -> Scope {
        let ended = CancellationToken::new();
        let env = self.env.clone();
        let branch = self.branch;
        let tasks = Tasks { run: Arc::new(self), actor, ended: ended.clone() };
        Scope { env: Env { spawner: Arc::new(tasks), ..env }, branch, _tasks: ended.drop_guard() }
    }
}

impl Scope {
    /// Sends an actor a message after each `period`, until the run ends.
    pub fn send_every<M: Message>(&self, period: Span, actor: Address<M>, message: fn() -> M) {
        let env = self.env.clone();
        self.env.spawn(async move {
            loop {
                env.sleep(period).await;
                let _ = actor.cast(message());
            }
        });
    }

    /// Call it once for each message. A simulation may reorder tasks here, or make the actor panic.
    pub async fn turn(&self) {
        self.env.schedule_point().await;
        self.env.trace.panic_point(self.branch.name());
    }
}

/// A simulation may make the task panic whenever it is polled.
async fn with_panic_points(env: &Env, branch: Branch, task: impl Future<Output = ()>) {
    let mut task = pin!(task);
    let polled = std::future::poll_fn(|context| {
        env.trace.panic_point(branch.name());
        task.as_mut().poll(context)
    });
    polled.await;
}

#[derive(Clone)]
struct Tasks {
    run: Arc<Run>,
    actor: ActorCell,
    ended: CancellationToken,
}

impl std::fmt::Debug for Tasks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the tasks of a {}", self.run.branch.name())
    }
}

impl Spawner for Tasks {
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let Tasks { run, actor, ended } = self.clone();
        self.run.env.spawn(async move {
            let task = AssertUnwindSafe(with_panic_points(&run.env, run.branch, task)).catch_unwind();
            let outcome = tokio::select! {
                biased;
                () = ended.cancelled() => return,
                outcome = task => outcome,
            };
            let Err(panic) = outcome else { return };
            *run.task_failure.lock() = Some(message_of(&*panic));
            actor.kill();
        });
    }
}

/// The work of an actor that gets no messages, such as a source. Its fields outlast a panic, so state that a panic can
/// leave half changed belongs inside `run`.
#[boxed_async]
pub trait Work: Send + 'static {
    /// Returns only when the work is done for good. Tasks spawned with `env` belong to this run.
    async fn run(&mut self, env: Env);

    /// Called after a panic, before the pause.
    async fn panicked(&mut self) {}
}

#[boxed_async]
impl<F: FnMut() -> Running + Send + 'static, Running: Future<Output = ()> + Send> Work for F {
    async fn run(&mut self, _: Env) {
        self().await;
    }
}

#[derive(Clone)]
struct Worker(Arc<tokio::sync::Mutex<Owned>>);

struct Owned {
    work: Box<dyn Work>,
    /// Dropped after the work.
    _running: oneshot::Sender<()>,
}

impl Actor for Worker {
    type Msg = ();
    type State = Scope;
    type Arguments = Run;

    async fn pre_start(&self, me: &Address<()>, run: Run) -> Handled<Scope> {
        Ok(run.enter(me.get_cell()))
    }

    async fn post_start(&self, me: &Address<()>, scope: &mut Scope) -> Handled {
        let mut owned = self.0.lock().await;
        with_panic_points(&scope.env, scope.branch, owned.work.run(scope.env.clone())).await;
        me.stop(Some(DONE.to_owned()));
        Ok(())
    }
}

#[boxed_async]
impl Child for Worker {
    async fn failed(&self) {
        self.0.lock().await.work.panicked().await;
    }
}
