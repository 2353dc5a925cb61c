//! The limits of scalar functions, and their list in the manual.

use highwater_sql_postgres::{SqlState, function_names};

use crate::Fixture;

fn fixture(rows: usize) -> Fixture {
    let fixture = Fixture::new("STREAM t (n INT)");
    for _ in 0..rows {
        fixture.produce(0, 0, "", r#"{"n":100000}"#);
    }
    fixture
}

#[test]
fn the_manual_lists_every_function() {
    let manual = include_str!("../../../../../docs/sql/postgres-functions.md").replace(r"\|", "|");
    let missing: Vec<_> = function_names().filter(|name| !manual.contains(&format!("`{name}`"))).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn a_huge_result_fails_before_it_is_allocated() {
    let fixture = fixture(1);
    for expression in [
        "repeat(repeat('x', 1000), 2000000000)",
        "repeat(repeat('x', n), n)",
        "lpad('x', 2000000000)",
        "rpad('x', 2000000000, 'ab')",
        "format('%2000000000s', n)",
        "replace(repeat('x', n), 'x', repeat('y', n))",
        "regexp_replace(repeat('x', n), 'x', repeat('y', n), 'g')",
        "array_to_string(string_to_array(repeat('x', n), null), repeat('y', n))",
        "array_replace(string_to_array(repeat('x', n), null), 'x', repeat('y', n))",
        "repeat('x', 400 * n) || repeat('x', 400 * n)",
    ] {
        let outcome = fixture.run(&format!("select length(({expression})::text) from t"));
        assert_eq!(outcome.map_err(|error| error.state), Err(SqlState::OUT_OF_MEMORY), "{expression}");
    }
}

#[test]
fn the_results_of_a_statement_are_limited_together() {
    let columns: Vec<_> = (0..6).map(|digit| format!("octet_length(repeat('{digit}', 600 * n))")).collect();
    let outcome = fixture(1).run(&format!("select {} from t", columns.join(", ")));
    assert_eq!(outcome.map_err(|error| error.state), Err(SqlState::OUT_OF_MEMORY));
}

#[test]
fn wide_results_are_computed_in_smaller_batches() {
    fixture(1000).check("select sum(octet_length(repeat('x', n))) from t", "100000000");
}

#[test]
fn a_known_difference_from_postgres_gives_a_notice() {
    for (query, has_notice) in [
        ("with w as (select n from t limit 20000) select 1 from w a, w b", true),
        ("with w as (select n from t limit 10) select 1 from w a, w b", false),
        ("select 'a' ~ '^' || 'a'", true),
        ("select 'a' ~ ('^' || 'a')", false),
        ("select '1'::jsonb union select '1.0'", true),
        ("select '1'::jsonb union all select '1.0'", false),
        ("select n * interval '1 day' from t group by rollup (1)", true),
        ("select n * interval '1 day' from t group by 1", false),
    ] {
        assert_eq!(!fixture(1).notices(query).is_empty(), has_notice, "{query}");
    }
}
