//! The engine of `highwater-streams`, which re-exports the part that is for users.
//!
//! * `dsl` builds a [`Topology`]. Its operators are closures without state of their own, so all tasks share them.
//! * `task` runs one partition of one sub-topology over a `state`, which has everything that a record can change.
//! * `progress` carries event time from task to task.
//! * [`Member`] is one thread of an application: a machine that joins the group, restores and runs tasks, and commits.
//!
//! It owns no clock, thread or socket, and reaches files through [`Directory`].

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod cache;
mod checkpoint;
mod context;
mod description;
mod deviations;
mod driver;
mod dsl;
mod error;
mod heartbeats;
mod layout;
mod machine;
mod member;
mod outputs;
mod planted;
mod progress;
mod query;
mod rejections;
mod settings;
mod state;
mod task;
mod topology;

#[doc(hidden)]
pub use self::context::LetterFormat;
pub use self::context::{DropReason, Dropped, Record};
pub use self::description::Description;
pub use self::deviations::Deviations;
#[doc(hidden)]
pub use self::deviations::Tally;
pub use self::driver::{RawRecord, TestDriver};
pub use self::dsl::{
    Builder, Combined, Either, GlobalTable, Grouped, GroupedTable, JoinWindow, KeyValueStore, Processor,
    ProcessorContext, Schedule, Session, SessionGrouped, SessionStore, Sessions, Store, Stream, Table, VersionedStore,
    WindowGrouped, WindowStore, Windowed, Windows,
};
#[doc(hidden)]
pub use self::dsl::{
    Calendar, CapturedChange, CollectionId, ElementAggregate, Elements, Group, GroupOperator, Partial, Repair,
    RowChange, SourcePosition,
};
pub use self::dsl::{Call, CallOutcome, Executor, RunningCall};
#[doc(hidden)]
pub use self::error::{Culprit, RecordPlace};
pub use self::error::{Error, ErrorKind, Fault, Remedy, Result};
pub use self::heartbeats::{Heartbeats, Membership};
pub use self::machine::{Driver, Input, Level, Machine, Outbox, SLICE_TIME, Untimed};
pub use self::member::{Endpoint, Flush, Flushed, Member, Routes, Stall, Stats};
pub use self::planted::Bug;
pub use self::progress::{Links, Neighbours};
#[doc(hidden)]
pub use self::progress::{Sequencer, TopicEnds};
pub use self::query::{Query, Rows, StoredKey};
#[doc(hidden)]
pub use self::settings::Policy;
pub use self::settings::{Settings, StartOffsets, is_topic_name};
pub use self::state::{Directory, File};
pub use self::topology::Topology;
