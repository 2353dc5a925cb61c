use serde_json::json;

use crate::fixture::Fixture;
use crate::{ON_ERROR, Platform as _, QueryStatus, Session, Settings, Venue};

fn with_stream() -> Fixture {
    let mut fixture = Fixture::default();
    fixture.run("CREATE STREAM s (k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    fixture.run("INSERT INTO s (ROWTIME, k, n) VALUES (5000, 'a', 1);");
    fixture
}

#[test]
fn a_sink_with_the_records_of_another_query_gets_a_warning() {
    let steps = [
        ("CREATE TABLE t AS SELECT k, SUM(n) n FROM s GROUP BY k;", 0),
        ("CREATE OR REPLACE TABLE t AS SELECT k, SUM(n) n FROM s GROUP BY k;", 0),
        ("DROP TABLE t; CREATE STREAM t AS SELECT * FROM s;", 1),
        ("CREATE OR REPLACE STREAM t AS SELECT * FROM s WHERE n > 0;", 0),
        ("TERMINATE ALL; CREATE OR REPLACE STREAM t AS SELECT * FROM s;", 1),
        ("DROP STREAM t DELETE TOPIC; CREATE STREAM t AS SELECT * FROM s;", 0),
    ];
    let mut fixture = with_stream();
    for (script, warnings) in steps {
        assert_eq!(fixture.run(script)["warnings"].as_array().unwrap().len(), warnings, "{script}");
    }
}

#[test]
fn a_table_is_replaced_only_if_it_keeps_one_definition_or_the_user_accepts_two() {
    let define = |sum| format!("CREATE OR REPLACE TABLE t AS SELECT k, {sum} n FROM s GROUP BY k;");
    let mut fixture = Fixture::default();
    fixture.run("CREATE STREAM s (k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    fixture.run(&(define("2 * SUM(n)") + &define("SUM(n)")));
    fixture.run("INSERT INTO s VALUES ('a', 1); ALTER STREAM s ADD COLUMN m INT;");
    fixture.run(&define("SUM(n)"));

    let error = fixture.try_rows(&define("-SUM(n)")).unwrap_err();
    fixture.run(&error[error.find("DROP").unwrap()..=error.find(';').unwrap()]);
    fixture.run(&define("-SUM(n)"));
    assert_eq!(fixture.rows("SELECT * FROM t;"), ["a|-1"]);

    fixture.run(&error[error.find("SET").unwrap()..error.find('\n').unwrap()]);
    fixture.run(&(define("SUM(n)") + "INSERT INTO s (k, n) VALUES ('b', 1);"));
    assert_eq!(fixture.rows("SELECT * FROM t;"), ["a|-1", "b|1"]);
}

#[test]
fn the_topic_of_an_ended_query_takes_another_definition_only_if_the_user_accepts_two() {
    let define = |sum| format!("CREATE OR REPLACE TABLE t AS SELECT k, {sum} n FROM s GROUP BY k;");
    for (end, advice) in [("DROP TABLE t;", "topic delete T`"), ("TERMINATE ALL;", "DELETE TOPIC;")] {
        let mut fixture = with_stream();
        for _ in 0..3 {
            fixture.run(&define("SUM(n)"));
            assert_eq!(fixture.rows("SELECT * FROM t;"), ["a|1"]);
            fixture.run(end);
        }

        let error = fixture.try_rows(&define("-SUM(n)")).unwrap_err();
        assert!(error.contains("two definitions") && error.contains(advice), "{error}");

        fixture.run(&(define("SUM(n)") + "DROP TABLE t DELETE TOPIC;" + &define("-SUM(n)")));
        assert_eq!(fixture.rows("SELECT * FROM t;"), ["a|-1"]);

        fixture.run(end);
        fixture.run(&error[error.find("SET").unwrap()..error.find('\n').unwrap()]);
        fixture.run(&define("2 * SUM(n)"));
        assert_eq!(fixture.rows("SELECT * FROM t;"), ["a|2"]);
    }
}

#[test]
fn a_replacement_keeps_the_handling_of_errors_unless_its_session_sets_one() {
    let create = "CREATE OR REPLACE STREAM copy AS SELECT * FROM s;";
    for of_server in ["", "skip"] {
        let mut fixture = with_stream();
        let properties = [(ON_ERROR.to_owned(), of_server.to_owned())].into();
        fixture.session = Session::new(Settings { venue: Venue::Interactive, properties, ..Settings::default() });
        fixture.run(create);
        assert_eq!(fixture.query_of("COPY").properties.get(ON_ERROR), None, "the server's key can change");

        let id = fixture.query_of("COPY").id;
        fixture.run(&format!("ALTER QUERY {id} ON ERROR DEAD LETTER; {create}"));
        assert_eq!(fixture.query_of("COPY").properties[ON_ERROR], "dead-letter");

        fixture.run(&format!("SET '{ON_ERROR}' = 'stop'; {create}"));
        assert_eq!(fixture.query_of("COPY").properties[ON_ERROR], "stop");
    }
}

#[test]
fn a_queries_file_commits_the_definition_of_a_table_unless_the_user_accepts_two() {
    let hash = |settings: &str, sum: &str| {
        let mut fixture = Fixture::at(Venue::QueriesFile);
        fixture.run("CREATE STREAM s (k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
        fixture.run(&format!("{settings} CREATE TABLE t AS SELECT k, {sum} n FROM s GROUP BY k;"));
        let query = fixture.query_of("T");
        query.result_hash(&query.plan().unwrap())
    };
    assert_eq!(hash("", "SUM(n)"), hash("", "sum( n )"));
    assert_ne!(hash("", "SUM(n)"), hash("", "-SUM(n)"));
    assert_eq!(hash("SET 'highwater.replace.keep.rows' = 'true';", "SUM(n)"), None);
}

#[test]
fn the_hash_of_a_table_covers_its_topic_its_formats_and_the_time_of_its_source() {
    let hash = |time: &str, sink: &str| {
        let mut fixture = Fixture::at(Venue::QueriesFile);
        let with = format!("VALUE_FORMAT='JSON', PARTITIONS=1, TIMESTAMP='{time}'");
        fixture.run(&format!("CREATE STREAM s (k STRING KEY, a BIGINT, b BIGINT) WITH ({with});"));
        let select = "SELECT k, SUM(a + b) n FROM s WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY k";
        fixture.run(&format!("CREATE TABLE t WITH ({sink}) AS {select};"));
        fixture.query_of("T").plan().unwrap().result_hash().unwrap()
    };

    let original = hash("a", "PARTITIONS=1");
    assert_eq!(original, hash("a", "KAFKA_TOPIC='T', KEY_FORMAT='KAFKA'"));
    assert_ne!(original, hash("b", "PARTITIONS=1"));
    for sink in ["KAFKA_TOPIC='other'", "KEY_FORMAT='JSON'", "VALUE_FORMAT='AVRO'", "WRAP_SINGLE_VALUE=false"] {
        assert_ne!(original, hash("a", sink), "{sink}");
    }
}

/// The stored rows had the times of one column, and were joined with rows that had those of the other.
#[test]
fn a_stream_whose_state_has_event_times_keeps_the_time_of_its_source() {
    let declare = |time: &str| {
        let with = format!("VALUE_FORMAT='JSON', PARTITIONS=1, TIMESTAMP='{time}'");
        format!("CREATE OR REPLACE STREAM s (k STRING KEY, a BIGINT, b BIGINT) WITH ({with});")
    };

    for (select, has_times) in [
        ("x.k, x.a, y.b FROM s x JOIN s y WITHIN 1 HOUR ON x.k = y.k", true),
        ("k, b, SUM(a) OVER (PARTITION BY k ORDER BY ROWTIME RANGE 1 HOUR PRECEDING) n FROM s", true),
        ("k, a, b FROM s", false),
    ] {
        let create = format!("CREATE OR REPLACE STREAM t AS SELECT {select};");
        let mut fixture = Fixture::default();
        fixture.run(&format!("{} {create} {create} {}", declare("a"), declare("b")));
        let error = fixture.try_rows(&create).err().unwrap_or_default();
        assert_eq!(error.contains("the event time of S from a"), has_times, "{select}: {error}");

        let committed_hash = |time: &str| {
            let mut fixture = Fixture::at(Venue::QueriesFile);
            fixture.run(&format!("{} {create}", declare(time)));
            let query = fixture.query_of("T");
            query.result_hash(&query.plan().unwrap())
        };
        assert_eq!(committed_hash("a") != committed_hash("b"), has_times, "{select}");
    }
}

#[test]
fn a_removed_key_fails_the_statement_that_sets_it() {
    let error = Fixture::default().try_rows("SET 'highwater.drop.deletes.subjects' = 'false';").unwrap_err();
    assert!(error.contains("highwater.drop.deletes.subjects no longer exists"), "{error}");
}

#[test]
fn a_query_that_may_not_take_old_rows_out_gets_a_warning() {
    let mut fixture = Fixture::default();
    fixture.run("CREATE TABLE r (id INT PRIMARY KEY, g INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    for (least, expected) in [("UNIX_DATE()", "differs each time"), ("5", "filtered differently")] {
        let script = format!("CREATE OR REPLACE TABLE t AS SELECT g, COUNT(*) FROM r WHERE g > {least} GROUP BY g;");
        assert!(fixture.run(&script)["warnings"].to_string().contains(expected), "{script}");
    }
}

#[test]
fn subjects_are_deleted_only_with_their_topic() {
    for (statement, remains) in [("DROP STREAM t;", true), ("DROP STREAM t DELETE TOPIC;", false)] {
        let mut fixture = with_stream();
        fixture.run("CREATE STREAM t WITH (FORMAT='AVRO') AS SELECT * FROM s PARTITION BY k;");
        fixture.run(statement);
        for subject in ["T-key", "T-value"] {
            assert_eq!(fixture.sandbox.services().registry.latest(subject).unwrap().is_some(), remains);
        }
    }
}

#[test]
fn every_dropped_record_is_shown_and_logged() {
    let mut fixture = with_stream();
    fixture.run("SET 'highwater.on.error' = 'skip';");
    fixture.run("CREATE TABLE t AS SELECT k, SUM(n) FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL;");
    fixture.run("INSERT INTO s (ROWTIME, k) VALUES (0, 'late'), (5000, NULL), (5000, LPAD('', 2000000, 'large'));");
    fixture.produce("S", 0, None, None);
    fixture.produce("S", 0, None, Some(b"{"));

    let shown = fixture.run("SHOW QUERIES;");
    for reason in ["late", "null_value", "unreadable", "failed"] {
        assert_eq!(shown["queries"][0]["droppedRecords"][reason], json!(1), "{reason}");
    }
    assert!(shown["warnings"][0]["message"].as_str().unwrap().contains("late 1, null value 1"));

    let logged = fixture.rows("SELECT * FROM KSQL_PROCESSING_LOG;");
    assert!(logged.len() == 4 && logged[1].contains("max.record.bytes"), "{logged:?}");
}

#[test]
fn a_stall_on_any_thread_is_a_warning() {
    let mut status = QueryStatus::default();
    status.add(QueryStatus { stalled: Some("no commit".to_owned()), ..QueryStatus::default() });
    status.add(QueryStatus::default());
    assert_eq!(super::describe::query_warnings(&status), ["stalled: no commit"]);
}

#[test]
fn a_variable_can_be_redefined_at_the_limit() {
    let mut fixture = Fixture::default();
    for number in 0..1000 {
        fixture.run(&format!("DEFINE v{number} = 'old';"));
    }

    fixture.run("DEFINE v0 = 'new';");
    assert_eq!(fixture.rows("SELECT '${v0}';"), ["new"]);
    assert!(fixture.try_rows("DEFINE another = 'new';").unwrap_err().contains("at most 1000 variables"));
}

#[test]
fn the_hash_of_the_state_changes_only_with_its_meaning() {
    let hash = |select: &str| {
        let mut fixture = Fixture::at(Venue::QueriesFile);
        fixture.run("CREATE STREAM s (k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
        fixture.run(&format!("CREATE TABLE t AS SELECT k, {select} GROUP BY k;"));
        fixture.query_of("T").plan().unwrap().state_hash().unwrap()
    };

    assert_eq!(hash("SUM(n) FROM s WINDOW TUMBLING (SIZE 1 SECOND)"), 2_610_150_416, "checkpoints have it");
    assert_eq!(hash("SUM(n) FROM s"), hash("SUM(n) + 1 AS total FROM s WHERE n > 0"));
    assert_ne!(hash("SUM(n) FROM s"), hash("SUM(2 * n) FROM s"));
}

#[test]
fn the_hash_covers_the_filter_that_takes_old_rows_out_of_an_aggregate() {
    let hash = |condition: &str| {
        let mut fixture = Fixture::default();
        fixture.run("CREATE TABLE u (k INT PRIMARY KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
        fixture.run(&format!("CREATE TABLE t AS SELECT n, COUNT(*) FROM u WHERE {condition} GROUP BY n;"));
        fixture.query_of("T").plan().unwrap().state_hash()
    };
    assert_ne!(hash("n > 0"), hash("n < 100"));
}

#[test]
fn a_sum_that_does_not_fit_stops_its_query() {
    for window in ["", "WINDOW SESSION (1 HOUR)"] {
        let mut fixture = with_stream();
        let total = "SUM(CAST(n AS BIGINT) * 4000000000) total";
        fixture.run(&format!("CREATE TABLE t AS SELECT k, {total} FROM s {window} WHERE k = 'x' GROUP BY k;"));
        fixture.run("INSERT INTO s (k, n) VALUES ('x', 2000000000), ('x', 2000000000), ('x', 1);");

        assert!(fixture.has_stopped("T"));
        assert_eq!(fixture.rows("SELECT total FROM t;"), ["8000000000000000000"]);
    }
}

#[test]
fn a_push_query_follows_the_server_s_offset_reset_in_any_case() {
    let mut fixture = Fixture::default();
    fixture.session.properties.clear();
    fixture.session.settings.properties.insert("ksql.streams.auto.offset.reset".into(), "EARLIEST ".into());
    fixture.run("CREATE STREAM s (n INT) WITH (kafka_topic = 's', partitions = 1, value_format = 'JSON');");
    fixture.run("INSERT INTO s VALUES (7);");

    assert_eq!(fixture.rows("SELECT n FROM s EMIT CHANGES LIMIT 1;"), ["7"]);
}
