//! The boundary to the object store: the requests that a driver performs, and their retries.
//!
//! A driver completes each request exactly once, and does not repeat it. A request that has failed may still take
//! effect, also much later. No error halts the broker.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::time::{Instant, WallMs};

/// The most names in one delete request, and in the response to a list request.
pub const NAMES_MAX: usize = 1000;

/// The largest object that a driver reads whole.
pub const WHOLE_OBJECT_BYTES_MAX: u64 = 256 << 20;

/// The pauses before the retries of a request.
const RETRY_PAUSES: [Duration; 3] = [Duration::from_millis(50), Duration::from_millis(200), Duration::from_millis(800)];

/// The retries of a request that is throttled. One failure among thousands of requests fails a restore point.
const THROTTLED_RETRIES_MAX: usize = 30;

/// Identifies a request within a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoreId {
    /// Who gets the result.
    pub user: StoreUser,
    /// Counts that user's requests.
    pub number: u64,
}

/// The parts of a shard that use the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreUser {
    /// The check that the bucket belongs to this cluster.
    Claim,
    /// The renewal of the cluster's lease.
    Lease,
    /// Uploads of extents and manifests.
    Uploads,
    /// The cache.
    Reads,
    /// The deletion of unreferenced objects.
    Collector,
    /// The coordinator of restore points.
    Points,
    /// Uploads of the records in restore points.
    Pieces,
}

/// A request for the driver.
#[derive(Clone, Debug)]
pub struct StoreRequest {
    /// Returned with the result.
    pub id: StoreId,
    /// What to do.
    pub operation: Operation,
    /// The time without progress after which the driver gives up, and drops the payload.
    pub timeout: Duration,
}

/// An operation on objects. Names are relative to the store's URL, and consist of ASCII letters, digits and `/.-`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Stores an object atomically and durably.
    Put {
        /// The object's name.
        name: String,
        /// Its contents.
        parts: Vec<Bytes>,
    },
    /// Stores a small object if its contents are still as expected, and fails with [`StoreError::Conflict`] if not.
    Swap {
        /// The object's name.
        name: String,
        /// Its present contents; `None` if it must not exist.
        expected: Option<Bytes>,
        /// Its new contents.
        body: Bytes,
    },
    /// Reads an object.
    Get {
        /// The object's name.
        name: String,
        /// The bytes to read; `None` for all.
        range: Option<Range<u64>>,
    },
    /// Deletes up to [`NAMES_MAX`] objects. A missing one is no error.
    Delete(Vec<String>),
    /// Returns the first [`NAMES_MAX`] names in ascending order, at any depth. Fewer mean that there are no more.
    List {
        /// What the names begin with. It ends with `/`.
        prefix: String,
        /// Only names above this one are returned.
        after: Option<String>,
    },
}

/// The result of an operation that has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreResponse {
    /// What a `Get` has read, unverified.
    pub body: Bytes,
    /// What a `List` has found.
    pub names: Vec<String>,
    /// Whether a `Swap` was a read and a write, since the store has no conditional writes.
    pub is_unconditional: bool,
}

/// Why an operation has failed. The texts name the cause, and contain no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The bucket exists, but the object does not.
    #[error("the object does not exist")]
    NotFound,
    /// The condition of a `Swap` does not hold.
    #[error("the object was changed at the same time")]
    Conflict,
    /// An operator must act: on credentials, a missing bucket or the configuration.
    #[error("{0}")]
    Rejected(String),
    /// A timeout, a connection error or a failure of the store.
    #[error("{0}")]
    Unavailable(String),
    /// The store asks for fewer requests.
    #[error("{0}")]
    Throttled(String),
}

/// The result of an operation.
pub type StoreResult = Result<StoreResponse, StoreError>;

/// The store and the clock of an offline command. Its requests block, and are retried.
pub trait BlockingStore {
    /// Performs operations in parallel. The results are in order, and may end with an error other than a missing object.
    fn execute_all(&mut self, operations: Vec<Operation>) -> Vec<StoreResult>;

    /// The time.
    fn now(&self) -> WallMs;

    /// Lets time pass.
    fn sleep(&mut self, duration: Duration);

    /// Performs one operation.
    ///
    /// # Errors
    /// The store's.
    fn execute(&mut self, operation: Operation) -> StoreResult {
        self.execute_all(vec![operation]).remove(0)
    }
}

/// One user's requests in progress, each with a purpose `P`. It retries those that find the store unavailable.
#[derive(Debug)]
pub struct StoreClient<P> {
    next: StoreId,
    timeout: Duration,
    unsent: BTreeMap<(Instant, StoreId), Attempt<P>>,
    sent: BTreeMap<StoreId, Attempt<P>>,
}

#[derive(Debug)]
struct Attempt<P> {
    purpose: P,
    operation: Operation,
    retries: usize,
}

impl StoreError {
    /// The pause before a retry, counted from 0; `None` if the request is given up.
    pub fn pause_before(&self, retry: usize) -> Option<Duration> {
        match self {
            Self::Unavailable(_) => RETRY_PAUSES.get(retry).copied(),
            Self::Throttled(_) if retry < THROTTLED_RETRIES_MAX => {
                RETRY_PAUSES.get(retry).or(RETRY_PAUSES.last()).copied()
            }
            Self::Throttled(_) | Self::NotFound | Self::Conflict | Self::Rejected(_) => None,
        }
    }
}

impl<P> StoreClient<P> {
    /// A client whose requests each have this timeout.
    pub fn new(user: StoreUser, timeout: Duration) -> Self {
        Self { next: StoreId { user, number: 0 }, timeout, unsent: BTreeMap::new(), sent: BTreeMap::new() }
    }

    /// The number of operations that have not ended.
    pub fn in_progress(&self) -> usize {
        self.unsent.len() + self.sent.len()
    }

    /// Queues an operation, which is not sent before `at`.
    pub fn submit(&mut self, at: Instant, purpose: P, operation: Operation) {
        self.queue(at, Attempt { purpose, operation, retries: 0 });
    }

    /// Drops all operations, whose results are then ignored.
    pub fn cancel_all(&mut self) {
        self.unsent.clear();
        self.sent.clear();
    }

    /// When [`Self::send_due`] has work.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.unsent.first_key_value().map(|((at, _), _)| *at)
    }

    /// Passes the requests that are due to the driver.
    pub fn send_due(&mut self, now: Instant, requests: &mut Vec<StoreRequest>) {
        while let Some(entry) = self.unsent.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((_, id), attempt) = entry.remove_entry();
            requests.push(StoreRequest { id, operation: attempt.operation.clone(), timeout: self.timeout });
            self.sent.insert(id, attempt);
        }
    }

    /// Takes the driver's result. Returns it with its purpose, unless the operation is retried or cancelled.
    pub fn complete(&mut self, now: Instant, id: StoreId, result: StoreResult) -> Option<(P, StoreResult)> {
        let attempt = self.sent.remove(&id)?;
        if let Some(pause) = result.as_ref().err().and_then(|error| error.pause_before(attempt.retries)) {
            self.queue(now + pause, Attempt { retries: attempt.retries + 1, ..attempt });
            return None;
        }
        Some((attempt.purpose, result))
    }

    fn queue(&mut self, at: Instant, attempt: Attempt<P>) {
        self.unsent.insert((at, self.next), attempt);
        self.next.number += 1;
    }
}
