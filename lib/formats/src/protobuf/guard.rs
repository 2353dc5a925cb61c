//! What a file must satisfy before `prost-reflect` links it.
//!
//! The library trusts descriptors to come from `protoc`. Each check here stands for a panic in it, for a search that it
//! repeats, or for something that it accepts and that could not be printed.

use std::collections::BTreeSet;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, UninterpretedOption};

use super::source::Source;
use super::text::{NAME_BYTES_MAX, NESTING_MAX, is_word_char};
use super::{builtin, invalid, qualify};
use crate::SchemaError;

/// The most steps of linear search that linking a schema and its imports may take.
const STEPS_MAX: usize = 50_000_000;

#[derive(Default)]
pub(super) struct Guard {
    steps: usize,
    /// The extended message's name without its scope, which is not resolved yet, and the number of each extension.
    extensions: BTreeSet<(String, i32)>,
    /// The most values in an enum so far. They are searched for each default.
    enum_values: usize,
    /// The most members of a oneof or of an enum with aliases so far. They are searched for each value in an option.
    alternatives: usize,
    /// The most ranges in a message with extensions so far. They are searched for each extension.
    ranges: usize,
    /// The defaults of named types in the file that is being admitted.
    defaults: usize,
}

impl Guard {
    pub(super) fn admit(&mut self, source: &Source) -> Result<(), SchemaError> {
        let file = &source.proto;
        match file.syntax.as_deref() {
            None | Some("proto2" | "proto3") => {}
            Some("editions") => return Err(invalid("", "the descriptor does not name its edition")),
            Some(other) => return Err(invalid("", format!("unknown syntax {other:?}"))),
        }
        let package = file.package();
        if !package.is_empty() {
            package.split('.').try_fold(String::new(), |scope, part| declare(&scope, part))?;
        }

        let extensions_before = self.extensions.len();
        self.defaults = 0;
        self.admit_scope(package, &file.message_type, &file.enum_type, &file.extension, 0)?;
        for service in &file.service {
            let name = declare(package, service.name())?;
            for method in &service.method {
                declare(&name, method.name())?;
            }
        }

        self.spend(self.defaults, self.enum_values, "defaults and enum values")?;
        self.spend(self.extensions.len() - extensions_before, self.ranges, "extensions and ranges")?;
        // A value takes at least two bytes.
        self.spend(source.option_bytes / 2, self.extensions.len() + self.alternatives, "options and extensions")
    }

    pub(super) fn spend_on_import(&mut self, name: &str) -> Result<(), SchemaError> {
        self.spend(1, name.len() + size_of::<String>(), "public imports")
    }

    fn spend(&mut self, searches: usize, length: usize, what: &str) -> Result<(), SchemaError> {
        self.steps = self.steps.saturating_add(searches.saturating_mul(length));
        if self.steps > STEPS_MAX {
            return Err(invalid("", format!("too many {what}: linking would take more than {STEPS_MAX} steps")));
        }
        Ok(())
    }

    fn admit_scope(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
        depth: usize,
    ) -> Result<(), SchemaError> {
        for message in messages {
            let name = declare(scope, message.name())?;
            if depth > NESTING_MAX {
                return Err(invalid(name, format!("the schema is nested more than {NESTING_MAX} levels deep")));
            }
            self.admit_message(&name, message)?;
            self.admit_scope(&name, &message.nested_type, &message.enum_type, &message.extension, depth + 1)?;
        }

        for enumeration in enums {
            self.admit_enum(&declare(scope, enumeration.name())?, enumeration)?;
        }

        for extension in extensions {
            let name = self.admit_field(scope, extension)?;
            let extendee = extension.extendee().rsplit('.').next().unwrap_or_default();
            // The library would take the value of one for that of the other.
            if !self.extensions.insert((extendee.to_owned(), extension.number())) {
                return Err(invalid(name, format!("{extendee} already has an extension {}", extension.number())));
            }
        }
        Ok(())
    }

