use serde_json::json;

use crate::fixture::Fixture;
use crate::{QueryState, Venue};

const SOURCE: &str = "CREATE STREAM s (k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);";
const SUMS: &str = "CREATE TABLE t AS SELECT k, SUM(100 / n) total FROM s GROUP BY k;";
const UNREADABLE: &str = r#"{"k":"a","n":2.5}"#;
const FAILING: &str = r#"{"k":"a","n":0}"#;

/// Runs a script after a stream has got a bad record between two good ones.
fn with_bad_record(bad: &str, script: &str) -> Fixture {
    let mut fixture = Fixture::default();
    fixture.run(SOURCE);
    fixture.produce_values("S", [r#"{"k":"a","n":10}"#, bad, r#"{"k":"a","n":20}"#]);
    fixture.run(script);
    fixture
}

fn shown(fixture: &mut Fixture) -> serde_json::Value {
    fixture.run("SHOW QUERIES;")["queries"][0].clone()
}

fn follow_advice(fixture: &mut Fixture) {
    let query = shown(fixture);
    let statement = query["continueWith"].as_str().unwrap();
    assert!(query["problems"][0].as_str().unwrap().contains(statement), "{query}");
    fixture.run(statement);
}

#[track_caller]
fn check_only_letter(fixture: &mut Fixture, value: &str) {
    let topic = shown(fixture)["deadLetterTopic"].as_str().unwrap().to_owned();
    let letters = fixture.rows(&format!("PRINT '{topic}' FROM BEGINNING;"));
    assert!(letters.len() == 1 && letters[0].ends_with(value), "{letters:?}");
}

#[test]
fn a_query_stops_before_a_bad_record_and_its_advice_skips_only_that() {
    for bad in [UNREADABLE, FAILING] {
        let mut fixture = with_bad_record(bad, SUMS);
        let query = shown(&mut fixture);
        assert_eq!(query["state"], "ERROR");
        assert_eq!(query["stoppedAt"], json!({"topic": "S", "partition": 0, "offset": 1}));
        assert_eq!(fixture.rows("SELECT total FROM t;"), ["10"]);

        follow_advice(&mut fixture);
        assert_eq!(shown(&mut fixture)["state"], "RUNNING");
        assert_eq!(fixture.rows("SELECT total FROM t;"), ["15"]);
        check_only_letter(&mut fixture, bad);

        fixture.produce_values("S", [bad]);
        assert_eq!(shown(&mut fixture)["stoppedAt"]["offset"], 3);
    }
}

#[test]
fn a_dead_letter_has_the_whole_record_of_the_source() {
    for bad in [UNREADABLE, FAILING] {
        let mut fixture = with_bad_record(bad, SUMS);
        assert!(shown(&mut fixture)["deadLetterTopic"].is_null());

        fixture.run("ALTER QUERY CTAS_T_2 ON ERROR DEAD LETTER;");
        assert_eq!(fixture.rows("SELECT total FROM t;"), ["15"]);
        check_only_letter(&mut fixture, bad);
    }
}

#[test]
fn each_key_skips_only_its_own_errors() {
    let oversized = format!(r#"{{"k":"{}","n":1}}"#, "x".repeat(1 << 20));
    for (key, value, skipped) in [
        ("highwater.on.error", "skip", [true, true, true]),
        ("highwater.on.error", "stop", [false, false, false]),
        ("ksql.fail.on.deserialization.error", "false", [true, false, false]),
        ("ksql.fail.on.production.error", "false", [false, false, true]),
    ] {
        for (bad, is_skipped) in [UNREADABLE, FAILING, &oversized].into_iter().zip(skipped) {
            let script = format!("SET '{key}' = '{value}'; CREATE STREAM t AS SELECT k, 100 / n share FROM s;");
            let mut fixture = with_bad_record(bad, &script);
            let expected: &[&str] = if is_skipped { &["10", "5"] } else { &["10"] };
            assert_eq!(fixture.rows("SELECT share FROM t;"), expected, "{key} for {bad:.20}");
        }
    }
}

#[test]
fn a_replacement_that_takes_the_record_continues_the_query() {
    let mut fixture = with_bad_record(FAILING, "CREATE STREAM t AS SELECT 100 / n share FROM s;");
    fixture.run("CREATE OR REPLACE STREAM t AS SELECT 100 / NULLIF(n, 0) share FROM s;");
    assert_eq!(fixture.rows("SELECT share FROM t;"), ["10", "null", "5"]);
}

#[test]
fn a_queries_file_can_skip_a_record() {
    let mut fixture = Fixture::at(Venue::QueriesFile);
    fixture.run(&format!("{SOURCE} {SUMS} ALTER QUERY CTAS_T SKIP RECORD 'S' PARTITION 0 OFFSET 0;"));
    fixture.produce_values("S", [UNREADABLE, r#"{"k":"a","n":10}"#]);
    assert_eq!(fixture.rows("SELECT total FROM t;"), ["10"]);

    let error = fixture.try_rows("ALTER QUERY CTAS_T SKIP RECORD 's' PARTITION 0 OFFSET 0;").unwrap_err();
    assert!(error.contains("does not read the topic s"), "{error}");
}

#[test]
fn a_final_result_that_fails_is_not_blamed_on_the_record_that_closes_its_window() {
    let mut fixture = Fixture::default();
    fixture.run(SOURCE);
    fixture.run(
        "CREATE TABLE t AS SELECT k, 100 / SUM(n) share FROM s WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS)
           GROUP BY k EMIT FINAL;
         INSERT INTO s (ROWTIME, k, n) VALUES (0, 'a', 0), (0, 'b', 10), (5000, 'b', 20), (9000, 'b', 1);",
    );
    assert!(shown(&mut fixture)["stoppedAt"].is_null());

    follow_advice(&mut fixture);
    assert_eq!(fixture.rows("SELECT k, share FROM t;"), ["b|10", "b|5"]);
}

#[test]
fn a_skipped_update_of_a_table_leaves_its_previous_row_in_an_aggregate() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE TABLE r (id INT PRIMARY KEY, k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE TABLE t AS SELECT k, SUM(100 / n) total FROM r GROUP BY k;
         INSERT INTO r VALUES (1, 'a', 10), (1, 'a', 0), (1, 'a', 20);",
    );
    follow_advice(&mut fixture);
    assert_eq!(fixture.status_of("T").state, QueryState::Running);
    assert_eq!(fixture.rows("SELECT total FROM t;"), ["5"]);
}

#[test]
fn a_record_stays_in_its_group_if_an_expression_over_the_aggregates_is_skipped() {
    for rest in [
        "GROUP BY k",
        "GROUP BY k HAVING 100 / SUM(n) > 0",
        "WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k",
        "WINDOW SESSION (1 SECOND) GROUP BY k",
    ] {
        let mut fixture = Fixture::default();
        fixture.run(&format!(
            "{SOURCE} CREATE TABLE t AS SELECT k, COUNT(*) c, 100 / SUM(n) share FROM s {rest};
             INSERT INTO s (ROWTIME, k, n) VALUES (0, 'a', 10), (0, 'a', -10);"
        ));
        follow_advice(&mut fixture);
        assert!(fixture.rows("SELECT c FROM t;").is_empty(), "{rest}");
        assert!(fixture.rows("SELECT c FROM t WHERE k = 'a';").is_empty(), "{rest}");

        fixture.run("INSERT INTO s (ROWTIME, k, n) VALUES (0, 'a', 20);");
        assert_eq!(fixture.rows("SELECT c, share FROM t;"), ["3|5"], "{rest}");
    }
}

#[test]
fn a_row_leaves_its_group_if_an_expression_over_the_aggregates_is_skipped() {
    let shares = "SELECT k, 100 / SUM(n) share FROM r GROUP BY k";
    let nested = format!("SELECT k, COUNT(*) * SUM(share) share FROM ({shares}) shares GROUP BY k");
    let failing_argument =
        "SELECT k, SUM(100 / total) share FROM (SELECT k, SUM(n) total FROM r GROUP BY k) sums GROUP BY k";
    for select in [shares, &nested, failing_argument] {
        let mut fixture = Fixture::default();
        fixture.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE TABLE t AS {select};
             INSERT INTO r VALUES (1, 'a', 10), (2, 'a', 0), (1, 'b', 50), (3, 'a', 20);"
        ));
        follow_advice(&mut fixture);
        assert_eq!(fixture.rows("SELECT k, share FROM t ORDER BY k;"), ["a|5", "b|2"], "{select}");
    }
}

#[test]
fn a_sum_of_a_table_is_right_again_after_its_overflow_was_skipped() {
    for (ty, large) in [("BIGINT", i64::MAX.to_string()), ("DECIMAL(38, 0)", "9".repeat(38))] {
        let mut fixture = Fixture::default();
        let large = format!("CAST('{large}' AS {ty})");
        fixture.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, k STRING, n {ty}) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE TABLE t AS SELECT k, COUNT(*) c, SUM(n) total FROM r GROUP BY k;
             INSERT INTO r VALUES (1, 'a', 10), (2, 'a', 5), (2, 'a', {large}), (3, 'a', {large});"
        ));
        for _ in 0..2 {
            follow_advice(&mut fixture);
            assert!(fixture.rows("SELECT total FROM t;").is_empty(), "{ty}");
        }

        fixture.run("INSERT INTO r VALUES (2, 'a', 1), (3, 'a', 2);");
        follow_advice(&mut fixture);
        assert_eq!(fixture.rows("SELECT c, total FROM t;"), ["3|13"], "{ty}");
    }
}

