//! The exchange that starts a connection.
//!
//! The dialing node opens a bidirectional stream and sends the data that identifies the connection ([`Mark`]). The
//! dialed node checks the certificate and its existing connections. Then it responds with a welcome, or closes the
//! connection with a reason. Only after that do the nodes use the connection. This exchange is necessary because a TLS
//! 1.3 client considers itself connected before the server has checked its certificate.
//!
//! ```text
//! GREETING (u8) boot (u64) dial (u64)   ──►
//!                                       ◄── WELCOME (u8) boot (u64)
//! ```
//!
//! An [express connection](super::express) begins with `EXPRESS` instead of `GREETING`.

use std::net::SocketAddr;

pub(super) use millpond_mesh::links::connection::Mark;
use quinn::{Connection, VarInt};

use super::{Link, MALFORMED, MEETING, REFUSED, Shared, frame::LinkError};

const GREETING: u8 = 0xf0;
const WELCOME: u8 = 0xf1;
const EXPRESS: u8 = 0xf2;

pub(super) enum Welcomed {
    Link(Link),
    /// An express connection of the peer with this link.
    Express(Link),
}

/// Sends the greeting over a connection that this node has dialed, and notes the boot of the other node.
pub(super) async fn greet(connection: &Connection, mark: &mut Mark) -> Result<(), LinkError> {
    let mut greeting = [GREETING; 17];
    greeting[1..9].copy_from_slice(&mark.boot.to_le_bytes());
    greeting[9..].copy_from_slice(&mark.dial.to_le_bytes());
    mark.answered = exchange(connection, greeting).await?;
    Ok(())
}

pub(super) async fn greet_express(connection: &Connection) -> Result<(), LinkError> {
    exchange(connection, [EXPRESS; 17]).await.map(drop)
}

/// Returns the boot of the other node.
async fn exchange(connection: &Connection, greeting: [u8; 17]) -> Result<u64, LinkError> {
    let (mut send, mut receive) = connection.open_bi().await?;
    send.write_all(&greeting).await?;
    let _ = send.finish();
    let mut answer = [0; 9];
    match receive.read_exact(&mut answer).await {
        Ok(()) if answer[0] == WELCOME => Ok(u64::from_le_bytes(std::array::from_fn(|n| answer[1 + n]))),
        Ok(()) | Err(quinn::ReadExactError::FinishedEarly(_)) => {
            Err(LinkError::Malformed("no response to the greeting"))
        }
        Err(quinn::ReadExactError::ReadError(error)) => Err(error.into()),
    }
}

/// Admits a peer that has dialed this node, or closes the connection.
pub(super) async fn welcome(shared: &Shared, connection: &Connection) -> Option<Welcomed> {
    let welcomed = shared.env.timeout(MEETING, try_welcome(shared, connection)).await;
    match welcomed.unwrap_or(Err((MALFORMED, "no greeting"))) {
        Ok(welcomed) => Some(welcomed),
        Err((code, why)) => {
            connection.close(VarInt::from_u32(code), why.as_bytes());
            None
        }
    }
}

async fn try_welcome(shared: &Shared, connection: &Connection) -> Result<Welcomed, (u32, &'static str)> {
    let peer = shared.peer_of(connection).map_err(|why| (REFUSED, why))?;
    let no_greeting = (MALFORMED, "no greeting");
    let (mut send, mut receive) = connection.accept_bi().await.map_err(|_| no_greeting)?;
    let mut greeting = [0; 17];
    receive.read_exact(&mut greeting).await.map_err(|_| no_greeting)?;
    let number = |at: usize| u64::from_le_bytes(std::array::from_fn(|n| greeting[at + n]));
    let mark = Mark { dialler: peer, boot: number(1), dial: number(9), answered: shared.boot };
    let welcomed = match greeting[0] {
        GREETING => shared.admit(peer, mark, connection).map(Welcomed::Link),
        EXPRESS => {
            shared.state.lock().links.get(&peer).cloned().map(Welcomed::Express).ok_or((REFUSED, "there is no link"))
        }
        _ => Err(no_greeting),
    }?;
    let mut answer = [WELCOME; 9];
    answer[1..].copy_from_slice(&shared.boot.to_le_bytes());
    // These few bytes always fit into the send window.
    let _ = send.write_all(&answer).await;
    let _ = send.finish();
    Ok(welcomed)
}

/// A name for an address, because TLS stores sessions by server name.
pub(super) fn name_of(addr: SocketAddr) -> String {
    let ip: String = addr.ip().to_string().chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    format!("at-{ip}-{}.millpond", addr.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_an_address_is_one_that_tls_takes() {
        for addr in ["10.0.0.1:7400", "[fe80::1]:7400", "[::]:1"] {
            let name = name_of(addr.parse().unwrap());
            assert!(rustls::pki_types::DnsName::try_from(name.as_str()).is_ok(), "{name}");
        }
    }
}
