//! A sans-IO Kafka client: producer, consumer, group member and admin client over one set of connections.
//!
//! It is driven like the broker. Every input goes to [`Client::handle`], effects and events are collected in an
//! [`Outbox`], and [`Client::poll_timeout`] returns when the next [`Input::Timeout`] is due. The driver splits received
//! bytes into frames with [`FrameReader`](highwater_base::frame::FrameReader) and performs the effects in order. The
//! application requests [`Operation`]s and receives [`Event`]s.
//!
//! Invariants, asserted by [`Client::check`]:
//! * Every `Produce`, `Transact` and `Call` ends in exactly one event, in bounded time.
//! * That event reports success, definite failure or an unknown outcome. A possible success is never reported as a
//!   definite failure.
//! * A client is a function of its configuration, its seed and its inputs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod admin;
mod answer;
mod authentication;
mod auto_commit;
mod boundary;
mod calls;
mod config;
mod connection;
mod consumer;
mod event;
mod member;
mod metadata;
mod network;
mod operation;
mod packed;
mod partitioner;
mod producer;
mod purpose;
mod random;
pub mod restore;
mod share;
mod transaction;
mod wake;
mod writer;

pub use highwater_base::Address;
use highwater_base::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use highwater_base::time::{Instant, Now};
pub use highwater_security::sasl::Login;
pub use highwater_wire::Isolation;
use highwater_wire::{ActAsRequest, ErrorCode, ShareGroupHeartbeatRequest};

use self::admin::error_of;
pub use self::answer::Answer;
pub use self::auto_commit::AutoCommit;
pub use self::boundary::{
    ConsumeError, Effect, Input, Outbox, PeerInput, Position, ProduceError, ProduceErrorReason, Produced,
    TopicPartition,
};
use self::calls::Calls;
pub use self::calls::{CallError, Target};
pub use self::config::{
    Acks, ClientConfig, ConsumerConfig, NEW_PARTITION_WAIT, OutOfRange, ProducerConfig, TransactionalConfig,
};
pub use self::connection::Unsupported;
use self::consumer::Consumer;
pub use self::consumer::decode::{Decoded, decode as decode_fetched};
pub use self::event::Event;
pub use self::member::{Assignor, MemberError};
use self::member::{Context, Member};
use self::metadata::Metadata;
use self::network::Lane;
pub use self::network::{Arrival, BOOTSTRAP_ATTEMPT_DELAY, Network, NetworkConfig};
pub use self::operation::{GroupConfig, Operation, OutgoingRecord, ProducerHandle, Topics};
#[doc(hidden)]
pub use self::packed::{PackedRecord, PackedRecords};
pub use self::partitioner::{Partitioner, partition_of_key};
use self::purpose::Purpose;
use self::share::Share;
pub use self::share::{
    AcknowledgedRange, Acknowledgement, AcquiredRecord, RecordLock, ShareConfig, ShareError, ShareEvent, ShareOperation,
};
pub use self::transaction::{GroupOffsets, TransactionError, TransactionStep};
pub use self::wake::Wake;
use self::writer::{Writer, Writers};

/// One client of a cluster.
///
/// # Examples
/// ```
/// # use highwater_base::ids::CommandId;
/// # use highwater_base::time::Now;
/// # use highwater_client_machine::{Address, Client, ClientConfig, Effect, Input, Operation, Outbox};
/// # use highwater_client_machine::{OutgoingRecord, ProducerConfig, ProducerHandle};
/// let broker = Address { host: "localhost".to_owned(), port: 9092 };
/// let mut client = Client::new(&ClientConfig::new(vec![broker]));
/// let mut out = Outbox::default();
/// let now = Now::default();
///
/// let producer = ProducerHandle(1);
/// let record = OutgoingRecord { topic: "orders".into(), value: Some("tea".into()), ..OutgoingRecord::default() };
/// let add = Operation::AddProducer { producer, config: ProducerConfig::default() };
/// client.operate(now, [add, Operation::ProduceRecord { producer, id: CommandId(1), record }], &mut out);
/// let Some(Effect::Connect { connection, .. }) = out.effects.pop() else { panic!("it connects first") };
///
/// // The driver opens the socket and reports that. The client then has a request for it to send.
/// client.handle(now, Input::Connected(connection), &mut out);
/// assert!(matches!(out.effects[0], Effect::Send { .. }));
/// assert!(client.poll_timeout().is_some());
/// ```
#[derive(Debug)]
pub struct Client {
    network: Network<Purpose>,
    metadata: Metadata,
    writers: Writers,
    consumer: Consumer,
    member: Member,
    share: Share,
    calls: Calls,
    wake_at: Option<Instant>,
}

