//! DTLS 1.2 with pre-shared keys, as a socket for the listener.
//!
//! The listener sees an address that stands for the device, not the real one. So a device that gets another's port from
//! a router never gets its notifications.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt, io,
    net::{Ipv6Addr, SocketAddr},
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Error, Result};
use dimpl::{Config, Dtls, Output, PskResolver};
use millpond_client::configured_files;
use millpond_env::{Datagrams, Env};
use parking_lot::Mutex;

/// Beyond this number of unfinished handshakes, the oldest ends.
const HANDSHAKES_MAX: usize = 256;
const KEY_BYTES_MIN: usize = 16;

/// The address and the key of each device.
type Keys = BTreeMap<Vec<u8>, (SocketAddr, Vec<u8>)>;

/// Returns the socket, and the devices by their addresses.
pub async fn secure(
    env: &Env,
    socket: Arc<dyn Datagrams>,
    path: &str,
) -> Result<(Arc<dyn Datagrams>, BTreeMap<SocketAddr, String>)> {
    let text = String::from_utf8(configured_files::file(env, path).await.map_err(Error::msg)?)
        .with_context(|| format!("{path} is not UTF-8"))?;
    let (mut keys, mut devices) = (Keys::new(), BTreeMap::new());
    for (number, line) in
        (1u128..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)).filter(|(_, line)| !line.is_empty())
    {
        let both = line.rsplit_once(char::is_whitespace).filter(|(_, key)| key.len() >= KEY_BYTES_MIN);
        let (device, key) = both.with_context(|| {
            format!("line {number} of {path} needs a device and a key of at least {KEY_BYTES_MIN} characters")
        })?;
        let address = SocketAddr::from((Ipv6Addr::from(number), 0));
        keys.insert(device.trim().into(), (address, key.into()));
        devices.insert(address, device.trim().to_owned());
    }
    #[expect(clippy::disallowed_methods, reason = "the library needs an Instant, and its value has no effect")]
    let beginning = Instant::now();
    Ok((
        Arc::new(Secured { env: env.clone(), beginning, socket, keys: Arc::new(keys), state: Mutex::default() }),
        devices,
    ))
}

struct Secured {
    env: Env,
    beginning: Instant,
    socket: Arc<dyn Datagrams>,
    keys: Arc<Keys>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    handshakes: VecDeque<Session>,
    /// By real address. A device has one.
    sessions: BTreeMap<SocketAddr, Session>,
    /// The real address of each device.
    places: BTreeMap<SocketAddr, SocketAddr>,
    received: VecDeque<(SocketAddr, Vec<u8>)>,
}

struct Session {
    dtls: Box<Dtls>,
    peer: SocketAddr,
    identity: Arc<Identity>,
    /// Of its first message.
    random: Vec<u8>,
    /// Set when the handshake has proven the identity.
    device: Option<SocketAddr>,
}

struct Identity(Arc<Keys>, OnceLock<SocketAddr>);

impl PskResolver for Identity {
    fn resolve(&self, identity: &[u8]) -> Option<Vec<u8>> {
        let (device, key) = self.0.get(identity)?;
        (self.1.get_or_init(|| *device) == device).then(|| key.clone())
    }
}

/// The random bytes of a ClientHello, which follow the headers of record and handshake, and the version.
fn random_of(datagram: &[u8]) -> Option<&[u8]> {
    datagram.get(27..59).filter(|_| datagram[0] == 22 && datagram[3..5] == [0, 0] && datagram[13] == 1)
}

impl Secured {
    fn now(&self) -> Instant {
        self.beginning + Duration::from_nanos(self.env.now().0)
    }

    /// There are no timers: a device repeats what got no response. A session ends only for a complete new handshake.
    fn receive(&self, cx: &mut Context<'_>, peer: SocketAddr, datagram: &[u8]) -> Option<()> {
        let State { handshakes, sessions, places, received } = &mut *self.state.lock();
        let mut handshake = handshakes.iter().position(|of| of.peer == peer).and_then(|at| handshakes.remove(at));
        if let Some(random) =
            random_of(datagram).filter(|random| handshake.as_ref().is_none_or(|of| of.random != *random))
        {
            let identity = Arc::new(Identity(self.keys.clone(), OnceLock::new()));
            let config = Config::builder().mtu(1400).with_psk_server(None, identity.clone()).build().ok()?;
            let dtls = Box::new(Dtls::new_12_psk(Arc::new(config), self.now()));
            handshake = Some(Session { dtls, peer, identity, random: random.into(), device: None });
        }
        let is_data = datagram.first() == Some(&23);
        if let Some(session) = handshake.as_mut().filter(|_| !is_data).or(sessions.get_mut(&peer)) {
            let _ = session.dtls.handle_timeout(self.now()).and_then(|()| session.dtls.handle_packet(datagram));
            self.flush(cx, session, received);
        }
        let session = handshake?;
        if let Some(device) = session.device {
            places.remove(&device).map(|earlier| sessions.remove(&earlier));
            sessions.insert(peer, session).and_then(|replaced| places.remove(&replaced.device?));
            places.insert(device, peer);
        } else {
            handshakes.truncate(HANDSHAKES_MAX - 1);
            handshakes.push_front(session);
        }
        Some(())
    }

    fn flush(&self, cx: &mut Context<'_>, session: &mut Session, received: &mut VecDeque<(SocketAddr, Vec<u8>)>) {
        let mut buffer = vec![0; 2048];
        loop {
            match session.dtls.poll_output(&mut buffer) {
                Output::Packet(packet) => drop(self.socket.poll_send(cx, session.peer, packet)),
                Output::Connected => session.device = session.identity.1.get().copied(),
                Output::ApplicationData(data) => received.extend(session.device.map(|device| (device, data.to_vec()))),
                Output::BufferTooSmall { needed } => buffer.resize(needed, 0),
                Output::Timeout(_) => return,
                _ => {}
            }
        }
    }
}

impl Datagrams for Secured {
    fn poll_send(&self, cx: &mut Context<'_>, to: SocketAddr, datagram: &[u8]) -> Poll<io::Result<()>> {
        let State { sessions, places, received, .. } = &mut *self.state.lock();
        if let Some(session) = places.get(&to).and_then(|peer| sessions.get_mut(peer)) {
            let _ = session.dtls.send_application_data(datagram);
            self.flush(cx, session, received);
        }
        Poll::Ready(Ok(()))
    }

    fn poll_receive(&self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<(usize, SocketAddr)>> {
        loop {
            if let Some((device, data)) = self.state.lock().received.pop_front() {
                return Poll::Ready(io::Read::read(&mut &data[..], into).map(|length| (length, device)));
            }
            let (length, peer) = ready!(self.socket.poll_receive(cx, into))?;
            self.receive(cx, peer, &into[..length]);
        }
    }

    fn local_addr(&self) -> SocketAddr {
        self.socket.local_addr()
    }
}

impl fmt::Debug for Secured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.socket.fmt(f)
    }
}
