//! What fails costs only itself, and is counted: final results, punctuations and asynchronous calls.

#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use highwater_streams::{
    Builder, Calls, DropReason, Error, ErrorKind, JoinWindow, Processor, ProcessorContext, Record, Result, Schedule,
    Sessions, Stream, TestDriver, Windowed, Windows,
};

const SECOND: Duration = Duration::from_secs(1);
const UNLUCKY: i64 = 13;

type Numbers = Stream<i64, i64>;

/// Forwards three records, and then fails if the time is odd.
struct Reporter;

impl Processor<i64, i64> for Reporter {
    type Key = i64;
    type Value = i64;

    fn process(&self, _: &mut ProcessorContext<'_, '_, i64, i64>, _: Record<i64, i64>) -> Result<()> {
        Ok(())
    }

    fn schedule(&self) -> Option<Schedule> {
        Some(Schedule::StreamTime(SECOND))
    }

    fn punctuate(&self, context: &mut ProcessorContext<'_, '_, i64, i64>, time: i64) -> Result<()> {
        for number in [1, UNLUCKY, time] {
            context.forward(Record::new(number, number, time))?;
        }
        if time % 2 == 1 { Err(Error::record("an odd time")) } else { Ok(()) }
    }
}

/// Writes the results to "out", and then fails for the unlucky one.
fn driver(define: impl FnOnce(&Builder, Numbers) -> Numbers) -> TestDriver {
    let builder = Builder::new();
    builder.advance_time_when_idle(SECOND);
    let results = define(&builder, builder.stream("in"));
    results.to("out");
    _ = results.peek(|_, value| assert_ne!(*value, UNLUCKY));

    let keys = [("processing.exception.handler", "dead-letter"), ("errors.dead.letter.queue.topic.name", "letters")];
    TestDriver::with_config(&builder.build().unwrap(), keys).unwrap()
}

fn pipe(driver: &mut TestDriver, numbers: impl IntoIterator<Item = i64>, time: i64) {
    for number in numbers {
        driver.pipe("in", number, number, time).unwrap();
    }
}

fn values(driver: &mut TestDriver, topic: &str) -> Vec<i64> {
    driver.read::<(), i64>(topic).unwrap().into_iter().map(|record| record.value).collect()
}

fn drops(driver: &TestDriver) -> Vec<(DropReason, u64)> {
    driver.stats().dropped.into_iter().map(|((_, reason), count)| (reason, count)).collect()
}

fn final_values(input: &Numbers, windows: Windows) -> Numbers {
    let last = input.group_by_key().windowed_by(windows).final_results().reduce("last", |_, new| new);
    last.to_stream().map(|window, value| (window.key, value.unwrap()))
}

/// Regression: the failure undid the record that had closed the window, and so every later record too.
#[test]
fn a_final_result_that_fails_costs_only_itself() {
    let operators: [fn(&Builder, Numbers) -> Numbers; 5] = [
        |_, input| final_values(&input, Windows::tumbling(SECOND)),
        |_, input| final_values(&input, Windows::tumbling(SECOND).retention(60 * SECOND)),
        |_, input| final_values(&input, Windows::sliding(SECOND)),
        |_, input| {
            let sessions = input.group_by_key().sessions(Sessions::with_gap(SECOND)).final_results();
            sessions.reduce("last", |_, new| new).to_stream().map(|session, value| (session.key, value.unwrap()))
        },
        |builder, input| {
            input.left_join("join", &builder.stream::<i64, i64>("other"), JoinWindow::within(SECOND), |left, _| left)
        },
    ];

    for (number, operator) in operators.into_iter().enumerate() {
        let mut driver = driver(operator);
        pipe(&mut driver, [12, UNLUCKY, 14], 5000);
        pipe(&mut driver, [1, UNLUCKY, 20], 9000);
        assert_eq!(values(&mut driver, "out"), [12, 14], "operator {number}, closed by a record");

        driver.advance_wall_clock(20 * SECOND).unwrap();
        assert_eq!(values(&mut driver, "out"), [1, 20], "operator {number}, closed by a tick");
        assert_eq!(values(&mut driver, "letters"), [UNLUCKY; 2]);
        assert_eq!(drops(&driver), [(DropReason::Failed, 2)]);
    }
}

