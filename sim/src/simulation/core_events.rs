//! The events that shards report to their driver.

use highwater_core::Input;
use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::{QuorumEvent, Role};
use highwater_core::disk::space::SpaceLevel;
use highwater_core::event::{AccessEvent, Event as CoreEvent, IntegrityEvent};
use highwater_core::group::GroupEvent;
use highwater_core::ids::ShardId;
use highwater_core::metadata::OFFSETS_TOPIC;

use super::Environment;
use super::checks::encryption::RetiredKeys;
use super::checks::leftovers::note_stray;
use super::checks::membership::judge_removal;
use super::checks::shutdown::ShutdownCheck;
use super::losses::{judge_loss, judge_return};
use super::operator::complain;
use super::starts::{judge_replay, note_ready};
use super::triggered_faults::TriggeredFaults;
use super::wal_damage::judge_wal_damage;
use crate::clock::SimTime;
use crate::faults::Trigger;
use crate::options::GroupProtocol;
use crate::oracle::GroupHistory;

/// Logs, counts and checks the events of the core, and updates the driver's view of each process.
#[derive(Default)]
pub(super) struct CoreEvents {
    retired_keys: RetiredKeys,
    shutdowns: ShutdownCheck,
    segment_deleted_at: SimTime,
}

impl CoreEvents {
    /// When a broker last deleted a segment.
    pub fn segment_deleted_at(&self) -> SimTime {
        self.segment_deleted_at
    }

