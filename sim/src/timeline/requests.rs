//! Requests and responses on the network: messages between lanes, and client operations.
//!
//! An operation's outcome is what its client can know. It is unknown without a response, or after an error that leaves
//! open whether the request took effect.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_core::ids::ConnectionId;
use highwater_core::outbox::{Part, Reply};
use highwater_jepsen::timeline::{Begun, Event, Kind, Outcome, Timeline};
use highwater_wire::frame::{correlation_id, decode_request};
use highwater_wire::records::Batches;
use highwater_wire::{AnyRequest, AnyResponse, ApiKey, ErrorCode, Records};

use super::names::{Names, of_client};
use super::{Recorder, end};
use crate::clock::SimTime;
use crate::topology::Node;

/// Bytes before a frame: its length.
const PREFIX: usize = 4;

/// Partitions of one request that are named.
const NAMED_MAX: usize = 3;

/// Pending requests, by connection and correlation id.
#[derive(Debug, Default)]
pub struct Requests {
    asked: BTreeMap<(ConnectionId, i32), Asked>,
    /// The request that was sent last.
    sent: Option<Begun>,
}

#[derive(Debug)]
struct Asked {
    api: ApiKey,
    version: i16,
    asker: Node,
    broker: usize,
    subjects: Vec<String>,
    operation: Option<Begun>,
    /// The response, while it is in transit.
    answer: Option<Begun>,
}

impl Recorder {
    /// Records a frame sent to a broker, which may be malformed.
    pub(crate) fn request(&mut self, at: SimTime, id: ConnectionId, (asker, broker): (Node, usize), bytes: &Bytes) {
        let (from, to) = (self.lane_of(asker), self.brokers[broker].lane);
        let message = |text| Event { other: Some(to), ..Event::lasting_from(at.0, from, Kind::Message, text) };
        let Some((header, request)) = bytes.get(PREFIX..).and_then(|_| decode_request(&bytes.slice(PREFIX..)).ok())
        else {
            self.requests.sent = Some(self.timeline.add(message("sends a malformed request".to_owned())));
            return;
        };
        if let (Node::Client(_), Some(name)) = (asker, &header.client_id) {
            self.timeline.rename(from, of_client(name));
        }
        let (text, subjects) = describe(&request, &self.names);
        let message = message(format!("{}: {text}", header.api)).about(subjects.clone());
        self.requests.sent = Some(self.timeline.add(message));
        let is_operation = matches!(asker, Node::Client(_)) && !is_chatter(header.api);
        let operation = Event::lasting_from(at.0, from, Kind::Operation, text).about(subjects.clone());
        let operation = is_operation.then(|| self.timeline.add(operation));
        if matches!(request, AnyRequest::Produce(request) if request.acks == 0) {
            return end(&mut self.timeline, operation, at);
        }
        let asked =
            Asked { api: header.api, version: header.version, asker, broker, subjects, operation, answer: None };
        self.requests.asked.insert((id, header.correlation_id), asked);
    }

    /// The last request, or a piece of it, arrives at `at`.
    pub(crate) fn request_arrives(&mut self, at: SimTime) {
        end(&mut self.timeline, self.requests.sent, at);
    }

    /// Records a response leaving a broker.
    pub(crate) fn answer(&mut self, at: SimTime, id: ConnectionId, reply: &Reply) {
        let Some(Part::Bytes(begin)) = reply.parts.first().filter(|part| part.len() > PREFIX as u64) else { return };
        let Ok(correlation_id) = correlation_id(&begin.slice(PREFIX..)) else { return };
        let Some(asked) = self.requests.asked.get(&(id, correlation_id)) else { return };
        let (asker, broker, text) = (asked.asker, asked.broker, format!("{} response", asked.api));
        let message = Event::lasting_from(at.0, self.brokers[broker].lane, Kind::Message, text);
        let message = Event { other: Some(self.lane_of(asker)), ..message };
        if let Some(asked) = self.requests.asked.get_mut(&(id, correlation_id)) {
            asked.answer = Some(self.timeline.add(message.about(asked.subjects.clone())));
        }
    }

    /// A complete response arrives.
    pub(crate) fn answer_arrives(&mut self, at: SimTime, id: ConnectionId, bytes: &Bytes) {
        let frame = bytes.slice(PREFIX.min(bytes.len())..);
        let asked = correlation_id(&frame).ok().and_then(|number| self.requests.asked.remove(&(id, number)));
        let Some(asked) = asked else { return };
        end(&mut self.timeline, asked.answer, at);
        let Some(operation) = asked.operation.and_then(|begun| self.timeline.end(begun, at.0)) else { return };
        let response = AnyResponse::decode_frame(&frame, asked.api, asked.version);
        let (result, answer) =
            response.map_or((Outcome::Unclear, "corrupt response".to_owned()), |(_, response)| judge(&response));
        operation.result = Some(result);
        if !answer.is_empty() {
            operation.text = format!("{}: {answer}", operation.text);
        }
    }

    /// The sender has lost or closed a connection, so its pending requests will get no response.
    pub(crate) fn hangs_up(&mut self, at: SimTime, id: ConnectionId) {
        let lost = self.requests.asked.extract_if((id, i32::MIN)..=(id, i32::MAX), |_, _| true);
        lost.for_each(|(_, asked)| never_answered(&mut self.timeline, at, &asked));
    }
}

