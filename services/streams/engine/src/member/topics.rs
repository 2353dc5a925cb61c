//! Finds and creates an application's topics, checks that its state still has a use, and then watches the topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId};
use highwater_base::time::Instant;
use highwater_client_machine::{Answer, Target};
use highwater_wire::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use highwater_wire::{ErrorCode, FindCoordinatorRequest};

use super::{Level, Outbox, Requests, permanent};
use crate::checkpoint::Checkpoint;
use crate::description::check_store;
use crate::error::fail;
use crate::layout::Layout;
use crate::topology::{Graph, TopicId, TopicRole};
use crate::{Result, Settings};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const WATCH_INTERVAL: Duration = Duration::from_secs(3);
/// How long a topic may be missing, since a broker's metadata can be behind.
const MISSING_TIMEOUT: Duration = Duration::from_secs(10);
const CREATE_TIMEOUT_MS: i32 = 10_000;

pub(super) struct Topics {
    group: String,
    names: Vec<Arc<str>>,
    step: Step,
    asked: Option<CommandId>,
    retry_at: Instant,
    missing_since: Option<Instant>,
    /// The changelogs of the stores that the group's offsets name and the topology lacks, with these stores.
    orphans: BTreeMap<String, String>,
    layout: Option<Layout>,
}

enum Step {
    FindCoordinator,
    ReadCheckpoints(BrokerId),
    Describe,
    Create(CreateTopicsRequest),
    Grow(CreatePartitionsRequest),
}

impl Topics {
    pub fn new(graph: &Graph, settings: &Settings) -> Self {
        Self {
            group: settings.application.clone(),
            names: Layout::names(graph, &settings.application),
            step: Step::FindCoordinator,
            asked: None,
            retry_at: Instant(0),
            missing_since: None,
            orphans: BTreeMap::new(),
            layout: None,
        }
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.asked == Some(id)
    }

