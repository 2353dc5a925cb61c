//! Top-N, `OVER` and the other steps of version 3: their stored formats, and their results on longer inputs.

use std::collections::BTreeMap;

use serde_json::json;

use crate::fixture::Fixture;
use crate::{PersistentQuery, Platform as _};

const TOP: &str = "TABLE r AS SELECT * FROM (SELECT k, x, ROW_NUMBER() OVER (ORDER BY x) AS n FROM t) WHERE n <= 3";
const LAG: &str = "STREAM r AS SELECT LAG(x) OVER (ORDER BY ROWTIME) AS y FROM s";

fn fixture(definition: &str) -> Fixture {
    let mut fixture = Fixture::default();
    fixture.run(
        "CREATE STREAM s (x INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE TABLE t (k STRING PRIMARY KEY, x INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);
         CREATE TABLE d (k INT PRIMARY KEY, x INT) WITH (VALUE_FORMAT='DEBEZIUM_JSON', PARTITIONS=1);
         CREATE TABLE w AS SELECT x, MAX(x) AS m FROM s WINDOW TUMBLING (SIZE 1 DAY) GROUP BY x;",
    );
    fixture.run(&format!("CREATE {definition};"));
    fixture
}

fn stored(definition: &str) -> PersistentQuery {
    fixture(definition).query_of("R")
}

/// A fixed sequence of irregular numbers.
fn draw(index: u32, bound: u32) -> u32 {
    crc32fast::hash(&index.to_be_bytes()) % bound
}

#[test]
fn steps_have_fixed_names_of_state() {
    let zoned = "TABLE r AS SELECT x, COUNT(*) FROM s WINDOW TUMBLING (SIZE 1 DAY, TIME ZONE 'UTC') GROUP BY x";
    for (definition, name) in [
        (TOP, "top-1-repartition"),
        (LAG, "over-1-pending"),
        (zoned, "aggregate-1-repartition"),
        ("STREAM r AS SELECT a.x, b.x FROM s a JOIN s b WITHIN 1 DAY ON a.x = b.x", "join-1-right-repartition"),
        (&format!("{LAG} UNION ALL SELECT x FROM s"), "union-1-2-repartition"),
        ("TABLE r AS SELECT x, MIN(k) FROM t GROUP BY x", "aggregate-1-elements"),
        ("TABLE r AS SELECT x, COUNT(*) FROM w GROUP BY x", "windows-1-repartition"),
        ("TABLE r AS SELECT * FROM d", "partitioned-1"),
    ] {
        let fixture = fixture(definition);
        let query = fixture.query_of("R");
        let (topology, _) = query.plan().unwrap().topology("R", fixture.sandbox.services(), None).unwrap();
        assert!(topology.to_string().contains(name), "{definition}: {topology}");
    }
}

#[test]
fn a_plan_is_written_in_version_4_and_read_in_versions_1_to_4() {
    let query = fixture(LAG).query_of("W");
    assert_eq!(query.plan_version, 4);

    for (plan_version, is_readable) in [(0, false), (1, true), (2, true), (3, true), (4, true), (5, false)] {
        let stored = PersistentQuery { plan_version, ..query.clone() };
        assert_eq!(stored.plan().is_ok(), is_readable, "version {plan_version}");
    }
}

#[test]
fn a_damaged_step_is_an_error() {
    let top = "/root/inputs/0/inputs/0/inputs/0/operation/top_n";
    let over = "/root/inputs/0/operation/over";
    for (definition, pointer, value) in [
        (TOP, format!("{top}/limit"), json!(0)),
        (TOP, format!("{top}/expiry"), json!({"window": {"part": 0, "unit_ms": 1, "after_ms": 1}})),
        (TOP, format!("{top}/ordering/order/0/expr/0/0/column/0"), json!(9)),
        (LAG, format!("{over}/functions/0/lag/offset"), json!(0)),
        (LAG, format!("{over}/functions/0/lag/value/0/0/column/0"), json!(9)),
    ] {
        let mut query = stored(definition);
        *query.plan.pointer_mut(&pointer).unwrap() = value;
        assert_eq!(query.plan().unwrap_err().message, "step 1 of the plan is malformed", "{pointer}");
    }
}

#[test]
fn the_first_rows_and_the_extremes_of_a_table_are_right_after_every_change() {
    let mut fixture = fixture(TOP);
    fixture.run("CREATE TABLE e AS SELECT 1 AS g, MIN(x), MAX(x) FROM t GROUP BY 1;");
    fixture.produce("T", 0, Some("0"), Some(b"{}"));

    for index in 0..300 {
        let value = (draw(index, 3) > 0).then(|| json!({"x": draw(index, 5)}).to_string());
        fixture.produce("T", 0, Some(&draw(index, 7).to_string()), value.as_ref().map(String::as_bytes));

        let first = fixture.rows("SELECT k, x FROM t ORDER BY x, k LIMIT 3;");
        assert_eq!(fixture.rows("SELECT k, x FROM r ORDER BY n;"), first, "{index}");
        assert_eq!(fixture.rows("SELECT * FROM e WHERE g = 1;"), fixture.rows("SELECT 1, MIN(x), MAX(x) FROM t;"));
    }
}

