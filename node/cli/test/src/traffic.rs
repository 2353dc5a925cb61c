//! What the proxies learn about the application from its requests and their responses.

mod groups;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_client_machine::admin::topics::names_by_id;
use highwater_wire::create_topics::CreatableTopic;
use highwater_wire::records::Batches;
use highwater_wire::{AnyRequest, AnyResponse, FetchResponse, Isolation, Records, ShareFetchResponse, Uuid};

pub use self::groups::{Groups, Member, Protocol};
use crate::history::{Actor, Event, History, Write};
use crate::{Offsets, Partition};

/// The client libraries that are listed.
const LIBRARIES_MAX: usize = 8;

#[derive(Default)]
pub struct Traffic {
    pub history: History,
    pub groups: Groups,
    pub habits: Habits,
    pub has_connections: bool,
    /// By instance, the offsets that its present process has last asked for.
    pub requested: BTreeMap<usize, Offsets>,
    /// The end of what any instance has fetched.
    pub fetched: Offsets,
    pub written_bytes: usize,
    /// The records that members of share groups have rejected.
    pub rejections: BTreeSet<(Partition, i64)>,
    /// The instance that has last initialized each transactional id.
    transactional_ids: BTreeMap<String, usize>,
    topic_names: BTreeMap<Uuid, String>,
}

/// How the application uses Kafka. That decides which faults apply, and which remedy.
#[derive(Clone, Default)]
pub struct Habits {
    pub libraries: BTreeSet<String>,
    pub hazards: BTreeSet<Hazard>,
    pub written_topics: BTreeSet<String>,
    /// The topics that it creates with compaction, unless `--output` has created them before.
    pub compacted_topics: BTreeSet<String>,
    pub commits: bool,
    pub joins: bool,
    pub shares: bool,
    pub has_transactions: bool,
    pub has_plain_commits: bool,
}

/// Something that is worth a warning, even if no round fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hazard {
    NotPlaintext,
    NotIdempotent,
    WeakAcks,
    NoGeneration,
    SharedTransactionalId,
    CommitBeyondFetch,
    UncommittedEnd,
    ReadsAborted,
    NeverRejoins,
    NoSuccessor,
    NeverKilled,
}

impl Traffic {
    /// Returns the changes that the request asks for.
    pub fn handle_request(&mut self, instance: usize, request: &AnyRequest) -> Vec<Write> {
        self.habits.joins |= self.groups.handle_request(instance, request);
        match request {
            AnyRequest::ApiVersions(hello) if !hello.client_software_name.is_empty() => {
                self.note_library(&hello.client_software_name, &hello.client_software_version);
            }
            AnyRequest::SaslHandshake(_) => self.note_hazard(Hazard::NotPlaintext),
            AnyRequest::CreateTopics(create) => {
                let compacted = create.topics.iter().filter(|topic| asks_for_compaction(topic));
                self.habits.compacted_topics.extend(compacted.map(|topic| topic.name.clone()));
            }
            AnyRequest::InitProducerId(init) => self.note_producer(instance, init.transactional_id.clone()),
            AnyRequest::OffsetFetch(fetch) => {
                let topics = fetch.topics.iter().flatten().map(|topic| topic.name.clone());
                self.groups.note_lookup(&fetch.group_id, topics.collect());
                for group in &fetch.groups {
                    let topics = group.topics.iter().flatten().map(|topic| self.name_of(&topic.name, topic.topic_id));
                    self.groups.note_lookup(&group.group_id, topics.collect());
                }
            }
            AnyRequest::Fetch(fetch) => {
                if self.habits.has_transactions && fetch.isolation_level == Isolation::ReadUncommitted.code() {
                    self.note_hazard(Hazard::ReadsAborted);
                }
                for topic in &fetch.topics {
                    let rows = topic.partitions.iter().map(|row| (row.partition, row.fetch_offset));
                    self.note_requested(instance, &self.name_of(&topic.topic, topic.topic_id), rows);
                }
            }
            AnyRequest::ShareFetch(fetch) => {
                self.habits.shares = true;
                for topic in &fetch.topics {
                    let rows = topic.partitions.iter().map(|row| (row.partition_index, 0));
                    self.note_requested(instance, &self.name_of("", topic.topic_id), rows);
                }
            }
            _ => {}
        }
        self.writes_of(request)
    }

    /// Returns the end of the records that the response has for each partition.
    pub fn handle_response(&mut self, instance: usize, request: &AnyRequest, response: &AnyResponse) -> Offsets {
        if self.groups.handle_response(instance, request, response) {
            self.history.add(Actor::Instance(instance), Event::Note("gets a new assignment".to_owned()));
        }
        if let AnyResponse::Metadata(metadata) = response {
            self.topic_names.extend(names_by_id(&metadata.topics));
        }

        let delivered = match response {
            AnyResponse::Fetch(fetch) => self.fetched_in(instance, fetch),
            AnyResponse::ShareFetch(fetch) => self.acquired_in(fetch),
            _ => Vec::new(),
        };
        let mut ends = Offsets::new();
        for (partition, offsets) in delivered {
            let highest = self.fetched.entry(partition.clone()).or_default();
            *highest = offsets.end.max(*highest);
            ends.insert(partition.clone(), offsets.end);
            self.history.add(Actor::Instance(instance), Event::Fetch(partition, offsets));
        }
        ends
    }

