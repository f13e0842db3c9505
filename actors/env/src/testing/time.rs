//! The clock of a test: that of the machine, or under [`with_virtual_clock`] one that leaps to the next timer whenever all
//! tasks wait. A thread has its own, so tests do not disturb each other.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, LazyLock},
    task::{Context, Poll, Waker},
    time::Duration,
};

use parking_lot::Mutex;

use crate::Elapsed;

thread_local! {
    static VIRTUAL: RefCell<Option<Arc<Mutex<Timers>>>> = const { RefCell::new(None) };
}

static START: LazyLock<tokio::time::Instant> = LazyLock::new(tokio::time::Instant::now);

/// A reading of the test's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(Duration);

#[derive(Default)]
struct Timers {
    now: Duration,
    /// By deadline, and then by number.
    waiting: BTreeMap<(Duration, u64), Waker>,
    count: u64,
}

struct VirtualTimer {
    timers: Arc<Mutex<Timers>>,
    key: (Duration, u64),
}

/// Runs a test on one thread with a virtual clock. The attribute `millpond_macros::virtual_clock_test` calls it.
///
/// # Panics
/// When the test does.
pub fn with_virtual_clock(test: impl Future<Output = ()> + Send + 'static) {
    let timers = Arc::new(Mutex::new(Timers::default()));
    VIRTUAL.set(Some(timers.clone()));
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_io().on_thread_park(move || leap(&timers)).build().expect("a runtime");
    // The runtime also parks while the future of `block_on` is ready. So the test is a task.
    let outcome = runtime.block_on(runtime.spawn(test));
    drop(runtime);
    VIRTUAL.set(None);
    if let Err(error) = outcome {
        std::panic::resume_unwind(error.into_panic());
    }
}

/// Sets the clock to the next deadline, and wakes the tasks that wait for it.
fn leap(timers: &Mutex<Timers>) {
    let mut timers = timers.lock();
    let Some(&(next, _)) = timers.waiting.keys().next() else { return };
    timers.now = next;
    let later = timers.waiting.split_off(&(next, u64::MAX));
    let due = std::mem::replace(&mut timers.waiting, later);
    drop(timers);
    due.into_values().for_each(Waker::wake);
}

pub async fn sleep(duration: Duration) {
    Instant::now().timer(duration).await;
}

/// # Errors
/// When the future is not ready in time.
pub async fn timeout<F: Future>(duration: Duration, future: F) -> Result<F::Output, Elapsed> {
    tokio::select! {
        biased;
        output = future => Ok(output),
        () = sleep(duration) => Err(Elapsed),
    }
}

impl Instant {
    pub fn now() -> Instant {
        Instant(
            VIRTUAL.with_borrow(|timers| timers.as_ref().map_or_else(|| START.elapsed(), |timers| timers.lock().now)),
        )
    }

    pub fn elapsed(self) -> Duration {
        Instant::now().0.saturating_sub(self.0)
    }

    /// Ends so long after this instant.
    pub(super) fn timer(self, after: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let deadline = self.0 + after;
        let Some(timers) = VIRTUAL.with_borrow(Clone::clone) else {
            return Box::pin(tokio::time::sleep_until(*START + deadline));
        };
        let mut locked = timers.lock();
        locked.count += 1;
        let key = (deadline, locked.count);
        drop(locked);
        Box::pin(VirtualTimer { timers, key })
    }
}

impl Future for VirtualTimer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut timers = self.timers.lock();
        if timers.now >= self.key.0 {
            return Poll::Ready(());
        }
        timers.waiting.insert(self.key, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for VirtualTimer {
    fn drop(&mut self) {
        let waker = self.timers.lock().waiting.remove(&self.key);
        drop(waker);
    }
}
