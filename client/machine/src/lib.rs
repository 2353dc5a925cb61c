//! A sans-IO Kafka client: producer, consumer, group member and admin client over one set of connections.
//!
//! It is driven like the broker. Every input goes to [`Client::handle`], effects and completions are collected in an
//! [`Outbox`], and [`Client::poll_timeout`] returns when the next [`Input::Timeout`] is due. The driver splits received
//! bytes into frames with [`FrameReader`](highwater_base::frame::FrameReader) and performs the effects in order.
//!
//! Invariants, asserted by [`Client::check`]:
//! * Every `Produce`, `Transact` and `Call` ends in exactly one completion, in bounded time.
//! * A completion reports success, definite failure or an unknown outcome. A possible success is never reported as a
//!   definite failure.
//! * A client is a function of its configuration, its seed and its inputs.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod answer;
mod authentication;
mod boundary;
mod calls;
mod config;
mod connection;
mod consumer;
mod member;
mod metadata;
mod network;
mod partitioner;
mod producer;
mod purpose;
mod random;
mod transaction;
mod wake;

pub use highwater_base::Address;
use highwater_base::ids::BrokerId;
use highwater_base::time::{Instant, Now};
pub use highwater_security::sasl::Login;
pub use highwater_wire::Isolation;
use highwater_wire::{ActAsRequest, ErrorCode};

pub use self::answer::Answer;
pub use self::boundary::{
    Command, Completion, ConsumeError, Effect, Input, NewRecord, Outbox, PeerInput, Position, ProduceError,
    ProduceErrorReason, Produced, TopicPartition,
};
use self::calls::Calls;
pub use self::calls::{CallError, Target};
pub use self::config::{Acks, ClientConfig, ConsumerConfig, OutOfRange, ProducerConfig, TransactionalConfig};
pub use self::connection::Unsupported;
use self::consumer::Consumer;
pub use self::consumer::decode::{Decoded, decode as decode_fetched};
use self::member::Member;
pub use self::member::MemberError;
use self::metadata::Metadata;
pub use self::network::{Arrival, Network, NetworkConfig};
pub use self::partitioner::partition_of_key;
use self::producer::Producer;
use self::purpose::Purpose;
use self::transaction::Transactions;
pub use self::transaction::{GroupOffsets, TransactionError, TransactionStep};
pub use self::wake::Wake;

/// One client of a cluster.
#[derive(Debug)]
pub struct Client {
    network: Network<Purpose>,
    metadata: Metadata,
    producer: Producer,
    consumer: Consumer,
    member: Member,
    transactions: Option<Transactions>,
    calls: Calls,
    wake_at: Option<Instant>,
}

impl Client {
    /// Creates a client. It connects when it receives its first command.
    ///
    /// # Panics
    /// If idempotence is asked for without `acks=all`, or transactions without idempotence.
    pub fn new(config: &ClientConfig) -> Self {
        Self {
            network: Network::new(config.into()),
            metadata: Metadata::new(config),
            producer: Producer::new(config),
            consumer: Consumer::new(config),
            member: Member::new(config),
            transactions: Transactions::new(config),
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

    /// Handles one input and adds its effects to `out`. Never fails.
    pub fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) {
        let mut told = out.completions.len();
        let mut has_work = self.take(now, input, out);
        // A transaction must see failed records before its next step, which may in turn fail more records.
        loop {
            if has_work {
                self.drive(now.mono, out);
            }
            let Some(transactions) = &mut self.transactions else { return };
            transactions.note_records(&out.completions[told..]);
            told = out.completions.len();
            let mut wake = Wake::new(now.mono);
            has_work = transactions.maybe_send(
                now.mono,
                &mut self.producer,
                &mut self.metadata,
                &mut self.network,
                &mut wake,
                out,
            );
            if !has_work {
                self.metadata.maybe_send(now.mono, &mut self.network, &mut wake, out);
                self.network.wake(&mut wake);
                self.wake_at = self.wake_at.into_iter().chain(wake.earliest()).min();
                return;
            }
        }
    }

    /// Handles many commands, and checks only once for requests to send.
    pub fn handle_commands(&mut self, now: Now, commands: impl IntoIterator<Item = Command>, out: &mut Outbox) {
        let told = out.completions.len();
        commands.into_iter().for_each(|command| _ = self.on_command(now, command, out));
        self.transactions.iter_mut().for_each(|transactions| transactions.note_records(&out.completions[told..]));
        self.handle(now, Input::Timeout, out);
    }

    /// Stops or resumes fetching, while the client stays in its group. Fetches in flight still deliver their records.
    pub fn pause_fetching(&mut self, now: Now, is_paused: bool, out: &mut Outbox) {
        self.consumer.is_paused = is_paused;
        self.handle(now, Input::Timeout, out);
    }

    /// Returns whether there may be something to send now.
    fn take(&mut self, now: Now, input: Input, out: &mut Outbox) -> bool {
        let arrival = match input {
            Input::Connected(connection) => {
                self.network.on_connected(now.mono, connection, out);
                None
            }
            Input::Frame(connection, frame) => self.network.on_frame(now.mono, connection, frame, out),
            Input::Progress(connection) => {
                self.network.on_progress(now.mono, connection);
                None
            }
            Input::Disconnected(connection, reason) => self.network.on_disconnected(now.mono, connection, &reason, out),
            Input::Command(command) => return self.on_command(now, command, out),
            Input::Timeout => None,
        };
        if let Some(arrival) = arrival {
            self.on_arrival(now.mono, arrival, out);
        }
        true
    }

    /// When [`Input::Timeout`] is due next; `None` if only another input can bring work.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.wake_at
    }

