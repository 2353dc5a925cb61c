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
