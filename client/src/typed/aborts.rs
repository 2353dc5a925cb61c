//! Orders a producer's aborts and a consumer's reads.
//!
//! The two first meet in a `commit_with`, which may follow an `abort`. It must not commit the positions after records
//! whose results were aborted, so both note a counter that all clients of the process share.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

static ABORTS: AtomicU64 = AtomicU64::new(0);

/// A point in time, as the number of aborts in this process before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AbortCount(u64);

/// What consumers know about one producer's transactions.
#[derive(Debug, Default)]
pub(super) struct TransactionStatus {
    last_abort: AtomicU64,
    has_records: AtomicBool,
}

impl AbortCount {
    pub fn now() -> Self {
        Self(ABORTS.load(Ordering::Relaxed))
    }
}

impl TransactionStatus {
    pub fn note_abort(&self) {
        let count = ABORTS.fetch_add(1, Ordering::Relaxed) + 1;
        self.last_abort.fetch_max(count, Ordering::Relaxed);
    }

    /// The time just after the last abort.
    pub fn last_abort(&self) -> AbortCount {
        AbortCount(self.last_abort.load(Ordering::Relaxed))
    }

    pub fn set_has_records(&self, has_records: bool) {
        self.has_records.store(has_records, Ordering::Relaxed);
    }

    /// Whether a record was sent since the last call that ends a transaction.
    pub fn has_records(&self) -> bool {
        self.has_records.load(Ordering::Relaxed)
    }
}
