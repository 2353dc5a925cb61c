//! Fetches the source records of the dead letters that arise behind a repartition.
//!
//! The member's consumer is elsewhere in those partitions, or does not read them, so these are requests of their own,
//! one at a time. Tasks go on meanwhile.
//!
//! Invariants:
//! * A transaction commits only when all its letters are written. An abort forgets those that wait.
//! * A source record counts as deleted only if it is before the log's start, or in a gap between fetched records. A
//!   deposed leader may lack it for a while.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_base::ids::{BrokerId, CommandId, Offset};
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::EARLIEST;
use highwater_client_machine::{Answer, Isolation, Target, admin, decode_fetched};
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::list_offsets::ListOffsetsRequest;
use highwater_wire::metadata::MetadataRequest;
use highwater_wire::records::Record as Fetched;
use highwater_wire::{ErrorCode, FetchRequest, Records, Uuid};

use super::damage::DamagedReads;
use super::{Member, Outbox, Requests, permanent, shared_of};
use crate::Result;
use crate::context::{PendingLetter, SourceKey};
use crate::layout::Layout;
use crate::topology::TopicId;

/// Late records are often neighbours, and otherwise most of a response is wasted.
const FETCH_BYTES: i32 = 64 << 10;
const FETCH_WAIT_MS: i32 = 500;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The letters of a transaction that wait for their source records.
#[derive(Default)]
pub(super) struct PendingLetters {
    by_source: BTreeMap<SourceKey, Vec<PendingLetter>>,
    /// Roughly their memory.
    pub bytes: usize,
}

/// Reads source records by their places.
#[derive(Default)]
pub(super) struct SourceReader {
    asked: Option<(CommandId, Question, SourceKey)>,
    /// As of the last metadata. Any failure empties it.
    leaders: BTreeMap<(TopicId, i32), BrokerId>,
    /// The record for which the last fetch was out of range.
    out_of_range: Option<SourceKey>,
    retry_at: Instant,
    damaged_reads: DamagedReads,
}

#[derive(Clone, Copy)]
enum Question {
    Leaders,
    Records,
    LogStart,
}

/// All records that a partition has at some offsets.
#[derive(Default)]
struct Excerpt {
    offsets: Range<i64>,
    records: Vec<Fetched>,
}

impl Member {
    /// Asks for the source record of the first letter, unless the producer has enough to send.
    pub(super) fn review_letters(&mut self, now: Instant) {
        let Some((source, _)) = self.writer.transaction.letters.by_source.first_key_value() else { return };
        if self.client.buffered_bytes(self.writer.handle) < self.settings.memory_bytes / 8 {
            let layout = self.layout.as_ref().expect("the topics are ready");
            self.source_reader.maybe_ask(now, *source, layout, &mut self.requests);
        }
    }

    /// Writes the letters that a response completes.
    pub(super) fn handle_sources(&mut self, now: Instant, answer: Option<&Answer>, out: &mut Outbox) -> Result<()> {
        let shared = shared_of(&self.topology, self.layout.as_ref(), &self.settings);
        let (_, question, source) = self.source_reader.asked.take().expect("the response is to its request");
        let (topic, partition, offset) = source;

        let Some(excerpt) = self.source_reader.handle_response(now, question, source, answer, shared.layout)? else {
            self.source_reader.leaders.clear();
            self.source_reader.retry_at = now + RETRY_PAUSE;
            let name = &shared.layout.names[topic];
            self.stats.warn(now, "letter", out, || {
                format!("a dead letter waits for offset {offset} of {name}-{partition}, which cannot be fetched yet")
            });
            return Ok(());
        };

        let rejections = &mut self.output.rejections;
        let mut letters = Vec::new();
        for pending in self.writer.transaction.letters.take(topic, partition, excerpt.offsets) {
            let found = excerpt.records.binary_search_by_key(&pending.source.2, |record| record.offset);
            letters.push(pending.complete(found.ok().map(|index| &excerpt.records[index]), shared, rejections)?);
        }
        self.writer.send_letters(letters, rejections.is_tracing, &mut self.requests);
        self.scheduler.wake(now);
        Ok(())
    }
}

impl PendingLetters {
    pub fn is_empty(&self) -> bool {
        self.by_source.is_empty()
    }

    pub fn add(&mut self, letter: PendingLetter) {
        self.bytes += letter.bytes();
        self.by_source.entry(letter.source).or_default().push(letter);
    }

