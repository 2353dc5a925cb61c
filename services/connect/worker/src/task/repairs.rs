//! Hands the notices of [repairs](highwater_connect_api::repair) to a sink, which applies those of the topics whose
//! partition 0 it has.
//!
//! * A notice that is waiting or being applied is not replaced by a newer one, so frequent repairs cannot starve a sink.
//! * A target of documents cannot store that a repair is applied. A *receipt* beside the notices does, until the sink
//!   is moved back to records that precede the repair.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{ConsumeError, Event, Operation, Position, TopicPartition};
use highwater_connect_api::repair::{self, DocumentStore, Notice, Progress, Repair};
use highwater_connect_api::{Error, ErrorKind, Result, Sink, SinkOffsets, TopicIds};
use highwater_wire::{ErrorCode, Isolation, records};

use super::Run;
use super::notice::{self, DENIED_INTERVAL};
use super::prune::{Prune, Pruner};
use super::rewritten::{Cursor, Rereader, open_session};
use crate::admin::Admin;
use crate::pipeline::Pipeline;
use crate::recipe::Role;
use crate::session::Session;
use crate::waiting::timeout;

/// How often a task looks for the topic of notices while that does not exist, and how long it waits for the response.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// After this long, no further repair is taken up before the task has written records again.
const TURN_MAX: Duration = Duration::from_secs(1);

/// The repairs of one sink task.
pub(super) struct Repairs<'a> {
    run: &'a Run,
    admin: Admin,
    /// The task's partitions, each with the group's offset at its assignment.
    assigned: SinkOffsets,
    /// The topics of these partitions.
    topics: BTreeMap<String, Topic>,
    /// Reads the notices, once their topic exists.
    session: Option<Session>,
    /// Whether the session has reached the end, so that no notice is long outdated.
    is_current: bool,
    next_search: Option<Instant>,
    /// Why the last attempt to read the notices was rejected.
    denial: Option<String>,
    /// Only the first has read any records.
    pending: VecDeque<Job>,
}

#[derive(Default)]
struct Topic {
    id: Option<String>,
    /// The newest notice, unless it is taken up.
    notice: Option<Notice>,
    /// Whether the sink knows of it.
    is_reported: bool,
    /// The id in the sink's receipt.
    receipt: Option<i64>,
    /// The id of the last notice that was taken up.
    taken: Option<i64>,
}

struct Job {
    repair: Repair,
    cursor: Cursor,
    prune: Prune,
}

impl<'a> Repairs<'a> {
    pub fn new(run: &'a Run, admin: Admin) -> Self {
        Self {
            run,
            admin,
            assigned: SinkOffsets::new(),
            topics: BTreeMap::new(),
            session: None,
            is_current: false,
            next_search: None,
            denial: None,
            pending: VecDeque::new(),
        }
    }

    pub fn open(&mut self, partitions: &[TopicPartition], committed: &SinkOffsets, topic_ids: &TopicIds) {
        for partition @ TopicPartition { topic, index } in partitions {
            self.assigned.insert(partition.clone(), committed.get(partition).copied().unwrap_or(0));
            if index.0 == 0 || !self.topics.contains_key(topic) {
                self.topics.insert(topic.clone(), Topic { id: topic_ids.get(topic).cloned(), ..Topic::default() });
                // The session has passed over this topic's notices.
                self.session = None;
            }
        }
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        self.assigned.retain(|partition, _| !partitions.contains(partition));
        let names: BTreeSet<_> = self.assigned.keys().map(|partition| &partition.topic).collect();
        self.topics.retain(|name, _| names.contains(name));
        self.pending.retain(|job| self.assigned.contains_key(&first_partition(&job.repair.topic)));
    }

    /// Takes the new notices, and lets the sink work on them for about a second.
    pub async fn advance(&mut self, pipeline: &mut Pipeline, sink: &mut dyn Sink) -> Result<()> {
        self.maybe_subscribe().await?;
        self.receive();
        self.report_notices(pipeline, sink);

        let host = &*self.run.host;
        let deadline = host.now().mono + TURN_MAX;
        while host.now().mono < deadline
            && let Some((topic, notice)) = self.take_notice()
        {
            if !self.check_receipt(&topic, &notice).await? {
                let job = self.prepare(topic, notice, pipeline, sink).await?;
                self.pending.extend(job);
            }
        }

        let deadline = host.now().mono + TURN_MAX;
        for _ in 0..self.pending.len() {
            let mut job = self.pending.pop_front().expect("each turn removes at most one");
            match self.work(&mut job, pipeline, sink).await? {
                Progress::Working => {
                    self.pending.push_front(job);
                    break;
                }
                Progress::Waiting => {
                    job.cursor.rewind();
                    self.pending.push_back(job);
                }
                Progress::Done => {}
            }
            if host.now().mono >= deadline {
                break;
            }
        }
        Ok(())
    }

