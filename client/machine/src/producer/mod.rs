//! The producer: batches records, sends each batch to its partition's leader, and retries until it is acknowledged,
//! rejected or expired.
//!
//! Invariants:
//! * The batches of a partition are written in the order in which their records came.
//! * Every record is settled exactly once, and `maybe_written` is false only if no attempt can have been
//!   written.
//! * With idempotence, a batch that may have been written is only ever repeated with the same sequence.
//!
//! Sources: KIP-98 (idempotence), KIP-360 (raising the epoch after an unknown outcome), KIP-480 (sticky partitions),
//! KIP-126 (splitting a batch that the broker finds too large).

mod partition;
mod partition_count;
mod records;
mod request;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::Included;
use std::ops::Range;
use std::sync::Arc;

use highwater_base::ids::{BrokerId, CommandId, PartitionIndex, Producer as Identity, ProducerEpoch, ProducerId};
use highwater_base::limits::TOPIC_NAME_BYTES_MAX;
use highwater_base::time::{Instant, Now};
use highwater_wire::init_producer_id::InitProducerIdRequest;
use highwater_wire::produce::ProduceRequest;
use highwater_wire::records::Record;
use highwater_wire::{AnyRequest, ErrorCode};

use self::partition::PartitionQueue;
use self::records::{Pending, PendingList, record_size};
use self::topic::TopicQueue;
use super::answer::Answer;
use super::boundary::{Outbox, ProduceError, ProduceErrorReason, Produced, TopicPartition, is_topic_name};
use super::config::{Acks, ClientConfig, ProducerConfig};
use super::error_of;
use super::event::Event;
use super::metadata::{Metadata, may_pass};
use super::network::{Backoff, Network};
use super::operation::{OutgoingRecord, ProducerHandle};
use super::packed::{PackedRecord, PackedRecords};
use super::purpose::{ProducerPurpose, Purpose, SentBatch};
use super::random::Random;
use super::wake::Wake;
use crate::admin::transactions;

/// The last version of Produce that does not add its partitions to its transaction.
const UNADDING_VERSION: i16 = 11;

/// The outcome of records of one command that are adjacent in a batch.
#[derive(Debug)]
pub(super) struct Settled {
    pub id: CommandId,
    pub count: usize,
    /// The topic and the position of the first record.
    pub outcome: Result<(Arc<str>, Produced), ProduceError>,
}

#[derive(Debug)]
enum IdentityState {
    /// Not idempotent.
    NotNeeded,
    Wanted {
        retry_at: Instant,
        failures: u32,
    },
    Asked {
        failures: u32,
    },
    Known(Identity),
    /// The transaction coordinator has not assigned one yet.
    Awaited,
}

#[derive(Debug)]
pub(super) struct Producer {
    handle: ProducerHandle,
    /// Outcomes that the owner has yet to report.
    pub settled: Vec<Settled>,
    config: ProducerConfig,
    create_topics: bool,
    random: Random,
    backoff: Backoff,
    identity: IdentityState,
    topics: BTreeMap<Arc<str>, TopicQueue>,
    buffered_bytes: usize,
    next_batch: u64,
    /// The partitions that its transaction has, where they must be added before they are written to.
    added: Option<BTreeSet<TopicPartition>>,
    /// The partition that did not fit into the last request to a broker. The next request starts there, so that none
    /// starves.
    left_out: BTreeMap<BrokerId, TopicPartition>,
}

impl Producer {
    pub fn new(config: &ClientConfig, handle: ProducerHandle) -> Self {
        let idempotent = config.producer.idempotent;
        assert!(!idempotent || config.producer.acks == Acks::All, "only acks=all tells a retry from a loss");
        Self {
            handle,
            settled: Vec::new(),
            config: config.producer.clone(),
            create_topics: config.create_topics,
            random: Random::new(config.seed),
            backoff: Backoff::new(config, 3),
            identity: if config.producer.transactional.is_some() {
                assert!(idempotent, "transactions rest on sequences");
                IdentityState::Awaited
            } else if idempotent {
                IdentityState::Wanted { retry_at: Instant::default(), failures: 0 }
            } else {
                IdentityState::NotNeeded
            },
            topics: BTreeMap::new(),
            buffered_bytes: 0,
            next_batch: 0,
            added: None,
            left_out: BTreeMap::new(),
        }
    }

