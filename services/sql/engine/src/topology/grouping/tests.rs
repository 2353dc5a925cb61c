//! NULL groups and emptied groups. A plain SELECT of the same statement judges each persistent query.

use crate::fixture::Fixture;
use crate::{Change, Platform as _};

fn fixture() -> Fixture {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE STREAM s (a STRING, b INT, c BYTES, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=3);
         CREATE TABLE t (id INT PRIMARY KEY, a STRING, b INT, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=3);",
    );
    fixture
}

fn fill(fixture: &mut Fixture) {
    fixture.run(
        "INSERT INTO s (ROWTIME, a, b, n) VALUES
           (0, 'x', 1, 1), (1, NULL, NULL, 2), (2, '', 0, 4), (3, NULL, 1, 8), (4, 'x', NULL, 16), (2000, NULL, NULL, 32);
         INSERT INTO t VALUES (1, 'x', 1, 1), (2, NULL, NULL, 2), (3, NULL, 1, 4), (4, 'y', 2, 8), (4, NULL, NULL, 16);",
    );
}

fn sorted(mut rows: Vec<String>) -> Vec<String> {
    rows.sort();
    rows
}

/// Stores the query of `R` as version 0.1.6 has.
fn make_older(fixture: &Fixture) {
    let mut query = fixture.query_of("R");
    query.plan["layout"].as_object_mut().unwrap().remove("null_groups").unwrap();
    query.plan_version = 3;
    fixture.sandbox.submit(0, vec![Change::PutQuery(query)]).unwrap();
}

#[test]
fn null_is_a_group_in_every_key_format_and_window() {
    let keys = ["KAFKA", "JSON", "DELIMITED", "AVRO", "JSON_SR", "PROTOBUF"].into_iter().flat_map(|format| {
        ["a", "b", "a, b"]
            .into_iter()
            .filter(move |key| format != "KAFKA" || key.len() == 1)
            .map(move |key| (format, key))
    });
    for (format, key) in keys {
        for input in ["t", "s", "s WINDOW TUMBLING (SIZE 1 SECOND)", "s WINDOW SESSION (1 SECOND)"] {
            let mut fixture = fixture();
            let select = format!("SELECT {key}, SUM(n) AS total FROM {input} GROUP BY {key}");
            fixture.run(&format!("CREATE TABLE r WITH (KEY_FORMAT='{format}') AS {select};"));
            fill(&mut fixture);

            let found = sorted(fixture.rows(&format!("SELECT {key}, total FROM r;")));
            assert_eq!(found, sorted(fixture.rows(&format!("{select};"))), "{format}: {select}");
        }
    }
}

#[test]
fn a_key_that_would_be_read_as_another_stops_the_query() {
    let mut fixture = fixture();
    fixture.run("CREATE TABLE r WITH (KEY_FORMAT='KAFKA') AS SELECT c, SUM(n) FROM s GROUP BY c;");
    fill(&mut fixture);
    assert!(fixture.has_stopped("R"));
}

#[test]
fn later_queries_have_the_null_group_and_do_not_join_it() {
    for select in [
        "SELECT a, total FROM g",
        "SELECT total % 2 AS odd, COUNT(*) FROM g GROUP BY total % 2",
        "SELECT g.a, g.total, h.total FROM g JOIN h ON g.a = h.a",
        "SELECT g.a, g.total, h.total FROM g LEFT JOIN h ON g.a = h.a",
        "SELECT h.a, g.total, h.total FROM g RIGHT JOIN h ON g.a = h.a",
        "SELECT t.id, g.total FROM t LEFT JOIN g ON t.a = g.a",
        "SELECT x.a, x.b, y.total FROM p x LEFT JOIN (SELECT a, b, SUM(n) AS total FROM t GROUP BY a, b) y
         ON x.a = y.a AND x.b = y.b",
        "SELECT t.id, COUNT(*) FROM s LEFT JOIN t ON s.n = t.id GROUP BY t.id",
    ] {
        let mut fixture = fixture();
        fixture.run(
            "CREATE TABLE g AS SELECT a, SUM(n) AS total FROM s GROUP BY a;
             CREATE TABLE h AS SELECT a, SUM(n) AS total FROM t GROUP BY a;
             CREATE TABLE p AS SELECT a, b, SUM(n) AS total FROM s GROUP BY a, b;
             INSERT INTO t (ROWTIME, id) VALUES (0, 1), (0, 2), (0, 4);",
        );
        fixture.run(&format!("CREATE TABLE r AS {select};"));
        fill(&mut fixture);

        assert_eq!(sorted(fixture.rows("SELECT * FROM r;")), sorted(fixture.rows(&format!("{select};"))), "{select}");
        assert_eq!(fixture.rows("SELECT total FROM g WHERE a IS NULL;"), ["42"]);
        assert_eq!(fixture.rows("SELECT total FROM g WHERE a IN ('x', NULL);"), ["17"]);
    }
}

