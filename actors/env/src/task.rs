//! Tasks, blocking work and the trace.

use std::{
    fmt::Debug,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
};

use tokio::sync::oneshot;

use crate::Env;

pub trait Spawner: Debug + Send + Sync + 'static {
    /// Starts a task that belongs to this node. It ends with the node at the latest.
    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>);

    /// Starts a task that can move to the background and back. The default implementation has no background.
    fn spawn_placed(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>, _placement: Placement) {
        self.spawn(task);
    }
}

/// What a large asynchronous function returns when other crates call it. The body of an `async fn` is compiled in each
/// crate that awaits it, with all the generic code that it uses. A boxed future is compiled once, where it is written.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Whether a task runs in the background, where it delays no task of the foreground. It moves when it next waits.
#[derive(Clone, Debug, Default)]
pub struct Placement(Arc<AtomicBool>);

impl Placement {
    pub fn is_background(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Returns whether that is a change.
    pub fn set_background(&self, is_background: bool) -> bool {
        self.0.swap(is_background, Ordering::Relaxed) != is_background
    }

    /// Moves the calling task now.
    pub async fn move_to_background(&self) {
        if self.set_background(true) {
            yield_now().await;
        }
    }
}

/// Runs blocking jobs. In the program each worker has its own thread; in a simulation it uses simulated time.
pub trait Worker: Debug + Send + Sync + 'static {
    /// Runs `job` after all earlier jobs. Jobs that still wait when the worker is dropped are run.
    fn run(&self, job: Box<dyn FnOnce() + Send>);
}

pub trait Blocking: Debug + Send + Sync + 'static {
    /// Creates a worker for a long-lived purpose, such as commits to the journal.
    fn worker(&self, name: &str) -> Box<dyn Worker>;

    /// Runs a single job, in no particular order.
    fn run(&self, job: Box<dyn FnOnce() + Send>);
}

/// Events that a simulation records and hashes. The program ignores them.
pub trait Trace: Debug + Send + Sync + 'static {
    fn event(&self, kind: &'static str, detail: &[u8]);

    /// Whether a handler should yield to other tasks here. A simulation decides this randomly to explore more
    /// schedules.
    fn yields(&self) -> bool {
        false
    }

    /// An actor of this branch of the supervision tree is about to work. A simulation may make it panic here.
    fn panic_point(&self, _branch: &'static str) {}

    /// A device whose data must make `place` (`gate` or `windows` of a shard) panic. Called once when a shard starts. A
    /// simulation uses it to observe the effect on other devices.
    fn trips(&self, _place: &'static str) -> Option<String> {
        None
    }
}

impl Env {
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawner.spawn(Box::pin(task));
    }

    /// Runs `job` off the executor and waits for its result; `None` when it panicked or the node is stopping.
    pub async fn unblock<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let (tx, rx) = oneshot::channel();
        self.blocking.run(Box::new(move || {
            let _ = tx.send(job());
        }));
        rx.await.ok()
    }

    /// A point at which a simulation may change the order of tasks. Free of cost in the program.
    pub async fn schedule_point(&self) {
        if self.trace.yields() {
            yield_now().await;
        }
    }
}

/// Moves the task to the end of the run queue. Tokio's own function delays the wake-up until its driver was polled, and
/// a simulation has no driver.
pub fn yield_now() -> impl Future<Output = ()> + Send {
    let mut yielded = false;
    std::future::poll_fn(move |cx| {
        if yielded {
            return Poll::Ready(());
        }
        yielded = true;
        cx.waker().wake_by_ref();
        Poll::Pending
    })
}
