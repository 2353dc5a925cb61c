//! How the quorum's leader admits nodes as learners, and promotes learners to voters.
//!
//! A new member starts as a learner. The leader promotes learners that have caught up, up to `controller.quorum.voter.count`, and
//! never to an even number of voters: two voters would fail more often than one. A member that an operator has removed from the
//! voters is not promoted automatically.
//!
//! A voter that is silent for `controller.quorum.voter.silence.max.ms` is replaced by a learner. If there is none, silent voters are
//! demoted as long as an odd number of at least three remains. Otherwise every lost voter would bring the quorum closer to losing its
//! majority, however long ago the previous one was lost.
//!
//! Voters are spread as evenly over the racks as the ready learners allow, so a rack gets its voter back after an outage.
//!
//! A node that has lost its log is a new member, and replaces its old one. Its request must name the old member, which the leader
//! has reported to it. A delayed request of an earlier incarnation therefore cannot remove its successor.

use highwater_base::ids::{BrokerId, RaftId};
use highwater_base::planted::{self, Bug};
use highwater_metadata::Image;
use highwater_metadata::features::{CapabilityLevel, is_upgrade_complete};
use highwater_metadata::record::Id;
use highwater_wire::{ErrorCode, JoinQuorumRequest, JoinQuorumResponse};

use crate::decide::check_key;
use crate::quorum::{Member, MemberChange, Quorum};

/// The minimum number of voters after silent ones are demoted, which still tolerates one failure.
const VOTERS_LEFT_MIN: usize = 3;

/// Decides a node's request to join the quorum. Returns the response and the membership changes to propose. The node
/// retries until it is a member, so the changes may be dropped.
pub fn decide_join(
    quorum: &Quorum,
    image: &Image,
    request: &JoinQuorumRequest,
    is_reachable: impl Fn(RaftId) -> bool,
) -> (JoinQuorumResponse, Vec<MemberChange>) {
    let refuse = |code: ErrorCode, message: String| JoinQuorumResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    };

    if image.cluster_id().is_empty() {
        // The cluster is being bootstrapped.
        return (refuse(ErrorCode::NotController, "the cluster is not bootstrapped yet".into()), Vec::new());
    }
    if request.cluster_id != image.cluster_id() {
        let message = format!("this is cluster {}, not {}", image.cluster_id(), request.cluster_id);
        return (refuse(ErrorCode::InconsistentClusterId, message), Vec::new());
    }
    let founder = image.founder().map_or(0, |founder| founder.0 as i64);
    if request.founder_raft_id != 0 && request.founder_raft_id != founder {
        let message = format!(
            "the node's metadata belongs to another cluster with the same id {}; move its data directory away \
             to join this one",
            request.cluster_id
        );
        return (refuse(ErrorCode::InconsistentClusterId, message), Vec::new());
    }

    if is_upgrade_complete(image) && CapabilityLevel(request.capability_level) < CapabilityLevel::OWN {
        let message = "the cluster runs a newer version of Highwater; upgrade this node".to_owned();
        // This is the only code on which a node of any version stops at once, and shows the message.
        return (refuse(ErrorCode::InconsistentClusterId, message), Vec::new());
    }

    let broker = BrokerId(request.node_id);
    if let Err(error) = check_key(image, broker) {
        return (refuse(error.code, error.message), Vec::new());
    }

    let member = Member {
        raft_id: request.raft_id as u64,
        node_id: request.node_id,
        directory_id: Id::new(request.directory_id.0),
        host: request.host.clone(),
        port: u32::try_from(request.port).unwrap_or_default(),
        never_votes: !request.is_controller,
        is_dismissed: quorum.members().of_broker(broker).any(|earlier| earlier.is_dismissed),
        is_appointed: false,
        rack: quorum.members().of_broker(broker).next().map(|earlier| earlier.rack.clone()).unwrap_or_default(),
    };

    // A node must name the member that it replaces, so that a delayed request cannot remove its own successor.
    let earlier: Vec<&Member> = quorum.members().of_broker(broker).filter(|it| it.id() != member.id()).collect();
    let names_replaced = earlier.is_empty() || !planted::is(Bug::LateJoinTakesPlace);
    let unnamed = earlier.iter().find(|earlier| earlier.raft_id != request.replaced_raft_id as u64);
    if let Some(unnamed) = unnamed.filter(|_| names_replaced) {
        let error_code = ErrorCode::DuplicateVoter.code();
        let member_raft_id = unnamed.raft_id as i64;
        return (JoinQuorumResponse { error_code, member_raft_id, ..Default::default() }, Vec::new());
    }

    // Only one process can use a directory at a time, so a request with the same directory is not a duplicate.
    let is_elsewhere = |directory: u128| !names_replaced || directory != request.directory_id.0;
    let is_running = image.broker(broker).is_some_and(|it| !it.is_fenced && is_elsewhere(it.directory_id))
        || names_replaced && earlier.iter().any(|it| is_reachable(it.id()) && is_elsewhere(it.directory_id.bits()));
    if !earlier.is_empty() && is_running {
        let message =
            format!("node.id {broker} is in use by a running node; choose another node.id, or stop that node");
        return (refuse(ErrorCode::DuplicateBrokerRegistration, message), Vec::new());
    }

    if quorum.members().member(member.id()) == Some(&member) {
        return (JoinQuorumResponse::default(), Vec::new());
    }

    let mut changes: Vec<MemberChange> =
        earlier.into_iter().map(|earlier| MemberChange::Remove(earlier.id())).collect();
    changes.push(MemberChange::AddLearner(member));
    (JoinQuorumResponse::default(), changes)
}