    /// The error for a copy of a captured table, if the notices are denied. Its topic does not show a repair's end.
    pub async fn find_denial(&mut self, topic: &str) -> Result<Option<Error>> {
        self.maybe_subscribe().await?;
        self.receive();

        let Some(denial) = &self.denial else { return Ok(None) };
        let error =
            Error::config(format_args!("the repairs of {topic} cannot be read from {}: {denial}", repair::TOPIC))
                .with_remedy(
                    "Grant the worker Read on that topic. To keep extra rows, set repair.delete.enabled=false.",
                );
        Ok(Some(error))
    }

    async fn work(&self, job: &mut Job, pipeline: &mut Pipeline, sink: &mut dyn Sink) -> Result<Progress> {
        let Self { run, admin, .. } = self;
        let Job { repair, cursor, prune } = job;
        let Some(store) = sink.documents() else {
            return sink.repair(repair, &mut Rereader { run, pipeline, cursor }).await;
        };

        let is_shared = self.is_shared(repair, pipeline, store)?;
        let assigned = self.assigned.keys().filter(|partition| partition.topic == repair.topic).count();
        let rows = &mut Rereader { run, pipeline, cursor };
        let progress = prune.advance(Pruner { run, admin, store, repair, rows, assigned, is_shared }).await?;
        if progress == Progress::Done {
            self.write_receipt(&repair.topic, Some(repair.id)).await?;
        }
        Ok(progress)
    }

