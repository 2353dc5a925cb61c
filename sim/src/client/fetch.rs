//! Reading with Fetch: a reader's positions, its requests, and the checks on every response.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_core::planted::{self, Bug};
use highwater_wire::fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData};
use highwater_wire::records::Batches;
use highwater_wire::{ErrorCode, FetchRequest, FetchResponse, Records, Uuid};

use super::Context;
use super::leaders::Leaders;
use crate::clock::SimTime;
use crate::notes::Noted;
use crate::oracle::Place;
use crate::report::FETCHED;

/// Where a reader is in each partition, and its fetch sessions.
#[derive(Debug)]
pub struct Reader {
    name: String,
    version: i16,
    /// The next offset to read.
    pub positions: BTreeMap<Place, i64>,
    /// One with each broker, if it uses them.
    sessions: Option<BTreeMap<usize, Session>>,
    /// Its last poll of each broker.
    polls: BTreeMap<usize, Noted>,
}

#[derive(Debug, Default)]
struct Session {
    id: i32,
    epoch: i32,
    /// The reader's positions as the broker's session holds them.
    told: BTreeMap<Place, i64>,
    /// Partitions that failed in the last response, for which the reader relies on the session to resume.
    refused: BTreeSet<Place>,
    /// The leader epochs last sent to the broker.
    epochs: BTreeMap<Place, i32>,
}

impl Session {
    /// Resends failed partitions whose leader epoch has changed since they were sent.
    fn correct_epochs(&mut self, leaders: &Leaders) {
        for place in &self.refused {
            if self.epochs.get(place) != Some(&leaders.epoch(*place)) {
                self.told.insert(*place, NEVER_SAID);
            }
        }
    }
}

/// The request for one partition.
#[derive(Clone, Copy, Debug)]
pub struct Asked {
    offset: i64,
    era: u32,
    log_start: i64,
    /// One more than the highest offset known to any client.
    end: i64,
    asked_at: SimTime,
    /// The leader epoch that the reader believes in, or -1.
    epoch: i32,
    /// Whether the response may come from a stale leader, or from a broker that was picked at random.
    may_be_stale: bool,
    /// Whether the broker knew that this epoch was over.
    is_fenced: bool,
}

/// The partitions of one request, including those of earlier requests in the same session.
pub type Question = BTreeMap<Place, Asked>;

/// The limits of one response.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long the broker may wait.
    pub wait_ms_max: i32,
    /// The minimum number of bytes to wait for.
    pub bytes_min: i32,
    /// The maximum size of a response.
    pub bytes_max: i32,
    /// The maximum number of bytes per partition.
    pub partition_bytes_max: i32,
}

/// What a response contains besides records.
#[derive(Debug, Default)]
pub struct Learnt {
    /// Partitions in which the position is not one that exists.
    pub out_of_range: Vec<Place>,
    /// Whether the broker returned an error for a requested partition.
    pub is_refused: bool,
}

/// The first versions with fetch sessions, with the current leader epoch, and with topic ids instead of names.
const SESSIONS_FROM: i16 = 7;
const EPOCHS_FROM: i16 = 9;

/// A position that no reader has.
const NEVER_SAID: i64 = -1;
const TOPIC_IDS_FROM: i16 = 13;

impl Reader {
    /// A reader without positions.
    pub fn new(name: String, version: i16, session: bool) -> Self {
        let sessions = (session && version >= SESSIONS_FROM).then(BTreeMap::new);
        Self { name, version, positions: BTreeMap::new(), sessions, polls: BTreeMap::new() }
    }

    /// Its version of Fetch.
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Starts a new session with the next request to a broker, because the last response was lost.
    pub fn forget_session(&mut self, broker: usize) {
        if let Some(sessions) = &mut self.sessions {
            sessions.remove(&broker);
        }
    }