    fn take(&mut self, topic: TopicId, partition: i32, offsets: Range<i64>) -> Vec<PendingLetter> {
        let sources = (topic, partition, offsets.start)..(topic, partition, offsets.end);
        let taken: Vec<_> = self.by_source.extract_if(sources, |_, _| true).flat_map(|(_, letters)| letters).collect();
        self.bytes -= taken.iter().map(PendingLetter::bytes).sum::<usize>();
        taken
    }
}

impl SourceReader {
    pub fn waits_for(&self, id: CommandId) -> bool {
        self.asked.is_some_and(|(asked, ..)| asked == id)
    }

    fn maybe_ask(&mut self, now: Instant, source: SourceKey, layout: &Layout, requests: &mut Requests) {
        if self.asked.is_some() || now < self.retry_at {
            return;
        }
        let (topic, partition, _) = source;
        let name = &*layout.names[topic];

        let (id, question) = match self.leaders.get(&(topic, partition)).copied().map(Target::Broker) {
            None => (requests.call(Target::Any, admin::topics::describe([name])), Question::Leaders),
            Some(leader) if self.out_of_range.take() == Some(source) => {
                let topics = [(name, vec![admin::offsets::at(partition, EARLIEST)])];
                (requests.call(leader, admin::offsets::list(topics, Isolation::ReadUncommitted)), Question::LogStart)
            }
            Some(leader) => (requests.call(leader, fetch_request(source, layout)), Question::Records),
        };
        self.asked = Some((id, question, source));
    }

    /// Returns `None` if the request has failed, and may succeed later.
    fn handle_response(
        &mut self,
        now: Instant,
        question: Question,
        source: SourceKey,
        answer: Option<&Answer>,
        layout: &Layout,
    ) -> Result<Option<Excerpt>> {
        let Some(answer) = answer else { return Ok(None) };
        match question {
            Question::Leaders => Ok(self.handle_metadata(source, answer)),
            Question::Records => self.handle_fetch(now, source, answer, layout),
            Question::LogStart => Ok(deleted_offsets(source, answer)),
        }
    }

    fn handle_metadata(&mut self, (topic, partition, _): SourceKey, answer: &Answer) -> Option<Excerpt> {
        let described = answer.decode::<MetadataRequest>().ok()?.topics.pop()?;
        for row in described.partitions.iter().filter(|row| row.leader_id >= 0) {
            self.leaders.insert((topic, row.partition_index), BrokerId(row.leader_id));
        }
        self.leaders.contains_key(&(topic, partition)).then(Excerpt::default)
    }

    fn handle_fetch(
        &mut self,
        now: Instant,
        source: SourceKey,
        answer: &Answer,
        layout: &Layout,
    ) -> Result<Option<Excerpt>> {
        let (topic, partition, offset) = source;
        let Ok(response) = answer.decode::<FetchRequest>() else { return Ok(None) };
        let Some(row) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
            return Ok(None);
        };
        if row.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.out_of_range = Some(source);
            return Ok(Some(Excerpt::default()));
        }

        let about = format!("cannot read offset {offset} of {}-{partition} for a dead letter", layout.names[topic]);
        permanent(row.error_code, &about)?;
        let Records::Inline(bytes) = row.records else { return Ok(None) };

        // The task before the repartition has read the record, so it is committed.
        let decoded = match decode_fetched(bytes, Offset(offset), Isolation::ReadUncommitted, &[]) {
            Ok(decoded) => decoded,
            Err(error) => return self.damaged_reads.note(now, format_args!("{about}: {error}")).map(|()| None),
        };
        let offsets = offset..decoded.next_offset.0;
        Ok((!offsets.is_empty()).then_some(Excerpt { offsets, records: decoded.records }))
    }
}

fn fetch_request((topic, partition, fetch_offset): SourceKey, layout: &Layout) -> FetchRequest {
    let partitions =
        vec![FetchPartition { partition, fetch_offset, partition_max_bytes: FETCH_BYTES, ..Default::default() }];
    let topic = FetchTopic { topic: layout.names[topic].to_string(), topic_id: Uuid(layout.ids[topic]), partitions };
    FetchRequest { max_wait_ms: FETCH_WAIT_MS, min_bytes: 1, topics: vec![topic], ..Default::default() }
}

/// The offsets from a source record to the log's start, if it is before that.
fn deleted_offsets((_, _, offset): SourceKey, answer: &Answer) -> Option<Excerpt> {
    let response = answer.decode::<ListOffsetsRequest>().ok()?;
    let (_, row) = admin::offsets::rows(&response).next()?;
    (row.error_code == 0 && offset < row.offset).then(|| Excerpt { offsets: offset..row.offset, records: Vec::new() })
}
