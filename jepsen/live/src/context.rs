//! What the clients of a live run share: whom to ask, what they note down, and whether it is over.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use highwater_core::client::{Address, ClientConfig};
use highwater_jepsen::format::{self, Unreadable};
use highwater_jepsen::history::{Action, History, OperationId, Outcome};
use rustix::time::{ClockId, clock_gettime};

use crate::client::Client;

/// The topic that is written and read, and how many partitions it has.
pub const QUEUE: &str = "queue";
pub const PARTITIONS: i32 = 6;

/// After what time without an answer a client gives a broker up: a stopped process answers nothing.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a record may be on its way before its writer gives up.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// See the [module](self).
pub struct World {
    bootstrap: Vec<Address>,
    seed: u64,
    history: Mutex<History>,
    acknowledged: AtomicU64,
    is_over: Arc<AtomicBool>,
}

impl World {
    /// A world in which nothing has happened yet. Somebody else may say that it is over.
    pub fn new(bootstrap: Vec<Address>, seed: u64, is_over: Arc<AtomicBool>) -> Self {
        Self { bootstrap, seed, history: Mutex::default(), acknowledged: AtomicU64::new(0), is_over }
    }

    /// A client of these brokers. `number` tells it from others in whatever it draws.
    pub fn client(&self, number: u64) -> Client {
        let mut config = ClientConfig::new(self.bootstrap.clone());
        config.client_id = format!("jepsen-{number}");
        config.seed = self.seed ^ number;
        (config.request_timeout, config.call_timeout) = (REQUEST_TIMEOUT, REQUEST_TIMEOUT);
        (config.producer.ack_timeout, config.producer.delivery_timeout) = (REQUEST_TIMEOUT, DELIVERY_TIMEOUT);
        Client::new(&config)
    }

    /// What this run draws everything from.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// A process asks for something.
    pub fn asks(&self, who: &str, what: &Action<'_>) -> OperationId {
        let mut history = self.history();
        history.invoke(who, Some(monotonic()), what).expect("clients send each record once, and not for ever")
    }

    /// It was done; the answer may say more.
    pub fn is_done(&self, operation: OperationId, answer: Option<&Action<'_>>) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
        self.ends(operation, Outcome::Ok, answer);
    }

    /// It was not done, and never will be.
    pub fn is_refused(&self, operation: OperationId, answer: Option<&Action<'_>>) {
        self.ends(operation, Outcome::Fail, answer);
    }

    fn ends(&self, operation: OperationId, outcome: Outcome, answer: Option<&Action<'_>>) {
        let mut history = self.history();
        history.complete(operation, Some(monotonic()), outcome, answer).expect("an answer is heard once");
    }

    /// How many operations were acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Clients finish what they have begun.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Whether clients begin nothing new.
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Takes in the histories that others have written down by the same clock.
    ///
    /// # Errors
    /// One is no history.
    pub fn take_in(&self, files: &[PathBuf]) -> Result<(), Unreadable> {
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

    /// The offsets behind the last record that was acknowledged in each partition.
    pub fn log_ends(&self) -> BTreeMap<String, i64> {
        self.history().log_ends()
    }

    /// Gives out everything that was noted.
    pub fn into_history(self) -> History {
        self.history.into_inner().expect("nobody has panicked while writing")
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("nobody panics while writing")
    }
}

/// The time by a clock that all processes of this machine share, in nanoseconds.
pub fn monotonic() -> i64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec * 1_000_000_000 + now.tv_nsec
}
