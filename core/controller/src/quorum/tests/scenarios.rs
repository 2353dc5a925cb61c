//! Scripted scenarios.

use std::time::Duration;

use highwater_base::ids::{Offset, RaftId};
use highwater_base::time::{Instant, Now};
use highwater_storage::disk::memory::MemoryDisk;
use highwater_storage::disk::{Disk, LogPath};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::net::{Faults, Net, member};
use crate::quorum::{MemberChange, MemberChangeError, Quorum, QuorumConfig, Role};

const MS: u64 = 1_000_000;

/// Three voters that agree.
fn three() -> Net {
    let mut net = Net::new(7, 3, Faults::none());
    net.heal_and_converge();
    net
}

fn leader(net: &Net) -> usize {
    net.leader().expect("somebody leads")
}

fn config() -> QuorumConfig {
    QuorumConfig { election_timeout: Duration::from_secs(1), seed: 1, fresh_id: RaftId(9) }
}

fn open(disk: &mut MemoryDisk, recovery_point: i64) -> Result<Quorum, String> {
    let dir = LogPath::root().join("log");
    let opened = Quorum::open(disk, dir, Offset(recovery_point), &config(), Now::default());
    opened.map(|(quorum, _)| quorum).map_err(|error| error.to_string())
}

fn sync(quorum: &mut Quorum, disk: &mut MemoryDisk) {
    while quorum.needs_sync() {
        let Some(dirty) = quorum.dirty(disk) else { continue };
        let point = disk.begin_sync(&dirty.files, &dirty.directories);
        disk.end_sync(point);
        quorum.handle_synced(disk, Now::default()).unwrap();
    }
}

fn bootstrap(disk: &mut MemoryDisk) -> Quorum {
    let mut quorum = open(disk, 0).unwrap();
    let founder = member(0, quorum.id());
    quorum.bootstrap(disk, Now::default(), founder, b"state".as_slice().into()).unwrap();
    quorum
}

#[test]
fn a_sole_first_node_leads_at_once_and_commits_with_one_sync() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    assert_eq!(quorum.role(), Role::Leader);
    assert!(quorum.is_active_controller(), "nobody else can have decided anything");
    let index = quorum.propose(&mut disk, Now::default(), b"first".as_slice().into()).unwrap();
    assert!(quorum.applied_index() < index, "it is not durable");
    let dirty = quorum.dirty(&disk).unwrap();
    let point = disk.begin_sync(&dirty.files, &dirty.directories);
    disk.end_sync(point);
    quorum.handle_synced(&mut disk, Now::default()).unwrap();
    assert_eq!(quorum.applied_index(), index);
    assert_eq!(quorum.poll_timeout(), None, "a lone voter has nobody to wake up for");
    let mut again = open(&mut disk, 0).unwrap();
    assert_eq!((again.id(), again.role()), (quorum.id(), Role::Leader));
    sync(&mut again, &mut disk);
    assert!(again.applied_index() > index);
}

#[test]
fn who_loses_its_snapshot_loses_its_id_and_who_loses_it_after_use_does_not_start() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    sync(&mut quorum, &mut disk);
    let mut lost = disk.clone();
    lost.remove(&LogPath::root().join("log").join("quorum-snapshot")).unwrap();
    assert!(!open(&mut lost.clone(), 0).unwrap().is_member(), "nothing was ever acknowledged");
    let error = open(&mut lost, 2).err().unwrap();
    assert!(error.starts_with("log/quorum-snapshot is damaged: the file is missing"), "{error}");
}

#[test]
fn a_log_that_lost_what_was_committed_is_damage() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    quorum.propose(&mut disk, Now::default(), b"first".as_slice().into()).unwrap();
    sync(&mut quorum, &mut disk);
    quorum.checkpoint(&mut disk, Now::default()).unwrap();
    sync(&mut quorum, &mut disk);
    disk.remove(&LogPath::root().join("log").join("checkpoint")).unwrap();
    let file = LogPath::root().join("log").join("00000000000000000000.log");
    disk.bytes_mut(&file).unwrap().pop();
    let error = open(&mut disk, 0).err().unwrap();
    assert!(error.contains("the log ends at index 2, but was committed up to 3"), "{error}");
}