/// The reachable learners to promote, given the wanted number of voters, and the voters to demote.
pub fn decide_voters(
    quorum: &Quorum,
    image: &Image,
    voters_wanted: usize,
    is_reachable: impl Fn(RaftId) -> bool,
    is_silent: impl Fn(RaftId) -> bool,
) -> Vec<MemberChange> {
    let members = quorum.members();
    if quorum.is_changing_members() {
        return Vec::new();
    }
    let is_ready = |member: &&Member| {
        let may_vote = !member.never_votes && !member.is_dismissed;
        may_vote && is_reachable(member.id()) && quorum.is_caught_up(member.id())
    };
    let mut ready: Vec<_> = members.learners().filter(is_ready).collect();
    let is_gone = |voter: &&Member| is_silent(voter.id()) && !planted::is(Bug::SilentVoterKept);
    let (silent, mut staying): (Vec<_>, Vec<_>) = members.voters().partition(is_gone);
    let (promoted, demoted) = voter_changes(members.voters().count(), silent.len(), ready.len(), voters_wanted);

    let mut changes = Vec::new();
    for _ in 0..promoted {
        ready.sort_by_key(|learner| rack_mates(image, learner, &staying).count());
        let learner = ready.remove(0);
        changes.push(MemberChange::Promote(learner.id()));
        staying.push(learner);
    }
    changes.extend(silent.iter().take(demoted).map(|voter| MemberChange::Replace(voter.id())));

    // A joint configuration tolerates fewer failures, so a better spread waits until all voters respond.
    if changes.is_empty() && members.voters().all(|voter| is_reachable(voter.id())) {
        changes.extend(more_even(image, quorum.id(), &staying, &ready).into_iter().flatten());
    }
    changes
}

/// Replaces a voter with a learner whose rack has at least two fewer.
fn more_even(image: &Image, leader: RaftId, voters: &[&Member], ready: &[&Member]) -> Option<[MemberChange; 2]> {
    let in_rack = |member: &&&Member| rack_mates(image, member, voters).count();
    let may_come = |learner: &&&Member| image.is_active(learner.broker()) || !learner.rack.is_empty();
    let learner = ready.iter().filter(may_come).min_by_key(in_rack)?;

    let may_go = |voter: &&&Member| voter.id() != leader && !rack_mates(image, voter, voters).any(|it| it.is_appointed);
    let voter = voters.iter().filter(may_go).max_by_key(in_rack)?;
    (in_rack(&voter) >= in_rack(&learner) + 2)
        .then(|| [MemberChange::Promote(learner.id()), MemberChange::Replace(voter.id())])
}

/// The voters in a member's rack. Brokers without a rack count as one rack.
fn rack_mates<'a>(image: &'a Image, member: &'a Member, voters: &'a [&Member]) -> impl Iterator<Item = &'a Member> {
    // A node that is only a controller and names no rack counts as a rack of its own, so that it keeps its vote.
    let rack = |member: &'a Member| match image.broker(member.broker()) {
        Some(broker) => Ok(broker.rack.as_deref()),
        None if member.rack.is_empty() => Err(member.id()),
        None => Ok(Some(member.rack.as_str())),
    };
    voters.iter().copied().filter(move |voter| rack(voter) == rack(member) || planted::is(Bug::VotersIgnoreRacks))
}

/// How many ready learners to promote, and how many silent voters to demote.
fn voter_changes(voters: usize, silent: usize, ready: usize, voters_wanted: usize) -> (usize, usize) {
    if silent == 0 {
        return (promotions(voters, ready, voters_wanted), 0);
    }
    if ready > 0 {
        let moved = silent.min(ready);
        return (moved, moved);
    }
    let fewer = (VOTERS_LEFT_MIN..voters).filter(|left| !left.is_multiple_of(2) && voters - left <= silent);
    (0, fewer.min().map_or(0, |left| voters - left))
}

/// How many learners to promote to reach the largest odd number of voters that does not exceed `voters_wanted`.
fn promotions(voters: usize, ready: usize, voters_wanted: usize) -> usize {
    let reachable = voters_wanted.min(voters + ready);
    let odd = if reachable.is_multiple_of(2) { reachable.saturating_sub(1) } else { reachable };
    odd.saturating_sub(voters)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_odd_number_votes_and_no_more_than_is_wished() {
        let check = |voters, ready, voters_wanted, expected| {
            assert_eq!(
                promotions(voters, ready, voters_wanted),
                expected,
                "{voters} vote, {ready} could, of {voters_wanted}"
            );
        };
        check(1, 1, 3, 0);
        check(1, 2, 3, 2);
        check(1, 4, 5, 4);
        check(1, 3, 5, 2);
        check(3, 1, 5, 0);
        check(3, 2, 5, 2);
        check(1, 6, 1, 0);
        check(2, 1, 3, 1);
        check(2, 0, 3, 0);
        check(4, 1, 5, 1);
        check(3, 2, 1, 0);
        check(5, 1, 3, 0);
    }

    #[test]
    fn who_is_gone_for_long_is_replaced_or_done_without() {
        let check = |voters, silent, ready, expected| {
            let moved = voter_changes(voters, silent, ready, 5);
            assert_eq!(moved, expected, "{silent} of {voters} are silent, {ready} could vote");
        };
        check(3, 0, 2, (2, 0));
        check(3, 1, 1, (1, 1));
        check(3, 1, 0, (0, 0));
        check(5, 1, 0, (0, 0));
        check(5, 2, 0, (0, 2));
        check(5, 2, 1, (1, 1));
        check(4, 1, 0, (0, 1));
        check(7, 3, 0, (0, 2));
        check(2, 1, 0, (0, 0));
    }
}
