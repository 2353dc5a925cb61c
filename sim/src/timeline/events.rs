//! The timeline's labels for broker events.

use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::QuorumEvent;
use highwater_core::event::{Event as CoreEvent, IntegrityEvent};
use highwater_core::group::GroupEvent;
use highwater_core::ids::BrokerId;
use highwater_jepsen::timeline::Kind;

use super::names::{Names, partition};

/// A kind, a text, and the partition that it is about, if it is about one.
type Description = (Kind, String, Option<String>);

/// The label of an event; `None` if the timeline shows it in another way, or it is too frequent.
pub fn describe(event: &CoreEvent, names: &Names) -> Option<Description> {
    let of = |id| Some(names.partition(id));
    let note = |text: String, subject| Some((Kind::Note, text, subject));
    match event {
        CoreEvent::Ready
        | CoreEvent::BecameLeader { .. }
        | CoreEvent::BecameFollower { .. }
        | CoreEvent::ReplicaLeft { .. } => None,
        CoreEvent::Access(_) | CoreEvent::ConnectionClosed { .. } | CoreEvent::PeerUnreachable { .. } => None,
        CoreEvent::IsrChanged { partition, isr, .. } => {
            Some((Kind::IsrChange, format!("ISR: broker {}", numbers(isr)), of(*partition)))
        }
        CoreEvent::ReplicaTruncated { partition, from, to, .. } => {
            Some((Kind::Truncation, format!("truncates the log from offset {from} to {to}"), of(*partition)))
        }
        CoreEvent::ReplicaStartedOver { partition, at, .. } => {
            Some((Kind::Truncation, format!("discards the log and restarts it at offset {at}"), of(*partition)))
        }
        CoreEvent::LogRecovered { partition, bytes_truncated: bytes @ 1.., log_end_offset, .. } => Some((
            Kind::Truncation,
            format!("truncates a torn tail of {bytes} bytes: the log ends at {log_end_offset}"),
            of(*partition),
        )),
        CoreEvent::LogRecovered { partition, log_end_offset, .. } => {
            note(format!("opens the log, which ends at {log_end_offset}"), of(*partition))
        }
        CoreEvent::Left => note("has handed over its leaderships".to_owned(), None),
        CoreEvent::RelayRequested => None,
        CoreEvent::ClusterBootstrapped { .. } => note("bootstraps the cluster".to_owned(), None),
        CoreEvent::Waiting { wait, .. } => note(format!("waits: {wait:?}"), None),
        CoreEvent::Roster(roster) => note(format!("knows the keys of {} nodes", roster.nodes.len()), None),
        CoreEvent::KeysErased { offset } => note(format!("has erased the keys that were retired up to {offset}"), None),
        CoreEvent::OlderNodeRejected { reason } => note(format!("rejects {reason}"), None),
        CoreEvent::ForeignNodeRejected { node, .. } => note(format!("rejects the unknown node {node}"), None),
        CoreEvent::DiskHangs { .. } => note("detects a hung disk".to_owned(), None),
        CoreEvent::LeaseExpired => note("has no contact to the controller".to_owned(), None),
        CoreEvent::StopsUnreplicated { partition, .. } => {
            note("stops with unreplicated records".to_owned(), of(*partition))
        }
        CoreEvent::NoUsers { listener } => note(format!("has no users for {listener}"), None),
        CoreEvent::Isolated => note("has no evidence that it still leads".to_owned(), None),
        CoreEvent::IsolationEnded => note("knows again what it leads".to_owned(), None),
        CoreEvent::ClockLeaped { .. } => note("detects a leap of its clock".to_owned(), None),
        CoreEvent::DiskResponsive => note("detects that its disk responds again".to_owned(), None),
        CoreEvent::ReplicaLost { partition, .. } => note("detects that its log is lost".to_owned(), of(*partition)),
        CoreEvent::DirectoryUntrusted => note("distrusts its whole data directory".to_owned(), None),
        CoreEvent::MembershipLost => note("has lost the metadata log and rejoins the quorum".to_owned(), None),
        CoreEvent::ReplicationFailed { partition, reason, .. } => {
            note(format!("cannot replicate from the leader: {reason}"), of(*partition))
        }
        CoreEvent::SegmentRolled { partition, base_offset } => {
            note(format!("rolls a segment at offset {base_offset}"), of(*partition))
        }
        CoreEvent::SegmentDeleted { partition, base_offset, .. } => {
            note(format!("deletes the segment with base offset {base_offset}"), of(*partition))
        }
        CoreEvent::LogCompacted { partition, .. } => note("compacts the log".to_owned(), of(*partition)),
        CoreEvent::CompactionLacksSpace { partition, .. } => note("has no space to compact".to_owned(), of(*partition)),
        CoreEvent::CompactionFailed { partition, reason, .. } => {
            note(format!("cannot compact: {reason}"), of(*partition))
        }
        CoreEvent::Integrity { partition, what, .. } => note(integrity(what), of(*partition)),
        CoreEvent::Scrubbed { bytes } => note(format!("has scrubbed {bytes} bytes"), None),
        CoreEvent::OutOfDescriptors { partition, .. } => note("runs out of descriptors".to_owned(), of(*partition)),
        CoreEvent::DiskFull { partition, .. } => note("detects a full disk".to_owned(), of(*partition)),
        CoreEvent::DiskSpaceAvailable => note("detects free disk space again".to_owned(), None),
        CoreEvent::SlowRequest { api, took, .. } => note(format!("responds to {} after {took:?}", api.name()), None),
        CoreEvent::SpaceLevelChanged { report, .. } => note(format!("disk space: {:?}", report.level), None),
        CoreEvent::WalRetired => note("removes the WAL to free space".to_owned(), None),
        CoreEvent::WalReady => note("starts using the WAL".to_owned(), None),
        CoreEvent::Restored { bytes } => note(format!("restores {bytes} bytes from the WAL"), None),
        CoreEvent::WalEndUnverified { .. } => note("cannot verify the end of its WAL".to_owned(), None),
        CoreEvent::WalDamaged { reason } => note(format!("replays a damaged WAL: {reason}"), None),
        CoreEvent::OldDirectoryRemoved { path } => {
            note(format!("removes {path}, which is no longer assigned to it"), None)
        }
        CoreEvent::StrayDirectory { path } => note(format!("ignores the unknown directory {path}"), None),
        CoreEvent::CoordinatorLoaded { partition, .. } => {
            note("loads the coordinator of this partition".to_owned(), of(*partition))
        }
        CoreEvent::TransactionTimedOut { id, .. } => {
            note(format!("aborts the transaction of {id} after its timeout"), None)
        }
        CoreEvent::TransactionHangs { partition, first_offset, .. } => {
            note(format!("detects a hanging transaction at offset {first_offset}"), of(*partition))
        }
        CoreEvent::Group(event) => of_group(event),
        CoreEvent::RestorePoint(event) => note(event.to_string(), None),
        CoreEvent::Tiering(event) => note(event.to_string(), None),
        CoreEvent::Share(event) => note(format!("share group {}: {}", event.group, event.warning), None),
        CoreEvent::Controller(event) => note(of_controller(event), None),
        CoreEvent::Quorum(event) => note(of_quorum(event)?, None),
    }
}

