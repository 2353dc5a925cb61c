//! Splits a line into headers, key and value, by the properties of Kafka's `LineMessageReader`.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_regex::Regex;

use crate::error::{self, usage};
use crate::flags::Arguments;
use crate::settings::Settings;

type Headers = Vec<(String, Option<Bytes>)>;

pub struct LineReader {
    /// What ends the headers, if lines have them.
    headers_delimiter: Option<String>,
    headers_separator: Regex,
    header_key_separator: String,
    /// What ends the key, if lines have one.
    key_separator: Option<String>,
    null_marker: Option<String>,
    /// Whether a missing separator means a missing field, and not an error.
    ignores_errors: bool,
}

pub struct ParsedLine<'a> {
    pub headers: Headers,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

impl LineReader {
    pub fn new(arguments: &Arguments) -> error::Result<Self> {
        let mut settings = Settings::read(arguments.value("reader-config"))?;
        settings.set_pairs(&arguments.values("reader-property"));
        let headers_delimiter = settings.take_or("headers.delimiter", "\t");
        let headers_separator = settings.take_or("headers.separator", ",");
        let header_key_separator = settings.take_or("headers.key.separator", ":");
        let key_separator = settings.take_or("key.separator", "\t");
        let null_marker = settings.take("null.marker");

        let of_headers = BTreeSet::from([&headers_delimiter, &headers_separator, &header_key_separator]);
        if of_headers.len() < 3 {
            return Err(usage("headers.delimiter, headers.separator and headers.key.separator must differ"));
        }
        if null_marker.as_ref().is_some_and(|marker| *marker == key_separator || of_headers.contains(marker)) {
            return Err(usage("null.marker must differ from the separators"));
        }

        let reader = Self {
            headers_delimiter: settings.take_boolean("parse.headers", false).then_some(headers_delimiter),
            headers_separator: Regex::new(&headers_separator)
                .map_err(|error| usage(format!("headers.separator is refused: {error}")))?,
            header_key_separator,
            key_separator: settings.take_boolean("parse.key", false).then_some(key_separator),
            null_marker,
            ignores_errors: settings.take_boolean("ignore.error", false),
        };
        settings.warn_of_unused("reader");
        Ok(reader)
    }

    /// The error is the end of a sentence about the line.
    pub fn parse<'a>(&self, mut line: &'a [u8]) -> Result<ParsedLine<'a>, String> {
        let headers = self.take_field(&mut line, self.headers_delimiter.as_deref(), "headers.delimiter")?;
        let key = self.take_field(&mut line, self.key_separator.as_deref(), "key.separator")?;
        let headers = headers.map(|field| self.parse_headers(field)).transpose()?;
        Ok(ParsedLine { headers: headers.unwrap_or_default(), key, value: self.unless_null(line) })
    }

    fn take_field<'a>(
        &self,
        line: &mut &'a [u8],
        end: Option<&str>,
        property: &str,
    ) -> Result<Option<&'a [u8]>, String> {
        let Some(end) = end else { return Ok(None) };
        let Some(length) = (0..=line.len()).find(|at| line[*at..].starts_with(end.as_bytes())) else {
            return if self.ignores_errors { Ok(None) } else { Err(format!("lacks the {property} {end:?}")) };
        };

        let (field, rest) = line.split_at(length);
        *line = &rest[end.len()..];
        Ok(self.unless_null(field))
    }

    fn parse_headers(&self, field: &[u8]) -> Result<Headers, String> {
        let text = str::from_utf8(field).map_err(|_| "has headers that are not UTF-8")?;
        let pairs = self.headers_separator.split(text);
        let mut pairs = pairs.map_err(|error| format!("has headers that cannot be split: {error}"))?;
        // Java's `split` drops empty strings at the end.
        while pairs.last() == Some(&"") {
            pairs.pop();
        }

        let header = |pair: &str| match pair.split_once(&self.header_key_separator) {
            Some((key, _)) if self.null_marker.as_deref() == Some(key) => Err("has a null header key".to_owned()),
            Some((key, value)) => Ok((key.to_owned(), self.unless_null(value.as_bytes()).map(Bytes::copy_from_slice))),
            None if self.ignores_errors => Ok((pair.to_owned(), None)),
            None => Err(format!("has a header without the headers.key.separator {:?}", self.header_key_separator)),
        };
        pairs.into_iter().map(header).collect()
    }

    fn unless_null<'a>(&self, field: &'a [u8]) -> Option<&'a [u8]> {
        self.null_marker.as_ref().is_none_or(|marker| marker.as_bytes() != field).then_some(field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_that_is_not_utf8_is_an_error_and_a_value_keeps_its_bytes() {
        let reader = LineReader {
            headers_delimiter: Some("\t".to_owned()),
            headers_separator: Regex::new(",").unwrap(),
            header_key_separator: ":".to_owned(),
            key_separator: None,
            null_marker: None,
            ignores_errors: false,
        };
        assert_eq!(reader.parse(b"a:caf\xe9\tv").err().unwrap(), "has headers that are not UTF-8");
        assert_eq!(reader.parse(b"a:b\tcaf\xe9").unwrap().value.unwrap(), b"caf\xe9");
    }
}
