//! Core's events as log lines: the only place that turns them into prose.

use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::{Member, QuorumEvent, Role};
use highwater_core::event::{AccessEvent, Event};
use highwater_core::group::GroupEvent;
use slog::{Logger, debug, error, info, trace, warn};
use tokio::time::Instant;

use crate::repeats::Repeats;

/// Writes one event to the log. Of those that any client can cause at will, `repeats` leaves some out.
pub fn log(log: &Logger, event: &Event, repeats: &Repeats) {
    match event {
        Event::Access(event) => log_access(log, event, repeats),
        Event::Ready => debug!(log, "shard ready"),
        Event::Left => debug!(log, "other brokers have taken over"),
        Event::ClusterFounded { cluster_id } => info!(log, "founded a new cluster"; "cluster" => cluster_id),
        Event::KeysErased { offset } => info!(log, "retired keys are erased on this node"; "offset" => offset.0),
        Event::Roster(roster) => {
            let nodes: Vec<i32> = roster.nodes.iter().map(|key| key.node_id).collect();
            info!(log, "these nodes have keys of the cluster"; "nodes" => ?nodes);
        }
        Event::StrangerRefused { node, cluster_id } => {
            warn!(log, "messages of a stranger refused"; "node" => node.0, "its_cluster" => cluster_id);
        }
        Event::DiskHangs { has_others: true } => {
            error!(log, "the disk does not answer: other brokers take over what they have copies of");
        }
        Event::DiskHangs { has_others: false } => {
            error!(
                log,
                "the disk does not answer, and there is no other broker: nothing is acknowledged until it does"
            );
        }
        Event::DiskAnswers => info!(log, "the disk answers again"),
        Event::PeerUnreachable { address, reason } => {
            info!(log, "broker cannot be reached"; "address" => address, "reason" => reason);
        }
        Event::LogRecovered { partition, topic, bytes_read, bytes_truncated, log_end_offset } => {
            let fields = slog::o!("topic" => topic.clone(), "partition" => partition.index.0, "bytes_read" => *bytes_read,
                "log_end_offset" => log_end_offset.0);
            match bytes_truncated {
                0 => debug!(log, "log recovered"; fields),
                _ => info!(log, "log recovered, torn tail cut off"; "bytes_truncated" => *bytes_truncated, fields),
            }
        }
        Event::BecameLeader { partition, topic, leader_epoch } => {
            debug!(log, "became leader"; "topic" => topic, "partition" => partition.index.0, "leader_epoch" => leader_epoch.0);
        }
        Event::BecameFollower { partition, topic, leader, leader_epoch } => {
            debug!(log, "became follower"; "topic" => topic, "partition" => partition.index.0,
                "leader" => leader.map(|leader| leader.0), "leader_epoch" => leader_epoch.0);
        }
        Event::ReplicaLeft { partition, topic } => {
            debug!(log, "replica has left this broker"; "topic" => topic, "partition" => partition.index.0);
        }
        Event::IsrChanged { partition, topic, isr } => {
            let isr: Vec<i32> = isr.iter().map(|broker| broker.0).collect();
            info!(log, "ISR changed"; "topic" => topic, "partition" => partition.index.0, "isr" => ?isr);
        }
        Event::ReplicaLost { partition, topic, has_others: true } => {
            warn!(log, "log is missing that held records: the partition is copied anew from its other replicas";
                "topic" => topic, "partition" => partition.index.0);
        }
        Event::ReplicaLost { partition, topic, has_others: false } => {
            error!(log, "log is missing that held records, and no other broker has a copy: the partition has no leader. \
                Stop the broker and put its directory back from a copy if there is one; then, or to go on without the \
                records, let an unclean election choose this broker (kafka-leader-election --election-type unclean)";
                "topic" => topic, "partition" => partition.index.0);
        }
        Event::DirectoryDoubted => {
            warn!(
                log,
                "nobody can tell whether the data directory has all that it had: \
                its replicas are compared with others before they count"
            );
        }
        Event::MembershipLost => {
            warn!(log, "metadata log is missing: this node joins its cluster anew");
        }
        Event::TransactionTimedOut { id, producer, timeout_ms } => {
            warn!(log, "transaction is aborted: its time is over"; "transactional_id" => id,
                "producer_id" => producer.0, "timeout_ms" => timeout_ms);
        }
        Event::TransactionHangs { partition, topic, producer, first_offset } => {
            warn!(log, "transaction holds readers back: see `highwater transaction find-hanging`"; "topic" => topic,
                "partition" => partition.index.0, "producer_id" => producer.0, "offset" => first_offset.0);
        }
        Event::ReplicaTruncated { partition, topic, from, to } => {
            info!(log, "log cut back to where it agrees with the leader's"; "topic" => topic,
                "partition" => partition.index.0, "from" => from.0, "to" => to.0);
        }
        Event::ReplicaStartedOver { partition, topic, at } => {
            warn!(log, "replica begins again where the leader's log starts"; "topic" => topic,
                "partition" => partition.index.0, "offset" => at.0);
        }
        Event::ReplicationFailed { partition, topic, reason } => {
            error!(log, "cannot use what the leader has sent"; "topic" => topic, "partition" => partition.index.0,
                "reason" => reason);
        }
        Event::SegmentRolled { partition, base_offset } => {
            debug!(log, "segment rolled"; "partition" => %partition, "base_offset" => base_offset.0);
        }
        Event::SegmentDeleted { partition, base_offset, bytes } => {
            info!(log, "segment deleted"; "partition" => %partition, "base_offset" => base_offset.0, "bytes" => *bytes);
        }
        Event::LogCompacted { partition, topic, compacted } => {
            info!(log, "log compacted"; "topic" => topic, "partition" => partition.index.0,
                "segments_before" => compacted.segments_before, "segments_after" => compacted.segments_after,
                "bytes_before" => compacted.bytes_before, "bytes_after" => compacted.bytes_after,
                "cleaned_offset" => compacted.cleaned_offset.0);
        }
        Event::CompactionFailed { partition, topic, reason } => {
            error!(log, "log is damaged and is not compacted any more"; "topic" => topic,
                "partition" => partition.index.0, "reason" => reason);
        }
        Event::DiskFull { partition, reason } => {
            error!(log, "produces are refused until there is room: {}", reason; "partition" => %partition);
        }
        Event::DiskHasRoom => info!(log, "disk has room again"),
        Event::SlowRequest { api, client_id, took, parts } => {
            let Some(left_out) = repeats.count(Instant::now(), format!("slow {}", api.name())) else { return };
            let parts = parts.map_or_else(String::new, |parts| format!(": {parts}"));
            warn!(log, "a {} took {:.1?}{}", api.name(), took, parts;
                "client_id" => client_id.escape_debug().to_string(), "left_out" => left_out);
        }
        Event::WritesAhead => debug!(log, "small batches are written ahead from now on"),
        Event::Restored { bytes } => info!(log, "records restored from what was written ahead"; "bytes" => *bytes),
        Event::OldDirectoryRemoved { path } => {
            info!(log, "directory removed: its partition has left this broker, or was deleted"; "path" => path);
        }
        Event::StrayDirectory { path } => {
            warn!(log, "directory belongs to no known partition and is left alone"; "path" => path);
        }
        Event::CoordinatorLoaded { partition, log_end_offset, skipped } => {
            let fields = slog::o!("partition" => partition.index.0, "log_end_offset" => log_end_offset.0);
            match skipped {
                0 => debug!(log, "group coordinator ready"; fields),
                _ => {
                    warn!(log, "group coordinator ready; records of unknown kinds were skipped"; "skipped" => *skipped, fields)
                }
            }
        }
        Event::Group(event) => log_group(log, event),
        Event::Controller(event) => log_controller(log, event),
        Event::Quorum(event) => log_quorum(log, event),
        Event::ConnectionClosed { connection, reason } => {
            info!(log, "connection closed"; "connection" => connection.0, "reason" => %reason);
        }
    }
}

