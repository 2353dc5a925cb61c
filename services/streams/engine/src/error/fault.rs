//! The changes from outside that stop an application, and what an operator does about each.

use serde::{Deserialize, Serialize};

use super::ErrorKind;

/// A change of an application's topics, offsets or topology with which its results would be wrong.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Error, Fault};
/// fn has_lost_data(error: &Error) -> bool {
///     matches!(error.fault(), Some(Fault::RecordsDeleted | Fault::ChangelogLost | Fault::RepartitionLost))
/// }
///
/// assert!(!has_lost_data(&Error::record("the amount is negative")));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Fault {
    /// An input topic does not exist.
    InputMissing,
    /// An output topic does not exist, and the application may not create it.
    OutputMissing,
    /// A topic was deleted, and perhaps created again, while the instance was running.
    TopicReplaced,
    /// An internal topic has a configuration with which the brokers delete or change its records.
    TopicMisconfigured,
    /// The number of partitions no longer fits the state.
    PartitionsChanged,
    /// Records of an input were deleted before they were processed.
    RecordsDeleted,
    /// A changelog lacks some of its store's state.
    ChangelogLost,
    /// A repartition topic may have lost records that were not processed.
    RepartitionLost,
    /// A repartition that has unprocessed records is gone from the topology, or has other types.
    RepartitionUnread,
    /// The group's offsets were deleted or have expired.
    OffsetsLost,
    /// The group's offsets were set back to records that the state already includes.
    OffsetsRewound,
    /// The topology has lost a store whose changelog exists.
    StoreOrphaned,
    /// A store has another kind, other windows or other types than its state.
    StoreChanged,
    /// The cluster was restored to an earlier point while the instance was running.
    ClusterRestored,
    /// The topic of a table in SQL was deleted and created again, and lacks the earlier rows.
    OutputLost,
    /// Equal keys of the topics that reach a store are in different partitions, or are too many to check.
    KeysMisplaced,
    /// A captured table in SQL may have stale rows, since a repair cannot be read, or cannot be applied unasked.
    RepairBlocked,
}

/// What lets an application continue after a [`Fault`]. Each is followed by a new start.
///
/// # Examples
/// ```
/// # use highwater_streams_engine::{Error, Remedy};
/// fn should_restart(error: &Error) -> bool {
///     error.remedy() == Some(&Remedy::Restart)
/// }
///
/// assert!(!should_restart(&Error::record("the amount is negative")));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Remedy {
    /// The next start continues correctly, or names another remedy.
    Restart,
    /// Create a topic.
    CreateTopic {
        /// Its name.
        topic: String,
    },
    /// Set a key of a topic's configuration.
    Configure {
        /// The topic's name.
        topic: String,
        /// The key.
        key: String,
        /// Its new value.
        value: String,
    },
    /// Set the group's offset in a partition to the log start offset.
    SkipDeleted {
        /// The topic's name.
        topic: String,
        /// The partition's number.
        partition: i32,
    },
    /// Set the group's offsets to those of the last commit, with `highwater streams reset --keep-state`.
    RestoreOffsets,
    /// Run the previous topology.
    RevertTopology,
    /// Set `check.keys=false`, if each key stays in one partition.
    TrustKeys,
    /// Delete the group and all internal topics, with `highwater streams reset`.
    Reset,
}

impl Fault {
    pub(super) fn kind(self) -> ErrorKind {
        match self {
            Self::InputMissing
            | Self::OutputMissing
            | Self::OutputLost
            | Self::KeysMisplaced
            | Self::RepairBlocked
            | Self::TopicReplaced
            | Self::ClusterRestored
            | Self::TopicMisconfigured
            | Self::PartitionsChanged
            | Self::RecordsDeleted
            | Self::RepartitionLost => ErrorKind::Topic,
            Self::ChangelogLost | Self::OffsetsLost | Self::OffsetsRewound => ErrorKind::State,
            Self::RepartitionUnread | Self::StoreOrphaned | Self::StoreChanged => ErrorKind::Topology,
        }
    }
}

impl Remedy {
    /// The remedy in words, with its commands.
    pub(super) fn advice(&self, fault: Fault, application: &str) -> String {
        let reset = format!("`highwater streams reset {application}` to compute everything again");
        match self {
            Self::Restart => "start the application again".to_owned(),
            Self::CreateTopic { topic } => format!("create it with `highwater topic create {topic}`"),
            Self::Configure { topic, key, value } => {
                format!("run `highwater topic alter {topic} --config {key}={value}`")
            }
            Self::SkipDeleted { topic, .. } => format!(
                "stop all instances and run `highwater group reset-offsets {application} --topic {topic} \
                 --to available` to continue with the records that are left"
            ),
            Self::RestoreOffsets => format!(
                "stop all instances and run `highwater streams reset {application} --keep-state` to continue at the \
                 last commit, or {reset}"
            ),
            Self::RevertTopology if fault == Fault::RepartitionUnread => {
                format!("run the previous topology until it has no lag, or run {reset}")
            }
            Self::RevertTopology if fault == Fault::StoreOrphaned => {
                format!("keep its name, or delete its changelog topic, or run {reset}")
            }
            Self::RevertTopology => format!("it needs a new name, or run {reset}"),
            Self::TrustKeys => format!(
                "if each key stays in one partition, set check.keys=false. Otherwise `repartition` the inputs, and run \
                 {reset}"
            ),
            Self::Reset if fault == Fault::KeysMisplaced => {
                format!("`repartition` the inputs, and run {reset}. If equal keys need not meet, set check.keys=false")
            }
            Self::Reset => format!("stop all instances and run {reset}"),
        }
    }
}