fn never_answered(timeline: &mut Timeline, at: SimTime, asked: &Asked) {
    end(timeline, asked.answer, at);
    if let Some(operation) = asked.operation.and_then(|begun| timeline.end(begun, at.0)) {
        operation.result = Some(Outcome::Unclear);
        operation.text.push_str(": no response");
    }
}

/// Whether clients use this API only for discovery or heartbeats.
fn is_chatter(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions
            | ApiKey::Metadata
            | ApiKey::FindCoordinator
            | ApiKey::Heartbeat
            | ApiKey::ConsumerGroupHeartbeat
    )
}

/// A request's label, and its partitions.
fn describe(request: &AnyRequest, names: &Names) -> (String, Vec<String>) {
    match request {
        AnyRequest::Produce(request) => {
            let topics = request.topic_data.iter();
            let parts = topics.flat_map(|topic| topic.partition_data.iter().map(move |data| (topic, data)));
            let parts = parts.map(|(topic, data)| {
                (names.asked(&topic.name, topic.topic_id, data.index), records(count(&data.records)))
            });
            list("writes", parts)
        }
        AnyRequest::Fetch(request) => {
            let topics = request.topics.iter();
            let parts = topics.flat_map(|topic| topic.partitions.iter().map(move |data| (topic, data)));
            let parts = parts.map(|(topic, data)| {
                (names.asked(&topic.topic, topic.topic_id, data.partition), format!("from {} of", data.fetch_offset))
            });
            list("reads", parts)
        }
        AnyRequest::OffsetCommit(request) => {
            let topics = request.topics.iter();
            let parts = topics.flat_map(|topic| topic.partitions.iter().map(move |data| (topic, data)));
            let parts = parts.map(|(topic, data)| {
                (
                    names.asked(&topic.name, topic.topic_id, data.partition_index),
                    format!("{} of", data.committed_offset),
                )
            });
            list("commits", parts)
        }
        other => (format!("sends {}", other.key()), Vec::new()),
    }
}

fn records(count: i64) -> String {
    format!("{count} record{} to", if count == 1 { "" } else { "s" })
}

fn count(records: &Records) -> i64 {
    match records {
        Records::Inline(bytes) => {
            Batches(bytes.clone()).flatten().map(|(header, _)| i64::from(header.record_count)).sum()
        }
        Records::Null | Records::Gap { .. } => 0,
    }
}

/// A verb, and what it is done to, the first few of them by name: `writes 3 records to topic-0/1`.
fn list(verb: &str, parts: impl Iterator<Item = (String, String)>) -> (String, Vec<String>) {
    let (subjects, texts): (Vec<_>, Vec<_>) =
        parts.map(|(subject, what)| (subject.clone(), format!("{what} {subject}"))).unzip();
    let more = texts.len().saturating_sub(NAMED_MAX);
    let named = texts[..texts.len() - more].join(", ");
    let text = match (texts.is_empty(), more) {
        (true, _) => format!("{verb} on"),
        (false, 0) => format!("{verb} {named}"),
        (false, _) => format!("{verb} {named} and {more} more"),
    };
    (text, subjects)
}

/// The outcome of an operation, and a short form of its response.
fn judge(response: &AnyResponse) -> (Outcome, String) {
    let errors: Vec<i16> = match response {
        AnyResponse::Fetch(response) => {
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            [response.error_code].into_iter().chain(partitions.map(|partition| partition.error_code)).collect()
        }
        other => error_codes(&format!("{other:?}")),
    };
    let error = errors
        .into_iter()
        .find(|code| *code != 0)
        .map(|code| ErrorCode::try_from(code).map_err(|code| code.to_string()));
    match (error, response) {
        (None, AnyResponse::Produce(response)) => {
            let answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            let offsets: Vec<String> = answers.map(|answer| answer.base_offset.to_string()).collect();
            let each = if offsets.len() > 1 { ", in this order" } else { "" };
            (Outcome::Ok, format!("at {}{each}", offsets.join(", ")))
        }
        (None, _) => (Outcome::Ok, String::new()),
        (Some(Ok(error)), _) if !is_read(response) && may_have_happened(error) => (Outcome::Unclear, error.to_string()),
        (Some(error), _) => {
            (Outcome::Failed, error.map_or_else(|code| format!("error {code}"), |error| error.to_string()))
        }
    }
}

/// The error codes in a response's debug form. All Kafka messages use the same field name.
fn error_codes(response: &str) -> Vec<i16> {
    let fields = response.split("error_code: ").skip(1);
    let number =
        |field: &str| field.split(|letter: char| letter != '-' && !letter.is_ascii_digit()).next()?.parse().ok();
    fields.filter_map(number).collect()
}

/// Whether the request was read-only.
fn is_read(response: &AnyResponse) -> bool {
    matches!(response, AnyResponse::Fetch(_) | AnyResponse::ListOffsets(_) | AnyResponse::OffsetFetch(_))
}

/// Whether a request may have taken effect despite this error.
fn may_have_happened(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::RequestTimedOut
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::NotController
            | ErrorCode::NotCoordinator
            | ErrorCode::UnknownServerError
    )
}
