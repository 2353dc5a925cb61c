//! The leaps of a single broker's clock between two starts.

use super::*;
use crate::controller::clock::ClockWatch;
use crate::metadata::record::{BrokerRecord, Id, Record};
use crate::time::WallMs;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// Runs a broker on `day`. Returns the days by which its shards delay a retention of a week, and whether it has warned.
fn start_on(disk: &mut MemoryDisk, day: u8, pairs: &[(&str, &str)]) -> (u64, bool) {
    let now = Now { wall: WallMs(i64::from(day) * DAY_MS), ..Now::default() };
    let mut driver = Driver::open_at(disk, day, pairs, now).unwrap();
    driver.settle();

    let delay_days = driver.leaps.delay_ms(now.wall, 7 * DAY_MS as u64) / DAY_MS as u64;
    let has_warned = driver.out.events.iter().any(|event| matches!(event, Event::ClockLeaped { .. }));
    *disk = driver.disk();
    (delay_days, has_warned)
}

#[test]
fn a_leap_at_a_start_outlasts_restarts_until_the_clock_is_corrected() {
    let mut disk = MemoryDisk::new();
    assert_eq!(start_on(&mut disk, 10, &[]), (0, false));
    assert_eq!(start_on(&mut disk, 200, &[]), (190, true));
    assert_eq!(start_on(&mut disk, 200, &[]), (190, false));
    assert_eq!(start_on(&mut disk, 10, &[]), (0, false));
}

#[test]
fn a_broker_that_is_joined_keeps_its_leaps_and_records_no_more() {
    let mut disk = MemoryDisk::new();
    note_backup_time(&mut disk, WallMs(10 * DAY_MS)).unwrap();

    let mut image = Image::new(Arc::new(BrokerConfig::default()));
    for (broker_id, day) in [(1_i32, 40), (2, 42)] {
        let id = u128::from(broker_id.unsigned_abs());
        let incarnation = Incarnation(id).into();
        let broker = BrokerRecord { broker_id, incarnation, directory_id: Id::new(id), ..BrokerRecord::default() };
        image.apply(image.offset().advanced(1), &Record::Broker(broker));

        let now = Now { wall: WallMs(day * DAY_MS), ..Now::default() };
        let mut watch = ClockWatch::open(&mut disk, now).unwrap();
        watch.review(now, &image, &mut disk, &mut Vec::new()).unwrap();
        let leaps = watch.take_changed().unwrap_or_default();
        assert_eq!(leaps.delay_ms(now.wall, 7 * DAY_MS as u64), 30 * DAY_MS as u64, "day {day}");
    }
}

#[test]
fn a_broker_that_joins_applies_the_leaps_of_the_first() {
    let mut disk = MemoryDisk::new();
    note_backup_time(&mut disk, WallMs(10 * DAY_MS)).unwrap();
    let now = Now { wall: WallMs(40 * DAY_MS), ..Now::default() };
    let mut first = Driver::open_at(&disk, 1, &[], now).unwrap();
    first.settle();

    let committed = first.shard.image().unwrap();
    let config = BrokerConfig::from_pairs([("node.id", "2", "the test")]).unwrap();
    let mut image = Image::from_snapshot(Arc::new(config), committed.offset(), &committed.to_records());
    let second = BrokerRecord { broker_id: 2, ..BrokerRecord::default() };
    image.apply(committed.offset().advanced(1), &Record::Broker(second));

    let mut empty_disk = MemoryDisk::new();
    let mut watch = ClockWatch::open(&mut empty_disk, now).unwrap();
    watch.review(now, &image, &mut empty_disk, &mut Vec::new()).unwrap();
    let leaps = watch.take_changed().unwrap_or_default();
    assert_eq!(leaps.delay_ms(now.wall, 7 * DAY_MS as u64), 30 * DAY_MS as u64);
}

#[test]
fn the_time_since_a_backup_is_a_leap_until_the_operator_accepts_it() {
    let mut disk = MemoryDisk::new();
    note_backup_time(&mut disk, WallMs(10 * DAY_MS)).unwrap();
    assert_eq!(start_on(&mut disk, 40, &[]), (30, true));
    assert_eq!(start_on(&mut disk, 40, &[("log.retention.clock.leaps.ignore", "false")]), (0, false));
    assert_eq!(start_on(&mut disk, 40, &[]), (0, false));
}
