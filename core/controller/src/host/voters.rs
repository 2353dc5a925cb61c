//! Manual voter changes: AddRaftVoter and RemoveRaftVoter on the quorum's leader.
//!
//! One change runs at a time, and its response waits until it is in effect. A leader that is to be removed transfers
//! leadership first, and the client retries with the new leader.
//!
//! A removed voter remains a learner, and is not promoted automatically ([`Member::is_dismissed`]). An unregistered
//! broker leaves the quorum.
//!
//! Source: KIP-853. Unlike Kafka, the leader rejects a removal that would leave no majority of reachable voters.

use std::time::Duration;

use highwater_base::ids::{BrokerId, RaftId};
use highwater_base::time::{Instant, Now};
use highwater_metadata::replicated::{Origin, Refusal};
use highwater_storage::Halt;
use highwater_storage::disk::Disk;
use highwater_wire::unregister_broker::UnregisterBrokerRequest;
use highwater_wire::{
    AddRaftVoterRequest, AddRaftVoterResponse, ErrorCode, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    RevokeNodeRequest, Uuid,
};

use super::QuorumHost;
use crate::ControllerResponse;
use crate::decide::{Request, check_revoke, check_unregister, reject_revoke, reject_unregister, still_running};
use crate::error::ApiError;
use crate::quorum::{Member, MemberChange, MemberChangeError};

/// The maximum duration of a change, and the timeout of requests that carry none.
const CHANGE_MAX: Duration = Duration::from_secs(10);

/// Kafka's message for a request that arrives during another change.
const EARLIER_CHANGE: &str = "Request timed out waiting for leader to handle previous voter change request";

/// A voter change whose response is pending.
#[derive(Debug)]
pub(super) struct VoterChange {
    origin: Origin,
    member: RaftId,
    is_promotion: bool,
    deadline: Instant,
}

impl VoterChange {
    fn response(&self, error: Option<&ApiError>) -> (Origin, ControllerResponse) {
        let response = if self.is_promotion {
            ControllerResponse::AddRaftVoter(error.map_or_else(AddRaftVoterResponse::default, reject_add))
        } else {
            ControllerResponse::RemoveRaftVoter(error.map_or_else(RemoveRaftVoterResponse::default, reject_remove))
        };
        (self.origin, response)
    }
}

