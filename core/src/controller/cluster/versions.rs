//! Stops a node that was started among running nodes of a version before 0.1.6.
//!
//! Those nodes would accept it, and the metadata cannot tell: it has their old levels after a stop of all nodes too.
//! So a member probes the other members before it starts, unless its cluster has the capability level of this version.
//!
//! An older node that those probes miss gets no requests. It stops this node only if that depends on it, so that one
//! stray node cannot stop a cluster that serves.

use std::collections::BTreeSet;

use highwater_client_machine::Address;
use highwater_wire::ProbeNodeRequest;

use super::Cluster;
use crate::controller::QuorumHost;
use crate::event::Event;
use crate::metadata::features::is_upgrade_complete;
use crate::outbox::{Halt, Outbox};
use crate::peer::OlderNode;
use crate::time::{Instant, Now};

impl Cluster {
    /// Whether this node may start only after [`check_versions`](Self::check_versions) has ended.
    pub fn must_check_versions(&self, host: &QuorumHost) -> bool {
        !is_upgrade_complete(host.view()) && !self.other_members(host).is_empty()
    }

    /// Advances the probes of the other members. Returns whether each has responded or is unreachable.
    ///
    /// # Errors
    /// A member runs a version before 0.1.6.
    pub fn check_versions(&mut self, now: Now, host: &QuorumHost, out: &mut Outbox) -> Result<bool, Halt> {
        let targets = self.other_members(host);
        let request = ProbeNodeRequest { sender: self.state(host) };

        let probes = &mut self.discovery.probes;
        probes.set_targets(now.mono, targets, out);
        probes.handle_timeout(now.mono, out);
        probes.maybe_send(now.mono, &request, out);

        // Not taken, so that no input that follows the halt can end the check.
        match probes.older() {
            Some(older) => Err(refusal(older)),
            None => Ok(probes.are_all_probed()),
        }
    }

    /// When [`check_versions`](Self::check_versions) is due.
    pub fn version_check_due(&self) -> Option<Instant> {
        self.discovery.probes.poll_timeout()
    }

    /// Reports the older nodes that requests have found since the start.
    ///
    /// # Errors
    /// One of them leads the quorum, or this node has tried to join it.
    pub(super) fn review_older_nodes(&mut self, host: &QuorumHost, out: &mut Outbox) -> Result<(), Halt> {
        // A probe is addressed to no broker.
        let probed = self.discovery.probes.take_older().map(|older| OlderNode { broker: None, ..older });

        for older in [probed, self.raft.take_older(), self.forwarder.take_older()].into_iter().flatten() {
            let is_leader = older.broker.is_some() && older.broker == host.last_leader();
            if !is_upgrade_complete(host.view()) && (is_leader || !host.quorum().is_member()) {
                return Err(refusal(&older));
            }
            out.events.push(Event::OlderNodeRejected { reason: older.reason });
        }
        Ok(())
    }

    fn other_members(&self, host: &QuorumHost) -> BTreeSet<Address> {
        let quorum = host.quorum();
        let others = quorum.members().iter().filter(|member| member.broker() != self.node);
        others.map(|member| self.address_of(quorum, member)).filter(|address| address.port > 0).collect()
    }
}

fn refusal(older: &OlderNode) -> Halt {
    Halt::Refused(format!(
        "{}, which cannot run beside this one. To upgrade, stop all nodes, and then start them with this version",
        older.reason
    ))
}
