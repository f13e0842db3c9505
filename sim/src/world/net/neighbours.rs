//! Discovery of programs that announce themselves on the local network. All hosts are on the same one.

use std::{collections::BTreeSet, fmt, io, net::SocketAddr, sync::Arc};

use millpond_env::{Neighbour, Neighbours};
use millpond_macros::boxed_async;
use tokio::sync::oneshot;

use super::Shared;
use crate::world::core::Place;

/// How often a host looks for others.
const LOOK_NS: u64 = 1_000_000_000;

pub(super) struct HostNeighbours {
    shared: Arc<Shared>,
    place: Place,
    found: BTreeSet<SocketAddr>,
}

/// Starts to announce that the host receives datagrams at this port.
pub(super) fn look(shared: &Arc<Shared>, place: Place, name: &str, at: SocketAddr) -> io::Result<HostNeighbours> {
    shared.state.lock().live(place)?.says = Some((name.to_owned(), at.port()));
    Ok(HostNeighbours { shared: shared.clone(), place, found: BTreeSet::new() })
}

#[boxed_async]
impl Neighbours for HostNeighbours {
    async fn next(&mut self) -> Option<Neighbour> {
        loop {
            let (ring, rung) = oneshot::channel();
            let at = self.shared.now().after(LOOK_NS);
            self.shared.core.schedule(at, Some(self.place), "look", move || {
                let _ = ring.send(());
            });
            rung.await.ok()?;
            let others = self.shared.state.lock().heard_by(self.place.host);
            if let Some((name, new)) = others.into_iter().find(|(_, addr)| !self.found.contains(addr)) {
                self.found.insert(new);
                return Some(Neighbour { name, addrs: vec![new] });
            }
        }
    }
}

impl fmt::Debug for HostNeighbours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostNeighbours").field(&self.place).finish()
    }
}
