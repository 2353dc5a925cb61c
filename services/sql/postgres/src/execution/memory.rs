//! The memory of one statement's operators, which also counts against its user's share.

use std::fmt;
use std::sync::{Mutex, PoisonError};

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::memory_pool::{FairSpillPool, MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use highwater_sql_engine::Reservation;

/// Divides the limit evenly among the operators that can spill.
pub(super) struct Memory {
    pool: FairSpillPool,
    bytes_max: usize,
    share: Mutex<Reservation>,
}

impl Memory {
    pub fn new(bytes_max: usize, share: Reservation) -> Self {
        Self { pool: FairSpillPool::new(bytes_max), bytes_max, share: Mutex::new(share) }
    }

    fn resize_share(&self) -> highwater_sql_engine::Result<()> {
        self.share.lock().unwrap_or_else(PoisonError::into_inner).resize(self.pool.reserved())
    }
}

impl MemoryPool for Memory {
    fn name(&self) -> &str {
        "statement"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.pool.register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.pool.unregister(consumer);
    }

    /// This memory is allocated already. If the share is too small for it, the next `try_grow` fails.
    fn grow(&self, reservation: &MemoryReservation, bytes: usize) {
        self.pool.grow(reservation, bytes);
        _ = self.resize_share();
    }

    fn shrink(&self, reservation: &MemoryReservation, bytes: usize) {
        self.pool.shrink(reservation, bytes);
        _ = self.resize_share();
    }

    fn try_grow(&self, reservation: &MemoryReservation, bytes: usize) -> Result<()> {
        if self.pool.try_grow(reservation, bytes).is_err() {
            let operator = reservation.consumer().name();
            let advice = "narrow it with WHERE or LIMIT, or raise highwater.query.memory.bytes";
            return Err(DataFusionError::ResourcesExhausted(format!(
                "the query needs more than {self}, in {operator}: {advice}"
            )));
        }

        self.resize_share().map_err(|error| {
            self.pool.shrink(reservation, bytes);
            DataFusionError::ResourcesExhausted(error.message)
        })
    }

    fn reserved(&self) -> usize {
        self.pool.reserved()
    }

    fn memory_limit(&self) -> MemoryLimit {
        self.pool.memory_limit()
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} MiB", self.bytes_max >> 20)
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.pool, f)
    }
}
