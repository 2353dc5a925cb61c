//! The typed share consumer. A background task drives its session, so heartbeats and acknowledgements go on while the
//! application works.

mod commit;
mod driver;

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::CommandId;
use highwater_client_machine::{Acknowledgement, AcquiredRecord, RecordLock, ShareConfig, ShareError, ShareOperation};
use highwater_wire::ErrorCode;
use highwater_wire::records::Record;
use tokio::sync::mpsc::UnboundedSender;

pub use self::commit::ShareCommit;
use self::driver::{Driver, Handle, Progress};
use super::consumer::ended;
use super::{Config, Error, Message};

/// Kafka's default of `max.poll.records`.
const POLL_RECORDS_DEFAULT: u32 = 500;

/// Reads topics as a queue, in the share group of `group.id`. Each record is locked for one member until that
/// acknowledges it or the lock expires.
///
/// With `share.acknowledgement.mode=implicit`, the default, [`poll`](Self::poll) and [`commit`](Self::commit) accept
/// the records of the last poll that were not released or rejected. With `explicit`, they stay locked.
///
/// It leaves its group when it is dropped, and while it is not used for `max.poll.interval.ms`. All calls are
/// cancel-safe.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Config, ShareConsumer};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let mut consumer = ShareConsumer::new(&Config::new("localhost:9092").set("group.id", "packers"))?;
/// consumer.subscribe(&["orders"])?;
///
/// loop {
///     for message in consumer.poll().await? {
///         match message.decode::<i64, String>("orders") {
///             Ok((id, item)) => println!("order {id}, attempt {}: {item}", message.delivery_count),
///             Err(_) => consumer.reject(&message),
///         }
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct ShareConsumer {
    driver: Handle,
    config: ShareConfig,
    records_max: usize,
    is_implicit: bool,
    /// The records that the next poll or commit accepts.
    implied: BTreeSet<RecordLock>,
    commits: u64,
}

/// A record that is locked for a [`ShareConsumer`]. It dereferences to its [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareMessage {
    /// The record.
    pub message: Message,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
    lock: RecordLock,
}

/// Stops fetching when a poll returns or is cancelled.
struct PollGuard<'a>(&'a UnboundedSender<ShareOperation>);

impl ShareConsumer {
    /// Creates a consumer, which needs a Tokio runtime. It connects when it subscribes.
    ///
    /// # Errors
    /// There is no `group.id`, or a key is invalid or belongs to the group's configuration.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let keys = config.translated()?;
        keys.refuse("auto.offset.reset", &[], "set share.auto.offset.reset on the share group")?;
        keys.refuse("isolation.level", &[], "set share.isolation.level on the share group")?;
        let is_implicit = keys.choice("share.acknowledgement.mode", &[("implicit", true), ("explicit", false)])?;
        if is_implicit.is_none() {
            keys.refuse("enable.auto.commit", &["true"], "set share.acknowledgement.mode=explicit")?;
        }

        let group =
            keys.get("group.id").ok_or_else(|| Error::Config("a share consumer needs a group.id".to_owned()))?;
        let mut config = ShareConfig::new(group);
        config.poll_interval_max = keys.duration("max.poll.interval.ms", 300_000)?;
        config.acquires_whole_batches =
            keys.choice("share.acquire.mode", &[("batch_optimized", true), ("record_limit", false)])?.unwrap_or(false);
        let records_max = keys.positive("max.poll.records")?.unwrap_or(POLL_RECORDS_DEFAULT) as usize;

