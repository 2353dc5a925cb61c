//! The escapes that stand for characters, inside and outside of classes.

use regex_syntax::hir::ClassUnicode;

use crate::class::complement;
use crate::scanner::{Dialect, Scanner};
use crate::{Error, Result, named};

pub(crate) enum Escape {
    Character(char),
    Class(ClassUnicode),
}

impl Scanner<'_> {
    /// Reads an escape, whose backslash has been taken.
    pub fn escape(&mut self) -> Result<Escape> {
        let letter = self.take_verbatim().ok_or_else(|| Error::invalid("it ends in a backslash"))?;
        let code = match (letter, self.dialect) {
            ('p' | 'P', _) => return self.property(letter == 'P').map(Escape::Class),
            ('d' | 'D' | 's' | 'S' | 'w' | 'W', _) | ('h' | 'H' | 'v' | 'V', Dialect::Java) => {
                let set = named::shorthand(letter.to_ascii_lowercase(), self.dialect, self.flags);
                return self.named_class(set, letter.is_ascii_uppercase()).map(Escape::Class);
            }
            ('a', _) => 0x07,
            ('t', _) => 0x09,
            ('n', _) => 0x0A,
            ('v', Dialect::Re2) => 0x0B,
            ('f', _) => 0x0C,
            ('r', _) => 0x0D,
            ('e', Dialect::Java) => 0x1B,
            ('c', Dialect::Java) => u32::from(self.take().ok_or_else(|| Error::invalid(r"it ends in \c"))?) ^ 0x40,
            ('0', Dialect::Java) => self.octal(0, 1..=3, 0o377)?,
            ('0', Dialect::Re2) => self.octal(0, 0..=2, 0o777)?,
            ('1'..='7', Dialect::Re2) => self.octal(u32::from(letter) - u32::from('0'), 1..=2, 0o777)?,
            ('x', _) if self.accept("{") => self.braced_hexadecimal()?,
            ('x', _) => self.hexadecimal(2)?,
            ('u', Dialect::Java) => self.utf16()?,
            ('G' | 'N' | 'X', Dialect::Java) => return Err(Error::unsupported(format_args!(r"\{letter}"))),
            _ if letter.is_ascii_alphanumeric() => {
                return Err(Error::invalid(format_args!(r"\{letter} is no escape here")));
            }
            _ => letter.into(),
        };
        let character =
            char::from_u32(code).ok_or_else(|| Error::unsupported(format_args!(r"the surrogate \u{code:X}")));
        character.map(Escape::Character)
    }

    /// `\pL` or `\p{Name}`.
    fn property(&mut self, is_negated: bool) -> Result<ClassUnicode> {
        let name = match self.take() {
            Some('{') => self.take_until("}")?.to_owned(),
            letter => String::from_iter(letter),
        };
        // RE2/J then adds only K and S of the capitals.
        if !self.is_java() && self.flags.ignores_case && name.trim_start_matches('^') == "Ll" {
            return Err(Error::unsupported(r"\p{Ll} under the flag i"));
        }

        let (set, is_negated) = match (self.dialect, name.strip_prefix('^')) {
            (Dialect::Java, _) => (named::java_property(&name, self.flags), is_negated),
            (Dialect::Re2, Some(name)) => (named::re2_property(name), !is_negated),
            (Dialect::Re2, None) => (named::re2_property(&name), is_negated),
        };
        let set = set.ok_or_else(|| Error::unsupported(format_args!(r"the class \p{{{name:.60}}}")))?;
        self.named_class(set, is_negated)
    }

    /// RE2 applies the flag `i` to named classes, and Java does not.
    fn named_class(&mut self, set: ClassUnicode, is_negated: bool) -> Result<ClassUnicode> {
        let set = if self.is_java() { set } else { self.fold_range(set)? };
        Ok(if is_negated { complement(&set) } else { set })
    }

    fn octal(&mut self, mut code: u32, digits: std::ops::RangeInclusive<usize>, max: u32) -> Result<u32> {
        for taken in 0..*digits.end() {
            match self.take_digit(code, 8, max) {
                Some(longer) => code = longer,
                None if digits.contains(&taken) => break,
                None => return Err(Error::invalid("an octal escape lacks a digit")),
            }
        }
        Ok(code)
    }

    fn hexadecimal(&mut self, digits: usize) -> Result<u32> {
        let code = (0..digits).try_fold(0, |code, _| self.take_digit(code, 16, u32::MAX));
        code.ok_or_else(|| Error::invalid(format_args!("an escape needs {digits} hexadecimal digits")))
    }

    fn braced_hexadecimal(&mut self) -> Result<u32> {
        let digits = self.take_until("}")?;
        let code = u32::from_str_radix(digits, 16).ok().filter(|code| *code <= char::MAX.into());
        let code = code.filter(|_| !digits.starts_with('+'));
        code.ok_or_else(|| Error::invalid(format_args!(r"\x{{{digits:.20}}} is no character")))
    }

    /// `\u00E9`, or a pair of surrogates such as `\uD83D\uDE00`.
    fn utf16(&mut self) -> Result<u32> {
        let high = self.hexadecimal(4)?;
        if !(0xD800..0xDC00).contains(&high) || !self.accept(r"\u") {
            return Ok(high);
        }
        let low = self.hexadecimal(4)?;
        Ok(if (0xDC00..0xE000).contains(&low) { 0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00) } else { high })
    }
}
