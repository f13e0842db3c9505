//! TCP, UDP and serial ports of the operating system.
#![expect(clippy::disallowed_methods, reason = "these are the sockets behind Env")]

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use millpond_env::{Datagrams, Interface, Listener, Marks, Neighbours, Net, Stream};
use millpond_macros::boxed_async;
use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

use super::{interface::Ethernet, neighbours::Mdns, udp::Udp};

/// Streams send small writes at once (`TCP_NODELAY`): our callers write whole frames.
#[derive(Debug)]
pub struct Tcp;

#[boxed_async]
impl Net for Tcp {
    async fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let socket = if addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_reuseaddr(true)?;
        socket.bind(addr)?;
        // After an outage all devices connect at once. Each one beyond this queue waits seconds before it retries.
        let listener = socket.listen(65_535)?;
        let local = listener.local_addr()?;
        Ok(Box::new(Bound { listener, local }))
    }

    async fn bind(&self, addr: SocketAddr) -> io::Result<Arc<dyn Datagrams>> {
        Ok(Arc::new(Udp::new(UdpSocket::bind(addr).await?)?))
    }

    async fn bind_all(&self, addr: SocketAddr, more: &[IpAddr], marks: Marks) -> io::Result<Vec<Arc<dyn Datagrams>>> {
        let mut sockets = vec![UdpSocket::bind(addr).await?];
        // The port can be shared only until all of these have it.
        SockRef::from(&sockets[0]).set_reuse_address(!more.is_empty())?;
        for ip in more {
            let addr = SocketAddr::new(*ip, sockets[0].local_addr()?.port());
            let socket = Socket::new(Domain::for_address(addr), Type::DGRAM.nonblocking(), None)?;
            socket.set_reuse_address(true)?;
            // A network whose cable is unplugged may have no address.
            socket.set_freebind_v4(true)?;
            socket.bind(&addr.into())?;
            sockets.push(UdpSocket::from_std(socket.into())?);
        }
        let finish = |socket: UdpSocket| -> io::Result<Arc<dyn Datagrams>> {
            let (options, local) = (SockRef::from(&socket), socket.local_addr()?);
            options.set_reuse_address(false)?;
            if let Some(class) = marks.dscp.map(|dscp| u32::from(dscp) << 2) {
                options.set_tos_v4(class)?;
                if local.is_ipv6() {
                    options.set_tclass_v6(class)?;
                }
            }
            // After the DSCP, which changes the priority too.
            marks.priority.map_or(Ok(()), |priority| options.set_priority(priority.into()))?;
            Ok(Arc::new(Udp::new(socket)?))
        };
        sockets.into_iter().map(finish).collect()
    }

    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        Ok(tokio::net::lookup_host((host.trim_matches(['[', ']']), port)).await?.collect())
    }

    async fn neighbours(&self, name: &str, at: SocketAddr) -> io::Result<Box<dyn Neighbours>> {
        Ok(Box::new(Mdns::begin(name, at)?))
    }

    #[cfg(feature = "modbus")]
    fn serial(&self, path: &str, mode: millpond_env::SerialMode) -> io::Result<Box<dyn Stream>> {
        use serial2_tokio::{Parity, SerialPort, Settings, StopBits};
        let port = SerialPort::open(path, |mut settings: Settings| {
            settings.set_raw();
            settings.set_baud_rate(mode.baud)?;
            settings.set_parity(
                mode.even_parity.map_or(Parity::None, |even| if even { Parity::Even } else { Parity::Odd }),
            );
            settings.set_stop_bits(if mode.two_stop_bits { StopBits::Two } else { StopBits::One });
            Ok(settings)
        })?;
        port.discard_buffers()?;
        Ok(Box::new(port))
    }

    fn interface_for(&self, address: Ipv4Addr) -> io::Result<Box<dyn Interface>> {
        Ok(Box::new(Ethernet::open(address)?))
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Box<dyn Stream>> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

#[derive(Debug)]
struct Bound {
    listener: TcpListener,
    local: SocketAddr,
}

#[boxed_async]
impl Listener for Bound {
    async fn accept(&mut self) -> io::Result<(Box<dyn Stream>, SocketAddr)> {
        let (stream, peer) = self.listener.accept().await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream), peer))
    }

    fn local_addr(&self) -> SocketAddr {
        self.local
    }
}
