//! JAAS files, whose sections become values of `sasl.jaas.config`.
//!
//! Source: the documentation of `javax.security.auth.login.Configuration`.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_text::Comments;
use highwater_text::text_file::{self, TextError};

use crate::variables::{system_properties, unquoted};

/// The system property that names the file.
pub(crate) const FILE_PROPERTY: &str = "java.security.auth.login.config";
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why a JAAS file cannot be used. No message quotes the file, which has passwords.
#[derive(Debug, thiserror::Error)]
pub enum JaasError {
    /// It cannot be read.
    #[error("{0}: {1}")]
    Unreadable(String, TextError),
    /// Its syntax is wrong.
    #[error("it is not of the form: NAME {{ MODULE required name=\"value\" ...; }};")]
    Malformed,
}

/// The sections of the file that a JVM's options name, by name; none if they name no file.
///
/// Each is one entry, with the options of all the section's modules.
///
/// # Errors
/// The file is unreadable or malformed.
pub fn sections(jvm_options: &str) -> Result<BTreeMap<String, String>, JaasError> {
    let named = system_properties(jvm_options).filter(|(key, _)| *key == FILE_PROPERTY).last();
    let Some((_, path)) = named else { return Ok(BTreeMap::new()) };

    // Java also takes a second equals sign, and a URL.
    let path = unquoted(path.trim_start_matches('=')).trim_start_matches("file:");
    let text = text_file::read(Path::new(path), FILE_BYTES_MAX, Comments::Slashes);
    let text = text.map_err(|error| JaasError::Unreadable(path.to_owned(), error))?;
    parse(&text).ok_or(JaasError::Malformed)
}

/// One option of an entry, with a blank before it.
pub(crate) fn option(name: &str, value: &str) -> String {
    let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"");
    format!(" \"{}\"=\"{}\"", escaped(name), escaped(value))
}

fn parse(text: &str) -> Option<BTreeMap<String, String>> {
    let tokens = tokens(text)?;
    let mut sections = BTreeMap::new();
    for section in tokens.split_inclusive(|token| *token == "}") {
        let (name, body) = match section.strip_prefix(&[";"]).unwrap_or(section) {
            [] => continue,
            [name, "{", body @ .., "}"] => (name, body),
            _ => return None,
        };

        let mut entry = body.get(..2)?.to_vec();
        for module in body.split(|token| *token == ";").filter(|module| !module.is_empty()) {
            let options = module.get(2..)?;
            if !options.chunks(3).all(|option| matches!(option, [_, "=", _])) {
                return None;
            }
            entry.extend(options);
        }
        sections.insert(unquoted(name).to_owned(), entry.join(" ") + ";");
    }
    Some(sections)
}

/// The words, punctuation and strings with their quotes, without the comments.
fn tokens(text: &str) -> Option<Vec<&str>> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '/' if rest.starts_with("/*") => rest.find("*/")? + 2,
            '/' => rest.find('\n').unwrap_or(rest.len()),
            '"' | '\'' => quoted_length(rest, first)?,
            '{' | '}' | ';' | '=' => 1,
            _ => rest.find(|letter: char| letter.is_whitespace() || "{};=/".contains(letter)).unwrap_or(rest.len()),
        };
        if first != '/' {
            tokens.push(&rest[..length]);
        }
        rest = rest[length..].trim_start();
    }
    Some(tokens)
}

fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut letters = text.char_indices().skip(1);
    loop {
        match letters.next()? {
            (_, '\\') => _ = letters.next(),
            (at, letter) if letter == quote => return Some(at + 1),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_has_the_options_of_its_modules_and_none_from_comments() {
        let text = "KafkaServer {\r\n A required user_a=\"};//\\\"é\" // user_b=b\n\
                    /* user_c=c */; B optional x=y; };\n\
                    Client{C required;};";
        let sections = parse(text).unwrap();
        assert_eq!(sections["KafkaServer"], "A required user_a = \"};//\\\"é\" x = y;");
        assert_eq!(sections["Client"], "C required;");
    }

    #[test]
    fn a_malformed_file_is_rejected() {
        for text in
            ["A { M required a=\"b; };", "A { M required a=b;", "A { M; };", "A { M required a; };", "/* a", "}"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
