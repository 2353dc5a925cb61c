//! A producer.
//!
//! With idempotence it keeps each partition's batches in order and retries each until the outcome is known. Without, it
//! sends each batch once, and the outcome of an unanswered one is unknown.
//!
//! As librdkafka does, it concludes from an acknowledgement that the earlier batches are in the log too. It checks that by
//! retrying them: each must be acknowledged as a duplicate.
//!
//! It pipelines across a change of leader, as Java does. Like librdkafka, it waits for the responses of a broker that did
//! not lead before it turns to another, and with an old version of Produce it sends one partition in each request.
//!
//! During a burst it does not think: it keeps its connections as full as it may, until it has sent the whole burst.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use highwater_core::planted::{self, Bug};
use highwater_wire::produce::{PartitionProduceData, PartitionProduceResponse, TopicProduceData};
use highwater_wire::records::{BatchBuilder, Codecs};
use highwater_wire::{AnyResponse, ErrorCode, InitProducerIdRequest, ProduceRequest, ProduceResponse, Records, Uuid};

use super::leaders::Leaders;
use super::link::REDIAL_AFTER;
use super::links::Links;
use super::{Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::notes::Noted;
use crate::options::{ProducerOptions, ZSTD_VERSION};
use crate::oracle::Place;
use crate::records::{RecordId, Sent};
use crate::report::PRODUCED;
use crate::rng::{Concern, Stream};

/// A simulated producer, with or without idempotence.
#[derive(Debug)]
pub struct Producer {
    options: ProducerOptions,
    codecs: Codecs,
    writer: usize,
    rng: Stream,
    links: Links<About>,
    leaders: Leaders,
    /// The producer id and epoch, once they are known.
    identity: Option<(i64, i16)>,
    queues: BTreeMap<Place, Queue>,
    batches_left: u32,
    healed: bool,
}

/// The context of a request.
#[derive(Debug)]
enum About {
    Identity,
    /// The batches that it carried, by their numbers.
    Produce(Vec<(Place, u64)>),
}

/// The batches of one partition whose outcome is not known yet, in order.
#[derive(Debug, Default)]
struct Queue {
    batches: VecDeque<Batch>,
    batches_made: u64,
    next_sequence: i32,
    /// The partition's era when the first of them was created.
    era: u32,
    /// The base offsets of acknowledged batches, by batch number.
    acked_at: BTreeMap<u64, i64>,
    /// How many are on their way.
    in_flight: usize,
    /// Whether one on its way has failed: the others must come back before it is sent again.
    rewinds: bool,
}

#[derive(Debug)]
struct Batch {
    number: u64,
    bytes: Bytes,
    ids: Vec<RecordId>,
    era: u32,
    /// Whether it is on its way.
    sent: bool,
    /// When it was sent last.
    sent_at: SimTime,
    /// The broker that led then.
    leader: Option<usize>,
    /// The broker to which it was sent.
    sent_to: Option<usize>,
    /// Whether it is invalid and must be rejected.
    bad: bool,
    noted: Noted,
}

/// How many batches of one producer and partition may be on their way: a broker remembers as many (KIP-98).
const IN_FLIGHT_MAX: usize = 5;

/// The first version of Produce in which an idempotent producer pipelines requests for several partitions.
const SEVERAL_PARTITIONS_VERSION: i16 = 8;

/// How long something that was abandoned may stay under way.
const ABANDONED_FOR: Duration = Duration::from_millis(300);

/// The request timeout once all faults are healed.
const PATIENCE_AFTER_HEAL: Duration = Duration::from_secs(30);

impl Producer {
    /// A producer that has sent nothing. Client 1 is the first of them.
    pub fn new(number: usize, seed: u64, brokers: usize, options: ProducerOptions) -> Self {
        let name = format!("producer {number}");
        Self {
            writer: number - 1,
            rng: Stream::new(seed, Concern::Client, number as u64),
            leaders: Leaders::new(&name, number, seed, brokers),
            links: Links::new(name),
            identity: None,
            queues: BTreeMap::new(),
            batches_left: options.batches,
            healed: false,
            options,
            codecs: Codecs::default(),
        }
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        let think = self.options.think.pick(&mut self.rng);
        if self.awaits_burst(context) {
            return;
        }
        if !self.is_done() {
            context.wake_after(think);
        }
        let patience = if self.healed { PATIENCE_AFTER_HEAL } else { self.options.timeout };
        let abandon = self.options.abandons.then_some(ABANDONED_FOR);
        let lost = self.links.lose_patience(patience, abandon, context);
        if !lost.is_empty() {
            if self.options.bursts.is_some() {
                context.oracle.note_instability(|| format!("a request of {} times out", self.links.name()));
            }
            return lost.into_iter().for_each(|(_, lost)| self.lost(lost, context));
        }
        self.work(context);
    }

    /// Begins the bursts that are due. Returns whether the producer is idle, and then sleeps until the next one.
    fn awaits_burst(&mut self, context: &mut Context<'_>) -> bool {
        let Some(bursts) = &mut self.options.bursts else { return false };
        let due = bursts.starts.extract_if(.., |start| *start <= context.now).count();
        self.batches_left += due as u32 * bursts.batches;

        let next = bursts.starts.first().copied();
        if let Some(start) = next {
            context.wake_after(start.since(context.now));
        }
        self.batches_left == 0 && self.is_settled()
    }

    /// Whether it has no batch or request left whose outcome it waits for.
    fn is_settled(&self) -> bool {
        self.queues.values().all(|queue| queue.batches.is_empty()) && self.links.in_flight() == 0
    }

    /// Whether it has more batches to create. Only a burst continues after the heal.
    fn has_more(&self) -> bool {
        self.batches_left > 0 && (!self.healed || self.options.bursts.is_some())
    }

    /// Takes one step, or during a burst as many as make progress.
    fn work(&mut self, context: &mut Context<'_>) {
        loop {
            let before = (self.batches_left, self.links.in_flight());
            self.step(context);
            if self.options.bursts.is_none() || before == (self.batches_left, self.links.in_flight()) {
                return;
            }
        }
    }

    /// Does the next thing that can be done.
    fn step(&mut self, context: &mut Context<'_>) {
        self.leaders.tend(context);
        self.queues.retain(|place, _| context.oracle.exists(*place));
        if self.options.idempotent && self.identity.is_none() {
            return self.identify(context);
        }
        let mut brokers = self.leaders.of_all(context.oracle.places().iter());
        brokers.retain(|broker| {
            let link = self.links.to(*broker);
            link.dial(*broker, context);
            link.is_connected() && link.in_flight() < self.options.in_flight_max
        });
        // A whole burst would go to the wrong broker.
        let is_guessing = || context.oracle.places().iter().all(|place| !self.leaders.knows(*place));
        if self.options.bursts.is_some() && self.leaders.are_several() && is_guessing() {
            return self.leaders.doubt(context);
        }
        if brokers.is_empty() {
            return;
        }
        if self.has_more() {
            self.make_batches(context);
        }
        brokers.into_iter().for_each(|broker| self.send_batches(broker, context));
    }

    /// Requests a producer id from any broker.
    fn identify(&mut self, context: &mut Context<'_>) {
        if self.links.in_flight() > 0 {
            return;
        }
        let broker = self.leaders.any();
        let link = self.links.to(broker);
        if !link.is_connected() {
            return link.dial(broker, context);
        }
        let version = self.rng.between(0, 5) as i16;
        link.ask(InitProducerIdRequest::default(), version, About::Identity, context);
    }

    /// How many batches of one partition may be unacknowledged.
    fn window(&self) -> usize {
        if self.options.idempotent { IN_FLIGHT_MAX } else { self.options.in_flight_max.max(IN_FLIGHT_MAX) }
    }

    fn make_batches(&mut self, context: &mut Context<'_>) {
        let places = context.oracle.places();
        if places.is_empty() {
            return;
        }
        for _ in 0..self.rng.between(1, 2) {
            let place = *self.rng.pick(&places);
            let waiting = self.queues.get(&place).map_or(0, |queue| queue.batches.len());
            if waiting < self.window() && self.batches_left > 0 {
                self.batches_left -= 1;
                self.make_batch(place, context);
            }
        }
    }

    fn make_batch(&mut self, place: Place, context: &mut Context<'_>) {
        let bad = self.rng.chance(self.options.bad_per_mille);
        let mut builder = BatchBuilder::new(self.options.compression);
        let era = context.oracle.era(place);
        let queue = self.queues.entry(place).or_insert_with(|| Queue { era, ..Queue::default() });
        let count = self.rng.between(1, self.options.records_max) as i32;
        if let Some((id, epoch)) = self.identity {
            builder = builder.producer(id, epoch, queue.next_sequence);
            queue.next_sequence += count;
        }
        queue.batches_made += 1;
        let number = queue.batches_made;
        let mut ids = Vec::new();
        for _ in 0..count {
            let happened_at = context.now.wall_ms() - self.options.events_age.as_millis() as i64;
            let timestamp = happened_at - self.rng.below(200) as i64;
            let compacted = context.oracle.topics()[place.topic].compact;
            let refused = bad || self.batches_left == 0 && planted::is(Bug::SendReportedAsFailed);
            let sent = Sent { place, timestamp, refused, compacted };
            let (id, record) = context.oracle.write(self.writer, sent);
            builder.push(&record);
            ids.push(id);
        }
        let mut bytes = builder.build_with(&mut self.codecs);
        if bad {
            bytes = spoil(&bytes, &mut self.rng);
        }
        let noted = context.notes.sends(context.now, (self.links.name(), self.identity), place, &ids);
        let batch = Batch {
            number,
            bytes,
            ids,
            era,
            sent: false,
            sent_at: context.now,
            leader: None,
            sent_to: None,
            bad,
            noted,
        };
        self.queues.get_mut(&place).expect("it was created above").batches.push_back(batch);
    }

    /// Sends a broker the next batch of each partition that it leads and that has one to send.
    fn send_batches(&mut self, broker: usize, context: &mut Context<'_>) {
        let window = self.window();
        let mut carried = Vec::new();
        let mut topics: BTreeMap<usize, Vec<PartitionProduceData>> = BTreeMap::new();
        for (place, queue) in self.queues.iter_mut().filter(|(place, _)| self.leaders.of(**place) == broker) {
            if self.options.idempotent && queue.is_misdirected(broker) {
                continue;
            }
            let Some(batch) = queue.next_to_send(context.now, window) else { continue };
            batch.sent_to = Some(broker);
            batch.leader = context.oracle.leader(*place);
            carried.push((*place, batch.number));
            let data = PartitionProduceData { index: place.partition, records: Records::from(batch.bytes.clone()) };
            topics.entry(place.topic).or_default().push(data);
            if self.options.idempotent && self.options.version < SEVERAL_PARTITIONS_VERSION {
                break;
            }
        }
        if carried.is_empty() {
            return;
        }
        let topic_data = topics.into_iter().map(|(topic, partition_data)| {
            let topic = &context.oracle.topics()[topic];
            TopicProduceData { name: topic.name.clone(), topic_id: topic.id.unwrap_or(Uuid::ZERO), partition_data }
        });
        let request = ProduceRequest {
            acks: self.options.acks,
            // Only a request that waits for other replicas may time out.
            timeout_ms: if self.options.acks == -1 { 30_000 } else { 0 },
            topic_data: topic_data.collect(),
            ..ProduceRequest::default()
        };
        if self.options.acks == 0 {
            self.links.to(broker).say(request, self.options.version, context);
            return carried.iter().for_each(|(place, number)| self.settle(*place, *number));
        }
        self.links.to(broker).ask(request, self.options.version, About::Produce(carried), context);
    }

    /// The fate of a batch is known, or will never be.
    fn settle(&mut self, place: Place, number: u64) {
        if let Some(queue) = self.queues.get_mut(&place) {
            queue.came_back(number);
            queue.batches.retain(|batch| batch.number != number);
        }
    }

    /// Handles requests that will get no response.
    fn lost(&mut self, lost: Vec<About>, context: &mut Context<'_>) {
        for about in lost {
            let About::Produce(carried) = about else { continue };
            for (place, number) in carried {
                if self.options.idempotent {
                    self.retry(place, number);
                } else {
                    self.settle(place, number);
                }
            }
        }
        self.leaders.doubt(context);
        context.wake_after(REDIAL_AFTER);
    }

    fn retry(&mut self, place: Place, number: u64) {
        if let Some(queue) = self.queues.get_mut(&place) {
            queue.came_back(number);
            queue.rewinds = queue.in_flight > 0;
        }
    }

    fn produced(
        &mut self,
        broker: usize,
        carried: Vec<(Place, u64)>,
        response: &ProduceResponse,
        context: &mut Context<'_>,
    ) {
        for (place, number) in carried {
            let topic = &context.oracle.topics()[place.topic];
            let answers = response.responses.iter().filter(|answer| {
                if self.options.version >= 13 { Some(answer.topic_id) == topic.id } else { answer.name == topic.name }
            });
            let answer = answers.flat_map(|topic| &topic.partition_responses).find(|row| row.index == place.partition);
            let Some(answer) = answer else {
                let name = self.links.name();
                context
                    .oracle
                    .require(false, "Answers", || format!("{name}: the response lacks {place}: {response:?}"));
                continue;
            };
            self.batch_answered((place, broker), number, answer, context);
        }
    }

    fn batch_answered(
        &mut self,
        (place, broker): (Place, usize),
        number: u64,
        answer: &PartitionProduceResponse,
        context: &mut Context<'_>,
    ) {
        let Some(queue) = self.queues.get(&place) else { return };
        let Some(batch) = queue.batches.iter().find(|batch| batch.number == number) else { return };
        let oldest = queue.batches.front().is_some_and(|front| front.number == number);
        let name = self.links.name();
        let error = ErrorCode::try_from(answer.error_code);
        context.trace.log(context.now, name, || format!("{place} batch {number}: {error:?} at {}", answer.base_offset));
        let unexpected = |what: &str| format!("{name}: {place} batch {number}: {what}: {answer:?}");
        match error {
            Ok(ErrorCode::None) => {
                context.oracle.require(!batch.bad, "Refuses", || unexpected("an invalid batch was accepted"));
                context.oracle.count(PRODUCED);
                let (ids, at) = (batch.ids.clone(), answer.base_offset);
                if self.options.acks == 1 {
                    context.oracle.judge_leader_ack(place, broker, batch.sent_at);
                }
                if self.options.acks == -1 || context.oracle.is_sole(place) || context.oracle.has_only_handovers {
                    context.notes.are_sent(context.now, batch.noted, place, &ids, at);
                    if context.oracle.may_be_believed(place, broker) {
                        context.oracle.acked(place, batch.era, &ids, at);
                    }
                }
                self.settle(place, number);
                if let Some(queue) = self.queues.get_mut(&place) {
                    queue.acked_at.insert(number, at);
                }
            }
            Ok(ErrorCode::DuplicateSequenceNumber) if self.options.idempotent => self.settle(place, number),
            Ok(ErrorCode::CorruptMessage | ErrorCode::InvalidRecord) if batch.bad => {
                context.notes.is_refused(context.now, batch.noted);
                self.settle(place, number);
            }
            // The damaged byte may have been the codec's, which is looked at before the checksum.
            Ok(ErrorCode::UnsupportedCompressionType) if batch.bad && self.options.version < ZSTD_VERSION => {
                self.settle(place, number);
            }
            // A stale leader lacks what its successor has acknowledged.
            Ok(ErrorCode::OutOfOrderSequenceNumber)
                if oldest && [batch.leader, context.oracle.leader(place)] != [Some(broker); 2] =>
            {
                self.leaders.doubt(context);
                self.retry(place, number);
            }
            Ok(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) if self.options.idempotent => {
                // A replica that began at the current log start offset knows nothing of deleted batches; old versions
                // do not return that offset.
                let previous_at = queue.acked_at.range(..number).next_back().map_or(0, |(_, at)| *at);
                let is_behind = answer.log_start_offset < 0 || answer.log_start_offset > previous_at;
                let may_be_deleted = context.oracle.loses_records(place) && is_behind;
                let excused = !oldest || may_be_deleted || context.oracle.era(place) != queue.era;
                context.oracle.require(excused, "Idempotence", || {
                    unexpected("the oldest batch in flight was rejected as out of order")
                });
                if oldest { self.begin_again() } else { self.retry(place, number) }
            }
            Ok(ErrorCode::RequestTimedOut) if self.options.acks != -1 => {
                context.oracle.require(false, "Answers", || unexpected("the leader's own append cannot time out"));
            }
            Ok(error)
                if error.retriable()
                    || is_of_damage(error) && context.oracle.may_be_damaged(batch.sent_at)
                    || error == ErrorCode::KafkaStorageError
                    || error == ErrorCode::InvalidTimestamp && context.oracle.was_late(broker, batch.sent_at) =>
            {
                self.leaders.doubt(context);
                if self.options.idempotent { self.retry(place, number) } else { self.settle(place, number) }
            }
            Ok(_) | Err(_) => context.oracle.require(false, "Answers", || unexpected("unexpected error")),
        }
    }

    /// The broker has no state for this producer: it lost power under `flush=page-cache`. Batches in flight are
    /// abandoned, and a new producer id restarts all sequences.
    fn begin_again(&mut self) {
        self.identity = None;
        self.queues.clear();
    }
}

impl Client for Producer {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        if self.leaders.handle(&event, context) {
            return;
        }
        match event {
            ClientEvent::Woken => self.woken(context),
            ClientEvent::Connected(id) => {
                if self.links.connected(id) {
                    self.work(context);
                }
            }
            ClientEvent::Frame(id, frame) => match self.links.answer(id, &frame, context) {
                Some((_, About::Identity, AnyResponse::InitProducerId(response))) => {
                    if response.error_code == 0 {
                        self.identity = Some((response.producer_id, response.producer_epoch));
                    }
                }
                Some((broker, About::Produce(carried), AnyResponse::Produce(response))) => {
                    self.produced(broker, carried, &response, context);
                    // After an error it backs off until it wakes.
                    if self.options.bursts.is_some() && is_success(&response) {
                        self.work(context);
                    }
                }
                Some(_) | None => {}
            },
            ClientEvent::Closed(id) => {
                if let Some((_, lost)) = self.links.closed(id) {
                    self.lost(lost, context);
                }
            }
            ClientEvent::Healed => self.healed = true,
            ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        let has_bursts = self.options.bursts.as_ref().is_some_and(|bursts| !bursts.starts.is_empty());
        self.healed && !has_bursts && !self.has_more() && self.is_settled()
    }

    fn describe(&self) -> String {
        let unsettled: usize = self.queues.values().map(|queue| queue.batches.len()).sum();
        format!(
            "{} has {unsettled} unacknowledged batches, {} requests in flight",
            self.links.name(),
            self.links.in_flight()
        )
    }
}

impl Queue {
    /// Whether a batch is on its way to another broker than `leader`, which did not lead when it was sent.
    fn is_misdirected(&self, leader: usize) -> bool {
        self.batches.iter().any(|batch| batch.sent && batch.sent_to != Some(leader) && batch.sent_to != batch.leader)
    }

    fn next_to_send(&mut self, now: SimTime, window: usize) -> Option<&mut Batch> {
        if self.in_flight == 0 {
            self.rewinds = false;
        }
        if self.rewinds || self.in_flight >= window {
            return None;
        }
        let oldest = self.batches.front()?.number;
        // A broker remembers no more batches than this, and the oldest may be sent again.
        let is_near = |batch: &&mut Batch| batch.number < oldest + window as u64;
        let batch = self.batches.iter_mut().find(|batch| !batch.sent).filter(is_near)?;
        (batch.sent, batch.sent_at) = (true, now);
        self.in_flight += 1;
        Some(batch)
    }

    fn came_back(&mut self, number: u64) {
        if let Some(batch) = self.batches.iter_mut().find(|batch| batch.number == number && batch.sent) {
            batch.sent = false;
            self.in_flight -= 1;
        }
    }
}

/// Whether every batch of a request was accepted.
fn is_success(response: &ProduceResponse) -> bool {
    response.responses.iter().flat_map(|topic| &topic.partition_responses).all(|partition| partition.error_code == 0)
}

/// Whether corruption in transit explains this error.
fn is_of_damage(error: ErrorCode) -> bool {
    matches!(error, ErrorCode::InvalidRecord | ErrorCode::UnsupportedCompressionType)
}

/// A batch that every broker must reject: one bit under the checksum is flipped.
fn spoil(batch: &Bytes, rng: &mut Stream) -> Bytes {
    const CHECKSUMMED_FROM: usize = 21;
    let mut bytes = batch.to_vec();
    let at = CHECKSUMMED_FROM + rng.index(bytes.len() - CHECKSUMMED_FROM);
    bytes[at] ^= 1 << rng.below(8);
    bytes.into()
}
