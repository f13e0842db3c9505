//! Counts the clock readings and operating system randomness that a run takes outside its `Env`. The test binary
//! overrides these functions of the C library. They forward every call, and count those of a thread inside `count`.
#![expect(unsafe_code, reason = "the C library's functions have its signatures")]

use std::cell::Cell;

/// Calls during a [`count`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ambient {
    /// Clock readings by tokio, which measures the load of its executors, by hyper, which caches a date for an
    /// unused header, and for the zero of quinn's clock. None exposes the time.
    pub harmless: u64,
    pub clock: u64,
    pub entropy: u64,
}

const HARMLESS: [&str; 5] = [
    "start_processing_scheduled_tasks",
    "end_processing_scheduled_tasks",
    "build_current_thread_runtime_components",
    "hyper::common::date",
    "QuinnRuntime>::new",
];

thread_local! {
    static COUNT: Cell<Option<Ambient>> = const { Cell::new(None) };
}

/// Runs `f` and counts its uses of the real clock and real randomness.
pub fn count<T>(f: impl FnOnce() -> T) -> (T, Ambient) {
    COUNT.set(Some(Ambient::default()));
    let result = f();
    (result, COUNT.take().unwrap_or_default())
}

fn note(change: impl FnOnce(&mut Ambient)) {
    if let Some(mut counted) = COUNT.get() {
        COUNT.set(None);
        let backtrace = std::backtrace::Backtrace::force_capture().to_string();
        if HARMLESS.iter().any(|caller| backtrace.contains(caller)) {
            counted.harmless += 1;
        } else {
            eprintln!("{backtrace}");
            change(&mut counted);
        }
        COUNT.set(Some(counted));
    }
}

/// # Safety
/// The same requirements as for the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> libc::c_int {
    note(|counted| counted.clock += 1);
    // SAFETY: the caller's pointer is valid for the system call as it is for the C library.
    unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as libc::c_int }
}

/// # Safety
/// The same requirements as for the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(into: *mut libc::c_void, len: libc::size_t, flags: libc::c_uint) -> libc::ssize_t {
    note(|counted| counted.entropy += 1);
    // SAFETY: the caller's buffer is valid for the system call as it is for the C library.
    unsafe { libc::syscall(libc::SYS_getrandom, into, len, flags) as libc::ssize_t }
}
