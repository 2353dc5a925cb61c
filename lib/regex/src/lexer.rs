//! Splits a pattern into tokens that depend on no flag and no dialect.

use regex_syntax::hir::ClassUnicode;

use crate::class::{complement, set_of};
use crate::escape::Escape;
use crate::scanner::{Dialect, Flags, NESTING_MAX, Scanner, unquote};
use crate::{Error, Result};

/// The highest count of a repetition in RE2.
const RE2_COUNT_MAX: u32 = 1000;

#[derive(Debug)]
pub(crate) enum Token {
    /// One character of a set.
    Character(ClassUnicode),
    Anchor(Anchor),
    /// `\R`. Directly under a quantifier, Java never matches only the `\r` of `\r\n`.
    LineBreak {
        is_atomic: bool,
    },
    Backreference {
        group: usize,
        ignores_case: bool,
    },
    /// The start of a group, in the library's syntax.
    Open(&'static str),
    Close,
    Or,
    /// In the library's syntax.
    Quantifier(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Anchor {
    /// One that the library has, in its syntax.
    Same(&'static str),
    /// The end of the text, or the position before its last line break.
    LastLineEnd {
        has_unix_lines: bool,
    },
    LineStart {
        has_unix_lines: bool,
    },
    LineEnd,
    WordBoundary {
        is_negated: bool,
    },
}

/// A pattern as tokens.
#[derive(Debug)]
pub(crate) struct Tokens {
    pub list: Vec<Token>,
    /// The name of each group, starting with group 0.
    pub groups: Vec<Option<String>>,
}

struct Lexer<'a> {
    scanner: Scanner<'a>,
    tokens: Tokens,
    /// For each open group, the flags that hold behind it, and its number if it captures.
    open: Vec<(Flags, Option<usize>)>,
    /// Whether a quantifier may come next.
    is_after_atom: bool,
}

impl Tokens {
    pub fn new(pattern: &str, dialect: Dialect) -> Result<Self> {
        let pattern = unquote(pattern, dialect);
        let tokens = Self { list: Vec::new(), groups: vec![None] };
        let mut lexer =
            Lexer { scanner: Scanner::new(&pattern, dialect), tokens, open: Vec::new(), is_after_atom: false };

        while let Some(next) = lexer.scanner.take() {
            let token = lexer.token(next)?;
            let is_atom = !matches!(token, None | Some(Token::Open(_) | Token::Or | Token::Quantifier(_)));
            // RE2/J does not repeat a literal brace.
            lexer.is_after_atom = is_atom && next != '{';
            lexer.tokens.list.extend(token);
        }
        if lexer.open.is_empty() { Ok(lexer.tokens) } else { Err(Error::invalid("a ( is not closed")) }
    }

    pub fn group_named(&self, name: &str) -> Option<usize> {
        self.groups.iter().position(|group| group.as_deref() == Some(name))
    }
}

impl Lexer<'_> {
    /// The token that starts with `first`. A change of flags gives none.
    fn token(&mut self, first: char) -> Result<Option<Token>> {
        let flags = self.scanner.flags;
        Ok(Some(match first {
            '(' => return self.open_group(),
            ')' => self.close_group()?,
            '|' => Token::Or,
            '*' | '+' | '?' => self.quantifier(first.to_string())?,
            '{' => self.brace()?,
            '^' | '$' => Token::Anchor(self.line_anchor(first)),
            '\\' => self.backslash()?,
            '[' => Token::Character(self.scanner.class(0)?),
            '.' if flags.dot_matches_all => Token::Character(complement(&ClassUnicode::empty())),
            '.' => Token::Character(complement(&set_of(self.scanner.line_ends()))),
            _ => Token::Character(self.scanner.fold_character(first)?),
        }))
    }

    fn open_group(&mut self) -> Result<Option<Token>> {
        if self.open.len() >= NESTING_MAX {
            return Err(Error::TooLarge);
        }
        if !self.scanner.accept("?") {
            return Ok(Some(self.open_capture(None)));
        }

        let outer = self.scanner.flags;
        for opening in ["(?=", "(?!", "(?<=", "(?<!", "(?>"] {
            if self.scanner.is_java() && self.scanner.accept(&opening[2..]) {
                self.open.push((outer, None));
                return Ok(Some(Token::Open(opening)));
            }
        }
        if self.scanner.accept("<") || (!self.scanner.is_java() && self.scanner.accept("P<")) {
            let name = self.group_name()?;
            return Ok(Some(self.open_capture(Some(name))));
        }

        if self.flags()? == ')' {
            return Ok(None);
        }
        self.open.push((outer, None));
        Ok(Some(Token::Open("(?:")))
    }

    fn open_capture(&mut self, name: Option<String>) -> Token {
        self.open.push((self.scanner.flags, Some(self.tokens.groups.len())));
        self.tokens.groups.push(name);
        Token::Open("(")
    }

    fn group_name(&mut self) -> Result<String> {
        let name = self.scanner.take_until(">")?;
        let is_valid = if self.scanner.is_java() {
            name.starts_with(char::is_alphabetic) && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
        } else {
            !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        if !is_valid {
            return Err(Error::invalid(format_args!("<{name:.60}> is no name for a group: use letters and digits")));
        }
        if self.tokens.group_named(name).is_some() {
            return Err(Error::invalid(format_args!("two groups have the name <{name:.60}>")));
        }
        Ok(name.to_owned())
    }

    /// Applies the flags behind `(?`, and returns the `:` or `)` that ends them.
    fn flags(&mut self) -> Result<char> {
        let mut is_set = true;
        loop {
            let letter = self.scanner.take().ok_or_else(|| Error::invalid("a ( is not closed"))?;
            let flags = &mut self.scanner.flags;
            match (letter, self.scanner.dialect) {
                (':' | ')', _) => return Ok(letter),
                ('-', Dialect::Java) if is_set => is_set = false,
                ('-', Dialect::Re2) if is_set && !self.scanner.rest.starts_with([':', ')']) => is_set = false,
                ('i', _) => flags.ignores_case = is_set,
                ('m', _) => flags.is_multiline = is_set,
                ('s', _) => flags.dot_matches_all = is_set,
                ('d', Dialect::Java) => flags.has_unix_lines = is_set,
                ('x', Dialect::Java) => flags.has_comments = is_set,
                ('u', Dialect::Java) => flags.has_unicode_case = is_set,
                ('U', Dialect::Java) => {
                    flags.has_unicode_classes = is_set;
                    flags.has_unicode_case = is_set;
                }
                // It swaps greedy and lazy, and RE2's patterns only ever match whole names.
                ('U', Dialect::Re2) => {}
                ('c', Dialect::Java) => return Err(Error::unsupported("the flag c")),
                _ => return Err(Error::invalid(format_args!("(?{letter} is neither a flag nor a kind of group"))),
            }
        }
    }

    fn close_group(&mut self) -> Result<Token> {
        let (outer, _) = self.open.pop().ok_or_else(|| Error::invalid("a ) closes no group"))?;
        self.scanner.flags = outer;
        Ok(Token::Close)
    }

    /// `{2}`, `{2,}` or `{2,5}`. RE2 takes any other brace literally.
    fn brace(&mut self) -> Result<Token> {
        let start = self.scanner.rest;
        let min = self.count();
        let max = if self.scanner.accept(",") { self.count() } else { min };
        let Some(min) = min.filter(|_| start.starts_with(char::is_numeric) && self.scanner.accept("}")) else {
            if self.scanner.is_java() {
                return Err(Error::invalid(r"a { starts no count such as {2,5}: write \{ for the character"));
            }
            self.scanner.rest = start;
            return Ok(Token::Character(set_of(&['{'])));
        };

        let count_max = if self.scanner.is_java() { i32::MAX.unsigned_abs() } else { RE2_COUNT_MAX };
        let quantifier = format!("{{{min},{}}}", max.map(|max| max.to_string()).unwrap_or_default());
        if !(min..=count_max).contains(&max.unwrap_or(min)) {
            return Err(Error::invalid(format_args!("the count {quantifier} is reversed or above {count_max}")));
        }
        self.quantifier(quantifier)
    }

    fn count(&mut self) -> Option<u32> {
        let mut count = None;
        while let Some(digit) = self.scanner.take_digit(0, 10, 9) {
            count = Some(count.unwrap_or(0_u32).saturating_mul(10).saturating_add(digit));
        }
        count
    }

    fn quantifier(&mut self, mut quantifier: String) -> Result<Token> {
        if !self.is_after_atom {
            return Err(Error::invalid(format_args!("{quantifier} has nothing to repeat")));
        }
        if let Some(Token::LineBreak { is_atomic }) = self.tokens.list.last_mut() {
            *is_atomic = true;
        }

        if self.scanner.accept("?") {
            quantifier.push('?');
        } else if self.scanner.is_java() && self.scanner.accept("+") {
            quantifier.push('+');
        }
        Ok(Token::Quantifier(quantifier))
    }

    fn line_anchor(&self, sign: char) -> Anchor {
        let Flags { is_multiline, has_unix_lines, .. } = self.scanner.flags;
        match (sign, is_multiline, self.scanner.dialect) {
            ('^', false, _) => Anchor::Same(r"\A"),
            ('^', true, Dialect::Java) => Anchor::LineStart { has_unix_lines },
            ('^', true, Dialect::Re2) => Anchor::Same("(?m:^)"),
            (_, false, Dialect::Java) => Anchor::LastLineEnd { has_unix_lines },
            (_, false, Dialect::Re2) => Anchor::Same(r"\z"),
            (_, true, _) if has_unix_lines => Anchor::Same("(?m:$)"),
            (_, true, _) => Anchor::LineEnd,
        }
    }

    fn backslash(&mut self) -> Result<Token> {
        let Flags { has_unix_lines, has_unicode_classes, .. } = self.scanner.flags;
        let escape = self.scanner.rest;
        let anchor = match (self.scanner.take_verbatim(), self.scanner.dialect) {
            (Some('A'), _) => Anchor::Same(r"\A"),
            (Some('z'), _) => Anchor::Same(r"\z"),
            (Some('Z'), Dialect::Java) => Anchor::LastLineEnd { has_unix_lines },
            (Some('b'), Dialect::Re2) => Anchor::Same(r"(?-u:\b)"),
            (Some('B'), Dialect::Re2) => Anchor::Same(r"(?-u:\B)"),
            (Some('b'), Dialect::Java) if escape.starts_with("b{g}") => return Err(Error::unsupported(r"\b{g}")),
            (Some('b'), Dialect::Java) if has_unicode_classes => Anchor::Same(r"(?:\b)"),
            (Some('B'), Dialect::Java) if has_unicode_classes => Anchor::Same(r"(?:\B)"),
            (Some(letter @ ('b' | 'B')), Dialect::Java) => Anchor::WordBoundary { is_negated: letter == 'B' },
            (Some('R'), Dialect::Java) => return Ok(Token::LineBreak { is_atomic: false }),
            (Some('k'), Dialect::Java) => return self.named_backreference(),
            (Some(digit @ '1'..='9'), Dialect::Java) => return self.numbered_backreference(digit),
            _ => {
                self.scanner.rest = escape;
                return self.escaped_character();
            }
        };
        Ok(Token::Anchor(anchor))
    }

    fn escaped_character(&mut self) -> Result<Token> {
        let set = match self.scanner.escape()? {
            Escape::Character(character) => self.scanner.fold_character(character)?,
            Escape::Class(set) => set,
        };
        self.scanner.charge(set.ranges().len())?;
        Ok(Token::Character(set))
    }

    fn named_backreference(&mut self) -> Result<Token> {
        if !self.scanner.accept("<") {
            return Err(Error::invalid(r"\k needs a name, as in \k<name>"));
        }
        let name = self.scanner.take_until(">")?;
        let group = self.tokens.group_named(name).ok_or_else(|| Error::NoSuchGroup(format!("<{name:.60}>")))?;
        self.backreference(group)
    }

    /// Further digits belong to the number as long as there is such a group.
    fn numbered_backreference(&mut self, first_digit: char) -> Result<Token> {
        let last_group = u32::try_from(self.tokens.groups.len() - 1).unwrap_or(u32::MAX);
        let mut group = u32::from(first_digit) - u32::from('0');
        while let Some(longer) = self.scanner.take_digit(group, 10, last_group) {
            group = longer;
        }
        self.backreference(group as usize)
    }

    fn backreference(&self, group: usize) -> Result<Token> {
        let Flags { ignores_case, has_unicode_case, .. } = self.scanner.flags;
        if group >= self.tokens.groups.len() || self.open.iter().any(|(_, open)| *open == Some(group)) {
            return Err(Error::unsupported(format_args!(r"the backreference \{group} before the end of its group")));
        }
        if ignores_case && has_unicode_case {
            return Err(Error::unsupported("a backreference under the flags i and u"));
        }
        Ok(Token::Backreference { group, ignores_case })
    }
}
