//! Writes tokens in the library's syntax.
//!
//! Java's `$`, `^` and `\b` need look-around, and so backtracking, to be exact. On most texts they equal the library's
//! own anchors, which run in linear time. So a pattern has two spellings, and the text decides between them.

use std::sync::LazyLock;

use regex_syntax::hir::ClassUnicode;

use crate::lexer::{Anchor, Token};
use crate::named;
use crate::scanner::{Flags, LINE_ENDS, push_escaped};

/// What Java's `\b` takes for a word, besides `_` and the marks that follow these.
static LETTERS_AND_DIGITS: LazyLock<ClassUnicode> =
    LazyLock::new(|| named::java_property("LD", Flags::default()).expect("Java has this class"));

const WORD_BOUNDARY: &str = concat!(
    r"(?<=[\p{L}\p{Nd}]\p{Mn}*)(?![\p{L}\p{Nd}\p{Mn}_])",
    r"|(?<=_)(?![\p{L}\p{Nd}_])",
    r"|(?<![\p{L}\p{Nd}]\p{Mn}*)(?<!_)(?=[\p{L}\p{Nd}_])",
);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// With the library's anchors.
    Plain,
    /// With Java's anchors.
    Exact,
    /// Only the structure, for [`review`](crate::review).
    Outline,
}

impl Spelling {
    /// The cheapest spelling of these anchors that is right for `text`.
    pub fn for_text(anchors: &[Anchor], text: &str) -> Self {
        let has_rare_line_end = || !text.is_ascii() && text.contains(&LINE_ENDS[2..]);
        let differs = |anchor: &Anchor| match anchor {
            Anchor::Same(_) => false,
            Anchor::LastLineEnd { .. } => text.ends_with(LINE_ENDS),
            Anchor::LineStart { .. } => text.is_empty() || text.ends_with(LINE_ENDS) || has_rare_line_end(),
            Anchor::LineEnd => has_rare_line_end(),
            Anchor::WordBoundary { .. } => !text.is_ascii() && text.chars().any(is_word_only_in_the_library),
        };
        if anchors.iter().any(differs) { Self::Exact } else { Self::Plain }
    }

    pub fn write(self, tokens: &[Token]) -> String {
        let mut pattern = String::new();
        for token in tokens {
            match (token, self) {
                (Token::Character(_), Self::Outline) => pattern.push('.'),
                (Token::Character(set), Self::Plain | Self::Exact) => push_set(&mut pattern, set),
                (Token::Anchor(Anchor::Same(r"\A")), Self::Outline) => pattern.push('^'),
                (Token::Anchor(_), Self::Outline) => pattern.push('$'),
                (Token::Anchor(anchor), Self::Plain) => pattern += plain(*anchor),
                (Token::Anchor(anchor), Self::Exact) => pattern += &exact(*anchor),
                (Token::LineBreak { .. }, Self::Outline) => pattern += r"\R",
                (Token::LineBreak { is_atomic }, Self::Plain | Self::Exact) => pattern += line_break(*is_atomic),
                (Token::Backreference { group, ignores_case }, _) => {
                    pattern += &format!(r"(?{}:\k<{group}>)", if *ignores_case { "i" } else { "" });
                }
                // The parser drops these parentheses, and Java repeats `(?:(a))*` in another way than `(a)*`.
                (Token::Open("(?:"), Self::Outline) => pattern += r"(?:\K",
                (Token::Open(opening), _) => pattern += opening,
                (Token::Close, _) => pattern.push(')'),
                (Token::Or, _) => pattern.push('|'),
                (Token::Quantifier(quantifier), _) => pattern += quantifier,
            }
        }
        pattern
    }
}

fn is_word_only_in_the_library(character: char) -> bool {
    let ranges = LETTERS_AND_DIGITS.ranges();
    let candidate = ranges.get(ranges.partition_point(|range| range.end() < character));
    let is_word = character == '_' || candidate.is_some_and(|range| range.start() <= character);
    !is_word && regex_syntax::is_word_character(character)
}

fn push_set(pattern: &mut String, set: &ClassUnicode) {
    match set.ranges() {
        [] => pattern.push_str("[a&&b]"),
        [only] if only.start() == only.end() => push_escaped(pattern, only.start()),
        ranges => {
            pattern.push('[');
            for range in ranges {
                push_escaped(pattern, range.start());
                pattern.push('-');
                push_escaped(pattern, range.end());
            }
            pattern.push(']');
        }
    }
}

/// Under the library's flag `R`, `^` and `$` never match between `\r` and `\n`.
fn line_break(is_atomic: bool) -> &'static str {
    if is_atomic {
        r"(?:\r\n|\r(?Rm:^)|[\n\x0B\x0C\x{85}\x{2028}\x{2029}])"
    } else {
        r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])"
    }
}

fn plain(anchor: Anchor) -> &'static str {
    match anchor {
        Anchor::Same(same) => same,
        Anchor::LastLineEnd { .. } => r"\z",
        Anchor::LineStart { has_unix_lines: true } => "(?m:^)",
        Anchor::LineStart { has_unix_lines: false } => "(?Rm:^)",
        Anchor::LineEnd => "(?Rm:$)",
        Anchor::WordBoundary { is_negated: false } => r"(?:\b)",
        Anchor::WordBoundary { is_negated: true } => r"(?:\B)",
    }
}

fn exact(anchor: Anchor) -> String {
    const RARE: &str = r"[\x{85}\x{2028}\x{2029}]";
    match anchor {
        Anchor::Same(same) => same.to_owned(),
        Anchor::LastLineEnd { has_unix_lines: true } => r"(?=\n?\z)".to_owned(),
        Anchor::LastLineEnd { has_unix_lines: false } => format!(r"(?=(?:(?Rm:$)\r?\n?|{RARE})\z)"),
        Anchor::LineStart { has_unix_lines: true } => r"(?:(?m:^)(?!\z))".to_owned(),
        Anchor::LineStart { has_unix_lines: false } => format!(r"(?:(?:(?Rm:^)|(?<={RARE}))(?!\z))"),
        Anchor::LineEnd => format!("(?=(?Rm:$)|{RARE})"),
        Anchor::WordBoundary { is_negated: false } => format!("(?:{WORD_BOUNDARY})"),
        Anchor::WordBoundary { is_negated: true } => format!("(?!{WORD_BOUNDARY})"),
    }
}
