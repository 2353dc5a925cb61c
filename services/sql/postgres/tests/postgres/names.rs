//! Names and inferred types do not change an answer without an error or a notice.

use crate::Fixture;

/// The name that SHOW TABLES prints found the table's topic, and so summed its history.
#[test]
fn a_name_in_capitals_is_the_table() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.declare("CREATE TABLE totals (k STRING PRIMARY KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1)");
    fixture.declare("INSERT INTO totals VALUES ('a', 1), ('a', 2)");

    fixture.check(r#"select sum(n) from "TOTALS""#, "2");
    fixture.check(r#"select count(n) from "OTHER""#, "0");
}

#[test]
fn an_unrelated_topic_keeps_its_name_with_a_notice() {
    let fixture = Fixture::new("TABLE totals (k STRING PRIMARY KEY, n INT)");
    fixture.declare("CREATE STREAM s (x INT) WITH (KAFKA_TOPIC='TOTALS', VALUE_FORMAT='JSON', PARTITIONS=1)");
    fixture.declare("INSERT INTO s VALUES (1)");
    assert!(fixture.notices(r#"select x from "TOTALS""#).ends_with("write totals"));
}

/// Declaring a stream turned `->>'pageUrl'` into NULL.
#[test]
fn a_key_that_a_declaration_has_changed_is_not_silently_null() {
    let fixture =
        Fixture::new("STREAM t (c STRUCT<pageUrl INT>, l ARRAY<STRUCT<pageUrl INT, `aB` INT>>, m MAP<STRING, INT>)");
    fixture.produce(0, 0, "", r#"{"c":{"pageUrl":1,"more":2},"l":[{"pageUrl":3,"aB":4}],"m":{"x":5}}"#);

    for item in [
        "c->>'pageUrl'",
        "l#>>'{0,pageUrl}'",
        "json_array_elements(l)->'pageUrl'",
        "c::jsonb ? 'pageUrl'",
        "c::jsonb - array['pageUrl']",
        r#"c::jsonb @> '{"pageUrl":1}'"#,
    ] {
        let error = fixture.run(&format!("select {item} from (select * from t) s")).unwrap_err();
        assert!(error.message.contains("write 'pageurl'"), "{item}: {error}");
    }

    fixture.check("select c->>'pageurl', l->0->>'aB', m->>'X' from t", "1|4|");
    assert_eq!(fixture.notices("select c->>'pageurl', m->>'X' from t"), "");
    assert!(fixture.notices("select c->>'more' from t").ends_with("does not declare"));
}

/// A topic that has null in the last thousand records, and in `leading` records before its values.
fn sparse_topic(leading: usize) -> Fixture {
    let fixture = Fixture::new("STREAM other (n INT)");
    let nulls = |count| std::iter::repeat_n(r#"{"n":null,"zip":null}"#, count);
    for value in nulls(leading).chain([r#"{"n":9,"zip":"9"}"#, r#"{"n":50,"zip":"50"}"#]).chain(nulls(1000)) {
        fixture.produce(0, 0, "", value);
    }
    fixture
}

#[test]
fn a_field_that_ends_in_nulls_has_the_type_of_its_first_numbers() {
    sparse_topic(0).check("select max(n), max(zip) from t", "50|9");
}

#[test]
fn numbers_beyond_both_samples_are_not_ordered_as_text() {
    let fixture = sparse_topic(1000);
    for query in
        ["select max(n) from t", "select 1 from t where n > '10'", "select * from (select n from t) s order by 1"]
    {
        assert!(fixture.run(query).unwrap_err().message.ends_with("CREATE STREAM"), "{query}");
    }

    fixture.check("select max(n::int), max(zip) from t", "50|9");
    assert!(fixture.notices("select n from t").contains("n has numbers"));
}

#[test]
fn the_fields_of_other_schemas_give_a_notice() {
    let fixture = Fixture::new("STREAM other (n INT)");
    fixture.declare("CREATE STREAM a (n INT, gone INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO')");
    fixture.declare("INSERT INTO a VALUES (1, 2)");
    assert_eq!(fixture.notices("select * from t"), "");

    fixture.declare("CREATE STREAM b (n INT, added INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO')");
    fixture.declare("INSERT INTO b VALUES (3, 4)");
    assert!(fixture.notices("select * from t").ends_with("to read GONE"));
}

#[test]
fn a_star_does_not_leave_out_a_field_beyond_the_sample() {
    let fixture = Fixture::new("STREAM other (n INT)");
    for value in std::iter::once(r#"{"n":1,"rare":2}"#).chain([r#"{"n":1}"#; 1000]) {
        fixture.produce(0, 0, "", value);
    }

    fixture.check("select sum(n) from t", "1001");
    for query in ["select * from t", "select t.* from t", "select to_json(t) from t"] {
        assert!(fixture.run(query).unwrap_err().message.contains("the field rare has no column"), "{query}");
    }
}
