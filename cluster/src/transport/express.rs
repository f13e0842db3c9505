//! A second connection to each peer, for alerts only. Its socket has the marks for switches, and it shares no congestion
//! window with events. A node that has marks opens it, and only sends over it.
//!
//! Everything that it carries also travels over the link. So it may fail, and a peer may refuse it.

use std::sync::Arc;

use millpond_core::{record::Class, time::Span};
use quinn::{Connection, Endpoint, VarInt};

use super::{GOODBYE, Link, MEETING, Shared, handshake, lanes::Lanes};

const RETRY: Span = Span::from_secs(10);

/// Keeps the connection open as long as the link is.
pub(super) async fn maintain(shared: Arc<Shared>, endpoint: Endpoint, link: Link) {
    while !link.is_closed() {
        if let Ok(Some(connection)) = shared.env.timeout(MEETING, connect(&shared, &endpoint, &link)).await {
            let lanes = Arc::new(Lanes::new());
            link.set_express(Some(lanes.clone()));
            tokio::select! {
                biased;
                _ = link.connection().closed() => {}
                () = lanes.write(&shared.env, &connection, Class::Alert, link.retired(), link.unpacks()) => {}
            }
            link.set_express(None);
            connection.close(VarInt::from_u32(GOODBYE), b"goodbye");
        }
        shared.env.sleep(RETRY).await;
    }
}

async fn connect(shared: &Shared, endpoint: &Endpoint, link: &Link) -> Option<Connection> {
    let (client, addr) = (shared.state.lock().client.clone(), link.remote());
    let connection = endpoint.connect_with(client, addr, &handshake::name_of(addr)).ok()?.await.ok()?;
    shared.peer_of(&connection).ok().filter(|peer| *peer == link.peer())?;
    handshake::greet_express(&connection).await.ok()?;
    Some(connection)
}
