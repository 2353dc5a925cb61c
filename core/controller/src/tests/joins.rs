//! The leader's responses to join requests.

use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{Incarnation, Offset, RaftId};
use highwater_base::time::Now;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::features::CapabilityLevel;
use highwater_metadata::record::Id;
use highwater_storage::disk::LogPath;
use highwater_storage::disk::memory::MemoryDisk;
use highwater_wire::{ErrorCode, JoinQuorumRequest, Uuid};

use crate::membership::decide_join;
use crate::quorum::{Member, MemberChange, QuorumConfig};
use crate::{QuorumHost, Registration, Request};

/// A cluster of node 1, raft id 11, which runs.
fn bootstrapped() -> (MemoryDisk, QuorumHost) {
    let (now, mut disk, config) = (Now::default(), MemoryDisk::new(), Arc::new(BrokerConfig::default()));
    let quorum = QuorumConfig { election_timeout: Duration::from_secs(1), seed: 1, fresh_id: RaftId(11) };
    let dir = LogPath::root().join("log");
    let (mut host, _) =
        QuorumHost::open(&mut disk, dir, Arc::clone(&config), &quorum, Offset(0), now).expect("an empty disk");
    let member = Member { raft_id: 11, node_id: 1, directory_id: Id::new(1), ..Member::default() };
    host.bootstrap(&mut disk, now, member).unwrap();
    host.handle(&mut disk, now, Request::Bootstrap { cluster_id: "c".into(), founder: None }).unwrap();
    host.handle(&mut disk, now, Request::Register(Registration::new(&config, Incarnation(1), 1))).unwrap();
    while host.needs_sync() {
        host.dirty(&disk).unwrap();
        host.handle_synced(&mut disk, now).unwrap();
    }
    (disk, host)
}

fn request(node_id: i32, raft_id: i64) -> JoinQuorumRequest {
    JoinQuorumRequest {
        cluster_id: "c".into(),
        node_id,
        raft_id,
        is_controller: true,
        replaced_raft_id: 0,
        capability_level: CapabilityLevel::OWN.0,
        ..Default::default()
    }
}

fn check(request: &JoinQuorumRequest, code: ErrorCode, changes: usize) -> Vec<MemberChange> {
    let (_, host) = bootstrapped();
    let (response, changed) = decide_join(host.quorum(), host.view(), request, |_| false);
    assert_eq!((ErrorCode::try_from(response.error_code), changed.len()), (Ok(code), changes), "{request:?}");
    assert_eq!(response.error_message.is_some(), code != ErrorCode::None, "a refusal says why");
    changed
}

#[test]
fn a_node_below_the_level_of_the_cluster_is_refused() {
    let of_0_1_6 = JoinQuorumRequest { capability_level: 0, ..request(2, 22) };
    check(&of_0_1_6, ErrorCode::InconsistentClusterId, 0);
}

#[test]
fn a_node_of_another_cluster_is_refused() {
    let other = JoinQuorumRequest { cluster_id: "d".into(), ..request(2, 22) };
    check(&other, ErrorCode::InconsistentClusterId, 0);
}

#[test]
fn a_second_node_with_the_id_of_one_that_runs_is_refused() {
    check(&JoinQuorumRequest { replaced_raft_id: 11, ..request(1, 22) }, ErrorCode::DuplicateBrokerRegistration, 0);
}

#[test]
fn a_node_without_the_role_of_a_controller_never_votes() {
    let changed = check(&JoinQuorumRequest { is_controller: false, ..request(2, 22) }, ErrorCode::None, 1);
    assert!(matches!(&changed[..], [MemberChange::AddLearner(member)] if member.never_votes));
    let changed = check(&request(2, 22), ErrorCode::None, 1);
    assert!(matches!(&changed[..], [MemberChange::AddLearner(member)] if !member.never_votes));
}

/// The cluster, once node 2 has joined it with raft id 22 and directory 2.
fn joined() -> QuorumHost {
    let ((mut disk, mut host), now) = (bootstrapped(), Now::default());
    let (_, changed) = decide_join(host.quorum(), host.view(), &from(2, request(2, 22)), |_| false);
    // The learner is known as soon as the only voter has its entry.
    host.propose_members(&mut disk, now, &changed).unwrap().unwrap();
    while host.needs_sync() {
        host.dirty(&disk).unwrap();
        host.handle_synced(&mut disk, now).unwrap();
    }
    host
}

fn from(directory: u128, request: JoinQuorumRequest) -> JoinQuorumRequest {
    JoinQuorumRequest { directory_id: Uuid(directory), ..request }
}

/// The response and the membership changes when node 2 joins with Raft id 23 to replace `replaced`.
fn ask_anew(directory: u128, replaced: i64, is_reachable: bool) -> (ErrorCode, i64, Vec<MemberChange>) {
    let (host, request) = (joined(), from(directory, request(2, 23)));
    let request = JoinQuorumRequest { replaced_raft_id: replaced, ..request };
    let (response, changed) = decide_join(host.quorum(), host.view(), &request, |_| is_reachable);
    (ErrorCode::try_from(response.error_code).unwrap(), response.member_raft_id, changed)
}

/// A voter whose disk was lost comes back with another raft id: the vote that it may have given is not given again.
#[test]
fn a_node_with_an_empty_disk_takes_the_place_of_its_former_self() {
    let (code, _, changed) = ask_anew(3, 22, false);
    let [MemberChange::Remove(former), MemberChange::AddLearner(member)] = &changed[..] else { panic!("{changed:?}") };
    assert_eq!((code, *former, member.id()), (ErrorCode::None, RaftId(22), RaftId(23)));
    assert_eq!(ask_anew(3, 22, true).0, ErrorCode::DuplicateBrokerRegistration, "another node with its id lives");
    assert_eq!(ask_anew(2, 22, true).0, ErrorCode::None, "that is the process before this one");
}

/// A node sends a join request, crashes, and joins in its next incarnation. The delayed first request must not evict
/// the live member.
#[test]
fn a_late_request_of_an_earlier_start_evicts_nobody() {
    for named_then in [0, 21] {
        assert_eq!(ask_anew(2, named_then, false), (ErrorCode::DuplicateVoter, 22, vec![]));
    }
}
