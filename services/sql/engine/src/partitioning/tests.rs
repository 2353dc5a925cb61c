use highwater_streams_engine::{Culprit, RawRecord};

use super::*;
use crate::Venue;
use crate::fixture::Fixture;

type Partitioner = fn(&str) -> u32;

const JAVA: Partitioner = |key| partition_of_key(key.as_bytes(), 4) as u32;
const LIBRDKAFKA: Partitioner = |key| crc32fast::hash(key.as_bytes()) % 4;
const JOIN: &str = "SELECT k, t.n FROM s JOIN t ON k = id";

fn with_sources(venue: Venue) -> Fixture {
    let mut fixture = Fixture::at(venue);
    fixture.run("CREATE TABLE t (id STRING PRIMARY KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=4);");
    fixture.run("CREATE STREAM s (k STRING KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=4);");
    fixture
}

fn fill(fixture: &Fixture, topic: &str, partitioner: Partitioner) {
    for key in (0..40).map(|number| format!("key {number}")) {
        fixture.produce(topic, partitioner(&key) as i32, Some(&key), Some(br#"{"n":1}"#));
    }
}

#[test]
fn a_join_finds_every_key_and_repartitions_only_what_it_must() {
    for (table, stream, repartitions) in [(JAVA, JAVA, 0), (LIBRDKAFKA, JAVA, 1), (JAVA, LIBRDKAFKA, 1)] {
        let mut fixture = with_sources(Venue::Interactive);
        fixture.run(&format!("CREATE STREAM early AS {JOIN};"));
        fill(&fixture, "T", table);
        fill(&fixture, "S", stream);
        fixture.run(&format!("CREATE STREAM late AS {JOIN};"));

        // The topics look different by now, but the layout stays.
        fixture.run(&format!("CREATE OR REPLACE STREAM early AS {JOIN} WHERE t.n > 0;"));
        for query in ["SELECT * FROM early;", "SELECT * FROM late;", &format!("{JOIN} EMIT CHANGES;")] {
            assert_eq!(fixture.rows(query).len(), 40, "{query}");
        }

        let plan = fixture.query_of("LATE").plan().unwrap();
        assert_eq!(plan.root.origins().iter().filter(|origin| origin.is_none()).count(), repartitions);
        assert_eq!(fixture.status_of("LATE").counts.errors(), 0);
    }
}

#[test]
fn a_query_with_a_fixed_layout_stops_at_misplaced_keys_with_advice_that_works() {
    let mut fixture = with_sources(Venue::QueriesFile);
    fill(&fixture, "T", LIBRDKAFKA);
    fill(&fixture, "S", JAVA);
    fixture.run(&format!("CREATE STREAM first AS {JOIN};"));

    let advice = fixture.sandbox.take_stops().remove(0);
    let (_, statements) = advice.split_once("To keep such records, run ").unwrap();
    fixture.run(&statements[..=statements.find(';').unwrap()]);
    fixture.run(&format!("CREATE STREAM second AS {JOIN};"));
    assert_eq!(fixture.rows("SELECT * FROM second;").len(), 40);
}

#[test]
fn one_partitioner_for_all_records_is_accepted_and_a_second_stops_the_query() {
    let mut fixture = with_sources(Venue::QueriesFile);
    fixture.run(&format!("CREATE STREAM j AS {JOIN}; CREATE TABLE g AS SELECT k, COUNT(*) n FROM s GROUP BY k;"));
    let have_stopped = || ["J", "G"].map(|sink| fixture.has_stopped(sink));

    fill(&fixture, "T", LIBRDKAFKA);
    fill(&fixture, "S", LIBRDKAFKA);
    assert_eq!(have_stopped(), [false, false]);
    fill(&fixture, "S", JAVA);
    assert_eq!(have_stopped(), [true, true]);
}

#[test]
fn a_key_in_two_partitions_is_one_group() {
    let mut fixture = with_sources(Venue::Interactive);
    fill(&fixture, "S", LIBRDKAFKA);
    fill(&fixture, "S", JAVA);
    fixture.run("CREATE TABLE g AS SELECT k, COUNT(*) n FROM s GROUP BY k;");
    assert_eq!(fixture.rows("SELECT n, COUNT(*) FROM g GROUP BY n;"), ["2|40"]);
}

const COUNT: &str = "CREATE TABLE g AS SELECT k, COUNT(*) n FROM s GROUP BY k;";

/// Runs the statement that skips the record at which `G` has stopped.
fn skip_record(fixture: &mut Fixture) {
    let culprit = fixture.status_of("G").culprit.unwrap();
    assert!(matches!(culprit, Culprit::Record(_)));
    let statement = fixture.query_of("G").way_on(&culprit);
    fixture.run(&statement);
}

/// The key was evidence of a second partitioner, so no statement got the query past it.
#[test]
fn one_misplaced_key_fails_like_any_record() {
    let mut fixture = with_sources(Venue::Interactive);
    fixture.run(COUNT);
    let misplace =
        |fixture: &Fixture, key| fixture.produce("S", (LIBRDKAFKA(key) as i32 + 1) % 4, Some(key), Some(b"{}"));

    fill(&fixture, "S", LIBRDKAFKA);
    misplace(&fixture, "new");
    fill(&fixture, "S", LIBRDKAFKA);
    assert_eq!(fixture.rows("SELECT SUM(n) FROM g;"), ["40"]);
    skip_record(&mut fixture);
    assert_eq!(fixture.rows("SELECT SUM(n) FROM g;"), ["80"]);

    misplace(&fixture, "key 1");
    assert!(fixture.has_stopped("G"));
    let statement = fixture.query_of("G").way_on(&Culprit::Result);
    fixture.run(&statement);
    misplace(&fixture, "key 2");
    fill(&fixture, "S", LIBRDKAFKA);
    assert_eq!(fixture.rows("SELECT n, COUNT(*) FROM g GROUP BY n;"), ["3|40"]);
    assert!(!fixture.has_stopped("G"));
}

/// librdkafka places it at random.
#[test]
fn the_empty_key_shows_no_partitioner_and_fails_only_in_a_second_partition() {
    for home in 0..4 {
        let mut fixture = with_sources(Venue::Interactive);
        fixture.run(COUNT);
        fixture.produce("S", home, Some(""), Some(b"{}"));
        fill(&fixture, "S", LIBRDKAFKA);
        fixture.run("INSERT INTO s VALUES ('', 1);");
        assert!(!fixture.has_stopped("G"));

        fixture.produce("S", (home + 1) % 4, Some(""), Some(b"{}"));
        fixture.produce("S", home, Some(""), Some(b"{}"));
        skip_record(&mut fixture);
        assert_eq!(fixture.rows("SELECT n FROM g WHERE LEN(k) = 0;"), ["3"]);
    }
}

/// It always placed keys as Java does, which stopped the queries of a topic of librdkafka.
#[test]
fn insert_follows_the_partitioner_of_its_topic() {
    for partitioner in [JAVA, LIBRDKAFKA] {
        let mut fixture = with_sources(Venue::Interactive);
        fixture.run(COUNT);
        fill(&fixture, "S", partitioner);
        fixture.produce("S", (partitioner("stray") as i32 + 1) % 4, Some("stray"), Some(b"{}"));
        skip_record(&mut fixture);

        for number in 30..50 {
            fixture.run(&format!("INSERT INTO s VALUES ('key {number}', 1);"));
        }
        assert_eq!(fixture.rows("SELECT COUNT(*), SUM(n) FROM g;"), ["50|60"]);
    }
}

#[test]
fn insert_is_refused_for_an_unknown_partitioner_but_not_for_added_partitions() {
    let custom: Partitioner = |key| u32::from(key.as_bytes()[key.len() - 1]) % 4;
    let with_three: Partitioner = |key| partition_of_key(key.as_bytes(), 3) as u32;

    for (partitioner, is_refused) in [(custom, true), (with_three, false)] {
        let mut fixture = with_sources(Venue::Interactive);
        fill(&fixture, "S", partitioner);

        let error = fixture.try_rows("INSERT INTO s VALUES ('new', 1);").err();
        assert_eq!(error.is_some_and(|message| message.contains("own producer")), is_refused);
        assert_eq!(fixture.rows("SELECT n FROM s WHERE k = 'new';").is_empty(), is_refused);
    }
}

/// A second partitioner gave a table a second row for each key.
#[test]
fn a_key_in_two_partitions_is_one_row_of_a_table_or_stops_its_query() {
    let count = "AS SELECT n, COUNT(*) c FROM t GROUP BY n;";
    let mut fixture = with_sources(Venue::Interactive);
    fill(&fixture, "T", LIBRDKAFKA);
    fixture.run(&format!("CREATE TABLE early {count} CREATE TABLE copy AS SELECT * FROM t;"));
    fill(&fixture, "T", JAVA);
    fixture.run(&format!("CREATE TABLE late {count}"));

    assert_eq!(fixture.rows("SELECT * FROM late;"), ["1|40"]);
    assert_eq!(["EARLY", "COPY", "LATE"].map(|sink| fixture.has_stopped(sink)), [true, true, false]);
}

/// The partitions were merged by the column alone, so the older record came last and stayed.
#[test]
fn a_timestamp_column_does_not_decide_between_the_partitions_of_a_key() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE TABLE t (id STRING PRIMARY KEY, at BIGINT) WITH (VALUE_FORMAT='JSON', PARTITIONS=4, TIMESTAMP='at');",
    );
    for partition in 0..4 {
        fixture.produce("T", partition, Some("scattered"), None);
    }
    fixture.run("CREATE TABLE copy AS SELECT * FROM t; CREATE OR REPLACE TABLE copy AS SELECT * FROM t;");

    for (partition, timestamp, key, value) in [
        (1, 2, "moved", Some(r#"{"at":5}"#)),
        (1, 2, "deleted", None),
        (0, 1, "moved", Some(r#"{"at":900}"#)),
        (0, 1, "deleted", Some(r#"{"at":900}"#)),
    ] {
        let record =
            RawRecord { timestamp, key: Some(key.into()), value: value.map(Into::into), ..RawRecord::default() };
        fixture.sandbox.produce("T", vec![(partition, record)]).unwrap();
    }

    assert_eq!(fixture.rows("SELECT * FROM t;"), ["moved|5"]);
    assert_eq!(fixture.rows("SELECT * FROM copy;"), ["moved|5"]);
    assert_eq!(fixture.rows("SELECT * FROM t WHERE at > 0 EMIT CHANGES;"), ["moved|5"]);
}

/// Such a table was merged by its column if all keys of a sample were in the partitions of one partitioner.
#[test]
fn a_push_query_ends_with_the_newer_row_of_a_key_whose_old_partition_no_sample_shows() {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE TABLE t (id STRING PRIMARY KEY, at BIGINT) WITH (VALUE_FORMAT='JSON', PARTITIONS=4, TIMESTAMP='at');",
    );

    let home = JAVA("moved");
    let other = (home + 1) % 4;
    let neighbour = (0..40).map(|number| format!("key {number}")).find(|key| JAVA(key) == other).unwrap();
    let padding = vec![(other, 1, neighbour.as_str(), 1); 1000];
    let records = [&padding[..], &[(other, 1, "moved", 900), (home, 2, "moved", 5)], &padding[..]].concat();
    for (partition, timestamp, key, at) in records {
        let value = Some(format!(r#"{{"at":{at}}}"#).into());
        let record = RawRecord { timestamp, key: Some(key.to_owned().into()), value, ..RawRecord::default() };
        fixture.sandbox.produce("T", vec![(partition as i32, record)]).unwrap();
    }

    for condition in ["", "WHERE at > 1"] {
        let rows = fixture.rows(&format!("SELECT id, at, ROWTIME written FROM t {condition} EMIT CHANGES;"));
        assert_eq!(rows.iter().rfind(|row| row.starts_with("moved")).unwrap(), "moved|5|5", "{condition}");
    }
}

#[test]
fn a_joined_table_with_a_timestamp_column_stops_at_a_second_partitioner() {
    let mut fixture = with_sources(Venue::Interactive);
    fixture.run(
        "CREATE TABLE u (id STRING PRIMARY KEY, n BIGINT) WITH (VALUE_FORMAT='JSON', PARTITIONS=4, TIMESTAMP='n');
         CREATE TABLE j AS SELECT u.id, u.n FROM u JOIN t ON u.id = t.id;",
    );

    for (partitioner, stops) in [(LIBRDKAFKA, false), (JAVA, true)] {
        fill(&fixture, "U", partitioner);
        assert_eq!(fixture.has_stopped("J"), stops);
    }
}
