//! Topics that the admin creates and deletes, with a model of what the metadata must show for them.
//!
//! A topic with an unanswered request is never checked again, because the request may still take effect.

use std::collections::{BTreeMap, BTreeSet};

use highwater_jepsen::history::{Action, Name, Topic, Verb};
use highwater_wire::create_partitions::CreatePartitionsTopic;
use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::describe_configs::DescribeConfigsResource;
use highwater_wire::{
    AnyResponse, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    MetadataResponse,
};

use super::super::Context;
use super::super::link::Link;
use super::{About, TOPIC_RESOURCE, config, may_come_right, set_config};
use crate::notes::Noted;
use crate::rng::Stream;

/// The model of the extra topics.
#[derive(Debug, Default)]
pub struct Extras {
    present: BTreeMap<String, Extra>,
    deleted: BTreeSet<String>,
    made: u32,
    noted: Noted,
}

/// The expected state of a topic.
#[derive(Debug)]
struct Extra {
    partitions: i32,
    max_message_bytes: String,
}

/// A requested change.
#[derive(Debug)]
pub enum Operation {
    /// A topic with its partition count and maximum message size.
    Create(String, i32, String),
    /// Its end.
    Delete(String),
    /// A new partition count.
    Grow(String, i32),
    /// Another largest message.
    Configure(String, String),
    /// A query of its maximum message size.
    Describe(String),
}

/// Topics at one time at most: each costs directories and files.
const PRESENT_MAX: usize = 3;
const PARTITIONS_MAX: i32 = 4;
const KEY: &str = "max.message.bytes";

impl Extras {
    /// Requests the next change.
    pub fn next(&mut self, rng: &mut Stream, link: &mut Link<About>, context: &mut Context<'_>) {
        let names: Vec<String> = self.present.keys().cloned().collect();
        let max_message_bytes = rng.skewed(1024, 64 * 1024).to_string();
        if names.len() < PRESENT_MAX && (names.is_empty() || rng.chance(400)) {
            self.made += 1;
            let name = format!("extra-{}", self.made);
            let operation = Operation::Create(name, rng.between(1, 2) as i32, max_message_bytes);
            self.noted = operation.note(link, context);
            return ask(operation, rng, link, context);
        }
        let name = rng.pick(&names).clone();
        let partitions = self.present[&name].partitions;
        let operation = match rng.below(4) {
            0 => Operation::Delete(name),
            1 if partitions < PARTITIONS_MAX => Operation::Grow(name, partitions + 1),
            2 => Operation::Configure(name, max_message_bytes),
            _ => Operation::Describe(name),
        };
        self.noted = operation.note(link, context);
        ask(operation, rng, link, context);
    }

    /// Handles a response from a broker, which may lag behind others.
    ///
    /// # Errors
    /// The response contradicts the model.
    pub fn answered(
        &mut self,
        operation: Operation,
        response: &AnyResponse,
        may_be_behind: bool,
        context: &mut Context<'_>,
    ) -> Result<(), String> {
        let noted = self.noted.take();
        if let (Operation::Describe(name), AnyResponse::DescribeConfigs(response)) = (&operation, response) {
            let values = response.results.iter().flat_map(|result| &result.configs);
            let value = values.filter(|config| config.name == KEY).find_map(|config| config.value.as_ref());
            if !may_be_behind {
                let seen = || Topic { config: vec![(KEY.into(), value.map(Name::from))], ..topic(name) };
                context.notes.is_done(context.now, noted, || Action::Topic(Verb::Describe, seen()));
            }
            let expected = &self.present[name].max_message_bytes;
            return match value == Some(expected) {
                true => Ok(()),
                false => Err(format!("{KEY} of {name} was set to {expected}, but is {value:?}: {response:?}")),
            };
        }
        match error_code(response) {
            Some(0) => {
                context.notes.is_done(context.now, noted, || operation.action());
                self.done(operation);
            }
            Some(code) if may_come_right(code) => self.lost(&operation),
            code => context.oracle.require(false, "Answers", || format!("{operation:?} failed with {code:?}")),
        }
        Ok(())
    }

    fn done(&mut self, operation: Operation) {
        match operation {
            Operation::Create(name, partitions, max_message_bytes) => {
                self.present.insert(name, Extra { partitions, max_message_bytes });
            }
            Operation::Delete(name) => {
                self.present.remove(&name);
                self.deleted.insert(name);
            }
            Operation::Grow(name, partitions) => {
                self.present.entry(name).and_modify(|extra| extra.partitions = partitions);
            }
            Operation::Configure(name, max_message_bytes) => {
                self.present.entry(name).and_modify(|extra| extra.max_message_bytes = max_message_bytes);
            }
            Operation::Describe(_) => {}
        }
    }

