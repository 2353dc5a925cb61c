//! Limits the SQL in a signal to one expression over a row.
//!
//! A condition runs with the privileges of the connector's database user, which the sender of a signal need not have.
//! The accepted text has the same tokens in PostgreSQL and in MySQL, whatever their settings for escapes.

use highwater_connect_api::{Error, Result};

/// The words that a parenthesis may follow.
const BEFORE_PARENTHESIS: &[&str] =
    &["and", "or", "not", "in", "between", "like", "abs", "coalesce", "length", "lower", "mod", "now", "upper"];
/// The words that begin a query, or with which MariaDB advances a sequence.
const FORBIDDEN_WORDS: &[&str] = &["select", "table", "values", "for"];

/// Fails unless the text has only columns, literals, operators, and a few functions without side effects.
pub fn check(condition: &str) -> Result<()> {
    scan(condition).map_err(|what| {
        Error::config(format_args!("a condition cannot have {what}"))
            .with_remedy("Compare unqualified columns with literals, as in: id > 7 AND day >= '2026-01-31'.")
    })
}

/// A query that fails if a condition names anything but the `published` columns of a table. Otherwise the rows that it
/// selects would reveal the values of an excluded column. All names are quoted.
pub fn probe(condition: &str, table: &str, published: &[String]) -> String {
    let columns = published.join(", ");
    format!("SELECT 1 FROM (SELECT {columns} FROM {table} LIMIT 0) AS highwater_published_columns WHERE ({condition})")
}

/// The remedy for a failed [`probe`].
pub const PROBE_REMEDY: &str = "A condition can name only the columns that the connector publishes.";

fn scan(condition: &str) -> std::result::Result<(), &'static str> {
    if condition.contains(['\\', '\0']) {
        return Err("a backslash or NUL");
    }

    let mut depth = 0_usize;
    let mut follows_name = false;
    let mut rest = condition.trim_ascii_start();
    while let Some(first) = rest.chars().next() {
        let (token, after) = rest.split_at(token_length(first, rest)?);
        let is_among = |words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(token));
        match first {
            '(' if follows_name => return Err("a call of this function"),
            '(' => depth += 1,
            ')' => depth = depth.checked_sub(1).ok_or("unbalanced parentheses")?,
            _ if is_among(FORBIDDEN_WORDS) => return Err("a subquery"),
            _ => {}
        }

        follows_name = (is_word_character(first) || is_quote(first)) && !is_among(BEFORE_PARENTHESIS);
        rest = after.trim_ascii_start();
    }
    if depth == 0 { Ok(()) } else { Err("unbalanced parentheses") }
}

/// The bytes of the token that begins with `first`. A doubled quote counts as the end of one token and another's start.
fn token_length(first: char, text: &str) -> std::result::Result<usize, &'static str> {
    let run = |is_part: fn(char) -> bool| text.find(|character| !is_part(character)).unwrap_or(text.len());
    match first {
        '\'' | '"' => text[1..].find(first).map(|length| length + 2).ok_or("an open quote"),
        // To PostgreSQL a backtick is an operator, so it must not hide anything.
        '`' => {
            let (name, _) = text[1..].split_once('`').ok_or("an open quote")?;
            if name.chars().all(is_word_character) { Ok(name.len() + 2) } else { Err("this name in backticks") }
        }
        '0'..='9' => {
            let number = &text[..run(|character| is_word_character(character) || character == '.')];
            let is_valid = number.parse::<f64>().is_ok() && !number.ends_with('.');
            if is_valid { Ok(number.len()) } else { Err("this number") }
        }
        _ if is_word_character(first) => Ok(run(is_word_character)),
        _ if text.starts_with("--") || text.starts_with("/*") => Err("a comment"),
        _ if "()=<>!+-*/%,".contains(first) => Ok(1),
        _ => Err("a cast, a qualified name, or another symbol than ( ) = < > ! + - * / % ,"),
    }
}

fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn is_quote(character: char) -> bool {
    matches!(character, '\'' | '"' | '`')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparisons_of_columns_with_literals_are_accepted() {
        for condition in [
            "color='blue' AND (size IN (1, -2.5) OR NOT(größe % 2 = 0))",
            r#"lower("Name") LIKE 'it''s; -- (%' AND `order` IS NULL"#,
            "day > now() - INTERVAL '1' DAY",
        ] {
            assert_eq!(check(condition), Ok(()), "{condition}");
        }
    }

    #[test]
    fn anything_but_one_expression_over_the_row_is_rejected() {
        let structure = ["a; b", "a) OR (b", "(a", "a -- b", "a /* b */", "a # b", "'a", r"'\'", "$$a$$", "`a;b`"];
        let effects = ["f (1)", r#""f"(1)"#, "s.lower(a)", "(1).f", "1abs(1)", "a IN (SELECT 1)", "a::int", "@a"];
        for condition in structure.into_iter().chain(effects) {
            assert!(check(condition).is_err(), "{condition}");
        }
    }
}
