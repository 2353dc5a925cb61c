//! The transaction coordinator: a [state machine](highwater_metadata::replicated) over one partition of `__transaction_state`.
//!
//! ```text
//!   InitProducerId     a partition is added     EndTxn, a timeout, a successor       every marker is written
//!  ───────────▶ Empty ───────────────▶ Ongoing ───────────────────────────▶ Prepared ─────────────────▶ Complete
//!                                         ▲                                                                │
//!                                         └────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A transaction is decided when its `Prepared` record is committed. The producer then gets its response, and the host
//! sends the markers (`coordinators/markers.rs` in `highwater-core`).
//!
//! Invariants, asserted by [`TxnCoordinator::check`]:
//! * An id is prepared and waits for its markers, or it has a deadline: its timeout, or its expiry.
//!
//! Sources: KIP-98, KIP-360 (a producer asks for its next epoch), KIP-588 (also after a timeout), KIP-890 (an epoch for each transaction).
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
pub use request::{TxnCall, TxnReply, TxnRequest, TxnResponse};
pub use state::{PartitionNames, Status, TxnState};

/// A producer's `transactional.id`.
pub type TransactionalId = std::sync::Arc<str>;

/// The transaction that a write belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InTransaction {
    /// The transactional id.
    pub id: TransactionalId,
    /// Whether the write adds its partition to the transaction (KIP-890). If not, the producer has already added it.
    pub adds_partition: bool,
}
