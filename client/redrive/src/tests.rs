//! Runs against a model of a cluster with the topics `jobs` and `dlq`.

use std::cell::Cell;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use highwater_base::ids::BrokerId;
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_wire::records::{BatchBuilder, Compression, Record};
use highwater_wire::redrive_records::{OFFSETS_MAX, RedriveOutcome};
use highwater_wire::{self as wire, Uuid};

use super::*;

const TOPIC_ID: Uuid = Uuid(7);

#[derive(Default)]
struct Cluster {
    letters: Vec<Record>,
    /// The offsets of the kept letters, if the group has no dead-letter topic. Record 0 has been deleted.
    kept: Option<Vec<i64>>,
    /// The letters that wait to be written to `dlq`.
    unwritten: i64,
    position: i64,
    denies_position: bool,
    keeps_deleted: bool,
    is_dry_run: bool,
    /// The offsets that `jobs` has, if not all.
    retained: Option<Range<i64>>,
    /// The offset of `jobs` that compaction has removed.
    compacted: Option<i64>,
    redriven: Vec<(i32, i64)>,
    /// How many records the leaders take in all before they are busy.
    capacity: usize,
    /// Whether each request to a leader adds capacity for one record, and moves the leadership.
    is_churning: bool,
    /// The number of redriven records at which the driver asks to stop.
    stop_at: Option<usize>,
    leader: i32,
    elapsed: Cell<Duration>,
}

impl Cluster {
    fn new(letters: impl IntoIterator<Item = Record>) -> Self {
        let letters = letters.into_iter().zip(0..).map(|(letter, offset)| Record { offset, ..letter }).collect();
        Self { letters, capacity: usize::MAX, ..Self::default() }
    }

    fn run(&mut self) -> (Report, Option<Cause>) {
        let options = Options {
            group: "g",
            is_dry_run: self.is_dry_run,
            from_beginning: false,
            copies_at: None,
            skips_deleted: !self.keeps_deleted,
            timeout: Duration::from_secs(1),
        };
        let mut report = Report::default();
        let polled = pin!(run(self, options, &mut report)).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(outcome) = polled else { panic!("the model never waits") };
        (report, outcome.err().map(|error| error.cause))
    }

    fn respond(&mut self, target: &Target, request: AnyRequest) -> wire::Encoded {
        match request {
            AnyRequest::FindCoordinator(_) => encode(|response: &mut wire::FindCoordinatorResponse| {
                add(&mut response.coordinators);
            }),
            AnyRequest::ShareGroupDescribe(_) => encode(|response: &mut wire::ShareGroupDescribeResponse| {
                add(&mut response.groups);
            }),
            AnyRequest::DescribeConfigs(_) => encode(|response: &mut wire::DescribeConfigsResponse| {
                let config = add(&mut add(&mut response.results).configs);
                config.name = TOPIC_KEY.into();
                config.value = Some(if self.kept.is_some() { "" } else { "dlq" }.into());
                let config = add(&mut response.results[0].configs);
                config.name = "cleanup.policy".into();
                config.value = self.compacted.map(|_| "compact".into());
            }),
            AnyRequest::Metadata(request) => {
                encode(|response| self.describe(request.topics.unwrap().remove(0).name, response))
            }
            AnyRequest::ListOffsets(request) => encode(|response: &mut wire::ListOffsetsResponse| {
                let row = add(&mut add(&mut response.topics).partitions);
                let is_latest = request.topics[0].partitions[0].timestamp == LATEST;
                let end = if request.topics[0].name == "dlq" { self.letters.len() as i64 } else { i64::MAX };
                let offsets = self.retained.clone().unwrap_or(0..end);
                row.offset = if is_latest { offsets.end } else { offsets.start };
            }),
            AnyRequest::Fetch(request) => encode(|response: &mut wire::FetchResponse| {
                let wanted = request.topics[0].partitions[0].fetch_offset;
                let offset = wanted + i64::from(self.compacted == Some(wanted));
                let mut batch = BatchBuilder::new(Compression::None).base_offset(offset);
                batch.push(&Record::default());
                add(&mut add(&mut response.responses).partitions).records = batch.build().into();
            }),
            AnyRequest::DescribeShareGroupOffsets(request) => {
                encode(|response: &mut wire::DescribeShareGroupOffsetsResponse| {
                    let topic = add(&mut add(&mut response.groups).topics);
                    topic.topic_name = if request.groups[0].group_id == "g" { "jobs" } else { "dlq" }.into();
                    add(&mut topic.partitions).start_offset = self.position;
                    add(&mut topic.partitions).partition_index = 1;
                    topic.partitions[0].pending_dead_letters =
                        self.kept.as_ref().map_or(self.unwritten, |kept| kept.len() as i64);
                    topic.partitions[1].lag = 0;
                })
            }
            AnyRequest::AlterShareGroupOffsets(request) => {
                encode(|response: &mut wire::AlterShareGroupOffsetsResponse| {
                    if self.denies_position {
                        response.error_code = ErrorCode::GroupAuthorizationFailed.code();
                    } else {
                        self.position = request.topics[0].partitions[0].start_offset;
                    }
                })
            }
            AnyRequest::RedriveRecords(request) => encode(|response| self.redrive(target, request, response)),
            request => panic!("unexpected: {request:?}"),
        }
    }

