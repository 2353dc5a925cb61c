//! Binds a broker's listeners, and determines their advertised addresses.
//!
//! * A host name is bound at every address that it resolves to.
//! * `127.0.0.1` is also bound at `::1` if available, because clients try that first for `localhost`.
//! * `0.0.0.0` is also bound at `::` if available, because Java takes it for the wildcard of both families.
//! * A wildcard (`0.0.0.0`, `::` or empty) advertises this machine's outbound address, unless `advertised.listeners` is
//!   set. Without a default route, that is the address from which it reaches the other nodes.

pub mod listed;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs as _, UdpSocket};

use highwater_core::config::{BrokerConfig, Listener};
use rustix::net::{AddressFamily, sockopt};

use crate::acceptor::Bound;

/// Connections that may wait to be accepted: as many as the kernel allows.
const BACKLOG: i32 = 4096;
/// Maximum attempts to find a port that is free on all addresses of a listener.
const FREE_PORT_ATTEMPTS_MAX: usize = 16;
/// Documentation addresses (RFC 5737, RFC 3849). Looking up a route to them sends no packet.
const SOMEWHERE_ELSE: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];

/// Why a broker cannot listen.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process listens there.
    #[error(
        "cannot listen on {0}: the port is in use; stop what uses it, or choose another (--listen HOST:PORT, \
         or --port for a whole cluster)"
    )]
    InUse(String),
    /// The host name has no address.
    #[error("cannot listen on {address}: the host name cannot be resolved: {error}")]
    Unresolved {
        /// The configured address.
        address: String,
        /// The resolver's error.
        error: io::Error,
    },
    /// Any other error.
    #[error("cannot listen on {address}: {error}")]
    Io {
        /// The configured address.
        address: String,
        /// The operating system's error.
        error: io::Error,
    },
}

/// Listens on all of `listeners`, and completes them with the ports that were free and the addresses to advertise.
///
/// # Errors
/// One of them cannot be listened on.
pub fn bind(listeners: &mut [Listener]) -> Result<Vec<Bound>, BindError> {
    let mut bound = Vec::new();
    for (index, listener) in listeners.iter_mut().enumerate() {
        let sockets = bind_host(&listener.host, listener.port)?;
        let port = sockets[0].1.port();
        listener.port = port;
        if listener.advertised_port == 0 {
            listener.advertised_port = port;
        }
        if listener.advertised_host.is_empty() {
            listener.advertised_host = own_address().to_string();
        }
        bound.extend(sockets.into_iter().map(|(socket, address)| Bound { listener: index, socket, address }));
    }
    // Last, so that a companion address cannot take the place of a configured one.
    for at in 0..bound.len() {
        let Bound { listener, address, .. } = bound[at];
        bound.extend(companion(address).map(|(socket, address)| Bound { listener, socket, address }));
    }
    Ok(bound)
}

/// Lets the wildcard listeners of a machine without a default route advertise its address towards the listed nodes.
/// May block on DNS.
pub fn advertise_towards_nodes(config: &mut BrokerConfig) {
    let mut wildcards = config.listeners.iter_mut().filter(|listener| listener.advertised_host.is_empty()).peekable();
    if wildcards.peek().is_none() || !own_address().is_loopback() {
        return;
    }
    let servers = config.controller_quorum_bootstrap_servers.iter();
    let mut others = servers.filter_map(|server| listed::resolve(&server.host)).flatten();
    let Some(own) = others.find_map(address_towards) else { return };
    wildcards.for_each(|listener| listener.advertised_host = own.to_string());
}

/// Why clients may be unable to reach a listener's advertised address. May block on DNS.
pub fn advertised_problem(listener: &Listener) -> Option<String> {
    let (host, port) = (&listener.advertised_host, listener.advertised_port);
    let addresses: Vec<SocketAddr> = match (host.as_str(), port).to_socket_addrs() {
        Ok(addresses) => addresses.collect(),
        Err(error) => return Some(format!("the advertised address {host}:{port} cannot be resolved: {error}")),
    };
    let is_local = |listen: &str| listen == "localhost" || listen.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if addresses.iter().all(|address| address.ip().is_loopback()) && !is_local(&listener.host) {
        return Some(format!(
            "the advertised address {host}:{port} works only for clients on this machine; set \
             advertised.listeners"
        ));
    }
    None
}