#[test]
fn plain_and_push_queries_fail_unless_the_session_skips() {
    for (bad, query) in [
        (UNREADABLE, "SELECT 100 / n FROM s;"),
        (UNREADABLE, "SELECT 100 / n FROM s EMIT CHANGES;"),
        (FAILING, "SELECT 100 / n FROM s EMIT CHANGES;"),
    ] {
        let mut fixture = with_bad_record(bad, "SET 'highwater.on.error' = 'dead-letter';");
        let error = fixture.try_rows(query).unwrap_err();
        assert!(error.contains("offset 1 of S-0"), "{error}");

        fixture.run(&error[error.find("SET").unwrap()..]);
        assert_eq!(fixture.rows(query), ["10", "5"]);
    }
}

#[test]
fn a_row_of_a_table_without_a_key_fails_every_query() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE TABLE r (k STRING PRIMARY KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE TABLE t AS SELECT n, COUNT(*) c FROM r GROUP BY n;",
    );
    let row = Some(br#"{"n":7}"#.as_slice());
    for (key, value) in [(None, None), (None, row), (Some("a"), row)] {
        fixture.produce("R", 0, key, value);
    }

    assert_eq!(shown(&mut fixture)["stoppedAt"], json!({"topic": "R", "partition": 0, "offset": 1}));
    follow_advice(&mut fixture);
    assert_eq!(fixture.rows("SELECT c FROM t;"), ["1"]);

    for query in ["SELECT k FROM r;", "SELECT k FROM r WHERE n > 0 EMIT CHANGES;"] {
        fixture.run("SET 'highwater.on.error' = 'stop';");
        let error = fixture.try_rows(query).unwrap_err();
        assert!(error.contains("offset 1 of R-0: the key: it is NULL"), "{error}");

        fixture.run("SET 'highwater.on.error' = 'skip';");
        assert_eq!(fixture.rows(query), ["a"]);
    }
}