impl QuorumHost {
    /// Handles AddRaftVoter.
    pub(super) fn add_voter(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        origin: Origin,
        request: &AddRaftVoterRequest,
    ) -> Result<(), Halt> {
        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)).min(CHANGE_MAX);
        match self.addition(now, request) {
            Err(error) => self.released.push((origin, ControllerResponse::AddRaftVoter(reject_add(&error)))),
            Ok(member) => {
                let deadline = now.mono + timeout;
                self.voter_change = Some(VoterChange { origin, member, is_promotion: true, deadline });
                self.pursue_voter_change(disk, now)?;
            }
        }
        Ok(())
    }

    /// Handles RemoveRaftVoter.
    pub(super) fn remove_voter(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        origin: Origin,
        request: &RemoveRaftVoterRequest,
    ) -> Result<(), Halt> {
        match self.removal(now, request) {
            Err(error) => self.released.push((origin, ControllerResponse::RemoveRaftVoter(reject_remove(&error)))),
            Ok(member) => {
                let deadline = now.mono + CHANGE_MAX;
                self.voter_change = Some(VoterChange { origin, member, is_promotion: false, deadline });
                self.pursue_voter_change(disk, now)?;
            }
        }
        Ok(())
    }

    /// Removes a broker from the quorum before the state machine unregisters it. Returns false if the request is left
    /// to the state machine.
    pub(super) fn remove_members(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        origin: Origin,
        request: &UnregisterBrokerRequest,
    ) -> Result<bool, Halt> {
        let broker = BrokerId(request.broker_id);
        let image = self.machine.image();

        // Without node keys, only the quorum knows a node that is only a controller.
        let is_member = self.quorum.members().of_broker(broker).next().is_some();
        let is_only_member = match check_unregister(image, broker) {
            Ok(()) => false,
            Err(error) if error.code == ErrorCode::BrokerIdNotRegistered && is_member => true,
            Err(_) => return Ok(false),
        };

        // A controller-only node is never fenced, so only its Raft messages show that it is running.
        let is_reachable = |member: &Member| self.is_reachable(member.id(), now);
        let runs = image.broker(broker).is_none() && self.quorum.members().of_broker(broker).any(is_reachable);
        let removed = if runs { Err(still_running(image, "node", broker)) } else { self.remove(disk, now, broker)? };

        match removed {
            Ok(()) if is_only_member => self.handle(disk, now, Request::ConfirmRemoval(origin))?,
            Ok(()) => return Ok(false),
            Err(error) => self.released.push((origin, ControllerResponse::UnregisterBroker(reject_unregister(&error)))),
        }
        Ok(true)
    }

    /// Like [`remove_members`](Self::remove_members), for a node that may be running.
    pub(super) fn remove_revoked(
        &mut self,
        disk: &mut dyn Disk,
        now: Now,
        origin: Origin,
        request: &RevokeNodeRequest,
    ) -> Result<bool, Halt> {
        let node = BrokerId(request.node_id);
        if check_revoke(self.machine.image(), node).is_err() {
            return Ok(false);
        }
        let removed = match self.check_majority_without(node, now) {
            Ok(()) => self.remove(disk, now, node)?,
            Err(error) => Err(error),
        };
        let Err(error) = removed else { return Ok(false) };
        self.released.push((origin, ControllerResponse::RevokeNode(reject_revoke(&error))));
        Ok(true)
    }

    /// Checks that a majority of the other voters is reachable, if there are any.
    pub(crate) fn check_majority_without(&self, node: BrokerId, now: Now) -> Result<(), ApiError> {
        let others = self.quorum.members().voters().filter(|voter| voter.broker() != node).map(Member::id);
        let (reachable, unreached): (Vec<_>, Vec<_>) = others.partition(|voter| self.is_reachable(*voter, now));
        if unreached.is_empty() || reachable.len() > unreached.len() {
            return Ok(());
        }
        // A leader that has just taken over from the node has not heard from every voter yet, so the client retries.
        let limit = self.config.controller_quorum_election_timeout;
        let is_early = unreached.iter().any(|voter| self.followers.silence(*voter, now.mono) <= limit);
        let message = format!(
            "removing node {node} would leave no majority: only {} of {} other voters are reachable; start or \
             unregister the others first",
            reachable.len(),
            reachable.len() + unreached.len()
        );
        Err(ApiError::new(if is_early { ErrorCode::NotController } else { ErrorCode::InvalidRequest }, message))
    }

    /// Proposes the removal of a node's members, if it has any.
    fn remove(&mut self, disk: &mut dyn Disk, now: Now, node: BrokerId) -> Result<Result<(), ApiError>, Halt> {
        let removed: Vec<_> = self.quorum.members().of_broker(node).map(Member::id).map(MemberChange::Remove).collect();
        if removed.is_empty() {
            return Ok(Ok(()));
        }
        Ok(self.propose_members(disk, now, &removed)?.map_err(|error| match error {
            MemberChangeError::LastVoter => ApiError::new(
                ErrorCode::InvalidRequest,
                format!("broker {node} is the only voter; add another voter first"),
            ),
            error => error.into(),
        }))
    }

    /// Whether a voter has been silent long enough to be replaced. The limit is at least one election timeout, because
    /// a healthy voter is also silent between heartbeats.
    pub fn is_silent(&self, member: RaftId, now: Now) -> bool {
        let limit = self.config.controller_quorum_voter_silence_max.max(self.config.controller_quorum_election_timeout);
        member != self.quorum.id() && self.followers.silence(member, now.mono) > limit
    }

    /// On the leader: whether a member has sent a message within the last election timeout.
    pub fn is_reachable(&self, member: RaftId, now: Now) -> bool {
        let limit = self.config.controller_quorum_election_timeout;
        member == self.quorum.id() || self.followers.last_contact(member).is_some_and(|at| now.mono.since(at) <= limit)
    }

    /// Responds to the pending voter change once it is in effect.
    pub(super) fn complete_voter_change(&mut self) {
        let members = self.quorum.members();
        let is_done =
            |change: &mut VoterChange| !members.is_joint() && members.is_voter(change.member) == change.is_promotion;
        if let Some(change) = self.voter_change.take_if(is_done) {
            self.released.push(change.response(None));
        }
    }

    /// Fails the pending voter change after losing leadership.
    pub(super) fn abandon_voter_change(&mut self) {
        let change = self.voter_change.take();
        self.released.extend(change.map(|change| change.response(Some(&Refusal::Deposed.into()))));
    }

    /// The deadline of the pending voter change.
    pub(super) fn voter_change_due(&self) -> Option<Instant> {
        self.voter_change.as_ref().map(|change| change.deadline)
    }

    /// Times out the pending voter change, or retries its leadership transfer.
    pub(super) fn tick_voter_change(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        if let Some(change) = self.voter_change.take_if(|change| change.deadline <= now.mono) {
            let message = "the voter change timed out; it may still take effect";
            self.released.push(change.response(Some(&ApiError::new(ErrorCode::RequestTimedOut, message))));
        }
        let own = self.quorum.id();
        let waits_to_transfer = self.voter_change.as_ref().is_some_and(|change| change.member == own);
        if waits_to_transfer && !self.quorum.is_transferring() {
            self.pursue_voter_change(disk, now)?;
        }
        Ok(())
    }

    fn pursue_voter_change(&mut self, disk: &mut dyn Disk, now: Now) -> Result<(), Halt> {
        let Some(change) = &self.voter_change else { return Ok(()) };
        let change = if change.is_promotion { MemberChange::Appoint } else { MemberChange::Demote }(change.member);
        match self.propose_members(disk, now, &[change])? {
            Ok(()) | Err(MemberChangeError::Transferring) => {}
            Err(error) => {
                if let Some(change) = self.voter_change.take() {
                    self.released.push(change.response(Some(&error.into())));
                }
            }
        }
        Ok(())
    }

    /// Validates an AddRaftVoter request, and returns the member to promote.
    fn addition(&self, now: Now, request: &AddRaftVoterRequest) -> Result<RaftId, ApiError> {
        self.check_cluster(request.cluster_id.as_deref())?;
        if request.voter_id < 0 || request.voter_directory_id == Uuid::ZERO {
            return Err(ApiError::new(ErrorCode::InvalidRequest, "Add voter request didn't include a valid voter"));
        }
        let listener = &self.config.inter_broker_listener_name;
        if !request.listeners.iter().any(|given| given.name.eq_ignore_ascii_case(listener)) {
            let message = format!("Add voter request didn't include the endpoint for the default listener {listener}");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }

        self.check_no_change_under_way()?;
        let key = key(request.voter_id, request.voter_directory_id);
        if self.quorum.members().voters().any(|voter| voter.node_id == request.voter_id) {
            let message =
                format!("The voter id for {key} is already part of the set of voters {}.", self.format_voters());
            return Err(ApiError::new(ErrorCode::DuplicateVoter, message));
        }

        let is_meant = |member: &&Member| is_member(member, request.voter_id, request.voter_directory_id);
        let Some(member) = self.quorum.members().learners().find(is_meant) else {
            let message = format!("New voter {key} is not ready to receive requests: it has not joined the cluster");
            return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
        };

        if member.never_votes {
            let message =
                format!("Aborted add voter operation for {key} since its process.roles do not contain controller");
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        if !self.is_reachable(member.id(), now) || !self.quorum.is_caught_up(member.id()) {
            let message = format!("Aborted add voter operation for {key} since it is lagging behind");
            return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
        }
        Ok(member.id())
    }

    /// Validates a RemoveRaftVoter request, and returns the member to demote.
    fn removal(&self, now: Now, request: &RemoveRaftVoterRequest) -> Result<RaftId, ApiError> {
        self.check_cluster(request.cluster_id.as_deref())?;
        if request.voter_id < 0 || request.voter_directory_id == Uuid::ZERO {
            return Err(ApiError::new(ErrorCode::InvalidRequest, "Remove voter request didn't include a valid voter"));
        }

        self.check_no_change_under_way()?;
        let key = key(request.voter_id, request.voter_directory_id);
        let is_meant = |member: &&Member| is_member(member, request.voter_id, request.voter_directory_id);
        let voters: Vec<_> = self.quorum.members().voters().collect();
        let Some(member) = voters.iter().copied().find(is_meant).filter(|_| voters.len() > 1) else {
            let message = format!("Cannot remove voter {key} from the set of voters {}", self.format_voters());
            return Err(ApiError::new(ErrorCode::VoterNotFound, message));
        };

        let reachable =
            voters.iter().filter(|voter| voter.id() != member.id() && self.is_reachable(voter.id(), now)).count();
        let left = voters.len() - 1;
        if reachable <= left / 2 {
            let message = format!(
                "Removing voter {key} would leave no majority: only {reachable} of {left} voters are reachable"
            );
            return Err(ApiError::new(ErrorCode::InvalidRequest, message));
        }
        Ok(member.id())
    }

    fn check_cluster(&self, request: Option<&str>) -> Result<(), ApiError> {
        let own = self.view.cluster_id();
        match request.filter(|request| *request != own) {
            Some(other) => {
                let message = format!("The given id \"{other}\" doesn't match the cluster id \"{own}\"");
                Err(ApiError::new(ErrorCode::InconsistentClusterId, message))
            }
            None => Ok(()),
        }
    }

    fn check_no_change_under_way(&self) -> Result<(), ApiError> {
        if self.voter_change.is_some() || self.quorum.is_changing_members() {
            return Err(ApiError::new(ErrorCode::RequestTimedOut, EARLIER_CHANGE));
        }
        Ok(())
    }

    fn format_voters(&self) -> String {
        let mut voters: Vec<_> = self.quorum.members().voters().collect();
        voters.sort_by_key(|voter| voter.node_id);
        let voters = voters.iter().map(|voter| key(voter.node_id, Uuid(voter.directory_id.bits())));
        format!("[{}]", voters.collect::<Vec<_>>().join(", "))
    }
}

