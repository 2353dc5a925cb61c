//! Divides a match among the groups of a regular expression, as PostgreSQL does.
//!
//! The library takes the first way through a pattern that matches. PostgreSQL divides the match from the outside in:
//! * A sequence consists of *parts*: each item that has a group, and each run of items that have none. The earlier part
//!   takes the longest text that leaves a match for the rest, or the shortest if the pattern is non-greedy.
//! * Of alternatives, the first one that matches the whole text takes it.
//! * Only the last repetition sets groups. If one is required, the earlier ones together are a part before it.
//!
//! Source: "Regular Expression Matching Rules" in PostgreSQL's manual.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

use regex_automata::{Anchored, Input, MatchKind, meta};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{Ast, Repetition, RepetitionKind, RepetitionRange};

use super::pattern::{PROGRAM_BYTES_MAX, invalid};
use crate::{Error, Result};

/// The memory of one pattern's automata, and the bytes that they may have to read for one match.
const AUTOMATA_BYTES_MAX: usize = 8 * PROGRAM_BYTES_MAX;
const SEARCHED_BYTES_MAX: u64 = 1 << 32;

/// The text of each group, by its number.
pub(super) type Spans = Vec<Option<Range<usize>>>;

/// A pattern without lookarounds and back references, whose pieces can be matched one by one.
pub(super) struct Divider {
    source: String,
    flags: String,
    ast: Ast,
    is_lazy: bool,
    /// By the piece of the pattern that they match.
    automata: RefCell<BTreeMap<String, meta::Regex>>,
}

/// The work on one match.
struct Division<'a> {
    divider: &'a Divider,
    text: &'a str,
    spans: Spans,
    searched_bytes: u64,
}

impl Divider {
    /// `None` if each part of the pattern has at most one choice, since the library then prefers the same texts.
    pub fn new(source: &str, flags: String, is_lazy: bool) -> Result<Option<Self>> {
        let ast = Parser::new().parse(source).map_err(|error| invalid(error.kind()))?;
        let items = if let Ast::Concat(sequence) = &ast { &sequence.asts[..] } else { std::slice::from_ref(&ast) };
        let is_simple = parts(items).all(|part| part.iter().map(choices).sum::<usize>() < 2);

        // PostgreSQL repeats an empty group once, even if the quantifier is non-greedy.
        let may_skip_group = is_lazy && repeats_group(&ast);
        if is_simple && !may_skip_group {
            return Ok(None);
        }
        Ok(Some(Self { source: source.to_owned(), flags, ast, is_lazy, automata: RefCell::default() }))
    }

    /// The spans of `count` groups, of which the first is the `whole` match.
    pub fn divide(&self, text: &str, whole: Range<usize>, count: usize) -> Result<Spans> {
        let mut spans = vec![None; count];
        spans[0] = Some(whole.clone());

        let mut division = Division { divider: self, text, spans, searched_bytes: 0 };
        division.divide(&self.ast, whole)?;
        Ok(division.spans)
    }

    fn source_of(&self, items: &[Ast]) -> &str {
        let Some((first, last)) = items.first().zip(items.last()) else { return "" };
        &self.source[first.span().start.offset..last.span().end.offset]
    }

    /// The end of the longest match of a piece that starts with a range, and stays within it.
    fn longest(&self, piece: &str, text: &str, range: Range<usize>) -> Result<Option<usize>> {
        let mut automata = self.automata.borrow_mut();
        if !automata.contains_key(piece) {
            if automata.values().map(meta::Regex::memory_usage).sum::<usize>() > AUTOMATA_BYTES_MAX {
                return Err(too_complex());
            }
            let config = meta::Config::new().match_kind(MatchKind::All).nfa_size_limit(Some(PROGRAM_BYTES_MAX));
            let built = meta::Builder::new().configure(config).build(&format!("(?{}:{piece})", self.flags));
            automata.insert(piece.to_owned(), built.map_err(invalid)?);
        }

        let input = Input::new(text).range(range).anchored(Anchored::Yes);
        Ok(automata[piece].search_half(&input).map(|found| found.offset()))
    }
}

