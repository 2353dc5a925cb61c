//! The leaps of a single broker's clock between two starts.

use super::*;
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
fn the_time_since_a_backup_is_a_leap_until_the_operator_accepts_it() {
    let mut disk = MemoryDisk::new();
    note_backup_time(&mut disk, WallMs(10 * DAY_MS)).unwrap();
    assert_eq!(start_on(&mut disk, 40, &[]), (30, true));
    assert_eq!(start_on(&mut disk, 40, &[("log.retention.clock.leaps.ignore", "false")]), (0, false));
    assert_eq!(start_on(&mut disk, 40, &[]), (0, false));
}
