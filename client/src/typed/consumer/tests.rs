//! The consumer's state without a session: events and calls go in, and operations come out as text.

use std::time::Duration;

use highwater_base::ids::{CommandId, TopicId};
use highwater_client_machine::{ConsumeError, Event, GroupOffsets, Operation};
use highwater_wire::records::Record;

use super::transaction::AbortReason;
use super::*;

const MANUAL: &[(&str, &str)] = &[("enable.auto.commit", "false")];

struct Script {
    shared: Arc<Shared>,
    producer: Arc<TransactionStatus>,
    now: Instant,
    topic_id: TopicId,
    /// The id of the last commit or fetch of offsets.
    last_id: CommandId,
}

fn partition() -> TopicPartition {
    named("t", 0)
}

impl Script {
    /// A member that has fetched offsets 5 to 7 of its partition, and returned the first.
    fn new(keys: &[(&str, &str)]) -> Self {
        let config = Config::from_iter(keys.iter().copied()).set("group.id", "g");
        let now = Instant::now();
        let mut state = State::new(Settings::parse(&config, OutOfRange::Earliest).unwrap(), now);
        state.subscribe(Topics::Named(vec!["t".into()]), now).unwrap();
        state.membership.identity = Some(GroupOffsets {
            group: "g".into(),
            member_id: "me".into(),
            generation: 1,
            offsets: [].into(),
            topic_ids: [].into(),
        });

        let mut script = Self {
            shared: Shared::new(state),
            producer: Arc::default(),
            now,
            topic_id: TopicId(1),
            last_id: CommandId(0),
        };
        script.expect(&["subscribe"]);
        script.handle(Event::Assigned { partitions: vec![(partition(), Some(Offset(5)))] });
        script.expect(&["read 5"]);
        script.fetched(5..8);
        assert_eq!(script.poll(), Some(ConsumerEvent::Assigned(vec![("t".into(), 0)])));
        assert_eq!(script.record(), Some(5));
        script
    }

    fn handle(&self, event: Event) {
        self.shared.lock().handle(event, |_| Some(self.topic_id));
    }

    fn fetched(&self, offsets: std::ops::Range<i64>) {
        let high_watermark = Offset(offsets.end);
        let records = offsets.map(|offset| Record { offset, ..Default::default() }).collect();
        self.handle(Event::Fetched { partition: partition(), records, high_watermark });
    }

    fn poll(&self) -> Option<ConsumerEvent> {
        self.shared.lock().poll(self.now).map(Result::unwrap)
    }

    fn record(&self) -> Option<i64> {
        let ConsumerEvent::Message(message) = self.poll()? else { panic!("expected a record") };
        Some(message.offset)
    }

    fn commit(&self) {
        self.shared.lock().commit_stored();
    }

    fn transaction(&self) -> TransactionInput {
        TransactionInput::new(&self.shared, &self.producer).unwrap()
    }

    #[track_caller]
    fn expect(&mut self, expected: &[&str]) {
        self.shared.lock().check();
        let operations = self.shared.lock().take_operations();
        let lines: Vec<_> = operations.into_iter().filter_map(|operation| self.describe(operation)).collect();
        assert_eq!(lines, expected);
    }

    fn describe(&mut self, operation: Operation) -> Option<String> {
        Some(match operation {
            Operation::Subscribe { .. } => "subscribe".into(),
            Operation::Assign { from: Position::Offset(offset), .. } => format!("read {offset}"),
            Operation::Assign { from, .. } => format!("read {from:?}"),
            Operation::CommitOffsetsById { id, offsets, .. } => {
                self.last_id = id;
                format!("commit {}", offsets[&partition()])
            }
            Operation::FetchOffsets { id, .. } => {
                self.last_id = id;
                "fetch offsets".into()
            }
            Operation::Pause(_) => "pause".into(),
            Operation::Release => "release".into(),
            Operation::Leave => "leave".into(),
            _ => return None,
        })
    }
}

