//! State shared by the clients of a live run: bootstrap addresses, the history, and the stop flag.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use highwater_client_machine::{Address, ClientConfig};
use highwater_jepsen::format::{self, Unreadable};
use highwater_jepsen::history::{Action, History, OperationId, Outcome};
use rustix::time::{ClockId, clock_gettime};

use crate::client::Client;

/// The topic that is written and read, and how many partitions it has.
pub const QUEUE: &str = "queue";
pub const PARTITIONS: i32 = 6;

/// The request timeout. A paused broker accepts connections but never responds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The producer's delivery timeout.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that all clients of a live run share.
pub struct RunContext {
    bootstrap: Vec<Address>,
    seed: u64,
    history: Mutex<History>,
    acknowledged: AtomicU64,
    is_over: Arc<AtomicBool>,
}

impl RunContext {
    /// Creates a context with an empty history. A signal handler may set `is_over`.
    pub fn new(bootstrap: Vec<Address>, seed: u64, is_over: Arc<AtomicBool>) -> Self {
        Self { bootstrap, seed, history: Mutex::default(), acknowledged: AtomicU64::new(0), is_over }
    }

    /// Creates a client of the cluster. `number` gives it its own client id and seed.
    pub fn client(&self, number: u64) -> Client {
        Client::new(&self.client_config(number))
    }

    /// The configuration of [`client`](Self::client).
    pub fn client_config(&self, number: u64) -> ClientConfig {
        let mut config = ClientConfig::new(self.bootstrap.clone());
        config.client_id = format!("jepsen-{number}");
        config.seed = self.seed ^ number;
        (config.request_timeout, config.call_timeout) = (REQUEST_TIMEOUT, REQUEST_TIMEOUT);
        (config.producer.ack_timeout, config.producer.delivery_timeout) = (REQUEST_TIMEOUT, DELIVERY_TIMEOUT);
        config
    }

    /// The seed of the run.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Records the invocation of an operation.
    pub fn invoke(&self, who: &str, what: &Action<'_>) -> OperationId {
        let mut history = self.history();
        history.invoke(who, Some(monotonic()), what).expect("each record is sent once, and the history is not full")
    }

    /// Records that an operation succeeded, with the details of its response.
    pub fn record_ok(&self, operation: OperationId, response: Option<&Action<'_>>) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
        self.complete(operation, Outcome::Ok, response);
    }

    /// Records that an operation failed definitely: it had no effect and never will.
    pub fn record_fail(&self, operation: OperationId, response: Option<&Action<'_>>) {
        self.complete(operation, Outcome::Fail, response);
    }

    fn complete(&self, operation: OperationId, outcome: Outcome, response: Option<&Action<'_>>) {
        let mut history = self.history();
        history.complete(operation, Some(monotonic()), outcome, response).expect("an operation completes once");
    }

    /// How many operations were acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Signals the clients to finish their open operations and stop.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Whether the clients should stop starting operations.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Merges the histories of external clients, which use the same clock, into this one.
    ///
    /// # Errors
    /// A file is not a valid history.
    pub fn merge_histories(&self, files: &[PathBuf]) -> Result<(), Unreadable> {
        if files.is_empty() {
            return Ok(());
        }
        let mut history = self.history();
        let mut own = Vec::new();
        format::write(&history, &mut own)?;
        let others = files.iter().map(fs::read).collect::<io::Result<Vec<_>>>()?;
        *history = format::join([own].iter().chain(&others).map(Vec::as_slice))?;
        Ok(())
    }

    /// For each partition, the offset after the last acknowledged record.
    pub fn log_ends(&self) -> BTreeMap<String, i64> {
        self.history().log_ends()
    }

    /// Returns the recorded history.
    pub fn into_history(self) -> History {
        self.history.into_inner().expect("no thread panics while holding the lock")
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no thread panics while holding the lock")
    }
}

/// `CLOCK_MONOTONIC` in nanoseconds, which all processes of this machine share.
pub fn monotonic() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}