/// Such a row counted as deleted.
#[test]
fn a_row_that_is_too_large_to_rank_stops_the_query() {
    let mut fixture = fixture("TABLE texts (k STRING PRIMARY KEY, v STRING) WITH (VALUE_FORMAT='JSON', PARTITIONS=1)");
    fixture.run(
        "CREATE TABLE e AS SELECT 1 AS g, COUNT(*) AS c, MIN(v) AS v FROM texts GROUP BY 1;
         CREATE TABLE r AS SELECT * FROM (SELECT k, ROW_NUMBER() OVER (ORDER BY v) AS n FROM texts) WHERE n <= 2;
         INSERT INTO texts VALUES ('1', 'a'), ('2', 'b'), ('3', 'c'), ('1', LPAD('', 400000, 'z'));",
    );
    assert!(fixture.has_stopped("E") && fixture.has_stopped("R"));
    assert_eq!(fixture.rows("SELECT c, v FROM e;"), ["3|a"]);
    assert_eq!(fixture.rows("SELECT k FROM r ORDER BY n;"), ["1", "2"]);

    fixture.run(&format!("ALTER QUERY {} ON ERROR SKIP;", fixture.query_of("E").id));
    fixture.run("INSERT INTO texts VALUES ('1', 'd');");
    assert_eq!(fixture.rows("SELECT c, v FROM e;"), ["3|b"]);
}

#[test]
fn a_result_that_is_too_large_for_the_sink_stops_the_query_or_is_deleted_on_request() {
    for (on_error, while_large, afterwards) in [("stop", &["1"][..], ["1"]), ("skip", &[], ["2"])] {
        let mut fixture = fixture(LAG);
        fixture.run(&format!(
            "SET 'highwater.on.error' = '{on_error}';
             CREATE TABLE e AS SELECT 1 AS g, SUM(x) AS x, LPAD('', CAST(SUM(x) AS INT), 'z') FROM t GROUP BY 1;
             CREATE {};",
            TOP.replace('*', "n, x, LPAD('', x, 'z')").replace("TABLE r", "TABLE top")
        ));

        for (length, expected) in [(1, &["1"][..]), (2_000_000, while_large), (2, &afterwards)] {
            fixture.run(&format!("INSERT INTO t VALUES ('1', {length});"));
            assert_eq!(fixture.rows("SELECT x FROM e;"), expected);
            assert_eq!(fixture.rows("SELECT x FROM top;"), expected);
        }
        assert_eq!(fixture.has_stopped("E"), on_error == "stop");
    }
}

#[test]
fn a_lookup_has_the_rows_of_the_topic() {
    let mut fixture = fixture("TABLE r AS SELECT x, COUNT(*) AS n FROM s GROUP BY x");
    fixture.run("INSERT INTO s VALUES (1); INSERT INTO r VALUES (2, 5);");
    assert_eq!(fixture.rows("SELECT n FROM r WHERE x IN (1, 2) ORDER BY x;"), ["1", "5"]);

    fixture.run(
        "SET 'highwater.on.error' = 'skip';
         CREATE TABLE e AS SELECT 1 AS g, LPAD('', MAX(x), 'z') AS v FROM t GROUP BY 1;
         INSERT INTO t VALUES ('1', 2000000);",
    );
    assert_eq!(fixture.rows("SELECT g FROM e WHERE g = 1;"), [""; 0]);
}

#[test]
fn sliding_frames_equal_the_sums_of_their_rows() {
    let mut fixture = fixture(
        "STREAM r AS SELECT SUM(x) OVER (ORDER BY ROWTIME ROWS 6 PRECEDING GRACE PERIOD 1 SECOND) AS by_rows,
         SUM(x) OVER (ORDER BY ROWTIME RANGE 9 MILLISECONDS PRECEDING) AS by_range FROM s",
    );
    let mut by_time = BTreeMap::new();
    for index in 0..200 {
        let time = draw(index, 499);
        fixture.run(&format!("INSERT INTO s (ROWTIME, x) VALUES ({time}, {index});"));
        by_time.insert((time, index), index);
    }
    fixture.run("INSERT INTO s (ROWTIME, x) VALUES (9999, 0);");

    let mut by_rows = Vec::new();
    let mut by_range = Vec::new();
    for key @ (time, _) in by_time.keys() {
        by_rows.push(by_time.range(..=key).rev().take(7).map(|(_, x)| x).sum::<u32>().to_string());
        let frame = by_time.range((time.saturating_sub(9), 0)..(time + 1, 0));
        by_range.push(frame.map(|(_, x)| x).sum::<u32>().to_string());
    }
    assert_eq!(fixture.rows("SELECT by_rows FROM r;"), by_rows);
    assert_eq!(fixture.rows("SELECT by_range FROM r;"), by_range);
}

#[test]
fn the_examples_of_the_manual_start() {
    let mut fixture = Fixture::default();
    for block in include_str!("../../../../../docs/sql/streaming.md").split("```sql").skip(1) {
        fixture.run(block.split("```").next().unwrap());
    }
    assert_eq!(fixture.sandbox.catalog().queries.len(), 6);
}
