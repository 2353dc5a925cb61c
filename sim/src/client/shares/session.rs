//! A share consumer's session with one broker: its fetches, the records that it holds, and their acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::records::SoundBatches;
use highwater_wire::share_acknowledge::AcknowledgeType::{self, Accept, Gap, Reject, Release, Renew};
use highwater_wire::share_fetch::{FetchPartition, FetchTopic, ForgottenTopic, PartitionData};
use highwater_wire::{AnyResponse, ErrorCode, Records, ShareFetchRequest, ShareFetchResponse};

use super::requests::{self, Batches};
use super::worker::Profile;
use crate::client::link::Link;
use crate::client::{ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::Habit;
use crate::oracle::shares::{Acknowledgement, Delivery, Job, Outcome};

const OPENING: i32 = 0;
const CLOSING: i32 = -1;

/// The fetches that a flooding consumer sends at once.
const FLOOD_FETCHES: usize = 8;

/// A share consumer's session with one broker.
#[derive(Debug)]
pub struct Session {
    broker: usize,
    /// The connection that opens the session.
    first: Link<Asked>,
    /// The connection for acknowledgements while the first is busy.
    second: Link<Asked>,
    /// The oracle's number for the session.
    number: usize,
    /// The epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<i32>,
    /// These outlast the session, so some acknowledgements are stale.
    held: BTreeMap<Job, Held>,
}

#[derive(Debug)]
struct Held {
    delivery: Delivery,
    processed_at: SimTime,
    renews_at: SimTime,
}

/// The context of a request.
#[derive(Debug, Default)]
struct Asked {
    session: usize,
    at: SimTime,
    fetched: BTreeSet<i32>,
    /// The acknowledged records, each with the oracle's number for its acknowledgement.
    acknowledged: Vec<(Job, usize)>,
    is_malformed: bool,
}

/// The acknowledgements to send, by ascending offset.
type Due = Vec<(Job, AcknowledgeType, Option<Delivery>)>;

impl Session {
    pub fn new(name: &str, broker: usize) -> Self {
        Self {
            broker,
            first: Link::new(name.to_owned()),
            second: Link::new(name.to_owned()),
            number: 0,
            epoch: OPENING,
            partitions: BTreeSet::new(),
            held: BTreeMap::new(),
        }
    }

    /// Sends the next request for these partitions, if one is due.
    pub fn step(&mut self, profile: &mut Profile, wanted: &BTreeSet<i32>, context: &mut Context<'_>) {
        if [&self.first, &self.second].iter().any(|link| link.is_overdue(profile.patience(), context.now)) {
            let linger = profile.rng.chance(500).then_some(profile.lock);
            self.hang_up(linger, context);
            profile.doubt_leaders();
        }
        if wanted.is_empty() && self.held.is_empty() {
            return;
        }
        if profile.options.has_second_connection {
            self.second.dial(self.broker, context);
        }
        if !self.first.is_connected() {
            return self.first.dial(self.broker, context);
        }

        if self.first.in_flight() == 0 {
            self.send_next(profile, wanted, context);
        } else if self.epoch != OPENING && self.second.is_connected() && self.second.in_flight() == 0 {
            let due = self.take_due(profile, wanted, context);
            if !due.is_empty() {
                let (request, asked) = self.begin(profile, &due, context);
                self.second.ask(requests::without_fetch(request), profile.options.version, asked, context);
            }
        }
    }

    pub fn is_idle(&self) -> bool {
        self.first.in_flight() == 0
    }

    pub fn has_records(&self) -> bool {
        !self.held.is_empty()
    }

    /// Closes the session with the acknowledgements that are due. A consumer that prefetches releases the rest.
    pub fn close(&mut self, profile: &mut Profile, context: &mut Context<'_>) {
        if self.first.is_connected() && self.epoch != OPENING {
            self.epoch = CLOSING;
            context.oracle.shares.begin_close(profile.member);
            let due = self.take_due(profile, &BTreeSet::new(), context);
            self.acknowledge(profile, &due, context);
        }
    }

    pub fn hang_up(&mut self, linger: Option<Duration>, context: &mut Context<'_>) {
        self.first.hang_up(linger, context);
        self.second.hang_up(linger, context);
        self.epoch = OPENING;
    }

    /// Handles an event if it belongs to one of the session's connections.
    pub fn handle(&mut self, event: &ClientEvent, profile: &mut Profile, context: &mut Context<'_>) {
        match event {
            ClientEvent::Connected(id) => {
                self.first.connected(*id);
                self.second.connected(*id);
            }
            ClientEvent::Frame(id, frame) => {
                let link = if self.first.is_on(*id) { &mut self.first } else { &mut self.second };
                if let Some((asked, response)) = link.answer(*id, frame, context) {
                    self.handle_response(profile, &asked, &response, context);
                }
            }
            ClientEvent::Closed(id) => {
                self.second.closed(*id);
                if self.first.closed(*id).is_some() {
                    self.epoch = OPENING;
                    profile.leaders.clear();
                }
            }
            ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => {}
        }
    }

    fn send_next(&mut self, profile: &mut Profile, wanted: &BTreeSet<i32>, context: &mut Context<'_>) {
        if self.epoch == OPENING {
            self.number = context.oracle.shares.open_session();
            self.partitions.clear();
            return self.fetch(profile, wanted, &Due::new(), context);
        }
        if let Some((&job, _)) = self.held.first_key_value().filter(|_| profile.has_mishap()) {
            return self.send_malformed(profile, job, context);
        }
        if self.epoch > 1 && profile.has_mishap() {
            self.epoch -= 1;
        }

        let due = self.take_due(profile, wanted, context);
        if !due.is_empty() && (renews(&due) || profile.rng.chance(300)) {
            return self.acknowledge(profile, &due, context);
        }
        // These fetches do not wait, so one in every step would dominate the run.
        let is_polling = matches!(profile.options.habit, Habit::Flooding | Habit::Foreign);
        if is_polling && due.is_empty() && profile.rng.chance(850) {
            return;
        }

        self.fetch(profile, wanted, &due, context);
        if profile.options.habit == Habit::Flooding && profile.rng.chance(150) {
            for _ in 1..FLOOD_FETCHES {
                self.fetch(profile, wanted, &Due::new(), context);
            }
        }
    }

    fn take_due(&mut self, profile: &mut Profile, wanted: &BTreeSet<i32>, context: &Context<'_>) -> Due {
        if profile.options.habit == Habit::Foreign {
            let latest = wanted.iter().filter_map(|index| context.oracle.shares.last_delivered(profile.group, *index));
            let kind = *profile.rng.pick(&[Accept, Release, Reject, Gap]);
            return latest.filter(|_| profile.rng.chance(300)).map(|job| (job, kind, None)).collect();
        }

        let mut due = Due::new();
        for (job, mut held) in std::mem::take(&mut self.held) {
            let is_processed = held.processed_at <= context.now || profile.is_healed;
            if is_processed {
                due.push((job, draw_result(profile), Some(held.delivery)));
            } else if self.epoch == CLOSING && profile.options.habit == Habit::Restarting {
                due.push((job, Release, Some(held.delivery)));
            } else if held.renews_at <= context.now {
                held.renews_at = context.now + profile.lock / 2;
                due.push((job, Renew, Some(held.delivery)));
            }
            // A record that stays by mishap is acknowledged twice.
            if !is_processed || profile.has_mishap() {
                self.held.insert(job, held);
            }
        }
        due
    }

    /// The session's next request, with these acknowledgements and for no records.
    fn begin(&mut self, profile: &Profile, due: &Due, context: &mut Context<'_>) -> (ShareFetchRequest, Asked) {
        let mut asked = Asked { session: self.number, at: context.now, ..Asked::default() };
        for &(job, kind, delivery) in due {
            let acknowledgement = Acknowledgement {
                member: profile.member,
                broker: self.broker,
                term: None,
                delivery,
                kind,
                closes: (self.epoch == CLOSING).then_some(self.number),
                sent_at: context.now,
                outcome: Outcome::Unknown,
            };
            context.trace.log(context.now, &profile.name, || format!("{job}: {kind:?}"));
            asked.acknowledged.push((job, context.oracle.shares.begin_acknowledgement(job, acknowledgement)));
        }

        let partitions = rows(requests::batches(due.iter().map(|(job, kind, _)| (*job, *kind))));
        let request = ShareFetchRequest {
            group_id: Some(profile.group_name.clone()),
            member_id: Some(profile.member_id()),
            share_session_epoch: self.epoch,
            max_bytes: 0,
            is_renew_ack: renews(due),
            topics: vec![FetchTopic { topic_id: profile.topic_id, partitions }],
            ..Default::default()
        };
        self.epoch += 1;
        (request, asked)
    }

    /// Sends acknowledgements alone, by either API.
    fn acknowledge(&mut self, profile: &mut Profile, due: &Due, context: &mut Context<'_>) {
        let (request, asked) = self.begin(profile, due, context);
        if profile.rng.chance(300) {
            self.partitions.extend(due.iter().map(|(job, ..)| job.partition));
            self.first.ask(request, profile.options.version, asked, context);
        } else {
            self.first.ask(requests::without_fetch(request), profile.options.version, asked, context);
        }
    }

    fn send_malformed(&mut self, profile: &mut Profile, job: Job, context: &mut Context<'_>) {
        let (mut request, mut asked) = self.begin(profile, &Due::new(), context);
        asked.is_malformed = true;
        request.topics[0].partitions =
            rows([(job.partition, requests::malformed(job.offset, &mut profile.rng))].into());
        self.first.ask(requests::without_fetch(request), profile.options.version, asked, context);
    }

    fn fetch(&mut self, profile: &Profile, wanted: &BTreeSet<i32>, due: &Due, context: &mut Context<'_>) {
        let (mut request, mut asked) = self.begin(profile, due, context);

        // Every partition that a fetch names joins the session.
        self.partitions.extend(due.iter().map(|(job, ..)| job.partition));
        let added = wanted.difference(&self.partitions).map(|partition| (*partition, Vec::new()));
        request.topics[0].partitions.extend(rows(added.collect()));
        let partitions: Vec<i32> = self.partitions.difference(wanted).copied().collect();
        if !partitions.is_empty() {
            request.forgotten_topics_data.push(ForgottenTopic { topic_id: profile.topic_id, partitions });
        }
        self.partitions.clone_from(wanted);

        let options = &profile.options;
        if options.habit != Habit::Foreign {
            request.max_wait_ms = if options.habit == Habit::Flooding { 0 } else { options.wait_ms_max };
            request.min_bytes = options.bytes_min;
            request.max_bytes = options.bytes_max;
            request.max_records = options.records_max;
            request.batch_size = options.records_max;
            request.share_acquire_mode = options.is_strict.into();
            asked.fetched.clone_from(wanted);
        }
        for &partition in &asked.fetched {
            context.oracle.shares.begin_fetch(profile.group, partition, asked.at);
        }
        self.first.ask(request, options.version, asked, context);
    }

    fn handle_response(
        &mut self,
        profile: &mut Profile,
        asked: &Asked,
        response: &AnyResponse,
        context: &mut Context<'_>,
    ) {
        let (error_code, results): (_, BTreeMap<_, _>) = match response {
            AnyResponse::ShareFetch(response) => {
                self.handle_fetched(profile, asked, response, context);
                let rows = response.responses.iter().flat_map(|topic| &topic.partitions);
                (response.error_code, rows.map(|row| (row.partition_index, row.acknowledge_error_code)).collect())
            }
            AnyResponse::ShareAcknowledge(response) => {
                let rows = response.responses.iter().flat_map(|topic| &topic.partitions);
                (response.error_code, rows.map(|row| (row.partition_index, row.error_code)).collect())
            }
            _ => unreachable!("a response is decoded by the API of its request"),
        };

        if error_code != 0 {
            handle_error(profile, error_code, context);
        }
        // A late request of an earlier session says nothing about this one.
        if asked.session == self.number {
            match error_code {
                0 => context.oracle.shares.confirm_session(asked.session, asked.at),
                _ => self.epoch = OPENING,
            }
        }
        if asked.is_malformed {
            let is_refused = results.values().all(|code| *code != 0);
            context.oracle.require(is_refused, "Answers", || "a malformed acknowledgement succeeded".to_owned());
            context.oracle.count("share: malformed acknowledgement refused");
        }

        for &(job, number) in &asked.acknowledged {
            let outcome = match error_code {
                0 => outcome_of(profile, results.get(&job.partition).copied(), context),
                _ => Outcome::Refused,
            };
            context.oracle.shares.end_acknowledgement(job, number, outcome);
        }
    }

    fn handle_fetched(
        &mut self,
        profile: &mut Profile,
        asked: &Asked,
        response: &ShareFetchResponse,
        context: &mut Context<'_>,
    ) {
        let mut acquired = 0;
        for row in response.responses.iter().flat_map(|topic| &topic.partitions) {
            if row.error_code != 0 {
                handle_error(profile, row.error_code, context);
            }
            acquired +=
                row.acquired_records.iter().map(|range| range.last_offset - range.first_offset + 1).sum::<i64>();
            self.take_records(profile, asked, row, context);
        }
        for &partition in &asked.fetched {
            context.oracle.shares.end_fetch(profile.group, partition, asked.at..context.now);
        }

        let limit = i64::from(profile.options.records_max);
        context.oracle.require(acquired <= limit, "Answers", || {
            format!("{} acquired {acquired} records with a limit of {limit}", profile.name)
        });
    }

    fn take_records(&mut self, profile: &mut Profile, asked: &Asked, row: &PartitionData, context: &mut Context<'_>) {
        let mut records = Vec::new();
        if let Records::Inline(bytes) = &row.records {
            for (_, batch) in SoundBatches(bytes.clone()).map_while(Result::ok) {
                records.extend(context.oracle.records_of(&batch));
            }
        }
        let ascends = records.is_sorted_by(|left, right| left.offset < right.offset)
            && row.acquired_records.is_sorted_by(|left, right| left.last_offset < right.first_offset);
        context.oracle.require(ascends, "ShareContents", || {
            let offsets: Vec<i64> = records.iter().map(|record| record.offset).collect();
            format!("offsets do not ascend: {offsets:?} for {:?}", row.acquired_records)
        });

        for range in &row.acquired_records {
            let delivery = Delivery {
                member: profile.member,
                session: asked.session,
                broker: self.broker,
                term: None,
                asked_at: asked.at,
                received_at: context.now,
                count: range.delivery_count,
            };
            for offset in range.first_offset..=range.last_offset {
                let job = Job { group: profile.group, partition: row.partition_index, offset };
                context.trace.log(context.now, &profile.name, || format!("{job}: {delivery}"));
                let record = records.iter().find(|record| record.offset == offset);
                let judged = context.oracle.shares.deliver(job, delivery, record);
                context.oracle.note(judged);
                context.oracle.count(match profile.is_healed {
                    true => "share: record delivered after the heal",
                    false => "share: record delivered",
                });
                if profile.options.habit != Habit::Hoarding {
                    self.held.insert(job, Held::draw(delivery, profile));
                }
            }
        }
    }
}

impl Held {
    fn draw(delivery: Delivery, profile: &mut Profile) -> Self {
        let is_slow =
            profile.rng.chance(if matches!(profile.options.habit, Habit::Slow | Habit::Restarting) { 400 } else { 30 });
        let takes = if is_slow { profile.lock * profile.rng.between(1, 20) as u32 / 10 } else { Duration::ZERO };
        let renews = profile.options.version > 1 && profile.rng.chance(700);
        Self {
            delivery,
            processed_at: delivery.received_at + takes,
            renews_at: if renews { delivery.asked_at + profile.lock / 2 } else { SimTime::NEVER },
        }
    }
}

fn draw_result(profile: &mut Profile) -> AcknowledgeType {
    if profile.rng.chance(profile.options.failure_per_mille) {
        *profile.rng.pick(&[Release, Release, Release, Release, Reject, Reject, Gap])
    } else {
        Accept
    }
}

/// The outcome of a well-formed acknowledgement, by the error code of its partition.
fn outcome_of(profile: &mut Profile, code: Option<i16>, context: &mut Context<'_>) -> Outcome {
    let code = code.unwrap_or(ErrorCode::UnknownServerError.code());
    let (outcome, what) = match ErrorCode::try_from(code) {
        Ok(ErrorCode::None) => (Outcome::Confirmed(context.now), "share: acknowledgement confirmed"),
        // A stale range is invalid if it reaches beyond what a new leader has read.
        Ok(ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest) => {
            (Outcome::Refused, "share: acknowledgement refused")
        }
        _ => {
            handle_error(profile, code, context);
            (Outcome::Unknown, "share: acknowledgement outcome unknown")
        }
    };
    context.oracle.count(what);
    outcome
}

fn handle_error(profile: &mut Profile, code: i16, context: &mut Context<'_>) {
    let error = ErrorCode::try_from(code).ok();
    context.trace.log(context.now, &profile.name, || format!("gets {error:?}"));
    let is_retriable = error.is_some_and(|error| error.retriable());
    context.oracle.require(is_retriable, "Answers", || format!("a request of {} failed with {error:?}", profile.name));
    profile.leaders.clear();
}

fn renews(due: &Due) -> bool {
    due.iter().any(|(_, kind, _)| *kind == Renew)
}

fn rows(batches: Batches) -> Vec<FetchPartition> {
    let row = |(partition_index, acknowledgement_batches)| FetchPartition { partition_index, acknowledgement_batches };
    batches.into_iter().map(row).collect()
}
