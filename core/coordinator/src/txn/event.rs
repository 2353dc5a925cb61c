//! The transaction coordinator's events.

use highwater_base::ids::ProducerId;

/// An event for the operator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnEvent {
    /// The coordinator aborts a transaction that was open for longer than its timeout.
    TimedOut {
        /// Its transactional id.
        id: String,
        /// Its producer.
        producer: ProducerId,
        /// Its timeout.
        timeout_ms: i32,
    },
}