    pub fn handle(
        &mut self,
        env: &mut Environment,
        triggers: &mut TriggeredFaults,
        index: usize,
        shard: ShardId,
        event: &CoreEvent,
    ) {
        env.trace.core_event(env.queue.now(), (index, shard), event);
        env.oracle.judge_stability_of_event(index, event);
        if let Some(trigger) = Trigger::of(event) {
            triggers.maybe_trigger_fault(env, trigger, index);
        }

        let Some(process) = &mut env.brokers[index].process else { return };
        match event {
            CoreEvent::Ready => {
                process.ready += 1;
                note_ready(env, index);
                let broker = &mut env.brokers[index];
                broker.is_rejoining &= !broker.is_ready();
            }
            CoreEvent::LogRecovered { bytes_truncated, .. } if *bytes_truncated > 0 => {
                env.outcome.branch("torn tail truncated");
            }
            CoreEvent::SegmentRolled { .. } => env.outcome.branch("segment rolled"),
            CoreEvent::SegmentDeleted { .. } => {
                self.segment_deleted_at = env.queue.now();
                env.outcome.branch("segment deleted");
            }
            CoreEvent::LogCompacted { topic, .. } if topic == OFFSETS_TOPIC => {
                env.outcome.branch("offsets topic compacted");
            }
            CoreEvent::LogCompacted { .. } => env.outcome.branch("log compacted"),
            CoreEvent::CompactionLacksSpace { .. } => env.outcome.branch("compaction lacked space"),
            CoreEvent::CompactionFailed { .. } => {
                env.outcome.branch("compaction found corruption");
                complain(env, index);
            }
            CoreEvent::Integrity { what, .. } => note_integrity(env, index, what),
            CoreEvent::Scrubbed { .. } => env.outcome.branch("logs scrubbed"),
            CoreEvent::OutOfDescriptors { .. } => env.outcome.branch("lack of descriptors detected"),
            CoreEvent::DiskFull { .. } => env.outcome.branch("disk full detected"),
            CoreEvent::TransactionTimedOut { .. } => env.outcome.branch("transaction timed out"),
            CoreEvent::DiskSpaceAvailable => env.outcome.branch("disk space available again"),
            CoreEvent::SpaceLevelChanged { report, .. } => env.outcome.branch(match report.level {
                SpaceLevel::Ample => "disk space no longer low",
                SpaceLevel::Low => "disk space low",
                SpaceLevel::Full => "limit reached: disk space",
            }),
            CoreEvent::WalRetired => env.outcome.branch("WAL removed for lack of space"),
            CoreEvent::WalReady => env.outcome.branch("WAL filled"),
            CoreEvent::Restored { bytes } => judge_replay(env, index, *bytes),
            CoreEvent::WalEndUnverified { is_torn: true } => env.outcome.branch("torn WAL write discarded"),
            CoreEvent::WalEndUnverified { is_torn: false } => env.outcome.branch("end of the WAL unverified"),
            CoreEvent::WalDamaged { reason } => judge_wal_damage(env, index, reason),
            CoreEvent::ConnectionClosed { .. } => env.outcome.branch("connection closed by the broker"),
            CoreEvent::ReplicaLost { partition, .. } => judge_loss(env, index, *partition),
            CoreEvent::DirectoryUntrusted => env.outcome.branch("data directory untrusted"),
            CoreEvent::MembershipLost => {
                env.outcome.branch("metadata log lost");
                env.brokers[index].is_rejoining = true;
            }
            CoreEvent::OldDirectoryRemoved { .. } => env.outcome.branch("old directory removed"),
            CoreEvent::StrayDirectory { path } => {
                env.outcome.branch("stray directory");
                note_stray(&mut env.brokers[index], path);
            }
            CoreEvent::CoordinatorLoaded { .. } => {
                env.outcome.branch("group coordinator loaded");
                // Its predecessor may have run on this very broker until now, in an epoch that was over.
                env.oracle.coordinators_died();
            }
            CoreEvent::Group(event) => group_event(env, index, event),
            CoreEvent::Share(_) | CoreEvent::Tiering(_) | CoreEvent::RestorePoint(_) => {}
            CoreEvent::Quorum(event) => self.quorum_event(env, event),
            CoreEvent::Controller(ControllerEvent::BrokerFenced { broker, .. }) => {
                env.brokers[broker.0 as usize - 1].fenced_at = env.queue.now();
            }
            CoreEvent::Controller(ControllerEvent::DataKeysRetired { topic_id, offset, .. }) => {
                self.retired_keys.retire(*topic_id, *offset);
            }
            CoreEvent::Controller(ControllerEvent::DataKeyAdded { .. }) => env.outcome.branch("data key added"),
            CoreEvent::Controller(ControllerEvent::MasterKeyChanged { .. }) => env.outcome.branch("master key changed"),
            CoreEvent::KeysErased { offset } => {
                env.outcome.branch("retired keys erased");
                let broker = &env.brokers[index];
                self.retired_keys.judge_erasure(index, *offset, broker, &env.damage_rng, &mut env.oracle);
            }
            CoreEvent::Access(AccessEvent::ChangeBegan { call, .. }) => {
                env.push_input(index, shard, Input::AuditSynced(*call));
            }
            CoreEvent::Controller(_) | CoreEvent::Access(_) | CoreEvent::SlowRequest { .. } => {}
            CoreEvent::DiskHangs { .. } => env.outcome.branch("hung disk detected"),
            CoreEvent::Isolated => env.outcome.branch("leader isolated"),
            CoreEvent::IsolationEnded => env.outcome.branch("isolation ended"),
            CoreEvent::ClockLeaped { .. } => env.outcome.branch("clock leaped"),
            CoreEvent::DiskResponsive => env.outcome.branch("disk responsive again"),
            CoreEvent::PeerUnreachable { .. } => env.outcome.branch("peer unreachable"),
            CoreEvent::ReplicaTruncated { .. } => env.outcome.branch("replica truncated"),
            CoreEvent::ReplicaStartedOver { .. } => env.outcome.branch("replica started over"),
            CoreEvent::ReplicationFailed { .. } => env.outcome.branch("replication failed"),
            CoreEvent::IsrChanged { .. } => env.outcome.branch("ISR changed"),
            CoreEvent::Waiting { .. } => env.outcome.branch("node waits for its cluster"),
            CoreEvent::Roster(_) => env.outcome.branch("roster changed"),
            CoreEvent::ForeignNodeRejected { .. } => env.outcome.branch("unknown node rejected"),
            CoreEvent::OlderNodeRejected { reason } => unreachable!("all simulated nodes have one version: {reason}"),
            CoreEvent::RelayRequested => unreachable!("no simulated client is a relay"),
            CoreEvent::Left => {
                let now = env.queue.now();
                self.shutdowns.judge_leaving(now, index, env.phase, &env.options, &env.brokers, &mut env.oracle);
                stop_process(env, index);
            }
            CoreEvent::ReplicaLeft { partition, .. } => _ = process.left.insert(*partition),
            CoreEvent::BecameFollower { partition, .. } | CoreEvent::BecameLeader { partition, .. } => {
                if process.left.remove(partition) {
                    judge_return(env, index, *partition);
                }
            }
            CoreEvent::ClusterBootstrapped { .. }
            | CoreEvent::TransactionHangs { .. }
            | CoreEvent::LeaseExpired
            | CoreEvent::NoUsers { .. }
            | CoreEvent::StopsUnreplicated { .. }
            | CoreEvent::LogRecovered { .. } => {}
        }
    }

