use std::sync::Arc;

use highwater_sql_engine::Platform as _;
use highwater_sql_postgres::{Context, SqlState};
use highwater_streams_engine::RawRecord;

use crate::{Fixture, rows_of};

#[test]
fn every_type_is_decoded() {
    let fixture = Fixture::new(
        "STREAM t (a BOOLEAN, b INT, c BIGINT, d DOUBLE, e DECIMAL(5, 2), f STRING, g BYTES, h DATE, i TIME, \
         j TIMESTAMP, k ARRAY<INT>, l MAP<STRING, INT>, m STRUCT<zip INT>)",
    );
    let record = r#"{"a":true,"b":1,"c":"2","d":0.5,"e":1.5,"f":"x\"","g":"AQ==","h":1,"i":1000,"j":1,"k":[1,null],
        "l":{"K":1},"m":{"ZIP":7}}"#;
    fixture.produce(0, 0, "", record);
    fixture.produce(0, 0, "", "{}");

    let full = r#"true|1|2|0.5|1.50|x"|01|1970-01-02|00:00:01|1970-01-01T00:00:00.001|[1, ]|{"K":1}|{"zip":7}"#;
    fixture.check("select * from t", &format!("{full};||||||||||||"));
    fixture.check("select f, e, c, b from t", r#"x"|1.50|2|1;|||"#);
}

