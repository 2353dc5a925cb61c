//! Parses the definition of a column.

use super::Understood;
use super::lexer::Token;
use super::parser::Parser;
use crate::schema::{ColumnType, ForeignKey, Literal};

/// Attributes that change nothing in a record.
const FLAGS: &[&str] = &[
    "SIGNED",
    "BINARY",
    "VISIBLE",
    "VIRTUAL",
    "STORED",
    "PERSISTENT",
    "GENERATED ALWAYS",
    "ENFORCED",
    "NOT ENFORCED",
    "NOT SECONDARY",
    "ENABLE",
    "WITHOUT SYSTEM VERSIONING",
];
/// Attributes that change nothing in a record, and have one argument.
const OPTIONS: &[&str] = &[
    "COMMENT",
    "COLUMN_FORMAT",
    "STORAGE",
    "SRID",
    "ENGINE_ATTRIBUTE",
    "SECONDARY_ENGINE_ATTRIBUTE",
    "CHECK",
    "CONSTRAINT CHECK",
    "CONSTRAINT",
];

/// A column as a statement defines it, before the table's defaults apply.
pub struct ColumnClause {
    pub name: String,
    pub ty: ColumnType,
    /// `None` without `NULL` or `NOT NULL`.
    pub is_nullable: Option<bool>,
    pub default: Option<Literal>,
    pub is_primary: bool,
    pub is_unique: bool,
    pub is_auto_increment: bool,
    pub is_generated: bool,
    pub is_versioned: bool,
    pub is_invisible: bool,
    pub has_on_update: bool,
    pub reference: Option<Box<ForeignKey>>,
    pub placement: Option<Placement>,
}

pub enum Placement {
    First,
    After(String),
}

