//! Splits a pattern into letters, quoted text and optional sections.

use std::iter::Peekable;
use std::str::Chars;

use super::field::Field;
use super::part::{Number, Part};
use super::{Dialect, Flaw, letters};

pub(super) const PATTERN_BYTES_MAX: usize = 1024;

pub(super) struct Compiler<'a> {
    rest: Peekable<Chars<'a>>,
    dialect: Dialect,
    parts: Vec<Part>,
    open_sections: usize,
    /// The first flaw in spite of which a stored pattern has a meaning.
    tolerated: Option<Flaw>,
}

impl<'a> Compiler<'a> {
    /// The parts of a pattern, and the first flaw that only a stored pattern may have.
    pub fn compile(pattern: &'a str, dialect: Dialect) -> Result<(Vec<Part>, Option<Flaw>), Flaw> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(Flaw::TooLong);
        }

        let rest = pattern.chars().peekable();
        let mut compiler = Self { rest, dialect, parts: Vec::new(), open_sections: 0, tolerated: None };
        while let Some(next) = compiler.rest.next() {
            match next {
                '\'' => compiler.push_quoted(),
                '[' | ']' | '{' | '}' | '#' if dialect == Dialect::DateTimeFormatter => compiler.push_reserved(next),
                _ if next.is_ascii_alphabetic() => compiler.push_letters(next)?,
                _ => compiler.push_literal(next),
            }
        }

        if dialect == Dialect::DateTimeFormatter {
            check_padding(&compiler.parts)?;
            compiler.replace_week_year_in_date();
        }
        Ok((compiler.parts, compiler.tolerated))
    }

    /// Takes what follows an opening quote. Two quotes stand for a literal one.
    fn push_quoted(&mut self) {
        // In `DateTimeFormatter` the first of three or more quotes opens a text.
        let mut ahead = self.rest.clone();
        let is_pair = ahead.next() == Some('\'');
        let opens_text = self.dialect == Dialect::DateTimeFormatter && ahead.next() == Some('\'');
        if is_pair && !opens_text {
            self.rest.next();
            return self.push_literal('\'');
        }

        while let Some(next) = self.rest.next() {
            if next == '\'' && self.rest.next_if_eq(&'\'').is_none() {
                return;
            }
            self.push_literal(next);
        }
        if self.dialect != Dialect::Joda {
            self.tolerate(Flaw::UnclosedQuote);
        }
    }

    fn push_reserved(&mut self, character: char) {
        match character {
            '[' => {
                self.open_sections += 1;
                self.parts.push(Part::Open);
            }
            ']' if self.open_sections > 0 => {
                self.open_sections -= 1;
                self.parts.push(Part::Close);
            }
            _ => {
                self.tolerate(Flaw::Reserved(character));
                self.push_literal(character);
            }
        }
    }

    fn push_letters(&mut self, letter: char) -> Result<(), Flaw> {
        let mut count = 1;
        while self.rest.next_if_eq(&letter).is_some() {
            count += 1;
        }

        let letters = || letter.to_string().repeat(count);
        let part = match (letters::part(self.dialect, letter, count), self.dialect) {
            (Some(part), _) => part,
            (None, Dialect::DateTimeFormatter) if letter == 'p' => Part::Pad(count),
            (None, Dialect::DateTimeFormatter) if letters::UNSTABLE.contains(letter) => {
                return Err(Flaw::UnstableField(letters()));
            }
            (None, dialect) => {
                // A letter that is repeated too often has meant its longest usual form.
                let longest = (1..=4).rev().find_map(|count| letters::part(dialect, letter, count));
                self.tolerate(Flaw::UnknownField(letters()));
                longest.ok_or_else(|| Flaw::UnknownField(letters()))?
            }
        };
        self.parts.push(part);
        Ok(())
    }

    fn push_literal(&mut self, character: char) {
        match self.parts.last_mut() {
            Some(Part::Literal(literal)) => literal.push(character),
            _ => self.parts.push(Part::Literal(character.into())),
        }
    }

    /// With `YYYY-MM-dd`, Java parses no date, and prints the last days of December with the next year.
    fn replace_week_year_in_date(&mut self) {
        let has = |field| self.parts.iter().any(|part| part.field() == Some(field));
        let is_date = [Field::Quarter, Field::Month, Field::Day, Field::DayOfYear].into_iter().any(has);
        if !has(Field::WeekYear) || has(Field::WeekOfYear) || !is_date {
            return;
        }

        self.tolerate(Flaw::WeekYearInDate);
        for part in &mut self.parts {
            if let Part::Number(Number { field, .. }) | Part::ShortYear(field) = part
                && *field == Field::WeekYear
            {
                *field = Field::Year;
            }
        }
    }

    fn tolerate(&mut self, flaw: Flaw) {
        self.tolerated.get_or_insert(flaw);
    }
}

/// Java fails on a value that is wider than its padding, and on most padded numbers that touch another number.
fn check_padding(parts: &[Part]) -> Result<(), Flaw> {
    let is_numeric = |index: usize| parts.get(index).is_some_and(Part::is_numeric);
    for (index, part) in parts.iter().enumerate() {
        let Part::Pad(width) = *part else { continue };

        let fits = parts.get(index + 1).and_then(width_max).is_some_and(|widest| widest <= width);
        let has_neighbor = index.checked_sub(1).is_some_and(is_numeric) || is_numeric(index + 2);
        if !fits || (is_numeric(index + 1) && has_neighbor) {
            return Err(Flaw::Padding);
        }
    }
    Ok(())
}

/// The most characters that a field prints, if there is a limit.
fn width_max(part: &Part) -> Option<usize> {
    match *part {
        Part::Number(number) => Some(number.digits_min.max(number.field.range()?.end().to_string().len())),
        Part::Name(field, length) => field.names(length).map(|(_, name)| name.len()).max(),
        _ => part.fixed_digits(),
    }
}
