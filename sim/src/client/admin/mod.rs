//! The admin client. It creates the run's topics, then deletes records, alters configurations, and creates, grows and
//! deletes topics of its own. In some runs it also hosts the [`operators`]. Every acknowledged change must appear in
//! the metadata from then on.

mod extras;
mod operators;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_core::config::KEY_VERSION;
use highwater_core::ids::TopicId;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::{
    AnyResponse, ApiVersionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DescribeClusterRequest,
    DescribeLogDirsRequest, DescribeTopicPartitionsRequest, ErrorCode, IncrementalAlterConfigsRequest, MetadataRequest,
    MetadataResponse,
};

use self::extras::{Extras, Operation as ExtraOperation};
use self::operators::{Operation, Operators};
use super::leaders::Leaders;
use super::link::REDIAL_AFTER;
use super::links::Links;
use super::{Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::{Options, Range, TopicOptions, segment_bytes};
use crate::oracle::Place;
use crate::rng::{Concern, Stream};

/// The admin client, which creates and changes a run's topics.
#[derive(Debug)]
pub struct Admin {
    topics: Vec<TopicOptions>,
    segment_bytes_min: u64,
    /// The last data key version that it requested, if topics are encrypted.
    key_version: Option<u32>,
    busy: bool,
    rng: Stream,
    links: Links<About>,
    leaders: Leaders,
    /// The broker that it administers the cluster through.
    home: usize,
    /// Whether it has come to its home from another, which may have known more.
    has_moved: bool,
    extras: Extras,
    operators: Operators,
    think: Range,
    healed: bool,
    /// Whether the metadata was checked after the heal.
    looked: bool,
}

/// The context of a request.
#[derive(Debug)]
enum About {
    Create,
    Identify,
    Look,
    /// And when.
    DeleteRecords(Place, i64, SimTime),
    Extra(ExtraOperation),
    Operation(Operation),
    /// A request for which any response is acceptable.
    Anything,
}

/// The type of a topic among the resources that can be configured.
const TOPIC_RESOURCE: i8 = 2;

/// The admin's request timeout.
const PATIENCE: Duration = Duration::from_secs(2);
const PATIENCE_AFTER_HEAL: Duration = Duration::from_secs(30);

impl Admin {
    /// An admin that has done nothing.
    pub fn new(number: usize, seed: u64, options: &Options) -> Self {
        let name = format!("admin {number}");
        let mut leaders = Leaders::new(&name, number, seed, options.brokers.len());
        Self {
            topics: options.topics.clone(),
            segment_bytes_min: options.segment_bytes_min,
            key_version: options.is_encrypted.then_some(1),
            busy: options.admin,
            rng: Stream::new(seed, Concern::Client, number as u64),
            links: Links::new(name),
            home: leaders.any(),
            leaders,
            has_moved: false,
            extras: Extras::default(),
            operators: Operators::new(seed, options),
            think: options.admin_think,
            healed: false,
            looked: false,
        }
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        if !self.is_done() {
            context.wake_after(self.think.pick(&mut self.rng));
        }
        let patience = if self.healed { PATIENCE_AFTER_HEAL } else { PATIENCE };
        for (_, lost) in self.links.lose_patience(patience, None, context) {
            self.lost(lost, context);
        }
        self.work(context);
    }

    fn work(&mut self, context: &mut Context<'_>) {
        self.leaders.tend(context);
        if self.links.in_flight() > 0 || self.is_done() {
            return;
        }
        let home = self.links.to(self.home);
        if !home.is_connected() {
            return home.dial(self.home, context);
        }
        if self.operators.pursue(self.links.to(self.home), context) {
            return;
        }
        if context.oracle.topics().iter().any(|topic| topic.id.is_none()) {
            return if self.rng.chance(300) { self.identify(context) } else { self.create(context) };
        }
        if self.healed && self.operators.are_busy() {
            return self.operators.finish(self.links.to(self.home), context);
        }
        if self.healed {
            return self.look(context);
        }
        if self.operators.maybe_act(self.links.to(self.home), context) {
            return;
        }
        if self.busy {
            self.do_something(context);
        }
    }

    fn do_something(&mut self, context: &mut Context<'_>) {
        match self.rng.below(10) {
            0..=1 => self.delete_records(context),
            2 => self.alter(context),
            3..=6 => self.extras.next(&mut self.rng, self.links.to(self.home), context),
            7..=8 => self.look(context),
            _ => self.ask_anything(context),
        }
    }

    fn create(&mut self, context: &mut Context<'_>) {
        let topic = |drawn: &TopicOptions| CreatableTopic {
            name: drawn.name.clone(),
            num_partitions: drawn.partitions,
            replication_factor: drawn.replicas,
            configs: drawn.configs.iter().map(|(key, value)| config(key, value)).collect(),
            ..CreatableTopic::default()
        };
        let topics = self.topics.iter().map(topic).collect();
        let request = CreateTopicsRequest { topics, ..CreateTopicsRequest::default() };
        let version = self.rng.between(2, 7) as i16;
        self.links.to(self.home).ask(request, version, About::Create, context);
    }

    /// Learns the ids of the topics.
    fn identify(&mut self, context: &mut Context<'_>) {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let version = self.rng.between(10, 13) as i16;
        self.links.to(self.home).ask(request, version, About::Identify, context);
    }

    /// Compares the metadata with the model.
    fn look(&mut self, context: &mut Context<'_>) {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let version = self.rng.between(10, 13) as i16;
        self.links.to(self.home).ask(request, version, About::Look, context);
    }

    fn delete_records(&mut self, context: &mut Context<'_>) {
        let mut places = context.oracle.places();
        places.retain(|place| context.oracle.topics()[place.topic].delete_records);
        if places.is_empty() {
            return;
        }
        let place = *self.rng.pick(&places);
        let leader = self.leaders.of(place);
        let link = self.links.to(leader);
        if !link.is_connected() {
            return link.dial(leader, context);
        }
        let offset = self.rng.below(context.oracle.end_at_least(place) as u64 + 1) as i64;
        context.oracle.delete_asked(place, offset);
        let partition = DeleteRecordsPartition { partition_index: place.partition, offset };
        let name = context.oracle.topics()[place.topic].name.clone();
        let topics = vec![DeleteRecordsTopic { name, partitions: vec![partition] }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 1000 };
        let version = self.rng.between(0, 2) as i16;
        self.links.to(leader).ask(request, version, About::DeleteRecords(place, offset, context.now), context);
    }

    /// Changes a topic setting that must not affect its consumers and producers.
    fn alter(&mut self, context: &mut Context<'_>) {
        let topic = self.rng.index(self.topics.len());
        let (key, value) = match self.rng.below(if self.key_version.is_some() { 6 } else { 3 }) {
            0 => ("internal.segment.bytes", segment_bytes(self.segment_bytes_min, &mut self.rng)),
            1 => ("segment.ms", self.rng.skewed(100, 5000).to_string()),
            2 => ("index.interval.bytes", self.rng.skewed(64, 4096).to_string()),
            _ => (KEY_VERSION, self.key_version.insert(self.key_version.unwrap_or_default() + 1).to_string()),
        };
        let name = context.oracle.topics()[topic].name.clone();
        let version = self.rng.between(0, 1) as i16;
        self.links.to(self.home).ask(set_config(name, key, &value), version, About::Anything, context);
    }

    fn ask_anything(&mut self, context: &mut Context<'_>) {
        match self.rng.below(4) {
            0 => {
                let version = self.rng.between(0, 4) as i16;
                let request = ApiVersionsRequest {
                    client_software_name: "sim".to_owned(),
                    client_software_version: "1".to_owned(),
                    ..Default::default()
                };
                self.links.to(self.home).ask(request, version, About::Anything, context);
            }
            1 => {
                let version = self.rng.between(0, 1) as i16;
                self.links.to(self.home).ask(DescribeClusterRequest::default(), version, About::Anything, context);
            }
            2 => {
                let version = self.rng.between(1, 4) as i16;
                let request = DescribeLogDirsRequest { topics: None };
                self.links.to(self.home).ask(request, version, About::Anything, context);
            }
            _ => {
                let request = DescribeTopicPartitionsRequest {
                    response_partition_limit: self.rng.between(1, 10) as i32,
                    ..DescribeTopicPartitionsRequest::default()
                };
                self.links.to(self.home).ask(request, 0, About::Anything, context);
            }
        }
    }

    fn answered(&mut self, broker: usize, about: About, response: AnyResponse, context: &mut Context<'_>) {
        match (about, response) {
            (About::Create, AnyResponse::CreateTopics(response)) => {
                for row in &response.topics {
                    let expected = matches!(
                        ErrorCode::try_from(row.error_code),
                        Ok(ErrorCode::None | ErrorCode::TopicAlreadyExists)
                    ) || may_come_right(row.error_code);
                    context.oracle.require(expected, "Answers", || format!("creating a topic failed: {row:?}"));
                }
                // Its home may be another one by now.
                if self.links.to(self.home).is_connected() {
                    self.identify(context);
                }
            }
            (About::Identify, AnyResponse::Metadata(response)) => {
                let seen = self.identified(&response, context);
                self.agrees(seen, context);
            }
            (About::Look, AnyResponse::Metadata(response)) => {
                let seen = self.identified(&response, context).and_then(|()| self.extras.compare(&response));
                self.looked |= self.agrees(seen, context) && self.healed;
            }
            (About::DeleteRecords(place, _, at), AnyResponse::DeleteRecords(_))
                if !context.oracle.is_meant(place, broker, at) || !context.oracle.may_be_believed(place, broker) => {}
            (About::DeleteRecords(place, offset, _), AnyResponse::DeleteRecords(response)) => {
                let rows = response.topics.iter().flat_map(|topic| &topic.partitions);
                if rows.clone().any(|row| row.error_code != 0) {
                    self.leaders.doubt(context);
                }
                for row in rows.filter(|row| row.error_code == 0) {
                    let enough = row.low_watermark >= offset;
                    context.oracle.require(enough, "LogStart", || {
                        format!("{place}: deleting records before {offset} returned {row:?}")
                    });
                    context.oracle.delete_acked(place, offset);
                }
            }
            (About::Extra(operation), response) => {
                let seen = self.extras.answered(operation, &response, self.has_moved, context);
                self.agrees(seen, context);
            }
            (About::Operation(operation), response) => self.operators.answered(broker, operation, &response, context),
            (About::Anything, _) => {}
            (about, response) => {
                context.oracle.require(false, "Answers", || format!("unexpected response to {about:?}: {response:?}"));
            }
        }
    }

    /// A topic that was seen once must appear in every later response.
    fn identified(&mut self, response: &MetadataResponse, context: &mut Context<'_>) -> Result<(), String> {
        let rows = response.topics.iter().filter(|row| !context.oracle.is_of_former(TopicId(row.topic_id.0)));
        let ids: BTreeMap<_, _> = rows.filter_map(|row| Some((row.name.as_deref()?, row.topic_id))).collect();
        for topic in 0..context.oracle.topics().len() {
            let known = &context.oracle.topics()[topic];
            if known.is_gone {
                continue;
            }
            match (ids.get(known.name.as_str()), known.id) {
                (Some(id), _) => context.oracle.topic_created(topic, *id),
                (None, None) => {}
                (None, Some(id)) => return Err(format!("topic {topic} with id {id} is missing from the metadata")),
            }
        }
        Ok(())
    }

    /// Whether a broker's response matches the model. A broker that may lag is queried again later.
    fn agrees(&self, seen: Result<(), String>, context: &mut Context<'_>) -> bool {
        let agrees = seen.is_ok();
        if let Err(witness) = seen {
            context.oracle.require(self.has_moved, "MetadataDurable", || witness);
        }
        agrees
    }

    fn lost(&mut self, lost: Vec<About>, context: &mut Context<'_>) {
        for about in lost {
            match about {
                About::Extra(operation) => self.extras.lost(&operation),
                About::Operation(operation) => self.operators.lost(&operation, context),
                About::Create | About::Identify | About::Look | About::DeleteRecords(..) | About::Anything => {}
            }
        }
        self.home = self.leaders.any();
        self.has_moved = self.leaders.are_several();
        self.leaders.doubt(context);
    }
}

impl Client for Admin {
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
            ClientEvent::Frame(id, frame) => {
                if let Some((broker, about, response)) = self.links.answer(id, &frame, context) {
                    self.answered(broker, about, response, context);
                }
            }
            ClientEvent::Closed(id) => {
                if let Some((_, lost)) = self.links.closed(id) {
                    self.lost(lost, context);
                    context.wake_after(REDIAL_AFTER);
                }
            }
            ClientEvent::Healed => {
                self.healed = true;
                context.wake_after(REDIAL_AFTER);
            }
            ClientEvent::Quiet => {
                self.operators.quiet();
                if self.operators.are_busy() {
                    context.wake_after(REDIAL_AFTER);
                }
            }
        }
    }

    fn is_done(&self) -> bool {
        self.healed && self.looked && self.links.in_flight() == 0 && !self.operators.are_busy()
    }

    fn describe(&self) -> String {
        format!("{} waits for {:?}", self.links.name(), self.links.oldest())
    }
}

fn config(key: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig { name: key.to_owned(), value: Some(value.to_owned()) }
}

fn set_config(topic: String, key: &str, value: &str) -> IncrementalAlterConfigsRequest {
    set_configs(topic, &[(key, value)])
}

/// A request that sets keys of a topic.
pub fn set_configs(topic: String, values: &[(&str, &str)]) -> IncrementalAlterConfigsRequest {
    let config = |&(key, value): &(&str, &str)| AlterableConfig {
        name: key.to_owned(),
        config_operation: 0,
        value: Some(value.to_owned()),
    };
    let configs = values.iter().map(config).collect();
    let resource = AlterConfigsResource { resource_type: TOPIC_RESOURCE, resource_name: topic, configs };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

/// Whether an error may clear on retry: a disk is full, or too few brokers are up.
fn may_come_right(error_code: i16) -> bool {
    match ErrorCode::try_from(error_code) {
        Ok(ErrorCode::KafkaStorageError | ErrorCode::InvalidReplicationFactor) => true,
        Ok(error) => error.retriable(),
        Err(_) => false,
    }
}
