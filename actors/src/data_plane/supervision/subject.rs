//! Actors that own the state of one subject. Their messages are functions, which run one after the other.
//!
//! Others read what such an actor has [`Published`], without waiting for it.
//!
//! Invariants
//! 1. Only the actor changes its state, and what it publishes.
//! 2. The state and the waiting jobs outlast a panic. The job that has panicked ends with [`ApiError::Unavailable`].
//! 3. A tick and the jobs take turns, so neither can hold up the other for good.

use std::sync::Arc;

use millpond_core::time::Span;
use millpond_env::Boxed;
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use parking_lot::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use super::{
    Actor, Address, Branch, Child, Handled, Run, Scope, Supervisor,
    tree::{Count, Ticket},
};

#[boxed_async]
pub trait Subject: Send + 'static {
    /// Called at the start, after the pause that it returns, and when the actor is [woken](Mailbox::wake).
    async fn tick(&mut self) -> Option<Span> {
        None
    }
}

/// The address of a subject's actor. Jobs wait in it until the actor has started.
pub struct Mailbox<S> {
    jobs: mpsc::UnboundedSender<(Job<S>, Ticket)>,
    waiting: Count,
    wake: Arc<Notify>,
}

/// The actor's end of a [`Mailbox`].
pub struct Inbox<S> {
    jobs: mpsc::UnboundedReceiver<(Job<S>, Ticket)>,
    mailbox: Mailbox<S>,
}

type Work<S> = Box<dyn for<'a> FnOnce(&'a mut S) -> Boxed<'a, ()> + Send>;

enum Job<S> {
    Change(Box<dyn FnOnce(&mut S) + Send>),
    Work(Work<S>),
}

/// A value that its owner changes, and others read through a [`View`].
#[derive(Default)]
pub struct Published<T>(Arc<RwLock<T>>);

pub struct View<T>(Arc<RwLock<T>>);

/// The actor that owns a plain struct, and publishes all of it.
pub struct Owner<T> {
    mailbox: Mailbox<Published<T>>,
    view: View<T>,
}

impl Supervisor {
    /// Runs the actor of a subject until `stop` is cancelled.
    pub fn spawn_subject<S: Subject>(
        &self,
        branch: Branch,
        name: &str,
        stop: &CancellationToken,
        inbox: Inbox<S>,
        subject: S,
    ) {
        let waiting = inbox.mailbox.waiting.clone();
        let served: Box<dyn Serve> = Box::new(Served { subject, inbox });
        *self.spawn(branch, name, stop, Server(Arc::new(served.into()))).vitals.jobs.lock() = waiting;
    }

    /// The same for a struct that only changes by jobs.
    pub fn spawn_owner<T: Send + Sync + 'static>(
        &self,
        branch: Branch,
        name: &str,
        stop: &CancellationToken,
        value: T,
    ) -> Owner<T> {
        let published = Published::new(value);
        let inbox = Inbox::default();
        let owner = Owner { mailbox: inbox.mailbox(), view: published.view() };
        self.spawn_subject(branch, name, stop, inbox, published);
        owner
    }
}

impl<S> Mailbox<S> {
    /// Does not wait for the job.
    pub fn tell(&self, job: impl FnOnce(&mut S) + Send + 'static) {
        let _ = self.jobs.send((Job::Change(Box::new(job)), self.waiting.ticket()));
    }

    /// # Errors
    /// When the actor has stopped, or the job has panicked.
    pub async fn ask<T: Send + 'static>(&self, job: impl FnOnce(&mut S) -> T + Send + 'static) -> Result<T, ApiError> {
        let (reply, answer) = oneshot::channel();
        self.tell(move |subject| drop(reply.send(job(subject))));
        answer.await.map_err(|_| ApiError::Unavailable)
    }

    /// For a job that waits for something. It runs to its end, also when the caller no longer waits.
    ///
    /// # Errors
    /// As for [`ask`](Self::ask).
    pub async fn run<T: Send + 'static>(
        &self,
        job: impl for<'a> FnOnce(&'a mut S) -> Boxed<'a, T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let (reply, answer) = oneshot::channel();
        self.start(move |subject| {
            let running = job(subject);
            Box::pin(async move { drop(reply.send(running.await)) })
        });
        answer.await.map_err(|_| ApiError::Unavailable)
    }

    /// The same without waiting for the job.
    pub fn start(&self, job: impl for<'a> FnOnce(&'a mut S) -> Boxed<'a, ()> + Send + 'static) {
        let _ = self.jobs.send((Job::Work(Box::new(job)), self.waiting.ticket()));
    }

    /// Ends the present pause between two ticks, or the next one.
    pub fn wake(&self) {
        self.wake.notify_one();
    }
}

impl<S> Inbox<S> {
    pub fn mailbox(&self) -> Mailbox<S> {
        self.mailbox.clone()
    }
}

impl<T> Published<T> {
    pub fn new(value: T) -> Published<T> {
        Published(Arc::new(RwLock::new(value)))
    }

    pub fn view(&self) -> View<T> {
        View(self.0.clone())
    }

    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }

    pub fn change(&mut self) -> RwLockWriteGuard<'_, T> {
        self.0.write()
    }
}

impl<T> View<T> {
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }
}

