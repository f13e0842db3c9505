//! Applies the bandwidth limit that the trust file sets for a cloud. Deliveries wait here until they may be sent.

use std::sync::Arc;

use millpond_env::{Encoding, Env, StateFile};
pub(crate) use millpond_link::uplink::bandwidth::{Bandwidth, at_once, lane_of, unhurried};
use millpond_link::uplink::budget;
use parking_lot::Mutex;

use crate::{identity::Trusted, sites::Inner, transport::SiteLink};

/// The folder of the daily counts on the node's disk.
const FOLDER: &str = "uplink";
/// Bytes counted for a connection attempt without a response.
const CALL_BYTES: u64 = 5_000;

/// Counts the bytes of a connection until it closes.
pub(crate) struct Meter {
    sites: Arc<Inner>,
    trusted: Arc<Trusted>,
    link: Arc<SiteLink>,
    /// Bytes that have already been counted.
    counted: Mutex<u64>,
}

impl Meter {
    pub fn new(sites: Arc<Inner>, trusted: Arc<Trusted>, link: Arc<SiteLink>) -> Meter {
        Meter { sites, trusted, link, counted: Mutex::default() }
    }

    /// Counts the bytes since the last call.
    pub fn count(&self) {
        if self.trusted.budget.is_none() {
            return;
        }
        let mut counted = self.counted.lock();
        let bytes = self.link.carried();
        self.sites.carried(&self.trusted, bytes.saturating_sub(*counted));
        *counted = bytes;
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if self.trusted.budget.is_none() {
            return;
        }
        self.count();
        self.sites.lines.lock().get_mut(&self.trusted.site).into_iter().for_each(Bandwidth::closed);
    }
}

impl Inner {
    /// Waits until the limit permits this many bytes, and counts them.
    pub(crate) async fn afford(&self, trusted: &Trusted, lane: budget::Lane, bytes: usize) {
        let Some(spec) = &trusted.budget else { return };
        loop {
            let taken = {
                let mut lines = self.lines.lock();
                let line = lines.entry(trusted.site.clone()).or_insert_with(|| Bandwidth::new(spec));
                line.set_limit(spec);
                line.take(self.env.now(), self.env.wall(), lane, bytes as u64)
            };
            let Err(wait) = taken else { return };
            self.env.sleep(wait).await;
        }
    }

    fn carried(&self, trusted: &Trusted, bytes: u64) {
        let Some(spec) = &trusted.budget else { return };
        let mut lines = self.lines.lock();
        let line = lines.entry(trusted.site.clone()).or_insert_with(|| Bandwidth::new(spec));
        line.carried(self.env.now(), self.env.wall(), bytes);
    }

    /// Counts a connection attempt without a response.
    pub(crate) fn called_in_vain(&self, trusted: &Trusted) {
        self.carried(trusted, CALL_BYTES);
    }

    /// Restores the daily count after a restart.
    pub(crate) async fn restore_budget(&self, trusted: &Trusted) {
        let Some(spec) = trusted.budget.clone() else { return };
        let Ok(Some(saved)) = file(&self.env, &trusted.site).load().await else { return };
        let mut lines = self.lines.lock();
        lines.entry(trusted.site.clone()).or_insert_with(|| Bandwidth::new(&spec)).budget.restore(saved);
    }

    /// Saves the daily count.
    pub(crate) async fn save_budget(&self, trusted: &Trusted) {
        let saved = self.lines.lock().get(&trusted.site).and_then(|line| line.budget.saved());
        let Some(saved) = saved.filter(|_| trusted.budget.as_ref().is_some_and(|spec| spec.per_day.is_some())) else {
            return;
        };
        if let Err(error) = file(&self.env, &trusted.site).save(saved).await {
            tracing::warn!(cloud = trusted.site, %error, "the daily count of bytes sent could not be saved");
        }
    }
}

fn file(env: &Env, cloud: &str) -> StateFile<budget::Saved> {
    StateFile::new(env, format!("{FOLDER}/{cloud}"), Encoding::MessagePack)
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::file(&env, "cloud"),
            include_bytes!("../../../tests/golden/state/bandwidth.bin"),
        );
    }
}
