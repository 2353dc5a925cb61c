//! A plain SELECT keeps every state inline, so it judges the states that have an entry for each element.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_sql_expr::Expr;
use highwater_sql_syntax::Type;
use highwater_streams_engine::RawRecord;

use super::*;
use crate::fixture::Fixture;
use crate::{Observer, Platform as _, Venue};

const CALLS: &str = "COUNT_DISTINCT(v) a, COLLECT_LIST(v) b, COLLECT_SET(v) c, HISTOGRAM(v) d, TOPK(v, 20) e,
    TOPKDISTINCT(v, 20) f, EARLIEST_BY_OFFSET(v, 20) g, LATEST_BY_OFFSET(v, 20) h, COUNT(*) i";

#[derive(Default)]
struct InMemory(Vec<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Elements for InMemory {
    fn create(&mut self) -> streams::Result<CollectionId> {
        self.0.push(BTreeMap::new());
        Ok(CollectionId(self.0.len() as i64 - 1))
    }

    fn get(&self, id: CollectionId, element: &[u8]) -> streams::Result<Option<Vec<u8>>> {
        Ok(self.0[id.0 as usize].get(element).cloned())
    }

    fn put(&mut self, id: CollectionId, element: &[u8], value: Option<Vec<u8>>) -> streams::Result<()> {
        self.0[id.0 as usize].insert(element.to_vec(), value.expect("a stream deletes no distinct value"));
        Ok(())
    }

    fn scan(&self, _: CollectionId, _: &[u8]) -> streams::Result<Entries> {
        panic!("counting distinct values needs no scan")
    }

    fn release(&mut self, _: CollectionId) -> streams::Result<()> {
        panic!("only windows release collections")
    }
}

fn with_stream() -> Fixture {
    let mut fixture = Fixture::default();
    fixture.run("CREATE STREAM s (k STRING KEY, v STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    fixture
}

/// One of 41 values of 1 KB, or NULL.
fn value(number: i64) -> String {
    if number % 13 == 0 { "NULL".to_owned() } else { format!("LPAD('{}', 1000, '0')", number * 17 % 41) }
}

fn insert(fixture: &mut Fixture, key: &str, time: i64, value: &str) {
    fixture.run(&format!("INSERT INTO s (k, ROWTIME, v) VALUES ('{key}', {time}, {value});"));
}

#[test]
fn large_states_have_the_results_of_inline_ones_in_every_window() {
    let variants = [
        ("", ""),
        ("WINDOW TUMBLING (SIZE 60 MILLISECONDS)", ""),
        ("WINDOW HOPPING (SIZE 60 MILLISECONDS, ADVANCE BY 30 MILLISECONDS)", "EMIT FINAL"),
        ("WINDOW TUMBLING (SIZE 60 MILLISECONDS, RETENTION 70 MILLISECONDS)", "EMIT FINAL"),
        ("WINDOW SESSION (5 MILLISECONDS)", ""),
        ("WINDOW SESSION (5 MILLISECONDS)", "EMIT FINAL"),
    ];
    for (window, emit) in variants {
        let mut fixture = with_stream();
        fixture.run(&format!("CREATE TABLE t AS SELECT k, {CALLS} FROM s {window} GROUP BY k {emit};"));
        for time in 0..100 {
            insert(&mut fixture, "x", time, &value(time));
        }
        insert(&mut fixture, "later", 1000, "''");

        let expected = fixture.rows(&format!("SELECT {CALLS} FROM s {window} WHERE k = 'x' GROUP BY k;"));
        for test in ["k = 'x'", "k LIKE 'x'"] {
            let found = fixture.rows(&format!("SELECT a, b, c, d, e, f, g, h, i FROM t WHERE {test};"));
            assert!(found == expected, "{window} {emit} {test}");
        }
    }
}

#[test]
fn sessions_of_any_sizes_merge() {
    for (earlier, later) in [(1, 50), (50, 1), (30, 50), (50, 30), (10, 10)] {
        let mut fixture = with_stream();
        fixture.run(&format!("CREATE TABLE t AS SELECT k, {CALLS} FROM s WINDOW SESSION (1 SECOND) GROUP BY k;"));
        for number in 0..earlier + later {
            insert(&mut fixture, "x", if number < earlier { 0 } else { 2000 }, &value(number));
        }
        insert(&mut fixture, "x", 1000, "'bridge'");

        let found = fixture.rows("SELECT a, b, c, d, e, f, g, h, i FROM t;");
        assert!(found == fixture.rows(&format!("SELECT {CALLS} FROM s;")), "{earlier} and {later}");
    }
}

#[test]
fn the_rows_of_a_table_leave_large_states() {
    let mut fixture = Fixture::default();
    let select = "SELECT g, COUNT_DISTINCT(v), ARRAY_SORT(COLLECT_LIST(v)), HISTOGRAM(v) FROM r GROUP BY g";
    fixture.run("CREATE TABLE r (id INT PRIMARY KEY, g INT, v STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    fixture.run(&format!("CREATE TABLE t AS {select};"));

    for number in 0..200 {
        fixture.run(&format!("INSERT INTO r VALUES ({}, {}, {});", number % 70, number / 140, value(number)));
    }
    assert!(fixture.rows("SELECT * FROM t ORDER BY g;") == fixture.rows(&format!("{select} ORDER BY g;")));
}

#[test]
fn a_record_writes_little_in_a_group_of_megabytes_and_a_closed_window_leaves_nothing() {
    let mut fixture = with_stream();
    fixture.run(
        "CREATE TABLE t AS SELECT k, COUNT_DISTINCT(v) a, ARRAY_LENGTH(COLLECT_SET(v)) b
         FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL;",
    );
    let (topology, _) = fixture.query_of("T").plan().unwrap().topology("T", fixture.sandbox.services(), None).unwrap();
    let mut driver = crate::push::driver(&topology, "test", |_| 1).unwrap();
    let mut pipe = |number: i32, timestamp| {
        let value = Some(format!(r#"{{"v":"{number:01200}"}}"#).into());
        driver
            .append("S", None, RawRecord { timestamp, key: Some("x".into()), value, ..RawRecord::default() })
            .unwrap();
        driver.run().unwrap();
        driver.read_all()
    };

    for number in 0..2100 {
        let written = pipe(number, 0).into_values().flatten().flat_map(|record| [record.key, record.value]);
        assert!(written.flatten().map(|bytes| bytes.len()).sum::<usize>() < 6000, "record {number}");
    }
    assert_eq!(pipe(0, 1000)["T"][0].value.as_deref().unwrap(), br#"{"A":2100,"B":2100}"#);
    assert!(driver.stats().state_bytes < 6000);
}

#[test]
fn a_large_inline_state_moves_out_with_its_next_record() {
    let argument = Expr::leaf(highwater_sql_expr::Op::Column(0, "V".to_owned()), Type::Int);
    let call = Call {
        name: "COUNT_DISTINCT".to_owned(),
        args: vec![argument],
        ty: Type::BigInt,
        is_distinct: false,
        keeps_values: false,
        limit: None,
    };
    let stored = StoredAccumulators {
        calls: Accumulators::new(&[call], &Fixture::default().sandbox.services().context()).unwrap(),
        observer: Arc::new(Observer::new("Q", 1)).of_step(0),
        is_final: false,
        is_over_table: false,
    };

    let mut store = InMemory::default();
    let mut states = Row(vec![Value::Array((0..5000).map(Value::Int32).collect())]);
    for number in [7, 5000, 8] {
        states = stored.update(Some(states), None, Some(Some(Row(vec![Value::Int32(number)]))), &mut store).unwrap();
        assert!(states.to_bytes().len() < 20);
    }
    assert_eq!(stored.load(states, &store).unwrap().0, [Value::Int64(5001)]);
}

#[test]
fn a_collection_has_all_values_unless_the_user_has_set_a_limit() {
    let lengths = "ARRAY_LENGTH(COLLECT_LIST(v)), ARRAY_LENGTH(COLLECT_SET(v)), ARRAY_LENGTH(MAP_KEYS(HISTOGRAM(v)))";
    let limits = "SET 'ksql.functions.collect_list.limit' = '3'; SET 'ksql.functions.collect_set.limit' = '200';";
    for (settings, expected) in [("", "x|1500|1200|1200"), (limits, "x|3|200|1200")] {
        let mut fixture = with_stream();
        let select = format!("SELECT k, {lengths} FROM s WINDOW TUMBLING (SIZE 1 SECOND)");
        fixture.run(&format!("{settings} CREATE TABLE t AS {select} GROUP BY k EMIT FINAL;"));
        for number in 0..1500 {
            fixture.produce("S", 0, Some("x"), Some(format!(r#"{{"v":"{}"}}"#, number % 1200).as_bytes()));
        }
        insert(&mut fixture, "later", 60_000, "''");

        assert_eq!(fixture.rows("SELECT k, ksql_col_0, ksql_col_1, ksql_col_2 FROM t;"), [expected]);
        assert_eq!(fixture.rows(&format!("{select} WHERE k = 'x' GROUP BY k;")), [expected]);
    }
}

#[test]
fn a_collection_that_fills_its_record_or_its_memory_stops_the_query() {
    for (rest, rows) in [("GROUP BY k", 2), ("WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k EMIT FINAL", 112)] {
        let mut fixture = with_stream();
        fixture.run(&format!("CREATE TABLE t AS SELECT k, COLLECT_LIST(LPAD(v, 600000, '0')) FROM s {rest};"));
        for _ in 0..rows {
            assert!(!fixture.has_stopped("T"));
            insert(&mut fixture, "x", 0, "'1'");
        }
        assert!(fixture.has_stopped("T"), "{rest}");
    }
}

#[test]
fn a_sum_of_integers_is_wide_unless_the_query_must_keep_its_types() {
    for (venue, expected) in [(Venue::Interactive, "3000000000"), (Venue::QueriesFile, "2000000000")] {
        let mut fixture = Fixture::at(venue);
        fixture.run(
            "CREATE STREAM s (n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE TABLE t AS SELECT 1 AS g, SUM(n) AS total FROM s GROUP BY 1;",
        );
        fixture.produce_values("S", [r#"{"n":1000000000}"#; 3]);

        assert_eq!(fixture.rows("SELECT total FROM t;"), [expected]);
        assert_eq!(fixture.has_stopped("T"), venue == Venue::QueriesFile);
    }
}

#[test]
fn a_corrected_double_leaves_no_error_in_the_sum_of_a_table() {
    for other_call in ["COUNT(*)", "COUNT(v)", "MAX(v)"] {
        let mut fixture = Fixture::default();
        fixture.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, g INT, v DOUBLE) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE TABLE t AS SELECT g, {other_call} other, SUM(v) total, AVG(v) mean FROM r GROUP BY g;
             INSERT INTO r VALUES (1, 1, 19.75), (2, 2, 0.1), (3, 1, NULL), (2, 1, 1e18), (2, 1, 5.0);"
        ));
        for test in ["g > 0", "g = 1"] {
            let rows = fixture.rows(&format!("SELECT total, mean FROM t WHERE {test};"));
            assert_eq!(rows, ["24.75|12.375"], "{other_call} {test}");
        }
    }
}

#[test]
fn a_corrected_double_leaves_no_error_in_the_moments_of_a_table() {
    for other_call in ["COUNT(*)", "SUM(x)", "MAX(x)"] {
        let mut fixture = Fixture::default();
        let calls = format!("{other_call} other, STDDEV_SAMPLE(x) spread, CORRELATION(x, y) fit");
        fixture.run(&format!(
            "CREATE TABLE r (id INT PRIMARY KEY, g INT, x DOUBLE, y DOUBLE) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
             CREATE TABLE t AS SELECT g, {calls} FROM r GROUP BY g;
             INSERT INTO r VALUES (1, 1, 1e9, 5), (2, 1, 1000000000.5, 4), (3, 1, NULL, 1), (4, 1, 1e18, NULL);
             INSERT INTO r VALUES (4, 1, 0.1, 1e30), (4, 1, 1000000001, 3);"
        ));
        for test in ["g > 0", "g = 1"] {
            let rows = fixture.rows(&format!("SELECT spread, fit / 2 FROM t WHERE {test};"));
            assert_eq!(rows, ["0.5|-0.5"], "{other_call} {test}");
        }
    }
}

#[test]
fn the_deviation_of_nan_is_not_zero() {
    let mut fixture = with_stream();
    fixture.run("INSERT INTO s VALUES ('a', '1'), ('a', 'NaN');");
    assert_eq!(fixture.rows("SELECT STDDEV_SAMPLE(CAST(v AS DOUBLE)) FROM s;"), ["NaN"]);
}
