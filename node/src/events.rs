//! Core's events as log lines. Those that are audited go through `audit` instead.

mod waits;

mod integrity;
mod space;

use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::{Member, QuorumEvent, Role};
use highwater_core::event::{AccessEvent, Event, PointEvent, TieringEvent};
use highwater_core::group::GroupEvent;
use highwater_wire::ErrorCode;
use slog::{Logger, debug, error, info, trace, warn};
use tokio::time::Instant;

use crate::repeats::Repeats;

const UPGRADE_REMEDY: &str = "stop all nodes of older versions, and then start them with this one";

/// Logs one event. `repeats` rate-limits the events that any client can trigger at will.
pub fn log(log: &Logger, event: &Event, repeats: &Repeats) {
    match event {
        Event::Access(event) => log_access(log, event, repeats),
        Event::Ready => debug!(log, "shard ready"),
        Event::Left => debug!(log, "leadership handed over to other brokers"),
        Event::RelayRequested => debug!(log, "a relay has asked for its ports"),
        Event::ClusterBootstrapped { cluster_id } => info!(log, "bootstrapped a new cluster"; "cluster" => cluster_id),
        Event::Waiting { wait, waited } => warn!(log, "{}", waits::warning(wait); "waited_s" => waited.as_secs()),
        Event::KeysErased { offset } => info!(log, "retired keys are erased on this node"; "offset" => offset.0),
        Event::Roster(roster) => {
            let nodes: Vec<i32> = roster.nodes.iter().map(|key| key.node_id).collect();
            info!(log, "these nodes have keys of the cluster"; "nodes" => ?nodes);
        }
        Event::ForeignNodeRejected { node, cluster_id } => {
            warn!(log, "rejected messages from a node of another cluster, or for this node before its disk was \
                replaced"; "node" => node.0, "its_cluster" => cluster_id);
        }
        Event::OlderNodeRejected { reason } => {
            if repeats.count(Instant::now(), reason.clone()).is_some() {
                warn!(log, "{}; {}", reason, UPGRADE_REMEDY);
            }
        }
        Event::DiskHangs { has_others: true } => {
            error!(log, "the disk does not answer: leadership fails over to the replicas on other brokers");
        }
        Event::DiskHangs { has_others: false } => {
            error!(
                log,
                "the disk does not answer, and there is no other broker: no write is acknowledged until it \
                 recovers"
            );
        }
        Event::LeaseExpired => warn!(
            log,
            "this broker has no contact to the controller, so its metadata may be out of date. Check the connections \
             between the nodes, and that a majority of the voters is up"
        ),
        Event::Isolated => error!(
            log,
            "this broker reaches neither the controller nor all in-sync followers, so other brokers may have taken over; \
             it sends the clients of those partitions elsewhere. Check the connections between the nodes"
        ),
        Event::IsolationEnded => info!(log, "this broker is in contact with the controller or its followers again"),
        Event::ClockLeaped { by } => warn!(
            log,
            "the clock has leaped forward, as after a long stop or a restore, so records keep the retention time that \
             they had left. To let them expire now, check the clock and set log.retention.clock.leaps.ignore=false";
            "seconds" => by.as_secs()
        ),
        Event::NoUsers { listener } => {
            warn!(log, "nobody can authenticate, because the cluster has no users; define one with user_NAME in the listener's \
                sasl.jaas.config, and add it to super.users"; "listener" => listener);
        }
        Event::DiskResponsive => info!(log, "the disk responds again"),
        Event::PeerUnreachable { address, reason } => {
            info!(log, "broker is unreachable"; "address" => address, "reason" => reason);
        }
        Event::LogRecovered { partition, topic, bytes_read, bytes_truncated, log_end_offset } => {
            let fields = slog::o!("topic" => topic.clone(), "partition" => partition.index.0,
                "bytes_read" => *bytes_read,
                "log_end_offset" => log_end_offset.0);
            match bytes_truncated {
                0 => debug!(log, "log recovered"; fields),
                _ => info!(log, "log recovered, torn tail truncated"; "bytes_truncated" => *bytes_truncated, fields),
            }
        }
        Event::BecameLeader { partition, topic, leader_epoch } => {
            debug!(log, "became leader"; "topic" => topic, "partition" => partition.index.0,
                "leader_epoch" => leader_epoch.0);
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
            warn!(log, "a log that held records is missing: replicating the partition again from its other replicas";
                "topic" => topic, "partition" => partition.index.0);
        }
        Event::ReplicaLost { partition, topic, has_others: false } => {
            error!(log, "a log that held records is missing, and there is no other replica: the partition has \
                 no leader. If you have a backup, stop the broker and restore the partition's \
                 directory. Then, or to continue without the records, elect this broker with an \
                 unclean election (kafka-leader-election --election-type unclean)";
                "topic" => topic, "partition" => partition.index.0);
        }
        Event::DirectoryUntrusted => {
            warn!(
                log,
                "the data directory may have lost writes: its replicas are not trusted until they are compared \
                 with the others"
            );
        }
        Event::MembershipLost => {
            warn!(log, "metadata log is missing: this node rejoins its cluster");
        }
        Event::TransactionTimedOut { id, producer, timeout_ms } => {
            warn!(log, "transaction timed out and is aborted"; "transactional_id" => id,
                "producer_id" => producer.0, "timeout_ms" => timeout_ms);
        }
        Event::TransactionHangs { partition, topic, producer, first_offset } => {
            warn!(log, "an open transaction blocks read_committed consumers: see `highwater transaction find-hanging`";
                "topic" => topic,
                "partition" => partition.index.0, "producer_id" => producer.0, "offset" => first_offset.0);
        }
        Event::StopsUnreplicated { partition, topic, offsets } => {
            warn!(log, "stopping with records that were acknowledged without replication; they are lost if another replica is elected first";
                "topic" => topic, "partition" => partition.index.0, "from" => offsets.start.0, "to" => offsets.end.0);
        }
        Event::ReplicaTruncated { partition, topic, from, to } => {
            info!(log, "log truncated to match the leader's"; "topic" => topic,
                "partition" => partition.index.0, "from" => from.0, "to" => to.0);
        }
        Event::ReplicaStartedOver { partition, topic, at } => {
            warn!(log, "log emptied; replication restarts at the leader's log start offset, or near its last upload"; "topic" => topic,
                "partition" => partition.index.0, "offset" => at.0);
        }
        Event::ReplicationFailed { partition, topic, reason } => {
            error!(log, "cannot use what the leader has sent"; "topic" => topic, "partition" => partition.index.0,
                "reason" => reason);
        }
        Event::Integrity { partition, topic, what } => {
            integrity::log(&log.new(slog::o!("topic" => topic.clone(), "partition" => partition.index.0)), what);
        }
        Event::Scrubbed { bytes: 0 } => {}
        Event::Scrubbed { bytes } => info!(log, "scrub finished"; "bytes" => *bytes),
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
        Event::CompactionLacksSpace { partition, topic } => {
            warn!(log, "compaction needs free disk space for the records that it keeps, and will be retried";
                "topic" => topic, "partition" => partition.index.0);
        }
        Event::CompactionFailed { partition, topic, reason } => {
            error!(log, "log is damaged and is not compacted any more"; "topic" => topic,
                "partition" => partition.index.0, "reason" => reason);
        }
        Event::OutOfDescriptors { partition, reason } => {
            error!(log, "cannot write: {}", reason; "partition" => %partition)
        }
        Event::DiskFull { partition, reason } => {
            error!(log, "disk is full, or out of inodes or quota; produce requests are rejected: {}", reason;
                "partition" => %partition);
        }
        Event::SpaceLevelChanged { before, report } => space::log_change(log, *before, report),
        Event::WalRetired => info!(log, "WAL removed to free disk space; small batches are synced in their segments"),
        Event::DiskSpaceAvailable => info!(log, "disk has free space again"),
        Event::SlowRequest { api, client_id, took, parts } => {
            let Some(left_out) = repeats.count(Instant::now(), format!("slow {}", api.name())) else { return };
            let parts = parts.map_or_else(String::new, |parts| format!(": {parts}"));
            warn!(log, "a {} request took {:.1?}{}", api.name(), took, parts;
                "client_id" => client_id.escape_debug().to_string(), "left_out" => left_out);
        }
        Event::WalReady => debug!(log, "WAL enabled for small batches"),
        Event::Restored { bytes } => info!(log, "records restored from the WAL"; "bytes" => *bytes),
        Event::WalEndUnverified { is_torn } => {
            warn!(log, "the page cache was lost, and damage to the last WAL writes cannot be told from a torn write: \
                 replicas are compared with the others before they lead, and a partition without another replica \
                 continues with what is intact"; "torn_write_discarded" => *is_torn);
        }
        Event::WalDamaged { reason } => warn!(log, "the WAL is damaged: replaying its intact part"; "reason" => reason),
        Event::OldDirectoryRemoved { path } => {
            info!(log, "directory removed: its partition was reassigned or deleted"; "path" => path);
        }
        Event::StrayDirectory { path } => {
            warn!(log, "ignoring a directory that belongs to no known partition"; "path" => path);
        }
        Event::CoordinatorLoaded { partition, log_end_offset, skipped } => {
            let fields = slog::o!("partition" => partition.index.0, "log_end_offset" => log_end_offset.0);
            match skipped {
                0 => debug!(log, "group coordinator ready"; fields),
                _ => {
                    warn!(log, "group coordinator ready; records of unknown kinds were skipped";
                        "skipped" => *skipped, fields)
                }
            }
        }
        Event::Group(event) => log_group(log, event),
        Event::Tiering(event @ (TieringEvent::Recovered(_) | TieringEvent::IsProduction(_))) => info!(log, "{}", event),
        Event::Tiering(event) => warn!(log, "{}", event),
        Event::RestorePoint(event @ (PointEvent::Stored { is_first: true, .. } | PointEvent::Rewrapped)) => {
            info!(log, "{}", event)
        }
        Event::RestorePoint(event @ PointEvent::Stored { .. }) => debug!(log, "{}", event),
        Event::RestorePoint(event) => warn!(log, "{}", event),
        Event::Share(event) => {
            warn!(log, "{}", event.warning; "group" => &*event.group, "topic" => &event.topic,
                "partition" => event.partition.index.0);
        }
        Event::Controller(event) => log_controller(log, event),
        Event::Quorum(event) => log_quorum(log, event),
        Event::ConnectionClosed { connection, reason } => {
            info!(log, "connection closed"; "connection" => connection.0, "reason" => %reason);
        }
    }
}

