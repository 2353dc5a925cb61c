//! The coordinator of transactions: a [machine](highwater_metadata::replicated) over one partition of `__transaction_state`.
//!
//! ```text
//!   InitProducerId     a partition is added     EndTxn, a time-out, a successor      every marker is written
//!  ───────────▶ Empty ───────────────▶ Ongoing ───────────────────────────▶ Prepared ─────────────────▶ Complete
//!                                         ▲                                                                │
//!                                         └────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A transaction is decided when its `Prepared` record is committed. The producer hears of it then, and the markers follow; the host
//! sends them (`partition/coordinators/markers`).
//!
//! Invariants, asserted by [`TxnCoordinator::check`]:
//! * An id is prepared and waits for its markers, or it has a deadline: its time-out, or its expiry.
//!
//! Sources: KIP-98, KIP-360 (a producer asks for its next epoch), KIP-588 (also after a time-out), KIP-890 (an epoch for each transaction).
//! Deliberately absent: two-phase commits (KIP-939).

mod event;
mod machine;
mod record;
mod request;
mod state;
#[cfg(test)]
mod tests;

pub use event::TxnEvent;
pub use machine::{KnownTransactions, TxnCoordinator};
pub use record::TxnRecord;
pub use request::{TxnAnswer, TxnCall, TxnRequest, TxnResponse};
pub use state::{PartitionNames, Status, TxnState};

/// A producer's `transactional.id`.
pub type TransactionalId = std::sync::Arc<str>;

/// What a write says of its transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InTransaction {
    /// The transactional id.
    pub id: TransactionalId,
    /// Whether the write makes its partition part of the transaction (KIP-890). If not, the producer has done that before.
    pub adds_partition: bool,
}
