use serde_json::json;

use super::*;
use crate::fixture::Fixture;
use crate::{Platform as _, Venue};

const REPLACE: Option<&str> = Some("__highwater.replace");
const REFILLING: Option<&str> = Some("__highwater.refilling");

fn with_table(venue: Venue, ty: &str, partitions: i32) -> Fixture {
    let mut fixture = Fixture::at(venue);
    fixture.run(&format!(
        "CREATE TABLE t (id INT PRIMARY KEY, n INT, v {ty}) WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS={partitions});
         CREATE TABLE copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM t;"
    ));
    fixture
}

fn send(fixture: &Fixture, partition: i32, id: Option<i32>, event: &serde_json::Value, header: Option<&str>) {
    let record = RawRecord {
        timestamp: event["ts_ms"].as_i64().unwrap_or(0),
        key: id.map(|id| json!({"id": id}).to_string().into()),
        value: Some(event.to_string().into()),
        headers: header.map(|name| (name.to_owned(), None)).into_iter().collect(),
        ..RawRecord::default()
    };
    fixture.sandbox.produce("T", vec![(partition, record)]).unwrap();
}

fn update(n: i32, v: impl Into<serde_json::Value>) -> serde_json::Value {
    json!({"op": "u", "after": {"n": n, "v": v.into()}})
}

/// The rows of a plain query, after checking that a persistent and a push query have the same.
fn rows(fixture: &mut Fixture) -> Vec<String> {
    let plain = fixture.rows("SELECT * FROM t ORDER BY id;");
    assert_eq!(fixture.rows("SELECT * FROM copy ORDER BY id;"), plain);

    let changes = fixture.rows("SELECT * FROM t EMIT CHANGES;");
    let last: std::collections::BTreeMap<_, _> = changes.iter().map(|row| (row.split('|').next(), row)).collect();
    let pushed: Vec<_> = last.into_values().filter(|row| !row.ends_with("|null|null")).cloned().collect();
    assert_eq!(pushed, plain);
    plain
}

fn assert_all_stop(fixture: &mut Fixture, reason: &str) {
    let mut errors = fixture.sandbox.take_stops();
    assert_eq!(errors.len(), 1, "the persistent query stops");
    errors.extend(
        ["SELECT * FROM t;", "SELECT * FROM t EMIT CHANGES;"].map(|query| fixture.try_rows(query).unwrap_err()),
    );
    assert!(errors.iter().all(|error| error.contains(reason)), "{errors:?}");
}

#[test]
fn a_large_value_that_an_update_has_not_repeated_is_kept() {
    for (ty, value, placeholder) in [
        ("STRING", json!("long"), json!(PLACEHOLDER)),
        ("BYTES", json!("AQI="), json!(OTHER_PLACEHOLDERS[0])),
        ("ARRAY<STRING>", json!(["a", "b"]), json!([PLACEHOLDER])),
        ("ARRAY<INT>", json!([1, 2]), json!(PLACEHOLDER.as_bytes())),
        ("MAP<STRING, STRING>", json!({"a": "b"}), json!({PLACEHOLDER: PLACEHOLDER})),
    ] {
        let mut fixture = with_table(Venue::Interactive, ty, 2);
        send(&fixture, 1, Some(1), &update(0, value), None);
        let first = rows(&mut fixture).remove(0);

        for n in [1, 2] {
            send(&fixture, 1, Some(1), &update(n, placeholder.clone()), None);
        }
        assert_eq!(rows(&mut fixture), [first.replace("1|0|", "1|2|")], "{ty}");
    }
}

#[test]
fn a_value_that_no_event_has_stops_the_queries_that_read_it() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 1);
    send(&fixture, 0, Some(1), &update(0, "of an earlier row"), None);
    send(&fixture, 0, Some(1), &json!({"op": "d"}), None);
    send(&fixture, 0, Some(1), &update(1, PLACEHOLDER), None);

    assert_all_stop(&mut fixture, "REPLICA IDENTITY FULL");
    assert_eq!(fixture.rows("SELECT n FROM t;"), ["1"]);
}

/// Regression: the update got NULL from the event that had the value under the column's old name.
#[test]
fn a_large_value_is_not_taken_from_an_event_that_lacks_its_column() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 1);
    send(&fixture, 0, Some(1), &json!({"op": "c", "after": {"n": 0}}), None);
    send(&fixture, 0, Some(1), &update(1, PLACEHOLDER), None);
    assert_all_stop(&mut fixture, "REPLICA IDENTITY FULL");
}

