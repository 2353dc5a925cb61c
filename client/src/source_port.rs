//! Connects from a chosen source port. Under `madsim` the port is not chosen.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;

/// The ports that leave `remainder` when they are divided by `modulus`.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(madsim, expect(dead_code))]
pub struct SourcePort {
    pub modulus: u32,
    pub remainder: u32,
}

/// Connects from one of those ports, or from any if none is found to be free.
#[cfg_attr(madsim, expect(unused_variables))]
pub async fn connect(address: SocketAddr, source: Option<SourcePort>) -> io::Result<TcpStream> {
    #[cfg(not(madsim))]
    if let Some(socket) = source.and_then(|source| (0..SourcePort::ATTEMPTS).find_map(|_| source.bind(address))) {
        return socket.connect(address).await;
    }
    TcpStream::connect(address).await
}

#[cfg(not(madsim))]
impl SourcePort {
    const ATTEMPTS: usize = 8;

    fn bind(self, peer: SocketAddr) -> Option<tokio::net::TcpSocket> {
        use tokio::net::TcpSocket;

        let bind = |port| {
            let (socket, local) = match peer {
                SocketAddr::V4(_) => (TcpSocket::new_v4(), ([0_u8; 4], port).into()),
                SocketAddr::V6(_) => (TcpSocket::new_v6(), ([0_u16; 8], port).into()),
            };
            socket.ok().filter(|socket| socket.bind(local).is_ok())
        };

        // The kernel's own choice is a random place in the range of ephemeral ports.
        let near = u32::from(bind(0)?.local_addr().ok()?.port());
        let port = u16::try_from(near.checked_next_multiple_of(self.modulus)? + self.remainder).ok()?;
        if is_ephemeral(port)? { bind(port) } else { None }
    }
}

/// Whether Linux could have chosen a port itself. Any other may belong to a server that is not running yet.
#[cfg(not(madsim))]
fn is_ephemeral(port: u16) -> Option<bool> {
    let is_listed = |setting| {
        let ranges = std::fs::read_to_string(format!("/proc/sys/net/ipv4/{setting}")).ok()?;
        Some(ranges.trim().split(',').any(|range| {
            let (first, last) = range.split_once(['-', '\t']).unwrap_or((range, range));
            first.parse().is_ok_and(|first: u16| port >= first) && last.parse().is_ok_and(|last: u16| port <= last)
        }))
    };
    Some(is_listed("ip_local_port_range")? && !is_listed("ip_local_reserved_ports")?)
}