    /// Forgets an instance's process.
    pub fn handle_exit(&mut self, instance: usize) {
        self.requested.remove(&instance);
        self.groups.handle_exit(instance);
    }

    /// Returns an instance's transactional ids that no other has taken over.
    pub fn take_transactional_ids(&mut self, instance: usize) -> Vec<String> {
        self.transactional_ids.extract_if(.., |_, owner| *owner == instance).map(|(id, _)| id).collect()
    }

    pub fn note_hazard(&mut self, hazard: Hazard) {
        self.habits.hazards.insert(hazard);
    }

    pub fn has_fetched(&self, ends: &Offsets) -> bool {
        ends.iter().all(|(partition, end)| self.fetched.get(partition).unwrap_or(&0) >= end)
    }

    fn note_library(&mut self, name: &str, version: &str) {
        if self.habits.libraries.len() < LIBRARIES_MAX {
            self.habits.libraries.insert(format!("{name:.60} {version:.60}"));
        }
    }

    fn note_producer(&mut self, instance: usize, transactional_id: Option<String>) {
        let owner = transactional_id.and_then(|id| self.transactional_ids.insert(id, instance));
        // Later, an id may move with its partition.
        if owner.is_some_and(|owner| owner != instance) && self.fetched.is_empty() {
            self.note_hazard(Hazard::SharedTransactionalId);
        }
    }

    fn note_requested(&mut self, instance: usize, topic: &str, rows: impl Iterator<Item = (i32, i64)>) {
        self.groups.note_fetch(topic);
        let requested = self.requested.entry(instance).or_default();
        requested.extend(rows.map(|(index, offset)| ((topic.to_owned(), index), offset)));
    }

    fn fetched_in(&self, instance: usize, response: &FetchResponse) -> Vec<(Partition, Range<i64>)> {
        let mut fetched = Vec::new();
        for topic in &response.responses {
            for row in &topic.partitions {
                let Records::Inline(bytes) = &row.records else { continue };
                let Some((last, _)) = Batches(bytes.clone()).map_while(Result::ok).last() else { continue };
                let partition = (self.name_of(&topic.topic, topic.topic_id), row.partition_index);
                let start = self.requested.get(&instance).and_then(|offsets| offsets.get(&partition));
                fetched.push((partition, start.copied().unwrap_or(last.base_offset)..last.next_offset()));
            }
        }
        fetched
    }

    fn acquired_in(&mut self, response: &ShareFetchResponse) -> Vec<(Partition, Range<i64>)> {
        let mut acquired = Vec::new();
        for topic in &response.responses {
            for row in &topic.partitions {
                let partition = (self.name_of("", topic.topic_id), row.partition_index);
                self.groups.changes += u64::from(row.acquired_records.iter().any(|range| range.delivery_count > 1));
                let ranges = row.acquired_records.iter().map(|range| range.first_offset..range.last_offset + 1);
                acquired.extend(ranges.map(|offsets| (partition.clone(), offsets)));
            }
        }
        acquired
    }

    /// Newer versions of a message have a topic's id instead of its name.
    fn name_of(&self, name: &str, id: Uuid) -> String {
        if name.is_empty() { self.topic_names.get(&id).cloned().unwrap_or_default() } else { name.to_owned() }
    }
}

impl Hazard {
    pub fn text(self) -> &'static str {
        match self {
            Self::NotPlaintext => "A client uses TLS, SASL or an unknown request. Set security.protocol=PLAINTEXT.",
            Self::NotIdempotent => {
                "A producer is not idempotent, so a retry can duplicate or reorder records. Set enable.idempotence=true."
            }
            Self::WeakAcks => {
                "A producer does not wait for the replicas, so a new leader can lack records. Set acks=all."
            }
            Self::NoGeneration => {
                "A transaction's offsets are sent without the group's generation, so an instance that has lost its \
                 partitions can still commit. Pass the consumer's group metadata (KIP-447). If the library cannot, use \
                 one transactional id for each input partition."
            }
            Self::SharedTransactionalId => {
                "Two instances use the same transactional id, and fence each other. Put {instance} into the id, or \
                 use --instances 1."
            }
            Self::CommitBeyondFetch => {
                "A committed offset lies beyond the records that were fetched, so a restart skips some. Commit the last \
                 processed offset plus one."
            }
            Self::ReadsAborted => {
                "A transactional application also reads aborted input, of which this test has none. Set \
                 isolation.level=read_committed."
            }
            Self::NeverRejoins => {
                "An instance has not come back after its fault. It may hang or fail to start, while the others do its work. \
                 Try --instances 1."
            }
            Self::NoSuccessor => {
                "No instance has taken over from a paused one within --timeout, so there was no zombie. The instances \
                 may not be in one group."
            }
            Self::NeverKilled => {
                "The application neither commits offsets nor produces, so no fault kills an instance. A pass says nothing \
                 about crashes."
            }
            Self::UncommittedEnd => {
                "The application does not commit the end of its input, so each round has to wait until it is quiet. If \
                 it is meant to, commit the last processed offset plus one."
            }
        }
    }
}

fn asks_for_compaction(topic: &CreatableTopic) -> bool {
    let mut policies = topic.configs.iter().filter(|config| config.name == "cleanup.policy");
    policies.any(|policy| policy.value.as_ref().is_some_and(|value| value.contains("compact")))
}