#[test]
fn a_truncation_deletes_the_earlier_rows() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 1);
    for id in [1, 2] {
        send(&fixture, 0, Some(id), &update(0, "old"), None);
    }
    send(&fixture, 0, None, &json!({"op": "t"}), None);
    send(&fixture, 0, Some(2), &update(1, "new"), None);
    assert_eq!(rows(&mut fixture), ["2|1|new"]);
}

#[test]
fn each_truncation_of_a_replacement_deletes_only_the_rows_of_its_partition() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 2);
    for id in 0..4 {
        send(&fixture, id % 2, Some(id), &update(0, "old"), None);
    }
    for partition in 0..2 {
        send(&fixture, partition, None, &json!({"op": "t"}), REPLACE);
        send(&fixture, partition, Some(partition), &update(1, "new"), None);
    }
    // The snapshot has yet to reach this row.
    send(&fixture, 1, Some(3), &update(2, PLACEHOLDER), REFILLING);
    assert_eq!(rows(&mut fixture), ["0|1|new", "1|1|new"]);
}

#[test]
fn a_plain_truncation_in_one_of_several_partitions_stops_the_queries() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 2);
    send(&fixture, 1, Some(1), &update(0, "old"), None);
    send(&fixture, 0, None, &json!({"op": "t"}), None);
    assert_all_stop(&mut fixture, "--replace");

    for partition in 0..2 {
        send(&fixture, partition, None, &json!({"op": "t"}), REPLACE);
    }
    assert!(fixture.rows("SELECT * FROM t;").is_empty());
}

#[test]
fn a_query_that_keeps_no_rows_stops_with_advice_that_works() {
    for (id, event, expected) in [(Some(1), update(1, PLACEHOLDER), &["1|1|long"][..]), (None, json!({"op": "t"}), &[])]
    {
        let mut fixture = with_table(Venue::QueriesFile, "STRING", 1);
        send(&fixture, 0, Some(1), &update(0, "long"), None);
        send(&fixture, 0, id, &event, None);

        assert!(fixture.sandbox.take_stops()[0].contains(NO_ROWS_KEPT));
        fixture.run(&format!("{};", &NO_ROWS_KEPT[NO_ROWS_KEPT.find("SET").unwrap()..]));
        fixture.run("CREATE TABLE second WITH (VALUE_FORMAT='JSON') AS SELECT * FROM t;");
        assert_eq!(fixture.rows("SELECT * FROM second;"), expected);
    }
}

#[test]
fn a_number_without_a_unit_is_refused_if_it_is_more_likely_in_microseconds() {
    for (ms, is_read) in [
        (1_792_800_000_000_i64, true),
        (-2_208_988_800_000, true),
        // 9999-12-31 and 3000-01-01.
        (253_402_214_400_000, true),
        (32_503_680_000_000, true),
        // 1975-06-15, 1965-03-02 and 1970-06-01 in microseconds.
        (172_022_400_000_000, false),
        (-152_582_400_000_000, false),
        (13_046_400_000_000, false),
    ] {
        let mut fixture = with_table(Venue::Interactive, "TIMESTAMP", 1);
        send(&fixture, 0, Some(1), &update(0, ms), None);
        assert_eq!(fixture.try_rows("SELECT v FROM t;").is_ok(), is_read, "{ms}");
    }
}

/// Regression: the update after a skipped event got the large value from before that event.
#[test]
fn an_update_after_an_unreadable_event_gets_no_outdated_large_value() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 1);
    let id = fixture.query_of("COPY").id;
    fixture.run(&format!("ALTER QUERY {id} SKIP RECORD 'T' PARTITION 0 OFFSET 1;"));
    send(&fixture, 0, Some(1), &update(0, "old"), None);
    send(&fixture, 0, Some(1), &json!({"op": "u", "after": {"n": "unreadable", "v": "new"}}), None);
    send(&fixture, 0, Some(1), &update(2, PLACEHOLDER), None);
    assert!(fixture.sandbox.take_stops()[0].contains(UNAVAILABLE));

    fixture.run("SET 'highwater.on.error' = 'skip';");
    assert_eq!(fixture.rows("SELECT * FROM t EMIT CHANGES;"), ["1|0|old"]);
}