    /// Bytes of produced records that are not acknowledged yet. Compare it with
    /// [`buffer_bytes_max`](ProducerConfig::buffer_bytes_max) before producing more.
    pub fn buffered_bytes(&self) -> usize {
        self.producer.buffered_bytes()
    }

    /// The brokers in the latest metadata.
    pub fn brokers(&self) -> impl Iterator<Item = (BrokerId, &Address)> {
        self.metadata.brokers().iter().map(|(broker, address)| (*broker, address))
    }

    /// An empty [`GroupOffsets`] with this client's group, member id and generation; `None` if it is in no group.
    pub fn group_offsets(&self) -> Option<GroupOffsets> {
        self.member.group_offsets()
    }

    /// Asserts the invariants of every part.
    pub fn check(&self) {
        self.network.check();
        self.producer.check();
        self.consumer.check();
        self.member.check();
    }

    /// Returns whether there may be something to send now.
    fn on_command(&mut self, now: Now, command: Command, out: &mut Outbox) -> bool {
        match command {
            Command::Produce { id, .. } if self.transactions.as_ref().is_some_and(|it| !it.takes_records()) => {
                let reason = ProduceErrorReason::Refused {
                    code: ErrorCode::InvalidTxnState,
                    message: "no transaction is open".to_owned(),
                };
                out.completions
                    .push(Completion::Produced { id, outcome: Err(ProduceError { reason, maybe_written: false }) });
            }
            Command::Transact(step) => match &mut self.transactions {
                Some(transactions) => transactions.begin_step(now.mono, step, out),
                None => transaction::refuse("the client has no transactional id", out),
            },
            Command::Produce { id, record } => return self.producer.add(now, id, record, &mut self.metadata, out),
            Command::Assign { partition, from } => self.consumer.assign(partition, from, out),
            Command::Unassign(partition) => self.consumer.unassign(&partition),
            Command::Join { group, topics, from } => self.member.join(group, topics, from),
            Command::Advance { partition, next } => self.member.advance(&partition, next),
            Command::Release => self.member.release(),
            Command::Leave => self.member.leave(&mut self.consumer, out),
            Command::Call { id, target, request } => self.calls.add(now.mono, id, target, *request, out),
        }
        true
    }

    fn on_arrival(&mut self, now: Instant, arrival: Arrival<Purpose>, out: &mut Outbox) {
        match arrival {
            Arrival::Answered(purpose, answer) => self.on_answer(now, purpose, answer, out),
            Arrival::Lost { broker, purposes, reason, was_ready } => {
                // The broker is unreachable, so its partitions may have new leaders.
                if broker.is_some() && !was_ready {
                    self.metadata.refresh();
                    self.transactions.iter_mut().for_each(Transactions::forget_coordinators);
                }
                for purpose in purposes {
                    self.on_lost(now, purpose, &reason, out);
                }
            }
        }
    }

    fn on_answer(&mut self, now: Instant, purpose: Purpose, answer: Answer, out: &mut Outbox) {
        match purpose {
            Purpose::Metadata => {
                self.metadata.on_answer(now, &answer);
                for lost in self.network.set_brokers(now, self.metadata.brokers(), out) {
                    self.on_arrival(now, lost, out);
                }
            }
            Purpose::InitProducerId => self.producer.on_identity(now, &answer, out),
            Purpose::Produce(sent) => self.producer.on_answer(now, &sent, &answer, &mut self.metadata, out),
            Purpose::ListOffsets(partitions) => {
                self.consumer.on_offsets(now, &partitions, &answer, &mut self.metadata, out)
            }
            Purpose::Fetch(broker) => self.consumer.on_fetched(now, broker, &answer, &mut self.metadata, out),
            Purpose::Member => self.member.on_answer(now, &answer, &mut self.consumer, out),
            Purpose::Transaction => {
                self.transactions.iter_mut().for_each(|it| it.on_answer(now, &answer, &mut self.producer, out))
            }
            Purpose::Call(id) => self.calls.on_answer(id, answer, out),
        }
    }

    fn on_lost(&mut self, now: Instant, purpose: Purpose, reason: &str, out: &mut Outbox) {
        match purpose {
            Purpose::Metadata => self.metadata.on_lost(now),
            Purpose::InitProducerId => self.producer.on_identity_lost(now),
            Purpose::Produce(sent) => self.producer.on_lost(now, &sent, reason, &mut self.metadata, out),
            Purpose::ListOffsets(partitions) => self.consumer.on_offsets_lost(now, &partitions, &mut self.metadata),
            Purpose::Fetch(broker) => self.consumer.on_fetch_lost(now, broker, &mut self.metadata),
            Purpose::Member => self.member.on_lost(now, reason),
            Purpose::Transaction => self.transactions.iter_mut().for_each(|it| it.on_lost(now, reason)),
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
        self.producer.maybe_send(now, &mut self.metadata, &mut self.network, &mut wake, out);
        let (consumer, metadata) = (&mut self.consumer, &mut self.metadata);
        self.member.maybe_send(now, consumer, metadata, &mut self.network, &mut wake, out);
        self.consumer.maybe_send(now, &mut self.metadata, &mut self.network, &mut wake, out);
        // Last, because the other parts determine which metadata is missing.
        self.metadata.maybe_send(now, &mut self.network, &mut wake, out);
        self.network.wake(&mut wake);
        self.wake_at = wake.earliest();
    }
}

/// Parses an error code. Codes that Kafka 4.3 does not define become unknown errors.
fn error_of(code: i16) -> Option<ErrorCode> {
    (code != 0).then(|| ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError))
}

#[cfg(test)]
mod tests;
