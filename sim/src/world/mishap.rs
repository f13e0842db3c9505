//! Injected and unexpected panics.
//!
//! A thread that runs a world collects all its panics, including caught ones. A panic that was not injected fails the
//! run: in a node it is a bug, even if the supervisors repair the damage.

use std::{
    backtrace::Backtrace,
    cell::RefCell,
    collections::BTreeMap,
    panic,
    sync::{
        Once,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use super::core::{Core, Place};

/// The message of injected panics.
pub const INJECTED: &str = "injected panic";

/// The panics that are scheduled for one host.
#[derive(Debug, Default)]
pub struct InjectedPanics {
    /// Handlers that may still pass before one panics; 0: none will.
    countdown: AtomicU64,
    /// The branch of the supervision tree whose next actor panics.
    branch: Mutex<Option<String>>,
    /// Devices whose data makes a place in the node fail.
    trips: Mutex<BTreeMap<&'static str, String>>,
}

impl InjectedPanics {
    /// The `handlers`-th handler of an actor from now on panics (from 1), or with `branch` the next actor of that.
    pub fn panic_in(&self, handlers: u64, branch: Option<String>) {
        self.countdown.store(if branch.is_some() { 0 } else { handlers }, Ordering::Relaxed);
        *self.branch.lock() = branch;
    }

    pub(crate) fn strike_in(&self, branch: &str) {
        let is_due = self.branch.lock().take_if(|wanted| wanted == branch).is_some();
        assert!(!is_due, "{INJECTED}");
    }

    /// From the next start of an actor on, data of `device` makes `place` panic.
    pub fn poison(&self, place: &'static str, device: &str) {
        self.trips.lock().insert(place, device.to_owned());
    }

    pub(crate) fn trips(&self, place: &'static str) -> Option<String> {
        self.trips.lock().get(place).cloned()
    }

    pub(crate) fn strike(&self, core: &Core, place: Place) {
        match self.countdown.load(Ordering::Relaxed) {
            0 => {}
            1 => {
                self.countdown.store(0, Ordering::Relaxed);
                core.note(place.host, "panic", b"injected");
                panic!("{INJECTED}");
            }
            left => self.countdown.store(left - 1, Ordering::Relaxed),
        }
    }
}

/// A panic that was not injected.
#[derive(Clone, Debug)]
pub struct Panic {
    pub message: String,
    pub backtrace: String,
}

thread_local! {
    static PANICS: RefCell<Option<Vec<Panic>>> = const { RefCell::new(None) };
}

/// Collects the panics of this thread until it is dropped.
#[derive(Debug)]
pub struct Watch(std::marker::PhantomData<*const ()>);

impl Watch {
    pub fn begin() -> Watch {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let before = panic::take_hook();
            panic::set_hook(Box::new(move |info| {
                if !collect(info) {
                    before(info);
                }
            }));
        });
        PANICS.with_borrow_mut(|panics| *panics = Some(Vec::new()));
        Watch(std::marker::PhantomData)
    }

    /// Panics so far that were not injected.
    pub fn seen(&self) -> Vec<Panic> {
        PANICS.with_borrow(|panics| panics.clone().unwrap_or_default())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        PANICS.with_borrow_mut(|panics| *panics = None);
    }
}

/// Whether the panic happened in a world, and so must not be printed to the terminal.
fn collect(info: &panic::PanicHookInfo<'_>) -> bool {
    PANICS.with_borrow_mut(|panics| {
        let Some(panics) = panics else { return false };
        let message = info.to_string();
        if !message.contains(INJECTED) {
            panics.push(Panic { message, backtrace: Backtrace::force_capture().to_string() });
        }
        true
    })
}

/// The places at which a node checks for trips; see `millpond_env::Trace::trips`.
pub fn known_trip(name: &str) -> Option<&'static str> {
    ["gate", "windows"].into_iter().find(|known| *known == name)
}