#[test]
fn an_offset_is_committed_again_until_the_group_has_it() {
    let mut script = Script::new(MANUAL);
    for outcome in [None, Some(Err(MemberError::TimedOut(String::new()))), Some(Ok(()))] {
        script.commit();
        script.expect(&["commit 6"]);
        if let Some(outcome) = outcome {
            script.handle(Event::OffsetsCommitted { id: script.last_id, outcome });
        }
    }
    script.commit();
    script.expect(&[]);
}

#[test]
fn a_seek_replaces_the_fetched_records_and_the_offset_to_commit() {
    let mut script = Script::new(MANUAL);
    script.shared.lock().seek(partition(), SeekTo::Offset(2)).unwrap();
    script.fetched(8..9);
    assert_eq!(script.record(), None);
    script.commit();
    script.expect(&["read 2", "commit 2"]);
    assert!(matches!(script.shared.lock().seek(named("t", 1), SeekTo::End), Err(Error::NotAssigned { .. })));
}

#[test]
fn a_revoked_partition_is_committed_and_released_by_the_poll_after_its_event() {
    let mut script = Script::new(&[]);
    script.handle(Event::Revoking { partitions: vec![partition()] });
    assert!(matches!(script.poll(), Some(ConsumerEvent::Revoking(_))));
    script.expect(&[]);
    assert_eq!(script.poll(), None);
    script.expect(&["commit 6", "release"]);
}

#[test]
fn a_pause_outlasts_a_rebalance() {
    let mut script = Script::new(MANUAL);
    script.shared.lock().pause(&partition());
    assert_eq!(script.record(), None);
    script.expect(&["pause", "read 6"]);
    script.handle(Event::Lost { reason: String::new() });
    script.handle(Event::Assigned { partitions: vec![(partition(), Some(Offset(5)))] });
    script.expect(&["pause", "read 5"]);
}

#[test]
fn a_member_that_is_not_polled_leaves_without_a_commit_and_joins_at_its_next_poll() {
    let mut script = Script::new(&[]);
    for (seconds, expected) in [(300, &[][..]), (2, &["leave"])] {
        script.now += Duration::from_secs(seconds);
        script.shared.lock().handle_tick(script.now);
        script.expect(expected);
    }
    script.handle(Event::Left(Ok(())));
    script.expect(&[]);
    assert!(script.shared.lock().prepare_commit().is_err());

    assert!(matches!(script.poll(), Some(ConsumerEvent::Lost(_))));
    script.expect(&["subscribe"]);
}

#[test]
fn a_drop_commits_only_what_the_application_has_stored() {
    let mut script = Script::new(&[]);
    script.shared.lock().handle_drop();
    script.expect(&["leave"]);

    let mut script = Script::new(&[("enable.auto.offset.store", "false")]);
    script.shared.lock().store_offset(&partition(), Offset(6), None).unwrap();
    assert_eq!(script.record(), Some(6));
    script.shared.lock().handle_drop();
    script.expect(&["commit 6", "leave"]);
}

#[test]
fn offsets_of_a_deleted_topic_are_neither_committed_nor_resumed() {
    for is_reported in [true, false] {
        let mut script = Script::new(MANUAL);
        script.topic_id = TopicId(2);
        if is_reported {
            let error = ConsumeError::OutOfRange(Offset(8));
            script.handle(Event::ConsumeFailed { partition: partition(), error });
        } else {
            script.fetched(8..9);
            script.expect(&["pause"]);
        }
        script.commit();
        assert_eq!([script.record(), script.record(), script.record()], [Some(6), Some(7), None]);
        script.commit();
        script.expect(&["read Earliest"]);
    }
}

#[test]
fn no_record_is_returned_until_a_transaction_has_ended() {
    let mut script = Script::new(MANUAL);
    let input = script.transaction();
    assert_eq!(script.record(), None);
    input.end(Outcome::Committed);
    assert_eq!(script.record(), Some(6));

    script.transaction().end(Outcome::Aborted);
    script.expect(&["read 6"]);
    assert_eq!(script.transaction().offsets(&script.producer), Err(AbortReason::EarlierAbort), "nobody saw it fail");
}

