//! Translates Kafka's regular expression syntax (RE2) to that of the matching library.
//!
//! Topic names consist of ASCII letters, digits, dots, dashes and underscores, so a Unicode class is reduced to those
//! characters.
//! Deliberately absent: scripts other than Latin, whose letters occur in no name.

use std::fmt::Write as _;

use highwater_wire::ErrorCode;
use regex_syntax::ast::parse::ParserBuilder;
use regex_syntax::ast::{self, Ast, Flag};

/// How deeply groups and classes may be nested.
pub(super) const NESTING_MAX: u32 = 50;

/// Rejects the flag `u`, which RE2 does not have. It would switch on the library's Unicode tables, and case-folding those takes
/// more time than a client may ask for.
pub(super) fn check_flags(pattern: &str) -> Result<(), ErrorCode> {
    let parsed = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(pattern);
    ast::visit(&parsed.map_err(|_| ErrorCode::InvalidRegularExpression)?, NoUnicodeFlag)
}

struct NoUnicodeFlag;

impl ast::Visitor for NoUnicodeFlag {
    type Output = ();
    type Err = ErrorCode;

    fn finish(self) -> Result<(), ErrorCode> {
        Ok(())
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), ErrorCode> {
        let flags = match node {
            Ast::Flags(set) => Some(&set.flags),
            Ast::Group(group) => group.flags(),
            _ => None,
        };
        match flags.and_then(|flags| flags.flag_state(Flag::Unicode)) {
            Some(true) => Err(ErrorCode::InvalidRegularExpression),
            Some(false) | None => Ok(()),
        }
    }
}

/// Rewrites the RE2-only syntax: quotes (`\Q…\E`) and Unicode classes (`\pL`, `\P{Nd}`, `\p{^Lu}`).
///
/// # Errors
/// There is no such class.
pub(super) fn translate(pattern: &str) -> Result<String, ErrorCode> {
    let mut translated = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some((before, escape)) = rest.split_once('\\') {
        translated.push_str(before);
        let mut after = escape.chars();
        match after.next() {
            Some('Q') => {
                let (quoted, end) = after.as_str().split_once(r"\E").unwrap_or((after.as_str(), ""));
                for char in quoted.chars() {
                    push_literal(&mut translated, char);
                }
                after = end.chars();
            }
            Some(kind @ ('p' | 'P')) => {
                let (name, end) = class_name(after.as_str()).ok_or(ErrorCode::InvalidRegularExpression)?;
                let (is_inverted, name) = name.strip_prefix('^').map_or((false, name), |name| (true, name));
                let members = members(name).ok_or(ErrorCode::InvalidRegularExpression)?;
                let not = if (kind == 'P') == is_inverted { "" } else { "^" };
                write!(translated, "[{not}{members}]").expect("a string takes everything");
                after = end.chars();
            }
            Some(other) => translated.extend(['\\', other]),
            None => translated.push('\\'),
        }
        rest = after.as_str();
    }

    translated.push_str(rest);
    Ok(translated)
}

fn push_literal(translated: &mut String, char: char) {
    if char.is_ascii_punctuation() {
        translated.push('\\');
    }
    translated.push(char);
}

/// Splits off a class name, which is one letter or in braces.
fn class_name(text: &str) -> Option<(&str, &str)> {
    match text.strip_prefix('{') {
        Some(braced) => braced.split_once('}'),
        None => text.split_at_checked(1),
    }
}

/// The members of a Unicode class that can occur in topic names.
fn members(class: &str) -> Option<&'static str> {
    /// A class that matches no name.
    const NOTHING: &str = r"\x80-\xff";
    Some(match class {
        "Any" => r"\x00-\xff",
        "L" | "Latin" => "a-zA-Z",
        "Ll" => "a-z",
        "Lu" => "A-Z",
        "N" | "Nd" => "0-9",
        "P" => r"._\-",
        "Pc" => "_",
        "Pd" => r"\-",
        "Po" => ".",
        "Common" => r"0-9._\-",
        "Lm" | "Lo" | "Lt" | "M" | "Mc" | "Me" | "Mn" | "Nl" | "No" | "Pe" | "Pf" | "Pi" | "Ps" => NOTHING,
        "C" | "Cc" | "Cf" | "Co" | "Cs" | "S" | "Sc" | "Sk" | "Sm" | "So" | "Z" | "Zl" | "Zp" | "Zs" => NOTHING,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_re2_knows_is_said_otherwise() {
        for (pattern, expected) in [
            (r"orders-.*", Some(r"orders-.*")),
            (r"\Qorders.eu\E.*", Some(r"orders\.eu.*")),
            (r"\Qa+b", Some(r"a\+b")),
            (r"\\Qa\.b\E", Some(r"\\Qa\.b\E")),
            (r"\pL+", Some("[a-zA-Z]+")),
            (r"\p{^Lu}\P{Nd}\P{^Nd}", Some("[^A-Z][^0-9][0-9]")),
            (r"[\pL_]", Some("[[a-zA-Z]_]")),
            (r"\p{Lettre}", None),
            (r"\p{L", None),
            (r"\pé", None),
            (r"a\", Some(r"a\")),
        ] {
            assert_eq!(translate(pattern).ok().as_deref(), expected, "{pattern}");
        }
    }
}
