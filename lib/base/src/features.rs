//! The feature names and levels that both brokers and clients use (KIP-584).

/// The feature that selects the transaction protocol that producers may use.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Its level from which each transaction has an epoch of its own (KIP-890).
pub const TRANSACTIONS_BUMP_EPOCHS: i16 = 2;
