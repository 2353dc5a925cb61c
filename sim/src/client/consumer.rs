//! A consumer without a group. It reads on, and sometimes seeks to an offset or a timestamp.

use std::time::Duration;

use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use highwater_wire::{AnyResponse, ErrorCode, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};

use super::fetch::{Limits, Question, Reader};
use super::leaders::Leaders;
use super::link::REDIAL_AFTER;
use super::links::Links;
use super::{Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::ConsumerOptions;
use crate::oracle::Place;
use crate::rng::{Concern, Stream};

/// A simulated consumer without a group.
#[derive(Debug)]
pub struct Consumer {
    options: ConsumerOptions,
    rng: Stream,
    links: Links<About>,
    leaders: Leaders,
    reader: Reader,
    healed: bool,
}

/// The context of a request.
#[derive(Debug)]
enum About {
    Fetch(Question),
    /// A lookup by timestamp, and whether to seek to its result.
    Lookup(Lookup),
}

#[derive(Debug)]
struct Lookup {
    place: Place,
    timestamp: i64,
    asked_at: SimTime,
    era: u32,
    end_at_asking: i64,
    go: bool,
}

/// The consumer's request timeout, which allows for a fetch that waits.
const PATIENCE: Duration = Duration::from_secs(5);

/// ListOffsets: the first offset.
pub const EARLIEST: i64 = -2;
/// ListOffsets: the end.
pub const LATEST: i64 = -1;

/// A request that looks up one timestamp in one partition.
pub fn list_offsets(place: Place, timestamp: i64, leaders: &Leaders, context: &Context<'_>) -> ListOffsetsRequest {
    let (partition_index, current_leader_epoch) = (place.partition, leaders.epoch(place));
    let partition = ListOffsetsPartition { partition_index, current_leader_epoch, timestamp };
    let name = context.oracle.topics()[place.topic].name.clone();
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic { name, partitions: vec![partition] }],
        ..ListOffsetsRequest::default()
    }
}

/// The result: a timestamp and an offset, `None` if there is none, or an error.
pub fn listed_offset(response: &ListOffsetsResponse) -> Result<Option<(i64, i64)>, ErrorCode> {
    let row = response.topics.first().and_then(|topic| topic.partitions.first());
    let row = row.ok_or(ErrorCode::UnknownServerError)?;
    match ErrorCode::try_from(row.error_code) {
        Ok(ErrorCode::None) => Ok((row.offset >= 0).then_some((row.timestamp, row.offset))),
        Ok(error) => Err(error),
        Err(_) => Err(ErrorCode::UnknownServerError),
    }
}

impl Consumer {
    /// A consumer that has read nothing.
    pub fn new(number: usize, seed: u64, brokers: usize, options: ConsumerOptions) -> Self {
        let name = format!("consumer {number}");
        Self {
            rng: Stream::new(seed, Concern::Client, number as u64),
            links: Links::new(name.clone()),
            leaders: Leaders::new(&name, number, seed, brokers),
            reader: Reader::new(name, options.version, options.session),
            healed: false,
            options,
        }
    }

    fn work(&mut self, context: &mut Context<'_>) {
        self.leaders.tend(context);
        for (broker, _) in self.links.lose_patience(PATIENCE, None, context) {
            self.lost(broker, context);
        }
        if self.healed {
            return;
        }
        self.reader.positions.retain(|place, _| context.oracle.exists(*place));
        for place in context.oracle.places() {
            self.reader.positions.entry(place).or_insert(0);
        }
        for broker in self.leaders.of_all(self.reader.positions.keys()) {
            self.work_with(broker, context);
        }
    }

    /// Sends a broker the next request about the partitions that it leads.
    fn work_with(&mut self, broker: usize, context: &mut Context<'_>) {
        let link = self.links.to(broker);
        if link.in_flight() > 0 {
            return;
        }
        if !link.is_connected() {
            return link.dial(broker, context);
        }
        if self.rng.chance(self.options.seek_per_mille) {
            return self.seek(broker, context);
        }
        let limits = Limits {
            wait_ms_max: self.options.wait_ms_max,
            bytes_min: self.options.bytes_min,
            bytes_max: self.options.bytes_max,
            partition_bytes_max: self.options.partition_bytes_max,
        };
        let (request, question) = self.reader.request(broker, &self.leaders, limits, context);
        self.links.to(broker).ask(request, self.reader.version(), About::Fetch(question), context);
    }

