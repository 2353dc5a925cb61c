//! Timestamps as real producers have them.

use super::*;

/// Writes the final counts of the topic "in" to "out". The values 5,000 to 5,999 are filtered.
fn final_counts(builder: &Builder, is_repartitioned: bool) {
    let mut stream = builder.stream::<String, i64>("in").filter(|_, time| time / 1_000 != 5);
    if is_repartitioned {
        stream = stream.repartition("all", Some(1));
    }
    stream.group_by_key().windowed_by(Windows::tumbling(WINDOW)).final_results().count("counts").to("out");
}

#[test]
fn a_record_that_is_ahead_or_filtered_closes_no_window() {
    for (outlier, is_repartitioned) in [(AHEAD, false), (AHEAD, true), (5_000, false), (5_000, true)] {
        let mut app = Application::new(|builder| final_counts(builder, is_repartitioned));
        app.write("in", 0, &[1, outlier, outlier]);
        assert_eq!(app.pause(), NOTHING);

        app.write("in", 0, &[2]);
        app.write("in", is_repartitioned.into(), &[3, 10]);
        assert_eq!(app.pause(), [3]);
    }
}

#[test]
fn a_record_that_is_ahead_is_ordered_with_its_successor() {
    let mut app = gathering();
    app.write("in", 0, &[10, AHEAD]);
    app.write("in", 1, &[20, 40, 60]);
    assert_eq!(app.run(&[FAST, SLOW, READER]), [10], "the next record of the first partition may be early");

    app.write("in", 0, &[AHEAD, 30, 50]);
    assert_eq!(app.run(&[FAST]), NOTHING);
    app.start(READER);
    assert_eq!(app.run(&[READER]), [20, AHEAD, AHEAD, 30, 40, 50]);
}

#[test]
fn the_inputs_of_one_task_are_ordered_alike() {
    let mut app = Application::new(|builder| builder.stream::<String, i64>("a").merge(&builder.stream("b")).to("out"));
    app.write("a", 0, &[10, AHEAD, 30, AHEAD + 2]);
    app.write("b", 0, &[20, 40, AHEAD + 1, AHEAD + 3]);
    assert_eq!(app.run(&[FAST]), [10, 20, AHEAD, 30, 40, AHEAD + 1, AHEAD + 2, AHEAD + 3]);
}

#[test]
fn a_partition_whose_records_stay_ahead_follows_the_wall_clock() {
    for is_repartitioned in [false, true] {
        let mut app = Application::new(|builder| final_counts(builder, is_repartitioned));
        app.write("in", 0, &[1, AHEAD, AHEAD, AHEAD + 10]);
        assert_eq!([app.pause(), app.pause(), app.pause()].concat(), [1]);

        app.now.wall = WallMs(2 * AHEAD);
        assert_eq!(app.pause(), [2]);
    }
}

#[test]
fn a_burst_of_filtered_records_closes_a_window_only_if_it_continues_the_time_of_its_partition() {
    for (start, expected) in [(4_990, &[1][..]), (1, &[])] {
        let mut app = Application::new(|builder| final_counts(builder, true));
        app.write("in", 0, &[start, 5_000, 5_010, 5_020, 5_030, 5_040]);
        assert_eq!(app.pause(), expected);
    }
}

#[test]
fn a_slow_clock_among_filtered_records_holds_nobody_back() {
    let mut app = Application::new(|builder| gather(&builder.stream("in").filter(|_, time: &i64| time % 2 == 0)));
    app.write("in", 0, &[100]);
    let mut passed = Vec::new();
    for step in 0..4 {
        app.write("in", 1, &[101 + 2 * step, 1 + 2 * step]);
        app.wait(IDLE / 2);
        passed.extend(app.run(&[FAST, SLOW, READER]));
    }
    assert_eq!(passed, [100]);
}

#[test]
fn a_delay_covers_a_paused_producer_and_ends_when_the_sources_are_quiet() {
    for is_repartitioned in [false, true] {
        let mut app = Application::with_delay(5_000, |builder| final_counts(builder, is_repartitioned));
        app.write("in", 0, &[10_000, 14_000]);
        assert_eq!(app.pause(), NOTHING);

        app.write("in", 0, &[10_001, 15_010]);
        assert_eq!(app.pause(), [2]);
        assert_eq!([app.pause(), app.pause()].concat(), [1]);
    }
}

#[test]
fn a_lookup_waits_only_for_the_windows_that_have_ended() {
    let mut app = Application::new(|builder| {
        let windows = builder.stream::<String, i64>("in").group_by_key().windowed_by(Windows::tumbling(WINDOW));
        let counts = windows.final_results().count("counts").to_stream().select_key(|window, _| window.key.clone());
        let last = counts.to_table("last");
        builder
            .stream::<String, i64>("live")
            .repartition("live", None)
            .join_table("", &last, |_, count| count)
            .to("out");
    });
    app.write("in", 0, &[1, 2, 11]);
    app.write("live", 0, &[15, 20]);
    assert_eq!(app.pause(), [2]);

    app.write("in", 0, &[20]);
    assert_eq!(app.pause(), [1]);
}

#[test]
fn an_update_that_a_lookup_has_overtaken_is_late() {
    for (lookup_time, expected) in [(500, None), (2_000, Some(&1)), (20_000, None)] {
        let mut app = Application::new(|builder| {
            let table = builder.table::<String, i64>("table");
            builder.stream::<String, i64>("in").join_table("join", &table, |_, version| version).to("out");
        });
        app.write("table", 0, &[10_000, 1_000]);
        app.write("in", 0, &[lookup_time]);
        app.pause();
        assert_eq!(app.tasks[&FAST].0.deviations.dropped_by_reason().get(&crate::DropReason::Late), expected);
    }
}

/// Writes the partner of each record in "left" to "out", or else -1.
fn partners(window: JoinWindow) -> Application {
    Application::new(|builder| {
        let [left, right] = ["left", "right"].map(|topic| builder.stream::<String, i64>(topic));
        left.left_join("join", &right, window, |_, partner| partner.unwrap_or(-1)).to("out");
    })
}

#[test]
fn the_partner_of_a_record_that_was_emitted_as_unmatched_counts_as_late() {
    let mut app = partners(JoinWindow::within(WINDOW));
    app.write("left", 0, &[100, 117]);
    assert_eq!(app.pause(), [-1]);

    app.write("right", 0, &[109]);
    app.pause();
    assert_eq!(app.tasks[&FAST].0.deviations.dropped_by_reason(), [(crate::DropReason::Late, 1)].into());
}

#[test]
fn a_partner_on_the_bound_of_a_one_sided_window_is_joined() {
    let mut app = partners(JoinWindow::between(Duration::ZERO, WINDOW));
    app.write("left", 0, &[100, 110]);
    app.pause();
    app.write("right", 0, &[110]);
    assert_eq!(app.pause(), [110, 110]);
}