    /// Bytes of records that are not acknowledged yet.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Takes a record.
    pub fn add(&mut self, now: Now, id: CommandId, record: OutgoingRecord, metadata: &mut Metadata) {
        let OutgoingRecord { topic, partition, timestamp, key, value, headers } = record;
        if !is_topic_name(&topic) {
            return self.refuse(id, 1, invalid_topic());
        }
        let timestamp = timestamp.unwrap_or(now.wall).0;
        let pending = Pending::new(id, now.mono, Record { offset: 0, timestamp, key, value, headers });
        if self.buffered_bytes + pending.size > self.config.buffer_bytes_max {
            return self.refuse(id, 1, ProduceErrorReason::BufferFull);
        }
        self.buffered_bytes += pending.size;
        self.watch(&topic, metadata);
        self.enqueue(&topic, partition, pending);
    }

    /// Takes all of these records, or none.
    pub fn add_all(&mut self, now: Now, id: CommandId, records: Vec<OutgoingRecord>, metadata: &mut Metadata) {
        if !records.iter().all(|record| is_topic_name(&record.topic)) {
            return self.refuse(id, records.len(), invalid_topic());
        }
        let size = records.iter().map(|record| record_size(PackedRecord::from(record).parts)).sum();
        if !self.admit(size) {
            return self.refuse(id, records.len(), ProduceErrorReason::BufferFull);
        }
        let mut watched: Option<Arc<str>> = None;
        for OutgoingRecord { topic, partition, timestamp, key, value, headers } in records {
            if watched.as_ref() != Some(&topic) {
                self.watch(&topic, metadata);
                self.queue_mut(&topic).apply_metadata(&topic, metadata);
            }
            let timestamp = timestamp.unwrap_or(now.wall).0;
            let pending = Pending::new(id, now.mono, Record { offset: 0, timestamp, key, value, headers });
            self.enqueue(&topic, partition, pending);
            watched = Some(topic);
        }
    }

    /// Like [`add_all`](Self::add_all).
    pub fn add_packed(&mut self, now: Now, id: CommandId, mut records: PackedRecords, metadata: &mut Metadata) {
        if !records.topic_runs().all(|(topic, _)| is_topic_name(topic)) {
            return self.refuse(id, records.len(), invalid_topic());
        }
        let size = (0..records.len()).map(|index| record_size(records.at(index).parts)).sum();
        if !self.admit(size) {
            return self.refuse(id, records.len(), ProduceErrorReason::BufferFull);
        }

        records.trim();
        let list = Arc::new(PendingList { id, created_at: now, records });
        for (topic, indexes) in list.records.topic_runs() {
            self.watch(topic, metadata);
            self.queue_mut(topic).apply_metadata(topic, metadata);
            self.enqueue_listed(topic, &list, indexes);
        }
    }

    /// Fails records that were not taken.
    pub fn refuse(&mut self, id: CommandId, count: usize, reason: ProduceErrorReason) {
        self.settled.push(Settled { id, count, outcome: Err(ProduceError { reason, maybe_written: false }) });
    }

    pub fn maybe_send(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) {
        self.place_waiting(now, metadata, network, wake);
        self.fail_removed_partitions();
        self.expire(now, network, wake);
        if self.topics.values().all(|topic| topic.partitions.iter().all(PartitionQueue::is_empty)) {
            return;
        }
        self.maybe_ask_identity(now, network, wake, out);
        if matches!(self.identity, IdentityState::NotNeeded | IdentityState::Known(_)) {
            while self.send_round(now, metadata, network, wake, out) {}
        }
    }

    /// Writes its next transaction as `identity`.
    pub fn begin_transaction(&mut self, identity: Identity, adds_partitions: bool) {
        (self.identity, self.added) = (IdentityState::Known(identity), (!adds_partitions).then(BTreeSet::new));
    }

