//! Fetches the files that the node's devices need: from peers, and from the cloud what no peer has.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::firmware::FirmwarePhase as Phase;
use millpond_cluster::sites::FirmwareLinks;
use millpond_core::{backoff::Backoff, time::Span};

use crate::{
    exchange::Request,
    pieces::{self, File},
    service::{Service, State, TICK},
};

/// Bytes of one response of the cloud. No more than that is under way, so events do not queue behind firmware, and an
/// outage wastes little.
const PART_BYTES: usize = 32 << 10;

pub async fn run(service: Arc<Service>, links: FirmwareLinks) {
    let mut fetcher = Fetcher { service: &service, links, begun: Default::default() };
    loop {
        service.env.sleep(TICK).await;
        for file in missing(&service) {
            if fetcher.file(&file).await.is_some() {
                service.state.lock().fetched += 1;
            }
        }
    }
}

/// Deltas are first, because a device gets its offer when the whole file is there.
fn missing(service: &Service) -> Vec<File> {
    let State { catalog, site, .. } = &mut *service.state.lock();
    let is_missing = |file: &&File| !service.pieces.has(file);
    site.wanted.retain(|name| catalog.file(name).filter(is_missing).is_some());
    let mut files = Vec::from_iter(site.wanted_anywhere().filter_map(|name| catalog.file(name)));
    for rollout in catalog.rollouts().into_iter().filter(|rollout| rollout.phase != Phase::RolledBack) {
        let Some(image) = catalog.image(&rollout.device_type, &rollout.version).filter(|of| is_missing(&&of.file))
        else {
            continue;
        };
        let mut versions = BTreeSet::from_iter(catalog.members(rollout).into_iter().map(|device| &device.version));
        versions.remove(&rollout.version);
        files.extend(versions.iter().filter_map(|version| image.deltas.get(*version)));
        files.extend(versions.first().map(|_| &image.file));
    }
    files.into_iter().filter(is_missing).cloned().collect()
}

struct Fetcher<'a> {
    service: &'a Service,
    links: FirmwareLinks,
    /// The hash of the last piece of which the cloud has sent a part, and that part.
    begun: (String, Vec<u8>),
}

impl Fetcher<'_> {
    async fn file(&mut self, file: &File) -> Option<()> {
        for (hash, size) in file.parts() {
            if self.service.pieces.stored.lock().contains(hash) {
                continue;
            }
            let piece = bytes::Bytes::from(self.piece(hash, size).await?);
            let mut retries = self.service.env.retries(Backoff::PATIENT);
            while let Err(error) = self.service.pieces.write(piece.clone()).await {
                tracing::warn!(%error, "a piece of firmware could not be stored; retrying");
                retries.pause().await;
            }
        }
        Some(())
    }

    async fn piece(&mut self, hash: &str, size: usize) -> Option<Vec<u8>> {
        let request = |from, length| Request::Piece { hash: hash.into(), from, length }.encode();
        for peer in self.links.peers().await {
            if let Some(piece) =
                self.links.ask_peer(peer, request(0, size)).await.filter(|piece| pieces::hash(piece) == hash)
            {
                return Some(piece.into());
            }
        }
        for cloud in self.service.own_clouds(&self.links) {
            loop {
                let from = if self.begun.0 == hash { self.begun.1.len() } else { 0 };
                if from >= size {
                    return Some(std::mem::take(&mut self.begun).1).filter(|piece| pieces::hash(piece) == hash);
                }
                let length = PART_BYTES.min(FirmwareLinks::pace(&cloud, TICK).1).min(size - from);
                let Some(part) = self.links.ask_cloud(&cloud, request(from, length), Some(length)).await else { break };
                if part.is_empty() {
                    // This cloud lacks the piece, and each request counts against the bandwidth.
                    self.service.env.sleep(FirmwareLinks::pace(&cloud, Span::from_secs(5)).0).await;
                    break;
                }
                self.begun.0 = hash.into();
                self.begun.1.splice(from.., part);
            }
        }
        None
    }
}