#[test]
fn the_windows_that_a_skipped_record_has_closed_are_emitted_and_counted_once() {
    let mut driver = driver(|_, input| {
        let results = final_values(&input, Windows::tumbling(SECOND));
        _ = input.peek(|_, value| assert!(*value > 0));
        results
    });
    pipe(&mut driver, [12, UNLUCKY], 0);
    pipe(&mut driver, [-1, 1], 5000);

    assert_eq!(values(&mut driver, "out"), [12]);
    assert_eq!(values(&mut driver, "letters"), [-1, UNLUCKY]);
    assert_eq!(drops(&driver), [(DropReason::Failed, 1); 2]);
}

#[test]
fn a_punctuation_loses_only_what_fails() {
    let mut driver = driver(|_, input| input.process("report", &[], Reporter));
    for time in [1000, 2001, 3000] {
        pipe(&mut driver, [0], time);
    }
    assert_eq!(values(&mut driver, "out"), [1, 1000, 1, 3000]);
    assert_eq!(drops(&driver), [(DropReason::Failed, 3)]);
}

#[test]
fn a_tick_reaches_a_window_only_after_all_results_before_it() {
    let mut driver = driver(|_, input| {
        let windows = Windows::tumbling(SECOND);
        let first = input.group_by_key().windowed_by(windows).final_results().count("first").to_stream();
        let first = first.filter_async("check", Calls::new(4, 60 * SECOND), |_, _| async { Ok(true) });
        let second = first.group_by_key().windowed_by(windows).final_results().count("second");
        second.to_stream().map(|_: Windowed<_>, count| (0, count.unwrap()))
    });
    pipe(&mut driver, 0..1100, 0);
    driver.advance_wall_clock(5 * SECOND).unwrap();
    assert_eq!(values(&mut driver, "out"), [1; 1100]);
}

#[test]
fn a_record_whose_partners_have_expired_is_late() {
    let mut driver = driver(|builder, input| {
        input.join("join", &builder.stream::<i64, i64>("other"), JoinWindow::within(SECOND), |left, _| left)
    });
    for time in [1000, 9000] {
        driver.pipe("other", 1_i64, 1_i64, time).unwrap();
    }
    pipe(&mut driver, [1], 1000);
    pipe(&mut driver, [1], 8500);
    assert_eq!(values(&mut driver, "out"), [1]);
    assert_eq!(drops(&driver), [(DropReason::Late, 1)]);
}

#[test]
fn calls_use_tokio_and_keep_their_order() {
    let mut driver = driver(|_, input| {
        let delays = input.flat_map_values(|_, _| [9_i64, 5, 0, UNLUCKY, -1, 1]);
        delays.map_values_async("lookup", Calls::new(8, 60 * SECOND), |_, ms| async move {
            tokio::time::sleep(Duration::from_millis(ms.try_into().map_err(Error::record)?)).await;
            assert_ne!(ms, 0);
            Ok(ms)
        })
    });
    pipe(&mut driver, [0], 0);
    assert_eq!(values(&mut driver, "out"), [9, 5, 1]);
    assert_eq!(values(&mut driver, "letters"), [0, UNLUCKY, -1]);
}

#[test]
fn a_call_that_times_out_goes_to_the_handler() {
    let calls = Calls::new(1, Duration::from_millis(1));
    let mut driver = driver(|_, input| input.map_values_async("lookup", calls, |_, _| std::future::pending()));
    pipe(&mut driver, [7], 0);

    assert_eq!(drops(&driver), [(DropReason::TimedOut, 1)]);
    let error = driver.stats().last_skipped.unwrap();
    assert_eq!(error, "the record at offset 0 of in-0: call lookup has timed out after 1ms");
}