        let (client, connector) = keys.resolve()?;
        Ok(Self {
            driver: Driver::spawn(client, connector),
            config,
            records_max,
            is_implicit: is_implicit.unwrap_or(true),
            implied: BTreeSet::new(),
            commits: 0,
        })
    }

    /// Joins the group, or replaces the topics. They need not exist yet.
    ///
    /// # Errors
    /// There is no topic, or a name is a pattern of librdkafka.
    pub fn subscribe(&mut self, topics: &[&str]) -> Result<(), Error> {
        if topics.is_empty() || topics.iter().any(|topic| topic.starts_with('^')) {
            return Err(Error::Config("a share consumer needs at least one topic, and takes no patterns".to_owned()));
        }
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        self.submit(ShareOperation::Subscribe { config: self.config.clone(), topics });
        Ok(())
    }

    /// Waits for at least one record, and acquires up to `max.poll.records`.
    ///
    /// # Errors
    /// No broker could be reached yet, a broker rejects the member, or a batch is corrupt. The next poll tries again.
    pub async fn poll(&mut self) -> Result<Vec<ShareMessage>, Error> {
        self.accept_implied();
        let mut records = Vec::new();
        while records.is_empty() {
            records = self.next_records().await?;
            // They may be the result of a poll that was cancelled long ago.
            let now = self.driver.clock.mono();
            records.retain(|record| record.lock.expires_at() > now);
        }

        if self.is_implicit {
            self.implied.extend(records.iter().map(|record| record.lock.clone()));
        }
        Ok(records.into_iter().map(ShareMessage::new).collect())
    }

    /// Marks a record as processed.
    pub fn accept(&mut self, message: &ShareMessage) {
        self.acknowledge(message, Acknowledgement::Accept);
    }

    /// Returns a record to the group for another delivery.
    pub fn release(&mut self, message: &ShareMessage) {
        self.acknowledge(message, Acknowledgement::Release);
    }

    /// Marks a record as impossible to process. It goes to the group's dead-letter topic if there is one.
    pub fn reject(&mut self, message: &ShareMessage) {
        self.acknowledge(message, Acknowledgement::Reject);
    }

    /// Restarts a record's lock, for work that takes longer than [`ShareMessage::lock_duration`].
    pub fn renew(&mut self, message: &ShareMessage) {
        self.acknowledge(message, Acknowledgement::Renew);
    }

    /// Sends an acknowledgement in the background. The next [`commit`](Self::commit) reports its outcome.
    pub fn acknowledge(&mut self, message: &ShareMessage, acknowledgement: Acknowledgement) {
        if acknowledgement != Acknowledgement::Renew {
            self.implied.remove(&message.lock);
        }
        self.submit(ShareOperation::Acknowledge(message.lock.clone(), acknowledgement));
    }

    /// Waits for the outcomes of all acknowledgements since the last commit.
    ///
    /// # Errors
    /// The runtime has shut down. Failed acknowledgements are in the [`ShareCommit`].
    pub async fn commit(&mut self) -> Result<ShareCommit, Error> {
        self.accept_implied();
        self.commits += 1;
        let id = CommandId(self.commits);
        self.submit(ShareOperation::Commit(id));
        self.outcomes_at(Progress::Committed(id)).await
    }

    /// Waits for the outcomes of the acknowledgements, releases all other records, and leaves the group. It accepts
    /// nothing implicitly, so [`commit`](Self::commit) first.
    ///
    /// # Errors
    /// As for [`commit`](Self::commit).
    pub async fn close(mut self) -> Result<ShareCommit, Error> {
        self.submit(ShareOperation::Close);
        self.outcomes_at(Progress::Closed).await
    }

    async fn next_records(&mut self) -> Result<Vec<AcquiredRecord>, Error> {
        let _guard = PollGuard(&self.driver.operations);
        if self.driver.polled.is_empty() {
            self.submit(ShareOperation::Poll { records_max: self.records_max });
        }
        self.driver.polled.recv().await.ok_or_else(ended)?
    }

    async fn outcomes_at(&mut self, awaited: Progress) -> Result<ShareCommit, Error> {
        self.driver.progress.wait_for(|progress| *progress == awaited).await.map_err(|_| ended())?;
        Ok(self.driver.outcomes.take())
    }

    fn accept_implied(&mut self) {
        for lock in std::mem::take(&mut self.implied) {
            self.submit(ShareOperation::Acknowledge(lock, Acknowledgement::Accept));
        }
    }

    /// If the task is gone, the next call that waits reports it.
    fn submit(&self, operation: ShareOperation) {
        _ = self.driver.operations.send(operation);
    }
}

impl ShareMessage {
    /// How long the record is locked after its acquisition or a renewal: the group's `share.record.lock.duration.ms`.
    pub fn lock_duration(&self) -> Duration {
        self.lock.duration()
    }

    fn new(acquired: AcquiredRecord) -> Self {
        let AcquiredRecord { record, delivery_count, lock, .. } = acquired;
        let Record { offset, timestamp, key, value, headers } = record;
        let topic = Arc::from(lock.partition().topic.as_str());
        let partition = lock.partition().index.0;
        let topic_id = Some(lock.topic_id());
        let message = Message { topic, partition, offset, timestamp, key, value, headers, topic_id };
        Self { message, delivery_count, lock }
    }
}

impl Deref for ShareMessage {
    type Target = Message;

    fn deref(&self) -> &Message {
        &self.message
    }
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        _ = self.0.send(ShareOperation::CancelPoll);
    }
}

fn share_error(error: ShareError) -> Error {
    const ABOUT: &str = "the share group";
    match error {
        // A retriable error, such as a timeout, does not prove that the request had no effect.
        ShareError::Rejected(code, message) if !code.retriable() => Error::rejected(code, ABOUT, message.as_deref()),
        ShareError::NotLocked => Error::rejected(ErrorCode::InvalidRecordState, ABOUT, Some(&error.to_string())),
        ShareError::NotSubscribed => Error::Config(error.to_string()),
        error => Error::Unavailable(error.to_string()),
    }
}
