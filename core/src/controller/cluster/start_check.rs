//! A member probes the other members before it starts. It stops if one of them:
//!
//! * knows of a later [start](crate::controller::starts) of its data directory;
//! * runs a version before 0.1.6, unless the cluster has the capability level of this version. Such nodes would accept
//!   it, and the metadata cannot tell: it has their old levels after a stop of all nodes too.
//!
//! An older node that those probes miss gets no requests. It stops this node only if that depends on it, so that one
//! stray node cannot stop a cluster that serves.

use std::collections::BTreeSet;

use highwater_client_machine::Address;
use highwater_wire::ProbeNodeRequest;

use super::Cluster;
use crate::controller::starts::ROLLED_BACK;
use crate::controller::{QuorumHost, Registration};
use crate::event::Event;
use crate::metadata::features::is_upgrade_complete;
use crate::outbox::{Halt, Outbox};
use crate::peer::OlderNode;
use crate::time::{Instant, Now};

impl Cluster {
    /// Advances the probes of the other members. Returns whether the node may start.
    ///
    /// # Errors
    /// A member runs a version before 0.1.6, or knows of a start that this node's directory has missed.
    pub fn check_start(
        &mut self,
        now: Now,
        host: &QuorumHost,
        registration: &Registration,
        out: &mut Outbox,
    ) -> Result<bool, Halt> {
        let targets = self.other_members(host);
        let request = ProbeNodeRequest { sender: self.state(host) };

        let probes = &mut self.discovery.probes;
        probes.set_targets(now.mono, targets, out);
        probes.handle_timeout(now.mono, out);
        probes.maybe_send(now.mono, &request, out);

        // Not taken, so that no input that follows the halt can end the check.
        let is_upgraded = is_upgrade_complete(host.view());
        if let Some(older) = probes.older().filter(|_| !is_upgraded) {
            return Err(refusal(older));
        }

        let outcomes = probes.outcomes();
        let mut has_leader = false;
        for response in outcomes.values().filter_map(|outcome| outcome.as_ref().ok()) {
            let is_own = response.sender_directory_id.0 == registration.directory_id;
            if is_own && registration.starts.have_missed(response.sender_start) {
                return Err(Halt::Refused(ROLLED_BACK.into()));
            }
            has_leader |= response.is_leader;
        }

        // A running cluster does not wait for a member that is down.
        Ok(is_upgraded && has_leader || probes.are_all_probed())
    }

    /// When [`check_start`](Self::check_start) is due.
    pub fn start_check_due(&self) -> Option<Instant> {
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