/// Whose connections a socket at `::` accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Families {
    Both,
    OnlyIpv6,
}

/// Listens at an address with a single socket, which for `0.0.0.0` serves both families where it can.
pub(crate) fn bind_address(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED
        && let Ok(socket) = listen((Ipv6Addr::UNSPECIFIED, address.port()).into(), Families::Both)
    {
        return Ok(socket);
    }
    listen(address, Families::Both)
}

type Sockets = Vec<(TcpListener, SocketAddr)>;

/// Listens on every address of a host, at the same port.
pub(crate) fn bind_host(host: &str, port: u16) -> Result<Sockets, BindError> {
    let shown = shown(host, port);
    let hosts = addresses(host).map_err(|error| BindError::Unresolved { address: shown.clone(), error })?;
    let attempts = if port == 0 && hosts.len() > 1 { FREE_PORT_ATTEMPTS_MAX } else { 1 };
    let mut last = io::ErrorKind::AddrNotAvailable.into();
    for _ in 0..attempts {
        match bind_all(&hosts, port) {
            Ok(sockets) => return Ok(sockets),
            Err(error) => last = error,
        }
    }
    Err(match last.kind() {
        io::ErrorKind::AddrInUse => BindError::InUse(shown),
        _ => BindError::Io { address: shown, error: last },
    })
}

/// Listens on all of `hosts` at the same port. An address family that this machine lacks is left out, unless there is
/// no other.
fn bind_all(hosts: &[IpAddr], mut port: u16) -> io::Result<Sockets> {
    let mut sockets = Vec::new();
    let mut lacking = None;
    for &host in hosts {
        match listen(SocketAddr::new(host, port), Families::Both) {
            Ok(socket) => {
                let address = socket.local_addr()?;
                port = address.port();
                sockets.push((socket, address));
            }
            Err(error) if is_lacking(&error) => lacking = Some(error),
            Err(error) => return Err(error),
        }
    }
    match lacking {
        Some(error) if sockets.is_empty() => Err(error),
        _ => Ok(sockets),
    }
}

fn addresses(host: &str) -> io::Result<Vec<IpAddr>> {
    if host.is_empty() {
        // One socket for both families where there are both, else one for the family that there is.
        let both = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        let has_ipv6 = listen(SocketAddr::new(both, 0), Families::Both).is_ok();
        return Ok(vec![if has_ipv6 { both } else { IpAddr::V4(Ipv4Addr::UNSPECIFIED) }]);
    }
    let mut addresses: Vec<IpAddr> = (host, 0).to_socket_addrs()?.map(|address| address.ip()).collect();
    addresses.sort_unstable();
    addresses.dedup();
    Ok(addresses)
}

