//! Clocks of hosts: each has its own offset, drift and jumps. Timers fire by the host's own clock.

use std::{
    cell::Cell,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use millpond_core::time::{Span, Timestamp};
use millpond_env::{Clock, Mono};
use parking_lot::Mutex;

use super::core::{Act, Core, Instant, Place};

/// When a world begins, unless its scenario has a `start`: 2026-11-20 08:15:00 UTC.
pub const EPOCH: Timestamp = Timestamp(1_795_162_500_000_000_000);

thread_local! {
    static BEGINNING: Cell<Timestamp> = const { Cell::new(EPOCH) };
}

/// True time of the first nanosecond of this thread's world. A run and its checks stay on one thread.
pub fn epoch() -> Timestamp {
    BEGINNING.get()
}

pub(crate) fn set_epoch(time: Timestamp) {
    BEGINNING.set(time);
}

/// The error of a host's clock. It persists across boots, as in a clock chip.
#[derive(Debug)]
pub struct Drifting {
    line: Mutex<LinearTime>,
}

/// Local time as a linear function since the last change.
#[derive(Clone, Copy, Debug)]
struct LinearTime {
    since: Instant,
    mono: u64,
    wall: i64,
    ppm: f64,
}

impl LinearTime {
    fn elapsed(&self, now: Instant) -> u64 {
        let true_ns = now.0.saturating_sub(self.since.0);
        (true_ns as i64 + (true_ns as f64 * self.ppm / 1e6) as i64).max(0) as u64
    }

    fn at(&self, now: Instant) -> LinearTime {
        let elapsed = self.elapsed(now);
        LinearTime {
            since: now,
            mono: self.mono + elapsed,
            wall: self.wall.saturating_add(elapsed as i64),
            ppm: self.ppm,
        }
    }
}

impl Drifting {
    pub fn new(offset: Span, ppm: f64) -> Arc<Drifting> {
        let wall = epoch().0.saturating_add(offset.0);
        Arc::new(Drifting { line: Mutex::new(LinearTime { since: Instant(0), mono: 0, wall, ppm }) })
    }

    /// The wall clock is set forward or back.
    pub fn step(&self, now: Instant, by: Span) {
        let mut line = self.line.lock();
        *line = line.at(now);
        line.wall = line.wall.saturating_add(by.0);
    }

    /// Sets the wall clock to true time. Its drift is unchanged.
    pub fn set_right(&self, now: Instant) {
        let mut line = self.line.lock();
        *line = line.at(now);
        line.wall = epoch().0.saturating_add(now.0 as i64);
    }

    pub fn drift(&self, now: Instant, ppm: f64) {
        let mut line = self.line.lock();
        *line = line.at(now);
        line.ppm = ppm;
    }

    /// How far the wall clock is from true time.
    pub fn error(&self, now: Instant) -> Span {
        Span(self.line.lock().at(now).wall.saturating_sub(epoch().0.saturating_add(now.0 as i64)))
    }

    fn read(&self, now: Instant) -> (Mono, Timestamp) {
        let line = self.line.lock().at(now);
        (Mono(line.mono), Timestamp(line.wall))
    }

    /// When the host's monotonic clock will show `mono`, at its current rate.
    fn instant_of(&self, mono: Mono) -> Instant {
        let line = *self.line.lock();
        let local = mono.0.saturating_sub(line.mono);
        Instant(line.since.0.saturating_add((local as f64 / (1.0 + line.ppm / 1e6)).ceil() as u64))
    }
}

/// A host's clock during one boot.
#[derive(Debug)]
pub struct HostClock {
    core: Arc<Core>,
    place: Place,
    drifting: Arc<Drifting>,
    /// Blocking work runs at the end of its simulated duration. While it runs, the clock is behind by this much.
    behind: Arc<AtomicU64>,
}

impl HostClock {
    pub fn new(core: Arc<Core>, place: Place, drifting: Arc<Drifting>, behind: Arc<AtomicU64>) -> HostClock {
        HostClock { core, place, drifting, behind }
    }

    fn read(&self) -> (Mono, Timestamp) {
        let behind = self.behind.load(Ordering::Relaxed);
        self.drifting.read(Instant(self.core.now().0.saturating_sub(behind)))
    }
}

impl Clock for HostClock {
    fn now(&self) -> Mono {
        self.read().0
    }

    fn wall(&self) -> Timestamp {
        self.read().1
    }

    fn timer(&self, at: Mono) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let alarm = Arc::new(Alarm {
            core: self.core.clone(),
            place: self.place,
            drifting: self.drifting.clone(),
            at,
            waker: Mutex::new(None),
            over: AtomicBool::new(false),
        });
        Box::pin(Timer { alarm, set: false })
    }
}

/// A timer in the heap.
#[derive(Debug)]
pub struct Alarm {
    core: Arc<Core>,
    place: Place,
    drifting: Arc<Drifting>,
    at: Mono,
    waker: Mutex<Option<Waker>>,
    /// Its future was dropped.
    over: AtomicBool,
}

impl Alarm {
    /// Whether no task waits for it any more.
    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed)
    }

    /// The timer is due in the heap, but the host's clock may have changed since it was set.
    pub(crate) fn ring(self: &Arc<Alarm>) {
        if self.is_due() {
            if let Some(waker) = self.waker.lock().take() {
                waker.wake();
            }
        } else {
            self.set();
        }
    }

    fn is_due(&self) -> bool {
        self.drifting.read(self.core.now()).0 >= self.at
    }

    fn set(self: &Arc<Alarm>) {
        let at = self.drifting.instant_of(self.at).max(self.core.now().after(1));
        self.core.push(at, Some(self.place), "timer", Act::Ring(self.clone()));
    }
}

struct Timer {
    alarm: Arc<Alarm>,
    set: bool,
}

impl Future for Timer {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.alarm.is_due() {
            return Poll::Ready(());
        }
        *self.alarm.waker.lock() = Some(cx.waker().clone());
        if !self.set {
            self.set = true;
            self.alarm.set();
        }
        Poll::Pending
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.alarm.over.store(true, Ordering::Relaxed);
    }
}
