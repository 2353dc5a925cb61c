//! How a process divides its descriptor limit.
//!
//! The kernel allocates the lowest free number, so a new descriptor's number shows how many are in use. Clients get only
//! the numbers below three reserves: for files, for connections between nodes, and for what shards open on demand.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

use highwater_core::config::BrokerConfig;
use rustix::process::{Resource, getrlimit};

/// The reserves are one part in so many of the limit, at most.
const FILES_ONE_IN: u64 = 4;
const NODES_ONE_IN: u64 = 4;
const SHARDS_ONE_IN: u64 = 16;

/// Maximum number of descriptors reserved for files.
const FOR_FILES_MAX: u64 = 500;

/// More than a shard opens on demand.
const FOR_SHARD_MAX: u64 = 32;

/// The descriptor limit, and the reserves below it.
#[derive(Clone, Copy, Debug)]
pub struct Descriptors {
    max: u64,
    for_nodes: u64,
    /// The number of shards, with that of the controller.
    shards: u64,
}

impl Descriptors {
    /// What the system allows now, with a reserve for files only.
    pub fn of_process() -> Self {
        Self::up_to(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    /// What the system allows now, with all reserves of a broker.
    pub fn of_broker(config: &BrokerConfig, data_shards: u16) -> Self {
        Self::of_process().for_broker(data_shards, config.internal_listener().is_some())
    }

    pub(crate) fn up_to(max: u64) -> Self {
        Self { max, for_nodes: 0, shards: 0 }
    }

    pub(crate) fn for_broker(self, data_shards: u16, has_peers: bool) -> Self {
        let for_nodes = if has_peers { self.max / NODES_ONE_IN } else { 0 };
        Self { max: self.max, for_nodes, shards: u64::from(data_shards) + 1 }
    }

    /// The limit itself.
    pub fn max(self) -> u64 {
        self.max
    }

    /// Rejects a client's connection whose descriptor is in a reserve.
    ///
    /// # Errors
    /// The descriptor is reserved; the message names the limit.
    pub fn admit_connection(self, socket: &impl AsRawFd) -> io::Result<()> {
        if number(socket) < self.for_clients() { Ok(()) } else { Err(self.exhausted()) }
    }

    /// The lowest number that no client gets.
    pub fn for_clients(self) -> u64 {
        self.max - self.for_files() - self.for_nodes - self.shards * self.for_each_shard()
    }

    /// How many connections from other nodes may have reserved descriptors. As many are left for those to them.
    pub fn for_inbound_nodes(self) -> u64 {
        self.for_nodes / 2
    }

    /// How many descriptors a shard may open on demand and keep open.
    pub(super) fn for_each_shard(self) -> u64 {
        (self.max / SHARDS_ONE_IN).checked_div(self.shards).unwrap_or(0).min(FOR_SHARD_MAX)
    }

    pub(super) fn for_files(self) -> u64 {
        (self.max / FILES_ONE_IN).min(FOR_FILES_MAX)
    }

    /// Whether so few descriptors were left when this file was opened that it must not stay open outside the cache.
    pub(super) fn are_scarce(self, file: &File) -> bool {
        number(file) >= self.for_clients() - self.for_files()
    }

    pub(super) fn exhausted(self) -> io::Error {
        let message = format!("too many open files and connections for the limit of {} (ulimit -n)", self.max);
        io::Error::new(io::ErrorKind::QuotaExceeded, message)
    }
}

fn number(descriptor: &impl AsRawFd) -> u64 {
    u64::try_from(descriptor.as_raw_fd()).expect("an open descriptor has a number from 0 on")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each shard has two connections for fetches to another broker, and two for transactions.
    const CONNECTIONS_PER_SHARD: u64 = 4;

    /// Nodes had 32 descriptors whatever the limit, so a restarted broker with 16 shards could not rejoin the ISRs.
    #[test]
    fn the_documented_limit_leaves_descriptors_for_every_shard_of_every_node() {
        for shards in 1..=128 {
            for other_nodes in [2, 8, 50] {
                let max = 32 * u64::from(shards) * other_nodes;
                let descriptors = Descriptors::up_to(max).for_broker(shards, true);

                assert!(descriptors.for_inbound_nodes() >= CONNECTIONS_PER_SHARD * u64::from(shards) * other_nodes);
                assert!(descriptors.for_clients() >= max * 7 / 16, "{shards} shards, {other_nodes} other nodes");
            }
        }
    }

    #[test]
    fn a_lone_broker_reserves_nothing_for_nodes() {
        assert_eq!(Descriptors::up_to(65_536).for_broker(8, false).for_clients(), 65_536 - 500 - 9 * 32);
    }
}