    fn describe(&mut self, name: Option<String>, response: &mut wire::MetadataResponse) {
        let topic = add(&mut response.topics);
        let partitions = match name.as_deref() {
            Some("jobs") => 2,
            Some("dlq") => 1,
            _ => return topic.error_code = ErrorCode::UnknownTopicOrPartition.code(),
        };
        topic.name = name;
        topic.topic_id = TOPIC_ID;
        for index in 0..partitions {
            let partition = add(&mut topic.partitions);
            partition.partition_index = index;
            partition.leader_id = self.leader;
        }
    }

    fn redrive(
        &mut self,
        target: &Target,
        request: wire::RedriveRecordsRequest,
        response: &mut wire::RedriveRecordsResponse,
    ) {
        assert!(request.offsets.len() <= OFFSETS_MAX);
        if *target != Target::Broker(BrokerId(self.leader)) {
            response.error_code = ErrorCode::NotLeaderOrFollower.code();
            return;
        }
        if self.is_churning {
            self.capacity += 1;
            self.leader += 1;
        }
        if let Some(kept) = &mut self.kept {
            // One letter for each request.
            let Some(&offset) = kept.iter().find(|offset| **offset >= request.kept_from) else { return };
            response.kept_next = offset + 1;
            response.kept_deleted = i64::from(offset == 0);
            response.kept_redriven = i64::from(offset > 0);
            if offset > 0 || request.skips_deleted {
                kept.retain(|other| *other != offset);
            }
        }
        for offset in request.offsets {
            if self.redriven.len() < self.capacity {
                self.redriven.push((request.partition_index, offset));
                response.outcomes.push(RedriveOutcome::Redriven as i8);
            } else {
                response.outcomes.push(RedriveOutcome::Busy as i8);
            }
        }
    }
}

impl Driver for Cluster {
    async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response, Cause>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        let frame = self.respond(&target, request.into()).into_bytes().slice(4..);
        Ok(wire::decode_response::<R>(&frame, *R::VERSIONS.end()).unwrap().1)
    }

    async fn read(&mut self, _: &TopicPartition, scan: &mut Scan<'_>) -> Result<(), Cause> {
        for letter in &self.letters {
            scan.handle_record(letter);
        }
        // A letter that was written after the run began.
        scan.handle_record(&Record { offset: self.letters.len() as i64, ..letter(0, i64::MAX) });
        Ok(())
    }

    async fn report(&mut self, _: &Report) -> bool {
        self.stop_at != Some(self.redriven.len())
    }
}

impl Timer for Cluster {
    fn instant(&self) -> Instant {
        Instant(0) + self.elapsed.get()
    }

    async fn sleep(&self, duration: Duration) {
        self.elapsed.set(self.elapsed.get() + duration);
    }
}

fn encode<R: wire::ResponseMessage + Default>(fill: impl FnOnce(&mut R)) -> wire::Encoded {
    let mut response = R::default();
    fill(&mut response);
    wire::encode_response(&response, *R::VERSIONS.end(), 0).unwrap()
}

fn add<T: Default>(rows: &mut Vec<T>) -> &mut T {
    rows.push(T::default());
    rows.last_mut().unwrap()
}

fn letter(partition: i32, offset: i64) -> Record {
    let headers =
        [("group", "g"), ("topic", "jobs"), ("partition", &partition.to_string()), ("offset", &offset.to_string())];
    headers.into_iter().fold(Record::default(), with_header)
}

fn with_header(mut letter: Record, (name, value): (&str, &str)) -> Record {
    letter.headers.push((format!("__dlq.errors.{name}"), Some(value.to_owned().into())));
    letter
}

#[test]
fn the_last_header_of_each_name_decides() {
    let check = |name: &str, value: &str, expected| {
        let mut cluster = Cluster::new([with_header(letter(0, 5), (name, value))]);
        assert_eq!(cluster.run(), (expected, None), "{name}={value}");
        assert_eq!(cluster.position, 1);
    };
    let none = Report::default();

    check("group", "other", none);
    check("topic.id", &TOPIC_ID.to_string(), Report { redriven: 1, ..none });
    check("topic.id", &Uuid(8).to_string(), Report { deleted: 1, ..none });
    check("topic", "gone", Report { deleted: 1, ..none });

    let invalid = Report { invalid: 1, ..none };
    check("topic", "dlq", invalid);
    check("topic", &"x".repeat(40_000), invalid);
    check("topic.id", "?", invalid);
    check("partition", "2", invalid);
    check("offset", "-1", invalid);
    check("offset", "99999999999999999999", invalid);
}

