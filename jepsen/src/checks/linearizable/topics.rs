//! The metadata of a topic: its existence, partition count and configuration.
//!
//! No topic exists before the history begins. Values left to the broker's defaults are taken from the first
//! description.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use super::Judge;
use super::search::{Call, Model, State};
use crate::history::{Detail, History, KeyId, Name, OperationId, Outcome, Topic, TopicOperation, Verb};
use crate::report::{Anomaly, Findings};

/// A topic that exists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Metadata {
    partitions: Option<i64>,
    config: BTreeMap<Name<'static>, Name<'static>>,
}

/// What operations do to one topic. States are numbered as they are met; the first is that there is no topic.
struct TopicModel<'a> {
    operations: Vec<(&'a TopicOperation, Outcome)>,
    states: Vec<Option<Metadata>>,
    numbers: HashMap<Option<Metadata>, State>,
}

const ABSENT: State = 0;

impl Model for TopicModel<'_> {
    fn initial(&self) -> State {
        ABSENT
    }

    fn step(&mut self, state: State, call: usize) -> Option<State> {
        let (operation, outcome) = self.operations[call];
        let before = &self.states[state as usize];
        let after = if outcome == Outcome::Fail { rejected(before, operation)? } else { happened(before, operation)? };
        let next = self.states.len() as State;
        let number = *self.numbers.entry(after).or_insert_with_key(|after| {
            self.states.push(after.clone());
            next
        });
        Some(number)
    }
}

/// The topic after an operation that was carried out.
fn happened(before: &Option<Metadata>, operation: &TopicOperation) -> Option<Option<Metadata>> {
    match (operation.verb, before) {
        (Verb::Create, None) => {
            let mut topic = Metadata::default();
            topic.set(&operation.request);
            topic.partitions = operation.response.as_ref().and_then(|topic| topic.partitions).or(topic.partitions);
            Some(Some(topic))
        }
        (Verb::Delete, Some(_)) => Some(None),
        (Verb::Configure, Some(topic)) => {
            let mut topic = topic.clone();
            topic.set(&operation.request);
            Some(Some(topic))
        }
        (Verb::Describe, topic) => described(topic, operation.response.as_ref()?),
        (Verb::Create, Some(_)) | (Verb::Delete | Verb::Configure, None) => None,
    }
}

/// A rejection may say whether the topic existed.
fn rejected(before: &Option<Metadata>, operation: &TopicOperation) -> Option<Option<Metadata>> {
    let exists = operation.response.as_ref().and_then(|topic| topic.exists);
    exists.is_none_or(|exists| exists == before.is_some()).then(|| before.clone())
}

fn described(before: &Option<Metadata>, seen: &Topic<'static>) -> Option<Option<Metadata>> {
    let Some(topic) = before else { return (seen.exists == Some(false)).then_some(None) };
    let is_set = |(key, value): &(Name<'static>, Option<Name<'static>>)| topic.config.get(key) == value.as_ref();
    let partitions = match (topic.partitions, seen.partitions) {
        (Some(one), Some(other)) if one != other => return None,
        (one, other) => one.or(other),
    };
    let fits = seen.exists != Some(false) && seen.config.iter().all(is_set);
    fits.then(|| Some(Metadata { partitions, config: topic.config.clone() }))
}

impl Metadata {
    fn set(&mut self, request: &Topic<'static>) {
        self.partitions = request.partitions.or(self.partitions);
        for (key, value) in &request.config {
            match value {
                Some(value) => self.config.insert(key.clone(), value.clone()),
                None => self.config.remove(key),
            };
        }
    }
}

pub(super) fn check(judge: &mut Judge<'_>, findings: &mut Findings<'_>) {
    let history = judge.history;
    let mut topics: BTreeMap<KeyId, Vec<(OperationId, &TopicOperation)>> = BTreeMap::new();
    for (id, operation) in history.operations() {
        if let Detail::Topic(at) = operation.detail
            && is_informative(history, id, history.topic(at))
        {
            topics.entry(history.topic(at).topic).or_default().push((id, history.topic(at)));
        }
    }
    for (key, operations) in topics {
        let ids: Vec<OperationId> = operations.iter().map(|(id, _)| *id).collect();
        let call = |id: &OperationId| {
            let operation = &history[*id];
            let ended = if operation.outcome == Outcome::Fail { operation.completed } else { operation.ended() };
            Call { invoked: operation.invoked, ended }
        };
        let calls: Vec<Call> = ids.iter().map(call).collect();
        let operations = operations.into_iter().map(|(id, operation)| (operation, history[id].outcome)).collect();
        let numbers = HashMap::from([(None, ABSENT)]);
        let mut model = TopicModel { operations, states: vec![None], numbers };
        let what = (Anomaly::MetadataOutOfOrder, key, format!("topic {}", history.key(key)));
        judge.judge(what, (&ids, &calls), &mut model, findings);
    }
}

/// Whether an operation has changed a topic, may have, or has seen something of it.
fn is_informative(history: &History, id: OperationId, topic: &TopicOperation) -> bool {
    match history[id].outcome {
        Outcome::Ok => topic.verb != Verb::Describe || topic.response.is_some(),
        Outcome::Fail => topic.response.as_ref().is_some_and(|response| response.exists.is_some()),
        Outcome::Info => topic.verb != Verb::Describe,
    }
}
