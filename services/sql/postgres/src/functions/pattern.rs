//! Translates PostgreSQL's regular expressions for `fancy_regex`.
//!
//! Both agree on whether a text matches, but PostgreSQL takes the longest match and the library the first. Therefore,
//! where the extent of a match counts:
//! * Alternatives of plain text are tried longest first.
//! * A match fails if an automaton finds a longer one at its start, or for a non-greedy pattern a shorter one.
//! * A [`Divider`] finds the groups. It ignores lookarounds and back references, so with those both must agree.
//! * A pattern with both greedy and non-greedy quantifiers is rejected.

use std::cell::{OnceCell, RefCell};
use std::cmp::Reverse;
use std::fmt::Display;
use std::rc::Rc;
use std::str::Chars;

use fancy_regex::{Captures, Regex, RegexBuilder};
use regex_automata::{Anchored, Input, MatchKind, meta};

use super::groups::{Divider, Spans};
use crate::{Error, Result, SqlState};

const SOURCE_BYTES_MAX: usize = 32 << 10;
pub(super) const PROGRAM_BYTES_MAX: usize = 8 << 20;
const BACKTRACK_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 50;

/// A compiled regular expression.
pub(super) struct Pattern {
    source: String,
    flags: String,
    regex: Regex,
    /// Is set if the library's groups may not be those of PostgreSQL.
    divider: Option<Divider>,
    /// Whether [`Form::Relaxed`] matches more.
    is_relaxed: bool,
    has_mixed_greed: bool,
    /// Is set if the first match may not be the one that PostgreSQL takes.
    extents: Option<Extents>,
}

/// Finds the longest or the shortest text that a pattern can match at a position.
struct Extents {
    /// The pattern in [`Form::Relaxed`].
    source: String,
    is_lazy: bool,
    /// It is built on its first use, since most patterns are only tested.
    automaton: OnceCell<Result<meta::Regex, String>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Exact,
    /// Without lookarounds, and with a group's pattern for each back reference. It matches at least the same texts.
    Relaxed,
}

/// The pattern of the previous row.
#[derive(Default)]
pub(super) struct PatternCache(RefCell<Option<Rc<Pattern>>>);

#[derive(Clone)]
struct Translator<'a> {
    rest: Chars<'a>,
    ignores_case: bool,
    is_multiline: bool,
    form: Form,
    /// The translations of the capturing groups, and the bytes that back references have copied from them.
    groups: Vec<String>,
    copied_bytes: usize,
    /// The places at which a match can go on in several ways. With only one, the library prefers what PostgreSQL does.
    choices: usize,
    has_greedy: bool,
    has_lazy: bool,
    is_in_lookaround: bool,
}

impl PatternCache {
    pub fn compile(&self, source: &str, flags: &str) -> Result<Rc<Pattern>> {
        let mut cached = self.0.borrow_mut();
        if let Some(pattern) = cached.as_ref().filter(|pattern| pattern.source == source && pattern.flags == flags) {
            return Ok(Rc::clone(pattern));
        }
        Ok(Rc::clone(cached.insert(Rc::new(Pattern::new(source, flags)?))))
    }
}

impl Pattern {
    fn new(source: &str, flags: &str) -> Result<Self> {
        if source.len() > SOURCE_BYTES_MAX {
            return Err(invalid(format_args!("it is longer than {SOURCE_BYTES_MAX} bytes")));
        }

        let mut translator = Translator::new(source, flags)?;
        let relaxed = Translator { form: Form::Relaxed, ..translator.clone() }.alternatives(0)?;
        let exact = translator.alternatives(0)?;
        let regex = translator.build(&exact)?;
        let has_groups = !translator.groups.is_empty();
        let divider =
            if has_groups { Divider::new(&relaxed, translator.library_flags(), translator.has_lazy)? } else { None };
        Ok(Self {
            source: source.to_owned(),
            flags: flags.to_owned(),
            regex,
            divider,
            is_relaxed: relaxed != exact,
            has_mixed_greed: translator.has_greedy && translator.has_lazy,
            extents: (translator.choices > 1).then(|| Extents {
                source: translator.with_flags(&relaxed),
                is_lazy: translator.has_lazy,
                automaton: OnceCell::new(),
            }),
        })
    }

