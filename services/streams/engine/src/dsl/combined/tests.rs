//! Compares combined aggregations with those that take each record alone, on input with late and failing records.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::{Builder, DropReason, Error, RawRecord, Sessions, Stream, TestDriver, Windows};

const RECORDS: i64 = 600;

#[derive(Clone, Copy, Debug)]
enum Shape {
    Windows(Windows),
    Sessions(Sessions),
}

#[derive(Clone, Copy, Debug)]
struct Case {
    shape: Shape,
    is_final: bool,
    is_rekeyed: bool,
    seed: u64,
}

struct Outcome {
    results: Vec<RawRecord>,
    repartitioned: usize,
    dropped: BTreeMap<DropReason, u64>,
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn cases(is_final: bool) -> Vec<Case> {
    let mut shapes = Vec::new();
    for grace in [ms(0), ms(7)] {
        for (size, advance) in [(40, 40), (60, 20), (50, 30)] {
            shapes.push(Shape::Windows(Windows::hopping(ms(size), ms(advance)).grace(grace)));
        }
        shapes.push(Shape::Windows(Windows::tumbling(ms(40)).grace(grace).retention(ms(100))));
        shapes.push(Shape::Sessions(Sessions::with_gap(ms(6)).grace(grace)));
    }

    let seeds = |shape| (0..12).map(move |seed| Case { shape, is_final, is_rekeyed: seed % 2 == 0, seed });
    shapes.into_iter().flat_map(seeds).collect()
}

/// Appends the numbers below [`RECORDS`] under three keys. Some are a little out of order, and some far.
fn append_input(driver: &mut TestDriver, mut seed: u64) {
    let mut below = |end: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((seed >> 33) % end).cast_signed()
    };
    for number in 0..RECORDS {
        let delay = match below(10) {
            0 => below(90),
            1 => below(12),
            _ => 0,
        };
        let key = Some(below(3).to_string().into());
        let value = Some(number.to_be_bytes().to_vec().into());
        let record = RawRecord { timestamp: (number - delay).max(0), key, value, ..RawRecord::default() };
        driver.append("in", None, record).unwrap();
    }
}

/// Runs a topology with a commit after every hundred steps. One record in eleven fails after it has passed it.
fn run(seed: u64, define: impl FnOnce(&Stream<String, i64>)) -> Outcome {
    let builder = Builder::new();
    let input = builder.stream::<String, i64>("in");
    define(&input);
    _ = input.try_map_values(|_, number| if number % 11 == 0 { Err(Error::record("it fails")) } else { Ok(()) });

    let keys = [("processing.exception.handler", "skip")];
    let mut driver = TestDriver::with_config(&builder.build().unwrap(), keys).unwrap();
    append_input(&mut driver, seed);
    driver.run_with_flush_interval(100).unwrap();

    let mut dropped = BTreeMap::new();
    for ((_, reason), count) in driver.stats().dropped {
        *dropped.entry(reason).or_default() += count;
    }
    let mut written = driver.read_all();
    let repartitions = written.iter().filter(|(topic, _)| topic.ends_with("-repartition"));
    let repartitioned = repartitions.map(|(_, records)| records.len()).sum();
    Outcome { results: written.remove("out").unwrap(), repartitioned, dropped }
}

fn sums(case: Case, is_combined: bool) -> Outcome {
    run(case.seed, |input| {
        let grouped = if case.is_rekeyed { input.group_by(|key, _| key.clone()) } else { input.group_by_key() };
        let sum = |one, other| one + other;
        match case.shape {
            Shape::Windows(windows) => {
                let mut grouped = grouped.windowed_by(windows);
                grouped.is_final = case.is_final;
                let sums =
                    if is_combined { grouped.combined().reduce("sums", sum) } else { grouped.reduce("sums", sum) };
                sums.to("out");
            }
            Shape::Sessions(sessions) => {
                let mut grouped = grouped.sessions(sessions);
                grouped.is_final = case.is_final;
                let sums =
                    if is_combined { grouped.combined().reduce("sums", sum) } else { grouped.reduce("sums", sum) };
                sums.to("out");
            }
        }
    })
}

/// The rows that the updates leave, with their timestamps.
fn table(updates: &[RawRecord]) -> BTreeMap<Option<Bytes>, (Bytes, i64)> {
    let mut rows = BTreeMap::new();
    for RawRecord { key, value, timestamp, .. } in updates.iter().cloned() {
        match value {
            Some(value) => _ = rows.insert(key, (value, timestamp)),
            None => assert!(rows.remove(&key).is_some(), "only an emitted row is deleted"),
        }
    }
    rows
}

#[test]
fn combining_changes_neither_final_results_nor_which_records_are_late() {
    for case in cases(true) {
        let expected = sums(case, false);
        let combined = sums(case, true);

        assert_eq!(combined.results, expected.results, "{case:?}");
        assert_eq!(combined.dropped, expected.dropped, "{case:?}");
        assert!(expected.dropped[&DropReason::Late] > 0);
        assert!(combined.repartitioned <= expected.repartitioned * 2 / 3, "{case:?}");
    }
}

#[test]
fn combined_updates_are_fewer_and_leave_the_same_table() {
    for case in cases(false) {
        let expected = sums(case, false);
        let combined = sums(case, true);

        assert_eq!(table(&combined.results), table(&expected.results), "{case:?}");
        assert_eq!(combined.dropped, expected.dropped, "{case:?}");
        assert!(combined.results.len() < expected.results.len() / 2, "{case:?}");
    }
}

#[test]
fn a_coalesced_update_has_the_old_row_that_was_emitted_last() {
    let [expected, coalesced] = [false, true].map(|is_coalesced| {
        run(0, |input| {
            let counts = input.group_by_key().count("counts");
            let counts = if is_coalesced { counts.coalesced() } else { counts };
            let all = counts.group_by(|_, count| (true, count));
            all.aggregate("total", 0, |_, count, total| total + count, |_, count, total| total - count).to("out");
        })
    });
    assert_eq!(table(&coalesced.results), table(&expected.results));
    assert!(coalesced.results.len() < expected.results.len() / 10);
}

#[test]
fn nothing_is_cached_where_another_operator_would_notice() {
    let [expected, coalesced] = [false, true].map(|is_coalesced| {
        run(0, |input| {
            let counts = input.group_by_key().count("counts");
            let counts = if is_coalesced { counts.coalesced() } else { counts };
            input.join_table("join", &counts.materialize("copy"), |_, count| count).to("out");
        })
    });
    assert_eq!(coalesced.results, expected.results);
}

#[test]
fn a_pane_may_have_more_records_than_one_partial_aggregate() {
    let outcome = run(0, |input| {
        let many = input.flat_map_values(|_, number| 0..if number == 1 { 70_000 } else { 0 });
        many.group_by_key().windowed_by(Windows::tumbling(ms(10))).combined().count("counts").to("out");
    });
    assert_eq!(outcome.results[0].value.as_deref(), Some(&70_000_i64.to_be_bytes()[..]));
}

#[test]
fn sliding_windows_cannot_be_combined() {
    let builder = Builder::new();
    builder.stream::<String, i64>("in").group_by_key().windowed_by(Windows::sliding(ms(0))).combined().count("counts");
    assert!(builder.build().unwrap_err().to_string().contains("cannot be combined"));
}