impl Client {
    /// Creates a client. It connects when an operation needs a broker.
    pub fn new(config: &ClientConfig) -> Self {
        let mut network = Network::new(config.into());
        network.forward_for(&config.forwarded_for);
        Self {
            network,
            metadata: Metadata::new(config),
            writers: Writers::new(config),
            consumer: Consumer::new(config),
            member: Member::new(config),
            share: Share::new(config),
            calls: Calls::new(config),
            wake_at: None,
        }
    }

    /// Creates a client that connects as a node of a Highwater cluster, and has the ACLs and quotas of `user`.
    pub fn acting_as(config: &ClientConfig, user: ActAsRequest) -> Self {
        let mut client = Self::new(config);
        client.network.act_as(user);
        client
    }

    /// Handles one input, and adds its effects and events to `out`.
    ///
    /// # Panics
    /// If a client that is in a group joins another, or if a producer's handle or the id of a pending operation is used
    /// twice. If a producer asks for idempotence without `acks=all`, or for transactions without idempotence.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        self.take(now, input, out);
        self.drive(now.mono, out);
    }

    /// Like [`handle`](Self::handle) for many operations, but checks only once for requests to send.
    pub fn operate(&mut self, now: Now, operations: impl IntoIterator<Item = Operation>, out: &mut Outbox) {
        for operation in operations {
            self.on_operation(now, operation, out);
        }
        self.drive(now.mono, out);
    }

    /// Leaves decompression to a driver that budgets its memory.
    ///
    /// Each record of an [`Event::Fetched`] then stands for one visible batch. Its value is the batch as it was
    /// fetched, with an unverified checksum, and its offset is the first that is to be read of the batch.
    #[doc(hidden)]
    pub fn deliver_whole_batches(&mut self) {
        self.consumer.decode = consumer::decode::split;
    }

    /// When [`Input::Timeout`] is due next; `None` if only another input can bring work.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.wake_at
    }

    /// Bytes of a producer's records that are not acknowledged yet. Compare it with
    /// [`buffer_bytes_max`](ProducerConfig::buffer_bytes_max) before producing more.
    pub fn buffered_bytes(&self, producer: ProducerHandle) -> usize {
        self.writers.get(producer).map_or(0, Writer::buffered_bytes)
    }

    /// After an [`Event::Transacted`] with an error: the first code with which a coordinator rejected a request of that
    /// transaction, or `None` if it failed otherwise.
    pub fn transaction_rejection(&self, producer: ProducerHandle) -> Option<ErrorCode> {
        self.writers.get(producer)?.transaction_rejection()
    }

    /// The offsets between an assigned partition's position and its high watermark, including those behind an open
    /// transaction. `None` before the first fetch response, and after a failed fetch.
    pub fn lag(&self, partition: &TopicPartition) -> Option<u64> {
        self.consumer.lag(partition)
    }

    /// A topic's id in the cached metadata, which fetches and produce requests use; `None` if it is unknown.
    pub fn topic_id(&self, topic: &str) -> Option<TopicId> {
        self.metadata.topic_id(topic)
    }

    /// A topic's number of partitions in the same metadata.
    pub fn partition_count(&self, topic: &str) -> Option<usize> {
        self.metadata.partition_count(topic)?.ok()
    }

    /// The offset from which an assigned partition is fetched next; `None` while it is looked up.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.consumer.position(partition)
    }

    /// The id of the topic that an assigned partition's position belongs to, if it is known.
    pub fn position_topic_id(&self, partition: &TopicPartition) -> Option<TopicId> {
        self.consumer.topic_id(partition)
    }

    /// A partition's leader epoch in the cached metadata.
    pub fn leader_epoch(&self, topic: &str, index: PartitionIndex) -> Option<LeaderEpoch> {
        self.metadata.leader_epoch(topic, index)
    }

    /// The leader epoch to store with an assigned partition's position, for [`Operation::SetPositionEpoch`].
    pub fn position_epoch(&self, partition: &TopicPartition) -> Option<LeaderEpoch> {
        self.consumer.position_epoch(partition)
    }

    /// After an [`Event::ConsumeFailed`]: where a [`restore`] or an unclean election has ended the log, if the
    /// position was beyond that. After a restore, an `Assign` of a later offset fails again, unless an `Unassign` precedes it.
    pub fn restored_end(&self, partition: &TopicPartition) -> Option<Offset> {
        self.consumer.restored_end(partition)
    }

    /// The assigned partitions whose last fetch has failed with an error that the client retries.
    pub fn fetch_errors(&self) -> impl Iterator<Item = (&TopicPartition, highwater_wire::ErrorCode)> {
        self.consumer.fetch_errors()
    }

    /// The brokers in the latest metadata.
    pub fn brokers(&self) -> impl Iterator<Item = (BrokerId, &Address)> {
        self.metadata.brokers().iter().map(|(broker, address)| (*broker, address))
    }

    /// An empty [`GroupOffsets`] with this client's group, member id and generation; `None` without a generation.
    pub fn group_offsets(&self) -> Option<GroupOffsets> {
        self.member.group_offsets()
    }

    /// After an [`Operation::Join`] or a `Subscribe`: the group's coordinator, if it is known.
    pub fn coordinator(&self) -> Option<BrokerId> {
        self.member.coordinator()
    }

    /// The share group's coordinator and the request that removes this member, for a driver that cannot go on.
    #[doc(hidden)]
    pub fn share_leave_request(&self) -> Option<(BrokerId, ShareGroupHeartbeatRequest)> {
        self.share.leave_request()
    }

    /// Asserts the invariants of every part.
    pub fn check(&self) {
        self.network.check();
        self.writers.check();
        self.consumer.check();
        self.member.check();
        self.share.check();
    }

    /// The group member, and the other parts that it works with.
    fn member<'a>(&'a mut self, now: Instant, out: &'a mut Outbox) -> (&'a mut Member, Context<'a>) {
        let Self { member, consumer, metadata, network, .. } = self;
        (member, Context { now, consumer, metadata, network, out })
    }

    /// The share consumer, and the other parts that it works with.
    fn share<'a>(&'a mut self, now: Instant, out: &'a mut Outbox) -> (&'a mut Share, share::Context<'a>) {
        let Self { share, metadata, network, .. } = self;
        (share, share::Context { now, metadata, network, out })
    }

    fn take(&mut self, now: Now, input: Input, out: &mut Outbox) {
        let arrival = match input {
            Input::Connected(connection) => return self.network.on_connected(now.mono, connection, out),
            Input::Frame(connection, frame) => self.network.on_frame(now.mono, connection, frame, out),
            Input::Progress(connection) => return self.network.on_progress(now.mono, connection),
            Input::Disconnected(connection, reason) => self.network.on_disconnected(now.mono, connection, &reason, out),
            Input::Operation(operation) => return self.on_operation(now, operation, out),
            Input::Timeout => return,
        };
        if let Some(arrival) = arrival {
            self.on_arrival(now.mono, arrival, out);
        }
    }

    fn on_operation(&mut self, now: Now, operation: Operation, out: &mut Outbox) {
        if matches!(
            operation,
            Operation::AddProducer { .. } | Operation::Join { .. } | Operation::Subscribe { .. } | Operation::Attach(_)
        ) {
            // Otherwise their requests would wait behind long polls.
            self.consumer.lane = Lane::Fetch;
        }
        let (member, mut context) = self.member(now.mono, out);
        match operation {
            Operation::Call { id, target, request } => self.calls.add(now.mono, id, target, *request, out),
            Operation::AddProducer { producer, config } => self.writers.add(producer, config),
            Operation::RemoveProducer(producer) => self.writers.remove(producer),
            Operation::ReportOffsets(producer) => {
                if let Some(writer) = self.writers.get_mut(producer) {
                    writer.reports_offsets = true;
                }
            }
            Operation::Produce { producer, id, records } => match self.writers.get_mut(producer) {
                Some(writer) => {
                    writer.produce_all(now, id, records, &mut self.metadata);
                    writer.report(out);
                }
                None => out.events.push(Event::Produced { id, outcome: Err(writer::no_producer()) }),
            },
            Operation::ProducePacked { producer, id, records } => match self.writers.get_mut(producer) {
                Some(writer) => {
                    writer.produce_packed(now, id, records, &mut self.metadata);
                    writer.report(out);
                }
                None => out.events.push(Event::Produced { id, outcome: Err(writer::no_producer()) }),
            },
            Operation::ProduceRecord { producer, id, record } => match self.writers.get_mut(producer) {
                Some(writer) => {
                    writer.produce(now, id, record, &mut self.metadata);
                    writer.report(out);
                }
                None => out.events.push(Event::RecordProduced { id, outcome: Err(writer::no_producer()) }),
            },
            Operation::Transact { producer, step } => match self.writers.get_mut(producer) {
                Some(writer) => writer.transact(now.mono, step, out),
                None => {
                    let outcome = transaction::refusal("there is no such producer");
                    out.events.push(Event::Transacted { producer, outcome });
                }
            },
            Operation::CommitTransaction { producer, offsets, metadata } => {
                if let Some(writer) = self.writers.get_mut(producer) {
                    writer.annotate(metadata);
                }
                let step = TransactionStep::Commit(Some(offsets));
                self.on_operation(now, Operation::Transact { producer, step }, out);
            }
            // The application has yet to see the event that took the partition away.
            Operation::Assign { partition, .. } if member.has_given_up(&partition) => {}
            Operation::Assign { partition, from } => {
                self.metadata.forget_absence(&partition);
                self.consumer.assign(partition, from, out);
            }
            Operation::Unassign(partition) => self.consumer.unassign(&partition),
            Operation::SetPositionEpoch(partition, epoch) => self.consumer.set_position_epoch(&partition, epoch),
            Operation::Pause(partitions) => self.consumer.pause(partitions),
            Operation::Resume(partitions) => self.consumer.resume(&partitions),
            Operation::SuspendFetching(is_paused) => self.consumer.is_paused = is_paused,
            Operation::AllowFetch => self.consumer.allow_fetch(),
            Operation::LimitFetchWait(limit) => self.consumer.wait_limit = limit,
            Operation::Join { group, protocol_type, protocol_name, metadata } => {
                member.join(group, protocol_type, protocol_name, metadata);
            }
            Operation::Rejoin { metadata } => member.rejoin(metadata),
            Operation::Sync { generation, assignments } => member.sync(generation, assignments),
            Operation::Subscribe { group, topics } => member.subscribe(group, topics),
            Operation::Release => member.release(),
            Operation::CommitOffsets { id, offsets } => member.commit(id, offsets, None, &mut context),
            Operation::CommitOffsetsById { id, offsets, topic_ids } => {
                member.commit(id, offsets, Some(topic_ids), &mut context)
            }
            Operation::FetchOffsets { id, partitions } => member.fetch_offsets(id, partitions, &mut context),
            Operation::Attach(group) => member.attach(group),
            Operation::Leave => member.leave(&mut context),
            Operation::Share(operation) => {
                let (share, mut context) = self.share(now.mono, out);
                share.handle_operation(now, operation, &mut context);
            }
        }
    }

    fn on_arrival(&mut self, now: Instant, arrival: Arrival<Purpose>, out: &mut Outbox) {
        match arrival {
            Arrival::Answered(purpose, answer) => self.on_answer(now, purpose, answer, out),
            Arrival::Lost { broker, purposes, reason, was_ready } => {
                // The broker is unreachable, so its partitions may have new leaders.
                if let Some(broker) = broker.filter(|_| !was_ready) {
                    self.metadata.refresh();
                    self.writers.iter_mut().for_each(Writer::forget_coordinators);
                    self.member.on_unreachable(broker, &reason);
                    self.share.handle_unreachable(broker);
                }
                for purpose in purposes {
                    self.on_lost(now, purpose, &reason, out);
                }
            }
        }
    }

    fn on_answer(&mut self, now: Instant, purpose: Purpose, answer: Answer, out: &mut Outbox) {
        match purpose {
            Purpose::Metadata(refresh) => {
                self.metadata.on_answer(now, refresh, &answer);
                self.writers.iter_mut().for_each(|writer| writer.on_metadata(&self.metadata));
                self.member.on_metadata(&self.metadata);
                self.share.handle_metadata(&mut self.metadata);
                for lost in self.network.set_brokers(now, self.metadata.brokers(), out) {
                    if let Arrival::Lost { purposes, .. } = &lost {
                        self.calls.redirect_reads(purposes);
                    }
                    self.on_arrival(now, lost, out);
                }
            }
            Purpose::Topics(ticket) => self.member.on_topics(now, ticket, Some(&answer)),
            Purpose::Producer(handle, purpose) => {
                if let Some(writer) = self.writers.get_mut(handle) {
                    writer.on_answer(now, purpose, &answer, &mut self.metadata, out);
                    writer.report(out);
                }
            }
            Purpose::ListOffsets(partitions) => {
                self.consumer.on_offsets(now, &partitions, &answer, &mut self.metadata, out)
            }
            Purpose::Validate(asked) => self.consumer.on_validated(now, asked, Some(&answer), &mut self.metadata, out),
            Purpose::Fetch(broker) => self.consumer.on_fetched(now, broker, &answer, &mut self.metadata, out),
            Purpose::Member(ticket) => {
                let (member, mut context) = self.member(now, out);
                member.on_answer(ticket, &answer, &mut context);
            }
            Purpose::Share(ticket) => {
                let (share, mut context) = self.share(now, out);
                share.handle_response(ticket, Ok(&answer), &mut context);
            }
            Purpose::Call(id) => self.calls.on_answer(id, answer, out),
        }
    }

    fn on_lost(&mut self, now: Instant, purpose: Purpose, reason: &str, out: &mut Outbox) {
        match purpose {
            Purpose::Metadata(refresh) => self.metadata.on_lost(now, refresh),
            Purpose::Topics(ticket) => self.member.on_topics(now, ticket, None),
            Purpose::Producer(handle, purpose) => {
                if let Some(writer) = self.writers.get_mut(handle) {
                    writer.on_lost(now, purpose, reason, &mut self.metadata);
                    writer.report(out);
                }
            }
            Purpose::ListOffsets(partitions) => self.consumer.on_offsets_lost(now, &partitions, &mut self.metadata),
            Purpose::Validate(asked) => self.consumer.on_validated(now, asked, None, &mut self.metadata, out),
            Purpose::Fetch(broker) => self.consumer.on_fetch_lost(now, broker, &mut self.metadata),
            Purpose::Member(ticket) => self.member.on_lost(now, ticket, reason),
            Purpose::Share(ticket) => {
                let (share, mut context) = self.share(now, out);
                share.handle_response(ticket, Err(reason), &mut context);
            }
            Purpose::Call(id) => self.calls.on_lost(id, reason, out),
        }
    }

    /// Expires timeouts, sends all that can be sent, and computes the next deadline.
    fn drive(&mut self, now: Instant, out: &mut Outbox) {
        for lost in self.network.expire(now, out) {
            self.on_arrival(now, lost, out);
        }
        self.network.forget_wishes();
        let mut wake = Wake::new(now);
        self.calls.maybe_send(now, &mut self.metadata, &mut self.network, &mut wake, out);
        let (member, mut context) = self.member(now, out);
        member.maybe_send(&mut wake, &mut context);
        self.writers.maybe_send(now, &mut self.metadata, &mut self.network, &mut wake, out);
        self.consumer.maybe_send(now, &mut self.metadata, &mut self.network, &mut wake, out);
        let (share, mut context) = self.share(now, out);
        share.maybe_send(&mut wake, &mut context);
        // Last, because the other parts determine which metadata is missing.
        self.metadata.maybe_send(now, &mut self.network, &mut wake, out);
        self.network.wake(&mut wake);
        self.wake_at = wake.earliest();
    }
}

#[cfg(test)]
mod tests;
