//! Lists of records, transactions, pausing, and the lag of a partition.

use highwater_base::ids::Offset;
use highwater_wire::add_partitions_to_txn::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
use highwater_wire::{AddPartitionsToTxnResponse, EndTxnResponse};

use super::membership::coordinator;
use super::topics::recreated;
use super::*;

impl Script {
    /// Adds a transactional producer whose coordinator is broker 1, and starts it. Its producer id is its handle.
    fn start_producer(&mut self, number: u64) {
        self.add_producer(number);
        assert_eq!(self.answer(0, coordinator(Ok(1))), ["send 0 InitProducerId v5"]);
        assert_eq!(self.answer(0, producer_id(number as i64)), [format!("transacted {number} ok")]);
    }

    fn add_producer(&mut self, number: u64) {
        let (id, timeout) = (format!("id-{number}"), Duration::from_secs(60));
        let transactional = Some(TransactionalConfig { id, timeout, bumps_epochs: false });
        let config = ProducerConfig { transactional, ..config().producer };
        self.operate(Operation::AddProducer { producer: ProducerHandle(number), config });
        assert_eq!(self.transact(number, TransactionStep::Start), ["send 0 FindCoordinator v6"]);
    }

    fn transact(&mut self, number: u64, step: TransactionStep) -> Vec<String> {
        self.operate(Operation::Transact { producer: ProducerHandle(number), step })
    }