    /// Whether another topic of the task has the target of a repair.
    fn is_shared(&self, repair: &Repair, pipeline: &mut Pipeline, store: &dyn DocumentStore) -> Result<bool> {
        let target = store.target(&repair.routed_topic)?;
        for partition in self.assigned.keys().filter(|partition| partition.topic != repair.topic) {
            if store.target(&pipeline.route(partition.topic.as_str().into())?.topic).is_ok_and(|other| other == target)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn maybe_subscribe(&mut self) -> Result<()> {
        let host = &self.run.host;
        let now = host.now().mono;
        if self.session.is_some() || self.topics.is_empty() || self.next_search.is_some_and(|next| now < next) {
            return Ok(());
        }
        self.next_search = Some(now + SEARCH_INTERVAL);

        match timeout(&**host, SEARCH_INTERVAL, self.admin.layout(repair::TOPIC)).await {
            Some(Ok(None)) => self.denial = None,
            Some(Ok(Some(_))) => {
                let session = self.session.insert(open_session(self.run)?);
                let partition = first_partition(repair::TOPIC);
                session.operate(Operation::Assign { partition, from: Position::Earliest });
                self.is_current = false;
            }
            Some(Err(error)) if error.kind == ErrorKind::Config => {
                self.denial = Some(error.to_string());
                self.next_search = Some(now + DENIED_INTERVAL);
            }
            Some(Err(_)) | None => {}
        }
        Ok(())
    }

    fn receive(&mut self) {
        while let Some(event) = self.session.as_ref().and_then(|session| session.take_if(|_| true)) {
            match event {
                Event::Fetched { records, .. } => {
                    for record in &records {
                        self.note(record);
                    }
                }
                Event::ReachedEnd { .. } => {
                    self.is_current = true;
                    self.denial = None;
                }
                Event::ConsumeFailed { error, .. } => {
                    if error == ConsumeError::Refused(ErrorCode::TopicAuthorizationFailed) {
                        self.denial = Some(error.to_string());
                    }
                    self.session = None;
                }
                _ => {}
            }
        }
    }

    fn note(&mut self, record: &records::Record) {
        let key = record.key.as_ref().and_then(|key| str::from_utf8(key).ok()).unwrap_or_default();
        let name = key.split(' ').next().unwrap_or_default();
        let is_receipt = key != name && key == self.receipt_key(name);
        let Some(topic) = self.topics.get_mut(name) else { return };

        let value = record.value.as_deref().unwrap_or_default();
        if key == name {
            topic.notice = serde_json::from_slice(value).ok().filter(|notice: &Notice| topic.taken != Some(notice.id));
            topic.is_reported = false;
        } else if is_receipt {
            topic.receipt = serde_json::from_slice(value).ok();
        }
    }

    /// Adds the sink's doubt to the new notices, and reports them.
    fn report_notices(&mut self, pipeline: &Pipeline, sink: &mut dyn Sink) {
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| !topic.is_reported) {
            topic.is_reported = true;
            let Some(notice) = &mut topic.notice else { continue };
            if pipeline.has_filter() {
                notice.provenance.doubt.get_or_insert_with(|| "a filter of the sink may drop rows".to_owned());
            }
            if topic.id.as_ref() == Some(&notice.topic_id) {
                sink.note_repair(name, notice.clone());
            }
        }
    }

    fn take_notice(&mut self) -> Option<(String, Notice)> {
        if !self.is_current || self.session.is_none() {
            return None;
        }

        let is_pending = |name: &str| self.pending.iter().any(|job| job.repair.topic == name);
        let is_due = |name: &str| self.assigned.contains_key(&first_partition(name)) && !is_pending(name);
        let (name, topic) = self.topics.iter_mut().find(|(name, topic)| topic.notice.is_some() && is_due(name))?;
        let notice = topic.notice.take()?;
        topic.taken = Some(notice.id);
        Some((name.clone(), notice))
    }

    /// Whether a receipt says that the notice is applied. One that a replay has outdated is deleted.
    async fn check_receipt(&self, topic: &str, notice: &Notice) -> Result<bool> {
        if self.topics[topic].receipt != Some(notice.id) {
            return Ok(false);
        }

        let mut begins = (0..).map(|index| TopicPartition::new(topic, PartitionIndex(index))).zip(&notice.begins);
        let is_replayed = begins.any(|(partition, begin)| self.assigned.get(&partition).is_some_and(|own| own < begin));
        if is_replayed {
            self.write_receipt(topic, None).await?;
        }
        Ok(!is_replayed)
    }

    async fn write_receipt(&self, topic: &str, id: Option<i64>) -> Result<()> {
        let producer = self.run.recipe.session(&self.run.host, Role::Producer, &[])?.producer(None);
        let record = notice::record(self.receipt_key(topic), id.map(|id| id.to_string()));
        producer.produce(vec![record]).await.map(drop).map_err(|error| error.about(repair::TOPIC))
    }

    /// No topic has a space in its name, so this is no key of a notice.
    fn receipt_key(&self, topic: &str) -> String {
        format!("{topic} {}", self.run.recipe.group().group)
    }

    /// `None` if the notice is for an earlier topic of this name.
    async fn prepare(
        &self,
        topic: String,
        notice: Notice,
        pipeline: &mut Pipeline,
        sink: &mut dyn Sink,
    ) -> Result<Option<Job>> {
        let layout = self.admin.layout(&topic).await?.filter(|layout| notice.topic_id == layout.id.to_string());
        let Some(layout) = layout else { return Ok(None) };

        let route = pipeline.route(topic.as_str().into())?;
        if route.is_scattered && is_copy(sink, &route.topic)? {
            return Err(repair::scattered_rows(&topic));
        }

        let starts = self.admin.list_offsets(&topic, layout, EARLIEST, Isolation::ReadUncommitted).await?;
        let mut ends = self.admin.list_offsets(&topic, layout, LATEST, Isolation::ReadUncommitted).await?;
        let mut begins = ends.clone();
        for (partition, offset) in &mut begins {
            *offset = notice.begin_of(partition).min(*offset);
        }

        // Compaction may have moved a repair's rows up to the ends. A truncation has none, and may block later records.
        let is_truncation = !notice.ends.is_empty() && notice.ends == notice.begins;
        if is_truncation {
            ends = begins.clone();
        }
        for offsets in [&mut begins, &mut ends] {
            offsets.retain(|partition, offset| starts.get(partition) < Some(offset));
        }

        let Notice { id, provenance, .. } = notice;
        let repair = Repair { id, topic, routed_topic: route.topic, provenance, begins, ends };
        Ok(Some(Job { repair, cursor: Cursor::new(notice.begins, notice.is_incomplete), prune: Prune::default() }))
    }
}

/// Whether the sink's target for a routed topic has to lose the rows that its source has lost.
pub(super) fn is_copy(sink: &mut dyn Sink, topic: &str) -> Result<bool> {
    if !sink.follows_repairs() {
        return Ok(false);
    }
    match sink.documents() {
        Some(store) => Ok(store.target(topic)?.is_some()),
        None => Ok(true),
    }
}

fn first_partition(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(0))
}