#[test]
fn a_record_without_a_value_is_no_row_of_a_stream() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE STREAM s (k STRING KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE STREAM other (k STRING KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE TABLE counts AS SELECT k, COUNT(*) c FROM s GROUP BY k;
         CREATE STREAM found AS SELECT s.k, c FROM s LEFT JOIN counts ON s.k = counts.k;
         CREATE STREAM pairs AS SELECT s.k, s.n FROM s LEFT JOIN other WITHIN 1 SECOND ON s.k = other.k;",
    );
    fixture.produce("S", 0, Some("a"), None);

    for sink in ["COUNTS", "FOUND", "PAIRS"] {
        assert!(!fixture.has_stopped(sink), "{sink}");
        assert!(fixture.rows(&format!("SELECT * FROM {sink};")).is_empty(), "{sink}");
    }
}

#[test]
fn a_push_query_shows_the_rows_before_an_unreadable_record() {
    assert_eq!(with_bad_record(UNREADABLE, SUMS).rows("SELECT n FROM s EMIT CHANGES LIMIT 1;"), ["10"]);
}

#[test]
fn the_null_tests_of_the_planner_hide_no_failed_conversion() {
    let join = "SELECT * FROM s FULL JOIN other WITHIN 1 SECOND ON CAST(s.k AS INT) = other.id";
    for (kind, select) in [("TABLE", "SELECT n, TOPK(CAST(k AS INT), n, 2) top FROM s GROUP BY n"), ("STREAM", join)] {
        let mut fixture = Fixture::default();
        fixture.run(&format!(
            "{SOURCE} CREATE STREAM other (id INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE {kind} t AS {select};
             INSERT INTO s VALUES ('7', 1), (NULL, 1);"
        ));
        assert!(!fixture.has_stopped("T"), "{select}");

        fixture.run("INSERT INTO s VALUES ('seven', 1);");
        assert!(fixture.has_stopped("T"), "{select}");
        let error = fixture.try_rows(&format!("{select};")).unwrap_err();
        assert!(error.contains("'seven' is not a value of INTEGER"), "{error}");
    }
}
