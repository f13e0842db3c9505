//! The machine's clocks.
#![expect(clippy::disallowed_methods, reason = "this is the one clock behind Env")]

use std::{
    pin::Pin,
    time::{Duration, Instant, SystemTime},
};

use millpond_core::{
    clock::{Holdover, Synchronization},
    time::{Span, Timestamp},
};
use millpond_env::{Clock, Mono};
use parking_lot::{Mutex, MutexGuard};

const PAUSE_MAX: Span = Span::from_millis(100);

#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
    holdover: Mutex<Holdover>,
    may_ask: bool,
}

impl SystemClock {
    pub fn start() -> SystemClock {
        SystemClock { start: Instant::now(), holdover: Mutex::default(), may_ask: super::os::may_call("adjtimex") }
    }

    fn read(&self) -> (Timestamp, MutexGuard<'_, Holdover>) {
        let mut holdover = self.holdover.lock();
        let nanos = |d: Duration| i64::try_from(d.as_nanos()).unwrap_or(i64::MAX);
        loop {
            let now = self.now();
            let wall = match SystemTime::now().duration_since(SystemTime::UNIX_EPOCH) {
                Ok(after) => Timestamp(nanos(after)),
                Err(before) => Timestamp(-nanos(before.duration())),
            };
            // A pause between the two readings would look like a jump.
            if self.now().since(now) < PAUSE_MAX {
                return (holdover.read(now, wall, || self.may_ask.then(super::os::clock_synchronization)?), holdover);
            }
        }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Mono {
        Mono(self.start.elapsed().as_nanos() as u64)
    }

    fn wall(&self) -> Timestamp {
        self.read().0
    }

    fn synchronization(&self) -> Option<Synchronization> {
        self.read().1.synchronization()
    }

    fn timer(&self, at: Mono) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let deadline = self.start + Duration::from_nanos(at.0);
        Box::pin(tokio::time::sleep_until(deadline.into()))
    }
}