#[test]
fn a_call_to_an_unavailable_service_is_repeated_in_its_place() {
    let attempts = AtomicU32::new(0);
    let mut driver = driver(|_, input| {
        input.map_values_async("lookup", Calls::new(8, 60 * SECOND), move |_, value| {
            let is_down = attempts.fetch_add(1, Relaxed) == 0;
            async move { if is_down { Err(Error::new(ErrorKind::Unavailable, "no connection")) } else { Ok(value) } }
        })
    });
    pipe(&mut driver, [1, 2], 0);
    assert!(values(&mut driver, "out").is_empty());

    driver.advance_wall_clock(SECOND).unwrap();
    assert_eq!(values(&mut driver, "out"), [1, 2]);
}

#[test]
fn a_record_without_a_group_stops_an_aggregation_unless_it_is_skipped() {
    let aggregations: [fn(&Builder); 3] = [
        |builder| _ = builder.stream::<i64, i64>("in").group_by(|_, _| None::<i64>).count("counts"),
        |builder| {
            let grouped = builder.stream::<i64, i64>("in").group_by(|_, _| None::<i64>);
            _ = grouped.windowed_by(Windows::tumbling(SECOND)).count("counts");
        },
        |builder| _ = builder.table::<i64, i64>("in").group_by(|_, value| (None::<i64>, value)).count("counts"),
    ];

    for aggregation in aggregations {
        let builder = Builder::new();
        aggregation(&builder);
        check_null(builder, "offset 0 of in-0: its group is null", DropReason::NullKey);
    }
}

#[test]
fn a_record_without_a_value_stops_an_aggregation_or_a_join_unless_it_is_skipped() {
    type Values = Stream<i64, Option<i64>>;
    let operators: [fn(&Builder, &Values); 4] = [
        |_, values| _ = values.group_by_key().count("counts"),
        |builder, values| _ = values.join_table("join", &builder.table::<i64, i64>("rows"), |_, row| row),
        |builder, values| _ = values.left_join_table("join", &builder.table::<i64, i64>("rows"), |_, row| row),
        |builder, values| {
            let window = JoinWindow::between(SECOND, SECOND);
            _ = values.join("join", &builder.stream::<i64, i64>("other"), window, |_, other| other);
        },
    ];

    for operator in operators {
        let builder = Builder::new();
        operator(&builder, &builder.stream::<i64, i64>("in").map_values(|_, _| None::<i64>));
        check_null(builder, "its value is null", DropReason::NullValue);
    }
}

#[test]
fn a_row_without_a_key_stops_a_table_unless_it_is_skipped() {
    let builder = Builder::new();
    _ = builder.stream::<i64, i64>("in").map(|_, value| (None::<i64>, Some(value))).to_table("rows");
    check_null(builder, "a table's row has no key", DropReason::NullKey);
}

#[test]
fn a_row_without_a_key_stops_a_global_table_unless_it_is_skipped() {
    let builder = Builder::new();
    let rows = builder.global_table::<Option<i64>, i64>("rows");
    _ = builder.stream::<i64, i64>("in").join_global(&rows, |key, _| Some(*key), |_, row| row);
    let topology = builder.build().unwrap();

    for (handler, is_taken) in [("fail", false), ("skip", true)] {
        let mut driver = TestDriver::with_config(&topology, [("processing.exception.handler", handler)]).unwrap();
        assert_eq!(driver.pipe("rows", None::<i64>, 1_i64, 0).is_ok(), is_taken);
    }
}

#[track_caller]
fn check_null(builder: Builder, message: &str, reason: DropReason) {
    let topology = builder.build().unwrap();
    let error = TestDriver::new(&topology).unwrap().pipe("in", 1_i64, 1_i64, 0).unwrap_err();
    assert!(error.to_string().contains(message), "{error}");

    let mut driver = TestDriver::with_config(&topology, [("processing.exception.handler", "skip")]).unwrap();
    pipe(&mut driver, [1], 0);
    assert_eq!(drops(&driver), [(reason, 1)]);
}