/// Startup reads the whole metadata log, and must also verify the checksums before its checkpoint. Otherwise a flipped
/// bit would become a different decision.
#[test]
fn an_entry_with_a_flipped_bit_is_damage_and_no_other_decision() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    quorum.propose(&mut disk, Now::default(), b"first".as_slice().into()).unwrap();
    sync(&mut quorum, &mut disk);
    quorum.checkpoint(&mut disk, Now::default()).unwrap();
    sync(&mut quorum, &mut disk);
    let file = LogPath::root().join("log").join("00000000000000000000.log");
    let decision = disk.bytes(&file).unwrap().windows(5).position(|bytes| bytes == b"first").unwrap();
    disk.bytes_mut(&file).unwrap()[decision] ^= 1;
    let error = open(&mut disk, 0).err().unwrap();
    assert!(error.starts_with("log is damaged: the batch is corrupt"), "{error}");
}

/// A learner is killed after its recovery point has advanced, but before its commit index is stored. Its leader's
/// snapshot must not truncate the log below the recovery point, or the learner could never start again.
#[test]
fn what_lies_below_the_recovery_point_is_committed_whatever_the_hard_state_says() {
    let mut net = three();
    let (leader, follower) = (leader(&net), (leader(&net) + 1) % 3);
    net.propose(leader).unwrap();
    net.heal_and_converge();
    let applied = net.quorum(follower).applied_index();
    let mut disk = net.nodes[follower].disk.clone();
    disk.remove(&LogPath::root().join("log").join("quorum-state")).unwrap();
    let recovery_point = applied as i64 + 1;
    assert!(open(&mut disk.clone(), 0).unwrap().look().unwrap().commit < applied, "the hard state has told");
    let mut again = open(&mut disk, recovery_point).unwrap();
    assert_eq!(again.look().unwrap().commit, applied);
    sync(&mut again, &mut disk);
    assert_eq!(again.applied_index(), applied);
}

#[test]
fn an_interrupted_bootstrap_restarts_whatever_survived_of_it() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    quorum.propose(&mut disk, Now::default(), b"first".as_slice().into()).unwrap();
    disk.remove(&LogPath::root().join("log").join("quorum-snapshot")).unwrap();
    let mut quorum = bootstrap(&mut disk);
    sync(&mut quorum, &mut disk);
    let last = quorum.last_index();
    quorum.check();
    let again = open(&mut disk, quorum.recovery_point().0).unwrap();
    assert!(again.is_member() && again.payloads_after(0).all(|(_, payload)| payload.is_none()));
    assert_eq!(again.last_index(), last + 1, "the term that it begins with");
}

#[test]
pub fn a_leader_that_nobody_hears_steps_down_and_another_one_leads() {
    let mut net = three();
    let old = leader(&net);
    let others: Vec<_> = (0..3).filter(|node| *node != old).collect();
    // A one-way partition: the leader can send, but receives nothing.
    net.cut.extend(others.iter().map(|other| (*other, old)));
    net.pass(3000 * MS);
    assert_eq!(net.quorum(old).leading_term(), None, "it cannot commit anything");
    net.cut.extend(others.iter().map(|other| (old, *other)));
    net.pass(4000 * MS);
    let new = leader(&net);
    assert_ne!(new, old);
    net.propose(new).unwrap();
    net.heal_and_converge();
}

#[test]
fn a_leader_to_whom_all_connections_broke_is_replaced_before_its_silence_is_noticed() {
    let mut net = three();
    let old = leader(&net);
    let id = net.quorum(old).id();
    net.stop(old, false);
    // Its earlier messages still arrive.
    net.pass(100 * MS);
    (0..3).filter(|node| *node != old).for_each(|other| net.break_connection(other, id));
    net.pass(700 * MS);
    assert_ne!(leader(&net), old);
    net.start(old);
    net.heal_and_converge();
}

/// A member is elected while its own removal is uncommitted. After committing it, the member must step down, or its
/// next proposal would panic.
#[test]
fn a_leader_that_commits_its_own_removal_steps_down() {
    let mut net = three();
    let old = leader(&net);
    let (removed, third) = ((old + 1) % 3, (old + 2) % 3);
    let id = net.quorum(removed).id();
    net.pass(1000 * MS);
    net.cut.extend([(old, third), (removed, old)]);
    assert!(net.change(old, &[MemberChange::Remove(id)]));
    net.pass(100 * MS);
    net.stop(old, false);
    for _ in 0..500 {
        net.pass(10 * MS);
        let quorum = net.quorum(removed);
        if quorum.members().member(id).is_none() {
            return assert_eq!(quorum.leading_term(), None);
        }
    }
    panic!("only the removed member has the longest log, and must have been elected");
}

