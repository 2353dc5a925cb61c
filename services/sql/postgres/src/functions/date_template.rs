//! The templates of `to_char`, `to_date` and `to_timestamp`.
//!
//! Source: the section "Data Type Formatting Functions" of PostgreSQL's manual.

use crate::{Error, Result, SqlState};

const TEMPLATE_BYTES_MAX: usize = 4096;

/// Every pattern of PostgreSQL, so that none is taken for literal text. Each precedes those that it starts with.
const PATTERNS: &[&str] = &[
    "YYYY", "MM", "DDD", "DD", "HH24", "HH12", "HH", "MI", "SSSSS", "SSSS", "SS", "MS", "US", "MONTH", "MON", "DAY",
    "DY", "D", "AM", "PM", "A.M.", "P.M.", "AD", "BC", "A.D.", "B.C.", "CC", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6",
    "FX", "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I", "J", "OF", "Q", "RM", "TZH", "TZM", "TZ", "WW", "W", "Y,YYY",
    "YYY", "YY", "Y",
];

pub(super) enum Item {
    Literal(char),
    Field(Field),
}

/// A pattern with its modifiers.
pub(super) struct Field {
    /// In upper case.
    pub pattern: &'static str,
    pub case: Case,
    /// It lacks the prefix `FM`.
    pub is_padded: bool,
    /// The case of the suffix `TH`.
    pub ordinal: Option<Case>,
}

#[derive(Clone, Copy)]
pub(super) enum Case {
    Upper,
    Lower,
    Capitalized,
}

impl Case {
    /// Converts a capitalized word.
    pub fn apply(self, word: &str) -> String {
        match self {
            Self::Upper => word.to_uppercase(),
            Self::Lower => word.to_lowercase(),
            Self::Capitalized => word.to_owned(),
        }
    }
}

pub(super) fn parse(mut rest: &str) -> Result<Vec<Item>> {
    check_length(rest)?;
    let mut items = Vec::new();
    while !rest.is_empty() {
        let is_padded = take(&mut rest, "FM").is_none();
        if take(&mut rest, "TM").is_some() {
            return Err(unsupported("TM"));
        }

        match PATTERNS.iter().find_map(|pattern| Some((*pattern, take(&mut rest, pattern)?))) {
            Some(_) if rest.starts_with("SP") => return Err(unsupported("SP")),
            Some((pattern, case)) => {
                items.push(Item::Field(Field { pattern, case, is_padded, ordinal: take(&mut rest, "TH") }));
            }
            None => items.extend(take_literal(&mut rest).chars().map(Item::Literal)),
        }
    }
    Ok(items)
}

pub(super) fn check_length(template: &str) -> Result<()> {
    if template.len() > TEMPLATE_BYTES_MAX {
        let message = format!("a template may have at most {TEMPLATE_BYTES_MAX} bytes");
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
    }
    Ok(())
}

/// Removes a pattern from the start, if it is there in a case that PostgreSQL accepts.
pub(super) fn take(rest: &mut &str, pattern: &str) -> Option<Case> {
    let (start, after) =
        rest.split_at_checked(pattern.len()).filter(|(start, _)| start.eq_ignore_ascii_case(pattern))?;
    let case = match start {
        "Month" | "Mon" | "Day" | "Dy" => Case::Capitalized,
        _ if start == pattern => Case::Upper,
        _ if start.contains(char::is_uppercase) => return None,
        _ => Case::Lower,
    };
    *rest = after;
    Some(case)
}

/// Removes one character from the start, or a text in double quotes.
pub(super) fn take_literal(rest: &mut &str) -> String {
    let mut characters = rest.chars();
    let mut literal = String::new();
    match characters.next() {
        Some('"') => {
            while let Some(next) = characters.next().filter(|next| *next != '"') {
                literal.push(if next == '\\' { characters.next().unwrap_or(next) } else { next });
            }
        }
        Some('\\') if characters.as_str().starts_with('"') => literal.extend(characters.next()),
        other => literal.extend(other),
    }
    *rest = characters.as_str();
    literal
}

pub(super) fn unsupported(pattern: &str) -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("the template pattern \"{pattern}\" is not supported here"))
}