fn numbers(brokers: &[BrokerId]) -> String {
    brokers.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ")
}

fn of_group(event: &GroupEvent) -> Option<Description> {
    let text = match event {
        GroupEvent::Changed { group, standing } => {
            format!(
                "{group} is {}, with {} members in generation {}",
                standing.state, standing.members, standing.generation
            )
        }
        GroupEvent::Rebalancing { group, reason, .. } => format!("{group} rebalances: {reason}"),
        GroupEvent::MemberRemoved { group, member, reason } => format!("{member} is removed from {group}: {reason}"),
        GroupEvent::Committed { group, topic, partition: index, offset } => {
            return Some((Kind::Note, format!("{group} has committed {offset}"), Some(partition(topic, *index))));
        }
        GroupEvent::Removed { group } => format!("{group} is removed"),
    };
    Some((Kind::Note, text, None))
}

fn of_controller(event: &ControllerEvent) -> String {
    match event {
        ControllerEvent::BrokerRegistered { broker, broker_epoch } => {
            format!("registers broker {broker} in epoch {broker_epoch}")
        }
        ControllerEvent::BrokerUnfenced { broker } => format!("unfences broker {broker}"),
        ControllerEvent::BrokerFenced { broker, .. } => format!("fences broker {broker}: no heartbeat"),
        ControllerEvent::BrokerUnregistered { broker } => format!("unregisters broker {broker}"),
        ControllerEvent::UncleanLeaderElected { topic, partition: id, leader, .. } => {
            format!("elects broker {leader} for {} in an unclean election", partition(topic, id.index.0))
        }
        ControllerEvent::HandoverTimedOut { topic, partition: id } => {
            format!("stops waiting for the handover of {}", partition(topic, id.index.0))
        }
        ControllerEvent::DataKeyAdded { topic, version } => format!("gives {topic} the data key {version}"),
        ControllerEvent::DataKeysRetired { topic, .. } => format!("retires the keys of {topic}"),
        ControllerEvent::MasterKeyChanged { .. } => "rewraps all data keys with a new master key".to_owned(),
        ControllerEvent::UpgradeCompleted => "raises the capability level of the cluster".to_owned(),
        ControllerEvent::RegistrationRefused { broker, reason } => format!("rejects broker {broker}: {reason}"),
        ControllerEvent::StaleBrokerRefused { broker, .. } => {
            format!("rejects an earlier incarnation of broker {broker}")
        }
        ControllerEvent::JoinRefused { node, reason } => format!("rejects node {node}: {reason}"),
    }
}

fn of_quorum(event: &QuorumEvent) -> Option<String> {
    Some(match event {
        QuorumEvent::Standing(_) => return None,
        QuorumEvent::MemberAdded(member) => format!("node {} is a member of the quorum", member.node_id),
        QuorumEvent::VoteChanged { member, is_voter: true } => format!("node {} is a voter", member.node_id),
        QuorumEvent::VoteChanged { member, is_voter: false } => format!("node {} is no longer a voter", member.node_id),
        QuorumEvent::MemberRemoved(member) => format!("node {} has left the quorum", member.node_id),
        QuorumEvent::SnapshotInstalled { index } => format!("installs a metadata snapshot at index {index}"),
        QuorumEvent::MessageRefused { reason, .. } => format!("rejects a Raft message: {reason}"),
    })
}

fn integrity(what: &IntegrityEvent) -> String {
    match what {
        IntegrityEvent::Damaged { reason, .. } => format!("finds corruption: {reason}"),
        IntegrityEvent::Offline => "takes its damaged replica offline".to_owned(),
        IntegrityEvent::Intact => "finds its damaged replica intact".to_owned(),
        IntegrityEvent::SnapshotUnusable { file } => format!("rebuilds the producer state without {file}"),
    }
}