    pub fn is_match(&self, text: &str) -> Result<bool> {
        self.regex.is_match(text).map_err(invalid)
    }

    /// The matches from an offset on. An empty one may directly follow another match.
    pub fn matches<'t>(&self, text: &'t str, start: usize) -> impl Iterator<Item = Result<Captures<'t, str>>> {
        let mut next = Some(start);
        std::iter::from_fn(move || {
            let found = self.find(text, next.take()?).transpose()?;
            if let Some(whole) = found.as_ref().ok().and_then(|captures| captures.get(0)) {
                let following = text[whole.end()..].chars().next().map(|skipped| whole.end() + skipped.len_utf8());
                next = if whole.range().is_empty() { following } else { Some(whole.end()) };
            }
            Some(found)
        })
    }

    pub fn find<'t>(&self, text: &'t str, start: usize) -> Result<Option<Captures<'t, str>>> {
        if self.has_mixed_greed {
            return Err(unsupported("a non-greedy quantifier beside a greedy one or an alternative"));
        }

        let Some(captures) = self.regex.captures_from_pos(text, start).map_err(invalid)? else { return Ok(None) };
        let whole = captures.get(0).expect("group 0 is the match");
        if let Some(extents) = &self.extents
            && extents.end(text, whole.start())?.is_some_and(|end| end != whole.end())
        {
            return Err(unsupported("an earlier choice that matches less or more than a later one"));
        }
        Ok(Some(captures))
    }

    /// The texts of the groups of a match, by their numbers.
    pub fn groups<'t>(&self, text: &'t str, captures: &Captures<'t, str>) -> Result<Vec<Option<&'t str>>> {
        let mut spans: Spans = (0..captures.len()).map(|number| captures.get(number).map(|it| it.range())).collect();
        if let Some(divider) = &self.divider {
            let whole = captures.get(0).expect("group 0 is the match");
            let divided = divider.divide(text, whole.range(), spans.len())?;
            if self.is_relaxed && divided != spans {
                return Err(unsupported("an ambiguous group beside a lookaround or a back reference"));
            }
            spans = divided;
        }
        Ok(spans.into_iter().map(|span| span.map(|span| &text[span])).collect())
    }
}

impl Extents {
    fn end(&self, text: &str, start: usize) -> Result<Option<usize>> {
        let automaton = self.automaton.get_or_init(|| {
            let config = meta::Config::new().match_kind(MatchKind::All).nfa_size_limit(Some(PROGRAM_BYTES_MAX));
            meta::Builder::new().configure(config).build(&self.source).map_err(|error| error.to_string())
        });
        let input = Input::new(text).range(start..).anchored(Anchored::Yes).earliest(self.is_lazy);
        Ok(automaton.as_ref().map_err(invalid)?.search_half(&input).map(|found| found.offset()))
    }
}

impl<'a> Translator<'a> {
    fn new(source: &'a str, flags: &str) -> Result<Self> {
        let embedded = source.strip_prefix("(?").and_then(|rest| rest.split_once(')'));
        let embedded = embedded.filter(|(flags, _)| flags.starts_with(char::is_alphabetic));
        let (embedded, source) = embedded.unwrap_or(("", source));

        let mut translator = Self {
            rest: source.chars(),
            ignores_case: false,
            is_multiline: false,
            form: Form::Exact,
            groups: Vec::new(),
            copied_bytes: 0,
            choices: 0,
            has_greedy: false,
            has_lazy: false,
            is_in_lookaround: false,
        };
        for flag in flags.chars().filter(|flag| *flag != 'g').chain(embedded.chars()) {
            match flag {
                'i' | 'c' => translator.ignores_case = flag == 'i',
                'n' | 'm' | 's' => translator.is_multiline = flag != 's',
                _ => return Err(unsupported(format_args!("the flag \"{flag}\""))),
            }
        }
        Ok(translator)
    }

    fn library_flags(&self) -> String {
        let case = if self.ignores_case { "i" } else { "" };
        let lines = if self.is_multiline { "m" } else { "s" };
        format!("{case}{lines}")
    }

    fn with_flags(&self, translated: &str) -> String {
        format!("(?{}:{translated})", self.library_flags())
    }

