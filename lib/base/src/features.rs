//! The feature names and levels (KIP-584), and other constants on which brokers and clients must agree.

/// The feature that selects the transaction protocol that producers may use.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Its level from which each transaction has an epoch of its own (KIP-890).
pub const TRANSACTIONS_BUMP_EPOCHS: i16 = 2;

/// A restore from the bucket raises leader epochs by at least so much, beyond all that the lost cluster may have used.
/// Clients recognize it by that.
pub const RESTORE_EPOCH_STEP: i32 = 1 << 16;
