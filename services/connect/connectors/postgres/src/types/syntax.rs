//! How PostgreSQL prints values.

use highwater_connect_api::model::Decimal;

/// The elements of an array, of all its dimensions in a row; or the keys and values of an `hstore`, in turn.
pub fn items(text: &str) -> Option<Vec<Option<String>>> {
    let mut items = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if "{}, ".contains(first) {
            rest = &rest[1..];
        } else if first == '"' {
            let mut item = String::new();
            let mut characters = rest[1..].chars();
            loop {
                match characters.next()? {
                    '"' => break,
                    '\\' => item.push(characters.next()?),
                    plain => item.push(plain),
                }
            }
            items.push(Some(item));
            rest = characters.as_str().strip_prefix("=>").unwrap_or(characters.as_str());
        } else {
            let (item, after) = rest.split_at(rest.find([',', '}']).unwrap_or(rest.len()));
            items.push((item != "NULL").then(|| item.to_owned()));
            rest = after;
        }
    }
    Some(items)
}

pub fn bytea(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix(r"\x")?).ok()
}

/// A bit string as a little-endian number without leading zeros.
pub fn bits(text: &str) -> Vec<u8> {
    let byte = |bits: &[u8]| bits.iter().fold(0, |byte, bit| byte << 1 | bit & 1);
    text.trim_start_matches('0').as_bytes().rchunks(8).map(byte).collect()
}

/// The plain number of an amount in any locale.
pub fn money(text: &str, scale: i32) -> Option<String> {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let sign = if text.contains(['-', '(']) { "-" } else { "" };
    Some(format!("{sign}{digits}e-{scale}").parse::<Decimal>().ok()?.to_string())
}

/// The text of an expression that is a constant, with or without casts.
pub fn constant(expression: &str) -> Option<String> {
    let expression = expression.trim_start_matches('(');
    let is_only_casts =
        |rest: &str| (rest.is_empty() || rest.starts_with([':', ')'])) && !rest.contains(['\'', '+', '|', '*']);

    if let Some(quoted) = expression.strip_prefix('\'') {
        let (text, rest) = quoted.rsplit_once('\'')?;
        let is_one_literal = !text.replace("''", "").contains('\'');
        return (is_only_casts(rest) && is_one_literal).then(|| text.replace("''", "'"));
    }

    let (word, rest) = expression.split_at(expression.find([':', ')', ' ']).unwrap_or(expression.len()));
    let is_literal = matches!(word, "true" | "false") || word.parse::<f64>().is_ok();
    (is_only_casts(rest) && is_literal).then(|| word.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_keep_quoted_text_apart_from_null_and_separators() {
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(items(r#"{{é,NULL},{"NULL","a\"},"}}"#), Some(vec![some("é"), None, some("NULL"), some("a\"},")]));
        assert_eq!(items(r#""a"=>"=>", "b"=>NULL"#), Some(vec![some("a"), some("=>"), some("b"), None]));
        assert_eq!(items(r#"{"open"#), None);
    }

    #[test]
    fn only_constants_are_defaults() {
        for (expression, text) in [
            ("'it''s'::character varying", Some("it's")),
            ("('-7'::integer)::bigint", Some("-7")),
            ("1.5", Some("1.5")),
            ("('a'::text || 'b'::text)", None),
            ("(1 + 2)", None),
            ("nextval('s'::regclass)", None),
        ] {
            assert_eq!(constant(expression).as_deref(), text, "{expression}");
        }
    }

    #[test]
    fn money_is_read_in_any_locale() {
        assert_eq!(["-$1,234.50", "(1.234,50 €)"].map(|text| money(text, 2).unwrap()), ["-1234.50"; 2]);
    }
}
