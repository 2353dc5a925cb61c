use highwater_sql_syntax::Type;

use crate::fixture::Fixture;
use crate::{Platform as _, Venue};

fn value_of(expr: &str) -> String {
    let mut fixture = Fixture::default();
    fixture.run("CREATE STREAM s (k STRING, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
    fixture.run("INSERT INTO s (ROWTIME, k, n) VALUES (1000, 'a', 5), (2000, 'b', NULL), (3000, 'c', 7);");
    fixture.rows(&format!("SELECT {expr} FROM s;")).join(" ")
}

#[test]
fn a_union_of_any_length_is_flat() {
    let parts: Vec<_> = (0..4000).map(|number| format!("SELECT {number} UNION ALL SELECT 0")).collect();
    assert_eq!(Fixture::default().rows(&parts.join(" UNION ")).len(), 4001);
}

#[test]
fn with_queries_cannot_multiply_the_depth_of_a_statement() {
    let cases = [
        (format!("{}(SELECT a FROM PREVIOUS){} a", "ABS(".repeat(20), ")".repeat(20)), "more than 200 levels"),
        ("ARRAY[ARRAY[ARRAY[ARRAY[a]]]] a FROM PREVIOUS".to_owned(), "at most 100 levels"),
        ("MAP(a := a) a FROM PREVIOUS".to_owned(), "4000 parts"),
    ];
    for (body, expected) in cases {
        let mut statement = "WITH q0 AS (SELECT 1 a)".to_owned();
        for number in 0..38 {
            statement += &format!(", q{} AS (SELECT {})", number + 1, body.replace("PREVIOUS", &format!("q{number}")));
        }
        let error = Fixture::default().try_rows(&(statement + " SELECT a FROM q38;")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_time_column_is_compared_with_a_time_in_text() {
    assert_eq!(value_of("ROWTIME > '1970-01-01T00:00:02'"), "false false true");
    assert_eq!(value_of("'1970-01-01T01:00:02+0100' = s.ROWTIME"), "false true false");
    assert_eq!(value_of("ROWTIME BETWEEN '1970-01-01' AND '02000'"), "true true false");
    for partial in ["2022", "1970-02", "1970-01-02", "1970-01-01T01", "1970-01-01T00:01"] {
        assert_eq!(value_of(&format!("ROWTIME < '{partial}'")), "true true true", "{partial}");
    }
    assert_eq!(value_of("MAX(ROWTIME) IN ('1970-01-01 00:00:03.000')"), "true");
}

#[test]
fn topk_carries_further_columns() {
    assert_eq!(value_of("TOPK(n, k, 3)"), "[Struct{sort_col=7,col0=c}, Struct{sort_col=5,col0=a}]");
}

#[test]
fn rounding_keeps_the_types_of_sinks_that_may_exist() {
    for (venue, precision) in [(Venue::Interactive, 3), (Venue::QueriesFile, 2)] {
        let mut fixture = Fixture::at(venue);
        for name in ["s", "narrow"] {
            fixture.run(&format!("CREATE STREAM {name} (d DECIMAL(2, 1)) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);"));
        }
        fixture.run("CREATE STREAM up AS SELECT CEIL(d) AS d FROM s; INSERT INTO narrow SELECT CEIL(d) AS d FROM s;");
        assert_eq!(fixture.sandbox.catalog().sources["UP"].columns[0].ty, Type::Decimal(precision, 1));
    }
}

/// The source `l` has the key 1, and `r` the keys 2 and, much later, 3.
fn two_sources(kind: &str, key: &str) -> Fixture {
    let mut fixture = Fixture::default();
    let role = if kind == "TABLE" { "PRIMARY KEY" } else { "KEY" };
    for name in ["l", "r"] {
        fixture
            .run(&format!("CREATE {kind} {name} ({key} INT {role}, n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);"));
    }
    fixture.run(&format!("INSERT INTO l (ROWTIME, {key}, n) VALUES (1, 1, 10);"));
    fixture.run(&format!("INSERT INTO r (ROWTIME, {key}, n) VALUES (2, 2, 20), (9000, 3, 30);"));
    fixture
}

#[test]
fn a_full_join_has_a_synthetic_key() {
    for (kind, within) in [("TABLE", ""), ("STREAM", "WITHIN 1 SECOND")] {
        for (key, name) in [("id", "ROWKEY"), ("rowkey", "ROWKEY_1")] {
            let mut fixture = two_sources(kind, key);
            let from = format!("FROM l FULL OUTER JOIN r {within} ON l.{key} = r.{key} WHERE {name} < 3");
            let select = format!("SELECT {name}, l.n, r.n {from}");
            fixture.run(&format!("CREATE {kind} named AS {select}; CREATE {kind} starred AS SELECT * {from};"));
            fixture.run(&format!("CREATE {kind} renamed AS SELECT {name} AS k, l.n, r.n {from};"));

            for query in [
                format!("{select};"),
                format!("{select} EMIT CHANGES;"),
                format!("SELECT {name}, l_n, r_n FROM named;"),
                format!("SELECT {name}, l_n, r_n FROM starred;"),
                "SELECT k, l_n, r_n FROM renamed;".to_owned(),
            ] {
                assert_eq!(fixture.rows(&query), ["1|10|null", "2|null|20"], "{kind}: {query}");
            }
        }
    }
}

#[test]
fn another_join_has_a_synthetic_key_only_if_it_compares_no_column() {
    let mut fixture = two_sources("STREAM", "id");
    let query = |right| format!("SELECT ROWKEY FROM l JOIN r WITHIN 1 SECOND ON l.id + 1 = {right} EMIT CHANGES;");
    assert_eq!(fixture.rows(&query("ABS(r.id)")), ["2"]);
    assert!(fixture.try_rows(&query("r.id")).unwrap_err().contains("no column ROWKEY"));
}
