//! Divides the credit of the listeners among their senders.
//!
//! Most of it is common. While that is used up:
//! - critical devices take from a reserve, where they wait only for each other;
//! - senders that have asked for little in this second take from a second reserve;
//! - all others wait in turn. Tenants alternate, and so do the connections of a tenant, because each has one request
//!   at most.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::ingest::{Claimant, QUIET_BYTES};
use millpond_core::{ids::device_hash, map::FixedMap, time::Span};
use millpond_env::Mono;
use parking_lot::Mutex;

use super::credits::{Credit, Credits};

/// Each reserve is one part in so many.
const RESERVE_ONE_IN: usize = 16;
const PERIOD: Span = Span::from_secs(1);

#[derive(Debug)]
pub struct FairShares {
    common: Credits,
    critical: Credits,
    quiet: Credits,
    demand: Mutex<Demand>,
}

#[derive(Debug, Default)]
struct Demand {
    since: Mono,
    /// The bytes that each client has asked for since then while the common credit was used up.
    clients: FixedMap<u64, usize>,
    /// Only the holder of its tenant's lock waits for credit.
    tenants: BTreeMap<Option<String>, Arc<tokio::sync::Mutex<()>>>,
}

impl FairShares {
    pub fn new(bytes: usize) -> FairShares {
        let reserve = bytes / RESERVE_ONE_IN;
        let (common, demand) = (Credits::new(bytes - 2 * reserve), Mutex::default());
        FairShares { common, critical: Credits::new(reserve), quiet: Credits::new(reserve), demand }
    }

    /// For the node's own senders. `None` when the node is stopping.
    pub async fn take(&self, bytes: usize) -> Option<Credit> {
        self.common.take(bytes).await
    }

    /// `is_critical` is only called when the common credit is used up.
    pub async fn take_for(
        &self,
        now: Mono,
        claimant: Claimant<'_>,
        is_critical: impl FnOnce() -> bool,
        bytes: usize,
    ) -> Option<Credit> {
        if let Some(credit) = self.common.try_take(bytes) {
            return Some(credit);
        }
        if is_critical() {
            return self.critical.take(bytes).await;
        }
        let (is_quiet, turn) = self.note(now, claimant, bytes);
        if is_quiet && let Some(credit) = self.quiet.try_take(bytes) {
            return Some(credit);
        }
        let _turn = turn.lock().await;
        self.common.take(bytes).await
    }

    fn note(&self, now: Mono, claimant: Claimant<'_>, bytes: usize) -> (bool, Arc<tokio::sync::Mutex<()>>) {
        let mut demand = self.demand.lock();
        if now.since(demand.since) >= PERIOD {
            (demand.since, demand.clients) = (now, FixedMap::default());
        }
        let asked = demand.clients.entry(device_hash(claimant.client)).or_default();
        *asked += bytes;
        (*asked <= QUIET_BYTES, demand.tenants.entry(claimant.tenant.map(str::to_owned)).or_default().clone())
    }

    pub fn used(&self) -> usize {
        self.common.used() + self.critical.used() + self.quiet.used()
    }

    pub fn close(&self) {
        [&self.common, &self.critical, &self.quiet].into_iter().for_each(Credits::close);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::{Pin, pin},
        task::{Context, Poll, Waker},
    };

    use super::*;

    const ALL: usize = 1 << 20;

    async fn ask(shares: &FairShares, tenant: &str, client: &str, bytes: usize) -> Option<Credit> {
        let claimant = Claimant { tenant: Some(tenant), client, device: None };
        shares.take_for(Mono(0), claimant, || client == "critical", bytes).await
    }

    fn poll(request: Pin<&mut impl Future<Output = Option<Credit>>>) -> Option<Credit> {
        match request.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(credit) => credit,
            Poll::Pending => None,
        }
    }

    #[test]
    fn critical_and_quiet_senders_do_not_wait_for_a_noisy_one() {
        let shares = FairShares::new(ALL);
        let granted = |client, bytes| poll(pin!(ask(&shares, "a", client, bytes)));
        let _held = granted("noisy", ALL).expect("nothing is used");
        assert!(granted("noisy", 20_000).is_none() && granted("noisy", 100).is_none());
        let quiet: Vec<_> =
            ["1", "2", "3", "4", "5"].into_iter().filter_map(|name| granted(name, QUIET_BYTES)).collect();
        assert_eq!(quiet.len(), 4);
        let _critical = granted("critical", 64 << 10).expect("its reserve is unused");
        assert_eq!(shares.used(), ALL);
    }

    #[test]
    fn tenants_take_turns_however_many_connections_they_have() {
        let shares = FairShares::new(ALL);
        let mut held = poll(pin!(ask(&shares, "a", "0", ALL)));
        let senders = [("a", "1"), ("a", "2"), ("a", "3"), ("b", "4")];
        let mut waiting =
            Vec::from(senders.map(|(tenant, client)| (client, Box::pin(ask(&shares, tenant, client, ALL)))));
        let mut order = Vec::new();
        while !waiting.is_empty() {
            waiting.retain_mut(|(client, request)| poll(request.as_mut()).map(|_| order.push(*client)).is_none());
            held.take();
        }
        assert_eq!(order[..2], ["1", "4"]);
    }
}
