//! The typed consumer. A background task drives its session, so heartbeats go on while the application works.
//!
//! Every call changes the shared `state` at once and then only waits, so any of them can be cancelled.

mod commits;
mod driver;
mod membership;
mod partition;
mod positions;
mod settings;
mod state;
#[cfg(test)]
mod tests;
mod transaction;

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionIndex, TopicId};
use highwater_client_machine::{MemberError, OutOfRange, Position, TopicPartition, Topics};
use highwater_serdes::{Data, SerdeError, Topic};
use highwater_wire::ErrorCode;
use tokio::time::{Instant, timeout};

use self::commits::Response;
use self::driver::{Driver, Shared};
use self::settings::Settings;
use self::state::State;
pub(super) use self::transaction::{Outcome, TransactionInput};
use super::aborts::TransactionStatus;
use super::{Config, Error};

/// Reads records, alone or as a member of a group. It is also an endless [`Stream`](futures_core::Stream) of them.
///
/// With a `group.id` and `enable.auto.commit`, the default, it commits the records that earlier calls of
/// [`recv`](Self::recv) have returned: every `auto.commit.interval.ms`, before a partition moves, and on
/// [`close`](Self::close). Each is then processed at least once. `auto.offset.reset` is `earliest` unless it is set.
///
/// It leaves its group when it is dropped, and while it is not polled for `max.poll.interval.ms`. All calls are
/// cancel-safe.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Config, Consumer};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let mut consumer = Consumer::new(&Config::new("localhost:9092").set("group.id", "billing"))?;
/// consumer.subscribe(&["orders"])?;
///
/// for _ in 0..100 {
///     let (customer, item): (String, String) = consumer.recv().await?.decode("orders")?;
///     println!("{customer} orders {item}");
/// }
/// consumer.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Consumer {
    shared: Arc<Shared>,
    call_timeout: Duration,
}

/// A record that was read.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Consumer, Topic};
/// # async fn example(consumer: &mut Consumer) -> Result<(), Box<dyn std::error::Error>> {
/// let prices = Topic::<String, Option<i64>>::new("prices");
/// let message = consumer.recv().await?;
/// match message.decode(&prices)? {
///     (item, Some(cents)) => println!("{item} costs {cents}"),
///     (item, None) => println!("{item} was deleted at offset {}", message.offset),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The bytes of its key.
    pub key: Option<Bytes>,
    /// The bytes of its value.
    pub value: Option<Bytes>,
    /// Its headers.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Its offset means nothing in a later topic of the same name.
    pub(super) topic_id: Option<TopicId>,
}

/// A record, or a change of the consumer's partitions, each of which is a topic and a number.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Consumer, ConsumerEvent};
/// # async fn example(consumer: &mut Consumer) -> Result<(), Box<dyn std::error::Error>> {
/// loop {
///     match consumer.next_event().await? {
///         ConsumerEvent::Message(message) => println!("{:?}", message.value),
///         ConsumerEvent::Revoking(_) => consumer.commit().await?,
///         ConsumerEvent::Lost(partitions) => eprintln!("lost {partitions:?}"),
///         _ => {}
///     }
/// }
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConsumerEvent {
    /// A record.
    Message(Message),
    /// The group has added these partitions. None of their records was returned yet, so a seek decides the first.
    Assigned(Vec<(String, i32)>),
    /// These partitions are given up at the next poll. Until then the consumer can commit for them.
    Revoking(Vec<(String, i32)>),
    /// These partitions may have other owners already, so nothing can be committed for them.
    Lost(Vec<(String, i32)>),
    /// With `enable.partition.eof`: all records that a partition has at present were returned.
    EndOfPartition {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// Its end offset.
        offset: i64,
    },
}

/// A place in a partition.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Config, Consumer, SeekTo};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// // Reading chosen partitions needs no group.
/// let mut consumer = Consumer::new(&Config::new("localhost:9092"))?;
/// consumer.seek("orders", 0, SeekTo::Beginning)?;
/// consumer.seek("orders", 1, SeekTo::Timestamp(1_700_000_000_000))?;
/// let message = consumer.recv().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeekTo {
    /// The oldest record.
    Beginning,
    /// The next record that is written.
    End,
    /// This offset.
    Offset(i64),
    /// The first record with at least this timestamp, in milliseconds since the Unix epoch; the end if there is none.
    Timestamp(i64),
    /// The group's committed offset, or without one as `auto.offset.reset` says.
    Committed,
}