fn listen(address: SocketAddr, families: Families) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = highwater_os::tcp_socket(family)?;
    // A restarted broker takes its port back although old connections still linger on it.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, families == Families::OnlyIpv6)?;
    }
    rustix::net::bind(&socket, &address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// Listens at the IPv6 counterpart of `127.0.0.1` or `0.0.0.0`, if that is there and free.
pub(crate) fn companion(address: SocketAddr) -> Option<(TcpListener, SocketAddr)> {
    let counterpart = match address.ip() {
        IpAddr::V4(Ipv4Addr::LOCALHOST) => Ipv6Addr::LOCALHOST,
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv6Addr::UNSPECIFIED,
        _ => return None,
    };
    let address = SocketAddr::from((counterpart, address.port()));
    Some((listen(address, Families::OnlyIpv6).ok()?, address))
}

fn is_lacking(error: &io::Error) -> bool {
    let lacking = [rustix::io::Errno::ADDRNOTAVAIL, rustix::io::Errno::AFNOSUPPORT];
    error.raw_os_error().is_some_and(|code| lacking.iter().any(|errno| errno.raw_os_error() == code))
}

/// This machine's outbound address; loopback if it has no route.
fn own_address() -> IpAddr {
    SOMEWHERE_ELSE.into_iter().find_map(address_towards).unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
}

/// The source address of this machine's route to another. No packet is sent.
fn address_towards(elsewhere: IpAddr) -> Option<IpAddr> {
    let any = if elsewhere.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect((elsewhere, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn shown(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    fn listeners(host: &str, port: u16) -> Vec<Listener> {
        let config = highwater_core::config::BrokerConfig::default();
        let advertised_host = if matches!(host, "" | "0.0.0.0") { String::new() } else { host.to_owned() };
        let listener = config.listeners[0].clone();
        vec![Listener { host: host.to_owned(), port, advertised_host, advertised_port: port, ..listener }]
    }

    #[test]
    fn a_free_port_is_found_listened_on_and_advertised() {
        let mut listeners = listeners("127.0.0.1", 0);
        let bound = bind(&mut listeners).unwrap();
        assert_ne!(listeners[0].port, 0);
        assert_eq!(listeners[0].advertised_port, listeners[0].port);
        assert!(bound.iter().all(|bound| bound.listener == 0 && bound.address.port() == listeners[0].port));
    }

    #[test]
    fn a_port_in_use_is_refused_by_name() {
        let mut first = listeners("127.0.0.1", 0);
        let _bound = bind(&mut first).unwrap();
        let message = bind(&mut listeners("127.0.0.1", first[0].port)).unwrap_err().to_string();
        assert!(message.starts_with(&format!("cannot listen on 127.0.0.1:{}: the port is in use", first[0].port)));
    }

    #[test]
    fn both_loopback_addresses_serve_whoever_is_told_localhost() {
        let mut listeners = listeners("localhost", 0);
        let bound = bind(&mut listeners).unwrap();
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        assert_eq!(bound.iter().any(|bound| bound.address.is_ipv6()), has_ipv6);
        assert!(bound.iter().any(|bound| bound.address.is_ipv4()));
    }

    /// The chart's listeners could not be reached on a cluster whose pods have IPv6 addresses.
    #[test]
    fn the_wildcard_of_ipv4_accepts_both_families_and_keeps_the_form_of_each_peer() {
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        let peers = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()];
        let bound = bind(&mut listeners("0.0.0.0", 0)).unwrap();
        let single = bind_address((Ipv4Addr::UNSPECIFIED, 0).into()).unwrap();

        for (index, peer) in peers.into_iter().enumerate().take(1 + usize::from(has_ipv6)) {
            let _client = TcpStream::connect((peer, bound[0].address.port())).unwrap();
            bound[index].socket.set_nonblocking(false).unwrap();
            assert_eq!(bound[index].socket.accept().unwrap().1.ip(), peer);

            TcpStream::connect((peer, single.local_addr().unwrap().port())).unwrap();
        }
    }

    #[test]
    fn a_wildcard_advertises_an_address_that_is_not_one() {
        let mut listeners = listeners("0.0.0.0", 0);
        bind(&mut listeners).unwrap();
        let advertised: IpAddr = listeners[0].advertised_host.parse().unwrap();
        assert!(!advertised.is_unspecified());
    }

    #[test]
    fn an_address_that_no_client_can_reach_is_warned_about() {
        let mut reported = listeners("0.0.0.0", 9092).remove(0);
        reported.advertised_host = "127.0.0.1".to_owned();
        assert!(advertised_problem(&reported).unwrap().contains("only for clients on this machine"));
        reported.advertised_host = "no such host".to_owned();
        assert!(advertised_problem(&reported).unwrap().contains("cannot be resolved"));
        assert_eq!(advertised_problem(&listeners("127.0.0.1", 9092)[0]), None);
    }
}
