use serde_json::json;

use super::*;
use crate::fixture::Fixture;
use crate::{NewTopic, Venue};

const COPY: &str = "CREATE OR REPLACE TABLE copy WITH (VALUE_FORMAT='JSON') AS SELECT * FROM t;";

fn declaration(properties: &str) -> String {
    format!(
        "CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, n INT)
           WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS=2{properties});"
    )
}

/// A table whose rows 0 to 3 are in its two partitions by turns, and a copy of it.
fn with_rows(venue: Venue) -> Fixture {
    let mut fixture = Fixture::at(venue);
    fixture.run(&(declaration("") + COPY));
    let notices = NewTopic { name: NOTICES_TOPIC.to_owned(), partitions: 1, replicas: None, configs: Vec::new() };
    fixture.sandbox.create_topic(&notices).unwrap();

    for id in 0..4 {
        send_row(&fixture, id, 0);
    }
    fixture
}

fn send_row(fixture: &Fixture, id: i32, n: i32) {
    let event = json!({"op": "r", "after": {"n": n}}).to_string();
    fixture.produce("T", id % 2, Some(&json!({"id": id}).to_string()), Some(event.as_bytes()));
}

/// A repair that begins after the first four rows.
fn announce(fixture: &Fixture, fields: &serde_json::Value) {
    let mut notice = json!({"id": 1, "topic_id": Uuid(0).to_string(), "begins": [2, 2]});
    notice.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    fixture.produce(NOTICES_TOPIC, 0, Some("T"), Some(notice.to_string().as_bytes()));
}

/// The rows of a plain query, after checking that a persistent and a push query have the same.
fn rows(fixture: &mut Fixture) -> Vec<String> {
    let plain = fixture.rows("SELECT * FROM t ORDER BY id;");
    assert_eq!(fixture.rows("SELECT * FROM copy ORDER BY id;"), plain);

    let changes = fixture.rows("SELECT * FROM t EMIT CHANGES;");
    let last: BTreeMap<_, _> = changes.iter().map(|row| (row.split('|').next(), row)).collect();
    assert_eq!(Vec::from_iter(last.into_values().filter(|row| !row.ends_with("|null")).cloned()), plain);
    plain
}

#[test]
fn a_repair_deletes_only_the_rows_that_it_has_not_sent() {
    let mut fixture = with_rows(Venue::Interactive);
    fixture.run("CREATE TABLE total AS SELECT 1 AS k, COUNT(*) AS n FROM t GROUP BY 1;");
    send_row(&fixture, 2, 1);
    announce(&fixture, &json!({"ends": [3, 2]}));
    assert_eq!(rows(&mut fixture), ["2|1"]);
    assert_eq!(fixture.rows("SELECT n FROM total;"), ["1"]);

    send_row(&fixture, 1, 2);
    assert_eq!(rows(&mut fixture), ["1|2", "2|1"]);
}

#[test]
fn a_repair_waits_for_its_records_and_the_one_before_it_still_counts() {
    let mut fixture = with_rows(Venue::Interactive);
    announce(&fixture, &json!({"begins": [1, 0], "ends": [2, 2]}));
    announce(&fixture, &json!({"id": 2, "ends": [3, 3]}));
    assert_eq!(rows(&mut fixture), ["1|0", "2|0", "3|0"]);
}

