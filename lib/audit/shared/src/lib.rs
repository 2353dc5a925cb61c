//! A [`Journal`] that any thread records in, and that one task delivers from.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use highwater_audit::{Journal, Record};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// How long a stopping program waits for its records to be delivered.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(3);

/// A program's journal. Its clones are the same journal.
#[derive(Clone, Debug)]
pub struct SharedJournal(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    journal: Mutex<Journal>,
    queued: Notify,
    drained: Notify,
}

impl SharedJournal {
    /// Shares a journal. The owner runs [`keep_summing`](Self::keep_summing).
    pub fn new(journal: Journal) -> Self {
        Self(Arc::new(Shared { journal: Mutex::new(journal), queued: Notify::new(), drained: Notify::new() }))
    }

    /// Records what has just happened. It waits neither for the log nor for the brokers.
    pub fn record(&self, record: Record) {
        self.lock().record(now_ms(), record);
        self.0.queued.notify_one();
    }

    /// See [`Journal::begin_request`].
    pub fn begin_request(&self, request: (u16, u64), records: Vec<Record>) {
        self.lock().begin_request(now_ms(), request, records);
    }

    /// See [`Journal::queue`].
    pub fn queue(&self, record: Record) {
        self.lock().queue(record);
        self.0.queued.notify_one();
    }

    /// See [`Journal::age_attempts`].
    pub fn age_attempts(&self) {
        self.lock().age_attempts();
        self.0.queued.notify_one();
    }

    /// Ends each period of summing on time.
    pub async fn keep_summing(self) {
        loop {
            sleep(Journal::PERIOD).await;
            self.end_period();
        }
    }

    /// Waits for records to deliver. The previous batch no longer counts as pending.
    pub async fn next_batch(&self) -> Vec<Record> {
        loop {
            let batch = self.lock().next_batch();
            if !batch.is_empty() {
                return batch;
            }

            self.0.drained.notify_one();
            self.0.queued.notified().await;
        }
    }

    /// Ends the period early, and waits until no record is pending. Returns false if that takes too long.
    pub async fn flush(&self) -> bool {
        self.end_period();
        if self.lock().pending() == 0 {
            return true;
        }

        let drained = async {
            while self.lock().pending() > 0 {
                self.0.drained.notified().await;
            }
        };
        timeout(FLUSH_TIME_MAX, drained).await.is_ok()
    }

    /// The journal, for its counters and to close it.
    pub fn lock(&self) -> MutexGuard<'_, Journal> {
        self.0.journal.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn end_period(&self) {
        self.lock().end_period();
        self.0.queued.notify_one();
    }
}

/// The time for a record.
pub fn now_ms() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().try_into().unwrap_or(i64::MAX)
}