#[test]
fn letters_that_were_deleted_unread_stop_a_run() {
    let mut cluster = Cluster::new([letter(0, 1), letter(0, 1)]);
    cluster.retained = Some(1..2);
    cluster.keeps_deleted = true;
    let cause = Cause::LettersDeleted(TopicPartition::new("dlq", highwater_base::ids::PartitionIndex(0)), 1);
    assert_eq!(cluster.run(), (Report::default(), Some(cause)));

    cluster.keeps_deleted = false;
    assert_eq!(cluster.run(), (Report { redriven: 1, ..Report::default() }, None));
}

#[test]
fn a_run_fails_at_its_end_if_letters_are_not_in_the_topic_yet() {
    let mut cluster = Cluster { unwritten: 3, ..Cluster::new([letter(0, 0)]) };
    assert_eq!(cluster.run(), (Report { redriven: 1, ..Report::default() }, Some(Cause::Unwritten(3))));
}

#[test]
fn a_record_with_two_letters_is_redriven_once() {
    let mut cluster = Cluster::new([0].into_iter().chain(0..6000).chain([1]).map(|offset| letter(0, offset)));
    assert_eq!(cluster.run(), (Report { redriven: 6000, duplicates: 2, ..Report::default() }, None));
    assert_eq!(cluster.run(), (Report::default(), None));
}

#[test]
fn a_run_continues_exactly_where_a_busy_or_stopped_one_has_ended() {
    let records = [(0, 0), (0, 1), (1, 0), (0, 2), (1, 1)];
    let mut cluster = Cluster::new(records.map(|(partition, offset)| letter(partition, offset)));
    cluster.capacity = 1;
    assert_eq!(cluster.run().1, Some(Cause::Busy));

    cluster.capacity = usize::MAX;
    cluster.stop_at = Some(3);
    assert_eq!(cluster.run().1, Some(Cause::Stopped));

    cluster.stop_at = None;
    assert_eq!(cluster.run().1, None);
    assert_eq!(cluster.redriven, records);
}

#[test]
fn busy_and_moving_leaders_are_retried_beyond_the_timeout_while_there_is_progress() {
    let letters = (0..100).map(|offset| letter(i32::from(offset >= 50), offset));
    let mut cluster = Cluster { capacity: 0, is_churning: true, ..Cluster::new(letters) };
    assert_eq!(cluster.run(), (Report { redriven: 100, ..Report::default() }, None));
    assert!(cluster.elapsed.get() > Duration::from_secs(5));
}

#[test]
fn nothing_is_redriven_if_the_position_cannot_be_stored() {
    let mut cluster = Cluster { denies_position: true, ..Cluster::new([letter(0, 0)]) };
    assert_eq!(cluster.run().1, Some(Cause::Rejected(ErrorCode::GroupAuthorizationFailed)));
    assert_eq!(cluster.redriven, []);
}

/// The run succeeded and marked the letters as read, although nothing was delivered.
#[test]
fn a_run_stops_at_the_letter_of_a_compacted_record() {
    let letters = (0..3).map(|offset| Record { value: Some("copy".into()), ..letter(0, offset) });
    let mut cluster = Cluster { compacted: Some(1), keeps_deleted: true, ..Cluster::new(letters) };
    assert_eq!(cluster.run(), (Report { redriven: 1, ..Report::default() }, Some(Cause::Deleted)));
    assert_eq!(cluster.position, 1);

    cluster.keeps_deleted = false;
    assert_eq!(cluster.run(), (Report { redriven: 1, deleted: 1, ..Report::default() }, None));
    assert_eq!(cluster.redriven, [(0, 0), (0, 2)]);
}

#[test]
fn a_dry_run_counts_the_kept_letters_of_deleted_records_apart() {
    for (retained, redriven, deleted) in [(0..5, 3, 0), (1..5, 2, 1), (4..5, 1, 2), (5..5, 0, 3)] {
        let mut cluster = Cluster { kept: Some(vec![0, 3, 4]), keeps_deleted: true, ..Cluster::new([]) };
        cluster.is_dry_run = true;
        cluster.retained = Some(retained);
        assert_eq!(cluster.run(), (Report { redriven, deleted, ..Report::default() }, None));
    }
}

#[test]
fn kept_letters_are_redriven_past_those_of_deleted_records() {
    let mut cluster = Cluster { kept: Some(vec![0, 3, 4]), keeps_deleted: true, ..Cluster::new([]) };
    let no_copy = Cause::NoCopy("the letter has no copy");
    assert_eq!(cluster.run(), (Report { redriven: 2, deleted: 1, ..Report::default() }, Some(no_copy)));

    cluster.keeps_deleted = false;
    assert_eq!(cluster.run(), (Report { deleted: 1, ..Report::default() }, None));
    assert_eq!(cluster.kept, Some(Vec::new()));
}
