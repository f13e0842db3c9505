//! Time: a monotonic clock, a wall clock that may be wrong, and timers.

use std::{fmt::Debug, future::Future, pin::Pin, task::Poll};

pub use millpond_core::time::Mono;
use millpond_core::{
    clock::{Synchronization, judge::TrustedTime},
    time::{Span, Timestamp},
};

use crate::Env;

pub trait Clock: Debug + Send + Sync + 'static {
    fn now(&self) -> Mono;

    /// The wall clock. It may be wrong, jump, and be set back.
    fn wall(&self) -> Timestamp;

    /// What the operating system reports about the wall clock, if anything.
    fn synchronization(&self) -> Option<Synchronization> {
        None
    }

    /// Resolves when the monotonic clock reaches `at`.
    fn timer(&self, at: Mono) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// The time of an [`Env::timeout`] has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl Env {
    pub fn now(&self) -> Mono {
        self.clock.now()
    }

    pub fn wall(&self) -> Timestamp {
        self.clock.wall()
    }

    /// Whatever cannot be undone goes by this, and not by the wall clock.
    pub fn time(&self) -> TrustedTime {
        self.time_at(self.now())
    }

    /// The same for a caller that has just read the monotonic clock.
    pub fn time_at(&self, now: Mono) -> TrustedTime {
        let wall = self.wall();
        self.judge.lock().time(now, wall, || self.clock.synchronization().is_some_and(|clock| clock.is_synchronized))
    }

    pub fn sleep(&self, span: Span) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.clock.timer(self.now().after(span))
    }

    /// Runs `future` for at most `span`. When both are ready, the result of `future` counts.
    pub async fn timeout<F: Future>(&self, span: Span, future: F) -> Result<F::Output, Elapsed> {
        let mut future = std::pin::pin!(future);
        let mut timer = self.sleep(span);
        std::future::poll_fn(move |cx| {
            if let Poll::Ready(output) = future.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            timer.as_mut().poll(cx).map(|()| Err(Elapsed))
        })
        .await
    }
}
