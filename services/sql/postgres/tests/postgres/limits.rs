use std::sync::Arc;
use std::thread;

use highwater_sql_postgres::{SqlState, parse};

use crate::{Fixture, rows_of};

/// Each needs more than the memory of [`large`], and has this result.
const SPILLING: [(&str, &str); 5] = [
    ("select count(m) from (select max(text) over (partition by left(text, 3)) m from t) s", "20000"),
    ("select max(r) from (select rank() over (order by text desc) r from t) s", "20000"),
    ("select count(*) from (select text from t group by text having count(*) = 1) s", "20000"),
    ("select count(*) from t a join t b on a.text = b.text", "20000"),
    ("select sum(octet_length(text)) from latest", "20000000"),
];

/// 20 MB of distinct texts, and 16 MiB of memory.
fn large() -> Fixture {
    let mut fixture = Fixture::new("STREAM t (text STRING)");
    fixture
        .declare("CREATE TABLE latest (k STRING PRIMARY KEY, text STRING) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON')");
    let padding = "x".repeat(995);
    for number in 10_000..30_000 {
        fixture.produce(number % 2, 0, &number.to_string(), &format!(r#"{{"text":"{number}{padding}"}}"#));
    }
    fixture.limits.memory_bytes = 16 << 20;
    fixture
}

#[test]
fn sorts_aggregates_joins_and_tables_spill() {
    let fixture = large();
    for (query, expected) in SPILLING {
        fixture.check(query, expected);
    }
}

#[test]
fn a_statement_fails_at_its_spill_limit_and_closes_its_files() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = large();
    fixture.limits.spill_bytes = 1 << 20;
    fixture.limits.spill_folder = folder.path().canonicalize().unwrap();

    for (query, _) in SPILLING {
        let mut cursor = fixture.open(query).unwrap();
        let error = rows_of(&mut cursor).unwrap_err();
        assert_eq!(error.state, SqlState::CONFIGURATION_LIMIT_EXCEEDED, "{query}: {error}");

        let mut files = std::fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|link| link.path().read_link());
        assert!(!files.any(|path| path.starts_with(&fixture.limits.spill_folder)));
    }
}

#[test]
fn window_functions_stay_within_the_memory_limit() {
    let fixture = large();
    for call in [
        "max(text) over ()",
        "lead(text, 100000) over ()",
        "array_agg(rowoffset) over ()",
        "string_agg(text, ',') over (rows unbounded preceding)",
    ] {
        let error = fixture.run(&format!("select count(w) from (select {call} w from t) s")).unwrap_err();
        assert_eq!(error.state, SqlState::OUT_OF_MEMORY, "{call}: {error}");
    }
}

#[test]
fn a_partition_of_a_window_may_continue_in_the_next_batches() {
    let fixture = Fixture::new("STREAM t (n INT)");
    for size in [3, 8192, 12_288, 24_576] {
        let counts = format!("select count(*) over (partition by n / {size}) c from generate_series(0, 24575) s(n)");
        fixture.check(&format!("select min(c), max(c), count(*) from ({counts}) s"), &format!("{size}|{size}|24576"));
    }
}

