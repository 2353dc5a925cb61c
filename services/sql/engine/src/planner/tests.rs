use crate::fixture::Fixture;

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
    assert_eq!(value_of("ROWTIME BETWEEN '1970-01-01' AND '2000'"), "true true false");
    assert_eq!(value_of("MAX(ROWTIME) IN ('1970-01-01 00:00:03.000')"), "true");
}

#[test]
fn topk_carries_further_columns() {
    assert_eq!(value_of("TOPK(n, k, 3)"), "[Struct{sort_col=7,col0=c}, Struct{sort_col=5,col0=a}]");
}
