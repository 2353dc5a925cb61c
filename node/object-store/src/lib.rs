//! Performs the requests of tiered storage, on S3 or in a folder. [`highwater_remote::store`] has the contract.
//!
//! Invariants:
//! * All I/O runs on the store's own threads, so a store that hangs blocks no caller for good.
//! * Only a missing object is [`StoreError::NotFound`]. A missing bucket or folder is [`StoreError::Rejected`].
//!
//! Deliberately absent: a limit on the requests in progress, and quotas. Both are the core's.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod folder;
mod location;
mod s3;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{io, thread};

use futures_util::{StreamExt as _, stream};
use highwater_base::time::WallMs;
use highwater_metadata::config::{BrokerConfig, REMOTE_URL};
use highwater_remote::store::{BlockingStore, Operation, StoreError, StoreResult};
use highwater_s3::role::ReadVariable;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

use self::folder::Folder;
pub use self::location::Location;
use self::s3::Bucket;

/// The most threads for file I/O and name resolution.
const BLOCKING_THREADS_MAX: usize = 16;

/// A request to a bucket whose bytes keep moving may take so many times its timeout.
const SLOW_LINK_FACTOR: u32 = 40;

/// The requests that an offline command has in progress.
const PARALLEL_REQUESTS_MAX: usize = 64;

/// How long such a command retries on a store that has worked or that throttles, and its longest pause.
const PATIENCE: Duration = Duration::from_secs(300);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// The store that `remote.storage.url` names. Clones share it. The default has no URL, and rejects every request.
#[derive(Clone, Debug, Default)]
pub struct Store(Option<Arc<Driver>>);

/// Why a store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A setting is invalid. The text does not repeat its value, which may hold a secret.
    #[error("invalid {key}: {reason}")]
    Invalid {
        /// The broker key.
        key: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// There are no usable credentials.
    #[error("no credentials for the bucket of remote.storage.url: {0}")]
    Credentials(String),
    /// A thread cannot be spawned.
    #[error("cannot start the threads of tiered storage: {0}")]
    Thread(#[from] io::Error),
}

/// The totals of one kind of operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The completed requests.
    pub requests: u64,
    /// Those that have failed.
    pub errors: u64,
    /// The payload of those that have succeeded.
    pub bytes: u64,
}

#[derive(Debug)]
struct Driver {
    backend: Backend,
    /// The timeout of [`Store::execute`].
    timeout: Duration,
    counts: Mutex<BTreeMap<&'static str, Counts>>,
    has_succeeded: AtomicBool,
    runtime: Handle,
    /// The thread ends when this is dropped.
    _running: oneshot::Sender<()>,
}

#[derive(Debug)]
enum Backend {
    Bucket(Bucket),
    Folder(Arc<Folder>),
}

impl Store {
    /// Opens the store of a configuration and of the `AWS_*` variables. It sends no request.
    ///
    /// # Errors
    /// A setting is invalid, or a bucket has no credentials.
    pub fn open(config: &BrokerConfig) -> Result<Self, OpenError> {
        Self::open_with(config, &|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    }

    fn open_with(config: &BrokerConfig, variable: ReadVariable<'_>) -> Result<Self, OpenError> {
        let remote = config.remote();
        let Some(url) = &remote.url else { return Ok(Self::default()) };
        let backend = match Location::parse(url)? {
            Location::Bucket { name, prefix } => {
                Backend::Bucket(Bucket::new(name, prefix, &config.s3, remote.request_timeout, variable)?)
            }
            Location::Folder(root) => Backend::Folder(Arc::new(Folder::new(root, config.log_dir.clone().into()))),
        };

        let (running, dropped) = oneshot::channel();
        Ok(Self(Some(Arc::new(Driver {
            backend,
            timeout: remote.request_timeout,
            counts: Mutex::new(["put", "get", "delete", "list"].map(|kind| (kind, Counts::default())).into()),
            has_succeeded: AtomicBool::new(false),
            runtime: start_thread(dropped)?,
            _running: running,
        }))))
    }

    /// Creates the store's folder on this thread, if the URL names one. No request does that.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn create_folder(&self) -> Result<(), OpenError> {
        let Some(Driver { backend: Backend::Folder(folder), .. }) = self.0.as_deref() else { return Ok(()) };
        folder
            .create()
            .map_err(|error| OpenError::invalid(REMOTE_URL, format_args!("cannot create the folder: {error}")))
    }

