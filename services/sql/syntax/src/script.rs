//! Scripts: their division into statements, and their variables.

use std::collections::BTreeMap;

use highwater_text::without_bom;

use crate::tokens::{Token, tokenize};
use crate::{Error, Result, STATEMENT_BYTES_MAX, Span, fail};

/// The longest script.
const SCRIPT_BYTES_MAX: usize = 4 << 20;

/// One statement of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    /// From its first token to its semicolon, if it has one.
    pub text: &'a str,
    /// The line in which it starts, from 1.
    pub line: usize,
}

/// The statements of a script. The last needs no semicolon.
///
/// # Errors
/// The script is too long, or a string, name or comment does not end. The message has the place.
pub fn split(script: &str) -> Result<Vec<Piece<'_>>> {
    if script.len() > SCRIPT_BYTES_MAX {
        fail!("the script is longer than {} MiB", SCRIPT_BYTES_MAX >> 20);
    }
    let script = without_bom(script);
    let tokens = tokenize(script).map_err(|error| Error::new(error.render(script, 1)))?;

    let mut pieces = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    for tokens in tokens.split_inclusive(|(token, _)| token.is(";")) {
        let (first, Span { start, .. }) = &tokens[0];
        let (_, last) = &tokens[tokens.len() - 1];
        if *first == Token::End || first.is(";") {
            continue;
        }

        line += script[counted..*start].matches('\n').count();
        counted = *start;
        pieces.push(Piece { text: &script[*start..last.end], line });
    }
    Ok(pieces)
}

/// Whether a shell has been given whole statements only.
pub fn is_complete(input: &str) -> bool {
    tokenize(input).is_ok_and(|tokens| tokens.iter().nth_back(1).is_none_or(|(token, _)| token.is(";")))
}

/// The number of the last of the parameters `$1`, `$2` and so on that a statement has.
pub fn parameter_count(statement: &str) -> usize {
    let tokens = tokenize(statement).unwrap_or_default();
    tokens.iter().filter_map(|(token, _)| token.parameter()).max().map_or(0, |last| last + 1)
}

/// Replaces each `${name}` of a variable with its value, and `$${name}` with `${name}`. The keys are in capitals.
///
/// Other names stay, since the configurations of connectors use the same form.
///
/// # Errors
/// The result is too long.
pub fn substitute(statement: &str, variables: &BTreeMap<String, String>) -> Result<String> {
    let mut done = String::new();
    let mut rest = statement;
    while let Some((before, after)) = rest.split_once("${").filter(|_| done.len() <= STATEMENT_BYTES_MAX) {
        let name_len = after.find(|next: char| !next.is_alphanumeric() && next != '_').unwrap_or(0);
        let (name, tail) = after.split_at(name_len);

        if let Some(before_escape) = before.strip_suffix('$') {
            done.extend([before_escape, "${"]);
            rest = after;
        } else if let Some(value) = variables.get(&name.to_uppercase())
            && let Some(after_brace) = tail.strip_prefix('}')
        {
            done.extend([before, value]);
            rest = after_brace;
        } else {
            done.extend([before, "${"]);
            rest = after;
        }
    }

    check_length(done.len() + rest.len())?;
    Ok(done + rest)
}

pub(crate) fn check_length(bytes: usize) -> Result<()> {
    if bytes > STATEMENT_BYTES_MAX {
        fail!("the statement is longer than {} KiB", STATEMENT_BYTES_MAX >> 10);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_is_divided_at_semicolons_outside_strings_and_comments() {
        let pieces = split("\u{feff}-- é; \r\nSELECT ';';;\r\n/* ; */\r\nSHOW `;` -- end").unwrap();
        assert_eq!(pieces, [Piece { text: "SELECT ';';", line: 2 }, Piece { text: "SHOW `;`", line: 4 }]);
        assert!(is_complete("SELECT 1; -- x") && !is_complete("SELECT ';") && !is_complete("SELECT 1; SELECT"));
    }

    #[test]
    fn only_defined_variables_are_replaced() {
        let variables = [("A".to_owned(), "${a}".to_owned())].into();
        assert_eq!(
            substitute("${a} $${a} ${topic} ${file:/x} ${", &variables).unwrap(),
            "${a} ${a} ${topic} ${file:/x} ${"
        );
        let variables = [("A".to_owned(), "x".repeat(1000))].into();
        assert!(substitute(&"${A}".repeat(1000), &variables).is_err());
    }
}
