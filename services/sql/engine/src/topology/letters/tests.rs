use bytes::Bytes;
use highwater_streams_engine::{Policy, RawRecord, TestDriver};

use crate::fixture::Fixture;
use crate::{Platform as _, Venue};

const WINDOW: &str = "WINDOW TUMBLING (SIZE 1 SECOND)";

fn driver(venue: Venue, statement: &str) -> TestDriver {
    let mut fixture = Fixture::at(venue);
    for name in ["a", "b"] {
        fixture
            .run(&format!("CREATE STREAM {name} (g STRING, n INT, x INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);"));
    }
    fixture.run(statement);
    let (topology, _) = fixture.query_of("R").plan().unwrap().topology("R", fixture.sandbox.services(), None).unwrap();
    TestDriver::new(&topology).unwrap()
}

/// A record with a key, a field and a header that no query reads.
fn record(timestamp: i64) -> RawRecord {
    RawRecord {
        offset: 0,
        timestamp,
        key: Some("key".into()),
        value: Some(format!(r#"{{"g":"shop","n":{timestamp},"x":0,"unread":true}}"#).into()),
        headers: vec![("trace".to_owned(), Some("t-1".into()))],
    }
}

/// Processes records of the topics `A` and `B` with these timestamps, and returns the dead letters.
fn letters(mut driver: TestDriver, records: &[(&str, i64)]) -> Vec<RawRecord> {
    for &(topic, timestamp) in records {
        driver.append(topic, None, record(timestamp)).unwrap();
        driver.run().unwrap();
    }

    let mut written = driver.read_all();
    for result in written.remove("R").unwrap_or_default() {
        assert!(result.headers.iter().all(|(name, _)| name == "trace"), "{result:?}");
    }
    written.remove("test-dead-letters").unwrap_or_default()
}

fn text(bytes: Option<&Bytes>) -> &str {
    str::from_utf8(bytes.unwrap()).unwrap()
}

fn header<'a>(letter: &'a RawRecord, name: &str) -> &'a str {
    let found = letter.headers.iter().find(|(key, _)| key.strip_prefix("__streams.errors.") == Some(name));
    text(found.unwrap().1.as_ref())
}

/// Asserts that the only letter is the record with this timestamp, and names its topic, partition and offset.
#[track_caller]
fn check_whole(letters: &[RawRecord], timestamp: i64, place: [&str; 3]) {
    let [letter] = letters else { panic!("{letters:?}") };
    let source = record(timestamp);
    assert_eq!((&letter.key, &letter.value), (&source.key, &source.value));
    assert_eq!(letter.headers[0], source.headers[0]);
    assert_eq!(["topic", "partition", "offset"].map(|name| header(letter, name)), place);
}

#[test]
fn a_late_row_behind_a_repartition_is_its_source_record() {
    for statement in [
        format!("CREATE TABLE r AS SELECT g, AVG(n) FROM a {WINDOW} GROUP BY g EMIT FINAL;"),
        format!("CREATE TABLE r AS SELECT g, COUNT(*), MAX(n) FROM a {WINDOW} GROUP BY g EMIT FINAL;"),
        "CREATE TABLE r AS SELECT g, COUNT(*) FROM a WINDOW SESSION (1 SECOND) GROUP BY g EMIT FINAL;".to_owned(),
        "CREATE STREAM r AS SELECT n, LAG(n) OVER (PARTITION BY g ORDER BY ROWTIME) FROM a;".to_owned(),
    ] {
        let found = letters(driver(Venue::Interactive, &statement), &[("A", 8), ("A", 60_000), ("A", 7)]);
        check_whole(&found, 7, ["A", "0", "2"]);
        assert_eq!(header(&found[0], "timestamp"), "7");
    }
}

#[test]
fn a_row_keeps_its_source_through_two_repartitions() {
    let join = "a JOIN b WITHIN 1 SECOND ON a.n = b.n";
    let statement = format!("CREATE TABLE r AS SELECT a.g, COUNT(*) FROM {join} {WINDOW} GROUP BY a.g EMIT FINAL;");
    let records = [("A", 7), ("A", 60_000), ("B", 60_000), ("B", 7)];
    check_whole(&letters(driver(Venue::Interactive, &statement), &records), 7, ["B", "0", "1"]);
}

#[test]
fn a_failure_behind_a_repartition_names_its_source_record_and_keeps_it() {
    let statement = "CREATE STREAM r AS SELECT a.g, 1 / (a.n - b.n) FROM a JOIN b WITHIN 1 SECOND ON a.g = b.g;";

    let mut stopping = driver(Venue::Interactive, statement);
    stopping.append("A", None, record(7)).unwrap();
    stopping.run().unwrap();
    stopping.append("B", None, record(7)).unwrap();
    let error = stopping.run().unwrap_err().to_string();
    assert!(error.contains("which comes from offset 0 of B-0: "), "{error}");

    let mut keeping = driver(Venue::Interactive, statement);
    keeping.settings_mut().on_failure = Policy::DeadLetter;
    check_whole(&letters(keeping, &[("A", 7), ("B", 8), ("B", 7)]), 7, ["B", "0", "1"]);
}

#[test]
fn an_older_query_of_a_queries_file_keeps_the_format_of_its_repartitions() {
    let statement = format!("CREATE TABLE r AS SELECT g, AVG(n) FROM a {WINDOW} GROUP BY g EMIT FINAL;");
    let found = letters(driver(Venue::QueriesFile, &statement), &[("A", 9000), ("A", 7)]);
    let rows: Vec<_> = found.iter().map(|letter| text(letter.value.as_ref())).collect();
    assert_eq!(rows, [r#"{"G":"shop","N":7,"ROWTIME":7}"#]);
}

#[test]
fn an_outer_join_without_a_grace_period_keeps_its_rows_for_late_partners() {
    let letters_with = |grace| {
        let join = format!("a LEFT JOIN b WITHIN 1 SECOND {grace} ON a.g = b.g");
        let statement = format!("CREATE STREAM r AS SELECT a.g, a.n, b.n FROM {join};");
        letters(driver(Venue::Interactive, &statement), &[("B", 8), ("B", 60_000), ("A", 7)])
    };
    assert!(letters_with("").is_empty());
    check_whole(&letters_with("GRACE PERIOD 1 SECOND"), 7, ["A", "0", "0"]);
}

#[test]
fn an_unmatched_row_that_is_late_for_the_next_window_is_readable() {
    let join = "a LEFT JOIN b WITHIN (3 SECONDS, 3 SECONDS) ON a.n = b.n";
    let statement = format!("CREATE TABLE r AS SELECT a.n, AVG(a.x) FROM {join} {WINDOW} GROUP BY a.n EMIT FINAL;");
    let found = letters(driver(Venue::Interactive, &statement), &[("A", 7), ("A", 3000), ("B", 3000), ("A", 9000)]);
    assert!(matches!(&found[..], [row] if text(row.value.as_ref()).contains(r#""N":7"#)), "{found:?}");
}
