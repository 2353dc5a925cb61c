//! The fields and quotes of CSV, as RFC 4180 describes them.
//!
//! * An empty field differs from `""`, so that a format can have both null and the empty string.
//! * A quote within an unquoted field is an ordinary character, as in `5" disk`.
//! * A quoted field that does not end at its closing quote is an error.
//!
//! `csv-core` escapes quotes, but does not read. Its reader rejects no input, does not report whether a field was quoted,
//! takes a quote after a space for text, and needs a delimiter of one byte.

use std::borrow::Cow;

use csv_core::WriteResult;

/// The fields of one record. There is at least one, and none follows an error.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    /// `None` after the last field.
    rest: Option<&'a str>,
    delimiter: char,
    syntax: Syntax,
}

/// What may surround the fields of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// A whole payload. It may end with a line break, and has no other outside quotes.
    Payload,
    /// A row of a file, up to the position that [`row_end`] has found. Spaces around a quoted field are ignored.
    Spreadsheet,
}

/// Why a record is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CsvError {
    /// The record ends within quotes.
    #[error("a quote is not closed")]
    UnclosedQuote,
    /// Text follows a closing quote or a line break.
    #[error("expected the delimiter or the end of the record after the field")]
    TextAfterField,
}

impl<'a> Fields<'a> {
    /// Splits `record` at `delimiter`, which must be neither a quote nor a line break.
    pub fn new(record: &'a str, delimiter: char, syntax: Syntax) -> Self {
        Self { rest: Some(record), delimiter, syntax }
    }

    fn read(&mut self, text: &'a str) -> Result<Option<Cow<'a, str>>, CsvError> {
        let (field, after) = match self.skip_padding(text).strip_prefix('"') {
            Some(quoted) => {
                let (field, after) = unquote(quoted)?;
                (Some(field.into()), self.skip_padding(after))
            }
            None => {
                let (field, after) = text.split_at(self.unquoted_length(text));
                ((!field.is_empty()).then_some(field.into()), after)
            }
        };

        self.rest = after.strip_prefix(self.delimiter);
        if self.rest.is_some() || self.is_record_end(after) { Ok(field) } else { Err(CsvError::TextAfterField) }
    }

    fn skip_padding(&self, text: &'a str) -> &'a str {
        if self.syntax == Syntax::Spreadsheet && self.delimiter != ' ' { text.trim_start_matches(' ') } else { text }
    }

    fn unquoted_length(&self, text: &str) -> usize {
        let end = match self.syntax {
            Syntax::Payload => text.find([self.delimiter, '\r', '\n']),
            Syntax::Spreadsheet => text.find(self.delimiter),
        };
        end.unwrap_or(text.len())
    }

    fn is_record_end(&self, text: &str) -> bool {
        match self.syntax {
            Syntax::Payload => matches!(text, "" | "\n" | "\r\n"),
            Syntax::Spreadsheet => text.is_empty(),
        }
    }
}

impl<'a> Iterator for Fields<'a> {
    /// The text of a field, or `None` for an empty field without quotes.
    type Item = Result<Option<Cow<'a, str>>, CsvError>;

    fn next(&mut self) -> Option<Self::Item> {
        let text = self.rest.take()?;
        Some(self.read(text))
    }
}

/// The position of the first line break outside quotes, in [`Syntax::Spreadsheet`].
///
/// It takes the code units of text that is not decoded yet, so that the caller can store a position in a UTF-16 file.
/// A malformed row has an end too, so that it can be skipped.
pub fn row_end(units: impl Iterator<Item = u8>, delimiter: u8) -> Option<usize> {
    let mut place = Place::Start;
    for (position, unit) in units.enumerate() {
        place = match (place, unit) {
            (Place::Quoted, b'"') => Place::AfterQuote,
            (Place::Quoted, _) | (Place::Start | Place::AfterQuote, b'"') => Place::Quoted,
            (_, b'\r' | b'\n') => return Some(position),
            _ if unit == delimiter => Place::Start,
            (Place::Start, b' ') => Place::Start,
            _ => Place::Unquoted,
        };
    }
    None
}

/// Where a scan is within a field.
#[derive(Clone, Copy)]
enum Place {
    /// At the start, or after nothing but spaces.
    Start,
    Unquoted,
    Quoted,
    /// After the closing quote, or after the first of two that stand for one.
    AfterQuote,
}

/// The field for `text`. It has quotes if `text` is empty, or has a quote, a line break or a character of `special`.
pub fn quote<'a>(text: &'a str, special: &[char]) -> Cow<'a, str> {
    let is_special = |character| matches!(character, '"' | '\r' | '\n') || special.contains(&character);
    if !text.is_empty() && !text.contains(is_special) {
        return text.into();
    }

    // The first and the last byte remain as the enclosing quotes.
    let mut field = vec![b'"'; text.len() + text.matches('"').count() + 2];
    let (result, ..) = csv_core::quote(text.as_bytes(), &mut field[1..], b'"', b'"', true);
    assert_eq!(result, WriteResult::InputEmpty, "the field has space for each doubled quote");
    String::from_utf8(field).expect("only quotes were added").into()
}

/// The text up to the closing quote, and what follows that.
fn unquote(mut rest: &str) -> Result<(String, &str), CsvError> {
    let mut text = String::new();
    loop {
        let (piece, after) = rest.split_once('"').ok_or(CsvError::UnclosedQuote)?;
        text += piece;

        // Two quotes stand for one.
        let Some(more) = after.strip_prefix('"') else { return Ok((text, after)) };
        text.push('"');
        rest = more;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(record: &str, syntax: Syntax, expected: Result<&str, CsvError>) {
        let fields = Fields::new(record, ',', syntax).map(|field| Ok(field?.unwrap_or("null".into())));
        let fields: Result<Vec<_>, CsvError> = fields.collect();
        assert_eq!(fields.map(|fields| fields.join("|")), expected.map(str::to_owned), "{record}");
    }

    #[test]
    fn quotes_must_enclose_a_whole_field() {
        for syntax in [Syntax::Payload, Syntax::Spreadsheet] {
            check(r#","","a,""b",5" disk"#, syntax, Ok(r#"null||a,"b|5" disk"#));
            check(r#""a"b"#, syntax, Err(CsvError::TextAfterField));
            check(r#""a"""#, syntax, Err(CsvError::UnclosedQuote));
        }
    }

    #[test]
    fn only_a_spreadsheet_has_spaces_around_quotes() {
        check(r#" "a,b" , c"#, Syntax::Spreadsheet, Ok("a,b| c"));
        check(r#" "a,b" , c"#, Syntax::Payload, Ok(r#" "a|b" | c"#));
    }

    #[test]
    fn a_row_ends_outside_quotes_even_if_it_is_malformed() {
        for (text, end) in [("a, \"\n\"\r\n", Some(6)), ("5\"\n", Some(2)), ("\"a\"b\"\n", Some(5)), ("\"a\n", None)] {
            assert_eq!(row_end(text.bytes(), b','), end, "{text}");
        }
    }

    #[test]
    fn a_field_has_quotes_only_if_it_needs_them() {
        for (text, field) in [("a,b", "a,b"), ("", r#""""#), ("é;", r#""é;""#), (r#"5""#, r#""5""""#)] {
            assert_eq!(quote(text, &[';']), field);
        }
    }
}