#[test]
fn a_topic_needs_no_declaration_and_keeps_its_nested_names() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.produce(1, 0, "k", r#"{"userId":1,"Geo":{"zipCode":"10"}}"#);
    fixture.check("select rowkey, userid, geo from t", r#"k|1|{"zipCode":"10"}"#);
}

#[test]
fn objects_of_an_undeclared_topic_do_not_depend_on_the_sample() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.produce(0, 0, "", r#"{"a":{"old":1,"X":"y"},"b":[{}],"c":"text"}"#);
    for _ in 0..1000 {
        fixture.produce(0, 0, "", r#"{"a":{"x":1},"b":[{"x":1}],"c":{"x":1}}"#);
    }

    fixture.check("select a, b from t where a->>'old' = '1'", r#"{"old":1,"X":"y"}|[{}]"#);
    assert!(fixture.run("select c from t").unwrap_err().message.ends_with("CREATE STREAM"));
}

#[test]
fn a_field_with_the_name_of_a_pseudocolumn_is_renamed() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.produce(0, 0, "k", r#"{"rowoffset":5,"rowkey":6,"rowkey_":7}"#);
    fixture.check("select rowoffset, rowoffset_, rowkey, rowkey__, rowkey_ from t", "0|5|k|6|7");
}

#[test]
fn a_topic_that_ends_in_tombstones_has_columns() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.produce(0, 0, "k", r#"{"a":1}"#);
    for _ in 0..1000 {
        fixture.produce(0, 0, "k", "");
    }
    fixture.check("select a from t", "1");
}

#[test]
fn an_unreadable_record_fails_or_is_skipped_and_leaves_nothing_in_the_next_row() {
    let fixture = Fixture::new("STREAM t (a INT, b INT)");
    for value in [r#"{"a":1,"b":"x"}"#, r#"{"b":2}"#, ""] {
        fixture.produce(0, 0, "", value);
    }

    let error = fixture.run("select a, b from t").unwrap_err();
    assert!(error.message.contains("offset 0 of t-0") && error.state == SqlState::DATA_EXCEPTION, "{error:?}");

    let settings = Arc::new([("skip_unreadable_records".to_owned(), "on".to_owned())].into());
    let mut cursor = fixture.open_with(&Context { settings, ..fixture.context() }, "select a, b from t").unwrap();
    assert_eq!(rows_of(&mut cursor).unwrap(), "|2");
    assert!(cursor.take_warning().unwrap().contains("offset 0 of t-0"));
}

#[test]
fn a_table_has_the_last_record_of_each_key() {
    let fixture = Fixture::new("TABLE t (k STRING PRIMARY KEY, n INT)");
    fixture.check("select count(*) from t", "0");
    for (partition, timestamp, key, value) in [
        (0, 9, "late", r#"{"n":1}"#),
        (0, 1, "late", r#"{"n":2}"#),
        (0, 1, "deleted", r#"{"n":3}"#),
        (1, 2, "deleted", ""),
        (0, 5, "moved", r#"{"n":4}"#),
        (1, 3, "moved", r#"{"n":5}"#),
    ] {
        fixture.produce(partition, timestamp, key, value);
    }

    fixture.check("select * from t order by k", "late|2;moved|4");
    fixture.check("select n from t where k in ('moved', 'deleted')", "4");
    fixture.check("select count(*) from t where n = 1 or rowoffset = 0", "0");
    fixture.check("select k from t where rowpartition = 0 order by k", "late;moved");

    fixture.produce(1, 3, "", r#"{"n":6}"#);
    assert_eq!(fixture.run("select * from t").unwrap_err().state, SqlState::DATA_EXCEPTION, "a row needs a key");
}

#[test]
fn an_unreadable_update_does_not_bring_back_the_row_before_it() {
    let fixture = Fixture::new("TABLE t (k STRING PRIMARY KEY, n INT)");
    fixture.produce(0, 0, "k", r#"{"n":1}"#);
    fixture.produce(0, 0, "k", "junk");
    assert_eq!(fixture.run("select * from t").unwrap_err().state, SqlState::DATA_EXCEPTION);
}

#[test]
fn a_key_may_continue_in_the_next_batch() {
    let fixture = Fixture::new("TABLE t (k STRING PRIMARY KEY, n INT)");
    fixture.produce(0, 0, "0", r#"{"n":1}"#);
    for key in 1..5000 {
        fixture.produce(0, 2, &key.to_string(), r#"{"n":1}"#);
        fixture.produce(1, 1, &key.to_string(), r#"{"n":2}"#);
    }
    fixture.check("select count(*), max(n) from t", "5000|1");
}

#[test]
fn conditions_on_pseudocolumns_limit_what_is_read() {
    let fixture = Fixture::new("STREAM t (n INT)");
    for number in 0..20 {
        fixture.produce(number % 2, i64::from(number) * 1000, "", "{}");
    }

    for (condition, rows, offsets) in [
        ("true", 20, 20),
        ("rowpartition = 1", 10, 10),
        ("rowoffset between 2 and 4", 6, 6),
        ("3 > rowoffset and rowpartition in (0, 7)", 3, 3),
        ("rowoffset = 1 or rowpartition = 1", 11, 20),
        ("rowtime >= '1970-01-01T00:00:16Z'", 4, 4),
        ("rowtime > '1970-01-01T00:00:15.9995Z'", 4, 4),
        ("rowtime > now() - interval '1 hour'", 0, 0),
    ] {
        let query = format!("select count(*) from t where {condition}");
        fixture.check(&query, &rows.to_string());

        let plan = fixture.run(&format!("explain {query}")).unwrap();
        assert!(plan.split([' ', ';', '\n']).any(|word| word == format!("offsets={offsets}")), "{plan}");
    }
}

#[test]
fn an_error_names_the_column_that_needs_quotes() {
    let error = Fixture::new("STREAM s (`userId` INT)").run("SELECT userId FROM s").unwrap_err();
    assert!(error.message.contains(r#"did you mean "userId""#), "{error}");
}

#[test]
fn debeziums_truncations_and_unrepeated_values_are_applied() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.declare(
        "CREATE TABLE posts (id INT PRIMARY KEY, n INT, body STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='DEBEZIUM_JSON')",
    );
    let update = |partition, id: i32, n: i32, body: &str| {
        let event = format!(r#"{{"op":"u","after":{{"n":{n},"body":"{body}"}}}}"#);
        fixture.produce(partition, 0, &format!(r#"{{"id":{id}}}"#), &event);
    };
    update(0, 1, 0, "gone");
    update(1, 2, 0, "long");
    update(1, 2, 1, "__debezium_unavailable_value");
    fixture.check("select * from posts order by id", "1|0|gone;2|1|long");

    let headers = vec![("__highwater.replace".to_owned(), None)];
    let truncation = RawRecord { value: Some(r#"{"op":"t"}"#.into()), headers, ..RawRecord::default() };
    fixture.sandbox.produce("t", vec![(0, truncation)]).unwrap();
    fixture.check("select * from posts", "2|1|long");

    update(0, 1, 2, "__debezium_unavailable_value");
    assert!(fixture.run("select * from posts").unwrap_err().message.contains("REPLICA IDENTITY FULL"));
    fixture.check("select body from posts where id = 2", "long");
}