/// Client-supplied names are escaped, so that they cannot forge a log line.
fn log_access(log: &Logger, event: &AccessEvent, repeats: &Repeats) {
    let left_out = || repeats.count(Instant::now(), format!("{event:?}"));
    let quoted = |text: &dyn ToString| text.to_string().escape_debug().to_string();
    match event {
        AccessEvent::Authenticated { principal, peer, mechanism } => {
            debug!(log, "authenticated"; "principal" => quoted(principal), "peer" => %peer, "mechanism" => %mechanism);
        }
        AccessEvent::Reported { principal, peer, records, .. } => {
            debug!(log, "audit records received"; "principal" => quoted(principal), "peer" => %peer,
                "records" => records.len());
        }
        AccessEvent::Unenforced => {
            let Some(_) = left_out() else { return };
            warn!(
                log,
                "the cluster has users or ACLs, but this node has no authorizer, so every client has full access: \
                 start it with --secure, or set authorizer.class.name"
            );
        }
        // The audit journal logs these.
        AccessEvent::ChangeBegan { .. }
        | AccessEvent::ChangeEnded { .. }
        | AccessEvent::Changed { .. }
        | AccessEvent::Refused { .. }
        | AccessEvent::RefusedMore { .. }
        | AccessEvent::AuthenticationFailed { .. } => {}
    }
}