impl Division<'_> {
    /// Sets the groups within an item that is known to match a range.
    fn divide(&mut self, item: &Ast, range: Range<usize>) -> Result<()> {
        match item {
            _ if !has_group(item) => Ok(()),
            Ast::Group(group) => {
                if let Some(span) = group.capture_index().and_then(|number| self.spans.get_mut(number as usize)) {
                    *span = Some(range.clone());
                }
                self.divide(&group.ast, range)
            }
            Ast::Concat(sequence) => self.divide_sequence(&sequence.asts, range),
            Ast::Alternation(alternatives) => self.divide_alternatives(&alternatives.asts, range),
            Ast::Repetition(repetition) => self.divide_repetition(repetition, range),
            _ => Ok(()),
        }
    }

    fn divide_sequence(&mut self, items: &[Ast], mut range: Range<usize>) -> Result<()> {
        let divider = self.divider;
        let mut rest = items;
        for part in parts(items) {
            rest = &rest[part.len()..];
            let end = if rest.is_empty() {
                range.end
            } else {
                self.split(divider.source_of(part), divider.source_of(rest), range.clone(), range.start)?
            };
            self.divide(&part[0], range.start..end)?;
            range.start = end;
        }
        Ok(())
    }

    fn divide_alternatives(&mut self, branches: &[Ast], range: Range<usize>) -> Result<()> {
        let divider = self.divider;
        for branch in branches {
            if self.matches(divider.source_of(std::slice::from_ref(branch)), range.clone())? {
                return self.divide(branch, range);
            }
        }
        Err(too_complex())
    }

    fn divide_repetition(&mut self, repetition: &Repetition, range: Range<usize>) -> Result<()> {
        let divider = self.divider;
        let operand = &*repetition.ast;
        let once = divider.source_of(std::slice::from_ref(operand));
        let (least, most) = bounds(repetition);

        if least > 0 {
            let most_before = most.map(|most| (most - 1).to_string()).unwrap_or_default();
            let before = format!("(?:{once}){{{},{most_before}}}", least - 1);
            let start = self.split(&before, once, range.clone(), range.start)?;
            return self.divide(operand, start..range.end);
        }

        // An empty text is one repetition rather than none, unless the operand is non-greedy.
        if range.is_empty() {
            let prefers_none = divider.is_lazy && choices(operand) > 0;
            return if !prefers_none && self.matches(once, range.clone())? {
                self.divide(operand, range)
            } else {
                Ok(())
            };
        }

        let mut last = range.start..range.start;
        let mut count = 0;
        while last.end < range.end {
            count += 1;
            let most_after = most.map(|most| most.saturating_sub(count).to_string()).unwrap_or_default();
            let after = format!("(?:{once}){{0,{most_after}}}");
            last = last.end..self.split(once, &after, last.end..range.end, last.end + 1)?;
        }
        self.divide(operand, last)
    }

    /// The preferred offset from `lowest` on at which `head` ends and `rest` begins, if they match a range together.
    fn split(&mut self, head: &str, rest: &str, range: Range<usize>, lowest: usize) -> Result<usize> {
        let highest = self.longest(head, range.clone())?.ok_or_else(too_complex)?;
        for step in 0..(highest + 1).saturating_sub(lowest) {
            let middle = if self.divider.is_lazy { lowest + step } else { highest - step };
            if self.text.is_char_boundary(middle)
                && self.matches(rest, middle..range.end)?
                && self.matches(head, range.start..middle)?
            {
                return Ok(middle);
            }
        }
        Err(too_complex())
    }

    fn matches(&mut self, piece: &str, range: Range<usize>) -> Result<bool> {
        let end = range.end;
        Ok(self.longest(piece, range)? == Some(end))
    }

    fn longest(&mut self, piece: &str, range: Range<usize>) -> Result<Option<usize>> {
        self.searched_bytes += range.len() as u64;
        if self.searched_bytes > SEARCHED_BYTES_MAX {
            return Err(too_complex());
        }
        self.divider.longest(piece, self.text, range)
    }
}

fn parts(items: &[Ast]) -> impl Iterator<Item = &[Ast]> {
    items.chunk_by(|item, next| !has_group(item) && !has_group(next))
}

fn has_group(item: &Ast) -> bool {
    match item {
        Ast::Group(group) => group.is_capturing() || has_group(&group.ast),
        Ast::Concat(sequence) => sequence.asts.iter().any(has_group),
        Ast::Alternation(alternatives) => alternatives.asts.iter().any(has_group),
        Ast::Repetition(repetition) => bounds(repetition).1 != Some(0) && has_group(&repetition.ast),
        _ => false,
    }
}

fn repeats_group(item: &Ast) -> bool {
    match item {
        Ast::Group(group) => repeats_group(&group.ast),
        Ast::Concat(sequence) => sequence.asts.iter().any(repeats_group),
        Ast::Alternation(alternatives) => alternatives.asts.iter().any(repeats_group),
        Ast::Repetition(_) => has_group(item),
        _ => false,
    }
}

/// The places at which a match can go on in several ways. The count is exact only below 2.
fn choices(item: &Ast) -> usize {
    match item {
        Ast::Group(group) => choices(&group.ast),
        Ast::Concat(sequence) => sequence.asts.iter().map(choices).sum(),
        Ast::Alternation(_) => 2,
        Ast::Repetition(repetition) => {
            let (least, most) = bounds(repetition);
            if choices(&repetition.ast) > 0 { 2 } else { usize::from(most != Some(least)) }
        }
        _ => 0,
    }
}

fn bounds(repetition: &Repetition) -> (u32, Option<u32>) {
    match repetition.op.kind {
        RepetitionKind::ZeroOrOne => (0, Some(1)),
        RepetitionKind::ZeroOrMore => (0, None),
        RepetitionKind::OneOrMore => (1, None),
        RepetitionKind::Range(RepetitionRange::Exactly(count)) => (count, Some(count)),
        RepetitionKind::Range(RepetitionRange::AtLeast(least)) => (least, None),
        RepetitionKind::Range(RepetitionRange::Bounded(least, most)) => (least, Some(most)),
    }
}

fn too_complex() -> Error {
    invalid("it is too complex to divide this match among its groups")
}