#[test]
fn after_an_unknown_outcome_the_groups_offset_decides() {
    for (committed, expected) in [(6, "read 6"), (5, "read 5")] {
        let mut script = Script::new(MANUAL);
        script.transaction().end(Outcome::Unknown);
        script.expect(&["pause", "fetch offsets"]);
        assert_eq!(script.record(), None);
        let outcome = Ok([(partition(), Offset(committed))].into());
        script.handle(Event::OffsetsFetched { id: script.last_id, outcome });
        script.expect(&[expected]);
    }
}

#[test]
fn positions_after_aborted_records_are_committed_only_after_a_seek() {
    for seeks in [false, true] {
        let script = Script::new(MANUAL);
        script.producer.note_abort();
        if seeks {
            script.shared.lock().seek(partition(), SeekTo::Offset(6)).unwrap();
        }
        assert_eq!(script.transaction().offsets(&script.producer).is_ok(), seeks);
    }
}

#[test]
fn records_that_went_to_a_replaced_producer_are_not_committed() {
    let mut script = Script::new(MANUAL);
    script.transaction().end(Outcome::Committed);
    script.record();
    std::mem::take(&mut script.producer).set_has_records(true);
    assert_eq!(script.transaction().offsets(&script.producer), Err(AbortReason::EarlierAbort));
}

#[test]
fn a_transaction_with_records_of_a_lost_partition_is_aborted_even_if_it_comes_back() {
    let script = Script::new(MANUAL);
    script.handle(Event::Lost { reason: String::new() });
    script.handle(Event::Assigned { partitions: vec![(partition(), Some(Offset(5)))] });
    assert_eq!(script.transaction().offsets(&script.producer), Err(AbortReason::PartitionsMoved));
}

#[test]
fn a_record_of_a_deleted_topic_moves_no_offset_of_its_successor() {
    for (topic_id, expected) in [(TopicId(1), &["commit 6"][..]), (TopicId(2), &[])] {
        let mut script = Script::new(&[("enable.auto.offset.store", "false")]);
        let of_record = Some(script.topic_id);
        script.handle(Event::Lost { reason: String::new() });
        script.handle(Event::Assigned { partitions: vec![(partition(), Some(Offset(0)))] });
        script.expect(&["read 0"]);

        // Until the next fetch, the consumer cannot tell which topic it reads.
        script.shared.lock().store_offset(&partition(), Offset(6), of_record).unwrap();
        script.topic_id = topic_id;
        script.fetched(0..1);
        script.commit();
        script.expect(expected);

        let mut state = script.shared.lock();
        assert_eq!(state.store_offset(&partition(), Offset(6), of_record).is_err(), expected.is_empty());
        assert_eq!(state.commit_chosen([(partition(), Offset(6))].into(), of_record).is_err(), expected.is_empty());
    }
}

#[test]
fn a_commit_after_a_chosen_offset_has_the_position_but_no_older_mark() {
    let mut script = Script::new(MANUAL);
    script.commit();
    script.expect(&["commit 6"]);
    script.handle(Event::OffsetsCommitted { id: script.last_id, outcome: Ok(()) });
    script.shared.lock().commit_chosen([(partition(), Offset(1))].into(), None).unwrap();
    script.commit();
    script.expect(&["commit 1", "commit 6"]);

    let mut script = Script::new(&[("enable.auto.offset.store", "false")]);
    script.shared.lock().store_offset(&partition(), Offset(6), None).unwrap();
    script.shared.lock().commit_chosen([(partition(), Offset(7))].into(), None).unwrap();
    script.commit();
    script.expect(&["commit 7", "commit 7"]);
}

#[test]
fn a_plain_commit_passes_no_aborted_record() {
    let mut script = Script::new(MANUAL);
    script.transaction().end(Outcome::Committed);
    script.record();
    script.producer.note_abort();
    script.shared.lock().prepare_commit().unwrap();
    script.commit();
    script.expect(&["read 6"]);
}

#[test]
fn a_restore_drops_the_lost_records_and_moves_the_offset_to_commit_back() {
    for (end, expected) in [(3, ["read 3", "commit 3"]), (7, ["read 6", "commit 6"])] {
        let mut script = Script::new(MANUAL);
        script.shared.lock().rewind_to_restored(&partition(), Offset(end));
        assert_eq!(script.record(), None);
        script.commit();
        script.expect(&expected);
    }
}
