//! The attributes of a MySQL column, as `SHOW CREATE TABLE` writes them.
//!
//! MySQL alters a column by replacing its whole definition, so a statement has to repeat all that stays.

use super::Column;
use crate::dialect::Dialect;

/// A column's definition apart from its name, type, nullability and comment. All parts are SQL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub default: Option<String>,
    pub is_auto_increment: bool,
    on_update: Option<String>,
    check: Option<String>,
    /// The remaining words, such as the collation.
    others: Vec<String>,
}

impl Attributes {
    /// Finds a column in the statement that creates its table.
    pub fn parse(statement: &str, column: &Column) -> Option<Self> {
        let (_, definition) = statement.split_once(&format!("\n  {} ", Dialect::MySql.name(&column.name)))?;
        let type_length = words(&column.type_name).len();
        let mut rest = words(definition).into_iter().skip(type_length);

        let mut attributes = Self::default();
        while let Some(word) = rest.next() {
            match word.as_str() {
                "NOT" | "NULL" => {}
                "COMMENT" => _ = rest.next(),
                "DEFAULT" => attributes.default = rest.next().filter(|value| value != "NULL"),
                "AUTO_INCREMENT" => attributes.is_auto_increment = true,
                "ON" => attributes.on_update = rest.nth(1),
                "CHECK" => attributes.check = rest.next(),
                _ => attributes.others.push(word),
            }
        }
        Some(attributes)
    }

    /// The attributes that precede the comment, as far as the type `ty` can have them.
    pub fn clauses(&self, ty: &str) -> String {
        let is_any = |names: &[&str]| names.iter().any(|name| ty.contains(name));
        let mut clauses: String = self.others.iter().flat_map(|word| [" ", word]).collect();
        match &self.default {
            // MySQL takes only an expression for this type.
            Some(value) if ty == "longtext" => clauses += &format!(" DEFAULT ({value})"),
            Some(value) => clauses += &format!(" DEFAULT {value}"),
            None => {}
        }

        if let Some(value) = self.on_update.as_ref().filter(|_| is_any(&["datetime", "timestamp"])) {
            clauses += &format!(" ON UPDATE {value}");
        }
        if self.is_auto_increment && is_any(&["int", "float", "double"]) {
            clauses += " AUTO_INCREMENT";
        }
        clauses
    }

    /// MariaDB's constraint on a column, which ends the definition. The column's old and new names are quoted.
    pub fn check_clause(&self, old: &str, new: &str) -> String {
        let Some(check) = &self.check else { return String::new() };
        let renamed: String = tokens(check).map(|token| if token == old { new } else { token }).collect();
        format!(" CHECK {renamed}")
    }
}

/// Splits the first definition of a list at the spaces outside quotes and parentheses.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut depth = 0_usize;
    for token in tokens(text) {
        match token {
            "," | "\n" if depth == 0 => break,
            " " if depth == 0 => {
                words.push(std::mem::take(&mut word));
                continue;
            }
            "(" => depth += 1,
            ")" => depth = depth.saturating_sub(1),
            _ => {}
        }
        word += token;
    }
    words.push(word);
    words
}

/// Splits SQL into strings, quoted names and single characters.
fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let length = match text.chars().next()? {
            quote @ ('\'' | '`') => quoted_length(text, quote),
            other => other.len_utf8(),
        };
        let (token, rest) = text.split_at(length);
        text = rest;
        Some(token)
    })
}

/// The bytes of the string or name at the start of `text`, in which a doubled quote stands for itself.
fn quoted_length(text: &str, quote: char) -> usize {
    let mut characters = text.char_indices().skip(1).peekable();
    while let Some((position, character)) = characters.next() {
        if character == '\\' && quote == '\'' {
            characters.next();
        } else if character == quote && characters.next_if(|(_, next)| *next == quote).is_none() {
            return position + 1;
        }
    }
    text.len()
}