/// What clients have chosen is quoted, so that no name can forge a line.
fn log_access(log: &Logger, event: &AccessEvent, repeats: &Repeats) {
    let left_out = || repeats.count(Instant::now(), format!("{event:?}"));
    let quoted = |text: &dyn ToString| text.to_string().escape_debug().to_string();
    match event {
        AccessEvent::LoggedIn { principal, peer, mechanism } => {
            debug!(log, "logged in"; "principal" => quoted(principal), "peer" => %peer, "mechanism" => %mechanism);
        }
        AccessEvent::KeptOut { listener, peer, reason } => {
            let Some(left_out) = left_out() else { return };
            let reason = reason.to_string().replace(char::is_control, " ");
            warn!(log, "kept out"; "listener" => listener, "peer" => %peer, "reason" => reason, "left_out" => left_out);
        }
        AccessEvent::Refused { principal, peer, api, operation, resource_type, resource } => {
            let Some(left_out) = left_out() else { return };
            info!(log, "not allowed"; "principal" => quoted(principal), "peer" => %peer, "api" => %api,
                "operation" => %operation, "resource" => format!("{resource_type} {resource:?}"), "left_out" => left_out);
        }
    }
}

fn log_group(log: &Logger, event: &GroupEvent) {
    match event {
        GroupEvent::Rebalancing { group, generation, reason } => {
            info!(log, "group rebalances"; "group" => &**group, "generation" => *generation, "reason" => &**reason);
        }
        GroupEvent::Changed { group, standing } => {
            debug!(log, "group has changed"; "group" => &**group, "protocol" => standing.protocol,
                "state" => standing.state, "generation" => standing.generation, "members" => standing.members);
        }
        GroupEvent::Committed { group, topic, partition, offset } => {
            trace!(log, "group has got further"; "group" => &**group, "topic" => &**topic, "partition" => *partition,
                "offset" => *offset);
        }
        GroupEvent::MemberRemoved { group, member, reason } => {
            info!(log, "member is gone"; "group" => &**group, "member" => &**member, "reason" => &**reason);
        }
        GroupEvent::Removed { group } => info!(log, "group is removed"; "group" => &**group),
    }
}

