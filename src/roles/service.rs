//! Notifications to systemd, if it has started the node.

use millpond_core::time::Span;
use millpond_env::Env;

use crate::world::{World, os};

/// Sends a state such as `READY=1`. Without systemd, nothing happens.
pub fn tell(state: &str) {
    if let Some(socket) = os::var("NOTIFY_SOCKET")
        && let Err(error) = os::send_datagram(&socket, state.as_bytes())
    {
        tracing::debug!(%error, state, "cannot notify systemd");
    }
}

/// How often systemd expects a heartbeat. It restarts a node that is silent for longer.
pub struct Watchdog {
    env: Env,
    every: Option<Span>,
}

pub fn watchdog() -> Watchdog {
    let micros = os::var("WATCHDOG_USEC").and_then(|text| text.parse::<i64>().ok());
    // Three heartbeats in each period, because one may be late.
    Watchdog { env: World::client(), every: micros.map(|micros| Span((micros * 1000 / 3).max(1_000_000))) }
}

impl Watchdog {
    /// Resolves when the next heartbeat is due; never without a watchdog.
    pub async fn sleep(&self) {
        match self.every {
            Some(every) => self.env.sleep(every).await,
            None => std::future::pending().await,
        }
    }
}