#[test]
fn a_key_that_has_moved_to_another_partition_keeps_its_row() {
    let mut fixture = with_rows(Venue::Interactive);
    let value = Some(r#"{"op": "r", "after": {"n": 1}}"#.into());
    let moved = RawRecord { timestamp: 1, key: Some(r#"{"id":0}"#.into()), value, ..RawRecord::default() };
    fixture.sandbox.produce("T", vec![(1, moved)]).unwrap();
    announce(&fixture, &json!({"ends": [2, 3]}));
    assert_eq!(rows(&mut fixture), ["0|1"]);
}

#[test]
fn a_plain_query_ignores_an_unreadable_event_that_a_repair_has_superseded() {
    let mut fixture = with_rows(Venue::Interactive);
    fixture.produce("T", 0, Some(r#"{"old_key": 0}"#), Some(br#"{"op": "c", "after": {"n": 0}}"#));
    assert_eq!(fixture.sandbox.take_stops().len(), 1);

    send_row(&fixture, 0, 1);
    announce(&fixture, &json!({"begins": [3, 2], "ends": [4, 2]}));
    assert_eq!(fixture.rows("SELECT * FROM t;"), ["0|1"]);

    // A join may need the row as it was in between.
    assert!(fixture.try_rows("SELECT * FROM t EMIT CHANGES;").is_err());
}

#[test]
fn a_notice_for_an_earlier_topic_of_the_name_deletes_nothing() {
    let mut fixture = with_rows(Venue::Interactive);
    announce(&fixture, &json!({"topic_id": Uuid(7).to_string(), "ends": [2, 2]}));
    assert_eq!(rows(&mut fixture).len(), 4);
}

#[test]
fn a_push_query_from_now_does_not_show_an_earlier_repair() {
    let mut fixture = with_rows(Venue::Interactive);
    announce(&fixture, &json!({"ends": [2, 2]}));
    fixture.run("SET 'auto.offset.reset' = 'latest';");
    assert!(fixture.rows("SELECT * FROM t EMIT CHANGES;").is_empty());
}

#[test]
fn a_truncation_that_a_notice_follows_needs_no_order() {
    let mut fixture = with_rows(Venue::Interactive);
    let headers = vec![("__highwater.announced".to_owned(), None)];
    let truncation = RawRecord { value: Some(r#"{"op":"t"}"#.into()), headers, ..RawRecord::default() };
    fixture.sandbox.produce("T", vec![(0, truncation)]).unwrap();
    announce(&fixture, &json!({"ends": [2, 2]}));
    send_row(&fixture, 1, 1);
    assert_eq!(rows(&mut fixture), ["1|1"]);
}

#[test]
fn a_doubt_stops_the_queries_at_a_stale_row_until_the_table_decides() {
    for (deletes, rows_left) in [(true, 3), (false, 4)] {
        let mut fixture = with_rows(Venue::Interactive);
        for id in 0..4 {
            send_row(&fixture, id, 1);
        }
        announce(&fixture, &json!({"ends": [4, 4], "doubt": "several tables share the topic"}));
        assert_eq!(rows(&mut fixture).len(), 4);

        announce(&fixture, &json!({"id": 2, "begins": [3, 2], "ends": [4, 4], "doubt": "several tables share it"}));
        let mut errors = fixture.sandbox.take_stops();
        for query in ["SELECT * FROM t;", "SELECT * FROM t EMIT CHANGES;"] {
            errors.push(fixture.try_rows(query).unwrap_err());
        }
        assert_eq!(errors.iter().filter(|error| error.contains("several tables share it")).count(), 3, "{errors:?}");

        fixture.run(&(declaration(&format!(", {DELETE_PROPERTY}={deletes}")) + COPY));
        assert_eq!(rows(&mut fixture).len(), rows_left);
    }
}

#[test]
fn a_repair_that_a_mirror_has_copied_in_part_deletes_nothing_until_the_next() {
    let mut fixture = with_rows(Venue::Interactive);
    announce(&fixture, &json!({"ends": [2, 2], "is_incomplete": true}));
    let mut errors = fixture.sandbox.take_stops();
    errors.push(fixture.try_rows("SELECT * FROM t;").unwrap_err());
    assert_eq!(errors.iter().filter(|error| error.contains("a mirror has missed")).count(), 2, "{errors:?}");

    send_row(&fixture, 1, 1);
    announce(&fixture, &json!({"id": 2, "ends": [2, 3]}));
    assert_eq!(fixture.try_rows("SELECT * FROM t;").unwrap(), ["1|1"]);
}

/// On a backlog, the deletions followed the table's last event at once, and only the last of the notices counted.
#[test]
fn a_join_sees_a_repair_at_its_time() {
    let mut fixture = Fixture::default();
    fixture.run(&declaration("").replace("PARTITIONS=2", "PARTITIONS=1"));
    fixture.run("CREATE STREAM s (k INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    let notices = NewTopic { name: NOTICES_TOPIC.to_owned(), partitions: 1, replicas: None, configs: Vec::new() };
    fixture.sandbox.create_topic(&notices).unwrap();

    let send = |topic: &str, timestamp, key: &str, value: serde_json::Value| {
        let key = Some(key.to_owned().into());
        let record = RawRecord { timestamp, key, value: Some(value.to_string().into()), ..RawRecord::default() };
        fixture.sandbox.produce(topic, vec![(0, record)]).unwrap();
    };
    for round in 1..=3 {
        let time = round * 100;
        let truncation = json!({"id": round, "topic_id": Uuid(0).to_string(), "begins": [round], "ends": [round]});
        send("T", time, r#"{"id":0}"#, json!({"op": "c", "after": {"n": round}}));
        send("S", time + 10, "", json!({"k": 0}));
        send(NOTICES_TOPIC, time + 20, "T", truncation);
        send("S", time + 30, "", json!({"k": 0}));
    }

    let join = "SELECT n FROM s LEFT JOIN t ON k = id EMIT CHANGES;";
    assert_eq!(fixture.rows(join), ["1", "null", "2", "null", "3", "null"]);
}

/// It emptied a table of one partition, also of another connector's rows.
#[test]
fn a_truncation_with_a_doubt_deletes_no_row_unasked() {
    let mut fixture = Fixture::default();
    fixture.run(&(declaration("").replace("PARTITIONS=2", "PARTITIONS=1") + COPY));
    send_row(&fixture, 0, 0);

    let headers = ["__highwater.replace", "__highwater.doubt"].map(|name| (name.to_owned(), None)).to_vec();
    let truncation = RawRecord { value: Some(r#"{"op":"t"}"#.into()), headers, ..RawRecord::default() };
    fixture.sandbox.produce("T", vec![(0, truncation)]).unwrap();
    assert_eq!(rows(&mut fixture), ["0|0"]);
}

/// A server without the permission only logged that, and kept the rows that a repair had deleted.
#[test]
fn a_persistent_query_waits_for_the_notices_and_stops_while_they_are_denied() {
    let fixture = with_rows(Venue::Interactive);
    let table = &fixture.sandbox.catalog().sources["T"];
    let repairs = Repairs::default();
    let poll = || repairs.poll(table, SourcePosition { topic_id: 0, partition: 0, next_offset: 0 });

    repairs.expire();
    assert!(poll().is_pending());
    repairs.refresh(&fixture.sandbox).unwrap();
    assert!(matches!(poll(), Poll::Ready(Ok(None))));

    repairs.is_denied.store(true, Ordering::Relaxed);
    assert!(matches!(poll(), Poll::Ready(Err(reason)) if reason.contains("without Read on the topic")));
}

#[test]
fn a_query_that_keeps_no_rows_stops_at_a_repair() {
    let fixture = with_rows(Venue::QueriesFile);
    announce(&fixture, &json!({"ends": [2, 2]}));
    assert!(fixture.sandbox.take_stops()[0].contains("does not keep"));
}