    /// The next request to a broker for the partitions that it leads, with its contents.
    pub fn request(
        &mut self,
        broker: usize,
        leaders: &Leaders,
        limits: Limits,
        context: &mut Context<'_>,
    ) -> (FetchRequest, Question) {
        let asked = |(place, offset): (&Place, &i64)| {
            let tells_epoch = self.version >= EPOCHS_FROM && leaders.epoch(*place) >= 0;
            // A follower may lack records without knowing it.
            let may_be_stale = leaders.are_several() && !(tells_epoch && leaders.knows(*place));
            let log_start = if leaders.are_several() { 0 } else { context.oracle.log_start_at_least(*place) };
            let (era, end, epoch) =
                (context.oracle.era(*place), context.oracle.end_at_least(*place), leaders.epoch(*place));
            // A session may hold an older epoch.
            let is_fenced = tells_epoch && self.sessions.is_none() && context.oracle.is_over_at(broker, *place, epoch);
            (
                *place,
                Asked { offset: *offset, era, log_start, end, asked_at: context.now, epoch, may_be_stale, is_fenced },
            )
        };
        let mut named = self.positions.clone();
        named.retain(|place, _| leaders.of(*place) == broker && context.oracle.exists(*place));
        let question: Question = named.iter().map(asked).collect();
        let from = question.iter().map(|(place, asked)| (*place, asked.offset));
        self.polls.insert(broker, context.notes.polls(context.now, &self.name, from));
        let mut request = FetchRequest {
            replica_id: -1,
            max_wait_ms: limits.wait_ms_max,
            min_bytes: limits.bytes_min,
            max_bytes: limits.bytes_max,
            session_epoch: -1,
            ..FetchRequest::default()
        };
        if let Some(sessions) = &mut self.sessions {
            let session = sessions.entry(broker).or_default();
            let forgotten: Vec<Place> =
                session.told.keys().filter(|place| !named.contains_key(place)).copied().collect();
            if context.oracle.has_operators() && session.epoch > 0 {
                request.forgotten_topics_data = forgotten_topics(&forgotten, context);
            } else if !forgotten.is_empty() {
                *session = Session::default();
            }
            session.correct_epochs(leaders);
            let told = std::mem::replace(&mut session.told, named.clone());
            request.session_id = session.id;
            request.session_epoch = session.epoch;
            if session.epoch > 0 {
                named.retain(|place, offset| told.get(place) != Some(offset));
            }
            session.epochs.extend(named.keys().map(|place| (*place, leaders.epoch(*place))));
        }
        let partitions = named.into_iter().map(|(place, fetch_offset)| {
            let partition = FetchPartition {
                partition: place.partition,
                fetch_offset,
                current_leader_epoch: leaders.epoch(place),
                partition_max_bytes: limits.partition_bytes_max,
                ..FetchPartition::default()
            };
            (place.topic, partition)
        });
        request.topics = topics(partitions, context);
        (request, question)
    }
    /// Handles a response: reports every record to the oracle and advances the positions.
    pub fn answered(
        &mut self,
        broker: usize,
        question: &Question,
        response: &FetchResponse,
        context: &mut Context<'_>,
    ) -> Learnt {
        let mut learnt = Learnt::default();
        match ErrorCode::try_from(response.error_code) {
            Ok(ErrorCode::None) => {}
            Ok(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) if self.sessions.is_some() => {
                self.forget_session(broker);
                return learnt;
            }
            Ok(error) if error.retriable() => {
                self.forget_session(broker);
                learnt.is_refused = true;
                return learnt;
            }
            Ok(_) | Err(_) => {
                let name = &self.name;
                context
                    .oracle
                    .require(false, "Answers", || format!("{name}: Fetch failed with {}", response.error_code));
            }
        }
        let mut refused = BTreeSet::new();
        if let Some(session) = self.sessions.as_mut().map(|sessions| sessions.entry(broker).or_default()) {
            session.id = response.session_id;
            session.epoch = if response.session_id == 0 { 0 } else { session.epoch + 1 };
            refused = std::mem::take(&mut session.refused);
        }
        for topic in &response.responses {
            let known = context.oracle.topics().iter().position(|known| {
                if self.version >= TOPIC_IDS_FROM {
                    known.id == Some(topic.topic_id)
                } else {
                    known.name == topic.topic && !known.is_gone
                }
            });
            for row in &topic.partitions {
                let place = known.map(|topic| Place { topic, partition: row.partition_index });
                let asked = place.and_then(|place| Some((place, *question.get(&place)?)));
                let name = &self.name;
                context.oracle.require(asked.is_some(), "Answers", || format!("{name} did not request {row:?}"));
                if let Some((place, asked)) = asked {
                    refused.remove(&place);
                    self.partition((place, broker), asked, row, &mut learnt, context);
                }
            }
        }
        for (place, asked) in refused.into_iter().filter_map(|place| Some((place, question.get(&place)?))) {
            context.oracle.served_again(place, broker, asked.asked_at);
        }
        let from = question.iter().map(|(place, asked)| (*place, asked.offset));
        context.notes.has_polled(context.now, &self.name, self.polls.remove(&broker).flatten(), from);
        learnt
    }

    fn partition(
        &mut self,
        (place, broker): (Place, usize),
        asked: Asked,
        row: &PartitionData,
        learnt: &mut Learnt,
        context: &mut Context<'_>,
    ) {
        match ErrorCode::try_from(row.error_code) {
            Ok(ErrorCode::None) if asked.is_fenced => context.oracle.require(false, "FetchFenced", || {
                format!("broker {} serves {place} in the stale leader epoch {}", broker + 1, asked.epoch)
            }),
            Ok(ErrorCode::None) if context.oracle.may_be_believed(place, broker) => {
                self.records(place, asked, row, context);
            }
            // It must be fetched again: the auditor must not count it as read.
            Ok(ErrorCode::None) => learnt.is_refused = true,
            Ok(ErrorCode::OffsetOutOfRange) => {
                let excused = asked.may_be_stale
                    || context.oracle.is_over(place, asked.epoch)
                    || context.oracle.may_be_out_of_range(place, asked.era, asked.offset, asked.end);
                context.oracle.require(excused, "NoAckedRecordLost", || {
                    format!("{}: {place}: offset {} is out of range: {row:?}", self.name, asked.offset)
                });
                learnt.out_of_range.push(place);
            }
            Ok(error) if error.retriable() => {
                // The session's state may be stale now: resend the partition, unless the broker must repeat the error
                // by itself.
                if let Some(session) = self.sessions.as_mut().and_then(|sessions| sessions.get_mut(&broker)) {
                    if context.oracle.has_operators() {
                        session.refused.insert(place);
                    } else {
                        session.told.insert(place, NEVER_SAID);
                    }
                }
                learnt.is_refused = true;
            }
            Ok(_) | Err(_) => context.oracle.require(false, "Answers", || format!("{}: {place}: {row:?}", self.name)),
        }
    }