fn log_controller(log: &Logger, event: &ControllerEvent) {
    match event {
        ControllerEvent::BrokerRegistered { broker, broker_epoch } => {
            info!(log, "broker registered"; "broker" => broker.0, "broker_epoch" => *broker_epoch);
        }
        ControllerEvent::BrokerUnfenced { broker } => {
            info!(log, "broker unfenced: it may lead and be in sync"; "broker" => broker.0);
        }
        ControllerEvent::BrokerFenced { broker } => {
            warn!(log, "broker fenced: it has fallen silent"; "broker" => broker.0)
        }
        ControllerEvent::BrokerUnregistered { broker } => info!(log, "broker forgotten"; "broker" => broker.0),
        ControllerEvent::UncleanLeaderElected { partition, topic, leader, leader_epoch } => {
            warn!(log, "unclean election: acknowledged records may be lost"; "topic" => topic,
                "partition" => partition.index.0, "leader" => leader.0, "leader_epoch" => leader_epoch.0);
        }
        ControllerEvent::DataKeyAdded { topic, version } => {
            info!(log, "topic has a new data key"; "topic" => topic, "version" => version.0);
        }
        ControllerEvent::DataKeysRetired { topic, offset, .. } => {
            info!(log, "keys of a deleted topic retired"; "topic" => topic, "offset" => offset.0);
        }
        ControllerEvent::MasterKeyChanged { master_key, offset } => {
            info!(log, "data keys wrapped anew"; "master_key" => %master_key, "offset" => offset.0);
        }
        ControllerEvent::RegistrationRefused { broker, reason } => {
            warn!(log, "registration refused"; "broker" => broker.0, "reason" => reason.description());
        }
        ControllerEvent::StaleBrokerRefused { broker, broker_epoch } => {
            warn!(log, "heartbeat of an older start refused"; "broker" => broker.0, "broker_epoch" => *broker_epoch);
        }
        ControllerEvent::JoinRefused { node, reason } => {
            warn!(log, "node refused"; "node" => node.0, "reason" => reason);
        }
    }
}

fn log_quorum(log: &Logger, event: &QuorumEvent) {
    let named = |member: &Member| slog::o!("node" => member.node_id, "raft_id" => member.raft_id, "address" => format!("{}:{}", member.host, member.port));
    match event {
        QuorumEvent::Standing(standing) => {
            let leader = standing.leader.map(|leader| leader.0);
            let fields = slog::o!("term" => standing.term, "leader_raft_id" => leader);
            match standing.role {
                Role::Leader => info!(log, "leads the metadata quorum"; fields),
                Role::Candidate => info!(log, "wants to lead the metadata quorum"; fields),
                Role::Follower => info!(log, "follows the metadata quorum"; "is_voter" => true, fields),
                Role::Learner => info!(log, "follows the metadata quorum"; "is_voter" => false, fields),
            }
        }
        QuorumEvent::MemberAdded(member) => info!(log, "member of the metadata quorum"; named(member)),
        QuorumEvent::VoteChanged { member, is_voter } => {
            info!(log, "vote in the metadata quorum has changed"; "is_voter" => *is_voter, named(member));
        }
        QuorumEvent::MemberRemoved(member) => info!(log, "member has left the metadata quorum"; named(member)),
        QuorumEvent::SnapshotInstalled { index } => {
            info!(log, "took over a snapshot of the metadata"; "offset" => *index);
        }
        QuorumEvent::MessageRefused { from, reason } => {
            warn!(log, "message of a member of the metadata quorum refused"; "raft_id" => from.0, "reason" => %reason);
        }
    }
}