    /// The partitions with records that wait to be added to the transaction.
    pub fn unadded(&self) -> Vec<TopicPartition> {
        let Some(added) = &self.added else { return Vec::new() };
        let waiting = self.topics.iter().flat_map(|(name, topic)| {
            let waiting = topic.partitions.iter().enumerate().filter(|(_, queue)| !queue.is_empty());
            waiting.map(move |(index, _)| TopicPartition::new(&**name, partition_index(index)))
        });
        waiting.filter(|partition| !added.contains(partition)).collect()
    }

    /// Whether any partition is known to have been added.
    pub fn has_added(&self) -> bool {
        self.added.as_ref().is_some_and(|added| !added.is_empty())
    }

    /// The transaction has these partitions now.
    pub fn note_added(&mut self, partitions: Vec<TopicPartition>) {
        self.added.get_or_insert_default().extend(partitions);
    }

    pub fn on_identity(&mut self, now: Instant, answer: &Answer) {
        let IdentityState::Asked { failures } = self.identity else { return };
        let response = answer.decode::<InitProducerIdRequest>();
        match response.map(|response| (error_of(response.error_code), response)) {
            Ok((None, response)) => {
                let (id, epoch) = (ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch));
                self.identity = IdentityState::Known(Identity { id, epoch });
            }
            Ok((Some(code), _)) if !code.retriable() => {
                self.fail_all(&ProduceErrorReason::Refused { code, message: "no producer id".to_owned() });
                self.identity = self.wanted_identity(now, failures);
            }
            Ok((Some(_), _)) | Err(_) => self.identity = self.wanted_identity(now, failures),
        }
    }

    pub fn on_identity_lost(&mut self, now: Instant) {
        if let IdentityState::Asked { failures } = self.identity {
            self.identity = self.wanted_identity(now, failures);
        }
    }

    /// Handles the response to a produce request.
    pub fn on_answer(
        &mut self,
        now: Instant,
        sent: &[SentBatch],
        answer: &Answer,
        metadata: &mut Metadata,
        out: &mut Outbox,
    ) {
        let Ok(response) = answer.decode::<ProduceRequest>() else {
            return self.on_lost(now, sent, "malformed response to Produce", metadata);
        };
        out.events.extend(request::parts(&response).map(Event::Timed));
        for batch in sent {
            match request::find_result(&response, batch) {
                Some(result) => {
                    let retried = self.with_partition(&batch.partition, |queue, context, out| {
                        queue.on_result(now, batch.batch, &result, context, out)
                    });
                    if retried {
                        metadata.refresh();
                    }
                }
                None => self.on_lost(now, std::slice::from_ref(batch), "the response omits the partition", metadata),
            }
        }
        self.maybe_raise_epoch();
    }

    /// Handles the loss of the connection during a produce request, whose outcome is unknown.
    pub fn on_lost(&mut self, now: Instant, sent: &[SentBatch], reason: &str, metadata: &mut Metadata) {
        metadata.refresh();
        for batch in sent {
            self.with_partition(&batch.partition, |queue, context, out| {
                queue.on_lost(now, batch.batch, reason, context, out)
            });
        }
        self.maybe_raise_epoch();
    }

    /// Asserts the invariants.
    pub fn check(&self) {
        let mut buffered = 0;
        for topic in self.topics.values() {
            buffered += topic.unplaced.iter().map(|(_, pending)| pending.size).sum::<usize>();
            for queue in &topic.partitions {
                queue.check();
                buffered += queue.size();
            }
        }
        assert_eq!(buffered, self.buffered_bytes, "every waiting record is counted once");
    }

    /// Counts the size of a command's records, if the buffer has room for them or is empty.
    fn admit(&mut self, size: usize) -> bool {
        let has_room = self.buffered_bytes == 0 || self.buffered_bytes + size <= self.config.buffer_bytes_max;
        if has_room {
            self.buffered_bytes += size;
        }
        has_room
    }

    fn watch(&mut self, topic: &str, metadata: &mut Metadata) {
        metadata.watch(topic, self.create_topics);
        if !self.topics.contains_key(topic) {
            self.topics.insert(topic.into(), TopicQueue::default());
        }
    }

    fn queue_mut(&mut self, topic: &str) -> &mut TopicQueue {
        self.topics.get_mut(topic).expect("topics are never forgotten")
    }

    /// Puts a record into its partition's queue, or lets it wait for metadata.
    fn enqueue(&mut self, topic: &str, wish: Option<PartitionIndex>, pending: Pending) {
        let queue = self.topics.get_mut(topic).expect("a record is placed in a known topic");
        if queue.partition_count() == 0 || !queue.unplaced.is_empty() || queue.lacks(wish) {
            return queue.unplaced.push_back((wish, pending));
        }
        let placed = queue.place(wish, pending, &self.config, &mut self.random, &mut self.next_batch);
        if let Err((id, size, reason)) = placed {
            self.buffered_bytes -= size;
            self.refuse(id, 1, reason);
        }
    }

    /// Enqueues records of a list that have one topic. Those whose partition is not settled yet are copied.
    fn enqueue_listed(&mut self, topic: &str, list: &Arc<PendingList>, indexes: Range<usize>) {
        let mut queues = self.topics.get_mut(topic).expect("a record is placed in a known topic");
        for index in indexes {
            let record = list.records.at(index);
            if let Some(queue) = queues.ready_queue(record.partition) {
                queue.push_listed(list, index, record_size(record.parts), &self.config, &mut self.next_batch);
            } else {
                self.enqueue(topic, record.partition, list.unpack(index));
                queues = self.topics.get_mut(topic).expect("topics are never forgotten");
            }
        }
    }

    /// Partitions or expires the records that waited for metadata.
    fn place_waiting(&mut self, now: Instant, metadata: &mut Metadata, network: &Network<Purpose>, wake: &mut Wake) {
        let out = &mut self.settled;
        for (name, queue) in &mut self.topics {
            let count = metadata.partition_count(name);
            queue.apply_metadata(name, metadata);
            match count {
                Some(Ok(_)) => {
                    while let Some((wish, pending)) = queue.unplaced.pop_front() {
                        let wait = self.config.new_partition_wait.min(self.config.delivery_timeout);
                        let deadline = pending.created_at + wait;
                        if queue.lacks(wish) && deadline > now {
                            queue.unplaced.push_front((wish, pending));
                            metadata.refresh();
                            wake.at(deadline);
                            break;
                        }
                        let placed = queue.place(wish, pending, &self.config, &mut self.random, &mut self.next_batch);
                        if let Err((id, size, reason)) = placed {
                            self.buffered_bytes -= size;
                            fail(id, reason, out);
                        }
                    }
                }
                Some(Err(code)) if !may_pass(code) && code != ErrorCode::UnknownTopicOrPartition => {
                    let reason = ProduceErrorReason::Refused { code, message: String::new() };
                    self.buffered_bytes -= queue.fail_unplaced(usize::MAX, &reason, out);
                }
                Some(Err(_)) | None => {
                    let deadline = |pending: &Pending| pending.created_at + self.config.delivery_timeout;
                    let expired = queue.unplaced.iter().take_while(|(_, pending)| deadline(pending) <= now).count();
                    let last = match count {
                        Some(Err(code)) => format!("{code} for topic {name}"),
                        Some(Ok(_)) | None => network.last_failure().unwrap_or("no metadata").to_owned(),
                    };
                    self.buffered_bytes -= queue.fail_unplaced(expired, &ProduceErrorReason::TimedOut { last }, out);
                    queue.unplaced.front().iter().for_each(|(_, pending)| wake.at(deadline(pending)));
                    if queue.has_records() {
                        metadata.await_topic(name);
                        // The topic may be created by somebody else meanwhile.
                        metadata.watch(name, self.create_topics);
                        metadata.refresh();
                    }
                }
            }
        }
    }

    /// Fails the batches that wait for partitions which a recreated topic lacks. Moving their records to other
    /// partitions could put them behind later records with the same key.
    fn fail_removed_partitions(&mut self) {
        let mut removed = Vec::new();
        for (name, topic) in &self.topics {
            for (index, queue) in topic.partitions.iter().enumerate().skip(topic.partition_count()) {
                if !queue.is_empty() {
                    removed.push(TopicPartition::new(&**name, partition_index(index)));
                }
            }
        }

        for partition in removed {
            // Callers treat `NoSuchPartition` as permanent, but these records can succeed if they are sent again.
            let last = format!("the topic was created again without partition {}", partition.index);
            let reason = ProduceErrorReason::TimedOut { last };
            self.with_partition(&partition, |queue, context, out| queue.fail_queued(&reason, context, out));
        }
    }

    fn expire(&mut self, now: Instant, network: &Network<Purpose>, wake: &mut Wake) {
        let last = network.last_failure().unwrap_or("no response from the partition's leader");
        for topic in self.topics.values_mut() {
            for queue in &mut topic.partitions {
                self.buffered_bytes -= queue.fail_misplaced(&mut self.settled);
                self.buffered_bytes -= queue.expire(now, &self.config, last, wake, &mut self.settled);
            }
        }
        self.maybe_raise_epoch();
    }

    fn maybe_ask_identity(&mut self, now: Instant, network: &mut Network<Purpose>, wake: &mut Wake, out: &mut Outbox) {
        let IdentityState::Wanted { retry_at, failures } = self.identity else { return };
        if retry_at > now {
            return wake.at(retry_at);
        }
        let Some(connection) = network.any_ready(now, out) else { return };
        let request: AnyRequest = transactions::init_producer(None, i32::MAX).into();
        match connection.version_for(request.key()) {
            Ok(version) => {
                connection
                    .send(now, &request, version, Purpose::Producer(self.handle, ProducerPurpose::InitProducerId), out)
                    .expect("every version can say this");
                self.identity = IdentityState::Asked { failures };
            }
            Err(unsupported) => self.fail_all(&ProduceErrorReason::Unsupported(unsupported.to_string())),
        }
    }

    /// Sends one request to every leader that something is due for; returns whether anything was sent.
    fn send_round(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        network: &mut Network<Purpose>,
        wake: &mut Wake,
        out: &mut Outbox,
    ) -> bool {
        let mut sent = false;
        for (broker, partitions) in self.due(now, metadata, wake) {
            let Some(connection) = network.ready(now, broker, out) else { continue };
            match connection.version_for(highwater_wire::ApiKey::Produce) {
                Ok(version) => {
                    let version = if self.added.is_some() { version.min(UNADDING_VERSION) } else { version };
                    let batches = self.take_batches(broker, &partitions, metadata);
                    request::send(now, self.handle, version, &batches, &self.config, connection, out);
                    sent = true;
                }
                Err(unsupported) => {
                    let reason = ProduceErrorReason::Unsupported(unsupported.to_string());
                    for partition in &partitions {
                        self.with_partition(partition, |queue, context, out| queue.fail_queued(&reason, context, out));
                    }
                }
            }
        }
        sent
    }

    /// The partitions whose next batch can be sent now, by leader.
    fn due(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        wake: &mut Wake,
    ) -> BTreeMap<BrokerId, Vec<TopicPartition>> {
        let identity = self.known_identity();
        let mut due: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
        for (name, topic) in &mut self.topics {
            for (index, queue) in topic.partitions.iter_mut().enumerate() {
                queue.maybe_adopt(identity);
                if !queue.is_due(now, &self.config, wake) {
                    continue;
                }
                let partition = TopicPartition::new(name.as_ref(), partition_index(index));
                if self.added.as_ref().is_some_and(|added| !added.contains(&partition)) {
                    continue;
                }
                match metadata.leader(&partition) {
                    Some(leader) => {
                        metadata.want_broker(leader.broker);
                        due.entry(leader.broker).or_default().push(partition);
                    }
                    None => metadata.refresh(),
                }
            }
        }
        due
    }

    /// One request's batches of these sorted partitions, sorted too.
    fn take_batches(
        &mut self,
        broker: BrokerId,
        partitions: &[TopicPartition],
        metadata: &Metadata,
    ) -> Vec<request::Outgoing> {
        let mut batches = Vec::new();
        let mut size = 0;
        let first = self.left_out.remove(&broker).map_or(0, |first| partitions.partition_point(|due| *due < first));
        for partition in partitions[first..].iter().chain(&partitions[..first]) {
            let config = &self.config;
            let queue = self
                .topics
                .get_mut(partition.topic.as_str())
                .and_then(|topic| topic.partitions.get_mut(partition.index.0 as usize));
            let queue = queue.expect("what is due is in a queue");
            let Some((batch, bytes)) = queue.take_next(config, size) else {
                self.left_out.insert(broker, partition.clone());
                break;
            };
            size += bytes.len();
            let topic_id = metadata.leader(partition).expect("what is due has a leader").topic_id;
            batches
                .push(request::Outgoing { sent: SentBatch { partition: partition.clone(), topic_id, batch }, bytes });
        }
        batches.sort_by(|a, b| a.sent.partition.cmp(&b.sent.partition));
        batches
    }

    /// Completes batches that were sent with `acks=0`.
    pub fn complete_unanswered(&mut self, sent: &[SentBatch]) {
        for SentBatch { partition, batch, .. } in sent {
            self.with_partition(partition, |queue, context, out| queue.complete_unanswered(*batch, context, out));
        }
    }

    fn with_partition<T>(
        &mut self,
        partition: &TopicPartition,
        change: impl FnOnce(&mut PartitionQueue, &mut partition::Context<'_>, &mut Vec<Settled>) -> T,
    ) -> T {
        let name = partition.topic.as_str();
        let found = self.topics.range_mut::<str, _>((Included(name), Included(name))).next();
        let (name, topic) = found.expect("topics are never forgotten");
        let queue = topic.partitions.get_mut(partition.index.0 as usize).expect("partitions are never forgotten");
        let mut context = partition::Context {
            topic: name,
            index: partition.index,
            config: &self.config,
            backoff: &mut self.backoff,
            buffered_bytes: &mut self.buffered_bytes,
            next_batch: &mut self.next_batch,
        };
        change(queue, &mut context, &mut self.settled)
    }

    fn known_identity(&self) -> Option<Identity> {
        match self.identity {
            IdentityState::Known(identity) => Some(identity),
            IdentityState::NotNeeded
            | IdentityState::Wanted { .. }
            | IdentityState::Asked { .. }
            | IdentityState::Awaited => None,
        }
    }

    /// After an unknown outcome no sequence is certain to be the next one: a new epoch counts from 0 again.
    fn maybe_raise_epoch(&mut self) {
        let IdentityState::Known(identity) = self.identity else { return };
        let queues = || self.topics.values().flat_map(|topic| &topic.partitions);
        if self.config.transactional.is_some() || !queues().any(|queue| queue.needs_new_identity(identity)) {
            return;
        }
        self.identity = match identity.epoch.0.checked_add(1).filter(|epoch| *epoch < i16::MAX) {
            Some(epoch) => IdentityState::Known(Identity { epoch: ProducerEpoch(epoch), ..identity }),
            None => IdentityState::Wanted { retry_at: Instant::default(), failures: 0 },
        };
    }

    fn wanted_identity(&mut self, now: Instant, failures: u32) -> IdentityState {
        let failures = failures.saturating_add(1);
        IdentityState::Wanted { retry_at: now + self.backoff.after(failures), failures }
    }

    /// Fails everything that is not in flight.
    pub fn fail_all(&mut self, reason: &ProduceErrorReason) {
        for topic in self.topics.values_mut() {
            self.buffered_bytes -= topic.fail_unplaced(usize::MAX, reason, &mut self.settled);
        }
        let names: Vec<(Arc<str>, usize)> =
            self.topics.iter().map(|(name, topic)| (name.clone(), topic.partitions.len())).collect();
        for (name, count) in names {
            for index in 0..count {
                let partition = TopicPartition::new(name.as_ref(), partition_index(index));
                self.with_partition(&partition, |queue, context, out| queue.fail_queued(reason, context, out));
            }
        }
    }
}

fn partition_index(index: usize) -> PartitionIndex {
    PartitionIndex(i32::try_from(index).expect("partitions are numbered by i32"))
}

fn invalid_topic() -> ProduceErrorReason {
    let message = format!("a topic name must have 1 to {TOPIC_NAME_BYTES_MAX} characters");
    ProduceErrorReason::Refused { code: ErrorCode::InvalidTopicException, message }
}

fn fail(id: CommandId, reason: ProduceErrorReason, out: &mut Vec<Settled>) {
    out.push(Settled { id, count: 1, outcome: Err(ProduceError { reason, maybe_written: false }) });
}
