//! Classes in square brackets, each computed as a set of characters.

use regex_syntax::hir::{ClassUnicode, ClassUnicodeRange};

use crate::escape::Escape;
use crate::scanner::{NESTING_MAX, Scanner};
use crate::{Error, Result, named};

impl Scanner<'_> {
    /// Reads a class, whose `[` has been taken.
    pub fn class(&mut self, depth: usize) -> Result<ClassUnicode> {
        if depth > NESTING_MAX {
            return Err(Error::TooLarge);
        }

        let is_negated = self.rest.starts_with('^') && self.accept("^");
        let mut set = self.members(depth, true)?;
        while self.accept("&&") {
            set.intersect(&self.members(depth, false)?);
            self.charge(set.ranges().len())?;
        }

        // `members` has stopped at the closing bracket.
        self.take();
        Ok(if is_negated { complement(&set) } else { set })
    }

    /// The union of the members up to the next `]` or `&&`. A `]` at the very start is a member.
    fn members(&mut self, depth: usize, is_first_operand: bool) -> Result<ClassUnicode> {
        let mut ranges = Vec::new();
        let mut is_empty = true;
        let starts_nested = self.peek() == Some('[');
        loop {
            let next = self.peek().ok_or_else(|| Error::invalid("a [ is not closed"))?;
            let is_end = self.is_at_intersection()? || (next == ']' && !(is_empty && is_first_operand));
            if is_end && !is_empty {
                return Ok(ClassUnicode::new(ranges));
            }

            // Versions of Java disagree on these.
            if is_end || (!is_first_operand && is_empty && next == '&') {
                return Err(Error::unsupported("an && without a class on each side"));
            }
            if !is_first_operand && starts_nested && next != '[' {
                return Err(Error::unsupported("characters behind &&[…] in a class"));
            }

            let member = self.member(depth)?;
            self.charge(member.ranges().len())?;
            ranges.extend(member.iter());
            is_empty = false;
        }
    }

    fn is_at_intersection(&self) -> Result<bool> {
        let Some(after) = self.rest.strip_prefix('&').filter(|_| self.is_java()) else { return Ok(false) };
        if self.flags.has_comments && after.starts_with(|next: char| next == '#' || next.is_whitespace()) {
            return Err(Error::unsupported("white space behind an & in a class under the flag x"));
        }
        Ok(after.starts_with('&'))
    }

    fn member(&mut self, depth: usize) -> Result<ClassUnicode> {
        if self.is_java() && self.accept("[") {
            return self.class(depth + 1);
        }
        if !self.is_java() && self.rest.starts_with("[:") && self.rest.contains(":]") {
            return self.posix_class();
        }

        // A dash behind a class such as `\w` is the next member.
        let first = match self.class_atom()? {
            Escape::Class(set) => return Ok(set),
            Escape::Character(first) => first,
        };
        let starts_range = self.peek() == Some('-')
            && !self.rest.starts_with("-]")
            && !(self.is_java() && self.rest.starts_with("-["));
        if !starts_range {
            return self.fold_character(first);
        }

        self.take();
        match self.class_atom()? {
            Escape::Character(last) if first <= last => self.fold_range(range(first, last)),
            Escape::Character(last) => Err(Error::invalid(format_args!("the range {first}-{last} is reversed"))),
            Escape::Class(_) => Err(Error::invalid(format_args!("the range from {first} ends in a class"))),
        }
    }

    fn class_atom(&mut self) -> Result<Escape> {
        // Java reads `\v` as one character if it starts a range.
        if self.is_java() && self.rest.starts_with(r"\v-") && self.accept(r"\v") {
            return Ok(Escape::Character('\x0B'));
        }
        match self.take().ok_or_else(|| Error::invalid("a [ is not closed"))? {
            '\\' => self.escape(),
            character => Ok(Escape::Character(character)),
        }
    }

    /// RE2's `[:alpha:]` and `[:^alpha:]`.
    fn posix_class(&mut self) -> Result<ClassUnicode> {
        self.accept("[:");
        let is_negated = self.accept("^");
        let name = self.take_until(":]")?;
        let set = named::re2_posix(name).ok_or_else(|| Error::invalid(format_args!("there is no class [:{name}:]")))?;
        let set = self.fold_range(set)?;
        Ok(if is_negated { complement(&set) } else { set })
    }
}

pub(crate) fn range(first: char, last: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(first, last)])
}

pub(crate) fn set_of(characters: &[char]) -> ClassUnicode {
    ClassUnicode::new(characters.iter().map(|character| ClassUnicodeRange::new(*character, *character)))
}

/// The library's `negate` is wrong for a set that has the characters on both sides of the surrogates.
pub(crate) fn complement(set: &ClassUnicode) -> ClassUnicode {
    let mut all = range('\0', char::MAX);
    all.difference(set);
    all
}
