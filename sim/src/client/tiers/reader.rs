//! A `read_committed` consumer that keeps going back to uploaded offsets of any topic, and looks up their timestamps.

use std::time::Duration;

use highwater_core::metadata::remote::LogId;
use highwater_wire::fetch::FetchPartition;
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use highwater_wire::{AnyResponse, FetchResponse, ListOffsetsRequest};

use super::{FETCH_VERSION, LIST_OFFSETS_VERSION, fetch_committed};
use crate::client::consumer::listed_offset;
use crate::client::links::Links;
use crate::client::{Client, ClientEvent, Context};
use crate::options::Range;
use crate::rng::Stream;

/// The request timeout.
const PATIENCE: Duration = Duration::from_secs(2);

/// How often it seeks instead of reading on, and how often a fetch is followed by a lookup.
const SEEK_PER_MILLE: u32 = 250;

/// A consumer that keeps rereading tiered offsets.
#[derive(Debug)]
pub struct Reader {
    think: Range,
    rng: Stream,
    links: Links<About>,
    position: Option<(LogId, i64)>,
    is_healed: bool,
}

/// The context of a request.
#[derive(Debug)]
struct About {
    log: LogId,
    topic: String,
    leader_epoch: i32,
    offset: i64,
    /// A timestamp that the batch at that offset reaches.
    timestamp: i64,
}

impl Reader {
    pub fn new(think: Range, rng: Stream) -> Self {
        Self { think, rng, links: Links::new("tier reader".to_owned()), position: None, is_healed: false }
    }

    fn step(&mut self, context: &mut Context<'_>) {
        context.wake_after(self.think.pick(&mut self.rng));
        self.links.lose_patience(PATIENCE, None, context);
        if !self.is_healed {
            self.maybe_seek(context);
            self.maybe_fetch(context);
        }
    }

    fn maybe_seek(&mut self, context: &Context<'_>) {
        let pointers = context.oracle.tiers.readable();
        self.position = self.position.filter(|(log, offset)| {
            pointers.iter().any(|pointer| pointer.id == *log && (pointer.start..pointer.end().0).contains(offset))
        });
        if !pointers.is_empty() && (self.position.is_none() || self.rng.chance(SEEK_PER_MILLE)) {
            let pointer = self.rng.pick(&pointers);
            let offset = pointer.start + self.rng.below((pointer.end().0 - pointer.start) as u64) as i64;
            self.position = Some((pointer.id, offset));
        }
    }

    fn maybe_fetch(&mut self, context: &mut Context<'_>) -> Option<()> {
        let (log, offset) = self.position?;
        let image = context.oracle.newest_image()?;
        let topic = image.topic_by_id(log.partition().topic)?;
        let row = image.partition(log.partition())?;
        let leader = row.leader?.0 as usize - 1;
        let link = self.links.to(leader);
        link.dial(leader, context);
        if !link.is_connected() || link.in_flight() > 0 {
            return None;
        }

        let partition = FetchPartition {
            partition: log.index,
            current_leader_epoch: row.leader_epoch.0,
            fetch_offset: offset,
            partition_max_bytes: self.rng.skewed(100, 64 << 10) as i32,
            ..Default::default()
        };
        let timestamp = context.oracle.tiers.timestamp_at(log, offset)? - self.rng.skewed(0, 100) as i64;
        let about = About { log, topic: topic.name.to_string(), leader_epoch: row.leader_epoch.0, offset, timestamp };
        link.ask(fetch_committed(topic, partition, self.rng.skewed(10, 500) as i32), FETCH_VERSION, about, context);
        Some(())
    }

    fn handle_records(&mut self, broker: usize, about: About, response: &FetchResponse, context: &mut Context<'_>) {
        let Some(row) = response.responses.first().and_then(|topic| topic.partitions.first()) else { return };
        let Some(next) = context.oracle.judge_tiered_fetch(about.log, about.offset, row) else { return };
        self.position = Some((about.log, next));

        // A lookup names its topic, and this broker has just shown that the name is not that of an earlier topic.
        if next > about.offset && self.rng.chance(SEEK_PER_MILLE) {
            let partition = ListOffsetsPartition {
                partition_index: about.log.index,
                current_leader_epoch: about.leader_epoch,
                timestamp: about.timestamp,
            };
            let topics = vec![ListOffsetsTopic { name: about.topic.clone(), partitions: vec![partition] }];
            let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
            self.links.to(broker).ask(request, LIST_OFFSETS_VERSION, about, context);
        }
    }
}

impl Client for Reader {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if !self.is_done() => self.step(context),
            ClientEvent::Connected(id) => _ = self.links.connected(id),
            ClientEvent::Frame(id, frame) => match self.links.answer(id, &frame, context) {
                Some((broker, about, AnyResponse::Fetch(response))) => {
                    self.handle_records(broker, about, &response, context);
                }
                Some((_, about, AnyResponse::ListOffsets(response))) => match listed_offset(&response) {
                    Ok(found) => context.oracle.judge_tiered_lookup(about.log, (about.timestamp, about.offset), found),
                    Err(error) => {
                        context.oracle.require(error.retriable(), "Answers", || format!("{about:?}: {error:?}"))
                    }
                },
                Some(_) | None => {}
            },
            ClientEvent::Closed(id) => drop(self.links.closed(id)),
            ClientEvent::Healed => self.is_healed = true,
            ClientEvent::Woken | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.is_healed && self.links.in_flight() == 0
    }

    fn describe(&self) -> String {
        format!("{} waits for {:?}", self.links.name(), self.links.oldest())
    }
}