impl Parser<'_> {
    pub(super) fn column(&mut self) -> Understood<ColumnClause> {
        let name = self.column_name()?;
        let is_serial = self.is_at("SERIAL");
        let mut column = ColumnClause {
            name,
            ty: ColumnType { is_unsigned: is_serial, ..self.column_type()? },
            is_nullable: is_serial.then_some(false),
            default: None,
            is_primary: false,
            is_unique: is_serial,
            is_auto_increment: is_serial,
            is_generated: false,
            is_versioned: false,
            is_invisible: false,
            has_on_update: false,
            reference: None,
            placement: None,
        };

        while !self.is_item_done() && !self.is_at_partitioning() {
            if self.take("FIRST") {
                column.placement = Some(Placement::First);
            } else if self.take("AFTER") {
                column.placement = Some(Placement::After(self.name()?));
            } else if self.take("INVISIBLE") {
                column.is_invisible = true;
            } else if self.take_any(&["REFERENCES", "CONSTRAINT REFERENCES"]) {
                column.reference = self.column_reference(&column.name)?.map(Box::new);
            } else if !self.type_attribute(&mut column.ty)? && !self.value_attribute(&mut column)? {
                self.skip_attribute()?;
            }
        }
        Ok(column)
    }

    /// Consumes an attribute that belongs to the type, if one is next.
    fn type_attribute(&mut self, ty: &mut ColumnType) -> Understood<bool> {
        if self.take_any(&["UNSIGNED", "ZEROFILL"]) {
            ty.is_unsigned = true;
            return Ok(true);
        }
        for (shorthand, charset) in [("ASCII", "latin1"), ("UNICODE", "ucs2"), ("BYTE", "binary")] {
            if self.take(shorthand) {
                ty.charset = Some(charset.to_owned());
                return Ok(true);
            }
        }
        self.charset_option(&mut ty.charset)
    }

    /// Consumes an attribute that limits or produces values, if one is next.
    fn value_attribute(&mut self, column: &mut ColumnClause) -> Understood<bool> {
        if self.take("NOT NULL") {
            column.is_nullable = Some(false);
        } else if self.take("NULL") {
            column.is_nullable = Some(true);
        } else if self.take("DEFAULT") {
            column.default = self.literal()?;
        } else if self.take_any(&["PRIMARY KEY", "KEY"]) {
            column.is_primary = true;
        } else if self.take_any(&["UNIQUE KEY", "UNIQUE"]) {
            column.is_unique = true;
        } else if self.take("AUTO_INCREMENT") || self.is_at("SERIAL DEFAULT VALUE") {
            column.is_unique |= self.take("SERIAL DEFAULT VALUE");
            column.is_auto_increment = true;
            column.is_nullable = Some(false);
        } else if self.take_any(&["WITH SYSTEM VERSIONING", "AS ROW START", "AS ROW END"]) {
            column.is_versioned = true;
        } else if self.take("AS") {
            column.is_generated = true;
            self.skip_parentheses();
        } else if self.take("ON UPDATE") {
            column.has_on_update = true;
            self.literal()?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn skip_attribute(&mut self) -> Understood<()> {
        if !self.skip_option(OPTIONS) && !self.take_any(FLAGS) {
            // The table map says whether a column is compressed.
            self.require("COMPRESSED")?;
        }
        Ok(())
    }

    /// Skips one of these options with its value, or any `NAME = value`, since MariaDB's engines define their own.
    pub(super) fn skip_option(&mut self, names: &[&str]) -> bool {
        if self.peek_second() == Some(Token::Symbol("=")) {
            self.advance();
        } else if !self.take_any(names) {
            return false;
        }
        self.take("=");
        self.skip();
        true
    }

    /// What may follow `DEFAULT`. `None` stands for `NULL`.
    pub(super) fn literal(&mut self) -> Understood<Option<Literal>> {
        let is_number = matches!(self.peek(), Some(Token::Word(word)) if starts_with_digit(word));
        let literal = if self.take_any(&["NULL", "( NULL )"]) {
            return Ok(None);
        } else if self.is_at("(") {
            self.skip();
            Literal::Expression
        } else if is_number || self.is_at_any(&["-", "+", "."]) {
            self.number()?
        } else if matches!(self.peek(), Some(Token::Text(_))) {
            self.text()
        } else {
            self.literal_with_word()?
        };
        Ok(Some(literal))
    }

    fn literal_with_word(&mut self) -> Understood<Literal> {
        if self.take_any(&["NEXT VALUE FOR", "PREVIOUS VALUE FOR"]) {
            self.table_name()?;
            return Ok(Literal::Expression);
        }

        let mut word = self.column_name()?.to_ascii_uppercase();
        // The name of a character set may precede a string in any notation.
        if word.starts_with('_') {
            if matches!(self.peek(), Some(Token::Word(word)) if starts_with_digit(word)) {
                return self.number();
            }
            if self.is_at_any(&["X", "B"]) {
                word = self.keyword();
            }
        }

        self.skip_parentheses();
        let has_text = matches!(self.peek(), Some(Token::Text(_)));
        Ok(match word.as_str() {
            "X" if has_text => bytes_of_digits(&self.name()?, 4)?,
            "B" if has_text => bytes_of_digits(&self.name()?, 1)?,
            _ if has_text => self.text(),
            "TRUE" => Literal::Number("1".to_owned()),
            "FALSE" => Literal::Number("0".to_owned()),
            "CURRENT_TIMESTAMP" | "NOW" | "LOCALTIME" | "LOCALTIMESTAMP" => Literal::Now,
            _ => Literal::Expression,
        })
    }

    /// Adjacent strings are one. If it has bytes that are no text, its value is unknown, like that of an expression.
    fn text(&mut self) -> Literal {
        let mut text = String::new();
        while let Some(Token::Text(part)) = self.peek() {
            text.push_str(part);
            self.advance();
        }
        if text.contains(char::REPLACEMENT_CHARACTER) { Literal::Expression } else { Literal::Text(text) }
    }

    fn number(&mut self) -> Understood<Literal> {
        let mut number = self.sign().to_owned();
        number += &self.keyword();
        for (prefix, bits) in [("0X", 4), ("0B", 1)] {
            if let Some(digits) = number.strip_prefix(prefix) {
                return bytes_of_digits(digits, bits);
            }
        }

        if self.take(".") && matches!(self.peek(), Some(Token::Word(word)) if starts_with_digit(word)) {
            number.push('.');
            number += &self.keyword();
        }
        if number.ends_with('E') {
            number += self.sign();
            number += &self.keyword();
        }
        Ok(Literal::Number(number))
    }

    fn sign(&mut self) -> &'static str {
        self.take("+");
        if self.take("-") { "-" } else { "" }
    }
}

fn starts_with_digit(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_digit())
}

/// The bytes of a hexadecimal or binary literal, which is padded on the left.
fn bytes_of_digits(digits: &str, bits_per_digit: usize) -> Understood<Literal> {
    let byte = |chunk| u8::from_str_radix(str::from_utf8(chunk).ok()?, 1 << bits_per_digit).ok();
    let bytes: Option<_> = digits.as_bytes().rchunks(8 / bits_per_digit).rev().map(byte).collect();
    bytes.map(Literal::Bytes).ok_or_else(|| "a binary literal is malformed".to_owned())
}
