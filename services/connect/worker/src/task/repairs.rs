//! Hands the notices of [repairs](highwater_connect_api::repair) to a sink, for the topics whose partition 0 it has.
//!
//! A notice that is waiting or being applied is not replaced by a newer one, so frequent repairs cannot starve a sink.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Event, Operation, Position, TopicPartition};
use highwater_connect_api::repair::{self, Progress, Provenance, Repair};
use highwater_connect_api::{ErrorKind, Result, Sink, WarningKind};
use highwater_wire::records;

use super::Run;
use super::notice::Notice;
use super::rewritten::{Cursor, Rereader, open_session};
use crate::admin::Admin;
use crate::pipeline::Pipeline;
use crate::session::Session;
use crate::waiting::timeout;

/// How often a task looks for the topic of notices while that does not exist, and how long it waits for the response.
const SEARCH_INTERVAL: Duration = Duration::from_secs(2);
/// The same after a denial, which the brokers audit.
const DENIED_INTERVAL: Duration = Duration::from_secs(60);
/// After this long, no further repair is taken up before the task has written records again.
const TURN_MAX: Duration = Duration::from_secs(1);

/// The repairs of one sink task.
#[derive(Default)]
pub(super) struct Repairs {
    /// The topics whose partition 0 the task has, each with its newest notice unless that is taken up.
    topics: BTreeMap<String, Option<Notice>>,
    /// Reads the notices, once their topic exists.
    session: Option<Session>,
    /// Whether the session has reached the end, so that no notice is long outdated.
    is_current: bool,
    next_search: Option<Instant>,
    /// Only the first has read any records.
    pending: VecDeque<(Repair, Cursor)>,
}

impl Repairs {
    pub fn open(&mut self, partitions: &[TopicPartition]) {
        for topic in first_partitions(partitions) {
            self.topics.insert(topic.clone(), None);
            // The session has passed over this topic's notices.
            self.session = None;
        }
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        for topic in first_partitions(partitions) {
            self.topics.remove(topic);
            self.pending.retain(|(repair, _)| repair.topic != *topic);
        }
    }

    /// Takes the new notices, and lets the sink work on them for about a second.
    pub async fn advance(
        &mut self,
        run: &Run,
        admin: &Admin,
        pipeline: &mut Pipeline,
        sink: &mut dyn Sink,
    ) -> Result<()> {
        self.maybe_subscribe(run, admin).await?;
        self.receive();

        let deadline = run.host.now().mono + TURN_MAX;
        while run.host.now().mono < deadline
            && let Some((topic, notice)) = self.take_notice()
        {
            self.pending.extend(prepare(topic, notice, admin, pipeline).await?);
        }

        let deadline = run.host.now().mono + TURN_MAX;
        for _ in 0..self.pending.len() {
            let (repair, cursor) = self.pending.front_mut().expect("each turn removes at most one");
            match sink.repair(repair, &mut Rereader { run, pipeline, cursor }).await? {
                Progress::Working => break,
                Progress::Waiting => {
                    cursor.rewind();
                    self.pending.rotate_left(1);
                }
                Progress::Done => drop(self.pending.pop_front()),
            }
            if run.host.now().mono >= deadline {
                break;
            }
        }
        Ok(())
    }

    async fn maybe_subscribe(&mut self, run: &Run, admin: &Admin) -> Result<()> {
        let now = run.host.now().mono;
        if self.session.is_some() || self.topics.is_empty() || self.next_search.is_some_and(|next| now < next) {
            return Ok(());
        }
        self.next_search = Some(now + SEARCH_INTERVAL);

        match timeout(&*run.host, SEARCH_INTERVAL, admin.layout(repair::TOPIC)).await {
            Some(Ok(None)) => run.recipe.context.warnings.clear(WarningKind::WeakDelivery, repair::TOPIC),
            Some(Ok(Some(_))) => {
                run.recipe.context.warnings.clear(WarningKind::WeakDelivery, repair::TOPIC);
                let session = self.session.insert(open_session(run)?);
                let partition = TopicPartition::new(repair::TOPIC, PartitionIndex(0));
                session.operate(Operation::Assign { partition, from: Position::Earliest });
                self.is_current = false;
            }
            Some(Err(error)) if error.kind == ErrorKind::Config => {
                // The sink's topics may have no repairs at all, so this is no reason to stop.
                let problem =
                    error.about(format_args!("repairs are not applied, since {} is unreadable", repair::TOPIC));
                run.recipe.context.warnings.raise(WarningKind::WeakDelivery, repair::TOPIC, problem);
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
                Event::ReachedEnd { .. } => self.is_current = true,
                Event::ConsumeFailed { .. } => self.session = None,
                _ => {}
            }
        }
    }

    fn note(&mut self, record: &records::Record) {
        let topic = record.key.as_ref().and_then(|key| str::from_utf8(key).ok());
        if let Some(newest) = topic.and_then(|topic| self.topics.get_mut(topic)) {
            *newest = record.value.as_ref().and_then(|value| serde_json::from_slice(value).ok());
        }
    }

    fn take_notice(&mut self) -> Option<(String, Notice)> {
        if !self.is_current || self.session.is_none() {
            return None;
        }

        let is_pending = |topic: &String| self.pending.iter().any(|(repair, _)| repair.topic == *topic);
        let (topic, newest) = self.topics.iter_mut().find(|(topic, newest)| newest.is_some() && !is_pending(topic))?;
        Some((topic.clone(), newest.take()?))
    }
}

fn first_partitions(partitions: &[TopicPartition]) -> impl Iterator<Item = &String> {
    partitions.iter().filter(|partition| partition.index.0 == 0).map(|partition| &partition.topic)
}

/// `None` if the notice is for an earlier topic of this name.
async fn prepare(
    topic: String,
    Notice { id, begin, source, doubt }: Notice,
    admin: &Admin,
    pipeline: &mut Pipeline,
) -> Result<Option<(Repair, Cursor)>> {
    let layout = admin.layout(&topic).await?;
    let Some(layout) = layout.filter(|layout| begin.topic_id == Some(layout.id.to_string())) else { return Ok(None) };

    let starts = admin.list_offsets(&topic, layout, EARLIEST).await?;
    let mut ends = admin.list_offsets(&topic, layout, LATEST).await?;
    ends.retain(|partition, end| starts.get(partition) != Some(end));

    let filter = pipeline.has_filter().then(|| "a filter of the sink may drop rows".to_owned());
    let provenance = Provenance { source, doubt: doubt.or(filter) };
    let routed_topic = pipeline.route(topic.as_str().into())?;
    Ok(Some((Repair { id: id & i64::MAX, topic, routed_topic, provenance, ends }, Cursor::new(begin.begins))))
}