/// Rejects an AddRaftVoter request.
pub(crate) fn reject_add(error: &ApiError) -> AddRaftVoterResponse {
    let error_message = Some(error.message.clone());
    AddRaftVoterResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

/// Rejects a RemoveRaftVoter request.
pub(crate) fn reject_remove(error: &ApiError) -> RemoveRaftVoterResponse {
    let error_message = Some(error.message.clone());
    RemoveRaftVoterResponse { error_code: error.code.code(), error_message, ..Default::default() }
}

fn is_member(member: &Member, node_id: i32, directory: Uuid) -> bool {
    member.node_id == node_id && member.directory_id.bits() == directory.0
}

/// Formats a voter as its node id and directory id.
fn key(node_id: i32, directory: Uuid) -> String {
    format!("{node_id} ({directory})")
}

impl From<MemberChangeError> for ApiError {
    fn from(error: MemberChangeError) -> Self {
        let code = match error {
            MemberChangeError::NotLeader | MemberChangeError::Transferring => ErrorCode::NotController,
            MemberChangeError::InProgress | MemberChangeError::NotCaughtUp(_) | MemberChangeError::Busy => {
                ErrorCode::RequestTimedOut
            }
            MemberChangeError::LastVoter | MemberChangeError::Mismatch(_) => ErrorCode::VoterNotFound,
            MemberChangeError::TooMany => ErrorCode::PolicyViolation,
        };
        let message =
            if error == MemberChangeError::InProgress { EARLIER_CHANGE.to_owned() } else { error.to_string() };
        Self::new(code, message)
    }
}
