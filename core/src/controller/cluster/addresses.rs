//! Where the members of the quorum are.
//!
//! The metadata log stores each member's address, but changing it takes a quorum, which members that have moved do not
//! have until they find each other. So an address that a running node reports takes precedence over the stored one, and
//! the leader then stores it.
//!
//! A wrong address delays messages and does no other harm: each request names its recipient.

use std::collections::BTreeMap;

use highwater_client_machine::Address;

use crate::controller::quorum::{Member, Members};
use crate::ids::{BrokerId, RaftId};

/// The reported addresses that differ from the stored ones; at most one for each member.
#[derive(Debug, Default)]
pub struct MovedMembers(BTreeMap<RaftId, Reported>);

#[derive(Debug)]
struct Reported {
    address: Address,
    /// The stored address at the time of the report. A later change of it is newer than the report.
    stored: Address,
    /// Whether the member itself has reported it, and not a node that has taken over its `node.id`.
    is_first_hand: bool,
}

impl MovedMembers {
    /// Records where a node is. `reporter` is its Raft id, if the report is its own.
    pub fn note(&mut self, members: &Members, node: BrokerId, reporter: Option<RaftId>, address: &Address) {
        for member in members.of_broker(node) {
            if is_stored_at(member, address) {
                self.0.remove(&member.id());
            } else {
                let stored = stored_address(member);
                let is_first_hand = reporter == Some(member.id());
                self.0.insert(member.id(), Reported { address: address.clone(), stored, is_first_hand });
            }
        }
    }

    /// Drops the reports that the metadata log has overtaken.
    pub fn prune(&mut self, members: &Members) {
        self.0.retain(|id, it| members.member(*id).is_some_and(|member| is_stored_at(member, &it.stored)));
    }

    /// The best known address of a member.
    pub fn address_of(&self, member: &Member) -> Address {
        let (host, port) = self.host_and_port(member);
        Address { host: host.to_owned(), port }
    }

    /// As [`Self::address_of`], without copying the host name.
    pub fn host_and_port<'a>(&'a self, member: &'a Member) -> (&'a str, u16) {
        match self.0.get(&member.id()) {
            Some(reported) => (&reported.address.host, reported.address.port),
            None => (&member.host, stored_port(member)),
        }
    }

    /// The reported addresses.
    pub fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.0.values().map(|reported| &reported.address)
    }

    /// The members that have reported a new address themselves, with that address.
    pub fn to_store(&self, members: &Members) -> impl Iterator<Item = Member> {
        let first_hand = self.0.iter().filter(|(_, reported)| reported.is_first_hand);
        first_hand.filter_map(|(id, reported)| Some(at_address(members.member(*id)?, &reported.address)))
    }
}

/// A member's address in the metadata log.
pub fn stored_address(member: &Member) -> Address {
    Address { host: member.host.clone(), port: stored_port(member) }
}

/// Whether a member has this address in the metadata log.
pub fn is_stored_at(member: &Member, address: &Address) -> bool {
    member.host == address.host && stored_port(member) == address.port
}

fn stored_port(member: &Member) -> u16 {
    u16::try_from(member.port).unwrap_or_default()
}

/// The same member at another address.
pub fn at_address(member: &Member, address: &Address) -> Member {
    Member { host: address.host.clone(), port: address.port.into(), ..member.clone() }
}
