//! What brokers report, in words.

use highwater_core::controller::ControllerEvent;
use highwater_core::controller::quorum::QuorumEvent;
use highwater_core::event::Event as CoreEvent;
use highwater_core::group::GroupEvent;
use highwater_core::ids::BrokerId;
use highwater_jepsen::timeline::Kind;

use super::names::{Names, partition};

/// A kind, a text, and the partition that it is about, if it is about one.
type Description = (Kind, String, Option<String>);

/// What an event says on the page; nothing if it stands there already, or happens all the time.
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
            Some((Kind::IsrChange, format!("in sync: broker {}", numbers(isr)), of(*partition)))
        }
        CoreEvent::ReplicaTruncated { partition, from, to, .. } => {
            Some((Kind::Truncation, format!("log is cut: it ended at {from}, and ends at {to}"), of(*partition)))
        }
        CoreEvent::ReplicaStartedOver { partition, at, .. } => {
            Some((Kind::Truncation, format!("log is emptied, and begins again at {at}"), of(*partition)))
        }
        CoreEvent::LogRecovered { partition, bytes_truncated: bytes @ 1.., log_end_offset, .. } => Some((
            Kind::Truncation,
            format!(
                "the last {bytes} bytes of the log were not written whole and are cut off: it ends at {log_end_offset}"
            ),
            of(*partition),
        )),
        CoreEvent::LogRecovered { partition, log_end_offset, .. } => {
            note(format!("opens the log, which ends at {log_end_offset}"), of(*partition))
        }
        CoreEvent::Left => note("others have taken over".to_owned(), None),
        CoreEvent::ClusterFounded { .. } => note("founds the cluster".to_owned(), None),
        CoreEvent::Roster(roster) => note(format!("knows the keys of {} nodes", roster.nodes.len()), None),
        CoreEvent::KeysErased { offset } => note(format!("has erased the keys that were retired up to {offset}"), None),
        CoreEvent::StrangerRefused { node, .. } => note(format!("refuses node {node}, a stranger"), None),
        CoreEvent::DiskHangs { .. } => note("notices that its disk hangs".to_owned(), None),
        CoreEvent::DiskAnswers => note("notices that its disk answers again".to_owned(), None),
        CoreEvent::ReplicaLost { partition, .. } => note("notices that its log is gone".to_owned(), of(*partition)),
        CoreEvent::DirectoryDoubted => note("doubts its whole data directory".to_owned(), None),
        CoreEvent::MembershipLost => note("has lost the metadata's log, and joins anew".to_owned(), None),
        CoreEvent::ReplicationFailed { partition, reason, .. } => {
            note(format!("cannot use what the leader sends: {reason}"), of(*partition))
        }
        CoreEvent::SegmentRolled { partition, base_offset } => {
            note(format!("begins a segment at {base_offset}"), of(*partition))
        }
        CoreEvent::SegmentDeleted { partition, base_offset, .. } => {
            note(format!("deletes the segment that begins at {base_offset}"), of(*partition))
        }
        CoreEvent::LogCompacted { partition, .. } => note("compacts the log".to_owned(), of(*partition)),
        CoreEvent::CompactionFailed { partition, reason, .. } => {
            note(format!("cannot compact: {reason}"), of(*partition))
        }
        CoreEvent::DiskFull { partition, .. } => note("notices that the disk is full".to_owned(), of(*partition)),
        CoreEvent::DiskHasRoom => note("notices that the disk has room again".to_owned(), None),
        CoreEvent::SlowRequest { api, took, .. } => note(format!("answers a {} after {took:?}", api.name()), None),
        CoreEvent::WritesAhead => note("writes ahead from now on".to_owned(), None),
        CoreEvent::Restored { bytes } => note(format!("restores {bytes} bytes that it had written ahead"), None),
        CoreEvent::OldDirectoryRemoved { path } => note(format!("removes {path}, which has left it"), None),
        CoreEvent::StrayDirectory { path } => note(format!("leaves {path} alone, which nobody knows"), None),
        CoreEvent::CoordinatorLoaded { partition, .. } => {
            note("coordinates from this partition".to_owned(), of(*partition))
        }
        CoreEvent::TransactionTimedOut { id, .. } => {
            note(format!("aborts the transaction of {id}: its time is over"), None)
        }
        CoreEvent::TransactionHangs { partition, first_offset, .. } => {
            note(format!("notices a transaction that hangs at {first_offset}"), of(*partition))
        }
        CoreEvent::Group(event) => of_group(event),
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
        GroupEvent::MemberRemoved { group, member, reason } => format!("{member} is out of {group}: {reason}"),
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
        ControllerEvent::BrokerUnfenced { broker } => format!("unfences broker {broker}, which counts as alive again"),
        ControllerEvent::BrokerFenced { broker } => format!("fences broker {broker}, which is silent"),
        ControllerEvent::BrokerUnregistered { broker } => format!("forgets broker {broker}"),
        ControllerEvent::UncleanLeaderElected { topic, partition: id, leader, .. } => {
            format!("lets broker {leader} lead {}, which may lack records", partition(topic, id.index.0))
        }
        ControllerEvent::DataKeyAdded { topic, version } => format!("gives {topic} the data key {version}"),
        ControllerEvent::DataKeysRetired { topic, .. } => format!("retires the keys of {topic}"),
        ControllerEvent::MasterKeyChanged { .. } => "wraps all data keys by a new master key".to_owned(),
        ControllerEvent::RegistrationRefused { broker, reason } => format!("refuses broker {broker}: {reason}"),
        ControllerEvent::StaleBrokerRefused { broker, .. } => format!("refuses an earlier start of broker {broker}"),
        ControllerEvent::JoinRefused { node, reason } => format!("refuses node {node}: {reason}"),
    }
}

fn of_quorum(event: &QuorumEvent) -> Option<String> {
    Some(match event {
        QuorumEvent::Standing(_) => return None,
        QuorumEvent::MemberAdded(member) => format!("knows node {} as a member of the quorum", member.node_id),
        QuorumEvent::VoteChanged { member, is_voter: true } => format!("node {} has a vote", member.node_id),
        QuorumEvent::VoteChanged { member, is_voter: false } => format!("node {} has no vote", member.node_id),
        QuorumEvent::MemberRemoved(member) => format!("node {} has left the quorum", member.node_id),
        QuorumEvent::SnapshotInstalled { index } => format!("takes over the metadata up to {index}"),
        QuorumEvent::MessageRefused { reason, .. } => format!("refuses a message of the quorum: {reason}"),
    })
}