    /// Runs a task on the store's thread until the store is dropped. Without a URL, it never runs.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(driver) = &self.0 {
            driver.runtime.spawn(task);
        }
    }

    /// Starts one attempt. `complete` is called once, on any thread, and must not block.
    pub fn submit(&self, operation: Operation, timeout: Duration, complete: impl FnOnce(StoreResult) + Send + 'static) {
        let Some(driver) = &self.0 else {
            return complete(Err(no_url()));
        };
        let shared = Arc::clone(driver);
        driver.runtime.spawn(async move { complete(shared.perform(operation, timeout).await) });
    }

    /// Performs an operation for an offline command. It blocks, and retries.
    ///
    /// # Errors
    /// Those of the last attempt.
    pub fn execute(&self, operation: Operation) -> StoreResult {
        self.execute_all(vec![operation]).remove(0)
    }

    /// The same for many in parallel. The results are in order, and end with the first error other than a missing object.
    pub fn execute_all(&self, operations: Vec<Operation>) -> Vec<StoreResult> {
        let Some(driver) = &self.0 else { return vec![Err(no_url())] };
        let shared = Arc::clone(driver);
        let (sender, receiver) = mpsc::channel();
        driver.runtime.spawn(async move {
            let requests = stream::iter(operations).map(|operation| shared.perform_patiently(operation));
            let mut results = requests.buffered(PARALLEL_REQUESTS_MAX);
            while let Some(result) = results.next().await {
                let is_last = !matches!(result, Ok(_) | Err(StoreError::NotFound));
                if sender.send(result).is_err() || is_last {
                    break;
                }
            }
        });
        receiver.into_iter().collect()
    }

    /// The totals by kind of operation; none without a URL.
    pub fn counts(&self) -> BTreeMap<&'static str, Counts> {
        let Some(driver) = &self.0 else { return BTreeMap::new() };
        driver.counts.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    #[cfg(test)]
    fn attempt(&self, operation: Operation) -> StoreResult {
        let timeout = self.0.as_ref().map(|driver| driver.timeout).unwrap_or_default();
        let (sender, receiver) = mpsc::channel();
        self.submit(operation, timeout, move |result| drop(sender.send(result)));
        receiver.recv().expect("every request completes")
    }
}

impl BlockingStore for Store {
    fn execute_all(&mut self, operations: Vec<Operation>) -> Vec<StoreResult> {
        Self::execute_all(self, operations)
    }

    fn now(&self) -> WallMs {
        WallMs(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64)
    }

    fn sleep(&mut self, duration: Duration) {
        thread::sleep(duration);
    }
}

impl OpenError {
    fn invalid(key: &'static str, reason: impl ToString) -> Self {
        Self::Invalid { key, reason: reason.to_string() }
    }
}

impl Driver {
    async fn perform_patiently(&self, operation: Operation) -> StoreResult {
        let began = Instant::now();
        let mut retry = 0;
        loop {
            let error = match self.perform(operation.clone(), self.timeout).await {
                Err(error @ (StoreError::Unavailable(_) | StoreError::Throttled(_))) => error,
                result => return result,
            };

            // A wrong endpoint must fail quickly.
            let is_there = self.has_succeeded.load(Ordering::Relaxed) || matches!(error, StoreError::Throttled(_));
            let longer = (is_there && began.elapsed() < PATIENCE).then_some(PAUSE_MAX);
            tokio::time::sleep(error.pause_before(retry).or(longer).ok_or(error)?).await;
            retry += 1;
        }
    }

    async fn perform(&self, operation: Operation, timeout: Duration) -> StoreResult {
        let (kind, sent_bytes) = match &operation {
            Operation::Put { parts, .. } => ("put", parts.iter().map(|part| part.len()).sum()),
            Operation::Swap { body, .. } => ("put", body.len()),
            Operation::Get { .. } => ("get", 0),
            Operation::Delete(_) => ("delete", 0),
            Operation::List { .. } => ("list", 0),
        };

        let timeout = if matches!(self.backend, Backend::Bucket(_)) { timeout * SLOW_LINK_FACTOR } else { timeout };
        let result = match &self.backend {
            Backend::Bucket(bucket) => tokio::time::timeout(timeout, bucket.perform(operation)).await,
            Backend::Folder(folder) => tokio::time::timeout(timeout, Arc::clone(folder).perform(operation)).await,
        };
        let late =
            |_| StoreError::Unavailable(format!("the store did not complete a {kind} request within {timeout:?}"));
        let result = result.map_err(late).flatten();
        self.has_succeeded.fetch_or(result.is_ok(), Ordering::Relaxed);

        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        let counts = counts.entry(kind).or_default();
        counts.requests += 1;
        match &result {
            Ok(response) => counts.bytes += (sent_bytes + response.body.len()) as u64,
            Err(_) => counts.errors += 1,
        }
        result
    }
}

fn no_url() -> StoreError {
    StoreError::Rejected(format!("{REMOTE_URL} is not set on this node"))
}

/// Runs a runtime on a new thread, until the sender of `dropped` is gone.
fn start_thread(dropped: oneshot::Receiver<()>) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .thread_name("store-io")
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_keep_alive(Duration::MAX)
        .build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("store".to_owned()).spawn(move || drop(runtime.block_on(dropped)))?;

    // Tokio panics if it has no blocking thread and cannot create one, so the first is created now and kept.
    handle.spawn_blocking(|| ());
    Ok(handle)
}