#[test]
fn a_broken_connection_alone_deposes_nobody() {
    let mut net = three();
    let old = leader(&net);
    let (term, id) = (net.quorum(old).standing().term, net.quorum(old).id());
    for _ in 0..50 {
        (0..3).filter(|node| *node != old).for_each(|other| net.break_connection(other, id));
        net.pass(70 * MS);
    }
    let now = net.quorum(old).standing();
    assert_eq!((now.role, now.term), (Role::Leader, term));
    net.heal_and_converge();
}

#[test]
fn a_deposed_leaders_entries_go() {
    let mut net = three();
    net.pass(1000 * MS);
    let old = leader(&net);
    (0..3).filter(|node| *node != old).for_each(|other| _ = net.cut.insert((old, other)));
    let lost = net.propose(old).unwrap();
    net.pass(4000 * MS);
    let new = leader(&net);
    assert_ne!(new, old);
    assert!(net.quorum(new).last_index() >= lost, "another entry has its place");
    net.heal_and_converge();
}

#[test]
fn a_leader_gives_the_lead_away_before_it_goes() {
    let mut net = three();
    let old = leader(&net);
    let id = net.quorum(old).id();
    assert!(!net.change(old, &[MemberChange::Remove(id)]), "it would lose its own vote");
    net.transfer(old, (old + 1) % 3);
    net.pass(500 * MS);
    let new = leader(&net);
    assert_ne!(new, old, "no time-out was waited for");
    assert!(net.change(new, &[MemberChange::Remove(id)]));
    net.pass(500 * MS);
    assert_eq!(net.quorum(new).members().voters().count(), 2);
}

#[test]
fn several_changes_at_once_go_through_a_joint_configuration() {
    let mut net = Net::new(9, 5, Faults::none());
    net.heal_and_converge();
    let at = leader(&net);
    let others: Vec<_> = (0..5).filter(|node| *node != at).map(|node| net.quorum(node).id()).collect();
    let changes = [MemberChange::Demote(others[0]), MemberChange::Remove(others[1])];
    assert!(net.change(at, &changes));
    assert!(!net.change(at, &[MemberChange::Demote(others[2])]), "one change at a time");
    net.pass(1000 * MS);
    let members = net.quorum(at).members();
    assert_eq!((members.voters().count(), members.learners().count(), members.is_joint()), (3, 1, false));
}

#[test]
fn impossible_changes_are_refused() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    sync(&mut quorum, &mut disk);
    let mut ask = |change| quorum.propose_members(&mut disk, Now::default(), &[change]).unwrap().unwrap_err();
    assert_eq!(ask(MemberChange::Remove(RaftId(9))), MemberChangeError::LastVoter);
    assert_eq!(ask(MemberChange::Demote(RaftId(9))), MemberChangeError::LastVoter);
    assert_eq!(ask(MemberChange::Promote(RaftId(9))), MemberChangeError::Mismatch(RaftId(9)));
    assert_eq!(ask(MemberChange::Remove(RaftId(5))), MemberChangeError::Mismatch(RaftId(5)));
}

/// Three members, the one that leads, and one that is stopped: the leader's log begins behind the end of its log.
fn one_behind_a_snapshot() -> (Net, usize, usize) {
    let mut net = three();
    let at = leader(&net);
    let behind = (at + 1) % 3;
    net.stop(behind, false);
    for _ in 0..30 {
        net.propose(at).unwrap();
        net.pass(30 * MS);
    }
    net.snapshot(at);
    net.pass(100 * MS);
    (net, at, behind)
}

#[test]
fn who_is_behind_the_start_of_the_log_gets_a_snapshot() {
    let (mut net, at, behind) = one_behind_a_snapshot();
    net.propose(at).unwrap();
    net.start(behind);
    net.heal_and_converge();
}

/// Two consecutive snapshots replace a learner's log. It loses power after the second one has truncated the log, but
/// before its recovery point is lowered, and must still start.
#[test]
fn a_log_that_a_snapshot_has_replaced_may_end_before_the_recovery_point() {
    let (mut net, at, behind) = one_behind_a_snapshot();
    net.start(behind);
    net.pass(1000 * MS);
    let last = net.quorum(at).last_index();
    assert_eq!(net.quorum(behind).applied_index(), last);
    let again = open(&mut net.nodes[behind].disk.clone(), last as i64 + 1).unwrap();
    assert_eq!(again.last_index(), last);
}