#[test]
fn a_skipped_event_still_supplies_its_large_value_and_its_row_is_still_truncated() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 1);
    fixture.run(
        "SET 'highwater.on.error' = 'skip';
         CREATE TABLE shares WITH (VALUE_FORMAT='JSON') AS SELECT id, 6 / n AS share, v FROM t;",
    );
    for event in [update(1, "old"), update(0, "new"), update(2, PLACEHOLDER)] {
        send(&fixture, 0, Some(1), &event, None);
    }
    assert_eq!(fixture.rows("SELECT * FROM shares;"), ["1|3|new"]);

    send(&fixture, 0, Some(1), &json!({"op": "u", "after": {"n": "unreadable"}}), None);
    send(&fixture, 0, None, &json!({"op": "t"}), None);
    assert!(fixture.rows("SELECT * FROM shares;").is_empty());
}

/// Regression: a column that PostgreSQL had renamed became NULL.
#[test]
fn a_column_that_a_schema_drops_stops_the_queries_and_one_that_it_adds_does_not() {
    let with_column = |name: &str| {
        let fields = ["n", name].map(|field| json!({"field": field, "type": "int32"}));
        let after = json!({"field": "after", "type": "struct", "fields": fields});
        json!({"schema": {"type": "struct", "fields": [after]}, "payload": {"op": "c", "after": {name: 5}}})
    };
    let mut fixture = with_table(Venue::Interactive, "INT", 2);
    send(&fixture, 0, Some(1), &with_column("id"), None);
    send(&fixture, 0, Some(1), &with_column("v"), None);
    // Another partition may still be at the older schema.
    send(&fixture, 1, Some(2), &with_column("id"), None);
    assert_eq!(fixture.rows("SELECT * FROM copy ORDER BY id;"), ["1|null|5", "2|null|null"]);
    assert_eq!(fixture.rows("SELECT v FROM t ORDER BY id;"), ["5", "null"]);

    send(&fixture, 0, Some(3), &with_column("id"), None);
    assert_all_stop(&mut fixture, "no longer has the field V");
    assert_eq!(fixture.rows("SELECT n FROM t;").len(), 3);
}

#[test]
fn a_query_that_reads_both_names_of_a_renamed_column_continues() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE TABLE t (id INT PRIMARY KEY, old INT, new INT) WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS=1);
         CREATE TABLE copy WITH (VALUE_FORMAT='JSON') AS SELECT id, COALESCE(new, old) AS v FROM t;",
    );
    for (id, name) in [(1, "old"), (2, "new"), (3, "new")] {
        let after = json!({"field": "after", "type": "struct", "fields": [{"field": name, "type": "int32"}]});
        let payload = json!({"op": "c", "after": {name: 5}});
        send(
            &fixture,
            0,
            Some(id),
            &json!({"schema": {"type": "struct", "fields": [after]}, "payload": payload}),
            None,
        );
    }
    assert_eq!(fixture.rows("SELECT * FROM copy ORDER BY id;"), ["1|5", "2|5", "3|5"]);
}

/// Regression: a running query read NULL in a partition that had no event with the old name.
#[test]
fn a_renamed_column_stops_the_queries_in_any_partition() {
    let mut fixture = with_table(Venue::Interactive, "INT", 2);
    send(&fixture, 0, Some(1), &update(0, 5), None);
    send(&fixture, 1, Some(2), &json!({"op": "c", "after": {"n": 0, "amount": 6}, "ts_ms": 1}), None);
    assert_all_stop(&mut fixture, "lacks the field V");
}