    fn build(&self, translated: &str) -> Result<Regex> {
        let mut builder = RegexBuilder::new(&self.with_flags(translated));
        builder.backtrack_limit(BACKTRACK_MAX).delegate_size_limit(PROGRAM_BYTES_MAX).build().map_err(invalid)
    }

    /// Translates up to the end of the group, or of the pattern at depth 0.
    fn alternatives(&mut self, depth: usize) -> Result<String> {
        let mut branches = Vec::new();
        let mut branch = String::new();
        loop {
            match self.rest.next() {
                None if depth == 0 => break,
                Some(')') if depth > 0 => break,
                None | Some(')') => return Err(invalid("its parentheses are not balanced")),
                Some('|') => branches.push(std::mem::take(&mut branch)),
                Some(first) => branch += &self.item(first, depth)?,
            }
        }
        branches.push(branch);

        self.has_greedy |= branches.len() > 1;
        if !branches.iter().any(|branch| branch.contains(['\\', '(', '[', '{', '*', '+', '?', '^', '$'])) {
            self.choices += usize::from(branches.len() > 1);
            branches.sort_by_key(|branch| Reverse(branch.chars().count()));
        } else if branches.len() > 1 {
            self.choices += branches.len();
        }
        Ok(branches.join("|"))
    }

    fn item(&mut self, first: char, depth: usize) -> Result<String> {
        match first {
            '(' => self.group(depth + 1),
            '[' => self.class(),
            '\\' => self.escape(),
            '*' | '+' | '?' => self.quantifier(first.to_string()),
            '{' if self.is_at_digit() => {
                let bounds = self.take_until("}")?;
                self.quantifier(format!("{{{bounds}}}"))
            }
            '{' | '}' | ']' => Ok(literal(first)),
            _ => Ok(first.to_string()),
        }
    }

    fn group(&mut self, depth: usize) -> Result<String> {
        if depth > DEPTH_MAX {
            return Err(invalid(format_args!("it has more than {DEPTH_MAX} levels")));
        }
        let kind = ["?:", "?=", "?!", "?<=", "?<!"].into_iter().find(|kind| self.take(kind));
        // In PostgreSQL, the parentheses within a lookaround do not capture.
        let kind = kind.unwrap_or(if self.is_in_lookaround { "?:" } else { "" });
        let is_lookaround = !matches!(kind, "" | "?:");
        self.reject_quantifier()?;

        let number = self.groups.len();
        if kind.is_empty() {
            self.groups.push(String::new());
        }
        let was_in_lookaround = self.is_in_lookaround;
        self.is_in_lookaround |= is_lookaround;
        let inner = self.alternatives(depth)?;
        self.is_in_lookaround = was_in_lookaround;
        if kind.is_empty() && number < 9 {
            self.groups[number].clone_from(&inner);
        }

        Ok(if is_lookaround && self.form == Form::Relaxed { "(?:)".to_owned() } else { format!("({kind}{inner})") })
    }

    fn quantifier(&mut self, text: String) -> Result<String> {
        let is_lazy = self.take("?");
        self.reject_quantifier()?;
        if text.len() == 1 || text.contains(',') {
            self.choices += 1;
            self.has_lazy |= is_lazy;
            self.has_greedy |= !is_lazy;
        }
        Ok(if is_lazy { text + "?" } else { text })
    }

    /// The library gives these a meaning after a parenthesis or another quantifier.
    fn reject_quantifier(&self) -> Result<()> {
        if self.rest.as_str().starts_with(['*', '+', '?']) {
            return Err(invalid("a quantifier has no operand"));
        }
        Ok(())
    }

    fn class(&mut self) -> Result<String> {
        let is_negated = self.take("^");
        let mut members = String::new();
        loop {
            let member = match self.rest.next().ok_or_else(|| invalid("its brackets are not balanced"))? {
                ']' if !members.is_empty() => break,
                '[' if self.take(":") => named_class(self.take_until(":]")?)?,
                '[' if self.take(".") || self.take("=") => return Err(unsupported("a collating element")),
                '\\' => self.character_escape()?,
                '-' if !(members.is_empty() || members.ends_with('-') || self.rest.as_str().starts_with(']')) => {
                    "-".to_owned()
                }
                other => literal(other),
            };
            members += &member;
        }

        let newline = if self.is_multiline { r"\n" } else { "" };
        Ok(if is_negated { format!("[^{members}{newline}]") } else { format!("[{members}]") })
    }

