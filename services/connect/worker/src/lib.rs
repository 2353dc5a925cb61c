//! Connect's worker: it stores connectors, shares their tasks with the other workers of its group, and moves records
//! between tasks and topics.
//!
//! It owns no clock, thread, socket or entropy. Its steps are `async` functions that wait only for a [`Host`] and for
//! each other, so the same code runs under Tokio and, deterministically, in the simulator.
//!
//! Invariants:
//! * A source's records and offsets are committed in one transaction, and confirmed to the source only afterwards.
//! * A source task reads its offsets only after every earlier task that could change them has been fenced.
//! * A sink's offsets are committed only once the sink has reported them as durable.
//! * A change of the configuration topic is decided on all earlier changes.
//! * A connector that a user owns reads and writes only what that user may.
//! * A job gets a new worker only after the old one has stopped it or has been expelled from the group.
//!
//! Sources: KIP-26, KIP-298 (errors), KIP-415 (cooperative rebalancing), KIP-618 (exactly once), KIP-875 (offsets).
//! Deliberately absent: requests between workers. Any worker writes to the configuration topic, under a transaction.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod admin;
mod alternatives;
mod assignment;
mod host;
mod job;
mod keys;
mod membership;
mod node;
mod outline;
mod own_registry;
mod owner;
mod pipeline;
mod protection;
mod recipe;
mod reporter;
mod session;
mod settings;
mod store;
mod task;
mod trial;
mod view;
mod waiting;
mod worker;

pub use highwater_client_session::{Runtime, Transport};

pub use self::alternatives::missing_connector;
pub use self::host::{Bug, Host, Isolated, Level};
pub use self::keys::{COMMON_KEYS, SINK_KEYS, SOURCE_KEYS, STEP_KEYS};
pub use self::outline::{Outline, Section};
pub use self::owner::{Denial, Ownership, Scope};
pub use self::protection::unknown_protections;
pub use self::settings::{Mode, STANDALONE_PREFIX, Settings, StorageTopic};
pub use self::trial::{Sample, try_connector};
pub use self::view::{
    ConnectorInfo, ConnectorStatus, Offsets, Progress, Rejection, State, Status, StatusWarning, Target,
};
pub use self::waiting::PANICKED;
pub use self::worker::{Basis, Logger, NotReady, Restart, Review, Worker};