#[test]
pub fn a_leader_tells_nobody_of_a_term_that_it_may_forget() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    let learner = MemberChange::AddLearner(member(1, RaftId(5)));
    quorum.propose_members(&mut disk, Now::default(), &[learner]).unwrap().unwrap();
    sync(&mut quorum, &mut disk);
    assert_eq!(quorum.members().learners().count(), 1);
    let mut again = open(&mut disk, 0).unwrap();
    assert_eq!(again.role(), Role::Leader, "it has begun a term");
    assert_eq!(again.take_messages(), [], "after a power loss it would begin the same one");
    sync(&mut again, &mut disk);
    assert!(!again.take_messages().is_empty());
}

#[test]
pub fn what_a_snapshot_covers_stays_until_the_snapshot_is_durable() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    quorum.propose(&mut disk, Now::default(), b"first".as_slice().into()).unwrap();
    sync(&mut quorum, &mut disk);
    // A sync is under way that does not cover the snapshot; then one that does not end.
    quorum.propose(&mut disk, Now::default(), b"second".as_slice().into()).unwrap();
    let dirty = quorum.dirty(&disk).unwrap();
    let point = disk.begin_sync(&dirty.files, &dirty.directories);
    quorum.save_snapshot(&mut disk, Now::default(), b"state".as_slice().into()).unwrap();
    disk.end_sync(point);
    quorum.handle_synced(&mut disk, Now::default()).unwrap();
    for seed in 0..64 {
        let mut draws = ChaCha8Rng::seed_from_u64(seed);
        let mut left = disk.lose_power(|| draws.next_u64().is_multiple_of(2));
        let quorum = open(&mut left, quorum.recovery_point().0).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(quorum.last_index() >= 4, "what was synced is there");
    }
}

/// Regression: a killed process left a snapshot in the page cache. The next one erased the entries before it, and a
/// power loss took the snapshot.
#[test]
fn nothing_is_erased_for_a_snapshot_that_a_killed_process_has_not_synced() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    let index = quorum.propose(&mut disk, Now::default(), b"first".as_slice().into()).unwrap();
    sync(&mut quorum, &mut disk);
    assert!(!quorum.erase_before(&mut disk, Now::default(), index).unwrap(), "it only closes the segment");
    sync(&mut quorum, &mut disk);
    quorum.save_snapshot(&mut disk, Now::default(), b"state".as_slice().into()).unwrap();
    let recovery_point = quorum.recovery_point().0;

    let mut restarted = open(&mut disk, recovery_point).unwrap();
    assert!(!restarted.erase_before(&mut disk, Now::default(), index).unwrap());
    for seed in 0..64 {
        let mut draws = ChaCha8Rng::seed_from_u64(seed);
        let mut left = disk.lose_power(|| draws.next_u64().is_multiple_of(2));
        let quorum = open(&mut left, recovery_point).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(quorum.last_index() >= index, "what was synced is there");
    }
}

#[test]
fn a_full_disk_refuses_a_proposal_and_changes_nothing() {
    let mut disk = MemoryDisk::new();
    let mut quorum = bootstrap(&mut disk);
    sync(&mut quorum, &mut disk);
    let last = quorum.last_index();
    disk.set_capacity(disk.used());
    let refused = quorum.propose(&mut disk, Now::default(), b"x".as_slice().into());
    assert_eq!(refused.unwrap_err().to_string(), "the disk is full");
    assert_eq!(quorum.last_index(), last);
    disk.set_capacity(u64::MAX);
    assert_eq!(quorum.propose(&mut disk, Now::default(), b"x".as_slice().into()).unwrap(), last + 1);
}

#[test]
fn a_process_that_was_stopped_does_not_catch_up_on_time() {
    let mut net = three();
    let follower = (leader(&net) + 1) % 3;
    let term = net.quorum(follower).standing().term;
    let late = Now { mono: Instant(net.now + 3_600_000 * MS), ..Now::default() };
    let node = &mut net.nodes[follower];
    node.quorum.as_mut().unwrap().handle_timeout(&mut node.disk, late).unwrap();
    assert_eq!(net.quorum(follower).role(), Role::Follower);
    assert_eq!(net.quorum(follower).standing().term, term);
}
