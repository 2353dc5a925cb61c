use super::*;

fn error(text: &str) -> String {
    parse(text).unwrap_err().render(text, 1)
}

#[test]
fn an_error_marks_its_place_and_names_the_nearest_keyword() {
    assert_eq!(
        error("CREATE\n\tSTRAEM é (a INT)"),
        "line 2:2: expected STREAM or TABLE, and found STRAEM; did you mean STREAM?\n   STRAEM é (a INT)\n   ^^^^^^"
    );
    assert_eq!(
        error("SELECT 'é', (1"),
        "line 1:15: expected ), and found the end\n  SELECT 'é', (1\n                ^"
    );
}

#[test]
fn the_syntax_of_other_dialects_gets_advice() {
    for (query, advice) in [
        ("SELECT COUNT(*) FILTER (WHERE a > 5) FROM s", "CASE WHEN"),
        ("SELECT SUM(a) OVER w FROM s", "in parentheses"),
        ("SELECT a FROM TABLE(TUMBLE(TABLE s))", "WINDOW TUMBLING"),
        ("SELECT a FROM s JOIN t FOR SYSTEM_TIME AS OF b ON a = k", "directly"),
        ("SELECT a FROM s QUALIFY ROW_NUMBER() OVER (ORDER BY a) = 1", "subquery"),
    ] {
        assert!(error(query).contains(advice), "{}", error(query));
    }
}

#[test]
fn nesting_of_every_kind_is_bounded() {
    for (head, open, middle, close) in [
        ("SELECT ", "(", "1", ")"),
        ("SELECT ", "NOT ", "a", ""),
        ("SELECT ", "- ", "a", ""),
        ("SELECT ", "", "1", " + 1"),
        ("SELECT ", "", "a", "->b"),
        ("SELECT ", "f(x => ", "1", ")"),
        ("SELECT * FROM ", "(SELECT * FROM ", "t", ")"),
        ("CREATE TYPE t AS ", "ARRAY<", "INT", ">"),
        ("", "EXPLAIN ", "SELECT 1", ""),
    ] {
        let text = move |levels| format!("{head}{}{middle}{}", open.repeat(levels), close.repeat(levels));
        let check = move || (parse(&text(30)).map(drop), error(&text(1000)));
        let (shallow, deep) = std::thread::Builder::new().stack_size(8 << 20).spawn(check).unwrap().join().unwrap();
        assert!(shallow.is_ok() && deep.contains("more than 100 levels"), "{head}{open}: {shallow:?} {deep}");
    }
    assert!(parse(&format!("SELECT a{}", " OR a".repeat(10_000))).is_ok());
    assert_eq!(error(&format!("SELECT '{}'", "x".repeat(1 << 20))), "the statement is longer than 256 KiB");
}

#[test]
fn a_type_is_read_back_from_its_text() {
    let ty = parse_type("map<varchar, array<struct<a decimal(4,2), `b``c` array<int>>>>").unwrap();
    assert_eq!(ty.to_string(), "MAP<STRING, ARRAY<STRUCT<`A` DECIMAL(4, 2), `b``c` ARRAY<INTEGER>>>>");
    assert_eq!(parse_type(&ty.to_string()), Ok(ty));
}
