//! Replacement strings, as `Matcher.appendReplacement` reads them.

use crate::{Error, Match, Regex, Result};

/// A replacement for the matches of one pattern: `$1` and `${name}` are groups, and a backslash escapes.
#[derive(Clone, Debug)]
pub struct Replacement(Vec<Piece>);

#[derive(Clone, Debug)]
enum Piece {
    Text(String),
    Group(usize),
}

impl Replacement {
    /// Reads a replacement for the matches of `regex`.
    ///
    /// # Errors
    /// It is malformed, or refers to a group that cannot be read.
    pub fn new(replacement: &str, regex: &Regex) -> Result<Self> {
        Self::read(replacement, regex, false)
    }

    /// Reads a replacement in which a `$` that refers to no group stands for itself, as in Kafka's principal rules.
    ///
    /// # Errors
    /// It ends in a backslash, or refers to a group that Java may fill differently.
    pub fn with_literal_dollars(replacement: &str, regex: &Regex) -> Result<Self> {
        Self::read(replacement, regex, true)
    }

    /// The parts that one match is replaced with.
    pub fn parts<'a>(&'a self, found: &'a Match<'_>) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|piece| match piece {
            Piece::Text(text) => text,
            Piece::Group(group) => found.group(*group).unwrap_or_default(),
        })
    }

    pub(crate) fn apply<'t>(&self, text: &str, matches: impl Iterator<Item = Result<Match<'t>>>) -> Result<String> {
        let mut replaced = String::new();
        let mut copied = 0;
        for found in matches {
            let found = found?;
            replaced += &text[copied..found.range().start];
            replaced.extend(self.parts(&found));
            copied = found.range().end;
        }
        Ok(replaced + &text[copied..])
    }

    fn read(replacement: &str, regex: &Regex, has_literal_dollars: bool) -> Result<Self> {
        let mut pieces = Vec::new();
        let mut text = String::new();
        let mut rest = replacement.chars();
        while let Some(next) = rest.next() {
            match next {
                '\\' => text.push(rest.next().ok_or(Error::Replacement("it ends in a backslash"))?),
                '$' => match split_reference(rest.as_str(), regex.group_names()) {
                    Ok((group, after)) => {
                        regex.check_group(group)?;
                        pieces.extend([Piece::Text(std::mem::take(&mut text)), Piece::Group(group)]);
                        rest = after.chars();
                    }
                    Err(_) if has_literal_dollars => text.push('$'),
                    Err(error) => return Err(error),
                },
                _ => text.push(next),
            }
        }
        pieces.push(Piece::Text(text));
        Ok(Self(pieces))
    }
}

/// Splits the group off what follows a `$`. Further digits belong to its number as long as there is such a group.
fn split_reference<'a>(reference: &'a str, names: &[Option<String>]) -> Result<(usize, &'a str)> {
    if let Some(named) = reference.strip_prefix('{') {
        let (name, rest) = named.split_once('}').ok_or(Error::Replacement("a ${ is not closed"))?;
        let group = names.iter().position(|known| known.as_deref() == Some(name));
        return Ok((group.ok_or_else(|| Error::NoSuchGroup(format!("<{name:.60}>")))?, rest));
    }

    let mut digits = reference.bytes().take_while(u8::is_ascii_digit).map(|digit| usize::from(digit - b'0'));
    let mut group = digits.next().ok_or(Error::Replacement(r"a $ names no group: write \$ for the character"))?;
    if group >= names.len() {
        return Err(Error::NoSuchGroup(group.to_string()));
    }

    let mut length = 1;
    for digit in digits {
        if group * 10 + digit >= names.len() {
            break;
        }
        group = group * 10 + digit;
        length += 1;
    }
    Ok((group, &reference[length..]))
}