#[test]
fn two_null_groups_stop_a_full_join() {
    let mut fixture = fixture();
    fixture.run(
        "CREATE TABLE r AS SELECT * FROM (SELECT a, SUM(n) AS total FROM s GROUP BY a) g
         FULL JOIN (SELECT a, SUM(n) AS total FROM t GROUP BY a) h ON g.a = h.a;
         INSERT INTO s (n) VALUES (1);",
    );
    assert_eq!(fixture.rows("SELECT g_total FROM r;"), ["1"]);

    fixture.run("INSERT INTO t (id) VALUES (1);");
    assert!(fixture.has_stopped("R"));
}

#[test]
fn null_is_a_partition_of_a_top_n() {
    for (input, expected) in [("s", "32"), ("t", "16")] {
        let mut fixture = fixture();
        let numbered = format!("SELECT a, n, ROW_NUMBER() OVER (PARTITION BY a ORDER BY n DESC) AS place FROM {input}");
        fixture.run(&format!("CREATE TABLE r AS SELECT a, n FROM ({numbered}) WHERE place = 1;"));
        fill(&mut fixture);
        assert_eq!(fixture.rows("SELECT n FROM r WHERE a IS NULL;"), [expected]);
    }
}

#[test]
fn records_without_a_key_are_one_group_or_stop_the_query() {
    let mut fixture = fixture();
    fixture.run(
        "CREATE STREAM keyed (k STRING KEY, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=2);
         SET 'highwater.repartition.sources' = 'false';
         CREATE TABLE direct AS SELECT k, COUNT(*) AS c FROM keyed GROUP BY k;
         UNSET 'highwater.repartition.sources';",
    );
    for partition in [0, 0, 1] {
        fixture.produce("KEYED", partition, None, Some(b"{}"));
    }
    assert_eq!(fixture.rows("SELECT c FROM direct;"), ["2"]);
    assert!(fixture.has_stopped("DIRECT"));

    fixture.run("CREATE TABLE r AS SELECT k, COUNT(*) AS c FROM keyed GROUP BY k;");
    assert_eq!(fixture.rows("SELECT c FROM r;"), ["3"]);
}

#[test]
fn an_older_query_stops_at_a_null_group() {
    for input in ["s", "t"] {
        let mut fixture = fixture();
        fixture.run(&format!("CREATE TABLE r AS SELECT a, COUNT(*) FROM {input} GROUP BY a;"));
        make_older(&fixture);
        fill(&mut fixture);

        assert!(fixture.has_stopped("R"));
        assert_eq!(fixture.rows("SELECT * FROM r;"), ["x|1"]);
    }
}

#[test]
fn a_group_is_deleted_with_its_last_row() {
    for calls in
        ["COUNT(*)", "SUM(n)", "COUNT(n), AVG(n)", "MIN(n)", "COUNT_DISTINCT(n), ARRAY_LENGTH(COLLECT_LIST(n))"]
    {
        let mut fixture = fixture();
        let select = format!("SELECT a, {calls} FROM t GROUP BY a");
        fixture.run(&format!("CREATE TABLE r AS {select};"));

        // A group whose only row has NULL is not empty.
        for row in ["1, 'x', 0, 1", "2, 'x', 0, NULL", "1, 'y', 0, 1", "2, 'x', 0, 5", "2, 'y', 0, 5", "1, 'x', 0, 7"] {
            fixture.run(&format!("INSERT INTO t VALUES ({row});"));
            let expected = sorted(fixture.rows(&format!("{select};")));
            assert_eq!(sorted(fixture.rows("SELECT * FROM r;")), expected, "{calls} after {row}");
            assert_eq!(sorted(fixture.rows("SELECT * FROM r WHERE a IN ('x', 'y');")), expected, "{calls} after {row}");
        }
    }
}
