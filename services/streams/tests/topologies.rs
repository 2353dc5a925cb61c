//! What the comparison with Java cannot show: mistakes, errors, dropped records, idle time and descriptions.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use highwater_streams::{
    Builder, Config, Description, DropReason, Dropped, Error, ErrorKind, JoinWindow, Record, Streams, TestDriver,
    Topology, Windowed, Windows,
};

const SECOND: Duration = Duration::from_secs(1);

fn build(define: impl FnOnce(&Builder)) -> Result<Topology, Error> {
    let builder = Builder::new();
    define(&builder);
    builder.build()
}

fn counting(builder: &Builder, name: &str, windows: Windows) {
    builder.stream::<i64, i64>("in").group_by_key().windowed_by(windows).final_results().count(name).to("out");
}

fn counts(driver: &mut TestDriver) -> Vec<(i64, i64, i64)> {
    driver
        .read::<Windowed<i64>, i64>("out")
        .unwrap()
        .into_iter()
        .map(|it| (it.key.key, it.key.start, it.value))
        .collect()
}

#[test]
fn mistakes_are_named_when_the_topology_is_built() {
    fn check(expected: &str, define: impl FnOnce(&Builder)) {
        let error = build(define).unwrap_err();
        assert!(error.kind() == ErrorKind::Topology && error.to_string().contains(expected), "{error}");
    }
    check("reads no topic", |_| {});
    check("needs a name", |it| counting(it, "", Windows::tumbling(SECOND)));
    check("not \"../x\"", |it| counting(it, "../x", Windows::tumbling(SECOND)));
    check("the windows of w must advance", |it| counting(it, "w", Windows::tumbling(Duration::ZERO)));
    check("topic in is read twice", |it| {
        ["a", "b"].into_iter().for_each(|name| counting(it, name, Windows::sliding(SECOND)))
    });
    check("two stores are named t", |it| _ = it.table::<i64, i64>("t").materialize("t"));
    check("too many stores (60)", |it| {
        let grouped = it.stream::<i64, i64>("in").group_by_key();
        (0..60).for_each(|number| _ = grouped.count(&format!("count-{number}")));
    });
}

#[test]
fn topics_that_are_not_co_partitioned_are_named() {
    let topology = build(|it| {
        let [left, right] =
            [("a", 2), ("b", 3)].map(|(name, count)| it.stream::<i64, i64>(name).repartition(name, Some(count)));
        left.join("pairs", &right, JoinWindow::within(SECOND), |left, right| left + right).to("out");
    });
    let error = TestDriver::new(&topology.unwrap()).err().unwrap().to_string();
    assert!(error.contains("not co-partitioned (test-a-repartition has 2, test-b-repartition has 3)"), "{error}");
}

#[test]
fn a_description_is_printed_saved_and_compared() {
    let describe = |name, size| build(|it| counting(it, name, Windows::tumbling(size))).unwrap().describe();
    let saved: Description = serde_json::from_str(&serde_json::to_string(&describe("w", SECOND)).unwrap()).unwrap();
    let text = "sub-topology 0\n  0: source in -> 1\n  1: count w [w] -> 2\n  2: to_stream -> 3\n  3: sink out\nstore w: windows 1000/1000 ms\n";
    assert_eq!(saved.to_string(), text);
    assert!(saved.to_dot().contains("\"topic in\" -> 0\n"));
    assert_eq!(describe("w", SECOND).check_upgrade_from(&saved), Ok(()));
    assert!(
        describe("v", SECOND).check_upgrade_from(&saved).unwrap_err().to_string().contains("store w would be orphaned")
    );
    assert!(describe("w", 2 * SECOND).check_upgrade_from(&saved).unwrap_err().to_string().contains("needs a new name"));
}

/// Regression: such a record moved the join's clock and closed nothing, so the result came with the next restart.
#[test]
fn a_dropped_record_closes_the_windows_of_a_join() {
    let topology = build(|it| {
        let [left, right] = ["a", "b"].map(|name| it.stream::<i64, Option<i64>>(name));
        left.left_join("pairs", &right, JoinWindow::within(SECOND), |left, _| left).to("out");
    });
    let mut driver = TestDriver::with_config(&topology.unwrap(), [("processing.exception.handler", "skip")]).unwrap();
    driver.pipe("a", 1_i64, Some(7_i64), 0).unwrap();
    driver.pipe("b", 2_i64, None::<i64>, 5_000).unwrap();
    assert_eq!(driver.read::<i64, i64>("out").unwrap(), [Record::new(1, 7, 0)]);
}