    /// Seeks to another offset, or looks up a timestamp.
    fn seek(&mut self, broker: usize, context: &mut Context<'_>) {
        let mut places: Vec<Place> = self.reader.positions.keys().copied().collect();
        places.retain(|place| self.leaders.of(*place) == broker);
        let place = *self.rng.pick(&places);
        let end = context.oracle.end_at_least(place);
        match self.rng.below(3) {
            0 => {
                let offset = self.rng.below(end as u64 + 1) as i64;
                self.reader.positions.insert(place, offset);
                self.work_with(broker, context);
            }
            1 => {
                let timestamp = context.now.wall_ms() - self.rng.below(3_000) as i64;
                self.look_up(broker, place, timestamp, false, context);
            }
            _ => {
                let timestamp = *self.rng.pick(&[EARLIEST, LATEST]);
                self.look_up(broker, place, timestamp, true, context);
            }
        }
    }

    fn look_up(&mut self, broker: usize, place: Place, timestamp: i64, go: bool, context: &mut Context<'_>) {
        let era = context.oracle.era(place);
        // A stale leader may lack the newest records.
        let end_at_asking = if self.leaders.are_several() { 0 } else { context.oracle.end_at_least(place) };
        let version = self.rng.between(1, 11) as i16;
        let about = About::Lookup(Lookup { place, timestamp, asked_at: context.now, era, end_at_asking, go });
        self.links.to(broker).ask(list_offsets(place, timestamp, &self.leaders, context), version, about, context);
    }

    fn lost(&mut self, broker: usize, context: &mut Context<'_>) {
        self.reader.forget_session(broker);
        self.leaders.doubt(context);
        context.wake_after(REDIAL_AFTER);
    }

    fn has_read(&mut self, broker: usize, question: &Question, response: &FetchResponse, context: &mut Context<'_>) {
        let learnt = self.reader.answered(broker, question, response, context);
        if learnt.is_refused {
            self.leaders.doubt(context);
        }
        if let Some(place) = learnt.out_of_range.first()
            && !self.healed
        {
            self.look_up(broker, *place, EARLIEST, true, context);
        }
    }

    fn looked_up(&mut self, broker: usize, lookup: &Lookup, response: &ListOffsetsResponse, context: &mut Context<'_>) {
        if !context.oracle.is_meant(lookup.place, broker, lookup.asked_at) {
            return;
        }
        match listed_offset(response) {
            Ok(Some((_, offset))) if lookup.go => {
                self.reader.positions.insert(lookup.place, offset);
            }
            Ok(found) if !lookup.go => {
                let Lookup { place, timestamp, era, end_at_asking, .. } = *lookup;
                if context.oracle.may_be_believed(place, broker) {
                    context.oracle.looked_up(place, era, timestamp, found, end_at_asking);
                }
            }
            Err(error) if error.retriable() => self.leaders.doubt(context),
            other => {
                let name = self.links.name();
                context
                    .oracle
                    .require(false, "Answers", || format!("{name}: unexpected response to {lookup:?}: {other:?}"));
            }
        }
    }
}

impl Client for Consumer {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        if self.leaders.handle(&event, context) {
            return;
        }
        match event {
            ClientEvent::Woken => {
                self.work(context);
                if !self.is_done() {
                    context.wake_after(self.options.think.pick(&mut self.rng));
                }
            }
            ClientEvent::Connected(id) => {
                if self.links.connected(id) {
                    self.work(context);
                }
            }
            ClientEvent::Frame(id, frame) => match self.links.answer(id, &frame, context) {
                Some((broker, About::Fetch(question), AnyResponse::Fetch(response))) => {
                    self.has_read(broker, &question, &response, context);
                }
                Some((broker, About::Lookup(lookup), AnyResponse::ListOffsets(response))) => {
                    self.looked_up(broker, &lookup, &response, context);
                }
                Some(_) | None => {}
            },
            ClientEvent::Closed(id) => {
                if let Some((broker, _)) = self.links.closed(id) {
                    self.lost(broker, context);
                }
            }
            ClientEvent::Healed => self.healed = true,
            ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.healed && self.links.in_flight() == 0
    }

    fn describe(&self) -> String {
        format!("{} waits for {:?}", self.links.name(), self.links.oldest())
    }
}