    /// A request got no response or a retriable error, so its outcome is unknown.
    pub fn lost(&mut self, operation: &Operation) {
        match operation {
            Operation::Create(..) | Operation::Describe(_) => {}
            Operation::Delete(name) | Operation::Grow(name, _) | Operation::Configure(name, _) => {
                self.present.remove(name);
            }
        }
    }

    /// Compares the whole metadata with the model.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare(&self, response: &MetadataResponse) -> Result<(), String> {
        let partitions: BTreeMap<&str, i32> = response
            .topics
            .iter()
            .filter_map(|row| Some((row.name.as_deref()?, row.partitions.len() as i32)))
            .collect();
        for (name, extra) in &self.present {
            let found = partitions.get(name.as_str());
            if found != Some(&extra.partitions) {
                return Err(format!("{name} has {} partitions, the metadata says {found:?}", extra.partitions));
            }
        }
        match self.deleted.iter().find(|name| partitions.contains_key(name.as_str())) {
            None => Ok(()),
            Some(risen) => Err(format!("{risen:?} was deleted, but has reappeared")),
        }
    }
}

impl Operation {
    fn note(&self, link: &Link<About>, context: &mut Context<'_>) -> Noted {
        context.notes.asks(context.now, link.name(), || self.action())
    }

    /// The operation, as a history has it.
    fn action(&self) -> Action<'_> {
        let size = |bytes: &'_ String| vec![(KEY.into(), Some(Name::from(bytes.clone())))];
        let partitions = |count: &i32| Some(i64::from(*count));
        match self {
            Self::Create(name, count, bytes) => {
                Action::Topic(Verb::Create, Topic { partitions: partitions(count), config: size(bytes), ..topic(name) })
            }
            Self::Delete(name) => Action::Topic(Verb::Delete, topic(name)),
            Self::Grow(name, count) => {
                Action::Topic(Verb::Configure, Topic { partitions: partitions(count), ..topic(name) })
            }
            Self::Configure(name, bytes) => {
                Action::Topic(Verb::Configure, Topic { config: size(bytes), ..topic(name) })
            }
            Self::Describe(name) => Action::Topic(Verb::Describe, topic(name)),
        }
    }
}

fn topic(name: &str) -> Topic<'_> {
    Topic { name: name.into(), ..Topic::default() }
}

fn ask(operation: Operation, rng: &mut Stream, link: &mut Link<About>, context: &mut Context<'_>) {
    match &operation {
        Operation::Create(name, partitions, max_message_bytes) => {
            let topic = CreatableTopic {
                name: name.clone(),
                num_partitions: *partitions,
                replication_factor: if rng.chance(500) { 1 } else { -1 },
                configs: vec![config(KEY, max_message_bytes)],
                ..CreatableTopic::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
            link.ask(request, rng.between(2, 7) as i16, About::Extra(operation), context);
        }
        Operation::Delete(name) => {
            let request = DeleteTopicsRequest { topic_names: vec![name.clone()], ..DeleteTopicsRequest::default() };
            link.ask(request, rng.between(1, 5) as i16, About::Extra(operation), context);
        }
        Operation::Grow(name, count) => {
            let topic = CreatePartitionsTopic { name: name.clone(), count: *count, assignments: None };
            let request =
                CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000, ..CreatePartitionsRequest::default() };
            link.ask(request, rng.between(0, 3) as i16, About::Extra(operation), context);
        }
        Operation::Configure(name, max_message_bytes) => {
            let request = set_config(name.clone(), KEY, max_message_bytes);
            link.ask(request, rng.between(0, 1) as i16, About::Extra(operation), context);
        }
        Operation::Describe(name) => {
            let resource = DescribeConfigsResource {
                resource_type: TOPIC_RESOURCE,
                resource_name: name.clone(),
                configuration_keys: rng.chance(500).then(|| vec![KEY.to_owned()]),
            };
            let request = DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
            link.ask(request, rng.between(1, 4) as i16, About::Extra(operation), context);
        }
    }
}

/// The error in a response about one topic.
fn error_code(response: &AnyResponse) -> Option<i16> {
    match response {
        AnyResponse::CreateTopics(response) => response.topics.first().map(|row| row.error_code),
        AnyResponse::DeleteTopics(response) => response.responses.first().map(|row| row.error_code),
        AnyResponse::CreatePartitions(response) => response.results.first().map(|row| row.error_code),
        AnyResponse::IncrementalAlterConfigs(response) => response.responses.first().map(|row| row.error_code),
        _ => None,
    }
}
