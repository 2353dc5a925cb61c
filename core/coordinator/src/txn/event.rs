//! What a transaction coordinator reports.

use highwater_base::ids::ProducerId;

/// Something that an operator may want to know about transactions.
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