#[test]
fn endless_work_can_be_cancelled() {
    let fixture = Fixture::new("STREAM t (n INT)");
    for number in 0..1000 {
        fixture.produce(0, 0, "", &format!(r#"{{"n":{number}}}"#));
    }

    for query in [
        "select max(a.n + b.n + c.n + d.n) from t a, t b, t c, t d",
        "select a.n from t a, t b, t c, t d where a.n + b.n + c.n + d.n < 0",
        "select max(a) from generate_series(1, 1000000) a(a), generate_series(1, 1000000) b(b) where a + b < 0",
        "select max(n) from generate_series(1, 1000000000000) s(n)",
        "select count(*) from generate_series(1, 9000) s(n) where -n = any(array(select a.n from t a, t b limit 90000))",
        "with recursive r as (select 1 as n union all select n from r) select count(*) from r",
    ] {
        let cancelled = SqlState::QUERY_CANCELED.error("cancelled");
        let mut looks = 0;
        let outcome = fixture.open(query).unwrap().next(&mut |_, _| {
            looks += 1;
            if looks < 3 { Ok(()) } else { Err(cancelled.clone()) }
        });
        assert_eq!(outcome, Err(cancelled), "{query}");
    }
}

#[test]
fn a_panic_fails_its_statement() {
    let fixture = Fixture::new("STREAM t (n INT)");
    fixture.produce(0, 0, "", "{}");

    for is_in_scan in [false, true] {
        let mut context = fixture.context();
        let caller = context.caller;
        context.caller = Arc::new(move || {
            assert!((thread::current().name() == Some("scan")) != is_in_scan, "planted");
            caller()
        });
        let outcome = fixture.open_with(&context, "select count(*) from t").and_then(|mut cursor| rows_of(&mut cursor));
        assert_eq!(outcome, Err(SqlState::INTERNAL_ERROR.error("internal error: planted")));
    }
}

#[test]
fn a_statement_of_a_thousand_levels_is_rejected() {
    let fixture = Fixture::new("STREAM t (n INT)");
    let doubling: String = (0..40).map(|n| format!(", q{} as (select 1 from q{n} a, q{n} b)", n + 1)).collect();
    for query in [
        format!("select {}1{}", "(".repeat(1000), ")".repeat(1000)),
        format!("select {}1", "- ".repeat(1000)),
        format!("select {}'1'", "interval ".repeat(5000)),
        format!("select 1{}", "+1".repeat(1000)),
        format!("select 1{}", "+1".repeat(100_000)),
        format!("select 1{}", "::int".repeat(1000)),
        format!("select null::int{}", "[]".repeat(1000)),
        format!("select (array[1]){}", "[1]".repeat(1000)),
        format!("select 1{}", " union select 1".repeat(1000)),
        format!("select 1 from t{}", " cross join t".repeat(1000)),
        format!("select 1 from t{}", ", unnest(array[1])".repeat(1000)),
        format!("with q0 as (select 1){doubling} select * from q40"),
    ] {
        let error = fixture.run(&query).unwrap_err();
        assert_eq!(error.state, SqlState::STATEMENT_TOO_COMPLEX, "{query:.40}: {error}");
    }

    let nested_type = format!("select 1::{}int", "array<".repeat(5000));
    assert_eq!(parse(&nested_type).unwrap_err().state, SqlState::SYNTAX_ERROR);
}

#[test]
fn a_condition_does_not_multiply_in_a_chain_of_subqueries() {
    let fixture = Fixture::new("STREAM t (n INT)");
    fixture.produce(0, 0, "", r#"{"n":1}"#);
    let chain = |levels, rest| {
        let level = "select case when n > 1 then n - 1 else n + 1 end n from (";
        format!("select n from ({}select n from t{}) s", level.repeat(levels), format!(") s{rest}").repeat(levels))
    };

    for rest in ["", " group by 1"] {
        fixture.check(&format!("{} order by n", chain(20, rest)), "1");
        fixture.check(&format!("{} where n > 0", chain(4, rest)), "1");
        let error = fixture.run(&format!("{} where n > 0", chain(20, rest))).unwrap_err();
        assert_eq!(error.state, SqlState::STATEMENT_TOO_COMPLEX, "{error}");
    }
}

#[test]
fn the_parser_does_not_backtrack_for_ever() {
    let nested = |open: &str, inner: &str, close: &str| format!("{}{inner}{}", open.repeat(24), close.repeat(24));
    for rest in [
        nested("cast(", "x y z", ")"),
        nested("not (", "x y z", ")"),
        nested("case when ", "x y z", " then 1 end"),
        nested("from ((select ", "x y z", "))"),
        nested("from ((delete ", "x y z", "))"),
    ] {
        assert!(parse(&format!("select {rest}")).is_err(), "{rest}");
    }

    for rest in [nested("abs(coalesce(", "1", ", 0))"), format!("1 in (1{})", ",1".repeat(100_000))] {
        parse(&format!("select {rest}")).unwrap();
    }
}

#[test]
fn no_statement_reaches_a_file() {
    let fixture = Fixture::new("STREAM t (n INT)");
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("rows.csv");
    std::fs::write(&path, "n\n1\n").unwrap();

    for statement in [
        "select * from 'PATH'",
        r#"select * from "file://PATH""#,
        "select * from read_csv('PATH')",
        "create external table e (n int) stored as textfile location 'PATH'",
        "copy (select 2) to 'PATH'",
        "explain analyze copy (select 2) to 'PATH'",
    ] {
        assert!(fixture.run(&statement.replace("PATH", path.to_str().unwrap())).is_err(), "{statement}");
    }
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "n\n1\n");
}
