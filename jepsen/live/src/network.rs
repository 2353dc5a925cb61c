//! The network of a live run. Under root each broker has a network namespace, whose links and routes can be taken down;
//! otherwise all brokers share the loopback interface.
//!
//! A namespace has two links: an inside one for inter-broker traffic, and an outside one for clients.

use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use highwater_client_machine::Address;

/// The network between a live run's brokers and clients.
pub enum Network {
    /// Ports of each broker: for clients, and for other brokers.
    Loopback(Vec<[u16; 2]>),
    /// One namespace per broker. Names and subnets derive from the process id.
    Namespaces { name: String, subnets: [String; 2], brokers: usize },
}

/// One of the two links of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The link for clients.
    Outside,
    /// The link for inter-broker traffic.
    Inside,
}

const SIDES: [Side; 2] = [Side::Outside, Side::Inside];

/// The ports in a namespace.
const PORTS: [u16; 2] = [9092, 9093];

impl Network {
    /// Free ports of the loopback interface.
    ///
    /// # Errors
    /// No port is free.
    pub fn loopback(brokers: usize) -> io::Result<Self> {
        let listeners: Vec<TcpListener> =
            (0..2 * brokers).map(|_| TcpListener::bind(("127.0.0.1", 0))).collect::<Result<_, _>>()?;
        let ports = listeners.iter().map(|it| Ok(it.local_addr()?.port())).collect::<io::Result<Vec<u16>>>()?;
        Ok(Self::Loopback(ports.chunks_exact(2).map(|pair| [pair[0], pair[1]]).collect()))
    }

    /// Creates fully connected namespaces. Needs root.
    ///
    /// # Errors
    /// `ip` fails, or is not installed.
    pub fn namespaces(brokers: usize) -> io::Result<Self> {
        let number = std::process::id();
        let third = number % 120;
        let subnets = [format!("10.214.{third}"), format!("10.214.{}", third + 120)];
        let network = Self::Namespaces { name: format!("jp{}", number % 100_000), subnets, brokers };
        network.connect()?;
        Ok(network)
    }

    fn connect(&self) -> io::Result<()> {
        let Self::Namespaces { subnets, brokers, .. } = self else { return Ok(()) };
        for side in SIDES {
            let bridge = self.bridge(side);
            ip(&["link", "add", &bridge, "type", "bridge"])?;
            ip(&["link", "set", &bridge, "up"])?;
        }
        let own = format!("{}.254/24", subnets[Side::Outside as usize]);
        ip(&["address", "add", &own, "dev", &self.bridge(Side::Outside)])?;
        for broker in 0..*brokers {
            let namespace = self.namespace(broker);
            ip(&["netns", "add", &namespace])?;
            ip(&["-n", &namespace, "link", "set", "lo", "up"])?;
            for side in SIDES {
                let (bridge, outer) = (self.bridge(side), self.cable(broker, side));
                let inner = format!("eth{}", side.letter());
                let address = format!("{}/24", self.address(broker, side).host);
                ip(&["link", "add", &outer, "type", "veth", "peer", "name", &inner, "netns", &namespace])?;
                ip(&["link", "set", &outer, "master", &bridge, "up"])?;
                ip(&["-n", &namespace, "address", "add", &address, "dev", &inner])?;
                ip(&["-n", &namespace, "link", "set", &inner, "up"])?;
            }
        }
        Ok(())
    }

    /// Where a broker listens.
    pub fn address(&self, broker: usize, side: Side) -> Address {
        let at = side as usize;
        match self {
            Self::Loopback(ports) => Address { host: "127.0.0.1".to_owned(), port: ports[broker][at] },
            Self::Namespaces { subnets, .. } => {
                Address { host: format!("{}.{}", subnets[at], broker + 1), port: PORTS[at] }
            }
        }
    }

    /// A command that runs a program in a broker's namespace.
    pub fn command(&self, broker: usize, program: &Path) -> Command {
        match self {
            Self::Loopback(_) => Command::new(program),
            Self::Namespaces { .. } => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", &self.namespace(broker)]).arg(program);
                command
            }
        }
    }

    /// Takes a broker's link down or up.
    ///
    /// # Errors
    /// As [`Self::namespaces`].
    pub fn set_link(&self, broker: usize, side: Side, is_up: bool) -> io::Result<()> {
        ip(&["link", "set", &self.cable(broker, side), if is_up { "up" } else { "down" }])
    }

    /// Adds or removes a blackhole route from one broker to another. The other direction is unaffected.
    ///
    /// # Errors
    /// As [`Self::namespaces`].
    pub fn set_route(&self, broker: usize, other: usize, works: bool) -> io::Result<()> {
        let verb = if works { "delete" } else { "add" };
        let to = format!("{}/32", self.address(other, Side::Inside).host);
        ip(&["-n", &self.namespace(broker), "route", verb, "blackhole", &to])
    }

    fn namespace(&self, broker: usize) -> String {
        format!("{}n{broker}", self.name())
    }

    fn bridge(&self, side: Side) -> String {
        format!("{}{}", self.name(), side.letter())
    }

    fn cable(&self, broker: usize, side: Side) -> String {
        format!("{}{broker}", self.bridge(side))
    }

    fn name(&self) -> &str {
        match self {
            Self::Loopback(_) => unreachable!("the loopback interface is not ours to change"),
            Self::Namespaces { name, .. } => name,
        }
    }
}

/// Deletes whatever was created, even after a partial setup.
impl Drop for Network {
    fn drop(&mut self) {
        let brokers = match self {
            Self::Loopback(_) => return,
            Self::Namespaces { brokers, .. } => *brokers,
        };
        for broker in 0..brokers {
            let _ = ip(&["netns", "delete", &self.namespace(broker)]);
            for side in SIDES {
                let _ = ip(&["link", "delete", &self.cable(broker, side)]);
            }
        }
        for side in SIDES {
            let _ = ip(&["link", "delete", &self.bridge(side)]);
        }
    }
}

impl Side {
    fn letter(self) -> char {
        match self {
            Self::Outside => 'o',
            Self::Inside => 'i',
        }
    }
}

fn ip(words: &[&str]) -> io::Result<()> {
    let output = Command::new("ip").args(words).stdin(Stdio::null()).output()?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("`ip {}` failed: {}", words.join(" "), said.trim())))
}