    pub fn maybe_send(&mut self, now: Instant, requests: &mut Requests) {
        if self.asked.is_some() || self.retry_at > now {
            return;
        }
        self.asked = Some(match &self.step {
            Step::FindCoordinator => requests.call(
                Target::Any,
                FindCoordinatorRequest { coordinator_keys: vec![self.group.clone()], ..Default::default() },
            ),
            Step::ReadCheckpoints(broker) => {
                let group =
                    OffsetFetchRequestGroup { group_id: self.group.clone(), topics: None, ..Default::default() };
                requests.call(Target::Broker(*broker), OffsetFetchRequest { groups: vec![group], ..Default::default() })
            }
            Step::Describe => {
                let names = self.names.iter().map(|name| name.to_string()).chain(self.orphans.keys().cloned());
                let topics =
                    Some(names.map(|name| MetadataRequestTopic { name: Some(name), ..Default::default() }).collect());
                requests.call(
                    Target::Any,
                    MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() },
                )
            }
            Step::Create(request) => requests.call(Target::Controller, request.clone()),
            Step::Grow(request) => requests.call(Target::Controller, request.clone()),
        });
    }

    /// Returns the layout when it is first known, and when it has changed.
    pub fn handle_response(
        &mut self,
        now: Instant,
        response: Result<Answer, String>,
        graph: &Graph,
        settings: &Settings,
        requests: &mut Requests,
        out: &mut Outbox,
    ) -> Result<Option<Layout>> {
        (self.asked, self.retry_at) = (None, now + RETRY_PAUSE);
        let (answer, mut layout) = (response.ok(), None);
        self.step = match (&self.step, &answer) {
            (Step::FindCoordinator | Step::ReadCheckpoints(_), None) => Step::FindCoordinator,
            (Step::Describe | Step::Create(_) | Step::Grow(_), None) => Step::Describe,
            (Step::Grow(_), Some(answer)) => handle_growth(answer).map(|()| Step::Describe)?,
            (Step::FindCoordinator, Some(answer)) => self.handle_coordinator(now, answer)?,
            (Step::ReadCheckpoints(_), Some(answer)) => self.handle_checkpoints(now, answer, graph)?,
            (Step::Create(_), Some(answer)) => {
                let lacks_brokers = handle_creation(answer, out)?;
                self.retry_at =
                    self.retry_at.max(now + if lacks_brokers { WATCH_INTERVAL / 3 } else { Duration::ZERO });
                Step::Describe
            }
            (Step::Describe, Some(answer)) => {
                let Ok(metadata) = answer.decode::<MetadataRequest>() else { return Ok(None) };
                let before = self.layout.clone();
                let step = self.handle_metadata(now, &metadata, graph, settings)?;
                layout = self.layout.clone().filter(|_| self.layout != before);
                step
            }
        };
        self.maybe_send(now, requests);
        Ok(layout)
    }

    fn handle_coordinator(&mut self, now: Instant, answer: &Answer) -> Result<Step> {
        let found = answer.decode::<FindCoordinatorRequest>().ok().and_then(|mut it| it.coordinators.pop());
        found.iter().try_for_each(|it| permanent(it.error_code, format_args!("group {}", self.group)))?;
        let Some(found) = found.filter(|it| it.error_code == 0) else { return Ok(Step::FindCoordinator) };
        self.retry_at = now;
        Ok(Step::ReadCheckpoints(BrokerId(found.node_id)))
    }

    fn handle_checkpoints(&mut self, now: Instant, answer: &Answer, graph: &Graph) -> Result<Step> {
        let Some(group) = answer.decode::<OffsetFetchRequest>().ok().and_then(|mut it| it.groups.pop()) else {
            fail!(
                Topic,
                "the brokers cannot report the offsets of group {}; Streams needs Kafka 3.0 or later",
                self.group
            )
        };
        if group.error_code != 0 && group.error_code != ErrorCode::GroupIdNotFound.code() {
            return permanent(group.error_code, format_args!("group {}", self.group)).map(|()| Step::FindCoordinator);
        }
        let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
        for (store, _) in partitions.filter_map(|it| Checkpoint::parse(it.metadata.as_ref()?)).flat_map(|it| it.stores)
        {
            if !graph.stores.iter().any(|it| it.name == store) {
                self.orphans.insert(format!("{}-{store}-changelog", self.group), store);
            }
        }
        self.retry_at = now;
        Ok(Step::Describe)
    }

    fn handle_metadata(
        &mut self,
        now: Instant,
        metadata: &MetadataResponse,
        graph: &Graph,
        settings: &Settings,
    ) -> Result<Step> {
        let found: BTreeMap<_, _> = metadata.topics.iter().filter_map(|it| Some((it.name.as_deref()?, it))).collect();
        found.iter().try_for_each(|(name, it)| permanent(it.error_code, format_args!("topic {name}")))?;
        let existing = |name: &str| found.get(name).filter(|it| !it.partitions.is_empty());
        if let Some((topic, store)) = self.orphans.iter().find(|(topic, _)| existing(topic).is_some()) {
            check_store(store, "", None).map_err(|error| error.about(topic))?;
        }
        let counts: Vec<_> =
            self.names.iter().map(|name| existing(name).map(|it| it.partitions.len() as i32)).collect();
        let ids: Vec<_> = self.names.iter().map(|name| existing(name).map_or(0, |it| it.topic_id.0)).collect();
        let is_replaced = |topic: TopicId| self.layout.as_ref().is_some_and(|it| it.ids[topic] != ids[topic]);
        let is_needed = |topic: TopicId| self.layout.is_some() || is_input(graph, topic);
        if let Some(topic) =
            (0..counts.len()).find(|topic| counts[*topic].is_none() && is_needed(*topic) || is_replaced(*topic))
        {
            if *self.missing_since.get_or_insert(now) + MISSING_TIMEOUT <= now {
                fail!(
                    Topic,
                    "topic {} {}",
                    self.names[topic],
                    if self.layout.is_some() { "was deleted" } else { "does not exist" }
                );
            }
            return Ok(Step::Describe);
        }
        self.missing_since = None;
        // A broker whose metadata is behind does not take partitions away.
        let known = |topic: TopicId| self.layout.as_ref().map(|it| it.partitions[topic]);
        let counts: Vec<_> = counts.into_iter().enumerate().map(|(topic, count)| count.max(known(topic))).collect();
        let layout = Layout { ids, ..Layout::plan(graph, self.names.clone(), &counts)? };
        let missing = (0..counts.len()).filter(|topic| counts[*topic].is_none());
        let topics: Vec<_> = missing.map(|topic| creatable(graph, &layout, topic, settings)).collect();
        if !topics.is_empty() {
            self.retry_at = now;
            return Ok(Step::Create(CreateTopicsRequest {
                topics,
                timeout_ms: CREATE_TIMEOUT_MS,
                validate_only: false,
            }));
        }
        if let Some(request) = growth(&layout, &counts) {
            return Ok(Step::Grow(request));
        }
        self.orphans.clear();
        (self.layout, self.retry_at) = (Some(layout), now + WATCH_INTERVAL);
        Ok(Step::Describe)
    }
}