    fn records(&mut self, place: Place, asked: Asked, row: &PartitionData, context: &mut Context<'_>) {
        let ordered = row.last_stable_offset <= row.high_watermark
            && (self.version < 5 || row.log_start_offset <= row.high_watermark);
        context.oracle.require(ordered, "Watermarks", || format!("{place}: log start, LSO, HW out of order: {row:?}"));
        let after_start = self.version < 5 || row.log_start_offset >= asked.log_start;
        context.oracle.require(after_start, "LogStart", || {
            format!(
                "{place} starts at {}, although the deletion of records before {} was acknowledged",
                row.log_start_offset, asked.log_start
            )
        });
        let Records::Inline(bytes) = &row.records else {
            return context.oracle.require(false, "Answers", || format!("{place}: records are null"));
        };
        let before_start = asked.offset < asked.log_start && !bytes.is_empty();
        context.oracle.require(!before_start, "LogStart", || {
            format!(
                "{place} returns records at {}, although those before {} were deleted",
                asked.offset, asked.log_start
            )
        });
        if !bytes.is_empty() {
            context.oracle.count(FETCHED);
        }
        match self.read_batches(place, asked, row.high_watermark, bytes, context) {
            Ok(next) => {
                context.notes.reaches(place, next);
                self.positions.insert(place, next);
            }
            Err(_) if context.oracle.is_answer_damaged() => {
                context.notes.doubts(place);
                context.oracle.count("corrupt batch rejected by a consumer");
            }
            Err(problem) => {
                let witness = || format!("{}: {place} from {}: {problem}", self.name, asked.offset);
                context.oracle.require(false, "Contiguous", witness);
            }
        }
    }

    /// Reports every record from the requested offset on to the oracle; returns the offset after the last.
    fn read_batches(
        &self,
        place: Place,
        asked: Asked,
        high_watermark: i64,
        bytes: &Bytes,
        context: &mut Context<'_>,
    ) -> Result<i64, String> {
        let mut next = asked.offset;
        let may_have_gaps = context.oracle.topics()[place.topic].compact;
        for batch in Batches(bytes.clone()) {
            let (header, batch) = batch.map_err(|error| error.to_string())?;
            for record in context.oracle.open_batch(place, header.base_offset, batch)?.iter() {
                if record.offset < asked.offset {
                    continue;
                }
                if record.offset != next && !(may_have_gaps && record.offset > next) {
                    return Err(format!("offset {} follows {next}", record.offset));
                }
                if record.offset >= high_watermark {
                    return Err(format!("offset {next} lies above the high watermark {high_watermark}"));
                }
                next = record.offset + 1;
                if next == high_watermark && self.name.starts_with("auditor") && planted::is(Bug::RecordDroppedAfterRun)
                {
                    continue;
                }
                context.notes.hears(place, record.offset, record.id);
                context.oracle.read(place, asked.era, record);
            }
            if header.next_offset() > next && !may_have_gaps {
                return Err(format!("a batch ends at {}, its records at {next}", header.next_offset()));
            }
            next = next.max(header.next_offset());
        }
        if !bytes.is_empty() && next == asked.offset {
            return Err(format!("{} bytes contain no new record", bytes.len()));
        }
        Ok(next)
    }
}

fn forgotten_topics(places: &[Place], context: &Context<'_>) -> Vec<ForgottenTopic> {
    let topic = |place: &Place| {
        let known = &context.oracle.topics()[place.topic];
        let (topic, topic_id) = (known.name.clone(), known.id.unwrap_or(Uuid::ZERO));
        ForgottenTopic { topic, topic_id, partitions: vec![place.partition] }
    };
    places.iter().map(topic).collect()
}

fn topics(partitions: impl Iterator<Item = (usize, FetchPartition)>, context: &Context<'_>) -> Vec<FetchTopic> {
    let mut topics: BTreeMap<usize, Vec<FetchPartition>> = BTreeMap::new();
    partitions.for_each(|(topic, partition)| topics.entry(topic).or_default().push(partition));
    let topic = |(number, partitions): (usize, _)| {
        let known = &context.oracle.topics()[number];
        FetchTopic { topic: known.name.clone(), topic_id: known.id.unwrap_or(Uuid::ZERO), partitions }
    };
    topics.into_iter().map(topic).collect()
}