fn log_group(log: &Logger, event: &GroupEvent) {
    match event {
        GroupEvent::Rebalancing { group, generation, reason } => {
            info!(log, "group is rebalancing"; "group" => &**group, "generation" => *generation, "reason" => &**reason);
        }
        GroupEvent::Changed { group, standing } => {
            debug!(log, "group state changed"; "group" => &**group, "protocol" => standing.protocol,
                "state" => standing.state, "generation" => standing.generation, "members" => standing.members);
        }
        GroupEvent::Committed { group, topic, partition, offset } => {
            trace!(log, "group committed an offset"; "group" => &**group, "topic" => &**topic,
                "partition" => *partition,
                "offset" => *offset);
        }
        GroupEvent::MemberRemoved { group, member, reason } => {
            info!(log, "group member removed"; "group" => &**group, "member" => &**member, "reason" => &**reason);
        }
        GroupEvent::Removed { group } => info!(log, "group removed"; "group" => &**group),
    }
}

fn log_controller(log: &Logger, event: &ControllerEvent) {
    match event {
        ControllerEvent::BrokerRegistered { broker, broker_epoch } => {
            info!(log, "broker registered"; "broker" => broker.0, "broker_epoch" => *broker_epoch);
        }
        ControllerEvent::BrokerUnfenced { broker } => {
            info!(log, "broker unfenced: eligible as leader and ISR member"; "broker" => broker.0);
        }
        ControllerEvent::BrokerFenced { broker, was_stopping: true } => {
            info!(log, "broker fenced after its controlled shutdown"; "broker" => broker.0);
        }
        ControllerEvent::BrokerFenced { broker, was_stopping: false } => {
            warn!(log, "broker fenced: its heartbeats stopped"; "broker" => broker.0)
        }
        ControllerEvent::BrokerUnregistered { broker } => info!(log, "broker unregistered"; "broker" => broker.0),
        ControllerEvent::UncleanLeaderElected { partition, topic, leader, leader_epoch } => {
            warn!(log, "unclean election: acknowledged records may be lost"; "topic" => topic,
                "partition" => partition.index.0, "leader" => leader.0, "leader_epoch" => leader_epoch.0);
        }
        ControllerEvent::HandoverTimedOut { partition, topic } => {
            warn!(log, "handover timed out: the last records that were written with acks=1 may be lost";
                "topic" => topic, "partition" => partition.index.0);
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
        ControllerEvent::UpgradeCompleted => {
            info!(log, "the upgrade is complete: all nodes run this version, and older ones are rejected from now on");
        }
        ControllerEvent::RegistrationRefused { broker, reason: ErrorCode::UnsupportedVersion } => {
            warn!(log, "rejected a broker whose version is too old for this cluster; {}", UPGRADE_REMEDY;
                "broker" => broker.0);
        }
        ControllerEvent::RegistrationRefused { broker, reason } => {
            warn!(log, "broker registration rejected"; "broker" => broker.0, "reason" => reason.description());
        }
        ControllerEvent::StaleBrokerRefused { broker, broker_epoch } => {
            warn!(log, "rejected a heartbeat with a stale broker epoch"; "broker" => broker.0,
                "broker_epoch" => *broker_epoch);
        }
        ControllerEvent::JoinRefused { node, reason } => {
            warn!(log, "rejected a node's request to join"; "node" => node.0, "reason" => reason);
        }
    }
}

fn log_quorum(log: &Logger, event: &QuorumEvent) {
    let named = |member: &Member| {
        slog::o!("node" => member.node_id, "raft_id" => member.raft_id,
        "address" => format!("{}:{}", member.host, member.port))
    };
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
        QuorumEvent::MemberAdded(member) => info!(log, "member added to the metadata quorum"; named(member)),
        QuorumEvent::VoteChanged { member, is_voter } => {
            info!(log, "voter status in the metadata quorum changed"; "is_voter" => *is_voter, named(member));
        }
        QuorumEvent::MemberRemoved(member) => info!(log, "member removed from the metadata quorum"; named(member)),
        QuorumEvent::SnapshotInstalled { index } => {
            info!(log, "installed a metadata snapshot"; "offset" => *index);
        }
        QuorumEvent::MessageRefused { from, reason } => {
            warn!(log, "rejected a message from a member of the metadata quorum"; "raft_id" => from.0,
                "reason" => %reason);
        }
    }
}
