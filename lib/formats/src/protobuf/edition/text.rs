//! Rewrites the text of an edition as proto2, token by token. Lines keep their numbers.

use std::borrow::Cow;

use super::{Edition, Owner};
use crate::SchemaError;
use crate::protobuf::invalid;
use crate::protobuf::text::{is_word_char, place_after, token_length};

/// What a statement in a message may start with, other than the type of a singular field.
const KEYWORDS: [&str; 10] =
    ["message", "enum", "oneof", "extend", "extensions", "reserved", "option", "repeated", ";", "}"];

/// The text for the parser, and its edition if it has one. `screened` has passed `text::screen`.
pub fn lower_text(screened: String) -> Result<(String, Option<Edition>), SchemaError> {
    if !screened.trim_start().starts_with("edition") {
        return Ok((screened, None));
    }
    let (header, mut rest) = screened.split_once(';').unwrap_or((&screened, ""));
    let statement = header.split_whitespace().collect::<String>().replace('"', "'");
    let edition = Edition::find(|edition| statement == format!("edition='{}'", edition.name))?;

    let mut lowered = format!("syntax = 'proto2';{}", "\n".repeat(header.matches('\n').count()));
    let mut position = Position::default();
    while !rest.is_empty() {
        let fail = |message| invalid(place_after(&screened[..screened.len() - rest.len()]), message);
        let (token, after) = rest.split_at(token_length(rest).map_err(fail)?);
        if token.trim().is_empty() {
            lowered += token;
        } else {
            lowered += &position.lower(token, after).map_err(fail)?;
            position.advance(token);
        }
        rest = after;
    }
    Ok((lowered, Some(edition)))
}

/// What is known about the place of the next token.
#[derive(Default)]
struct Position<'a> {
    /// The keywords of the enclosing declarations.
    blocks: Vec<&'a str>,
    /// The first token of the statement.
    keyword: Option<&'a str>,
    previous: &'a str,
    /// The open braces of an option's value.
    value_depth: usize,
}

impl<'a> Position<'a> {
    fn lower(&self, token: &'a str, after: &str) -> Result<Cow<'a, str>, &'static str> {
        let Some(keyword) = self.keyword else { return self.lower_first(token, after) };
        let is_name = token.starts_with(|first: char| is_word_char(first) && !first.is_ascii_digit());
        Ok(match (keyword, self.previous, token) {
            _ if self.value_depth > 0 => token.into(),
            ("reserved", "reserved" | ",", _) if is_name => format!("'{token}'").into(),
            ("option", "option", "features") | (_, "[" | ",", "features") if !self.is_map_value(after) => {
                format!("(.google.protobuf.features_of_{:?})", self.owner(keyword)).into()
            }
            (_, "[" | ",", "packed") if !self.is_map_value(after) => {
                return Err("editions replace packed with features.repeated_field_encoding");
            }
            (_, "repeated", "group") => return Err("editions replace groups with features.message_encoding"),
            _ => token.into(),
        })
    }

    /// Gives a singular field the label that proto2 needs.
    fn lower_first(&self, token: &'a str, after: &str) -> Result<Cow<'a, str>, &'static str> {
        match (self.blocks.last().copied(), token) {
            (Some("message" | "extend"), "optional" | "required") => {
                Err("editions replace this label with features.field_presence")
            }
            (Some("message" | "extend" | "oneof"), "group") => {
                Err("editions replace groups with features.message_encoding")
            }
            (_, "map") if after.trim_start().starts_with('<') => Ok(token.into()),
            (Some("message" | "extend"), _) if !KEYWORDS.contains(&token) => Ok(format!("optional {token}").into()),
            _ => Ok(token.into()),
        }
    }

    /// Whether the token starts the type after the comma of `map<K, V>`.
    fn is_map_value(&self, after: &str) -> bool {
        let is_in_name = |next: char| is_word_char(next) || next == '.' || next.is_whitespace();
        self.keyword == Some("map") && after.trim_start_matches(is_in_name).starts_with('>')
    }

    /// The declaration that an option in this statement belongs to.
    fn owner(&self, keyword: &str) -> Owner {
        match (keyword, self.blocks.last().copied()) {
            ("option", None) => Owner::File,
            ("option", Some("enum")) => Owner::Enum,
            ("option", Some("oneof")) => Owner::Oneof,
            ("option", Some("service")) => Owner::Service,
            ("option", Some("rpc")) => Owner::Method,
            ("option", _) => Owner::Message,
            (_, Some("enum")) => Owner::EnumValue,
            ("extensions", _) => Owner::ExtensionRange,
            _ => Owner::Field,
        }
    }

    fn advance(&mut self, token: &'a str) {
        let keyword = *self.keyword.get_or_insert(token);
        match token {
            "{" if self.value_depth > 0 || self.previous == "=" => self.value_depth += 1,
            "}" if self.value_depth > 0 => self.value_depth -= 1,
            "{" => {
                self.blocks.push(keyword);
                self.keyword = None;
            }
            "}" => {
                self.blocks.pop();
                self.keyword = None;
            }
            ";" if self.value_depth == 0 => self.keyword = None,
            _ => {}
        }
        self.previous = token;
    }
}
