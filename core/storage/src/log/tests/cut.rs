//! Where a log is cut, given its batches around the instant.

use highwater_base::ids::{ProducerEpoch, ProducerId};
use highwater_wire::records::{ControlType, Marker};

use super::*;
use crate::log::cut::{Ambiguous, Unfinished, Window, Writer};

const INSTANT: WallMs = WallMs(100);

/// The producer whose transaction the coordinator may list, and one that it does not know.
const LISTED: i64 = 1;
const OTHER: i64 = 2;

fn data(producer: i64, epoch: i16) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).producer(producer, epoch, 0).transactional();
    builder.push(&record(0, "value"));
    builder.build()
}

fn marker(producer: i64, at: i64) -> Bytes {
    Marker { control: ControlType::Commit, coordinator_epoch: 0 }.to_batch(producer, 0, at)
}

fn decided(began: i64, decided: i64) -> Option<Unfinished> {
    Some(Unfinished::Decided { began: WallMs(began), decided: WallMs(decided) })
}

/// The window of a log with one offset for each batch.
fn window(writer: Writer, below_floor: &[Bytes], above_floor: &[Bytes]) -> Window {
    let mut disk = MemoryDisk::new();
    let mut log = Log::create(&mut disk, dir(), LogConfig::default()).unwrap();
    for batch in below_floor {
        log.append_internal(&mut disk, EPOCH, batch, now(100)).unwrap();
    }

    let mut window = Window::new(INSTANT, writer, log.end_offset(), &log.describe_producers());
    for (base_offset, batch) in (log.end_offset().0..).zip(above_floor) {
        window.push(&BatchHeader { base_offset, ..BatchHeader::parse(batch).unwrap() });
    }
    window
}

#[track_caller]
fn check(below_floor: &[Bytes], above_floor: &[Bytes], listed: Option<Unfinished>, expected: Result<i64, Ambiguous>) {
    let window = window(Writer::Producers, below_floor, above_floor);
    assert_eq!(window.cut(|producer| listed.filter(|_| producer == ProducerId(LISTED))), expected.map(Offset));
}

#[test]
fn only_a_coordinators_timestamps_end_a_log() {
    let batches = [batch(1, 99), batch(1, 100), batch(1, 101), batch(1, 100)];
    assert_eq!(window(Writer::Coordinator, &[], &batches).cut(|_| None), Ok(Offset(2)));
    assert_eq!(window(Writer::Producers, &[], &batches).cut(|_| None), Ok(Offset(4)));
}

#[test]
fn a_transaction_that_was_open_at_the_instant_has_no_marker() {
    check(&[], &[data(LISTED, 0), marker(LISTED, 101), batch(1, 0)], Some(Unfinished::Ongoing), Ok(1));
}

#[test]
fn a_complete_transaction_keeps_its_marker_behind_an_open_one() {
    check(&[], &[data(LISTED, 0), data(OTHER, 0), marker(OTHER, 100)], Some(Unfinished::Ongoing), Ok(3));
}

#[test]
fn a_transaction_that_the_coordinator_does_not_list_is_cut_off() {
    check(&[], &[batch(1, 0), data(OTHER, 0), data(LISTED, 0), data(OTHER, 0)], None, Ok(1));
    check(&[data(OTHER, 0)], &[marker(OTHER, 99), data(OTHER, 0), marker(OTHER, 101)], None, Ok(2));
}

#[test]
fn a_transaction_that_hangs_in_the_source_costs_no_record() {
    check(&[data(OTHER, 0)], &[data(OTHER, 0), batch(1, 0)], None, Ok(3));
}

#[test]
fn a_decided_transaction_keeps_its_records() {
    check(&[], &[marker(LISTED, 90), data(LISTED, 0), marker(LISTED, 101)], decided(90, 95), Ok(2));
    check(&[marker(LISTED, 5000)], &[data(LISTED, 0)], decided(90, 95), Ok(2));
    check(&[], &[data(LISTED, 4)], Some(Unfinished::DecidedBefore(ProducerEpoch(5))), Ok(1));
}

#[test]
fn a_repeated_marker_cannot_commit_the_next_transaction() {
    check(&[], &[data(LISTED, 0), marker(LISTED, 95), data(LISTED, 0)], decided(90, 95), Ok(2));
    check(&[data(LISTED, 0), marker(LISTED, 96)], &[data(LISTED, 0)], decided(90, 95), Ok(2));
    check(&[], &[data(LISTED, 5)], Some(Unfinished::DecidedBefore(ProducerEpoch(5))), Ok(0));
}

#[test]
fn a_transaction_within_one_millisecond_needs_another_instant() {
    check(&[], &[marker(LISTED, 99), data(LISTED, 0)], decided(99, 99), Err(Ambiguous));
    check(&[], &[marker(LISTED, 100), data(LISTED, 0)], decided(99, 99), Ok(1));
}

#[test]
fn dates_outside_the_period_of_writing_show_another_clock() {
    for (date, expected) in [(89, false), (90, true), (110, true), (111, false)] {
        let window = window(Writer::Producers, &[], &[batch(1, 0), marker(OTHER, 105), marker(OTHER, date)]);
        assert_eq!(window.is_dated_within(&(WallMs(90)..=WallMs(110))), expected, "{date}");
    }
}