/// Regression: rows were merged after a column of their key was renamed or added.
#[test]
fn a_key_with_other_fields_than_the_primary_key_stops_the_queries() {
    let fields = ["a", "c"].map(|field| json!({"field": field, "type": "int32"}));
    let with_schema = json!({"schema": {"type": "struct", "fields": fields}, "payload": {"a": 1, "c": 3}});
    for key in [json!({"a": 1, "c": 3}), json!({"a": 1, "b": 1, "c": 3}), json!({"a": 1}), with_schema] {
        let mut fixture = Fixture::default();
        fixture.run(
            "CREATE TABLE t (a INT PRIMARY KEY, b INT PRIMARY KEY, v INT)
               WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS=1);
             CREATE TABLE copy WITH (FORMAT='JSON') AS SELECT * FROM t;",
        );
        let event = br#"{"op": "c", "after": {"v": 1}}"#;
        fixture.produce("T", 0, Some(r#"{"a": 1, "b": null}"#), Some(event));
        assert_eq!(fixture.rows("SELECT * FROM copy;"), ["1|null|1"]);

        fixture.produce("T", 0, Some(&key.to_string()), Some(event));
        assert_all_stop(&mut fixture, "declare exactly these as PRIMARY KEY");
    }
}

/// Regression: without schemas, a renamed column became NULL.
#[test]
fn an_event_without_a_schema_may_omit_a_null_but_not_rename_a_column() {
    let mut fixture = with_table(Venue::Interactive, "INT", 1);
    send(&fixture, 0, Some(1), &update(0, 5), None);
    send(&fixture, 0, Some(2), &json!({"op": "c", "after": {"id": 2, "n": 0}}), None);
    send(&fixture, 0, Some(3), &json!({"op": "c", "after": {"n": 0, "v": null, "other": 1}}), None);
    assert_eq!(rows(&mut fixture), ["1|0|5", "2|0|null", "3|0|null"]);

    send(&fixture, 0, Some(1), &json!({"op": "u", "after": {"n": 0, "amount": 6}}), None);
    assert_all_stop(&mut fixture, "the field V");
}

/// Regression: once compaction had removed the events with the old name, new queries read NULL.
#[test]
fn no_query_starts_on_a_column_that_the_newest_event_has_under_another_name() {
    let mut fixture = Fixture::default();
    fixture.run("CREATE TABLE t (id INT PRIMARY KEY, n INT, v INT) WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS=2);");
    send(&fixture, 1, Some(1), &json!({"op": "u", "after": {"n": 0, "amount": 6}, "ts_ms": 1}), None);
    send(&fixture, 1, Some(2), &json!({"op": "d", "ts_ms": 2}), None);

    let copy = "CREATE TABLE copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM t;";
    for statement in [copy, "SELECT * FROM t;", "SELECT * FROM t EMIT CHANGES;"] {
        let error = fixture.try_rows(statement).unwrap_err();
        assert!(error.contains("lacks the field V, and has the undeclared field amount"), "{statement}: {error}");
    }
    assert_eq!(fixture.rows("SELECT n FROM t;"), ["0"]);

    // It was added later instead.
    send(&fixture, 0, Some(3), &json!({"op": "c", "after": {"n": 0, "amount": 6, "v": 7}, "ts_ms": 3}), None);
    fixture.run(copy);
    assert_eq!(rows(&mut fixture), ["1|0|null", "3|0|7"]);
}

#[test]
fn a_query_that_keeps_no_rows_stops_at_a_renamed_column() {
    let fixture = with_table(Venue::QueriesFile, "INT", 1);
    send(&fixture, 0, Some(1), &json!({"op": "u", "after": {"n": 0}}), None);
    assert!(fixture.sandbox.take_stops().is_empty());

    send(&fixture, 0, Some(1), &json!({"op": "u", "after": {"n": 0, "amount": 6}}), None);
    assert!(fixture.sandbox.take_stops()[0].contains("lacks the field V"));
}

/// Regression: such a query failed at every start, also after the snapshot that its error advises.
#[test]
fn a_push_query_from_now_fails_at_an_earlier_event_only_while_it_needs_that_row() {
    let filtered = "SELECT * FROM t WHERE n > 0 EMIT CHANGES;";
    for (id, event, header, repair) in [
        (Some(1), json!({"op": "u", "after": {"n": "unreadable"}}), None, json!({"op": "d"})),
        (Some(1), update(1, PLACEHOLDER), None, update(1, "long")),
        (None, json!({"op": "t"}), REPLACE, json!({"op": "t"})),
    ] {
        let mut fixture = with_table(Venue::Interactive, "STRING", 2);
        fixture.run("SET 'auto.offset.reset' = 'latest';");
        send(&fixture, 0, id, &event, None);
        send(&fixture, 0, Some(2), &update(1, "another row"), None);
        assert_eq!(fixture.try_rows("SELECT * FROM t EMIT CHANGES;"), Ok(Vec::new()), "{event}");
        assert!(fixture.try_rows(filtered).unwrap_err().starts_with("offset 0 of T-0"), "{event}");

        send(&fixture, 0, id, &repair, header);
        assert_eq!(fixture.try_rows(filtered), Ok(Vec::new()), "{event}");
    }
}

/// Regression: after partitions were added, only the key's new one was searched.
#[test]
fn a_plain_query_takes_a_large_value_from_the_latest_event_in_any_partition() {
    let mut fixture = with_table(Venue::Interactive, "STRING", 3);
    let events = [(0, "first"), (1, "second"), (0, PLACEHOLDER), (2, PLACEHOLDER)];
    for ((partition, value), time) in events.into_iter().zip(1..) {
        send(&fixture, partition, Some(1), &json!({"op": "u", "after": {"n": time, "v": value}, "ts_ms": time}), None);
    }
    assert_eq!(fixture.rows("SELECT * FROM t;"), ["1|4|second"]);
}