/// Whether another program must create the topic.
fn is_input(graph: &Graph, topic: TopicId) -> bool {
    let is_read = graph.parts.iter().any(|part| graph.inputs(part).any(|it| it == topic))
        || graph.stores.iter().any(|it| it.topic == topic);
    (is_read || graph.requires_outputs) && graph.topics[topic].role == TopicRole::External
}

/// Nothing in an internal topic expires by time, since its timestamps are those of events, which may be years old.
fn creatable(graph: &Graph, layout: &Layout, topic: TopicId, settings: &Settings) -> CreatableTopic {
    const UNLIMITED: &str = "9223372036854775807";
    let mut creatable = CreatableTopic {
        name: layout.names[topic].to_string(),
        num_partitions: -1,
        replication_factor: -1,
        ..Default::default()
    };
    let own: &[_] = match graph.topics[topic].role {
        TopicRole::External => return creatable,
        TopicRole::Changelog => &[("cleanup.policy", "compact")],
        // Its readers are unknown, so nobody can delete what they have read.
        TopicRole::SharedProgress => {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "134217728")]
        }
        TopicRole::Repartition(_) | TopicRole::Ticks | TopicRole::Progress => {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
        }
    };
    let common = [
        ("message.timestamp.type", "CreateTime"),
        ("message.timestamp.after.max.ms", UNLIMITED),
        ("message.timestamp.before.max.ms", UNLIMITED),
    ];
    let given = settings.topic_configs.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let configs: BTreeMap<_, _> =
        [("segment.bytes", "52428800")].into_iter().chain(given).chain(common).chain(own.iter().copied()).collect();
    creatable.configs = configs
        .into_iter()
        .map(|(name, value)| CreatableTopicConfig { name: name.to_owned(), value: Some(value.to_owned()) })
        .collect();
    CreatableTopic {
        num_partitions: layout.partitions[topic],
        replication_factor: settings.replication_factor,
        ..creatable
    }
}

/// The request for the partitions that progress topics and buffers lack.
fn growth(layout: &Layout, counts: &[Option<i32>]) -> Option<CreatePartitionsRequest> {
    let grown = |topic: TopicId| CreatePartitionsTopic {
        name: layout.names[topic].to_string(),
        count: layout.partitions[topic],
        assignments: None,
    };
    let narrow = (0..counts.len()).filter(|topic| counts[*topic] < Some(layout.partitions[*topic]));
    let topics: Vec<_> = narrow.map(grown).collect();
    (!topics.is_empty()).then_some(CreatePartitionsRequest {
        topics,
        timeout_ms: CREATE_TIMEOUT_MS,
        validate_only: false,
    })
}

fn handle_growth(answer: &Answer) -> Result<()> {
    // Another member has been faster, or brokers are down.
    let may_pass = [ErrorCode::InvalidPartitions.code(), ErrorCode::InvalidReplicationFactor.code()];
    let results = answer.decode::<CreatePartitionsRequest>().map(|response| response.results).unwrap_or_default();
    for result in results.iter().filter(|result| !may_pass.contains(&result.error_code)) {
        permanent(result.error_code, format_args!("cannot add partitions to topic {}", result.name))?;
    }
    Ok(())
}

/// Returns whether there are too few brokers.
fn handle_creation(answer: &Answer, out: &mut Outbox) -> Result<bool> {
    let mut lacks_brokers = false;
    for result in answer.decode::<CreateTopicsRequest>().map(|it| it.topics).unwrap_or_default() {
        let (name, reason) = (&result.name, result.error_message.as_deref().unwrap_or_default());
        match ErrorCode::try_from(result.error_code) {
            Ok(ErrorCode::None) => out.lines.push((Level::Info, format!("created topic {name}"))),
            Ok(ErrorCode::TopicAlreadyExists) => {}
            // The other brokers may be starting.
            Ok(ErrorCode::InvalidReplicationFactor) => {
                lacks_brokers = true;
                out.lines.push((Level::Warn, format!("cannot create topic {name} yet: {reason}")));
            }
            _ => permanent(result.error_code, format_args!("cannot create topic {name} ({reason})"))?,
        }
    }
    Ok(lacks_brokers)
}
