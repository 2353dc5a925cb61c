//! Carries event time across a topic that several tasks write at different speeds.
//!
//! Such a topic has a co-partitioned *progress topic*. With each commit, the writers report there how far their time has
//! got, and which offsets each of them wrote. A reader separates the records by writer, and merges them by time.
//!
//! A *channel* is a topic whose writing tasks report their event time in a companion progress topic. A *lane* is the
//! sequence of records that one upstream task has written to a partition.
//!
//! Invariants:
//! * A reader takes a record only when every other writer has reached its timestamp, or is idle. So a record that is
//!   not late in its source partition is not late for the reader.
//! * The records of one lane keep their order.
//! * A report commits with the records that it names, and counts only once the reader has buffered them.
//! * A writer is idle only if the brokers confirm that its sources have not grown. One that has stopped or crashed
//!   therefore holds its readers back as soon as there is input for it.
//! * Progress decides only when a record is processed. Each is processed exactly once even if reports are lost.
//!
//! Deliberately absent: headers and marker records, which would show in the users' topics.

mod buffer;
mod confirmation;
mod horizon;
mod ledger;
mod merge;
mod outlet;
mod plan;
mod report;
#[cfg(test)]
mod tests;
mod throttle;

pub(crate) use self::confirmation::Confirmation;
pub(crate) use self::horizon::{Candidate, Horizon};
pub(crate) use self::ledger::{Authors, Ledger};
pub(crate) use self::merge::Merge;
pub use self::merge::Sequencer;
pub(crate) use self::outlet::Outlet;
pub(crate) use self::plan::{Channel, ChannelId, Lineage, Timing};
pub use self::plan::{Links, Neighbours};
pub use self::report::TopicEnds;
pub(crate) use self::report::{LogEnds, Positions, Report, SourceTopic};
pub(crate) use self::throttle::Throttle;