    fn write(&mut self, number: u64, id: u64, topic: &str, values: &[&'static str]) -> Vec<String> {
        let records = records_of(topic, values).collect();
        self.operate(Operation::Produce { producer: ProducerHandle(number), id: CommandId(id), records })
    }

    fn write_packed(&mut self, number: u64, id: u64, records: impl Iterator<Item = OutgoingRecord>) -> Vec<String> {
        let records = records.collect();
        self.operate(Operation::ProducePacked { producer: ProducerHandle(number), id: CommandId(id), records })
    }

    /// The transactional id of the EndTxn that waits, its producer id, and whether it commits.
    fn ending(&self) -> (&str, i64, bool) {
        let AnyRequest::EndTxn(request) = self.request(0) else { panic!("{:?}", self.request(0)) };
        (&request.transactional_id, request.producer_id, request.committed)
    }
}

fn records_of(topic: &str, values: &[&'static str]) -> impl Iterator<Item = OutgoingRecord> {
    values.iter().map(move |value| OutgoingRecord {
        topic: topic.into(),
        partition: Some(PartitionIndex(0)),
        value: Some(Bytes::from_static(value.as_bytes())),
        ..Default::default()
    })
}

fn added() -> AddPartitionsToTxnResponse {
    AddPartitionsToTxnResponse::default()
}

fn ended() -> EndTxnResponse {
    EndTxnResponse { producer_id: -1, ..Default::default() }
}

/// Producers 1 and 2 have sent records to the same partition, in this order.
fn with_two_transactions() -> Script {
    let mut script = Script::with_topic(&config(), 1);
    script.start_producer(1);
    script.start_producer(2);
    assert_eq!(script.write(1, 10, "t", &["a", "b"]), ["send 0 AddPartitionsToTxn v3"]);
    assert_eq!(script.write(2, 20, "t", &["c"]), ["send 0 AddPartitionsToTxn v3"]);
    assert_eq!(script.answer(0, added()), ["send 0 Produce v11 0:a,b#0/0"]);
    assert_eq!(script.answer(0, added()), ["send 0 Produce v11 0:c#0/0"], "each has its own sequence");
    script
}

#[test]
fn two_producers_share_a_connection_and_end_their_transactions_independently() {
    let mut script = with_two_transactions();
    assert_eq!(script.transact(1, TransactionStep::Commit(None)), [""; 0], "its records are in flight");
    assert_eq!(script.answer(0, produced(0, Ok(5))), ["send 0 EndTxn v4", "produced 10 t-0@7"]);
    assert_eq!(script.answer(0, produced(0, Ok(7))), ["produced 20 t-0@8"]);
    assert_eq!(script.transact(2, TransactionStep::Abort), ["send 0 EndTxn v4"]);
    assert_eq!(script.ending(), ("id-1", 1, true));
    assert_eq!(script.answer(0, ended()), ["transacted 1 ok"]);
    assert_eq!(script.ending(), ("id-2", 2, false));
    assert_eq!(script.answer(0, ended()), ["transacted 2 ok"]);
}

#[test]
fn offsets_are_reported_only_to_the_producer_that_asks() {
    let mut script = with_two_transactions();
    script.operate(Operation::ReportOffsets(ProducerHandle(1)));
    assert_eq!(script.answer(0, produced(0, Ok(5))), ["appended 10 t-0@5..7", "produced 10 t-0@7"]);
    assert_eq!(script.answer(0, produced(0, Ok(7))), ["produced 20 t-0@8"]);
}

#[test]
fn a_record_for_a_partition_that_a_recreated_topic_lacks_aborts_its_transaction() {
    let mut script = Script::with_topic(&config(), 2);
    script.start_producer(1);
    let records = records_of("t", &["a"]).map(|record| OutgoingRecord { partition: Some(PartitionIndex(1)), ..record });
    script.write_packed(1, 10, records);
    assert_eq!(script.answer(0, added()), ["send 0 Produce v11 1:a#0/0"]);
    script.advance(200);
    assert_eq!(script.answer(0, produced(1, Err(ErrorCode::UnknownTopicOrPartition))), ["send 0 Metadata v13"]);

    script.answer(0, recreated());
    assert_eq!(script.transact(1, TransactionStep::Commit(None)), ["send 0 EndTxn v4"]);
    assert_eq!(script.ending(), ("id-1", 1, false));
}

/// The producer kept trying to add a partition that a recreated topic lacked, until its records expired.
#[test]
fn a_partition_that_the_coordinator_does_not_know_refreshes_the_metadata() {
    let mut script = Script::with_topic(&config(), 2);
    script.start_producer(1);
    let records = records_of("t", &["a"]).map(|record| OutgoingRecord { partition: Some(PartitionIndex(1)), ..record });
    script.write_packed(1, 10, records);
    script.advance(200);

    let partition_error_code = ErrorCode::UnknownTopicOrPartition.code();
    let partition = AddPartitionsToTxnPartitionResult { partition_index: 1, partition_error_code };
    let topic = AddPartitionsToTxnTopicResult { name: "t".into(), results_by_partition: vec![partition] };
    let response = AddPartitionsToTxnResponse { results_by_topic_v3_and_below: vec![topic], ..Default::default() };
    assert_eq!(script.answer(0, response), ["send 0 Metadata v13"]);

    let lines = script.answer(0, recreated());
    assert!(lines.iter().any(|line| line.starts_with("fail 10 ")), "{lines:?}");
}

#[test]
fn a_failed_record_aborts_only_its_own_producers_transaction() {
    let mut script = with_two_transactions();
    let lines = script.answer(0, produced(0, Err(ErrorCode::InvalidRecord)));
    assert!(matches!(&lines[..], [line] if line.starts_with("fail 10 INVALID_RECORD")), "{lines:?}");
    script.answer(0, produced(0, Ok(0)));
    script.transact(2, TransactionStep::Commit(None));
    script.transact(1, TransactionStep::Commit(None));
    assert_eq!(script.ending(), ("id-2", 2, true));
    assert_eq!(script.answer(0, ended()), ["transacted 2 ok"]);
    assert_eq!(script.ending(), ("id-1", 1, false));
}

#[test]
fn a_removed_producer_gets_no_events_and_takes_no_records() {
    let mut script = with_two_transactions();
    script.operate(Operation::RemoveProducer(ProducerHandle(1)));
    assert_eq!(script.answer(0, produced(0, Ok(0))), [""; 0]);
    assert_eq!(script.answer(0, produced(0, Ok(2))), ["produced 20 t-0@3"]);
    let lines = script.write(1, 11, "t", &["d"]);
    assert!(matches!(&lines[..], [line] if line.contains("there is no such producer")), "{lines:?}");
}

/// They waited for the delivery timeout, so the abort timed out first, and the producer failed for good.
#[test]
fn records_for_a_missing_topic_do_not_delay_the_abort_of_a_failed_transaction() {
    let mut script = with_two_transactions();
    script.write(1, 11, "missing", &["d"]);
    let lines = script.answer(0, produced(0, Err(ErrorCode::InvalidRecord)));
    assert!(lines.iter().any(|line| line.starts_with("fail 11 TRANSACTION_ABORTABLE")), "{lines:?}");
    assert_eq!(script.client.buffered_bytes(ProducerHandle(1)), 0);
}

/// The producer waited for that broker's address until its step timed out.
#[test]
fn a_transaction_coordinator_that_is_not_in_the_metadata_is_looked_up_again() {
    let mut script = Script::with_topic(&config(), 1);
    script.add_producer(1);
    script.answer(0, coordinator(Ok(2)));
    assert_eq!(script.advance(150), ["send 0 Metadata v13"]);
    assert_eq!(script.answer(0, metadata(&[(1, "boot")], &[1])), ["send 0 FindCoordinator v6"]);
}

#[test]
fn packed_records_keep_their_order_with_and_without_a_partition() {
    let mut script = with_two_transactions();
    script.answer(0, produced(0, Ok(0)));
    script.answer(0, produced(0, Ok(2)));

    let mut records: Vec<_> = records_of("t", &["d", "e", "f", "g"]).collect();
    records[1].partition = None;
    assert_eq!(script.write_packed(1, 11, records.into_iter()), ["send 0 Produce v11 0:d,e,f,g#0/2"]);
    assert_eq!(script.answer(0, produced(0, Ok(3))), ["produced 11 t-0@7"]);
}

#[test]
fn an_allowed_fetch_is_repeated_only_until_it_has_records() {
    let mut script = Script::with_topic(&config(), 1);
    script.operate(Operation::AllowFetch);
    script.assign(0, Position::Offset(Offset(3)));
    assert_eq!(script.answer(0, FetchResponse { session_id: 9, ..Default::default() }).len(), 1);
    assert_eq!(script.answer(0, fetched(9, 0, None, batch(3, &["a"]), 9)), ["fetched t-0 3:a"]);

    assert_eq!(script.operate(Operation::LimitFetchWait(Some(Duration::from_millis(7)))), [""; 0]);
    assert_eq!(script.operate(Operation::AllowFetch), ["send 0 Fetch v18 session 9/2 0@4"]);
    assert!(matches!(script.request(0), AnyRequest::Fetch(request) if request.max_wait_ms == 7));
}

#[test]
fn a_pause_drops_the_fetch_in_flight_and_a_resume_repeats_it() {
    let mut script = Script::with_topic(&config(), 1);
    script.assign(0, Position::Offset(Offset(3)));
    script.operate(Operation::Pause(vec![partition(0)]));
    assert_eq!(script.answer(0, fetched(9, 0, None, batch(3, &["a"]), 4)), [""; 0]);
    assert_eq!(script.operate(Operation::Resume(vec![partition(0)])), ["send 0 Fetch v18 session 9/0 0@3"]);
    let lines = script.answer(0, fetched(9, 0, None, batch(3, &["a"]), 4));
    assert_eq!(lines, ["send 0 Fetch v18 session 9/1 0@4", "fetched t-0 3:a", "end t-0@4"]);
}

#[test]
fn a_pause_concerns_one_partition_and_outlasts_a_seek_but_not_an_unassign() {
    let mut script = Script::with_topic(&config(), 2);
    script.operate(Operation::Pause(vec![partition(0)]));
    assert_eq!(script.assign(0, Position::Offset(Offset(3))), [""; 0]);
    assert_eq!(script.assign(1, Position::Offset(Offset(5))), ["send 0 Fetch v18 session 0/0 1@5"]);
    script.operate(Operation::Unassign(partition(0)));
    script.assign(0, Position::Offset(Offset(4)));
    let lines = script.answer(0, FetchResponse { session_id: 9, ..Default::default() });
    assert_eq!(lines, ["send 0 Fetch v18 session 9/1 0@4"]);
}

#[test]
fn the_lag_includes_an_open_transaction_and_is_unknown_without_a_response() {
    let mut script = Script::with_topic(&config(), 1);
    script.assign(0, Position::Offset(Offset(3)));
    assert_eq!(script.client.lag(&partition(0)), None);
    let mut response = fetched(9, 0, None, batch(3, &["a"]), 10);
    response.responses[0].partitions[0].last_stable_offset = 4;
    assert_eq!(script.answer(0, response).last().unwrap(), "end t-0@4");
    assert_eq!(script.client.lag(&partition(0)), Some(6));
    script.disconnected(0);
    assert_eq!(script.client.lag(&partition(0)), None);
}

#[test]
fn a_batch_that_is_too_large_is_split_within_its_transaction() {
    let mut script = with_two_transactions();
    script.answer(0, produced(0, Ok(0)));
    script.answer(0, produced(0, Ok(2)));
    script.operate(Operation::ReportOffsets(ProducerHandle(1)));
    assert_eq!(script.write_packed(1, 11, records_of("t", &["d", "e", "f"])), ["send 0 Produce v11 0:d,e,f#0/2"]);
    assert_eq!(script.write(1, 12, "t", &["g", "h"]), ["send 0 Produce v11 0:g,h#0/5"]);
    script.transact(1, TransactionStep::Commit(None));

    let mut check = |result, expected: &[&str]| assert_eq!(script.answer(0, produced(0, result)), expected);
    check(Err(ErrorCode::MessageTooLarge), &[]);
    check(Err(ErrorCode::RecordListTooLarge), &["send 0 Produce v11 0:d#0/2"]);
    check(Ok(3), &["send 0 Produce v11 0:e,f#0/3", "appended 11 t-0@3..4"]);
    check(Ok(10), &["send 0 Produce v11 0:g#0/5", "appended 11 t-0@10..12", "produced 11 t-0@12"]);
    check(Ok(12), &["send 0 Produce v11 0:h#0/6", "appended 12 t-0@12..13"]);
    check(Ok(13), &["send 0 EndTxn v4", "appended 12 t-0@13..14", "produced 12 t-0@14"]);
    assert_eq!(script.ending(), ("id-1", 1, true));
}

#[test]
fn a_failed_transaction_keeps_its_coordinators_first_error() {
    let mut script = with_two_transactions();
    script.answer(0, produced(0, Ok(0)));
    script.answer(0, produced(0, Ok(2)));
    script.transact(1, TransactionStep::Commit(None));
    for code in [ErrorCode::ProducerFenced, ErrorCode::InvalidTxnState] {
        script.answer(0, EndTxnResponse { error_code: code as i16, ..ended() });
    }
    assert_eq!(script.client.transaction_rejection(ProducerHandle(1)), Some(ErrorCode::ProducerFenced));
    assert_eq!(script.client.transaction_rejection(ProducerHandle(2)), None);
}
