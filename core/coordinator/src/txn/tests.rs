//! One transactional id, step by step. Every record passes through its bytes, as it would in a failover.

use std::time::Duration;

use highwater_base::ids::{Offset, Producer, ProducerId, ShardId, Ticket};
use highwater_base::time::Now;
use highwater_metadata::config::TransactionConfig;
use highwater_metadata::replicated::{LogRecord, Origin, StateMachine};
use highwater_wire::ErrorCode;
use highwater_wire::records::ControlType::{self, Abort, Commit};

use super::*;

const CONFIG: TransactionConfig = TransactionConfig { timeout_ms_max: 900_000, id_expiration_ms: 60_000 };
const TIMEOUT_MS: i32 = 1000;
const SPARE: ProducerId = ProducerId(8);

struct Script {
    machine: TxnCoordinator,
    log: Vec<TxnRecord>,
    now: Now,
}

fn at(epoch: i16) -> Producer {
    Producer::new(7, epoch)
}

impl Script {
    /// An id whose producer has a transaction open in this epoch.
    fn open_at(epoch: i16) -> Self {
        let state = TxnState { producer: at(epoch), ..TxnState::new(SPARE, TIMEOUT_MS, Now::default().wall) };
        let mut script = Self {
            machine: TxnCoordinator::new(CONFIG),
            log: vec![TxnRecord("x".into(), Some(state))],
            now: Now::default(),
        };
        script.fail_over();
        script.add(at(epoch)).unwrap();
        script
    }

    fn fail_over(&mut self) {
        self.machine = TxnCoordinator::new(CONFIG);
        (0..).zip(&self.log).for_each(|(offset, record)| self.machine.apply(Offset(offset), record));
        self.handle(&TxnRequest::Loaded);
    }

    fn handle(&mut self, request: &TxnRequest) -> Option<TxnResponse> {
        let mut decision = self.machine.decide(self.now, request);
        for record in decision.records {
            let (key, value) = record.to_key_value();
            assert_eq!(TxnRecord::from_key_value(key, value).unwrap().as_ref(), Some(&record));
            self.machine.apply(Offset(self.log.len() as i64), &record);
            self.log.push(record);
        }
        decision.soft.into_iter().for_each(|soft| self.machine.absorb(soft));
        self.machine.check();
        decision.replies.pop().map(|(_, response)| response)
    }

    fn call(&mut self, call: TxnCall) -> Result<Producer, ErrorCode> {
        match self.handle(&TxnRequest::Call(Origin::client(ShardId(1), Ticket(0)), "x".into(), call)).unwrap()? {
            TxnReply::Producer(producer) => Ok(producer),
            TxnReply::Aborting => Err(ErrorCode::ConcurrentTransactions),
            _ => Ok(Producer::NONE),
        }
    }

    fn init(&mut self, current: Option<Producer>) -> Result<Producer, ErrorCode> {
        self.call(TxnCall::Init { timeout_ms: TIMEOUT_MS, current, spare: SPARE })
    }

    fn add(&mut self, producer: Producer) -> Result<(), ErrorCode> {
        let partitions = PartitionNames::from_iter([("t", self.log.len() as i32)]);
        self.call(TxnCall::Add { producer, partitions, bumps_epoch: false }).map(drop)
    }

    fn end(&mut self, producer: Producer, control: ControlType, bumps_epoch: bool) -> Result<Producer, ErrorCode> {
        self.call(TxnCall::End { producer, control, bumps_epoch, spare: Some(SPARE) })
    }

    fn write_markers(&mut self) {
        self.handle(&TxnRequest::MarkersWritten(self.machine.decision_of("x").unwrap()));
    }

    fn pass(&mut self, ms: i32) -> Option<Status> {
        self.now.mono = self.now.mono + Duration::from_millis(ms as u64);
        self.now.wall.0 += i64::from(ms);
        self.handle(&TxnRequest::Timeout);
        self.machine.view().get("x").map(|state| state.status)
    }
}

#[test]
fn a_repeated_end_hears_what_was_decided_and_writes_nothing() {
    for (bumps, next) in [(false, at(3)), (true, at(4))] {
        let mut script = Script::open_at(3);
        assert_eq!(script.end(at(3), Commit, bumps), Ok(next));
        script.fail_over();
        assert_eq!(script.end(at(3), Commit, bumps), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(script.end(at(3), Abort, bumps), Err(ErrorCode::InvalidTxnState));
        assert_eq!(script.add(next), Err(ErrorCode::ConcurrentTransactions));
        script.write_markers();
        assert_eq!(script.end(at(3), Commit, bumps), Ok(next));
        assert_eq!(script.end(at(3), Abort, bumps), Err(ErrorCode::InvalidTxnState));
        assert_eq!(script.log.len(), 4, "empty, ongoing, prepared, complete");
    }
}

#[test]
fn a_successor_aborts_what_is_open_and_fences_its_producer() {
    let mut script = Script::open_at(0);
    assert_eq!(script.init(None), Err(ErrorCode::ConcurrentTransactions));
    assert_eq!(script.pass(0), Some(Status::Prepared(Abort)));
    script.write_markers();
    assert_eq!(script.init(None), Ok(at(2)));
    assert_eq!(script.add(at(0)), Err(ErrorCode::ProducerFenced));
    assert_eq!(script.init(Some(at(0))), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_successors_commit_is_not_taken_for_that_of_the_epoch_before() {
    let mut script = Script::open_at(1);
    script.end(at(1), Commit, false).unwrap();
    script.write_markers();
    assert_eq!(script.end(at(0), Commit, true), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_transaction_times_out_on_time_whatever_happens_meanwhile_and_its_producer_recovers() {
    let mut script = Script::open_at(0);
    script.pass(400);
    script.fail_over();
    script.now.wall.0 -= 3_600_000;
    script.add(at(0)).unwrap();
    assert_eq!(script.pass(TIMEOUT_MS - 401), Some(Status::Ongoing));
    assert_eq!(script.pass(1), Some(Status::Prepared(Abort)));
    script.write_markers();
    script.fail_over();
    assert_eq!(script.init(Some(at(0))), Ok(at(1)));
}

#[test]
fn an_id_expires_only_when_its_markers_are_written() {
    let mut script = Script::open_at(0);
    script.end(at(0), Commit, true).unwrap();
    assert_eq!(script.pass(CONFIG.id_expiration_ms), Some(Status::Prepared(Commit)));
    script.write_markers();
    assert_eq!(script.pass(CONFIG.id_expiration_ms), None);
}

#[test]
fn a_producer_without_epochs_gets_another_id_however_its_last_transaction_ends() {
    let (last, next) = (at(TxnState::EPOCH_MAX.0), Ok(Producer::new(SPARE.0, 0)));
    let mut committed = Script::open_at(last.epoch.0);
    assert_eq!(committed.end(last, Commit, true), next);
    committed.write_markers();
    assert_eq!(committed.end(last, Commit, true), next);
    for aborts in [false, true] {
        let mut timed_out = Script::open_at(last.epoch.0);
        timed_out.pass(TIMEOUT_MS);
        timed_out.write_markers();
        assert_eq!(timed_out.add(at(i16::MAX)), Err(ErrorCode::ProducerFenced));
        for _ in 0..2 {
            assert_eq!(if aborts { timed_out.end(last, Abort, true) } else { timed_out.init(Some(last)) }, next);
        }
    }
}