    fn admit_message(&mut self, name: &str, message: &DescriptorProto) -> Result<(), SchemaError> {
        if builtin::is_descriptor_type(name) {
            return Err(invalid(name, format!("the message is built in: import {:?}", builtin::DESCRIPTOR)));
        }
        if is_map_entry(message) && !has_key_and_value(message) {
            return Err(invalid(name, "a map entry must have just a key 1 of an integer or string type and a value 2"));
        }
        for oneof in &message.oneof_decl {
            declare(name, oneof.name())?;
        }
        for field in &message.field {
            self.admit_field(name, field)?;
        }
        check_reserved_names(name, &message.reserved_name, message.field.iter().map(|field| field.name()))?;
        let in_oneofs = message.field.iter().filter(|field| field.oneof_index.is_some() && !field.proto3_optional());
        self.alternatives = self.alternatives.max(in_oneofs.count());

        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end()));
        let ranges = reserved.chain(message.extension_range.iter().map(|range| (range.start(), range.end())));
        let ranges = check_ranges(name, ranges.map(|(start, end)| (start.into(), i64::from(end) - 1)).collect())?;
        if !message.extension_range.is_empty() {
            self.ranges = self.ranges.max(ranges);
        }
        self.spend(message.field.len(), ranges, "fields and ranges")
    }

    fn admit_field(&mut self, scope: &str, field: &FieldDescriptorProto) -> Result<String, SchemaError> {
        let name = declare(scope, field.name())?;
        if field.type_name().is_empty() && field.r#type.is_none_or(|number| Type::try_from(number).is_err()) {
            return Err(invalid(name, "the field has no type"));
        }
        if field.r#type() == Type::Bytes && !is_escaped_bytes(field.default_value()) {
            return Err(invalid(name, "the default is not escaped as in C"));
        }
        self.defaults += usize::from(field.default_value.is_some() && field.type_name.is_some());
        Ok(name)
    }

    fn admit_enum(&mut self, name: &str, enumeration: &EnumDescriptorProto) -> Result<(), SchemaError> {
        let values = &enumeration.value;
        for value in values {
            declare(name, value.name())?;
        }
        check_reserved_names(name, &enumeration.reserved_name, values.iter().map(|value| value.name()))?;
        self.enum_values = self.enum_values.max(values.len());
        let options = enumeration.options.as_ref();
        if options.is_some_and(|options| options.allow_alias() || is_set(&options.uninterpreted_option, "allow_alias"))
        {
            self.alternatives = self.alternatives.max(values.len());
        }
        let ranges = enumeration.reserved_range.iter().map(|range| (range.start().into(), range.end().into()));
        self.spend(values.len(), check_ranges(name, ranges.collect())?, "enum values and ranges")
    }
}

/// Checks the name of a declaration, which is printed as it is, and returns the full name.
fn declare(scope: &str, name: &str) -> Result<String, SchemaError> {
    if scope.len() + 1 + name.len() > NAME_BYTES_MAX {
        return Err(invalid(scope, format!("a name has more than {NAME_BYTES_MAX} bytes")));
    }
    if !name.starts_with(|c: char| !c.is_ascii_digit()) || !name.chars().all(is_word_char) {
        return Err(invalid(scope, format!("{name:?} is not a valid name")));
    }
    Ok(qualify(scope, name))
}

/// Checks inclusive ranges and returns their count. The library reports a number once for each range that it is in.
fn check_ranges(owner: &str, mut ranges: Vec<(i64, i64)>) -> Result<usize, SchemaError> {
    ranges.sort_unstable();
    let mut previous_last = i64::MIN;
    for &(first, last) in &ranges {
        if first > last || first <= previous_last {
            return Err(invalid(owner, format!("the range {first} to {last} is empty or overlaps another")));
        }
        previous_last = last;
    }
    Ok(ranges.len())
}

fn check_reserved_names<'a>(
    owner: &str,
    reserved: &[String],
    mut used: impl Iterator<Item = &'a str>,
) -> Result<(), SchemaError> {
    let reserved: BTreeSet<&str> = reserved.iter().map(String::as_str).collect();
    match used.find(|name| reserved.contains(name)) {
        Some(name) => Err(invalid(owner, format!("the name {name:?} is reserved"))),
        None => Ok(()),
    }
}

fn is_set(options: &[UninterpretedOption], name: &str) -> bool {
    let is_named = |option: &UninterpretedOption| matches!(&option.name[..], [part] if part.name_part == name);
    options.iter().any(|option| is_named(option) && option.identifier_value() == "true")
}

fn is_map_entry(message: &DescriptorProto) -> bool {
    let options = message.options.as_ref();
    options.is_some_and(|options| options.map_entry() || is_set(&options.uninterpreted_option, "map_entry"))
}

fn has_key_and_value(entry: &DescriptorProto) -> bool {
    let field = |number| entry.field.iter().find(|field| field.number() == number && field.label() == Label::Optional);
    let is_key = |key: &FieldDescriptorProto| {
        key.type_name().is_empty() && !matches!(key.r#type(), Type::Float | Type::Double | Type::Bytes)
    };
    entry.field.len() == 2 && field(1).is_some_and(is_key) && field(2).is_some()
}

/// Whether the library can unescape `text`: it overflows on `\400`, and may slice inside a character after `\x`.
fn is_escaped_bytes(text: &str) -> bool {
    let mut rest = text.as_bytes();
    loop {
        rest = match rest {
            [] => return true,
            [b'\\', b'4'..=b'7', b'0'..=b'7', b'0'..=b'7', ..] | [0x80..=0xff, ..] => return false,
            [b'\\', b'\\', rest @ ..] | [_, rest @ ..] => rest,
        };
    }
}
