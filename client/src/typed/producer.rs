//! The typed producer. A background task drives its session, so records are sent while the application does other work.

mod driver;
mod settings;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_client_machine::{OutgoingRecord, TransactionStep};
use highwater_serdes::{Topic, Writable};
use highwater_wire::ErrorCode;
use tokio::sync::{Semaphore, mpsc, oneshot};

use self::driver::{Driver, Reply, Request};
use self::settings::Settings;
use super::aborts::TransactionStatus;
use super::consumer::TransactionInput;
use super::{Config, Consumer, Error};

/// What a record takes of `buffer.memory` besides its bytes.
const RECORD_BYTES: usize = 256;

/// Sends records: idempotently and with `acks=all`, unless the keys say otherwise. Clones share one producer.
///
/// With a `transactional.id`, a transaction is always open, from the last [`commit`](Self::commit) or
/// [`abort`](Self::abort) on. Records that were sent are still delivered after the last clone is dropped, as long as the
/// runtime lives.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Config, Producer};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let producer = Producer::new(&Config::new("localhost:9092")).await?;
/// for item in ["tea", "milk"] {
///     producer.send("orders", "ann", item).await?;
/// }
/// producer.flush().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Producer {
    requests: mpsc::UnboundedSender<Request>,
    /// `buffer.memory`, which also bounds `requests`.
    buffer: Arc<Semaphore>,
    buffer_bytes: u32,
    record_bytes_max: usize,
    status: Arc<TransactionStatus>,
}

/// A record with more than a key and a value.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Producer, ProducerRecord};
/// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
/// let mut record = ProducerRecord::new("ann", "tea");
/// record.partition = Some(0);
/// record.headers.push(("source".to_owned(), Some("web".into())));
/// producer.send_record("orders", record).await?.await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ProducerRecord<'a, K: ?Sized, V: ?Sized> {
    /// The key.
    pub key: &'a K,
    /// The value.
    pub value: &'a V,
    /// The partition, instead of that of the key.
    pub partition: Option<i32>,
    /// Milliseconds since the Unix epoch, instead of the present.
    pub timestamp: Option<i64>,
    /// The headers.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// Where a record was written.
///
/// # Examples
/// ```no_run
/// # use highwater_client::Producer;
/// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
/// let written = producer.send("orders", "ann", "tea").await?.await?;
/// if let Some(offset) = written.offset {
///     println!("partition {}, offset {offset}", written.partition);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordMetadata {
    /// Its partition.
    pub partition: i32,
    /// Its offset. It is unknown with `acks=0`, and may be after a retry.
    pub offset: Option<i64>,
}

/// Completes when a record is acknowledged or has failed. The record is sent whether or not this is awaited.
///
/// # Examples
/// ```no_run
/// # use highwater_client::Producer;
/// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
/// // Sending both before awaiting either lets them share a batch.
/// let first = producer.send("orders", "ann", "tea").await?;
/// let second = producer.send("orders", "ann", "milk").await?;
/// first.await?;
/// second.await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Delivery(oneshot::Receiver<Result<RecordMetadata, Error>>);

impl<'a, K: ?Sized, V: ?Sized> ProducerRecord<'a, K, V> {
    /// A record whose other fields can be set.
    pub fn new(key: &'a K, value: &'a V) -> Self {
        Self { key, value, partition: None, timestamp: None, headers: Vec::new() }
    }
}

impl Producer {
    /// Creates a producer. With a `transactional.id` it fences earlier producers of that id, and otherwise it connects with
    /// its first record.
    ///
    /// # Errors
    /// A key is invalid, or the transactional producer cannot start.
    pub async fn new(config: &Config) -> Result<Self, Error> {
        let settings = Settings::parse(config)?;
        let is_transactional = settings.is_transactional();
        let (requests, received) = mpsc::unbounded_channel();
        let producer = Self {
            requests,
            buffer: Arc::new(Semaphore::new(settings.buffer_bytes as usize)),
            buffer_bytes: settings.buffer_bytes,
            record_bytes_max: settings.record_bytes_max,
            status: Arc::default(),
        };

        tokio::spawn(Driver::new(settings, Arc::clone(&producer.status))?.run(received));
        if is_transactional {
            producer.transact(TransactionStep::Start, None).await?;
        }
        Ok(producer)
    }

    /// Sends a record. It waits only while `buffer.memory` is full; await the result again for the acknowledgement.
    ///
    /// # Errors
    /// The key or the value has no encoding, or the record exceeds `message.max.bytes`.
    pub async fn send<K: Writable + ?Sized, V: Writable + ?Sized>(
        &self,
        topic: impl Into<Topic<K, V>>,
        key: &K,
        value: &V,
    ) -> Result<Delivery, Error> {
        self.send_record(topic, ProducerRecord::new(key, value)).await
    }

