//! Lets a follower's shard reach the shard that has the same partitions on the leader, so that no fetch crosses
//! threads.
//!
//! A connection's shard is chosen before its first byte, so the source port names it, as with ScyllaDB's shard-aware
//! port. That is only a hint: behind a NAT, or between brokers with different numbers of shards, another shard serves
//! it.

use highwater_client::Connector;

/// Only even ports name a shard, because Linux gives the odd ones to servers that ask for any port.
const PORT_STEP: u32 = 2;

/// One in so many of those names one. A client on the same listener may have such a port by chance.
const NAMING_ONE_IN: u32 = 4;

/// One of a broker's data shards, counted from 0.
#[derive(Clone, Copy, Debug)]
pub struct Affinity {
    pub index: u16,
    pub shards: u16,
}

impl Affinity {
    /// The shard that a source port names, if any.
    pub fn of_port(port: u16, shards: u16) -> Option<Self> {
        let remainder = u32::from(port) % modulus(shards);
        let index = (remainder / PORT_STEP) as u16;
        (remainder.is_multiple_of(PORT_STEP) && index < shards).then_some(Self { index, shards })
    }

    /// Makes a connector name this shard.
    pub fn apply_to(self, connector: Connector) -> Connector {
        connector.with_source_port(modulus(self.shards), PORT_STEP * u32::from(self.index))
    }
}

fn modulus(shards: u16) -> u32 {
    PORT_STEP * NAMING_ONE_IN * u32::from(shards)
}

#[cfg(test)]
mod tests {
    use highwater_client_machine::Address;

    use super::*;

    #[test]
    fn a_connection_names_the_shard_that_has_made_it() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = Address { host: "127.0.0.1".to_owned(), port: listener.local_addr().unwrap().port() };
        for index in 0..5 {
            let connector = Affinity { index, shards: 5 }.apply_to(Connector::default());
            let _stream = crate::host::block_on(connector.connect(&address)).unwrap().unwrap();

            let (_, peer) = listener.accept().unwrap();
            assert_eq!(Affinity::of_port(peer.port(), 5).unwrap().index, index);
        }
    }
}