impl<T: 'static> Owner<T> {
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.view.read()
    }

    /// Does not wait for the change.
    pub fn tell(&self, change: impl FnOnce(&mut T) + Send + 'static) {
        self.mailbox.tell(move |value| change(&mut value.change()));
    }

    /// # Errors
    /// When the actor has stopped, or the change has panicked.
    pub async fn ask<R: Send + 'static>(
        &self,
        change: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<R, ApiError> {
        self.mailbox.ask(move |value| change(&mut value.change())).await
    }
}

impl<T: Send + Sync + 'static> Subject for Published<T> {}

impl<S> Default for Inbox<S> {
    fn default() -> Inbox<S> {
        let (sender, jobs) = mpsc::unbounded_channel();
        Inbox { jobs, mailbox: Mailbox { jobs: sender, waiting: Count::default(), wake: Arc::default() } }
    }
}

impl<S> Clone for Mailbox<S> {
    fn clone(&self) -> Self {
        Mailbox { jobs: self.jobs.clone(), waiting: self.waiting.clone(), wake: self.wake.clone() }
    }
}

impl<T> Clone for View<T> {
    fn clone(&self) -> Self {
        View(self.0.clone())
    }
}

impl<T> Clone for Owner<T> {
    fn clone(&self) -> Self {
        Owner { mailbox: self.mailbox.clone(), view: self.view.clone() }
    }
}

/// Hides the type of the subject, so that ractor's code is compiled once for all of them.
#[boxed_async]
trait Serve: Send {
    async fn serve(&mut self, scope: &Scope);
}

struct Served<S> {
    subject: S,
    inbox: Inbox<S>,
}

impl<S> Job<S> {
    async fn run(self, subject: &mut S) {
        match self {
            Job::Change(change) => change(subject),
            Job::Work(work) => work(subject).await,
        }
    }
}

#[boxed_async]
impl<S: Subject> Serve for Served<S> {
    async fn serve(&mut self, scope: &Scope) {
        let Served { subject, inbox: Inbox { jobs, mailbox } } = self;
        loop {
            scope.turn().await;
            let pause = subject.tick().await;
            for _ in 0..jobs.len() {
                let Ok((job, _)) = jobs.try_recv() else { break };
                job.run(subject).await;
            }
            if pause == Some(Span::ZERO) {
                millpond_env::yield_now().await;
                continue;
            }
            let mut timer = pause.map_or(Box::pin(std::future::pending()) as Boxed<'_, ()>, |of| scope.env.sleep(of));
            loop {
                tokio::select! {
                    biased;
                    () = &mut timer => break,
                    () = mailbox.wake.notified() => break,
                    Some((job, _)) = jobs.recv() => job.run(subject).await,
                }
                scope.turn().await;
            }
        }
    }
}

#[derive(Clone)]
struct Server(Arc<tokio::sync::Mutex<Box<dyn Serve>>>);

impl Actor for Server {
    type Msg = ();
    type State = Scope;
    type Arguments = Run;

    async fn pre_start(&self, me: &Address<()>, run: Run) -> Handled<Scope> {
        Ok(run.enter(me.get_cell()))
    }

    async fn post_start(&self, _: &Address<()>, scope: &mut Scope) -> Handled {
        self.0.lock().await.serve(scope).await;
        Ok(())
    }
}

impl Child for Server {}

#[cfg(test)]
mod tests {
    use millpond_env::{Mono, testing::blank_env};
    use prometheus::{IntCounterVec, Opts};

    use super::*;
    use crate::monitoring::health::HealthState;

    fn supervisor() -> Supervisor {
        let panics = IntCounterVec::new(Opts::new("panics", "Panics"), &["actor"]).unwrap();
        Supervisor::new(blank_env(), Arc::new(HealthState::new(Mono(0))), panics)
    }

    /// Its ticks follow each other without a pause.
    struct Busy(u64);

    #[boxed_async]
    impl Subject for Busy {
        async fn tick(&mut self) -> Option<Span> {
            self.0 += 1;
            Some(Span::ZERO)
        }
    }

    #[tokio::test]
    async fn jobs_run_in_order_and_their_changes_are_published() {
        let owner = supervisor().spawn_owner(Branch::Cloud, "list", &CancellationToken::new(), Vec::new());
        owner.tell(|list| list.push(1));
        owner.tell(|list| list.push(2));
        assert_eq!(owner.ask(|list| list.len()).await, Ok(2));
        assert_eq!(*owner.read(), [1, 2]);
    }

    #[tokio::test]
    async fn jobs_wait_for_the_start_and_take_turns_with_ticks() {
        let inbox = Inbox::default();
        let mailbox = inbox.mailbox();
        mailbox.tell(|busy: &mut Busy| busy.0 += 1_000_000);
        supervisor().spawn_subject(Branch::Cloud, "busy", &CancellationToken::new(), inbox, Busy(0));
        let first = mailbox.ask(|busy| busy.0).await.unwrap();
        assert!(first > 1_000_000);
        assert!(mailbox.ask(|busy| busy.0).await.unwrap() > first);
    }

    #[tokio::test]
    async fn a_stopped_actor_refuses_jobs() {
        let stop = CancellationToken::new();
        let owner = supervisor().spawn_owner(Branch::Cloud, "number", &stop, 0);
        stop.cancel();
        while owner.ask(|number| *number += 1).await.is_ok() {}
        assert_eq!(owner.ask(|number| *number).await, Err(ApiError::Unavailable));
    }
}