impl Message {
    /// Its key and value, in the formats of a topic.
    ///
    /// # Errors
    /// One of them is not of its format.
    pub fn decode<K: Data, V: Data>(&self, topic: impl Into<Topic<K, V>>) -> Result<(K, V), SerdeError> {
        let topic = topic.into();
        Ok((topic.decode_key(self.key.as_deref())?, topic.decode_value(self.value.as_deref())?))
    }
}

impl Consumer {
    /// Creates a consumer, which needs a Tokio runtime. It connects when it subscribes or is assigned a partition.
    ///
    /// # Errors
    /// A key is invalid.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let config = config.translated()?;
        let (mut client, connector) = config.resolve()?;
        let call_timeout = client.call_timeout;
        let reset = std::mem::replace(&mut client.consumer.out_of_range, OutOfRange::Fail);

        let shared = Shared::new(State::new(Settings::parse(&config, reset)?, Instant::now()));
        tokio::spawn(Driver::new(Arc::clone(&shared), client, connector).run());
        Ok(Self { shared, call_timeout })
    }

    /// Joins the group of `group.id`, which shares the partitions of these topics.
    ///
    /// # Errors
    /// There is no `group.id`, it has subscribed already, or a name is a pattern of librdkafka.
    pub fn subscribe(&mut self, topics: &[&str]) -> Result<(), Error> {
        if let Some(pattern) = topics.iter().find(|topic| topic.starts_with('^')) {
            return Err(Error::Config(format!("{pattern} is not a topic name: use subscribe_matching for a pattern")));
        }
        let topics = Topics::Named(topics.iter().map(|topic| (*topic).to_owned()).collect());
        self.shared.update(|state| state.subscribe(topics, Instant::now()))
    }

    /// Like [`subscribe`](Self::subscribe), for all present and future topics whose name passes a test.
    ///
    /// # Errors
    /// There is no `group.id`, or it has subscribed already.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::Consumer;
    /// # async fn example(consumer: &mut Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// consumer.subscribe_matching(|topic| topic.starts_with("orders-"))?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn subscribe_matching(&mut self, test: impl Fn(&str) -> bool + Send + Sync + 'static) -> Result<(), Error> {
        self.shared.update(|state| state.subscribe(Topics::Matching(Arc::new(test)), Instant::now()))
    }

    /// Reads a partition from an offset on, or with `None` as `auto.offset.reset` says. It is a [`seek`](Self::seek) that
    /// logs its error.
    pub fn assign(&mut self, topic: &str, partition: i32, offset: Option<i64>) {
        let resets_to_end = self.shared.lock().settings.reset == Some(Position::Latest);
        let reset = if resets_to_end { SeekTo::End } else { SeekTo::Beginning };
        if let Err(error) = self.seek(topic, partition, offset.map_or(reset, SeekTo::Offset)) {
            log::warn!("cannot seek: {error}");
        }
    }

    /// Reads a partition from a place on, whether or not it was read before. A partition of a subscribed topic must be the
    /// member's own; before the first assignment, the seek waits for that.
    ///
    /// # Errors
    /// The partition is another member's, or [`SeekTo::Committed`] lacks a `group.id`.
    pub fn seek(&mut self, topic: &str, partition: i32, to: SeekTo) -> Result<(), Error> {
        self.shared.update(|state| state.seek(named(topic, partition), to))
    }

    /// Returns no records of a partition until [`resume`](Self::resume), across seeks and rebalances. A member must still
    /// be polled.
    pub fn pause(&mut self, topic: &str, partition: i32) {
        self.shared.update(|state| state.pause(&named(topic, partition)));
    }

    /// Goes on with a paused partition, after the last record that was returned.
    pub fn resume(&mut self, topic: &str, partition: i32) {
        self.shared.update(|state| state.resume(named(topic, partition)));
    }

    /// The partitions that the consumer has, in order.
    pub fn assignment(&self) -> Vec<(String, i32)> {
        self.shared.lock().partitions.keys().map(pair).collect()
    }

    /// The offset at which a partition goes on. `None` while it is looked up, and for a partition that is not assigned.
    pub fn position(&self, topic: &str, partition: i32) -> Option<i64> {
        Some(self.shared.lock().partitions.get(&named(topic, partition))?.position?.0)
    }

    /// Waits for the next record.
    ///
    /// # Errors
    /// * No broker could be reached yet, or a partition does not exist. The consumer keeps trying.
    /// * A partition cannot be read. It stops until a seek.
    /// * The group rejects the member, which is then no longer subscribed.
    pub async fn recv(&mut self) -> Result<Message, Error> {
        poll_fn(|context| self.poll_message(context)).await
    }

    /// Like [`recv`](Self::recv), and also returns the changes of the assignment.
    ///
    /// # Errors
    /// As for [`recv`](Self::recv).
    pub async fn next_event(&mut self) -> Result<ConsumerEvent, Error> {
        poll_fn(|context| self.poll_event(context)).await
    }

    /// With `enable.auto.offset.store=false`: marks a record and all before it as processed, for the next commit.
    ///
    /// # Errors
    /// That key is not set, the consumer no longer has the partition, or the record's topic was deleted.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::{Config, Consumer, Message};
    /// # async fn example(config: Config) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn save(_: &Message) -> std::io::Result<()> { Ok(()) }
    /// let mut consumer = Consumer::new(&config.set("enable.auto.offset.store", false))?;
    /// consumer.subscribe(&["orders"])?;
    ///
    /// loop {
    ///     let message = consumer.recv().await?;
    ///     save(&message).await?;
    ///     consumer.store_offset(&message)?;
    /// }
    /// # }
    /// ```
    pub fn store_offset(&mut self, message: &Message) -> Result<(), Error> {
        let name = named(&message.topic, message.partition);
        self.shared.update(|state| state.store_offset(&name, Offset(message.offset).advanced(1), message.topic_id))
    }

    /// Commits the positions of the consumer's partitions, or with `enable.auto.offset.store=false` the stored offsets.
    ///
    /// # Errors
    /// The group may not have stored them. The next commit tries them again. Without a `group.id`, this does nothing.
    pub async fn commit(&mut self) -> Result<(), Error> {
        if self.shared.lock().settings.group.is_none() {
            return Ok(());
        }
        self.wait_for_positions().await?;
        let response = self.shared.update(|state| state.prepare_commit().map(|()| state.commit_stored()))?;
        receive(response).await
    }

    /// Commits chosen offsets: each is a topic, a partition and its first unprocessed offset. Positions stay as they are.
    ///
    /// # Errors
    /// There is no `group.id`, a partition is not this member's, or the group may not have stored them.
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_client::Consumer;
    /// # async fn example(consumer: &mut Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// // Partition 0 is processed up to and including offset 41.
    /// consumer.commit_offsets(&[("orders", 0, 42)]).await?;
    /// assert_eq!(consumer.committed("orders", 0).await?, Some(42));
    /// # Ok(())
    /// # }
    /// ```
    pub async fn commit_offsets(&mut self, offsets: &[(&str, i32, i64)]) -> Result<(), Error> {
        let offsets =
            offsets.iter().map(|(topic, partition, offset)| (named(topic, *partition), Offset(*offset))).collect();
        let response = self.shared.update(|state| state.commit_chosen(offsets, None))?;
        receive(response).await
    }

    /// Commits the offset after a record.
    ///
    /// # Errors
    /// As for [`commit_offsets`](Self::commit_offsets), and if the record's topic was deleted.
    pub async fn commit_message(&mut self, message: &Message) -> Result<(), Error> {
        let offsets = [(named(&message.topic, message.partition), Offset(message.offset).advanced(1))].into();
        let response = self.shared.update(|state| state.commit_chosen(offsets, message.topic_id))?;
        receive(response).await
    }

    /// The group's committed offset of a partition, if it has one.
    ///
    /// # Errors
    /// There is no `group.id`, or no response within `default.api.timeout.ms`.
    pub async fn committed(&mut self, topic: &str, partition: i32) -> Result<Option<i64>, Error> {
        let response = self.shared.update(|state| state.fetch_committed(named(topic, partition)))?;
        Ok(receive(response).await?.into_values().next().map(|offset| offset.0))
    }

    /// Commits if `enable.auto.commit` is on, and leaves the group, so that its partitions move at once. Those of a static
    /// member wait for its successor until the session expires.
    ///
    /// # Errors
    /// One of the two has failed.
    pub async fn close(self) -> Result<(), Error> {
        let committed = self.commit_before_close().await;
        let left = receive(self.shared.update(State::close)).await;
        committed.and(left)
    }

    /// What the consumer has returned since its last commit, for a producer that ends its transaction.
    pub(super) async fn transaction_input(
        &mut self,
        producer: &Arc<TransactionStatus>,
    ) -> Result<TransactionInput, Error> {
        self.wait_for_positions().await?;
        TransactionInput::new(&self.shared, producer)
    }

    /// Notes that the application has got the outcome of the last transaction.
    pub(super) fn note_outcome_reported(&mut self) {
        self.shared.lock().transactions.has_unreported_failure = false;
    }

    /// Waits for the outcome of a cancelled `commit_with`, and for the offsets of seeks.
    async fn wait_for_positions(&self) -> Result<(), Error> {
        self.wait_while(|state| state.transactions.is_ending).await?;
        let sought = timeout(self.call_timeout, self.wait_while(State::has_pending_seek)).await;
        sought.map_err(|_| Error::Unavailable("no leader has returned the offset of a seek in time".to_owned()))?
    }

    async fn wait_while(&self, test: fn(&State) -> bool) -> Result<(), Error> {
        poll_fn(|context| self.shared.poll(context, |state| (!test(state)).then_some(Ok(())))).await
    }

    async fn commit_before_close(&self) -> Result<(), Error> {
        if self.shared.lock().settings.auto_commit_interval.is_none() {
            return Ok(());
        }
        match self.shared.update(State::commit_stored).await.map_err(|_| ended())? {
            Ok(()) if self.shared.lock().membership.has_unseen_loss => Err(member_error(MemberError::NotCommitted)),
            // The topic was deleted, or the consumer only reads beside the members of its group.
            Err(MemberError::Refused(
                code @ (ErrorCode::UnknownTopicId | ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownMemberId),
            )) => {
                log::warn!("cannot commit offsets: {code}");
                Ok(())
            }
            outcome => outcome.map_err(member_error),
        }
    }

    fn poll_event(&self, context: &Context<'_>) -> Poll<Result<ConsumerEvent, Error>> {
        self.shared.poll(context, |state| state.poll(Instant::now()))
    }

    fn poll_message(&self, context: &Context<'_>) -> Poll<Result<Message, Error>> {
        loop {
            if let ConsumerEvent::Message(message) = ready!(self.poll_event(context))? {
                return Poll::Ready(Ok(message));
            }
        }
    }
}

impl futures_core::Stream for Consumer {
    type Item = Result<Message, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_message(context).map(Some)
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.update(State::handle_drop);
    }
}

async fn receive<T>(response: Response<T>) -> Result<T, Error> {
    response.await.map_err(|_| ended())?.map_err(member_error)
}

fn named(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(partition))
}

fn pair(name: &TopicPartition) -> (String, i32) {
    (name.topic.clone(), name.index.0)
}

fn not_assigned(name: &TopicPartition) -> Error {
    Error::NotAssigned { topic: name.topic.clone(), partition: name.index.0 }
}

pub(super) fn ended() -> Error {
    Error::Unavailable("the consumer's runtime has shut down".to_owned())
}

fn member_error(error: MemberError) -> Error {
    match error {
        MemberError::Refused(code) => Error::rejected(code, "the consumer's group", None),
        error => Error::Unavailable(error.to_string()),
    }
}