#[test]
fn a_skipped_record_leaves_no_state_and_no_output() {
    let topology = build(|it| {
        let sums = it.stream::<i64, i64>("in").group_by_key().reduce("sums", |sum, value| sum + value);
        sums.to("sums");
        sums.map_values(|_, sum| 60 / sum).to("shares");
    });
    let topology = topology.unwrap();
    let keys = [("processing.exception.handler", "dead-letter"), ("errors.dead.letter.queue.topic.name", "letters")];
    let mut driver = TestDriver::with_config(&topology, keys).unwrap();
    [2_i64, -2, 1].into_iter().for_each(|value| driver.pipe("in", 7_i64, value, 0).unwrap());
    let mut values = |topic| driver.read::<i64, i64>(topic).unwrap().into_iter().map(|it| it.value).collect::<Vec<_>>();
    assert_eq!([values("sums"), values("shares"), values("letters")], [vec![2, 3], vec![30, 20], vec![-2]]);
    let error = TestDriver::new(&topology).unwrap().pipe("in", 7_i64, 0_i64, 0).unwrap_err().to_string();
    assert_eq!(error, "the record at offset 0 of in-0: an operator has panicked: attempt to divide by zero");
}

#[test]
fn dropped_records_are_a_stream_with_their_reasons() {
    let topology = build(|it| {
        counting(it, "w", Windows::tumbling(SECOND));
        it.dropped().to("dropped");
    });
    let mut driver =
        TestDriver::with_config(&topology.unwrap(), [("deserialization.exception.handler", "skip")]).unwrap();
    [5000, 0, -5, i64::MAX, 6000].into_iter().for_each(|time| driver.pipe("in", 1_i64, 1_i64, time).unwrap());
    driver.pipe("in", 1_i64, "text".to_owned(), 6000).unwrap();
    let found: Vec<_> = driver
        .read::<(), Dropped>("dropped")
        .unwrap()
        .into_iter()
        .map(|it| (it.value.offset, it.value.reason))
        .collect();
    assert_eq!(
        found,
        [(1, DropReason::Late), (2, DropReason::Unreadable), (3, DropReason::Unreadable), (5, DropReason::Unreadable)]
    );
    assert_eq!(counts(&mut driver), [(1, 5000, 1)]);
}

#[test]
fn more_windows_close_at_once_than_one_step_takes() {
    let mut driver = TestDriver::new(&build(|it| counting(it, "w", Windows::tumbling(SECOND))).unwrap()).unwrap();
    (0..2500_i64).for_each(|key| driver.pipe("in", key, key, 0).unwrap());
    driver.pipe("in", 0_i64, 0_i64, 1000).unwrap();
    assert_eq!(counts(&mut driver), (0..2500).map(|key| (key, 0, 1)).collect::<Vec<_>>());
    assert_eq!(driver.windows::<i64, i64>("w", &0).unwrap(), [(Windowed { key: 0, start: 1000 }, 1)]);
}

#[test]
fn idle_time_closes_a_window_and_a_replay_agrees() {
    let topology = build(|it| {
        it.advance_time_when_idle(SECOND);
        counting(it, "w", Windows::tumbling(2 * SECOND));
    });
    let topology = topology.unwrap();
    let mut live = TestDriver::new(&topology).unwrap();
    live.pipe("in", 1_i64, 1_i64, 100).unwrap();
    live.advance_wall_clock(SECOND).unwrap();
    live.pipe("in", 1_i64, 1_i64, 200).unwrap();
    live.advance_wall_clock(2 * SECOND).unwrap();
    live.pipe("in", 1_i64, 1_i64, 300).unwrap();
    live.advance_wall_clock(9 * SECOND).unwrap();
    assert_eq!(counts(&mut live), [(1, 0, 2)]);

    let (mut replay, ticks) = (TestDriver::new(&topology).unwrap(), live.read::<(), String>("test-w-ticks").unwrap());
    assert_eq!(ticks.len(), 2, "there are no ticks without an open window");
    let raw = |value: Vec<u8>, timestamp| highwater_streams_engine::RawRecord {
        key: Some(1_i64.to_be_bytes().to_vec().into()),
        value: Some(value.into()),
        timestamp,
        ..Default::default()
    };
    ticks
        .into_iter()
        .for_each(|tick| _ = replay.append("test-w-ticks", None, raw(tick.value.into_bytes(), 0)).unwrap());
    [100, 200, 300].into_iter().for_each(|time| _ = replay.append("in", None, raw(vec![0; 8], time)).unwrap());
    replay.run().unwrap();
    assert_eq!(counts(&mut replay), [(1, 0, 2)]);
}

#[test]
fn a_bad_configuration_is_named_before_anything_starts() {
    let (topology, folder) =
        (build(|it| counting(it, "w", Windows::tumbling(SECOND))).unwrap(), tempfile::tempdir().unwrap());
    for (key, value, expected) in [
        ("application.id", "../up", "application.id must have"),
        ("bootstrap.servers", "", "bootstrap.servers is required"),
        ("state.memory.bytes", "64m", "state.memory.bytes: must be a whole number of bytes"),
        ("errors.dead.letter.queue.topic.name", "dead letters", "is no valid name for a topic"),
        ("application.server", "0.0.0.0:0", "own address"),
        ("application.server", "192.0.2.1:0", "needs application.server.secret"),
    ] {
        let config = Config::new("127.0.0.1:1")
            .set("application.id", "a")
            .set("state.dir", folder.path().display())
            .set(key, value);
        let error = Streams::start(&topology, &config).err().unwrap();
        assert!(error.kind() == ErrorKind::Config && error.to_string().contains(expected), "{error}");
    }
}
