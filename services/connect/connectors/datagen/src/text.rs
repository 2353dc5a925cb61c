//! Random strings that match a regular expression.

use std::ops::{Range, RangeInclusive};

use highwater_connect_api::{Error, Result};
use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};

use crate::random::Random;

const PATTERN_BYTES_MAX: usize = 4096;
const NESTING_MAX: u32 = 32;
/// How many different counts `*` and `+` have, unless a length is given.
const OPEN_REPETITIONS: usize = 16;
/// A class with more characters, such as `.` or `\D`, is limited to printable ASCII if it has any.
const SMALL_CLASS_MAX: usize = 256;

pub(crate) struct Text {
    root: Node,
    lengths: Option<Range<usize>>,
}

enum Node {
    Literal(String),
    /// The ranges, and the number of characters in them.
    Class(Vec<RangeInclusive<char>>, usize),
    Sequence(Vec<Node>),
    OneOf(Vec<Node>),
    Repeated(Range<usize>, Box<Node>),
}

impl Text {
    pub fn letters(lengths: Range<usize>) -> Self {
        Self { root: Node::Repeated(lengths, Node::Class(vec!['a'..='z'], 26).into()), lengths: None }
    }

    pub fn matching(pattern: &str, lengths: Option<Range<usize>>) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Error::config(format_args!("regex is longer than {PATTERN_BYTES_MAX} bytes")));
        }
        let translated = highwater_regex::translate(pattern).map_err(Error::config)?;
        let hir = ParserBuilder::new().nest_limit(NESTING_MAX).build().parse(&translated).map_err(|_| {
            Error::config("regex is nested too deeply, or has look-around, an atomic group or a backreference")
        })?;
        let root = Node::new(&hir, lengths.as_ref().map_or(OPEN_REPETITIONS, |lengths| lengths.end))?;
        Ok(Self { root, lengths })
    }

    pub fn generate(&self, random: &mut Random) -> Result<String> {
        // The size limit of the record ends the search for a fitting length.
        loop {
            let mut text = String::new();
            self.root.append(&mut text, random).map_err(|error| {
                error.with_remedy("Lower the lengths, or state them in the regex, as in [a-z]{5,9}.")
            })?;
            if self.lengths.as_ref().is_none_or(|lengths| lengths.contains(&text.chars().count())) {
                return Ok(text);
            }
        }
    }
}

impl Node {
    fn new(hir: &Hir, open_repetitions: usize) -> Result<Self> {
        let nested = |hir| Self::new(hir, open_repetitions);
        Ok(match hir.kind() {
            HirKind::Empty | HirKind::Look(_) => Self::Sequence(Vec::new()),
            HirKind::Literal(literal) => Self::Literal(String::from_utf8_lossy(&literal.0).into_owned()),
            HirKind::Class(Class::Unicode(class)) => Self::class(class),
            HirKind::Class(Class::Bytes(_)) => return Err(Error::config("regex has a class without characters")),
            HirKind::Capture(capture) => nested(&capture.sub)?,
            HirKind::Concat(parts) => Self::Sequence(parts.iter().map(nested).collect::<Result<_>>()?),
            HirKind::Alternation(parts) => Self::OneOf(parts.iter().map(nested).collect::<Result<_>>()?),
            HirKind::Repetition(repetition) => {
                let start = repetition.min as usize;
                let end = repetition.max.map_or(start + open_repetitions, |max| max as usize + 1);
                Self::Repeated(start..end, nested(&repetition.sub)?.into())
            }
        })
    }

    /// The parser gives an empty class as one of bytes, so this one has characters.
    fn class(class: &ClassUnicode) -> Self {
        let ranges =
            |class: &ClassUnicode| -> Vec<_> { class.iter().map(|range| range.start()..=range.end()).collect() };
        let count = |class: &ClassUnicode| -> usize { ranges(class).into_iter().map(Iterator::count).sum() };

        let mut printable = ClassUnicode::new([ClassUnicodeRange::new(' ', '~')]);
        printable.intersect(class);
        let class = if count(class) > SMALL_CLASS_MAX && count(&printable) > 0 { &printable } else { class };
        Self::Class(ranges(class), count(class))
    }

    fn append(&self, text: &mut String, random: &mut Random) -> Result<()> {
        random.reserve(if let Self::Literal(literal) = self { literal.len() } else { 1 })?;
        match self {
            Self::Literal(literal) => text.push_str(literal),
            Self::Class(ranges, count) => {
                text.extend(ranges.iter().cloned().flatten().nth(random.within(&(0..*count))))
            }
            Self::OneOf(nodes) => random.pick(nodes).append(text, random)?,
            Self::Sequence(nodes) => {
                for node in nodes {
                    node.append(text, random)?;
                }
            }
            Self::Repeated(counts, node) => {
                for _ in 0..random.within(counts) {
                    node.append(text, random)?;
                }
            }
        }
        Ok(())
    }
}