    fn escape(&mut self) -> Result<String> {
        let anchors = [("y", r"\b"), ("Y", r"\B"), ("m", r"\<"), ("M", r"\>"), ("A", r"\A"), ("Z", r"\z")];
        if let Some((_, anchor)) = anchors.into_iter().find(|(letter, _)| self.take(letter)) {
            return Ok(anchor.to_owned());
        }
        if !self.is_at_digit() {
            return self.character_escape();
        }

        match self.rest.next() {
            Some(digit @ '1'..='9') if !self.is_at_digit() => self.back_reference(digit),
            _ => Err(unsupported("an octal escape")),
        }
    }

    fn back_reference(&mut self, digit: char) -> Result<String> {
        if self.form != Form::Relaxed {
            return Ok(format!("\\{digit}"));
        }
        let group = self.groups.get(digit as usize - '1' as usize).map_or("", String::as_str);
        self.copied_bytes += group.len();
        if self.copied_bytes > PROGRAM_BYTES_MAX {
            return Err(invalid("its back references are too complex"));
        }

        // The copy must not add groups. Every parenthesis in a translation is one, since `literal` escapes the others.
        Ok(format!("(?:{})", group.replace("(?:", "(").replace('(', "(?:")))
    }

    fn character_escape(&mut self) -> Result<String> {
        Ok(match self.rest.next().ok_or_else(|| invalid("it ends with a backslash"))? {
            'd' => "[0-9]".to_owned(),
            'D' => "[^0-9]".to_owned(),
            's' => named_class("space")?,
            'S' => format!("[^{}]", named_class("space")?),
            letter @ ('w' | 'W' | 'n' | 'r' | 't' | 'f' | 'u' | 'U') => format!("\\{letter}"),
            'b' => literal('\x08'),
            'B' => literal('\\'),
            'v' => literal('\x0b'),
            'x' => {
                let digits: String = self.rest.clone().take_while(char::is_ascii_hexdigit).collect();
                self.take(&digits);
                format!("\\x{{{digits}}}")
            }
            other if other.is_alphanumeric() => return Err(invalid(format_args!("unknown escape \\{other}"))),
            other => literal(other),
        })
    }

    fn is_at_digit(&self) -> bool {
        self.rest.as_str().starts_with(|next: char| next.is_ascii_digit())
    }

    fn take(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.as_str().strip_prefix(prefix) else { return false };
        self.rest = rest.chars();
        true
    }

    fn take_until(&mut self, end: &str) -> Result<&'a str> {
        let missing = || invalid(format_args!("\"{end}\" is missing"));
        let (taken, rest) = self.rest.as_str().split_once(end).ok_or_else(missing)?;
        self.rest = rest.chars();
        Ok(taken)
    }
}

fn named_class(name: &str) -> Result<String> {
    let members = match name {
        "alpha" => r"\p{Alphabetic}",
        "alnum" => r"\p{Alphabetic}\d",
        "upper" => r"\p{Uppercase}",
        "lower" => r"\p{Lowercase}",
        "punct" => r"\p{P}\p{S}",
        "cntrl" => r"\p{Cc}",
        "print" => r"\P{Cc}",
        "word" => r"\w",
        // Without the spaces that do not break a line.
        "space" => r"[^\S\x{85}\x{a0}\x{2007}\x{202f}]",
        "ascii" | "blank" | "digit" | "xdigit" => return Ok(format!("[:{name}:]")),
        _ => return Err(invalid(format_args!("unknown character class \"{name}\""))),
    };
    Ok(members.to_owned())
}

fn literal(character: char) -> String {
    format!("\\x{{{:x}}}", u32::from(character))
}

pub(super) fn invalid(reason: impl Display) -> Error {
    SqlState::INVALID_REGULAR_EXPRESSION.error(format_args!("invalid regular expression: {reason}"))
}

fn unsupported(feature: impl Display) -> Error {
    SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("{feature} is not supported in a regular expression"))
}
