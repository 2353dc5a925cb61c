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
    for (query, has_notice) in [("select 'a' ~ '^' || 'a'", true), ("select 'a' ~ ('^' || 'a')", false)] {
        assert_eq!(!fixture(1).notices(query).is_empty(), has_notice, "{query}");
    }
}

#[test]
fn equal_intervals_and_documents_are_one_value() {
    let days = "(values (interval '1 day'), (interval '24 hours')) v (i)";
    for (query, count) in [
        ("select '1'::jsonb union select '1.0'", "1"),
        ("select '1'::jsonb union all select '1.0'", "2"),
        ("select '1'::jsonb except select '1.0'", "0"),
        (&format!("select i from {days} intersect select interval '1440 minutes'"), "1"),
        (&format!("select i from {days} intersect all select interval '1440 minutes'"), "1"),
        (&format!("select i from {days} except all select interval '1440 minutes'"), "1"),
        (&format!("select i from {days} group by rollup (i)"), "2"),
        (&format!("select grouping(i) from {days} group by i"), "1"),
    ] {
        fixture(0).check(&format!("select count(*) from ({query}) q"), count);
    }
}

#[test]
fn all_uses_of_a_with_query_that_picks_rows_have_the_same_ones() {
    let picks = ["select random() r from t limit 20000", "select row_number() over () + random() r from t"];
    for query in picks {
        fixture(3).check(&format!("with w as ({query}) select count(*) from w a join w b using (r)"), "3");
    }

    let correlated = "select (with w as (select t.n from t u limit 1) select count(*) from w a, w b) from t";
    assert_eq!(fixture(1).run(correlated).map_err(|error| error.state), Err(SqlState::FEATURE_NOT_SUPPORTED));
}

#[test]
fn a_regular_expression_has_the_match_of_postgres_or_fails() {
    for (text, pattern, expected) in [
        ("abc", "a?(?:abc)?", None),
        ("abcd", "(?:a|ab)(?:bcd|c)?", None),
        ("abc", "(?=a)a?(?:abc)?", None),
        ("1ab", r"(\d|\d\w)\w*", Some("1a")),
        ("ab", "(a?(?:ab)?)b?", Some("ab")),
        ("abc", "a?(?:ab)?(b?c)", Some("c")),
        ("aaa", "(a+)+", Some("a")),
        ("aaa", "(a+)*", Some("aaa")),
        ("ab", "(?=(a))a(b)", Some("b")),
        ("ab", "(?=a)(a?(?:ab)?)b?", None),
        ("1ab", r"(\d\w|\d)\w*", Some("1a")),
        ("x 12.5 y", r"\d+\.?\d*", Some("12.5")),
        ("a the the b", r"(\w\w+)\s+\1", Some("the")),
        ("<a><b>c>", "<.*?>.*?>", Some("<a><b>")),
    ] {
        let outcome = fixture(0).run(&format!("select substring('{text}' from '{pattern}')"));
        let expected = expected.map(str::to_owned).ok_or(SqlState::FEATURE_NOT_SUPPORTED);
        assert_eq!(outcome.map_err(|error| error.state), expected, "{pattern}");
    }
}