    /// Like [`send`](Self::send), with a partition, a timestamp or headers.
    ///
    /// # Errors
    /// The key or the value has no encoding, or the record exceeds `message.max.bytes`.
    pub async fn send_record<K: Writable + ?Sized, V: Writable + ?Sized>(
        &self,
        topic: impl Into<Topic<K, V>>,
        record: ProducerRecord<'_, K, V>,
    ) -> Result<Delivery, Error> {
        let (topic, mut key, mut value) = (topic.into(), Vec::new(), Vec::new());
        let (has_key, has_value) =
            (topic.encode_key(record.key, &mut key)?, topic.encode_value(record.value, &mut value)?);
        let headers = record.headers.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, Bytes::len));
        let size = key.len() + value.len() + headers.sum::<usize>();
        if size > self.record_bytes_max {
            let reason = format!("the record has {size} bytes, and message.max.bytes is {}", self.record_bytes_max);
            return Err(Error::rejected(ErrorCode::MessageTooLarge, topic.name(), Some(&reason)));
        }

        let bytes = (RECORD_BYTES + size).min(self.buffer_bytes as usize);
        let permit = Arc::clone(&self.buffer).acquire_many_owned(bytes as u32).await.expect("it is never closed");
        let record = OutgoingRecord {
            topic: topic.name().to_string().into(),
            partition: record.partition.map(PartitionIndex),
            timestamp: record.timestamp.or_else(|| topic.timestamp_of(record.key, record.value)).map(WallMs),
            key: has_key.then(|| key.into()),
            value: has_value.then(|| value.into()),
            headers: record.headers,
        };
        self.status.set_has_records(true);
        Ok(Delivery(self.submit(|reply| Request::Send(record, reply, permit))))
    }

    /// Waits for all records that were sent.
    ///
    /// # Errors
    /// The first that has failed since the last flush, whether or not its [`Delivery`] was awaited.
    pub async fn flush(&self) -> Result<(), Error> {
        self.ask(Request::Flush).await
    }

    /// Commits the transaction.
    ///
    /// # Errors
    /// [`Error::Aborted`] if one of its records has failed. After any other error the producer must be replaced.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::{Config, Producer};
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let config = Config::new("localhost:9092").set("transactional.id", "checkout-1");
    /// let producer = Producer::new(&config).await?;
    ///
    /// producer.send("orders", "ann", "tea").await?;
    /// producer.send("invoices", "ann", "2.50").await?;
    /// producer.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn commit(&self) -> Result<(), Error> {
        self.transact(TransactionStep::Commit(None), None).await
    }

    /// Commits the transaction together with a consumer's positions, so that each record is processed exactly once. The
    /// consumer needs a `group.id` and `enable.auto.commit=false`.
    ///
    /// Cancel-safe: the commit goes on, and the consumer's next record is the one that its outcome calls for.
    ///
    /// # Errors
    /// As for [`commit`](Self::commit). It is also aborted if the consumer has returned records of a partition that it no
    /// longer has, or for a transaction that was aborted. After an error the consumer returns to its last commit.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::{Config, Consumer, Error, Producer};
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let config = Config::new("localhost:9092")
    ///     .set("group.id", "labels")
    ///     .set("transactional.id", "labels-1")
    ///     .set("enable.auto.commit", false);
    /// let producer = Producer::new(&config).await?;
    /// let mut consumer = Consumer::new(&config)?;
    /// consumer.subscribe(&["orders"])?;
    ///
    /// loop {
    ///     let (customer, item): (String, String) = consumer.recv().await?.decode("orders")?;
    ///     producer.send("labels", &customer, &item.to_uppercase()).await?;
    ///     match producer.commit_with(&mut consumer).await {
    ///         // The record will be read again.
    ///         Err(Error::Aborted(reason)) => eprintln!("aborted: {reason}"),
    ///         outcome => outcome?,
    ///     }
    /// }
    /// # }
    /// ```
    pub async fn commit_with(&self, consumer: &mut Consumer) -> Result<(), Error> {
        self.transact_with(TransactionStep::Commit(None), consumer).await
    }

    /// Aborts the transaction. A consumer that has been in this producer's transactions returns to its last commit at its
    /// next poll, or else at its next [`commit_with`](Self::commit_with), which fails.
    ///
    /// # Errors
    /// The producer must be replaced.
    pub async fn abort(&self) -> Result<(), Error> {
        self.transact(TransactionStep::Abort, None).await
    }

    /// Aborts the transaction, and returns a consumer to its last commit.
    ///
    /// # Errors
    /// The consumer's keys do not fit [`commit_with`](Self::commit_with), or the producer must be replaced.
    pub async fn abort_with(&self, consumer: &mut Consumer) -> Result<(), Error> {
        self.transact_with(TransactionStep::Abort, consumer).await
    }

    async fn transact_with(&self, step: TransactionStep, consumer: &mut Consumer) -> Result<(), Error> {
        let input = consumer.transaction_input(&self.status).await?;
        let outcome = self.transact(step, Some(Box::new(input))).await;
        consumer.note_outcome_reported();
        outcome
    }

    async fn transact(&self, step: TransactionStep, input: Option<Box<TransactionInput>>) -> Result<(), Error> {
        self.status.set_has_records(false);
        if step == TransactionStep::Abort {
            self.status.note_abort();
        }
        self.ask(|reply| Request::Transact(step, input, reply)).await
    }

    async fn ask(&self, request: impl FnOnce(Reply<()>) -> Request) -> Result<(), Error> {
        self.submit(request).await.unwrap_or_else(|_| Err(ended()))
    }

    fn submit<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> oneshot::Receiver<Result<T, Error>> {
        let (reply, receiver) = oneshot::channel();
        // If the task has ended, the receiver says so.
        _ = self.requests.send(request(reply));
        receiver
    }
}

impl Future for Delivery {
    type Output = Result<RecordMetadata, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map(|outcome| outcome.unwrap_or_else(|_| Err(ended())))
    }
}

fn ended() -> Error {
    Error::Unavailable("the producer's runtime has shut down".to_owned())
}