    fn quorum_event(&mut self, env: &mut Environment, event: &QuorumEvent) {
        match event {
            QuorumEvent::Standing(standing) if standing.role == Role::Leader => {
                self.shutdowns.note_election(env.queue.now());
                env.outcome.branch("controller elected");
            }
            QuorumEvent::VoteChanged { is_voter: true, .. } => env.outcome.branch("voter added"),
            QuorumEvent::SnapshotInstalled { .. } => env.outcome.branch("metadata snapshot installed"),
            QuorumEvent::MessageRefused { .. } => env.outcome.branch("Raft message rejected"),
            QuorumEvent::MemberRemoved(member) => judge_removal(member, &env.brokers, &mut env.oracle),
            QuorumEvent::Standing(_) | QuorumEvent::VoteChanged { .. } | QuorumEvent::MemberAdded(_) => {}
        }
    }
}

fn group_event(env: &mut Environment, index: usize, event: &GroupEvent) {
    match event {
        GroupEvent::Rebalancing { group, .. } => {
            let protocol = env.oracle.group_named(group).map(|group| group.protocol);
            env.outcome.branch(match protocol {
                Some(GroupProtocol::Consumer) => "consumer group rebalances",
                Some(GroupProtocol::Mixed) => "mixed group rebalances",
                Some(GroupProtocol::Classic) | None => "classic group rebalances",
            });
        }
        GroupEvent::Changed { standing, .. } => match standing.state {
            "Stable" => env.outcome.branch("group is stable"),
            "Empty" => env.outcome.branch("group is empty"),
            _ => {}
        },
        GroupEvent::Committed { .. } => {}
        GroupEvent::MemberRemoved { group, member, reason } => {
            env.outcome.branch("member removed");
            let is_silent = **reason == *highwater_core::group::SESSION_EXPIRED;
            env.oracle.member_removed(env.queue.now(), index, group, member, is_silent);
        }
        GroupEvent::Removed { group } => {
            env.outcome.branch("group removed");
            env.oracle.group_named(group).into_iter().for_each(GroupHistory::removed);
        }
    }
}

/// A broker reports something about corruption in one of its replicas.
fn note_integrity(env: &mut Environment, index: usize, what: &IntegrityEvent) {
    env.outcome.branch(match what {
        IntegrityEvent::Damaged { .. } => "corruption found by its broker",
        IntegrityEvent::Offline => "damaged replica offline",
        IntegrityEvent::Intact => "damaged replica intact again",
        IntegrityEvent::SnapshotUnusable { .. } => "producer snapshot unusable",
    });
    env.trace.log(env.queue.now(), format_args!("broker {}", index + 1), || format!("{what:?}"));
}

/// The broker's leaderships have been handed over, so its shards stop.
fn stop_process(env: &mut Environment, index: usize) {
    let Some(process) = &env.brokers[index].process else { return };
    for shard in process.shard_ids() {
        env.push_input(index, shard, Input::Stop);
    }
}
